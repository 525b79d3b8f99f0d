//! Streams a backup in parts, which `etcdctl snapshot save` writes to a file in order.
//!
//! We only read a part when the client is ready for it, and we stop reading once the client
//! disconnects. A truncated file will be missing its trailing checksum.

use node::{Backup, BackupPart};
use proto::etcdserverpb as pb;
use server::calls::CallRecord;
use server::error::status;
use server::version;
use tonic::Status;

use crate::grpc::leader::StreamEnd;
use crate::grpc::stream_handler::StreamHandler;

pub(crate) struct BackupResponses {
    pub(crate) backup: Backup,
    pub(crate) end: StreamEnd,
}

impl StreamHandler for BackupResponses {
    type Response = pb::SnapshotResponse;

    async fn next(&mut self, _call: &CallRecord) -> Result<Option<pb::SnapshotResponse>, Status> {
        let part = tokio::select! {
            biased;
            end = self.end.reached() => return Err(status(end)),
            part = self.backup.next() => part.map_err(status)?,
        };
        Ok(
            part.map(|BackupPart { bytes, remaining }| pb::SnapshotResponse {
                // As in etcd, there's no header, because the parts aren't tied to a revision.
                header: None,
                remaining_bytes: remaining,
                blob: bytes,
                version: version::STORAGE.to_owned(),
            }),
        )
    }
}
