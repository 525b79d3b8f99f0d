//! Reads the body of a REST or gateway request that has a single message.

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use coordination::wait_for_clients;
use http_body_util::BodyExt;
use tokio::time::Instant;

use super::Call;
use crate::connection::account::Account;
use crate::connection::request_memory::{ARRIVAL_DEADLINE, RequestMemoryExceeded};

/// Why a body couldn't be read.
#[derive(Debug)]
pub enum BodyError {
    /// The body is longer than the limit.
    TooLarge,
    /// The client's memory account is full.
    NoMemory,
    /// The access token expired or was revoked while the body was arriving.
    TokenExpired,
    /// The body didn't arrive within [`ARRIVAL_DEADLINE`].
    TimedOut,
    /// The client broke off the body.
    Broken(axum::Error),
}

impl Call {
    /// Reads a whole body of at most `bytes_max` bytes, which stays charged to the call's account
    /// until the request finishes.
    ///
    /// # Errors
    ///
    /// Fails with the [`BodyError`] to report to the client.
    pub fn read_body(
        &self,
        body: Body,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Bytes, BodyError>> {
        // The token was checked when the request's head arrived, but the body may come much later.
        let has_expired = || {
            let token_grant = self.token_grant();
            token_grant.is_some_and(|grant| self.handle().auth().has_expired(&grant.identity))
        };
        read(&self.account, body, bytes_max, has_expired)
    }
}

async fn read(
    account: &Account,
    mut body: Body,
    bytes_max: usize,
    has_expired: impl Fn() -> bool,
) -> Result<Bytes, BodyError> {
    // If the length was declared, we can reject the body before it arrives.
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(BodyError::TooLarge);
    }
    let collect = async {
        let mut share = account.share();
        let mut whole = Vec::new();
        while !body.is_end_stream() {
            let frame = body.frame().await;
            if has_expired() {
                return Err(BodyError::TokenExpired);
            }
            let Some(frame) = frame.transpose()? else {
                break;
            };
            let piece = frame.into_data().unwrap_or_default();
            let bytes = whole.len() + piece.len();
            if !share.grow_to(bytes) {
                return Err(BodyError::NoMemory);
            }
            if bytes > bytes_max {
                return Err(BodyError::TooLarge);
            }
            if whole.is_empty() && body.is_end_stream() {
                return Ok(piece);
            }
            // We copy each piece as it arrives, since it pins an entire connection buffer.
            whole.extend_from_slice(&piece);
        }
        Ok(whole.into_boxed_slice().into())
    };
    let read = wait_for_clients(Instant::now() + ARRIVAL_DEADLINE, collect).await;
    read.unwrap_or(Err(BodyError::TimedOut))
}

impl From<axum::Error> for BodyError {
    fn from(error: axum::Error) -> Self {
        if RequestMemoryExceeded::is_cause_of(&error) {
            Self::NoMemory
        } else {
            Self::Broken(error)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io;

    use admission::Purpose;
    use futures::stream;

    use super::*;
    use crate::connection::account::tests::{request, server};
    use crate::connection::request_memory::SMALL_BYTES_MAX;

    async fn read_unlimited(body: Body, bytes_max: usize) -> Result<Bytes, BodyError> {
        read(&Account::unlimited(), body, bytes_max, || false).await
    }

    #[tokio::test]
    async fn large_body_is_charged_until_request_completes() {
        let server = server();
        let send = async |account: &Account, bytes: usize| {
            read(account, vec![7; bytes].into(), usize::MAX, || false).await
        };
        let [small, large] = [(); 2].map(|()| request(&server, Purpose::Requests));
        assert!(send(&large, 1 << 20).await.is_ok());
        assert!(send(&small, SMALL_BYTES_MAX).await.is_ok());
        let rejected = send(&small, SMALL_BYTES_MAX + 1).await;
        assert!(matches!(rejected, Err(BodyError::NoMemory)));
        drop(large);
        assert!(send(&small, SMALL_BYTES_MAX + 1).await.is_ok());
    }

    #[tokio::test]
    async fn failed_wait_for_memory_is_told_apart_from_broken_body() {
        let failing =
            |error| Body::from_stream(stream::iter([Err::<Bytes, axum::BoxError>(error)]));
        let rejected = read_unlimited(failing(RequestMemoryExceeded.into()), 1).await;
        assert!(matches!(rejected, Err(BodyError::NoMemory)));
        let broken = read_unlimited(failing(io::Error::other("reset").into()), 1).await;
        assert!(matches!(broken, Err(BodyError::Broken(_))));
    }

    #[tokio::test]
    async fn body_chunks_do_not_pin_receive_buffers() {
        let buffer = Bytes::from(b"abc".to_vec());
        let pieces = (0..3).map(move |at| {
            assert!(buffer.is_unique(), "an earlier piece is still in memory");
            Ok::<_, io::Error>(buffer.slice(at..=at))
        });
        let body = Body::from_stream(stream::iter(pieces));
        assert_eq!(read_unlimited(body, 3).await.expect("a body"), "abc");
    }

    #[tokio::test]
    async fn body_is_rejected_if_access_token_expires_mid_upload() {
        // Expiry is checked twice: once after the data, and again at the end of the body.
        for (valid_checks, is_rejected) in [(0, true), (1, true), (2, false)] {
            let checks = Cell::new(0);
            let body = Body::from_stream(stream::iter([Ok::<_, io::Error>("{}")]));
            let has_expired = || checks.replace(checks.get() + 1) >= valid_checks;
            match read(&Account::unlimited(), body, 2, has_expired).await {
                Err(BodyError::TokenExpired) => assert!(is_rejected),
                other => assert!(!is_rejected && other.is_ok(), "{other:?}"),
            }
        }
    }

    #[tokio::test]
    async fn size_limit_applies_whether_or_not_length_is_declared() {
        let chunks = stream::repeat_with(|| Ok::<_, io::Error>(Bytes::from_static(&[b' '; 1024])));
        for body in [Body::from_stream(chunks), vec![b' '; 4097].into()] {
            let rejected = read_unlimited(body, 4096).await;
            assert!(matches!(rejected, Err(BodyError::TooLarge)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_request_body_times_out() {
        let begun = Instant::now();
        let body = Body::from_stream(stream::pending::<Result<Bytes, io::Error>>());
        let rejected = read_unlimited(body, 4096).await;
        assert!(matches!(rejected, Err(BodyError::TimedOut)));
        assert_eq!(begun.elapsed(), ARRIVAL_DEADLINE);
    }
}
