//! Compares what the members know of a session with what the program has.

use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::ledger::Delivery;
use super::request::{Resource, parse};
use super::session::{ENDED, Session};
use super::stream::Event;
use crate::error::{Error, Result};

const INTERVAL: Duration = Duration::from_secs(10);
/// Lets abandoned requests arrive, and merges the triggers of a busy client.
const DELAY: Duration = Duration::from_secs(1);
/// The length at which members cut off the list of a session's claims.
const LISTED_CLAIMS_MAX: usize = 6000;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Listing {
    revision: u64,
    claims: Vec<ListedClaim>,
    deliveries: Vec<Delivery>,
}

#[derive(Deserialize)]
struct ListedClaim {
    resource: Resource,
    /// `None` while the claim waits.
    token: Option<u64>,
    reason: Option<String>,
    detail: Option<String>,
}

impl Session {
    pub(super) fn handle_event(self: &Arc<Self>, event: &Event) -> Result<()> {
        match event.name.as_str() {
            "ended" => self.ending.end(Error::lost(ENDED)),
            "session" => self.compare_claims(&parse(&event.data)?),
            "granted" | "lost" | "revoke-requested" => {
                self.update_claim(&event.name, parse(&event.data)?)
            }
            _ => {}
        }
        Ok(())
    }

    fn update_claim(&self, event: &str, update: ListedClaim) {
        let token = update.token.unwrap_or_default();
        let reasons: Vec<_> = update.reason.into_iter().chain(update.detail).collect();
        match (self.ledger.lock().claims.get(&update.resource), event) {
            // Usually the event is just late, so it is not worth a request.
            (None, "granted") => self.reconcile_soon.notify_one(),
            (None, _) => {}
            (Some(claim), "granted") => claim.note_grant(token),
            (Some(claim), "lost") => claim.note_loss(token, &reasons.join(": ")),
            (Some(claim), _) => drop(claim.release_request.send_replace(Some(reasons.join(": ")))),
        }
    }

    /// Updates the program's claims, and releases those that it does not know.
    fn compare_claims(self: &Arc<Self>, listing: &Listing) {
        let mut ledger = self.ledger.lock();
        for listed in &listing.claims {
            let Some(token) = listed.token else { continue };
            if let Some(claim) = ledger.claims.get(&listed.resource) {
                claim.note_grant(token);
            } else if !ledger.is_in_set(&listed.resource) {
                // No caller may adopt the claim while its release is on the way.
                ledger
                    .claims
                    .insert(listed.resource.clone(), Arc::default());
                tokio::spawn(self.clone().release_stray(listed.resource.clone(), token));
            }
        }
        let listed: HashSet<_> = listing.claims.iter().map(|claim| &claim.resource).collect();
        for (resource, claim) in &ledger.claims {
            if !listed.contains(resource) && listing.claims.len() < LISTED_CLAIMS_MAX {
                claim.note_loss(listing.revision, "the session does not have the claim");
            }
        }
    }

    async fn release_stray(self: Arc<Self>, resource: Resource, token: u64) {
        let _ = self
            .settle(
                self.claim_request(Method::DELETE, &resource)
                    .if_match(token),
            )
            .await;
        self.ledger.lock().claims.remove(&resource);
    }

    pub(super) async fn reconcile_when_due(self: &Arc<Self>) -> Infallible {
        loop {
            let trigger = timeout(INTERVAL - DELAY, self.reconcile_soon.notified()).await;
            if trigger.is_err() && self.ledger.lock().is_idle() {
                continue;
            }
            sleep(DELAY).await;
            if let Err(error) = self.reconcile().await {
                self.report(&error);
            }
        }
    }

    /// Releases what the session holds although the program does not. That comes from requests
    /// that a member executed after the client had given them up.
    pub(super) async fn reconcile(self: &Arc<Self>) -> Result<()> {
        let response = self.transport.send(self.request(Method::GET, "")).await;
        let listing: Listing = response.map_err(|error| self.note_end(error))?.json()?;
        self.compare_claims(&listing);
        for delivery in listing.deliveries {
            if self.is_stray(&delivery).await {
                self.confirm(delivery.nack(&json!({ "unhandled": true })))
                    .await;
            }
        }
        Ok(())
    }

    /// Whether no handler has a delivery, and no request in flight brings it.
    async fn is_stray(&self, delivery: &Delivery) -> bool {
        let is_known = || self.ledger.lock().deliveries.contains(delivery);
        let takes = self.ledger.lock().takes.clone();
        for (queue, ended) in takes {
            if queue == delivery.resource && !is_known() {
                ended.cancelled().await;
            }
        }
        !is_known()
    }
}
