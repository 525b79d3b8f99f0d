//! Single items of a draft: their original bytes and media type.

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH, LOCATION,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use configuration::item::check_content_type;
use configuration::secret::is_sealed;
use configuration::set::ConfigSet;
use model::{KeyRange, Revision, Right};
use recipes::config::{Condition, EditDraft, EditOutcome, Item, ItemMeta, Write};
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::config::draft::read_together;
use crate::config::flags::check::check_flags;
use crate::config::item::document;
use crate::config::set::{ItemPath, SetParams, item_url};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::middleware::envelope::REVISION;
use crate::problem::documents::RequiredScope;
use crate::problem::{Kind, Problem};
use crate::request::body;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::conditions::{Tags, conflict, etag, expectations};
use crate::request::query::Query;
use crate::request::reply::{no_content, reply};
use crate::state::Rest;

/// The result of writing an item.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "key": "colour",
    "value": "red",
    "mod_revision": 18423,
    "created": true
}))]
pub(crate) struct WrittenItem {
    /// Its key.
    pub(crate) key: String,
    /// The value as clients will read it; absent for a secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub(crate) value: Option<Value>,
    /// The revision of the write; also its ETag.
    pub(crate) mod_revision: i64,
    /// Whether the item is new.
    pub(crate) created: bool,
}

/// Whether parameter `secrets` asks for secrets in the clear. Refuses an access token that may not
/// get the secrets of all `sets`. A user needs only the right to read them.
pub(crate) fn reveals_secrets(
    query: &mut Query,
    caller: &Caller,
    sets: &[ConfigSet],
) -> Result<bool, Problem> {
    let reveals = query
        .choice("secrets", &[("hide", false), ("reveal", true)])?
        .unwrap_or(false);
    let Some(grant) = caller.grant.as_ref().filter(|_| reveals) else {
        return Ok(reveals);
    };
    for set in sets {
        if let Err(denied) = grant
            .rights()
            .may(Right::Reveal, &KeyRange::prefix(set.prefix()))
        {
            let keys = String::from_utf8_lossy(&set.prefix()).into_owned();
            let mut problem = Problem::of_read(denied);
            problem.extensions_mut().missing =
                Some(RequiredScope::new("config:secrets".to_owned(), keys));
            return Err(problem);
        }
    }
    Ok(true)
}

/// Shows an item of a draft in its original bytes.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/draft/{*key}",
    operation_id = "getConfigDraftItem",
    tag = "configuration",
    params(
        SetParams,
        (
            "key" = String,
            Path,
            description = "The item's key: the rest of the path, slashes included",
            example = "colour"
        ),
        (
            "secrets" = Option<String>,
            Query,
            description = "`reveal` to get a secret in the clear, `hide` is the default"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "The item's ETag: 304 if it has not changed"
        ),
    ),
    responses(
        (
            status = 200,
            description = "The item's bytes, with their original media type",
            content((Vec<u8> = "application/octet-stream")),
            headers(("ETag" = String, description = "`mod_revision` in quotes"))
        ),
        (status = 304, description = "The item has not changed"),
        (status = 403, description = "`secret-hidden`"),
        (status = 404, description = "`config-not-found`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    ItemPath { set, key }: ItemPath,
    mut query: Query,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let reveals = reveals_secrets(&mut query, &caller, std::slice::from_ref(&set))?;
    query.finish()?;
    let unless = Tags::parse(&headers, &IF_NONE_MATCH)?;
    let keys =
        ["items/", "meta/"].map(|folder| KeyRange::Single(set.key(&format!("{folder}{key}"))));
    let (revision, [mut item, meta]) = read_together(&rest, &caller, keys, Revision::ZERO).await?;
    let Some(item) = item.pop() else {
        return Err(
            Problem::new(Kind::ConfigNotFound, format!("there is no item {key}")).seen_at(revision),
        );
    };
    let mod_revision = item.mod_revision;
    let item = Item::of(&item, meta.first());
    let is_secret = is_sealed(&item.value);
    if is_secret && !reveals {
        return Err(Problem::new(
            Kind::SecretHidden,
            format!("{key} is a secret; ask with secrets=reveal"),
        ));
    }
    let is_known = unless.is_some_and(|tags| tags.matches(mod_revision));
    let mut response = if is_known {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        raw(rest.vault.open(&set, &key, &item)?)
    };
    let headers = response.headers_mut();
    headers.insert(REVISION, revision.get().into());
    headers.insert(ETAG, etag(mod_revision));
    headers.insert(
        CACHE_CONTROL,
        HeaderValue::from_static(if is_secret { "no-store" } else { "no-cache" }),
    );
    Ok(response)
}

/// A response with an item's bytes. The headers keep browsers from running them, because any client
/// can store a page there.
fn raw(item: Item) -> Response {
    let content_type = item
        .content_type
        .and_then(|text| HeaderValue::try_from(text).ok());
    let headers = [
        (
            CONTENT_TYPE,
            content_type.unwrap_or(HeaderValue::from_static("application/octet-stream")),
        ),
        (CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox")),
        (
            HeaderName::from_static("x-content-type-options"),
            HeaderValue::from_static("nosniff"),
        ),
    ];
    (headers, Body::from(item.value)).into_response()
}

/// Puts an item of the draft. The body is the value, byte by byte. The `Content-Type` decides
/// whether clients see a JSON value or a string. Clients get the item with the next release.
#[utoipa::path(
    put,
    path = "/configs/{app}/{env}/draft/{*key}",
    operation_id = "putConfigDraftItem",
    tag = "configuration",
    params(
        SetParams,
        (
            "key" = String,
            Path,
            description = "The item's key: the rest of the path, slashes included",
            example = "colour"
        ),
        (
            "secret" = Option<bool>,
            Query,
            description = "`true`: encrypts the item at rest; by default a secret remains a secret"
        ),
        (
            "If-Match" = Option<String>,
            Header,
            description = "The item's ETag: only if it has not changed; `*`: only if it exists"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "`*`: only if there is no such item"
        ),
        IfLock,
    ),
    request_body(
        content = Vec<u8>,
        content_type = "application/octet-stream",
        description = "The value, of any media type"
    ),
    responses(
        (status = 201, description = "Created", body = WrittenItem),
        (status = 200, description = "Replaced", body = WrittenItem),
        (status = 409, description = "`secret-unreadable`: this member has no key to encrypt it"),
        (status = 412, description = "`version-conflict`"),
        (status = 422, description = "`invalid-flag`, with `errors`"),
    )
)]
pub(crate) async fn put(
    Guarded(rest): Guarded,
    caller: Caller,
    ItemPath { set, key }: ItemPath,
    mut query: Query,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let is_secret = query.choice("secret", &[("true", true), ("false", false)])?;
    query.finish()?;
    let conditions = conditions_on(&headers, &format!("items/{key}"))?;
    let content_type = content_type(&headers)?;
    let value = body::read_value(&rest, body).await?;
    let is_secret = match is_secret {
        Some(is_secret) => is_secret,
        None => !rest.secrets_among(&caller, &set, &[&key]).await?.is_empty(),
    };
    let item = rest.vault.stored_form(
        &set,
        &key,
        Item {
            value,
            content_type,
        },
        is_secret,
    )?;
    check_flags(&rest, &caller, &set, vec![(&key, &item)]).await?;
    let writes = Write::item(&key, &item, &rest.written_by(&caller)).into();
    let edit = EditDraft {
        set: set.prefix(),
        writes,
        conditions,
        draft: None,
    };
    let (revision, before) = edit_draft(&rest, &caller, edit).await?;
    let created = before
        .first()
        .is_none_or(|before| *before == Revision::ZERO);
    let status = if created {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    let location = (LOCATION, item_url(&set, &key));
    let response = || {
        let written = WrittenItem {
            key,
            value: document(&item).value,
            mod_revision: revision.get(),
            created,
        };
        reply(
            status,
            revision,
            [(ETAG, format!("\"{revision}\"")), location],
            &written,
        )
    };
    Ok(rest.render(&caller, item.value.len(), response).await)
}

/// Deletes an item of the draft. Repeating it is safe.
#[utoipa::path(
    delete,
    path = "/configs/{app}/{env}/draft/{*key}",
    operation_id = "deleteConfigDraftItem",
    tag = "configuration",
    params(
        SetParams,
        (
            "key" = String,
            Path,
            description = "The item's key: the rest of the path, slashes included",
            example = "colour"
        ),
        (
            "If-Match" = Option<String>,
            Header,
            description = "The item's ETag: only if it has not changed; `*`: only if it exists"
        ),
        IfLock,
    ),
    responses(
        (status = 204, description = "The item does not exist now"),
        (status = 412, description = "`version-conflict`"),
    )
)]
pub(crate) async fn delete(
    Guarded(rest): Guarded,
    Call(caller, ItemPath { set, key }): Call<ItemPath>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let conditions = conditions_on(&headers, &format!("items/{key}"))?;
    let writes = Write::no_item(&key).into();
    let edit = EditDraft {
        set: set.prefix(),
        writes,
        conditions,
        draft: None,
    };
    let (revision, _) = edit_draft(&rest, &caller, edit).await?;
    Ok(no_content(revision))
}

impl Rest {
    /// Metadata of a write that `caller` makes now.
    pub(crate) fn written_by(&self, caller: &Caller) -> ItemMeta {
        ItemMeta {
            content_type: None,
            author: caller.user.clone(),
            at_ms: self.handle.wall_clock_ms(),
        }
    }
}

fn content_type(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let Some(value) = body::media_type(headers) else {
        return Ok(None);
    };
    let text = value
        .to_str()
        .map_err(|_| Problem::invalid("Content-Type is not text"))?;
    check_content_type(text)?;
    Ok(Some(text.to_owned()))
}

/// The conditions of the headers for a key that is relative to the set.
pub(crate) fn conditions_on(headers: &HeaderMap, key: &str) -> Result<Vec<Condition>, Problem> {
    let expected = expectations(headers)?;
    Ok(expected
        .into_iter()
        .map(|expect| Condition {
            key: key.to_owned().into(),
            expect,
        })
        .collect())
}

/// Edits a draft in one revision. Returns it, and the previous revisions of the written keys.
pub(crate) async fn edit_draft(
    rest: &Rest,
    caller: &Caller,
    edit: EditDraft,
) -> Result<(Revision, Vec<Revision>), Problem> {
    let (revision, outcome) = rest
        .handle
        .run(caller.identity(), edit)
        .await
        .map_err(Problem::of_write)?;
    match outcome {
        EditOutcome::Edited { before } => Ok((revision, before)),
        EditOutcome::Conflict { key, current } => {
            Err(conflict(&String::from_utf8_lossy(&key), current, revision))
        }
        EditOutcome::DraftChanged => Err(draft_changed().seen_at(revision)),
    }
}

/// The problem of a draft that has changed since the client read it.
pub(crate) fn draft_changed() -> Problem {
    Problem::new(
        Kind::VersionConflict,
        "the draft has changed since; nothing was written",
    )
}
