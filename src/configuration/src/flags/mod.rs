//! Feature flags: items that are a boolean, or a definition in the format of flagd.
//!
//! ```text
//! {"state": "ENABLED", "variants": {name: value, …}, "defaultVariant": name, "targeting": rule}
//! ```
//!
//! [`check`] and [releases](crate::release::Release) use the same parser. So a flag that passes the
//! check can fail only because of what its rule computes.
//!
//! Tenants write the rules, so the evaluator bounds their work and memory. That is why it is not
//! datalogic-rs: the releases of that library with a budget need a newer Rust.
//! `tests/clients/node/flags.test.mjs` compares the evaluator with flagd's.

mod budget;
mod coercion;
mod definition;
mod error;
mod evaluation;
mod fractional;
mod functions;
mod rule;
mod targeting;

pub(crate) use definition::Flag;
pub use definition::check;
pub use error::{EvaluationError, InvalidFlag};
pub(crate) use evaluation::evaluate;
pub use evaluation::{Context, Reason, Resolution};
