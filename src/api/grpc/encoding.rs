//! Compression of messages, as in grpc-go and so in etcd: a client that sends gzip gets gzip, even if it accepts other
//! encodings.

use http::{HeaderMap, HeaderName, HeaderValue};
use tonic::Status;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataMap;

/// Length of a message's prefix: one byte for compression, four for the length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// The encoding of the client's messages.
const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// The encodings that the client accepts. tonic chooses among them.
const ACCEPTED: HeaderName = HeaderName::from_static("grpc-accept-encoding");

const GZIP: HeaderValue = HeaderValue::from_static("gzip");

/// Sets the encoding of the answer in the headers of a request.
///
/// # Errors
///
/// The encoding of the client's messages is unsupported.
pub(crate) fn settle(headers: &mut HeaderMap) -> Result<(), Status> {
    headers.remove(ACCEPTED);
    match headers.get(ENCODING).map(HeaderValue::as_bytes) {
        None | Some(b"" | b"identity") => Ok(()),
        Some(b"gzip") => {
            headers.insert(ACCEPTED, GZIP);
            Ok(())
        }
        Some(other) => {
            let other = String::from_utf8_lossy(other);
            Err(Status::unimplemented(format!("grpc: Decompressor is not installed for grpc-encoding {other:?}")))
        }
    }
}

/// The encoding that [`settle`] has set in a request.
pub(crate) fn of_answer(metadata: &MetadataMap) -> Option<CompressionEncoding> {
    AsRef::<HeaderMap>::as_ref(metadata).contains_key(ACCEPTED).then_some(CompressionEncoding::Gzip)
}
