//! Expands the ID that a client chose for a claim without a shared session.
//!
//! The claim is stored as `SESSION.ID`, like any other. Every member derives the same `SESSION` from
//! the request, so a repeat finds the claim without a stored record.

use model::{Identity, LeaseId};
use recipes::Resource;
use recipes::lock::{ClaimId, Suffix};
use sha2::{Digest, Sha256};

use crate::problem::Problem;

/// The lengths of a UUID without and with hyphens. A session ID is never this long.
const LENGTHS: std::ops::RangeInclusive<usize> = 32..=36;

/// What to use as the ID of a new claim.
pub(crate) const ADVICE: &str = "use a new random UUID for each acquisition (any 32 to 36 \
    letters, digits, and hyphens will do), or SESSION.SUFFIX for a claim in a session that you've \
    opened";

/// A claim ID that doesn't name a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChosenId(Suffix);

impl ChosenId {
    /// Parses an ID. Case is ignored, since some tools print UUIDs in capitals.
    pub(crate) fn parse(text: &str) -> Result<Self, Problem> {
        let fault = match text.len() {
            length if length < *LENGTHS.start() => "is too short to be unique",
            length if length > *LENGTHS.end() => "is too long",
            _ => match Suffix::parse(&text.to_ascii_lowercase()) {
                Ok(suffix) => return Ok(Self(suffix)),
                Err(_) => "has an invalid character",
            },
        };
        Err(Problem::invalid(format!("the ID {fault}; {ADVICE}")))
    }

    /// Returns whether `id` is the full form of an ID that `caller` chose.
    pub(crate) fn is_behind(id: ClaimId, caller: &Identity, resource: &Resource) -> bool {
        Self(id.suffix()).expand(caller, resource) == id
    }

    /// Returns the full ID of `caller`'s claim. Members of different releases must agree on it.
    pub(crate) fn expand(self, caller: &Identity, resource: &Resource) -> ClaimId {
        let mut hash = Sha256::new();
        let id = ClaimId::new(LeaseId::NONE, self.0).key_in(b"");
        for part in [caller.owner().as_bytes(), &resource.prefix(), &id] {
            hash.update((part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        let hash = hash.finalize();
        let mut leases = hash.as_chunks().0.iter().map(|bytes| {
            // Session IDs are positive.
            LeaseId::new(i64::from_be_bytes(*bytes) & i64::MAX)
        });
        let lease = leases.find(|lease| lease.is_some() && !lease.is_of_the_cluster());
        ClaimId::new(lease.expect("few lease IDs are reserved"), self.0)
    }
}

#[cfg(test)]
mod tests {
    use recipes::ResourceKind;
    use recipes::names::Namespace;

    use super::*;

    const ID: &str = "0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b42";

    fn expand(user: &str, kind: ResourceKind, name: &str, id: &str) -> String {
        let caller = Identity::from_user(user.to_owned(), Default::default());
        let resource = Resource::new(Namespace::default(), kind, name).unwrap();
        let id = ChosenId::parse(id).unwrap();
        id.expand(&caller, &resource).to_string()
    }

    /// If this changed, holders would lose their locks during an upgrade.
    #[test]
    fn session_id_is_the_same_in_every_release() {
        let full = expand("ann", ResourceKind::Locks, "a", ID);
        assert_eq!(full, format!("2357fe6bf319e8d5.{ID}"));
        assert_eq!(
            expand("ann", ResourceKind::Locks, "a", &ID.to_uppercase()),
            full
        );
    }

    #[test]
    fn callers_and_resources_get_their_own_sessions() {
        let ids = [
            expand("ann", ResourceKind::Locks, "a", ID),
            expand("bob", ResourceKind::Locks, "a", ID),
            expand("ann", ResourceKind::Elections, "a", ID),
            expand("ann", ResourceKind::Locks, "b", ID),
        ];
        assert_eq!(std::collections::BTreeSet::from(ids).len(), 4);
    }
}
