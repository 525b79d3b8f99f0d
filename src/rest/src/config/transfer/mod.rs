//! Export and import of all sets in a namespace.
//!
//! An export has drafts and schemas. An import changes drafts only; an operator reviews and
//! publishes them as usual. Secrets remain encrypted for their set and item in an export. After an
//! import, members with the same key can read them.

pub(crate) mod archive;
pub(crate) mod format;

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use model::{KeyRange, Revision, Right};
use recipes::config::{Content, EditDraft, ITEMS_MAX, Item, WRITES_MAX};
use recipes::json_memory;
use recipes::names::Namespace;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::task::yield_now;
use utoipa::ToSchema;

use crate::config::draft::Draft;
use crate::config::draft_items::edit_draft;
use crate::config::edits::EditedDraft;
use crate::config::item::{Items, check_content_type, is_plain, memory, of_plain, plain, size};
use crate::config::releases::diff::{JsonPatch, diff};
use crate::config::schema;
use crate::config::secret::is_sealed;
use crate::config::set::{ConfigSet, all_sets, check_item, check_name, check_namespace};
use crate::config::set_list::next_set;
use crate::config::transfer::format::{Format, ImportBody};
use crate::locks::if_lock::IfLock;
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::path::NamespacePath;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::state::Rest;

/// Sets of a namespace.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"sets": [{"app": "shop", "env": "prod", "values": {"colour": "red", "pool.size": 50}}]}))]
pub(crate) struct Transfer {
    /// The sets, each at most once.
    pub(crate) sets: Vec<TransferredSet>,
}

/// The draft of a set.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TransferredSet {
    /// The application.
    pub(crate) app: String,
    /// The environment.
    pub(crate) env: String,
    /// Its items as plain JSON.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schema(value_type = serde_json::Map<String, Value>)]
    pub(crate) values: Map<String, Value>,
    /// Items that plain JSON cannot express: secrets, bytes, and other media types.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) items: BTreeMap<String, TransferredItem>,
    /// Its schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) schema: Option<Value>,
}

/// Maximum size of the items and schemas in an export, and of the changes in the answer to an
/// import.
pub(crate) const EXPORT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Memory in bytes that the same may need when their JSON is parsed.
const EXPORT_MEMORY_MAX: usize = 256 * 1024 * 1024;

/// Memory of a set in an export in bytes, without its items.
const SET_BYTES: usize = 1024;

/// The size of an answer so far. The whole answer is made in memory.
#[derive(Debug, Default)]
struct AnswerSize {
    bytes: usize,
    memory: usize,
}

/// An item in an export.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TransferredItem {
    /// Its value. The value of a secret is encrypted.
    pub(crate) value: String,
    /// Whether the value is in base64.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) base64: bool,
    /// Its media type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) content_type: Option<String>,
}

/// The result of an import or a dry run.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"dry_run": false, "sets": [{"app": "shop", "env": "prod",
    "changes": [{"op": "add", "path": "/pool.size", "value": 50}],
    "edited": {"created": 1, "replaced": 0, "deleted": 0, "revision": 18423}}]}))]
pub(crate) struct Imported {
    /// Whether it was a dry run, which writes nothing.
    pub(crate) dry_run: bool,
    /// The results of the sets, in the order of the request.
    pub(crate) sets: Vec<ImportedSet>,
}

/// The result for a set.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ImportedSet {
    /// The application.
    pub(crate) app: String,
    /// The environment.
    pub(crate) env: String,
    /// Changes of the draft, as a JSON Patch.
    pub(crate) changes: JsonPatch,
    /// Numbers of the changes; absent if nothing was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) edited: Option<EditedDraft>,
}

/// Treatment of items that the import does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Merge,
    Replace,
}

impl AnswerSize {
    fn add_items<'i>(&mut self, items: impl IntoIterator<Item = (&'i String, &'i Item)>) {
        for (key, item) in items {
            self.bytes += key.len() + item.value.len();
            self.memory += memory(key, item);
        }
    }

    /// Adds a whole set. Returns the bytes of this set.
    fn add_set(&mut self, content: &Content) -> usize {
        let before = self.bytes;
        let schema = content.schema.as_deref().unwrap_or_default();
        self.add_items(&content.items);
        self.bytes += schema.len();
        self.memory += SET_BYTES + json_memory(schema.as_bytes());
        self.bytes - before
    }

    /// Adds the old and the new values of the items that differ.
    fn add_changes(&mut self, before: &Items, after: &Items) {
        for (one, other) in [(before, after), (after, before)] {
            self.add_items(
                one.iter()
                    .filter(|(key, item)| other.get(*key) != Some(*item)),
            );
        }
    }

    const fn is_too_large(&self) -> bool {
        self.bytes > EXPORT_BYTES_MAX || self.memory > EXPORT_MEMORY_MAX
    }
}

impl From<&Item> for TransferredItem {
    fn from(item: &Item) -> Self {
        let content_type = item.content_type.clone();
        match std::str::from_utf8(&item.value) {
            Ok(text) => Self {
                value: text.to_owned(),
                base64: false,
                content_type,
            },
            Err(_) => Self {
                value: STANDARD.encode(&item.value),
                base64: true,
                content_type,
            },
        }
    }
}

impl TransferredSet {
    /// The draft of `set`, with its schema.
    fn of(set: ConfigSet, content: &Content) -> Result<Self, Problem> {
        let (plain_items, others): (Vec<_>, Vec<_>) =
            content.items.iter().partition(|(_, item)| is_plain(item));
        Ok(Self {
            app: set.app,
            env: set.env,
            values: plain_items
                .into_iter()
                .map(|(key, item)| (key.clone(), plain(item)))
                .collect(),
            items: others
                .into_iter()
                .map(|(key, item)| (key.clone(), item.into()))
                .collect(),
            schema: content
                .schema
                .as_ref()
                .map(|text| schema::read(text.as_bytes()))
                .transpose()?,
        })
    }

    /// All its items. Their keys are not checked yet.
    fn all_items(&self) -> Result<Items, Problem> {
        let mut items = Items::new();
        for (key, value) in &self.values {
            if value.is_null() {
                let detail = format!("{key} is null; leave it out to have no such item");
                return Err(Problem::invalid(detail));
            }
            items.insert(key.clone(), of_plain(value));
        }
        for (key, item) in &self.items {
            if items.insert(key.clone(), item.item(key)?).is_some() {
                return Err(Problem::invalid(format!(
                    "{key} is both in \"values\" and in \"items\""
                )));
            }
        }
        Ok(items)
    }
}

impl TransferredItem {
    /// Converts it to the item `key`.
    fn item(&self, key: &str) -> Result<Item, Problem> {
        let value = if self.base64 {
            let decoded = STANDARD.decode(&self.value);
            decoded
                .map_err(|_| Problem::invalid(format!("the value of {key} is not valid base64")))?
                .into()
        } else {
            Bytes::from(self.value.clone())
        };
        if let Some(content_type) = &self.content_type {
            check_content_type(content_type)?;
        }
        Ok(Item {
            value,
            content_type: self.content_type.clone(),
        })
    }
}

/// Exports the drafts of all sets of a namespace, each as of one revision.
#[utoipa::path(
    get,
    path = "/configs:export",
    operation_id = "exportConfigs",
    tag = "configuration",
    params(
        ("app" = Option<String>, Query, description = "Only sets of this application"),
        ("env" = Option<String>, Query, description = "Only sets of this environment"),
    ),
    responses((status = 200, description = "The drafts, in the format that `Accept` names; JSON by default. An archive has a YAML \
        file for each set", content(
        (Transfer = "application/json"),
        (String = "application/yaml"),
        (Vec<u8> = "application/x-tar"),
    )))
)]
pub(crate) async fn export(
    State(rest): State<Rest>,
    caller: Caller,
    NamespacePath(namespace): NamespacePath,
    mut query: Query,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let app = query.text("app")?;
    let env = query.text("env")?;
    query.finish()?;
    check_namespace(&namespace)?;
    let mut folder = all_sets(&namespace);
    // A caller may have the right to read only one application.
    if let Some(app) = &app {
        check_name("an application", app)?;
        folder = format!("{folder}{app}/");
    }
    let mut range = KeyRange::prefix(folder.into());
    let mut transfer = Transfer::default();
    let mut total = AnswerSize::default();
    let revision = loop {
        let next = next_set(&rest, &caller, &namespace, &range, Revision::ZERO).await;
        let (revision, next) = next.map_err(Problem::of_read)?;
        let Some((set, after)) = next else {
            break revision;
        };
        range = range.rest_from(after);
        if let Some(set) = set.filter(|set| env.as_ref().is_none_or(|env| *env == set.env)) {
            let Draft { content, .. } = Draft::read(&rest, &caller, &set).await?;
            let set_bytes = total.add_set(&content);
            if total.is_too_large() {
                let detail = "an export has at most 32 MiB, and 256 MiB when its JSON is parsed; export the applications one by \
                    one, with the parameter app";
                return Err(Problem::new(Kind::ConfigTooLarge, detail));
            }
            let convert = || TransferredSet::of(set, &content);
            transfer
                .sets
                .push(rest.rendering.run(&namespace, set_bytes, convert).await?);
        }
        // One set can take many milliseconds.
        yield_now().await;
    };
    let format = Format::accepted(&headers);
    let now_ms = rest.handle.wall_clock_ms();
    rest.jobs
        .run(&namespace, move || {
            format.answer(transfer, revision, now_ms)
        })
        .await?
}

/// Imports drafts. Each set changes in one revision: all its changes or none. Nothing is published.
///
/// A repetition under the same `Idempotency-Key` skips the sets that were imported before, and
/// reports no changes for them.
#[utoipa::path(
    post,
    path = "/configs:import",
    operation_id = "importConfigs",
    tag = "configuration",
    params(
        ("mode" = Option<String>, Query, description = "`merge`, which is the default, keeps items that the import does not have; \
            `replace` deletes them"),
        ("dry_run" = Option<bool>, Query, description = "`true`: compares, but writes nothing"),
        IfLock, IdempotencyKey,
    ),
    request_body(content(
        (Transfer = "application/json"),
        (String = "application/yaml"),
        (Vec<u8> = "application/x-tar"),
    ), description = "The result of an export, or a part of it"),
    responses(
        (status = 200, description = "The changes, or with `dry_run` those that an import would make", body = Imported),
        (status = 409, description = "`secret-unreadable`: a secret was encrypted with another key, or for another item; or \
            `config-too-large`: the changes are too large for one answer, and the import has stopped before the set in `detail`"),
        (status = 422, description = "`schema-violation`: a schema is invalid"),
    )
)]
pub(crate) async fn import(
    caller: Caller,
    NamespacePath(namespace): NamespacePath,
    mut query: Query,
    Idempotent(rest, incoming): Idempotent<ImportBody>,
) -> Result<Response, Problem> {
    let mode = query
        .choice(
            "mode",
            &[("merge", Mode::Merge), ("replace", Mode::Replace)],
        )?
        .unwrap_or(Mode::Merge);
    let is_dry = query
        .choice("dry_run", &[("true", true), ("false", false)])?
        .unwrap_or(false);
    query.finish()?;
    check_namespace(&namespace)?;
    // Checks the permission before parsing, which takes time.
    let right = if is_dry { Right::Read } else { Right::Edit };
    let all = KeyRange::prefix(all_sets(&namespace).into());
    let auth = rest.handle.auth();
    auth.with_catch_up(&caller, || auth.permit_some(&caller, right, &all))
        .await
        .map_err(Problem::of_read)?;
    let request = rest.jobs.run(&namespace, move || incoming.read()).await??;
    // Checks all sets before writing any.
    let mut checked = Vec::with_capacity(request.sets.len());
    let mut names = BTreeSet::new();
    for set in &request.sets {
        if !names.insert((&set.app, &set.env)) {
            return Err(Problem::invalid(format!(
                "{}/{} appears twice",
                set.app, set.env
            )));
        }
        let set = CheckedSet::of(&rest, &namespace, set).await?;
        let own = KeyRange::prefix(set.set.prefix());
        auth.with_catch_up(&caller, || auth.permit_some(&caller, right, &own))
            .await
            .map_err(Problem::of_read)?;
        checked.push(set);
        yield_now().await;
    }
    let mut sets = Vec::with_capacity(checked.len());
    let mut total = AnswerSize::default();
    for (at, set) in checked.into_iter().enumerate() {
        sets.push(
            set.import(&rest.for_part(at), &caller, mode, is_dry, &mut total)
                .await?,
        );
        yield_now().await;
    }
    let answer = || {
        reply(
            StatusCode::OK,
            rest.handle.revision(),
            [],
            &Imported {
                dry_run: is_dry,
                sets,
            },
        )
    };
    Ok(rest.rendering.run(&namespace, total.bytes, answer).await)
}

/// A set of an import, checked.
struct CheckedSet {
    set: ConfigSet,
    content: Content,
}

impl CheckedSet {
    async fn of(
        rest: &Rest,
        namespace: &Namespace,
        incoming: &TransferredSet,
    ) -> Result<Self, Problem> {
        let set = ConfigSet::parse(namespace.clone(), &incoming.app, &incoming.env)?;
        let mut items = Items::new();
        for (key, item) in incoming.all_items()? {
            check_item(&key)?;
            let item = rest.stored_form(&set, &key, item, false)?;
            items.insert(key, item);
        }
        let schema = incoming.schema.as_ref().map(Value::to_string);
        if let Some(schema) = &schema {
            schema::check(rest, namespace, schema.clone().into(), None).await?;
        }
        Ok(Self {
            set,
            content: Content { items, schema },
        })
    }

    async fn import(
        self,
        rest: &Rest,
        caller: &Caller,
        mode: Mode,
        is_dry: bool,
        total: &mut AnswerSize,
    ) -> Result<ImportedSet, Problem> {
        let Self { set, mut content } = self;
        if !is_dry
            && rest
                .handle
                .answered_before(caller.identity())
                .await
                .map_err(Problem::of_write)?
                .is_some()
        {
            // An earlier request with the same idempotency key has imported this set. Edits since
            // then remain.
            return Ok(ImportedSet {
                app: set.app,
                env: set.env,
                changes: JsonPatch::new(),
                edited: None,
            });
        }
        let present = Draft::read(rest, caller, &set).await?.content;
        let bytes = size(&present.items) + size(&content.items);
        let compare = || {
            for (key, item) in &mut content.items {
                match present.items.get(key) {
                    // An export does not preserve the formatting of values.
                    Some(present) if is_same(present, item) => item.clone_from(present),
                    Some(present) if is_sealed(&present.value) => {
                        *item = rest.stored_form(&set, key, item.clone(), true)?;
                    }
                    _ => {}
                }
            }
            if mode == Mode::Merge {
                let mut merged = present.clone();
                merged.items.extend(content.items);
                merged.schema = content.schema.or(merged.schema);
                content = merged;
            }
            total.add_changes(&present.items, &content.items);
            if total.is_too_large() {
                let detail = format!(
                    "the import stopped before {}/{}, because its changes are too large for one answer; import the remaining \
                     sets in parts",
                    set.app, set.env
                );
                return Err(Problem::new(Kind::ConfigTooLarge, detail));
            }
            let changes = diff(&present.items, &content.items);
            Ok::<_, Problem>((
                changes,
                present.writes_to(&content, &rest.written_by(caller)),
            ))
        };
        let (changes, writes) = rest.rendering.run(&set.namespace, bytes, compare).await?;
        if writes.len() > WRITES_MAX {
            let detail = format!(
                "the import would change more than {ITEMS_MAX} items of {}/{}, counting its schema as one, so the member \
                 stopped before this set; delete its old items first, or import its items in parts with mode=merge",
                set.app, set.env
            );
            return Err(Problem::new(Kind::ConfigTooLarge, detail));
        }
        let edited = if is_dry || writes.is_empty() {
            None
        } else {
            let edit = EditDraft {
                set: set.prefix(),
                writes: writes.clone(),
                conditions: vec![],
                draft: None,
            };
            let (revision, before) = edit_draft(rest, caller, edit).await?;
            Some(EditedDraft::of(&writes, &before, revision))
        };
        Ok(ImportedSet {
            app: set.app,
            env: set.env,
            changes,
            edited,
        })
    }
}

/// Whether two items are equal in plain JSON, and plain JSON expresses both completely.
fn is_same(one: &Item, other: &Item) -> bool {
    is_plain(one) && is_plain(other) && plain(one) == plain(other)
}
