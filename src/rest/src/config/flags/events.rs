//! Implements the event streams of the OpenFeature Remote Evaluation Protocol.
//!
//! A flag's value depends on the client's context, which isn't part of the stream's URL. An event
//! therefore only signals that something changed, and the client responds by evaluating its flags
//! again. The client gets the stream's URL from an evaluation, and the stream starts at that
//! evaluation's revision, so no changes are missed in between.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use configuration::selection::Selection;
use configuration::set::ConfigSet;
use coordination::config::Changes;
use node::Consistency;
use recipes::config::watched_range;
use serde::Serialize;
use utoipa::ToSchema;

use crate::config::set::{SetParams, SetPath, set_url};
use crate::config::stream::{NextStep, next_step};
use crate::events::cursor::Cursor;
use crate::events::framing::{Frame, Framing, Source, respond};
use crate::events::heartbeat::Heartbeat;
use crate::events::resume::{CursorParams, Progress, StreamStart};
use crate::middleware::tickets::Sealer;
use crate::operation::with_explicit_namespace;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::state::Rest;

/// An event stream that notifies you when flags change.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct EventStream {
    /// The stream type. Always `sse` (server-sent events).
    #[serde(rename = "type")]
    #[schema(examples("sse"))]
    kind: &'static str,
    /// Where to find the stream on the server that evaluated the flags.
    endpoint: Endpoint,
}

/// The location of an event stream on this server.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = StreamEndpoint)]
pub(crate) struct Endpoint {
    /// The stream's path and query string. If your request included an access token, the query
    /// string includes a ticket that authenticates the stream.
    request_uri: String,
}

/// An event that tells the client to evaluate its flags again.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"type": "refetchEvaluation"}))]
pub(crate) struct RefetchEvent {
    /// The event type. Always `refetchEvaluation`.
    #[serde(rename = "type")]
    kind: &'static str,
}

impl EventStream {
    /// Describes the stream of changes to `set` after `since`.
    ///
    /// Providers use `EventSource`, which doesn't send an access token, so the URL carries a ticket
    /// from `sealer` instead.
    pub(crate) fn new(
        set: &ConfigSet,
        since: Cursor,
        sealer: Option<&Sealer<'_>>,
    ) -> Result<Self, Problem> {
        let stream = format!(
            "{}/ofrep/v1/events?cursor={since}",
            with_explicit_namespace(&set_url(set))
        );
        let request_uri = match sealer {
            Some(sealer) => sealer.url(&stream)?,
            None => stream,
        };
        Ok(Self {
            kind: "sse",
            endpoint: Endpoint { request_uri },
        })
    }
}

/// Watch for flag changes. Opens an event stream that notifies you whenever feature flags may have
/// changed, as defined by the OpenFeature Remote Evaluation Protocol (OFREP).
///
/// Each notification is a `message` event with the data `{"type": "refetchEvaluation"}`. You can
/// get the stream's URL from the `evaluateFlags` response.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/ofrep/v1/events",
    operation_id = "followFlags",
    tag = "configuration",
    params(SetParams, CursorParams,)
)]
pub(crate) async fn subscribe(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query(cursor): Query<CursorParams>,
    heartbeat: Heartbeat,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let since = StreamStart::from_request(&headers, cursor);
    let framing = Framing::accepted(&headers).unwrap_or(Framing::EventStream);
    let selection = Selection::live(set);
    let update = FlagStream::open(rest.clone(), caller, selection, since, heartbeat);
    Ok(respond(framing, rest.unless_stopping(update).await??))
}

struct FlagStream {
    rest: Rest,
    caller: Caller,
    changes: Changes,
    /// Whether the client may have missed changes. If so, we have to announce that before anything
    /// else.
    has_missed: bool,
    heartbeat: Heartbeat,
    is_over: bool,
}

impl FlagStream {
    async fn open(
        rest: Rest,
        caller: Caller,
        selection: Selection,
        since: StreamStart,
        heartbeat: Heartbeat,
    ) -> Result<Self, Problem> {
        rest.handle()
            .prepare_reads(Consistency::Linearizable)
            .await
            .map_err(Problem::from_read_error)?;
        let since = since.check(&rest, rest.handle().revision());
        let resumed = match &since {
            Ok(cursor) => {
                Changes::resume(&rest.coordinator, &caller, &selection, cursor.revision).await?
            }
            Err(_) => None,
        };
        let has_cursor = !matches!(since, Err(None));
        let has_missed = has_cursor && resumed.is_none();
        let changes = match resumed {
            Some(changes) => changes,
            None => Changes::start(&rest.coordinator, &caller, &selection).await?,
        };
        let watched = watched_range(&selection.set.prefix());
        let heartbeat = heartbeat.while_readable(rest.handle(), &caller, watched);
        Ok(Self {
            rest,
            caller,
            changes,
            has_missed,
            heartbeat,
            is_over: false,
        })
    }

    fn refetch_event(&self) -> Frame {
        let revision = self.changes.seen();
        Frame::event(
            "message",
            &RefetchEvent {
                kind: "refetchEvaluation",
            },
        )
        .resumable(&self.rest.cursor(revision))
    }

    /// Returns a heartbeat. When possible, the heartbeat advances the client's cursor so that
    /// compaction doesn't overtake it.
    fn idle_frame(&mut self) -> Frame {
        let Some(revision) = self.changes.progress() else {
            return Frame::Ping;
        };
        Progress::event(self.rest.cursor(revision))
    }

    /// Starts over from the current configuration after a compaction. If the read fails, the stream
    /// closes and the client reconnects.
    async fn start_again(&mut self) {
        let selection = self.changes.selection();
        match Changes::start(&self.rest.coordinator, &self.caller, selection).await {
            Ok(changes) => {
                self.changes = changes;
                self.has_missed = true;
            }
            Err(_unreadable) => self.is_over = true,
        }
    }
}

impl Source for FlagStream {
    async fn next(&mut self) -> Option<Frame> {
        loop {
            if self.is_over {
                return None;
            }
            if std::mem::take(&mut self.has_missed) {
                return Some(self.refetch_event());
            }
            match next_step(&mut self.changes, &mut self.heartbeat).await {
                NextStep::Announce => return Some(self.refetch_event()),
                // We box this because idle streams hold on to the entire future.
                NextStep::StartAgain => Box::pin(self.start_again()).await,
                // The protocol has no error event, so we just close the stream and let the client
                // reconnect.
                NextStep::Fail(_) => return None,
                NextStep::Idle => return Some(self.idle_frame()),
                NextStep::End(frame) => {
                    self.is_over = true;
                    return Some(frame);
                }
            }
        }
    }
}
