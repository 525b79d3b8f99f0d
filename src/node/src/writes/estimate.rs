//! Estimates how much work a write will take before it's proposed.
//!
//! The estimate is based on the store's per-block key counts and the state machine's
//! [prices](price), and it becomes the budget for the first attempt. For a trusted client, it only
//! determines which permits the write takes.

use std::iter::Sum;
use std::ops::Add;

use model::{
    Command, Compare, Identity, KeyRange, LeaseId, Op, Operand, PermissionKind, PutRequest,
    RangeRequest, Revision, TxnRequest,
};
use recipes::Work;
use state::{DataSize, Reader, price};

use crate::limiters::SMALL_WRITE_MAX;

/// The fixed cost of an entry, in work units.
///
/// Together with [`BYTES_PER_UNIT`], this ensures that a tenant runs out of permits before it
/// reaches the leader's limits on the number and size of proposals. As a result, one tenant can't
/// cause the others' proposals to be rejected.
const ENTRY: u64 = 200;

/// How many of an entry's bytes count as one work unit.
const BYTES_PER_UNIT: usize = 16;

/// Extra work units to cover any keys that get attached to a lease before its revocation is
/// applied.
const END_OF_LEASE: u64 = 1_000;

/// The work units we allow for a recipe that reads ranges without declaring them, such as a
/// configuration's ranges.
const UNNAMED_RANGES: u64 = 2_000;

const SMALL_KEY: DataSize = DataSize { keys: 1, kib: 0 };

/// The expected cost of a write, or of part of one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Estimate {
    work: u64,
    /// The space that the keys and values take up in the entry.
    bytes: usize,
    /// The [weight](DataSize::weight) of the garbage in the write's ranges and wait queues.
    pub(super) garbage: u64,
}

impl Estimate {
    /// Estimates the cost of `command`. The caller must have checked permissions already.
    ///
    /// If `command` is a recipe, `recipe` is its decoded form.
    pub(super) fn new(
        reader: &Reader,
        identity: &Identity,
        is_trusted: bool,
        command: &Command,
        recipe: Option<&recipes::Command>,
    ) -> Self {
        let estimator = Estimator {
            reader,
            identity,
            is_trusted,
        };
        let of_recipe = recipe.map(|recipe| estimator.recipe(recipe));
        estimator.command(command) + of_recipe.unwrap_or_default()
    }

    pub(super) fn units(&self) -> u32 {
        let of_entry = ENTRY + (self.bytes / BYTES_PER_UNIT) as u64;
        u32::try_from(self.work.saturating_add(of_entry)).unwrap_or(u32::MAX)
    }

    pub(super) fn is_small(&self) -> bool {
        self.units() <= SMALL_WRITE_MAX
    }

    fn from_work(work: u64) -> Self {
        Self {
            work,
            ..Self::default()
        }
    }

    fn from_bytes(bytes: usize) -> Self {
        Self {
            bytes,
            ..Self::default()
        }
    }

    /// Combines the estimates for two branches. Both take up space in the entry, but only one will
    /// run.
    fn or(self, other: Self) -> Self {
        Self {
            work: self.work.max(other.work),
            garbage: self.garbage.max(other.garbage),
            ..self + other
        }
    }
}

impl Add for Estimate {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            work: self.work.saturating_add(other.work),
            bytes: self.bytes.saturating_add(other.bytes),
            garbage: self.garbage.saturating_add(other.garbage),
        }
    }
}

impl Sum for Estimate {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), Add::add)
    }
}

struct Estimator<'a> {
    reader: &'a Reader,
    identity: &'a Identity,
    /// Whether the client is trusted. A trusted client's budget doesn't depend on the estimate, so
    /// a rough one will do. We leave out wait queues, garbage, and the partially covered blocks at
    /// the edges of a range.
    is_trusted: bool,
}

impl Estimator<'_> {
    fn command(&self, command: &Command) -> Estimate {
        match command {
            Command::Put(put) => self.put(put),
            Command::Delete(delete) => self.delete(&delete.range),
            Command::Txn(txn) => self.txn(txn),
            Command::LeaseRevoke { id, .. } | Command::LeaseExpire { id, .. } => {
                self.end_of_lease(*id)
            }
            Command::Recipe(encoded) => Estimate::from_bytes(encoded.len()),
            Command::Guarded { guards, command } => {
                Estimate::from_bytes(guards.len())
                    + self.wait_queues(|| recipes::lock::guarded_ranges(guards))
                    + self.command(command)
            }
            _ => Estimate::default(),
        }
    }

    fn recipe(&self, recipe: &recipes::Command) -> Estimate {
        let facts = recipe.facts();
        let work = match facts.work {
            Work::Short => Estimate::from_work(price::OPEN),
            Work::Measures(prefix, weight) => self.measure(prefix, weight),
            Work::Long => Estimate::from_work(UNNAMED_RANGES),
        };
        work + self.wait_queues(|| facts.ranges)
    }

    /// Estimates the cost of checking `prefix` against the limit `weight`.
    ///
    /// The state machine only counts the keys at the edges of the prefix if the limit might have
    /// been reached, so a prefix that's below the limit is cheap to check.
    fn measure(&self, prefix: &bytes::Bytes, weight: u64) -> Estimate {
        let range = KeyRange::prefix(prefix.clone());
        if price::read(self.reader.size_around(&range)) < weight {
            return Estimate::from_work(price::OPEN);
        }
        self.open(&range) + Estimate::from_work(price::COUNT)
    }

    fn txn(&self, txn: &TxnRequest) -> Estimate {
        let operation = |op: &Op| match op {
            Op::Range(range) => self.range(range),
            Op::Put(put) => self.put(put),
            Op::Delete(delete) => self.delete(&delete.range),
            Op::Txn(txn) => self.txn(txn),
        };
        let branch = |ops: &[Op]| ops.iter().map(operation).sum::<Estimate>();
        let compares = txn.compares.iter().map(|compare| self.compare(compare));
        compares.sum::<Estimate>() + branch(&txn.success).or(branch(&txn.failure))
    }

    fn put(&self, put: &PutRequest) -> Estimate {
        let mut estimate = Estimate::from_bytes(put.key.len() + put.value.len());
        estimate.work = price::write(DataSize::from_put(&put.key, &put.value));
        if put.lease.is_some() {
            estimate.work += 2 * price::ATTACH;
        }
        estimate
    }

    fn delete(&self, range: &KeyRange) -> Estimate {
        // If a range doesn't cover a whole block, we assume that it's empty, as it usually is. If
        // it does hold many keys, we'll retry with a larger budget, which is cheap compared to the
        // puts that created them.
        if range.is_wide() && self.reader.size_within(range).keys == 0 {
            return self.open(range);
        }
        self.open(range) + Estimate::from_work(price::write(self.size(range)))
    }

    fn compare(&self, compare: &Compare) -> Estimate {
        let bytes = match &compare.operand {
            Operand::Value(value) => value.len(),
            _ => 0,
        };
        self.open(&compare.range)
            + Estimate::from_work(price::read(self.size(&compare.range)))
            + Estimate::from_bytes(bytes)
    }

    fn range(&self, request: &RangeRequest) -> Estimate {
        let range = &request.range;
        // A historical read costs the state machine nothing, because the responding member performs
        // it after the commit.
        if request.revision > Revision::ZERO {
            return Estimate::from_bytes(bytes_of(range));
        }
        let possible = self.size(range);
        let limit = if request.count_only {
            0
        } else if request.limit > 0 && request.stops_at_limit() {
            request.limit
        } else {
            i64::MAX
        };
        // A filter may reject any number of keys before the limit is reached.
        let is_filtered = request.has_filters() && !request.count_only;
        let read = first_keys(possible, if is_filtered { i64::MAX } else { limit });
        let passes = if request.needs_sorting() { 2 } else { 1 };
        let mut work = price::read(read).saturating_mul(passes);
        if range.is_wide() && limit < possible.keys {
            work = work.saturating_add(price::COUNT);
        }
        self.open(range) + Estimate::from_work(work)
    }

    fn end_of_lease(&self, id: LeaseId) -> Estimate {
        let keys = price::end_of_lease(self.reader.size_on_lease(id));
        Estimate::from_work(keys.saturating_add(END_OF_LEASE))
    }

    /// Estimates the cost of reading the wait queues in `ranges`. Like the state machine, we skip
    /// any that the client isn't allowed to read.
    fn wait_queues(&self, ranges: impl FnOnce() -> Vec<KeyRange>) -> Estimate {
        if self.is_trusted {
            return Estimate::default();
        }
        let auth = self.reader.auth();
        let Ok(permissions) = auth.current_permissions(self.identity) else {
            return Estimate::default();
        };
        let read = |range: &KeyRange| {
            let work = price::read(self.size_with_margin(range));
            self.open(range) + Estimate::from_work(work)
        };
        ranges()
            .iter()
            .filter(|range| permissions.may(PermissionKind::Read, range).is_ok())
            .map(read)
            .sum()
    }

    /// Estimates the cost of accessing `range`, not including the work for each key.
    fn open(&self, range: &KeyRange) -> Estimate {
        let mut estimate = Estimate::from_bytes(bytes_of(range));
        if range.is_wide() {
            estimate.work = price::OPEN;
            if !self.is_trusted {
                estimate.garbage = self.reader.garbage_within(range).unsigned_abs();
            }
        }
        estimate
    }

    fn size(&self, range: &KeyRange) -> DataSize {
        if !range.is_wide() {
            SMALL_KEY
        } else if self.is_trusted {
            self.reader.size_within(range)
        } else {
            self.size_with_margin(range)
        }
    }

    /// Returns the current upper bound on the size of `range`, plus 25%. We add the margin because
    /// earlier log entries may create more keys before this write is applied.
    fn size_with_margin(&self, range: &KeyRange) -> DataSize {
        let size = self.reader.size_around(range);
        size + DataSize {
            keys: size.keys / 4,
            kib: size.kib / 4,
        }
    }
}

/// Estimates how much of `data` is in the first `limit` keys, assuming that all keys are the same
/// size.
fn first_keys(data: DataSize, limit: i64) -> DataSize {
    if limit >= data.keys {
        return data;
    }
    DataSize {
        keys: limit,
        kib: data.kib.saturating_mul(limit) / data.keys,
    }
}

fn bytes_of(range: &KeyRange) -> usize {
    match range {
        KeyRange::Single(key) | KeyRange::From(key) => key.len(),
        KeyRange::Span { start, end } => start.len() + end.len(),
    }
}
