//! Reads and writes S3 objects.
//!
//! A request can take effect even though it fails, because its reply may be lost. So when a write
//! or a delete fails, we look at the object before reporting the error.

use std::sync::Arc;

use anyhow::Result;
use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt};

use crate::bucket_error::describe;
use crate::{Parts, bucket_client};

/// How many bytes to transfer in each request. Every request has its own timeout, and S3 allows up
/// to 10,000 parts per object.
const REQUEST_BYTES: usize = 8 * 1024 * 1024;

/// An S3 object or prefix.
#[derive(Clone)]
pub(crate) struct Object {
    store: Arc<AmazonS3>,
    bucket: String,
    key: Path,
}

impl Object {
    /// Configures a client from the environment variables, without sending any requests.
    pub(crate) fn new(bucket: &str, key: &str) -> Result<Self> {
        Ok(Self {
            store: Arc::new(bucket_client::from_env(bucket)?),
            bucket: bucket.to_owned(),
            key: Path::parse(key)?,
        })
    }

    pub(crate) fn join(&self, name: &str) -> Self {
        let mut child = self.clone();
        child.key = child.key.join(name);
        child
    }

    pub(crate) async fn exists(&self) -> Result<bool> {
        if self.key.is_root() {
            return Ok(false);
        }
        match self.store.head(&self.key).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(describe(error)),
        }
    }

    /// Uploads the object, which only becomes visible once it's complete.
    pub(crate) async fn write(&self, mut parts: Parts<'_>) -> Result<()> {
        let mut buffer = BytesMut::new();
        let Some(first) = next_full_part(&mut parts, &mut buffer).await? else {
            // Unlike completing a multipart upload, a single PUT is safe to repeat.
            let content = buffer.freeze();
            let put = self.store.put(&self.key, content.clone().into()).await;
            return self.confirm(put.map(drop), 0, &content).await;
        };
        let upload = self.store.put_multipart(&self.key).await;
        let mut upload = upload.map_err(describe)?;
        let sent = self.send(&mut *upload, first, buffer, parts).await;
        if sent.is_err() {
            // Ignore any cleanup error, since the original error is more informative.
            let _ = upload.abort().await;
        }
        sent
    }

    async fn send(
        &self,
        upload: &mut dyn MultipartUpload,
        first: Bytes,
        mut buffer: BytesMut,
        mut parts: Parts<'_>,
    ) -> Result<()> {
        let mut offset = 0;
        let mut next = Some(first);
        while let Some(full) = next {
            offset += full.len() as u64;
            upload.put_part(full.into()).await.map_err(describe)?;
            next = next_full_part(&mut parts, &mut buffer).await?;
        }
        let last = buffer.freeze();
        let sent = upload.put_part(last.clone().into()).await;
        sent.map_err(describe)?;
        let completed = upload.complete().await;
        self.confirm(completed.map(drop), offset, &last).await
    }

    /// Returns the `outcome` of a write's final request, unless the object shows that the write
    /// succeeded. A backup ends with its checksum, so its `last` part identifies it.
    async fn confirm(
        &self,
        outcome: object_store::Result<()>,
        offset: u64,
        last: &Bytes,
    ) -> Result<()> {
        let Err(error) = outcome else {
            return Ok(());
        };
        // Ask for an extra byte, so that a longer object doesn't match.
        let range = offset..offset + last.len() as u64 + 1;
        match self.store.get_range(&self.key, range).await {
            Ok(stored) if stored == last => Ok(()),
            _ => Err(describe(error)),
        }
    }

    pub(crate) async fn read(&self) -> Result<Parts<'static>> {
        let size = self.store.head(&self.key).await.map_err(describe)?.size;
        let object = self.clone();
        let parts = stream::iter((0..size).step_by(REQUEST_BYTES)).then(move |start| {
            let Self { store, key, .. } = object.clone();
            let end = size.min(start + REQUEST_BYTES as u64);
            async move { store.get_range(&key, start..end).await.map_err(describe) }
        });
        Ok(parts.boxed())
    }

    /// Returns the names of the objects and prefixes directly under this prefix.
    pub(crate) async fn list(&self) -> Result<Vec<String>> {
        let listed = self.store.list_with_delimiter(Some(&self.key)).await;
        let listed = listed.map_err(describe)?;
        let objects = listed.objects.iter().map(|object| &object.location);
        let paths = objects.chain(&listed.common_prefixes);
        Ok(paths
            .filter_map(Path::filename)
            .map(str::to_owned)
            .collect())
    }

    /// Deletes the object. It's not an error if it's already gone.
    pub(crate) async fn delete(&self) -> Result<()> {
        match self.store.delete(&self.key).await {
            Err(error) if self.exists().await.unwrap_or(true) => Err(describe(error)),
            _ => Ok(()),
        }
    }
}

impl std::fmt::Display for Object {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "s3://{}/{}", self.bucket, self.key)
    }
}

/// Returns the next part to upload, or `None` once `buffer` holds the last part. Some servers
/// require all the other parts to be the same size.
async fn next_full_part(parts: &mut Parts<'_>, buffer: &mut BytesMut) -> Result<Option<Bytes>> {
    while buffer.len() <= REQUEST_BYTES {
        let Some(part) = parts.try_next().await? else {
            return Ok(None);
        };
        buffer.extend_from_slice(&part);
    }
    Ok(Some(buffer.split_to(REQUEST_BYTES).freeze()))
}
