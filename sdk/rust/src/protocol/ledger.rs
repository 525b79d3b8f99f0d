//! What the program has in a session.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use http::Method;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::request::{Request, Resource};
use super::time::Ending;
use crate::error::Error;

#[derive(Default)]
pub(crate) struct Ledger {
    pub(super) users: usize,
    pub(super) claims: HashMap<Resource, Arc<ClaimState>>,
    /// A late request could harm the next claim on these.
    pub(super) retired: HashSet<Resource>,
    pub(crate) deliveries: HashSet<Delivery>,
    /// Requests for messages. Each token is cancelled when its request has ended.
    pub(super) takes: Vec<(Resource, CancellationToken)>,
}

impl Ledger {
    pub(super) fn is_free(&self, resource: &Resource) -> bool {
        !self.claims.contains_key(resource) && !self.retired.contains(resource)
    }

    /// Whether the session has no claim, and has never asked for a message.
    pub(super) fn is_idle(&self) -> bool {
        self.claims.is_empty() && self.takes.is_empty()
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.claims.values().any(|claim| claim.token().is_none())
    }

    /// Whether a caller's lock set has this lock. A member can list the locks of a set that changes
    /// during its read.
    pub(super) fn is_in_set(&self, lock: &Resource) -> bool {
        self.claims
            .values()
            .any(|claim| claim.exclusive.contains(lock))
    }

    /// Records a request for a message. The caller cancels the token at its end.
    pub(crate) fn begin_take(&mut self, queue: &Resource) -> CancellationToken {
        let ended = CancellationToken::new();
        self.takes.retain(|(_, ended)| !ended.is_cancelled());
        self.takes.push((queue.clone(), ended.clone()));
        ended
    }
}

/// What the client knows of a claim. Events can be late, or overtake a response. So it compares
/// their tokens with its own.
#[derive(Default)]
pub(crate) struct ClaimState {
    /// The locks or the election that the claim occupies.
    exclusive: Vec<Resource>,
    tokens: Mutex<Tokens>,
    pub(super) updated: Notify,
    pub(crate) ending: Ending,
    pub(crate) release_request: watch::Sender<Option<String>>,
}

#[derive(Default)]
struct Tokens {
    held: Option<u64>,
    last_granted: u64,
    lost_up_to: u64,
}

impl ClaimState {
    pub(super) fn new(exclusive: Vec<Resource>) -> Self {
        Self {
            exclusive,
            ..Self::default()
        }
    }

    pub(super) fn token(&self) -> Option<u64> {
        self.tokens.lock().held
    }

    /// Takes the token of a response, or that of a grant that is not older than its revision.
    pub(super) fn accept(&self, token: Option<u64>, revision: u64) -> Option<u64> {
        let mut tokens = self.tokens.lock();
        let granted = (tokens.last_granted >= revision).then_some(tokens.last_granted);
        tokens.held = token.or(granted).filter(|token| *token > tokens.lost_up_to);
        tokens.held
    }

    pub(super) fn note_grant(&self, token: u64) {
        let mut tokens = self.tokens.lock();
        tokens.last_granted = tokens.last_granted.max(token);
        drop(tokens);
        self.note_loss(token.saturating_sub(1), "a newer claim has replaced it");
    }

    pub(super) fn note_loss(&self, up_to: u64, reason: &str) {
        let mut tokens = self.tokens.lock();
        tokens.lost_up_to = tokens.lost_up_to.max(up_to);
        if tokens.held.is_some_and(|token| token <= up_to) {
            self.ending.end(Error::lost(reason));
        }
        self.updated.notify_one();
    }
}

/// The delivery of a message to a session.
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

    pub(crate) fn nack(&self, body: &Value) -> Request {
        self.resource
            .request(Method::POST, &format!("/claims/{}/nack", self.claim))
            .json(body)
    }
}
