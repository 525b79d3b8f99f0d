//! Keeps the client's own record of a session's claims and deliveries. `listing.rs` reconciles this
//! record with the cluster's.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use dial::uptime;
use http::Method;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::request::{Request, Resource};
use super::time::Ending;
use crate::error::Error;

#[derive(Default)]
pub(crate) struct Ledger {
    /// The number of live `SessionUse` values, which keep the session open.
    pub(super) users: usize,
    /// The uptime at which a caller last finished using the session.
    pub(super) last_use: Duration,
    /// The session's claims by ID. A claim is inserted before its first request is sent, and
    /// removed after its holder has stopped.
    pub(super) claims: HashMap<String, Arc<ClaimState>>,
    pub(crate) deliveries: HashSet<Delivery>,
    /// The take requests, each with a token that's canceled when the request finishes.
    pub(super) takes: Vec<(Resource, CancellationToken)>,
}

impl Ledger {
    pub(super) fn has_waiters(&self) -> bool {
        self.claims.values().any(|claim| claim.is_queued())
    }

    /// Returns the claimed resources that the application may still be working on.
    pub(super) fn held(&self) -> impl Iterator<Item = &Resource> {
        let held = self.claims.values().filter(|claim| claim.has_holder());
        held.map(|claim| &claim.resource)
    }

    /// Returns a token for each in-flight release of `resource`. Each token is canceled when its
    /// release completes.
    pub(super) fn releases(&self, resource: &Resource) -> Vec<CancellationToken> {
        self.claims
            .values()
            .filter(|claim| claim.resource == *resource && claim.unused.is_cancelled())
            .map(|claim| claim.released.clone())
            .collect()
    }

    /// Registers a take request. The caller must cancel the returned token when the request is
    /// done.
    pub(crate) fn begin_take(&mut self, queue: &Resource) -> CancellationToken {
        let ended = CancellationToken::new();
        self.takes.retain(|(_, ended)| !ended.is_cancelled());
        self.takes.push((queue.clone(), ended.clone()));
        ended
    }
}

/// The client's view of a claim.
pub(crate) struct ClaimState {
    pub(crate) resource: Resource,
    progress: Mutex<Progress>,
    pub(super) granted: Notify,
    /// Signals the holder to stop.
    pub(crate) ending: Ending,
    /// Canceled when we can start releasing the claim, because the holder has stopped, its grace
    /// period has elapsed, or the cluster no longer has the claim.
    pub(crate) unused: CancellationToken,
    /// Canceled when the release completes.
    pub(super) released: CancellationToken,
}

/// What responses and events have told us about a claim.
///
/// An event may arrive before the response, or refer to a withdrawn attempt with the same ID. We
/// therefore only count an event if its `create_revision` matches the one in the latest response.
#[derive(Default)]
struct Progress {
    create_revision: Option<u64>,
    /// The highest `create_revision` reported as granted, or zero if there's none.
    last_granted: u64,
    /// The highest `create_revision` reported as lost, or zero if there's none.
    last_lost: u64,
    /// The uptime at which the caller accepted the grant.
    held_since: Option<Duration>,
}

impl ClaimState {
    pub(super) fn new(resource: Resource) -> Self {
        Self {
            resource,
            progress: Mutex::default(),
            granted: Notify::new(),
            ending: Ending::default(),
            unused: CancellationToken::new(),
            released: CancellationToken::new(),
        }
    }

    pub(super) fn create_revision(&self) -> Option<u64> {
        self.progress.lock().create_revision
    }

    pub(super) fn held_since(&self) -> Option<Duration> {
        self.progress.lock().held_since
    }

    fn is_queued(&self) -> bool {
        self.create_revision().is_some() && self.held_since().is_none()
    }

    fn has_holder(&self) -> bool {
        self.held_since().is_some() && !self.unused.is_cancelled()
    }

    /// Terminates the claim and allows its release to start immediately.
    pub(crate) fn give_up(&self, cause: Error) {
        self.ending.end(cause);
        self.unused.cancel();
    }

    pub(super) fn note_response(&self, create_revision: u64, token: Option<u64>) {
        let mut progress = self.progress.lock();
        progress.create_revision = Some(create_revision);
        progress.last_granted = progress.last_granted.max(token.unwrap_or_default());
        // A grant with a higher revision means that a delayed attempt has recreated the claim.
        if progress.last_lost >= create_revision || progress.last_granted > create_revision {
            self.give_up(Error::lost(
                "the claim was removed before the response arrived",
            ));
        }
    }

    pub(super) fn note_grant(&self, token: u64) {
        let mut progress = self.progress.lock();
        progress.last_granted = progress.last_granted.max(token);
        if progress.create_revision == Some(token) {
            self.granted.notify_one();
        } else if progress
            .create_revision
            .is_some_and(|created| created < token)
        {
            self.give_up(Error::lost("the claim was replaced by a delayed request"));
        }
    }

    pub(super) fn note_loss(&self, create_revision: u64, reason: &str) {
        let mut progress = self.progress.lock();
        progress.last_lost = progress.last_lost.max(create_revision);
        if progress
            .create_revision
            .is_some_and(|created| created <= create_revision)
        {
            self.give_up(Error::lost(reason));
        }
    }

    /// Returns whether the claim has been granted, and if so, marks the caller as its holder.
    pub(super) fn accept_grant(&self) -> bool {
        let mut progress = self.progress.lock();
        let is_granted = progress.create_revision == Some(progress.last_granted);
        progress.held_since = is_granted.then(uptime);
        is_granted
    }
}

/// A message that was delivered to a session.
#[derive(Clone, Deserialize, PartialEq, Eq, Hash)]
pub(crate) struct Delivery {
    pub(crate) resource: Resource,
    pub(crate) claim: String,
}

impl Delivery {
    pub(crate) fn ack(&self) -> Request {
        self.resource
            .request(Method::DELETE, &format!("/claims/{}", self.claim))
    }

    /// Builds a request that requeues the message without counting this delivery as an attempt.
    pub(crate) fn return_unhandled(&self) -> Request {
        self.nack(&json!({ "unhandled": true }))
    }

    pub(crate) fn nack(&self, body: &Value) -> Request {
        self.resource
            .request(Method::POST, &format!("/claims/{}/nack", self.claim))
            .json(body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim() -> ClaimState {
        ClaimState::new(Resource::new("locks", "job"))
    }

    #[test]
    fn claim_ignores_events_from_withdrawn_attempt() {
        let claim = claim();
        claim.note_grant(7);
        assert!(!claim.accept_grant());
        claim.note_response(9, None);
        claim.note_grant(7);
        assert!(!claim.accept_grant());
        claim.note_grant(9);
        assert!(claim.accept_grant());
        claim.note_loss(7, "released");
        assert!(claim.ending.check().is_ok());
    }

    #[test]
    fn claim_applies_events_that_arrive_before_response() {
        let granted = claim();
        granted.note_grant(9);
        granted.note_response(9, None);
        assert!(granted.accept_grant());

        let broken = claim();
        broken.note_loss(9, "broken");
        broken.note_response(9, Some(9));
        assert!(broken.ending.check().is_err());
    }
}
