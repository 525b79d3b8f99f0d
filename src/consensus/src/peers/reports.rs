//! Reports on the condition of members, for their mutual checks and for display. They are exchanged
//! here; the crate above provides most of their data.

use std::sync::Arc;

use model::MemberId;
use openraft::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use proto::quoratepb::{ReportRequest, ReportResponse as Report, ReportScope, SilentMember};

use crate::handle::Handle;
use crate::membership::probe::PROBE_TIMEOUT;

/// Provides reports on this member.
pub trait ReportSource: Send + Sync {
    /// The report, without the consensus's part: log indexes, revisions and silent members.
    /// `leads_since_ms` may be that of an earlier term.
    fn report(&self, scope: ReportScope) -> Report;
}

impl Handle {
    /// Sets the source of reports.
    ///
    /// # Panics
    ///
    /// When called twice.
    pub fn serve_reports(&self, source: Arc<dyn ReportSource>) {
        assert!(
            self.report_source.set(source).is_ok(),
            "one source of reports"
        );
    }

    /// The report of this member.
    #[must_use]
    pub fn own_report(&self, scope: ReportScope) -> Report {
        let report = self
            .report_source
            .get()
            .map(|source| source.report(scope))
            .unwrap_or_default();
        let status = self.status();
        let leads = status.leader == Some(self.config.member);
        Report {
            committed: status.committed.get(),
            applied: status.applied.get(),
            leads_since_ms: if leads { report.leads_since_ms } else { 0 },
            silent: if leads { self.silent() } else { Vec::new() },
            revisions: self.applied.revisions.all(),
            stall: self.stall().map(|stall| stall.to_string()),
            ..report
        }
    }

    /// Asks `member` for its report; none if it does not respond within a second.
    pub async fn report_of(&self, member: MemberId, scope: ReportScope) -> Option<Report> {
        let header = Some(self.peers.header(member.get()));
        let request = ReportRequest {
            header,
            scope: scope.into(),
        };
        self.peers
            .to(member.get())?
            .report(request, PROBE_TIMEOUT)
            .await
            .ok()
    }

    /// The members that do not respond to this leader, with the time since each last response.
    fn silent(&self) -> Vec<SilentMember> {
        let active = self.health().active;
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
            .filter(|id| !active.contains(id));
        silent
            .map(|id| SilentMember {
                id,
                silence_ms: silence_ms(id),
            })
            .collect()
    }
}
