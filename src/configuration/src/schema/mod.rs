//! Checks a JSON Schema (dialect 2020-12), and the items of a set against it.
//!
//! A schema of a few hundred bytes can need 2⁴⁰ steps or all memory, and a member cannot stop one
//! of its threads. So each check runs outside of the member:
//!
//! ```text
//! member        Checker::check     sends the request; kills both processes after a timeout
//! └ supervisor  run_if_checker     reports a stack overflow of the worker
//!   └ worker    run_if_checker     validates; exits at its limits, or when the member is gone
//! ```
//!
//! The worker measures itself with `getrusage`, which needs no `/proc`. Resource limits would not
//! do: they count the address space that an allocator reserves, and macOS does not enforce them as
//! Linux does. The supervisor also keeps that measurement right. On Linux, a new process begins
//! with the peak memory of its parent, so the worker's parent must be small.

mod checker;
mod child;
mod protocol;
mod validation;

pub use checker::{Checker, Instance, SCHEMA_BYTES_MAX};
pub use child::run_if_checker;
pub use protocol::Limits;
