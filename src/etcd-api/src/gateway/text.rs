//! The text of a response's messages: a JSON object, which in a stream has a line of its own.

use bytes::{Bytes, BytesMut};
use prometheus_client::metrics::counter::Counter;
use prost_reflect::MessageDescriptor;
use tonic::Status;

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
    /// `Internal`: the frame has another type of message. End the response with this status.
    pub(crate) fn encode_frame(&self, frame: &Bytes) -> Result<Bytes, Status> {
        self.sent.inc_by(frame.len() as u64);
        line(&self.output, frame.slice(PREFIX_BYTES..))
    }
}

/// The line of a message in a stream.
pub(super) fn line(output: &MessageDescriptor, message: Bytes) -> Result<Bytes, Status> {
    let mut line = BytesMut::from(r#"{"result":"#);
    json::write(output, message, &mut line)?;
    line.extend_from_slice(b"}\n");
    Ok(line.freeze())
}

/// The JSON of a single message.
pub(super) fn text(output: &MessageDescriptor, message: Bytes) -> Result<Bytes, Status> {
    let mut text = BytesMut::new();
    json::write(output, message, &mut text)?;
    Ok(text.freeze())
}
