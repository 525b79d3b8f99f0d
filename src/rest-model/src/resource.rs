//! Defines the parts that many documents have in common.

use std::borrow::Cow;

use recipes::Resource;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

/// The fields that identify a named resource.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Named {
    /// The resource name.
    #[schema(examples("nightly"))]
    pub name: String,
    /// The namespace that the resource belongs to.
    #[schema(examples("default"))]
    pub namespace: String,
    /// The resource's URL path.
    #[schema(examples("/v1/locks/nightly"))]
    pub resource: String,
}

impl Named {
    /// Returns the fields that identify `resource`.
    #[must_use]
    pub fn new(resource: &Resource) -> Self {
        Self {
            resource: resource.url(),
            namespace: resource.namespace.as_str().to_owned(),
            name: resource.name.clone(),
        }
    }
}

/// One page of results.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Listing<T> {
    /// The results on this page.
    pub items: Vec<T>,
    /// Pass this value as `page_token` to get the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_page_token: Option<String>,
    /// The store revision at which the list was read. It's the same for every page.
    #[schema(examples(18423))]
    pub revision: i64,
}

/// A resource in a namespace, such as a lock, queue, or configuration.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct FoundResource {
    /// The kind of resource, as it appears in URL paths (for example, `locks`).
    pub kind: Cow<'static, str>,
    /// The resource name. This is `app/env` for a configuration, the full key for a key, and the
    /// session ID for an unnamed session.
    pub name: String,
    /// The resource's URL path.
    pub resource: String,
    /// The same fields that the list endpoint for this kind of resource returns. Empty for
    /// configurations and keys.
    #[schema(value_type = serde_json::Map<String, Value>)]
    pub state: Map<String, Value>,
}

/// How a value is encoded in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = ValueEncoding)]
pub enum Encoding {
    /// Plain UTF-8 text.
    Utf8,
    /// Base64-encoded bytes.
    Base64,
    /// Parsed JSON. Field order and numeric precision beyond 64 bits are not preserved.
    Json,
}
