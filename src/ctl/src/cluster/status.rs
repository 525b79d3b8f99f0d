//! Implements the `status` command, which shows a verdict on the cluster's health and lists its
//! members.

use client::{Method, Quorate};
use rest_model::{ClusterDocument, HealthStatus, MemberDocument};

use crate::context::{Context, build};
use crate::exit::Exit;
use crate::recipes::rest::{cell, parse, send, show};
use crate::show::Table;

/// The fields to show for each member. The last is only shown if a member has a value for it.
const COLUMNS: [&str; 7] = [
    "name",
    "id",
    "role",
    "reachable",
    "version",
    "behind",
    "leader_priority",
];

pub(crate) async fn run(context: &Context) -> Result<(), Exit> {
    let json = send(connect(context).await?.request(Method::GET, "cluster")).await?;
    let status = parse::<ClusterDocument>(&json)?.health.status;
    show(context, json, lines)?;
    if status == HealthStatus::Healthy || status == HealthStatus::Degraded {
        return Ok(());
    }
    Err(Exit::failed(format!("cluster is {status}")))
}

/// Connects in a way that works without a leader, since `status` is needed most during an outage.
///
/// The SDK's login waits for a leader, so we log in with the etcd client, which can fall back to a
/// local login. The SDK then sends the resulting token to the same member. Behind a path prefix,
/// the etcd client is unavailable, so the SDK has to log in.
async fn connect(context: &Context) -> Result<Quorate, Exit> {
    let mut config = context.config.clone();
    if let Ok(client) = context.client()
        && let Some(user) = config.user.take()
    {
        let login = client.log_in(&user).await?;
        config.endpoints = vec![login.endpoint];
        config.token = login.token.map(Into::into);
    }
    // A partitioned member gives a different verdict, so we try the endpoints in the order the user
    // gave them.
    build(context.sdk_builder_for(&config).endpoints_in_order(true))
}

fn lines(
    ClusterDocument {
        health, members, ..
    }: &ClusterDocument,
) -> String {
    let mut lines = vec![format!("{}: {}", health.headline, health.summary)];
    for finding in &health.findings {
        lines.push(format!("- {}. {}.", finding.summary, finding.advice));
    }
    let backups = members.iter().filter_map(|member| member.last_backup_at);
    lines.extend(backups.max().map(|time| format!("Last backup: {time}")));
    let expiry = members
        .iter()
        .filter_map(|member| member.certificate_expires_at)
        .min();
    lines.extend(expiry.map(|time| format!("Certificates valid until: {time}")));
    let mut head = COLUMNS.to_vec();
    head.pop_if(|_| {
        members
            .iter()
            .all(|member| member.leader_priority.is_none())
    });
    let row = |member: &MemberDocument| {
        let cells = [
            member.name.clone(),
            member.id.clone(),
            member.role.to_string(),
            member.reachable.to_string(),
            cell(member.version.as_ref()),
            cell(member.behind),
            cell(member.leader_priority),
        ];
        cells[..head.len()].to_vec()
    };
    let mut rows: Vec<_> = members.iter().map(row).collect();
    rows.sort();
    lines.push(Table { head, rows }.render());
    lines.join("\n")
}
