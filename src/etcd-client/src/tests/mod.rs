//! Tests without a member, against a server with prepared responses. `tests/it/library.rs` of the
//! whole project has tests with real members.

mod mock;

mod leases;
mod parts;
mod retries;
mod tls;
mod tokens;
