//! Command `quota`: shows, sets and deletes the quotas of a namespace through the REST API.

use client::Method;
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Quota, QuotaLimit, QuotaSet};
use crate::recipes::rest::{Document, call, plain, summary};
use crate::show::Table;

pub(crate) async fn run(context: &Context, task: &Quota) -> Result<(), Exit> {
    let json = match task {
        Quota::Get { namespace } => get(context, namespace).await?,
        Quota::Set(flags) => set(context, flags).await?,
        Quota::Delete { namespace } => {
            let path = format!("namespaces/{namespace}/quota");
            return call(context, Method::DELETE, &path, None).await.map(drop);
        }
    };
    context.out.show(&Document { json, lines })
}

async fn get(context: &Context, namespace: &str) -> Result<Value, Exit> {
    let path = format!("namespaces/{namespace}");
    call(context, Method::GET, &path, None).await
}

/// Reads the present quotas first, because the API replaces all of them.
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

fn lines(namespace: &Value) -> String {
    let Some(limits) = namespace["limits"].as_array() else {
        return format!("{} has no quotas\n", plain(&namespace["name"]));
    };
    let row = |limit: &Value| {
        let name = plain(&limit["name"]);
        let mut row = vec![name.replace('_', "-"), plain(&namespace["quota"][&name])];
        row.extend(["granted", "used", "refused"].map(|field| summary(&limit[field])));
        row
    };
    let table = Table {
        head: vec!["quota", "limit", "at this member", "used", "refused"],
        rows: limits.iter().map(row).collect(),
    };
    let member = plain(&namespace["member"]);
    format!("member: {member}\n{}", table.render())
}
