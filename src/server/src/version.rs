//! The versions that the server reports: those of the etcd release whose behaviour it has. Clients
//! choose features by them.
//!
//! kube-apiserver refuses to watch through a server with an unknown version, so this cannot be
//! Quorate's own.

/// Version of the server, in Status and `/version`.
pub const SERVER: &str = "3.6.14";

/// Version of the cluster: the features that all members have.
pub const CLUSTER: &str = "3.6.0";

/// Version of the stored data.
pub const STORAGE: &str = "3.6.0";
