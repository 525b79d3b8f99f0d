//! Validates a JSON Schema and checks a set's items against it.
//!
//! A schema of a few hundred bytes can take 2⁴⁰ steps or exhaust memory, and a member can't kill
//! one of its own threads, so every check runs out of process:
//!
//! ```text
//! member        Checker::check     sends the request; kills both processes after a timeout
//! └ supervisor  run_if_checker     reports a stack overflow in the worker
//!   └ worker    run_if_checker     validates; exits if it hits a limit or the member is gone
//! ```
//!
//! The worker measures its own usage with `getrusage`, which works without `/proc`. We don't rely
//! on rlimits because they count address space that the allocator has merely reserved, and because
//! macOS doesn't enforce them the way Linux does.
//!
//! Having a supervisor also keeps the worker's measurement accurate. On Linux, a new process
//! inherits its parent's peak memory usage, so the worker needs a small parent.

mod checker;
mod child;
mod dialect;
mod document;
mod protocol;
mod spellings;
mod subschemas;
mod validation;

pub use checker::{Candidate, Checker, SCHEMA_BYTES_MAX};
pub use child::run_if_checker;
pub use protocol::Limits;
