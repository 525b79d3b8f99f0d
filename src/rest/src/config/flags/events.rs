//! Event streams of the OpenFeature Remote Evaluation Protocol: clients evaluate their flags again
//! after each event.
//!
//! The value of a flag depends on the client's context. The URL of the stream does not have that
//! context, so the stream only announces that something has changed. It starts at the revision of
//! the evaluation that named it, so no change is lost between the two.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use configuration::layers::Selection;
use configuration::set::ConfigSet;
use model::Revision;
use serde::Serialize;
use utoipa::ToSchema;

use crate::config::changes::{Changes, NextStep};
use crate::config::layers::{local_pointers, read_pointers, selection_of};
use crate::config::set::{SetParams, SetPath, set_url};
use crate::events::cursor::Cursor;
use crate::events::framing::{Frame, Framing, Heartbeat, Source, respond};
use crate::events::resume::StreamStart;
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::state::Rest;

/// A stream of change events.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct EventStream {
    /// `sse`: server-sent events.
    #[serde(rename = "type")]
    #[schema(examples("sse"))]
    kind: &'static str,
    /// Its address on the server that evaluated the flags.
    endpoint: Endpoint,
}

/// An address on this server.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Endpoint {
    /// Path and query.
    request_uri: String,
}

/// Advice to the client after a change.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"type": "refetchEvaluation"}))]
pub(crate) struct RefetchEvent {
    /// The kind of advice.
    #[serde(rename = "type")]
    kind: &'static str,
}

impl EventStream {
    /// The stream of changes in `set` after `since`.
    pub(crate) fn of(set: &ConfigSet, since: Cursor) -> Self {
        Self {
            kind: "sse",
            endpoint: Endpoint {
                request_uri: format!("{}/ofrep/v1/events?cursor={since}", set_url(set)),
            },
        }
    }
}

/// Announces that flags may have changed (OpenFeature Remote Evaluation Protocol).
///
/// The event is `message` with `{"type": "refetchEvaluation"}`. The response of `evaluateFlags` has
/// the URL of this stream.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/ofrep/v1/events",
    operation_id = "followFlags",
    tag = "configuration",
    params(
        SetParams,
        ("cursor" = Option<String>, Query, description = "Sends changes after this position"),
    )
)]
pub(crate) async fn follow(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    mut query: Query,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let since = StreamStart::of_request(&headers, &mut query)?;
    query.finish()?;
    let framing = Framing::accepted(&headers).unwrap_or(Framing::EventStream);
    let selection = selection_of(set, &mut Query::default())?;
    let update = FlagStream::open(rest.clone(), caller, selection, since);
    Ok(respond(framing, rest.unless_stopping(update).await??))
}

/// The event stream of a client.
struct FlagStream {
    rest: Rest,
    caller: Caller,
    selection: Selection,
    changes: Changes,
    /// Changes may have been missed. The stream announces that first.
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
    ) -> Result<Self, Problem> {
        rest.handle
            .confirm_reads()
            .await
            .map_err(Problem::of_read)?;
        let since = since.check(rest.epoch(), rest.handle.revision());
        let start = since
            .as_ref()
            .map_or(Revision::ZERO, |cursor| cursor.revision);
        let (read, is_compacted) = match local_pointers(&rest, &caller, &selection, start).await {
            Err(problem) if problem.kind() == Kind::RevisionCompacted => (
                local_pointers(&rest, &caller, &selection, Revision::ZERO).await,
                true,
            ),
            read => (read, false),
        };
        let (revision, pointers) = read?;
        let changes = Changes::after(&rest, &caller, &selection, revision, pointers);
        let has_missed = is_compacted || since.is_err_and(|reset| reset.is_some());
        let heartbeat = Heartbeat::new(rest.draining.clone(), caller.expires_at());
        let heartbeat =
            heartbeat.while_readable(&rest.handle, &caller, selection.range_of(selection.own));
        Ok(Self {
            rest,
            caller,
            selection,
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

    /// Continues from the present configuration, because the history is compacted. If the read
    /// fails, the stream ends and the client connects again.
    async fn start_again(&mut self) {
        match read_pointers(&self.rest, &self.caller, &self.selection).await {
            Ok((revision, pointers)) => {
                self.changes = Changes::after(
                    &self.rest,
                    &self.caller,
                    &self.selection,
                    revision,
                    pointers,
                );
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
            match self
                .changes
                .next_step(&self.rest, &self.selection, &mut self.heartbeat)
                .await
            {
                NextStep::Announce(_) => return Some(self.refetch_event()),
                // On the heap, because an idle stream holds the whole future.
                NextStep::StartAgain => Box::pin(self.start_again()).await,
                // The protocol has no event for errors. The client connects again.
                NextStep::Fail(_) => return None,
                NextStep::Send(frame) => return Some(frame),
                NextStep::End(frame) => {
                    self.is_over = true;
                    return Some(frame);
                }
            }
        }
    }
}
