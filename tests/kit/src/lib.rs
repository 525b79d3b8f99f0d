//! Provides the test helpers that are shared between crates.
//!
//! For example, a test can use a [`Poller`] to wait for a condition instead of sleeping:
//!
//! ```
//! use testkit::Poller;
//!
//! let worker = std::thread::spawn(|| ());
//! let poller = Poller::start();
//! while !worker.is_finished() {
//!     poller.wait_blocking("the worker didn't finish");
//! }
//! ```
//!
//! The helpers panic when something goes wrong, which fails the test. This crate doesn't depend on
//! any other crate in the workspace, so testing a lower layer never requires building the layers
//! above it. To run a full member, use the `testkit-member` crate.

mod certificates;
pub mod checker;
mod clock;
pub mod divergence;
mod edits;
mod poller;
mod ports;
mod proposal_log;
mod rng;
mod saved_forms;

pub use certificates::{Ca, RSA_KEY, Validity, self_signed};
pub use clock::with_frozen_clock;
pub use edits::{EditedInput, Edits};
pub use poller::{Poller, TIMEOUT};
pub use ports::free_port;
pub use proposal_log::ProposalLog;
pub use rng::Rng;
pub use saved_forms::saved_forms;
