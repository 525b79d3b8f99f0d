//! Rejects the REST API's conditional headers. The etcd API can't honor them, and ignoring one
//! would turn a fenced write into an unconditional one. etcd's own clients never send them.

use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName};
use tonic::Status;

pub(crate) static CONDITIONAL_HEADERS: [HeaderName; 3] =
    [HeaderName::from_static("if-lock"), IF_MATCH, IF_NONE_MATCH];

/// Rejects a call whose `metadata` contains a conditional header.
pub(crate) fn check(metadata: &HeaderMap) -> Result<(), Status> {
    let mut names = CONDITIONAL_HEADERS.iter();
    let Some(name) = names.find(|name| metadata.contains_key(*name)) else {
        return Ok(());
    };
    Err(Status::invalid_argument(format!(
        "the etcd API doesn't support the {name} header, so nothing was changed; put the \
         condition in a transaction, or use the REST API under /v1"
    )))
}
