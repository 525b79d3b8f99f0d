//! Translates an HTTP request into gRPC metadata and messages.

use admission::Limit;
use admission::Share;
use axum::body::Body;
use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use model::Rejection;
use prost_reflect::MessageDescriptor;
use server::encoding_limiter::convert;
use server::error::status;
use server::frame::TranslatedBody;
use server::{BodyError, Call, JSON_FACTOR, MemoryShare};
use tonic::Status;

use crate::gateway::json;
use crate::gateway::messages::{Objects, too_large};
use crate::gateway::routes::{Requests, Route};
use crate::grpc::CONDITIONAL_HEADERS;

/// Headers with this prefix are passed on as metadata.
const METADATA_PREFIX: &str = "grpc-metadata-";

/// Tells the services that a request came through the gateway. Its value is the client's `Accept`
/// header.
const OF_GATEWAY: HeaderName = HeaderName::from_static("grpcgateway-accept");

/// The cost we charge for each JSON object, in bytes. Conversion gets slower the more deeply
/// objects are nested.
const OBJECT_BYTES: usize = 1024;

pub(crate) fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    metadata.insert("te", HeaderValue::from_static("trailers"));
    for (name, value) in headers {
        let own = name
            .as_str()
            .strip_prefix(METADATA_PREFIX)
            .filter(|own| !own.starts_with("grpc-"));
        if let Some(own) = own
            .and_then(|own| HeaderName::try_from(own).ok())
            .filter(|own| *own != CONTENT_TYPE)
        {
            metadata.append(own, value.clone());
        }
    }
    // We pass on the conditional headers so that the services can reject them.
    for name in CONDITIONAL_HEADERS.iter().chain(&[AUTHORIZATION]) {
        if let Some(value) = headers.get(name) {
            metadata.insert(name, value.clone());
        }
    }
    let accepted = headers
        .get(ACCEPT)
        .cloned()
        .unwrap_or_else(|| HeaderValue::from_static("*/*"));
    metadata.insert(OF_GATEWAY, accepted);
    metadata
}

/// Translates a request body into gRPC messages, each limited to roughly `message_bytes_max`.
///
/// Nothing is read until the result is polled, which happens once the call has passed the checks on
/// its head.
pub(super) fn translate(
    route: &Route,
    call: &Call,
    body: Body,
    message_bytes_max: usize,
    encoding: Share,
) -> TranslatedBody {
    let bytes_max = message_bytes_max.saturating_mul(JSON_FACTOR);
    let input = route.input.clone();
    let messages = match route.requests {
        Requests::One => {
            let call = call.clone();
            stream::once(async move {
                let text = call.read_body(body, bytes_max).await;
                let text = text.map_err(|error| status_of(error, bytes_max))?;
                message(&input, text, &encoding).await.map(Frame::data)
            })
            .boxed()
        }
        Requests::Stream { ends_call } => {
            let messages = translate_each(input, body, bytes_max, call.account().share(), encoding);
            let more = if ends_call {
                stream::empty().boxed()
            } else {
                stream::pending().boxed()
            };
            messages
                .map(|message| message.map(Frame::data))
                .chain(more)
                .boxed()
        }
    };
    StreamBody::new(messages)
}

async fn message(
    input: &MessageDescriptor,
    text: Bytes,
    encoding: &Share,
) -> Result<Bytes, Status> {
    let input = input.clone();
    let bytes = text
        .len()
        .saturating_add(json::objects(&text).saturating_mul(OBJECT_BYTES));
    let conversion = move || json::frame(&json::parse(&input, &text)?);
    convert(encoding, bytes, conversion).await
}

fn status_of(error: BodyError, bytes_max: usize) -> Status {
    match error {
        BodyError::TooLarge => too_large(bytes_max),
        BodyError::NoMemory => status(Limit::ClientMemory),
        BodyError::TokenExpired => status(Rejection::InvalidAuthToken),
        BodyError::TimedOut => Status::deadline_exceeded("timed out reading the request body"),
        BodyError::Broken(error) => {
            Status::invalid_argument(format!("failed to read the request body: {error}"))
        }
    }
}

/// Translates each object in the body, stopping at the end of the body or at the first error.
fn translate_each(
    input: MessageDescriptor,
    body: Body,
    bytes_max: usize,
    share: MemoryShare,
    encoding: Share,
) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let reading = Reading {
        body,
        objects: Objects::new(bytes_max),
        input,
        share,
        encoding,
    };
    stream::try_unfold(reading, |mut reading| async move {
        Ok(reading.next().await?.map(|message| (message, reading)))
    })
}

struct Reading {
    body: Body,
    objects: Objects,
    input: MessageDescriptor,
    /// Accounts for the memory that `objects` uses.
    share: MemoryShare,
    encoding: Share,
}

impl Reading {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(object) = self.objects.next()? {
                return message(&self.input, object, &self.encoding).await.map(Some);
            }
            match self
                .body
                .frame()
                .await
                .map(|frame| frame.map_err(BodyError::from))
            {
                Some(Ok(frame)) => frame.data_ref().map_or((), |data| self.objects.push(data)),
                Some(Err(BodyError::NoMemory)) => {
                    return Err(status(Limit::ClientMemory));
                }
                // The client disconnected partway through the body, so it doesn't need a response.
                Some(Err(_)) => return Ok(None),
                None if self.objects.is_empty() => return Ok(None),
                None => {
                    return Err(Status::invalid_argument(
                        "request body was cut off in the middle of a JSON object",
                    ));
                }
            }
            if !self.share.grow_to(self.objects.bytes()) {
                return Err(status(Limit::ClientMemory));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use admission::{FairLimiter, Tenant};
    use futures::FutureExt;

    use super::*;
    use crate::gateway::routes::Routes;

    #[tokio::test]
    async fn short_body_waits_for_permit_when_it_contains_many_objects() {
        let routes = Routes::new();
        let encoding = FairLimiter::new(1, 1).share(Tenant::Trusted);
        let busy = encoding.acquire(1).await;
        let input = &routes.find("kv/txn").expect("a route").input;
        let text = |objects: usize| {
            Bytes::from(format!("{{\"compare\":[{}{{}}]}}", "{},".repeat(objects)))
        };
        assert!(message(input, text(10), &encoding).now_or_never().is_some());
        assert!(
            message(input, text(100), &encoding)
                .now_or_never()
                .is_none()
        );
        drop(busy);
        assert!(message(input, text(100), &encoding).await.is_ok());
    }

    #[test]
    fn gateway_forwards_only_metadata_headers() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("authorization", "token"),
            ("grpc-metadata-hasleader", "true"),
            ("grpc-metadata-grpc-encoding", "gzip"),
            ("grpc-metadata-content-type", "text/plain"),
            ("cookie", "secret"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        let metadata = metadata(&headers);
        let has = |name: &str, value: &str| metadata.get(name).is_some_and(|found| found == value);
        assert!(
            has("authorization", "token")
                && has("hasleader", "true")
                && has("grpcgateway-accept", "*/*")
        );
        assert!(has("content-type", "application/grpc") && has("te", "trailers"));
        assert_eq!(metadata.len(), 5, "{metadata:?}");
    }

    #[test]
    fn stalled_request_body_counts_as_exceeded_deadline() {
        assert_eq!(
            status_of(BodyError::TimedOut, 10).code(),
            tonic::Code::DeadlineExceeded
        );
    }
}
