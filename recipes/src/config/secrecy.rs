//! Secrecy belongs to a key of a set, not to a value.
//!
//! A release with an encrypted item also writes the mark `secrets/<key>`. While the mark exists, no
//! release can bring a new clear value of the key. The mark outlives the item and a failed rollout,
//! because the next value of that key is most likely a secret too. After such a rollout, the live
//! value can still be clear. It may stay so, because clients without secrets depend on it.
//!
//! The member that proposes a release encrypts its values. If a key became secret after the
//! proposer looked, the command finds the mark and is refused.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::LeaseId;

use super::item::Content;
use super::keys::{below, release_key};
use super::part;
use crate::Ledger;
use crate::invalid::check_key;

/// Prefix of an encrypted value.
pub const SEALED: &[u8] = b"quorate-secret-1:";

/// Whether a stored value is an encrypted secret, judged by its prefix.
#[must_use]
pub fn is_sealed(value: &[u8]) -> bool {
    value.starts_with(SEALED)
}

/// The marks that a release writes and deletes.
#[derive(Debug, Default)]
pub(super) struct MarkChanges {
    added: Vec<Bytes>,
    removed: Vec<Bytes>,
}

impl MarkChanges {
    /// Compares `content` with the marks of `set`. `None` if it has a clear value of a secret key
    /// that is not in `not_secret`, unless release `base` has the same value.
    pub(super) fn read<L: Ledger>(
        ledger: &L,
        set: &[u8],
        base: Option<u64>,
        content: &Content,
        not_secret: &[String],
    ) -> Result<Option<Self>, L::Fault> {
        let not_secret = BTreeSet::from_iter(not_secret);
        let items = BTreeSet::from_iter(content.items.keys());
        let mut changes = Self::default();
        let mut clear = Vec::new();
        for &key in items.union(&not_secret) {
            let mark = below(set, part::secret(key));
            // The copy of a forged release can have an item whose name is too long for a key.
            if check_key(&mark).is_err() {
                continue;
            }
            let is_secret = content
                .items
                .get(key)
                .is_some_and(|item| is_sealed(&item.value));
            let is_marked = ledger.get(&mark)?.is_some();
            match (is_secret, is_marked) {
                (true, false) => changes.added.push(mark),
                (false, true) if not_secret.contains(key) => changes.removed.push(mark),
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
