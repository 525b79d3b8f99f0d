//! The cluster as this member sees it: members with their roles and their health, alarms, and the
//! traffic of clients.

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

/// The operations on the cluster.
pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        show: Users, Read, Nothing, scope None, audit Read;
        traffic: Users, Read, Nothing, scope None, audit Read;
        recovery::confirm: Admins, Write, Nothing, scope None, audit Change, retry Harmless;
        recovery::raise_revision: Admins, Write, Nothing, scope None, audit Change, retry Harmless;
    }
}

/// A cluster.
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
        "summary": "Writes succeed, but the cluster stops if its only voting member fails.",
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
    /// Its id, in the notation of `etcdctl member add`.
    id: String,
    /// Id of the member that responded.
    served_by: String,
    /// Current Raft term.
    term: u64,
    /// Cluster version: releases before 0.`cluster_version` cannot join. It rises by one when
    /// all members have supported the next cluster version for an hour.
    cluster_version: u32,
    /// Start of the current leadership.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader_since: Option<Timestamp>,
    /// Its health, which includes the result of a test write.
    health: HealthDocument,
    /// Usage of the store's limits.
    store: StoreDocument,
    /// Members by ascending id.
    members: Vec<MemberDocument>,
    /// Alarms that are raised.
    alarms: Vec<AlarmDocument>,
    /// Members that wait to be admitted. Only the leader has this list.
    waiting: Vec<WaitingDocument>,
}

/// Usage of the store. At either limit, the cluster refuses writes that add data.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = StoreUsage)]
pub(crate) struct StoreDocument {
    /// Bytes of live keys and values.
    live_bytes: u64,
    /// Their limit. Absent without a quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    live_limit_bytes: Option<u64>,
    /// Bytes of old versions that no compaction has dropped.
    history_bytes: u64,
    /// Their limit. Absent without a quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    history_limit_bytes: Option<u64>,
}

/// A member.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Member)]
pub(crate) struct MemberDocument {
    /// Its id, in the notation of `etcdctl member list`.
    id: String,
    /// Its name; empty until it has started.
    name: String,
    /// Its role.
    role: Role,
    /// Whether it has a vote now.
    votes: bool,
    /// Whether it has just responded to `served_by`, and the leader, if any, can reach it too.
    reachable: bool,
    /// The newest cluster version that its release supports; 0 until it has started.
    max_cluster_version: u32,
    /// Its URLs for other members.
    peer_urls: Vec<String>,
    /// Its URLs for clients.
    client_urls: Vec<String>,
    /// Start of its silence. Absent if no leader has recorded it.
    #[serde(skip_serializing_if = "Option::is_none")]
    unreachable_since: Option<Timestamp>,
    /// Round-trip time of a call to it. Absent for `served_by`.
    #[serde(skip_serializing_if = "Option::is_none")]
    round_trip: Option<ApiDuration>,
    /// Start of its process. Absent, like all fields below, if it did not respond in time.
    #[serde(skip_serializing_if = "Option::is_none")]
    started_at: Option<Timestamp>,
    /// The version of Quorate that it runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("0.1.0"))]
    version: Option<String>,
    /// Its `--leader-priority`. Absent if that is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(1))]
    leader_priority: Option<u32>,
    /// Milliseconds by which its clock is ahead of the median clock of the voters.
    #[serde(skip_serializing_if = "Option::is_none")]
    clock_offset_ms: Option<i64>,
    /// Its work that makes no progress, for people. Absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("a sync of the log has not returned for 3 s"))]
    stall: Option<String>,
    /// Time of the newest verified backup in its target. Absent unless it makes backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_backup_at: Option<Timestamp>,
    /// Why its last scheduled backup failed, for people. Absent if it did not fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("cannot create /backups: Permission denied"))]
    backup_error: Option<String>,
    /// Earliest expiry of the certificates that it has loaded. Absent without TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate_expires_at: Option<Timestamp>,
    /// Number of committed log entries that it has not applied yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    behind: Option<u64>,
    /// Size of its store in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    store_bytes: Option<u64>,
    /// Its disk; of several disks the one with the smallest free share.
    #[serde(skip_serializing_if = "Option::is_none")]
    disk: Option<DiskDocument>,
    /// Target of its backups; empty if it has none, and `None` without a report. Clients see a
    /// difference between members as a finding.
    #[serde(skip)]
    backup_target: Option<String>,
    /// The folder of an earlier cluster in that target. Clients see it as a finding.
    #[serde(skip)]
    unrestored_backups: Option<String>,
    /// The certificates that it uses. Clients see those that expire soon as findings.
    #[serde(skip)]
    certificates: Vec<CertificateValidity>,
    /// Whether it cannot use its present TLS files. Clients see this as a finding.
    #[serde(skip)]
    has_unusable_tls_files: bool,
    /// Its disk and links that are slow for the timing. Clients see them as findings.
    #[serde(skip)]
    slow_parts: Vec<String>,
    /// The issuers whose tokens it cannot check. Clients see them as findings.
    #[serde(skip)]
    issuers_without_keys: Vec<String>,
    /// Whether its file of issuers is invalid. Clients see this as a finding.
    #[serde(skip)]
    is_issuers_file_invalid: bool,
    /// Whether it serves other machines without authentication. Clients see this as a finding.
    #[serde(skip)]
    lacks_authentication: bool,
    /// Whether other machines can act as its peers. Clients see this as a finding.
    #[serde(skip)]
    lacks_peer_security: bool,
}

/// Space on a disk.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Disk)]
pub(crate) struct DiskDocument {
    /// Free bytes.
    free_bytes: u64,
    /// Size of the disk in bytes.
    total_bytes: u64,
}

/// Role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = MemberRole)]
pub(crate) enum Role {
    /// Leader.
    Leader,
    /// Voting member.
    Voter,
    /// Member without a vote that serves requests and replaces a voter that fails.
    Spare,
    /// Read replica: a member that serves all requests and gets no vote.
    Replica,
    /// Member that only receives the log.
    Learner,
}

/// A member that waits to be admitted.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = WaitingMember)]
pub(crate) struct WaitingDocument {
    /// Its name.
    name: String,
    /// Its URLs for other members.
    peer_urls: Vec<String>,
    /// The reason why it is not admitted, and advice.
    reason: String,
}

/// An alarm.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = MemberAlarm)]
pub(crate) struct AlarmDocument {
    /// Kind of the alarm. `NOSPACE` and `CORRUPT` refuse writes. `DISKPRESSURE` and `DIVERGED`
    /// concern only one member.
    #[schema(examples("NOSPACE"))]
    alarm: String,
    /// Id of the member with the problem.
    member: String,
}

/// Traffic of clients at all members, in steps of equal length.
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
    /// Length of a step.
    step: ApiDuration,
    /// End of the last step.
    #[serde(skip_serializing_if = "Option::is_none")]
    ends_at: Option<Timestamp>,
    /// Ids of the members that responded. The numbers are sums over these members.
    members: Vec<String>,
    /// Requests that ended in each of 180 steps, the oldest step first; gRPC and REST.
    requests: Vec<u64>,
    /// Commands that members proposed for clients.
    writes: Vec<u64>,
    /// Requests that failed on the side of the servers, for example without a quorum.
    failed: Vec<u64>,
    /// 99th percentile of the latency, without the time that requests waited for other clients;
    /// null without requests.
    p99: Vec<Option<ApiDuration>>,
}

/// Get the cluster. The response has its health, its members and its alarms.
#[utoipa::path(
    get,
    path = "/cluster",
    operation_id = "getCluster",
    tag = "cluster",
    responses((
        status = 200,
        description = "The cluster as this member sees it",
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

/// Get the traffic. The response has the requests, failures and latency of clients at all members
/// in the last 15 minutes.
#[utoipa::path(
    get,
    path = "/cluster/traffic",
    operation_id = "getClusterTraffic",
    tag = "cluster",
    responses((status = 200, description = "In steps of 5 seconds", body = TrafficDocument))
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
