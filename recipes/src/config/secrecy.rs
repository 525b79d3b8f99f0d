//! Tracks which of a set's keys are secret. Secrecy belongs to the key, not to a particular value.
//!
//! A release with an encrypted item also writes a marker named `secrets/<key>`. As long as that
//! marker exists, no release may introduce a new plaintext value for the key. The marker outlives
//! both the item and a failed rollout, since the next value is likely to be secret too. After a
//! failed rollout, the live value may still be plaintext. We leave it in place because clients that
//! can't access secrets depend on it.
//!
//! The proposing member is the one that encrypts values. If a key becomes secret after the proposer
//! has checked it, the command sees the marker and is rejected.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::LeaseId;

use super::item::Content;
use super::keys::release_key;
use super::part;
use crate::Ledger;
use crate::invalid::check_key;

/// The prefix that every encrypted value starts with.
pub const SEALED: &[u8] = b"quorate-secret-1:";

/// Returns whether `value` is encrypted, judging only by its prefix.
#[must_use]
pub fn is_sealed(value: &[u8]) -> bool {
    value.starts_with(SEALED)
}

/// The markers that a release adds and removes.
#[derive(Debug, Default)]
pub(super) struct MarkChanges {
    added: Vec<Bytes>,
    removed: Vec<Bytes>,
}

impl MarkChanges {
    /// Compares `content` with the markers in `set` to work out which markers have to change.
    ///
    /// Returns `None` if the content has a plaintext value for a secret key, unless that key is
    /// listed in `not_secret` or has the same value in release `base`.
    pub(super) fn read<L: Ledger>(
        ledger: &L,
        set: &[u8],
        base: Option<u64>,
        content: &Content,
        not_secret: &[String],
    ) -> Result<Option<Self>, L::Fault> {
        let not_secret = BTreeSet::from_iter(not_secret);
        let items = content.items.iter();
        let mut keys = Vec::from_iter(items.map(|(key, item)| (key, is_sealed(&item.value))));
        let absent = not_secret
            .iter()
            .filter(|key| !content.items.contains_key(**key));
        keys.extend(absent.map(|key| (*key, false)));
        keys.sort();
        let mut changes = Self::default();
        let mut clear = Vec::new();
        let mut mark = [set, part::SECRETS.as_bytes()].concat();
        let prefix_bytes = mark.len();
        for (key, is_secret) in keys {
            mark.truncate(prefix_bytes);
            mark.extend_from_slice(key.as_bytes());
            // If the content was copied from a forged release, it may have an item name that's too
            // long to use in a key.
            if check_key(&mark).is_err() {
                continue;
            }
            let is_marked = ledger.get(&mark)?.is_some();
            match (is_secret, is_marked) {
                (true, false) => changes.added.push(mark.clone().into()),
                (false, true) if not_secret.contains(key) => {
                    changes.removed.push(mark.clone().into())
                }
                (false, true) => clear.push(key),
                (true, true) | (false, false) => {}
            }
        }
        if clear.is_empty() {
            return Ok(Some(changes));
        }
        let Some(base) = base else {
            return Ok(None);
        };
        let live = ledger.get(&release_key(set, base))?;
        let live = live
            .and_then(|kv| Content::read(&kv.value))
            .unwrap_or_default();
        let is_unchanged = |key: &String| live.items.get(key) == content.items.get(key);
        Ok(clear.into_iter().all(is_unchanged).then_some(changes))
    }

    pub(super) fn write<L: Ledger>(self, ledger: &mut L) -> Result<(), L::Fault> {
        for mark in self.added {
            ledger.put(mark, Bytes::new(), LeaseId::NONE)?;
        }
        self.removed.iter().try_for_each(|mark| ledger.delete(mark))
    }
}
