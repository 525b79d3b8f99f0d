//! Serves gRPC and HTTP to clients on a single listener.
//!
//! This crate covers everything between a client's bytes and an API: connections and their
//! deadlines, credentials, limits, gRPC framing, the audit log, metrics, and the routes for
//! operators. It guarantees that no client can tie up a task, a connection, or memory without
//! bound.
//!
//! The binary passes the APIs from the `etcd-api` and `rest` crates to [`Server::new`]. Each
//! operation declares its [`Callers`], its [`Effect`], and what it [`Holds`].
//!
//! # Tasks
//!
//! | Task | One per | Owns | At its limit |
//! |---|---|---|---|
//! | Listener | Port | Its connections' tasks | Evicts or rejects a connection |
//! | Connection | Connection | The socket and an HTTP/1 request | – |
//! | Responder | HTTP/2 request | The handler and response | Rejects the stream |
//! | Read-ahead | HTTP/2 request stream | Pending frames | Fails the stream |
//! | Decoder | Compressed or large gRPC request | The message, until it gets a permit | – |
//! | Stalled readers | Server with unsent responses | Their progress | Closes connections |
//! | Audit log (thread) | Server | Its file and 4 MiB of lines | Drops and counts lines |
//! | Trace export (thread) | Server | Queued spans | Drops spans |
//!
//! # Admission
//!
//! The router resolves each request once, opens its memory account, and builds a [`Call`]. Every API
//! passes that call through [`admit`] before running a handler. The `admission` crate describes the
//! limits behind each stage.

mod apis;
mod context;
mod options;
mod paths;
mod served_apis;
mod server;

mod connection;
mod draining;

mod access;
pub mod audit;
mod auth;
mod call;
mod cors;
pub mod frame;
pub mod large_messages;
mod limit_rejections;
mod namespace_header;
mod not_admitted;
mod protected_mode;
mod rates;
mod redaction;
mod request_ids;
mod request_log;
mod request_router;
mod response;
mod traces;
mod traffic;
mod trusted_proxies;
mod wake_queue;

pub mod calls;
pub mod methods;
mod operation;
mod rest_operations;

pub mod encoding_limiter;
pub mod error;
pub mod json_errors;
pub mod version;

mod metrics;
mod ops;
mod process;

pub use access::{Names, authority};
pub use apis::{EtcdApi, GrpcFuture, GrpcHandler, GrpcRequest, RestApi};
pub use audit::{Audit, AuditScope, AuditTarget};
pub use auth::{
    AccessTokens, Credentials, Login, LoginFrom, Logins, PasswordRate, ScopeKind, TokenGrant,
    allows_everything, check_permissions,
};
pub use call::{Api, BodyError, Call, Caller, admit};
pub use connection::account::Account;
pub use connection::request_memory::{ARRIVAL_DEADLINE, JSON_FACTOR, MemoryShare};
pub use connection::response_memory::ResponsePermit;
pub use context::ApiContext;
pub use draining::{Draining, end_of};
pub use encoding_limiter::INLINE_BYTES_MAX;
pub use limit_rejections::LimitRejection;
pub use metrics::{
    ApiMetrics, ClientVersions, OTHER_ROUTE, OpenStream, RequestRecord, Requests, RouteMetrics,
};
pub use namespace_header::{NAMESPACE, RejectedNamespace, namespace_in_header, namespaced_uri};
pub use not_admitted::NotAdmitted;
pub use operation::{Callers, Effect, Holds};
pub use options::{Options, SecretKey};
pub use process::raise_open_files;
pub use prometheus_client::metrics::counter::Counter;
pub use protected_mode::UNTRUSTED;
pub use rates::{Allowance, NamespaceQuotas, QuotaReport, QuotaSlot, QuotaUsage, RateExceeded};
pub use redaction::redact_path;
pub use request_ids::{REQUEST_ID, RequestId};
pub use rest_operations::{ProblemCode, RestOperation, RestOperations};
pub use served_apis::ServedApis;
pub use server::{Port, Server};
pub use traces::{TraceOptions, Traces};
pub use traffic::Traffic;
pub use trusted_proxies::TrustedProxies;
pub use version::SERVER as ETCD_VERSION;
