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
use rest_model::{
    AlarmDocument, ApiDuration, ClusterDocument, DiskDocument, MemberDocument, Role, StoreDocument,
    Timestamp, WaitingDocument,
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::operation::Target;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::routes::{Route, routes};
use crate::state::Rest;
use health::{Observations, STUCK};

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

/// A member, along with the facts about it that only appear in health findings.
struct Member {
    shown: MemberDocument,
    /// Where the member stores its backups. This is empty if it has no target, and `None` if we
    /// have no report from the member. We report a finding if members have different targets.
    backup_target: Option<String>,
    /// The directory in the backup target that holds an earlier cluster's backups. Reported as a
    /// finding.
    unrestored_backups: Option<String>,
    /// A backup that has writes that the cluster has lost. Reported as a finding.
    backup_with_lost_writes: Option<String>,
    /// The member's certificates. Any that are about to expire are reported as findings.
    certificates: Vec<CertificateValidity>,
    /// Whether the member failed to reload its TLS files. Reported as a finding.
    has_unusable_tls_files: bool,
    /// Whether the member can't decrypt a secret in a live release. Reported as a finding.
    has_unreadable_secrets: bool,
    /// Describes the member's disk and any peer links that are close to their timing limits. Each
    /// is reported as a finding.
    slow_parts: Vec<String>,
    /// The issuers whose tokens the member can't verify. Each is reported as a finding.
    issuers_without_keys: Vec<String>,
    /// Whether the member's `--jwt-issuers` file is invalid. Reported as a finding.
    is_issuers_file_invalid: bool,
    /// Whether the member accepts remote clients without authentication. Reported as a finding.
    lacks_authentication: bool,
    /// Whether another machine could pose as one of the member's peers. Reported as a finding.
    lacks_peer_security: bool,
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
        let shown = MemberDocument {
            id: format!("{:x}", member.id.get()),
            role: match member.votes {
                _ if leader == Some(member.id) => Role::Leader,
                true => Role::Voter,
                false if member.is_learner() => Role::Learner,
                false if member.is_replica() => Role::Replica,
                false => Role::Spare,
            }
            .into(),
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
            certificate_expires_at: expiry_ms.and_then(Timestamp::from_ms),
            behind: report.as_ref().map(|_| behind),
            store_bytes: report.as_ref().map(|report| report.store_bytes),
            disk: report.as_ref().and_then(|report| report.disk).map(disk),
        };
        Member {
            shown,
            backup_target: report
                .as_ref()
                .map(|report| report.backup_target().to_owned()),
            unrestored_backups: report
                .as_ref()
                .and_then(|report| report.unrestored_backups.clone()),
            backup_with_lost_writes: report
                .as_ref()
                .and_then(|report| report.backup_with_lost_writes.clone()),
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
        members: members.into_iter().map(|member| member.shown).collect(),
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
