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
//! - Unsent events count for the user, as the keys that it follows. Above that limit, a stream ends
//!   with a problem.

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use configuration::layers::{Pointers, Selection};
use model::Revision;
use recipes::config::Item;
use serde::Serialize;
use utoipa::ToSchema;

use crate::config::changes::{Changes, NextStep};
use crate::config::draft_items::reveals_secrets;
use crate::config::effective::{ConfigDocument, LayerDocument, layers};
use crate::config::item::{ItemDocument, View};
use crate::config::layers::{read_pointers, selection_of};
use crate::config::releases::read::Effective;
use crate::config::set::{SetParams, SetPath};
use crate::config::shared::{Counted, Shared};
use crate::events::framing::{Frame, Framing, Heartbeat, Source, respond};
use crate::events::resume::{CursorReset, ResetReason, StreamStart};
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::request_id::RequestId;
use crate::state::Rest;

/// Maximum number of changes in an event.
const CHANGES_MAX: usize = 500;

/// Number of waiting changes at which they become one event. A client that keeps up has one at a
/// time.
const BACKLOG_MAX: usize = 8;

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
    let options = WatchOptions {
        caller,
        selection,
        view,
        reveals,
        request_id: request_id.to_string(),
    };
    let stream = rest
        .unless_stopping(ConfigStream::open(rest.clone(), options, since))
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
    sent: Effective,
    /// The versions that the pointers named at the last change.
    named: Vec<Option<u64>>,
    /// The frames of the last event, and the index of the next one to send. They stay until the
    /// next step, so that slower streams need not render the same event again.
    ready: Option<(Shared<Vec<Frame>>, usize)>,
    heartbeat: Heartbeat,
    is_over: bool,
}

impl WatchOptions {
    /// Renders the frames of an event about `bytes` of releases, and counts their memory for the
    /// user.
    async fn render(
        &self,
        rest: &Rest,
        bytes: usize,
        frames: impl FnOnce() -> Result<Vec<Frame>, Problem>,
    ) -> Result<Counted<Vec<Frame>>, Problem> {
        let namespace = &self.selection.set().namespace;
        let reserve = |bytes| {
            rest.handle
                .reserve_followed(&self.caller, namespace.as_str().as_bytes(), bytes)
                .map_err(Problem::of_read)
        };
        let counted = || {
            // A user above the limit is refused before the work.
            reserve(0)?;
            let frames = frames()?;
            let memory = reserve(frames.iter().map(Frame::memory).sum())?;
            Ok((frames, memory))
        };
        rest.render(&self.caller, bytes, counted).await
    }
}

impl ConfigStream {
    /// Opens the stream. All refusals happen here, while the response can still have a status.
    async fn open(rest: Rest, options: WatchOptions, since: StreamStart) -> Result<Self, Problem> {
        rest.handle
            .confirm_reads()
            .await
            .map_err(Problem::of_read)?;
        let reset = match since.check(rest.epoch(), rest.handle.revision()) {
            Ok(cursor) => match Self::read_at(&rest, &options, cursor.revision).await {
                Ok((revision, pointers, sent)) if sent.deleted_after(revision).is_empty() => {
                    return Ok(Self::start(rest, options, revision, pointers, sent).await);
                }
                Err(problem) if problem.kind() != Kind::RevisionCompacted => return Err(problem),
                Ok(_) | Err(_) => Some(CursorReset {
                    reason: ResetReason::Compacted,
                    from: cursor.to_string(),
                }),
            },
            Err(reset) => reset,
        };
        let (revision, pointers, sent) = Self::read_at(&rest, &options, Revision::ZERO).await?;
        let mut stream = Self::start(rest, options, revision, pointers, sent).await;
        let event =
            Self::snapshot_event(&stream.rest, &stream.options, &stream.sent, reset, revision)
                .await?;
        stream.ready = Some((event, 0));
        Ok(stream)
    }

    /// The configuration at a revision. Zero is the newest.
    async fn read_at(
        rest: &Rest,
        options: &WatchOptions,
        at: Revision,
    ) -> Result<(Revision, Pointers, Effective), Problem> {
        let (revision, pointers) =
            read_pointers(rest, &options.caller, &options.selection, at).await?;
        let versions = pointers.versions(&options.selection);
        let sent = Effective::read(rest, &options.caller, &options.selection, versions).await?;
        Ok((revision, pointers, sent))
    }

    async fn start(
        rest: Rest,
        options: WatchOptions,
        revision: Revision,
        pointers: Pointers,
        sent: Effective,
    ) -> Self {
        // Sends changes of other layers only while the client may read the set itself.
        let own = options.selection.range_of(options.selection.own);
        let heartbeat = Heartbeat::new(rest.draining.clone(), options.caller.expires_at());
        let heartbeat = heartbeat.while_readable(&rest.handle, &options.caller, own);
        let changes = Changes::after(
            &rest,
            &options.caller,
            &options.selection,
            revision,
            pointers,
        )
        .await;
        Self {
            rest,
            options,
            changes,
            named: sent.versions.clone(),
            sent,
            ready: None,
            heartbeat,
            is_over: false,
        }
    }

    /// An event with the whole configuration.
    async fn snapshot_event(
        rest: &Rest,
        options: &WatchOptions,
        sent: &Effective,
        reset: Option<CursorReset>,
        revision: Revision,
    ) -> Result<Shared<Vec<Frame>>, Problem> {
        let WatchOptions {
            selection,
            view,
            reveals,
            ..
        } = options;
        let frames = || {
            let config = ConfigDocument::of(rest, selection, (*view, *reveals), sent, revision)?;
            let to = rest.cursor(revision);
            let Some(CursorReset { reason, from }) = reset else {
                return Ok(vec![Frame::event("snapshot", &config).resumable(&to)]);
            };
            Ok(vec![
                Frame::event(
                    "reset",
                    &ConfigReset {
                        reason,
                        from,
                        to: to.to_string(),
                        config,
                    },
                )
                .resumable(&to),
            ])
        };
        options
            .render(rest, sent.size(), frames)
            .await
            .map(Shared::alone)
    }

    /// Prepares the events for the changes up to `revision`.
    async fn prepare_events(&mut self, mut revision: Revision) -> Result<(), Problem> {
        let coalesced = self.changes.backlog().await >= BACKLOG_MAX;
        if coalesced {
            revision = self.changes.catch_up().unwrap_or(revision);
        }
        let versions = self.changes.seen().1.versions(&self.options.selection);
        // Among coalesced changes, a set can have been deleted and published again.
        if versions == self.named && !coalesced {
            return Ok(());
        }
        self.named.clone_from(&versions);
        let mut now = Effective::read(
            &self.rest,
            &self.options.caller,
            &self.options.selection,
            versions,
        )
        .await?;
        // A deleted label or release leaves the clients with what they have.
        let own = self.options.selection.own;
        let unlabelled = now.versions[own].is_none().then_some(own);
        for layer in now.deleted_after(revision).into_iter().chain(unlabelled) {
            now.keep(layer, &self.sent);
        }
        if now.identity() == self.sent.identity() {
            return Ok(());
        }
        let rest = &self.rest;
        let options = &self.options;
        let before = &self.sent;
        let announcement = Announcement {
            rest,
            options,
            before,
            now: &now,
            revision,
            coalesced,
        };
        let event = rest
            .rendering
            .events
            .get_or_create(announcement.identity(), announcement.render())
            .await?;
        self.ready = Some((event, 0));
        self.sent = now;
        Ok(())
    }

    /// Sends the whole configuration again, because the history is compacted.
    async fn start_again(&mut self) -> Result<(), Problem> {
        let (seen, _) = self.changes.seen();
        let reset = CursorReset {
            reason: ResetReason::Compacted,
            from: self.rest.cursor(seen).to_string(),
        };
        let (revision, pointers, sent) =
            Self::read_at(&self.rest, &self.options, Revision::ZERO).await?;
        self.changes = Changes::after(
            &self.rest,
            &self.options.caller,
            &self.options.selection,
            revision,
            pointers,
        )
        .await;
        self.sent = sent;
        let event =
            Self::snapshot_event(&self.rest, &self.options, &self.sent, Some(reset), revision)
                .await?;
        self.ready = Some((event, 0));
        Ok(())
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

impl Announcement<'_> {
    /// A text that is the same for all streams of a tenant with the same event.
    fn identity(&self) -> String {
        let Selection {
            layers,
            own,
            label,
            version,
            client: _,
        } = &self.options.selection;
        let before = self.before.identity();
        let now = self.now.identity();
        let change = (before, now, self.revision, self.coalesced);
        format!(
            "{:?}",
            (
                self.options.caller.tenant(),
                layers,
                own,
                label,
                version,
                self.options.reveals,
                change
            )
        )
    }

    /// The frames of the event.
    async fn render(&self) -> Result<Counted<Vec<Frame>>, Problem> {
        let bytes = self.before.size() + self.now.size();
        self.options
            .render(self.rest, bytes, || Ok(self.frames(self.difference()?)))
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
                version: self.now.versions[selection.own],
                label: selection.version.is_none().then(|| selection.label.clone()),
                layers: layers(selection, &self.now.versions),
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
            if let Some((frames, next)) = &mut self.ready
                && let Some(frame) = frames.get(*next)
            {
                *next += 1;
                return Some(frame.clone());
            }
            self.ready.take_if(|(frames, _)| !frames.is_findable());
            if self.is_over {
                return None;
            }
            let step = self
                .changes
                .next_step(&self.rest, &mut self.heartbeat)
                .await;
            self.ready = None;
            let done = match step {
                NextStep::Announce(revision) => self.prepare_events(revision).await,
                NextStep::StartAgain => self.start_again().await,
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
