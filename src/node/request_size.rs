//! Limits for the data of one request.
//!
//! The size of a write is what the state machine has to read for it. It executes one command after the other, so the writes of all clients wait
//! meanwhile. The size of a read is the memory of its answer.

use model::{
    Command, Identity, KeyRange, LeaseId, Limits, Op, PutRequest, RangeRequest, Rejection, Revision, Rights, SortOrder,
    TxnRequest,
};
use state::{DataSize, Reader};

use crate::error::Error;

/// Size from which a write is long: about a millisecond.
pub(crate) const LONG: i64 = if cfg!(test) { 3 } else { 1_000 };

/// Maximum size of one write, and of the data on one lease, for users other than root. A slow machine deletes as many keys in half a second.
const SIZE_MAX: i64 = if cfg!(test) { 10 } else { 100_000 };

/// Maximum data in the ranges of one write, and on one lease, for all users, in KiB. Each member holds in memory what a write deletes.
const KIB_MAX: i64 = if cfg!(test) { 20 } else { 2 * 1024 * 1024 };

/// [Weight](DataSize::weight) of garbage from which the store removes it. A scan passes this much in 0.3 s on a slow machine. A write can pass
/// it twice: in its ranges, and in the split of a block that it fills.
pub(crate) const GARBAGE_MAX: i64 = if cfg!(test) { 5 } else { 200_000 };

/// Limit for the weight of the garbage in the ranges that one user may change. At this limit, all writes of the user wait.
/// Small deletes can be faster than a merge, and recipes scan their garbage.
const OWN_GARBAGE_MAX: i64 = GARBAGE_MAX + GARBAGE_MAX / 2;

/// Weight of the garbage that a short write may pass meanwhile, in all its ranges together.
const SCANNED_GARBAGE_MAX: i64 = 10_000;

/// Size in KiB of a range whose read is large. Such reads take turns.
pub(crate) const LARGE_KIB: i64 = 32 * 1024;

/// Maximum memory of the answer to a range in bytes, for users other than root. Root may read as much as with etcd.
pub(crate) const ANSWER_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Maximum [steps] of a transaction of a user other than root, as a multiple of `--max-txn-ops`.
const STEPS_PER_OPERATION: usize = 10;

/// Steps of a range with several keys. It searches each table of the store.
const RANGE_STEPS: usize = 8;

/// Refuses a transaction whose nested operations are too many.
pub(crate) fn admit_steps(txn: &TxnRequest, limits: Limits, is_root: impl Fn() -> bool) -> Result<(), Rejection> {
    let steps_max = limits.txn_ops_max.saturating_mul(STEPS_PER_OPERATION);
    // The checks before the execution read both branches.
    let is_too_long = steps(txn, usize::max) > steps_max || steps(txn, usize::saturating_add) / 2 > steps_max;
    if is_too_long && !is_root() { Err(Rejection::TooManyOps) } else { Ok(()) }
}

/// The searches of the store for the conditions and the branches of a transaction. `of_branches` combines those of two branches.
fn steps(txn: &TxnRequest, of_branches: fn(usize, usize) -> usize) -> usize {
    let of_range = |range: &KeyRange| if range.is_wide() { RANGE_STEPS } else { 1 };
    let of_operation = |op: &Op| match op {
        Op::Range(range) => of_range(&range.range),
        Op::Delete(delete) => of_range(&delete.range),
        Op::Put(_) => 1,
        Op::Txn(txn) => steps(txn, of_branches),
    };
    let [success, failure] = [&txn.success, &txn.failure].map(|ops| ops.iter().map(of_operation).sum::<usize>());
    txn.compares.iter().map(|compare| of_range(&compare.range)).sum::<usize>() + of_branches(success, failure)
}

/// Refuses a write that would stop the others for too long. Returns the size of its ranges, or of the lease that it ends.
pub(crate) fn admit(reader: &Reader, command: &Command, is_root: impl Fn() -> bool) -> Result<i64, Error> {
    let in_ranges = data_in_ranges(reader, command);
    if is_too_large(in_ranges, &is_root) {
        return Err(Rejection::RequestTooLarge.into());
    }
    let on_lease = data_on_leases(reader, command, &is_root);
    if is_too_large(on_lease, &is_root) || (on_lease.keys > DataSize::USER_LEASE_KEYS_MAX && !is_root()) {
        return Err(Error::LimitReached("keys of a lease"));
    }
    match command {
        Command::LeaseRevoke { id } | Command::LeaseExpire { id, .. } => Ok(size_of_end(reader, *id)),
        _ => Ok(in_ranges.weight()),
    }
}

/// Whether a write has a range with several keys.
pub(crate) fn has_ranges(command: &Command) -> bool {
    sum_of_ranges(command, &|range| i64::from(range.is_wide())) > 0
}

/// Number of places that the writes of one tenant other than root can have at a member. All clients share the limit of writes under
/// way, which is five times as high.
pub(crate) const USER_PLACES: u32 = 1000;

/// Size in bytes of a write that takes one more place.
const PLACE_BYTES: u64 = 12 * 1024;

/// The number of its user's [places](USER_PLACES) that a write takes.
pub(crate) fn places(command: &Command) -> u32 {
    let bytes = match command {
        Command::Guarded { command, .. } => return places(command),
        Command::Recipe(encoded) => encoded.len() as u64,
        other => other.cost(),
    };
    u32::try_from(1 + bytes / PLACE_BYTES).map_or(USER_PLACES, |places| places.min(USER_PLACES))
}

/// Size of the end of a lease. The end of a small lease is larger if it chooses among many candidates or claims.
pub(crate) fn size_of_end(reader: &Reader, id: LeaseId) -> i64 {
    let size = reader.size_on_lease(id).weight();
    if size < LONG { size.max(LONG * reader.lines_per_mille_of_end(id) / 1000) } else { size }
}

/// Whether a write scans garbage that the store is about to remove. It is long then, regardless of its size.
pub(crate) fn scans_garbage(reader: &Reader, command: &Command) -> bool {
    let garbage = |range: &KeyRange| {
        if range.is_wide() && reader.garbage() >= GARBAGE_MAX { reader.garbage_within(range) } else { 0 }
    };
    sum_of_ranges(command, &garbage) >= SCANNED_GARBAGE_MAX
}

/// Whether the keys that a user other than root may change have too much garbage.
pub(crate) fn has_much_garbage(reader: &Reader, identity: &Identity) -> bool {
    let has_much = |rights: &Rights| {
        !rights.is_all() && rights.measure_changeable(|range| reader.garbage_within(range)) >= OWN_GARBAGE_MAX
    };
    reader.garbage() >= GARBAGE_MAX && reader.auth().present_rights(identity).is_ok_and(has_much)
}

/// Adds up a measure of all ranges of a command. Many ranges with little garbage take as long as one range with much garbage.
fn sum_of_ranges(command: &Command, measure: &impl Fn(&KeyRange) -> i64) -> i64 {
    match command {
        Command::Delete(delete) => measure(&delete.range),
        Command::Txn(txn) => txn.ranges().map(measure).sum(),
        Command::Guarded { command, .. } => sum_of_ranges(command, measure),
        _ => 0,
    }
}

/// Approximate size of the answer to a range.
pub(crate) fn answer_kib(reader: &Reader, range: &RangeRequest) -> i64 {
    let data = within(reader, &range.range);
    if range.count_only || range.keys_only {
        0
    } else if range.limit > 0 && range.limit < data.keys {
        data.kib * range.limit / data.keys
    } else {
        data.kib
    }
}

/// Whether a scan of all present keys of a range is short.
pub(crate) fn has_few_keys(reader: &Reader, range: &KeyRange) -> bool {
    reader.size_within(range) == DataSize::default() && reader.skips_little(range, Revision::ZERO)
}

fn is_too_large(data: DataSize, is_root: impl Fn() -> bool) -> bool {
    data.kib > KIB_MAX || (data.weight() > SIZE_MAX && !is_root())
}

/// Approximate amount of data that a command reads or deletes in ranges.
fn data_in_ranges(reader: &Reader, command: &Command) -> DataSize {
    match command {
        Command::Delete(delete) => within(reader, &delete.range),
        Command::Txn(txn) => of_txn(reader, txn),
        Command::Guarded { command, .. } => data_in_ranges(reader, command),
        _ => DataSize::default(),
    }
}

fn within(reader: &Reader, range: &KeyRange) -> DataSize {
    if range.is_wide() { reader.size_within(range) } else { DataSize::default() }
}

fn of_txn(reader: &Reader, txn: &TxnRequest) -> DataSize {
    let of_operation = |op: &Op| match op {
        Op::Range(range) => of_range(reader, range),
        Op::Delete(delete) => within(reader, &delete.range),
        Op::Txn(txn) => of_txn(reader, txn),
        Op::Put(_) => DataSize::default(),
    };
    let compared: DataSize = txn.compares.iter().map(|compare| within(reader, &compare.range)).sum();
    let branches = [&txn.success, &txn.failure].map(|ops| ops.iter().map(of_operation).sum::<DataSize>());
    compared + branches.into_iter().max_by_key(|data| data.weight()).unwrap_or_default()
}

fn of_range(reader: &Reader, range: &RangeRequest) -> DataSize {
    if range.count_only || range.revision > Revision::ZERO {
        return DataSize::default();
    }
    let data = within(reader, &range.range);
    let is_cut = range.limit > 0 && range.limit < data.keys && range.order == SortOrder::None && !range.has_filters();
    if is_cut { DataSize { keys: range.limit, kib: data.kib * range.limit / data.keys } } else { data }
}

/// The largest amount of data on a lease after a command has attached a key. The end of the lease deletes all of it.
fn data_on_leases(reader: &Reader, command: &Command, is_root: &impl Fn() -> bool) -> DataSize {
    match command {
        Command::Put(put) => on_lease(reader, put),
        Command::Txn(txn) => on_leases_of_txn(reader, txn, is_root),
        Command::Guarded { command, .. } => data_on_leases(reader, command, is_root),
        _ => DataSize::default(),
    }
}

fn on_leases_of_txn(reader: &Reader, txn: &TxnRequest, is_root: &impl Fn() -> bool) -> DataSize {
    let of_operation = |op: &Op| match op {
        // The search for these leases could read gigabytes of values on this thread. The state machine checks the limits of such a user.
        Op::Put(put) if put.ignore_lease && !is_root() => DataSize::default(),
        Op::Put(put) => on_lease(reader, put),
        Op::Txn(txn) => on_leases_of_txn(reader, txn, is_root),
        Op::Range(_) | Op::Delete(_) => DataSize::default(),
    };
    txn.success.iter().chain(&txn.failure).map(of_operation).max_by_key(|data| data.weight()).unwrap_or_default()
}

fn on_lease(reader: &Reader, put: &PutRequest) -> DataSize {
    // If the key cannot be read, the put fails too.
    let present = || reader.lease_of(&put.key).unwrap_or(LeaseId::NONE);
    let lease = if put.ignore_lease { present() } else { put.lease };
    let data = reader.size_on_lease(lease);
    if lease.is_some() { DataSize { keys: data.keys + 1, ..data } } else { data }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::DeleteRequest;

    use super::*;
    use crate::testing;

    fn put(key: String, value: &'static [u8], lease: LeaseId) -> PutRequest {
        PutRequest { key: key.into(), value: value.into(), lease, ..PutRequest::default() }
    }

    #[tokio::test]
    async fn a_lease_has_limited_data() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let (handle, root) = (node.handle(), Identity::default());
        let admit = |lease, is_root| {
            admit(&handle.context().reader, &Command::Put(put("one more".to_owned(), b"", lease)), || is_root)
        };
        for value in [&[b'v'; 10][..], &[b'v'; 4096]] {
            let lease = handle.leases().grant(root.clone(), LeaseId::NONE, 60).await.unwrap().1;
            let mut keys = 0;
            while admit(lease, false).is_ok() {
                handle.put(root.clone(), put(keys.to_string(), value, lease)).await.unwrap();
                keys += 1;
            }
            assert_eq!(keys, SIZE_MAX.div_euclid(1 + value.len() as i64 / 1024));
            assert!(admit(lease, true).is_ok());
            let expire = Command::LeaseExpire { id: lease, stay: LeaseId::NONE, owner: String::new() };
            assert!(super::admit(&handle.context().reader, &expire, || true).unwrap() >= LONG, "its end is long");
        }
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn only_the_transactions_of_root_read_keys_before_their_proposal() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let (handle, root) = (node.handle(), Identity::default());
        let lease = handle.leases().grant(root.clone(), LeaseId::NONE, 60).await.unwrap().1;
        handle.put(root, put("k".to_owned(), b"", lease)).await.unwrap();
        let again = PutRequest { ignore_lease: true, ..put("k".to_owned(), b"", LeaseId::NONE) };
        let txn = Command::Txn(TxnRequest { success: vec![Op::Put(again)], ..TxnRequest::default() });
        let found = [true, false].map(|is_root| data_on_leases(&handle.context().reader, &txn, &|| is_root).keys > 0);
        assert_eq!(found, [true, false]);
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn a_refusal_does_not_show_the_size_of_forbidden_data() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let (handle, anonymous) = (node.handle(), Identity::default);
        let lease = handle.leases().grant(anonymous(), LeaseId::NONE, 600).await.unwrap().1;
        for number in 0..=SIZE_MAX {
            handle.put(anonymous(), put(format!("/victim/{number}"), b"", lease)).await.unwrap();
        }
        let eve = testing::enable_auth(&handle).await;
        let delete = |prefix: &'static str| DeleteRequest { range: KeyRange::prefix(prefix.into()), prev_kv: false };
        for command in [
            Command::Delete(delete("/empty/")),
            Command::Delete(delete("/victim/")),
            Command::Txn(TxnRequest { success: vec![Op::Delete(delete("/victim/"))], ..TxnRequest::default() }),
            Command::Put(put("/eve/a".to_owned(), b"", lease)),
            Command::LeaseRevoke { id: lease },
        ] {
            let refusal = handle.propose(eve.clone(), command.clone()).await.err();
            assert_eq!(refusal, Some(Rejection::PermissionDenied.into()), "{command:?}");
        }
        handle.delete(eve, delete("/eve/")).await.unwrap();
        drop(handle);
        node.stop().await.unwrap();
    }

    #[test]
    fn the_garbage_of_all_ranges_counts_together() {
        let ranges = vec![Op::Range(RangeRequest::new(KeyRange::prefix("k".into()))); 128];
        let txn = Command::Txn(TxnRequest { success: ranges, ..TxnRequest::default() });
        assert_eq!(sum_of_ranges(&txn, &|_| 100), 12_800);
    }

    #[test]
    fn nested_operations_count_together() {
        let txn = |success| TxnRequest { success, ..TxnRequest::default() };
        let puts = Op::Txn(txn(vec![Op::Put(put("k".to_owned(), b"", LeaseId::NONE)); 64]));
        let ranges = txn(vec![Op::Range(RangeRequest::new(KeyRange::prefix("k".into()))); 128]);
        let admit = |txn: &TxnRequest, is_root| admit_steps(txn, Limits::default(), || is_root).is_ok();
        assert!(admit(&ranges, false) && admit(&txn(vec![puts.clone(); 20]), false));
        let many = txn(vec![puts; 21]);
        assert!(!admit(&many, false) && admit(&many, true));
        let either = |txn: TxnRequest| {
            let branch = vec![Op::Txn(txn)];
            TxnRequest { compares: vec![], success: branch.clone(), failure: branch }
        };
        let two = either(ranges);
        assert!(admit(&two, false) && !admit(&either(two), false), "all branches count too");
    }

    #[tokio::test]
    async fn a_write_has_the_size_of_its_larger_branch() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let (handle, all) = (node.handle(), KeyRange::prefix(Bytes::new()));
        for number in 0..SIZE_MAX {
            handle.put(Identity::default(), put(number.to_string(), b"", LeaseId::NONE)).await.unwrap();
        }
        let size = |command| admit(&handle.context().reader, &command, || true).unwrap();
        let delete = DeleteRequest { range: all.clone(), prev_kv: false };
        assert_eq!(size(Command::Delete(delete.clone())), SIZE_MAX);
        let range = |limit| Op::Range(RangeRequest { limit, ..RangeRequest::new(all.clone()) });
        let txn = |success, failure| Command::Txn(TxnRequest { compares: vec![], success, failure });
        let inner = Op::Txn(TxnRequest { success: vec![range(0)], ..TxnRequest::default() });
        let larger = txn(vec![range(2), inner], vec![Op::Delete(delete.clone())]);
        assert_eq!(size(larger.clone()), SIZE_MAX + 2);
        assert!(admit(&handle.context().reader, &larger, || false).is_err());
        for number in 0..=KIB_MAX / 8 {
            handle
                .put(Identity::default(), put(format!("large {number}"), &[b'v'; 8192], LeaseId::NONE))
                .await
                .unwrap();
        }
        assert!(admit(&handle.context().reader, &Command::Delete(delete), || true).is_err());
        drop(handle);
        node.stop().await.unwrap();
    }
}
