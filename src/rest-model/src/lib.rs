//! Defines the REST API's problem codes and the documents that both the server and the CLI use.
//!
//! The doc comments on the documents and their fields become the OpenAPI descriptions.
//!
//! The CLI may be older or newer than the member that it talks to, so a field that's added to a
//! document has to be an `Option` or have `#[serde(default)]`. Unknown fields are ignored, and an
//! enum that may gain values is wrapped in [`Open`].
//!
//! A few documents have a type parameter for one of their parts. The CLI sets it to a JSON value
//! when it has to pass that part on without losing any fields that it doesn't know.

mod duration;
mod kind;
mod open;
mod resource;
mod timestamp;

mod access;
mod cluster;
mod config;
mod health;
mod history;
mod lock;
mod namespace;
mod queue;
mod release;
mod rollout;
mod session;

pub use configuration::diff::{PatchKind, PatchOperation, SchemaChange};

pub use access::*;
pub use cluster::*;
pub use config::*;
pub use duration::*;
pub use health::*;
pub use history::*;
pub use kind::*;
pub use lock::*;
pub use namespace::*;
pub use open::*;
pub use queue::*;
pub use release::*;
pub use resource::*;
pub use rollout::*;
pub use session::*;
pub use timestamp::*;

#[cfg(test)]
mod tests;
