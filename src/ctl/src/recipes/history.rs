//! Implements the `history` command.
//!
//! Members merge their records of losses, but each only knows about the other holds that ended
//! while it was running, so we merge the histories from all of the endpoints.

mod losses;

use std::collections::BTreeMap;

use client::{Method, RawRequest};
use futures::future::join_all;
use rest_model::{CompleteSince, History, Hold, Timestamp};
use serde::Serialize;
use serde_json::{Map, Value};

use crate::context::{Context, build};
use crate::exit::Exit;
use crate::printable;
use crate::recipes::rest::{escaped, explain_empty, list_item, parse};
use crate::show::{Show, Style, Table};

pub(crate) use losses::list_losses;

const COLUMNS: [&str; 9] = [
    "token", "name", "owner", "session", "since", "until", "cause", "by", "reason",
];

/// The fields that describe one hold. A member omits any that it doesn't know.
type Fields = Map<String, Value>;

/// The combined history from all of the members that responded.
#[derive(Serialize)]
struct Merged {
    #[serde(rename = "holds")]
    json: Vec<Value>,
    #[serde(skip)]
    holds: Vec<Hold>,
    complete_since: CompleteSince,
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
    let history = merge(histories)?;
    if history.holds.is_empty() {
        explain_empty(context).await;
    }
    context.out.show(&history)
}

async fn read(request: RawRequest) -> Result<History<Fields>, client::Error> {
    request.await?.json()
}

fn merge(histories: Vec<History<Fields>>) -> Result<Merged, Exit> {
    let earliest = |class: fn(&CompleteSince) -> Option<Timestamp>| {
        histories
            .iter()
            .filter_map(|history| class(&history.complete_since))
            .min()
    };
    let complete_since = CompleteSince {
        abnormal: earliest(|since| since.abnormal),
        long: earliest(|since| since.long),
        short: earliest(|since| since.short),
    };
    let mut by_token = BTreeMap::<_, Fields>::new();
    for fields in histories.into_iter().flat_map(|history| history.holds) {
        let hold: Hold = parse(&fields.clone().into())?;
        by_token.entry(hold.token).or_default().extend(fields);
    }
    let json: Vec<_> = by_token.into_values().rev().map(Value::from).collect();
    Ok(Merged {
        holds: json.iter().map(parse).collect::<Result<_, _>>()?,
        json,
        complete_since,
    })
}

impl Show for Merged {
    fn simple(&self, _: Style) -> Vec<u8> {
        let mut text: String = self.holds.iter().map(line).collect();
        if text.is_empty() {
            text += "no history found\n";
        }
        let CompleteSince {
            abnormal,
            long,
            short,
        } = self.complete_since;
        if let Some((all, abnormal)) = abnormal.max(long).max(short).zip(abnormal) {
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
        let row = |hold| cells(hold).map(Option::unwrap_or_default).to_vec();
        Some(Table {
            head: COLUMNS.to_vec(),
            rows: self.holds.iter().map(row).collect(),
        })
    }
}

fn line(hold: &Hold) -> String {
    let mut parts: Vec<_> = COLUMNS
        .into_iter()
        .zip(cells(hold))
        .filter_map(|(name, cell)| Some(format!("{name} {}", list_item(&cell?))))
        .collect();
    if hold.until.is_none() {
        parts.push("current holder".to_owned());
    }
    printable::line(&parts.join(", ")) + "\n"
}

fn cells(hold: &Hold) -> [Option<String>; COLUMNS.len()] {
    [
        Some(hold.token.to_string()),
        hold.name.clone(),
        hold.owner.clone(),
        Some(hold.session.clone()),
        hold.since.map(|time| time.to_string()),
        hold.until.map(|time| time.to_string()),
        hold.cause.as_ref().map(ToString::to_string),
        hold.by.clone(),
        hold.reason.clone(),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn holder_name_cannot_spoof_owner_in_output() {
        let hold = json!({"token": 1, "id": "f.a", "session": "f", "name": "b, owner root"});
        let quoted = r#"name "b, owner root""#;
        assert_eq!(
            line(&parse(&hold).unwrap()),
            format!("token 1, {quoted}, session f, current holder\n")
        );
        assert_eq!(
            crate::recipes::rest::summary(&json!({"name": "b, owner root"})),
            quoted
        );
    }

    #[test]
    fn merging_histories_from_several_members_fills_gaps() {
        let at = |second: u8| format!("2026-12-18T03:00:0{second}.000Z");
        let history = |mut holds: [Value; 2], abnormal, short| {
            for hold in &mut holds {
                (hold["id"], hold["session"]) = (json!("f.a"), json!("f"));
            }
            let since = json!({"abnormal": at(abnormal), "short": at(short)});
            let json = json!({"name": "a", "namespace": "default", "resource": "/v1/locks/a",
                "holds": holds, "complete_since": since});
            parse(&json).unwrap()
        };
        let restarted = [
            json!({"token": 10, "since": at(5), "zone": "east"}),
            json!({"token": 9, "until": at(5), "cause": "expired"}),
        ];
        let older = [
            json!({"token": 9, "since": at(3)}),
            json!({"token": 8, "until": at(3), "cause": "evicted", "reason": "a\nb"}),
        ];
        let merged = merge(vec![history(restarted, 4, 4), history(older, 1, 2)]).unwrap();
        let [one, two, three, five] = [1, 2, 3, 5].map(at);
        assert_eq!(
            String::from_utf8(merged.simple(Style::default())).unwrap(),
            format!(
                "token 10, session f, since {five}, current holder\n\
                 token 9, session f, since {three}, until {five}, cause expired\n\
                 token 8, session f, until {three}, cause evicted, reason a\\nb\n\
                 history is complete since {two} (since {one} for expired, abandoned, or broken \
                 claims)\n"
            )
        );
        assert_eq!(merged.json[0]["zone"], "east");
    }
}
