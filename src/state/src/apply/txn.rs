//! Transactions: first conditions, then checks, then operations.
//!
//! All conditions, including those of nested transactions on the chosen path, are evaluated on the
//! state before the outermost transaction. Every refusal happens before the first operation (etcd:
//! `server/etcdserver/txn/txn.go`).

use std::cmp::Ordering;

use model::{
    Compare, CompareResult, KeyRange, KeyValue, Op, OpResponse, Operand, PutRequest, RangeRequest,
    RangeResponse, Rejection, Revision, TxnRequest, TxnResponse,
};

use crate::apply::write_batch::WriteBatch;
use crate::budget::{Budget, COST_MAX};
use crate::layers::ReadView;
use crate::read::range::{self, CostedResponse, Keys, KeysAt, ReadBounds, cost};
use crate::{Fault, ReadError};

/// Maximum size in bytes of the responses to all ranges of a transaction with several ranges.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Maximum size in bytes of the response to each range.
const RANGE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Maximum [cost] of the keys that a transaction reads one by one. All operations can have large
/// values.
const SINGLES_COST_MAX: usize = 2 * COST_MAX;

/// Cost of each range in addition to that of its keys: it searches each table of the store.
const RANGE_COST: usize = COST_MAX / 500;

/// Cost of a count in a write of a user other than root: that of two full blocks, at the edges of
/// its range. Members have different blocks, so the real cost must not decide.
const COUNT_COST: usize = COST_MAX / 100;

/// Resources that a transaction has used so far.
///
/// As in etcd, a single range may be as large as the store. The limit stops clients that repeat it
/// within one transaction.
#[derive(Default)]
struct TxnCost {
    response_bytes: usize,
    /// [Cost](cost) of the keys in ranges.
    cost: usize,
    /// [Cost](cost) of the keys that were read one by one.
    singles_cost: usize,
}

impl TxnCost {
    /// Refuses another condition or operation after too much was read. In the budget, keys that
    /// were read one by one count three times: a large value takes longer to read, and the
    /// transaction can write it again.
    fn begin(&mut self, batch: &WriteBatch<'_>) -> Result<(), Rejection> {
        let singles = batch.take_cost();
        self.singles_cost += singles;
        batch.budget().spend(2 * singles);
        if self.singles_cost > SINGLES_COST_MAX {
            Err(Rejection::RequestTooLarge)
        } else {
            batch.budget().check()
        }
    }

    /// Refuses another range after too many keys.
    fn begin_range(&mut self, range: &KeyRange, budget: &Budget) -> Result<(), Rejection> {
        if self.cost > COST_MAX {
            return Err(Rejection::RequestTooLarge);
        }
        if range.is_wide() {
            self.add(RANGE_COST, budget);
        }
        Ok(())
    }

    /// Counts the cost of a range.
    fn add(&mut self, cost: usize, budget: &Budget) {
        self.cost += cost;
        budget.spend(cost);
    }

    /// Serves a range, or refuses it.
    fn range(
        &mut self,
        keys: &impl Keys,
        range: &RangeRequest,
        header: Revision,
        budget: &Budget,
    ) -> Result<RangeResponse, ReadError> {
        self.begin_range(&range.range, budget)?;
        let bounds = ReadBounds {
            cost_max: budget.left(),
            bytes_max: RANGE_BYTES_MAX,
        };
        let CostedResponse { response, cost } =
            range::read(keys, range, header, bounds)?.ok_or(Rejection::RequestTooLarge)?;
        let response_bytes: usize = response
            .kvs
            .iter()
            .map(|kv| kv.key.len() + kv.value.len())
            .sum();
        if self.response_bytes > 0 && self.response_bytes + response_bytes > RESPONSE_BYTES_MAX {
            return Err(Rejection::RequestTooLarge.into());
        }
        self.response_bytes += response_bytes;
        // Counting the keys of an older revision can take as long as reading them.
        let counted = if range.revision > Revision::ZERO {
            response.count
        } else {
            0
        };
        self.add(
            cost.max(usize::try_from(counted).unwrap_or(usize::MAX)),
            budget,
        );
        if range.range.is_wide() && (range.count_only || response.more) {
            budget.spend(COUNT_COST);
        }
        Ok(response)
    }
}

/// Executes a transaction, or refuses it as a whole. If it writes, [`read_past_ranges`] has to
/// complete the response.
pub(crate) fn execute(
    batch: &mut WriteBatch<'_>,
    txn: &TxnRequest,
) -> Result<TxnResponse, ReadError> {
    let has_inner = txn
        .success
        .iter()
        .chain(&txn.failure)
        .any(|op| matches!(op, Op::Txn(_)));
    if has_inner || txn.ranges().filter(|range| range.is_wide()).count() > 1 {
        batch.record_scans();
    }
    let mut spent = TxnCost::default();
    let path = Path::choose(batch, txn, &mut spent)?;
    path.check(batch, &mut spent)?;
    let mut response = path.execute(batch, &mut spent, txn.is_read_only())?;
    response.revision = batch.header();
    Ok(response)
}

/// Serves the ranges of a given revision in a transaction that has written. They change nothing and
/// can take long, so only the member that responds to the client reads them, after the transaction.
/// A response that would be too large, or whose revision was compacted meanwhile, has no keys and
/// shows that there are more.
pub(crate) fn read_past_ranges(
    view: &ReadView,
    txn: &TxnRequest,
    response: &mut TxnResponse,
) -> Result<(), Fault> {
    read_past_ranges_within(view, txn, response, &mut TxnCost::default())
}

fn read_past_ranges_within(
    view: &ReadView,
    txn: &TxnRequest,
    response: &mut TxnResponse,
    spent: &mut TxnCost,
) -> Result<(), Fault> {
    let ops = if response.succeeded {
        &txn.success
    } else {
        &txn.failure
    };
    for pair in ops.iter().zip(&mut response.responses) {
        match pair {
            (Op::Range(range), OpResponse::Range(response)) if range.revision > Revision::ZERO => {
                let read = view.resolve(range.revision).map_err(ReadError::from);
                match read.and_then(|at| {
                    spent.range(
                        &KeysAt { view, at },
                        range,
                        response.revision,
                        &Budget::unlimited(),
                    )
                }) {
                    Ok(found) => *response = found,
                    Err(ReadError::Rejected(_)) => {}
                    Err(ReadError::Fault(fault)) => return Err(fault),
                }
            }
            (Op::Txn(txn), OpResponse::Txn(response)) => {
                read_past_ranges_within(view, txn, response, spent)?
            }
            _ => {}
        }
    }
    Ok(())
}

/// A transaction with its branch chosen.
struct Path<'a> {
    succeeded: bool,
    ops: &'a [Op],
    /// The nested transactions among `ops`, in order.
    inner: Vec<Path<'a>>,
}

impl<'a> Path<'a> {
    fn choose(
        batch: &WriteBatch<'_>,
        txn: &'a TxnRequest,
        spent: &mut TxnCost,
    ) -> Result<Self, ReadError> {
        let mut succeeded = true;
        for compare in &txn.compares {
            spent.begin(batch)?;
            if !holds(batch, compare, spent)? {
                succeeded = false;
                break;
            }
        }
        let ops = if succeeded {
            &txn.success
        } else {
            &txn.failure
        };
        let mut inner = Vec::new();
        for op in ops {
            if let Op::Txn(txn) = op {
                inner.push(Path::choose(batch, txn, spent)?);
            }
        }
        Ok(Self {
            succeeded,
            ops,
            inner,
        })
    }

    /// Checks the operations in their order, so the first of several errors is reported, as in etcd
    /// since 3.6.
    fn check(&self, batch: &WriteBatch<'_>, spent: &mut TxnCost) -> Result<(), ReadError> {
        let mut inner = self.inner.iter();
        for op in self.ops {
            spent.begin(batch)?;
            match op {
                Op::Range(range) => drop(batch.view().resolve(range.revision)?),
                Op::Put(put) => check_put(batch, put)?,
                Op::Delete(_) => {}
                Op::Txn(_) => inner
                    .next()
                    .expect("there is a path for each inner transaction")
                    .check(batch, spent)?,
            }
        }
        Ok(())
    }

    fn execute(
        &self,
        batch: &mut WriteBatch<'_>,
        spent: &mut TxnCost,
        is_read_only: bool,
    ) -> Result<TxnResponse, ReadError> {
        let mut inner = self.inner.iter();
        let mut responses = Vec::with_capacity(self.ops.len());
        for op in self.ops {
            spent.begin(batch)?;
            responses.push(match op {
                Op::Range(range) if range.revision <= Revision::ZERO => OpResponse::Range(
                    spent.range(&*batch, range, batch.header(), batch.budget())?,
                ),
                Op::Range(range) if is_read_only => {
                    let view = batch.view();
                    let at = range.revision;
                    OpResponse::Range(spent.range(
                        &KeysAt { view, at },
                        range,
                        batch.header(),
                        batch.budget(),
                    )?)
                }
                Op::Range(_) => {
                    let unread = RangeResponse {
                        revision: batch.header(),
                        more: true,
                        ..RangeResponse::default()
                    };
                    OpResponse::Range(unread)
                }
                Op::Put(put) => OpResponse::Put(batch.put(put)?),
                Op::Delete(delete) => {
                    spent.begin_range(&delete.range, batch.budget())?;
                    let response = batch.delete(delete)?;
                    if delete.range.is_wide() {
                        spent.cost += batch.take_cost();
                    }
                    OpResponse::Delete(response)
                }
                Op::Txn(_) => {
                    let path = inner
                        .next()
                        .expect("there is a path for each inner transaction");
                    OpResponse::Txn(path.execute(batch, spent, is_read_only)?)
                }
            });
        }
        // The header of a nested transaction has no revision, as in etcd.
        Ok(TxnResponse {
            revision: Revision::ZERO,
            succeeded: self.succeeded,
            responses,
        })
    }
}

fn check_put(batch: &WriteBatch<'_>, put: &PutRequest) -> Result<(), ReadError> {
    if (put.ignore_value || put.ignore_lease) && batch.get(&put.key)?.is_none() {
        return Err(Rejection::KeyNotFound.into());
    }
    Ok(batch.check_put(put)?)
}

/// Whether a condition holds for each key of its range; an empty range counts as an absent key.
fn holds(
    batch: &WriteBatch<'_>,
    compare: &Compare,
    spent: &mut TxnCost,
) -> Result<bool, ReadError> {
    match &compare.range {
        KeyRange::Single(key) => Ok(match batch.get(key)? {
            Some(kv) => holds_for(&kv, compare),
            None => holds_for_absent(compare),
        }),
        range => {
            spent.begin_range(range, batch.budget())?;
            let mut is_empty = true;
            for found in batch.scan(range) {
                is_empty = false;
                let kv = found?.into_kv()?;
                spent.add(cost(&kv), batch.budget());
                batch.budget().check()?;
                if !holds_for(&kv, compare) {
                    return Ok(false);
                }
            }
            Ok(!is_empty || holds_for_absent(compare))
        }
    }
}

/// All numbers of an absent key are zero. It has no value, not even an empty one.
fn holds_for_absent(compare: &Compare) -> bool {
    match compare.operand {
        Operand::Value(_) => false,
        Operand::Version(_)
        | Operand::Create(_)
        | Operand::Mod(_)
        | Operand::Lease(_)
        | Operand::Unknown => holds_for(&KeyValue::default(), compare),
    }
}

fn holds_for(kv: &KeyValue, compare: &Compare) -> bool {
    #[cfg(feature = "seeded-bugs")]
    if model::seeded_bug("comparison that always holds") {
        return true;
    }
    let ordering = match &compare.operand {
        Operand::Version(version) => kv.version.cmp(version),
        Operand::Create(revision) => kv.create_revision.get().cmp(revision),
        Operand::Mod(revision) => kv.mod_revision.get().cmp(revision),
        Operand::Value(value) => kv.value.cmp(value),
        Operand::Lease(lease) => kv.lease.get().cmp(lease),
        Operand::Unknown => Ordering::Equal,
    };
    match compare.result {
        CompareResult::Equal => ordering.is_eq(),
        CompareResult::NotEqual => ordering.is_ne(),
        CompareResult::Greater => ordering.is_gt(),
        CompareResult::Less => ordering.is_lt(),
        CompareResult::Unknown => true,
    }
}
