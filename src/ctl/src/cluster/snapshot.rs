//! Implements `snapshot save`, which saves one member's state to a file or object, or adds it to a
//! backup target.
//!
//! A file only gets its final name once it's complete and its checksum has been verified. A path of
//! `-` writes the snapshot to stdout.

use anyhow::ensure;
use bytes::Bytes;
use etcd_client::Snapshot;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use sha2::{Digest, Sha256};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Positional;
use crate::interrupts::Interrupts;
use crate::spinner::byte_counter;
use crate::stdout::write;

/// A snapshot's length, not counting the checksum, is a multiple of this size.
const BLOCK_BYTES: u64 = 512;

const CHECKSUM_BYTES: usize = 32;

/// A function that stores the snapshot for `snapshot save` and returns the location to print.
///
/// The binary supplies this function, because a backup has to be verified before it's added to a
/// target, and only the server's code can do that.
pub type SnapshotSink = fn(SnapshotToSave<'_>) -> BoxFuture<'_, anyhow::Result<String>>;

/// The input to a [`SnapshotSink`].
pub struct SnapshotToSave<'a> {
    /// The path or URL, exactly as the user typed it.
    pub path: &'a str,
    /// Whether an existing file may be replaced.
    pub overwrite: bool,
    /// A future that requests the snapshot from a member. The resulting stream ends with an error
    /// if the checksum doesn't match.
    pub download: BoxFuture<'a, Result<Parts, etcd_client::Error>>,
}

type Parts = BoxStream<'static, anyhow::Result<Bytes>>;

pub(crate) async fn save(
    context: &Context,
    words: &Positional,
    is_serializable: bool,
    overwrite: bool,
) -> Result<(), Exit> {
    let [path] = &words.words[..] else {
        return Err(Exit::bad_args("snapshot save expects one argument"));
    };
    // We only require exactly one endpoint when we're running as etcdctl.
    if context.is_etcdctl && context.config.endpoints.len() != 1 {
        let endpoints = context.config.endpoints.join(" ");
        return Err(Exit::bad_args(format!(
            "snapshot must be requested to one selected node, not multiple [{endpoints}]"
        )));
    }
    if path == "-" {
        let mut parts = request(context, is_serializable).await?;
        while let Some(part) = parts.try_next().await.map_err(exit_of)? {
            write(&part)?;
        }
        return Ok(());
    }
    let snapshot = SnapshotToSave {
        path,
        overwrite: overwrite || context.is_etcdctl,
        download: Box::pin(request(context, is_serializable)),
    };
    // Catch signals so that we exit cleanly, which deletes the temporary file.
    let mut interrupts = Interrupts::watch()?;
    let file = tokio::select! {
        file = (context.snapshot_sink)(snapshot) => file.map_err(exit_of)?,
        _ = interrupts.next() => {
            return Err(Exit::interrupted("interrupted before the snapshot was saved"));
        }
    };
    write(format!("Snapshot saved at {file}\n").as_bytes())
}

async fn request(context: &Context, is_serializable: bool) -> Result<Parts, etcd_client::Error> {
    let snapshot = if is_serializable {
        context.client()?.serializable_snapshot().await?
    } else {
        context.client()?.snapshot().await?
    };
    let download = Download {
        snapshot,
        hash: Sha256::new(),
        tail: Vec::new(),
        received: byte_counter("saving"),
    };
    Ok(stream::try_unfold(download, Download::next).boxed())
}

struct Download {
    snapshot: Snapshot,
    hash: Sha256,
    /// The last 32 bytes received. They may be the checksum, so they haven't been hashed yet.
    tail: Vec<u8>,
    received: ProgressBar,
}

impl Download {
    /// Returns the next chunk. After the last chunk, verifies the checksum.
    async fn next(mut self) -> anyhow::Result<Option<(Bytes, Self)>> {
        let Some(part) = self.snapshot.next().await? else {
            ensure!(
                self.received.position() % BLOCK_BYTES == CHECKSUM_BYTES as u64
                    && self.tail == self.hash.finalize()[..],
                "checksum mismatch: the downloaded snapshot is truncated or corrupt"
            );
            return Ok(None);
        };
        self.received.inc(part.blob.len() as u64);
        self.tail.extend_from_slice(&part.blob);
        let known = self.tail.len().saturating_sub(CHECKSUM_BYTES);
        self.hash.update(self.tail.drain(..known));
        Ok(Some((part.blob, self)))
    }
}

fn exit_of(error: anyhow::Error) -> Exit {
    let text = format!("{error:#}");
    match error.downcast::<etcd_client::Error>() {
        Ok(error) => error.into(),
        Err(error) if error.is::<std::io::Error>() => Exit::io(&std::io::Error::other(text)),
        Err(_) => Exit::failed(text),
    }
}
