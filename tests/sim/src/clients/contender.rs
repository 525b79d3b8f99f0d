//! A client that competes with others for a lock or for leadership. While it holds, it writes the
//! guarded key. Then it releases its claim.
//!
//! Some clients cancel the request before the answer and repeat it, mostly at another member, as
//! clients over REST do.

use std::time::Duration;

use bytes::Bytes;
use model::{Identity, LeaseId};
use node::{CampaignRequest, Claim, ClaimOutcome, ClaimRequest, Error, Handle, SessionRequest};
use recipes::ValueMetadata;

use super::{Client, ask};
use crate::checker::history::{Consistency, Hold, Op, Outcome, Request, Test};
use crate::convert::bytes;
use crate::member::shortest_life;
use crate::trace::trace;

/// Resource that the contenders of a run compete for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Prize {
    Lock,
    Leadership,
}

/// Prefix of the keys of all sessions.
const SESSIONS: &str = "session/";

/// TTL of a session in seconds.
const TTL: i64 = 2;

const PATIENCE: Duration = Duration::from_secs(4);

impl Prize {
    /// Prefix of the keys of all claims.
    const fn prefix(self) -> &'static str {
        match self {
            Self::Lock => "lock/",
            Self::Leadership => "election/",
        }
    }

    /// Requests the resource from a member, and waits in the queue.
    async fn claim(self, handle: Handle, session: SessionRequest) -> Result<ClaimOutcome, Error> {
        let prefix = bytes(self.prefix());
        let wait = Duration::from_secs(3);
        let keep_place = false;
        match self {
            Self::Lock => {
                let request = ClaimRequest {
                    wait,
                    keep_place,
                    ..ClaimRequest::mutex(prefix, session)
                };
                handle.locks().claim(Identity::default(), request).await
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
                    keep_place,
                };
                handle
                    .elections()
                    .campaign(Identity::default(), request)
                    .await
            }
        }
    }
}

/// Key that only a holder writes.
const GUARDED: &str = "guarded";

pub(super) async fn run(mut client: Client, prize: Prize) {
    client.recording.guarded(GUARDED);
    client.recording.unrecorded(prize.prefix());
    client.recording.unrecorded(SESSIONS);
    while !client.is_done() {
        match claim(&mut client, prize).await {
            Some(claim) => hold(&mut client, prize, claim).await,
            None => client.move_on(),
        }
        client.rest(20, 300).await;
    }
}

/// Waits for the claim. Returns it with the time from which on its session is valid, or none if the
/// client did not get it.
async fn claim(client: &mut Client, prize: Prize) -> Option<(Claim, u64)> {
    let called = client.now();
    let session = if client.rng.once_in(2) {
        let session = SessionRequest::Existing(open(client).await?);
        hang_up(client, prize, session.clone()).await;
        session
    } else {
        SessionRequest::New {
            ttl: TTL,
            record_prefix: bytes(SESSIONS),
            record: Bytes::new(),
        }
    };
    let answer = client.cluster.ask(client.place, PATIENCE, |handle| {
        prize.claim(handle, session)
    });
    match answer.await.ok()? {
        ClaimOutcome::Held { claim, .. } => Some((claim, called)),
        ClaimOutcome::Queued { .. }
        | ClaimOutcome::Busy { .. }
        | ClaimOutcome::QueueFull { .. }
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
        .ask(client.place, PATIENCE, |handle| async move {
            handle
                .sessions()
                .open(
                    Identity::default(),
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
async fn hang_up(client: &mut Client, prize: Prize, session: SessionRequest) {
    let patience = Duration::from_millis(client.rng.between(0, 20));
    trace!(
        client.cluster.trace,
        "{}>{} hangs up after {patience:?}", client.name, client.place
    );
    // The next request shows the outcome of this one.
    drop(
        client
            .cluster
            .ask(client.place, patience, |handle| {
                prize.claim(handle, session)
            })
            .await,
    );
    client.move_on();
}

/// Uses the resource. The recorded hold ends when the session may have expired, or when the client
/// releases its claim.
async fn hold(client: &mut Client, prize: Prize, (claim, called): (Claim, u64)) {
    let from = client.now();
    // The member opened the session after the call, and it is valid for its TTL from then on.
    let believed = called + shortest_life(TTL);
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
    let written = ask(
        &client.cluster,
        &client.recording,
        &client.name,
        client.place,
        request,
        PATIENCE,
    )
    .await;
    if !matches!(written, Outcome::Answered(_)) {
        client.move_on();
    }
    let until = client.now().min(believed);
    if until > from {
        let prefix = prize.prefix().to_owned();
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
    let revoked = client
        .cluster
        .ask(client.place, PATIENCE, |handle| async move {
            handle.leases().revoke(Identity::default(), lease).await
        });
    if revoked.await.is_err() {
        client.move_on();
    }
}
