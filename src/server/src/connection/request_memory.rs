//! Accounts for the memory used by request bodies.
//!
//! This memory has to be limited, because a client can start many bodies on many connections before
//! it has authenticated. Most large bodies wait until they can reserve their full length (see
//! `backpressure.rs`). The rest, such as those from anonymous clients, are charged here as they
//! arrive and rejected if the account is full.

use std::error::Error as StdError;
use std::time::Duration;

use admission::MemoryReservation;
use thiserror::Error;

use crate::connection::account::{Account, INCLUDED_BYTES};

/// The largest body that an admitted request may send even when its account is full.
pub(crate) const SMALL_BYTES_MAX: usize = 8 * 1024;

/// How many times larger a message may be in JSON than in protobuf. Base64 adds a third, and field
/// names and whitespace add more.
pub const JSON_FACTOR: usize = 2;

/// How long a whole body may take to arrive.
pub const ARRIVAL_DEADLINE: Duration = Duration::from_secs(30);

/// The memory charged for one of a request's buffers.
///
/// Dropping the share hands its reservation to the request instead of freeing it, because the
/// request keeps the decoded data while it waits for permits or a lock.
#[derive(Debug)]
pub struct MemoryShare {
    account: Account,
    bytes: usize,
    reserved: Option<MemoryReservation>,
}

/// The error returned when a client has no memory left for a request body.
#[derive(Debug, Error)]
#[error("this client's in-flight requests exceed its memory limit")]
pub(crate) struct RequestMemoryExceeded;

impl RequestMemoryExceeded {
    /// Returns whether a body's `error` has this error anywhere in its chain of causes.
    pub(crate) fn is_cause_of(error: &(dyn StdError + 'static)) -> bool {
        let mut cause = Some(error);
        while let Some(error) = cause {
            if error.is::<Self>() {
                return true;
            }
            cause = error.source();
        }
        false
    }
}

impl Account {
    /// Returns an empty share for charging a buffer to this account.
    pub fn share(&self) -> MemoryShare {
        MemoryShare {
            account: self.clone(),
            bytes: 0,
            reserved: None,
        }
    }
}

impl MemoryShare {
    /// Grows the share to at least `bytes`, for a buffer that never shrinks. Returns whether the
    /// memory is available.
    pub fn grow_to(&mut self, bytes: usize) -> bool {
        self.resize(self.bytes.max(bytes))
    }

    /// Resizes the share to `bytes`, which is how much of an incomplete message we've received so
    /// far. Returns whether the memory is available.
    pub(crate) fn resize(&mut self, bytes: usize) -> bool {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes <= INCLUDED_BYTES || self.account.use_body(bytes) {
            self.reserved = None;
            return true;
        }
        if bytes <= before {
            self.reserved
                .iter_mut()
                .for_each(|reserved| reserved.set(bytes));
        } else {
            // Release the old reservation before making the new one. This buffer's own bytes may be
            // what's filling the account. Also, since the last call, the request may have moved
            // from the anonymous account to its user's account.
            self.reserved = None;
            self.reserved = self
                .account
                .memory()
                .reserve(self.account.0.purpose, bytes)
                .ok();
        }
        self.reserved.is_some() || bytes <= SMALL_BYTES_MAX
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        if let Some(reserved) = self.reserved.take() {
            self.account.keep_body(reserved);
        }
    }
}
