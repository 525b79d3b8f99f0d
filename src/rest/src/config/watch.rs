//! The event stream of a configuration: a snapshot, and then one event for each revision that
//! changes it.
//!
//! - Each event has the difference to the event before. A client that applies them in order has the
//!   configuration.
//! - A cursor names a revision. The stream reads the configuration at that revision from the store,
//!   and sends what has changed since. If the store no longer has that revision, a `reset` sends
//!   the whole configuration.
//! - A slow client does not hold up the stream. Changes that pile up become one event, marked
//!   `coalesced`.
//! - Streams with the same releases and options share one event. The first one reads the releases
//!   and renders it. The others check their rights, and send the same bytes.
//! - Unsent events count for the user, as the keys that it follows. Above that limit, a stream ends
//!   with a problem.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use configuration::layers::Selection;
use model::Revision;
use node::MemoryReservation;
use recipes::config::Item;
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use crate::config::cache::Key;
use crate::config::changes::{Change, Changes, NextStep};
use crate::config::document::{ConfigDocument, LayerDocument, document_json, layers};
use crate::config::draft_items::reveals_secrets;
use crate::config::item::{ItemDocument, View};
use crate::config::layers::{local_pointers, name_of, selection_of};
use crate::config::releases::layered::Effective;
use crate::config::releases::read::permit_layers;
use crate::config::set::{SetParams, SetPath};
use crate::config::shared::{Counted, Shared};
use crate::config::state::{Transition, TransitionKey};
use crate::events::framing::{Frame, Framing, Heartbeat, Source, respond};
use crate::events::resume::{CursorReset, ResetReason, StreamStart};
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::request_id::RequestId;
use crate::state::Rest;

/// Maximum number of changes in an event.
const CHANGES_MAX: usize = 500;

/// The whole configuration, sent when a cursor cannot be used.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ConfigReset {
    /// The reason.
    pub(crate) reason: ResetReason,
    /// The cursor of the request, or of the last event.
    pub(crate) from: String,
    /// The new cursor.
    pub(crate) to: String,
    /// The configuration.
    #[serde(flatten)]
    pub(crate) config: ConfigDocument,
}

/// The changes of a revision.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "version": 42,
    "label": "live",
    "layers": [{"env": "base", "version": 3}, {"env": "prod", "version": 42}],
    "changes": [{
        "type": "put",
        "key": "pool.size",
        "value": 50,
        "encoding": "json",
        "content_type": "application/json",
        "layer": "prod",
        "prev": {"value": 20, "encoding": "json", "content_type": "application/json"}
    }],
    "revision": 18423
}))]
pub(crate) struct ConfigChange {
    /// The release of the environment's own layer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u64>,
    /// The label that the client follows; absent for a pinned version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) label: Option<String>,
    /// The layers, lowest first, and the release of each.
    pub(crate) layers: Vec<LayerDocument>,
    /// Changed items in the order of their keys.
    pub(crate) changes: Vec<ItemChange>,
    /// Store revision of the change.
    pub(crate) revision: i64,
    /// Whether several changes became one event, because the client was slow.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) coalesced: bool,
}

/// A change of an item.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(tag = "type", rename_all = "lowercase")]
pub(crate) enum ItemChange {
    /// The item is new or has changed.
    Put {
        /// Its key.
        key: String,
        /// The item.
        #[serde(flatten)]
        item: ItemDocument,
        /// The environment whose release it is from.
        layer: String,
        /// The item before the change, if it existed.
        #[serde(skip_serializing_if = "Option::is_none")]
        prev: Option<ItemDocument>,
    },
    /// The item was removed.
    Delete {
        /// Its key.
        key: String,
        /// The item before the change.
        prev: ItemDocument,
    },
}

/// Follows a configuration: sends a snapshot, and then one event for each release that reaches the
/// client.
///
/// Events: `snapshot` (the configuration, if the request has no cursor), `release` (the changes of
/// a revision), `progress` (nothing changed up to here), `reset` (the cursor cannot be used; has
/// the whole configuration and the reason), `goaway` (the server stops; connect again). A change of
/// many items comes in several events named `part` without an id. The event with the id completes
/// them. The id is a cursor: send the last one in `Last-Event-ID` or `cursor` to resume the stream.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/events",
    operation_id = "watchConfig",
    tag = "configuration",
    params(
        SetParams,
        (
            "cursor" = Option<String>,
            Query,
            description = "The id of the last event, or the `cursor` of a configuration"
        ),
        (
            "label" = Option<String>,
            Query,
            description = "The label to follow; `live` is the default"
        ),
        (
            "version" = Option<i64>,
            Query,
            description = "Pins this release: only the other layers can change"
        ),
        (
            "cluster" = Option<String>,
            Query,
            description = "Puts the environment `{env}.{cluster}` on top"
        ),
        (
            "layers" = Option<String>,
            Query,
            description = "Environments of the layers, lowest first, instead of `base,{env}`"
        ),
        (
            "client" = Option<String>,
            Query,
            description = "Name of the client: decides which steps of a rollout include it"
        ),
        (
            "client_labels" = Option<String>,
            Query,
            description = "Labels of the client: `zone:a,tier:web`"
        ),
        (
            "view" = Option<String>,
            Query,
            description = "`full` adds `layers` and `items` to `snapshot` and `reset`"
        ),
        (
            "secrets" = Option<String>,
            Query,
            description = "`reveal` to get secrets in the clear; `hide` is the default"
        ),
    ),
    responses((status = 400, description = "`invalid-request`"))
)]
pub(crate) async fn watch(
    State(rest): State<Rest>,
    caller: Caller,
    Extension(request_id): Extension<RequestId>,
    SetPath(set): SetPath,
    mut query: Query,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let selection = selection_of(set, &mut query)?;
    let view = View::of(&mut query)?;
    let reveals = reveals_secrets(&mut query, &caller, &selection.layers)?;
    let since = StreamStart::of_request(&headers, &mut query)?;
    query.finish()?;
    if view == View::Values {
        return Err(Problem::invalid(
            "a stream has no view \"values\"; use \"full\", or leave it out",
        ));
    }
    let framing = Framing::accepted(&headers).unwrap_or(Framing::EventStream);
    let variant = (selection.version, reveals, framing);
    let options = WatchOptions {
        variant: format!("{} {variant:?}", name_of(&selection)).into(),
        framing,
        caller,
        selection,
        view,
        reveals,
        request_id: request_id.to_string(),
    };
    let stream = rest
        .unless_stopping(Box::pin(ConfigStream::open(rest.clone(), options, since)))
        .await??;
    Ok(respond(framing, stream))
}

/// Options of the stream.
struct WatchOptions {
    caller: Caller,
    selection: Selection,
    view: View,
    /// Whether secrets are shown in the clear.
    reveals: bool,
    framing: Framing,
    /// A text that is the same for all streams that show a change with the same bytes.
    variant: Arc<str>,
    request_id: String,
}

/// A change of a configuration that a stream announces.
struct Announcement<'a> {
    rest: &'a Rest,
    options: &'a WatchOptions,
    before: &'a Effective,
    now: &'a Effective,
    revision: Revision,
    /// Whether several changes became one.
    coalesced: bool,
}

/// The event stream of a client.
struct ConfigStream {
    rest: Rest,
    options: WatchOptions,
    changes: Changes,
    /// The configuration that the client has after the last event.
    sent: Arc<Effective>,
    /// The versions that the pointers named at the last change.
    named: Vec<Option<u64>>,
    /// The last event, and the index of its next frame. It stays until the next step, so that
    /// slower streams find it.
    ready: Option<(Shared<Transition>, usize)>,
    heartbeat: Heartbeat,
    is_over: bool,
}

impl WatchOptions {
    /// Counts the memory of frames for the user. Refuses a user that is above the limit already.
    fn reserve(&self, rest: &Rest, frames: &[Frame]) -> Result<MemoryReservation, Problem> {
        let namespace = self.selection.set().namespace.as_str();
        let bytes = frames.iter().map(Frame::memory).sum();
        rest.handle
            .reserve_followed(&self.caller, namespace.as_bytes(), bytes)
            .map_err(Problem::of_read)
    }

    /// The configuration at a revision of this member, and its later changes. Zero is the newest.
    async fn read_at(&self, rest: &Rest, at: Revision) -> Result<(Effective, Changes), Problem> {
        let Self {
            caller, selection, ..
        } = self;
        let (revision, pointers) = local_pointers(rest, caller, selection, at).await?;
        let versions = pointers.versions(selection);
        let changes = Changes::after(rest, caller, selection, revision, pointers);
        let effective = Effective::read(rest, caller, selection, &versions).await?;
        Ok((effective, changes))
    }
}

impl ConfigStream {
    /// Opens the stream. All refusals happen here, while the response can still have a status.
    async fn open(rest: Rest, options: WatchOptions, since: StreamStart) -> Result<Self, Problem> {
        // This is all that a stream ever asks of the leader.
        rest.handle
            .confirm_reads()
            .await
            .map_err(Problem::of_read)?;
        let reset = match since.check(rest.epoch(), rest.handle.revision()) {
            Ok(cursor) => match options.read_at(&rest, cursor.revision).await {
                Ok((sent, changes)) if sent.deleted_after(cursor.revision).is_empty() => {
                    return Ok(Self::new(rest, options, sent, changes));
                }
                Err(problem) if problem.kind() != Kind::RevisionCompacted => return Err(problem),
                Ok(_) | Err(_) => Some(CursorReset {
                    reason: ResetReason::Compacted,
                    from: cursor.to_string(),
                }),
            },
            Err(reset) => reset,
        };
        let (sent, changes) = options.read_at(&rest, Revision::ZERO).await?;
        let mut stream = Self::new(rest, options, sent, changes);
        stream.prepare_snapshot(reset).await?;
        Ok(stream)
    }

    fn new(rest: Rest, options: WatchOptions, sent: Effective, changes: Changes) -> Self {
        // Sends changes of other layers only while the client may read the set itself.
        let own = options.selection.range_of(options.selection.own);
        let heartbeat = Heartbeat::new(rest.draining.clone(), options.caller.expires_at());
        let heartbeat = heartbeat.while_readable(&rest.handle, &options.caller, own);
        Self {
            rest,
            options,
            changes,
            named: sent.versions(),
            sent: Arc::new(sent),
            ready: None,
            heartbeat,
            is_over: false,
        }
    }

    /// Prepares an event with the whole configuration.
    async fn prepare_snapshot(&mut self, reset: Option<CursorReset>) -> Result<(), Problem> {
        let rest = &self.rest;
        let options = &self.options;
        // A user above the limit is refused before the work.
        options.reserve(rest, &[])?;
        let revision = self.changes.seen();
        let view = (options.view, options.reveals);
        let document = document_json(
            rest,
            &options.caller,
            &options.selection,
            view,
            &self.sent,
            revision,
        )
        .await?;
        let to = rest.cursor(revision).to_string();
        let (name, data) = match reset {
            None => ("snapshot", document),
            Some(CursorReset { reason, from }) => {
                // Joins the two objects to a `ConfigReset`.
                let mut reset = json!({"reason": reason, "from": from, "to": to}).to_string();
                reset.pop();
                ("reset", [&reset, ",", &document[1..]].concat())
            }
        };
        let event = Frame::Event {
            id: Some(to),
            name,
            data,
        };
        let frames = Arc::new(vec![Frame::Encoded(options.framing.encode(&event))]);
        let memory = options.reserve(rest, &frames)?;
        let after = Arc::clone(&self.sent);
        self.ready = Some((Shared::alone((Transition { frames, after }, memory)), 0));
        Ok(())
    }

    /// Prepares the event for a change, if the change reaches this client.
    async fn announce(&mut self, change: Change) -> Result<(), Problem> {
        if !change.can_differ_from(&self.named) {
            return Ok(());
        }
        let rest = &self.rest;
        let options = &self.options;
        let before = &self.sent;
        // The clients of a tenant can have different rights.
        permit_layers(rest, &options.caller, &options.selection, &change.versions)?;
        let key = TransitionKey {
            revision: change.revision,
            coalesced: change.coalesced,
            tenant: options.caller.tenant().to_owned(),
            variant: Arc::clone(&options.variant),
            before: before.ids.clone(),
            versions: change.versions.clone(),
        };
        let make = || transition(rest, options, before, &change);
        let event = rest.configs.transitions.get_or_create(key, make).await?;
        self.named = change.versions;
        self.sent = Arc::clone(&event.after);
        self.ready = Some((event, 0));
        Ok(())
    }

    /// Sends the whole configuration again, because the history is compacted.
    async fn start_again(&mut self) -> Result<(), Problem> {
        let reset = CursorReset {
            reason: ResetReason::Compacted,
            from: self.rest.cursor(self.changes.seen()).to_string(),
        };
        let (sent, changes) = self.options.read_at(&self.rest, Revision::ZERO).await?;
        self.changes = changes;
        self.named = sent.versions();
        self.sent = Arc::new(sent);
        self.prepare_snapshot(Some(reset)).await
    }

    /// Ends the stream with a problem. If the cause persists, the client gets it as a proper
    /// response when it connects again.
    fn fail(&mut self, problem: Problem) -> Frame {
        self.is_over = true;
        let revision = self.rest.handle.revision();
        Frame::event(
            "problem",
            &problem.into_document(self.options.request_id.clone(), revision),
        )
    }
}

/// Reads the releases after a change, and makes the event for the clients that have `before`.
async fn transition(
    rest: &Rest,
    options: &WatchOptions,
    before: &Effective,
    change: &Change,
) -> Result<Counted<Transition>, Problem> {
    // A user above the limit is refused before the work.
    options.reserve(rest, &[])?;
    let selection = &options.selection;
    let mut now = Effective::read(rest, &options.caller, selection, &change.versions).await?;
    // A deleted label or release leaves the clients with what they have.
    let unlabelled = change.versions[selection.own]
        .is_none()
        .then_some(selection.own);
    for layer in now
        .deleted_after(change.revision)
        .into_iter()
        .chain(unlabelled)
    {
        now.keep(layer, before);
    }
    let frames = if now.ids == before.ids {
        Arc::default()
    } else {
        let announcement = Announcement {
            rest,
            options,
            before,
            now: &now,
            revision: change.revision,
            coalesced: change.coalesced,
        };
        announcement.encoded().await?
    };
    let memory = options.reserve(rest, &frames)?;
    let after = Arc::new(now);
    Ok((Transition { frames, after }, memory))
}

impl Announcement<'_> {
    /// The encoded frames of the event. The cache keeps them for other tenants, and for streams
    /// that are late or resume.
    async fn encoded(&self) -> Result<Arc<Vec<Frame>>, Problem> {
        let WatchOptions {
            caller,
            framing,
            variant,
            ..
        } = self.options;
        let render = || {
            // The copy has no spare capacity.
            let encode = |frame| Frame::Encoded(Bytes::copy_from_slice(&framing.encode(&frame)));
            let frames = self.frames(self.difference()?);
            let frames: Vec<Frame> = frames.into_iter().map(encode).collect();
            let bytes = frames.iter().map(Frame::memory).sum();
            Ok((frames, bytes))
        };
        let change = (
            &self.before.ids,
            &self.now.ids,
            self.revision,
            self.coalesced,
        );
        let key = Key::Event(format!("{variant} {change:?}"));
        let make = || {
            self.rest
                .render(caller, self.before.size() + self.now.size(), render)
        };
        self.rest
            .configs
            .cache
            .get_or_make(caller.tenant(), key, make)
            .await
    }

    fn difference(&self) -> Result<Vec<ItemChange>, Problem> {
        self.before.check_memory()?;
        self.now.check_memory()?;
        let selection = &self.options.selection;
        let before = self.before.items();
        let after = self.now.items();
        let show = |key: &str, (layer, item): (usize, &Item)| {
            self.rest
                .shown(&selection.layers[layer], key, item, self.options.reveals)
        };
        let mut changes = Vec::new();
        let keys: std::collections::BTreeSet<&str> =
            before.keys().chain(after.keys()).copied().collect();
        for key in keys {
            match (before.get(key), after.get(key)) {
                (old, Some(new)) if old.is_none_or(|old| old.1 != new.1) => {
                    let key = key.to_owned();
                    let layer = selection.layers[new.0].env.clone();
                    let prev = old.map(|old| show(&key, *old)).transpose()?;
                    changes.push(ItemChange::Put {
                        item: show(&key, *new)?,
                        key,
                        layer,
                        prev,
                    });
                }
                (Some(old), None) => changes.push(ItemChange::Delete {
                    key: key.to_owned(),
                    prev: show(key, *old)?,
                }),
                (_, _) => {}
            }
        }
        Ok(changes)
    }

    fn frames(&self, mut changes: Vec<ItemChange>) -> Vec<Frame> {
        let selection = &self.options.selection;
        let mut frames = Vec::new();
        loop {
            let rest = changes.split_off(changes.len().min(CHANGES_MAX));
            let is_last = rest.is_empty();
            let document = ConfigChange {
                version: self.now.ids[selection.own].version,
                label: selection.version.is_none().then(|| selection.label.clone()),
                layers: layers(selection, &self.now.versions()),
                changes,
                revision: self.revision.get(),
                coalesced: self.coalesced,
            };
            if is_last {
                frames.push(
                    Frame::event("release", &document).resumable(&self.rest.cursor(self.revision)),
                );
                return frames;
            }
            frames.push(Frame::event("part", &document));
            changes = rest;
        }
    }
}

impl Source for ConfigStream {
    async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some((event, next)) = &mut self.ready
                && let Some(frame) = event.frames.get(*next)
            {
                *next += 1;
                return Some(frame.clone());
            }
            self.ready.take_if(|(event, _)| !event.is_findable());
            if self.is_over {
                return None;
            }
            let step = self
                .changes
                .next_step(&self.rest, &self.options.selection, &mut self.heartbeat)
                .await;
            self.ready = None;
            let done = match step {
                // On the heap, because an idle stream holds the whole future.
                NextStep::Announce(change) => Box::pin(self.announce(change)).await,
                NextStep::StartAgain => Box::pin(self.start_again()).await,
                NextStep::Fail(problem) => Err(problem),
                NextStep::Send(frame) => return Some(frame),
                NextStep::End(frame) => {
                    self.is_over = true;
                    return Some(frame);
                }
            };
            if let Err(problem) = done {
                return Some(self.fail(problem));
            }
        }
    }
}
