//! Outcomes of claims, for the API.

use bytes::Bytes;
use model::{KeyValue, LeaseId, Revision};
use node::privileged::LargeValues;
use recipes::lock::{ClaimStatus, ClaimTarget, Claimed};

/// A claim: a position in a wait queue, or several that belong together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Key of its record. The claim has no other key, unless the record is separate.
    pub record: Bytes,
    /// Its targets.
    pub targets: Vec<ClaimTarget>,
    /// Its first key.
    pub key: Bytes,
    /// Create revision of `key`: the fencing token, once the claim holds.
    pub token: Revision,
    /// The session.
    pub lease: LeaseId,
    /// Value of its record.
    pub value: Bytes,
    /// Its status: it holds, or waits behind a number of claims.
    pub status: ClaimStatus,
    /// First holder of the queue that it waits in.
    pub holder: Option<KeyValue>,
    /// Revision of the store at which the claim was read.
    pub revision: Revision,
}

/// Outcome of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimOutcome {
    /// The claim holds.
    Held {
        /// The claim.
        claim: Claim,
        /// Whether it held before the request.
        was_held: bool,
    },
    /// The claim waits, and keeps its position.
    Queued {
        /// The claim.
        claim: Claim,
    },
    /// Other claims still held at the end of the wait. The claim was removed.
    Busy {
        /// First holder of the queue.
        holder: Option<KeyValue>,
    },
    /// The wait queue has the maximum length that the request accepts. Nothing was written.
    WaitQueueFull {
        /// First holder of the queue.
        holder: Option<KeyValue>,
    },
    /// No such session. Nothing was written.
    SessionNotFound,
    /// The claim was deleted while it waited: its session ended, or another request released it.
    Lost,
    /// The session has another claim there: in another mode, for other permits, or on one of the
    /// wait queues. Nothing was written.
    OtherClaim,
    /// The session's claim is incomplete, because a client deleted one of its keys. Nothing was
    /// written.
    Broken,
    /// More permits were requested than the semaphore has. Nothing was written.
    LimitExceeded {
        /// Number of permits that it has.
        limit: u32,
    },
    /// There is no such semaphore. Nothing was written.
    NoSemaphore,
    /// The session holds the claim under the maximum number of names. Nothing was written.
    TooManyHolds,
}

impl Claim {
    /// Replaces its large values by shared ones, before its request waits.
    pub(crate) fn share_values(&mut self, values: &LargeValues) {
        values.share(&self.record, &mut self.value);
        self.holder
            .iter_mut()
            .for_each(|holder| values.share_kv(holder));
    }

    pub(crate) fn new(
        record: Bytes,
        targets: Vec<ClaimTarget>,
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
        Self {
            record,
            targets,
            key,
            token,
            lease,
            value,
            status,
            holder,
            revision,
        }
    }

    /// Whether it holds.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.status == ClaimStatus::Granted
    }

    /// Number of claims before it, including those that hold; 0 if it holds.
    #[must_use]
    pub const fn ahead(&self) -> usize {
        match self.status {
            ClaimStatus::Granted => 0,
            ClaimStatus::Queued { ahead } => ahead,
        }
    }

    /// Returns the same claim as a holder at `revision`.
    pub(crate) fn granted(self, revision: Revision) -> Self {
        Self {
            status: ClaimStatus::Granted,
            holder: None,
            revision,
            ..self
        }
    }
}
