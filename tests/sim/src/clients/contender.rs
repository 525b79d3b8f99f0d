//! A client that competes with others for a lock or for leadership. While it holds, it writes the
//! guarded key. Then it releases its claim.
//!
//! Some clients cancel the request before the response and repeat it, mostly at another member, as
//! clients over REST do.

use std::time::Duration;

use bytes::Bytes;
use coordination::Coordinator;
use coordination::election::{self, CampaignRequest};
use coordination::lock::{self, Claim, ClaimOutcome, ClaimRequest};
use coordination::session::{self, SessionRequest};
use model::{Identity, LeaseId};
use node::Error;
use recipes::election::ValueMetadata;
use testkit::checker::history::{Consistency, Hold, Op, Outcome, Request, Test};

use super::{Client, send_request};
use crate::convert::bytes;
use crate::member::shortest_lifetime;
use crate::trace::trace;

/// Resource that the contenders of a run compete for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Resource {
    Lock,
    Leadership,
}

/// Prefix of the keys of all sessions.
const SESSIONS: &str = "session/";

/// TTL of a session in seconds.
const TTL: i64 = 2;

const TIMEOUT: Duration = Duration::from_secs(4);

impl Resource {
    /// Prefix of the keys of all claims.
    const fn prefix(self) -> &'static str {
        match self {
            Self::Lock => "lock/",
            Self::Leadership => "election/",
        }
    }

    /// Requests the resource from a member, and waits in the queue.
    async fn claim(
        self,
        coordinator: Coordinator,
        identity: Identity,
        session: SessionRequest,
    ) -> Result<ClaimOutcome, Error> {
        let prefix = bytes(self.prefix());
        let wait = Duration::from_secs(3);
        let keep_position = false;
        match self {
            Self::Lock => {
                let request = ClaimRequest {
                    wait,
                    keep_position,
                    ..ClaimRequest::mutex(prefix, session)
                };
                lock::claim(&coordinator, identity, request).await
            }
            Self::Leadership => {
                let value = Bytes::new();
                // As over REST, the request has a record about the value; this record is empty. A
                // request without one is that of an etcd client, which counts revisions.
                let about = Some(ValueMetadata {
                    prefix: bytes("about/"),
                    value: Bytes::new(),
                });
                let request = CampaignRequest {
                    prefix,
                    session,
                    value,
                    about,
                    wait,
                    keep_position,
                };
                election::campaign(&coordinator, identity, request).await
            }
        }
    }
}

/// Key that only a holder writes.
const GUARDED: &str = "guarded";

pub(super) async fn run(mut client: Client, resource: Resource) {
    client.recording.guarded(GUARDED);
    client.recording.unrecorded(resource.prefix());
    client.recording.unrecorded(SESSIONS);
    while !client.is_done() {
        match claim(&mut client, resource).await {
            Some(claim) => hold(&mut client, resource, claim).await,
            None => client.move_on(),
        }
        client.rest(20, 300).await;
    }
}

/// Waits for the claim. Returns it with the time from which on its session is valid, or none if the
/// client did not get it.
async fn claim(client: &mut Client, resource: Resource) -> Option<(Claim, u64)> {
    let called = client.now();
    let session = if client.rng.once_in(2) {
        let session = SessionRequest::Existing(open(client).await?);
        hang_up(client, resource, session.clone()).await;
        session
    } else {
        SessionRequest::New {
            ttl: TTL,
            record_prefix: bytes(SESSIONS),
            record: Bytes::new(),
        }
    };
    let response = client
        .cluster
        .coordinate(client.node, TIMEOUT, |coordinator| {
            resource.claim(coordinator, client.identity(), session)
        });
    match response.await.ok()? {
        ClaimOutcome::Held { claim, .. } => Some((claim, called)),
        ClaimOutcome::Queued { .. }
        | ClaimOutcome::Busy { .. }
        | ClaimOutcome::WaitQueueFull { .. }
        | ClaimOutcome::SessionNotFound
        | ClaimOutcome::Lost
        | ClaimOutcome::OtherClaim
        | ClaimOutcome::Broken
        | ClaimOutcome::LimitExceeded { .. }
        | ClaimOutcome::NoSemaphore
        | ClaimOutcome::TooManyHolds => None,
    }
}

/// Opens a session before the claim.
async fn open(client: &Client) -> Option<LeaseId> {
    let opened = client
        .cluster
        .coordinate(client.node, TIMEOUT, |coordinator| async move {
            session::open(
                &coordinator,
                client.identity(),
                None,
                TTL,
                bytes(SESSIONS),
                Bytes::new(),
            )
            .await
        });
    opened.await.ok().map(|session| session.lease)
}

/// Sends a request, cancels it after a short time, and changes to any member.
async fn hang_up(client: &mut Client, resource: Resource, session: SessionRequest) {
    let timeout = Duration::from_millis(client.rng.between(0, 20));
    trace!(
        client.cluster.trace,
        "{}>{} hangs up after {timeout:?}", client.name, client.node
    );
    // The next request shows the outcome of this one.
    drop(
        client
            .cluster
            .coordinate(client.node, timeout, |coordinator| {
                resource.claim(coordinator, client.identity(), session)
            })
            .await,
    );
    client.move_on();
}

/// Uses the resource. The recorded hold ends when the session may have expired, or when the client
/// releases its claim.
async fn hold(client: &mut Client, resource: Resource, (claim, called): (Claim, u64)) {
    let from = client.now();
    // The member opened the session after the call, and it is valid for its TTL from then on.
    let held_until = called + shortest_lifetime(TTL);
    let key = String::from_utf8_lossy(&claim.key).into_owned();
    client.rest(0, 300).await;
    let token = claim.token.get();
    let request = Request {
        tests: vec![Test::Created(key.clone(), token)],
        then: vec![Op::Put {
            key: GUARDED.to_owned(),
            value: format!("{token}:{}", client.value()),
            lease: 0,
        }],
        otherwise: Vec::new(),
        consistency: Consistency::Linearizable,
    };
    let written = send_request(
        &client.cluster,
        &client.recording,
        &client.name,
        client.node,
        request,
        TIMEOUT,
    )
    .await;
    if !matches!(written, Outcome::Completed(_)) {
        client.move_on();
    }
    let until = client.now().min(held_until);
    if until > from {
        let prefix = resource.prefix().to_owned();
        let revision = claim.revision.get();
        client.recording.hold(Hold {
            prefix,
            key,
            token,
            from,
            revision,
            until,
        });
    }
    end(client, claim.lease).await;
}

/// Ends the session, and the claim with it.
async fn end(client: &mut Client, lease: LeaseId) {
    let identity = client.identity();
    let revoked = client
        .cluster
        .send_request(client.node, TIMEOUT, |handle| async move {
            handle.leases().revoke(identity, lease).await
        });
    if revoked.await.is_err() {
        client.move_on();
    }
}
