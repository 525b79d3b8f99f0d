//! Serves schedules. When a schedule is due, a message is sent to a queue for a worker to pick up.
//!
//! The cluster's leader sends those messages (see `node`). This module only validates, stores, and
//! shows schedules.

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
use rest_model::{Named, Schedule, Timestamp};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::lists::{Item, list_of};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::plain::Plain;
use crate::request::reply::reply;
use crate::routes::{Route, routes};
use crate::state::Rest;

pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Schedules);
            set =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Change, retry: IdempotencyKey;
            show =>
                callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
            delete =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Change, retry: Never;
        },
        list(),
    ]
    .concat()
}

const TIME_ZONE_DEFAULT: &str = "UTC";

/// A request to create or update a schedule.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"cron": "0 3 * * *"}))]
pub(crate) struct ScheduleRequest {
    /// When to run, as a five-field crontab(5) expression: minute, hour, day of month, month, and
    /// day of week. `L`, `W`, `#`, `?`, and shortcuts such as `@daily` are also supported. You can
    /// add a sixth field at the start for seconds, but six-field expressions are rejected if Spring
    /// or Quartz would run them on different days than Quorate would. Required unless you send only
    /// `paused`.
    pub(crate) cron: Option<String>,
    /// The time zone for `cron`, as an IANA name such as `Europe/Berlin` or an offset such as
    /// `+02:00`. Defaults to `UTC`.
    pub(crate) time_zone: Option<String>,
    /// The queue to send messages to. Defaults to the queue with the same name as the schedule.
    pub(crate) queue: Option<String>,
    /// Whether the schedule is paused. Runs that come due while it's paused are skipped. Send this
    /// field on its own to pause or resume an existing schedule, or omit it to keep the current
    /// state.
    pub(crate) paused: Option<bool>,
}

fn describe(
    schedule: &Resource,
    known: recipes::schedule::Schedule,
    revision: Revision,
) -> Schedule {
    Schedule {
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

impl Item for Schedule {
    async fn read(
        at: ReadAt<'_>,
        _: &Rest,
        resource: Resource,
    ) -> Result<Option<Self>, node::Error> {
        let known = at.key(resource.etcd_name().into()).await?;
        Ok(known
            .and_then(|kv| recipes::schedule::Schedule::read(&kv.value))
            .map(|known| describe(&resource, known, at.revision)))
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

/// Create or update a schedule. Every replica of a service can safely send the same request at
/// startup, because `next_at` doesn't change unless the timing does.
///
/// Each time the schedule is due, it sends a message containing the due time to its queue. If the
/// previous message is still queued or being processed, the run is skipped and counted in
/// `skipped`. A failed message isn't retried once the next run is due.
///
/// If daylight saving time skips over a scheduled time, the message is sent when the clocks change.
/// If a time occurs twice, the message is sent only the first time. These two rules don't apply if
/// the hour field starts with `*` or `0/`, in which case the schedule runs whenever the local time
/// matches.
#[utoipa::path(
    put,
    path = "/schedules/{name}",
    operation_id = "setSchedule",
    tag = "schedules",
    params(
        (
            "name" = String,
            Path,
            description = "The schedule name. Encode any slashes as `%2F`.",
            example = "nightly"
        ),
        IfLock, IdempotencyKey,
    ),
    request_body = ScheduleRequest,
    responses(
        (status = 201, description = "The schedule was created", body = Schedule),
        (
            status = 200,
            description = "The schedule already existed and now has the requested \
             settings",
            body = Schedule
        ),
        (
            status = 404,
            description = "`not-found`: the schedule you tried to pause or resume \
             doesn't exist"
        ),
        (
            status = 412,
            description = "`version-conflict`: another client changed the schedule \
             while you were pausing or resuming it"
        ),
    )
)]
pub(crate) async fn set(
    Plain(caller, schedule): Plain,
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
    let queue = escape(&queue.name).into_owned();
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
        let detail = "another client changed the schedule at the same time; try again with a new \
             request";
        Problem::new(Kind::VersionConflict, detail)
    })?;
    Ok(reply(
        status,
        revision,
        [],
        &describe(&schedule, known, revision),
    ))
}

/// Get a schedule. Returns the schedule's settings and when it will run next.
#[utoipa::path(
    get,
    path = "/schedules/{name}",
    operation_id = "getSchedule",
    tag = "schedules",
    params(
        (
            "name" = String,
            Path,
            description = "The schedule name. Encode any slashes as `%2F`.",
            example = "nightly"
        ),
    ),
    responses(
        (status = 200, description = "The schedule", body = Schedule),
        (status = 404, description = "`not-found`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Plain(caller, schedule): Plain,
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
                format!("schedule {} not found", schedule.name),
            )
            .seen_at(read.revision)
        })?;
    Ok(describe(schedule, known, read.revision))
}

/// Delete a schedule. Also deletes the schedule's outstanding message, if there is one.
#[utoipa::path(
    delete,
    path = "/schedules/{name}",
    operation_id = "deleteSchedule",
    tag = "schedules",
    params(
        (
            "name" = String,
            Path,
            description = "The schedule name. Encode any slashes as `%2F`.",
            example = "nightly"
        ),
        IfLock,
    ),
    responses((status = 204, description = "The schedule was deleted, or didn't exist"))
)]
pub(crate) async fn delete(
    Guarded(rest): Guarded,
    Plain(caller, schedule): Plain,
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
