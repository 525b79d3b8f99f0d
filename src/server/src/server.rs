//! Runs a member's client-facing server, which serves gRPC and HTTP on any number of listeners.

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn;
use coordination::Coordinator;
use futures::future::BoxFuture;
use net::socket::Socket;
use tls::Acceptor;
use tokio::net::TcpListener;
use tokio::sync::watch as latest;

use crate::apis::{EtcdApi, RestApi};
use crate::connection::Connections;
use crate::connection::account::Accounts;
use crate::connection::admission::Admission;
use crate::connection::http2::STREAMS_MAX;
use crate::connection::listener;
use crate::context::ApiContext;
use crate::cors;
use crate::draining::Draining;
use crate::limit_rejections::LimitRejections;
use crate::metrics::Metrics;
use crate::ops::{self, Scrapers};
use crate::options::Options;
use crate::process;
use crate::request_router::Routes;
use crate::served_apis::ServedApis;

/// The number of file descriptors reserved for the store (256), the peer port (1,024), the log, and
/// their maintenance. If the descriptor limit is low, we reserve half of the limit instead.
const RESERVED_FILES: usize = 2048;

/// A port that serves clients.
#[derive(Debug)]
pub struct Port {
    /// The socket to accept connections on.
    pub listener: Socket,
    /// The TLS acceptor, or `None` if the port doesn't use TLS.
    pub tls: Option<Acceptor>,
    /// The APIs to serve on this port.
    pub apis: ServedApis,
}

/// A member's client-facing server. Clones are cheap and share the same limits.
#[derive(Clone, Debug)]
pub struct Server {
    connections: Connections,
    admission: Admission,
    drain: latest::Sender<bool>,
    options: Options,
}

impl Server {
    /// Creates a server, using `etcd` and `rest` to construct the APIs. This doesn't start serving
    /// yet.
    #[must_use]
    pub fn new(
        coordinator: Coordinator,
        options: Options,
        etcd: fn(&ApiContext) -> EtcdApi,
        rest: fn(&ApiContext) -> RestApi,
    ) -> Self {
        let (drain, draining) = latest::channel(false);
        let draining = Draining::new(draining);
        let context = ApiContext::new(coordinator.clone(), options.clone(), draining);
        let handle = context.coordinator.handle();
        let admission = Admission::new(
            connections_max(&options, handle.config()),
            options.connections_per_address_max,
        )
        .trusting(options.trusted_proxies.clone())
        .with_streams_max(options.max_concurrent_streams.min(STREAMS_MAX));
        let accounts = Arc::new(Accounts {
            member: handle.memory().clone(),
            limit_rejections: LimitRejections::new(
                handle.config(),
                options.requests_per_second,
                options.requests_per_second_per_user,
            ),
            stalled_readers: Arc::default(),
            connections: admission.clone(),
        });
        let metrics = Metrics::new(
            coordinator,
            &context.metrics,
            Arc::clone(&accounts),
            context.quota_usage.clone(),
            &options,
        );
        let metrics = Arc::new(metrics);
        let for_scrapers = |scrapers| {
            ops::router(handle.clone(), Arc::clone(&metrics), scrapers)
                .route_layer(from_fn(ops::admitted))
        };
        let etcd = etcd(&context);
        let rest = rest(&context);
        let http = for_scrapers(Scrapers::Clients)
            .merge(rest.router)
            .merge(etcd.gateway);
        let routes = Routes {
            grpc: etcd.grpc,
            cross_origin: http.clone().layer(cors::for_listed_origins()),
            preflight: Router::new()
                .layer(cors::for_listed_origins())
                .layer(from_fn(ops::admitted)),
            http,
            rest_operations: rest.operations,
            monitoring: for_scrapers(Scrapers::Operators),
        };
        Self {
            connections: Connections::new(context, routes, accounts),
            admission,
            drain,
            options,
        }
    }

    /// Serves clients on `listener` until `stop` becomes true or its sender is dropped.
    ///
    /// The server then stops accepting connections, closes streams, and lets requests finish. The
    /// future completes by the drain deadline at the latest. The first `stop` to fire shuts down
    /// every clone of the server.
    pub fn run(
        self,
        listener: TcpListener,
        stop: latest::Receiver<bool>,
    ) -> BoxFuture<'static, ()> {
        self.run_at(
            Port {
                listener: listener.into(),
                tls: None,
                apis: ServedApis::Everything,
            },
            stop,
        )
    }

    /// Serves clients on any kind of port, and drains the same way as [`Self::run`].
    pub fn run_at(self, port: Port, stop: latest::Receiver<bool>) -> BoxFuture<'static, ()> {
        Box::pin(self.serve(port, stop))
    }

    async fn serve(self, port: Port, stop: latest::Receiver<bool>) {
        let draining = Draining::new(self.drain.subscribe());
        let connections = self.connections.at(port.tls, port.apis);
        let serving = listener::serve(
            port.listener,
            connections,
            self.admission,
            draining,
            self.options.drain_deadline,
        );
        let notified = async {
            Draining::new(stop).begun().await;
            self.drain.send_replace(true);
        };
        tokio::join!(serving, notified);
    }
}

/// Returns the effective limit on connections.
///
/// Without a limit, clients could exhaust the memory or the file descriptors. Running out of
/// descriptors would keep the log from opening its next segment.
fn connections_max(options: &Options, config: &node::Config) -> usize {
    let for_clients =
        process::open_files_max().map_or(usize::MAX, |files| files - RESERVED_FILES.min(files / 2));
    options
        .connections_max
        .min(for_clients)
        .min(config.connections_max())
}
