//! Routes gRPC calls straight to their service, and everything else to the HTTP router.
//!
//! gRPC calls skip the HTTP router because every layer measurably slows down puts and gets.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;

use axum::response::IntoResponse;
use futures::future::{self, BoxFuture};
use http::header::{ACCEPT, CONTENT_TYPE, RETRY_AFTER};
use http::{Method, Request, Response, StatusCode, Uri, Version};
use http_body::Body;
use http_body_util::Either;
use hyper::body::Incoming;
use hyper::service::Service;
use model::Identity;
use node::{Handle, Limit};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;
use tower::Service as _;

use crate::access::GuardedRouter;
use crate::apis::{ApiContext, GrpcHandler};
use crate::auth::client_info::ClientInfo;
use crate::auth::{AccessTokens, Credentials};
use crate::connection::account::{Account, Accounts, ConnectionAccounts, report_rejection};
use crate::connection::activity::{ActiveRequest, Activity};
use crate::connection::admission::{admit_call, network};
use crate::connection::backpressure::{self, AdmittedBody, Framing};
use crate::connection::purpose::purpose_of;
use crate::connection::read_ahead::{ReadAhead, RequestBody};
use crate::connection::receive_windows::IncomingBody;
use crate::connection::unread_body;
use crate::encoding_limiter::share_of;
use crate::error::status;
use crate::frame::compression::{self, Inflater, compress};
use crate::frame::{CallBody, Inbound, STREAMS};
use crate::methods;
use crate::namespace_header::rewrite_namespace;
use crate::paths::is_probe;
use crate::protected_mode::{self, Untrusted};
use crate::request_log::RequestLog;
use crate::response::{Pending, ResponseBody, ResponseFuture};
use crate::rest_operations::{NoMemory, RestOperations};
use crate::served_apis::ServedApis;
use crate::traces::{RequestSpan, Traces};
use crate::traffic::Traffic;

/// The maximum number of request headers, which matches hyper's limit for HTTP/1. Each header takes
/// up about 150 bytes until the response is complete.
const HEADERS_MAX: usize = 100;

/// The future for a routed request. The boxed variant is for requests that have to wait before
/// their handler runs.
pub(crate) type Routed =
    future::Either<ResponseFuture, BoxFuture<'static, <ResponseFuture as Future>::Output>>;

/// Routes the requests of one connection. It's cheap to clone.
#[derive(Clone)]
pub(crate) struct RequestRouter {
    routes: Arc<Routes>,
    apis: ServedApis,
    client: ClientInfo,
}

struct Routes {
    accounts: Arc<Accounts>,
    handle: Handle,
    grpc: GrpcHandler,
    http: GuardedRouter,
    rest_operations: &'static RestOperations,
    /// The subset of `http` for sockets that only serve metrics and health checks.
    monitoring: axum::Router,
    traffic: Traffic,
    traces: Option<Traces>,
    access_tokens: AccessTokens,
    message_bytes_max: usize,
}

#[derive(Clone, Copy)]
struct Destination {
    speaks_grpc: bool,
    /// The gRPC method being called, either directly or through the gateway.
    called: Option<methods::Method>,
    /// Whether protected mode keeps this client out while authentication is disabled.
    is_protected: bool,
}

impl RequestRouter {
    pub(crate) fn new(
        context: &ApiContext,
        grpc: GrpcHandler,
        http: GuardedRouter,
        rest_operations: &'static RestOperations,
        monitoring: axum::Router,
        accounts: Arc<Accounts>,
    ) -> Self {
        let routes = Arc::new(Routes {
            accounts,
            handle: context.coordinator.handle().clone(),
            grpc,
            http,
            rest_operations,
            monitoring,
            traffic: context.metrics.traffic.clone(),
            traces: context.options.traces.clone(),
            access_tokens: context.options.access_tokens.clone(),
            message_bytes_max: context.options.message_bytes_max,
        });
        Self {
            routes,
            apis: ServedApis::default(),
            client: ClientInfo::default(),
        }
    }

    /// Restricts the router to `apis`.
    pub(crate) fn serving(self, apis: ServedApis) -> Self {
        Self { apis, ..self }
    }

    /// Returns whether authentication is enabled.
    pub(crate) fn needs_authentication(&self) -> bool {
        self.routes.handle.auth().is_enabled()
    }

    /// Fails the writes that are still in flight, so that their requests can respond.
    pub(crate) fn interrupt_writes(&self) {
        self.routes.handle.cluster().interrupt_writes();
    }

    pub(crate) fn to(self, client: ClientInfo) -> Self {
        Self { client, ..self }
    }

    pub(crate) const fn activity(&self) -> &Activity {
        &self.client.activity
    }

    pub(crate) fn accounts_of(
        &self,
        address: IpAddr,
        activity: &Activity,
    ) -> Arc<ConnectionAccounts> {
        Arc::new(ConnectionAccounts::new(
            Arc::clone(&self.routes.accounts),
            address,
            activity.clone(),
        ))
    }

    pub(crate) fn route(&self, request: Request<IncomingBody>) -> Routed {
        let needs_authentication = self.needs_authentication();
        let identity = if needs_authentication {
            Credentials::cached_user(
                request.headers(),
                self.client.certificate.as_ref(),
                &self.routes.handle,
                &self.routes.access_tokens,
            )
        } else {
            Some(Identity::default())
        };
        if identity.is_none()
            && let Some(credentials) = Credentials::from_signed_token(request.headers())
            && let Some(permit) = self.client.activity.early_check()
        {
            return future::Either::Right(Box::pin(self.clone().respond_after_check(
                request,
                credentials,
                permit,
            )));
        }
        self.admit(request, needs_authentication, identity.as_ref())
    }

    /// Verifies a JWT that we haven't seen before, and then serves the request.
    ///
    /// We verify the token first so that the user's request doesn't depend on the anonymous
    /// account, which other clients can fill up. The request isn't charged to any account in the
    /// meantime, so it has to hold the connection's `permit`.
    async fn respond_after_check(
        self,
        request: Request<IncomingBody>,
        credentials: Credentials,
        permit: OwnedSemaphorePermit,
    ) -> <ResponseFuture as Future>::Output {
        let checking = (permit, self.client.activity.begin());
        let identity = credentials
            .checked_user(&self.routes.handle, &self.routes.access_tokens)
            .await;
        if identity.is_none() {
            // Checking a forged signature can take milliseconds, so yield before the next check.
            tokio::task::yield_now().await;
        }
        let response = self.admit(request, true, identity.as_ref());
        drop(checking);
        response.await
    }

    /// Serves the request once it has been granted memory.
    fn admit(
        &self,
        mut request: Request<IncomingBody>,
        needs_authentication: bool,
        identity: Option<&Identity>,
    ) -> Routed {
        let destination = self.resolve(&mut request);
        if !needs_authentication && !destination.is_protected && !self.client.activity.is_known() {
            self.client.activity.mark_trusted();
        }
        let active_request = self.client.activity.begin();
        let purpose = purpose_of(&request, destination.called, self.routes.rest_operations);
        let forwarded_for = self.client.forwarded_for(request.headers());
        let accounts = &self.client.accounts;
        let account = match forwarded_for {
            Some(client) => accounts.open_at(network(client), identity, purpose),
            None => accounts.open(identity, purpose),
        };
        if account.is_admitted() || !account.may_wait() || is_probe(request.uri().path()) {
            return future::Either::Left(self.respond(
                request,
                destination,
                forwarded_for,
                account,
                active_request,
            ));
        }
        let router = self.clone();
        future::Either::Right(Box::pin(async move {
            backpressure::admit(&account, &mut request).await;
            router
                .respond(request, destination, forwarded_for, account, active_request)
                .await
        }))
    }

    /// Works out where the request is going. An HTTP path is normalized first, so that every stage
    /// sees the same operation.
    fn resolve(&self, request: &mut Request<IncomingBody>) -> Destination {
        let speaks_grpc =
            matches!(self.apis, ServedApis::Everything | ServedApis::Grpc) && is_grpc(request);
        let called = if speaks_grpc {
            methods::Method::from_grpc_path(request.uri().path())
        } else {
            if let Some(uri) = with_one_slash(request.uri()) {
                *request.uri_mut() = uri;
            }
            rewrite_namespace(self.routes.rest_operations, request);
            methods::Method::from_gateway_path(request.uri().path())
        };
        let is_protected = self.apis != ServedApis::Monitoring
            && !self.client.is_trusted(request.headers())
            && protected_mode::covers(self.routes.handle.config().protection, request.uri().path());
        Destination {
            speaks_grpc,
            called,
            is_protected,
        }
    }

    fn respond(
        &self,
        mut request: Request<IncomingBody>,
        destination: Destination,
        forwarded_for: Option<IpAddr>,
        account: Account,
        active_request: ActiveRequest,
    ) -> ResponseFuture {
        let routes = &*self.routes;
        let Destination {
            speaks_grpc,
            called,
            is_protected,
        } = destination;
        // Probes and metrics scrapes are too frequent to trace or log, and their spans and log
        // lines wouldn't be useful.
        let path = request.uri().path();
        let calls_api = speaks_grpc || path.starts_with("/v1/") || path.starts_with("/v3");
        let span = calls_api
            .then(|| routes.begin_span(&request, destination))
            .flatten();
        let trace_of_span = span.as_ref().map(RequestSpan::trace_id);
        let log = calls_api
            .then(|| RequestLog::begin(&request, forwarded_for, trace_of_span))
            .flatten();
        self.client
            .mark(&mut request, called, speaks_grpc, forwarded_for);
        let needs_authentication = self.needs_authentication();
        self.client.mark_for_audit(
            &mut request,
            forwarded_for,
            trace_of_span,
            needs_authentication,
        );
        let is_untrusted = is_protected && !needs_authentication;
        if is_untrusted {
            request.extensions_mut().insert(Untrusted);
        }
        let lacks_memory = !account.is_admitted() && !is_probe(request.uri().path());
        if lacks_memory {
            request.extensions_mut().insert(NoMemory);
        }
        let response = if lacks_memory && !routes.is_from_event_source(&request) {
            account.scope(|| routes.reject(speaks_grpc))
        } else if request.headers().len() > HEADERS_MAX {
            Pending::Http(Box::pin(std::future::ready(Ok(
                StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE.into_response(),
            ))))
        } else if speaks_grpc && is_untrusted {
            routes.reject_untrusted_call()
        } else if speaks_grpc {
            let request = routes.with_body(request, called, Framing::GRPC, &account);
            routes.call_grpc(request, called, &account)
        } else {
            let request = routes.with_body(request, called, Framing::Http, &account);
            routes.call_http(request, self.apis, &account)
        };
        ResponseFuture {
            response,
            span,
            log,
            active_request: Some(active_request),
            while_authenticating: (is_protected && needs_authentication)
                .then(|| routes.handle.clone()),
            account,
        }
    }
}

impl std::fmt::Debug for RequestRouter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RequestRouter").finish_non_exhaustive()
    }
}

impl Service<Request<Incoming>> for RequestRouter {
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = Routed;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        self.route(request.map(IncomingBody::Left))
    }
}

impl Routes {
    /// Starts the request's span, or returns `None` if the request isn't traced.
    fn begin_span<B>(&self, request: &Request<B>, destination: Destination) -> Option<RequestSpan> {
        let mut span = self.traces.as_ref()?.begin(request.headers())?;
        let path = request.uri().path();
        if destination.speaks_grpc {
            span.describe_call(path);
        } else if destination.called.is_some() {
            span.describe_request(request, Some(path));
        } else {
            let operation = self.rest_operations.find(request.method(), path);
            span.describe_request(request, operation.map(|operation| operation.route.as_str()));
        }
        Some(span)
    }

    fn call_grpc(
        &self,
        request: Request<RequestBody>,
        called: Option<methods::Method>,
        account: &Account,
    ) -> Pending {
        let Traffic { received, sent } = &self.traffic;
        let (mut head, body) = request.into_parts();
        let admitted = match admit_call(called, &head.extensions) {
            Ok(()) => compression::settle(&mut head.headers),
            Err(exceeded) => Err(account.scope(|| Status::from(exceeded))),
        };
        let body = Inbound::new(
            Either::Left(body),
            head.uri.path(),
            self.message_bytes_max,
            received.clone(),
            Some(account.share()),
        )
        .limited_by(share_of(&self.handle, account));
        let call = |body| (self.grpc)(Request::from_parts(head, CallBody(body)));
        let response = match admitted {
            Ok(false) => call(body),
            Ok(true) => {
                let encoding = share_of(&self.handle, account);
                let response =
                    call(body.inflating(Inflater::new(account.share(), encoding.clone())));
                Box::pin(async move {
                    let Ok(response) = response.await;
                    Ok(compress(response, &encoding).await)
                })
            }
            Err(rejected) => Box::pin(std::future::ready(Ok(rejected.into_http()))),
        };
        Pending::Grpc {
            response,
            sent: sent.clone(),
        }
    }

    /// Returns whether this is a REST request that appears to come from a browser's `EventSource`.
    fn is_from_event_source(&self, request: &Request<IncomingBody>) -> bool {
        let accept = request.headers().get(ACCEPT);
        let path = request.uri().path();
        request.method() == Method::GET
            && accept.is_some_and(|accept| accept == "text/event-stream")
            && request.body().is_end_stream()
            && self.rest_operations.find(&Method::GET, path).is_some()
    }

    /// Rejects a request because its memory account is full.
    fn reject(&self, speaks_grpc: bool) -> Pending {
        if !speaks_grpc {
            return Pending::Http(Box::pin(std::future::ready(Ok(no_memory()))));
        }
        let response = Box::pin(std::future::ready(Ok(
            status(Limit::ClientMemory).into_http()
        )));
        Pending::Grpc {
            response,
            sent: self.traffic.sent.clone(),
        }
    }

    fn reject_untrusted_call(&self) -> Pending {
        let status = Untrusted::status(self.handle.clone());
        Pending::Grpc {
            response: Box::pin(async move { Ok(status.await.into_http()) }),
            sent: self.traffic.sent.clone(),
        }
    }

    fn call_http(
        &self,
        request: Request<RequestBody>,
        apis: ServedApis,
        account: &Account,
    ) -> Pending {
        Pending::Http(match apis {
            ServedApis::Everything | ServedApis::Http => {
                if http_body::Body::is_end_stream(request.body()) {
                    Box::pin(self.http.call(request.map(|_| axum::body::Body::empty())))
                } else {
                    let (request, remainder) = unread_body::watched(request);
                    let request = request.map(|body| axum::body::Body::new(account.counted(body)));
                    let response = self.http.call(request);
                    Box::pin(async move {
                        let mut response = response.await?;
                        remainder.read(response.headers_mut()).await;
                        Ok(response)
                    })
                }
            }
            ServedApis::Monitoring => Box::pin(self.monitoring.clone().call(request)),
            ServedApis::Grpc => Box::pin(std::future::ready(Ok(only_grpc()))),
        })
    }

    /// Wraps the request's body so that it's charged to `account`. HTTP/2 request streams are [read
    /// ahead](ReadAhead).
    fn with_body(
        &self,
        request: Request<IncomingBody>,
        called: Option<methods::Method>,
        framing: Framing,
        account: &Account,
    ) -> Request<RequestBody> {
        // The reflection service has streams too, but it isn't in the method table.
        let is_stream = request.version() == Version::HTTP_2
            && called.map_or_else(
                || STREAMS.contains(&request.uri().path()),
                methods::Method::has_request_stream,
            );
        request.map(|body| {
            if is_stream {
                Either::Right(ReadAhead::new(body, account.share()))
            } else {
                let bytes_max = self.message_bytes_max;
                Either::Left(AdmittedBody::new(body, account.clone(), framing, bytes_max))
            }
        })
    }
}

/// Collapses the leading slashes in the path, or returns `None` if there's only one. Clients whose
/// endpoint has a trailing slash send paths like `//v3/kv/range`.
fn with_one_slash(uri: &Uri) -> Option<Uri> {
    let path = uri.path_and_query()?.as_str();
    let rest = path.strip_prefix("//")?.trim_start_matches('/');
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(format!("/{rest}").parse().ok()?);
    Uri::from_parts(parts).ok()
}

/// Returns the response to an HTTP request on a socket that only serves gRPC.
fn only_grpc() -> Response<axum::body::Body> {
    let text = "this address only serves gRPC; send HTTP requests to an address in \
         --listen-client-http-urls\n";
    (StatusCode::NOT_FOUND, text).into_response()
}

/// Returns the HTTP rejection for a request whose memory account is full.
fn no_memory() -> Response<axum::body::Body> {
    let rejection = report_rejection(Limit::ClientMemory);
    let text = format!("{}\n", rejection.detail);
    (
        StatusCode::TOO_MANY_REQUESTS,
        rejection.headers(),
        [(RETRY_AFTER, "1")],
        text,
    )
        .into_response()
}

/// Returns whether the request is a gRPC call, meaning an HTTP/2 `POST` with a protobuf body.
fn is_grpc<B>(request: &Request<B>) -> bool {
    let of_grpc = |content_type: &[u8]| {
        content_type
            .strip_prefix(b"application/grpc")
            .is_some_and(|rest| {
                let rest = rest.strip_prefix(b"+proto").unwrap_or(rest);
                rest.is_empty() || rest.starts_with(b";")
            })
    };
    request.version() == Version::HTTP_2
        && request.method() == Method::POST
        && request
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|value| of_grpc(value.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(version: Version, method: Method, content_type: &'static str) -> Request<()> {
        let request = Request::builder()
            .version(version)
            .method(method)
            .header(CONTENT_TYPE, content_type);
        request.body(()).expect("a request")
    }

    #[test]
    fn leading_slashes_in_path_are_collapsed() {
        let cleaned =
            |uri: &str| with_one_slash(&uri.parse().expect("a URI")).map(|uri| uri.to_string());
        assert_eq!(
            cleaned("//v3/kv/range?a=//b").as_deref(),
            Some("/v3/kv/range?a=//b")
        );
        assert_eq!(
            cleaned("http://host:1///v3//x").as_deref(),
            Some("http://host:1/v3//x")
        );
        assert_eq!(cleaned("/v1/keys//x"), None);
    }

    #[test]
    fn grpc_request_is_recognized_by_its_http_version_and_method_and_content_type() {
        for content_type in [
            "application/grpc",
            "application/grpc+proto",
            "application/grpc; charset=utf-8",
        ] {
            assert!(
                is_grpc(&request(Version::HTTP_2, Method::POST, content_type)),
                "{content_type}"
            );
        }
        for content_type in [
            "application/grpc-web",
            "application/grpc-web+proto",
            "application/grpc+json",
            "text/plain",
        ] {
            assert!(
                !is_grpc(&request(Version::HTTP_2, Method::POST, content_type)),
                "{content_type}"
            );
        }
        assert!(!is_grpc(&request(
            Version::HTTP_11,
            Method::POST,
            "application/grpc"
        )));
        assert!(!is_grpc(&request(
            Version::HTTP_2,
            Method::GET,
            "application/grpc"
        )));
    }
}
