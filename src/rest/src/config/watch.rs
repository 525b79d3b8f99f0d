//! Streams a configuration, sending the full document when a client connects and again for each new
//! release.
//!
//! Events don't depend on each other, so there are no cursors, and a slow client only receives the
//! latest release.
//!
//! A member without quorum sends its document as a `stale` event, followed by `goaway`. Normal
//! events are unnamed, so a simple client that only handles `onmessage` will ignore the `stale`
//! event and never overwrite a newer copy with it.
//!
//! Streams with the same release and options share the text of the event (see [`Subscriber`]), and
//! each stream appends only the ending, which contains its revision. Before sending a large text, a
//! stream waits for room in the client's response memory budget. Every stream in a fleet sends the
//! text at the same time, and they'd be closed if they exhausted the budget. Heartbeats continue
//! during the wait.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use configuration::selection::Selection;
use coordination::config::{Changes, EventText, HeldRelease, Subscriber, Update};
use futures::future::BoxFuture;
use node::{Consistency, Freshness};
use recipes::config::watched_range;
use serde::Serialize;
use server::ResponsePermit;
use utoipa::ToSchema;

use crate::config::document::{document_ending, document_start};
use crate::config::freshness::{marked, require_current};
use crate::config::item::{SecretsParams, View, ViewParams, permit_secrets};
use crate::config::selection::SelectionParams;
use crate::config::set::{SetParams, SetPath};
use crate::config::stream::{NextStep, next_step};
use crate::events::framing::{Frame, Framing, Source, escape_line_breaks, respond};
use crate::events::heartbeat::{Awaited, Heartbeat};
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::state::Rest;

/// The size in bytes up to which we copy event text instead of sharing it. For a small event, a
/// second frame costs more than the copy.
const COPIED_BYTES_MAX: usize = 4 * 1024;

/// An event indicating that there's no release for this client, either because none has been
/// published yet or because the configuration was deleted.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ConfigAbsent {
    /// The namespace being watched. Releases published to other namespaces won't appear on this
    /// stream.
    #[schema(examples("default"))]
    pub(crate) namespace: String,
    /// The store revision at the time of the event.
    pub(crate) revision: i64,
}

/// Watch a configuration. Subscribes to an event stream that sends all of the configuration's
/// values when you connect, and again whenever a new release reaches this client.
///
/// Configuration events are unnamed, so `EventSource` delivers them to `onmessage`. Each one
/// replaces the last, and a client that falls behind receives only the newest. If you receive a
/// release during a rollout, you'll receive it again without `in_rollout` when it goes live.
///
/// If there's no release, the stream sends an `absent` event and stays open.
///
/// A member that has lost quorum sends the last release it knows about in a `stale` event, followed
/// by `goaway`. Use that release only if you don't already have a copy with a higher `revision`.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/events",
    operation_id = "watchConfig",
    tag = "configuration",
    params(
        SetParams,
        SelectionParams, ViewParams, SecretsParams,
    ),
    responses(
        (status = 400, description = "`invalid-request`"),
    )
)]
pub(crate) async fn watch(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query((selection, view, secrets)): Query<(SelectionParams, ViewParams, SecretsParams)>,
    heartbeat: Heartbeat,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let selection = selection.into_selection(set)?;
    let reveals = secrets.reveals(&rest, &caller, &selection.set).await?;
    let framing = Framing::accepted(&headers).unwrap_or(Framing::EventStream);
    // This is the stream's only round trip to the leader. Later events come from the local store.
    let freshness = rest
        .unless_stopping(rest.handle().prepare_reads(Consistency::StaleAllowed))
        .await?
        .map_err(Problem::from_read_error)?;
    let options = WatchOptions {
        freshness,
        framing,
        caller,
        selection,
        view: view.view(),
        reveals,
    };
    let stream = rest
        .unless_stopping(Box::pin(ConfigStream::open(
            rest.clone(),
            options,
            heartbeat,
        )))
        .await??;
    Ok(marked(freshness, respond(framing, stream)))
}

struct WatchOptions {
    caller: Caller,
    selection: Selection,
    view: View,
    /// Whether to send secrets in plaintext.
    reveals: bool,
    framing: Framing,
    freshness: Freshness,
}

struct ConfigStream {
    rest: Rest,
    options: WatchOptions,
    subscriber: Subscriber,
    heartbeat: Heartbeat,
    /// The start of a large event. We send this before the frame in `ready`.
    large: Option<LargeText>,
    /// A small event, or the ending of a large one.
    ready: Option<Frame>,
    is_over: bool,
}

/// Shared event text that's waiting for memory.
struct LargeText {
    text: EventText,
    /// The wait for memory. We store the future so that it keeps its place in the queue across
    /// heartbeats.
    permit: BoxFuture<'static, ResponsePermit>,
}

impl WatchOptions {
    /// Returns the key that determines which streams share event text.
    ///
    /// The key must cover every option that [`Self::render`] uses, apart from the set. Streams with
    /// the same variant receive the same bytes, so leaving an option out could leak secrets to an
    /// unauthorized client.
    fn variant(&self) -> String {
        let document = (self.view, self.reveals);
        format!("{:?}", (document, self.framing, self.freshness))
    }

    /// Renders the event for a release, up to but not including the document's ending.
    fn render(&self, rest: &Rest, release: &HeldRelease) -> Result<Bytes, configuration::Error> {
        let name = (self.freshness == Freshness::Stale).then_some("stale");
        let document = document_start(rest, &self.selection, self.view, self.reveals, release)?;
        let document = escape_line_breaks(document);
        Ok([self.framing.event_start(name), document].concat().into())
    }
}

impl ConfigStream {
    /// Opens the stream. Any rejection happens here, while we can still set the HTTP status.
    async fn open(
        rest: Rest,
        options: WatchOptions,
        heartbeat: Heartbeat,
    ) -> Result<Self, Problem> {
        let WatchOptions {
            caller, selection, ..
        } = &options;
        let subscriber =
            Subscriber::start(&rest.coordinator, caller, selection, &options.variant()).await?;
        let watched = watched_range(&selection.set.prefix());
        let heartbeat = heartbeat.while_readable(rest.handle(), caller, watched);
        let mut stream = Self {
            rest,
            options,
            subscriber,
            heartbeat,
            large: None,
            ready: None,
            is_over: false,
        };
        stream.prepare_event().await?;
        if !stream.subscriber.has_release() {
            // A member without quorum might simply not have received the first release yet, so we
            // must reject the request instead of reporting that there's no release.
            require_current(stream.options.freshness)?;
        }
        Ok(stream)
    }

    /// Queues an event with the client's latest configuration, unless the client already has it.
    async fn prepare_event(&mut self) -> Result<(), Problem> {
        let Self {
            rest,
            options,
            subscriber,
            ..
        } = self;
        // Another stream may already have rendered the text with the secrets included, so every
        // stream has to check its own permission.
        if options.reveals {
            permit_secrets(rest, &options.caller, &options.selection.set).await?;
        }
        let render = |release: &HeldRelease| options.render(rest, release);
        let update = subscriber
            .advance(&rest.coordinator, &options.caller, render)
            .await?;
        match update {
            Some(update) => self.set_event(update),
            // The change was for other clients, but it still reset the heartbeat interval. Send a
            // heartbeat now, or a series of these changes would keep the stream silent.
            None => self.ready = Some(Frame::Ping),
        }
        Ok(())
    }

    fn set_event(&mut self, update: Update) {
        let Some(text) = update.text else {
            let revision = update.revision.get();
            let namespace = self.options.selection.set.namespace.as_str().to_owned();
            let absent = ConfigAbsent {
                namespace,
                revision,
            };
            self.ready = Some(Frame::event("absent", &absent));
            return;
        };
        let mut ending = document_ending(update.revision, update.is_rolling_out);
        ending.push_str(self.options.framing.event_end());
        let length = text.bytes().len();
        if length <= COPIED_BYTES_MAX {
            let event = [&text.bytes()[..], ending.as_bytes()].concat();
            self.ready = Some(Frame::Encoded(event.into()));
        } else {
            let permit = Box::pin(ResponsePermit::wait(
                self.rest.call().account().clone(),
                length,
            ));
            self.large = Some(LargeText { text, permit });
            self.ready = Some(Frame::Encoded(ending.into()));
        }
    }

    /// Returns the text once its memory has been granted. If a heartbeat or the closing event is
    /// due first, returns that instead.
    async fn send_large(&mut self, mut large: LargeText) -> Frame {
        let awaited = match self.options.freshness {
            Freshness::Current => self.heartbeat.wait_for(&mut large.permit).await,
            // Without quorum, `wait_for` would close the stream immediately, before the stale
            // document was delivered. We wait without heartbeats instead.
            Freshness::Stale => Awaited::Ready((&mut large.permit).await),
        };
        match awaited {
            Awaited::Ready(permit) => {
                permit.attach();
                Frame::Encoded(large.text.bytes().clone())
            }
            Awaited::Idle => {
                self.large = Some(large);
                Frame::Ping
            }
            Awaited::End => {
                self.is_over = true;
                self.heartbeat.closing_event()
            }
        }
    }

    /// Starts over from the current configuration after a compaction.
    async fn start_again(&mut self) -> Result<(), Problem> {
        let WatchOptions {
            caller, selection, ..
        } = &self.options;
        self.subscriber.changes = Changes::start(&self.rest.coordinator, caller, selection).await?;
        self.prepare_event().await
    }

    fn fail(&mut self, problem: Problem) -> Frame {
        self.is_over = true;
        self.rest.problem_event(problem)
    }
}

impl Source for ConfigStream {
    async fn next(&mut self) -> Option<Frame> {
        // The futures in this loop are boxed so that they don't bloat this one, which every idle
        // stream holds.
        while !self.is_over {
            if let Some(large) = self.large.take() {
                return Some(Box::pin(self.send_large(large)).await);
            }
            if self.ready.is_some() {
                return self.ready.take();
            }
            if self.options.freshness == Freshness::Stale {
                self.is_over = true;
                return Some(Frame::goaway(Kind::NoQuorum));
            }
            let done = match next_step(&mut self.subscriber.changes, &mut self.heartbeat).await {
                NextStep::Announce => Box::pin(self.prepare_event()).await,
                NextStep::StartAgain => Box::pin(self.start_again()).await,
                NextStep::Fail(problem) => Err(problem),
                NextStep::Idle => return Some(Frame::Ping),
                NextStep::End(frame) => {
                    self.is_over = true;
                    return Some(frame);
                }
            };
            if let Err(problem) = done {
                return Some(self.fail(problem));
            }
        }
        None
    }
}
