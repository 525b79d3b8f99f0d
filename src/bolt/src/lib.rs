//! Reads snapshots of etcd, without etcd: bbolt files ([`Tree`]), and etcd's data in them
//! ([`EtcdSnapshot`]).
//!
//! It never writes, and needs the whole file in memory. For a damaged file, it returns the readable
//! data or an error: it checks every offset before it uses it, and never reads more pages than the
//! file has.

mod auth;
mod error;
mod etcd;
mod page;
mod tree;

pub use auth::{EtcdAccess, EtcdAuth, EtcdPermission, EtcdRole, EtcdUser};
pub use error::BoltError;
pub use etcd::{EtcdEvent, EtcdLease, EtcdSnapshot};
pub use tree::Tree;

#[cfg(test)]
mod tests;
