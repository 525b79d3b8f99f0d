//! Reconciles the cluster's listing for a session with the application's state.
//!
//! A claim is *lost* if only the application has it. A claim or delivery is a *stray* if only the
//! cluster has it, which happens when a member executes a request after the client has abandoned
//! it.

use std::collections::HashSet;
use std::convert::Infallible;
use std::time::Duration;

use http::Method;
use serde::Deserialize;
use tokio::time::sleep;

use super::ledger::Delivery;
use super::request::{Pacing, Request, Resource};
use super::session::{Session, is_absent};
use crate::error::Result;

/// How long to wait after an aborted take before looking for strays. The member may still deliver a
/// message until it notices the abort.
const ABORT_DELAY: Duration = Duration::from_secs(1);

/// A session's claims and deliveries, as listed in a keepalive response or the session document.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Listing {
    revision: u64,
    /// Whether the listing is complete. If it isn't, we can't conclude anything from a missing
    /// claim.
    complete: bool,
    claims: Vec<ListedClaim>,
    deliveries: Vec<Delivery>,
}

#[derive(Clone, Deserialize)]
struct ListedClaim {
    id: String,
    resource: Resource,
    create_revision: u64,
    /// The fencing token, if the claim has been granted. Keepalive responses never include it.
    token: Option<u64>,
}

impl Session {
    /// Updates the application's claims with the grants and losses that `listing` reveals.
    pub(super) fn update_claims(&self, listing: &Listing) {
        let ledger = self.ledger.lock();
        let mut listed = HashSet::new();
        for claim in &listing.claims {
            listed.insert((&claim.id, claim.create_revision));
            if let Some((known, token)) = ledger.claims.get(&claim.id).zip(claim.token) {
                known.note_grant(token);
            }
        }
        for (id, claim) in &ledger.claims {
            if let Some(created) = claim.create_revision()
                && listing.complete
                // A lagging member may not have the claim yet.
                && listing.revision >= created
                && !listed.contains(&(id, created))
            {
                claim.note_loss(created, "the claim is no longer attached to the session");
            }
        }
    }

    /// Releases strays after every keepalive and every aborted take, without ever blocking the
    /// keepalives.
    pub(super) async fn release_strays_when_due(&self) -> Infallible {
        let mut listings = self.listing.subscribe();
        loop {
            let listing = tokio::select! {
                _ = listings.changed() => listings.borrow_and_update().clone(),
                () = self.take_aborted.notified() => {
                    sleep(ABORT_DELAY).await;
                    self.wait_for_aborted_takes().await;
                    // An incomplete listing forces `release_strays` to fetch a fresh one.
                    Listing::default()
                }
            };
            if let Err(error) = self.release_strays(listing).await {
                self.report(&error);
            }
        }
    }

    async fn release_strays(&self, mut listing: Listing) -> Result<()> {
        if !listing.complete {
            listing = self.read_listing().await?;
            self.update_claims(&listing);
        }
        for ListedClaim { id, resource, .. } in &listing.claims {
            // Once an ID leaves the ledger, it's never added back, so nobody can be working under
            // this claim.
            if !self.ledger.lock().claims.contains_key(id) {
                self.release_stray(resource.claim_request(Method::DELETE, id))
                    .await;
            }
        }
        self.return_stray_deliveries(listing).await;
        Ok(())
    }

    pub(super) async fn read_listing(&self) -> Result<Listing> {
        let response = self.transport.send(self.request(Method::GET, "")).await;
        response.map_err(|error| self.note_end(error))?.json()
    }

    /// Requeues the listed deliveries that no handler owns. We wait for in-flight takes first,
    /// since one of their responses may still carry the delivery.
    pub(super) async fn return_stray_deliveries(&self, mut listing: Listing) {
        let is_unknown = |delivery: &Delivery| !self.ledger.lock().deliveries.contains(delivery);
        let takes = self.ledger.lock().takes.clone();
        listing.deliveries.retain(is_unknown);
        for delivery in &listing.deliveries {
            for (queue, ended) in &takes {
                if *queue == delivery.resource && is_unknown(delivery) {
                    ended.cancelled().await;
                }
            }
            if is_unknown(delivery) {
                self.release_stray(delivery.return_unhandled()).await;
            }
        }
    }

    /// Sends a request to release a stray. If it's rejected, we report the error but don't retry,
    /// since the next keepalive will list the stray again.
    async fn release_stray(&self, request: Request) {
        tracing::debug!(
            path = request.path,
            "releasing an orphaned claim or message"
        );
        match self.transport.send(request.paced(Pacing::Never)).await {
            Err(error) if !is_absent(&error) => self.report(&error),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::protocol::ledger::ClaimState;
    use crate::protocol::options::Options;
    use crate::protocol::request::parse;
    use crate::protocol::transport::Transport;

    #[test]
    fn only_complete_and_current_listing_can_mark_claim_as_lost() {
        let listed = |created: u64| json!([{ "id": "1.a", "resource": "/v1/locks/job", "create_revision": created }]);
        for (complete, revision, claims, is_lost) in [
            (true, 18, listed(18), false),
            (true, 17, json!([]), false),
            (false, 25, json!([]), false),
            (true, 18, json!([]), true),
            (true, 25, listed(20), true),
        ] {
            let transport = Transport::new(Options::new(|_| None), CancellationToken::new());
            let session = Session::new(Arc::new(transport.unwrap()));
            let claim = Arc::new(ClaimState::new(Resource::new("locks", "job")));
            claim.note_response(18, Some(18));
            session
                .ledger
                .lock()
                .claims
                .insert("1.a".into(), claim.clone());
            let listing = json!({ "complete": complete, "revision": revision, "claims": claims });
            session.update_claims(&parse(&listing).unwrap());
            assert_eq!(claim.ending.check().is_err(), is_lost, "{listing}");
        }
    }
}
