//! Recognizes etcd's error messages. Its gRPC status codes are too coarse to tell these errors
//! apart, so the messages are part of its API.

use etcd_client::Error;

/// How every message from an etcd server begins.
pub(crate) const ANY: &str = "etcdserver: ";

/// The request has no credentials, but authentication is enabled.
pub(crate) const ANONYMOUS: &str = "etcdserver: user name is empty";
pub(crate) const LOGIN_FAILED: &str = "etcdserver: authentication failed";
pub(crate) const ROLE_EXISTS: &str = "etcdserver: role name already exists";
pub(crate) const ROOT_LACKS_ROLE: &str = "etcdserver: root user does not have root role";

/// The message for all size limits.
pub(crate) const TOO_LARGE: &str = "etcdserver: request is too large";

/// The message for all rate and load limits.
pub(crate) const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";

/// Returns whether a member responded with a message that begins with `text`.
pub(crate) fn has_message(error: &Error, text: &str) -> bool {
    matches!(error, Error::Status { message, .. } if message.starts_with(text))
}
