//! Parses and evaluates feature flags.
//!
//! A flag is an item that holds either a boolean or a definition in flagd's format:
//!
//! ```text
//! {"state": "ENABLED", "variants": {name: value, …}, "defaultVariant": name, "targeting": rule}
//! ```
//!
//! [`check`] and [releases](crate::release::Release) use the same parser, so once a flag has passed
//! the check, it can only fail because of something its rule computes. Rules are written by
//! tenants, so the evaluator limits how much work and memory a rule can use.
//!
//! We don't use a JsonLogic library such as datalogic-rs, because stored flags must keep giving the
//! results in `docs/reference/flagd.md`, which follow flagd's server where evaluators disagree.
//! `tests/clients/node/flags.test.mjs` compares our evaluator with flagd's.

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
