//! Publishers change one configuration at the same time, and a client follows it.
//!
//! Each publisher counts its releases in two items. A release is atomic, so the two are always
//! equal. No release loses a change or is made twice, so the counts add up to the version.

use std::collections::BTreeMap;

use futures::future::join_all;
use serde_json::{Value, json};

use super::context::{Context, ensure};
use crate::sdk::{Client, Event, Events, Request, number, text};

const CONFIG: &str = "/configs/app/prod";

/// Suffix of the second item of a publisher.
const COPY: &str = "-copy";

type Items = BTreeMap<String, i64>;

pub(super) async fn run(context: &Context) {
    context.add_goals(&["releases", "events"]);
    let [follower, publishers @ ..] = context.clients::<3>();
    let rounds = async {
        for count in (1..).take_while(|_| !context.is_done()) {
            let round = publishers
                .iter()
                .map(|client| publish(context, client, count));
            join_all(round).await;
            follower.rest(100, 1200).await;
        }
    };
    tokio::select! {
        () = rounds => {}
        () = follow(context, &follower) => {}
    }
}

async fn publish(context: &Context, client: &Client, count: i64) {
    let name = &client.name;
    let request = Request::post(&format!("{CONFIG}/releases"))
        .idempotency_key(client.unique())
        .json(&json!({"changes": {name: count, format!("{name}{COPY}"): count}}));
    let version = number(&client.send(&request, &[201]).await.body["version"]);
    let config = client
        .get(&format!("{CONFIG}?consistency=linearizable"))
        .await;
    let live = number(&config["version"]);
    check_release(context, live, &items(&config));
    ensure!(
        context,
        live >= version && config["values"][name] == count,
        "{name} has published {count} as release {version}, but reads {config}"
    );
    context.reach("releases");
}

/// Builds the configuration from its stream, and checks each version.
async fn follow(context: &Context, client: &Client) {
    let mut events = Events::new(client, CONFIG);
    let mut known = Items::new();
    let mut last = 0;
    loop {
        let Event::Named(name, data) = events.next().await else {
            continue;
        };
        // There is no version before the first release.
        let version = data["version"].as_i64().unwrap_or(0);
        match name.as_str() {
            "snapshot" | "reset" => known = items(&data),
            "release" => {
                for change in data["changes"].as_array().expect("a list of changes") {
                    let key = text(&change["key"]);
                    match change["value"].as_i64() {
                        Some(count) => known.insert(key, count),
                        None => known.remove(&key),
                    };
                }
                ensure!(context, version != last, "the stream repeats {version}");
                context.reach("events");
            }
            _ => continue,
        }
        ensure!(context, version >= last, "release {version} follows {last}");
        check_release(context, version, &known);
        last = version;
    }
}

fn items(config: &Value) -> Items {
    serde_json::from_value(config["values"].clone()).expect("items with numbers")
}

fn check_release(context: &Context, version: i64, items: &Items) {
    let mut changes = 0;
    for (key, count) in items.iter().filter(|(key, _)| !key.ends_with(COPY)) {
        let is_whole = items.get(&format!("{key}{COPY}")) == Some(count);
        ensure!(context, is_whole, "release {version} is torn: {items:?}");
        changes += count;
    }
    ensure!(
        context,
        changes == version,
        "release {version} has {changes} changes: {items:?}"
    );
}
