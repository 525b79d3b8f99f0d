//! Permits for decoding. An address decodes its compressed and its large messages one at a time,
//! with pauses. tonic only gets plain messages.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use tonic::Status;

use crate::grpc::Inflater;
use crate::user_pace::Pace;

/// Largest message in bytes that is decoded without a permit of its pool.
pub(super) const AT_ONCE_BYTES: usize = 64 * 1024;

/// Delivers bytes when their message has a permit. Dropping it releases the permit.
pub(super) type DecodePermit = mpsc::Receiver<Result<Bytes, Status>>;

/// Holds back the end of a message until it has a permit of `pace`. With `inflater`, `bytes` are a
/// whole compressed message, which may inflate to `bytes_max`.
///
/// A separate task takes the permits, because a client can stop the polls of its stream.
pub(super) fn acquire_permit(
    bytes: Bytes,
    inflater: Option<Inflater>,
    bytes_max: usize,
    pace: Option<Arc<Pace>>,
) -> DecodePermit {
    let (sender, permit) = mpsc::channel(1);
    tokio::spawn(async move {
        let plain = match &inflater {
            Some(inflater) => tokio::select! {
                biased;
                () = sender.closed() => return,
                plain = inflater.inflate(bytes, bytes_max) => plain,
            },
            None => Ok(bytes),
        };
        let decoding = async {
            if sender.send(plain).await.is_ok() && pace.is_some() {
                sender.closed().await;
            }
        };
        match &pace {
            Some(pace) => pace.run_large(decoding).await,
            None => decoding.await,
        }
    });
    permit
}
