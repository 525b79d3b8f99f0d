//! Requests of clients to the store, as values with etcd's meanings.

use bytes::Bytes;

use crate::{KeyRange, LeaseId, Revision};

/// Order of a range's response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// By key; with a target other than the key, ascending *after* the limit was applied (etcd's
    /// quirk).
    #[default]
    None,
    /// Smallest first; the whole range is sorted, then cut.
    Ascend,
    /// Largest first; the whole range is sorted, then cut.
    Descend,
}

/// Property by which a range is sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The version.
    Version,
    /// The create revision.
    Create,
    /// The mod revision.
    Mod,
    /// The value.
    Value,
}

/// A read of a range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeRequest {
    /// The keys.
    pub range: KeyRange,
    /// At most this many keys; zero or less means all.
    pub limit: i64,
    /// Read as of this revision; zero or less means the latest.
    pub revision: Revision,
    /// Order of the response.
    pub order: SortOrder,
    /// Property to sort by.
    pub target: SortTarget,
    /// Read the local state, which may be stale, without asking other members.
    pub serializable: bool,
    /// Omit the values.
    pub keys_only: bool,
    /// Return the count only.
    pub count_only: bool,
    /// Lower bound of the mod revision, included; zero is off.
    pub min_mod_revision: Revision,
    /// Upper bound of the mod revision, included; zero is off.
    pub max_mod_revision: Revision,
    /// Lower bound of the create revision, included; zero is off.
    pub min_create_revision: Revision,
    /// Upper bound of the create revision, included; zero is off.
    pub max_create_revision: Revision,
}

impl RangeRequest {
    /// A linearizable read of the whole range at the latest revision, by key.
    #[must_use]
    pub fn new(range: KeyRange) -> Self {
        Self {
            range,
            limit: 0,
            revision: Revision::ZERO,
            order: SortOrder::None,
            target: SortTarget::Key,
            serializable: false,
            keys_only: false,
            count_only: false,
            min_mod_revision: Revision::ZERO,
            max_mod_revision: Revision::ZERO,
            min_create_revision: Revision::ZERO,
            max_create_revision: Revision::ZERO,
        }
    }

    /// The same read, of at most `limit` keys.
    #[must_use]
    pub fn with_limit(self, limit: i64) -> Self {
        Self { limit, ..self }
    }

    /// The same read, as of `revision`.
    #[must_use]
    pub fn at(self, revision: Revision) -> Self {
        Self { revision, ..self }
    }
}

/// A write of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutRequest {
    /// The key; must not be empty.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// Lease to attach, or none, which detaches.
    pub lease: LeaseId,
    /// Return the version before.
    pub prev_kv: bool,
    /// Keep the present value; the key must exist.
    pub ignore_value: bool,
    /// Keep the present lease; the key must exist.
    pub ignore_lease: bool,
}

/// A deletion of a range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteRequest {
    /// The keys.
    pub range: KeyRange,
    /// Return the versions deleted.
    pub prev_kv: bool,
}

/// Comparison of a property of a key with an operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompareResult {
    /// Equal.
    Equal,
    /// Property `>` operand.
    Greater,
    /// Property `<` operand.
    Less,
    /// Not equal.
    NotEqual,
    /// A number without a meaning in this version. The comparison holds, as in etcd.
    Unknown,
}

/// The compared property, and the value to compare it with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operand {
    /// The version; 0 for an absent key.
    Version(i64),
    /// The create revision; 0 for an absent key.
    Create(i64),
    /// The mod revision; 0 for an absent key.
    Mod(i64),
    /// The value; an absent key never compares true.
    Value(Bytes),
    /// The lease; 0 for an absent key.
    Lease(i64),
    /// A target without a meaning in this version. Zero is compared with zero, as in etcd.
    Unknown,
}

/// One condition of a transaction. Every key of the range must satisfy it; an empty range counts as
/// an absent key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// The keys.
    pub range: KeyRange,
    /// The relation.
    pub result: CompareResult,
    /// Property and operand.
    pub operand: Operand,
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Read.
    Range(RangeRequest),
    /// Write.
    Put(PutRequest),
    /// Delete.
    Delete(DeleteRequest),
    /// A nested transaction. Its conditions are evaluated on the state before the outermost one.
    Txn(TxnRequest),
}

/// The range of all keys.
static ALL_KEYS: KeyRange = KeyRange::From(Bytes::new());

/// Executes `success` if all conditions hold, else `failure`; in one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnRequest {
    /// The conditions. Without any, `success` runs.
    pub compares: Vec<Compare>,
    /// Operations for the case that all conditions hold.
    pub success: Vec<Op>,
    /// Operations for the case that a condition does not hold.
    pub failure: Vec<Op>,
}

impl TxnRequest {
    /// The key ranges of its conditions and operations. For a nested transaction, this is the range
    /// of all keys.
    pub fn ranges(&self) -> impl Iterator<Item = &KeyRange> {
        let of_operation = |op| match op {
            &Op::Range(RangeRequest { ref range, .. })
            | &Op::Delete(DeleteRequest { ref range, .. }) => Some(range),
            Op::Put(_) => None,
            Op::Txn(_) => Some(&ALL_KEYS),
        };
        let compared = self.compares.iter().map(|compare| &compare.range);
        compared.chain(
            self.success
                .iter()
                .chain(&self.failure)
                .filter_map(of_operation),
        )
    }

    /// Whether a read view can serve it: it has only ranges, in both branches. Nested transactions
    /// exclude that, even read-only ones (etcd's rule).
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.success
            .iter()
            .chain(&self.failure)
            .all(|op| matches!(op, Op::Range(_)))
    }

    /// Whether it has a range of a given revision, also in a nested transaction.
    #[must_use]
    pub fn reads_past(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            Op::Range(range) => range.revision > Revision::ZERO,
            Op::Txn(txn) => txn.reads_past(),
            Op::Put(_) | Op::Delete(_) => false,
        })
    }

    /// Whether the local state can serve it: all ranges are serializable. A transaction without
    /// operations counts as such (etcd's quirk).
    #[must_use]
    pub fn is_serializable(&self) -> bool {
        self.success
            .iter()
            .chain(&self.failure)
            .all(|op| matches!(op, Op::Range(range) if range.serializable))
    }
}
