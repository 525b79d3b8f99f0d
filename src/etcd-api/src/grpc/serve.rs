//! Serves a call of each shape: admits it, runs its handler, and encodes the response.
//!
//! We use tonic's decoder and encoder directly. Its `Grpc` server would only hand over a call after
//! decoding the request, and some checks have to come first.

use std::any::Any;
use std::future::ready;
use std::pin::pin;

use futures::{Stream, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Response};
use prost::Message;
use proto::Codec;
use proto::etcdserverpb::RangeRequest;
use server::audit::{AuditedRequest, AuditedResponse, Entry};
use server::frame::CallBody;
use server::large_messages::{JsonLines, LargeMessages, LargeResponse};
use server::methods::Method;
use server::{Call, Credentials, GrpcRequest, NotAdmitted};
use tonic::body::Body;
use tonic::codec::{Codec as _, EncodeBody, SingleMessageCompressionOverride};
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::{Code, Status, Streaming};

use crate::grpc::checks::{Admitted, Checks, Received};
use crate::grpc::leader::StreamEnd;
use crate::grpc::service_context::ServiceContext;
use crate::grpc::stream_handler::{StreamHandler, responses};

type Served = Result<Response<Body>, NotAdmitted>;

/// A call from either a connection or the gateway.
pub(crate) struct Incoming {
    pub(crate) request: GrpcRequest,
    /// What the gateway made of the request's headers.
    pub(crate) translated_metadata: Option<HeaderMap>,
    /// How the gateway renders the messages of a stream.
    pub(crate) json: Option<JsonLines>,
}

/// Everything that the handler of a request stream needs.
pub(super) struct Requests<T> {
    pub(super) call: Call,
    pub(super) credentials: Credentials,
    pub(super) messages: Streaming<T>,
    pub(super) end: StreamEnd,
    pub(super) large: LargeMessages,
}

impl From<GrpcRequest> for Incoming {
    fn from(request: GrpcRequest) -> Self {
        Self {
            request,
            translated_metadata: None,
            json: None,
        }
    }
}

impl Incoming {
    pub(super) fn metadata(&self) -> &HeaderMap {
        let translated = self.translated_metadata.as_ref();
        translated.unwrap_or(&self.request.head.headers)
    }

    /// Admits the call without reading any of its requests.
    pub(super) async fn admit_unread(
        &mut self,
        context: &ServiceContext,
    ) -> Result<Option<Admitted>, NotAdmitted> {
        let GrpcRequest { call, head, .. } = &mut self.request;
        let metadata = self.translated_metadata.as_ref().unwrap_or(&head.headers);
        let nothing = pin!(ready(Ok(Received::default())));
        Checks::new(context, head, metadata, nothing)
            .admit(call)
            .await
    }

    /// Admits a call that has a single request, and returns that request. This drops the head and
    /// the body, which would otherwise pin the connection's buffers for as long as the call lasts.
    async fn admit_one<T: Message + Default + AuditedRequest + 'static>(
        self,
        context: &ServiceContext,
    ) -> Result<(Call, T, Admitted), NotAdmitted> {
        let GrpcRequest {
            mut call,
            head,
            body,
        } = self.request;
        let (method, origin) = (call.method().expect(KNOWN), call.origin().cloned());
        let mut request = None;
        let admitted = {
            let receive = pin!(async {
                let request: &T = request.insert(only_message(decoded(context, body)).await?);
                let range = (request as &dyn Any).downcast_ref::<RangeRequest>();
                Ok(Received {
                    entry: Entry::from_call(origin, method, request),
                    is_serializable: method == Method::Range
                        && range.is_some_and(|range| range.serializable),
                })
            });
            let metadata = self.translated_metadata.as_ref().unwrap_or(&head.headers);
            Checks::new(context, &head, metadata, receive)
                .admit(&mut call)
                .await?
        };
        let (request, admitted) = request.zip(admitted).expect(KNOWN);
        Ok((call, request, admitted))
    }
}

const KNOWN: &str = "a call that has a handler is in the method table";

/// Serves a call that has one request and one response.
pub(super) async fn unary<T, A>(
    context: &ServiceContext,
    incoming: Incoming,
    handler: impl AsyncFnOnce(&Call, T) -> Result<A, Status>,
) -> Served
where
    T: Message + Default + AuditedRequest + 'static,
    A: Message + AuditedResponse + 'static,
{
    let (call, request, Admitted { record, entry, .. }) = incoming.admit_one(context).await?;
    let result = handler(&call, request).await;
    entry.end_call(result.as_ref().map(A::revision));
    if result.is_ok() {
        record.sent();
    }
    record.end(result.as_ref().map_or_else(Status::code, |_| Code::Ok));
    let response = result.and_then(|message| {
        let large = LargeResponse::of(call.account(), &message)?;
        let mut response = encoded(&call, stream::iter([Ok(message)]));
        large.map(|large| response.extensions_mut().insert(large));
        Ok(response)
    });
    Ok(response.unwrap_or_else(|status| call.account().reported(status).into_http()))
}

/// Serves a call that has one request and a stream of responses, which `begin` starts.
pub(super) async fn server_stream<T, C>(
    context: &ServiceContext,
    mut incoming: Incoming,
    begin: impl AsyncFnOnce(&Call, T, StreamEnd) -> Result<C, Status>,
) -> Served
where
    T: Message + Default + AuditedRequest + 'static,
    C: StreamHandler,
{
    let json = incoming.json.take();
    let (call, request, admitted) = incoming.admit_one(context).await?;
    let begun = begin(&call, request, context.stream_end(admitted.leader)).await;
    admitted.entry.end_call(begun.as_ref().map(|_| None));
    Ok(match begun {
        Ok(handler) => {
            let large = context.large_messages(&call, json);
            let responses = responses(handler, admitted.record, large.clone());
            with_channel(encoded(&call, responses), large)
        }
        Err(status) => {
            admitted.record.end(status.code());
            call.account().reported(status).into_http()
        }
    })
}

/// Serves a call that has streams in both directions.
pub(super) async fn bidi_stream<T, C>(
    context: &ServiceContext,
    mut incoming: Incoming,
    begin: impl FnOnce(Requests<T>) -> C,
) -> Served
where
    T: Message + Default + 'static,
    C: StreamHandler,
{
    let admitted = incoming.admit_unread(context).await?.expect(KNOWN);
    let credentials = incoming.request.call.credentials(incoming.metadata());
    let GrpcRequest { call, body, .. } = incoming.request;
    let large = context.large_messages(&call, incoming.json);
    let handler = begin(Requests {
        call: call.clone(),
        credentials,
        messages: decoded(context, body),
        end: context.stream_end(admitted.leader),
        large: large.clone(),
    });
    let responses = responses(handler, admitted.record, large.clone());
    Ok(with_channel(encoded(&call, responses), large))
}

fn decoded<T: Message + Default + 'static>(
    context: &ServiceContext,
    body: CallBody,
) -> Streaming<T> {
    // The body already decompresses messages and rejects oversized ones. If tonic's own limit were
    // any lower, it would reject valid ones.
    let bytes_max = Some(context.message_bytes_max());
    Streaming::new_request(Codec::<(), T>::default().decoder(), body, None, bytes_max)
}

async fn only_message<T>(mut messages: Streaming<T>) -> Result<T, Status> {
    let message = messages.message().await?;
    // Reading on makes the body report a second message or a truncated one.
    messages.message().await?;
    message.ok_or_else(|| Status::internal("the call has no request message"))
}

fn encoded<A: Message + 'static>(
    call: &Call,
    messages: impl Stream<Item = Result<A, Status>> + Send + 'static,
) -> Response<Body> {
    let mut response = Response::new(Body::new(EncodeBody::new_server(
        Codec::<A, ()>::default().encoder(),
        messages,
        call.compression(),
        SingleMessageCompressionOverride::default(),
        None,
    )));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    if call.compression().is_some() {
        headers.insert("grpc-encoding", HeaderValue::from_static("gzip"));
    }
    response
}

/// Tells the response body where to pick up the stream's large messages.
fn with_channel(mut response: Response<Body>, large: LargeMessages) -> Response<Body> {
    response.extensions_mut().insert(large);
    response
}
