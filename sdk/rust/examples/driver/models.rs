//! Defines the types that the driver deserializes configuration into.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

#[derive(Deserialize, Serialize)]
pub(crate) struct Model {
    #[serde(rename(serialize = "pool.size"))]
    pool_size: i64,
}

/// The model for `sdk/tests/bindings.json`.
#[derive(Deserialize, Serialize)]
pub(crate) struct Table {
    pool_size: Option<i32>,
    count: Option<i64>,
    ratio: Option<f64>,
    label: Option<String>,
    debug: Option<bool>,
    #[serde(default, serialize_with = "milliseconds")]
    timeout: Option<Duration>,
    db: Option<Server>,
    ups: Option<Vec<Server>>,
    zones: Option<BTreeMap<String, Server>>,
    ports: Option<Vec<i32>>,
    limits: Option<BTreeMap<String, i32>>,
    routes: Option<BTreeMap<String, Vec<String>>>,
    groups: Option<BTreeMap<String, BTreeMap<String, i32>>>,
    extra: Option<Value>,
}

#[derive(Deserialize, Serialize)]
struct Server {
    host: String,
    max_conns: Option<i32>,
    tls: Option<Tls>,
}

#[derive(Deserialize, Serialize)]
struct Tls {
    ca_file: Option<String>,
}

fn milliseconds<S: Serializer>(time: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(|time| time.div_duration_f64(Duration::from_millis(1)))
        .serialize(serializer)
}
