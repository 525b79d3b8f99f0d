//! Defines the documents for a configuration, its items, and its clients.

use std::borrow::Cow;
use std::collections::BTreeMap;

use configuration::report::{ClientFailure, Status};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::{Encoding, Open, ReleaseSummary, RolloutDocument, Timestamp};

/// A configuration as delivered to a client.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ConfigDocument {
    /// The application name.
    pub app: String,
    /// The environment name.
    pub env: String,
    /// The namespace that the configuration belongs to.
    pub namespace: String,
    /// The configuration's API path.
    pub resource: String,
    /// The release's version number. This can go down if a rollout is aborted or rolled back.
    pub version: u64,
    /// The configuration's values, as plain JSON.
    #[serde(flatten)]
    pub plain: Plain,
    /// The configuration's items and their metadata. Only included with `view=full`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<BTreeMap<String, ItemDocument>>,
    /// Whether the release is still being rolled out and isn't live yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_rollout: bool,
    /// A store revision at which this was the client's current configuration.
    pub revision: i64,
}

/// A configuration's values, as plain JSON.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Plain {
    /// An object that maps item keys to values.
    #[schema(value_type = serde_json::Map<String, Value>)]
    pub values: Map<String, Value>,
    /// The keys of any secrets whose values were left out of this response.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<String>,
}

/// A configuration item and its metadata.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ItemDocument {
    /// The item's value. Omitted if the item is a hidden secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>, examples("50"))]
    pub value: Option<Value>,
    /// How `value` is encoded in this response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encoding: Option<Encoding>,
    /// The media type that the item was published with.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("text/plain"))]
    pub content_type: Option<String>,
    /// Whether the item is a secret. Secrets are encrypted at rest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub secret: bool,
    /// The type of a hidden secret that isn't a string or a file: `boolean`, `number`, `array`, or
    /// `object`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("number"))]
    pub secret_type: Option<Cow<'static, str>>,
}

/// A summary of a configuration, as it appears in a list.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ListedConfig {
    /// The application name.
    pub app: String,
    /// The environment name.
    pub env: String,
    /// The namespace that the configuration belongs to.
    pub namespace: String,
    /// The configuration's API path.
    pub resource: String,
    /// The version of the live release. Omitted if no release has gone live yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// When the live release was published.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub released_at: Option<Timestamp>,
    /// The live release. Omitted if no release has gone live yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub live: Option<ReleaseSummary>,
    /// The most recently published release, whether or not it's live.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest: Option<ReleaseSummary>,
    /// The number of connected clients, meaning those that have sent a report and still have an
    /// open session.
    pub clients: i64,
    /// The number of connected clients whose latest report says that they failed to apply the live
    /// release or rejected it.
    #[serde(default)]
    pub failed_clients: usize,
    /// The number of feature flags in the live release.
    pub flags: usize,
    /// The number of secrets that can't be decrypted with the first key in this member's key file.
    /// Covers the live release and any active rollout. Make sure this is 0 before you remove an old
    /// key.
    pub old_key_secrets: usize,
    /// The most recent rollout, if there has been one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutDocument>,
}

/// A configuration client and its latest report.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ClientDocument {
    /// The client name.
    pub name: String,
    /// The client's API path.
    pub resource: String,
    /// The client's session ID.
    pub session: String,
    /// The version of the release that the client last reported on.
    pub version: u64,
    /// The status that the client reported for the release.
    #[schema(value_type = Status)]
    pub status: Open<Status>,
    /// The error message that the client reported, if the release failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The last release that the client failed to apply. Cleared once the client applies that
    /// release or a newer one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<ClientFailure>,
    /// When the client first sent this report in its current session, according to the clock of the
    /// member that stored the report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The version of the release that the client should be running. Only included when you list
    /// clients, and only if the client isn't running that release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected: Option<u64>,
    /// Whether rollouts ignore this client because its access token lacks the `config:report`
    /// scope. Such a client isn't in the client list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uncounted: bool,
    /// The store revision at which the report was recorded.
    pub mod_revision: i64,
}

/// A validation error in a configuration item or feature flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Violation {
    /// A JSON Pointer to the invalid value. The first segment is the item's key.
    #[schema(examples("/pool.size"))]
    pub pointer: String,
    /// What's wrong with the value. The value itself is not included.
    #[schema(examples("value is greater than the maximum of 100"))]
    pub detail: String,
}

impl Plain {
    /// Adds an item's value, or only its key if it's a hidden secret.
    pub fn add(&mut self, key: &str, shown: &ItemDocument) {
        match &shown.value {
            Some(value) => _ = self.values.insert(key.to_owned(), value.clone()),
            None => self.secrets.push(key.to_owned()),
        }
    }
}
