//! Reads and writes snapshots of etcd, without etcd: [`EtcdSnapshot`] and [`EtcdWriter`]. Both
//! stream the events, and hold only the leases, users and roles in memory.
//!
//! For a damaged file, the reader returns the readable data or an error: it checks every offset
//! before it uses it, and never reads more pages than the file has.

mod auth;
mod error;
mod etcd;
mod etcd_writer;
mod page;
mod tree;
mod tree_writer;

pub use auth::{EtcdAccess, EtcdAuth, EtcdPermission, EtcdRole, EtcdUser};
pub use error::BoltError;
pub use etcd::{EtcdEvent, EtcdLease, EtcdSnapshot};
pub use etcd_writer::EtcdWriter;
pub use proto::mvccpb::KeyValue as EtcdKeyValue;

#[cfg(test)]
mod tests;
