//! Provides the same file operations for local paths and `s3://` URLs.

use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, Bytes};
use futures::StreamExt;
use node::BackupStatus;
use tokio::sync::mpsc;

use crate::bucket::Object;
use crate::{Parts, local_dir};

/// How many chunks to read ahead before the download blocks.
const READ_AHEAD_PARTS: usize = 1;

/// A local file or directory, or an S3 object or prefix.
#[derive(Clone)]
pub struct Location(Kind);

#[derive(Clone)]
enum Kind {
    Local(PathBuf),
    S3(Object),
}

impl Location {
    /// Parses a path or an `s3://BUCKET/KEY` URL, without sending any requests.
    ///
    /// # Errors
    ///
    /// Returns an error if `text` or one of the `AWS_*` variables is invalid and needs to be
    /// corrected.
    pub fn parse(text: &str) -> Result<Self> {
        ensure!(!text.is_empty(), "backup location must not be empty");
        match text.split_once("://") {
            // If the URL is missing a slash, we mustn't treat it as a path and put the backups on
            // the very disk they're meant to protect.
            None if ["s3:", "s3//"].iter().any(|typo| text.starts_with(typo)) => {
                bail!(
                    "invalid URL {text}: use s3://BUCKET/PREFIX, or ./{text} if you meant a \
                     local path"
                )
            }
            None => Ok(Self(Kind::Local(text.into()))),
            Some(("s3", rest)) => {
                let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
                let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
                ensure!(
                    !bucket.is_empty() && bucket.chars().all(is_allowed),
                    "invalid bucket name: expected s3://BUCKET/PREFIX"
                );
                Ok(Self(Kind::S3(Object::new(bucket, key)?)))
            }
            Some((scheme, _)) => {
                bail!("unsupported URL scheme {scheme}://; use a local path or s3://BUCKET/PREFIX")
            }
        }
    }

    /// Returns the path, if this location is local.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        match &self.0 {
            Kind::Local(path) => Some(path),
            Kind::S3(_) => None,
        }
    }

    /// Returns whether something with exactly this name exists. An S3 prefix isn't an object, so it
    /// doesn't count.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk or server fails or denies access. It's safe to retry.
    pub async fn exists(&self) -> Result<bool> {
        let exists = match &self.0 {
            Kind::Local(path) => tokio::fs::try_exists(path).await.map_err(Into::into),
            Kind::S3(object) => object.exists().await,
        };
        exists.with_context(|| format!("failed to read {self}"))
    }

    /// Creates or replaces the file, atomically and durably.
    ///
    /// # Errors
    ///
    /// Returns an error if `parts`, the disk, or the server fails. No partial file is left behind,
    /// but the complete file may have been written. It's safe to retry.
    pub async fn write(&self, parts: Parts<'_>) -> Result<()> {
        let written = match &self.0 {
            Kind::Local(path) => local_dir::write(path, parts).await,
            Kind::S3(object) => object.write(parts).await,
        };
        written.with_context(|| format!("failed to write {self}"))
    }

    /// Opens the file for reading. The reader blocks, so don't use it in an async task.
    ///
    /// # Errors
    ///
    /// Returns an error if the file is missing, or if the disk or server fails or denies access.
    /// It's safe to retry.
    pub async fn reader(&self) -> Result<impl Read + Send + use<>> {
        let mut parts = self.read().await?;
        let (sender, receiver) = mpsc::channel(READ_AHEAD_PARTS);
        tokio::spawn(async move {
            while let Some(part) = parts.next().await
                && sender.send(part).await.is_ok()
            {}
        });
        Ok(BlockingReader {
            receiver,
            part: Bytes::new(),
        })
    }

    /// Verifies the backup by reading all of it.
    pub(crate) async fn verify(&self) -> Result<BackupStatus> {
        let reader = self.reader().await?;
        let verified = tokio::task::spawn_blocking(|| node::verify(reader)).await?;
        verified.with_context(|| format!("snapshot {self}"))
    }

    pub(crate) async fn read(&self) -> Result<Parts<'static>> {
        let parts = match &self.0 {
            Kind::Local(path) => local_dir::read(path).await,
            Kind::S3(object) => object.read().await,
        };
        let failure = format!("failed to read {self}");
        let parts = parts.with_context(|| failure.clone())?;
        Ok(parts
            .map(move |part| part.with_context(|| failure.clone()))
            .boxed())
    }

    pub(crate) async fn list(&self) -> Result<Vec<String>> {
        let names = match &self.0 {
            Kind::Local(path) => local_dir::list(path).await,
            Kind::S3(object) => object.list().await,
        };
        names.with_context(|| format!("failed to list {self}"))
    }

    pub(crate) async fn delete(&self) -> Result<()> {
        let deleted = match &self.0 {
            Kind::Local(path) => local_dir::delete(path).await,
            Kind::S3(object) => object.delete().await,
        };
        deleted.with_context(|| format!("failed to delete {self}"))
    }

    pub(crate) fn join(&self, name: &str) -> Self {
        Self(match &self.0 {
            Kind::Local(path) => Kind::Local(path.join(name)),
            Kind::S3(object) => Kind::S3(object.join(name)),
        })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Local(path) => path.display().fmt(f),
            Kind::S3(object) => object.fmt(f),
        }
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

struct BlockingReader {
    receiver: mpsc::Receiver<Result<Bytes>>,
    part: Bytes,
}

impl Read for BlockingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty()
            && let Some(part) = self.receiver.blocking_recv()
        {
            self.part = part.map_err(|error| io::Error::other(format!("{error:#}")))?;
        }
        (&mut self.part).reader().read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::Location;

    #[test]
    fn mistyped_url_is_not_parsed_as_path() {
        for text in ["s3:/bucket/prod", "s3:bucket", "s3//bucket"] {
            assert!(Location::parse(text).is_err(), "{text}");
        }
        for text in ["./s3:/bucket", "s3/prod", "12:00.snapshot"] {
            assert!(Location::parse(text).unwrap().path().is_some(), "{text}");
        }
    }
}
