//! Implements the `history` command.
//!
//! A member only knows about the holds that ended while it was running, so we merge the histories
//! from all of the endpoints.

use std::collections::BTreeMap;

use client::{Method, RawRequest};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::context::{Context, build};
use crate::exit::Exit;
use crate::printable;
use crate::recipes::rest::{escaped, explain_empty, list_item, plain};
use crate::show::{Show, Style, Table};

const COLUMNS: [&str; 9] = [
    "token", "name", "owner", "session", "since", "until", "cause", "by", "reason",
];

/// The fields that describe one hold. A member omits any that it doesn't know.
type Hold = Map<String, Value>;

#[derive(Debug, Deserialize, Serialize)]
struct History {
    holds: Vec<Hold>,
    /// How far back the history is complete, as a timestamp for each class of holds. The timestamps
    /// all use the same format, so comparing them as strings orders them chronologically.
    complete_since: BTreeMap<String, String>,
}

/// Prints the history of a lock or election. `kind` is either `lock` or `election`.
pub(crate) async fn run(
    context: &Context,
    kind: &str,
    name: &str,
    at: Option<&str>,
) -> Result<(), Exit> {
    let query = at
        .map(|at| format!("?at={}", escaped(at)))
        .unwrap_or_default();
    let path = format!("{kind}s/{}/history{query}", escaped(name));
    let endpoints = &context.config.endpoints;
    let mut reads = Vec::new();
    for endpoint in endpoints {
        let member = build(context.sdk_builder().endpoints([endpoint]))?;
        reads.push(read(member.request(Method::GET, &path)));
    }
    let mut histories = Vec::new();
    let mut failures = Vec::new();
    for (endpoint, result) in endpoints.iter().zip(join_all(reads).await) {
        match result {
            Ok(history) => histories.push(history),
            Err(error) => failures.push((endpoint, error)),
        }
    }
    let fatal = failures.pop_if(|_| histories.is_empty());
    for (endpoint, error) in failures {
        eprintln!("warning: failed to get history from {endpoint}: {error}");
    }
    if let Some((_, error)) = fatal {
        return Err(error.into());
    }
    let history = merge(histories);
    if history.holds.is_empty() {
        explain_empty(context).await;
    }
    context.out.show(&history)
}

async fn read(request: RawRequest) -> Result<History, client::Error> {
    request.await?.json()
}

fn merge(histories: Vec<History>) -> History {
    let mut by_token = BTreeMap::<_, Hold>::new();
    let mut complete_since = BTreeMap::<_, String>::new();
    for history in histories {
        for hold in history.holds {
            let token = hold.get("token").and_then(Value::as_i64);
            by_token.entry(token).or_default().extend(hold);
        }
        for (class, time) in history.complete_since {
            if complete_since.get(&class).is_none_or(|known| time < *known) {
                complete_since.insert(class, time);
            }
        }
    }
    History {
        holds: by_token.into_values().rev().collect(),
        complete_since,
    }
}

impl Show for History {
    fn simple(&self, _: Style) -> Vec<u8> {
        let mut text: String = self.holds.iter().map(line).collect();
        if text.is_empty() {
            text += "no history found\n";
        }
        let all = self.complete_since.values().max();
        if let Some((all, abnormal)) = all.zip(self.complete_since.get("abnormal")) {
            text += &format!("history is complete since {all}");
            if abnormal != all {
                text += &format!(" (since {abnormal} for expired, abandoned, or broken claims)");
            }
            text += "\n";
        }
        text.into_bytes()
    }

    fn json(&self, _: Style) -> Option<String> {
        serde_json::to_string(self).ok()
    }

    fn table(&self) -> Option<Table> {
        let row = |hold: &Hold| {
            COLUMNS
                .map(|name| field(hold, name).unwrap_or_default())
                .to_vec()
        };
        Some(Table {
            head: COLUMNS.to_vec(),
            rows: self.holds.iter().map(row).collect(),
        })
    }
}

fn line(hold: &Hold) -> String {
    let mut parts: Vec<_> = COLUMNS
        .into_iter()
        .filter_map(|name| Some(format!("{name} {}", list_item(hold.get(name)?))))
        .collect();
    if !hold.contains_key("until") {
        parts.push("current holder".to_owned());
    }
    printable::line(&parts.join(", ")) + "\n"
}

fn field(hold: &Hold, name: &str) -> Option<String> {
    hold.get(name).map(plain)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn holder_name_cannot_spoof_owner_in_output() {
        let hold = json!({"name": "b, owner root"});
        let quoted = r#"name "b, owner root""#;
        assert!(line(hold.as_object().unwrap()).starts_with(quoted));
        assert_eq!(crate::recipes::rest::summary(&hold), quoted);
    }

    #[test]
    fn merging_histories_from_several_members_fills_gaps() {
        let restarted = json!({
            "holds": [{"token": 10, "since": "05"}, {"token": 9, "until": "05", "cause": "expired"}],
            "complete_since": {"abnormal": "04", "short": "04"},
        });
        let older = json!({
            "holds": [{"token": 9, "since": "03"}, {"token": 8, "until": "03", "reason": "a\nb"}],
            "complete_since": {"abnormal": "01", "short": "02"},
        });
        let histories = serde_json::from_value(json!([restarted, older])).unwrap();
        let text = merge(histories).simple(Style::default());
        assert_eq!(
            String::from_utf8(text).unwrap(),
            "token 10, since 05, current holder\n\
             token 9, since 03, until 05, cause expired\n\
             token 8, until 03, reason a\\nb\n\
             history is complete since 02 (since 01 for expired, abandoned, or broken claims)\n"
        );
    }
}
