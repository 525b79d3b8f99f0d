//! The server of a real member over real sockets, compared byte by byte where clients depend on it.

mod abuse;
mod audit;
mod auth;
mod auth_refusals;
mod backpressure;
mod cluster;
mod election;
mod encoding;
mod error_table;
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
mod range_stream;
mod support;
mod tls;
mod traces;
mod watch;
