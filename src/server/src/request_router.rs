//! Builds each request's [`Call`], and hands gRPC calls straight to their service and everything
//! else to the HTTP router.
//!
//! gRPC calls skip the HTTP router because every layer measurably slows down puts and gets.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use futures::future::{self, BoxFuture};
use http::request::Parts;
use http::{Request, StatusCode, Version};
use http_body::Body;
use http_body_util::Either;
use model::Identity;
use node::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tower::Service;

use crate::apis::{GrpcFuture, GrpcHandler, GrpcRequest};
use crate::audit::SharedOrigin;
use crate::auth::Credentials;
use crate::auth::client_info::ClientInfo;
use crate::call::{Call, Destination, Operation, check_memory_and_headers};
use crate::connection::activity::{ActiveRequest, Activity};
use crate::connection::admission::network;
use crate::connection::backpressure::{self, AdmittedBody, Framing};
use crate::connection::read_ahead::{ReadAhead, RequestBody};
use crate::connection::receive_windows::IncomingBody;
use crate::connection::unread_body;
use crate::encoding_limiter::share_of;
use crate::frame::compression::{Inflater, compress};
use crate::frame::{CallBody, Inbound, STREAMS};
use crate::methods::Method;
use crate::paths::is_probe;
use crate::request_ids::ClientIds;
use crate::request_log::RequestLog;
use crate::response::{Pending, ResponseFuture};
use crate::rest_operations::RestOperations;
use crate::served_apis::ServedApis;
use crate::traces::RequestSpan;
use crate::wake_queue::Task;

/// The future for a routed request. The boxed variant is for requests that have to wait before
/// their handler runs.
pub(crate) type Routed =
    future::Either<ResponseFuture, BoxFuture<'static, <ResponseFuture as Future>::Output>>;

/// The handlers that all connections share.
pub(crate) struct Routes {
    pub(crate) grpc: GrpcHandler,
    pub(crate) http: Router,
    /// The same routes as `http`, with CORS.
    pub(crate) cross_origin: Router,
    /// Answers CORS preflights, whatever their path.
    pub(crate) preflight: Router,
    pub(crate) rest_operations: &'static RestOperations,
    /// The subset of `http` for sockets that only serve metrics and health checks.
    pub(crate) monitoring: Router,
}

/// Routes the requests of one connection. It's cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct RequestRouter {
    pub(crate) routes: Arc<Routes>,
    pub(crate) client: Arc<ClientInfo>,
}

impl RequestRouter {
    pub(crate) fn activity(&self) -> &Activity {
        self.client.activity()
    }

    fn handle(&self) -> &Handle {
        self.client.context.coordinator.handle()
    }

    /// Starts serving a request. `task` is the task that will poll the result.
    pub(crate) fn route(&self, request: Request<IncomingBody>, task: Task) -> Routed {
        if !self.handle().auth().is_enabled() {
            return self.open(request, task, Some(&Identity::default()));
        }
        let identity = Credentials::cached_user(
            request.headers(),
            self.client.common_name.as_deref(),
            self.handle(),
            &self.client.context.options.access_tokens,
        );
        if identity.is_none()
            && let Some(credentials) = Credentials::from_signed_token(request.headers())
            && let Some(permit) = self.activity().early_check()
        {
            let checked = self
                .clone()
                .open_after_check(request, task, credentials, permit);
            return future::Either::Right(Box::pin(checked));
        }
        self.open(request, task, identity.as_ref())
    }

    /// Verifies a JWT that we haven't seen before, and then serves the request.
    ///
    /// We verify the token first so that the user's request doesn't depend on the anonymous
    /// account, which other clients can fill up. The request isn't charged to any account in the
    /// meantime, so it has to hold the connection's `permit`.
    async fn open_after_check(
        self,
        request: Request<IncomingBody>,
        task: Task,
        credentials: Credentials,
        permit: OwnedSemaphorePermit,
    ) -> <ResponseFuture as Future>::Output {
        let checking = (permit, self.activity().begin());
        let access_tokens = &self.client.context.options.access_tokens;
        let identity = credentials.checked_user(self.handle(), access_tokens).await;
        if identity.is_none() {
            // Checking a forged signature can take milliseconds, so yield before the next check.
            tokio::task::yield_now().await;
        }
        let response = self.open(request, task, identity.as_ref());
        drop(checking);
        response.await
    }

    /// Charges the request to the account of `payer`, and serves it once it has been granted
    /// memory.
    fn open(&self, request: Request<IncomingBody>, task: Task, payer: Option<&Identity>) -> Routed {
        let (mut head, mut body) = request.into_parts();
        let destination =
            Destination::resolve(&mut head, &self.client, self.routes.rest_operations);
        let is_open = !self.handle().auth().is_enabled() && !destination.is_protected;
        if is_open && !self.activity().is_known() {
            self.activity().mark_trusted();
        }
        let active_request = self.activity().begin();
        let accounts = &self.client.accounts;
        let address = destination.forwarded_for.map_or(accounts.address, network);
        let account = accounts.open_at(address, payer, destination.operation.purpose());
        let must_wait = !account.is_admitted() && account.may_wait() && !is_probe(head.uri.path());
        let call = Call::new(destination, Arc::clone(&self.client), account, task);
        if !must_wait {
            return future::Either::Left(self.respond(call, head, body, active_request));
        }
        let router = self.clone();
        future::Either::Right(Box::pin(async move {
            backpressure::admit(&call.account, &head, &mut body).await;
            router.respond(call, head, body, active_request).await
        }))
    }

    fn respond(
        &self,
        mut call: Call,
        head: Parts,
        body: IncomingBody,
        active_request: ActiveRequest,
    ) -> ResponseFuture {
        let Destination {
            operation,
            forwarded_for,
            is_protected,
            ..
        } = call.destination;
        // Probes and metrics scrapes are too frequent to trace or log, and their spans and log
        // lines wouldn't be useful.
        let path = head.uri.path();
        let is_grpc = matches!(operation, Operation::Grpc(_));
        let calls_api = is_grpc || path.starts_with("/v1/") || path.starts_with("/v3");
        let span = calls_api.then(|| begin_span(&call, &head)).flatten();
        let trace_of_span = span.as_ref().map(RequestSpan::trace_id);
        let log = calls_api
            .then(|| RequestLog::begin(&head, forwarded_for, trace_of_span))
            .flatten();
        let needs_authentication = self.handle().auth().is_enabled();
        call.origin = self.client.context.options.audit.clone().map(|audit| {
            SharedOrigin::new(
                audit,
                self.client.peer,
                forwarded_for,
                self.client.common_name.clone(),
                operation.is_gateway(),
                ClientIds::new(&head.headers, trace_of_span),
                needs_authentication,
            )
        });
        call.is_untrusted = is_protected && !needs_authentication;

        let (account, task) = (call.account.clone(), call.task.clone());
        let has_memory = check_memory_and_headers(&call, &head).is_ok();
        let body = if has_memory {
            charged(body, &call, &head)
        } else {
            Either::Left(AdmittedBody::EMPTY)
        };
        let response = if is_grpc {
            let sent = call.context().metrics.traffic.sent.clone();
            let response = finished_unless(has_memory, self.call_grpc(call, head, body));
            Pending::Grpc { response, sent }
        } else {
            Pending::Http(finished_unless(
                has_memory,
                self.call_http(call, head, body),
            ))
        };
        ResponseFuture {
            response,
            span,
            log,
            active_request: Some(active_request),
            while_authenticating: (is_protected && needs_authentication)
                .then(|| self.handle().clone()),
            account,
            task,
        }
    }

    fn call_grpc(&self, call: Call, head: Parts, body: RequestBody) -> GrpcFuture {
        let (context, account) = (call.context(), &call.account);
        let encoding = share_of(self.handle(), account);
        let compressing = call.compression().map(|_| encoding.clone());
        let mut body = Inbound::new(
            Either::Left(body),
            head.uri.path(),
            context.options.message_bytes_max,
            context.metrics.traffic.received.clone(),
            Some(account.share()),
        )
        .limited_by(encoding);
        if let Some(encoding) = &compressing {
            body = body.inflating(Inflater::new(account.share(), encoding.clone()));
        }
        let response = (self.routes.grpc)(GrpcRequest {
            call,
            head,
            body: CallBody(body),
        });
        match compressing {
            Some(encoding) => {
                Box::pin(async move { Ok(compress(response.await?, &encoding).await) })
            }
            None => response,
        }
    }

    fn call_http(
        &self,
        call: Call,
        mut head: Parts,
        body: RequestBody,
    ) -> BoxFuture<'static, Result<Response, Infallible>> {
        let mut router = match self.client.apis {
            ServedApis::Monitoring => self.routes.monitoring.clone(),
            ServedApis::Grpc => return Box::pin(future::ok(only_grpc())),
            _ if matches!(call.destination.operation, Operation::Preflight) => {
                self.routes.preflight.clone()
            }
            _ if call.context().access.lists_origin(&head.headers) => {
                self.routes.cross_origin.clone()
            }
            ServedApis::Everything | ServedApis::Http => self.routes.http.clone(),
        };
        head.extensions.insert(call);
        if body.is_end_stream() {
            return Box::pin(router.call(Request::from_parts(head, axum::body::Body::empty())));
        }
        let (request, remainder) = unread_body::watched(Request::from_parts(head, body));
        let response = router.call(request);
        Box::pin(async move {
            let mut response = response.await?;
            remainder.read(response.headers_mut()).await;
            Ok(response)
        })
    }
}

impl std::fmt::Debug for Routes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Routes").finish_non_exhaustive()
    }
}

/// Starts the request's span, or returns `None` if the request isn't traced.
fn begin_span(call: &Call, head: &Parts) -> Option<RequestSpan> {
    let mut span = call
        .context()
        .options
        .traces
        .as_ref()?
        .begin(&head.headers)?;
    let path = head.uri.path();
    match call.destination.operation {
        Operation::Grpc(_) => span.describe_call(path),
        Operation::Gateway(_) => {
            span.describe_request(head, Method::from_gateway_path(path).map(|_| path))
        }
        Operation::Rest(Some(operation)) => span.describe_request(head, Some(&operation.route)),
        _ => span.describe_request(head, None),
    }
    Some(span)
}

/// Wraps the request's body so that it waits for memory in the call's account. HTTP/2 request
/// streams are [read ahead](ReadAhead).
fn charged(body: IncomingBody, call: &Call, head: &Parts) -> RequestBody {
    // The reflection service has streams too, but it isn't in the method table.
    let is_stream = head.version == Version::HTTP_2
        && call.method().map_or_else(
            || STREAMS.contains(&head.uri.path()),
            Method::has_request_stream,
        );
    if is_stream {
        return Either::Right(ReadAhead::new(body, call.account.share()));
    }
    let framing = match call.destination.operation {
        Operation::Grpc(_) => Framing::GRPC,
        _ => Framing::Http,
    };
    let bytes_max = call.context().options.message_bytes_max;
    Either::Left(AdmittedBody::new(
        body,
        call.account.clone(),
        framing,
        bytes_max,
    ))
}

/// Renders the rejection right away if the request has no memory. Otherwise, a flood of such
/// requests would keep their heads and futures, uncounted, until their tasks got to run.
fn finished_unless<T: Send + 'static>(
    has_memory: bool,
    mut response: BoxFuture<'static, T>,
) -> BoxFuture<'static, T> {
    if !has_memory && let Some(rejection) = (&mut response).now_or_never() {
        return Box::pin(future::ready(rejection));
    }
    response
}

/// Returns the response to an HTTP request on a socket that only serves gRPC.
fn only_grpc() -> Response {
    let text = "this address only serves gRPC; send HTTP requests to an address in \
         --listen-client-http-urls\n";
    (StatusCode::NOT_FOUND, text).into_response()
}
