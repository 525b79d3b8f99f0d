//! Measures evaluating a feature flag over OFREP, in a config that also has other items.

use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::lock::{parse, unexpected};
use super::plan::Plan;
use crate::connection::Rest;
use crate::load::{Operation, drive};
use crate::sample::{Failure, Sample};
use crate::servers::Server;

const CLIENTS: usize = 16;
const RELEASES: &str = "/v1/configs/bench/prod/releases";
const FLAG: &str = "/v1/configs/bench/prod/ofrep/v1/evaluate/flags/checkout";
/// An evaluation context for which the flag is on.
const CONTEXT: &str = r#"{"context":{"targetingKey":"ada","email":"ada@example.com"}}"#;

/// Publishes a release with the given number of items, and measures evaluating one of them.
pub(super) async fn run(server: &Server, plan: &Plan, items: usize) -> Result<Sample, Failure> {
    let mut rest = Rest::open(&server.endpoint()).await?;
    let body = release(items).to_string();
    let response = rest.call(Method::POST, RELEASES, None, body.into()).await?;
    if response.0 != StatusCode::CREATED {
        return Err(unexpected("failed to publish a release", &response));
    }
    let mut clients = Vec::new();
    for endpoint in server.endpoints().iter().cycle().take(CLIENTS) {
        clients.push(Client(Rest::open(endpoint).await?));
    }
    let load = drive(clients, || server.usage(), plan.window).await?;
    Ok(load.plain_sample())
}

fn release(items: usize) -> Value {
    let mut changes: Map<_, _> = (1..items)
        .map(|number| (format!("item-{number}"), json!(format!("{number:032}"))))
        .collect();
    let flag = json!({
        "state": "ENABLED",
        "variants": {"on": true, "off": false},
        "defaultVariant": "off",
        "targeting": {"if": [{"ends_with": [{"var": "email"}, "@example.com"]}, "on", "off"]},
    });
    changes.insert("checkout".to_owned(), flag);
    json!({"changes": changes})
}

struct Client(Rest);

#[derive(Deserialize)]
struct Evaluation {
    value: bool,
}

impl Operation for Client {
    async fn call(&mut self) -> Result<(), Failure> {
        let response = self
            .0
            .call(Method::POST, FLAG, None, CONTEXT.into())
            .await?;
        if !parse::<Evaluation>(&response.1)?.value {
            return Err(unexpected("failed to evaluate the flag", &response));
        }
        Ok(())
    }
}
