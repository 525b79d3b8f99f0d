//! Defines the missing scope that's embedded in a `permission-denied` problem.

use serde::Serialize;
use utoipa::ToSchema;

/// A permission that the request requires but the access token doesn't have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct RequiredScope {
    /// The required scope.
    #[schema(examples("locks:acquire"))]
    pub(crate) scope: String,
    /// The key prefix that the scope must cover.
    #[schema(examples("/payments/locks/orders"))]
    pub(crate) keys: String,
    /// The related metadata and session keys. A scope covers these automatically, but a role has to
    /// list them explicitly.
    #[serde(skip)]
    pub(crate) further_keys: Vec<String>,
}
