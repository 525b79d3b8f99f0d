//! The logic of configuration sets, without HTTP and without storage.
//!
//! A [set] is the configuration of one application in one environment. Operators edit the
//! [items](item) of its draft, and publish releases, which must satisfy its [schema]. A client
//! reads the merged releases of several sets, its [layers].
//!
//! The member that receives a request runs this code. `recipes::config` has the replicated commands
//! and the stored formats. `rest` reads the store, and maps each [`Error`] to a response.

pub mod diff;
mod error;
pub mod flags;
pub mod item;
pub mod layers;
pub mod release;
pub mod rollout;
pub mod schema;
pub mod secret;
pub mod set;
pub mod transfer;
pub mod yaml;

pub use error::{Error, SchemaError, Violation};
