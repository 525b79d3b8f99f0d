//! Command `snapshot save`: saves the state of one member to a file. The file gets its name only
//! when it is complete and its checksum is right. The name `-` means the standard output.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use etcd_client::Snapshot;
use sha2::{Digest, Sha256};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Positional;
use crate::stdout::write;

/// Block size in bytes. Without the checksum, the length of a snapshot is a multiple of it.
const BLOCK_BYTES: u64 = 512;

const CHECKSUM_BYTES: usize = 32;

pub(crate) async fn save(
    context: &Context,
    words: &Positional,
    is_serializable: bool,
) -> Result<(), Exit> {
    let [path] = &words.words[..] else {
        return Err(Exit::bad_args("snapshot save expects one argument"));
    };
    // Only etcdctl insists on one.
    if context.namespace.is_none() && context.client.endpoints().len() != 1 {
        let endpoints = context.client.endpoints().join(" ");
        return Err(Exit::bad_args(format!(
            "snapshot must be requested to one selected node, not multiple [{endpoints}]"
        )));
    }
    let snapshot = if is_serializable {
        context.client.serializable_snapshot().await?
    } else {
        context.client.snapshot().await?
    };
    if path == "-" {
        return receive(snapshot, write).await;
    }
    let temporary = PathBuf::from(format!("{path}.part"));
    let saved = receive_file(snapshot, &temporary).await;
    let saved = saved.and_then(|()| fs::rename(&temporary, path).map_err(|error| Exit::io(&error)));
    if saved.is_err() {
        // The first error is more useful than one of this cleanup.
        let _ = fs::remove_file(&temporary);
    }
    saved?;
    write(format!("Snapshot saved at {path}\n").as_bytes())
}

/// Writes all parts to a file, durably.
async fn receive_file(snapshot: Snapshot, path: &Path) -> Result<(), Exit> {
    let failed = |error: std::io::Error| Exit::io(&error);
    // Only the owner may read the file: it has all values, and the hashes of passwords.
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .map_err(failed)?;
    receive(snapshot, |part| file.write_all(part).map_err(failed)).await?;
    file.sync_all().map_err(failed)
}

/// Passes all parts to `output`, and verifies the checksum in the last 32 bytes.
async fn receive(
    mut snapshot: Snapshot,
    mut output: impl FnMut(&[u8]) -> Result<(), Exit>,
) -> Result<(), Exit> {
    let mut hash = Sha256::new();
    let mut tail = Vec::new();
    let mut length = 0_u64;
    while let Some(part) = snapshot.next().await? {
        output(&part.blob)?;
        length += part.blob.len() as u64;
        // The last 32 bytes may be the checksum, so they are not hashed yet.
        tail.extend_from_slice(&part.blob);
        let known = tail.len().saturating_sub(CHECKSUM_BYTES);
        hash.update(&tail[..known]);
        tail.drain(..known);
    }
    let checksum: [u8; CHECKSUM_BYTES] = hash.finalize().into();
    if length % BLOCK_BYTES != CHECKSUM_BYTES as u64 || tail != checksum {
        return Err(Exit::failed(
            "the received snapshot is damaged: its checksum is wrong",
        ));
    }
    Ok(())
}
