//! Implements the logic of configuration sets, independently of HTTP and storage.
//!
//! A [set] is one application's configuration in one environment. Operators publish releases of a
//! set's [items](item), which must satisfy the set's [schema]. Each client gets exactly one
//! release, determined by the client's [selection].
//!
//! This code runs on the member that receives the request. The replicated commands and stored
//! formats are in `recipes::config`. The code for reading the store and proposing commands is in
//! `coordination::config`.

pub mod diff;
mod error;
pub mod exposure;
pub mod flags;
pub mod item;
pub mod redaction;
pub mod release;
pub mod report;
pub mod schema;
pub mod secret;
pub mod selection;
pub mod set;
pub mod spelling;
pub mod summary;

pub use error::{Error, SchemaError, Violation};
