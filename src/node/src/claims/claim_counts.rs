//! Counts of the claims on a resource that several sessions can hold.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;
use consensus::beside_other_tasks;
use model::{Identity, KeyRange, KeyValue, RangeRequest, Revision};
use recipes::{Contender, Contenders, Place, Queue, SemaphoreLimit, readers, sharers};

use crate::error::Error;
use crate::handle::KEYS_AT_ONCE;
use crate::sub_handles::Locks;

/// Counts of the claims in a line at one revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimCounts {
    /// Number of all claims, and of those that hold.
    pub counts: recipes::ClaimCounts,
    /// Create revision of the last claim that holds; zero if none does.
    pub last_holder: Revision,
    /// Weight of the claims that hold; for a semaphore, the permits in use.
    pub held: u64,
    /// Whether a read-write lock is held by readers, or by a writer that lets readers in.
    pub is_shared: bool,
}

/// Lines of claims at one revision.
struct LinesAtRevision {
    lines: BTreeMap<Bytes, Queue>,
    limit: Option<SemaphoreLimit>,
    nobody: Queue,
}

impl Contenders for LinesAtRevision {
    type Fault = Infallible;

    fn line(&mut self, prefix: &Bytes) -> Result<&Queue, Infallible> {
        Ok(self.lines.get(prefix).unwrap_or(&self.nobody))
    }

    fn limit(&mut self, _: &Bytes) -> Result<Option<SemaphoreLimit>, Infallible> {
        Ok(self.limit)
    }
}

impl Locks<'_> {
    /// Returns the time at which the claim with this token became the first in the line of
    /// `prefix`, in milliseconds since 1970. Returns `None` if that was before the start of this
    /// member.
    #[must_use]
    pub fn first_since(self, prefix: &[u8], token: Revision) -> Option<u64> {
        self.handle.context().reader.first_since(prefix, token)
    }

    /// Counts the claims in the line of a place, at a revision that this member has. Reads the
    /// whole line.
    ///
    /// # Errors
    ///
    /// See [`Error`].
    pub async fn count(
        self,
        identity: &Identity,
        place: &Place,
        revision: Revision,
    ) -> Result<ClaimCounts, Error> {
        let read = |range| RangeRequest {
            serializable: true,
            ..RangeRequest::new(range).at(revision)
        };
        let mut lines = Vec::new();
        let mut limit = None;
        for prefix in place.lines() {
            let kvs = self
                .handle
                .range(identity, read(KeyRange::prefix(prefix.clone())))
                .await?
                .kvs;
            lines.push((prefix, kvs));
        }
        if let Place::Permits { limit: key, .. } = place {
            let kvs = self
                .handle
                .range(identity, read(KeyRange::Single(key.clone())))
                .await?
                .kvs;
            limit = kvs.first().map(|kv| SemaphoreLimit::read(&kv.value));
        }
        if lines.iter().all(|(_, kvs)| kvs.len() <= KEYS_AT_ONCE) {
            return Ok(ClaimCounts::of(place, lines, limit));
        }
        let _turn = self
            .handle
            .inner()
            .followed_keys
            .turn(identity.tenant())
            .await;
        Ok(beside_other_tasks(|| ClaimCounts::of(place, lines, limit)))
    }
}

impl ClaimCounts {
    /// Counts the claims among the keys of each line of a place. Also frees the keys, which takes
    /// long if they are many.
    fn of(
        place: &Place,
        lines: Vec<(Bytes, Vec<KeyValue>)>,
        limit: Option<SemaphoreLimit>,
    ) -> Self {
        let queue =
            |kvs: Vec<KeyValue>| Queue::from(kvs.iter().map(Contender::of).collect::<Vec<_>>());
        let lines = lines
            .into_iter()
            .map(|(prefix, kvs)| (prefix, queue(kvs)))
            .collect();
        let mut contenders = LinesAtRevision {
            lines,
            limit,
            nobody: Queue::default(),
        };
        let Ok(counts) = place.claim_counts(&mut contenders);
        let Ok(line) = contenders.line(place.line());
        let sharers = sharers(place.line());
        let mut places = line
            .iter()
            .filter(|contender| !contender.key.starts_with(&sharers));
        let last = counts
            .holders
            .checked_sub(1)
            .and_then(|ahead| places.nth(ahead));
        let Some(last) = last else {
            return Self {
                counts,
                last_holder: Revision::ZERO,
                held: 0,
                is_shared: false,
            };
        };
        Self {
            counts,
            last_holder: last.create_revision,
            held: line.weight_ahead_of(last.create_revision, &last.key) + u64::from(last.weight),
            is_shared: last.key.starts_with(&readers(place.line())) || line.len() > counts.places,
        }
    }
}
