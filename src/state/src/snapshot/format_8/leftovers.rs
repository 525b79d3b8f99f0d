//! Finds what a format 8 state holds for features that no longer exist, and words the warnings.
//!
//! ```text
//! /NS/barriers/NAME                 a held gate
//! /NS/_meta/latches/NAME/…          a latch
//! /NS/_meta/cyclic-barriers/NAME/…  a cyclic barrier
//! /NS/_sessions/ID                  may have a `lock_delay` field
//! /NS/locks/NAME/CLAIM              starts with {"ended":true during a lock delay
//! ```

use std::collections::BTreeMap;

use model::{KeyValue, namespace_of};
use recipes::session::SESSION_BOUND;
use serde::Deserialize;
use serde::de::IgnoredAny;

/// How many names a warning lists. It counts the rest, and says where to find them.
const NAMES_MAX: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Leftover {
    Gate,
    GateResponse,
    Latch,
    CyclicBarrier,
    LockDelay,
    DelayedLock,
    ClientLabels,
    RolloutSteps,
    LeaseOwner,
}

/// The leftovers, grouped by kind and by where they are.
#[derive(Debug, Default)]
pub(super) struct Leftovers(BTreeMap<(Leftover, String), Names>);

#[derive(Debug, Default)]
struct Names {
    first: Vec<String>,
    more: u64,
}

#[derive(Deserialize)]
struct OldSession {
    lock_delay: Option<IgnoredAny>,
}

impl Leftovers {
    /// Examines a live key.
    pub(super) fn take(&mut self, kv: &KeyValue) {
        let Some((_, rest)) = namespace_of(&kv.key) else {
            return;
        };
        let has_delay = || {
            let session = SESSION_BOUND.read::<OldSession>(&kv.value);
            session.is_some_and(|session| session.lock_delay.is_some())
        };
        let parts: Vec<_> = rest.splitn(5, |byte| *byte == b'/').collect();
        let (kind, folder, name) = match parts[..] {
            [b"barriers", name] => (Leftover::Gate, 1, name),
            [b"_meta", b"latches", name, b"barrier"] => (Leftover::Latch, 2, name),
            [b"_meta", b"cyclic-barriers", name, b"barrier"] => (Leftover::CyclicBarrier, 2, name),
            [b"_sessions", id] if has_delay() => (Leftover::LockDelay, 1, id),
            [b"locks", name, _] if kv.value.starts_with(br#"{"ended":true"#) => {
                (Leftover::DelayedLock, 1, name)
            }
            _ => return,
        };
        let folder_bytes: usize = parts[..folder].iter().map(|part| part.len() + 1).sum();
        let prefix = &kv.key[..kv.key.len() - rest.len() + folder_bytes];
        self.add(kind, prefix, name);
    }

    pub(super) fn add(&mut self, kind: Leftover, place: &[u8], name: &[u8]) {
        let names = self.0.entry((kind, printable(place))).or_default();
        if names.first.len() < NAMES_MAX {
            names.first.push(printable(name));
        } else {
            names.more += 1;
        }
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|((kind, place), names)| {
            let (problem, names) = (kind.describe(place), names.list());
            format!("{problem}: {names}")
        })
    }
}

impl Leftover {
    fn describe(self, place: &str) -> String {
        let replaced = |feature| {
            format!(
                "barriers have replaced {feature}, so the keys under {place} are kept but unused"
            )
        };
        match self {
            Self::Gate => replaced("gates"),
            Self::Latch => replaced("latches"),
            Self::CyclicBarrier => replaced("cyclic barriers"),
            Self::GateResponse => format!(
                "barriers have replaced gates, so these stored responses under {place} are unused \
                 until they expire"
            ),
            Self::LockDelay => format!(
                "lock_delay has been removed, so these sessions under {place} release their locks \
                 as soon as they expire"
            ),
            Self::DelayedLock => format!(
                "lock_delay has been removed, so these locks under {place} show their expired \
                 holder until the delay ends"
            ),
            Self::ClientLabels => format!(
                "rollouts no longer select clients by label, so the labels of these clients under \
                 {place} are ignored"
            ),
            Self::RolloutSteps => format!(
                "rollouts no longer have steps, so these finished rollouts under {place} only \
                 keep their result and the limits of their last step"
            ),
            Self::LeaseOwner => format!(
                "these leases were granted with tokens from issuer {place} that aren't in the \
                 snapshot, so their owners can only use them while they have keys"
            ),
        }
    }
}

impl Names {
    fn list(&self) -> String {
        let first = self.first.join(", ");
        match self.more {
            0 => first,
            more => format!("{first}, and {more} more"),
        }
    }
}

/// Makes a name safe to print, since clients can put control characters in keys.
pub(super) fn printable(name: &[u8]) -> String {
    String::from_utf8_lossy(name).escape_debug().to_string()
}
