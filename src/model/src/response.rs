//! Responses to requests. Each has the revision of its header, which is known only when the request
//! is executed.

use crate::{KeyValue, Revision};

/// Response to a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResponse {
    /// Revision of the store at the time of the read; not the requested revision.
    pub revision: Revision,
    /// The keys, sorted and limited as requested.
    pub kvs: Vec<KeyValue>,
    /// Whether the limit omitted some.
    pub more: bool,
    /// Number of keys in the range at that revision, regardless of limit and filters.
    pub count: i64,
}

/// Response to a put.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutResponse {
    /// Revision of the write.
    pub revision: Revision,
    /// The previous version, if requested and present.
    pub previous: Option<KeyValue>,
}

/// Response to a delete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteResponse {
    /// Revision of the deletion; the current one when nothing was deleted.
    pub revision: Revision,
    /// Number of deleted keys.
    pub deleted: i64,
    /// The deleted versions, if requested.
    pub previous: Vec<KeyValue>,
}

/// Response to one operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResponse {
    /// To a range.
    Range(RangeResponse),
    /// To a put.
    Put(PutResponse),
    /// To a delete.
    Delete(DeleteResponse),
    /// To a nested transaction.
    Txn(TxnResponse),
}

/// Response to a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnResponse {
    /// Revision after the transaction.
    pub revision: Revision,
    /// Whether all conditions held.
    pub succeeded: bool,
    /// One response for each operation of the branch that ran, in order.
    pub responses: Vec<OpResponse>,
}
