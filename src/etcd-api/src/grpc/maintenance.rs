//! Implements the Maintenance service, which provides status, alarms, hashes, and backups.
//!
//! `Defragment` only starts defragmentation and doesn't wait for it to finish.

use model::{Alarm, AlarmCause, AlarmChange, AlarmKind, Identity, MemberId, Revision};
use node::Unavailable;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::alarm_request::AlarmAction;
use server::Call;
use server::error::{status, transfer_status};
use server::version;
use tonic::Status;

use crate::grpc::downgrade;
use crate::grpc::leader::StreamEnd;
use crate::grpc::service_context::ServiceContext;
use crate::grpc::snapshot::BackupResponses;

/// The value etcd reports when there's no quota.
const NO_QUOTA: i64 = -1;

/// The value etcd reports for a store that has never been compacted.
const NEVER_COMPACTED: i64 = -1;

#[derive(Debug)]
pub(crate) struct Maintenance {
    context: ServiceContext,
}

impl Maintenance {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self { context }
    }

    pub(super) async fn alarm(
        &self,
        call: &Call,
        request: pb::AlarmRequest,
    ) -> Result<pb::AlarmResponse, Status> {
        let pb::AlarmRequest {
            action,
            member_id,
            alarm,
        } = request;
        let kind = kind_of_alarm(alarm)?;
        let action = AlarmAction::try_from(action)
            .map_err(|_| Status::invalid_argument("unknown action"))?;
        let (revision, alarms) = match (action, kind) {
            (AlarmAction::Get, kind) => {
                self.context
                    .handle()
                    .confirm_reads()
                    .await
                    .map_err(status)?;
                let mut alarms = self
                    .context
                    .handle()
                    .maintenance()
                    .alarms()
                    .map_err(status)?;
                alarms.retain(|alarm| {
                    alarm.kind.is_refusal() && kind.is_none_or(|kind| kind == alarm.kind)
                });
                (self.context.handle().revision(), alarms)
            }
            // An alarm without a kind can't be raised or cleared.
            (AlarmAction::Activate | AlarmAction::Deactivate, None) => {
                (self.context.handle().revision(), Vec::new())
            }
            (AlarmAction::Activate, Some(kind)) => {
                let alarm = Alarm {
                    kind,
                    member: MemberId::new(member_id),
                    cause: AlarmCause::Request,
                };
                self.change_alarm(call.identity().clone(), AlarmChange::Raise(alarm))
                    .await?
            }
            (AlarmAction::Deactivate, Some(kind)) => {
                self.change_alarm(
                    call.identity().clone(),
                    AlarmChange::End {
                        kind,
                        member: MemberId::new(member_id),
                    },
                )
                .await?
            }
        };
        let alarms = alarms.into_iter().map(|alarm| pb::AlarmMember {
            member_id: alarm.member.get(),
            alarm: i32::from(alarm.kind.number()),
        });
        Ok(pb::AlarmResponse {
            header: Some(self.context.header(revision)),
            alarms: alarms.collect(),
        })
    }

    pub(super) async fn status(
        &self,
        _: &Call,
        _: pb::StatusRequest,
    ) -> Result<pb::StatusResponse, Status> {
        let member = self.context.handle().status();
        let no_leader = member
            .leader
            .is_none()
            .then(|| Unavailable::NoLeader.to_string());
        let alarms = self
            .context
            .handle()
            .maintenance()
            .alarms()
            .map_err(status)?;
        let errors = no_leader
            .into_iter()
            .chain(alarms.iter().map(Alarm::to_string))
            .collect();
        let quota = self.context.handle().config().maintenance.quota_bytes;
        Ok(pb::StatusResponse {
            header: Some(self.context.header_now()),
            version: version::SERVER.to_owned(),
            db_size: signed(member.size),
            leader: member.leader.map_or(0, model::MemberId::get),
            raft_index: member.committed.get(),
            raft_term: member.term.get(),
            raft_applied_index: member.applied.get(),
            errors,
            // Never report 0, because JSON would omit the field and etcd scripts expect a number.
            db_size_in_use: signed(member.size_in_use).max(1),
            is_learner: self.context.handle().cluster().is_learner(),
            storage_version: version::STORAGE.to_owned(),
            db_size_quota: quota.map_or(NO_QUOTA, signed),
            downgrade_info: Some(downgrade::info(&self.context)),
        })
    }

    pub(super) async fn defragment(
        &self,
        call: &Call,
        _: pb::DefragmentRequest,
    ) -> Result<pb::DefragmentResponse, Status> {
        let handle = self.context.handle();
        handle
            .auth()
            .permit_change(call.identity())
            .map_err(status)?;
        handle
            .maintenance()
            .defragment()
            .await
            .map_err(disk_status)?;
        Ok(pb::DefragmentResponse { header: None })
    }

    pub(super) async fn hash(
        &self,
        _: &Call,
        _: pb::HashRequest,
    ) -> Result<pb::HashResponse, Status> {
        let hash = self
            .context
            .handle()
            .maintenance()
            .hash()
            .await
            .map_err(status)?;
        Ok(pb::HashResponse {
            header: Some(self.context.header_now()),
            hash,
        })
    }

    pub(super) async fn hash_kv(
        &self,
        _: &Call,
        request: pb::HashKvRequest,
    ) -> Result<pb::HashKvResponse, Status> {
        let revision = Revision::new(request.revision);
        let hashed = self
            .context
            .handle()
            .maintenance()
            .hash_kv(revision)
            .await
            .map_err(status)?;
        let compacted = Some(hashed.compact_revision.get()).filter(|revision| *revision > 0);
        Ok(pb::HashKvResponse {
            // Tools use the header's revision to compare members, so we report the revision
            // we hashed. The store may have advanced since then.
            header: Some(self.context.header(hashed.revision)),
            hash: hashed.hash,
            compact_revision: compacted.unwrap_or(NEVER_COMPACTED),
            hash_revision: hashed.hash_revision.get(),
        })
    }

    pub(super) async fn snapshot(
        &self,
        call: &Call,
        _: pb::SnapshotRequest,
        end: StreamEnd,
        is_serializable: bool,
    ) -> Result<BackupResponses, Status> {
        let maintenance = self.context.handle().maintenance();
        let backup = if is_serializable {
            maintenance
                .serializable_backup(call.identity())
                .await
                .map_err(disk_status)?
        } else {
            maintenance
                .backup(call.identity())
                .await
                .map_err(backup_status)?
        };
        Ok(BackupResponses { backup, end })
    }

    pub(super) async fn move_leader(
        &self,
        call: &Call,
        request: pb::MoveLeaderRequest,
    ) -> Result<pb::MoveLeaderResponse, Status> {
        self.context
            .handle()
            .auth()
            .confirm_root(call.identity())
            .await
            .map_err(status)?;
        let target = MemberId::new(request.target_id);
        self.context
            .handle()
            .cluster()
            .move_leader(target)
            .await
            .map_err(transfer_status)?;
        Ok(pb::MoveLeaderResponse { header: None })
    }

    pub(super) async fn downgrade(
        &self,
        call: &Call,
        request: pb::DowngradeRequest,
    ) -> Result<pb::DowngradeResponse, Status> {
        downgrade::respond(&self.context, call.identity().clone(), request).await
    }

    async fn change_alarm(
        &self,
        caller: Identity,
        change: AlarmChange,
    ) -> Result<(Revision, Vec<Alarm>), Status> {
        let changed = self
            .context
            .handle()
            .maintenance()
            .change_alarm(caller, change)
            .await;
        let (revision, alarm) = changed.map_err(status)?;
        Ok((revision, alarm.into_iter().collect()))
    }
}

/// Converts an alarm type from its wire number. etcd's `NONE` becomes `None`.
fn kind_of_alarm(number: i32) -> Result<Option<AlarmKind>, Status> {
    if number == pb::AlarmType::None as i32 {
        return Ok(None);
    }
    let kind = u8::try_from(number)
        .ok()
        .and_then(AlarmKind::from_number)
        .filter(|kind| kind.is_refusal());
    kind.map(Some)
        .ok_or_else(|| Status::invalid_argument("unknown alarm type"))
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// Returns the status for a failed backup. We avoid `UNAVAILABLE` because clients would keep
/// retrying the snapshot for a long time, and the user wouldn't see our suggested fix.
fn backup_status(error: node::Error) -> tonic::Status {
    match error {
        node::Error::Unavailable(cause) if cause != node::Unavailable::Stopped => {
            tonic::Status::failed_precondition(format!(
                "failed to confirm with the leader that this member is up to date ({cause}); try \
                 another member, or run `quorate snapshot save --consistency=s FILE` to accept \
                 possibly stale data"
            ))
        }
        other => disk_status(other),
    }
}

/// Returns the status for a failed job that needs disk space. etcd's message would wrongly blame
/// the quota.
fn disk_status(error: node::Error) -> tonic::Status {
    match error {
        node::Error::Rejected(model::Rejection::NoSpace) => tonic::Status::failed_precondition(
            "not enough disk space on this member; free up some space and try again",
        ),
        other => status(other),
    }
}
