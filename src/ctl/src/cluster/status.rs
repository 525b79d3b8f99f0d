//! Implements the `status` command, which shows a verdict on the cluster's health and lists its
//! members.

use client::{Method, Quorate};
use serde_json::Value;

use crate::context::{Context, build};
use crate::exit::Exit;
use crate::recipes::rest::{Document, send, summary};
use crate::show::Table;

/// The fields to show for each member.
const COLUMNS: [&str; 6] = ["name", "id", "role", "reachable", "version", "behind"];

/// An extra column that's only shown if at least one member has a value for it.
const PRIORITY: &str = "leader_priority";

pub(crate) async fn run(context: &Context) -> Result<(), Exit> {
    let json = send(connect(context).await?.request(Method::GET, "cluster")).await?;
    let status = summary(&json["health"]["status"]);
    context.out.show(&Document { json, lines })?;
    match status.as_str() {
        "healthy" | "degraded" => Ok(()),
        _ => Err(Exit::failed(format!("cluster is {status}"))),
    }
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

fn lines(cluster: &Value) -> String {
    let health = &cluster["health"];
    let mut lines = vec![format!(
        "{}: {}",
        summary(&health["headline"]),
        summary(&health["summary"])
    )];
    for finding in health["findings"].as_array().into_iter().flatten() {
        lines.push(format!(
            "- {}. {}.",
            summary(&finding["summary"]),
            summary(&finding["advice"])
        ));
    }
    let members = cluster["members"].as_array().into_iter().flatten();
    let backups = members
        .clone()
        .filter_map(|member| member["last_backup_at"].as_str());
    lines.extend(backups.max().map(|time| format!("Last backup: {time}")));
    let expiries = members
        .clone()
        .filter_map(|member| member["certificate_expires_at"].as_str());
    lines.extend(
        expiries
            .min()
            .map(|time| format!("Certificates valid until: {time}")),
    );
    let mut head = COLUMNS.to_vec();
    if members.clone().any(|member| member[PRIORITY].is_number()) {
        head.push(PRIORITY);
    }
    let row = |member: &Value| head.iter().map(|column| summary(&member[column])).collect();
    let mut rows: Vec<Vec<_>> = members.map(row).collect();
    rows.sort();
    let table = Table { head, rows };
    lines.push(table.render());
    lines.join("\n")
}
