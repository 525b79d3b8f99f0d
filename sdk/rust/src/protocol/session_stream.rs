//! Reads the session's event stream, which reports grants and losses sooner than keepalives do.
//!
//! The stream needs its own connection, so we never open it for a session that only uses short,
//! uncontended locks.
//!
//! We ask the member to withdraw our queued claims if the stream closes, so that a crashed process
//! leaves the queue. The member can't tell a crash from a client that hangs up, so a stream that we
//! abandon is *parked*, which keeps it open until nothing is waiting. Once a cut stream has cost us
//! a place, we stop asking, since a proxy that keeps cutting streams would starve our waiters.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dial::uptime;
use http::Method;
use serde::Deserialize;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::decision::{Action, Phase};
use super::event::Event;
use super::ledger::ClaimState;
use super::lines::Lines;
use super::request::parse;
use super::session::{ENDED, Session};
use super::stream::EventReader;
use super::time::Backoff;
use crate::error::Result;

/// How long a claim must be held before we open the stream.
const LONG_HOLD: Duration = Duration::from_secs(1);
/// How often we check for long holds. Polling saves us from having a timer for each lock.
const LONG_HOLD_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const RECONNECT_BACKOFF_MAX: Duration = Duration::from_millis(500);
const ON_CLOSE: &str = "quorate-on-close";
/// With this many streams parked, we open the next one without [`ON_CLOSE`].
const PARKED_MAX: usize = 3;

#[derive(Deserialize)]
struct ClaimEvent {
    id: String,
    create_revision: u64,
    reason: Option<String>,
    detail: Option<String>,
}

impl Session {
    /// Opens the event stream once it's needed, and keeps it open from then on.
    pub(super) async fn watch_events(&self) -> Infallible {
        self.until_stream_is_needed().await;
        let request = self.request(Method::GET, "/events");
        let backoff = Backoff::up_to(RECONNECT_BACKOFF_MAX);
        let mut reader = EventReader::new(request.clone(), Phase::Resuming, backoff);
        // Dropping the set closes the parked streams when the session ends.
        let mut parked = JoinSet::new();
        loop {
            while parked.try_join_next().is_some() {}
            let are_cut = &self.transport.streams_are_cut;
            if are_cut.is_cancelled() {
                reader.restart_with(request.clone());
                self.read_events(&mut reader).await;
            } else if parked.len() < PARKED_MAX {
                reader.restart_with(request.clone().header(ON_CLOSE, "withdraw-queued"));
                let reading = self.read_events(&mut reader);
                let Some((lines, is_announced)) = are_cut.run_until_cancelled(reading).await else {
                    self.is_streaming.store(false, Ordering::Relaxed);
                    continue;
                };
                if lines.may_have_reached_member() {
                    if !is_announced {
                        self.waiters.note_cut();
                    }
                    let parking = park(lines, self.waiters.until_none());
                    parked.spawn(are_cut.clone().run_until_cancelled_owned(parking));
                }
            } else {
                reader.restart_with(request.clone());
                tokio::select! {
                    _ = self.read_events(&mut reader) => {}
                    // Get the header back for the next waiter.
                    () = self.waiters.until_none() => {
                        parked.shutdown().await;
                        self.is_streaming.store(false, Ordering::Relaxed);
                        continue;
                    }
                }
            }
            self.is_streaming.store(false, Ordering::Relaxed);
            reader.backoff().wait().await;
            tokio::select! {
                () = self.until_a_claim_waits() => {}
                () = self.spread_reconnect() => {}
            }
        }
    }

    async fn until_stream_is_needed(&self) {
        while !self.has_long_hold() {
            if timeout(LONG_HOLD_CHECK_INTERVAL, self.queued.notified())
                .await
                .is_ok()
            {
                return;
            }
        }
    }

    fn has_long_hold(&self) -> bool {
        let ledger = self.ledger.lock();
        let mut grants = ledger
            .claims
            .values()
            .filter_map(|claim| claim.held_since());
        grants.any(|since| since + LONG_HOLD <= uptime())
    }

    async fn until_a_claim_waits(&self) {
        while !self.ledger.lock().has_waiters() {
            self.queued.notified().await;
        }
    }

    /// Waits for the next acknowledged keepalive, and then for a random delay.
    ///
    /// When a member fails, all of its clients reconnect at once. If they didn't wait, the
    /// handshakes for their streams would delay their keepalives.
    async fn spread_reconnect(&self) {
        self.renewed.notified().await;
        self.transport.endpoints.reconnects.wait().await;
    }

    /// Handles the events from one connection, until it's interrupted. Returns that connection, and
    /// whether the member announced the end.
    async fn read_events(&self, reader: &mut EventReader) -> (Lines, bool) {
        reader.silence_max = self.lease.lock().silence_max();
        loop {
            let event = match reader.next(&self.transport).await {
                Ok(event) => event,
                Err(end) => {
                    if end.action == Action::Report {
                        self.report(&self.note_end(end.error));
                    }
                    return (*end.lines, end.is_announced);
                }
            };
            self.is_streaming.store(true, Ordering::Relaxed);
            reader.backoff().reset();
            if let Err(error) = self.handle_event(&event) {
                self.report(&error);
            }
        }
    }

    fn handle_event(&self, event: &Event) -> Result<()> {
        match event.name.as_str() {
            "ended" => self.lose(ENDED),
            "session" => self.update_claims(&parse(&event.data)?),
            "granted" => {
                let grant: ClaimEvent = parse(&event.data)?;
                if let Some(claim) = self.find_claim(&grant.id) {
                    claim.note_grant(grant.create_revision);
                }
            }
            "lost" => {
                let loss: ClaimEvent = parse(&event.data)?;
                if let Some(claim) = self.find_claim(&loss.id) {
                    let reason = loss
                        .reason
                        .unwrap_or_else(|| "the claim was removed".into());
                    let reasons: Vec<_> = [reason].into_iter().chain(loss.detail).collect();
                    claim.note_loss(loss.create_revision, &reasons.join(": "));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn find_claim(&self, id: &str) -> Option<Arc<ClaimState>> {
        self.ledger.lock().claims.get(id).cloned()
    }
}

async fn park(lines: Lines, no_waiters: impl Future<Output = ()>) {
    tokio::select! {
        () = lines.discard() => {}
        () = no_waiters => {}
    }
}
