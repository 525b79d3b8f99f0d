//! Implements the `quota` command, which gets, sets, and deletes namespace quotas through the REST
//! API.

use std::collections::BTreeMap;
use std::iter::once;

use client::Method;
use etcd_client::pb::Member;
use futures::future::join_all;
use rest_model::{Kind, LimitDocument, NamespaceDocument, UsageDocument};
use serde::Serialize;
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Quota, QuotaLimit, QuotaSet};
use crate::printable;
use crate::recipes::rest::{Document, call, cell, get_from, parse, serving_members};
use crate::show::Table;

/// A namespace with its quotas keyed by name, so that we keep the ones that only a newer member
/// knows.
pub(crate) type Quotas = NamespaceDocument<BTreeMap<String, u64>>;

/// What one member reported about a namespace's usage.
#[derive(Serialize)]
struct Report {
    name: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    limits: Vec<LimitDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

pub(crate) async fn run(context: &Context, task: &Quota) -> Result<(), Exit> {
    let namespace = match task {
        Quota::Get { namespace } => get(context, namespace).await?,
        Quota::Set(flags) => set(context, flags).await.map_err(with_needed_role)?,
        Quota::Delete { namespace } => {
            let path = format!("namespaces/{namespace}/quota");
            return call(context, Method::DELETE, &path, None)
                .await
                .map(drop)
                .map_err(with_needed_role);
        }
    };
    context
        .out
        .show(&with_all_members(context, namespace).await?)
}

/// Adds the required role to a "permission denied" error, since etcd's message doesn't mention it.
fn with_needed_role(mut exit: Exit) -> Exit {
    if let Some(text) = &mut exit.text
        && exit.problem == Some(Kind::PermissionDenied)
    {
        text.push_str("; changing a quota requires the root role");
    }
    exit
}

async fn get(context: &Context, namespace: &str) -> Result<Value, Exit> {
    let path = format!("namespaces/{namespace}");
    call(context, Method::GET, &path, None).await
}

/// Updates the quotas given in `flags`. We read the current ones first because the API replaces all
/// of the quotas at once.
async fn set(context: &Context, flags: &QuotaSet) -> Result<Value, Exit> {
    let present: Quotas = parse(&get(context, &flags.namespace).await?)?;
    let mut quota = json!(present.quota.unwrap_or_default());
    for (name, given) in [
        ("keys", flags.keys),
        ("bytes", flags.bytes),
        ("sessions", flags.sessions),
        ("streams", flags.streams),
        ("waiters", flags.waiters),
        ("writes_per_second", flags.writes_per_second),
        (
            "writes_per_second_per_subject",
            flags.writes_per_second_per_subject,
        ),
    ] {
        if let Some(QuotaLimit(limit)) = given {
            quota[name] = json!(limit);
        }
    }
    let path = format!("namespaces/{}/quota", flags.namespace);
    call(context, Method::PUT, &path, Some(&quota)).await
}

/// Collects usage from every member, since each member only counts its own requests.
///
/// This replaces the namespace's `member` and `limits` fields with a `members` list, in which each
/// entry has a `name` and either `limits` or an `error`.
async fn with_all_members(context: &Context, mut json: Value) -> Result<Document, Exit> {
    let Quotas {
        name,
        quota,
        usage,
        limits,
        member,
    } = parse(&json)?;
    let (Some(quotas), Some(responder)) = (quota, member) else {
        let text = format!("{name} has no quotas\n");
        return Ok(Document { json, text });
    };
    // Reuse the response we already have. Behind a load balancer or tunnel, this may be the only
    // member we can reach.
    let mut others = serving_members(context).await?;
    others.retain(|member| member.name != responder);
    let path = format!("namespaces/{name}");
    let report = async |member: Member| {
        let (limits, error) = match get_from::<Quotas>(context, &member, &path).await {
            Ok(namespace) => (namespace.limits, None),
            Err(exit) => (Vec::new(), exit.text),
        };
        Report {
            name: member.name,
            limits,
            error,
        }
    };
    let mut reports = join_all(others.into_iter().map(report)).await;
    reports.push(Report {
        name: responder,
        limits,
        error: None,
    });
    reports.sort_by(|one, other| one.name.cmp(&other.name));
    if let Some(fields) = json.as_object_mut() {
        fields.retain(|field, _| field != "member" && field != "limits");
    }
    json["members"] = json!(reports);
    let text = lines(&quotas, usage, &reports);
    Ok(Document { json, text })
}

fn lines(
    quotas: &BTreeMap<String, u64>,
    usage: Option<UsageDocument>,
    reports: &[Report],
) -> String {
    // Quotas that apply to the store have a single usage figure for the whole cluster.
    let totals = json!(usage);
    let mut rows = Vec::new();
    for (name, limit) in quotas {
        let row = |cells: [String; 3]| {
            [&[name.replace('_', "-"), limit.to_string()], &cells[..]].concat()
        };
        match totals.get(name) {
            Some(used) => rows.push(row(["all".to_owned(), used.to_string(), String::new()])),
            None => rows.extend(reports.iter().map(|report| row(usage_at(report, name)))),
        }
    }
    let table = Table {
        head: vec!["quota", "limit", "member", "used", "refused"],
        rows,
    };
    let errors = reports.iter().filter_map(|Report { name, error, .. }| {
        let text = format!(
            "failed to get usage from member {name}: {}",
            error.as_ref()?
        );
        Some(printable::line(&text) + "\n")
    });
    once(table.render()).chain(errors).collect()
}

/// Returns a member's name, its usage of `quota`, and its number of rejections.
fn usage_at(report: &Report, quota: &str) -> [String; 3] {
    match report.limits.iter().find(|limit| limit.name == quota) {
        Some(limit) => [report.name.clone(), cell(limit.used), cell(limit.refused)],
        None => [report.name.as_str(), "?", "?"].map(str::to_owned),
    }
}
