//! Opens, finds, and watches sessions. A session is a lease plus a record that describes it.

use bytes::Bytes;
use model::{Identity, KeyRange, KeyValue, LeaseId, RangeRequest, Rejection, Revision};
use node::{Error, Unavailable};
use recipes::lock::contender_key;
use recipes::names::{Namespace, SessionId};
use recipes::session::{OpenChosenSession, OpenSession, SessionOutcome};
use state::LeaseInfo;

use crate::coordinator::Coordinator;
use crate::session::feed::SessionFeed;
use crate::session::record::SessionRecord;
use crate::session::renewal::renew_for_retry;

/// The session that will own a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionRequest {
    /// A session that's already open.
    Existing(LeaseId),
    /// A lease that the member has just granted for this request, because the client didn't supply
    /// one.
    Granted(LeaseId),
    /// A new session, which is opened atomically with the claim.
    New {
        /// The TTL in seconds. If necessary, it's raised to a minimum that's long enough to outlast
        /// an election.
        ttl: i64,
        /// The prefix of the record's key. The session ID is appended to it in hexadecimal.
        record_prefix: Bytes,
        /// The value of the session's record.
        record: Bytes,
    },
    /// The claim's own session, which the request opens or renews.
    Repeated(RepeatedSession),
}

/// A session that belongs to one claim, and that the client renews by repeating its request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepeatedSession {
    /// The session's ID, which is the same for every repeat.
    pub lease: LeaseId,
    /// The TTL in seconds to open the session with.
    pub ttl: i64,
    /// The prefix of the record's key. The session ID is appended to it in hexadecimal.
    pub record_prefix: Bytes,
    /// The value of the session's record.
    pub record: Bytes,
    /// The fencing token that the client believes it holds. If this is set, the request never makes
    /// a claim or waits.
    pub held_with: Option<Revision>,
}

impl SessionRequest {
    /// Returns the session if the client renews it by repeating the request.
    #[must_use]
    pub const fn repeated(&self) -> Option<&RepeatedSession> {
        match self {
            Self::Repeated(session) => Some(session),
            Self::Existing(_) | Self::Granted(_) | Self::New { .. } => None,
        }
    }

    /// Returns whether the session is opened by this request (or by its first attempt). If so, the
    /// client doesn't know the session ID until it gets the response.
    #[must_use]
    pub const fn opens_session(&self) -> bool {
        match self {
            Self::Existing(_) | Self::Repeated(_) => false,
            Self::Granted(_) | Self::New { .. } => true,
        }
    }
}

/// The result of opening a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    /// The session's lease.
    pub lease: LeaseId,
    /// The TTL in seconds. The session expires unless it's renewed within this time.
    pub ttl: i64,
    /// The store revision when the request was applied.
    pub revision: Revision,
    /// Whether this request opened the session.
    pub is_new: bool,
}

/// Opens a session by creating its lease and record. The lease uses `id`, or a fresh ID if that's
/// `None`.
///
/// # Errors
///
/// If the request is rejected, for example because of a missing permission, nothing was written. On
/// [`Error::Unavailable`], retry with backoff. The write may still commit if `outcome_unknown()` is
/// true, or after an [`Error::Fault`].
pub async fn open(
    coordinator: &Coordinator,
    identity: Identity,
    id: Option<LeaseId>,
    ttl: i64,
    record_prefix: Bytes,
    record: Bytes,
) -> Result<Session, Error> {
    let open = to_open(
        coordinator,
        id.unwrap_or_else(|| coordinator.handle.leases().new_id()),
        ttl,
        &record_prefix,
        record,
    )?;
    let proposed = open.lease;
    let opened = match id {
        Some(_) => {
            let open = OpenChosenSession { open };
            coordinator.handle.run(identity.clone(), open).await?
        }
        None => coordinator.handle.run(identity.clone(), open).await?,
    };
    if let (_, SessionOutcome::Opened { lease, .. }) = opened
        && lease != proposed
    {
        // If the session has ended, the client finds out as soon as it tries to use it.
        renew_for_retry(coordinator, &identity, lease).await?;
    }
    match opened {
        (revision, SessionOutcome::Opened { lease, ttl }) => Ok(Session {
            lease,
            ttl,
            revision,
            is_new: true,
        }),
        (revision, SessionOutcome::Conflict { lease, ttl }) => Ok(Session {
            lease,
            ttl,
            revision,
            is_new: false,
        }),
    }
}

fn to_open(
    coordinator: &Coordinator,
    lease: LeaseId,
    ttl: i64,
    record_prefix: &Bytes,
    value: Bytes,
) -> Result<OpenSession, Error> {
    let record = recipes::session::SessionRecord {
        key: contender_key(record_prefix, lease),
        value,
    };
    Ok(OpenSession {
        lease,
        ttl: coordinator.handle.leases().granted_ttl(ttl)?,
        record: Some(record),
    })
}

/// Returns whether a session is open, meaning that its `record` key exists and is attached to
/// `lease`, and that a restore or recovery hasn't superseded it.
///
/// # Errors
///
/// Returns [`Unavailable`] if the session appears to be missing and a quorum doesn't confirm that
/// in time.
pub async fn is_open(
    coordinator: &Coordinator,
    lease: LeaseId,
    record: &[u8],
) -> Result<bool, Unavailable> {
    Ok(exists(coordinator, lease, record).await? && !coordinator.reader().is_superseded(lease))
}

async fn exists(
    coordinator: &Coordinator,
    lease: LeaseId,
    record: &[u8],
) -> Result<bool, Unavailable> {
    let reader = coordinator.reader();
    if reader.is_attached(lease, record) {
        return Ok(true);
    }
    // If we find the session locally, we save a round trip. Not finding it proves nothing, though,
    // since it may have just been opened through another member. Catch up with the leader and check
    // again.
    coordinator.handle.confirm_reads().await?;
    Ok(reader.is_attached(lease, record))
}

/// Finds a session that the caller is allowed to renew and watch, given its record key.
///
/// # Errors
///
/// A rejection means that the client isn't allowed to renew the session or no longer has
/// permissions for its record, so the request should be rejected. [`Error::Unavailable`] means that
/// a quorum didn't confirm the read, so retry with backoff.
pub async fn find_own(
    coordinator: &Coordinator,
    identity: &Identity,
    lease: LeaseId,
    record: &[u8],
) -> Result<Option<LeaseInfo>, Error> {
    let found = find_to_close(coordinator, identity, lease, record).await?;
    let found = found.filter(|_| !coordinator.reader().is_superseded(lease));
    if found.is_some() {
        coordinator
            .handle
            .leases()
            .deny_foreign_to_root(identity, lease)?;
    }
    Ok(found.filter(|_| !coordinator.reader().is_foreign(lease, identity)))
}

/// Finds a session that the caller is allowed to close, given its record key.
///
/// # Errors
///
/// A rejection means that the client isn't allowed to renew the session or no longer has
/// permissions for its record, so the request should be rejected. [`Error::Unavailable`] means that
/// a quorum didn't confirm the read, so retry with backoff.
pub async fn find_to_close(
    coordinator: &Coordinator,
    identity: &Identity,
    lease: LeaseId,
    record: &[u8],
) -> Result<Option<LeaseInfo>, Error> {
    let exists = exists(coordinator, lease, record).await?;
    let auth = coordinator.handle.auth();
    let find = || {
        // We check permissions even if the session is missing. Otherwise, the difference between
        // "denied" and "not found" would tell an unauthorized client which namespace a session ID
        // belongs to.
        auth.current()
            .current_permissions(identity)?
            .may_participate(record)?;
        // Since we called `exists`, the session may have ended (while we were catching up, for
        // example) and its ID may have been reused. Check again that the record is attached to this
        // lease.
        let leases = coordinator.handle.leases();
        let check = || {
            let info = leases
                .info(lease)
                .filter(|_| exists && coordinator.reader().is_attached(lease, record))?;
            Some(auth.permit_renewal(identity, lease).map(|()| info))
        };
        leases.with_lease(lease, check).transpose()
    };
    Ok(auth.with_catch_up(identity, find).await?)
}

/// Reads a session's record. The key is ignored if it's attached to a different lease.
///
/// The session's owner doesn't need read permission for the key, as long as it's allowed to renew
/// the session.
///
/// # Errors
///
/// A rejection, such as a missing permission, should be reported to the client.
/// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so retry
/// with backoff or try another member.
pub async fn record(
    coordinator: &Coordinator,
    identity: &Identity,
    lease: LeaseId,
    key: Bytes,
) -> Result<Option<KeyValue>, Error> {
    let request = RangeRequest::new(KeyRange::Single(key.clone()));
    let mut read = match coordinator.handle.range(identity, request.clone()).await {
        Err(Error::Rejected(Rejection::PermissionDenied)) => {
            let auth = coordinator.handle.auth();
            let reader = coordinator.reader();
            auth.current()
                .current_permissions(identity)?
                .may_participate(&key)?;
            let read = reader.range(&request)?;
            let Some(info) = reader
                .lease(lease)
                .filter(|_| reader.is_attached(lease, &key))
            else {
                return Ok(None);
            };
            auth.permit_renewal(identity, lease)?;
            // We read the record before we checked the owner, so the record could be from an
            // earlier session that another client opened with the same ID. If a second read gives
            // the same result, the record must belong to the lease we checked.
            if !identity.owns(&info.owner) || reader.range(&request)?.kvs != read.kvs {
                return Err(Rejection::PermissionDenied.into());
            }
            read
        }
        read => read?,
    };
    Ok(read.kvs.pop().filter(|kv| kv.lease == lease))
}

/// Opens a session's feed. The feed's starting revision is fixed before this call returns.
///
/// # Errors
///
/// Returns [`Error::Unavailable`] or [`Error::Fault`] if this member can't serve the read. Retry
/// with backoff or try another member.
pub(crate) async fn open_feed(
    coordinator: &Coordinator,
    lease: LeaseId,
) -> Result<SessionFeed, Error> {
    coordinator.shared.waiters.watch_session(lease).await
}

/// Converts a request's session into the form that commands use. This is where a new session gets
/// its ID.
///
/// # Errors
///
/// Returns [`model::Rejection::LeaseTtlTooLarge`] if the client has to use a shorter TTL.
pub fn resolve(
    coordinator: &Coordinator,
    session: SessionRequest,
) -> Result<recipes::session::Session, Error> {
    Ok(match session {
        SessionRequest::Existing(lease) | SessionRequest::Granted(lease) => {
            recipes::session::Session::Existing(lease)
        }
        SessionRequest::New {
            ttl,
            record_prefix,
            record,
        } => recipes::session::Session::New(to_open(
            coordinator,
            coordinator.handle.leases().new_id(),
            ttl,
            &record_prefix,
            record,
        )?),
        SessionRequest::Repeated(session) => recipes::session::Session::New(to_open(
            coordinator,
            session.lease,
            session.ttl,
            &session.record_prefix,
            session.record,
        )?),
    })
}

/// Reads the record of a session in `namespace`. The key is ignored if it's attached to a different
/// lease.
///
/// # Errors
///
/// A rejection, such as a missing permission, should be reported to the client.
/// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so retry
/// with backoff or try another member.
pub async fn find_record(
    coordinator: &Coordinator,
    caller: &Identity,
    namespace: &Namespace,
    id: SessionId,
) -> Result<Option<SessionRecord>, Error> {
    let record = record(
        coordinator,
        caller,
        id.lease(),
        namespace.session_record(id),
    )
    .await?;
    Ok(record.as_ref().map(SessionRecord::from_kv))
}
