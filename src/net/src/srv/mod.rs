//! Discovers cluster members through DNS SRV records (RFC 2782), using the same record names as
//! etcd.
//!
//! This module only performs the lookup. The caller decides what to do with the answer and what to
//! do if there's no answer.

mod resolver;
mod service;

pub mod testing;
#[cfg(test)]
mod tests;

pub use resolver::{LookupError, Resolver};
pub use service::{Scheme, Service, ServiceKind};
