//! The live clients of a set, as a rollout counts them. It reads all their reports only when it
//! begins and when a bake ends.

use model::{KeyRange, KeyValue, Revision};

use super::keys::below;
use super::part;
use super::plan::Stage;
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

/// The reports of all live clients of a set.
pub(super) struct Fleet<'a> {
    set: &'a [u8],
    reports: Vec<KeyValue>,
}

impl<'a> Fleet<'a> {
    /// Reads the reports; `None` if they are too large.
    pub(super) fn read<L: Ledger>(ledger: &L, set: &'a [u8]) -> Result<Option<Self>, L::Fault> {
        let folder = KeyRange::prefix(below(set, part::CLIENTS));
        let mut reports = ledger.read(&folder, CLIENTS_MAX + 1, REPORTS_BYTES_MAX)?;
        let bytes: usize = reports.iter().map(|kv| kv.value.len()).sum();
        let work: usize = reports.iter().map(|kv| json_memory(&kv.value)).sum();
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
        rollout.tally.clear_live();
        for (name, kv) in self.names().zip(&self.reports) {
            if let Some(report) = Report::parse(&kv.value) {
                let client = participant(rollout, name, &report, kv.mod_revision);
                rollout.tally.add(client);
            }
        }
    }
}

/// Classifies a client by its latest report, which was written at revision `since`.
pub(super) fn participant(
    rollout: &Rollout,
    client: &[u8],
    report: &Report,
    since: Revision,
) -> Participant {
    let progress = report.progress(rollout.version);
    Participant {
        // A client that reports on the release has it, whatever name it used to read it. Counting
        // it here keeps the number of results from exceeding the number of selected clients.
        is_canary: progress.is_some() || rollout.plan.selects(Stage::Canary, client),
        progress,
        since: since.get(),
    }
}
