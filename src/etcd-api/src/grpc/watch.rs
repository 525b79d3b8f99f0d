//! Implements the Watch service, which multiplexes any number of watchers over one request stream
//! and one response stream.
//!
//! The member's hub decides what to send. This module only translates the hub's messages,
//! preserving their order. If a client sends requests without reading the responses, it only stalls
//! its own stream.
//!
//! etcd clients resume their watchers after `Unavailable`, but abandon any that are rejected or
//! canceled. So if a fresh credential could help, we close the stream with `Unavailable`. If the
//! client has lost a permission, we only cancel the affected watchers. We check for both cases
//! before every message, so once access has been revoked, no later event leaves the member.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use admission::{Limit, Purpose};
use model::{AuthVersion, Identity, KEY_BYTES_MAX, KeyRange, Rejection, Revision};
use node::{
    MemoryReservation, ReaderId, Unavailable, WatchEvents, WatchMessage, WatchRequest, WatchStream,
};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::watch_request::RequestUnion;
use server::audit::Entry;
use server::calls::{CallRecord, name_of_code};
use server::error::status;
use server::large_messages::{LargeMessages, message_bytes};
use server::methods::Method;
use server::{Call, Credentials, end_of};
use tokio::sync::watch as latest;
use tokio::task::coop::consume_budget;
use tokio::time::Instant;
use tonic::{Code, Status, Streaming};

use crate::convert;
use crate::grpc::fragment;
use crate::grpc::leader::StreamEnd;
use crate::grpc::serve::Requests;
use crate::grpc::service_context::ServiceContext;
use crate::grpc::stream_handler::{StreamHandler, is_outdated, outdated_credential};

/// How many messages we queue for a slow client. etcd uses the same number. Once the queue is full,
/// the client's watchers read from history.
const MESSAGES_MAX: usize = 128;

/// How many messages we take before checking again for requests and for the end of the stream.
const BURST_MAX: usize = 32;

/// The memory that each watcher uses, not counting its range.
const WATCHER_BYTES: usize = 1024;

/// The watcher ID in responses that concern either all of the stream's watchers or none of them.
const NO_WATCHER: i64 = -1;

#[derive(Debug)]
pub(crate) struct Watch {
    context: ServiceContext,
}

impl Watch {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self { context }
    }

    pub(super) fn watch(&self, requests: Requests<pb::WatchRequest>) -> Session {
        let Requests {
            call,
            credentials,
            messages,
            end,
            large,
        } = requests;
        let watchers = self.context.handle().watch(MESSAGES_MAX);
        let session = Session {
            credentials,
            was_permitted: false,
            identity: Identity::default(),
            auth_changes: self.context.handle().auth().changes(),
            auth_seen: self.context.handle().auth().version(),
            ranges: BTreeMap::new(),
            call,
            reserved: BTreeMap::new(),
            denied: BTreeSet::new(),
            is_dismissed: false,
            expires_at: None,
            context: self.context.clone(),
            requests: messages,
            is_input_closed: false,
            watchers,
            end,
            pending_request: None,
            creating: VecDeque::new(),
            refused: None,
            fragmented: BTreeSet::new(),
            pieces: VecDeque::new(),
            burst_left: 0,
            large,
        };
        session.set_reader();
        session
    }
}

/// A request that we haven't handed to the hub yet.
#[derive(Debug)]
enum PendingRequest {
    Create(WatchRequest),
    Cancel(i64),
    Progress,
}

/// How to send a response that's too large for one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Large {
    Whole,
    Fragmented,
}

/// One client's watch stream.
pub(super) struct Session {
    context: ServiceContext,
    credentials: Credentials,
    /// Whether the credentials have been accepted for at least one watcher. Until then, we reject
    /// outdated credentials outright. Otherwise, a client that has no newer credentials would
    /// reconnect forever.
    was_permitted: bool,
    /// The client's identity at the time its first watcher was created.
    identity: Identity,
    /// Notifies us when users or roles change.
    auth_changes: latest::Receiver<AuthVersion>,
    /// The auth version at the time of the last permission check.
    auth_seen: AuthVersion,
    ranges: BTreeMap<i64, KeyRange>,
    call: Call,
    /// The memory reserved for each watcher. The hub keeps a watcher until the client cancels it,
    /// even if the watcher has been compacted or denied.
    reserved: BTreeMap<i64, MemoryReservation>,
    /// Watchers whose keys the client is no longer allowed to read. Each of them gets a final
    /// response.
    denied: BTreeSet<i64>,
    /// Whether we just closed a denied watcher. If it was the last watcher, we close the stream
    /// too.
    is_dismissed: bool,
    /// The expiry time of the access token that was used to create the watchers. The stream closes
    /// at that point.
    expires_at: Option<Instant>,
    requests: Streaming<pb::WatchRequest>,
    /// Whether the client has closed its half of the stream. As in etcd, the watchers keep running
    /// until the client disconnects.
    is_input_closed: bool,
    watchers: WatchStream,
    end: StreamEnd,
    pending_request: Option<PendingRequest>,
    /// The create requests that are waiting for a response, in order.
    creating: VecDeque<(Large, KeyRange, MemoryReservation)>,
    /// The response that rejects the latest request. Clients match responses to requests by order,
    /// so we hold this one back until the earlier requests have been answered.
    refused: Option<pb::WatchResponse>,
    /// The watchers that opted in to fragmentation.
    fragmented: BTreeSet<i64>,
    /// The fragments of the current response that we haven't sent yet.
    pieces: VecDeque<pb::WatchResponse>,
    /// How many more ready messages we can take in this burst.
    burst_left: usize,
    large: LargeMessages,
}

impl StreamHandler for Session {
    type Response = pb::WatchResponse;

    async fn next(&mut self, record: &CallRecord) -> Result<Option<pb::WatchResponse>, Status> {
        if let Some(piece) = self.pieces.pop_front() {
            return Ok(Some(piece));
        }
        loop {
            if let Some(end) = self.denied.pop_first().and_then(|id| self.end_denied(id)) {
                return Ok(Some(end));
            }
            if std::mem::take(&mut self.is_dismissed)
                && self.ranges.is_empty()
                && self.creating.is_empty()
            {
                return Err(status(Rejection::PermissionDenied));
            }
            if self.creating.is_empty()
                && let Some(refusal) = self.refused.take()
            {
                return Ok(Some(refusal));
            }
            let message = if self.burst_left > 0
                && let Some(message) = self.watchers.try_recv()
            {
                self.burst_left -= 1;
                message
            } else {
                self.burst_left = 0;
                let Some(message) = self.wait(record).await? else {
                    continue;
                };
                self.burst_left = BURST_MAX - 1;
                message
            };
            if self.context.handle().auth().has_expired(&self.identity) {
                return Err(outdated_credential());
            }
            self.check_read_permission()?;
            if let WatchMessage::Events(events) = &message {
                if self.denied.contains(&events.id) || !self.ranges.contains_key(&events.id) {
                    continue;
                }
                if self.large.are_large(events) {
                    Box::pin(self.send_large(events.clone(), record)).await?;
                    continue;
                }
            }
            return self.response(message).map(Some);
        }
    }
}

fn bytes_of(range: &KeyRange) -> usize {
    WATCHER_BYTES + range.start().len() + range.range_end().len()
}

/// Hands the pending request to the hub.
///
/// This is cancel safe. Dropping the future has no effect, and we simply call this function again.
async fn submit(watchers: &WatchStream, pending_request: Option<&PendingRequest>) {
    match pending_request {
        Some(PendingRequest::Create(request)) => watchers.create(request.clone()).await,
        Some(PendingRequest::Cancel(id)) => watchers.cancel(*id).await,
        Some(PendingRequest::Progress) => watchers.request_progress().await,
        None => {}
    }
}

impl Session {
    /// Waits for the next message from the hub. Returns `None` if we handled a request or a
    /// permission change instead.
    async fn wait(&mut self, record: &CallRecord) -> Result<Option<WatchMessage>, Status> {
        // With a very large number of watchers, the queue may never drain, so give other tasks a
        // chance to run.
        consume_budget().await;
        // Requests take priority over messages, or a busy watcher could never be canceled. Requests
        // can't starve messages, though. Each request needs space in the queue for its response,
        // and space is only freed when we read messages.
        tokio::select! {
            biased;
            end = self.end.reached() => return Err(status(end)),
            () = end_of(self.expires_at) => return Err(outdated_credential()),
            Ok(()) = self.auth_changes.changed() => self.check_read_permission()?,
            () = submit(&self.watchers, self.pending_request.as_ref()),
                if self.pending_request.is_some() => self.pending_request = None,
            request = self.requests.message(), if self.takes_requests() => match request? {
                Some(request) => {
                    record.received();
                    self.refused = self.take(request).await?;
                }
                None => self.is_input_closed = true,
            },
            message = self.watchers.recv() =>
                return message.map(Some).ok_or_else(|| status(Unavailable::Stopped)),
        }
        Ok(None)
    }

    fn takes_requests(&self) -> bool {
        self.pending_request.is_none() && self.refused.is_none() && !self.is_input_closed
    }

    /// Handles a request from the client, and returns a response if the request is rejected.
    /// Unknown requests are ignored.
    ///
    /// # Errors
    ///
    /// Fails if the credential is outdated or this member can't verify it. The stream should then
    /// be closed so that the client resumes it.
    async fn take(
        &mut self,
        request: pb::WatchRequest,
    ) -> Result<Option<pb::WatchResponse>, Status> {
        self.pending_request = match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                if create.key.len().max(create.range_end.len()) > KEY_BYTES_MAX {
                    let status = self.call.account().reported(status(Limit::KeySize));
                    return Ok(Some(self.refusal(&status)));
                }
                let watched = convert::watch(&create);
                let entry = Entry::from_call(self.call.origin().cloned(), Method::Watch, &create);
                let permitted = if self.was_permitted {
                    self.permit_further(&watched.range).await
                } else {
                    self.permit_first(&watched).await
                };
                entry.end_call(permitted.as_ref().map(|()| None));
                match permitted {
                    Ok(()) => self.was_permitted = true,
                    // Reword the error, because clients won't resume if they see etcd's exact
                    // `no leader` message.
                    Err(status) if status.code() == Code::Unavailable => {
                        let text = format!("failed to create watcher: {}", status.message());
                        return Err(Status::unavailable(text));
                    }
                    Err(status) => return Ok(Some(self.refusal(&status))),
                }
                let reserved = self
                    .call
                    .account()
                    .memory()
                    .reserve(Purpose::Streams, bytes_of(&watched.range));
                let part = match reserved {
                    Ok(part) => part,
                    // A watch response can't carry metadata, and etcd has no message for this
                    // rejection.
                    Err(limit) => {
                        let status =
                            Status::resource_exhausted(self.call.account().report(limit).detail);
                        return Ok(Some(self.refusal(&status)));
                    }
                };
                let large = if create.fragment {
                    Large::Fragmented
                } else {
                    Large::Whole
                };
                self.creating
                    .push_back((large, watched.range.clone(), part));
                Some(PendingRequest::Create(watched))
            }
            Some(RequestUnion::CancelRequest(cancel)) => {
                Some(PendingRequest::Cancel(cancel.watch_id))
            }
            Some(RequestUnion::ProgressRequest(_)) => Some(PendingRequest::Progress),
            None => None,
        };
        Ok(None)
    }

    /// Tells the hub which client is reading this stream.
    fn set_reader(&self) {
        let reader =
            ReaderId::from_user(self.identity.tenant()).at_address(self.call.account().address());
        self.watchers
            .set_reader(reader, self.call.account().memory());
    }

    /// Authorizes the stream's first watcher.
    ///
    /// This must include every check that a running stream performs. If a credential passed here
    /// but failed once the stream was running, the client would reconnect endlessly.
    async fn permit_first(&mut self, request: &WatchRequest) -> Result<(), Status> {
        let handle = self.context.handle();
        let caller = self.call.identify(&self.credentials).await;
        let caller = caller.map_err(|rejection| rejection.into_status(self.call.account()))?;
        let identity = caller.identity().clone();
        let auth = handle.auth();
        if auth.has_expired(&identity) {
            return Err(status(Rejection::InvalidAuthToken));
        }
        auth.permit_login(&identity).map_err(status)?;
        auth.with_catch_up(&identity, || auth.permit_read(&identity, &request.range))
            .await
            .map_err(status)?;
        self.expires_at = caller.expires_at(handle);
        self.call.join_wake_queue(&identity);
        self.large.set_share(self.context.encoding_share(&identity));
        self.identity = identity;
        self.set_reader();
        Ok(())
    }

    /// Authorizes any watcher after the first. We check it the same way as a running watcher, using
    /// the stream's identity.
    ///
    /// The login token may have expired since the first watcher was created. If we rejected the
    /// request, the client would lose this watcher. If we closed the stream and the client
    /// reconnected with the same token, it would lose all of its watchers.
    async fn permit_further(&mut self, range: &KeyRange) -> Result<(), Status> {
        let auth = self.context.handle().auth();
        let identity = &self.identity;
        if auth.has_expired(identity) {
            return Err(outdated_credential());
        }
        let check = || auth.permit_read(identity, range);
        match auth.with_catch_up(identity, check).await {
            Err(rejection) if is_outdated(rejection) => Err(outdated_credential()),
            permitted => permitted.map_err(status),
        }
    }

    /// Checks whether users or roles have changed, and if so, marks the watchers whose keys the
    /// client can no longer read.
    fn check_read_permission(&mut self) -> Result<(), Status> {
        let handle = self.context.handle();
        let now = handle.auth().version();
        if now != self.auth_seen {
            self.auth_seen = now;
            for (id, range) in &self.ranges {
                if !self.may_still_read(range)? {
                    self.denied.insert(*id);
                }
            }
        }
        Ok(())
    }

    /// Returns whether the client is still allowed to read `range`.
    ///
    /// # Errors
    ///
    /// Fails if the credential is outdated, in which case the stream should be closed.
    fn may_still_read(&self, range: &KeyRange) -> Result<bool, Status> {
        let auth = self.context.handle().auth();
        match auth.permit_read(&self.identity, range) {
            Err(rejection) if is_outdated(rejection) => Err(outdated_credential()),
            permitted => Ok(permitted.is_ok()),
        }
    }

    /// Returns the final response for a watcher that has lost its permission.
    fn end_denied(&mut self, id: i64) -> Option<pb::WatchResponse> {
        self.forget(id)?;
        self.is_dismissed = true;
        let refusal = self.refusal(&status(Rejection::PermissionDenied));
        Some(pb::WatchResponse {
            created: false,
            watch_id: id,
            ..refusal
        })
    }

    /// Forgets a watcher, or returns `None` if the ID is unknown.
    fn forget(&mut self, id: i64) -> Option<()> {
        self.fragmented.remove(&id);
        self.ranges.remove(&id).map(drop)
    }

    /// Builds an etcd-style rejection for a watcher. The reason is the full error as Go would
    /// format it, because clients match on that text.
    fn refusal(&self, status: &Status) -> pb::WatchResponse {
        let code = name_of_code(status.code());
        pb::WatchResponse {
            created: true,
            canceled: true,
            cancel_reason: format!("rpc error: code = {code} desc = {}", status.message()),
            ..self.about(NO_WATCHER, self.context.handle().revision())
        }
    }

    fn response(&mut self, message: WatchMessage) -> Result<pb::WatchResponse, Status> {
        Ok(match message {
            WatchMessage::Created { id, revision } => {
                if let Some((large, range, part)) = self.creating.pop_front() {
                    // Permissions may have changed while the watcher was being created.
                    if !self.may_still_read(&range)? {
                        self.denied.insert(id);
                    }
                    self.ranges.insert(id, range);
                    self.reserved.insert(id, part);
                    if large == Large::Fragmented {
                        self.fragmented.insert(id);
                    }
                }
                pb::WatchResponse {
                    created: true,
                    ..self.about(id, revision)
                }
            }
            WatchMessage::CreateRejected { reason, revision } => {
                self.creating.pop_front();
                pb::WatchResponse {
                    created: true,
                    canceled: true,
                    cancel_reason: reason.to_string(),
                    ..self.about(NO_WATCHER, revision)
                }
            }
            WatchMessage::Events(events) => self.events(&events),
            WatchMessage::Progress { id, revision } => {
                self.about(id.unwrap_or(NO_WATCHER), revision)
            }
            WatchMessage::Canceled { id, revision } => {
                self.reserved.remove(&id);
                self.forget(id);
                pb::WatchResponse {
                    canceled: true,
                    ..self.about(id, revision)
                }
            }
            WatchMessage::Compacted {
                id,
                compact_revision,
            } => {
                self.forget(id);
                pb::WatchResponse {
                    canceled: true,
                    compact_revision: compact_revision.get(),
                    ..self.about(id, Revision::ZERO)
                }
            }
        })
    }

    fn about(&self, watch_id: i64, revision: Revision) -> pb::WatchResponse {
        pb::WatchResponse {
            header: Some(self.context.header(revision)),
            watch_id,
            ..Default::default()
        }
    }

    /// Sends a batch of events that's large in either count or size. We wait for a permit before
    /// converting the events, because all streams share a single copy of the unconverted events.
    async fn send_large(&mut self, events: WatchEvents, record: &CallRecord) -> Result<(), Status> {
        let about = self.about(events.id, events.revision);
        let bytes_max = if self.fragmented.contains(&events.id) {
            self.context.message_bytes_max()
        } else {
            usize::MAX
        };
        let bytes = message_bytes(&events);
        let make = move || {
            fragment::cut(
                pb::WatchResponse {
                    events: convert::events(&events),
                    ..about
                },
                bytes_max,
            )
        };
        let sent = tokio::select! {
            biased;
            end = self.end.reached() => return Err(status(end)),
            () = end_of(self.expires_at) => return Err(outdated_credential()),
            sent = self.large.send(bytes, make) => sent?,
        };
        for _ in 0..sent {
            record.sent();
        }
        Ok(())
    }

    fn events(&mut self, events: &WatchEvents) -> pb::WatchResponse {
        let response = pb::WatchResponse {
            events: convert::events(events),
            ..self.about(events.id, events.revision)
        };
        if !self.fragmented.contains(&events.id) {
            return response;
        }
        self.pieces = fragment::cut(response, self.context.message_bytes_max());
        self.pieces
            .pop_front()
            .expect("a response is at least one piece")
    }
}
