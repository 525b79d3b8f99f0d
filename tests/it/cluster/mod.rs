//! Clusters of real processes under load, while members and the network fail. At the end, the
//! history of every client is checked.
//!
//! A [`testkit_process::Cluster`] has three or more processes, which tests kill, freeze, stop and
//! replace. Its [`testkit_process::Network`] can cut, delay or slow every direction between two
//! members, without privileges.
//!
//! [`load`] has the requests of the clients: writes, reads, transactions, watches, leases, locks
//! over REST, and compaction. Each scenario ends with [`run::Run::finish`]: all members catch up
//! and have the same hash at the same revision, and [`testkit::checker`] finds no violation.
//!
//! Only a few clusters run at the same time, because more would disturb each other's timers. With
//! `QUORATE_CLUSTER_OF=etcd`, the scenarios run on Debian's etcd 3.4. That shows that the tests are
//! right where etcd is. Locks over REST and progress notifications are left out then: etcd 3.4 has
//! no REST API, and its progress notifications are wrong.

mod client;
mod convert;
mod load;
mod network_tests;
mod run;

mod compaction;
mod confirmed_recovery;
mod crashes;
mod damage;
mod deletion_in_parts;
mod disk;
mod divergence;
mod force_new_cluster;
mod issuers;
mod leases;
mod lock_contention;
mod logins;
mod maintenance;
mod membership;
mod overload;
mod partitions;
mod pauses;
mod peer_tls;
mod queues;
mod rates;
mod recovery_mistakes;
mod refusals;
mod replicas;
mod restarts;
mod rollbacks;
mod secrets;
mod service_tokens;
mod slowness;
mod snapshots;
mod staleness;
mod tools;
#[cfg(feature = "next-release")]
mod upgrades;
mod zones;
