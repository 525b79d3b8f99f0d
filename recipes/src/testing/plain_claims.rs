//! Claims of every kind as a client of etcd makes them: reads of whole wait queues, and
//! transactions.
//!
//! Over a network these steps would race; one after another they are an oracle. Holders are found
//! by a scan of all keys of a wait queue, without the crate's queue, position rules or commands.

use bytes::Bytes;
use model::{KeyRange, KeyValue, LeaseId, Revision};

use crate::Ledger;
use crate::lock::{
    Claim, ClaimOutcome, ClaimRecord, ClaimStatus, ClaimTarget, Claimed, Enqueue, GiveUp,
    GiveUpExtent, GiveUpOutcome, SemaphoreLimit,
};
use crate::session::Session;
use crate::testing::MemoryLedger;

/// Does the same as [`Claim`], for claims with one hold and without a description.
pub fn claim(store: &mut MemoryLedger, claim: &Claim) -> ClaimOutcome {
    let keys = keys_of(claim);
    let record_key = claim.record.clone().unwrap_or_else(|| keys[0].clone());
    if let Some(record) = read(store, &record_key) {
        return repeat(store, claim.clone(), &record);
    }
    match &claim.session {
        Session::Existing(lease) if store.lease_ttl(*lease).is_none() => {
            return ClaimOutcome::SessionExpired;
        }
        Session::New(_) => unreachable!("these histories open no sessions with claims"),
        Session::Existing(_) => {}
    }
    for (target, key) in claim.targets.iter().zip(&keys) {
        if read(store, key).is_some() {
            return ClaimOutcome::OtherClaim;
        }
        if let ClaimTarget::Permits { limit, permits, .. } = target {
            match read(store, limit).map(|kv| SemaphoreLimit::read(&kv.value).limit) {
                None => return ClaimOutcome::NoLimit,
                Some(limit) if limit < *permits => return ClaimOutcome::LimitExceeded { limit },
                Some(_) => {}
            }
        }
    }
    let before = store.clone();
    write(store, claim, &keys, &record_key);
    let made = state(store, claim, &record_key, true);
    let ClaimOutcome::Claimed {
        claim:
            Claimed {
                status: ClaimStatus::Queued { .. },
                holder,
                ..
            },
        ..
    } = &made
    else {
        return made;
    };
    let refusal = match claim.enqueue {
        Enqueue::TryOnly => Some(ClaimOutcome::Busy {
            holder: holder.clone(),
        }),
        Enqueue::Enqueue {
            waiting_max: Some(max),
        } if longest(&before, claim) >= max as usize => Some(ClaimOutcome::WaitQueueFull {
            holder: holder.clone(),
        }),
        Enqueue::Enqueue { .. } => None,
    };
    if let Some(refusal) = refusal {
        *store = before;
        return refusal;
    }
    made
}

/// The outcome for a session that has a claim with this record.
fn repeat(store: &mut MemoryLedger, mut claim: Claim, record: &KeyValue) -> ClaimOutcome {
    let known = ClaimRecord::read(&record.value);
    if known.shared.is_some() {
        let ClaimTarget::Reader { prefix } = claim.targets[0].clone() else {
            return ClaimOutcome::OtherClaim;
        };
        claim.targets = vec![ClaimTarget::Writer { prefix }];
    }
    let keys = keys_of(&claim);
    let listed = known
        .keys
        .iter()
        .map(|key| Bytes::from(key.clone()))
        .eq(keys.iter().cloned());
    if (claim.record.is_some() && !listed)
        || permits_of(&claim).is_some_and(|permits| known.permits != Some(permits))
    {
        return ClaimOutcome::OtherClaim;
    }
    if keys
        .iter()
        .any(|key| read(store, key).is_none_or(|kv| kv.lease != record.lease))
    {
        return ClaimOutcome::Broken;
    }
    if record.version == 1 {
        store.put_all([(record.key.clone(), record.value.clone(), record.lease)]);
    }
    state(store, &claim, &record.key, false)
}

/// Does the same as [`GiveUp`], except for single holds.
pub fn give_up(store: &mut MemoryLedger, give_up: &GiveUp) -> GiveUpOutcome {
    let Some(kv) = read(store, &give_up.record) else {
        return GiveUpOutcome::NotHeld;
    };
    let record = ClaimRecord::from_kv(&kv);
    let first = record
        .keys
        .first()
        .and_then(|key| read(store, key.as_bytes()))
        .filter(|first| first.lease == kv.lease);
    let token = first.map_or(kv.create_revision, |first| first.create_revision);
    if give_up.extent == GiveUpExtent::IfUnseen && kv.version > 1 {
        return GiveUpOutcome::Stays { holds: 1 };
    }
    if let GiveUpExtent::IfWaiting(targets) = &give_up.extent {
        let keys: Vec<Bytes> = targets.iter().map(|target| target.key(kv.lease)).collect();
        if keys.iter().any(|key| read(store, key).is_none()) {
            return GiveUpOutcome::Stale { current: token };
        }
        if targets
            .iter()
            .zip(&keys)
            .all(|(target, key)| holders(store, target).iter().any(|kv| kv.key == *key))
        {
            return GiveUpOutcome::Stays { holds: 1 };
        }
    }
    let own = |key: &String| {
        read(store, key.as_bytes())
            .filter(|other| other.lease == kv.lease)
            .map(|other| other.key)
    };
    let mut keys: Vec<Bytes> = record
        .keys
        .iter()
        .chain(&record.shared)
        .filter_map(own)
        .collect();
    keys.push(kv.key);
    store.delete_all(&keys);
    GiveUpOutcome::Gone { token }
}

/// The holders of a wait queue, found by a scan from the front.
#[must_use]
pub fn holders(store: &MemoryLedger, target: &ClaimTarget) -> Vec<KeyValue> {
    let mut wait_queue = wait_queue(store, target);
    let count = match target {
        ClaimTarget::Mutex { .. } => wait_queue.len().min(1),
        ClaimTarget::Writer { prefix } | ClaimTarget::Reader { prefix } => {
            let part =
                |kv: &KeyValue, part: &str| kv.key[prefix.len()..].starts_with(part.as_bytes());
            let sharer = read_all(store, prefix)
                .into_iter()
                .find(|kv| part(kv, "shared/"));
            let shares = |kv: &KeyValue| {
                sharer.as_ref().is_some_and(|sharer| {
                    sharer.key.rsplit(|b| *b == b'/').next() == kv.key.rsplit(|b| *b == b'/').next()
                })
            };
            let first_writer = wait_queue.iter().position(|kv| part(kv, "write/"));
            let bars = |(at, kv): &(usize, &KeyValue)| {
                part(kv, "write/") && !(Some(*at) == first_writer && shares(kv))
            };
            wait_queue
                .iter()
                .enumerate()
                .find(bars)
                .map_or(wait_queue.len(), |(at, _)| at.max(1))
        }
        ClaimTarget::Permits { limit, .. } => {
            let limit = read(store, limit)
                .map(|kv| SemaphoreLimit::read(&kv.value))
                .unwrap_or_default();
            let mut left = u64::from(limit.limit);
            let fits = |kv: &&KeyValue| {
                let permits = u64::from(ClaimRecord::read(&kv.value).permits.unwrap_or(1));
                let fits = permits <= left;
                left = if fits { left - permits } else { 0 };
                fits
            };
            let within = wait_queue.iter().take_while(fits).count();
            within.max(
                wait_queue
                    .iter()
                    .filter(|kv| kv.create_revision <= limit.settled())
                    .count(),
            )
        }
    };
    wait_queue.truncate(count);
    wait_queue
}

fn read(store: &MemoryLedger, key: &[u8]) -> Option<KeyValue> {
    let Ok(kv) = store.get(key);
    kv
}

fn read_all(store: &MemoryLedger, prefix: &Bytes) -> Vec<KeyValue> {
    store
        .range(&KeyRange::prefix(prefix.clone()))
        .cloned()
        .collect()
}

/// The positions of a wait queue, oldest first.
fn wait_queue(store: &MemoryLedger, target: &ClaimTarget) -> Vec<KeyValue> {
    let prefix = target.wait_queue();
    let mut wait_queue = read_all(store, prefix);
    if let ClaimTarget::Writer { .. } | ClaimTarget::Reader { .. } = target {
        wait_queue.retain(|kv| !kv.key[prefix.len()..].starts_with(b"shared/"));
    }
    wait_queue.sort_by_key(|kv| kv.create_revision);
    wait_queue
}

fn longest(store: &MemoryLedger, claim: &Claim) -> usize {
    let waiting = claim
        .targets
        .iter()
        .map(|target| wait_queue(store, target).len() - holders(store, target).len());
    waiting.max().unwrap_or(0)
}

fn keys_of(claim: &Claim) -> Vec<Bytes> {
    let lease = claim.session.lease();
    claim
        .targets
        .iter()
        .map(|target| target.key(lease))
        .collect()
}

fn permits_of(claim: &Claim) -> Option<u32> {
    match &claim.targets[..] {
        [ClaimTarget::Permits { permits, .. }] => Some(*permits),
        _ => None,
    }
}

fn write(store: &mut MemoryLedger, claim: &Claim, keys: &[Bytes], record_key: &Bytes) {
    let lease: LeaseId = claim.session.lease();
    let shown = ClaimRecord {
        permits: permits_of(claim),
        ..ClaimRecord::default()
    };
    let mut puts: Vec<_> = keys
        .iter()
        .map(|key| (key.clone(), shown.write(), lease))
        .collect();
    if claim.record.is_some() {
        let keys = keys
            .iter()
            .map(|key| String::from_utf8_lossy(key).into_owned())
            .collect();
        puts.push((
            record_key.clone(),
            ClaimRecord { keys, ..shown }.write(),
            lease,
        ));
    }
    store.put_all(puts);
}

/// The status of a claim: that of the target with the most claims before it.
fn state(store: &MemoryLedger, claim: &Claim, record_key: &Bytes, is_new: bool) -> ClaimOutcome {
    let lease = claim.session.lease();
    let mut worst: (Option<usize>, Option<KeyValue>) = (None, None);
    let mut token = Revision::ZERO;
    for (at, target) in claim.targets.iter().enumerate() {
        let own = read(store, &target.key(lease)).expect("the claim exists");
        if at == 0 {
            token = own.create_revision;
        }
        if holders(store, target).iter().any(|kv| kv.key == own.key) {
            continue;
        }
        let wait_queue = wait_queue(store, target);
        let ahead = wait_queue
            .iter()
            .filter(|kv| kv.create_revision < own.create_revision)
            .count();
        if worst.0.is_none_or(|known| ahead > known) {
            worst = (Some(ahead), holders(store, target).into_iter().next());
        }
    }
    let (status, holder) = match worst {
        (None, _) => (ClaimStatus::Granted, None),
        (Some(ahead), first) => (ClaimStatus::Queued { ahead }, first),
    };
    let value = read(store, record_key).expect("the record is there").value;
    let key = claim.targets[0].key(lease);
    ClaimOutcome::Claimed {
        claim: Claimed {
            key,
            token,
            lease,
            value,
            status,
            holder,
        },
        is_new,
    }
}
