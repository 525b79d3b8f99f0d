//! The text of a response's messages: a JSON object, which in a stream has a line of its own.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use prost_reflect::MessageDescriptor;
use server::Counter;
use server::frame::PREFIX_BYTES;
use server::large_messages::JsonLines;
use tonic::Status;

use crate::gateway::json;

/// Translates the large messages of a stream, and adds their bytes in gRPC to `sent`.
pub(super) fn lines(output: MessageDescriptor, sent: Counter) -> JsonLines {
    JsonLines(Arc::new(move |frame| {
        sent.inc_by(frame.len() as u64);
        line(&output, frame.slice(PREFIX_BYTES..))
    }))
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
