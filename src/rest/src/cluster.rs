//! Reports the cluster as this member sees it, including its members and their roles, its health,
//! its alarms, and client traffic.

mod health;
mod recovery;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use node::{
    CertificateValidity, ClusterStep, DiskSpace, MemberHealth, TRAFFIC_STEP, WaitingMember,
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::operation::Target;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::duration::ApiDuration;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::timestamp::Timestamp;
use crate::routes::{Route, routes};
use crate::state::Rest;
use health::{HealthDocument, Observations, STUCK};

pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        show =>
            callers: Users, effect: Read, holds: Nothing, scope: None, audit: Read;
        traffic =>
            callers: Users, effect: Read, holds: Nothing, scope: None, audit: Read;
        recovery::confirm =>
            callers: Admins, effect: Write, holds: Nothing, scope: None, audit: Change,
            retry: Harmless;
        recovery::raise_revision =>
            callers: Admins, effect: Write, holds: Nothing, scope: None, audit: Change,
            retry: Harmless;
    }
}

/// The cluster's health, members, and alarms.
#[derive(Debug, Serialize, ToSchema)]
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
pub(crate) struct ClusterDocument {
    /// The cluster ID, in hexadecimal as printed by `etcdctl member add`.
    id: String,
    /// The ID of the member that served this request.
    served_by: String,
    /// The current Raft term.
    term: u64,
    /// The cluster version, which identifies the data format in use. It rises to the highest version
    /// that every member has supported for an hour, and a release that doesn't support it can't
    /// join. It's 0 until all the members of a new cluster have started.
    cluster_version: u32,
    /// When the current leader took over.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader_since: Option<Timestamp>,
    /// The cluster's health, based in part on a test write.
    health: HealthDocument,
    /// Storage usage and limits.
    store: StoreDocument,
    /// The cluster's members, sorted by ID.
    members: Vec<MemberDocument>,
    /// The active alarms.
    alarms: Vec<AlarmDocument>,
    /// Members waiting to join the cluster. Only the leader reports these.
    waiting: Vec<WaitingDocument>,
}

/// Storage usage and limits. Once either limit is reached, the cluster rejects writes that add
/// data.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = StoreUsage)]
pub(crate) struct StoreDocument {
    /// The total size of current keys and values, in bytes.
    live_bytes: u64,
    /// The limit on `live_bytes`. Omitted if there's no storage quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    live_limit_bytes: Option<u64>,
    /// The total size of old revisions that haven't been compacted yet, in bytes.
    history_bytes: u64,
    /// The limit on `history_bytes`. Omitted if there's no storage quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    history_limit_bytes: Option<u64>,
}

/// A server in the cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Member)]
pub(crate) struct MemberDocument {
    /// The member ID, in hexadecimal as printed by `etcdctl member list`.
    id: String,
    /// The member name. Empty until the member has started for the first time.
    name: String,
    /// The member's role in the cluster.
    role: Role,
    /// Whether the member is currently a voting member.
    votes: bool,
    /// Whether the member is reachable both from the member that served this request and from the
    /// leader, if there is one.
    reachable: bool,
    /// The highest cluster version that the member supports, or 0 if it hasn't started yet.
    max_cluster_version: u32,
    /// The URLs that other members use to reach this member.
    peer_urls: Vec<String>,
    /// The URLs that clients use to reach this member.
    client_urls: Vec<String>,
    /// When the member became unreachable. Omitted unless a leader has recorded it as unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    unreachable_since: Option<Timestamp>,
    /// The round-trip time to this member from the one that served the request. Omitted for the
    /// serving member itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    round_trip: Option<ApiDuration>,
    /// When the member's process started. If the member didn't respond in time, this field and the
    /// other details that it reports about itself (such as `version`, `behind`, and `disk`) are
    /// omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    started_at: Option<Timestamp>,
    /// The Quorate version that the member is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("0.1.0"))]
    version: Option<String>,
    /// The member's `--leader-priority` setting. Omitted if it's 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(1))]
    leader_priority: Option<u32>,
    /// How far the member's clock is ahead of the median of the voting members' clocks, in
    /// milliseconds. Negative if it's behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    clock_offset_ms: Option<i64>,
    /// A human-readable description of what the member is stuck on. Omitted unless the member is
    /// stalled.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("a log sync has been blocked for 3s"))]
    stall: Option<String>,
    /// The time of the latest verified backup in the member's backup target. Omitted if the member
    /// doesn't take backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_backup_at: Option<Timestamp>,
    /// A human-readable explanation of why the member's last scheduled backup failed. Omitted if it
    /// didn't fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("failed to create /backups: Permission denied"))]
    backup_error: Option<String>,
    /// The earliest expiration time among the member's loaded certificates. Omitted if the member
    /// doesn't use TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate_expires_at: Option<Timestamp>,
    /// The number of committed log entries that the member has yet to apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    behind: Option<u64>,
    /// The size of the member's store, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    store_bytes: Option<u64>,
    /// The member's disk space. If the member uses several disks, this is the one with the lowest
    /// percentage free.
    #[serde(skip_serializing_if = "Option::is_none")]
    disk: Option<DiskDocument>,
    /// Where the member stores its backups. This is empty if it has no target, and `None` if we
    /// have no report from the member. We report a finding if members have different targets.
    #[serde(skip)]
    backup_target: Option<String>,
    /// The directory in the backup target that holds an earlier cluster's backups. Reported as a
    /// finding.
    #[serde(skip)]
    unrestored_backups: Option<String>,
    /// The member's certificates. Any that are about to expire are reported as findings.
    #[serde(skip)]
    certificates: Vec<CertificateValidity>,
    /// Whether the member failed to reload its TLS files. Reported as a finding.
    #[serde(skip)]
    has_unusable_tls_files: bool,
    /// Whether the member can't decrypt a secret in a live release. Reported as a finding.
    #[serde(skip)]
    has_unreadable_secrets: bool,
    /// Describes the member's disk and any peer links that are close to their timing limits. Each
    /// is reported as a finding.
    #[serde(skip)]
    slow_parts: Vec<String>,
    /// The issuers whose tokens the member can't verify. Each is reported as a finding.
    #[serde(skip)]
    issuers_without_keys: Vec<String>,
    /// Whether the member's `--jwt-issuers` file is invalid. Reported as a finding.
    #[serde(skip)]
    is_issuers_file_invalid: bool,
    /// Whether the member accepts remote clients without authentication. Reported as a finding.
    #[serde(skip)]
    lacks_authentication: bool,
    /// Whether another machine could pose as one of the member's peers. Reported as a finding.
    #[serde(skip)]
    lacks_peer_security: bool,
}

/// A disk's capacity and free space.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Disk)]
pub(crate) struct DiskDocument {
    /// The free space, in bytes.
    free_bytes: u64,
    /// The total capacity, in bytes.
    total_bytes: u64,
}

/// A member's role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = MemberRole)]
pub(crate) enum Role {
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
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = WaitingMember)]
pub(crate) struct WaitingDocument {
    /// The member name.
    name: String,
    /// The URLs that other members use to reach this member.
    peer_urls: Vec<String>,
    /// Why the member hasn't been admitted yet, and what to do about it.
    reason: String,
}

/// An active alarm.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = MemberAlarm)]
pub(crate) struct AlarmDocument {
    /// The alarm type. `NOSPACE` and `CORRUPT` cause the cluster to reject writes, while
    /// `DISKPRESSURE` and `DIVERGED` affect only one member.
    #[schema(examples("NOSPACE"))]
    alarm: String,
    /// The ID of the affected member.
    member: String,
}

/// Client traffic across all members, as a time series with fixed intervals.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Traffic, example = json!({
    "step": "5s",
    "ends_at": "2026-12-22T03:15:05.000Z",
    "members": ["8e9e05c52164694d"],
    "requests": [6200, 6135],
    "writes": [1060, 1012],
    "failed": [0, 0],
    "p99": ["0.0062s", null]
}))]
pub(crate) struct TrafficDocument {
    /// The length of each interval.
    step: ApiDuration,
    /// When the last interval ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    ends_at: Option<Timestamp>,
    /// The IDs of the members that responded. Only their traffic is included in the totals.
    members: Vec<String>,
    /// The number of gRPC and REST requests completed in each of the 180 intervals, oldest first.
    requests: Vec<u64>,
    /// The number of writes proposed on behalf of clients in each interval.
    writes: Vec<u64>,
    /// The number of requests in each interval that failed with a server-side error, such as a loss
    /// of quorum.
    failed: Vec<u64>,
    /// The 99th percentile latency in each interval, excluding time spent waiting for other
    /// clients. `null` for intervals with no requests.
    p99: Vec<Option<ApiDuration>>,
}

/// Get cluster status. Returns the cluster's health, members, storage usage, and active alarms.
#[utoipa::path(
    get,
    path = "/cluster",
    operation_id = "getCluster",
    tag = "cluster",
    responses((
        status = 200,
        description = "The cluster status, as seen by the member that served the request",
        body = ClusterDocument
    ))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    _: Query<()>,
) -> Result<Response, Problem> {
    rest.handle()
        .auth()
        .permit_user(&caller)
        .map_err(Problem::from_read_error)?;
    let survey = rest.handle().cluster().health().await;
    let header = rest.handle().header();
    let leader = rest.handle().status().leader;
    let disk = |DiskSpace {
                    free_bytes,
                    total_bytes,
                }| DiskDocument {
        free_bytes,
        total_bytes,
    };
    let members = rest.handle().cluster().members().into_iter().map(|member| {
        let MemberHealth {
            reachable,
            is_stuck,
            silent_since_ms,
            round_trip,
            behind,
            report,
        } = survey.members.get(&member.id).cloned().unwrap_or_default();
        let certificates = report
            .as_ref()
            .map_or_else(Vec::new, |report| report.certificates.clone());
        let expiry_ms = certificates.iter().map(|each| each.not_after_ms).min();
        MemberDocument {
            id: format!("{:x}", member.id.get()),
            role: match member.votes {
                _ if leader == Some(member.id) => Role::Leader,
                true => Role::Voter,
                false if member.is_learner() => Role::Learner,
                false if member.is_replica() => Role::Replica,
                false => Role::Spare,
            },
            votes: member.votes,
            reachable,
            max_cluster_version: member.info.max_cluster_version.get(),
            name: member.info.name,
            peer_urls: member.info.peer_urls,
            client_urls: member.info.client_urls,
            unreachable_since: silent_since_ms.and_then(Timestamp::from_ms),
            round_trip: round_trip.map(ApiDuration::exact),
            started_at: report
                .as_ref()
                .and_then(|report| Timestamp::from_ms(report.started_at_ms)),
            version: report.as_ref().map(|report| report.version.clone()),
            clock_offset_ms: report.as_ref().map(|report| report.clock_offset_ms),
            leader_priority: report
                .as_ref()
                .map(|report| report.leader_priority)
                .filter(|priority| *priority > 0),
            stall: report
                .as_ref()
                .and_then(|report| report.stall.clone())
                .or_else(|| is_stuck.then(|| STUCK.to_owned())),
            last_backup_at: report
                .as_ref()
                .and_then(|report| Timestamp::from_ms(report.last_backup_ms?)),
            backup_error: report
                .as_ref()
                .and_then(|report| report.backup_error.clone()),
            backup_target: report
                .as_ref()
                .map(|report| report.backup_target().to_owned()),
            unrestored_backups: report
                .as_ref()
                .and_then(|report| report.unrestored_backups.clone()),
            certificate_expires_at: expiry_ms.and_then(Timestamp::from_ms),
            certificates,
            lacks_authentication: !rest.handle().auth().is_enabled()
                && report
                    .as_ref()
                    .is_some_and(|report| report.is_client_port_open),
            lacks_peer_security: report
                .as_ref()
                .is_some_and(|report| report.is_peer_port_open),
            slow_parts: report
                .iter()
                .flat_map(|report| report.slow_parts.clone())
                .collect(),
            issuers_without_keys: report
                .iter()
                .flat_map(|report| report.issuers_without_keys.clone())
                .collect(),
            has_unusable_tls_files: report
                .as_ref()
                .is_some_and(|report| report.has_unusable_tls_files),
            has_unreadable_secrets: report
                .as_ref()
                .is_some_and(|report| report.has_unreadable_secrets),
            is_issuers_file_invalid: report
                .as_ref()
                .is_some_and(|report| report.is_issuers_file_invalid),
            behind: report.as_ref().map(|_| behind),
            store_bytes: report.as_ref().map(|report| report.store_bytes),
            disk: report.and_then(|report| report.disk).map(disk),
        }
    });
    let waiting = rest.handle().cluster().waiting_members().into_iter();
    let waiting = waiting.map(
        |WaitingMember {
             name,
             peer_urls,
             reason,
         }| WaitingDocument {
            name,
            peer_urls,
            reason,
        },
    );
    let alarms = rest
        .handle()
        .maintenance()
        .alarms()
        .map_err(Problem::from_read_error)?;
    let members: Vec<_> = members.collect();
    let usage = rest.handle().maintenance().store_usage();
    let store = StoreDocument {
        live_bytes: usage.live_bytes,
        live_limit_bytes: usage.live_limit,
        history_bytes: usage.history_bytes,
        history_limit_bytes: usage.history_limit,
    };
    let recovery = rest.handle().cluster().recovery();
    let recovery = recovery.map_err(Problem::from_read_error)?;
    let auth = rest.handle().auth();
    let tokens_to_rotate = auth.permit_root(&caller).map(|()| auth.tokens_to_rotate());
    let observations = Observations {
        tokens_to_rotate: &tokens_to_rotate.unwrap_or_default(),
        now_ms: rest.handle().wall_clock_ms(),
        recovery: recovery.as_ref(),
        members: &members,
        alarms: &alarms,
        store: &store,
        commits: survey.commits,
        observer: &format!("{:x}", header.member_id.get()),
    };
    let alarms = alarms.iter().map(|alarm| AlarmDocument {
        alarm: alarm.kind.to_string(),
        member: format!("{:x}", alarm.member.get()),
    });
    let document = ClusterDocument {
        id: format!("{:x}", header.cluster_id.get()),
        served_by: format!("{:x}", header.member_id.get()),
        term: header.term.get(),
        cluster_version: rest.handle().cluster().cluster_version().get(),
        leader_since: survey.leader_since_ms.and_then(Timestamp::from_ms),
        health: observations.health(),
        store,
        members,
        alarms: alarms.collect(),
        waiting: waiting.collect(),
    };
    Ok(reply(
        StatusCode::OK,
        rest.handle().revision(),
        [],
        &document,
    ))
}

/// Get cluster traffic. Returns request counts, failures, and latency across all members for the
/// last 15 minutes.
#[utoipa::path(
    get,
    path = "/cluster/traffic",
    operation_id = "getClusterTraffic",
    tag = "cluster",
    responses((status = 200, description = "The cluster's traffic, in 5-second intervals", body = TrafficDocument))
)]
pub(crate) async fn traffic(
    State(rest): State<Rest>,
    caller: Caller,
    _: Query<()>,
) -> Result<Response, Problem> {
    rest.handle()
        .auth()
        .permit_user(&caller)
        .map_err(Problem::from_read_error)?;
    let traffic = rest.handle().cluster().traffic().await;
    let each = |pick: fn(&ClusterStep) -> u64| traffic.steps.iter().map(pick).collect();
    let document = TrafficDocument {
        step: TRAFFIC_STEP.into(),
        ends_at: Timestamp::from_ms(traffic.ends_at_ms),
        members: traffic
            .members
            .iter()
            .map(|member| format!("{:x}", member.get()))
            .collect(),
        requests: each(|step| step.requests),
        writes: each(|step| step.writes),
        failed: each(|step| step.failed),
        p99: traffic
            .steps
            .iter()
            .map(|step| step.p99.map(ApiDuration::exact))
            .collect(),
    };
    Ok(reply(
        StatusCode::OK,
        rest.handle().revision(),
        [],
        &document,
    ))
}
