//! Traces for OpenTelemetry: one span for each request of gRPC, JSON or REST, from its arrival to
//! the end of its response. It belongs to the client's trace (`traceparent`).
//!
//! The library queues spans up to a limit, and sends them in batches over gRPC. Spans that the
//! collector does not accept are dropped. Without traces, a request has almost no extra cost.

use std::fmt;
use std::time::Duration;

use http::{HeaderMap, Request, StatusCode};
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{Span as _, SpanKind, Status, Tracer as _, TracerProvider as _};
use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider, Span};
use tonic::Code;

/// Longest time for sending the last spans when the member stops.
const CLOSING_MAX: Duration = Duration::from_secs(1);

/// The denominator of etcd's sampling rate.
const MILLION: f64 = 1_000_000.0;

const GRPC_STATUS: &str = "grpc-status";

/// Options of traces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceOptions {
    /// The collector: its gRPC port, as `HOST:PORT`.
    pub address: String,
    /// Name of this service in traces.
    pub service_name: String,
    /// Name of this member in traces.
    pub instance_id: Option<String>,
    /// Number of new traces per million requests without one. Requests of an existing trace follow
    /// their client's decision.
    pub samples_per_million: u32,
}

/// The tracer. Cheap to clone.
#[derive(Clone)]
pub struct Traces {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
}

impl Traces {
    /// Starts the tracer, within a runtime. It connects to the collector when it has spans to send,
    /// and tries again after a failure.
    ///
    /// # Errors
    ///
    /// The address is invalid.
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

    /// Waits a short time for the last spans to be sent.
    pub fn close(&self) {
        if let Err(error) = self.provider.shutdown_with_timeout(CLOSING_MAX) {
            tracing::warn!(%error, "cannot send the last traces to the collector");
        }
    }

    /// The span of `request`; `None` if it is not traced.
    pub(crate) fn begin<B>(&self, request: &Request<B>, protocol: Protocol) -> Option<RequestSpan> {
        let path = request.uri().path();
        let (name, attributes) = match protocol {
            Protocol::Grpc => {
                let name = path.trim_start_matches('/');
                let (service, method) = name.split_once('/').unwrap_or((name, ""));
                let service = KeyValue::new("rpc.service", service.to_owned());
                let method = KeyValue::new("rpc.method", method.to_owned());
                (
                    name.to_owned(),
                    vec![KeyValue::new("rpc.system", "grpc"), service, method],
                )
            }
            Protocol::Http if path.starts_with("/v1/") || path.starts_with("/v3") => {
                let method = request.method().as_str().to_owned();
                let path = KeyValue::new("url.path", path.to_owned());
                (
                    method.clone(),
                    vec![KeyValue::new("http.request.method", method), path],
                )
            }
            // Probes and metrics are too frequent, and their traces have no value.
            Protocol::Http => return None,
        };
        let parent = TraceContextPropagator::new()
            .extract_with_context(&Context::new(), &Headers(request.headers()));
        let span = self
            .tracer
            .span_builder(name)
            .with_kind(SpanKind::Server)
            .with_attributes(attributes);
        let span = span.start_with_context(&self.tracer, &parent);
        span.is_recording().then(|| RequestSpan(Box::new(span)))
    }
}

impl fmt::Debug for Traces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Traces").finish_non_exhaustive()
    }
}

/// The protocol of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Grpc,
    Http,
}

/// The span of a request. It ends when it is dropped.
#[derive(Debug)]
pub(crate) struct RequestSpan(Box<Span>);

impl RequestSpan {
    /// Records the status of an HTTP response.
    pub(crate) fn record_status(&mut self, status: StatusCode) {
        self.0.set_attribute(KeyValue::new(
            "http.response.status_code",
            i64::from(status.as_u16()),
        ));
        if status.is_server_error() {
            self.0.set_status(Status::error(""));
        }
    }

    /// Records the status of a gRPC call, if `headers` or trailers have it.
    pub(crate) fn ended(&mut self, headers: &HeaderMap) {
        let Some(status) = headers.get(GRPC_STATUS) else {
            return;
        };
        let code = Code::from_bytes(status.as_bytes());
        self.0.set_attribute(KeyValue::new(
            "rpc.grpc.status_code",
            i64::from(code as i32),
        ));
        // By the conventions for servers, a client's mistake is not an error of the server.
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
