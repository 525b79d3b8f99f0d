//! Why the claims of a command end, and whose they are. The history of locks shows both; no outcome
//! depends on them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::{ClaimEnd, Event, EventKind, Identity, LeaseId};
use parking_lot::RwLock;
use recipes::lock::{Withdraw, WithdrawExtent};
use recipes::{Command, is_claim_or_session, wait_queue_of};

use crate::metadata::lease::{Lease, LeaseTable};

/// The cause that a recipe states.
pub(super) fn of_recipe(recipe: &Command, client: &Identity) -> ClaimEnd {
    match recipe {
        Command::Withdraw(Withdraw {
            extent: WithdrawExtent::Broken(notice),
            ..
        }) => ClaimEnd::Broken {
            by: client.user.clone(),
            notice: notice.value.clone(),
        },
        _ => ClaimEnd::Released,
    }
}

/// The cause for the events of a command; `None` if they concern no claim and no session. Whatever
/// the command states, it breaks the claims of other users. Call this before their leases end.
pub(super) fn of_events(
    events: &[Event],
    client: &Identity,
    stated: ClaimEnd,
    leases: &RwLock<LeaseTable>,
) -> Option<ClaimEnd> {
    let first = events
        .iter()
        .position(|event| event.concerns_lease() && is_claim_or_session(&event.kv.key))?;
    if client.user.is_empty() || matches!(stated, ClaimEnd::Broken { .. }) {
        return Some(stated);
    }
    let leases = leases.read();
    let is_broken = events[first..]
        .iter()
        .filter(|event| event.kind == EventKind::Delete && wait_queue_of(&event.kv.key).is_some())
        .filter_map(|event| leases.get(event.previous.as_ref()?.lease))
        .any(|lease| lease.is_of_another(client));
    Some(if is_broken {
        ClaimEnd::Broken {
            by: client.user.clone(),
            notice: Bytes::new(),
        }
    } else {
        stated
    })
}

/// The owners of the leases that lose a claim by these events. Call this before the leases end.
pub(super) fn owners(events: &[Event], leases: &RwLock<LeaseTable>) -> BTreeMap<LeaseId, Arc<str>> {
    let mut owners = BTreeMap::new();
    for Event { kv, previous, .. } in events {
        if let Some(ended) = previous
            && ended.lease != kv.lease
            && !owners.contains_key(&ended.lease)
            && wait_queue_of(&ended.key).is_some()
            && let Some(name) = leases.read().get(ended.lease).and_then(Lease::owner_name)
        {
            owners.insert(ended.lease, name.into());
        }
    }
    owners
}
