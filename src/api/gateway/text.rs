//! The text of an answer's messages: a JSON object, which in a stream has a line of its own.

use bytes::{Bytes, BytesMut};
use prometheus_client::metrics::counter::Counter;
use prost_reflect::MessageDescriptor;
use tonic::Status;

use crate::conversions::convert;
use crate::gateway::json;
use crate::grpc::PREFIX_BYTES;

/// Translates the large messages of a stream. It is in the extensions of the request.
#[derive(Clone, Debug)]
pub(crate) struct JsonLines {
    pub(super) output: MessageDescriptor,
    /// Counts the bytes of gRPC.
    pub(super) sent: Counter,
}

impl JsonLines {
    /// The line for an uncompressed frame of gRPC.
    ///
    /// # Errors
    ///
    /// As [`json::write`].
    pub(crate) async fn of_frame(&self, frame: Bytes) -> Result<Bytes, Status> {
        self.sent.inc_by(frame.len() as u64);
        line(self.output.clone(), frame.slice(PREFIX_BYTES..)).await
    }
}

/// The line of a message in a stream.
pub(super) async fn line(output: MessageDescriptor, message: Bytes) -> Result<Bytes, Status> {
    text(output, message, r#"{"result":"#, "}\n").await
}

/// The JSON of a message between `before` and `after`.
pub(super) async fn text(
    output: MessageDescriptor,
    message: Bytes,
    before: &'static str,
    after: &'static str,
) -> Result<Bytes, Status> {
    let bytes = message.len();
    let write = move || {
        let mut text = BytesMut::from(before);
        json::write(&output, message, &mut text)?;
        text.extend_from_slice(after.as_bytes());
        Ok(text.freeze())
    };
    convert(bytes, write).await
}
