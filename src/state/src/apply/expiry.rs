//! The end of a lease. All its keys are deleted in one revision. A lease that was granted for one
//! key ends when that key is deleted. When a session expires, the locks that it held stay taken for
//! the lock delay in the session's record (`recipes::LockDelay`), on a lease of their own.
//!
//! Such a lock's key is rewritten, not deleted, so all clients that wait for its deletion keep
//! waiting. Everything is decided when the end is applied, so a claim that was made just before
//! counts.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::{Identity, KeyRange, KeyValue, LeaseId, Rejection, Rights, namespace_of};
use recipes::{ClaimRecord, LockDelay, ResourceKind};

use crate::apply::queues::{Queues, WAIT_QUEUE_WEIGHT_MAX, WaitQueue, scan_weight};
use crate::apply::write_batch::WriteBatch;
use crate::budget::{COMMAND_COST_MAX, COST_MAX, DELETE_COST};
use crate::read::lookup;
use crate::{DataSize, Fault, ReadError};

/// Maximum number of locks of a session that stay taken for its lock delay. Further ones are free
/// at once.
const DELAYED_LOCKS_MAX: usize = 10_000;

/// Maximum size in bytes of the keys of the claims that are examined for the lock delay. Further
/// locks are free at once.
const DELAYED_KEY_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Maximum size in bytes of the values that delayed locks keep. Further locks stay taken without
/// their values.
const DELAYED_VALUE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Maximum number of keys that are examined as the record of a session. Clients can attach others
/// with similar names.
const SESSION_RECORDS_MAX: usize = 16;

/// Maximum size of the values that are examined as records of claims on several wait queues.
/// Parsing them can take 0.2 s.
const RECORD_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Number of keys on ending leases that use up the budget of a command, with [`ENDED_LEASE_KEYS`]
/// for each lease. The trip of the largest cyclic barrier just fits.
const ENDED_KEYS_MAX: usize = if cfg!(test) { 100 } else { 26_000 };

/// Number of keys that cost as much as the end of a lease.
const ENDED_LEASE_KEYS: usize = 4;

/// Maximum number of further keys that one command of a user deletes with several leases. The
/// member reads them one by one, as the keys of one lease.
const FURTHER_KEYS_MAX: i64 = if cfg!(test) {
    60
} else {
    DataSize::USER_LEASE_KEYS_MAX
};

/// Weight of the wait queues that the end of a lease examines, from which they make that end long.
const LONG_LINES_WEIGHT: i64 = WAIT_QUEUE_WEIGHT_MAX / 25;

/// Maximum [weight](DataSize::weight) of a lease that a command without a
/// [turn](model::Proposal::has_turn) revokes. The wait queues that such a command examines for the
/// lock delay have the same limit.
///
/// A member estimates both before it proposes the command. But a single write can lengthen the ends
/// of all leases that wait behind it.
pub(crate) const SHORT_END_WEIGHT: i64 = WAIT_QUEUE_WEIGHT_MAX / 200;

/// Maximum weight of an expired session and all wait queues that its end examines. The session
/// counts twice, because its locks are rewritten.
const EXAMINED_WEIGHT_MAX: i64 = WAIT_QUEUE_WEIGHT_MAX / 4;

/// Weight of the search for a wait queue. The end of a session examines at most 2,000 wait queues.
const SEARCH_WEIGHT: i64 = EXAMINED_WEIGHT_MAX / 2000;

/// Length in bytes of the prefix of a wait queue that counts as one more search.
const SEARCH_BYTES: usize = 256;

/// The estimated work for the wait queues that the end of a lease with these keys examines, in
/// thousandths of [`LONG_LINES_WEIGHT`]. These wait queues are the claims of its delayed locks. The
/// result is 1,000 only if they are certainly long.
pub(crate) fn lines_per_mille(
    batch: &WriteBatch<'_>,
    lease: LeaseId,
    keys: &BTreeSet<Bytes>,
) -> i64 {
    // If the record cannot be read, the end fails too.
    let Ok(Some(delay)) = lock_delay(batch, lease, keys) else {
        return 0;
    };
    let wait_queues = keys
        .iter()
        .filter_map(|key| delay.wait_queue_of(key, lease));
    let shared = &batch.view().shared;
    let mut certain = 0;
    let mut possible = 0;
    for wait_queue in wait_queues {
        let is_followed = shared.queue_heads.is_followed(&wait_queue);
        let range = KeyRange::prefix(wait_queue);
        certain += scan_weight(batch.view(), &range);
        if certain >= LONG_LINES_WEIGHT {
            return 1000;
        }
        // The first sum misses a wait queue that is smaller than a block. Many such scans take long
        // too.
        if !is_followed {
            possible += SEARCH_WEIGHT + shared.key_counts.read().size_around(&range).weight();
        }
    }
    ((certain + possible) * 1000 / LONG_LINES_WEIGHT).min(999)
}

/// Deletes keys of a lease.
pub(crate) fn delete<'k>(
    batch: &mut WriteBatch<'_>,
    keys: impl IntoIterator<Item = &'k Bytes>,
) -> Result<(), ReadError> {
    let keys = keys.into_iter();
    batch.reserve(keys.size_hint().0);
    lookup::for_each(batch.view(), keys, |kv| {
        batch.delete_live(kv);
        Ok(())
    })
}

/// Ends the leases whose own key the command has deleted or moved, and deletes their other keys.
/// `identity` and `rights` are those of the command's client.
pub(crate) fn end_without_key(
    batch: &mut WriteBatch<'_>,
    identity: &Identity,
    rights: &Rights,
) -> Result<(), ReadError> {
    let mut leases = batch.without_their_key();
    if leases.is_empty() {
        return Ok(());
    }
    // The budget comes first, because it also bounds the check of the rights to these keys.
    let all: DataSize = leases
        .iter()
        .map(|lease| batch.leases().read().size(*lease))
        .sum();
    let keys = usize::try_from(all.keys).unwrap_or(0) + ENDED_LEASE_KEYS * leases.len();
    let for_keys = keys * (COMMAND_COST_MAX / ENDED_KEYS_MAX);
    batch
        .budget()
        .spend(for_keys.max(DELETE_COST * all.units()));
    batch.budget().check()?;
    leases.retain(|lease| {
        batch
            .leases()
            .read()
            .ends_for(*lease, identity, rights, |key| !batch.has_written(key))
    });
    leases.iter().for_each(|lease| batch.end_lease(*lease));
    if batch.uses_ending_lease() {
        return Err(Rejection::LeaseNotFound.into());
    }
    let attached: Vec<_> = leases
        .iter()
        .filter_map(|lease| batch.leases().read().keys(*lease))
        .collect();
    let mut size = DataSize::default();
    for (keys, lease) in attached.iter().zip(&leases) {
        let rest: Vec<&Bytes> = keys.iter().filter(|key| !batch.has_written(key)).collect();
        if rest.is_empty() {
            continue;
        }
        // The data on one lease is limited when it is attached.
        let is_first = size == DataSize::default();
        size = size
            + DataSize {
                keys: rest.len() as i64,
                ..batch.leases().read().size(*lease)
            };
        let has_many_keys = size.keys > FURTHER_KEYS_MAX && !rights.is_all();
        if !is_first && (has_many_keys || size.weight() > COST_MAX as i64) {
            return Err(Rejection::RequestTooLarge.into());
        }
        delete(batch, rest)?;
    }
    Ok(())
}

/// The weight that an expiry may examine in several wait queues. Half of it is reserved in equal
/// shares, because the wait queues have different writers. So a long wait queue cannot use up the
/// share of a later one.
struct LineBudget {
    left: i64,
    /// Reserved weight of each wait queue.
    share: i64,
    /// Sum of the shares of the remaining wait queues.
    reserved: i64,
}

impl LineBudget {
    fn new(left: i64, wait_queues: usize) -> Self {
        let wait_queues = wait_queues.max(1) as i64;
        let share = left.max(0) / 2 / wait_queues;
        Self {
            left,
            share,
            reserved: share * wait_queues,
        }
    }

    /// Returns the next wait queue, or `None` if it is too heavy.
    fn examine_next<'q>(
        &mut self,
        batch: &WriteBatch<'_>,
        queues: &'q mut Queues,
        prefix: &Bytes,
    ) -> Result<Option<&'q WaitQueue>, ReadError> {
        self.reserved -= self.share;
        let search = SEARCH_WEIGHT.saturating_mul(1 + (prefix.len() / SEARCH_BYTES) as i64);
        let weight_max = self.left - self.reserved - search;
        if weight_max <= 0 {
            return Ok(None);
        }
        let before_turn = batch.end_lines_left.get();
        let wait_queue = match queues.get(batch, prefix, weight_max.min(before_turn)) {
            Ok(wait_queue) => Some(wait_queue),
            Err(ReadError::Rejected(_)) if before_turn < weight_max => {
                return Err(Rejection::NeedsTurn.into());
            }
            Err(ReadError::Rejected(_)) => None,
            Err(fault) => return Err(fault),
        };
        let weight = wait_queue.map_or(weight_max, |wait_queue| wait_queue.weight);
        batch.end_lines_left.set(before_turn - weight);
        self.left -= weight + search;
        Ok(wait_queue)
    }
}

/// Deletes the keys of an expired lease, except the locks that stay taken. They move to the lease
/// `stay`.
pub(crate) fn expire(
    batch: &mut WriteBatch<'_>,
    queues: &mut Queues,
    (lease, stay): (LeaseId, LeaseId),
    attached: &BTreeSet<Bytes>,
) -> Result<(), ReadError> {
    let Some(delay) = lock_delay(batch, lease, attached)? else {
        return delete(batch, attached);
    };
    let mut keys = Vec::with_capacity(attached.len());
    lookup::for_each(batch.view(), attached, |kv| {
        keys.push(kv);
        Ok(())
    })?;
    let for_lines = EXAMINED_WEIGHT_MAX - 2 * batch.leases().read().size(lease).weight();
    let staying = held(batch, queues, &delay, lease, &keys, for_lines)?;
    if !staying.is_empty() {
        if batch.lease_ttl(stay).is_some() {
            return Err(Rejection::LeaseExists.into());
        }
        // The owner of the session may free its locks early.
        let owner = batch
            .leases()
            .read()
            .info(lease)
            .map(|expired| expired.owner)
            .unwrap_or_default();
        batch.grant_lease(stay, delay.seconds.into(), None, &owner);
    }
    batch.reserve(keys.len());
    let mut value_bytes = 0;
    for kv in keys {
        if staying.contains(&kv.key) {
            value_bytes += kv.value.len();
            let value = recipes::ended(if value_bytes <= DELAYED_VALUE_BYTES_MAX {
                &kv.value
            } else {
                b""
            });
            batch.replace_live(kv, value, stay);
        } else {
            batch.delete_live(kv);
        }
    }
    Ok(())
}

fn lock_delay(
    batch: &WriteBatch<'_>,
    lease: LeaseId,
    keys: &BTreeSet<Bytes>,
) -> Result<Option<LockDelay>, Fault> {
    let records = keys
        .iter()
        .filter(|key| recipes::is_session_record(key, lease));
    for key in records.take(SESSION_RECORDS_MAX) {
        let record = batch.get(key)?.filter(recipes::has_own_settings);
        if let Some(delay) = record.and_then(|record| LockDelay::read(key, &record.value)) {
            return Ok(Some(delay));
        }
    }
    Ok(None)
}

/// The keys of the locks that the session held: those at the front of their wait queues, without
/// those of claims on several wait queues that still waited. A claim counts as held if its wait
/// queue or its record is too long to read.
fn held(
    batch: &WriteBatch<'_>,
    queues: &mut Queues,
    delay: &LockDelay,
    lease: LeaseId,
    keys: &[KeyValue],
    weight_max: i64,
) -> Result<BTreeSet<Bytes>, ReadError> {
    let mut held = BTreeSet::new();
    let claims = keys
        .iter()
        .filter_map(|KeyValue { key, .. }| Some((key, delay.wait_queue_of(key, lease)?)));
    let mut key_bytes = 0;
    let claims = claims.take_while(|(key, _)| {
        key_bytes += key.len();
        key_bytes <= DELAYED_KEY_BYTES_MAX
    });
    let claims: Vec<_> = claims.take(DELAYED_LOCKS_MAX).collect();
    let mut budget = LineBudget::new(weight_max, claims.len());
    for (key, prefix) in claims {
        let wait_queue = budget.examine_next(batch, queues, &prefix)?;
        if wait_queue
            .is_none_or(|wait_queue| wait_queue.queue.head().is_some_and(|head| head.key == key))
        {
            held.insert(key.clone());
        }
    }
    if held.is_empty() {
        return Ok(held);
    }
    let mut bytes = 0;
    // Clients without a right to these locks can have written the values of the session's other
    // keys.
    let Some((namespace, _)) = namespace_of(delay.locks.as_bytes()) else {
        return Ok(held);
    };
    let parts: [&[u8]; 5] = [
        b"/",
        namespace,
        b"/_meta/",
        ResourceKind::LockSets.folder().as_bytes(),
        b"/",
    ];
    let sets = parts.concat();
    let records = keys
        .iter()
        .filter(|kv| kv.key.starts_with(&sets))
        .take_while(|kv| {
            bytes += kv.value.len();
            bytes <= RECORD_BYTES_MAX
        });
    for set in records.map(|kv| ClaimRecord::read(&kv.value).keys) {
        if set.iter().any(|key| !held.contains(key.as_bytes())) {
            for key in &set {
                held.remove(key.as_bytes());
            }
        }
    }
    Ok(held)
}
