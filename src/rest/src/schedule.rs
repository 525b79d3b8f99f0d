//! Schedules: whenever one is due, a message goes to a queue, and a worker takes it there.
//!
//! The leader of the cluster sends the messages (`node`). This file only checks, stores and shows
//! schedules.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use coordination::ReadAt;
use coordination::schedule::{Cron, CronError};
use model::{Identity, KeyRange, RangeRequest, Revision};
use percent_encoding::percent_decode_str;
use recipes::names::escape;
use recipes::schedule::{ScheduleSpec, SetSchedule};
use recipes::{Resource, ResourceKind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::lists::{Item, list_of};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::call::Call;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::reply::reply;
use crate::request::resource::Named;
use crate::request::timestamp::Timestamp;
use crate::routes::{Route, routes};
use crate::state::Rest;

/// The operations on schedules.
pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Schedules);
            set: Participants, Write, Nothing, scope "acquire", audit Change, retry IdempotencyKey;
            show: Readers, Read, Nothing, scope "read", audit Read;
            delete: Participants, Write, Nothing, scope "acquire", audit Change, retry Never;
        },
        list(),
    ]
    .concat()
}

/// Default time zone.
const TIME_ZONE_DEFAULT: &str = "UTC";

/// Settings of a schedule.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"cron": "0 3 * * *"}))]
pub(crate) struct ScheduleRequest {
    /// Due times in the five fields of crontab(5): minute, hour, day of month, month, day
    /// of week. `L`, `W`, `#`, `?` and names such as `@daily` work too. With six fields, the first
    /// one is the second, and an expression with other days in Spring or Quartz is refused.
    /// Required unless `paused` is the only field.
    pub(crate) cron: Option<String>,
    /// IANA name of the time zone, such as `Europe/Berlin`, or an offset, such as `+02:00`. Default
    /// `UTC`.
    pub(crate) time_zone: Option<String>,
    /// Queue for the messages. Default: the queue with the name of the schedule.
    pub(crate) queue: Option<String>,
    /// Whether the schedule is paused. It skips the due times of a pause. Without this field the
    /// state stays as it is. Send it alone to pause or resume an existing schedule.
    pub(crate) paused: Option<bool>,
}

/// A schedule.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Schedule {
    /// Its name, namespace and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// Due times, as in crontab(5).
    pub(crate) cron: String,
    /// Time zone of the due times.
    pub(crate) time_zone: String,
    /// Whether it is paused.
    pub(crate) paused: bool,
    /// Queue for the messages.
    pub(crate) queue: String,
    /// Next due time; null during a pause.
    pub(crate) next_at: Option<Timestamp>,
    /// Due time of the last message; null before the first message.
    pub(crate) last_at: Option<Timestamp>,
    /// Number of due times without a message, because the previous one was still open or the
    /// cluster was down (up to 10,000 for each outage), and of failed messages that the next one
    /// replaced.
    pub(crate) skipped: u64,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

impl Schedule {
    fn new(schedule: &Resource, known: recipes::schedule::Schedule, revision: Revision) -> Self {
        Self {
            named: Named::new(schedule),
            cron: known.cron,
            time_zone: known.time_zone,
            paused: known.paused,
            queue: percent_decode_str(&known.queue)
                .decode_utf8_lossy()
                .into_owned(),
            next_at: known.next_at_ms.and_then(Timestamp::from_ms),
            last_at: known.last_at_ms.and_then(Timestamp::from_ms),
            skipped: known.skipped,
            revision: revision.get(),
        }
    }
}

impl Item for Schedule {
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
        let known = at.key(resource.etcd_name().into()).await?;
        Ok(known
            .and_then(|kv| recipes::schedule::Schedule::read(&kv.value))
            .map(|known| Self::new(&resource, known, at.revision)))
    }
}

list_of!(
    list,
    "/schedules",
    "listSchedules",
    "schedules",
    Schedules,
    Schedule
);

/// Set a schedule. This creates or changes it. All replicas of a service may send the same request
/// at their start: the same times do not change `next_at`.
///
/// At each due time a message goes to the queue. Its value is the due time. While a message is in
/// the queue or with a worker, the schedule skips further messages and counts them in `skipped`. A
/// message that has failed gets no further attempt once the next one is due.
///
/// If the change to daylight saving time skips a local time, the message comes at the change. If a
/// local time occurs twice, the message comes the first time. If the hour field begins with `*`, it
/// comes at every matching time of the clock.
#[utoipa::path(
    put,
    path = "/schedules/{name}",
    operation_id = "setSchedule",
    tag = "schedules",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "nightly"
        ),
        IfLock, IdempotencyKey,
    ),
    request_body = ScheduleRequest,
    responses(
        (status = 201, description = "The new schedule", body = Schedule),
        (status = 200, description = "The schedule existed already", body = Schedule),
        (status = 404, description = "`not-found`: there is no schedule to pause or resume"),
        (status = 412, description = "`version-conflict`: a pause or resumption met a change"),
    )
)]
pub(crate) async fn set(
    Call(caller, schedule): Call,
    Idempotent(rest, Json(request)): Idempotent<Json<ScheduleRequest>>,
) -> Result<Response, Problem> {
    let ScheduleRequest {
        mut cron,
        mut time_zone,
        mut queue,
        paused,
    } = request;
    let keeps_definition = matches!(
        (&cron, &time_zone, &queue, paused),
        (None, None, None, Some(_))
    );
    if keeps_definition {
        let known = find(&rest, &caller, &schedule).await?;
        (cron, time_zone, queue) = (Some(known.cron), Some(known.time_zone), Some(known.queue));
    }
    let refusal = |error: CronError| Problem::invalid(error.to_string());
    let cron = cron.ok_or_else(|| refusal(CronError::Fields))?;
    let time_zone = time_zone.unwrap_or_else(|| TIME_ZONE_DEFAULT.to_owned());
    let now_ms = rest.handle().cluster_clock_ms();
    let next_at_ms = Cron::parse(&cron, &time_zone)
        .map_err(refusal)?
        .next(now_ms);
    let next_at_ms = next_at_ms.ok_or_else(|| refusal(CronError::Never))?;
    let queue = queue.unwrap_or_else(|| schedule.name.clone());
    let queue = Resource::new(schedule.namespace.clone(), ResourceKind::Queues, &queue)
        .map_err(|reason| Problem::invalid_field("queue", reason))?;
    let queue = escape(&queue.name);
    let spec = Some(ScheduleSpec {
        cron,
        time_zone,
        queue,
        paused,
        keeps_definition,
        next_at_ms,
        now_ms,
    });
    let set = SetSchedule {
        key: schedule.etcd_name().into(),
        spec,
    };
    let (revision, outcome) = rest
        .handle()
        .run(caller.0, set)
        .await
        .map_err(Problem::from_write_error)?;
    let status = if outcome.is_new {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    let known = outcome.schedule.ok_or_else(|| {
        let detail = "another client has just changed the schedule; send a new request";
        Problem::new(Kind::VersionConflict, detail)
    })?;
    Ok(reply(
        status,
        revision,
        [],
        &Schedule::new(&schedule, known, revision),
    ))
}

/// Get a schedule.
#[utoipa::path(
    get,
    path = "/schedules/{name}",
    operation_id = "getSchedule",
    tag = "schedules",
    params(("name" = String, Path, description = "Its name", example = "nightly")),
    responses(
        (status = 200, description = "The schedule with its next due time", body = Schedule),
        (status = 404, description = "`not-found`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Call(caller, schedule): Call,
) -> Result<Response, Problem> {
    let found = find(&rest, &caller, &schedule).await?;
    Ok(reply(
        StatusCode::OK,
        Revision::new(found.revision),
        [],
        &found,
    ))
}

async fn find(rest: &Rest, caller: &Identity, schedule: &Resource) -> Result<Schedule, Problem> {
    let range = RangeRequest::new(KeyRange::Single(schedule.etcd_name().into()));
    let read = rest
        .handle()
        .range(caller, range)
        .await
        .map_err(Problem::from_read_error)?;
    let known = read
        .kvs
        .first()
        .and_then(|kv| recipes::schedule::Schedule::read(&kv.value))
        .ok_or_else(|| {
            Problem::new(
                Kind::NotFound,
                format!("there is no schedule {}", schedule.name),
            )
            .seen_at(read.revision)
        })?;
    Ok(Schedule::new(schedule, known, read.revision))
}

/// Delete a schedule. This includes its open message.
#[utoipa::path(
    delete,
    path = "/schedules/{name}",
    operation_id = "deleteSchedule",
    tag = "schedules",
    params(("name" = String, Path, description = "Its name", example = "nightly"), IfLock),
    responses((status = 204, description = "The schedule does not exist"))
)]
pub(crate) async fn delete(
    Guarded(rest): Guarded,
    Call(caller, schedule): Call,
) -> Result<Response, Problem> {
    let set = SetSchedule {
        key: schedule.etcd_name().into(),
        spec: None,
    };
    rest.handle()
        .run(caller.0, set)
        .await
        .map_err(Problem::from_write_error)?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
