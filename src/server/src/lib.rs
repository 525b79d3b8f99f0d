//! The server for clients: gRPC and HTTP on one listener.
//!
//! It has everything between a client's bytes and [`node::Handle`]: connections and their
//! deadlines, credentials, the etcd v3 services, the routes for operators, and metrics. No client
//! can occupy a task, a connection or memory without a limit. Codes and error texts are those that
//! etcd's clients know.
//!
//! `node` and the crates below it execute the requests. The crate `rest` provides the REST API, and
//! passes its routes to [`Server::new`].

mod options;
mod served_apis;
mod server;
mod signing_keys;

mod connection;
mod draining;

mod access;
pub mod audit;
mod auth;
mod frame;
mod large_messages;
mod refusals;
mod request_router;
mod traces;
mod traffic;
mod user_rates;
mod wake_queue;

mod calls;
mod grpc;
pub mod methods;

mod gateway;

mod convert;
mod encoding_limiter;
mod error;
mod version;

mod metrics;
mod ops;
mod process;

pub use access::{Names, RefusedPage, authority};
pub use audit::{Audit, AuditScope, AuditTarget};
pub use auth::{
    AccessTokens, Callers, ClientCertificate, Credentials, ScopeKind, Secured, TokenGrant,
    allows_everything, service_scopes,
};
pub use connection::account::report_refusal;
pub use connection::admission::AddressRate;
pub use connection::purpose::is_never_refused;
pub use connection::request_memory::{ARRIVAL_DEADLINE, RequestMemoryExceeded, whole_body};
pub use connection::response_memory::{ResponsePermit, range_bytes, read_with_memory};
pub use draining::{Draining, end_of};
pub use encoding_limiter::INLINE_BYTES_MAX;
pub use metrics::{OTHER_ROUTE, OpenStream, RequestRecord, Requests, RouteMetrics};
pub use options::{Options, SecretKey};
pub use prometheus_client::metrics::counter::Counter;
pub use refusals::Refusal;
pub use served_apis::ServedApis;
pub use server::{Port, RestRoutes, Server};
pub use signing_keys::{ALGORITHM as FENCING_ALGORITHM, FencingKeyError, FencingKeys, PublicKey};
pub use traces::{TraceOptions, Traces};
pub use user_rates::UserRates;
pub use version::SERVER as ETCD_VERSION;
pub use wake_queue::WakeQueues;
