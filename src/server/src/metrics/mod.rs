//! Holds the metrics registry and renders the metrics page.
//!
//! Where etcd has the same metric, we use etcd's name for it, so etcd's dashboards and alerts work
//! unchanged. The rest are prefixed with `quorate_`. Requests are counted as they happen, while
//! member and process metrics are read at scrape time.

mod about;
mod anonymize;
mod client_versions;
mod coordination;
pub(crate) mod encode;
mod format;
mod limits;
mod member;
mod namespace_labels;
mod raft;
mod requests;
mod tenants;

use std::sync::Arc;

use ::coordination::Coordinator;
use bytes::Bytes;
use parking_lot::Mutex;
use prometheus_client::encoding::text;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::task::yield_now;
use tokio::time::Instant;

use self::about::{ProcessCollector, VersionCollector};
pub use self::client_versions::ClientVersions;
use self::coordination::CoordinationCollector;
pub(crate) use self::format::Format;
use self::limits::LimitsCollector;
use self::member::MemberCollector;
use self::raft::RaftCollector;
pub use self::requests::{OTHER as OTHER_ROUTE, OpenStream, RequestRecord, Requests, RouteMetrics};
use self::tenants::TenantsCollector;
use crate::calls::Calls;
use crate::connection::account::Accounts;
use crate::options::Options;
use crate::rates::QuotaUsage;
use crate::traffic::Traffic;

/// The metrics that the client APIs update as they serve requests.
#[derive(Debug)]
pub struct ApiMetrics {
    /// Metrics for REST requests.
    pub requests: Requests,
    /// Metrics for gRPC calls.
    pub calls: Calls,
    /// Counts of gRPC calls by client version.
    pub client_versions: ClientVersions,
    /// Byte counts for gRPC bodies.
    pub traffic: Traffic,
}

impl ApiMetrics {
    /// Creates the API metrics. Requests of every kind are also counted in `served`.
    pub(crate) fn new(served: &Arc<node::Traffic>) -> Self {
        Self {
            requests: Requests::new(served),
            calls: Calls::new(served),
            client_versions: ClientVersions::default(),
            traffic: Traffic::default(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    health_success: Gauge,
    health_failures: Gauge,
    /// The most recent page of each kind, indexed by [`Format`] and then by [`Namespaces`].
    pages: [[LatestPage; 2]; 2],
}

/// A rendered page, and when we started rendering it.
type LatestPage = Mutex<Option<(Instant, Bytes)>>;

/// How a metrics page shows namespaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Namespaces {
    /// Each namespace has its own series.
    Named,
    /// All namespaces are combined, so their names stay private.
    Merged,
}

impl Metrics {
    pub(crate) fn new(
        coordinator: Coordinator,
        apis: &ApiMetrics,
        accounts: Arc<Accounts>,
        usage: QuotaUsage,
        options: &Options,
    ) -> Self {
        let handle = coordinator.handle().clone();
        let mut metrics = Self::without_member(apis);
        metrics.registry.register(
            "quorate_log_lost_lines",
            "Total number of log lines dropped because the log output was blocked",
            options.lost_log_lines.clone(),
        );
        metrics
            .registry
            .register_collector(Box::new(LimitsCollector(accounts)));
        let tenants = TenantsCollector {
            handle: handle.clone(),
            usage,
        };
        metrics.registry.register_collector(Box::new(tenants));
        if let Some(audit) = &options.audit {
            metrics.registry.register(
                "quorate_audit_lost_lines",
                "Total number of audit log entries that couldn't be written",
                audit.lost(),
            );
        }
        metrics
            .registry
            .register_collector(Box::new(MemberCollector(handle.clone())));
        let recipes = CoordinationCollector {
            coordinator,
            namespaces: apis.requests.namespaces.clone(),
            lost_claims: parking_lot::Mutex::default(),
        };
        metrics.registry.register_collector(Box::new(recipes));
        metrics
            .registry
            .register_collector(Box::new(RaftCollector(handle)));
        metrics
    }

    /// Registers everything except the member's own metrics.
    pub(crate) fn without_member(apis: &ApiMetrics) -> Self {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(apis.calls.clone()));
        registry.register_collector(Box::new(apis.client_versions.clone()));
        apis.requests.register(&mut registry);
        apis.traffic.register(&mut registry);
        // We register these counters as gauges, because the format requires counter names to have a
        // suffix and etcd's names don't have it.
        let health_success = Gauge::default();
        let health_failures = Gauge::default();
        registry.register(
            "etcd_server_health_success",
            "Total number of successful health checks",
            health_success.clone(),
        );
        registry.register(
            "etcd_server_health_failures",
            "Total number of failed health checks",
            health_failures.clone(),
        );
        registry.register_collector(Box::new(VersionCollector));
        registry.register_collector(Box::new(ProcessCollector));
        let pages = Default::default();
        Self {
            registry,
            health_success,
            health_failures,
            pages,
        }
    }

    pub(crate) fn health_checked(&self, outcome: HealthOutcome) {
        match outcome {
            HealthOutcome::Healthy => self.health_success.inc(),
            HealthOutcome::Unhealthy => self.health_failures.inc(),
        };
    }

    /// Returns the metrics page in the given format.
    ///
    /// We render the page once for all the requests that arrived before rendering started. The
    /// endpoint is unauthenticated, and a flood of scrapes mustn't delay other clients.
    pub(crate) async fn page(&self, format: Format, namespaces: Namespaces) -> Bytes {
        let arrived = Instant::now();
        // Let any other requests that have already arrived get to this point first.
        yield_now().await;
        let latest = &self.pages[format as usize][namespaces as usize];
        let last = latest.lock().clone();
        if let Some((_, page)) = last.filter(|(begun, _)| *begun > arrived) {
            return page;
        }
        let begun = Instant::now();
        let mut text = String::new();
        text::encode(&mut text, &self.registry).expect("a string takes everything");
        if namespaces == Namespaces::Merged {
            text = anonymize::without_namespaces(&text);
        }
        let page = Bytes::from(format.write(text));
        *latest.lock() = Some((begun, page.clone()));
        page
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HealthOutcome {
    Healthy,
    Unhealthy,
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures::future::join_all;
    use prometheus_client::collector::Collector;
    use prometheus_client::encoding::DescriptorEncoder;

    use super::*;

    #[derive(Debug)]
    struct Renderings(Arc<AtomicU32>);

    impl Collector for Renderings {
        fn encode(&self, _: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }
    }

    #[tokio::test]
    async fn concurrent_scrapes_share_one_rendered_page() {
        let renderings = Arc::default();
        let mut metrics = Metrics::without_member(&ApiMetrics::new(&Arc::default()));
        metrics
            .registry
            .register_collector(Box::new(Renderings(Arc::clone(&renderings))));
        for round in 1..=3 {
            join_all((0..1000).map(|_| metrics.page(Format::Text, Namespaces::Named))).await;
            assert_eq!(
                renderings.load(Ordering::Relaxed),
                round,
                "a later request gets a page of its own time"
            );
        }
    }
}
