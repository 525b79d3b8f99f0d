//! The live clients of a set, as a rollout counts them. It reads all their reports only when it
//! begins and when a bake ends.

use model::{KeyRange, KeyValue, Revision};

use super::keys::below;
use super::part;
use super::plan::first_step;
use super::report::Report;
use super::rollout::Rollout;
use super::tally::Participant;
use crate::{Ledger, json_memory};

/// Maximum number of clients with which a rollout begins.
pub const CLIENTS_MAX: usize = 150_000;

/// Maximum size of their reports in bytes.
const REPORTS_BYTES_MAX: usize = 64 << 20;

/// Maximum work to count them, in bytes of parsed JSON. Other commands wait meanwhile.
const COUNT_WORK_MAX: usize = 256 << 20;

/// Number of steps that take as long to match against a report as the report takes to parse.
const STEPS_PER_PARSE: usize = 8;

/// The reports of all live clients of a set.
pub(super) struct Fleet<'a> {
    set: &'a [u8],
    reports: Vec<KeyValue>,
}

impl<'a> Fleet<'a> {
    /// Reads the reports for a plan with this many steps; `None` if they are too large.
    pub(super) fn read<L: Ledger>(
        ledger: &L,
        set: &'a [u8],
        steps: usize,
    ) -> Result<Option<Self>, L::Fault> {
        let folder = KeyRange::prefix(below(set, part::CLIENTS));
        let mut reports = ledger.read(&folder, CLIENTS_MAX + 1, REPORTS_BYTES_MAX)?;
        let bytes: usize = reports.iter().map(|kv| kv.value.len()).sum();
        let parsed: usize = reports.iter().map(|kv| json_memory(&kv.value)).sum();
        let work = parsed.saturating_mul(steps.div_ceil(STEPS_PER_PARSE));
        if reports.len() > CLIENTS_MAX || bytes > REPORTS_BYTES_MAX || work > COUNT_WORK_MAX {
            return Ok(None);
        }
        // A key that another client wrote without a lease belongs to no session.
        reports.retain(|kv| kv.lease.is_some());
        Ok(Some(Self { set, reports }))
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &[u8]> {
        let folder = self.set.len() + part::CLIENTS.len();
        self.reports.iter().map(move |kv| &kv.key[folder..])
    }

    /// Sets the rollout's numbers of live clients.
    pub(super) fn count(&self, rollout: &mut Rollout) {
        rollout.tally.clear_live(rollout.plan.steps.len());
        for (name, kv) in self.names().zip(&self.reports) {
            if let Some(report) = Report::parse(&kv.value)
                && let Some(client) = participant(rollout, self.set, name, &report, kv.mod_revision)
            {
                rollout.tally.add(client);
            }
        }
    }
}

/// The client with a report that was written at `since`. `None` if no step selects it.
pub(super) fn participant(
    rollout: &Rollout,
    set: &[u8],
    client: &[u8],
    report: &Report,
    since: Revision,
) -> Option<Participant> {
    let progress = report.progress(rollout.version);
    // A client that reports the release already has it, so it counts as selected from the first
    // step on, even if its labels have changed and no step would select it now.
    let step = if progress.is_some() {
        0
    } else {
        first_step(&rollout.plan.steps, set, client, &report.labels)?
    };
    Some(Participant {
        step,
        progress,
        since: since.get(),
    })
}
