//! Manages connections to peers, which are opened lazily, and builds the header for every RPC.

mod commit_notices;
pub(crate) mod counted_peer;
pub(crate) mod frames;
mod heartbeat_failures;
pub(crate) mod key_hashes;
pub(crate) mod loss_source;
mod losses;
pub(crate) mod metrics;
pub(crate) mod network;
pub(crate) mod pipeline;
mod read_ahead;
pub(crate) mod reports;
mod restarts;
pub(crate) mod service;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use admission::LogThrottle;
use parking_lot::{Mutex, MutexGuard};
use proto::quoratepb::read_index_response::Outcome;
use proto::quoratepb::{ReadIndexRequest, Refusal};
use tokio::time::Instant;
use transport::{CallError, Dialer, Header, Peer, Timing};

use crate::config::milliseconds;
use crate::leader::announcements::Announcements;
use crate::log::owner::Owner;
use crate::membership::roster::Roster;
use crate::membership::stuck_members::StuckMembers;
use crate::near_limit::NearLimit;
use crate::peers::counted_peer::CountedPeer;
use crate::peers::metrics::Metrics;
use crate::peers::restarts::Restarts;
use crate::snapshot::log_retention::LogRetention;
use crate::types::Vote;

/// The connections to other members. Clones are cheap and share the same state.
#[derive(Clone)]
pub(crate) struct Peers {
    shared: Arc<Shared>,
}

struct Shared {
    identity: Owner,
    /// Tells this run of the member apart from its other runs. It's never zero.
    process: u64,
    restarts: Restarts,
    timing: Timing,
    roster: Roster,
    dialer: Arc<dyn Dialer>,
    /// Hold this lock only briefly, and never across an await.
    connections: Mutex<BTreeMap<u64, Connection>>,
    metrics: Metrics,
    snapshots: AtomicU64,
    log_retention: LogRetention,
    stuck_members: StuckMembers,
    announcements: Mutex<Announcements>,
}

struct Connection {
    urls: Vec<String>,
    peer: Arc<dyn Peer>,
    /// Rate-limits the warnings about the peer rejecting our requests.
    refused: Arc<LogThrottle>,
    round_trips: NearLimit,
}

impl Peers {
    pub(crate) fn new(
        identity: Owner,
        timing: Timing,
        roster: Roster,
        dialer: Arc<dyn Dialer>,
        metrics: Metrics,
    ) -> Self {
        let connections = Mutex::default();
        let snapshots = AtomicU64::new(0);
        let log_retention = LogRetention::default();
        let shared = Shared {
            identity,
            process: crate::runtime::secret()[0] | 1,
            restarts: Restarts::default(),
            timing,
            roster,
            dialer,
            connections,
            metrics,
            snapshots,
            log_retention,
            stuck_members: StuckMembers::default(),
            announcements: Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Returns a connection to `member` at `urls`, replacing the existing connection if its URLs
    /// differ.
    pub(crate) fn at(&self, member: u64, urls: &[String]) -> Arc<dyn Peer> {
        let mut connections = self.shared.connections.lock();
        if let Some(connection) = connections
            .get(&member)
            .filter(|connection| connection.urls == urls)
        {
            return connection.peer.clone();
        }
        let peer = CountedPeer::calling(
            self.shared.dialer.dial(urls),
            self.shared.metrics.peer(member),
        );
        let peer: Arc<dyn Peer> = Arc::new(peer);
        let connection = Connection {
            urls: urls.to_vec(),
            peer: peer.clone(),
            refused: Arc::default(),
            round_trips: NearLimit::default(),
        };
        connections.insert(member, connection);
        peer
    }

    /// Returns a connection to `member`, or `None` if it isn't in the cluster.
    pub(crate) fn to(&self, member: u64) -> Option<Arc<dyn Peer>> {
        let urls = self.shared.roster.peer_urls(member)?;
        Some(self.at(member, &urls))
    }

    /// Returns the dialer, for connecting to arbitrary URLs.
    pub(crate) fn dialer(&self) -> &dyn Dialer {
        &*self.shared.dialer
    }

    pub(crate) fn process(&self) -> u64 {
        self.shared.process
    }

    pub(crate) fn restarts(&self) -> &Restarts {
        &self.shared.restarts
    }

    pub(crate) fn timing(&self) -> Timing {
        self.shared.timing
    }

    /// Records the round-trip time of an RPC that involves no disk I/O, and warns if the link is
    /// persistently slow.
    pub(crate) fn record_round_trip(&self, member: u64, name: &str, took: Duration) {
        let advice = (self.shared.connections.lock().get_mut(&member))
            .and_then(|connection| connection.round_trips.record(took, self.timing()));
        if let Some(advice) = advice {
            tracing::warn!(
                name,
                round_trip_ms = milliseconds(took),
                "round-trip time to a member is too high for the election timeout; check the \
                 network and that member's CPU load, or {advice}"
            );
        }
    }

    /// Returns the latest round-trip time in milliseconds if the link is persistently slow, and
    /// `None` otherwise.
    pub(crate) fn slow_round_trip_ms(&self, member: u64) -> Option<u64> {
        self.shared
            .connections
            .lock()
            .get(&member)?
            .round_trips
            .slow_ms()
    }

    pub(crate) fn header(&self, to: u64) -> Header {
        Header {
            cluster_id: self.shared.identity.cluster.get(),
            from: self.shared.identity.member.get(),
            to,
            version: self.shared.roster.cluster_version().get(),
            process: self.shared.process,
        }
    }

    /// Sends a read index RPC to `member`, returning `None` if it doesn't respond. See
    /// `ReadIndexRequest` for the meaning of `vote`.
    pub(crate) async fn request_reads(
        &self,
        member: u64,
        vote: Option<Vote>,
        timeout: Duration,
    ) -> Option<Outcome> {
        let request = ReadIndexRequest {
            header: Some(self.header(member)),
            vote: vote.as_ref().map(frames::vote),
        };
        let reply = tokio::time::timeout(timeout, self.to(member)?.read_index(request, timeout))
            .await
            .ok()?;
        self.log_refusal(member, reply).ok()?.outcome
    }

    /// Returns a fresh number for an outgoing snapshot. Together with the term, this number
    /// identifies the snapshot.
    pub(crate) fn count_snapshot(&self) -> u64 {
        self.shared.snapshots.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Returns the tracker for snapshots that are being sent to members.
    pub(crate) fn log_retention(&self) -> &LogRetention {
        &self.shared.log_retention
    }

    /// Returns the tracker for the progress of lagging members.
    pub(crate) fn stuck_members(&self) -> &StuckMembers {
        &self.shared.stuck_members
    }

    /// Locks the record of announced leadership transfers. Hold the guard only briefly.
    pub(crate) fn announcements(&self) -> MutexGuard<'_, Announcements> {
        self.shared.announcements.lock()
    }

    /// Logs a rejection and returns `outcome` unchanged. This is meant for frequent RPCs, so it
    /// logs at most once per minute.
    pub(crate) fn log_refusal<T>(
        &self,
        member: u64,
        outcome: Result<T, CallError>,
    ) -> Result<T, CallError> {
        if let Err(CallError::Refused(refusal)) = &outcome {
            self.warn(member, refusal);
        }
        outcome
    }

    fn warn(&self, member: u64, refusal: &Refusal) {
        let urls = {
            let connections = self.shared.connections.lock();
            connections
                .get(&member)
                .filter(|connection| connection.refused.is_due())
                .map(|due| due.urls.join(","))
        };
        let Some(urls) = urls else { return };
        let receiver = refusal.receiver.as_ref();
        tracing::warn!(
            urls,
            reason = ?refusal.reason(),
            member = format_args!("{:x}", receiver.map_or(0, |receiver| receiver.from)),
            cluster = format_args!("{:x}", receiver.map_or(0, |receiver| receiver.cluster_id)),
            "peer rejected a request from this member; check the peer's URLs, Quorate version, \
             and --initial-cluster-token"
        );
    }
}

/// Returns the time left until `deadline`. The result is never zero.
pub(crate) fn time_left(deadline: Instant) -> Duration {
    deadline
        .saturating_duration_since(Instant::now())
        .max(Duration::from_millis(1))
}
