//! Traces requests with OpenTelemetry.
//!
//! Each gRPC, JSON, or REST request gets one span, which lasts from its arrival to the end of its
//! response and joins the client's trace through `traceparent`. The library queues a bounded number
//! of spans and exports them in batches over gRPC. Any spans that the collector doesn't accept are
//! dropped. Tracing costs almost nothing when it's disabled.

use std::fmt;
use std::time::Duration;

use http::request::Parts;
use http::{HeaderMap, Response};
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{Span as _, SpanKind, Status, Tracer as _, TracerProvider as _};
use opentelemetry::{Context, KeyValue, TraceId};
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider, Span};
use tonic::Code;

use crate::redaction::redact_path;
use crate::request_ids::REQUEST_ID;
use crate::rest_operations::ProblemCode;

/// How long to wait for spans to be flushed on shutdown.
const CLOSING_MAX: Duration = Duration::from_secs(1);

/// The denominator of etcd's sampling rate.
const MILLION: f64 = 1_000_000.0;

const GRPC_STATUS: &str = "grpc-status";

/// Options for sampling and exporting traces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceOptions {
    /// The collector's gRPC address, as `HOST:PORT`.
    pub address: String,
    /// The service name shown in traces.
    pub service_name: String,
    /// The name that identifies this member in traces.
    pub instance_id: Option<String>,
    /// How many new traces to start for every million requests that arrive without one. A request
    /// that's already part of a trace follows the client's sampling decision.
    pub samples_per_million: u32,
}

/// Creates request spans and exports them to the collector. It's cheap to clone.
#[derive(Clone)]
pub struct Traces {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
}

impl Traces {
    /// Starts the exporter. This must be called from inside a runtime.
    ///
    /// The exporter doesn't connect until it has spans to send, and it retries if the connection
    /// fails.
    ///
    /// # Errors
    ///
    /// Fails if the collector's address is invalid.
    pub fn start(options: &TraceOptions) -> Result<Self, ExporterBuildError> {
        let exporter = SpanExporter::builder()
            .with_tonic()
            .with_endpoint(format!("http://{}", options.address));
        let rate = f64::from(options.samples_per_million) / MILLION;
        let instance = options
            .instance_id
            .iter()
            .map(|id| KeyValue::new("service.instance.id", id.clone()));
        let service = Resource::builder()
            .with_service_name(options.service_name.clone())
            .with_attributes(instance);
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(exporter.build()?)
            .with_sampler(Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(
                rate,
            ))))
            .with_resource(service.build())
            .build();
        Ok(Self {
            tracer: provider.tracer("quorate"),
            provider,
        })
    }

    /// Shuts down the exporter, waiting briefly for the remaining spans to be flushed.
    pub fn close(&self) {
        if let Err(error) = self.provider.shutdown_with_timeout(CLOSING_MAX) {
            tracing::warn!(%error, "failed to flush the remaining traces to the collector");
        }
    }

    /// Starts a span for a request, or returns `None` if the request isn't traced. The caller names
    /// the span afterward, so that we don't build names for untraced requests.
    pub(crate) fn begin(&self, headers: &HeaderMap) -> Option<RequestSpan> {
        let parent =
            TraceContextPropagator::new().extract_with_context(&Context::new(), &Headers(headers));
        let span = self.tracer.span_builder("").with_kind(SpanKind::Server);
        let span = span.start_with_context(&self.tracer, &parent);
        span.is_recording().then(|| RequestSpan(Box::new(span)))
    }
}

impl fmt::Debug for Traces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Traces").finish_non_exhaustive()
    }
}

/// A request's span, which ends when it's dropped.
#[derive(Debug)]
pub(crate) struct RequestSpan(Box<Span>);

impl RequestSpan {
    /// Names the span after the gRPC call's path.
    pub(crate) fn describe_call(&mut self, path: &str) {
        let name = path.trim_start_matches('/');
        let (service, method) = name.split_once('/').unwrap_or((name, ""));
        self.0.update_name(name.to_owned());
        self.0.set_attributes([
            KeyValue::new("rpc.system", "grpc"),
            KeyValue::new("rpc.service", service.to_owned()),
            KeyValue::new("rpc.method", method.to_owned()),
        ]);
    }

    /// Names the span after the request's method and `route`, which is in axum's notation. The path
    /// is only recorded as an attribute, because tools group spans by name.
    pub(crate) fn describe_request(&mut self, head: &Parts, route: Option<&str>) {
        let method = head.method.as_str();
        self.0.set_attributes([
            KeyValue::new("http.request.method", method.to_owned()),
            KeyValue::new("url.path", redact_path(head.uri.path()).into_owned()),
        ]);
        match route.map(|route| route.replace("{*", "{")) {
            Some(route) => {
                self.0.update_name(format!("{method} {route}"));
                self.0.set_attribute(KeyValue::new("http.route", route));
            }
            None => self.0.update_name(method.to_owned()),
        }
    }

    pub(crate) fn trace_id(&self) -> TraceId {
        self.0.span_context().trace_id()
    }

    pub(crate) fn record_response<B>(&mut self, response: &Response<B>) {
        if let Some(id) = response.headers().get(REQUEST_ID)
            && let Ok(id) = id.to_str()
        {
            self.0
                .set_attribute(KeyValue::new("quorate.request_id", id.to_owned()));
        }
        if let Some(code) = ProblemCode::of(response) {
            self.0.set_attribute(KeyValue::new("quorate.problem", code));
        }
        let status = response.status();
        self.0.set_attribute(KeyValue::new(
            "http.response.status_code",
            i64::from(status.as_u16()),
        ));
        if status.is_server_error() {
            self.0.set_status(Status::error(""));
        }
    }

    /// Records the gRPC status if there is one in `headers`, which may also be trailers.
    pub(crate) fn ended(&mut self, headers: &HeaderMap) {
        let Some(status) = headers.get(GRPC_STATUS) else {
            return;
        };
        let code = Code::from_bytes(status.as_bytes());
        self.0.set_attribute(KeyValue::new(
            "rpc.grpc.status_code",
            i64::from(code as i32),
        ));
        // By convention, a server span doesn't count client errors as errors.
        if matches!(
            code,
            Code::Unknown
                | Code::DeadlineExceeded
                | Code::Unimplemented
                | Code::Internal
                | Code::Unavailable
                | Code::DataLoss
        ) {
            self.0.set_status(Status::error(code.description()));
        }
    }
}

struct Headers<'a>(&'a HeaderMap);

impl Extractor for Headers<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(http::HeaderName::as_str).collect()
    }
}
