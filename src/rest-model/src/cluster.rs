//! Defines the document for the cluster and its members.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{ApiDuration, HealthDocument, Open, Timestamp};

/// The cluster's health, members, and alarms.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Cluster, example = json!({
    "id": "28d0874b71795e31",
    "served_by": "8e9e05c52164694d",
    "term": 3,
    "cluster_version": 1,
    "leader_since": "2026-12-22T03:00:00.120Z",
    "health": {
        "status": "healthy",
        "headline": "Healthy",
        "summary": "The cluster is accepting writes, but it will go down if its only voting \
             member fails.",
        "findings": []
    },
    "store": {
        "live_bytes": 120_000_000,
        "live_limit_bytes": 2_147_483_648_u64,
        "history_bytes": 250_000_000,
        "history_limit_bytes": 4_294_967_296_u64
    },
    "alarms": [],
    "waiting": [],
    "members": [{
        "id": "8e9e05c52164694d",
        "name": "a",
        "role": "leader",
        "votes": true,
        "reachable": true,
        "max_cluster_version": 1,
        "peer_urls": ["http://10.0.0.1:2380"],
        "client_urls": ["http://10.0.0.1:2379"],
        "started_at": "2026-12-20T10:00:00.000Z",
        "version": "0.1.0",
        "clock_offset_ms": 0,
        "behind": 0,
        "store_bytes": 412_000_000,
        "disk": {"free_bytes": 30_236_569_763_u64, "total_bytes": 68_719_476_736_u64}
    }]
}))]
pub struct ClusterDocument {
    /// The cluster ID, in hexadecimal as printed by `etcdctl member add`.
    pub id: String,
    /// The ID of the member that served this request.
    pub served_by: String,
    /// The current Raft term.
    pub term: u64,
    /// The cluster version, which identifies the data format in use. It rises to the highest version
    /// that every member has supported for an hour, and a release that doesn't support it can't
    /// join. It's 0 until all the members of a new cluster have started.
    pub cluster_version: u32,
    /// When the current leader took over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader_since: Option<Timestamp>,
    /// The cluster's health, based in part on a test write.
    pub health: HealthDocument,
    /// Storage usage and limits.
    pub store: StoreDocument,
    /// The cluster's members, sorted by ID.
    pub members: Vec<MemberDocument>,
    /// The active alarms.
    pub alarms: Vec<AlarmDocument>,
    /// Members waiting to join the cluster. Only the leader reports these.
    pub waiting: Vec<WaitingDocument>,
}

/// Storage usage and limits. Once either limit is reached, the cluster rejects writes that add
/// data.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = StoreUsage)]
pub struct StoreDocument {
    /// The total size of current keys and values, in bytes.
    pub live_bytes: u64,
    /// The limit on `live_bytes`. Omitted if there's no storage quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub live_limit_bytes: Option<u64>,
    /// The total size of old revisions that haven't been compacted yet, in bytes.
    pub history_bytes: u64,
    /// The limit on `history_bytes`. Omitted if there's no storage quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history_limit_bytes: Option<u64>,
}

/// A server in the cluster.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Member)]
pub struct MemberDocument {
    /// The member ID, in hexadecimal as printed by `etcdctl member list`.
    pub id: String,
    /// The member name. Empty until the member has started for the first time.
    pub name: String,
    /// The member's role in the cluster.
    #[schema(value_type = Role)]
    pub role: Open<Role>,
    /// Whether the member is currently a voting member.
    pub votes: bool,
    /// Whether the member is reachable both from the member that served this request and from the
    /// leader, if there is one.
    pub reachable: bool,
    /// The highest cluster version that the member supports, or 0 if it hasn't started yet.
    pub max_cluster_version: u32,
    /// The URLs that other members use to reach this member.
    pub peer_urls: Vec<String>,
    /// The URLs that clients use to reach this member.
    pub client_urls: Vec<String>,
    /// When the member became unreachable. Omitted unless a leader has recorded it as unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<Timestamp>,
    /// The round-trip time to this member from the one that served the request. Omitted for the
    /// serving member itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip: Option<ApiDuration>,
    /// When the member's process started. If the member didn't respond in time, this field and the
    /// other details that it reports about itself (such as `version`, `behind`, and `disk`) are
    /// omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// The Quorate version that the member is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("0.1.0"))]
    pub version: Option<String>,
    /// The member's `--leader-priority` setting. Omitted if it's 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(1))]
    pub leader_priority: Option<u32>,
    /// How far the member's clock is ahead of the median of the voting members' clocks, in
    /// milliseconds. Negative if it's behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_offset_ms: Option<i64>,
    /// A human-readable description of what the member is stuck on. Omitted unless the member is
    /// stalled.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("a log sync has been blocked for 3s"))]
    pub stall: Option<String>,
    /// The time of the latest verified backup in the member's backup target. Omitted if the member
    /// doesn't take backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_backup_at: Option<Timestamp>,
    /// A human-readable explanation of why the member's last scheduled backup failed. Omitted if it
    /// didn't fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("failed to create /backups: Permission denied"))]
    pub backup_error: Option<String>,
    /// The earliest expiration time among the member's loaded certificates. Omitted if the member
    /// doesn't use TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_expires_at: Option<Timestamp>,
    /// The number of committed log entries that the member has yet to apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind: Option<u64>,
    /// The size of the member's store, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store_bytes: Option<u64>,
    /// The member's disk space. If the member uses several disks, this is the one with the lowest
    /// percentage free.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskDocument>,
}

/// A disk's capacity and free space.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Disk)]
pub struct DiskDocument {
    /// The free space, in bytes.
    pub free_bytes: u64,
    /// The total capacity, in bytes.
    pub total_bytes: u64,
}

/// A member's role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = MemberRole)]
pub enum Role {
    /// The current leader.
    Leader,
    /// A voting member other than the leader.
    Voter,
    /// A non-voting member that serves requests and takes over if a voting member fails.
    Spare,
    /// A read replica, which serves all types of requests but never votes.
    Replica,
    /// A member that only replicates the log.
    Learner,
}

/// A member that's waiting to join the cluster.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = WaitingMember)]
pub struct WaitingDocument {
    /// The member name.
    pub name: String,
    /// The URLs that other members use to reach this member.
    pub peer_urls: Vec<String>,
    /// Why the member hasn't been admitted yet, and what to do about it.
    pub reason: String,
}

/// An active alarm.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = MemberAlarm)]
pub struct AlarmDocument {
    /// The alarm type. `NOSPACE` and `CORRUPT` cause the cluster to reject writes, while
    /// `DISKPRESSURE` and `DIVERGED` affect only one member.
    #[schema(examples("NOSPACE"))]
    pub alarm: String,
    /// The ID of the affected member.
    pub member: String,
}
