//! Deletes an entire resource.
//!
//! A large resource is deleted over several commands to avoid blocking other writes.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::{KeyRange, PermissionKind, wire};

use crate::Ledger;
use crate::config::{timeout_key, timer_key};
use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::permission::RequiredPermission;

/// The maximum number of keys that one command deletes. This has to be enough for the largest
/// barrier, because parties must never see a partly deleted barrier.
const KEYS_AT_ONCE: usize = 4096;

/// A command stops deleting keys once their values add up to this many bytes.
const BYTES_AT_ONCE: usize = 4 << 20;

/// Deletes a resource's keys, or as many as fit in one command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remove {
    /// The ranges to delete, in order. They may overlap.
    pub keys: Vec<KeyRange>,
    /// The key prefix for the resource's current users. If any key has this prefix, the resource
    /// isn't deleted.
    pub users: Option<Bytes>,
    /// The prefix of a configuration whose timers should be removed as well.
    pub timer_of: Option<Bytes>,
    /// Whether permission to participate is enough to run this command.
    pub is_for_participants: bool,
}

wire!(Remove {
    keys,
    users,
    timer_of,
    is_for_participants
});

/// The result of removing a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoveOutcome {
    /// The resource is gone, or it never existed.
    Removed,
    /// Some keys may remain, so the caller should repeat the command.
    Partly,
    /// The resource is still in use. Nothing was written.
    InUse,
}

impl Remove {
    pub(crate) fn facts(&self) -> Facts<'_> {
        let is_wide = self.keys.iter().any(KeyRange::is_wide);
        Facts {
            work: if is_wide { Work::Long } else { Work::Short },
            ranges: self.ranges(),
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let timer = self.timer_of.as_deref().map(timeout_key);
        self.keys
            .iter()
            .map(KeyRange::start)
            .chain(&self.users)
            .chain(&timer)
            .try_for_each(|key| check_key(key))
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::any_owner(if self.is_for_participants {
            PermissionKind::Participate
        } else {
            PermissionKind::Write
        })
    }

    /// Returns the ranges that the command scans.
    fn ranges(&self) -> Vec<KeyRange> {
        let users = self.users.clone().map(KeyRange::prefix);
        self.keys
            .iter()
            .filter(|range| range.is_wide())
            .cloned()
            .chain(users)
            .collect()
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<RemoveOutcome, L::Fault> {
        for key in self.keys.iter().map(KeyRange::start).chain(&self.timer_of) {
            ledger.permit_claim(key, || self.is_for_participants)?;
        }
        if let Some(users) = self.users.clone().map(KeyRange::prefix)
            && !ledger.read(&users, 1, 0)?.is_empty()
        {
            return Ok(RemoveOutcome::InUse);
        }
        let (keys, outcome) = self.next_keys(ledger)?;
        if let Some(set) = &self.timer_of {
            ledger.as_member(|ledger| {
                let timers = [ledger.get(&timer_key(set))?, ledger.get(&timeout_key(set))?];
                timers
                    .iter()
                    .flatten()
                    .try_for_each(|kv| ledger.delete(&kv.key))
            })?;
        }
        keys.iter().try_for_each(|key| ledger.delete(key))?;
        Ok(outcome)
    }

    fn next_keys<L: Ledger>(
        &self,
        ledger: &L,
    ) -> Result<(BTreeSet<Bytes>, RemoveOutcome), L::Fault> {
        let mut keys = BTreeSet::new();
        let mut count = 0;
        let mut bytes = 0;
        for range in &self.keys {
            for kv in ledger.read(range, KEYS_AT_ONCE - count, BYTES_AT_ONCE - bytes)? {
                count += 1;
                bytes += kv.value.len();
                keys.insert(kv.key);
            }
            if count >= KEYS_AT_ONCE || bytes >= BYTES_AT_ONCE {
                return Ok((keys, RemoveOutcome::Partly));
            }
        }
        Ok((keys, RemoveOutcome::Removed))
    }
}
