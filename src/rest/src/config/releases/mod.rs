//! Releases: the history of a set, the items of each release, and the differences between two
//! releases.

pub(crate) mod labels;
pub(crate) mod layered;
pub(crate) mod metadata;
pub(crate) mod publish;
pub(crate) mod read;
pub(crate) mod rollout;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, ETAG};
use axum::response::{IntoResponse, Response};
use configuration::diff::{JsonPatch, diff};
use configuration::item::size;
use configuration::set::{check_name, parse_version};
use model::{KeyRange, KeyValue, RangeRequest, RangeResponse, Revision};
use recipes::config::{about_key, number, version_of_release};
use serde::Serialize;
use utoipa::ToSchema;

use crate::config::item::{ItemDocument, Plain, View, document};
use crate::config::releases::metadata::ReleaseMetadata;
use crate::config::releases::read::{about, release_at};
use crate::config::set::{ReleasePath, SetParams, SetPath};
use crate::lists::Listing;
use crate::middleware::envelope::REVISION;
use crate::problem::Problem;
use crate::rendering::bytes_of;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageSize, PageToken};
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::timestamp::Timestamp;
use crate::state::Rest;

/// A release that this request has made.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "version": 42,
    "base": 41,
    "message": "larger pool",
    "author": "ann",
    "released_at": "2026-12-22T09:30:00.000Z",
    "has_schema": false,
    "label": "live",
    "changes": [{"op": "replace", "path": "/pool.size", "old": 40, "value": 50}],
    "revision": 18471
}))]
pub(crate) struct ReleasedDocument {
    /// The release.
    #[serde(flatten)]
    pub(crate) about: ReleaseSummary,
    /// The label of the release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) label: Option<String>,
    /// The changes against `base`, as a JSON Patch.
    pub(crate) changes: JsonPatch,
    /// Revision of the release.
    pub(crate) revision: i64,
}

/// A release.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "version": 42,
    "base": 41,
    "message": "larger pool",
    "author": "ann",
    "released_at": "2026-12-22T09:30:00.000Z",
    "has_schema": false,
    "values": {"colour": "red", "pool.size": 50},
    "revision": 18471
}))]
pub(crate) struct ReleaseDocument {
    /// The release.
    #[serde(flatten)]
    pub(crate) about: ReleaseSummary,
    /// All its items as plain JSON.
    #[serde(flatten)]
    pub(crate) plain: Plain,
    /// With `view=full`: the items with their metadata.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) items: Option<BTreeMap<String, ItemDocument>>,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// Metadata of a release.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ReleaseSummary {
    /// Its number: the number of the release before it plus one.
    pub(crate) version: u64,
    /// The release that was live before, to which its changes refer. Absent for the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base: Option<u64>,
    /// Its description.
    pub(crate) message: String,
    /// The user who published it, if known.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) author: String,
    /// Time of publication, by the clock of the member that published it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) released_at: Option<Timestamp>,
    /// With `rollback_to`: the release that it copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rollback_to: Option<u64>,
    /// Whether it has a schema: `…/schema?version=`.
    pub(crate) has_schema: bool,
}

/// A release of a list.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "version": 42,
    "base": 41,
    "message": "larger pool",
    "author": "ann",
    "released_at": "2026-12-22T09:30:00.000Z",
    "has_schema": false,
    "item_count": 2,
    "labels": ["live"]
}))]
pub(crate) struct ListedRelease {
    /// The release.
    #[serde(flatten)]
    pub(crate) about: ReleaseSummary,
    /// Number of its items.
    pub(crate) item_count: usize,
    /// Labels that name it.
    pub(crate) labels: Vec<String>,
}

impl ReleaseSummary {
    /// The metadata of release `version`.
    pub(crate) fn of(version: u64, about: &ReleaseMetadata) -> Self {
        Self {
            version,
            base: about.base,
            message: about.message.clone(),
            author: about.author.clone(),
            released_at: about.released_at(),
            rollback_to: about.rollback_to,
            has_schema: about.has_schema,
        }
    }
}

/// Lists the releases, the newest first.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/releases",
    operation_id = "listConfigReleases",
    tag = "configuration",
    params(SetParams, PageParams),
    responses(
        (status = 200, description = "A page of releases", body = Listing<ListedRelease>),
        (status = 410, description = "`page-expired`"),
    )
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    mut query: Query,
) -> Result<Response, Problem> {
    let folder = set.key("about/");
    let page = Page::of(&mut query, &folder)?;
    query.finish()?;
    // The first read determines the revision of the page.
    let labels = read(
        &rest,
        &caller,
        &page,
        set.folder("labels/"),
        page.revision(),
    )
    .await?;
    let revision = page
        .from
        .as_ref()
        .map_or(labels.revision, |cursor| cursor.revision);
    let end = match &page.from {
        Some(cursor) => number(&cursor.after),
        None => {
            let latest = read(
                &rest,
                &caller,
                &page,
                KeyRange::Single(set.key("latest")),
                revision,
            )
            .await?;
            latest
                .kvs
                .first()
                .and_then(|kv| number(&kv.value))
                .map(|latest| latest + 1)
        }
    };
    let end = end.unwrap_or(1);
    let key = |version| about_key(&set.prefix(), version);
    // Deleted releases leave gaps between the numbers.
    let older = RangeRequest {
        keys_only: true,
        ..RangeRequest::new(KeyRange::Span {
            start: key(1),
            end: key(end),
        })
    };
    let older = rest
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
    let limit = usize::try_from(page.limit).unwrap_or(usize::MAX);
    let start = versions().rev().take(limit).min().unwrap_or(1);
    let found = read(
        &rest,
        &caller,
        &page,
        KeyRange::Span {
            start: key(start),
            end: key(end),
        },
        revision,
    )
    .await?;
    let response = || {
        let mut labels = names_by_version(&labels.kvs);
        let mut items = Vec::new();
        let mut size = PageSize::default();
        let mut oldest = start;
        for release in found
            .kvs
            .iter()
            .rev()
            .filter_map(|kv| listed(kv, &mut labels))
        {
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
        let next_page_token = versions()
            .any(|version| version < oldest)
            .then(|| cursor.encode());
        reply(
            StatusCode::OK,
            revision,
            [],
            &Listing {
                items,
                next_page_token,
                revision: revision.get(),
            },
        )
    };
    Ok(rest
        .render(
            &caller,
            bytes_of(labels.kvs.iter().chain(&found.kvs)),
            response,
        )
        .await)
}

/// Reads a range for a page at revision `at`. Zero is the newest.
async fn read(
    rest: &Rest,
    caller: &Caller,
    page: &Page,
    range: KeyRange,
    at: Revision,
) -> Result<RangeResponse, Problem> {
    let read = RangeRequest {
        serializable: at > Revision::ZERO,
        ..RangeRequest::new(range).at(at)
    };
    rest.handle
        .range(caller, read)
        .await
        .map_err(|error| page.problem(error))
}

/// The names of labels by the releases that they name. Omits invalid names, which only etcd's API
/// can write.
fn names_by_version(labels: &[KeyValue]) -> BTreeMap<u64, Vec<String>> {
    let mut names = BTreeMap::<u64, Vec<String>>::new();
    for label in labels {
        let name = label
            .key
            .rsplit(|byte| *byte == b'/')
            .next()
            .and_then(|name| str::from_utf8(name).ok());
        if let (Some(version), Some(name)) = (
            number(&label.value),
            name.filter(|name| check_name("", name).is_ok()),
        ) {
            names.entry(version).or_default().push(name.to_owned());
        }
    }
    names
}

/// The list entry for a stored record. Takes the names of its labels.
fn listed(record: &KeyValue, labels: &mut BTreeMap<u64, Vec<String>>) -> Option<ListedRelease> {
    let version = version_of_release(&record.key)?;
    let about = ReleaseMetadata::read(&record.value);
    Some(ListedRelease {
        about: ReleaseSummary::of(version, &about),
        item_count: about.item_count,
        labels: labels.remove(&version).unwrap_or_default(),
    })
}

/// Shows a release with its items.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/releases/{version}",
    operation_id = "getConfigRelease",
    tag = "configuration",
    params(
        SetParams,
        ("version" = i64, Path, description = "The release's number", example = 1),
        (
            "view" = Option<String>,
            Query,
            description = "`values` returns the object of values alone, `full` adds the metadata \
                of each item"
        ),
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
    mut query: Query,
) -> Result<Response, Problem> {
    let view = View::of(&mut query)?;
    query.finish()?;
    let release = release_at(&rest, &caller, &set, version).await?;
    let revision = rest.handle.revision();
    let etag = [(ETAG, format!("\"{version}\""))];
    let bytes = size(&release.items);
    if view == View::Values {
        let response = || {
            reply(
                StatusCode::OK,
                revision,
                etag,
                &Plain::of(&release.items).values,
            )
        };
        return Ok(rest.render(&caller, bytes, response).await);
    }
    let about = about(&rest, &caller, &set, version).await?;
    let response = || {
        let items = release
            .items
            .iter()
            .map(|(key, item)| (key.clone(), document(item)));
        let document = ReleaseDocument {
            about: ReleaseSummary::of(version, &about),
            plain: Plain::of(&release.items),
            items: (view == View::Full).then(|| items.collect()),
            revision: revision.get(),
        };
        reply(StatusCode::OK, revision, etag, &document)
    };
    Ok(rest.render(&caller, bytes, response).await)
}

/// Compares two releases. The response is the JSON Patch from the other release to this one.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/releases/{version}/diff",
    operation_id = "diffConfigReleases",
    tag = "configuration",
    params(
        SetParams,
        ("version" = i64, Path, description = "The release", example = 1),
        (
            "against" = Option<i64>,
            Query,
            description = "The other release; the default is `base`, the one that was live before"
        ),
    ),
    responses(
        (status = 200, description = "A JSON Patch of the object of items", body = JsonPatch,
            content_type = "application/json-patch+json",
            example = json!([{"op": "replace", "path": "/pool.size", "old": 40, "value": 50}])),
        (status = 404, description = "`config-not-found`"),
    )
)]
pub(crate) async fn compare(
    State(rest): State<Rest>,
    caller: Caller,
    ReleasePath { set, version }: ReleasePath,
    mut query: Query,
) -> Result<Response, Problem> {
    let against = query
        .text("against")?
        .map(|text| parse_version(&text))
        .transpose()?;
    query.finish()?;
    let release = release_at(&rest, &caller, &set, version).await?;
    let against = match against {
        None => about(&rest, &caller, &set, version).await?.base,
        named => named,
    };
    let other = match against {
        Some(against) => release_at(&rest, &caller, &set, against).await?,
        None => Arc::default(),
    };
    let json = || {
        serde_json::to_vec(&diff(&other.items, &release.items)).expect("a patch is texts and JSON")
    };
    let json = rest
        .render(&caller, size(&other.items) + size(&release.items), json)
        .await;
    let mut response = ([(CONTENT_TYPE, "application/json-patch+json")], json).into_response();
    response
        .headers_mut()
        .insert(REVISION, rest.handle.revision().get().into());
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_has_only_labels_with_valid_names() {
        let label = |key: &'static str| KeyValue {
            key: key.into(),
            value: "1".into(),
            ..KeyValue::default()
        };
        let names = names_by_version(&[label("labels/\u{1}"), label("labels/stable")]);
        assert_eq!(names[&1], ["stable"]);
    }
}
