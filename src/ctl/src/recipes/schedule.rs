//! Implements the `schedule` command. A schedule tells the cluster to enqueue messages at set
//! times.

use client::Method;
use rest_model::Schedule as ScheduleDocument;
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Schedule;
use crate::recipes::rest::{call, escaped, get, list, request, send_with_key, show, show_each};

pub(crate) async fn run(context: &Context, task: &Schedule) -> Result<(), Exit> {
    let path = |name: &str| format!("schedules/{}", escaped(name));
    let json = match task {
        Schedule::List => return show_each(context, list(context, "schedules").await?, line),
        Schedule::Get { name } => call(context, Method::GET, &path(name), None).await?,
        Schedule::Set {
            name,
            cron,
            time_zone,
            queue,
        } => {
            let known = match get::<ScheduleDocument>(context, &path(name)).await {
                Err(exit) if exit.is_absent() => None,
                known => Some(known?),
            };
            let known = known.as_ref();
            let body = json!({
                "cron": cron,
                "time_zone": time_zone.as_ref().or(known.map(|known| &known.time_zone)),
                "queue": queue.as_ref().or(known.map(|known| &known.queue)),
            });
            send_with_key(request(context, Method::PUT, &path(name))?.json(&body)).await?
        }
        Schedule::Pause { name } => pause(context, &path(name), true).await?,
        Schedule::Resume { name } => pause(context, &path(name), false).await?,
        Schedule::Delete { name } => {
            call(context, Method::DELETE, &path(name), None).await?;
            return Ok(());
        }
    };
    show(context, json, line)
}

async fn pause(context: &Context, path: &str, paused: bool) -> Result<Value, Exit> {
    let body = json!({ "paused": paused });
    send_with_key(request(context, Method::PUT, path)?.json(&body)).await
}

fn line(schedule: &ScheduleDocument) -> String {
    let next = schedule
        .next_at
        .map_or_else(|| "paused".to_owned(), |time| time.to_string());
    format!(
        "{}, {}, {}, queue {}, next {next}\n",
        schedule.named.name, schedule.cron, schedule.time_zone, schedule.queue
    )
}
