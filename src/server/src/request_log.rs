//! Writes a debug log line for each request, with its IDs and outcome.
//!
//! The line is written when the response starts, so a stream is logged when it opens. It never
//! includes the query string, which may contain a ticket. The peer's address comes from the
//! connection's span.

use std::net::IpAddr;
use std::time::Instant;

use http::request::Parts;
use http::{Method, Response, StatusCode};
use opentelemetry::TraceId;
use tracing::Level;

use crate::redaction::redact_path;
use crate::request_ids::{ClientIds, REQUEST_ID};
use crate::rest_operations::ProblemCode;

/// Logged paths are truncated to this many characters.
const PATH_CHARS_MAX: usize = 256;

/// A request's log line. It's written on drop, so that canceled requests are logged too.
#[derive(Debug)]
pub(crate) struct RequestLog {
    method: Method,
    path: String,
    ids: ClientIds,
    forwarded_for: Option<IpAddr>,
    begun: Instant,
    /// The response's status, or `None` if there was no response.
    status: Option<StatusCode>,
    grpc_status: Option<String>,
    problem: Option<&'static str>,
    request_id: Option<String>,
}

impl RequestLog {
    /// Starts the log line for a request, or returns `None` if the `debug` level is disabled.
    pub(crate) fn begin(
        head: &Parts,
        forwarded_for: Option<IpAddr>,
        trace_of_span: Option<TraceId>,
    ) -> Option<Box<Self>> {
        tracing::enabled!(Level::DEBUG).then(|| {
            Box::new(Self {
                method: head.method.clone(),
                path: redact_path(head.uri.path())
                    .chars()
                    .take(PATH_CHARS_MAX)
                    .collect(),
                ids: ClientIds::new(&head.headers, trace_of_span),
                forwarded_for,
                begun: Instant::now(),
                status: None,
                grpc_status: None,
                problem: None,
                request_id: None,
            })
        })
    }

    pub(crate) fn record<B>(&mut self, response: &Response<B>) {
        let header = |name: &str| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
        self.status = Some(response.status());
        self.grpc_status = header("grpc-status");
        self.problem = ProblemCode::of(response);
        self.request_id = header(REQUEST_ID.as_str());
    }
}

impl Drop for RequestLog {
    fn drop(&mut self) {
        let outcome = match self.status {
            Some(_) => "request completed",
            None => "request canceled",
        };
        tracing::debug!(
            method = %self.method,
            path = self.path.as_str(),
            status = self.status.map(|status| status.as_u16()),
            grpc_status = self.grpc_status.as_deref(),
            problem = self.problem,
            took = ?self.begun.elapsed(),
            request_id = self.request_id.as_deref(),
            client_request_id = self.ids.request_id.as_deref(),
            trace_id = self.ids.trace_id.map(tracing::field::display),
            forwarded_for = self.forwarded_for.map(tracing::field::display),
            "{outcome}"
        );
    }
}
