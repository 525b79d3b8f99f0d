//! Limits for the data of one request.
//!
//! The size of a write is what the state machine has to read for it. It executes one command after
//! the other, so the writes of all clients wait meanwhile. The size of a read is the memory of its
//! response.

use bytes::Bytes;
use model::{
    Command, Identity, KeyRange, LeaseId, Limits, Op, PutRequest, RangeRequest, Rejection,
    Revision, Rights, SortOrder, TxnRequest,
};
use state::{DataSize, Reader};

use crate::error::Error;
use crate::long_requests::is_store_behind;

/// Size from which a write is long: about a millisecond.
pub(crate) const LONG: i64 = if cfg!(test) { 3 } else { 1_000 };

/// Maximum size of one write, and of the data on one lease, for users other than root. A slow
/// machine deletes as many keys in half a second.
const SIZE_MAX: i64 = if cfg!(test) { 10 } else { 100_000 };

/// Maximum data in the ranges of one write, and on one lease, for all users, in KiB. Each member
/// holds in memory what a write deletes.
const KIB_MAX: i64 = if cfg!(test) { 20 } else { 2 * 1024 * 1024 };

/// [Weight](DataSize::weight) of garbage from which the store removes it. A scan passes this much
/// in 0.3 s on a slow machine. A write can pass it twice: in its ranges, and in the split of a
/// block that it fills.
pub(crate) const GARBAGE_MAX: i64 = if cfg!(test) { 5 } else { 200_000 };

/// Limit for the weight of the garbage in the ranges that one user may change. At this limit, all
/// writes of the user wait. Small deletes can be faster than a merge, and recipes scan their
/// garbage.
const OWN_GARBAGE_MAX: i64 = GARBAGE_MAX + GARBAGE_MAX / 2;

/// Weight of the garbage that a short write may pass, in all its ranges together.
pub(crate) const SCANNED_GARBAGE_MAX: i64 = 10_000;

/// Limit for the garbage and twice the live data in the ranges of one write, for users other than
/// root. Each of them is below its own limit, but together they could take a second.
const SCANNED_MAX: i64 = 5 * OBSTRUCTING_GARBAGE;

/// Weight of the garbage from which a write above [`SCANNED_MAX`] waits for a merge.
const OBSTRUCTING_GARBAGE: i64 = GARBAGE_MAX / 4;

/// Size in KiB of a range whose read is large. Such reads take turns.
pub(crate) const LARGE_KIB: i64 = 32 * 1024;

/// Maximum memory of the response to a range in bytes, for users other than root. Root may read as
/// much as with etcd.
pub(crate) const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Maximum [steps](SEARCHES) of a transaction of a user other than root, as a multiple of
/// `--max-txn-ops`.
const STEPS_PER_OPERATION: usize = 10;

/// The steps of some operations. Each other operation is one step.
#[derive(Clone, Copy)]
struct Steps {
    /// A range with several keys.
    wide_range: usize,
    /// A put that keeps the value of its key.
    kept_value: usize,
}

/// The searches of the store. A range searches each table.
const SEARCHES: Steps = Steps {
    wide_range: 8,
    kept_value: 1,
};

/// The work that the size of a write leaves out, in keys. A range can have a thousand further keys
/// at its edges. A kept value can have more than a megabyte, and the store writes it again.
const UNMEASURED: Steps = Steps {
    wide_range: 250,
    kept_value: 1_000,
};

/// Refuses a transaction whose nested operations are too many.
pub(crate) fn admit_steps(
    txn: &TxnRequest,
    limits: Limits,
    is_root: impl Fn() -> bool,
) -> Result<(), Rejection> {
    let steps_max = limits.txn_ops_max.saturating_mul(STEPS_PER_OPERATION);
    // The checks before the execution read both branches.
    let is_too_long = SEARCHES.of_txn(txn, usize::max) > steps_max
        || SEARCHES.of_txn(txn, usize::saturating_add) / 2 > steps_max;
    if is_too_long && !is_root() {
        Err(Rejection::TooManyOps)
    } else {
        Ok(())
    }
}

/// The [work](UNMEASURED) of a write of a user other than root, in addition to its size.
pub(crate) fn unmeasured_work(command: &Command) -> usize {
    match command {
        Command::Put(put) => UNMEASURED.of_put(put),
        Command::Delete(delete) => UNMEASURED.of_range(&delete.range),
        Command::Txn(txn) => UNMEASURED.of_txn(txn, usize::max),
        Command::Guarded { command, .. } => unmeasured_work(command),
        _ => 0,
    }
}

impl Steps {
    fn of_range(self, range: &KeyRange) -> usize {
        if range.is_wide() { self.wide_range } else { 1 }
    }

    const fn of_put(self, put: &PutRequest) -> usize {
        if put.ignore_value { self.kept_value } else { 1 }
    }

    /// The steps of the conditions and the branches of a transaction. `of_branches` combines those
    /// of two branches.
    fn of_txn(self, txn: &TxnRequest, of_branches: fn(usize, usize) -> usize) -> usize {
        let of_operation = |op: &Op| match op {
            Op::Range(range) => self.of_range(&range.range),
            Op::Delete(delete) => self.of_range(&delete.range),
            Op::Put(put) => self.of_put(put),
            Op::Txn(txn) => self.of_txn(txn, of_branches),
        };
        let [success, failure] =
            [&txn.success, &txn.failure].map(|ops| ops.iter().map(of_operation).sum::<usize>());
        txn.compares
            .iter()
            .map(|compare| self.of_range(&compare.range))
            .sum::<usize>()
            + of_branches(success, failure)
    }
}

/// Refuses a write that would stop the others for too long. Returns the size of its ranges, or of
/// the lease that it ends.
pub(crate) fn admit(
    reader: &Reader,
    command: &Command,
    is_root: impl Fn() -> bool,
) -> Result<i64, Error> {
    let in_ranges = data_in_ranges(reader, command);
    if is_too_large(in_ranges, &is_root) {
        return Err(Rejection::RequestTooLarge.into());
    }
    let on_lease = data_on_leases(reader, command, &is_root);
    if is_too_large(on_lease, &is_root)
        || (on_lease.keys > DataSize::USER_LEASE_KEYS_MAX && !is_root())
    {
        return Err(Error::LimitReached("keys of a lease"));
    }
    match command {
        Command::LeaseRevoke { id } | Command::LeaseExpire { id, .. } => {
            Ok(size_of_end(reader, *id))
        }
        _ => Ok(in_ranges.weight()),
    }
}

/// The ranges of a write that have several keys.
pub(crate) fn wide_ranges(command: &Command) -> Vec<KeyRange> {
    let mut ranges = Vec::new();
    match command {
        Command::Delete(delete) => add_if_wide(&mut ranges, &delete.range),
        Command::Txn(txn) => add_wide_ranges(&mut ranges, txn),
        Command::Guarded { command, .. } => return wide_ranges(command),
        _ => {}
    }
    ranges
}

fn add_wide_ranges(ranges: &mut Vec<KeyRange>, txn: &TxnRequest) {
    txn.compares
        .iter()
        .for_each(|compare| add_if_wide(ranges, &compare.range));
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Range(range) => add_if_wide(ranges, &range.range),
            Op::Delete(delete) => add_if_wide(ranges, &delete.range),
            Op::Txn(txn) => add_wide_ranges(ranges, txn),
            Op::Put(_) => {}
        }
    }
}

fn add_if_wide(ranges: &mut Vec<KeyRange>, range: &KeyRange) {
    if range.is_wide() {
        ranges.push(range.clone());
    }
}

/// Number of permits that the writes of one tenant other than root can have at a member. All
/// clients share the limit of writes under way, which is five times as high.
pub(crate) const USER_PLACES: u32 = 1000;

/// Size in bytes of a write that takes one more permit.
const PLACE_BYTES: u64 = 12 * 1024;

/// Work of a write in keys that takes one more permit. The limits of garbage do not see the deletes
/// under way, so these have to be few.
const PLACE_KEYS: u64 = 16;

/// The number of its user's [permits](USER_PLACES) that a write with this `work` takes.
pub(crate) fn places(command: &Command, work: i64) -> u32 {
    let places = 1 + bytes_of(command) / PLACE_BYTES + work.unsigned_abs() / PLACE_KEYS;
    u32::try_from(places).map_or(USER_PLACES, |places| places.min(USER_PLACES))
}

/// Size in bytes from which a write of a user other than root waits while the store is behind with
/// its flushes.
const LARGE_WRITE_BYTES: u64 = 128 * 1024;

/// Whether a write is large, and the store still has to flush much data. More such writes would
/// fill the memtable, and all writes would wait.
pub(crate) fn overloads_store(reader: &Reader, command: &Command) -> bool {
    bytes_of(command) >= LARGE_WRITE_BYTES && is_store_behind(reader)
}

fn bytes_of(command: &Command) -> u64 {
    match command {
        Command::Guarded { command, .. } => bytes_of(command),
        Command::Recipe(encoded) => encoded.len() as u64,
        other => other.cost(),
    }
}

/// Size of the end of a lease. The end of a small lease is larger if it examines many claims.
pub(crate) fn size_of_end(reader: &Reader, id: LeaseId) -> i64 {
    let size = reader.size_on_lease(id).weight();
    if size < LONG {
        size.max(LONG * reader.lines_per_mille_of_end(id) / 1000)
    } else {
        size
    }
}

/// Whether a write scans much garbage in its `ranges`. It is long then, regardless of its size. For
/// root, only garbage counts that the store is about to remove.
pub(crate) fn scans_garbage(reader: &Reader, ranges: &[KeyRange], is_root: bool) -> bool {
    let counts = || !is_root || reader.garbage() >= GARBAGE_MAX;
    !ranges.is_empty() && counts() && garbage_in(reader, ranges) >= SCANNED_GARBAGE_MAX
}

/// Whether a write of a user other than root has to wait until the garbage in its `ranges` is
/// removed: see [`SCANNED_MAX`].
pub(crate) fn is_obstructed(reader: &Reader, ranges: &[KeyRange]) -> bool {
    let garbage = garbage_in(reader, ranges);
    let live = || {
        ranges
            .iter()
            .map(|range| reader.size_within(range).weight())
            .sum::<i64>()
    };
    garbage >= OBSTRUCTING_GARBAGE && garbage + 2 * live() >= SCANNED_MAX
}

/// The garbage of several ranges. Many ranges with little garbage take as long as one range with
/// much garbage.
fn garbage_in(reader: &Reader, ranges: &[KeyRange]) -> i64 {
    let sum: i64 = ranges
        .iter()
        .map(|range| reader.garbage_within(range))
        .sum();
    // Ranges can overlap.
    if ranges.len() > 1 && sum > 0 {
        sum.min(reader.garbage_within(&KeyRange::prefix(Bytes::new())))
    } else {
        sum
    }
}

/// Whether the keys that a user other than root may change have too much garbage.
pub(crate) fn has_much_garbage(reader: &Reader, identity: &Identity) -> bool {
    reader.garbage() >= GARBAGE_MAX && own_garbage(reader, identity) >= OWN_GARBAGE_MAX
}

/// Whether a write of a user other than root scans noticeable garbage in its `ranges`, or can add
/// to such garbage.
pub(crate) fn meets_garbage(reader: &Reader, identity: &Identity, ranges: &[KeyRange]) -> bool {
    garbage_in(reader, ranges).max(own_garbage(reader, identity)) >= SCANNED_GARBAGE_MAX
}

/// The garbage among the keys that a user may change. It is zero for root.
fn own_garbage(reader: &Reader, identity: &Identity) -> i64 {
    let measure = |rights: &Rights| {
        if rights.is_all() {
            0
        } else {
            rights.measure_changeable(|range| reader.garbage_within(range))
        }
    };
    reader.auth().present_rights(identity).map_or(0, measure)
}

/// Approximate size of the response to a range.
pub(crate) fn response_kib(reader: &Reader, range: &RangeRequest) -> i64 {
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
    if range.is_wide() {
        reader.size_within(range)
    } else {
        DataSize::default()
    }
}

fn of_txn(reader: &Reader, txn: &TxnRequest) -> DataSize {
    let of_operation = |op: &Op| match op {
        Op::Range(range) => of_range(reader, range),
        Op::Delete(delete) => within(reader, &delete.range),
        Op::Txn(txn) => of_txn(reader, txn),
        Op::Put(_) => DataSize::default(),
    };
    let compared: DataSize = txn
        .compares
        .iter()
        .map(|compare| within(reader, &compare.range))
        .sum();
    let branches =
        [&txn.success, &txn.failure].map(|ops| ops.iter().map(of_operation).sum::<DataSize>());
    compared
        + branches
            .into_iter()
            .max_by_key(|data| data.weight())
            .unwrap_or_default()
}

fn of_range(reader: &Reader, range: &RangeRequest) -> DataSize {
    if range.count_only || range.revision > Revision::ZERO {
        return DataSize::default();
    }
    let data = within(reader, &range.range);
    let is_cut = range.limit > 0
        && range.limit < data.keys
        && range.order == SortOrder::None
        && !range.has_filters();
    if is_cut {
        DataSize {
            keys: range.limit,
            kib: data.kib * range.limit / data.keys,
        }
    } else {
        data
    }
}

/// The largest amount of data on a lease after a command has attached a key. The end of the lease
/// deletes all of it.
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
        // The search for these leases could read gigabytes of values on this thread. The state
        // machine checks the limits of such a user.
        Op::Put(put) if put.ignore_lease && !is_root() => DataSize::default(),
        Op::Put(put) => on_lease(reader, put),
        Op::Txn(txn) => on_leases_of_txn(reader, txn, is_root),
        Op::Range(_) | Op::Delete(_) => DataSize::default(),
    };
    txn.success
        .iter()
        .chain(&txn.failure)
        .map(of_operation)
        .max_by_key(|data| data.weight())
        .unwrap_or_default()
}

fn on_lease(reader: &Reader, put: &PutRequest) -> DataSize {
    // If the key cannot be read, the put fails too.
    let present = || reader.lease_of(&put.key).unwrap_or(LeaseId::NONE);
    let lease = if put.ignore_lease {
        present()
    } else {
        put.lease
    };
    let data = reader.size_on_lease(lease);
    if lease.is_some() {
        DataSize {
            keys: data.keys + 1,
            ..data
        }
    } else {
        data
    }
}

#[cfg(test)]
mod tests {
    use model::DeleteRequest;

    use super::*;
    use crate::testing;

    fn put(key: String, value: &'static [u8], lease: LeaseId) -> PutRequest {
        PutRequest {
            key: key.into(),
            value: value.into(),
            lease,
            ..PutRequest::default()
        }
    }

    #[tokio::test]
    async fn a_lease_has_limited_data() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let root = Identity::default();
        let admit = |lease, is_root| {
            admit(
                &handle.context().reader,
                &Command::Put(put("one more".to_owned(), b"", lease)),
                || is_root,
            )
        };
        for value in [&[b'v'; 10][..], &[b'v'; 4096]] {
            let lease = handle
                .leases()
                .grant(root.clone(), LeaseId::NONE, 60)
                .await
                .unwrap()
                .1;
            let mut keys = 0;
            while admit(lease, false).is_ok() {
                handle
                    .put(root.clone(), put(keys.to_string(), value, lease))
                    .await
                    .unwrap();
                keys += 1;
            }
            assert_eq!(keys, SIZE_MAX.div_euclid(1 + value.len() as i64 / 1024));
            assert!(admit(lease, true).is_ok());
            let expire = Command::LeaseExpire {
                id: lease,
                stay: LeaseId::NONE,
                owner: String::new(),
            };
            assert!(
                super::admit(&handle.context().reader, &expire, || true).unwrap() >= LONG,
                "its end is long"
            );
        }
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn only_the_transactions_of_root_read_keys_before_their_proposal() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let root = Identity::default();
        let lease = handle
            .leases()
            .grant(root.clone(), LeaseId::NONE, 60)
            .await
            .unwrap()
            .1;
        handle
            .put(root, put("k".to_owned(), b"", lease))
            .await
            .unwrap();
        let again = PutRequest {
            ignore_lease: true,
            ..put("k".to_owned(), b"", LeaseId::NONE)
        };
        let txn = Command::Txn(TxnRequest {
            success: vec![Op::Put(again)],
            ..TxnRequest::default()
        });
        let found = [true, false]
            .map(|is_root| data_on_leases(&handle.context().reader, &txn, &|| is_root).keys > 0);
        assert_eq!(found, [true, false]);
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn a_refusal_does_not_show_the_size_of_forbidden_data() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let anonymous = Identity::default;
        let lease = handle
            .leases()
            .grant(anonymous(), LeaseId::NONE, 600)
            .await
            .unwrap()
            .1;
        for number in 0..=SIZE_MAX {
            handle
                .put(anonymous(), put(format!("/victim/{number}"), b"", lease))
                .await
                .unwrap();
        }
        let eve = testing::enable_auth(&handle).await;
        let delete = |prefix: &'static str| DeleteRequest {
            range: KeyRange::prefix(prefix.into()),
            prev_kv: false,
        };
        for command in [
            Command::Delete(delete("/empty/")),
            Command::Delete(delete("/victim/")),
            Command::Txn(TxnRequest {
                success: vec![Op::Delete(delete("/victim/"))],
                ..TxnRequest::default()
            }),
            Command::Put(put("/eve/a".to_owned(), b"", lease)),
            Command::LeaseRevoke { id: lease },
        ] {
            let refusal = handle.propose(eve.clone(), command.clone()).await.err();
            assert_eq!(
                refusal,
                Some(Rejection::PermissionDenied.into()),
                "{command:?}"
            );
        }
        handle.delete(eve, delete("/eve/")).await.unwrap();
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn a_write_over_much_garbage_waits_until_the_member_has_removed_it() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let root = Identity::default;
        for part in 0..100 {
            let success = (0..100).map(|key| {
                Op::Put(put(
                    format!("/eve/{}/{part}.{key}", part % 2),
                    b"",
                    LeaseId::NONE,
                ))
            });
            handle
                .txn(
                    root(),
                    TxnRequest {
                        success: success.collect(),
                        ..TxnRequest::default()
                    },
                )
                .await
                .unwrap();
        }
        handle.context().consensus.flush().await.unwrap();
        let [all, even, odd] =
            ["/eve/", "/eve/0/", "/eve/1/"].map(|prefix| KeyRange::prefix(prefix.into()));
        let delete = |range: &KeyRange| DeleteRequest {
            range: range.clone(),
            prev_kv: false,
        };
        handle.delete(root(), delete(&all)).await.unwrap();
        let garbage = |ranges: &[&KeyRange]| {
            garbage_in(
                &handle.context().reader,
                &ranges.iter().copied().cloned().collect::<Vec<_>>(),
            )
        };
        assert_eq!(
            [
                garbage(&[&even]),
                garbage(&[&even, &odd]),
                garbage(&[&all, &all])
            ],
            [5000, 10_000, 10_000]
        );
        let eve = testing::enable_auth(&handle).await;
        handle.delete(eve, delete(&even)).await.unwrap();
        assert_eq!(garbage(&[&even]), 0);
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn a_write_meets_only_the_garbage_of_its_ranges_and_of_its_user() {
        for (prefix, is_own) in [("/eve/", true), ("/other/", false)] {
            let directory = tempfile::tempdir().unwrap();
            let node = testing::start(directory.path().join("a")).await;
            let handle = node.handle();
            let range = KeyRange::prefix(prefix.into());
            testing::store_many_keys(&handle, prefix).await;
            handle
                .delete(
                    Identity::default(),
                    DeleteRequest {
                        range: range.clone(),
                        prev_kv: false,
                    },
                )
                .await
                .unwrap();
            let eve = testing::enable_auth(&handle).await;
            let meets = |ranges: &[KeyRange]| meets_garbage(&handle.context().reader, &eve, ranges);
            assert_eq!([meets(&[]), meets(&[range])], [is_own, true]);
            drop(handle);
            node.stop().await.unwrap();
        }
    }

    #[test]
    fn small_requests_with_much_work_take_many_places() {
        let delete = |range| {
            Op::Delete(DeleteRequest {
                range,
                prev_kv: false,
            })
        };
        let kept = PutRequest {
            ignore_value: true,
            ..put("k".to_owned(), b"", LeaseId::NONE)
        };
        let work = |success| {
            unmeasured_work(&Command::Txn(TxnRequest {
                success,
                ..TxnRequest::default()
            }))
        };
        assert_eq!(work(vec![delete(KeyRange::Single("k".into())); 128]), 128);
        assert_eq!(work(vec![delete(KeyRange::prefix("k".into())); 4]), 1000);
        assert_eq!(
            [
                work(vec![Op::Put(kept.clone())]),
                unmeasured_work(&Command::Put(kept))
            ],
            [1000, 1000]
        );
        let revoke = Command::LeaseRevoke { id: LeaseId::NONE };
        assert_eq!([places(&revoke, 1), places(&revoke, 999)], [1, 63]);
    }

    #[test]
    fn a_nested_transaction_scans_only_its_own_ranges() {
        let txn = |success| TxnRequest {
            success,
            ..TxnRequest::default()
        };
        let wide = KeyRange::prefix("k".into());
        let single = KeyRange::Single("a".into());
        let inner = txn([wide.clone(), single]
            .map(|range| Op::Range(RangeRequest::new(range)))
            .into());
        assert_eq!(
            wide_ranges(&Command::Txn(txn(vec![Op::Txn(inner)]))),
            [wide]
        );
    }

    #[test]
    fn nested_operations_count_together() {
        let txn = |success| TxnRequest {
            success,
            ..TxnRequest::default()
        };
        let puts = Op::Txn(txn(vec![
            Op::Put(put("k".to_owned(), b"", LeaseId::NONE));
            64
        ]));
        let ranges = txn(vec![
            Op::Range(RangeRequest::new(KeyRange::prefix(
                "k".into()
            )));
            128
        ]);
        let admit =
            |txn: &TxnRequest, is_root| admit_steps(txn, Limits::default(), || is_root).is_ok();
        assert!(admit(&ranges, false) && admit(&txn(vec![puts.clone(); 20]), false));
        let many = txn(vec![puts; 21]);
        assert!(!admit(&many, false) && admit(&many, true));
        let either = |txn: TxnRequest| {
            let branch = vec![Op::Txn(txn)];
            TxnRequest {
                compares: vec![],
                success: branch.clone(),
                failure: branch,
            }
        };
        let two = either(ranges);
        assert!(
            admit(&two, false) && !admit(&either(two), false),
            "all branches count too"
        );
    }

    #[tokio::test]
    async fn a_write_has_the_size_of_its_larger_branch() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let all = KeyRange::prefix(Bytes::new());
        for number in 0..SIZE_MAX {
            handle
                .put(
                    Identity::default(),
                    put(number.to_string(), b"", LeaseId::NONE),
                )
                .await
                .unwrap();
        }
        let size = |command| admit(&handle.context().reader, &command, || true).unwrap();
        let delete = DeleteRequest {
            range: all.clone(),
            prev_kv: false,
        };
        assert_eq!(size(Command::Delete(delete.clone())), SIZE_MAX);
        let range = |limit| {
            Op::Range(RangeRequest {
                limit,
                ..RangeRequest::new(all.clone())
            })
        };
        let txn = |success, failure| {
            Command::Txn(TxnRequest {
                compares: vec![],
                success,
                failure,
            })
        };
        let inner = Op::Txn(TxnRequest {
            success: vec![range(0)],
            ..TxnRequest::default()
        });
        let larger = txn(vec![range(2), inner], vec![Op::Delete(delete.clone())]);
        assert_eq!(size(larger.clone()), SIZE_MAX + 2);
        assert!(admit(&handle.context().reader, &larger, || false).is_err());
        for number in 0..=KIB_MAX / 8 {
            handle
                .put(
                    Identity::default(),
                    put(format!("large {number}"), &[b'v'; 8192], LeaseId::NONE),
                )
                .await
                .unwrap();
        }
        assert!(admit(&handle.context().reader, &Command::Delete(delete), || true).is_err());
        drop(handle);
        node.stop().await.unwrap();
    }
}
