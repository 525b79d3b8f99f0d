//! Defines the documents about callers, service tokens, and enabling authentication.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Timestamp;

/// The caller's identity, which is either a cluster user or the subject of an access token.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Me, example = json!({"authentication": true, "user": "ann", "roles": ["ops"]}))]
pub struct MeDocument {
    /// Whether authentication is enabled. While it's disabled, every client has full access,
    /// although an access token still determines the caller's subject and namespace.
    pub authentication: bool,
    /// The username, if the caller is a cluster user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The roles granted to the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub roles: Option<Vec<String>>,
    /// The access token's issuer and subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The scopes granted to the access token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scopes: Option<Vec<String>>,
    /// The service token's default namespace, used for requests that don't specify one. OIDC tokens
    /// have no default, so requests that use them must always specify a namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The namespaces in which the access token was granted permissions, sorted by name. A cluster
    /// administrator can also use namespaces that aren't listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespaces: Option<Vec<String>>,
    /// The raw key prefixes that the access token covers, if any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// The key ranges that the caller can read, in ascending order and without overlaps. They
    /// reflect a user's roles, or an access token's scopes and prefixes. Omitted if the caller has
    /// full access.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readable: Option<Vec<RangeDocument>>,
    /// When the access token expires. Omitted if it never expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}

/// A range of keys, in the form that `/v3/kv/range` accepts.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = KeyRange, example = json!({"key": "YXBwLw==", "range_end": "YXBwMA=="}))]
pub struct RangeDocument {
    /// The first key in the range, in base64.
    pub key: String,
    /// The first key after the range, in base64. A single zero byte means that there's no end.
    pub range_end: String,
}

/// An access token that the cluster issued to a service.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ServiceToken)]
pub struct ServiceTokenDocument {
    /// The token ID, which is the first 16 hexadecimal digits of the token's SHA-256 hash.
    #[schema(examples("6f1c0a9be2d47c35"))]
    pub id: String,
    /// The name of the service that the token was issued to.
    #[schema(examples("billing"))]
    pub name: String,
    /// The namespace that the scopes apply to. Omitted if the token covers only `keys` or applies
    /// to the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("payments"))]
    pub namespace: Option<String>,
    /// The name prefix that the token is restricted to. Omitted if the token can access any name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("shop/staging/"))]
    pub prefix: Option<String>,
    /// The raw key prefixes that the token covers, if any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(examples("services/"))]
    pub keys: Vec<String>,
    /// The scopes granted to the token.
    #[schema(examples("config:read"))]
    pub scopes: Vec<String>,
    /// The user or subject that created the token. Omitted if it was created anonymously.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("root"))]
    pub created_by: Option<String>,
    /// When the token was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_at: Option<Timestamp>,
    /// When the token expires. Omitted if it never expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// Whether the token has expired.
    #[schema(examples(false))]
    pub expired: bool,
    /// Whether the token is due for rotation, meaning that it has 14 days or less left and its
    /// original lifetime was at least 15 days.
    #[schema(examples(false))]
    pub needs_rotation: bool,
    /// The secret token value. This is only returned when the token is created.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("eyJhbGciOi…"))]
    pub token: Option<String>,
}

/// A list of all service tokens.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ServiceTokens<T = ServiceTokenDocument> {
    /// The service tokens, sorted by name and then from oldest to newest.
    #[schema(value_type = Vec<ServiceTokenDocument>)]
    pub items: Vec<T>,
}

/// The sessions that would be at risk if you enabled authentication now.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AuthCheck {
    /// Sessions and etcd leases whose keepalives would start failing, plus any that this member
    /// couldn't check.
    pub sessions: Vec<SessionAtRisk>,
}

/// A session or etcd lease that could be lost, along with its locks.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct SessionAtRisk {
    /// The session or lease ID, in hexadecimal.
    #[schema(examples("694d805f7877a227"))]
    pub id: String,
    /// The subject of the access token that opened the session. Omitted if it was opened without
    /// one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    pub owner: Option<String>,
    /// A key attached to the session that the session's client wouldn't be allowed to write. If
    /// `owner` is set but `key` isn't, this member doesn't recognize the access token, either
    /// because the token is no longer valid or because only other members have seen it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("services/billing-1"))]
    pub key: Option<String>,
}
