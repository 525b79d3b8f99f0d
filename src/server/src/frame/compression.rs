//! Compresses and decompresses gRPC messages.
//!
//! We match the behavior of grpc-go, and therefore etcd: a client that sends gzip gets gzip back,
//! even if it accepts other encodings.
//!
//! tonic would do this work on a runtime thread, where it could take seconds. We run it through the
//! encoding limiter instead, except for small messages.

use std::io::{self, Write};
use std::sync::Arc;

use admission::Limit;
use admission::Share;
use bytes::{BufMut, Bytes};
use flate2::write::GzDecoder;
use futures::FutureExt;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;

use crate::connection::request_memory::MemoryShare;
use crate::error::status;
use crate::large_messages::LargeResponse;

/// The size of a gRPC message prefix, which is a one-byte compression flag followed by a four-byte
/// length.
pub const PREFIX_BYTES: usize = 5;

/// The header that names the encoding of the client's messages.
const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// The header that lists the encodings the client accepts. tonic picks the response encoding from
/// these.
const ACCEPTED: HeaderName = HeaderName::from_static("grpc-accept-encoding");

const GZIP: HeaderValue = HeaderValue::from_static("gzip");

/// The largest message we'll inflate without a permit. The limit applies both before and after
/// decompression, and keepalives and releases fit within it. Crafted input costs about a
/// microsecond per byte.
const SMALL_BYTES_MAX: usize = 512;

/// Decompresses the requests of one call. The largest request is charged to the client's memory
/// account until the call finishes.
#[derive(Clone, Debug)]
pub(crate) struct Inflater {
    memory: Arc<Mutex<MemoryShare>>,
    encoding: Share,
}

impl Inflater {
    pub(crate) fn new(memory: MemoryShare, encoding: Share) -> Self {
        Self {
            memory: Arc::new(Mutex::new(memory)),
            encoding,
        }
    }

    /// Decompresses `message`. Both the input and the output include the message prefix.
    ///
    /// # Errors
    ///
    /// Returns an error if the message is invalid, if it inflates to more than `bytes_max`, or if
    /// the client is at its memory limit.
    pub(crate) async fn inflate(&self, message: Bytes, bytes_max: usize) -> Result<Bytes, Status> {
        if message.len() <= SMALL_BYTES_MAX
            && let Ok(plain) = inflate(&message, bytes_max.min(SMALL_BYTES_MAX))
        {
            return Ok(plain);
        }
        let memory = Arc::clone(&self.memory);
        let job = move || {
            let plain = inflate(&message, bytes_max)?;
            if !memory.lock().grow_to(plain.len()) {
                return Err(status(Limit::ClientMemory));
            }
            Ok(plain)
        };
        self.encoding.run(job).await
    }
}

fn inflate(message: &[u8], bytes_max: usize) -> Result<Bytes, Status> {
    let mut decoder = GzDecoder::new(vec![0_u8; PREFIX_BYTES].limit(bytes_max).writer());
    let written = decoder
        .write_all(&message[PREFIX_BYTES..])
        .and_then(|()| decoder.try_finish());
    let output = decoder.get_mut().get_mut();
    written.map_err(|error| rejection(&error, output.remaining_mut() == 0, bytes_max))?;
    let mut plain = std::mem::take(output.get_mut());
    let length = u32::try_from(plain.len() - PREFIX_BYTES).map_err(|_| too_large(bytes_max))?;
    plain[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(plain.into())
}

/// Compresses a [`LargeResponse`] while holding a permit. tonic does the actual compression when we
/// poll the body.
pub(crate) async fn compress(mut response: Response<Body>, share: &Share) -> Response<Body> {
    if response
        .extensions_mut()
        .remove::<LargeResponse>()
        .is_none()
    {
        return response;
    }
    let (head, body) = response.into_parts();
    let job = || {
        let collected = body.collect().now_or_never();
        collected.unwrap_or_else(|| Err(Status::internal("failed to encode the response")))
    };
    match share.run(job).await {
        Ok(compressed) => Response::from_parts(head, Body::new(compressed)),
        Err(status) => status.into_http(),
    }
}

/// Converts a decoder error to a status, using grpc-go's wording.
fn rejection(error: &io::Error, is_full: bool, bytes_max: usize) -> Status {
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

/// Chooses the response encoding by rewriting the request's headers, and returns whether the call
/// needs an [`Inflater`].
pub(crate) fn accept_gzip(headers: &mut HeaderMap) -> bool {
    headers.remove(ACCEPTED);
    let is_gzip = headers.get(ENCODING) == Some(&GZIP);
    if is_gzip {
        headers.remove(ENCODING);
        headers.insert(ACCEPTED, GZIP);
    }
    is_gzip
}

/// Checks that a call's body doesn't need a decompressor other than gzip, which the router has
/// already taken care of.
///
/// # Errors
///
/// Returns grpc-go's error if the client uses an encoding that we don't support.
pub fn check_encoding(headers: &HeaderMap) -> Result<(), Status> {
    match headers.get(ENCODING).map(HeaderValue::as_bytes) {
        None | Some(b"" | b"identity") => Ok(()),
        Some(other) => {
            let other = String::from_utf8_lossy(other);
            Err(Status::unimplemented(format!(
                "grpc: Decompressor is not installed for grpc-encoding {other:?}"
            )))
        }
    }
}
