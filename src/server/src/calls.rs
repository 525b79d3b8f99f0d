//! Counts gRPC calls by method and outcome.
//!
//! The metrics have the names that etcd's dashboards and alerts use: `grpc_server_started_total`,
//! `grpc_server_handled_total`, `grpc_server_handling_seconds`, and
//! `grpc_server_msg_{received,sent}_total`. Every series is created up front at zero, so counting
//! is just an atomic add and doesn't need a label lookup per request.

use std::array;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use model::Durations;
use node::Traffic;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use tonic::Code;

use crate::methods::Method;
use crate::metrics::encode::{counter_sample, family, histogram_sample, read};

/// The names that grpc-go gives the status codes, indexed by code.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// The upper bounds of the latency histogram buckets for calls and requests, in milliseconds.
/// They're the same as grpc-go's.
pub(crate) const BOUNDS_MS: [u64; 11] = [5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000];

/// Returns the name that grpc-go uses for `code`.
pub fn name_of_code(code: Code) -> &'static str {
    CODES[code as usize]
}

/// Returns whether `code` blames the member rather than the request.
const fn is_failure(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::ResourceExhausted
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    )
}

/// The counters for a single gRPC method.
#[derive(Debug)]
struct MethodCalls {
    started: AtomicU64,
    received: AtomicU64,
    sent: AtomicU64,
    handled: [AtomicU64; CODES.len()],
    took: Durations<{ BOUNDS_MS.len() }>,
    is_work: bool,
    /// The totals across all methods.
    traffic: Arc<Traffic>,
}

impl MethodCalls {
    fn new(method: Method, traffic: &Arc<Traffic>) -> Self {
        Self {
            started: AtomicU64::default(),
            received: AtomicU64::default(),
            sent: AtomicU64::default(),
            handled: array::from_fn(|_| AtomicU64::default()),
            took: Durations::new(BOUNDS_MS.map(Duration::from_millis)),
            is_work: method.is_work(),
            traffic: Arc::clone(traffic),
        }
    }
}

/// The counters for all gRPC methods. Clones are cheap and share the same counts.
#[derive(Clone, Debug)]
pub struct Calls(Arc<[Arc<MethodCalls>; Method::ALL.len()]>);

impl Calls {
    /// Creates the counters for every method. Calls will also be counted in `traffic`.
    pub fn new(traffic: &Arc<Traffic>) -> Self {
        Self(Arc::new(
            Method::ALL.map(|method| Arc::new(MethodCalls::new(method, traffic))),
        ))
    }

    /// Starts tracking a call.
    pub fn begin(&self, method: Method) -> CallRecord {
        let method = Arc::clone(&self.0[method as usize]);
        add_one(&method.started);
        CallRecord {
            method,
            begun: Instant::now(),
            code: Code::Cancelled,
        }
    }
}

/// A gRPC call in flight. If it's dropped before it finishes, it counts as canceled by the client.
#[derive(Debug)]
pub struct CallRecord {
    method: Arc<MethodCalls>,
    begun: Instant,
    code: Code,
}

impl CallRecord {
    /// Counts a message received from the client.
    pub fn received(&self) {
        add_one(&self.method.received);
    }

    /// Counts a message sent to the client.
    pub fn sent(&self) {
        add_one(&self.method.sent);
    }

    /// Finishes the call with the given status code.
    pub fn end(mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for CallRecord {
    fn drop(&mut self) {
        let took = self.begun.elapsed();
        add_one(&self.method.handled[self.code as usize]);
        self.method.took.observe(took);
        self.method
            .traffic
            .count(self.method.is_work.then_some(took), is_failure(self.code));
    }
}

fn add_one(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl Collector for Calls {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        type Pick = fn(&MethodCalls) -> &AtomicU64;
        let families: [(&str, &str, Pick); 3] = [
            (
                "grpc_server_started",
                "Total number of gRPC calls started.",
                |calls| &calls.started,
            ),
            (
                "grpc_server_msg_received",
                "Total number of gRPC messages received from clients.",
                |calls| &calls.received,
            ),
            (
                "grpc_server_msg_sent",
                "Total number of gRPC messages sent to clients.",
                |calls| &calls.sent,
            ),
        ];
        for (name, help, counter) in families {
            let rows = self
                .by_method()
                .map(|(method, calls)| (method.labels(), read(counter(calls))));
            family(
                &mut encoder,
                (name, help, MetricType::Counter),
                rows,
                counter_sample,
            )?;
        }
        let rows = self.by_method().flat_map(|(method, calls)| {
            let [kind, service, name] = method.labels();
            let codes = CODES.iter().zip(&calls.handled);
            codes.map(move |(code, counter)| {
                ([kind, service, name, ("grpc_code", *code)], read(counter))
            })
        });
        family(
            &mut encoder,
            (
                "grpc_server_handled",
                "Total number of gRPC calls completed, by status code.",
                MetricType::Counter,
            ),
            rows,
            counter_sample,
        )?;
        let rows = self
            .by_method()
            .map(|(method, calls)| (method.labels(), calls.took.counts()));
        let help = "gRPC call latency in seconds. For streaming calls, this is how long the \
             stream stayed open.";
        let described = ("grpc_server_handling_seconds", help, MetricType::Histogram);
        family(&mut encoder, described, rows, |durations, metric| {
            histogram_sample(&durations, metric)
        })
    }
}

impl Calls {
    fn by_method(&self) -> impl Iterator<Item = (Method, &MethodCalls)> {
        Method::ALL
            .into_iter()
            .zip(self.0.iter().map(|calls| &**calls))
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text;
    use prometheus_client::registry::Registry;

    use super::*;

    fn scrape(calls: &Calls) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(calls.clone()));
        let mut page = String::new();
        text::encode(&mut page, &registry).expect("a string takes everything");
        page
    }

    #[test]
    fn status_code_names_are_indexed_by_their_grpc_number() {
        assert_eq!(CODES[Code::Unauthenticated as usize], "Unauthenticated");
        assert_eq!(CODES[Code::Unavailable as usize], "Unavailable");
    }

    #[test]
    fn all_series_are_exported_before_first_call() {
        let page = scrape(&Calls::new(&Arc::default()));
        assert_eq!(
            page.matches("grpc_server_handled_total{").count(),
            Method::ALL.len() * CODES.len()
        );
        assert!(page.contains(
            r#"grpc_server_started_total{grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Range"} 0"#
        ));
    }

    #[test]
    fn calls_are_counted_by_status_code() {
        let calls = Calls::new(&Arc::default());
        let answered = calls.begin(Method::Put);
        answered.sent();
        answered.end(Code::Ok);
        calls.begin(Method::Put).end(Code::NotFound);
        drop(calls.begin(Method::Put));
        let page = scrape(&calls);
        let labels = r#"grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put""#;
        for line in [
            format!("grpc_server_started_total{{{labels}}} 3"),
            format!("grpc_server_msg_sent_total{{{labels}}} 1"),
            format!("grpc_server_handled_total{{{labels},grpc_code=\"OK\"}} 1"),
            format!("grpc_server_handled_total{{{labels},grpc_code=\"NotFound\"}} 1"),
            format!("grpc_server_handled_total{{{labels},grpc_code=\"Canceled\"}} 1"),
            format!("grpc_server_handling_seconds_count{{{labels}}} 3"),
        ] {
            assert!(page.contains(&line), "{line}");
        }
        let last = |line: &&str| {
            line.contains("_seconds_bucket{") && line.contains(labels) && line.contains("+Inf")
        };
        let counts: Vec<&str> = page.lines().filter(last).collect();
        assert!(counts.len() == 1 && counts[0].ends_with(" 3"), "{counts:?}");
    }
}
