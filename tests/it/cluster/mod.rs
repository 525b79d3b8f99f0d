//! Tests clusters of real processes under load while members and the network fail, and checks every
//! client's history at the end.
//!
//! A [`testkit_process::Cluster`] is three or more processes that a test can kill, freeze, stop, or
//! replace. Its [`testkit_process::Network`] can cut, delay, or throttle the traffic in either
//! direction between two members, without any special privileges. [`load`] supplies the client
//! requests, which include writes, reads, transactions, watches, leases, REST locks, and
//! compaction.
//!
//! Every scenario ends with [`run::Run::finish`], which checks that all members catch up, that they
//! have the same hash at the same revision, and that [`testkit::checker`] finds no violations. Only
//! a few clusters run at a time, because more than that would throw off each other's timers.
//!
//! Set `QUORATE_CLUSTER_OF=etcd` to run the scenarios against Debian's etcd 3.4. This validates the
//! tests themselves, at least where etcd behaves correctly. That mode leaves out REST locks and
//! progress notifications, because etcd 3.4 has no REST API and its progress notifications are
//! buggy.

mod client;
mod convert;
mod load;
mod network_tests;
mod run;

mod compaction;
mod confirmed_recovery;
mod corruption;
mod crashes;
mod deletion_in_parts;
mod disk;
mod divergence;
mod failover;
mod fencing_tokens;
mod force_new_cluster;
mod issuers;
mod leases;
mod lock_contention;
mod logins;
mod losses;
mod maintenance;
mod membership;
mod overload;
mod partitions;
mod pauses;
mod peer_tls;
mod queues;
mod rates;
mod recovery_mistakes;
mod rejections;
mod replicas;
mod restarts;
mod rollbacks;
mod secrets;
mod service_tokens;
mod slowness;
mod snapshots;
mod staleness;
mod tools;
#[cfg(feature = "short-rollback-window")]
mod upgrades;
mod zones;
