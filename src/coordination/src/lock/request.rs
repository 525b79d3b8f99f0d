//! Requests for a claim.

use std::time::Duration;

use bytes::Bytes;
use recipes::lock::ClaimTarget;

use crate::session::open::SessionRequest;

/// Request for a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimRequest {
    /// Its targets: one, or several that are taken together.
    pub targets: Vec<ClaimTarget>,
    /// Prefix of the key of the claim's record, if that is a separate key; the session's id in
    /// hexadecimal follows.
    pub records: Option<Bytes>,
    /// The session that owns it.
    pub session: SessionRequest,
    /// The name of this hold; empty for the one without a name.
    pub hold: Bytes,
    /// Description by the claimant: JSON, or empty.
    pub meta: Bytes,
    /// Most claims that may wait, this one included; `None` is no bound.
    pub waiting_max: Option<u32>,
    /// Maximum time to wait until the claim holds.
    pub wait: Duration,
    /// Whether the claim keeps its position in the wait queue after that time. If not, a request
    /// without a wait only tries to get the claim.
    pub keep_position: bool,
    /// Whether the claim records its time. Claims of etcd's clients have an empty value.
    pub is_dated: bool,
}

impl ClaimRequest {
    /// Requests a claim on the mutex whose contenders' keys begin with `prefix`, slash included.
    /// The request does not wait, and the claim keeps its position in the wait queue.
    #[must_use]
    pub fn mutex(prefix: Bytes, session: SessionRequest) -> Self {
        Self {
            targets: vec![ClaimTarget::Mutex { prefix }],
            records: None,
            session,
            hold: Bytes::new(),
            meta: Bytes::new(),
            waiting_max: None,
            wait: Duration::ZERO,
            keep_position: true,
            is_dated: false,
        }
    }
}
