//! Implements etcd's v3 gRPC services. Each method converts its request, calls the member, and
//! converts the response.
//!
//! We serve KV (including `RangeStream` from etcd 3.7 and later), Watch, Lease, Cluster,
//! Maintenance, Auth, v3lock, v3election, health, and reflection. A call to any other service
//! returns `Unimplemented` with grpc-go's message, which clients recognize.

mod auth;
mod checks;
mod cluster;
mod conditions;
mod dispatch;
mod downgrade;
mod election;
mod fragment;
mod kv;
mod leader;
mod lease;
mod lock;
mod maintenance;
mod peer_urls;
mod range_stream;
mod recipe;
mod serve;
mod service_context;
mod snapshot;
mod stream_handler;
mod unserved;
mod watch;
mod write_rates;

pub(crate) use conditions::CONDITIONAL_HEADERS;
pub(crate) use dispatch::Services;
pub(crate) use serve::Incoming;
pub(crate) use service_context::ServiceContext;
