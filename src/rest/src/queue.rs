//! Work queues. A consumer receives messages in order, and settles them. Delivery is at least once.
//!
//! The id of a delivery is `<message>.<token>`. Because of the token, a consumer that lost its
//! delivery cannot settle the next delivery of the message.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use coordination::{ReadAt, queue, session};
use model::{Identity, KeyRange, PutRequest, RangeRequest, Revision};
use recipes::names::{Namespace, SessionId};
use recipes::queue::{
    DEAD_SUFFIX, MESSAGES_MAX, QueueKeys, Send, SendOutcome, Settle, SettleOutcome, Take,
    TakeOutcome, Verdict,
};
use recipes::{Resource, ResourceKind};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use server::{Encoded, read_range};
use utoipa::{IntoParams, ToSchema};

use crate::deletion;
use crate::lists::{Item, list_of};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::body::{self, Json};
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::duration::ApiDuration;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::path::DeliveryPath;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::resource::Named;
use crate::request::value::{Encoding, RequestedEncoding};
use crate::request::wait;
use crate::routes::{Route, routes};
use crate::session::lifetime::Lifetime;
use crate::session::new_session::open_session;
use crate::session::settings::SessionRequest;
use crate::state::Rest;

/// The operations on queues.
pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Queues);
            send: Participants, Write, Nothing, scope "acquire", audit Routine,
                retry IdempotencyKey;
            take: Participants, Write, Waiter, scope "acquire", audit Routine, retry IdempotencyKey;
            ack: Owners, Free, Nothing, scope "acquire", audit Routine, retry Harmless;
            nack: Owners, Free, Nothing, scope "acquire", audit Routine, retry Harmless;
            show: Readers, Read, Nothing, scope "read", audit Read;
            set: Writers, Write, Nothing, scope "admin", audit Change, retry Never;
            deletion::queue: Writers, Write, Nothing, scope "admin", audit Change, retry Never;
        },
        list(),
    ]
    .concat()
}

/// Longest TTL of a delivery, and longest delay.
const LEASE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// Settings of a queue. All fields are optional.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"max_attempts": 5}))]
pub(crate) struct QueueRequest {
    /// Maximum number of deliveries of a message. After that it becomes a dead letter, in the queue
    /// with this name and `.dead` at the end. Default: no limit.
    pub(crate) max_attempts: Option<u32>,
}

/// A queue.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct QueueState {
    /// Its name, namespace and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// Number of messages, including messages in flight and delayed messages.
    pub(crate) messages: i64,
    /// Number of messages in flight.
    pub(crate) in_flight: usize,
    /// Number of delayed messages.
    pub(crate) delayed: usize,
    /// Maximum number of deliveries of a message; absent without a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_attempts: Option<u64>,
    /// Name of the queue for dead letters.
    #[schema(examples("jobs.dead"))]
    pub(crate) dead_letters: String,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// A sent message.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SentMessage {
    /// Id of the message.
    #[schema(examples("0000000000001842"))]
    pub(crate) message: String,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// A request for a message. Send either `ttl` or `session`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"ttl": "60s"}))]
pub(crate) struct TakeRequest {
    /// Duration of the delivery without a keepalive: `1s` to `168h`, raised to whole seconds and to
    /// the shortest TTL of a session. The delivery gets a session of its own, which ends with it.
    pub(crate) ttl: Option<ApiDuration>,
    /// An open session, as an alternative to `ttl`. The delivery ends with the session at the
    /// latest.
    pub(crate) session: Option<String>,
    /// Longest wait for a message: up to `10m`. Default `0s`. The wait does not keep the session
    /// alive.
    pub(crate) wait: Option<ApiDuration>,
    /// Maximum number of attempts, at least 1. This request moves messages that have had so many to
    /// the dead letters. A lower setting of the queue applies too.
    pub(crate) max_attempts: Option<u32>,
}

/// A delivery of a message.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Delivery {
    /// Id of the delivery, for `…/claims/{claim}`.
    #[schema(examples("0000000000001842.1845"))]
    pub(crate) claim: String,
    /// Id of the message.
    #[schema(examples("0000000000001842"))]
    pub(crate) message: String,
    /// Content of the message.
    #[schema(value_type = String)]
    pub(crate) value: Value,
    /// Encoding of the content.
    pub(crate) encoding: Encoding,
    /// Number of deliveries of the message, with this one and without unhandled ones.
    #[schema(examples(1))]
    pub(crate) attempt: u64,
    /// Fencing token. It rises with every delivery of the message. Send it to the systems that the
    /// work changes, which must refuse lower tokens.
    #[schema(examples(1845))]
    pub(crate) token: i64,
    /// Session of the delivery. Its keepalives extend the delivery.
    #[schema(examples("694d805f7877a227"))]
    pub(crate) session: String,
    /// Lifetime of the session.
    #[serde(flatten)]
    pub(crate) lifetime: Lifetime,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// The return of a message. All fields are optional.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"delay": "10s"}))]
pub(crate) struct NackRequest {
    /// Delay before the next delivery: `1s` to `168h`, raised to whole seconds and to the shortest
    /// TTL of a session, or `0s` for none. Default: a backoff of 1 s after the first attempt, which
    /// doubles with each further one, up to 5 minutes.
    pub(crate) delay: Option<ApiDuration>,
    /// Whether no handler has seen the message. Then this delivery costs no attempt, and has no
    /// backoff. Not together with `delay`. Default false.
    #[schema(examples(true))]
    pub(crate) unhandled: Option<bool>,
}

/// TTL of a lease in seconds, from the field `field`.
fn seconds(field: &str, span: ApiDuration) -> Result<i64, Problem> {
    let span = span.within(field, Duration::from_secs(1), LEASE_MAX)?;
    let seconds = span.as_secs() + u64::from(span.subsec_nanos() > 0);
    Ok(i64::try_from(seconds).expect("the longest is a week"))
}

fn checked_attempts(max_attempts: Option<u32>) -> Result<Option<u32>, Problem> {
    if max_attempts == Some(0) {
        return Err(Problem::invalid("max_attempts must be at least 1"));
    }
    Ok(max_attempts)
}

list_of!(list, "/queues", "listQueues", "queues", Queues, QueueState);

/// Change the settings of a queue. A queue works without settings too.
#[utoipa::path(
    put,
    path = "/queues/{name}",
    operation_id = "setQueue",
    tag = "queues",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "jobs"
        ),
        IfLock
    ),
    request_body = QueueRequest,
    responses((status = 200, description = "The queue with its new settings", body = QueueState))
)]
pub(crate) async fn set(
    Guarded(rest): Guarded,
    Call(caller, queue): Call,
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
    state(&rest, &caller, &queue).await
}

/// Get a queue. The response has its settings and the number of its messages.
#[utoipa::path(
    get,
    path = "/queues/{name}",
    operation_id = "getQueue",
    tag = "queues",
    params(("name" = String, Path, description = "Its name", example = "jobs")),
    responses((
        status = 200,
        description = "The queue, with or without messages",
        body = QueueState
    ))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Call(caller, queue): Call,
) -> Result<Response, Problem> {
    state(&rest, &caller, &queue).await
}

async fn state(rest: &Rest, caller: &Identity, queue: &Resource) -> Result<Response, Problem> {
    rest.handle()
        .confirm_reads()
        .await
        .map_err(Problem::from_read_error)?;
    let revision = rest.handle().revision();
    let state = QueueState::read(rest.coordinator.at(caller, revision), queue)
        .await
        .map_err(Problem::from_read_error)?;
    Ok(reply(StatusCode::OK, revision, [], &state))
}

impl QueueState {
    async fn read(at: ReadAt<'_>, queue: &Resource) -> Result<Self, node::Error> {
        let parts = QueueKeys::new(queue);
        let meta = RangeRequest {
            serializable: true,
            ..RangeRequest::new(KeyRange::prefix(queue.meta())).at(at.revision)
        };
        let meta = read_range(at.coordinator.handle(), at.caller, meta, Encoded::Once)
            .await?
            .kvs;
        let holds = meta.iter().filter(|kv| kv.key.starts_with(&parts.holds));
        let (delayed, in_flight): (Vec<_>, Vec<_>) =
            holds.partition(|kv| recipes::queue::is_delay(&kv.value));
        let setting = meta.iter().find(|kv| kv.key == parts.attempts_max);
        Ok(Self {
            named: Named::new(queue),
            messages: at.count(parts.messages).await?,
            in_flight: in_flight.len(),
            delayed: delayed.len(),
            max_attempts: setting.and_then(|kv| std::str::from_utf8(&kv.value).ok()?.parse().ok()),
            dead_letters: queue.name.clone() + DEAD_SUFFIX,
            revision: at.revision.get(),
        })
    }
}

impl Item for QueueState {
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
        Self::read(at, &resource).await.map(Some)
    }
}

/// The parameter of [`send`].
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SendParams {
    /// Delay before the first delivery: `1s` to `168h`, raised to whole seconds and to the shortest
    /// TTL of a session
    #[param(value_type = Option<String>)]
    delay: Option<ApiDuration>,
}

/// Send a message. The message is the bytes of the body. A repetition without an `Idempotency-Key`
/// sends a second message.
#[utoipa::path(
    post,
    path = "/queues/{name}/messages",
    operation_id = "sendMessage",
    tag = "queues",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "jobs"
        ),
        SendParams,
        IfLock, IdempotencyKey,
    ),
    request_body(
        content = Vec<u8>,
        content_type = "application/octet-stream",
        description = "The message"
    ),
    responses(
        (status = 201, description = "The message is in the queue", body = SentMessage),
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
        let detail = format!(
            "{}: the queue has {MESSAGES_MAX} messages, where each KiB counts as another one; \
             consumers have to settle some first",
            queue.name
        );
        return Err(Problem::new(Kind::QueueFull, detail));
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

fn delay_lease(
    rest: &Rest,
    delay: Option<ApiDuration>,
) -> Result<Option<recipes::session::OpenSession>, Problem> {
    let Some(delay) = delay else { return Ok(None) };
    let lease = rest.handle().leases().new_lease(seconds("delay", delay)?);
    lease.map(Some).map_err(Problem::from_write_error)
}

/// Take a message. The oldest available message is in flight from now on. If the consumer
/// disconnects before the response, the message is available again.
#[utoipa::path(
    post,
    path = "/queues/{name}/claims",
    operation_id = "takeMessage",
    tag = "queues",
    params(
        ("name" = String, Path, description = "Its name", example = "jobs"),
        IfLock,
        IdempotencyKey
    ),
    request_body = TakeRequest,
    responses(
        (
            status = 201,
            description = "A delivery of a message",
            body = Delivery,
            headers(("Location" = String, description = "The delivery"))
        ),
        (status = 204, description = "No message until the end of the wait"),
        (status = 404, description = "`session-not-found`"),
        (status = 409, description = "`queue-full`"),
    )
)]
pub(crate) async fn take(
    Call(caller, queue): Call,
    Idempotent(rest, Json(request)): Idempotent<Json<TakeRequest>>,
) -> Result<Response, Problem> {
    let wait = wait::in_body(request.wait)?;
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
    let taken = rest
        .unless_stopping(queue::take(&rest.coordinator, caller.0, take, wait))
        .await?;
    let (revision, outcome) = taken.map_err(|error| match error.limit() {
        Some(limit @ (node::Limit::WaitQueueSize | node::Limit::WriteWork)) => {
            let detail = format!(
                "{}: the queue has too many messages to take one; delete some of its keys",
                queue.name
            );
            Problem::new(Kind::QueueFull, detail).by_limit(limit)
        }
        _ => Problem::from_write_error(error),
    })?;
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
                lifetime: Lifetime::from_key(&rest, &hold),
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
            let detail = format!("{}: the delivery of this request has ended", queue.name);
            Err(Problem::new(Kind::ClaimNotFound, detail))
        }
    }
}

/// The session for a delivery: an open one, or a new one.
async fn delivery_session(
    rest: &Rest,
    namespace: &Namespace,
    session: Option<String>,
    ttl: Option<ApiDuration>,
) -> Result<recipes::session::Session, Problem> {
    let delivery_session = match (session, ttl) {
        (Some(_), Some(_)) => return Err(Problem::invalid("send either ttl or session, not both")),
        (Some(id), None) => open_session(rest, namespace, SessionId::parse(&id)?).await?,
        (None, Some(ttl)) => {
            ttl.within("ttl", Duration::from_secs(1), LEASE_MAX)?;
            SessionRequest {
                ttl: Some(ttl),
                ..SessionRequest::default()
            }
            .with_claim(namespace)?
        }
        (None, None) => {
            let detail = "send ttl, the visibility timeout, such as \"60s\"; or send session";
            return Err(Problem::invalid(detail));
        }
    };
    session::resolve(&rest.coordinator, delivery_session).map_err(Problem::from_write_error)
}

/// Acknowledge a message. This removes it from the queue.
#[utoipa::path(
    delete,
    path = "/queues/{name}/claims/{claim}",
    operation_id = "ackMessage",
    tag = "queues",
    params(
        ("name" = String, Path, description = "Its name", example = "jobs"),
        ("claim" = String, Path, description = "The delivery", example = "0000000000001842.1845"),
    ),
    responses(
        (status = 204, description = "The message is removed"),
        (
            status = 404,
            description = "`claim-not-found`: the delivery has ended; the message was settled, or \
                is available again"
        ),
    )
)]
pub(crate) async fn ack(
    State(rest): State<Rest>,
    Call(caller, delivery): Call<DeliveryPath>,
) -> Result<Response, Problem> {
    settle(&rest, caller, delivery, Verdict::Done).await
}

/// Return a message to the queue. It is delivered again after a backoff, or after `delay`.
#[utoipa::path(
    post,
    path = "/queues/{name}/claims/{claim}/nack",
    operation_id = "nackMessage",
    tag = "queues",
    params(
        ("name" = String, Path, description = "Its name", example = "jobs"),
        ("claim" = String, Path, description = "The delivery", example = "0000000000001842.1845"),
    ),
    request_body = NackRequest,
    responses(
        (status = 204, description = "The message is in the queue again"),
        (
            status = 404,
            description = "`claim-not-found`: the delivery has ended; the message was settled, or \
                is available again"
        ),
    )
)]
pub(crate) async fn nack(
    State(rest): State<Rest>,
    Call(caller, delivery): Call<DeliveryPath>,
    Json(request): Json<NackRequest>,
) -> Result<Response, Problem> {
    let verdict = match (request.unhandled.unwrap_or(false), request.delay) {
        (true, Some(_)) => {
            return Err(Problem::invalid("send either unhandled or delay, not both"));
        }
        (true, None) => {
            let marks = QueueKeys::new(&delivery.resource).unhandled;
            let mark = [&marks[..], delivery.message.as_bytes()].concat().into();
            Verdict::Unhandled { mark }
        }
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
    let (_, outcome): (Revision, _) = rest
        .handle()
        .run(caller.0, settle)
        .await
        .map_err(Problem::from_write_error)?;
    match outcome {
        SettleOutcome::Settled => Ok(StatusCode::NO_CONTENT.into_response()),
        SettleOutcome::Lost => Err(Problem::new(
            Kind::ClaimNotFound,
            format!("{}: there is no such delivery of {message}", queue.name),
        )),
    }
}
