//! Command `status`: the health verdict of the cluster, and its members.

use etcd_client::http::{Request, Uri};
use serde_json::Value;

use crate::context::Context;
use crate::exit::Exit;
use crate::recipes::rest::{Document, summary};
use crate::show::Table;

/// Fields of a member that the table shows.
const COLUMNS: [&str; 6] = ["name", "id", "role", "reachable", "version", "behind"];

/// Field that the table shows only if a member has it.
const PRIORITY: &str = "leader_priority";

pub(crate) async fn run(context: &Context) -> Result<(), Exit> {
    let mut request = Request::default();
    *request.uri_mut() = Uri::from_static("/v1/cluster");
    let json: Value = context.client.rest(request).await?.into_body();
    let status = summary(&json["health"]["status"]);
    context.out.show(&Document { json, lines })?;
    match status.as_str() {
        "healthy" | "degraded" => Ok(()),
        _ => Err(Exit::failed(format!("the cluster is {status}"))),
    }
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
