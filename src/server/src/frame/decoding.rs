//! Decoding of compressed and of large requests, with permits of the encoding limiter. tonic only
//! gets plain messages.

use admission::Share;
use bytes::Bytes;
use tokio::sync::mpsc;
use tonic::Status;

use crate::encoding_limiter::INLINE_BYTES_MAX;
use crate::frame::compression::Inflater;

/// Delivers bytes when tonic may decode their message. Dropping it releases the permit.
pub(super) type DecodePermit = mpsc::Receiver<Result<Bytes, Status>>;

/// Holds back the last `bytes` of a large message until it has a permit.
///
/// A separate task takes the permit, because a client can stop the polls of its stream.
pub(super) fn acquire_permit(bytes: Bytes, share: Share) -> DecodePermit {
    let (sender, permit) = mpsc::channel(1);
    tokio::spawn(deliver(Ok(bytes), Some(share), sender));
    permit
}

/// Inflates a message to at most `bytes_max` bytes. A large result waits for a permit of `share`.
pub(super) fn inflate(
    message: Bytes,
    inflater: Inflater,
    bytes_max: usize,
    share: Option<Share>,
) -> DecodePermit {
    let (sender, permit) = mpsc::channel(1);
    tokio::spawn(async move {
        let plain = tokio::select! {
            biased;
            () = sender.closed() => return,
            plain = inflater.inflate(message, bytes_max) => plain,
        };
        drop(inflater);
        let is_large = plain
            .as_ref()
            .is_ok_and(|plain| plain.len() > INLINE_BYTES_MAX);
        deliver(plain, share.filter(|_| is_large), sender).await;
    });
    permit
}

/// Sends the bytes. With a `share`, holds one of its permits until the receiver is dropped.
async fn deliver(
    bytes: Result<Bytes, Status>,
    share: Option<Share>,
    sender: mpsc::Sender<Result<Bytes, Status>>,
) {
    let _permit = match share {
        Some(share) => tokio::select! {
            () = sender.closed() => return,
            permit = share.acquire(1) => Some(permit),
        },
        None => None,
    };
    if sender.send(bytes).await.is_ok() {
        sender.closed().await;
    }
}
