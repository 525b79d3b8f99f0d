//! Lists the scenarios with their names and descriptions. Related scenarios share a submodule.

mod auth;
mod backup;
mod bulk;
mod config;
mod config_reports;
mod disk;
mod flag;
mod hash;
mod idle;
mod kv;
pub(crate) mod large_store;
mod lease;
mod limits;
mod lock;
mod lock_holder;
mod many_sessions;
mod outage;
mod overload;
mod plain_lock;
mod plan;
mod preload;
pub(crate) mod request_shapes;
mod txn;
mod users;
mod watch;

use std::fmt;

use disk::DiskLoad;
use kv::{At, Consistency, Shape};
use limits::LimitedLoad;
use lock::LockApi;
pub(crate) use lock_holder::{HolderArguments, run as hold};
pub(crate) use outage::{Outage, RequestKind};
use plain_lock::PlainLoad;
pub(crate) use plan::Plan;
use users::UserLoad;

use crate::sample::{Failure, Sample};
use crate::servers::{Server, ServerKind, Storage};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// A server that receives no requests.
    Idle,
    Put {
        /// The number of concurrent clients.
        clients: usize,
    },
    Get {
        /// The number of concurrent clients.
        clients: usize,
        consistency: Consistency,
    },
    /// Puts from a single client.
    PutAt(At),
    /// Linearizable gets from a single client.
    GetAt(At),
    /// Puts in an open loop.
    PutAtRate,
    /// Linearizable gets in an open loop.
    GetAtRate,
    /// Gets over gRPC, with one connection per client.
    GetOverGrpc,
    /// Gets over REST, with one connection per client.
    GetOverRest,
    /// Ranges of 100 keys each.
    Range,
    /// Four gets for every put.
    Mixed,
    /// Transactions that compare a key and then put it.
    CompareAndSet,
    LeaseGrant,
    LeaseKeepAlive,
    /// Uncontended locks.
    OwnLock(LockApi),
    /// A single lock with many contenders.
    HotLock(LockApi),
    /// The hot lock, with a new lease for each cycle.
    HotLockNewLease,
    /// Uncontended locks that each have their own TTL.
    Plain(PlainLoad),
    /// A load on emulated disks with a journal and a fixed write latency.
    SlowDisk(DiskLoad),
    /// Many watchers on a single key.
    WatchFanOut,
    /// Many watchers, each on its own key.
    WatcherMemory,
    /// Gets and puts as a regular user, compared with the same load without authentication.
    Auth,
    /// The same load without authentication, as root, and as a regular user.
    User(UserLoad),
    /// A load in a rate-limited namespace.
    Limits(LimitedLoad),
    /// Ten times as many clients as it takes to saturate the server.
    Overload,
    /// Many sessions waiting for the same lock.
    Waiters,
    /// Many sessions, each with an event stream.
    Sessions,
    /// Many config subscribers.
    ConfigFanOut,
    /// Ten times as many config subscribers, served by read replicas.
    ConfigFleet,
    /// Subscribers to a large config.
    ConfigLarge,
    /// Clients reporting to a rollout.
    ConfigReports {
        clients: usize,
    },
    /// Feature flag evaluations.
    Flag {
        /// The number of items in the config.
        items: usize,
    },
    /// The load time, memory usage, and restart time with many keys.
    Bulk,
    /// Puts while the members are hashing many keys.
    PutDuringHash,
    /// Backing up, exporting, and importing many keys.
    Backup,
    /// Migrating many keys from etcd.
    Migration,
    /// A lock holder's process is killed.
    HolderKilled,
    /// The leader is killed or stopped.
    LeaderEnds(Outage, RequestKind),
    /// Failed puts at the surviving members when the leader is killed.
    FailedPutsKilled,
    /// Failed puts at the surviving members when the leader is frozen.
    FailedPutsFrozen,
    MemberJoins,
}

impl Scenario {
    /// Every scenario, in the order they run.
    pub(crate) const ALL: &[Self] = &[
        Self::Idle,
        Self::PutAt(At::Leader),
        Self::PutAt(At::Follower),
        Self::Put { clients: 64 },
        Self::Put { clients: 256 },
        Self::PutAtRate,
        Self::GetAt(At::Leader),
        Self::GetAt(At::Follower),
        Self::Get {
            clients: 64,
            consistency: Consistency::Linearizable,
        },
        Self::Get {
            clients: 256,
            consistency: Consistency::Linearizable,
        },
        Self::Get {
            clients: 64,
            consistency: Consistency::Serializable,
        },
        Self::GetAtRate,
        Self::GetOverGrpc,
        Self::GetOverRest,
        Self::Range,
        Self::Mixed,
        Self::CompareAndSet,
        Self::LeaseGrant,
        Self::LeaseKeepAlive,
        Self::OwnLock(LockApi::Native),
        Self::OwnLock(LockApi::Grpc),
        Self::HotLock(LockApi::Native),
        Self::HotLock(LockApi::Grpc),
        Self::HotLockNewLease,
        Self::Plain(PlainLoad::Cycle),
        Self::Plain(PlainLoad::Renewal),
        Self::Plain(PlainLoad::Keepalive),
        Self::SlowDisk(DiskLoad::Lock),
        Self::SlowDisk(DiskLoad::Put),
        Self::WatchFanOut,
        Self::WatcherMemory,
        Self::Auth,
        Self::User(UserLoad::IgnoreValue),
        Self::User(UserLoad::Deletes),
        Self::User(UserLoad::Post),
        Self::User(UserLoad::Get),
        Self::User(UserLoad::Watch),
        Self::User(UserLoad::LockGet),
        Self::Limits(LimitedLoad::Put),
        Self::Limits(LimitedLoad::Lock),
        Self::Limits(LimitedLoad::Flood),
        Self::Overload,
        Self::Waiters,
        Self::Sessions,
        Self::Flag { items: 10 },
        Self::Flag { items: 2_000 },
        Self::ConfigReports { clients: 100 },
        Self::ConfigReports { clients: 10_000 },
        Self::ConfigFanOut,
        Self::ConfigFleet,
        Self::ConfigLarge,
        Self::Bulk,
        Self::PutDuringHash,
        Self::Backup,
        Self::Migration,
        Self::HolderKilled,
        Self::LeaderEnds(Outage::Killed, RequestKind::Put),
        Self::LeaderEnds(Outage::Killed, RequestKind::Lock),
        Self::LeaderEnds(Outage::Frozen, RequestKind::Put),
        Self::LeaderEnds(Outage::Stopped, RequestKind::Put),
        Self::LeaderEnds(Outage::Stopped, RequestKind::Lock),
        Self::FailedPutsKilled,
        Self::FailedPutsFrozen,
        Self::MemberJoins,
    ];

    /// Returns a one-line description.
    pub(crate) fn about(self) -> &'static str {
        match self {
            Self::Idle => "Memory usage of an idle server",
            Self::Put { .. } => "Concurrent clients put 256-byte values to random keys",
            Self::Get {
                consistency: Consistency::Linearizable,
                ..
            } => "Concurrent clients read random keys with linearizable gets",
            Self::Get {
                consistency: Consistency::Serializable,
                ..
            } => "Concurrent clients read random keys with serializable gets",
            Self::PutAt(_) => "One client sends puts to one member",
            Self::GetAt(_) => "One client sends linearizable gets to one member",
            Self::PutAtRate => "Puts arrive at a fixed rate (open loop)",
            Self::GetAtRate => "Linearizable gets arrive at a fixed rate (open loop)",
            Self::GetOverGrpc => "Linearizable gets over gRPC, with one connection per client",
            Self::GetOverRest => "Linearizable gets over REST, with one connection per client",
            Self::Range => "64 clients send linearizable reads of 100-key ranges",
            Self::Mixed => "64 clients send 80% linearizable gets and 20% puts",
            Self::CompareAndSet => "64 clients each update their own key with compare-and-swap",
            Self::LeaseGrant => "64 clients create leases",
            Self::LeaseKeepAlive => "64 clients each renew their own lease on their own stream",
            Self::OwnLock(LockApi::Native) => {
                "64 clients each acquire and release their own lock, using the native API"
            }
            Self::OwnLock(LockApi::Grpc) => {
                "64 clients each acquire and release their own lock, using v3lock"
            }
            Self::HotLock(LockApi::Native) => {
                "16 clients compete for one lock, using the native API"
            }
            Self::HotLock(LockApi::Grpc) => "16 clients compete for one lock, using v3lock",
            Self::HotLockNewLease => "16 clients compete for one lock, with a new lease each time",
            Self::Plain(load) => load.about(),
            Self::SlowDisk(load) => load.about(),
            Self::WatchFanOut => "1,000 watchers on the same key",
            Self::WatcherMemory => "10,000 watchers, each on its own key",
            Self::Auth => "64 clients send 80% gets and 20% puts, with and without authentication",
            Self::User(load) => load.about(),
            Self::Limits(load) => load.about(),
            Self::Overload => {
                "Puts from 2,560 clients compared with 256, while leases are being renewed"
            }
            Self::Waiters => {
                "Memory usage and handoff time with 100,000 sessions waiting for one lock"
            }
            Self::Sessions => "Memory usage while 50,000 sessions are kept alive over streams",
            Self::ConfigFanOut => "10,000 clients subscribe to a config over server-sent events",
            Self::ConfigFleet => "100,000 clients subscribe to a config on two read replicas",
            Self::ConfigLarge => {
                "1,000 clients connect simultaneously and subscribe to a 1 MiB config"
            }
            Self::ConfigReports { .. } => "Clients report their status during a rollout",
            Self::Flag { .. } => "16 clients evaluate one flag in a config with this many items",
            Self::Bulk => "Load time, memory usage, and restart time with many keys",
            Self::PutDuringHash => "64 clients send puts while every member hashes many keys",
            Self::Backup => {
                "Puts during backups, and the memory needed to back up, export, and import"
            }
            Self::Migration => "How long writes pause while many keys are migrated from etcd",
            Self::HolderKilled => {
                "Time from killing a lock holder until the next client acquires the lock"
            }
            Self::LeaderEnds(Outage::Killed, RequestKind::Put) => {
                "Time from killing the leader until the next successful write"
            }
            Self::LeaderEnds(Outage::Killed, RequestKind::Lock) => {
                "Time from killing the leader until the next lock is acquired"
            }
            Self::LeaderEnds(Outage::Frozen, _) => {
                "Time from freezing the leader until the next successful write"
            }
            Self::LeaderEnds(Outage::Stopped, RequestKind::Put) => {
                "Longest gap between writes while the leader shuts down gracefully"
            }
            Self::LeaderEnds(Outage::Stopped, RequestKind::Lock) => {
                "Longest gap between lock acquisitions while the leader shuts down gracefully"
            }
            Self::FailedPutsKilled => {
                "16 clients write to the followers while the leader is repeatedly killed"
            }
            Self::FailedPutsFrozen => {
                "16 clients write to the followers while the leader is repeatedly frozen"
            }
            Self::MemberJoins => {
                "Longest gap between writes while a member joins a cluster with many keys"
            }
        }
    }

    /// Returns whether the scenario can run on `server`.
    ///
    /// The baseline only supports puts and ranges, and Redis is only used for locks. The user loads
    /// compare Quorate with itself.
    pub(crate) fn suits(self, server: ServerKind) -> bool {
        match server {
            ServerKind::Quorate => self != Self::Migration,
            ServerKind::Etcd => !matches!(
                self,
                Self::User(_)
                    | Self::Limits(_)
                    | Self::Plain(PlainLoad::Keepalive)
                    | Self::Backup
                    | Self::GetOverGrpc
                    | Self::GetOverRest
                    | Self::Flag { .. }
                    | Self::ConfigReports { .. }
                    | Self::ConfigFanOut
                    | Self::ConfigFleet
                    | Self::ConfigLarge
            ),
            ServerKind::Redis => self == Self::HolderKilled,
            ServerKind::Baseline(..) => matches!(
                self,
                Self::PutAt(At::Leader)
                    | Self::Put { .. }
                    | Self::Get { .. }
                    | Self::Range
                    | Self::Mixed
            ),
        }
    }

    /// Returns whether the scenario needs a cluster that can tolerate losing a member.
    pub(crate) fn needs_cluster(self) -> bool {
        matches!(
            self,
            Self::PutAt(At::Follower)
                | Self::GetAt(At::Follower)
                | Self::LeaderEnds(..)
                | Self::FailedPutsKilled
                | Self::FailedPutsFrozen
                | Self::MemberJoins
        )
    }

    pub(crate) fn storage(self) -> Storage {
        match self {
            Self::SlowDisk(_) => Storage::SlowDisks,
            _ => Storage::Shared,
        }
    }

    pub(crate) fn counts_failed_puts(self) -> bool {
        matches!(self, Self::FailedPutsKilled | Self::FailedPutsFrozen)
    }

    /// Returns how many trials each server gets in a run of `rounds` rounds.
    ///
    /// We count failed puts in one long trial, because a median across rounds would hide a rare
    /// failure.
    pub(crate) fn rounds(self, rounds: usize) -> usize {
        if self.counts_failed_puts() { 1 } else { rounds }
    }

    /// Returns whether the scenario only reads the plan's keys. Such scenarios can share a server.
    pub(crate) fn only_reads(self) -> bool {
        matches!(
            self,
            Self::GetAt(_)
                | Self::Get { .. }
                | Self::GetAtRate
                | Self::GetOverGrpc
                | Self::GetOverRest
                | Self::Range
        )
    }

    /// Prepares a freshly started server by enabling authentication and loading the keys that the
    /// scenario will read.
    ///
    /// # Errors
    ///
    /// Returns an error if the server fails.
    pub(crate) async fn prepare(self, server: &mut Server, plan: &Plan) -> Result<(), Failure> {
        if !server.kind().has_members() {
            return Ok(());
        }
        // The first two scenarios toggle authentication themselves. In the third, a new etcd member
        // wouldn't recognize tokens issued before it joined.
        if !matches!(self, Self::Auth | Self::User(_) | Self::MemberJoins) {
            server.enable_auth().await?;
        }
        if self.only_reads() {
            preload::load(server, plan, &plan.keys).await?;
        }
        Ok(())
    }

    /// Runs the scenario once on a prepared server.
    ///
    /// # Errors
    ///
    /// Returns an error if the server fails or lacks a feature that the scenario needs.
    pub(crate) async fn run(self, server: &mut Server, plan: &Plan) -> Result<Sample, Failure> {
        match self {
            Self::Idle => idle::run(server).await,
            Self::Put { clients } => kv::put(server, plan, clients).await,
            Self::Get {
                clients,
                consistency,
            } => kv::run(server, plan, clients, Shape::Get(consistency)).await,
            Self::PutAt(at) => kv::one_client(server, plan, Shape::Put, at).await,
            Self::GetAt(at) => kv::one_client(server, plan, Shape::GET, at).await,
            Self::PutAtRate => kv::at_rate(server, plan, Shape::Put).await,
            Self::GetAtRate => kv::at_rate(server, plan, Shape::GET).await,
            Self::GetOverGrpc => kv::get_unshared(server, plan).await,
            Self::GetOverRest => kv::get_over_rest(server, plan).await,
            Self::Range => kv::range(server, plan).await,
            Self::Mixed => kv::mixed(server, plan).await,
            Self::CompareAndSet => txn::compare_and_set(server, plan).await,
            Self::LeaseGrant => lease::grant(server, plan).await,
            Self::LeaseKeepAlive => lease::keep_alive(server, plan).await,
            Self::OwnLock(api) => lock::own(server, plan, api).await,
            Self::HotLock(api) => lock::hot(server, plan, api).await,
            Self::HotLockNewLease => lock::hot_with_new_leases(server, plan).await,
            Self::Plain(load) => load.run(server, plan).await,
            Self::SlowDisk(load) => load.run(server, plan).await,
            Self::WatchFanOut => watch::fan_out(server, plan).await,
            Self::WatcherMemory => watch::memory(server, plan).await,
            Self::Auth => auth::cost(server, plan).await,
            Self::User(load) => users::compare(server, plan, load).await,
            Self::Limits(load) => load.run(server, plan).await,
            Self::Overload => overload::run(server, plan).await,
            Self::Waiters => many_sessions::waiters(server, plan).await,
            Self::Sessions => many_sessions::sessions(server, plan).await,
            Self::ConfigFanOut => config::fan_out(server, plan).await,
            Self::ConfigFleet => config::fleet(server, plan).await,
            Self::ConfigLarge => config::large(server, plan).await,
            Self::ConfigReports { clients } => config_reports::run(server, plan, clients).await,
            Self::Flag { items } => flag::run(server, plan, items).await,
            Self::Bulk => bulk::run(server, plan).await,
            Self::PutDuringHash => hash::run(server, plan).await,
            Self::Backup => backup::run(server, plan).await,
            Self::Migration => backup::migrate(server, plan).await,
            Self::HolderKilled => lock_holder::killed(server, plan).await,
            Self::LeaderEnds(outage, kind) => outage::leader(server, plan, outage, kind).await,
            Self::FailedPutsKilled => {
                outage::failed_puts::run(server, plan, Outage::Killed, plan.kills).await
            }
            Self::FailedPutsFrozen => {
                outage::failed_puts::run(server, plan, Outage::Frozen, plan.freezes).await
            }
            Self::MemberJoins => outage::join(server, plan).await,
        }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Idle => formatter.write_str("idle"),
            Self::Put { clients } => write!(formatter, "put-{clients}"),
            Self::Get {
                clients,
                consistency: Consistency::Linearizable,
            } => write!(formatter, "get-{clients}"),
            Self::Get {
                clients,
                consistency: Consistency::Serializable,
            } => {
                write!(formatter, "get-serializable-{clients}")
            }
            Self::PutAt(At::Leader) => formatter.write_str("put-1-leader"),
            Self::PutAt(At::Follower) => formatter.write_str("put-1-follower"),
            Self::GetAt(At::Leader) => formatter.write_str("get-1-leader"),
            Self::GetAt(At::Follower) => formatter.write_str("get-1-follower"),
            Self::PutAtRate => formatter.write_str("put-rate"),
            Self::GetAtRate => formatter.write_str("get-rate"),
            Self::GetOverGrpc => formatter.write_str("get-grpc-64"),
            Self::GetOverRest => formatter.write_str("get-rest-64"),
            Self::Range => formatter.write_str("range-100"),
            Self::Mixed => formatter.write_str("mixed"),
            Self::CompareAndSet => formatter.write_str("cas"),
            Self::LeaseGrant => formatter.write_str("lease-grant"),
            Self::LeaseKeepAlive => formatter.write_str("lease-keepalive"),
            Self::OwnLock(LockApi::Native) => formatter.write_str("own-lock"),
            Self::OwnLock(LockApi::Grpc) => formatter.write_str("own-lock-v3lock"),
            Self::HotLock(LockApi::Native) => formatter.write_str("hot-lock"),
            Self::HotLock(LockApi::Grpc) => formatter.write_str("hot-lock-v3lock"),
            Self::HotLockNewLease => formatter.write_str("hot-lock-new-lease"),
            Self::Plain(load) => formatter.write_str(load.name()),
            Self::SlowDisk(load) => formatter.write_str(load.name()),
            Self::WatchFanOut => formatter.write_str("watch-fan-out"),
            Self::WatcherMemory => formatter.write_str("watchers-10k"),
            Self::Auth => formatter.write_str("auth"),
            Self::User(load) => formatter.write_str(load.name()),
            Self::Limits(load) => formatter.write_str(load.name()),
            Self::Overload => formatter.write_str("overload"),
            Self::Waiters => formatter.write_str("waiters-100k"),
            Self::Sessions => formatter.write_str("sessions-50k"),
            Self::ConfigFanOut => formatter.write_str("config-fan-out"),
            Self::ConfigFleet => formatter.write_str("config-fleet"),
            Self::ConfigLarge => formatter.write_str("config-large"),
            Self::ConfigReports { clients } => write!(formatter, "config-reports-{clients}"),
            Self::Flag { items } => write!(formatter, "flag-{items}"),
            Self::Bulk => formatter.write_str("keys-1m"),
            Self::PutDuringHash => formatter.write_str("hash-1m"),
            Self::Backup => formatter.write_str("backup-1m"),
            Self::Migration => formatter.write_str("migrate-1m"),
            Self::HolderKilled => formatter.write_str("holder-killed"),
            Self::LeaderEnds(outage, kind) => {
                let outage = match outage {
                    Outage::Killed => "killed",
                    Outage::Frozen => "frozen",
                    Outage::Stopped => "stopped",
                };
                let suffix = match kind {
                    RequestKind::Put => "",
                    RequestKind::Lock => "-lock",
                };
                write!(formatter, "leader-{outage}{suffix}")
            }
            Self::FailedPutsKilled => formatter.write_str("failed-puts-killed"),
            Self::FailedPutsFrozen => formatter.write_str("failed-puts-frozen"),
            Self::MemberJoins => formatter.write_str("member-joins"),
        }
    }
}
