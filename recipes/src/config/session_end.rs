//! Removes a session's clients from any active rollouts, in the same revision that ends the
//! session.
//!
//! Nothing may prevent a lease from ending. Even if other clients have forged records, the work
//! here must be bounded and its writes must never be rejected.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{KeyValue, LeaseEnd, LeaseId};

use super::fleet::participant;
use super::keys::{acks_prefix, below, check_name, check_set, set_of_client_key};
use super::part;
use super::report::{Progress, Report};
use super::rollout::Rollout;
use super::rollout_timer::StoredTimers;
use super::tally::Failure;
use crate::Ledger;

/// The maximum number of reports we examine per session. Any remaining clients drop out of the
/// count at the end of a bake.
const REPORTS_MAX: usize = 1000;

/// We stop examining reports once we've read this many bytes of records.
const READ_BYTES_MAX: usize = 4 << 20;

/// The changes to rollouts that result from a session ending.
#[derive(Debug, Default)]
pub struct SessionEnd {
    /// The active rollout and timers for each set prefix, or `None` if the set has no active
    /// rollout.
    rollouts: BTreeMap<Bytes, Option<(Rollout, StoredTimers)>>,
    /// The key and value of each new failure.
    failures: Vec<(Bytes, Bytes)>,
    read_bytes: usize,
}

impl SessionEnd {
    /// Finds the reports among `keys` and reads the rollouts that they affect. Call this before the
    /// session's keys are deleted.
    ///
    /// # Errors
    ///
    /// Returns an error if reading from the ledger fails.
    pub fn read<'k, L: Ledger>(
        ledger: &mut L,
        keys: impl IntoIterator<Item = &'k Bytes>,
        cause: LeaseEnd,
    ) -> Result<Self, L::Fault> {
        let mut end = Self::default();
        let reports = keys
            .into_iter()
            .filter_map(|key| Some((key.slice_ref(set_of_client_key(key)?), key)));
        for (set, key) in reports.take(REPORTS_MAX) {
            if end.read_bytes > READ_BYTES_MAX {
                break;
            }
            let mut active = match end.rollouts.remove(&set) {
                Some(known) => known,
                None => end.read_active(ledger, &set)?,
            };
            if let Some((rollout, _)) = &mut active {
                end.leave(ledger, rollout, &set, key, cause)?;
            }
            end.rollouts.insert(set, active);
        }
        Ok(end)
    }

    /// Writes the changes. Call this after the session's keys have been deleted.
    ///
    /// Another client may have attached a rollout's keys to this lease, so we skip any key that the
    /// command has already deleted. Writing it a second time would abort the command and keep the
    /// lease from ending.
    ///
    /// # Errors
    ///
    /// Returns an error if writing to the ledger fails.
    pub fn write<L: Ledger>(self, ledger: &mut L) -> Result<(), L::Fault> {
        for (key, value) in self.failures {
            if !ledger.has_written(&key) {
                ledger.put(key, value, LeaseId::NONE)?;
            }
        }
        for (set, active) in self.rollouts {
            if let Some((mut rollout, timers)) = active
                && !ledger.has_written(&below(&set, part::ROLLOUT))
            {
                rollout.evaluate(ledger.revision());
                rollout.write(ledger, &set, &timers)?;
            }
        }
        Ok(())
    }

    fn read_active<L: Ledger>(
        &mut self,
        ledger: &mut L,
        set: &Bytes,
    ) -> Result<Option<(Rollout, StoredTimers)>, L::Fault> {
        if check_set(set).is_err() {
            return Ok(None);
        }
        let stored = self.get(ledger, &below(set, part::ROLLOUT))?;
        let rollout = stored.and_then(|kv| Rollout::parse(&kv.value));
        let Some(rollout) = rollout.filter(|rollout| rollout.state.is_active()) else {
            return Ok(None);
        };
        let timers = StoredTimers::read(ledger, set)?;
        self.read_bytes += timers.bytes();
        Ok(Some((rollout, timers)))
    }

    /// Removes a client from the rollout. `key` is where the client's report is stored.
    fn leave<L: Ledger>(
        &mut self,
        ledger: &L,
        rollout: &mut Rollout,
        set: &[u8],
        key: &[u8],
        cause: LeaseEnd,
    ) -> Result<(), L::Fault> {
        let name = &key[set.len() + part::CLIENTS.len()..];
        let report = self.get(ledger, key)?;
        let client = report.and_then(|kv| {
            let report = Report::parse(&kv.value)?;
            Some(participant(rollout, name, &report, kv.mod_revision))
        });
        let Some(client) = client else {
            return Ok(());
        };
        rollout.tally.remove(client);
        // A client that never picked up the release can't have been harmed by it. But if the client
        // picked up the release and then closed its session cleanly without a result, we count that
        // as a failure, because that's what happens when a liveness probe stops a hung client.
        let (failure, value) = match client.progress {
            Some(_) if cause.is_lost() => (Failure::Lost, Failure::Lost.value(None)),
            Some(Progress::Applying) => (
                Failure::Reported,
                Failure::interrupted_value(ledger.cluster_version()),
            ),
            #[cfg(feature = "seeded-bugs")]
            None if cause.is_lost()
                && model::seeded_bug("rollout that blames an earlier crash") =>
            {
                (Failure::Lost, Failure::Lost.value(None))
            }
            Some(Progress::Applied | Progress::Failed) | None => return Ok(()),
        };
        let folder = acks_prefix(set, rollout.version);
        let key = below(&folder, name);
        if check_name(&folder, name).is_ok() && self.get(ledger, &key)?.is_none() {
            rollout.tally.add_failure(failure);
            self.failures.push((key, value));
        }
        Ok(())
    }

    fn get<L: Ledger>(&mut self, ledger: &L, key: &[u8]) -> Result<Option<KeyValue>, L::Fault> {
        let found = ledger.get(key)?;
        self.read_bytes += found.as_ref().map_or(0, |kv| kv.value.len());
        Ok(found)
    }
}
