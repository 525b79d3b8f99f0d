//! Implements `list KIND NAME`, which shows who holds one lock or leads one election, and who is
//! waiting.

use client::Method;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::context::Context;
use crate::exit::Exit;
use crate::printable;
use crate::recipes::rest::{self, Document, call, escaped, list_item, pages, parse, summary};
use crate::show::{Format, Table};
use crate::stdout::write;

/// The kinds of resources that have a wait queue.
const WITH_QUEUE: [&str; 4] = ["locks", "rw-locks", "semaphores", "elections"];

/// Every kind of resource. After the first argument of `list`, any other word is a name.
pub(crate) const KINDS: &str = "locks rw-locks semaphores elections queues schedules groups barriers counters configs \
     sessions kv";

/// The fields of the lock or election itself that we show, in order.
const TOTALS: [&str; 3] = ["limit", "used", "waiting"];

/// The fields of a claim that we show, in order.
const COLUMNS: [&str; 11] = [
    "name",
    "owner",
    "value",
    "mode",
    "permits",
    "token",
    "since",
    "expires_in",
    "restored",
    "meta",
    "id",
];

type Claim = Map<String, Value>;

/// The claims in the document for any kind of lock or election.
#[derive(Deserialize)]
struct Claims {
    #[serde(alias = "leader")]
    holder: Option<Claim>,
    #[serde(default)]
    holders: Vec<Claim>,
    #[serde(alias = "candidates")]
    queue: Vec<Claim>,
    waiting: usize,
}

/// Returns the kind and name if the arguments of `list` name one lock or election.
///
/// `locks sessions` has to mean two kinds, so a lock with such a name is written `locks/sessions`.
pub(crate) fn named(words: &[String]) -> Option<(&str, &str)> {
    let is_kind = |word: &str| KINDS.split(' ').any(|kind| kind == word);
    let (kind, name) = match words {
        [path] => path.split_once('/')?,
        [kind, name] if !name.split(',').all(is_kind) => (kind.as_str(), name.as_str()),
        _ => return None,
    };
    WITH_QUEUE.contains(&kind).then_some((kind, name))
}

pub(crate) async fn show(context: &Context, kind: &str, name: &str) -> Result<(), Exit> {
    if name.is_empty() {
        return Err(Exit::bad_args(format!(
            "the name is empty; to list all {kind}, leave it out"
        )));
    }
    let path = format!("{kind}/{}", escaped(name));
    let (json, held) = match kind {
        "elections" => (call(context, Method::GET, &path, None).await?, "leader"),
        _ => (joined(pages(context, &path).await?), "held"),
    };
    let escaped_json = printable::json(&json);
    let claims: Claims = parse(&escaped_json)?;
    let rows = claims.rows(held);
    if rows.is_empty() {
        rest::explain_empty(context).await;
    }
    if context.out.format == Format::Table {
        write(table(&rows).render().as_bytes())?;
    } else {
        let name = list_item(&printable::line(name));
        let mut text = line(&format!("{kind}, {name}"), &TOTALS, &parse(&escaped_json)?);
        text.extend(
            rows.iter()
                .map(|(place, claim)| line(place, &COLUMNS, claim)),
        );
        context.out.show(&Document { json, text })?;
    }
    // The API doesn't page an election's candidates.
    if claims.queue.len() < claims.waiting {
        eprintln!(
            "only the first {} of {} waiting clients are shown",
            claims.queue.len(),
            claims.waiting
        );
    }
    Ok(())
}

/// Combines a lock's pages into a single document.
fn joined(pages: Vec<Value>) -> Value {
    let mut pages = pages.into_iter();
    let mut whole = pages.next().unwrap_or_default();
    for mut page in pages {
        for field in ["holders", "queue"] {
            if let (Some(Value::Array(all)), Some(Value::Array(more))) =
                (whole.get_mut(field), page.get_mut(field))
            {
                all.append(more);
            }
        }
    }
    if let Some(fields) = whole.as_object_mut() {
        fields.remove("next_page_token");
    }
    whole
}

impl Claims {
    /// Returns each claim along with its place, which is `held` or a position in the queue.
    fn rows(&self, held: &str) -> Vec<(String, &Claim)> {
        let holders = self.holder.iter().chain(&self.holders);
        let waiters = self.queue.iter().zip(1..);
        holders
            .map(|claim| (held.to_owned(), claim))
            .chain(waiters.map(|(claim, position)| (format!("position {position}"), claim)))
            .collect()
    }
}

/// Formats `start`, followed by the `shown` fields of `document`.
fn line(start: &str, shown: &[&str], document: &Map<String, Value>) -> String {
    let present = shown
        .iter()
        .filter_map(|name| document.get_key_value(*name));
    let mut parts = vec![start.to_owned()];
    parts.extend(present.map(|(name, value)| rest::field(name, value)));
    parts.join(", ") + "\n"
}

fn table(rows: &[(String, &Claim)]) -> Table {
    let row = |(place, claim): &(String, &Claim)| {
        let cells = COLUMNS.map(|column| claim.get(column).map(summary).unwrap_or_default());
        [place.clone()].into_iter().chain(cells).collect()
    };
    Table {
        head: ["state"].into_iter().chain(COLUMNS).collect(),
        rows: rows.iter().map(row).collect(),
    }
    .without_empty_columns()
}
