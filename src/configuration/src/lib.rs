//! The logic of configuration sets, without HTTP and without storage.
//!
//! A [set] is the configuration of one application in one environment. Operators publish
//! releases of its [items](item), which must satisfy its [schema]. A client gets exactly one
//! release, by its [selection].
//!
//! The member that receives a request runs this code. `recipes::config` has the replicated commands
//! and the stored formats. `coordination::config` reads the store, and proposes the commands.

pub mod diff;
mod error;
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

pub use error::{Error, SchemaError, Violation};
