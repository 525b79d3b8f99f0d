//! Access to the member's limiter for encoding: JSON, gzip, and the parsing of large messages. Such
//! work can take seconds, in which a thread of the runtime would serve no other request.

use admission::{Share, Tenant};
use node::Handle;
use tonic::Status;

use crate::connection::account::Account;

/// Largest message in bytes that is encoded or decoded without a permit. That takes a few
/// milliseconds at most.
pub const INLINE_BYTES_MAX: usize = coordination::INLINE_BYTES_MAX;

/// The share of the tenant that the head of a request names. The body is decoded before a handler
/// identifies the caller.
pub fn share_of(handle: &Handle, account: &Account) -> Share {
    let encoding = &handle.limiters().encoding;
    if handle.auth().is_enabled() {
        account.encoding_share(encoding)
    } else {
        encoding.share(Tenant::Trusted)
    }
}

/// Converts a message of `bytes` bytes: a small one at once, and a large one on the blocking pool.
///
/// # Errors
///
/// The error of `job`.
pub async fn convert<T: Send + 'static>(
    share: &Share,
    bytes: usize,
    job: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    if bytes <= INLINE_BYTES_MAX {
        job()
    } else {
        share.run(job).await
    }
}

/// A share of a new limiter with one permit.
#[cfg(test)]
pub(crate) fn single_permit() -> Share {
    admission::FairLimiter::new(1, 1).share(Tenant::Trusted)
}
