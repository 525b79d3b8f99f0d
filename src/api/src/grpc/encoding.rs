//! Compression of messages, as in grpc-go and so in etcd: a client that sends gzip gets gzip, even
//! if it accepts other encodings.
//!
//! tonic would inflate a request in one call, which can take seconds. So [`Inflater`] does it in
//! short steps.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use flate2::write::GzDecoder;
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use tokio::task::yield_now;
use tonic::Status;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataMap;

use crate::connection::request_memory::MemoryShare;
use crate::error::too_many_requests;

/// Length of a message's prefix: one byte for compression, four for the length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// The encoding of the client's messages.
const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// The encodings that the client accepts. tonic chooses among them.
const ACCEPTED: HeaderName = HeaderName::from_static("grpc-accept-encoding");

const GZIP: HeaderValue = HeaderValue::from_static("gzip");

/// Number of compressed bytes in one step. They can have 1,600 blocks or inflate to 2 MiB, which
/// takes a few milliseconds.
const STEP_BYTES: usize = 2 * 1024;

/// Memory of a decoder between two steps.
const DECODER_BYTES: usize = 80 * 1024;

/// Inflates the requests of one call. The largest one counts in the memory of the address until the
/// last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Inflater(Arc<Mutex<MemoryShare>>);

impl Inflater {
    pub(crate) fn new(share: MemoryShare) -> Self {
        Self(Arc::new(Mutex::new(share)))
    }

    /// Converts a compressed message to a plain one, both with their prefix. Each step takes a
    /// permit of the address.
    ///
    /// # Errors
    ///
    /// The message is invalid, or inflates to more than `bytes_max` bytes. The address has reached
    /// its memory limit.
    pub(crate) async fn inflate(&self, message: Bytes, bytes_max: usize) -> Result<Bytes, Status> {
        let pace = self.0.lock().pace();
        let mut rest = &message[PREFIX_BYTES..];
        let mut unfinished = None;
        loop {
            let step = async {
                let new = || {
                    Box::new(GzDecoder::new(
                        vec![0_u8; PREFIX_BYTES].limit(bytes_max).writer(),
                    ))
                };
                let mut decoder = unfinished.take().unwrap_or_else(new);
                let (piece, later) = rest.split_at(rest.len().min(STEP_BYTES));
                rest = later;
                let written = decoder.write_all(piece);
                let written = written.and_then(|()| {
                    if rest.is_empty() {
                        decoder.try_finish()
                    } else {
                        Ok(())
                    }
                });
                let output = decoder.get_mut().get_mut();
                written.map_err(|error| refusal(&error, output.remaining_mut() == 0, bytes_max))?;
                let working = if rest.is_empty() { 0 } else { DECODER_BYTES };
                if !self.0.lock().grow_to(output.get_ref().len() + working) {
                    return Err(too_many_requests());
                }
                if rest.is_empty() {
                    let plain = std::mem::take(output.get_mut());
                    // Many such messages fit into one read. The runtime must read other sockets
                    // between their decodings.
                    if plain.len() > STEP_BYTES {
                        yield_now().await;
                    }
                    return Ok(Some(plain));
                }
                unfinished = Some(decoder);
                Ok(None)
            };
            if let Some(mut plain) = pace.run_large(step).await? {
                let length =
                    u32::try_from(plain.len() - PREFIX_BYTES).map_err(|_| too_large(bytes_max))?;
                plain[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
                return Ok(plain.into());
            }
            yield_now().await;
        }
    }
}

/// The status for an error of the decoder, in the words of grpc-go.
fn refusal(error: &io::Error, is_full: bool, bytes_max: usize) -> Status {
    if is_full {
        return too_large(bytes_max);
    }
    Status::internal(format!(
        "grpc: failed to decompress the received message: {error}"
    ))
}

fn too_large(bytes_max: usize) -> Status {
    Status::resource_exhausted(format!(
        "grpc: received message after decompression larger than max {bytes_max}"
    ))
}

/// Sets the encoding of the response in the headers of a request. Returns whether the call needs an
/// [`Inflater`].
///
/// # Errors
///
/// The encoding of the client's messages is unsupported.
pub(crate) fn settle(headers: &mut HeaderMap) -> Result<bool, Status> {
    headers.remove(ACCEPTED);
    match headers.get(ENCODING).map(HeaderValue::as_bytes) {
        None | Some(b"" | b"identity") => Ok(false),
        Some(b"gzip") => {
            headers.remove(ENCODING);
            headers.insert(ACCEPTED, GZIP);
            Ok(true)
        }
        Some(other) => {
            let other = String::from_utf8_lossy(other);
            Err(Status::unimplemented(format!(
                "grpc: Decompressor is not installed for grpc-encoding {other:?}"
            )))
        }
    }
}

/// The encoding that [`settle`] has set in a request.
pub(crate) fn of_response(metadata: &MetadataMap) -> Option<CompressionEncoding> {
    AsRef::<HeaderMap>::as_ref(metadata)
        .contains_key(ACCEPTED)
        .then_some(CompressionEncoding::Gzip)
}
