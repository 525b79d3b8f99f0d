//! Campaigns in elections and waits for leadership.
//!
//! A candidacy is a claim, so waiting, withdrawing, and coming back to it later all work as they do
//! for other claims. Dropping a request withdraws the candidacy it created.

use std::time::Duration;

use bytes::Bytes;
use model::{Identity, KeyRange, KeyValue, RangeRequest, Revision};
use node::Error;
use recipes::election::{Campaign, ValueMetadata};
use recipes::lock::{ClaimId, ClaimTarget, Suffix, Unlock, WithdrawExtent};

use crate::coordinator::Coordinator;
use crate::lock::acquire::{ClaimProposal, WaitOptions, submit};
use crate::lock::outcome::ClaimOutcome;
use crate::session::open::{SessionRequest, resolve};

/// A request to become a candidate in an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CampaignRequest {
    /// The prefix shared by all the candidates' keys, including the trailing slash.
    pub prefix: Bytes,
    /// The session that owns the candidacy.
    pub session: SessionRequest,
    /// The part of the candidacy ID that comes after the session.
    pub suffix: Suffix,
    /// The value to proclaim once the candidate becomes the leader.
    pub value: Bytes,
    /// Metadata that describes `value`.
    pub about: Option<ValueMetadata>,
    /// How long to wait for leadership.
    pub wait: Duration,
    /// Whether to keep the candidacy after `wait` has elapsed.
    pub keep_position: bool,
}

/// Creates a candidacy and waits up to the request's `wait` for it to become the leader.
///
/// # Errors
///
/// A rejection, such as a missing permission, should be reported to the client. After
/// [`Error::Unavailable`], the candidacy may already exist or may still commit, and retrying with
/// the same ID will find it.
///
/// # Cancel safety
///
/// If this call created the candidacy, dropping the future withdraws it, unless another request has
/// already returned it. If the request has no `about`, the candidacy is only withdrawn if it's
/// still waiting.
pub async fn campaign(
    coordinator: &Coordinator,
    identity: Identity,
    request: CampaignRequest,
) -> Result<ClaimOutcome, Error> {
    let CampaignRequest {
        prefix,
        session,
        suffix,
        value,
        about,
        wait,
        keep_position,
    } = request;
    let extent = match about {
        Some(_) => WithdrawExtent::IfUnseen,
        // Retries from etcd clients leave no record. If this candidacy is the leader, another
        // request may already have returned it to the client, so we have to keep it.
        None => WithdrawExtent::IfWaiting(ClaimTarget::Mutex {
            prefix: prefix.clone(),
        }),
    };
    let options = WaitOptions {
        wait,
        keep_position,
        opens_session: session.opens_session(),
    };
    let repeated = session.repeated().cloned();
    let campaign = Campaign {
        prefix: prefix.clone(),
        session: resolve(coordinator, session)?,
        suffix,
        value,
        about,
    };
    let proposal = ClaimProposal::mutex(prefix, suffix, campaign, extent);
    Box::pin(submit(coordinator, identity, proposal, repeated, options)).await
}

/// Deletes the candidate's key, but only if its create revision matches `token`.
///
/// # Errors
///
/// If the request is rejected, for example because of a missing permission, nothing was written. On
/// [`Error::Unavailable`], retry with backoff. The write may still commit if `outcome_unknown()` is
/// true, or after an [`Error::Fault`].
pub async fn resign(
    coordinator: &Coordinator,
    identity: Identity,
    key: Bytes,
    token: Revision,
) -> Result<(), Error> {
    coordinator
        .handle
        .run(
            identity,
            Unlock {
                key,
                token: Some(token),
            },
        )
        .await
        .map(drop)
}

/// Reads the metadata for `candidate`'s value from the records under `prefix`, as of `revision`.
///
/// Returns `None` if the candidate's client didn't send any.
///
/// # Errors
///
/// A rejection, such as a missing permission, should be reported to the client.
/// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so retry
/// with backoff or try another member.
pub async fn about(
    coordinator: &Coordinator,
    caller: &Identity,
    prefix: &Bytes,
    candidate: &KeyValue,
    revision: Revision,
) -> Result<Option<Bytes>, Error> {
    let key = KeyRange::Single(ClaimId::from_kv(candidate).key_in(prefix));
    // A serializable read is enough. This member already read the candidate at `revision`, so it
    // must have applied that revision.
    let read = RangeRequest {
        serializable: true,
        ..RangeRequest::new(key).at(revision)
    };
    let record = coordinator.handle.range(caller, read).await?.kvs.pop();
    Ok(record
        .filter(|record| record.mod_revision == candidate.mod_revision)
        .map(|record| record.value))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::{
        AuthCommand, Grant, LeaseId, PermissionKind, PermissionKinds, PutRequest, ROOT, Rejection,
    };
    use node::testing;
    use recipes::lock::Claimable;

    use super::*;
    use crate::lock;

    fn subject(permissions: &[PermissionKind]) -> Identity {
        let grant = Grant::new(vec![(
            PermissionKinds::from_kinds(permissions),
            "/a/".into(),
        )])
        .unwrap();
        Identity::from_subject("issuer#subject".to_owned(), Arc::new(grant))
    }

    #[tokio::test]
    async fn election_cannot_change_keys_without_write_permission() {
        let directory = tempfile::tempdir().unwrap();
        let mut node = testing::start(directory.path().join("a")).await;
        let coordinator = Coordinator::start(&mut node);
        let handle = node.handle();
        let root = Identity::cluster;
        let add = AuthCommand::UserAdd {
            name: ROOT.to_owned(),
            password: None,
        };
        let grant = AuthCommand::UserGrantRole {
            user: ROOT.to_owned(),
            role: ROOT.to_owned(),
        };
        let guest = AuthCommand::UserAdd {
            name: "guest".to_owned(),
            password: None,
        };
        let role = AuthCommand::RoleAdd {
            name: "read".to_owned(),
        };
        let permission = model::Permission {
            access: model::Access::Read,
            range: KeyRange::prefix("/a/".into()),
        };
        let allow = AuthCommand::RoleGrantPermission {
            role: "read".to_owned(),
            permission,
        };
        let join = AuthCommand::UserGrantRole {
            user: "guest".to_owned(),
            role: "read".to_owned(),
        };
        for command in [add, grant, guest, role, allow, join, AuthCommand::Enable] {
            handle.auth().change(root(), command).await.unwrap();
        }
        let guest = Identity::from_user("guest".to_owned(), handle.auth().current().revision());
        let reader = subject(&[PermissionKind::Read]);
        let participant = subject(&[PermissionKind::Read, PermissionKind::Participate]);
        let mut revisions = Vec::new();
        for (key, lease) in [("/a/e/1", 0), ("/a/e/2", 2)] {
            let id = LeaseId::new(revisions.len() as i64 + 1);
            handle
                .leases()
                .grant(participant.clone(), id, 600)
                .await
                .unwrap();
            let put = PutRequest {
                key: key.into(),
                lease: LeaseId::new(lease),
                ..PutRequest::default()
            };
            revisions.push(handle.put(root(), put).await.unwrap().revision);
        }
        let prefix = Bytes::from("/a/e/");
        let wait = Duration::from_millis(1);
        let denied = Some(Error::from(Rejection::PermissionDenied));
        for (identity, lease) in [(&guest, 2), (&participant, 1)] {
            let prefix = prefix.clone();
            let session = SessionRequest::Existing(LeaseId::new(lease));
            let request = CampaignRequest {
                prefix,
                session,
                suffix: Suffix::NONE,
                value: Bytes::new(),
                about: None,
                wait,
                keep_position: false,
            };
            assert_eq!(
                campaign(&coordinator, identity.clone(), request)
                    .await
                    .err(),
                denied
            );
        }
        assert_eq!(
            resign(&coordinator, participant, "/a/e/1".into(), revisions[0])
                .await
                .err(),
            denied
        );
        let election = Claimable::Mutex { prefix };
        assert!(
            lock::wait(
                &coordinator,
                &reader,
                &election,
                LeaseId::new(2).into(),
                None,
                wait
            )
            .await
            .unwrap()
            .is_some()
        );
        assert_eq!(handle.revision(), revisions[1], "nothing was written");
        drop(handle);
        node.stop().await.unwrap();
    }
}
