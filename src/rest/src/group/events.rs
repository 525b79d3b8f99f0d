//! Streams a group's members, as whole lists or as joins and departures.
//!
//! A revision's list is encoded once for all subscribers. A client that asks for changes still gets
//! a list whenever a single join or departure wouldn't leave it with the right members.

use std::collections::VecDeque;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use coordination::Keys;
use coordination::key_watch::{KeyChange, PrefixEvent, PrefixWatch};
use model::{KeyRange, Rejection, Revision};
use node::{Error, MemoryReservation};
use recipes::Resource;
use tokio::task::yield_now;
use utoipa::IntoParams;

use crate::events::framing::{Frame, Framing, respond};
use crate::events::resume::{CursorParams, CursorReset, Progress, StreamStart};
use crate::events::subscriber_stream::{Encoder, SubscriberStream};
use crate::events::subscription::Subscription;
use crate::group::{GroupMember, GroupState};
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::header::is_switched_on;
use crate::state::Rest;

/// Which events a stream's client asked for.
#[derive(Clone, Copy, Debug, IntoParams)]
#[into_params(parameter_in = Header)]
pub(crate) struct WantedEvents {
    /// Set to `changes` to get `joined` and `left` events, which keep a large group cheap to watch.
    /// Add a member that joined to the end of your list, and remove the one that left by its
    /// `session` and `create_revision`. A `members` event can still replace the list at any time.
    #[param(rename = "Quorate-Members", value_type = String, required = false)]
    changes: bool,
}

impl FromRequestParts<Rest> for WantedEvents {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &Rest) -> Result<Self, Problem> {
        let changes = is_switched_on(&parts.headers, "Quorate-Members", "changes")?;
        Ok(Self { changes })
    }
}

/// Watch a group. Streams the member list whenever it changes.
///
/// - `members`: the full member list as of a single store revision.
/// - `joined` and `left`: one member, in place of the list, if you send `Quorate-Members`.
/// - `progress`: nothing else has changed up to this revision.
/// - `reset`: the cursor is invalid, so the current state is sent next.
/// - `goaway`: the server is closing the stream, and you should reconnect.
///
/// Each event ID is a cursor. To resume without missing or repeating events, pass the last one you
/// received in `Last-Event-ID` or `cursor`.
#[utoipa::path(
    get,
    path = "/groups/{name}/events",
    operation_id = "followGroup",
    tag = "groups",
    params(
        (
            "name" = String,
            Path,
            description = "The group name. Encode any slashes as `%2F`.",
            example = "workers"
        ),
        CursorParams,
        WantedEvents,
    )
)]
pub(crate) async fn subscribe(
    group: Resource,
    wanted: WantedEvents,
    subscription: Subscription,
) -> Result<Response, Problem> {
    let Subscription {
        caller,
        rest,
        since,
        framing,
        heartbeat,
    } = subscription;
    let range = KeyRange::prefix(group.prefix());
    let heartbeat = heartbeat.while_readable(rest.handle(), &caller, range);
    let subscriber = Subscriber {
        caller,
        group,
        framing,
        wanted,
    };
    let encoder = GroupEncoder::open(&rest, subscriber, since);
    let encoder = rest.unless_stopping(encoder).await?;
    let encoder = encoder.map_err(Problem::from_read_error)?;
    let stream = SubscriberStream::new(&rest, encoder, heartbeat);
    Ok(respond(framing, stream))
}

#[derive(Clone)]
struct Subscriber {
    caller: Caller,
    group: Resource,
    framing: Framing,
    wanted: WantedEvents,
}

struct GroupEncoder {
    subscriber: Subscriber,
    watch: PrefixWatch,
    /// The revision of the latest event.
    seen: Revision,
    /// Whether this stream's latest list was [exact](EncodedList::is_exact).
    has_exact_list: bool,
    /// The frames that start the stream, and the memory reserved for them.
    ready: VecDeque<Frame>,
    memory: Option<MemoryReservation>,
    /// Whether the stream has waited since its last event. Waiting is what checks that the client
    /// still has access.
    has_waited: bool,
}

/// A `members` event.
struct EncodedList {
    event: Bytes,
    /// Whether joins and departures can keep this list right. They can't if it's truncated, or if a
    /// raw transaction created several members at one revision.
    is_exact: bool,
}

impl GroupEncoder {
    /// Opens the stream. Any rejection happens here, while we can still set the HTTP status.
    async fn open(rest: &Rest, subscriber: Subscriber, since: StreamStart) -> Result<Self, Error> {
        let reset = match since.check_current(rest).await? {
            Ok(cursor) => {
                match Self::after(rest, subscriber.clone(), Some(cursor.revision)).await {
                    Err(Error::Rejected(Rejection::Compacted)) => {
                        Some(CursorReset::compacted(cursor))
                    }
                    resumed => return resumed,
                }
            }
            Err(reset) => reset,
        };
        Self::with_list(rest, subscriber, reset).await
    }

    async fn after(
        rest: &Rest,
        subscriber: Subscriber,
        seen: Option<Revision>,
    ) -> Result<Self, Error> {
        let (caller, prefix) = (&subscriber.caller, subscriber.group.prefix());
        let (watch, seen) = PrefixWatch::open(&rest.coordinator, caller, prefix, seen).await?;
        Ok(Self {
            subscriber,
            watch,
            seen,
            has_exact_list: false,
            ready: VecDeque::new(),
            memory: None,
            has_waited: false,
        })
    }

    /// Starts from the current members.
    async fn with_list(
        rest: &Rest,
        subscriber: Subscriber,
        reset: Option<CursorReset>,
    ) -> Result<Self, Error> {
        let (mut encoder, list) = loop {
            let mut encoder = Self::after(rest, subscriber.clone(), None).await?;
            match encoder.list(rest, encoder.seen).await {
                // A newer revision was compacted between the two reads.
                Err(Error::Rejected(Rejection::Compacted)) => {}
                list => break (encoder, list?),
            }
        };
        let (caller, prefix) = (&subscriber.caller, subscriber.group.prefix());
        encoder.memory = rest
            .coordinator
            .count_kept(caller, &prefix, list.memory())?;
        let reset = reset.map(|reset| Frame::event("reset", &reset));
        encoder.ready = reset.into_iter().chain([list]).collect();
        Ok(encoder)
    }

    async fn list(&mut self, rest: &Rest, revision: Revision) -> Result<Frame, Error> {
        let Subscriber { group, framing, .. } = &self.subscriber;
        let encode = |keys: &Keys| {
            let state = GroupState::new(group, keys);
            let members = &state.members;
            let is_exact = members.len() == keys.len()
                && members.is_sorted_by(|first, next| first.create_revision < next.create_revision);
            let frame = Frame::event("members", &state).resumable(&rest.cursor(revision));
            // The copy has no spare capacity, which the cache wouldn't count.
            let event = Bytes::copy_from_slice(&framing.encode(&frame));
            let bytes = event.len();
            (EncodedList { event, is_exact }, bytes)
        };
        let list = self
            .watch
            .render(revision, framing.content_type(), encode)
            .await?;
        self.has_exact_list = list.is_exact;
        Ok(Frame::Encoded(list.event.clone()))
    }

    async fn next_change(&mut self, rest: &Rest) -> Result<Option<Frame>, Error> {
        let sends_changes = self.subscriber.wanted.changes && self.has_exact_list;
        let (revision, frame) = match self.watch.next_event().await? {
            None => return Ok(None),
            Some(PrefixEvent::Progress(revision)) => {
                (revision, Progress::event(rest.cursor(revision)))
            }
            Some(PrefixEvent::Changed(revision, Some(change))) if sends_changes => {
                let (name, member) = match &change {
                    KeyChange::Added(member) => ("joined", member),
                    KeyChange::Removed(member) => ("left", member),
                };
                let event = || Frame::event(name, &GroupMember::from(member));
                let caller = &self.subscriber.caller;
                let frame = rest
                    .coordinator
                    .render(caller, member.value.len(), event)
                    .await;
                (revision, frame.resumable(&rest.cursor(revision)))
            }
            Some(PrefixEvent::Changed(revision, _)) => (revision, self.list(rest, revision).await?),
        };
        self.seen = revision;
        Ok(Some(frame))
    }
}

impl Encoder for GroupEncoder {
    async fn next_frame(&mut self, rest: &Rest) -> Result<Option<Frame>, Problem> {
        if std::mem::take(&mut self.has_waited) {
            // A stream that's behind always has another change ready, so it would hog the thread if
            // we didn't yield.
            yield_now().await;
            match self.next_change(rest).await {
                Err(Error::Rejected(Rejection::Compacted)) => {
                    let reset = CursorReset::compacted(rest.cursor(self.seen));
                    let restarted = Self::with_list(rest, self.subscriber.clone(), Some(reset));
                    *self = Box::pin(restarted)
                        .await
                        .map_err(Problem::from_read_error)?;
                }
                frame => return frame.map_err(Problem::from_read_error),
            }
        }
        if self.ready.is_empty() {
            self.memory = None;
        }
        Ok(self.ready.pop_front())
    }

    async fn changed(&mut self) -> Result<(), Error> {
        self.watch.changed().await?;
        self.has_waited = true;
        Ok(())
    }

    async fn request_progress(&mut self) {
        self.watch.request_progress().await;
    }
}
