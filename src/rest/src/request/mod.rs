//! Provides the pieces that all requests and responses share: paths, queries, bodies, headers, and
//! the values in them.
//!
//! All client input is parsed here, within size and time limits. Invalid input is reported as a
//! problem.

pub(crate) mod body;
pub(crate) mod caller;
pub(crate) mod chosen_id;
pub(crate) mod conditions;
pub(crate) mod header;
pub(crate) mod idempotency;
pub(crate) mod page;
pub(crate) mod path;
pub(crate) mod plain;
pub(crate) mod query;
pub(crate) mod range;
pub(crate) mod reply;
pub(crate) mod request_id;
pub(crate) mod resolved;
pub(crate) mod value;
pub(crate) mod wait;
