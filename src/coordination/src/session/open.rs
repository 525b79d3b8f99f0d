//! Sessions: opening, finding and following them. A session is a lease with a record that describes
//! it.

use bytes::Bytes;
use model::{Identity, KeyRange, KeyValue, LeaseId, RangeRequest, Rejection};
use recipes::lock::contender_key;
use recipes::session::{OpenChosenSession, OpenSession, SESSION_BOUND, SessionOutcome, SessionRecord};
use state::LeaseInfo;

use crate::claims::claim_outcome::Session;
use crate::claims::claim_request::SessionRequest;
use crate::claims::session_feed::SessionFeed;
use crate::error::{Error, Unavailable};
use crate::sub_handles::Sessions;

/// Bound of the read of a record, with a reserve for its key.
const RECORD_KIB_MAX: usize = 2 * SESSION_BOUND.bytes / 1024;

impl Sessions<'_> {
    /// Opens a session: a lease with this id, or with a new one, and a record of it.
    ///
    /// # Errors
    ///
    /// A rejection, such as a missing permission: nothing was written. [`Error::Unavailable`]:
    /// retry with backoff, but if `outcome_unknown()` is true, the write may still commit. It may
    /// also commit after [`Error::Fault`].
    pub async fn open(
        self,
        identity: Identity,
        id: Option<LeaseId>,
        ttl: i64,
        record_prefix: Bytes,
        record: Bytes,
    ) -> Result<Session, Error> {
        let open = self.to_open(
            id.unwrap_or_else(|| self.handle.leases().new_id()),
            ttl,
            &record_prefix,
            record,
        )?;
        let opened = match id {
            Some(_) => {
                self.handle
                    .run(identity, OpenChosenSession { open })
                    .await?
            }
            None => self.handle.run(identity, open).await?,
        };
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

    pub(crate) fn to_open(
        self,
        lease: LeaseId,
        ttl: i64,
        record_prefix: &Bytes,
        value: Bytes,
    ) -> Result<OpenSession, Error> {
        let record = SessionRecord {
            key: contender_key(record_prefix, lease),
            value,
        };
        Ok(OpenSession {
            lease,
            ttl: self.handle.leases().granted_ttl(ttl)?,
            record: Some(record),
        })
    }

    /// Whether the session of a lease is open. Its record must be this key, and be attached to this
    /// lease.
    ///
    /// # Errors
    ///
    /// [`Unavailable`] when no quorum confirms in time that there is no such session.
    pub async fn is_open(self, lease: LeaseId, record: &[u8]) -> Result<bool, Unavailable> {
        let reader = &self.handle.context().reader;
        if reader.is_attached(lease, record) {
            return Ok(true);
        }
        // Another member may have opened it a moment ago.
        self.handle.confirm_reads().await?;
        Ok(reader.is_attached(lease, record))
    }

    /// Finds a session that the caller may renew and follow, by the key of its record.
    ///
    /// # Errors
    ///
    /// A rejection: the client may not renew the session, or has no rights there any more; refuse
    /// the request. [`Error::Unavailable`]: no quorum confirmed the read; retry with backoff.
    pub async fn find_own(
        self,
        identity: &Identity,
        lease: LeaseId,
        record: &[u8],
    ) -> Result<Option<LeaseInfo>, Error> {
        let found = self.find_to_close(identity, lease, record).await?;
        if found.is_some() {
            self.handle.leases().deny_foreign_to_root(identity, lease)?;
        }
        Ok(found.filter(|_| !self.handle.context().reader.is_foreign(lease, identity)))
    }

    /// Finds a session that the caller may end, by the key of its record.
    ///
    /// # Errors
    ///
    /// A rejection: the client may not renew the session, or has no rights there any more; refuse
    /// the request. [`Error::Unavailable`]: no quorum confirmed the read; retry with backoff.
    pub async fn find_to_close(
        self,
        identity: &Identity,
        lease: LeaseId,
        record: &[u8],
    ) -> Result<Option<LeaseInfo>, Error> {
        let is_open = self.is_open(lease, record).await?;
        let auth = self.handle.auth();
        let find = || {
            // Also for a missing session, so that the response does not show the namespace of an
            // id.
            auth.current()
                .present_rights(identity)?
                .may_participate(record)?;
            // The session may have ended while this member caught up.
            let leases = self.handle.leases();
            let check = || {
                let info = leases.info(lease).filter(|_| {
                    is_open && self.handle.context().reader.is_attached(lease, record)
                })?;
                Some(auth.permit_renewal(identity, lease).map(|()| info))
            };
            leases.with_lease(lease, check).transpose()
        };
        Ok(auth.with_catch_up(identity, find).await?)
    }

    /// Reads the record of a session. A key with its name on another lease does not count. An owner
    /// that may renew its session needs no right to read the key.
    ///
    /// # Errors
    ///
    /// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`]
    /// or [`Error::Fault`]: this member cannot serve the read; retry with backoff, or at another
    /// member.
    pub async fn record(
        self,
        identity: &Identity,
        lease: LeaseId,
        key: Bytes,
    ) -> Result<Option<KeyValue>, Error> {
        let request = RangeRequest::new(KeyRange::Single(key.clone()));
        let mut read = match self.handle.range(identity, request.clone()).await {
            Err(Error::Rejected(Rejection::PermissionDenied)) => {
                let auth = self.handle.auth();
                let reader = &self.handle.context().reader;
                auth.current()
                    .present_rights(identity)?
                    .may_participate(&key)?;
                let read = reader.range(&request)?;
                let Some(info) = reader
                    .lease(lease)
                    .filter(|_| reader.is_attached(lease, &key))
                else {
                    return Ok(None);
                };
                auth.permit_renewal(identity, lease)?;
                // The second read excludes the record of an earlier session with this id.
                if !identity.owns(&info.owner) || reader.range(&request)?.kvs != read.kvs {
                    return Err(Rejection::PermissionDenied.into());
                }
                read
            }
            read => read?,
        };
        Ok(read.kvs.pop().filter(|kv| kv.lease == lease))
    }

    /// Reads the record of a session from the local state, without a check of rights. `None` if the
    /// lease has no such key, or if its value is far larger than a record.
    ///
    /// # Errors
    ///
    /// [`Error::Fault`]: this member cannot read its store; retry at another member.
    pub fn local_record(self, lease: LeaseId, key: Bytes) -> Result<Option<KeyValue>, Error> {
        let request = RangeRequest::new(KeyRange::Single(key));
        let read = self
            .handle
            .context()
            .reader
            .range_within(&request, RECORD_KIB_MAX)?;
        Ok(read
            .and_then(|mut read| read.kvs.pop())
            .filter(|kv| kv.lease == lease))
    }

    /// Opens a feed of a session. It begins at a revision before the response.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] or [`Error::Fault`]: this member cannot serve the read; retry with
    /// backoff, or at another member.
    pub async fn follow(self, lease: LeaseId) -> Result<SessionFeed, Error> {
        self.handle.inner().waiters.follow_session(lease).await
    }

    /// Converts the session of a request for a command. A new session gets its id here.
    ///
    /// # Errors
    ///
    /// [`model::Rejection::LeaseTtlTooLarge`]: choose a shorter TTL.
    pub fn resolve(self, session: SessionRequest) -> Result<recipes::session::Session, Error> {
        Ok(match session {
            SessionRequest::Existing(lease) => recipes::session::Session::Existing(lease),
            SessionRequest::New {
                ttl,
                record_prefix,
                record,
            } => recipes::session::Session::New(self.to_open(
                self.handle.leases().new_id(),
                ttl,
                &record_prefix,
                record,
            )?),
        })
    }
}
