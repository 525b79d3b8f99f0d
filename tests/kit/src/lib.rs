//! Code that the tests of several crates share. A function panics if it fails, and so fails the
//! test.
//!
//! This crate depends on no other crate of the workspace, so the tests of a low layer never build
//! a higher one. The crate `testkit-member` runs a whole member.

mod certificates;
pub mod checker;
mod clock;
pub mod divergence;
mod edits;
mod poller;
mod ports;
mod proposal_log;
mod rng;

pub use certificates::{Ca, RSA_KEY, Validity, self_signed};
pub use clock::with_frozen_clock;
pub use edits::{EditedInput, Edits};
pub use poller::{Poller, TIMEOUT};
pub use ports::free_port;
pub use proposal_log::ProposalLog;
pub use rng::Rng;
