//! Defines the events that streams carry.

use serde::Deserialize;
use serde_json::Value;

/// An event from one of the REST API's streams.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Event {
    /// The event type, such as `leader`.
    #[serde(rename = "event")]
    pub name: String,
    /// The event's cursor, if it has one.
    pub id: Option<String>,
    /// The event's JSON payload.
    pub data: Value,
}
