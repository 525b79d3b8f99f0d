//! Labels: names for releases. Clients follow the label `live` by default.

use axum::extract::State;
use axum::http::header::ETAG;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, KeyValue, RangeRequest, Revision};
use recipes::config::{Expect, LabelOutcome, MoveLabel, number};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::config::draft::named;
use crate::config::releases::publish::rollout_active;
use crate::config::set::{LabelPath, SetParams, SetPath, set_url};
use crate::lists::Listing;
use crate::lock::if_lock::{Guarded, IfLock};
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::conditions::{conflict, expectations};
use crate::request::page::{Page, PageParams, PageToken};
use crate::request::query::Query;
use crate::request::range::after;
use crate::request::reply::{no_content, reply};
use crate::state::Rest;

/// The new position of a label.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"version": 1}))]
pub(crate) struct LabelRequest {
    /// The release that the label will name.
    pub(crate) version: u64,
}

/// A label.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "name": "live",
    "resource": "/v1/configs/shop/prod/labels/live",
    "version": 42,
    "mod_revision": 18423
}))]
pub(crate) struct LabelDocument {
    /// Its name.
    pub(crate) name: String,
    /// Its path.
    pub(crate) resource: String,
    /// The release that it names.
    pub(crate) version: u64,
    /// Revision of the last move; also its ETag.
    pub(crate) mod_revision: i64,
}

impl LabelDocument {
    /// Reads the label in a key; `None` if another program wrote an invalid value there.
    fn of(set: &ConfigSet, name: &str, kv: &KeyValue) -> Option<Self> {
        Some(Self {
            name: name.to_owned(),
            resource: format!("{}/labels/{name}", set_url(set)),
            version: number(&kv.value)?,
            mod_revision: kv.mod_revision.get(),
        })
    }
}

/// Lists the labels by name.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/labels",
    operation_id = "listConfigLabels",
    tag = "configuration",
    params(SetParams, PageParams),
    responses(
        (status = 200, description = "A page of labels", body = Listing<LabelDocument>),
        (status = 410, description = "`page-expired`"),
    )
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    mut query: Query,
) -> Result<Response, Problem> {
    let folder = set.key("labels/");
    let page = Page::of(&mut query, &folder)?;
    query.finish()?;
    let read = match &page.from {
        Some(cursor) => RangeRequest::new(after(&folder, &cursor.after)).at(cursor.revision),
        None => RangeRequest::new(set.folder("labels/")),
    };
    let read = rest
        .handle
        .first_of_range(&caller, read.with_limit(page.limit))
        .await;
    let read = read.map_err(|error| page.problem(error))?;
    let revision = page
        .from
        .as_ref()
        .map_or(read.revision, |cursor| cursor.revision);
    let last = read
        .kvs
        .last()
        .filter(|_| read.more)
        .map(|kv| kv.key.clone());
    let next_page_token = last.map(|after| {
        PageToken {
            revision,
            prefix: folder,
            after,
        }
        .encode()
    });
    let labels = named(&set, "labels/", read.kvs)?;
    let items = labels
        .iter()
        .filter_map(|(name, kv)| LabelDocument::of(&set, name, kv))
        .collect();
    Ok(reply(
        StatusCode::OK,
        revision,
        [],
        &Listing {
            items,
            next_page_token,
            revision: revision.get(),
        },
    ))
}

/// Shows a label.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/labels/{label}",
    operation_id = "getConfigLabel",
    tag = "configuration",
    params(
        SetParams,
        ("label" = String, Path, description = "The label", example = "live"),
    ),
    responses(
        (status = 200, description = "The label", body = LabelDocument),
        (status = 404, description = "`config-not-found`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    LabelPath { set, label }: LabelPath,
    query: Query,
) -> Result<Response, Problem> {
    query.finish()?;
    let (revision, found) = read(&rest, &caller, &set, &label).await?;
    let found = found
        .ok_or_else(|| Problem::new(Kind::ConfigNotFound, format!("there is no label {label}")))?;
    let etag = (ETAG, format!("\"{}\"", found.mod_revision));
    Ok(reply(StatusCode::OK, revision, [etag], &found))
}

/// Moves a label to a release: all clients that follow it see that release in one step. Repeating
/// it is safe.
///
/// The draft stays as it is. To go back to an older release, publish it with `rollback_to`.
#[utoipa::path(
    put,
    path = "/configs/{app}/{env}/labels/{label}",
    operation_id = "moveConfigLabel",
    tag = "configuration",
    params(
        SetParams,
        ("label" = String, Path, description = "The label", example = "stable"),
        (
            "If-Match" = Option<String>,
            Header,
            description = "The label's ETag: only if it has not moved"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "`*`: only if there is no such label"
        ),
        IfLock,
    ),
    request_body = LabelRequest,
    responses(
        (status = 201, description = "The label was created", body = LabelDocument),
        (status = 200, description = "The label names the release", body = LabelDocument),
        (status = 404, description = "`config-not-found`: there is no such release"),
        (status = 409, description = "`rollout-active`: a rollout to this label is active"),
        (status = 412, description = "`version-conflict`"),
    )
)]
pub(crate) async fn put(
    Guarded(rest): Guarded,
    caller: Caller,
    LabelPath { set, label }: LabelPath,
    query: Query,
    headers: HeaderMap,
    Json(request): Json<LabelRequest>,
) -> Result<Response, Problem> {
    query.finish()?;
    let expect = expectation(&headers)?;
    let version = Some(request.version);
    let is_new = move_label(&rest, &caller, &set, label.clone(), version, expect)
        .await?
        .0;
    let (revision, found) = read(&rest, &caller, &set, &label).await?;
    // Another client may have moved the label since. The response shows the present state.
    let found = found.ok_or_else(|| {
        Problem::new(Kind::ConfigNotFound, format!("label {label} is gone again"))
    })?;
    let status = if is_new {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    Ok(reply(
        status,
        revision,
        [(ETAG, format!("\"{}\"", found.mod_revision))],
        &found,
    ))
}

/// Deletes a label. Clients that follow it keep their configuration. Repeating it is safe.
#[utoipa::path(
    delete,
    path = "/configs/{app}/{env}/labels/{label}",
    operation_id = "deleteConfigLabel",
    tag = "configuration",
    params(
        SetParams,
        ("label" = String, Path, description = "The label", example = "stable"),
        (
            "If-Match" = Option<String>,
            Header,
            description = "The label's ETag: only if it has not moved"
        ),
        IfLock,
    ),
    responses(
        (status = 204, description = "The label does not exist now"),
        (status = 409, description = "`rollout-active`"),
        (status = 412, description = "`version-conflict`"),
    )
)]
pub(crate) async fn delete(
    Guarded(rest): Guarded,
    caller: Caller,
    LabelPath { set, label }: LabelPath,
    query: Query,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    query.finish()?;
    let expect = expectation(&headers)?;
    let (_, revision) = move_label(&rest, &caller, &set, label, None, expect).await?;
    Ok(no_content(revision))
}

/// The number of the release that a label names.
pub(crate) async fn version_of(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    label: &str,
) -> Result<Option<u64>, Problem> {
    Ok(read(rest, caller, set, label)
        .await?
        .1
        .map(|label| label.version))
}

async fn read(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    label: &str,
) -> Result<(Revision, Option<LabelDocument>), Problem> {
    let request = RangeRequest::new(KeyRange::Single(set.key(&format!("labels/{label}"))));
    let read = rest
        .handle
        .range(caller, request)
        .await
        .map_err(Problem::of_read)?;
    Ok((
        read.revision,
        read.kvs
            .first()
            .and_then(|kv| LabelDocument::of(set, label, kv)),
    ))
}

fn expectation(headers: &HeaderMap) -> Result<Option<Expect>, Problem> {
    let mut expected = expectations(headers)?;
    match expected.len() {
        0 | 1 => Ok(expected.pop()),
        _ => Err(Problem::invalid("give either If-Match or If-None-Match")),
    }
}

/// Moves or deletes a label. Returns whether the label is new, and the revision.
async fn move_label(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    label: String,
    version: Option<u64>,
    expect: Option<Expect>,
) -> Result<(bool, Revision), Problem> {
    let command = MoveLabel {
        set: set.prefix(),
        label: label.into(),
        version,
        expect,
    };
    let (revision, outcome) = rest
        .handle
        .run(caller.identity(), command)
        .await
        .map_err(Problem::of_write)?;
    match outcome {
        LabelOutcome::Moved { is_new } => Ok((is_new, revision)),
        LabelOutcome::NoSuchRelease => {
            let detail = format!("there is no release {}", version.unwrap_or_default());
            Err(Problem::new(Kind::ConfigNotFound, detail).seen_at(revision))
        }
        LabelOutcome::Conflict { current } => Err(conflict("the label", current, revision)),
        LabelOutcome::RolloutActive { version } => Err(rollout_active(version)),
    }
}
