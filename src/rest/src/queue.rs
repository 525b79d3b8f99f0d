//! Serves work queues, from which consumers receive messages in order and then settle them. Each
//! message is delivered at least once.
//!
//! A delivery ID has the form `<message>.<token>`. The token stops a consumer that has lost its
//! delivery from settling the next delivery of the same message.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use coordination::{ReadAt, queue, session};
use model::{Identity, KeyRange, PutRequest, RangeRequest};
use recipes::names::{Namespace, SessionId};
use recipes::queue::{
    DEAD_SUFFIX, MESSAGES_MAX, QueueKeys, Send, SendOutcome, Settle, SettleOutcome, Take,
    TakeOutcome, Verdict,
};
use recipes::{Resource, ResourceKind};
use rest_model::{ApiDuration, Delivery, Named, QueueState, SentMessage};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use crate::lists::{Item, list_of};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::body::{self, Json};
use crate::request::caller::Caller;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::path::DeliveryPath;
use crate::request::plain::Plain;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::value::RequestedEncoding;
use crate::request::wait;
use crate::routes::{Route, routes};
use crate::session::lifetime::timing_of_key;
use crate::session::new_session::{open_session, renew_if_retried};
use crate::session::settings::SessionRequest;
use crate::state::Rest;
use crate::{dead_letter, deletion};

pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Queues);
            send =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Routine, retry: IdempotencyKey;
            take =>
                callers: Participants, effect: Write, holds: Waiter, scope: "acquire",
                audit: Routine, retry: IdempotencyKey;
            ack =>
                callers: Owners, effect: Free, holds: Nothing, scope: "acquire", audit: Routine,
                retry: Harmless;
            nack =>
                callers: Owners, effect: Free, holds: Nothing, scope: "acquire", audit: Routine,
                retry: Harmless;
            dead_letter::retry =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Change, retry: IdempotencyKey;
            show =>
                callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
            set =>
                callers: Writers, effect: Write, holds: Nothing, scope: "admin", audit: Change,
                retry: Never;
            deletion::queue =>
                callers: Writers, effect: Write, holds: Nothing, scope: "admin", audit: Change,
                retry: Never;
        },
        list(),
    ]
    .concat()
}

/// The maximum TTL of a delivery, which is also the maximum delay.
const LEASE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// A request to update a queue's settings. All fields are optional.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"max_attempts": 5}))]
pub(crate) struct QueueRequest {
    /// How many times a message can be delivered before it's moved to the dead-letter queue, which
    /// has the same name plus a `.dead` suffix. Unlimited by default.
    pub(crate) max_attempts: Option<u32>,
}

/// A request to take a message from a queue. Specify either `ttl` or `session`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"ttl": "60s"}))]
pub(crate) struct TakeRequest {
    /// The visibility timeout: how long you can keep the message without sending a keepalive, from
    /// `1s` to `168h`. Rounded up to whole seconds and raised to the minimum session TTL if needed.
    /// Setting this opens a dedicated session that closes when the delivery ends.
    pub(crate) ttl: Option<ApiDuration>,
    /// The ID of an open session to use instead of `ttl`. If the session expires or is closed, the
    /// delivery ends with it.
    pub(crate) session: Option<String>,
    /// How long to wait for a message, up to `10m`. Defaults to `0s`, which returns immediately.
    /// Waiting doesn't renew the session.
    pub(crate) wait: Option<ApiDuration>,
    /// The maximum number of delivery attempts (at least 1). If this request finds messages that
    /// have already reached the limit, it moves them to the dead-letter queue. If the queue's own
    /// `max_attempts` is lower, that limit applies instead.
    pub(crate) max_attempts: Option<u32>,
}

/// A request to return a message to its queue. All fields are optional.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"delay": "10s"}))]
pub(crate) struct NackRequest {
    /// How long to wait before redelivering the message, from `1s` to `168h`, or `0s` for no delay.
    /// Nonzero delays are rounded up to whole seconds and raised to the minimum session TTL if
    /// needed. By default, the delay is 1 second after the first attempt and doubles with each
    /// attempt, up to 5 minutes.
    pub(crate) delay: Option<ApiDuration>,
    /// Set to `true` if you never started processing the message. The delivery then doesn't count
    /// as an attempt, and there's no backoff. Can't be combined with `delay`. Defaults to `false`.
    #[schema(examples(true))]
    pub(crate) unhandled: Option<bool>,
}

/// Converts the request field named `field` to a lease TTL in seconds.
fn seconds(field: &str, span: ApiDuration) -> Result<i64, Problem> {
    let span = span
        .within(field, Duration::from_secs(1), LEASE_MAX)
        .map_err(Problem::invalid)?;
    let seconds = span.as_secs() + u64::from(span.subsec_nanos() > 0);
    Ok(i64::try_from(seconds).expect("the longest is a week"))
}

fn checked_attempts(max_attempts: Option<u32>) -> Result<Option<u32>, Problem> {
    if max_attempts == Some(0) {
        return Err(Problem::invalid("`max_attempts` must be at least 1"));
    }
    Ok(max_attempts)
}

list_of!(list, "/queues", "listQueues", "queues", Queues, QueueState);

/// Update a queue's settings. This step is optional, since you can use a queue without configuring
/// it first.
#[utoipa::path(
    put,
    path = "/queues/{name}",
    operation_id = "setQueue",
    tag = "queues",
    params(
        (
            "name" = String,
            Path,
            description = "The queue name. Encode any slashes as `%2F`.",
            example = "jobs"
        ),
        IfLock
    ),
    request_body = QueueRequest,
    responses((status = 200, description = "The updated queue", body = QueueState))
)]
pub(crate) async fn set(
    Guarded(rest): Guarded,
    Plain(caller, queue): Plain,
    Json(request): Json<QueueRequest>,
) -> Result<Response, Problem> {
    let key = QueueKeys::new(&queue).attempts_max;
    match checked_attempts(request.max_attempts)? {
        Some(attempts) => {
            let put = PutRequest {
                key,
                value: attempts.to_string().into(),
                ..PutRequest::default()
            };
            rest.handle()
                .put(caller.identity(), put)
                .await
                .map_err(Problem::from_write_error)?;
        }
        None => {
            rest.handle()
                .run(
                    caller.identity(),
                    recipes::lock::Unlock { key, token: None },
                )
                .await
                .map_err(Problem::from_write_error)?;
        }
    }
    state(&rest, &caller, &queue)
        .await
        .map_err(Problem::after_write)
}

/// Get a queue. Returns the queue's settings and message counts.
#[utoipa::path(
    get,
    path = "/queues/{name}",
    operation_id = "getQueue",
    tag = "queues",
    params(
        (
            "name" = String,
            Path,
            description = "The queue name. Encode any slashes as `%2F`.",
            example = "jobs"
        ),
    ),
    responses((
        status = 200,
        description = "The current state of the queue",
        body = QueueState
    ))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Plain(caller, queue): Plain,
) -> Result<Response, Problem> {
    state(&rest, &caller, &queue).await
}

async fn state(rest: &Rest, caller: &Identity, queue: &Resource) -> Result<Response, Problem> {
    rest.handle()
        .confirm_reads()
        .await
        .map_err(Problem::from_read_error)?;
    let revision = rest.handle().revision();
    let state = read_state(rest.coordinator.at(caller, revision), rest, queue)
        .await
        .map_err(Problem::from_read_error)?;
    Ok(reply(StatusCode::OK, revision, [], &state))
}

async fn read_state(
    at: ReadAt<'_>,
    rest: &Rest,
    queue: &Resource,
) -> Result<QueueState, node::Error> {
    let parts = QueueKeys::new(queue);
    let meta = RangeRequest {
        serializable: true,
        ..RangeRequest::new(KeyRange::prefix(queue.meta())).at(at.revision)
    };
    let meta = rest.call().read_range(meta).await?.kvs;
    let holds = meta.iter().filter(|kv| kv.key.starts_with(&parts.holds));
    let (delayed, in_flight): (Vec<_>, Vec<_>) =
        holds.partition(|kv| recipes::queue::is_delay(&kv.value));
    let setting = meta.iter().find(|kv| kv.key == parts.attempts_max);
    Ok(QueueState {
        named: Named::new(queue),
        messages: at.count(parts.messages).await?,
        in_flight: in_flight.len(),
        delayed: delayed.len(),
        max_attempts: setting.and_then(|kv| std::str::from_utf8(&kv.value).ok()?.parse().ok()),
        dead_letters: queue.name.clone() + DEAD_SUFFIX,
        revision: at.revision.get(),
    })
}

impl Item for QueueState {
    async fn read(
        at: ReadAt<'_>,
        rest: &Rest,
        resource: Resource,
    ) -> Result<Option<Self>, node::Error> {
        read_state(at, rest, &resource).await.map(Some)
    }
}

/// Query parameters for sending a message.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SendParams {
    /// How long to wait before making the message available, from `1s` to `168h`. Rounded up to
    /// whole seconds and raised to the minimum session TTL if needed.
    #[param(value_type = Option<String>)]
    delay: Option<ApiDuration>,
}

/// Send a message. Adds the request body to the queue as a new message. Include an
/// `Idempotency-Key` so that a retry doesn't create a duplicate.
#[utoipa::path(
    post,
    path = "/queues/{name}/messages",
    operation_id = "sendMessage",
    tag = "queues",
    params(
        (
            "name" = String,
            Path,
            description = "The queue name. Encode any slashes as `%2F`.",
            example = "jobs"
        ),
        SendParams,
        IfLock, IdempotencyKey,
    ),
    request_body(
        content = Vec<u8>,
        content_type = "application/octet-stream",
        description = "The message body, as raw bytes."
    ),
    responses(
        (status = 201, description = "The message was added to the queue", body = SentMessage),
        (status = 409, description = "`queue-full`"),
        (status = 413, description = "`value-too-large`"),
    )
)]
pub(crate) async fn send(
    caller: Caller,
    queue: Resource,
    Query(params): Query<SendParams>,
    Idempotent(rest, body): Idempotent<Body>,
) -> Result<Response, Problem> {
    let delay = delay_lease(&rest, params.delay)?;
    let value = body::read_value(&rest, body).await?;
    let QueueKeys {
        messages, holds, ..
    } = QueueKeys::new(&queue);
    let id_at = messages.len();
    let send = Send {
        messages,
        holds,
        value,
        delay,
    };
    let (revision, outcome) = rest
        .handle()
        .run(caller.0, send)
        .await
        .map_err(Problem::from_write_error)?;
    let SendOutcome::Sent(message) = outcome else {
        return Err(queue_full(&queue));
    };
    let message = String::from_utf8_lossy(&message[id_at..]).into_owned();
    Ok(reply(
        StatusCode::CREATED,
        revision,
        [],
        &SentMessage {
            message,
            revision: revision.get(),
        },
    ))
}

pub(crate) fn queue_full(queue: &Resource) -> Problem {
    let detail = format!(
        "queue {} has reached its limit of {MESSAGES_MAX} messages (a large message counts as one \
         extra for each full KiB); wait for consumers to process some",
        queue.name
    );
    Problem::new(Kind::QueueFull, detail)
}

fn delay_lease(
    rest: &Rest,
    delay: Option<ApiDuration>,
) -> Result<Option<recipes::session::OpenSession>, Problem> {
    let Some(delay) = delay else { return Ok(None) };
    let lease = rest.handle().leases().new_lease(seconds("delay", delay)?);
    lease.map(Some).map_err(Problem::from_write_error)
}

/// Take a message from a queue. Delivers the oldest available message and marks it as in flight,
/// which hides it from other consumers. If you disconnect before the response is sent, the message
/// becomes available again.
#[utoipa::path(
    post,
    path = "/queues/{name}/claims",
    operation_id = "takeMessage",
    tag = "queues",
    params(
        (
            "name" = String,
            Path,
            description = "The queue name. Encode any slashes as `%2F`.",
            example = "jobs"
        ),
        IfLock,
        IdempotencyKey,
    ),
    request_body = TakeRequest,
    responses(
        (
            status = 201,
            description = "A message was delivered",
            body = Delivery,
            headers(("Location" = String, description = "The URL path of the delivery"))
        ),
        (status = 204, description = "No message became available before `wait` ran out"),
        (status = 404, description = "`session-not-found`"),
        (status = 409, description = "`queue-full`"),
    )
)]
pub(crate) async fn take(
    Plain(caller, queue): Plain,
    Idempotent(rest, Json(request)): Idempotent<Json<TakeRequest>>,
) -> Result<Response, Problem> {
    let wait = wait::in_body(&rest, request.wait)?;
    let consumer_attempts_max = checked_attempts(request.max_attempts)?;
    let session = delivery_session(&rest, &queue.namespace, request.session, request.ttl).await?;
    let QueueKeys {
        messages,
        holds,
        dead,
        unhandled,
        attempts_max,
    } = QueueKeys::new(&queue);
    let id_at = messages.len();
    let take = Take {
        messages,
        holds,
        dead,
        attempts_max,
        consumer_attempts_max,
        unhandled,
        session: session.clone(),
    };
    let taken = Box::pin(queue::take(
        &rest.coordinator,
        caller.identity(),
        take,
        wait,
    ))
    .await;
    let (revision, mut outcome) = taken.map_err(|error| match error.limit() {
        Some(limit @ (node::Limit::WaitQueueSize | node::Limit::WriteWork)) => {
            let detail = format!(
                "can't take a message because queue {} is too large; delete some of its keys",
                queue.name
            );
            Problem::new(Kind::QueueFull, detail).by_limit(limit)
        }
        _ => Problem::from_write_error(error),
    })?;
    if let TakeOutcome::Taken { hold, .. } = &outcome
        && !renew_if_retried(&rest, &caller, &session, hold.lease).await?
    {
        outcome = TakeOutcome::Over;
    }
    match outcome {
        TakeOutcome::Taken {
            message,
            hold,
            attempt,
        } => {
            let shown = RequestedEncoding::Auto.show(&message.value);
            let name = String::from_utf8_lossy(&message.key[id_at..]).into_owned();
            let delivery = Delivery {
                claim: format!("{name}.{}", hold.create_revision),
                message: name,
                value: shown.value,
                encoding: shown.encoding,
                attempt,
                token: hold.create_revision.get(),
                session: SessionId::from_lease(hold.lease).to_string(),
                lifetime: timing_of_key(&rest, &hold),
                revision: revision.get(),
            };
            let location = format!(
                "{}/claims/{}",
                queue.url(),
                recipes::names::escape_in_path(&delivery.claim)
            );
            Ok(reply(
                StatusCode::CREATED,
                revision,
                [(LOCATION, location)],
                &delivery,
            ))
        }
        TakeOutcome::Empty { .. } => Ok(StatusCode::NO_CONTENT.into_response()),
        TakeOutcome::NoSession(why) => Err(wait::absent(&session, why)),
        TakeOutcome::Over => {
            let detail = format!(
                "an earlier attempt at this request took a message from queue \
                 {}, but that delivery has since ended",
                queue.name
            );
            Err(Problem::new(Kind::ClaimNotFound, detail))
        }
    }
}

/// Returns the session that will own a delivery, which is either an existing one or a new one.
async fn delivery_session(
    rest: &Rest,
    namespace: &Namespace,
    session: Option<String>,
    ttl: Option<ApiDuration>,
) -> Result<recipes::session::Session, Problem> {
    let delivery_session = match (session, ttl) {
        (Some(_), Some(_)) => {
            return Err(Problem::invalid(
                "specify either `ttl` or `session`, not both",
            ));
        }
        (Some(id), None) => open_session(rest, namespace, SessionId::parse(&id)?).await?,
        (None, Some(ttl)) => {
            ttl.within("ttl", Duration::from_secs(1), LEASE_MAX)
                .map_err(Problem::invalid)?;
            SessionRequest {
                ttl: Some(ttl),
                ..SessionRequest::default()
            }
            .with_claim(namespace)?
        }
        (None, None) => {
            let detail = "either `ttl` (the visibility timeout, such as \"60s\") or `session` is \
                 required";
            return Err(Problem::invalid(detail));
        }
    };
    session::resolve(&rest.coordinator, delivery_session).map_err(Problem::from_write_error)
}

/// Acknowledge a message. Marks the message as processed and removes it from the queue.
#[utoipa::path(
    delete,
    path = "/queues/{name}/claims/{claim}",
    operation_id = "ackMessage",
    tag = "queues",
    params(
        (
            "name" = String,
            Path,
            description = "The queue name. Encode any slashes as `%2F`.",
            example = "jobs"
        ),
        (
            "claim" = String,
            Path,
            description = "The delivery ID, returned as `claim` when you took the message.",
            example = "0000000000001842.1845"
        ),
    ),
    responses(
        (status = 204, description = "The message was removed from the queue"),
        (
            status = 404,
            description = "`claim-not-found`: the delivery has already ended, because the \
                 message was acknowledged, returned, or made available again"
        ),
    )
)]
pub(crate) async fn ack(
    State(rest): State<Rest>,
    Plain(caller, delivery): Plain<DeliveryPath>,
) -> Result<Response, Problem> {
    settle(&rest, caller, delivery, Verdict::Done).await
}

/// Return a message to the queue. Use this when you can't process a message (a negative
/// acknowledgment, or nack). The message is redelivered after `delay`, or with exponential backoff
/// if you don't specify one.
#[utoipa::path(
    post,
    path = "/queues/{name}/claims/{claim}/nack",
    operation_id = "nackMessage",
    tag = "queues",
    params(
        (
            "name" = String,
            Path,
            description = "The queue name. Encode any slashes as `%2F`.",
            example = "jobs"
        ),
        (
            "claim" = String,
            Path,
            description = "The delivery ID, returned as `claim` when you took the message.",
            example = "0000000000001842.1845"
        ),
    ),
    request_body = NackRequest,
    responses(
        (status = 204, description = "The message was returned to the queue"),
        (
            status = 404,
            description = "`claim-not-found`: the delivery has already ended, because the \
                 message was acknowledged, returned, or made available again"
        ),
    )
)]
pub(crate) async fn nack(
    State(rest): State<Rest>,
    Plain(caller, delivery): Plain<DeliveryPath>,
    Json(request): Json<NackRequest>,
) -> Result<Response, Problem> {
    let verdict = match (request.unhandled.unwrap_or(false), request.delay) {
        (true, Some(_)) => {
            return Err(Problem::invalid(
                "specify either `unhandled` or `delay`, not both",
            ));
        }
        (true, None) => Verdict::Unhandled {
            mark: QueueKeys::new(&delivery.resource).mark(&delivery.message),
        },
        (false, None) => Verdict::Failed {
            lease: rest.handle().leases().new_id(),
        },
        (false, Some(delay)) if delay == Duration::ZERO.into() => Verdict::Return { delay: None },
        (false, delay) => Verdict::Return {
            delay: delay_lease(&rest, delay)?,
        },
    };
    settle(&rest, caller, delivery, verdict).await
}

async fn settle(
    rest: &Rest,
    caller: Caller,
    delivery: DeliveryPath,
    verdict: Verdict,
) -> Result<Response, Problem> {
    let DeliveryPath {
        resource: queue,
        message,
        token,
    } = delivery;
    let parts = QueueKeys::new(&queue);
    let settle = Settle {
        message: parts.message(&message),
        hold: parts.hold(&message),
        token,
        verdict,
    };
    let is_superseded = rest
        .handle()
        .is_token_superseded(settle.hold.clone(), token);
    let outcome = if is_superseded.map_err(Problem::from_read_error)? {
        SettleOutcome::Lost
    } else {
        let settled = rest.handle().run(caller.0, settle).await;
        settled.map_err(Problem::from_write_error)?.1
    };
    match outcome {
        SettleOutcome::Settled => Ok(StatusCode::NO_CONTENT.into_response()),
        SettleOutcome::Lost => Err(Problem::new(
            Kind::ClaimNotFound,
            format!(
                "delivery not found in queue {} for message {message}",
                queue.name
            ),
        )),
    }
}
