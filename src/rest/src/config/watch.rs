//! The event stream of a configuration: a snapshot, and then one event for each revision that
//! changes it.
//!
//! - Each event has the difference to the event before. A client that applies them in order has the
//!   configuration.
//! - A cursor names a revision. The stream reads the configuration at that revision from the store,
//!   and sends what has changed since. If the store no longer has that revision, a `reset` sends
//!   the whole configuration.
//! - Without a quorum, a client without a cursor gets a stale snapshot and `goaway`. A client with
//!   a cursor may have a newer copy, so it gets no data.
//! - A slow client does not hold up the stream. Changes that pile up become one event, marked
//!   `coalesced`.
//! - Streams with the same releases and options share one event: see [`Follower`].
//! - Unsent events count for the user, as the keys that it follows. Above that limit, a stream ends
//!   with a problem.

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use configuration::Error;
use configuration::selection::Selection;
use coordination::config::{self, Change, Follower, HeldRelease};
use model::Revision;
use node::{Consistency, Freshness};
use recipes::config::followed_range;
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use crate::config::document::{ConfigDocument, document_json};
use crate::config::freshness::{marked, require_current};
use crate::config::item::{
    self, ItemDocument, SecretsParams, View, ViewParams, permit_secrets, shown,
};
use crate::config::selection::SelectionParams;
use crate::config::set::{LIVE, SetParams, SetPath};
use crate::config::stream::{NextStep, next_step};
use crate::events::framing::{Frame, Framing, Heartbeat, Source, respond};
use crate::events::resume::{CursorParams, CursorReset, ResetReason, StreamStart};
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::request_id::RequestId;
use crate::state::Rest;

/// Maximum number of changes in an event.
const CHANGES_MAX: usize = 500;

/// The whole configuration, sent to a client without a cursor.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ConfigSnapshot {
    /// Whether no leader has confirmed it, so that a newer release may exist. `goaway` follows.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stale: bool,
    /// The configuration.
    #[serde(flatten)]
    pub(crate) config: ConfigDocument,
}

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
    "changes": [{
        "type": "put",
        "key": "pool.size",
        "value": 50,
        "encoding": "json",
        "content_type": "application/json",
        "prev": {"value": 20, "encoding": "json", "content_type": "application/json"}
    }],
    "revision": 18423
}))]
pub(crate) struct ConfigChange {
    /// The release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u64>,
    /// `live`; absent for a pinned version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) label: Option<&'static str>,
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

/// Follows a configuration. It sends a snapshot, and then one event for each release that reaches
/// the client.
///
/// Events: `snapshot` (the configuration, if the request has no cursor), `release` (the changes of
/// a revision), `progress` (nothing changed up to here), `reset` (the cursor cannot be used; has
/// the whole configuration and the reason), `goaway` (connect again, to any member). A change of
/// many items comes in several events named `part` without an id. The event with the id completes
/// them. The id is a cursor: send the last one in `Last-Event-ID` or `cursor` to resume the stream.
///
/// Without a quorum, a request without a cursor gets the last release that the member knows, as a
/// `snapshot` with `stale: true`, and then `goaway`.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/events",
    operation_id = "watchConfig",
    tag = "configuration",
    params(
        SetParams,
        CursorParams, SelectionParams, ViewParams, SecretsParams,
    ),
    responses(
        (status = 400, description = "`invalid-request`"),
        (status = 404, description = "`config-not-found`: the pinned release does not exist"),
    )
)]
pub(crate) async fn watch(
    State(rest): State<Rest>,
    caller: Caller,
    Extension(request_id): Extension<RequestId>,
    SetPath(set): SetPath,
    Query((cursor, selection, view, secrets)): Query<(
        CursorParams,
        SelectionParams,
        ViewParams,
        SecretsParams,
    )>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let selection = selection.into_selection(set)?;
    let view = view.view();
    let reveals = secrets.reveals(&rest, &caller, &selection.set).await?;
    let since = StreamStart::from_request(&headers, cursor);
    if view == View::Values {
        return Err(Problem::invalid(
            "a stream has no view \"values\"; use \"full\", or leave it out",
        ));
    }
    let framing = Framing::accepted(&headers).unwrap_or(Framing::EventStream);
    let consistency = match since {
        StreamStart::Now => Consistency::StaleAllowed,
        StreamStart::Cursor(_) | StreamStart::Unknown(_) => Consistency::Linearizable,
    };
    // This is all that a stream ever asks of the leader.
    let freshness = rest
        .unless_stopping(rest.handle().prepare_reads(consistency))
        .await?
        .map_err(Problem::from_read_error)?;
    let options = WatchOptions {
        freshness,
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
    Ok(marked(freshness, respond(framing, stream)))
}

/// Options of the stream.
struct WatchOptions {
    caller: Caller,
    selection: Selection,
    view: View,
    /// Whether secrets are shown in the clear.
    reveals: bool,
    framing: Framing,
    freshness: Freshness,
    request_id: String,
}

/// The event stream of a client.
struct ConfigStream {
    rest: Rest,
    options: WatchOptions,
    follower: Follower,
    heartbeat: Heartbeat,
    is_over: bool,
}

impl WatchOptions {
    /// A text that is the same for all streams of a set that show a change with the same bytes.
    fn variant(&self) -> String {
        format!("{:?}", (self.selection.version, self.reveals, self.framing))
    }

    /// Resumes from a cursor, or else starts with the whole configuration.
    async fn follow(&self, rest: &Rest, since: StreamStart) -> Result<Follower, Problem> {
        let cursor = match since.check(rest.epoch(), rest.handle().revision()) {
            Ok(cursor) => cursor,
            Err(reset) => return self.start(rest, reset).await,
        };
        let variant = self.variant();
        let resumed = Follower::resume(
            &rest.coordinator,
            &self.caller,
            &self.selection,
            &variant,
            cursor.revision,
        );
        match resumed.await? {
            Some(follower) => Ok(follower),
            None => self.start_again(rest, cursor.revision).await,
        }
    }

    /// Starts with the whole configuration, because the history after `seen` is compacted.
    async fn start_again(&self, rest: &Rest, seen: Revision) -> Result<Follower, Problem> {
        let reset = CursorReset {
            reason: ResetReason::Compacted,
            from: rest.cursor(seen).to_string(),
        };
        self.start(rest, Some(reset)).await
    }

    /// Starts with an event that has the whole configuration.
    async fn start(&self, rest: &Rest, reset: Option<CursorReset>) -> Result<Follower, Problem> {
        let Self {
            caller, selection, ..
        } = self;
        let started = Follower::start(&rest.coordinator, caller, selection, &self.variant()).await;
        let lacks_release = match &started {
            Ok(follower) => follower.release().get().is_none(),
            Err(error) => matches!(error, config::Error::NoRelease { .. }),
        };
        if lacks_release {
            require_current(self.freshness)?;
        }
        let mut follower = started?;
        let revision = follower.changes.seen();
        let view = (self.view, self.reveals);
        let document =
            document_json(rest, caller, selection, view, follower.release(), revision).await?;
        let to = rest.cursor(revision).to_string();
        let (name, data) = match reset {
            None if self.freshness == Freshness::Stale => {
                ("snapshot", [r#"{"stale":true,"#, &document[1..]].concat())
            }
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
        follower.set_snapshot(&rest.coordinator, caller, self.framing.encode(&event))?;
        Ok(follower)
    }

    /// The encoded frames that lead from one release to another.
    fn frames(
        &self,
        rest: &Rest,
        change: Change,
        before: &HeldRelease,
        after: &HeldRelease,
    ) -> Result<Vec<Bytes>, Error> {
        // The copy has no spare capacity.
        let encode = |frame| Bytes::copy_from_slice(&self.framing.encode(&frame));
        let mut changes = self.difference(rest, before, after)?;
        let mut frames = Vec::new();
        loop {
            let later = changes.split_off(changes.len().min(CHANGES_MAX));
            let document = ConfigChange {
                version: after.id.version,
                label: self.selection.version.is_none().then_some(LIVE),
                changes,
                revision: change.revision.get(),
                coalesced: change.coalesced,
            };
            if later.is_empty() {
                let cursor = rest.cursor(change.revision);
                frames.push(encode(
                    Frame::event("release", &document).resumable(&cursor),
                ));
                return Ok(frames);
            }
            frames.push(encode(Frame::event("part", &document)));
            changes = later;
        }
    }

    fn difference(
        &self,
        rest: &Rest,
        before: &HeldRelease,
        after: &HeldRelease,
    ) -> Result<Vec<ItemChange>, Error> {
        let before = before.items()?;
        let after = after.items()?;
        let vault = self.reveals.then_some(&rest.config_settings.vault);
        let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
        let mut changes = Vec::new();
        for key in keys {
            let show = |item| shown(vault, &self.selection.set, key, item);
            // The operator may have removed the key of an old secret. The client must get past it.
            let show_old = |item| show(item).unwrap_or_else(|_| item::document(item));
            match (before.get(key), after.get(key)) {
                (old, Some(new)) if old != Some(new) => changes.push(ItemChange::Put {
                    key: key.clone(),
                    item: show(new)?,
                    prev: old.map(show_old),
                }),
                (Some(old), None) => changes.push(ItemChange::Delete {
                    key: key.clone(),
                    prev: show_old(old),
                }),
                (_, _) => {}
            }
        }
        Ok(changes)
    }
}

impl ConfigStream {
    /// Opens the stream. All refusals happen here, while the response can still have a status.
    async fn open(rest: Rest, options: WatchOptions, since: StreamStart) -> Result<Self, Problem> {
        let follower = options.follow(&rest, since).await?;
        let followed = followed_range(&options.selection.set.prefix());
        let heartbeat = rest.heartbeat(options.caller.expires_at()).while_readable(
            rest.handle(),
            &options.caller,
            followed,
        );
        Ok(Self {
            rest,
            options,
            follower,
            heartbeat,
            is_over: false,
        })
    }

    /// Prepares the event for a change, if the change reaches this client.
    async fn announce(&mut self, change: Change) -> Result<(), Problem> {
        if self.options.reveals {
            permit_secrets(
                &self.rest,
                &self.options.caller,
                &self.options.selection.set,
            )
            .await?;
        }
        let Self {
            rest,
            options,
            follower,
            ..
        } = self;
        let render =
            |before: &HeldRelease, after: &HeldRelease| options.frames(rest, change, before, after);
        Ok(follower
            .advance(&rest.coordinator, &options.caller, change, render)
            .await?)
    }

    async fn start_again(&mut self) -> Result<(), Problem> {
        let seen = self.follower.changes.seen();
        self.follower = self.options.start_again(&self.rest, seen).await?;
        Ok(())
    }

    /// Ends the stream with a problem. If the cause persists, the client gets it as a proper
    /// response when it connects again.
    fn fail(&mut self, problem: Problem) -> Frame {
        self.is_over = true;
        let revision = self.rest.handle().revision();
        Frame::event(
            "problem",
            &problem.into_document(self.options.request_id.clone(), revision),
        )
    }
}

impl Source for ConfigStream {
    async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.follower.next_frame() {
                return Some(Frame::Encoded(frame));
            }
            if self.is_over {
                return None;
            }
            if self.options.freshness == Freshness::Stale {
                self.is_over = true;
                return Some(Frame::goaway(Kind::NoQuorum));
            }
            let step = next_step(&self.rest, &mut self.follower.changes, &mut self.heartbeat).await;
            self.follower.drop_event();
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
