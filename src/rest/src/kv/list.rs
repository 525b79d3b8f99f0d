//! Lists the keys under a prefix, or the directories directly below it, one page at a time.
//!
//! Every page is read at the same revision as the first. The response includes a cursor that a
//! watch can continue from without missing any changes.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use coordination::bytes_of;
use model::{Identity, KeyRange};
use node::{Entry, FolderRequest, keys_bytes};
use recipes::is_managed;
use rest_model::Encoding;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::events::cursor::Cursor;
use crate::kv::{ReadConsistency, ReadParams};
use crate::lists::start_of;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageToken};
use crate::request::query::{Binary, Query};
use crate::request::range::after;
use crate::request::reply::reply;
use crate::request::value::{EncodingParams, KeyDocument, RequestedEncoding, show_key};
use crate::state::Rest;

/// The maximum length of a delimiter, in bytes.
const DELIMITER_BYTES_MAX: usize = 16;

/// A page of keys.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct KeyPage {
    /// The keys on this page, sorted in byte order.
    pub(crate) items: Vec<KeyDocument>,
    /// The folders (groups of keys with a common prefix) on this page, sorted in byte order. Only
    /// included if you specify `delimiter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) folders: Option<Vec<KeyFolder>>,
    /// The number of keys remaining after this page. Omitted if you specify `delimiter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(2))]
    pub(crate) remaining: Option<i64>,
    /// Pass this as `page_token` to get the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_page_token: Option<String>,
    /// The store revision at which the list was read. It's the same for every page.
    pub(crate) revision: i64,
    /// Pass this to `/v1/watch?cursor=…` to receive every change made since the list was read.
    #[schema(examples("cdf818194e3a8c32.18423"))]
    pub(crate) cursor: String,
}

/// A group of keys that share a prefix up to the delimiter.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct KeyFolder {
    /// The shared prefix, including the delimiter.
    pub(crate) prefix: String,
    /// Set to `base64` if the prefix isn't valid UTF-8, and omitted otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) prefix_encoding: Option<Encoding>,
    /// The number of keys in the folder.
    pub(crate) keys: i64,
    /// Whether Quorate manages the keys in this folder for a recipe, such as a lock or queue. Don't
    /// write to managed keys directly.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) managed: bool,
}

/// Query parameters that select which keys to list.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct KeyListParams {
    /// Only return keys that start with this prefix. Pass an empty string to list all keys
    #[param(value_type = String, example = "app/")]
    prefix: Option<Binary>,
    /// A separator of 1 to 16 bytes, such as `/`. Keys that contain it after the prefix are grouped
    /// into folders, and each folder counts as one entry toward the page size
    #[param(value_type = Option<String>)]
    delimiter: Option<Binary>,
}

/// List keys. Returns the keys that start with a given prefix.
///
/// To browse keys like a directory tree, specify a `delimiter`. Only the keys directly under the
/// prefix are returned, and deeper keys are grouped into folders, each with a key count.
#[utoipa::path(
    get,
    path = "/kv",
    operation_id = "listKeys",
    tag = "kv",
    params(
        KeyListParams,
        PageParams,
        ReadParams,
        EncodingParams,
    ),
    responses(
        (status = 200, description = "A page of keys", body = KeyPage),
        (status = 410, description = "`page-expired` or `revision-compacted`"),
    )
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    Query((keys, page, read, values)): Query<(
        KeyListParams,
        PageParams,
        ReadParams,
        EncodingParams,
    )>,
) -> Result<Response, Problem> {
    let Binary(prefix) = keys.prefix.ok_or_else(|| {
        Problem::invalid("missing parameter \"prefix\"; to list all keys, pass an empty prefix")
    })?;
    let page = Page::new(page, &prefix)?;
    let consistency = ReadConsistency::new(&read);
    let wanted = values.encoding;
    let delimiter = keys.delimiter.map(|delimiter| delimiter.0);
    if page.from.is_some() && consistency.revision.get() > 0 {
        return Err(Problem::invalid(
            "\"page_token\" and \"revision\" can't be used together",
        ));
    }
    consistency.wait_for_min_revision(&rest).await?;
    if let Some(delimiter) = delimiter {
        if delimiter.is_empty() || delimiter.len() > DELIMITER_BYTES_MAX {
            return Err(Problem::invalid(format!(
                "\"delimiter\" must be 1 to {DELIMITER_BYTES_MAX} bytes long"
            )));
        }
        return list_folder(
            &rest,
            &caller,
            prefix,
            delimiter,
            &page,
            consistency,
            wanted,
        )
        .await;
    }
    let request = match &page.from {
        None => consistency.read(KeyRange::prefix(prefix.clone())),
        Some(cursor) => consistency
            .read(after(&prefix, &cursor.after))
            .at(cursor.revision),
    };
    let pinned = request.revision;
    let request = request.with_limit(page.limit);
    let read = rest
        .call()
        .read_with_memory(
            || rest.handle().first_of_range(&caller, request.clone()),
            |read| keys_bytes(&read.kvs),
        )
        .await;
    let mut read = read.map_err(|error| page.problem(error))?;
    let bytes = bytes_of(&read.kvs);
    let response = || {
        wanted.cut(&mut read);
        let revision = if pinned.get() > 0 {
            pinned
        } else {
            read.revision
        };
        let last = read
            .kvs
            .last()
            .filter(|_| read.more)
            .map(|kv| kv.key.clone());
        let document = KeyPage {
            items: read.kvs.iter().map(|kv| wanted.document(kv)).collect(),
            folders: None,
            remaining: Some(read.count - i64::try_from(read.kvs.len()).unwrap_or(0)),
            next_page_token: last.map(|last| {
                PageToken {
                    revision,
                    prefix,
                    after: last,
                }
                .encode()
            }),
            revision: revision.get(),
            cursor: Cursor {
                epoch: rest.epoch(),
                revision,
            }
            .to_string(),
        };
        reply(StatusCode::OK, read.revision, [], &document)
    };
    Ok(rest.coordinator.render(&caller, bytes, response).await)
}

/// Lists only the keys and directories directly under `prefix`.
async fn list_folder(
    rest: &Rest,
    caller: &Identity,
    prefix: Bytes,
    delimiter: Bytes,
    page: &Page,
    consistency: ReadConsistency,
    wanted: RequestedEncoding,
) -> Result<Response, Problem> {
    let cursor = page.from.as_ref();
    let request = FolderRequest {
        prefix: prefix.clone(),
        delimiter,
        from: cursor
            .map(|cursor| cursor.after.clone())
            .unwrap_or_default(),
        revision: cursor.map_or(consistency.revision, |cursor| cursor.revision),
        limit: usize::try_from(page.limit).unwrap_or(usize::MAX),
        serializable: consistency.serializable,
        names_only: false,
    };
    let read = || rest.handle().folder(caller, request.clone());
    let mut part = rest
        .call()
        .read_with_memory(read, |part| bytes_of_entries(&part.entries))
        .await
        .map_err(|error| page.problem(error))?;
    let bytes = bytes_of_entries(&part.entries);
    let response = move || {
        let fitting = wanted.fitting(part.entries.iter().map(|entry| match entry {
            Entry::Key(kv) => &kv.value[..],
            Entry::Folder { .. } => &[],
        }));
        part.next = part
            .entries
            .get(fitting)
            .map(start_of)
            .cloned()
            .or(part.next);
        part.entries.truncate(fitting);
        let mut items = Vec::new();
        let mut folders = Vec::new();
        for entry in part.entries {
            match entry {
                Entry::Key(kv) => items.push(wanted.document(&kv)),
                Entry::Folder { prefix, keys } => {
                    let managed = is_managed(&prefix);
                    let (prefix, prefix_encoding) = show_key(&prefix);
                    folders.push(KeyFolder {
                        prefix,
                        prefix_encoding,
                        keys: keys.unwrap_or(0),
                        managed,
                    });
                }
            }
        }
        let revision = part.at;
        let document = KeyPage {
            items,
            folders: Some(folders),
            remaining: None,
            next_page_token: part.next.map(|after| {
                PageToken {
                    revision,
                    prefix,
                    after,
                }
                .encode()
            }),
            revision: revision.get(),
            cursor: rest.cursor(revision).to_string(),
        };
        reply(StatusCode::OK, revision, [], &document)
    };
    Ok(rest.coordinator.render(caller, bytes, response).await)
}

pub(crate) fn bytes_of_entries(entries: &[Entry]) -> usize {
    let bytes = |entry: &Entry| match entry {
        Entry::Key(kv) => bytes_of([kv]),
        Entry::Folder { prefix, .. } => prefix.len(),
    };
    entries.iter().map(bytes).sum()
}
