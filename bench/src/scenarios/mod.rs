//! Scenarios: the list with their names and descriptions. Related scenarios are in one module.

mod auth;
mod backup;
mod bulk;
mod config;
mod config_reports;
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
mod plan;
mod preload;
mod txn;
mod users;
mod watch;

use std::fmt;

use kv::{At, Consistency, Shape};
use limits::LimitedLoad;
use lock::LockApi;
pub(crate) use lock_holder::{HolderArguments, run as hold};
pub(crate) use outage::{Outage, RequestKind};
pub(crate) use plan::Plan;
use users::UserLoad;

use crate::sample::{Failure, Sample};
use crate::servers::{Server, ServerKind};

/// A scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// No requests.
    Idle,
    /// Single puts.
    Put {
        /// Concurrent clients.
        clients: usize,
    },
    /// Single gets.
    Get {
        /// Concurrent clients.
        clients: usize,
        /// Guarantee of each get.
        consistency: Consistency,
    },
    /// Puts of one client.
    PutAt(At),
    /// Linearizable gets of one client.
    GetAt(At),
    /// Puts in an open loop.
    PutAtRate,
    /// Linearizable gets in an open loop.
    GetAtRate,
    /// Gets over gRPC, with a connection for each client.
    GetOverGrpc,
    /// The same over REST.
    GetOverRest,
    /// Ranges of 100 keys.
    Range,
    /// Four gets to each put.
    Mixed,
    /// Transactions that compare and put.
    CompareAndSet,
    /// Lease grants.
    LeaseGrant,
    /// Keepalives of leases.
    LeaseKeepAlive,
    /// Locks without contention.
    OwnLock(LockApi),
    /// One lock with many contenders.
    HotLock(LockApi),
    /// The same with a new lease for each cycle.
    HotLockNewLease,
    /// Many watchers of one key.
    WatchFanOut,
    /// Many watchers with a separate key each.
    WatcherMemory,
    /// Gets and puts by a user, compared to the same load without users.
    Auth,
    /// One load without authentication, as root and as a user.
    User(UserLoad),
    /// A load in a namespace with a rate limit.
    Limits(LimitedLoad),
    /// Ten times more clients than needed to saturate the server.
    Overload,
    /// Many sessions that wait for one lock.
    Waiters,
    /// Many sessions with an event stream each.
    Sessions,
    /// Many clients that follow a configuration.
    ConfigFanOut,
    /// Ten times as many, at read replicas.
    ConfigFleet,
    /// Clients that follow a large configuration.
    ConfigLarge,
    /// Reports to a rollout.
    ConfigReports {
        /// Reporting clients.
        clients: usize,
    },
    /// Evaluations of a feature flag.
    Flag {
        /// Items of the configuration.
        items: usize,
    },
    /// Many keys: load time, memory and restart.
    Bulk,
    /// Puts during a hash of many keys.
    PutDuringHash,
    /// Backup, export and import of many keys.
    Backup,
    /// Migration of many keys from etcd.
    Migration,
    /// Kill of a process that holds a lock.
    HolderKilled,
    /// Kill or stop of the leader.
    LeaderEnds(Outage, RequestKind),
    /// Join of a new member.
    MemberJoins,
}

impl Scenario {
    /// All scenarios, in the order in which they run.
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
        Self::MemberJoins,
    ];

    /// Returns the description in one line.
    pub(crate) fn about(self) -> &'static str {
        match self {
            Self::Idle => "no requests: memory",
            Self::Put { .. } => "single puts of 256 B to random keys, by this number of clients",
            Self::Get {
                consistency: Consistency::Linearizable,
                ..
            } => "linearizable gets of random keys, by this number of clients",
            Self::Get {
                consistency: Consistency::Serializable,
                ..
            } => "serializable gets of random keys, by this number of clients",
            Self::PutAt(_) => "puts of one client at one member",
            Self::GetAt(_) => "linearizable gets of one client at one member",
            Self::PutAtRate => "puts at a fixed rate (open loop)",
            Self::GetAtRate => "linearizable gets at a fixed rate (open loop)",
            Self::GetOverGrpc => "linearizable gets over gRPC, a connection per client",
            Self::GetOverRest => "linearizable gets over REST, an HTTP/1.1 connection per client",
            Self::Range => "linearizable ranges of 100 keys, 64 clients",
            Self::Mixed => "80 % linearizable gets, 20 % puts, 64 clients",
            Self::CompareAndSet => "compare mod_revision and put, a key per client, 64 clients",
            Self::LeaseGrant => "lease grants, 64 clients",
            Self::LeaseKeepAlive => "keep-alives, a lease and a stream per client, 64 clients",
            Self::OwnLock(LockApi::Native) => {
                "lock and unlock, a lock per client, 64 clients; etcd over v3lock, Quorate over \
                 REST"
            }
            Self::OwnLock(LockApi::Grpc) => {
                "lock and unlock, a lock per client, 64 clients, over the v3lock RPC"
            }
            Self::HotLock(LockApi::Native) => {
                "one lock, 16 contenders; etcd over v3lock, Quorate over REST"
            }
            Self::HotLock(LockApi::Grpc) => "one lock, 16 contenders, over the v3lock RPC",
            Self::HotLockNewLease => "one lock, 16 contenders: grant a lease, lock, unlock, revoke",
            Self::WatchFanOut => "1,000 watchers of one key",
            Self::WatcherMemory => "10,000 watchers of a key each",
            Self::Auth => {
                "80 % gets, 20 % puts, 64 clients, by a user with a role, against the same without \
                 users"
            }
            Self::User(load) => load.about(),
            Self::Limits(load) => load.about(),
            Self::Overload => {
                "puts of 2,560 clients against those of 256, while leases are kept alive"
            }
            Self::Waiters => {
                "100,000 sessions in the queue of one lock: memory, and what a hand-off takes"
            }
            Self::Sessions => {
                "50,000 sessions on streams: memory, and that their keepalives keep them"
            }
            Self::ConfigFanOut => "10,000 clients follow a configuration over server-sent events",
            Self::ConfigFleet => "100,000 clients follow a configuration at two read replicas",
            Self::ConfigLarge => {
                "1,000 clients connect at once, and follow a configuration of 1 MiB"
            }
            Self::ConfigReports { .. } => "reports to a rollout with this number of clients",
            Self::Flag { .. } => "evaluations of one flag among this number of items, 16 clients",
            Self::Bulk => "many keys of 256 B: load, memory, restart",
            Self::PutDuringHash => "puts of 64 clients while all members hash many keys",
            Self::Backup => "puts during backups of many keys; memory of backup, export and import",
            Self::Migration => "migration of many keys from etcd to Quorate: the pause of writes",
            Self::HolderKilled => {
                "kill -9 of a process that holds a lock until the next client holds it"
            }
            Self::LeaderEnds(Outage::Killed, RequestKind::Put) => {
                "kill -9 of the leader until the next write"
            }
            Self::LeaderEnds(Outage::Killed, RequestKind::Lock) => {
                "kill -9 of the leader until the next lock is granted"
            }
            Self::LeaderEnds(Outage::Frozen, _) => "SIGSTOP of the leader until the next write",
            Self::LeaderEnds(Outage::Stopped, RequestKind::Put) => {
                "SIGTERM of the leader: the longest time without a write"
            }
            Self::LeaderEnds(Outage::Stopped, RequestKind::Lock) => {
                "SIGTERM of the leader: the longest time without a granted lock"
            }
            Self::MemberJoins => {
                "a member joins a cluster with many keys: the longest time without a write"
            }
        }
    }

    /// Whether the scenario can run with a server. The baseline only has puts and ranges, and Redis
    /// only takes part with its locks. The loads of users compare Quorate with itself.
    pub(crate) fn suits(self, server: ServerKind) -> bool {
        match server {
            ServerKind::Quorate => self != Self::Migration,
            ServerKind::Etcd => !matches!(
                self,
                Self::User(_)
                    | Self::Limits(_)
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

    /// Whether the scenario needs a cluster that tolerates the loss of a member.
    pub(crate) fn needs_cluster(self) -> bool {
        matches!(
            self,
            Self::PutAt(At::Follower)
                | Self::GetAt(At::Follower)
                | Self::LeaderEnds(..)
                | Self::MemberJoins
        )
    }

    /// Whether the scenario only reads the keys of the plan. Such scenarios can share a server.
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

    /// Prepares a server that has just started: turns authentication on, and loads the keys to
    /// read.
    ///
    /// # Errors
    /// The server fails.
    pub(crate) async fn prepare(self, server: &mut Server, plan: &Plan) -> Result<(), Failure> {
        if !server.kind().has_members() {
            return Ok(());
        }
        // The first two turn it on and off themselves. A new member of etcd knows no older token.
        if !matches!(self, Self::Auth | Self::User(_) | Self::MemberJoins) {
            server.enable_auth().await?;
        }
        if self.only_reads() {
            preload::load(server, plan, &plan.keys).await?;
        }
        Ok(())
    }

    /// Runs the scenario once, on a prepared server.
    ///
    /// # Errors
    /// The server does not offer what is needed, or fails.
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
            Self::MemberJoins => formatter.write_str("member-joins"),
        }
    }
}
