//! Tracks the claims in a session that's shared by several callers.
//!
//! Each claim has an ID and a single owner, which is the caller that holds the claim's handle. The
//! table reconciles these claims with the lists and events that members send, so it can detect lost
//! claims and strays. A stray is a claim without an owner (for example, because a request arrived
//! late).

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tokio::sync::watch;

use super::client::{Client, TIMEOUT};
use super::request::{Request, number, text};

/// A handle to a claim. Dropping it turns the claim into a stray, so any work under the claim must
/// have stopped by then.
pub(crate) struct Claim {
    pub(crate) path: String,
    id: String,
    client: Client,
    table: Table,
}

/// The claims of one session. Clones share the same table.
#[derive(Clone)]
pub(super) struct Table(watch::Sender<State>);

#[derive(Default)]
struct State {
    /// The claims that have a handle, by ID.
    owned: BTreeMap<String, Owned>,
    /// The claims that we've seen in the event stream, by ID. The value is the fencing token if the
    /// claim is held.
    streamed: BTreeMap<String, Option<i64>>,
    /// The paths of the strays in the latest list.
    strays: BTreeSet<String>,
}

#[derive(Default)]
struct Owned {
    /// The create revision from the `PUT` response. Withdrawn and late attempts use the same claim
    /// ID, so until we know this revision, we can't tell whether an update is about this claim.
    create_revision: Option<i64>,
    is_lost_in_stream: bool,
    is_lost_in_keepalive: bool,
}

impl Claim {
    /// Builds the request that creates the claim, or finds it if it already exists.
    pub(crate) fn put(&self, body: &Value) -> Request {
        Request::put(&self.path).json(body)
    }

    /// Records the claim document from a `PUT` response.
    pub(crate) fn confirm(&self, document: &Value) {
        let owned = Owned {
            create_revision: Some(number(&document["create_revision"])),
            ..Owned::default()
        };
        self.table.0.send_modify(|state| {
            state.owned.insert(self.id.clone(), owned);
        });
    }

    /// Waits until the event stream reports that the confirmed claim is held.
    pub(crate) async fn granted(&self) {
        let is_granted = |state: &State| {
            let token = state.streamed.get(&self.id).copied().flatten();
            token.is_some() && token == state.owned[&self.id].create_revision
        };
        self.table.wait_for(is_granted).await;
    }

    /// Waits until either the event stream or a keepalive reports that the claim was lost.
    pub(crate) async fn lost(&self) {
        let is_lost = |state: &State| {
            let owned = &state.owned[&self.id];
            owned.is_lost_in_stream || owned.is_lost_in_keepalive
        };
        self.table.wait_for(is_lost).await;
    }

    /// Waits until both the event stream and a keepalive have reported that the claim was lost.
    pub(crate) async fn lost_in_both(&self) {
        let is_lost = |state: &State| {
            let owned = &state.owned[&self.id];
            owned.is_lost_in_stream && owned.is_lost_in_keepalive
        };
        self.table.wait_for(is_lost).await;
    }

    /// Releases the claim, whether it's held or still waiting. Any work under the claim must have
    /// stopped.
    pub(crate) async fn release(self) {
        let request = Request::delete(&self.path);
        self.client.send(&request, &[204]).await;
        self.client.send_late(8, request);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.table.0.send_modify(|state| {
            state.owned.remove(&self.id);
        });
    }
}

impl Table {
    pub(super) fn new() -> Self {
        Self(watch::Sender::new(State::default()))
    }

    /// Registers a new claim. We do this before sending the first request, so that the claim is
    /// never mistaken for a stray when it shows up in a list.
    pub(super) fn register(&self, client: &Client, session: &str, resource: &str) -> Claim {
        let id = format!("{session}.{:016x}", client.rng().next_u64());
        self.0.send_modify(|state| {
            state.owned.insert(id.clone(), Owned::default());
        });
        Claim {
            path: path_of(resource, &id),
            id,
            client: client.clone(),
            table: self.clone(),
        }
    }

    /// Looks for lost claims and strays in a keepalive response.
    pub(super) fn apply_keepalive(&self, list: &Value) {
        self.0.send_modify(|state| {
            for (id, owned) in &mut state.owned {
                owned.is_lost_in_keepalive |= owned.is_missing_in(list, id);
            }
            state.strays.clear();
            for claim in claims_in(list) {
                let id = text(&claim["id"]);
                if !state.owned.contains_key(&id) {
                    let resource = text(&claim["resource"]);
                    let resource = resource.strip_prefix("/v1").expect("a path of the API");
                    state.strays.insert(path_of(resource, &id));
                }
            }
        });
    }

    pub(super) fn apply_event(&self, name: &str, data: &Value) {
        self.0.send_modify(|state| state.apply_event(name, data));
    }

    /// Returns the IDs of the claims that the event stream hasn't yet reported as gone.
    pub(super) fn streamed(&self) -> Vec<String> {
        self.0.borrow().streamed.keys().cloned().collect()
    }

    /// Releases strays as they turn up, and never returns. There's no need to retry, because the
    /// next list will include the stray again.
    pub(super) async fn release_strays(self, client: Client) {
        loop {
            self.wait_for(|state| !state.strays.is_empty()).await;
            let mut strays = BTreeSet::new();
            self.0
                .send_modify(|state| strays = std::mem::take(&mut state.strays));
            for path in strays {
                let request = Request::delete(&path);
                client.attempt(&request, &[204], TIMEOUT).await;
            }
        }
    }

    async fn wait_for(&self, condition: impl FnMut(&State) -> bool) {
        let mut state = self.0.subscribe();
        state.wait_for(condition).await.expect("a sender");
    }
}

impl State {
    fn apply_event(&mut self, name: &str, data: &Value) {
        let entry = |claim: &Value| (text(&claim["id"]), claim["token"].as_i64());
        match name {
            "session" => {
                self.streamed = claims_in(data).iter().map(entry).collect();
                for (id, owned) in &mut self.owned {
                    owned.is_lost_in_stream |= owned.is_missing_in(data, id);
                }
            }
            "granted" | "queued" | "lost" => {
                let (id, token) = entry(data);
                let named = number(&data["create_revision"]);
                if let Some(owned) = self.owned.get_mut(&id)
                    && let Some(own) = owned.create_revision
                {
                    // The stream may skip the `lost` event if a late request has reused the ID.
                    owned.is_lost_in_stream |= named > own || (named == own && name == "lost");
                }
                if name == "lost" {
                    self.streamed.remove(&id);
                } else {
                    self.streamed.insert(id, token);
                }
            }
            _ => {}
        }
    }
}

impl Owned {
    /// Returns whether `list` proves that the claim is gone. A new claim can also be missing
    /// because the member is lagging, but the list's revision tells us when that's the case.
    fn is_missing_in(&self, list: &Value, id: &str) -> bool {
        let Some(created) = self.create_revision else {
            return false;
        };
        let is_current = number(&list["revision"]) >= created;
        #[cfg(feature = "seeded-bugs")]
        let is_current = is_current || model::seeded_bug("client that trusts a stale list");
        let is_own = |claim: &Value| claim["id"] == id && claim["create_revision"] == created;
        list["complete"] == true && is_current && !claims_in(list).iter().any(is_own)
    }
}

fn claims_in(list: &Value) -> &[Value] {
    list["claims"].as_array().expect("a list of claims")
}

pub(crate) fn path_of(resource: &str, id: &str) -> String {
    if resource.starts_with("/elections/") {
        format!("{resource}/candidates/{id}")
    } else {
        format!("{resource}/claims/{id}")
    }
}
