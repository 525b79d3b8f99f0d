//! Records REST metrics: request counts by status, request durations, and the number of open
//! streams.
//!
//! An operation is identified by its method and route, such as `/v1/locks/{name}`, without the
//! namespace. The namespace is a separate label with a bounded set of values (see
//! `namespace_labels.rs`). It's the only client-chosen name that ever becomes a label.
//!
//! Durations only cover this member's work. They exclude time spent waiting for other clients or
//! for the request body.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordination::waited;
use http::{Method, StatusCode};
use node::{Handle, Traffic};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use tokio::time::Instant;

use super::namespace_labels::{NamespaceLabel, NamespaceLabels};
use crate::calls::BOUNDS_MS;
use crate::connection::account::Account;

type Label = (&'static str, Cow<'static, str>);

type Labels<const N: usize> = [Label; N];

/// The methods that our routes use. All others share one label, since a client can invent any
/// number of methods.
const METHODS: [&str; 7] = ["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"];

/// The label value for unknown routes and methods.
pub const OTHER: &str = "other";

/// The label value used when the client disconnected before getting a response.
const CANCELED: &str = "canceled";

/// The metrics for all REST operations. Clones are cheap and share the same counts.
#[derive(Clone, Debug)]
pub struct Requests {
    ended: Family<Labels<5>, Counter>,
    took: Family<Labels<3>, Histogram>,
    streams: Family<Labels<2>, Gauge>,
    pub(super) namespaces: NamespaceLabels,
    /// Counts requests across all operations.
    traffic: Arc<Traffic>,
}

impl Requests {
    pub(crate) fn new(traffic: &Arc<Traffic>) -> Self {
        let took = Family::<Labels<3>, Histogram>::new_with_constructor(|| {
            Histogram::new(BOUNDS_MS.map(|bound| Duration::from_millis(bound).as_secs_f64()))
        });
        Self {
            ended: Family::default(),
            took,
            streams: Family::default(),
            namespaces: NamespaceLabels::default(),
            traffic: Arc::clone(traffic),
        }
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        let help = "Total number of REST API (/v1) requests, by namespace, status, and problem \
             code";
        registry.register("quorate_rest_requests", help, self.ended.clone());
        let help = "Time spent processing REST API (/v1) requests, in seconds, excluding time \
             spent waiting";
        registry.register(
            "quorate_rest_request_duration_seconds",
            help,
            self.took.clone(),
        );
        let help = "Number of open REST API (/v1) event streams";
        registry.register("quorate_rest_streams", help, self.streams.clone());
    }

    /// Returns the metrics for `route`. Its series don't appear until the first request.
    #[must_use]
    pub fn route_metrics(&self, route: String) -> RouteMetrics {
        RouteMetrics {
            requests: self.clone(),
            route,
            series: Mutex::default(),
        }
    }

    fn namespace_label(&self, label: NamespaceLabel) -> Label {
        ("namespace", self.namespaces.text(label).to_owned().into())
    }
}

/// The metrics for one route. It caches its series so that we don't have to build and hash labels
/// for every request.
#[derive(Debug)]
pub struct RouteMetrics {
    requests: Requests,
    route: String,
    series: Mutex<BTreeMap<Outcome, Series>>,
}

#[derive(Debug)]
struct Series {
    ended: Counter,
    took: Histogram,
}

/// A request's labels, other than its route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Outcome {
    namespace: NamespaceLabel,
    /// The response status, or `None` if there was no response.
    status: Option<StatusCode>,
    method: &'static str,
    problem: &'static str,
}

impl RouteMetrics {
    /// Starts timing a request, which is counted when the returned record is dropped.
    #[must_use]
    pub fn begin(&self, method: &Method) -> RequestRecord<'_> {
        RequestRecord {
            metrics: self,
            begun: Instant::now(),
            outcome: Outcome {
                namespace: NamespaceLabel::Absent,
                status: None,
                method: method_of(method),
                problem: "",
            },
        }
    }

    fn count(&self, outcome: Outcome, took: Duration) {
        let mut all = self.series.lock();
        let series = all
            .entry(outcome)
            .or_insert_with(|| self.series_of(outcome));
        series.took.observe(took.as_secs_f64());
        series.ended.inc();
    }

    fn series_of(&self, outcome: Outcome) -> Series {
        let namespace = self.requests.namespace_label(outcome.namespace);
        let method: Label = ("method", outcome.method.into());
        let route: Label = ("route", self.route.clone().into());
        let code = outcome.status.as_ref().map_or(CANCELED, StatusCode::as_str);
        let code: Label = ("code", code.to_owned().into());
        let problem: Label = ("problem", outcome.problem.into());
        let Requests { took, ended, .. } = &self.requests;
        Series {
            took: took.get_or_create_owned(&[namespace.clone(), method.clone(), route.clone()]),
            ended: ended.get_or_create_owned(&[namespace, method, route, code, problem]),
        }
    }
}

/// A guard that counts a stream as open until it's dropped.
#[derive(Debug)]
pub struct OpenStream(Gauge);

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// The record of an in-flight request. The request is counted when this is dropped.
#[derive(Debug)]
pub struct RequestRecord<'a> {
    metrics: &'a RouteMetrics,
    begun: Instant,
    outcome: Outcome,
}

impl RequestRecord<'_> {
    /// Attributes the request to the namespace `name`, but only if the caller has a permission
    /// there.
    pub fn record_namespace(&mut self, handle: &Handle, account: &Account, name: &str) {
        let namespaces = &self.metrics.requests.namespaces;
        self.outcome.namespace = namespaces.of_request(handle, account, name);
    }

    /// Records the response's status. If the request was rejected, `problem` is the kind of
    /// rejection.
    pub const fn record_response(&mut self, status: StatusCode, problem: &'static str) {
        self.outcome.status = Some(status);
        self.outcome.problem = problem;
    }

    /// Counts a stream as open until the returned guard is dropped.
    #[must_use]
    pub fn open_stream(&self) -> OpenStream {
        let requests = &self.metrics.requests;
        let streams = requests.streams.get_or_create_owned(&[
            requests.namespace_label(self.outcome.namespace),
            ("route", self.metrics.route.clone().into()),
        ]);
        streams.inc();
        OpenStream(streams)
    }
}

impl Drop for RequestRecord<'_> {
    fn drop(&mut self) {
        let took = self.begun.elapsed().saturating_sub(waited());
        let has_failed = self.outcome.status.is_some_and(|status| {
            status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS
        });
        self.metrics.requests.traffic.count(Some(took), has_failed);
        self.metrics.count(self.outcome, took);
    }
}

fn method_of(method: &Method) -> &'static str {
    METHODS
        .into_iter()
        .find(|known| *known == method.as_str())
        .unwrap_or(OTHER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_http_method_is_labeled_as_other() {
        assert_eq!(method_of(&Method::PATCH), "PATCH");
        let invented = Method::from_bytes(b"FETCH7").expect("a token");
        assert_eq!(method_of(&invented), OTHER);
    }
}
