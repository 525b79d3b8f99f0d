//! Grace period of a session after its last event stream has closed.
//!
//! A stream that seems open may have a dead client, so it renews nothing. A closed one shortens the
//! session if its client has requested that, unless another stream of the session is open on this
//! member. The shorter life is in the log: members with other streams of the session read it there,
//! and renew the session once. A stream does neither after its client has lost the right to renew
//! the session, and it no longer counts as open.

use consensus::spawn;
use model::{Identity, LeaseId};
use node::AccessControl;
use node::privileged::EndingLease;

use crate::coordinator::Coordinator;

/// Open stream of a session with a grace period. Dropping it counts the stream as closed.
#[derive(Debug)]
pub struct DisconnectGrace {
    coordinator: Coordinator,
    identity: Identity,
    lease: LeaseId,
    /// Owner of the lease when the stream opened.
    owner: String,
    /// Its number among the open streams.
    number: u64,
    seconds: i64,
    is_waived: bool,
}

/// Registers a stream of a session. After its last stream has closed, the session ends in
/// `seconds`, unless it is renewed. With 0, it ends at once.
#[must_use]
pub fn disconnect_grace(
    coordinator: &Coordinator,
    identity: Identity,
    lease: LeaseId,
    seconds: i64,
) -> DisconnectGrace {
    let owner = coordinator
        .handle
        .leases()
        .info(lease)
        .map(|info| info.owner)
        .unwrap_or_default();
    let number = coordinator
        .shared
        .session_streams
        .opened((lease, owner.clone()), identity.clone());
    DisconnectGrace {
        coordinator: coordinator.detached(),
        identity,
        lease,
        owner,
        number,
        seconds,
        is_waived: false,
    }
}

/// Whether the client of a stream may still renew its session.
fn may_renew(coordinator: &Coordinator, client: &Identity, lease: LeaseId) -> bool {
    !AccessControl::is_withdrawn(client)
        && coordinator
            .handle
            .auth()
            .permit_renewal(client, lease)
            .is_ok()
}

/// Whether a session has an open stream whose client may renew it. Other tasks run between the
/// steps of the search.
async fn has_stream(coordinator: &Coordinator, session: &(LeaseId, String)) -> bool {
    let streams = &coordinator.shared.session_streams;
    loop {
        if let Some(has_stream) =
            streams.has_permitted(session, |client| may_renew(coordinator, client, session.0))
        {
            return has_stream;
        }
        tokio::task::yield_now().await;
    }
}

impl DisconnectGrace {
    /// Renews the session. Returns false if the client may no longer do that, or if no leader
    /// responds.
    pub async fn renew(&self) -> bool {
        self.is_permitted(&self.identity)
            && matches!(
                self.coordinator
                    .handle
                    .leases()
                    .keep_alive_for(&self.identity, self.lease)
                    .await,
                Ok(Some(_))
            )
    }

    /// Closes the stream without an effect on the session, because the member closed the stream or
    /// the session has ended.
    pub fn waive(mut self) {
        self.is_waived = true;
    }

    /// Whether a session that was shortened to `remaining` seconds may have been shortened by
    /// another stream of it.
    #[must_use]
    pub const fn explains(&self, remaining: i64) -> bool {
        remaining <= self.seconds
    }

    fn is_permitted(&self, client: &Identity) -> bool {
        may_renew(&self.coordinator, client, self.lease)
    }
}

impl Drop for DisconnectGrace {
    fn drop(&mut self) {
        let session = (self.lease, std::mem::take(&mut self.owner));
        let streams = &self.coordinator.shared.session_streams;
        streams.closed(&session, self.number);
        // The check of the rights gives the same result for a stream of the same client.
        let is_same =
            |other: &Identity| *other == self.identity && !AccessControl::is_withdrawn(other);
        let stays_open =
            || streams.has_permitted(&session, |other| is_same(other) || self.is_permitted(other));
        if self.is_waived || stays_open() == Some(true) || !self.is_permitted(&self.identity) {
            return;
        }
        let coordinator = self.coordinator.clone();
        let identity = self.identity.clone();
        let lease = self.lease;
        let seconds = self.seconds;
        let ending = EndingLease::new(coordinator.reader(), lease);
        spawn(async move {
            let client = &identity;
            let end = |job: Coordinator| async move {
                if has_stream(&job, &session).await {
                    return Ok(());
                }
                job.handle
                    .leases()
                    .shorten(client, session, ending, seconds)
                    .await
            };
            // If this fails the session ends with its TTL.
            if let Err(error) = coordinator.give_up_as_job(client, end).await {
                tracing::debug!(
                    %error,
                    lease = lease.get(),
                    "could not shorten a session whose stream closed"
                );
            }
        });
    }
}
