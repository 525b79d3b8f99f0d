//! A client for the etcd v3 API that works with both Quorate and etcd.
//!
//! A [`Client`] takes several endpoints and fails over between them. It only retries a request when
//! that's safe: reads are retried if a member is unavailable, and writes only if no member could
//! have received them. Every error tells you whether the request may have taken effect (see
//! [`Error::may_have_happened`]).
//!
//! Watches resume from the next revision, and a background task renews leases. The client refreshes
//! its access token whenever the server rejects it.
//!
//! Requests and responses are etcd's protobuf messages, which you'll find in [`pb`]. The
//! [`request`] module builds the most common requests.
//!
//! ```no_run
//! use quorate_etcd_client::{Client, Config, request};
//!
//! # async fn example() -> Result<(), quorate_etcd_client::Error> {
//! let client = Client::new(Config::at(["127.0.0.1:2379", "127.0.0.1:2381"]))?;
//! client.put(request::put("greeting", "hello")).await?;
//! let mut changes = client.watch(request::watch_prefix("greet")).await?;
//! let found = client.range(request::get("greeting")).await?;
//! assert_eq!(found.kvs[0].value, "hello");
//! loop {
//!     for event in changes.next().await?.events {
//!         println!("{event:?}");
//!     }
//! }
//! # }
//! ```
//!
//! For locks, elections, configs, queues, and schedules over Quorate's REST API, see the
//! `quorate-client` crate.

mod config;
mod error;

mod backoff;
mod balance;
mod call;
mod login;
mod token;

mod auth;
mod client;
mod cluster;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod metrics;
mod namespace;
mod watch;

pub mod request;

pub use client::Client;
pub use config::Config;
pub use dial::{BoxError, Credentials, Tls, Token, for_credentials};
pub use error::Error;
pub use lease::KeepAlive;
pub use lock::{Claim, Session};
pub use login::Login;
pub use maintenance::Snapshot;
pub use tonic::Code;
pub use watch::Watcher;

/// The protobuf request and response types of the etcd v3 API.
pub mod pb {
    pub use proto::authpb::*;
    pub use proto::etcdserverpb::*;
    pub use proto::mvccpb::*;
}

#[cfg(test)]
mod tests;
