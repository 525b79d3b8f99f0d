//! Export and import of all sets in a namespace.
//!
//! An export has drafts and schemas. An import changes drafts only; an operator reviews and
//! publishes them as usual.

pub(crate) mod format;

use std::collections::BTreeSet;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use configuration::diff::{JsonPatch, diff};
use configuration::item::size;
use configuration::set::{ConfigSet, check_name};
use configuration::transfer::{Mode, ResponseSize, Transfer, TransferredSet, apply_import};
use coordination::config::draft;
use coordination::config::draft::Draft;
use coordination::config::sets::next_set;
use coordination::config::validation::{check_flags, check_schema};
use model::{KeyRange, Revision, Right};
use recipes::config::{Content, EditDraft, ITEMS_MAX, WRITES_MAX, all_sets, app_prefix};
use recipes::names::Namespace;
use serde::{Deserialize, Serialize};
use tokio::task::yield_now;
use utoipa::{IntoParams, ToSchema};

use crate::config::edits::EditedDraft;
use crate::config::releases::publish::DryRunParams;
use crate::config::transfer::format::{Format, ImportBody};
use crate::lock::if_lock::IfLock;
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::path::NamespacePath;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::state::Rest;

/// The filters of an export.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ExportParams {
    /// Only sets of this application
    app: Option<String>,
    /// Only sets of this environment
    env: Option<String>,
}

/// The parameter of an import.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ImportParams {
    /// `merge`, which is the default, keeps items that the import does not have; `replace` deletes
    /// them
    #[param(value_type = Option<String>)]
    mode: Option<Mode>,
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

/// Exports the drafts of all sets of a namespace, each as of one revision.
#[utoipa::path(
    get,
    path = "/configs:export",
    operation_id = "exportConfigs",
    tag = "configuration",
    params(
        ExportParams,
    ),
    responses((
        status = 200,
        description = "The drafts, in the format that `Accept` names; JSON by default",
        content((Transfer = "application/json"), (String = "application/yaml"),)
    ))
)]
pub(crate) async fn export(
    State(rest): State<Rest>,
    caller: Caller,
    NamespacePath(namespace): NamespacePath,
    Query(ExportParams { app, env }): Query<ExportParams>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mut folder = all_sets(&namespace);
    // A caller may have the right to read only one application.
    if let Some(app) = &app {
        check_name("an application", app)?;
        folder = app_prefix(&namespace, app);
    }
    let mut range = KeyRange::prefix(folder.into());
    let mut transfer = Transfer::default();
    let mut total = ResponseSize::default();
    let revision = loop {
        let next = next_set(
            &rest.coordinator,
            &caller,
            &namespace,
            &range,
            Revision::ZERO,
        )
        .await;
        let (revision, next) = next.map_err(Problem::from_read_error)?;
        let Some((set, after)) = next else {
            break revision;
        };
        range = range.rest_from(after);
        if let Some(set) = set.filter(|set| env.as_ref().is_none_or(|env| *env == set.env)) {
            let Draft { content, .. } = draft::read(&rest.coordinator, &caller, &set).await?;
            let set_bytes = total.add_set(&content);
            if total.is_too_large() {
                let detail = "an export has at most 32 MiB, and 256 MiB when its JSON is parsed; \
                    export the applications one by one, with the parameter app";
                return Err(Problem::new(Kind::ConfigTooLarge, detail));
            }
            let convert = || TransferredSet::new(set, &content);
            transfer
                .sets
                .push(rest.coordinator.render(&caller, set_bytes, convert).await?);
        }
        // One set can take many milliseconds.
        yield_now().await;
    };
    let format = Format::accepted(&headers);
    rest.coordinator
        .render_large(&caller, move || format.response(&transfer, revision))
        .await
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
        ImportParams, DryRunParams,
        IfLock, IdempotencyKey,
    ),
    request_body(content(
        (Transfer = "application/json"),
        (String = "application/yaml"),
    ), description = "The result of an export, or a part of it"),
    responses(
        (
            status = 200,
            description = "The changes, or with `dry_run` those that an import would make",
            body = Imported
        ),
        (
            status = 409,
            description = "`secret-unreadable`: a secret was encrypted with another key, or for \
                another item; or `config-too-large`: the changes are too large for one response, \
                and the import has stopped before the set in `detail`"
        ),
        (status = 422, description = "`schema-violation`: a schema is invalid; or `invalid-flag`"),
    )
)]
pub(crate) async fn import(
    caller: Caller,
    NamespacePath(namespace): NamespacePath,
    Query((params, dry_run)): Query<(ImportParams, DryRunParams)>,
    Idempotent(rest, incoming): Idempotent<ImportBody>,
) -> Result<Response, Problem> {
    let mode = params.mode.unwrap_or(Mode::Merge);
    let is_dry = dry_run.is_dry();
    // Checks the permission before parsing, which takes time.
    let right = if is_dry { Right::Read } else { Right::Edit };
    let all = KeyRange::prefix(all_sets(&namespace).into());
    let auth = rest.handle().auth();
    auth.with_catch_up(&caller, || auth.permit_some(&caller, right, &all))
        .await
        .map_err(Problem::from_read_error)?;
    let request = rest
        .coordinator
        .render_large(&caller, move || incoming.read())
        .await?;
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
        let set = CheckedSet::new(&rest, &caller, &namespace, set).await?;
        let own = KeyRange::prefix(set.set.prefix());
        auth.with_catch_up(&caller, || auth.permit_some(&caller, right, &own))
            .await
            .map_err(Problem::from_read_error)?;
        check_flags(
            &rest.coordinator,
            &caller,
            &set.set,
            set.content.items.iter().collect(),
        )
        .await?;
        checked.push(set);
        yield_now().await;
    }
    let mut sets = Vec::with_capacity(checked.len());
    let mut total = ResponseSize::default();
    for (at, set) in checked.into_iter().enumerate() {
        sets.push(
            set.import(&rest.for_part(at), &caller, mode, is_dry, &mut total)
                .await?,
        );
        yield_now().await;
    }
    let response = || {
        reply(
            StatusCode::OK,
            rest.handle().revision(),
            [],
            &Imported {
                dry_run: is_dry,
                sets,
            },
        )
    };
    Ok(rest
        .coordinator
        .render(&caller, total.bytes(), response)
        .await)
}

/// A set of an import, checked.
struct CheckedSet {
    set: ConfigSet,
    content: Content,
}

impl CheckedSet {
    async fn new(
        rest: &Rest,
        caller: &Caller,
        namespace: &Namespace,
        incoming: &TransferredSet,
    ) -> Result<Self, Problem> {
        let set = ConfigSet::parse(namespace.clone(), &incoming.app, &incoming.env)?;
        let content = incoming.content(&rest.config_settings.vault, &set)?;
        if let Some(schema) = &content.schema {
            check_schema(
                &rest.coordinator,
                caller,
                &rest.config_settings,
                schema.clone().into(),
                None,
            )
            .await?;
        }
        Ok(Self { set, content })
    }

    async fn import(
        self,
        rest: &Rest,
        caller: &Caller,
        mode: Mode,
        is_dry: bool,
        total: &mut ResponseSize,
    ) -> Result<ImportedSet, Problem> {
        let Self { set, content } = self;
        if !is_dry
            && rest
                .handle()
                .stored_response(caller.identity())
                .await
                .map_err(Problem::from_write_error)?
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
        let present = draft::read(&rest.coordinator, caller, &set).await?.content;
        let bytes = size(&present.items) + size(&content.items);
        let compare = || {
            let content = apply_import(&rest.config_settings.vault, &set, &present, content, mode)?;
            total.add_changes(&present.items, &content.items);
            if total.is_too_large() {
                let detail = format!(
                    "the import stopped before {}/{}, because its changes are too large for one \
                     response; import the remaining sets in parts",
                    set.app, set.env
                );
                return Err(Problem::new(Kind::ConfigTooLarge, detail));
            }
            let changes = diff(&present.items, &content.items);
            Ok::<_, Problem>((
                changes,
                present.writes_to(&content, &draft::written_by(&rest.coordinator, caller)),
            ))
        };
        let (changes, writes) = rest.coordinator.render(caller, bytes, compare).await?;
        if writes.len() > WRITES_MAX {
            let detail = format!(
                "the import would change more than {ITEMS_MAX} items of {}/{}, counting its schema \
                 as one, so the member stopped before this set; delete its old items first, or \
                 import its items in parts with mode=merge",
                set.app, set.env
            );
            return Err(Problem::new(Kind::ConfigTooLarge, detail));
        }
        let edited = if is_dry || writes.is_empty() {
            None
        } else {
            let edit = EditDraft {
                set: set.prefix(),
                writes,
                conditions: vec![],
                draft: None,
            };
            Some(draft::edit(&rest.coordinator, caller, edit).await?.into())
        };
        Ok(ImportedSet {
            app: set.app,
            env: set.env,
            changes,
            edited,
        })
    }
}
