//! Defines the documents for releases, and the results of checking and publishing one.

use std::borrow::Cow;
use std::collections::BTreeSet;

use configuration::diff::{PatchOperation, SchemaChange};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Timestamp;

/// A release's metadata.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReleaseSummary {
    /// The release's version number, which goes up by one with each release.
    pub version: u64,
    /// The version of the previously live release, which is the baseline for this release's
    /// changes. Omitted for the first release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base: Option<u64>,
    /// The publisher's description of the release.
    pub message: String,
    /// The user who published the release, if known.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub author: String,
    /// When the release was published, according to the clock of the member that published it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub released_at: Option<Timestamp>,
    /// The version of the release that this one restored. Only included for rollbacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u64>,
    /// Whether the release has a schema. To fetch it, call `getConfigSchema` with this release's
    /// `version`.
    pub has_schema: bool,
}

/// A page of releases.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReleaseList {
    /// The releases on this page, newest first.
    pub items: Vec<ListedRelease>,
    /// The keys that are marked as secret and will be encrypted in new releases, including any that
    /// don't currently have a value.
    #[schema(value_type = Vec<String>)]
    pub secret_keys: BTreeSet<String>,
    /// Pass this as `page_token` to get the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_page_token: Option<String>,
    /// The store revision at which the list was read. It's the same for every page.
    pub revision: i64,
}

/// A summary of a release, as it appears in a list.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ListedRelease {
    /// The release's metadata.
    #[serde(flatten)]
    pub about: ReleaseSummary,
    /// The number of items in the release.
    pub item_count: usize,
    /// Whether this is the live release.
    pub live: bool,
}

/// A newly published release.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReleasedDocument {
    /// The release's metadata.
    #[serde(flatten)]
    pub about: ReleaseSummary,
    /// The changes from the `base` release, as a JSON Patch.
    pub changes: Vec<PatchOperation>,
    /// How the schema changed. Omitted if it didn't.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_change: Option<SchemaChange>,
    /// The secrets that a rollback reverted, added, or removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(examples("db.password"))]
    pub changed_secrets: Vec<String>,
    /// The versions of earlier releases that still expose a plaintext value for one of the keys in
    /// `secret`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(examples(40))]
    pub shown_in: Vec<u64>,
    /// A warning to show to the publisher. Included if this release pushes the configuration's
    /// stream event past about 64 KiB, the size at which some SSE libraries stop working.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<Cow<'static, str>>,
    /// The store revision at which the release was published.
    pub revision: i64,
}

/// The result of validating a release without publishing it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReleaseCheck {
    /// Always `true`. If the release is invalid, the request returns an error instead.
    pub valid: bool,
    /// The version of the release used as the baseline for the changes. Omitted if this would be
    /// the first release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base: Option<u64>,
    /// `true` if there's nothing to publish: the items and schema are identical to those in `base`,
    /// and no rollout is in progress.
    pub unchanged: bool,
    /// The changes that clients would receive, as a JSON Patch.
    pub changes: Vec<PatchOperation>,
    /// How the schema would change. Omitted if it wouldn't.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_change: Option<SchemaChange>,
    /// The secrets that a rollback would revert, add, or remove.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(examples("db.password"))]
    pub changed_secrets: Vec<String>,
}
