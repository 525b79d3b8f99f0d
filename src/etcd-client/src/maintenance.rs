//! Requests for the maintenance of a member: status, hashes, alarms and snapshots.

use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, DowngradeRequest,
    DowngradeResponse, HashKvRequest, HashKvResponse, MoveLeaderRequest, MoveLeaderResponse,
    SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
};

use tonic::metadata::MetadataValue;
use tonic::{Request, Streaming};

use crate::error::Failure;
use crate::{Client, Error};

impl Client {
    /// Returns the status of a member: version, sizes, leader and Raft progress. Use [`Self::only`]
    /// to choose the member.
    ///
    /// # Errors
    ///
    /// [`Error::Status`]: a member refused the request. [`Error::TimedOut`]: no member responded in
    /// time. A retry is safe.
    pub async fn status(&self) -> Result<StatusResponse, Error> {
        let request = StatusRequest {};
        self.read(request, |channel, request| async move {
            MaintenanceClient::new(channel).status(request).await
        })
        .await
    }

    /// Returns a member's hash of all keys up to a revision (0: the newest).
    ///
    /// # Errors
    ///
    /// [`Error::Status`]: a member refused the request. [`Error::TimedOut`]: no member responded in
    /// time. A retry is safe.
    pub async fn hash_kv(&self, revision: i64) -> Result<HashKvResponse, Error> {
        let request = HashKvRequest { revision };
        self.read(request, |channel, request| async move {
            MaintenanceClient::new(channel).hash_kv(request).await
        })
        .await
    }

    /// Makes a member free the unused space of its store.
    ///
    /// # Errors
    ///
    /// A member refused the request, or no response arrived. If [`Error::may_have_happened`], it
    /// may still take effect: check before a retry.
    pub async fn defragment(&self) -> Result<DefragmentResponse, Error> {
        let request = DefragmentRequest {};
        self.write(request, |channel, request| async move {
            MaintenanceClient::new(channel).defragment(request).await
        })
        .await
    }

    /// Lists alarms, or raises or clears one.
    ///
    /// # Errors
    ///
    /// A member refused the request, or no response arrived. If [`Error::may_have_happened`], it
    /// may still take effect: check before a retry.
    pub async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse, Error> {
        self.write(request, |channel, request| async move {
            MaintenanceClient::new(channel).alarm(request).await
        })
        .await
    }

    /// Transfers leadership to another member. Only the leader accepts this request.
    ///
    /// # Errors
    ///
    /// A member refused the request, or no response arrived. If [`Error::may_have_happened`], it
    /// may still take effect: check before a retry.
    pub async fn move_leader(&self, target_id: u64) -> Result<MoveLeaderResponse, Error> {
        let request = MoveLeaderRequest { target_id };
        self.write(request, |channel, request| async move {
            MaintenanceClient::new(channel).move_leader(request).await
        })
        .await
    }

    /// Checks, enables or cancels a downgrade of the cluster.
    ///
    /// # Errors
    ///
    /// A member refused the request, or no response arrived. If [`Error::may_have_happened`], it
    /// may still take effect: check before a retry.
    pub async fn downgrade(&self, request: DowngradeRequest) -> Result<DowngradeResponse, Error> {
        self.write(request, |channel, request| async move {
            MaintenanceClient::new(channel).downgrade(request).await
        })
        .await
    }
}

/// Stream of a snapshot file, in parts. All parts come from one member. If that member fails, the
/// caller must start again.
#[derive(Debug)]
pub struct Snapshot(Streaming<SnapshotResponse>);

impl Client {
    /// Requests a snapshot from a member. Quorate refuses it unless a leader confirms the data.
    ///
    /// # Errors
    ///
    /// [`Error::Status`]: a member refused the request. [`Error::TimedOut`]: no member responded in
    /// time. A retry is safe.
    pub async fn snapshot(&self) -> Result<Snapshot, Error> {
        let send = |channel, request| async move {
            MaintenanceClient::new(channel).snapshot(request).await
        };
        self.read(SnapshotRequest {}, send).await.map(Snapshot)
    }

    /// Requests a snapshot whose data may be old. The member needs no leader.
    ///
    /// # Errors
    ///
    /// [`Error::Status`]: a member refused the request. [`Error::TimedOut`]: no member responded in
    /// time. A retry is safe.
    pub async fn serializable_snapshot(&self) -> Result<Snapshot, Error> {
        let send = |channel, mut request: Request<SnapshotRequest>| async move {
            request.metadata_mut().insert(
                proto::SERIALIZABLE_SNAPSHOT,
                MetadataValue::from_static("true"),
            );
            MaintenanceClient::new(channel).snapshot(request).await
        };
        self.read(SnapshotRequest {}, send).await.map(Snapshot)
    }
}

impl Snapshot {
    /// Returns the next part. None after the last one.
    ///
    /// # Errors
    ///
    /// [`Error::Status`]; [`Error::Interrupted`]: the file is incomplete.
    pub async fn next(&mut self) -> Result<Option<SnapshotResponse>, Error> {
        self.0
            .message()
            .await
            .map_err(|status| Failure::from_status(status).into_error())
    }
}
