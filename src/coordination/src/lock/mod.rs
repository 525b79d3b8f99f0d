//! Implements every kind of lock: mutexes, read-write locks, and semaphores.
//!
//! The `recipes` crate decides the outcome of a claim when it's applied. This module creates
//! claims, waits for them, and looks them up again later. Candidacies in elections are claims too.

pub(crate) mod acquire;
mod counts;
pub(crate) mod outcome;
mod repeated;
mod request;
pub(crate) mod status;

pub use acquire::claim;
pub use counts::{ClaimCounts, count, first_since};
pub use outcome::{Claim, ClaimOutcome};
pub use request::ClaimRequest;
pub use status::{claim_of, claim_to_break, known_claim_of, wait, wait_until_decided};
