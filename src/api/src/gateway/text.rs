//! The text of a response's messages: a JSON object, which in a stream has a line of its own.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use prometheus_client::metrics::counter::Counter;
use prost_reflect::MessageDescriptor;
use tonic::Status;

use crate::conversions::{AT_ONCE_BYTES, convert};
use crate::gateway::json;
use crate::grpc::PREFIX_BYTES;
use crate::user_pace::Pace;

/// Translates the large messages of a stream. It is in the extensions of the request.
#[derive(Clone, Debug)]
pub(crate) struct JsonLines {
    pub(super) output: MessageDescriptor,
    /// Counts the bytes of gRPC.
    pub(super) sent: Counter,
}

impl JsonLines {
    /// The line for an uncompressed frame of gRPC, for the user with this pace.
    ///
    /// # Errors
    ///
    /// `Internal`: the frame has another type of message. End the response with this status.
    pub(crate) async fn of_frame(&self, frame: Bytes, pace: &Arc<Pace>) -> Result<Bytes, Status> {
        self.sent.inc_by(frame.len() as u64);
        line(self.output.clone(), frame.slice(PREFIX_BYTES..), async {
            Arc::clone(pace)
        })
        .await
    }
}

/// The line of a message in a stream.
pub(super) async fn line(
    output: MessageDescriptor,
    message: Bytes,
    pace: impl Future<Output = Arc<Pace>>,
) -> Result<Bytes, Status> {
    text(output, message, r#"{"result":"#, "}\n", pace).await
}

/// The JSON of a message between `before` and `after`. Only a large message needs the `pace` of its
/// client.
pub(super) async fn text(
    output: MessageDescriptor,
    message: Bytes,
    before: &'static str,
    after: &'static str,
    pace: impl Future<Output = Arc<Pace>>,
) -> Result<Bytes, Status> {
    let bytes = message.len();
    let write = move || {
        let mut text = BytesMut::from(before);
        json::write(&output, message, &mut text)?;
        text.extend_from_slice(after.as_bytes());
        Ok(text.freeze())
    };
    if bytes <= AT_ONCE_BYTES {
        write()
    } else {
        convert(pace.await, bytes, write).await
    }
}
