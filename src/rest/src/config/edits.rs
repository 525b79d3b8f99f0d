//! A draft as a whole: shows its items and pending changes, edits several items in one revision,
//! and resets it.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use axum::http::header::{ETAG, IF_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use configuration::diff::{PatchOperation, SchemaChange, diff, schema_change};
use configuration::item::size;
use coordination::config::draft::{Edited, LastWrite};
use coordination::config::{draft, release, secrets};
use recipes::config::Item;
use serde::Serialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::config::item::{ItemDocument, Plain, View, ViewParams, document};
use crate::config::set::{SetParams, SetPath};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::problem::Problem;
use crate::request::body::LargeJson;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::conditions::Tags;
use crate::request::query::Query;
use crate::request::reply::{no_content, reply};
use crate::request::timestamp::Timestamp;
use crate::state::Rest;

/// A draft.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DraftDocument {
    /// The items as plain JSON.
    #[serde(flatten)]
    pub(crate) plain: Plain,
    /// With `view=full`: the items with their metadata.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) items: Option<BTreeMap<String, DraftItemDocument>>,
    /// With `view=full`: the keys whose values are encrypted, also those without an item now.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(examples("db.password"))]
    pub(crate) secret_keys: BTreeSet<String>,
    /// The changes that a release of the draft would bring to clients now, as a JSON Patch.
    pub(crate) changes: Vec<PatchOperation>,
    /// The change of the schema; absent if it stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schema_change: Option<SchemaChange>,
    /// Whether the draft has a schema.
    pub(crate) has_schema: bool,
    /// Store revision of this response. To publish exactly this draft, send it as `draft_revision`.
    pub(crate) revision: i64,
}

/// An item of a draft.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DraftItemDocument {
    /// The item.
    #[serde(flatten)]
    pub(crate) item: ItemDocument,
    /// The revision of the last write; also the item's ETag.
    pub(crate) mod_revision: i64,
    /// The user who wrote the item last, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) author: Option<String>,
    /// Time of the last write, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) written_at: Option<Timestamp>,
}

impl DraftItemDocument {
    fn new(item: &Item, written: &LastWrite) -> Self {
        let meta = written.meta.as_ref();
        Self {
            item: document(item),
            mod_revision: written.at.get(),
            author: meta
                .map(|meta| meta.author.clone())
                .filter(|author| !author.is_empty()),
            written_at: meta.and_then(|meta| Timestamp::from_ms(meta.at_ms)),
        }
    }
}

/// Numbers of changed items in a draft.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct EditedDraft {
    /// Created items.
    pub(crate) created: usize,
    /// Replaced items.
    pub(crate) replaced: usize,
    /// Deleted items.
    pub(crate) deleted: usize,
    /// Revision of all changes.
    pub(crate) revision: i64,
}

impl From<Edited> for EditedDraft {
    fn from(edited: Edited) -> Self {
        Self {
            created: edited.created,
            replaced: edited.replaced,
            deleted: edited.deleted,
            revision: edited.revision.get(),
        }
    }
}

/// Get the draft. The response has its items, and the changes that publishing it would bring.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/draft",
    operation_id = "getConfigDraft",
    tag = "configuration",
    params(
        SetParams,
        ViewParams,
    ),
    responses(
        (status = 200, description = "The draft", body = DraftDocument, headers(
            ("ETag" = String, description = "The revision of the last change, in quotes"))),
        (status = 409, description = "`config-too-large`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query(params): Query<ViewParams>,
) -> Result<Response, Problem> {
    let view = params.view();
    let draft = draft::read(&rest.coordinator, &caller, &set).await?;
    let revision = draft.revision;
    let etag = [(ETAG, format!("\"{}\"", draft.changed))];
    let bytes = size(&draft.content.items);
    let live = release::live_content(&rest.coordinator, &caller, &set).await?;
    let secret_keys = match view {
        View::Full => secrets::keys(&rest.coordinator, &caller, &set).await?,
        View::Document | View::Values => BTreeSet::new(),
    };
    let response = || {
        let items = draft.content.items.iter().zip(draft.written.values());
        let items = items
            .map(|((key, item), written)| (key.clone(), DraftItemDocument::new(item, written)));
        let document = DraftDocument {
            plain: Plain::new(&draft.content.items),
            items: (view == View::Full).then(|| items.collect()),
            secret_keys,
            changes: diff(&live.items, &draft.content.items),
            schema_change: schema_change(&live, &draft.content),
            has_schema: draft.content.schema.is_some(),
            revision: revision.get(),
        };
        reply(StatusCode::OK, revision, etag, &document)
    };
    Ok(rest
        .coordinator
        .render(&caller, bytes + size(&live.items), response)
        .await)
}

/// Edit the draft. Several items change in one revision, all or none.
///
/// The body is an object. Each member replaces the item of that name as a whole, and `null` deletes
/// the item. Clients see the changes with the next release. A new value of a secret is encrypted
/// too; an item becomes one by a `PUT` with `secret=true`.
#[utoipa::path(
    patch,
    path = "/configs/{app}/{env}/draft",
    operation_id = "editConfigDraft",
    tag = "configuration",
    params(
        SetParams,
        (
            "If-Match" = Option<String>,
            Header,
            description = "The draft's ETag: only if the draft has not changed since"
        ),
        IfLock,
    ),
    request_body(content = BTreeMap<String, serde_json::Value>, example = json!({
        "pool.size": 50,
        "new-checkout": {
            "state": "ENABLED",
            "variants": {"on": true, "off": false},
            "defaultVariant": "on"
        }
    })),
    responses(
        (status = 200, description = "All changes were made", body = EditedDraft),
        (
            status = 412,
            description = "`version-conflict`: the draft has changed; nothing was written"
        ),
        (status = 422, description = "`invalid-flag`, with `errors`"),
    )
)]
pub(crate) async fn edit(
    Guarded(rest): Guarded,
    Call(caller, SetPath(set)): Call<SetPath>,
    headers: HeaderMap,
    LargeJson(request): LargeJson<Map<String, Value>>,
) -> Result<Response, Problem> {
    let since = match Tags::parse_one(&headers, &IF_MATCH)? {
        Some(Tags::Listed(tags)) => tags.first().copied(),
        // Every set has a draft, though it may be empty.
        Some(Tags::Any) | None => None,
    };
    let vault = &rest.config_settings.vault;
    let edited = draft::patch(&rest.coordinator, &caller, &set, vault, &request, since).await?;
    let revision = edited.revision;
    let etag = (ETAG, format!("\"{revision}\""));
    Ok(reply(
        StatusCode::OK,
        revision,
        [etag],
        &EditedDraft::from(edited),
    ))
}

/// Reset the draft. This discards all edits. The draft holds the items and the schema of the live
/// release again. Repeating it is safe.
#[utoipa::path(
    delete,
    path = "/configs/{app}/{env}/draft",
    operation_id = "resetConfigDraft",
    tag = "configuration",
    params(SetParams, IfLock),
    responses(
        (
            status = 204,
            description = "The draft equals the live release, or is empty if there is none"
        ),
        (status = 409, description = "`draft-changed`, `config-too-large`"),
    )
)]
pub(crate) async fn reset(
    Guarded(rest): Guarded,
    Call(caller, SetPath(set)): Call<SetPath>,
) -> Result<Response, Problem> {
    let edited = draft::reset(
        &rest.coordinator,
        &caller,
        &set,
        &rest.config_settings.vault,
    )
    .await?;
    Ok(no_content(edited.revision))
}
