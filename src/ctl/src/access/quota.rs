//! Implements the `quota` command, which gets, sets, and deletes namespace quotas through the REST
//! API.

use std::iter::once;

use client::Method;
use etcd_client::pb::Member;
use futures::future::join_all;
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Quota, QuotaLimit, QuotaSet};
use crate::recipes::rest::{Document, call, get_from, plain, serving_members, summary};
use crate::show::Table;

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
    let json = with_all_members(context, namespace).await?;
    context.out.show(&Document { json, lines })
}

/// Adds the required role to a "permission denied" error, since etcd's message doesn't mention it.
fn with_needed_role(mut exit: Exit) -> Exit {
    if let Some(text) = &mut exit.text
        && text.ends_with("permission denied")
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
    let present = get(context, &flags.namespace).await?;
    let mut quota = present["quota"].as_object().cloned().unwrap_or_default();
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
            quota.insert(name.to_owned(), json!(limit));
        }
    }
    let path = format!("namespaces/{}/quota", flags.namespace);
    call(context, Method::PUT, &path, Some(&quota.into())).await
}

/// Collects usage from every member, since each member only counts its own requests.
///
/// This replaces the namespace's `member` and `limits` fields with a `members` list, in which each
/// entry has a `name` and either `limits` or an `error`.
async fn with_all_members(context: &Context, mut namespace: Value) -> Result<Value, Exit> {
    let mut take = |field: &str| namespace.as_object_mut()?.remove(field);
    let (Some(responder), Some(limits)) = (take("member"), take("limits")) else {
        return Ok(namespace);
    };
    // Reuse the response we already have. Behind a load balancer or tunnel, this may be the only
    // member we can reach.
    let mut others = serving_members(context).await?;
    others.retain(|member| responder != member.name);
    let name = plain(&namespace["name"]);
    let report = async |member: &Member| match get_from(
        context,
        member,
        &format!("namespaces/{name}"),
    )
    .await
    {
        Ok(usage) => json!({"name": member.name, "limits": usage["limits"]}),
        Err(exit) => json!({"name": member.name, "error": exit.text}),
    };
    let mut reports = join_all(others.iter().map(report)).await;
    reports.push(json!({"name": responder, "limits": limits}));
    reports.sort_by_key(|report| plain(&report["name"]));
    namespace["members"] = reports.into();
    Ok(namespace)
}

fn lines(namespace: &Value) -> String {
    let (Some(quotas), Some(members)) = (
        namespace["quota"].as_object(),
        namespace["members"].as_array(),
    ) else {
        return format!("{} has no quotas\n", plain(&namespace["name"]));
    };
    let mut rows = Vec::new();
    for (name, limit) in quotas {
        let row = |cells: [String; 3]| -> Vec<String> {
            [name.replace('_', "-"), plain(limit)]
                .into_iter()
                .chain(cells)
                .collect()
        };
        match namespace["usage"].get(name) {
            // Quotas that apply to the store have a single usage figure for the whole cluster.
            Some(used) => rows.push(row(["all".to_owned(), plain(used), String::new()])),
            None => rows.extend(members.iter().map(|member| row(usage_at(member, name)))),
        }
    }
    let table = Table {
        head: vec!["quota", "limit", "member", "used", "refused"],
        rows,
    };
    let errors = members.iter().filter_map(|member| {
        let (name, error) = (plain(&member["name"]), plain(member.get("error")?));
        Some(format!("failed to get usage from member {name}: {error}\n"))
    });
    once(table.render()).chain(errors).collect()
}

/// Returns a member's name, its usage of `quota`, and its number of rejections.
fn usage_at(member: &Value, quota: &str) -> [String; 3] {
    let mut limits = member["limits"].as_array().into_iter().flatten();
    let limit = limits.find(|limit| limit["name"] == quota);
    let cell = |field: &str| limit.map_or_else(|| "?".to_owned(), |limit| summary(&limit[field]));
    [plain(&member["name"]), cell("used"), cell("refused")]
}
