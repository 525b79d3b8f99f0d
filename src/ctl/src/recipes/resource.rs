//! Implements the `list` command, which shows the resources in a namespace.

use rest_model::{FoundResource, Holder};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::context::Context;
use crate::exit::Exit;
use crate::recipes::rest::{self, cell, escaped, list_item, parse, plain, show_each, summary};
use crate::recipes::wait_queue;
use crate::show::{Format, Table};
use crate::stdout::write;

/// The columns of `list -w table`, in the same order as [`row`]. Empty columns aren't shown.
const COLUMNS: [&str; 9] = [
    "kind", "name", "holder", "owner", "value", "token", "since", "waiting", "state",
];

/// The part of a lock's or election's state that gets its own columns in a table.
#[derive(Deserialize)]
struct WaitQueue {
    #[serde(alias = "leader")]
    holder: Option<Holder>,
    waiting: Option<u64>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// The part of a barrier's state that we describe in words.
#[derive(Deserialize)]
struct Progress {
    round: u64,
    arrived: u64,
    #[serde(default)]
    count: u64,
    abort_reason: Option<String>,
}

pub(crate) async fn list(context: &Context, kinds: &[String]) -> Result<(), Exit> {
    if let Some((kind, name)) = wait_queue::named(kinds) {
        return wait_queue::show(context, kind, name).await;
    }
    let query = if kinds.is_empty() {
        String::new()
    } else {
        format!("?kind={}", escaped(&kinds.join(",")))
    };
    let resources = rest::list(context, &format!("resources{query}")).await?;
    if resources.is_empty() {
        rest::explain_empty(context).await;
    }
    if context.out.format == Format::Table {
        let resources: Vec<_> = parse(&resources.into())?;
        return write(table(&resources).render().as_bytes());
    }
    show_each(context, resources, line)
}

/// Formats a resource's kind, name, and state.
pub(crate) fn line(resource: &FoundResource) -> String {
    let state = barrier_state(resource).unwrap_or_else(|| summary(&resource.state.clone().into()));
    let mut parts = vec![resource.kind.to_string(), list_item(&resource.name), state];
    parts.retain(|part| !part.is_empty());
    parts.join(", ") + "\n"
}

/// Lays out `resources` with a column for each of the holder's fields.
pub(crate) fn table(resources: &[FoundResource]) -> Table {
    Table {
        head: COLUMNS.into(),
        rows: resources.iter().map(|found| row(found).into()).collect(),
    }
    .without_empty_columns()
}

fn row(resource: &FoundResource) -> [String; COLUMNS.len()] {
    let WaitQueue {
        holder,
        waiting,
        mut others,
    } = WaitQueue::deserialize(&resource.state).unwrap_or_else(|_| WaitQueue {
        holder: None,
        waiting: None,
        others: resource.state.clone(),
    });
    let holder = holder.as_ref();
    if holder.is_some() {
        // There's no need to say "held" when we're showing the holder.
        others.remove("state");
    }
    [
        resource.kind.to_string(),
        resource.name.clone(),
        cell(holder.map(|holder| holder.name.as_ref().unwrap_or(&holder.session))),
        cell(holder.and_then(|holder| holder.owner.as_ref())),
        cell(holder.and_then(|holder| holder.value.as_ref().map(plain))),
        cell(holder.map(|holder| holder.token)),
        cell(holder.and_then(|holder| holder.since)),
        cell(waiting),
        barrier_state(resource).unwrap_or_else(|| summary(&others.into())),
    ]
}

/// Describes a barrier's state, or returns `None` for any other resource.
///
/// A barrier that has just opened reports zero arrivals for its next round, which looks as though
/// it opened early. In that case, we show the round that opened instead.
fn barrier_state(resource: &FoundResource) -> Option<String> {
    if resource.kind != "barriers" {
        return None;
    }
    let Progress {
        round,
        arrived,
        count,
        abort_reason,
    } = Progress::deserialize(&resource.state).ok()?;
    let progress = match (round, arrived) {
        (2.., 0) => format!("round {} open: {count} of {count} arrived", round - 1),
        (_, 0) => "no party has arrived".to_owned(),
        _ => format!("round {round} closed: {arrived} of {count} arrived"),
    };
    Some(match abort_reason {
        Some(reason) => format!("{progress}, aborted: {}", list_item(&reason)),
        None => progress,
    })
}
