//! Tests a real member's server over real sockets. Where clients depend on the exact bytes, we
//! check those too.

mod abuse;
mod audit;
mod auth;
mod auth_rejections;
mod backpressure;
mod bursts;
mod cluster;
mod connection_limit;
mod election;
mod encoding;
mod error_table;
mod frames;
mod gateway;
mod kv;
mod large_messages;
mod lease;
mod limits;
mod lock;
mod maintenance;
mod monitoring;
mod others;
mod past_bugs;
mod port;
mod proxies;
mod range_stream;
mod read_memory;
mod support;
mod tls;
mod traces;
mod watch;
mod watch_credentials;
