//! Runs the commands for the SDK's test helper.

use std::time::{Duration, UNIX_EPOCH};

use quorate_client::testing::Member;
use quorate_client::{Error, Quorate, Result};

use crate::command::Command;

pub(crate) async fn start() -> Result<Member> {
    Member::start().await.map_err(invalid)
}

pub(crate) async fn act(member: &mut Option<Member>, q: &Quorate, c: &Command) -> Result<()> {
    let running = member.as_ref().expect("a test member");
    let name = c.text("name");
    match c.text("action") {
        "lose_lock" => running.lose_lock(q, name).await,
        "lose_leadership" => running.lose_leadership(q, name).await,
        "fire_tick" => match c.get("due") {
            Some(due) => {
                let due = UNIX_EPOCH + Duration::from_secs(due);
                running.fire_tick_at(q, name, due).await
            }
            None => running.fire_tick(q, name).await,
        },
        "start_outage" => running.start_outage().map_err(invalid),
        "end_outage" => running.end_outage().map_err(invalid),
        "close" => {
            *member = None;
            Ok(())
        }
        other => panic!("unknown action {other}"),
    }
}

fn invalid(error: std::io::Error) -> Error {
    Error::Invalid(error.to_string())
}
