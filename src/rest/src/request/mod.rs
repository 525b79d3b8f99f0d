//! Common parts of requests and responses: paths, queries, bodies, headers, and the values in them.
//!
//! All input of clients is parsed here, bounded in size and in time. Invalid input is a problem.

pub(crate) mod body;
pub(crate) mod call;
pub(crate) mod caller;
pub(crate) mod conditions;
pub(crate) mod duration;
pub(crate) mod header;
pub(crate) mod idempotency;
pub(crate) mod page;
pub(crate) mod path;
pub(crate) mod query;
pub(crate) mod range;
pub(crate) mod reply;
pub(crate) mod request_id;
pub(crate) mod resource;
pub(crate) mod timestamp;
pub(crate) mod value;
pub(crate) mod wait;
