//! Serves a configuration set's release history, the items in each release, and the differences
//! between two releases.

pub(crate) mod publish;
mod request;
pub(crate) mod rollout;
mod rollout_detail;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, ETAG};
use axum::response::{IntoResponse, Response};
use configuration::diff::{PatchOperation, diff};
use configuration::item::size;
use configuration::set::ConfigSet;
use coordination::bytes_of;
use coordination::config::{ReleaseMetadata, release, secrets};
use model::{KeyRange, KeyValue, RangeRequest, RangeResponse, Revision, SortOrder};
use recipes::config::{about_key, number, part, version_of_release};
use rest_model::{ItemDocument, ListedRelease, Plain, ReleaseList, ReleaseSummary, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::config::item::{View, ViewParams, plain_values, with_metadata};
use crate::config::set::{ReleasePath, SetParams, SetPath};
use crate::middleware::envelope::REVISION;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageSize, PageToken};
use crate::request::query::{Positive, Query};
use crate::request::reply::reply;
use crate::state::Rest;

/// A release: an immutable, numbered snapshot of a configuration.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ReleaseDocument {
    /// The release's metadata.
    #[serde(flatten)]
    pub(crate) about: ReleaseSummary,
    /// The release's values, as plain JSON.
    #[serde(flatten)]
    pub(crate) plain: Plain,
    /// The release's items and their metadata. Only included with `view=full`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) items: Option<BTreeMap<String, ItemDocument>>,
    /// The store revision at which the release was read.
    pub(crate) revision: i64,
}

/// The query parameter that selects which release to compare against.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CompareParams {
    /// The version of the release to compare against. Defaults to `base`, the release that was live
    /// before this one
    #[param(value_type = Option<i64>)]
    against: Option<Positive>,
}

pub(crate) fn release_summary(version: u64, about: &ReleaseMetadata) -> ReleaseSummary {
    ReleaseSummary {
        version,
        base: about.base,
        message: about.message.clone(),
        author: about.author.clone(),
        released_at: Timestamp::from_ms(about.at_ms).filter(|_| about.at_ms > 0),
        rollback_to: about.rollback_to,
        has_schema: about.has_schema,
    }
}

/// List releases. Returns a configuration's releases, newest first.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/releases",
    operation_id = "listConfigReleases",
    tag = "configuration",
    params(SetParams, PageParams),
    responses(
        (status = 200, description = "A page of releases", body = ReleaseList),
        (status = 410, description = "`page-expired`"),
    )
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query(page): Query<PageParams>,
) -> Result<Response, Problem> {
    let folder = set.key(part::ABOUT);
    let page = Page::new(page, &folder)?;
    // The first read pins the revision for the whole page.
    let first = KeyRange::Single(set.key(part::LIVE));
    let first = read(&rest, &page, first, page.revision()).await?;
    let live = first.kvs.first().and_then(|kv| number(&kv.value));
    let revision = page
        .from
        .as_ref()
        .map_or(first.revision, |cursor| cursor.revision);
    let end = end_of_page(&rest, &set, &page, revision).await?;
    let from = |start| KeyRange::Span {
        start: about_key(&set.prefix(), start),
        end: about_key(&set.prefix(), end),
    };
    // Deleted releases leave gaps in the version numbers, so we can't calculate where the page
    // starts. Find out with a keys-only read.
    let older = RangeRequest {
        keys_only: true,
        order: SortOrder::Descend,
        ..RangeRequest::new(from(1)).with_limit(page.limit)
    };
    let older = rest
        .coordinator
        .at(&caller, revision)
        .range(older)
        .await
        .map_err(|error| page.problem(error))?;
    let versions = || {
        older
            .kvs
            .iter()
            .filter_map(|kv| version_of_release(&kv.key))
    };
    let start = versions().min().unwrap_or(1);
    let found = read(&rest, &page, from(start), revision).await?;
    let secret_keys = secrets::keys(&rest.coordinator, &caller, &set).await?;
    let response = || {
        let mut items = Vec::new();
        let mut size = PageSize::default();
        let mut oldest = start;
        for release in found.kvs.iter().rev().filter_map(|kv| listed(kv, live)) {
            let version = release.about.version;
            items.push(size.count(release));
            if size.is_full() {
                oldest = version.clamp(start, end.max(start + 1) - 1);
                break;
            }
        }
        let cursor = PageToken {
            revision,
            prefix: folder,
            after: oldest.to_string().into(),
        };
        let has_more = older.more || versions().any(|version| version < oldest);
        let next_page_token = has_more.then(|| cursor.encode());
        let listing = ReleaseList {
            items,
            secret_keys,
            next_page_token,
            revision: revision.get(),
        };
        reply(StatusCode::OK, revision, [], &listing)
    };
    let bytes = bytes_of(&found.kvs);
    Ok(rest.coordinator.render(&caller, bytes, response).await)
}

/// Returns the exclusive upper bound of the versions on this page.
async fn end_of_page(
    rest: &Rest,
    set: &ConfigSet,
    page: &Page,
    at: Revision,
) -> Result<u64, Problem> {
    if let Some(cursor) = &page.from {
        return Ok(number(&cursor.after).unwrap_or(1));
    }
    let key = KeyRange::Single(set.key(part::LATEST));
    let found = read(rest, page, key, at).await?;
    let latest = found.kvs.first().and_then(|kv| number(&kv.value));
    Ok(latest.unwrap_or(0) + 1)
}

/// Reads `range` at revision `at`, or at the latest revision if `at` is zero.
async fn read(
    rest: &Rest,
    page: &Page,
    range: KeyRange,
    at: Revision,
) -> Result<RangeResponse, Problem> {
    let read = RangeRequest {
        serializable: at > Revision::ZERO,
        ..RangeRequest::new(range).at(at)
    };
    rest.call()
        .read_range(read)
        .await
        .map_err(|error| page.problem(error))
}

/// Converts a release's record to a list entry. `live` is the version of the live release.
fn listed(record: &KeyValue, live: Option<u64>) -> Option<ListedRelease> {
    let version = version_of_release(&record.key)?;
    let about = ReleaseMetadata::read(&record.value);
    Some(ListedRelease {
        about: release_summary(version, &about),
        item_count: about.item_count,
        live: live == Some(version),
    })
}

/// Get a release. Returns the metadata and values of the release with the given version.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/releases/{version}",
    operation_id = "getConfigRelease",
    tag = "configuration",
    params(
        SetParams,
        ("version" = i64, Path, description = "The release's version number", example = 1),
        ViewParams,
    ),
    responses(
        (status = 200, description = "The release", body = ReleaseDocument),
        (status = 404, description = "`config-not-found`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    ReleasePath { set, version }: ReleasePath,
    Query(params): Query<ViewParams>,
) -> Result<Response, Problem> {
    let view = params.view();
    let release = release::content(&rest.coordinator, &caller, &set, version).await?;
    let revision = rest.handle().revision();
    let etag = [(ETAG, format!("\"{version}\""))];
    let bytes = size(&release.items);
    let about = release::metadata(&rest.coordinator, &caller, &set, version).await?;
    let vault = &rest.config_settings.vault;
    let response = || {
        let items = release
            .items
            .iter()
            .map(|(key, item)| (key.clone(), with_metadata(vault, &set, key, item)));
        let document = ReleaseDocument {
            about: release_summary(version, &about),
            plain: plain_values(&release.items),
            items: (view == View::Full).then(|| items.collect()),
            revision: revision.get(),
        };
        reply(StatusCode::OK, revision, etag, &document)
    };
    Ok(rest.coordinator.render(&caller, bytes, response).await)
}

/// Compare two releases. Returns a JSON Patch that turns the `against` release into the one
/// specified in the path.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/releases/{version}/diff",
    operation_id = "diffConfigReleases",
    tag = "configuration",
    params(
        SetParams,
        ("version" = i64, Path, description = "The release's version number", example = 1),
        CompareParams,
    ),
    responses(
        (status = 200, description = "The differences between the releases' values, as a JSON \
             Patch", body = Vec<PatchOperation>,
            content_type = "application/json-patch+json"),
        (status = 404, description = "`config-not-found`"),
    )
)]
pub(crate) async fn compare(
    State(rest): State<Rest>,
    caller: Caller,
    ReleasePath { set, version }: ReleasePath,
    Query(params): Query<CompareParams>,
) -> Result<Response, Problem> {
    let release = release::content(&rest.coordinator, &caller, &set, version).await?;
    let against = match params.against.map(Positive::unsigned) {
        None => {
            release::metadata(&rest.coordinator, &caller, &set, version)
                .await?
                .base
        }
        named => named,
    };
    let other = match against {
        Some(against) => release::content(&rest.coordinator, &caller, &set, against).await?,
        None => Arc::default(),
    };
    let json = || {
        serde_json::to_vec(&diff(&other.items, &release.items)).expect("a patch is texts and JSON")
    };
    let json = rest
        .coordinator
        .render(&caller, size(&other.items) + size(&release.items), json)
        .await;
    let mut response = ([(CONTENT_TYPE, "application/json-patch+json")], json).into_response();
    response
        .headers_mut()
        .insert(REVISION, rest.handle().revision().get().into());
    Ok(response)
}
