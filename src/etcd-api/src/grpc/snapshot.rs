//! The stream of a backup. `etcdctl snapshot save` writes its parts to a file in order.
//!
//! Each part is read when the client can receive it, and none after it has disconnected. A
//! truncated file has no checksum at its end.

use node::{Backup, BackupPart};
use proto::etcdserverpb as pb;
use server::error::status;
use server::version;
use tonic::Status;

use crate::grpc::leader::StreamEnd;
use crate::grpc::stream_handler::{StreamCall, StreamHandler};

/// The stream of a backup.
pub(crate) struct BackupResponses {
    pub(crate) backup: Backup,
    pub(crate) end: StreamEnd,
}

impl StreamHandler for BackupResponses {
    type Response = pb::SnapshotResponse;

    async fn next(&mut self, _call: &StreamCall) -> Result<Option<pb::SnapshotResponse>, Status> {
        let part = tokio::select! {
            biased;
            end = self.end.reached() => return Err(status(end)),
            part = self.backup.next() => part.map_err(status)?,
        };
        Ok(
            part.map(|BackupPart { bytes, remaining }| pb::SnapshotResponse {
                // As in etcd, the parts have no header, because they are not about a revision.
                header: None,
                remaining_bytes: remaining,
                blob: bytes,
                version: version::STORAGE.to_owned(),
            }),
        )
    }
}
