//! Serves the operation that moves a dead letter back to its queue.

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use model::ClusterVersion;
use recipes::Resource;
use recipes::dead_letter::{RetryLetter, RetryOutcome};
use recipes::queue::{DEAD_SUFFIX, QueueKeys};
use rest_model::SentMessage;

use crate::problem::{Kind, Problem};
use crate::queue::queue_full;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::path::MessagePath;
use crate::request::plain::Plain;
use crate::request::reply::reply;

/// Retry a dead letter. Atomically moves a message from the dead-letter queue to the back of its
/// original queue, where it gets a new ID and its attempts start over. You need permission to use
/// both queues.
#[utoipa::path(
    post,
    path = "/queues/{name}/dead-letters/{message}/retry",
    operation_id = "retryDeadLetter",
    tag = "queues",
    params(
        (
            "name" = String,
            Path,
            description = "The original queue's name, without `.dead`. Encode any slashes as \
                 `%2F`.",
            example = "jobs"
        ),
        (
            "message" = String,
            Path,
            description = "The message ID, which stays the same when a message becomes a dead \
                 letter.",
            example = "0000000000001842"
        ),
        IdempotencyKey,
    ),
    responses(
        (status = 201, description = "The message is back in its queue", body = SentMessage),
        (status = 404, description = "`message-not-found`"),
        (
            status = 409,
            description = "`in-use`: a consumer has taken the dead letter; `queue-full`; \
                 `cluster-version-too-low`"
        ),
    )
)]
pub(crate) async fn retry(
    Plain(caller, MessagePath { resource, message }): Plain<MessagePath>,
    Idempotent(rest, _): Idempotent<Body>,
) -> Result<Response, Problem> {
    if rest.handle().cluster().cluster_version() < ClusterVersion::V2 {
        return Err(Problem::new(
            Kind::ClusterVersionTooLow,
            "retrying a dead letter requires cluster version 2, which takes effect an hour after \
             every member has been upgraded from 0.1",
        ));
    }
    let dead = Resource {
        name: resource.name.clone() + DEAD_SUFFIX,
        ..resource.clone()
    };
    let keys = QueueKeys::new(&dead);
    let messages = resource.prefix();
    let id_at = messages.len();
    let command = RetryLetter {
        letter: keys.message(&message),
        hold: keys.hold(&message),
        mark: keys.mark(&message),
        messages,
    };
    let ran = rest.handle().run(caller.0, command).await;
    let (revision, outcome) = ran.map_err(Problem::from_write_error)?;
    let letter = format!("message {message} in queue {}", dead.name);
    match outcome {
        RetryOutcome::Moved(key) => {
            let sent = SentMessage {
                message: String::from_utf8_lossy(&key[id_at..]).into_owned(),
                revision: revision.get(),
            };
            Ok(reply(StatusCode::CREATED, revision, [], &sent))
        }
        RetryOutcome::Gone => {
            let advice = if resource.name.ends_with(DEAD_SUFFIX) {
                "name the original queue, without .dead"
            } else {
                "it may have been retried or deleted, or still be in the original queue"
            };
            let detail = format!("{letter} not found; {advice}");
            Err(Problem::new(Kind::MessageNotFound, detail))
        }
        RetryOutcome::InFlight => {
            let detail = format!("{letter} can't be retried while a consumer has it");
            Err(Problem::new(Kind::InUse, detail))
        }
        RetryOutcome::Full => Err(queue_full(&resource)),
    }
}
