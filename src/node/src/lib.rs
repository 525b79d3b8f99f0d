//! Runs one member of a cluster.
//!
//! This crate adds clocks and tasks on top of the replicated state, watchers, and consensus, and
//! exposes them to the API through [`Handle`]. Keys, transactions, watches, and recipe commands are
//! methods on the handle itself. Most other operations are grouped by topic on sub-handles, such as
//! `handle.leases()`.
//!
//! All of the project's clocks live in this crate or above it. Any decision that depends on a clock
//! is turned into a proposal. When the proposal is applied, the decision is made again, this time
//! without a clock.
//!
//! This crate executes commands but never waits for another client. That's the job of
//! `coordination`. Agreement between members lives in `consensus`, the semantics of commands in
//! `state` and `recipes`, and wire formats and HTTP in `server`.
//!
//! # Tasks
//!
//! | Task | Responsibility | When its inbox is full |
//! |---|---|---|
//! | Watch hub | Owns all watchers | Reads missed changes from history |
//! | Lease keeper | Runs the lease clocks on the leader | Rereads all leases |
//! | Expired-lease job | Runs its command until the term is over | |
//! | Waiting job | Runs one write, scan, or encoding that lacks permits | |
//! | Stored responses, trims | Delete the oldest responses when there are too many | |
//! | Compactor | Follows its schedule, on followers too | |
//! | Defragmenter | Removes garbage and rewrites partitions | Coalesces extra requests into one |
//! | Disk space, store quota, store health | Raise and clear alarms | |
//! | Data directory | Stops the member if the directory is deleted | |
//! | Peer checks | Compare revisions, hashes, and clocks with other members | |
//! | Staleness | Tracks whether the member has been unable to confirm a read | |
//! | Leader contact | Tracks how long the member has been cut off from the leader | |
//! | Announcement | Announces the member's name, URLs, and version until the membership has them | |
//! | Cluster version clock | Tracks how long all members have supported the next version | |
//! | Revision floor | Raises the revision above that of a cluster that has yielded | |
//! | Recovery request | Discards a `quorate recover` request while the cluster has a quorum | |
//! | Traffic | Tracks the last 15 minutes of requests | |
//! | Certificates | Tracks when the certificates in use expire | |
//! | Peer listener | Listens on the peer port | Replaces a handshake or rejects the connection |

mod apply_fanout;
mod auth;
mod backup;
mod cluster;
mod cluster_health;
mod config;
mod context;
mod error;
mod folders;
mod handle;
mod history;
mod ids;
mod inbox;
mod keyed_semaphore;
mod kv;
mod large_values;
mod leases;
mod lifecycle;
mod limit_values;
mod limiters;
mod maintenance;
mod memory_bounds;
mod metrics;
mod page_totals;
mod peer_checks;
mod permission_watch;
pub mod privileged;
mod proposer;
mod protection;
mod range_stream;
mod read_memory;
mod request_size;
mod slow_requests;
mod staleness;
mod sub_handles;
mod tasks;
pub mod testing;
mod token_floor;
mod traffic;
mod watched_keys;
mod writes;

pub use admission::{Limit, MemoryReservation};
pub use auth::auth_config::{AuthConfig, AuthConfigError, BcryptCost, JwtConfig, TokenKind};
pub use auth::jwt_tokens::JwtKeyError;
pub use auth::passwords::{LoginPriority, PASSWORD_BYTES_MAX};
pub use auth::service_tokens::{NewServiceToken, restored_tokens_notice};
pub use backup::backup_file::{BackupError, BackupOrigin, rfc3339};
pub use backup::export_etcd::{ExportError, export_etcd};
pub use backup::import_etcd::{EtcdImport, EtcdImported};
pub use backup::restore::{
    BackupStatus, RestoreConfig, RestoreError, restore, scratch_dir, verify,
};
pub use backup::stopped_member::{forget_former_data, request_recovery, save_stopped};
pub use backup::{Backup, BackupPart};
pub use cluster_health::{ClusterHealth, MemberHealth, STORE_FAILED};
pub use config::{
    AutoCompaction, ClusterState, Config, HASH_CHECK_INTERVAL, InitialCluster, MaintenanceConfig,
    PeerListen, PeerTls, Protection, QUOTA_BYTES, Tuning,
};
pub use consensus::{
    CATCH_UP_ENTRIES, CertificateValidity, DiskSpace, LeaseLifetime, Member, MemberChange,
    MembersError, PeerMetrics, RaftMetrics, Report, Serve, Stage, Stall, TransferError,
    TransferMetrics, VotingRole, WaitingMember, block_in_place, in_own_task, output_of, secret,
    spawn,
};
pub use error::{Error, Unavailable};
pub use folders::{Entry, Folder, FolderRequest};
pub use handle::{Handle, Header, Status};
pub use ids::WallClock;
pub use keyed_semaphore::KeyedSemaphore;
pub use lifecycle::discovery::Discovery;
pub use lifecycle::failure::BootstrapError;
pub use lifecycle::failure::Failure;
pub use lifecycle::node::Node;
pub use lifecycle::start::Environment;
pub use limit_values::{DEFAULT_REQUEST_SIZE, derived_limit_value, limit_value};
pub use limiters::Limiters;
pub use maintenance::namespaces::NamePage;
pub use maintenance::store_quota::StoreUsage;
pub use metrics::{BackupHealth, IssuerHealth, Metrics};
pub use peer_checks::clocks::CLOCK_OFFSET_MS_MAX;
pub use permission_watch::PermissionWatch;
pub use range_stream::{RangeEnd, RangePart, RangeStream};
pub use read_memory::{ReadMemory, Reserve, UNRESERVED_BYTES_MAX, keys_bytes, txn_bytes};
pub use staleness::{Consistency, Freshness, LeaderTimeout};
pub use state::{DataSize, LeaseInfo, Outcome, QuotaAccount, RevisionBump, Totals};
pub use sub_handles::{AccessControl, Cluster, Leases, Maintenance, Namespaces};
pub use traffic::{ClusterStep, ClusterTraffic, TRAFFIC_STEP, Traffic};
pub use transport::unix_path;
pub use watch::{
    Counters as WatchCounters, Filters, ReaderId, Selection, WatchCreateError, WatchEvents,
    WatchMessage, WatchRequest, WatchStream,
};
pub use watched_keys::namespace_or_folder;
pub use writes::budget::{SAFE_MEMORY_BYTES, memory_for_work};
pub use writes::idempotency::RequestKey;
pub use writes::wait_queues::WAIT_QUEUE_KEYS_MAX;
