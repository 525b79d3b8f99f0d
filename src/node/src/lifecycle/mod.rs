//! Start and stop of a member: its data directory, the search for its cluster, and its tasks.

pub(crate) mod announcement;
pub(crate) mod bootstrap;
mod certificates;
pub(crate) mod data_dir;
pub(crate) mod discovery;
pub(crate) mod failure;
pub(crate) mod force_new_cluster;
pub(crate) mod log_dir;
pub(crate) mod node;
pub(crate) mod peer_port;
mod remedy;
pub(crate) mod start;
