//! Defines the documents for queues, their messages, and schedules.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::{Encoding, Lifetime, Named, Timestamp};

/// A queue's settings and message counts.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct QueueState {
    /// The queue's name, namespace, and path.
    #[serde(flatten)]
    pub named: Named,
    /// The total number of messages, including those that are in flight or delayed.
    pub messages: i64,
    /// The number of messages that consumers have taken but not yet acknowledged or returned.
    pub in_flight: usize,
    /// The number of messages waiting for a delay to pass.
    pub delayed: usize,
    /// How many times a message can be delivered. Omitted if there's no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u64>,
    /// The name of the dead-letter queue, which receives messages that run out of attempts.
    #[schema(examples("jobs.dead"))]
    pub dead_letters: String,
    /// The store revision of this response.
    pub revision: i64,
}

/// The result of sending a message.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct SentMessage {
    /// The message ID.
    #[schema(examples("0000000000001842"))]
    pub message: String,
    /// The store revision of this response.
    pub revision: i64,
}

/// A message that has been delivered to a consumer.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Delivery {
    /// The delivery ID. Use it in `…/claims/{claim}` to acknowledge or return the message.
    #[schema(examples("0000000000001842.1845"))]
    pub claim: String,
    /// The message ID.
    #[schema(examples("0000000000001842"))]
    pub message: String,
    /// The message body.
    #[schema(value_type = String)]
    pub value: Value,
    /// How `value` is encoded.
    pub encoding: Encoding,
    /// How many times the message has been delivered, including this time. Deliveries returned as
    /// `unhandled` don't count.
    #[schema(examples(1))]
    pub attempt: u64,
    /// The fencing token, which increases each time the message is delivered. Send it with every
    /// write you make while processing the message, and have the receiving system reject any token
    /// lower than the highest it has seen.
    #[schema(examples(1845))]
    pub token: i64,
    /// The ID of the session that owns the delivery. Send keepalives for this session to get more
    /// time to process the message.
    #[schema(examples("694d805f7877a227"))]
    pub session: String,
    /// The session's TTL and keepalive timing.
    #[serde(flatten)]
    pub lifetime: Lifetime,
    /// The store revision of this response.
    pub revision: i64,
}

/// A schedule, which sends a message to a queue at the times given by a cron expression.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    /// The schedule's name, namespace, and path.
    #[serde(flatten)]
    pub named: Named,
    /// When the schedule runs, as a crontab(5) expression.
    pub cron: String,
    /// The time zone in which `cron` is evaluated.
    pub time_zone: String,
    /// Whether the schedule is paused.
    pub paused: bool,
    /// The queue that receives the schedule's messages.
    pub queue: String,
    /// When the next run is due, or `null` if the schedule is paused.
    pub next_at: Option<Timestamp>,
    /// When the most recent message was due, or `null` if none has been sent yet.
    pub last_at: Option<Timestamp>,
    /// The number of runs skipped because the previous run's message was still outstanding or the
    /// cluster was down. At most 10,000 runs are counted per outage. A run also counts as skipped
    /// if its message failed and was replaced by the next run's message.
    pub skipped: u64,
    /// The store revision of this response.
    pub revision: i64,
}
