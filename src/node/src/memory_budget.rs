//! Limit on the memory of one client, shared by all its requests and streams.
//!
//! A client below its limit may reserve any amount once, because a single response can be large.
//! Above the limit, further reservations fail until the client has released memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use thiserror::Error;

/// Memory limit of one client. Cheap to clone; all clones count together.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    used: Arc<AtomicUsize>,
    bytes_max: usize,
    /// While the client uses less memory than this, it may exceed the limit of `total`, but not the
    /// limits above that one.
    guaranteed_bytes: usize,
    /// A limit that this client shares with others.
    total: Option<Arc<MemoryBudget>>,
}

/// Memory that one request or stream has reserved. Dropping it releases the memory.
#[derive(Debug)]
pub struct MemoryReservation {
    budget: MemoryBudget,
    bytes: usize,
}

/// Error of a client that has reached its memory limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("memory limit reached")]
pub struct Exceeded;

impl MemoryBudget {
    /// Creates a budget. A client can reserve more memory while it has at most `bytes_max` bytes.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self {
            used: Arc::default(),
            bytes_max,
            guaranteed_bytes: 0,
            total: None,
        }
    }

    /// Lets the reservations also count in `total`, which several clients share.
    #[must_use]
    pub fn within(self, total: &Self) -> Self {
        Self {
            total: Some(Arc::new(total.clone())),
            ..self
        }
    }

    /// Creates the budget of one of the clients that share this one. The others cannot take its
    /// first `guaranteed_bytes`.
    pub(crate) fn share(&self, guaranteed_bytes: usize) -> Self {
        Self {
            guaranteed_bytes,
            ..Self::new(usize::MAX).within(self)
        }
    }

    /// Counts bytes. Returns whether all limits had capacity before. The limit of this budget does
    /// not apply if the bytes are guaranteed.
    fn add(&self, bytes: usize, is_guaranteed: bool) -> bool {
        let before = self.used.fetch_add(bytes, Ordering::Relaxed);
        let total_had_capacity = self
            .total
            .as_ref()
            .is_none_or(|total| total.add(bytes, before + bytes < self.guaranteed_bytes));
        total_had_capacity && (is_guaranteed || before <= self.bytes_max)
    }

    fn remove(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
        self.total.iter().for_each(|total| total.remove(bytes));
    }

    /// Returns an empty reservation.
    #[must_use]
    pub fn reservation(&self) -> MemoryReservation {
        MemoryReservation {
            budget: self.clone(),
            bytes: 0,
        }
    }

    /// Whether a reservation exists.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.used) > 1
    }
}

impl MemoryReservation {
    /// Returns another, empty reservation of the same client.
    #[must_use]
    pub fn another(&self) -> Self {
        self.budget.reservation()
    }

    /// Reserves more bytes. They count even after an error, until the reservation is dropped.
    ///
    /// # Errors
    ///
    /// [`Exceeded`]: the client was above its limit before.
    pub fn grow(&mut self, bytes: usize) -> Result<(), Exceeded> {
        self.bytes += bytes;
        if self.budget.add(bytes, false) {
            Ok(())
        } else {
            Err(Exceeded)
        }
    }

    /// Releases bytes.
    pub fn shrink(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.budget.remove(bytes);
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.shrink(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_with_too_much_gets_nothing_more_until_it_gives_some_back() {
        let budget = MemoryBudget::new(10);
        let mut one = budget.reservation();
        let mut other = budget.reservation();
        assert_eq!(one.grow(10), Ok(()));
        assert_eq!(
            other.grow(1000),
            Ok(()),
            "one thing can be as large as it is"
        );
        assert_eq!(one.grow(1), Err(Exceeded));
        drop(other);
        one.shrink(1);
        assert_eq!(one.grow(1), Ok(()));
        drop(one);
        assert!(!budget.is_in_use());
        assert_eq!(budget.used.load(Ordering::Relaxed), 0);
    }
}
