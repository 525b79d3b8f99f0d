//! Checks permissions on keys. The permissions are merged into sets of ranges whenever they change,
//! so each check takes a single lookup.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;

use crate::{KeyRange, KeySet, Op, Rejection, TxnRequest};

/// Something that a client may be allowed to do with a key.
///
/// Roles in the auth store grant `Read` and `Write`. The other kinds are for recipes. They come
/// from access tokens, or from having a permission on a configuration's clients or secrets.
///
/// The discriminants are part of the log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermissionKind {
    /// Allows reading keys.
    Read = 0,
    /// Allows writing and deleting keys directly.
    Write = 1,
    /// Allows a client to use recipes with its own sessions, including claims, candidacies,
    /// barriers, and messages.
    Participate = 2,
    /// Allows acknowledging a configuration.
    Acknowledge = 3,
    /// Allows changing a configuration's schema as part of a release.
    Schema = 4,
    /// Allows publishing a configuration.
    Publish = 5,
    /// Allows reading a configuration's secrets in plaintext.
    Reveal = 6,
    /// Allows a client to attach a key to one of its own sessions in a different namespace. Only
    /// raw key prefixes grant this.
    Attach = 7,
}

impl PermissionKind {
    const ALL: [Self; 8] = [
        Self::Read,
        Self::Write,
        Self::Participate,
        Self::Acknowledge,
        Self::Schema,
        Self::Publish,
        Self::Reveal,
        Self::Attach,
    ];
}

/// A set of permission kinds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PermissionKinds(u8);

impl PermissionKinds {
    /// Creates a set that contains the given kinds.
    #[must_use]
    pub const fn from_kinds(permissions: &[PermissionKind]) -> Self {
        let mut bits = 0;
        let mut at = 0;
        while at < permissions.len() {
            bits |= 1 << permissions[at] as u8;
            at += 1;
        }
        Self(bits)
    }

    /// Returns the union of the two sets.
    #[must_use]
    pub const fn and(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    /// Returns the intersection of the two sets.
    #[must_use]
    pub const fn common(self, others: Self) -> Self {
        Self(self.0 & others.0)
    }

    /// Returns `true` if the set contains `permission_kind`.
    #[must_use]
    pub const fn has(self, permission_kind: PermissionKind) -> bool {
        self.0 >> permission_kind as u8 & 1 == 1
    }

    pub(crate) const fn bits(self) -> u8 {
        self.0
    }

    pub(crate) const fn from_bits(bits: u8) -> Self {
        Self(bits)
    }
}

/// All of the permissions that an identity has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EffectivePermissions {
    is_root: bool,
    /// The permitted keys, indexed by [`PermissionKind`].
    keys: [KeySet; PermissionKind::ALL.len()],
}

impl EffectivePermissions {
    /// Merges the `granted` permissions. If `is_root` is set, the result allows everything.
    #[must_use]
    pub fn new(is_root: bool, granted: &[(PermissionKinds, KeyRange)]) -> Self {
        let keys_of = |permission_kind| {
            let ranges = granted
                .iter()
                .filter(|(permissions, _)| permissions.has(permission_kind));
            KeySet::from_ranges(ranges.map(|(_, range)| range))
        };
        Self {
            is_root,
            keys: PermissionKind::ALL.map(keys_of),
        }
    }

    /// Returns every permission on every key.
    #[must_use]
    pub fn all() -> &'static Self {
        static ALL: EffectivePermissions = EffectivePermissions {
            is_root: true,
            keys: [const { KeySet::empty() }; PermissionKind::ALL.len()],
        };
        &ALL
    }

    /// Returns `true` if everything is allowed, in which case the caller can skip any lookups.
    #[must_use]
    pub const fn is_all(&self) -> bool {
        self.is_root
    }

    /// Returns `true` if `permission_kind` was granted on at least one key.
    #[must_use]
    pub fn has_granted(&self, permission_kind: PermissionKind) -> bool {
        self.keys[permission_kind as usize] != KeySet::empty()
    }

    /// Returns the ranges on which `permission_kind` was granted, in ascending order.
    pub fn granted(&self, permission_kind: PermissionKind) -> impl Iterator<Item = KeyRange> {
        self.keys[permission_kind as usize].ranges()
    }

    /// Returns `true` if these permissions include every one of `others`.
    #[must_use]
    pub fn includes(&self, others: &Self) -> bool {
        let has_all = |kind| {
            others
                .granted(kind)
                .all(|keys| self.may(kind, &keys).is_ok())
        };
        self.is_root || (!others.is_root && PermissionKind::ALL.into_iter().all(has_all))
    }

    /// Sums `measure` over the granted ranges, separately for each kind of permission that can
    /// modify keys. Returns the largest of these sums.
    pub fn measure_changeable(&self, measure: impl Fn(&KeyRange) -> i64) -> i64 {
        let changing = PermissionKind::ALL
            .into_iter()
            .filter(|permission_kind| *permission_kind != PermissionKind::Read);
        changing
            .map(|permission_kind| {
                self.keys[permission_kind as usize]
                    .ranges()
                    .map(|range| measure(&range))
                    .sum()
            })
            .max()
            .unwrap_or(0)
    }

    /// Checks that the client has a permission on all of `range`.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if it doesn't, and the caller must reject the
    /// request.
    pub fn may(&self, permission_kind: PermissionKind, range: &KeyRange) -> Result<(), Rejection> {
        granted(self.is_root || self.keys[permission_kind as usize].covers(range))
    }

    /// Checks that the client has a permission on a single key.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if it doesn't, and the caller must reject the
    /// request.
    pub fn may_with_key(
        &self,
        permission_kind: PermissionKind,
        key: &[u8],
    ) -> Result<(), Rejection> {
        granted(self.is_root || self.keys[permission_kind as usize].covers_key(key))
    }

    /// Checks that the client has a permission on at least one of `keys`. The cost grows with the
    /// number of granted ranges, and barely depends on the number of keys.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if none of the keys is covered, and the caller must
    /// reject the request.
    pub fn may_with_any(
        &self,
        permission_kind: PermissionKind,
        keys: &BTreeSet<Bytes>,
    ) -> Result<(), Rejection> {
        granted(self.is_root || self.keys[permission_kind as usize].covers_any(keys))
    }

    /// Returns the `keys` on which the client has none of the given `permissions`, in ascending
    /// order.
    ///
    /// The iterator calls `examine` on each key that it looks at. If the key is in a granted range,
    /// the iterator skips that whole range.
    pub fn beyond<'k>(
        &'k self,
        permissions: &'k [PermissionKind],
        keys: &'k BTreeSet<Bytes>,
        examine: impl Fn(&Bytes),
    ) -> impl Iterator<Item = &'k Bytes> {
        let mut from = (!self.is_root).then_some(Bound::Unbounded);
        std::iter::from_fn(move || {
            loop {
                let key = keys.range::<Bytes, _>((from?, Bound::Unbounded)).next()?;
                examine(key);
                match permissions.iter().find_map(|permission_kind| {
                    self.keys[*permission_kind as usize].interval_at(key)
                }) {
                    Some((_, end)) => from = end.as_ref().map(Bound::Included),
                    None => {
                        from = Some(Bound::Excluded(key));
                        return Some(key);
                    }
                }
            }
        })
    }

    /// Checks that the client has a permission on at least one key in `range`. Write permission
    /// implies every other kind except read.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if no key in the range is covered, and the caller
    /// must reject the request.
    pub fn may_with_some(
        &self,
        permission_kind: PermissionKind,
        range: &KeyRange,
    ) -> Result<(), Rejection> {
        let meets =
            |permission_kind: PermissionKind| self.keys[permission_kind as usize].meets(range);
        granted(
            self.is_root
                || meets(permission_kind)
                || (permission_kind != PermissionKind::Read && meets(PermissionKind::Write)),
        )
    }

    /// Checks that recipes may write `key` on behalf of the client's own sessions. Write permission
    /// is also enough for this.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if they may not, and the caller must reject the
    /// request.
    pub fn may_participate(&self, key: &[u8]) -> Result<(), Rejection> {
        self.may_with_key(PermissionKind::Write, key)
            .or_else(|_| self.may_with_key(PermissionKind::Participate, key))
    }

    /// Checks that the client may join a wait queue. The client needs permission to read the
    /// `wait_queue` prefix and to write `key`, which is within that prefix. Permission to
    /// participate is enough for the write.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if either permission is missing, and the caller must
    /// reject the request.
    pub fn may_enqueue(&self, wait_queue: &Bytes, key: &[u8]) -> Result<(), Rejection> {
        self.may(PermissionKind::Read, &KeyRange::prefix(wait_queue.clone()))?;
        self.may_participate(key)
    }

    /// Checks that the client may run a read-only transaction. The client needs permission for both
    /// branches. Otherwise, the choice of branch could leak data that the client isn't allowed to
    /// read.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if the client can't read one of the ranges, and the
    /// caller must reject the request.
    pub fn may_read_txn(&self, txn: &TxnRequest) -> Result<(), Rejection> {
        let compared = txn.compares.iter().map(|compare| &compare.range);
        let read = txn
            .success
            .iter()
            .chain(&txn.failure)
            .filter_map(|op| match op {
                Op::Range(range) => Some(&range.range),
                Op::Put(_) | Op::Delete(_) | Op::Txn(_) => None,
            });
        compared
            .chain(read)
            .try_for_each(|range| self.may(PermissionKind::Read, range))
    }
}

fn granted(is_granted: bool) -> Result<(), Rejection> {
    if is_granted {
        Ok(())
    } else {
        Err(Rejection::PermissionDenied)
    }
}
