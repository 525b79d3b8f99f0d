//! Commands `list` and `unlock`: what a namespace has, and the locks of other clients.

use client::Method;
use serde_json::Value;

use crate::context::Context;
use crate::exit::Exit;
use crate::recipes::rest::{self, Document, call, escaped, list_item, plain, request, summary};

pub(crate) async fn list(context: &Context, kinds: &[String]) -> Result<(), Exit> {
    let query = if kinds.is_empty() {
        String::new()
    } else {
        format!("?kind={}", escaped(&kinds.join(",")))
    };
    let json = rest::list(context, &format!("resources{query}")).await?;
    if json.as_array().is_some_and(Vec::is_empty) {
        rest::explain_empty(context).await;
    }
    context.out.show(&Document { json, lines })
}

/// Breaks the claim that holds a lock, and prints its holder.
pub(crate) async fn unlock(
    context: &Context,
    name: &str,
    reason: Option<&str>,
) -> Result<(), Exit> {
    let lock = format!("locks/{}", escaped(name));
    let holder = call(context, Method::GET, &lock, None).await?["holder"].take();
    if holder.is_null() {
        let namespace = rest::effective_namespace(context).await?;
        return Err(Exit::absent(format!(
            "the lock {name:?} is free; if it is in another namespace, name that with --ns. \
             To break a claim on a read-write lock or a semaphore, send DELETE \
             /v1/ns/{}/KIND/NAME/claims/ID?force=true",
            namespace.name()
        )));
    }
    let reason = reason
        .map(|reason| format!("&reason={}", escaped(reason)))
        .unwrap_or_default();
    let claim = format!(
        "{lock}/claims/{}?force=true{reason}",
        escaped(&plain(&holder["id"]))
    );
    // Otherwise this could break a later claim with the same id.
    let token = format!("\"{}\"", holder["token"]);
    let release = request(context, Method::DELETE, &claim)?.header("if-match", &token);
    rest::send_with_key(release).await?;
    context.out.show(&Document {
        json: holder,
        lines: |holder| format!("the holder was: {}\n", summary(holder)),
    })
}

/// Formats resources, one per line: the kind, the name, and the state.
pub(crate) fn lines(resources: &Value) -> String {
    let line = |resource: &Value| {
        let state = summary(&resource["state"]);
        let parts = [
            plain(&resource["kind"]),
            list_item(&resource["name"]),
            state,
        ];
        parts
            .into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join(", ")
            + "\n"
    };
    resources
        .as_array()
        .into_iter()
        .flatten()
        .map(line)
        .collect()
}
