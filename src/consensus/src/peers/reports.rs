//! Exchanges status reports, which members use to check on each other and to display the cluster's
//! status. Most of the data comes from a higher-level crate.

use std::sync::Arc;

use model::MemberId;
use openraft::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use proto::quoratepb::{ReportRequest, ReportResponse as Report, ReportScope, SilentMember};

use crate::Leadership;
use crate::handle::Handle;

/// Supplies the parts of a status report that come from outside consensus.
pub trait ReportSource: Send + Sync {
    /// Returns this member's report, without the parts that consensus fills in, such as log
    /// indexes, revisions, and silent members.
    ///
    /// `leads_since_ms` and `floor_trusted_ms` are only passed on while this member leads.
    fn report(&self, scope: ReportScope, peer_restarts: u64) -> Report;
}

impl Handle {
    /// Sets the source of this member's status reports.
    ///
    /// # Panics
    ///
    /// Panics if called more than once.
    pub fn serve_reports(&self, source: Arc<dyn ReportSource>) {
        assert!(
            self.report_source.set(source).is_ok(),
            "one source of reports"
        );
    }

    /// Returns a number that increases whenever a request comes from a peer that has restarted.
    #[must_use]
    pub fn peer_restarts(&self) -> u64 {
        self.peers.restarts().count()
    }

    /// Returns this member's status report.
    #[must_use]
    pub fn own_report(&self, scope: ReportScope) -> Report {
        let report = self
            .report_source
            .get()
            .map(|source| source.report(scope, self.peer_restarts()))
            .unwrap_or_default();
        let status = self.status();
        let leads = status.leader == Some(self.config.member);
        Report {
            process: self.peers.process(),
            committed: status.committed.get(),
            applied: status.applied.get(),
            leads_since_ms: if leads { report.leads_since_ms } else { 0 },
            floor_trusted_ms: if leads { report.floor_trusted_ms } else { 0 },
            silent: if leads { self.silent() } else { Vec::new() },
            stuck: self.stuck().into_iter().filter(|_| leads).collect(),
            leader_priority: self.config.leader_priority,
            slow_parts: self.slow_parts(),
            revisions: self.applied.revisions.all(),
            stall: self.stall().map(|stall| stall.to_string()).or(report.stall),
            ..report
        }
    }

    /// Asks `member` for its status report, returning `None` if the request times out.
    pub async fn report_of(&self, member: MemberId, scope: ReportScope) -> Option<Report> {
        let header = Some(self.peers.header(member.get()));
        let request = ReportRequest {
            header,
            scope: scope.into(),
        };
        self.peers
            .to(member.get())?
            .report(request, self.config.timing.report())
            .await
            .ok()
    }

    /// Describes the disk and any links that are close to their timing limits.
    fn slow_parts(&self) -> Vec<String> {
        let sync_ms = self.syncs.lock().slow_ms();
        let mut parts = Vec::from_iter(sync_ms.map(|ms| format!("log syncs are taking {ms} ms")));
        // Followers don't measure round trips, so their numbers are stale.
        if !matches!(*self.leadership.borrow(), Leadership::Follower { .. }) {
            parts.extend(self.members().into_iter().filter_map(|member| {
                let ms = self.peers.slow_round_trip_ms(member.id.get())?;
                Some(format!(
                    "round trips to {} are taking {ms} ms",
                    member.info.name
                ))
            }));
        }
        parts
    }

    /// Returns the members that aren't responding to this leader, along with the time since each
    /// one last responded.
    fn silent(&self) -> Vec<SilentMember> {
        let responding = self.responding();
        let data = self.raft.data_metrics();
        let data = data.borrow_watched();
        let silence_ms = |id: u64| {
            let response = (*data.heartbeat.as_ref()?.get(&id)?)?;
            u64::try_from(response.elapsed().as_millis()).ok()
        };
        let silent = self
            .members()
            .into_iter()
            .map(|member| member.id.get())
            .filter(|id| !responding.contains(id));
        silent
            .map(|id| SilentMember {
                id,
                silence_ms: silence_ms(id),
            })
            .collect()
    }
}
