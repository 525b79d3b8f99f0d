//! Defines the claim outcomes that are returned to the API.

use bytes::Bytes;
use model::{KeyValue, Revision};
use node::privileged::LargeValues;
use recipes::lock::{ClaimId, ClaimStatus, ClaimTarget, Claimed, Suffix};

/// A claim, which is a position in a wait queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The claim's ID, which also identifies its session.
    pub id: ClaimId,
    /// The key of the claim's record. Unless the record is stored separately, this is the claim's
    /// only key.
    pub record: Bytes,
    /// The wait queue, and what the claim is requesting from it.
    pub target: ClaimTarget,
    /// The claim's key in the wait queue.
    pub key: Bytes,
    /// The create revision of `key`, which becomes the fencing token once the claim is granted.
    pub token: Revision,
    /// The value of the claim's record.
    pub value: Bytes,
    /// Whether the claim has been granted or, if it's queued, how many claims are ahead of it.
    pub status: ClaimStatus,
    /// The first holder in the claim's queue.
    pub holder: Option<KeyValue>,
    /// The store revision at which the claim was read.
    ///
    /// If the claim is granted, it held the lock at this revision. A watch on the claim's key that
    /// starts from here therefore can't miss the loss of the lock.
    pub revision: Revision,
    /// The session's TTL in seconds, if the client renews the session by repeating this request.
    pub renewed_ttl: Option<i64>,
}

/// The outcome of a claim request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimOutcome {
    /// The claim was granted.
    Held {
        /// The granted claim.
        claim: Claim,
        /// Whether the claim was already held before this request.
        was_held: bool,
    },
    /// The claim is still waiting and has kept its position.
    Queued {
        /// The waiting claim.
        claim: Claim,
    },
    /// The lock was still held by others when the wait ended, so the claim was removed.
    Busy {
        /// The first holder in the wait queue.
        holder: Option<KeyValue>,
    },
    /// The wait queue has reached the maximum length given in the request. Nothing was written.
    WaitQueueFull {
        /// The first holder in the wait queue.
        holder: Option<KeyValue>,
    },
    /// The session doesn't exist. Nothing was written.
    SessionNotFound,
    /// The claim was deleted while it was waiting, because its session ended or another request
    /// released it.
    Lost,
    /// A claim with this ID already exists with a different mode or number of permits. Nothing was
    /// written.
    OtherClaim,
    /// The claim is incomplete because a client deleted one of its keys. Nothing was written.
    Broken,
    /// The request asked for more permits than the semaphore has. Nothing was written.
    LimitExceeded {
        /// The semaphore's total number of permits.
        limit: u32,
    },
    /// The semaphore doesn't exist. Nothing was written.
    NoSemaphore,
}

impl Claim {
    /// Replaces large values with shared copies. Call this before waiting, or every waiter will
    /// keep its own copy of the holder's value.
    pub(crate) fn share_values(&mut self, values: &LargeValues) {
        values.share(&self.record, &mut self.value);
        self.holder
            .iter_mut()
            .for_each(|holder| values.share_kv(holder));
    }

    /// Builds a claim from the state machine's result. `records` is the prefix of the record's key.
    pub(crate) fn new(
        records: &[u8],
        suffix: Suffix,
        target: ClaimTarget,
        claimed: Claimed,
        revision: Revision,
    ) -> Self {
        let Claimed {
            key,
            token,
            lease,
            value,
            status,
            holder,
        } = claimed;
        let id = ClaimId::new(lease, suffix);
        Self {
            id,
            record: id.key_in(records),
            target,
            key,
            token,
            value,
            status,
            holder,
            revision,
            renewed_ttl: None,
        }
    }

    /// Returns whether the claim has been granted.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.status == ClaimStatus::Granted
    }

    /// Returns the number of claims ahead of this one, including the holders, or zero if it has
    /// been granted.
    #[must_use]
    pub const fn ahead(&self) -> usize {
        match self.status {
            ClaimStatus::Granted => 0,
            ClaimStatus::Queued { ahead } => ahead,
        }
    }
}
