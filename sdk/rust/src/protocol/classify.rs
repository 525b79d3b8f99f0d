//! Decides what a response or a stream's line means. A proxy may answer anything with a 200, so only
//! a member's response counts.
//!
//! The test cases are in `sdk/tests/responses.json`.

use http::StatusCode;
use http::header::CONTENT_TYPE;
use http::response::Parts;
use serde_json::Value;

use super::decision::Cause;
use super::event::Event;
use super::failure::Failure;
use super::request::parse;
use crate::error::{Error, Problem};

pub(super) const STREAM_TYPE: &str = "application/x-ndjson";

/// What a successful response to a request looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected<'a> {
    Call,
    /// A stream of events from this path.
    Stream(&'a str),
    /// The request is outside `/v1`, where members don't mark their responses.
    Other,
}

/// Returns whether [`classify`] needs the body of a response with this status.
pub(super) fn is_error(status: StatusCode) -> bool {
    !status.is_success() && status != StatusCode::NOT_MODIFIED
}

pub(super) fn classify(expected: Expected<'_>, head: &Parts, body: &[u8]) -> Result<(), Failure> {
    if is_error(head.status) {
        return Err(classify_error(head, body));
    }
    let revision = head.headers.get("revision");
    let revision = revision.and_then(|it| it.to_str().ok()?.parse::<u64>().ok());
    if expected != Expected::Other && revision.is_none() {
        return Err(Failure::broken(format!(
            "got a {} without a member's Revision header; a proxy may have answered, or removed \
             the header",
            head.status.as_u16()
        )));
    }
    if let Expected::Stream(path) = expected
        && !has_type(head, STREAM_TYPE)
    {
        return Err(Error::invalid(format!("{path} is not an event stream")).into());
    }
    Ok(())
}

/// Returns a heartbeat as an event with an empty name.
pub(super) fn classify_line(line: &str) -> Result<Event, Failure> {
    if line.trim_ascii().is_empty() {
        return Ok(Event::default());
    }
    let event: Event = serde_json::from_str(line).map_err(Failure::broken)?;
    match event.name.as_str() {
        "" => Err(Failure::broken(
            "the stream sent a line that isn't an event",
        )),
        "goaway" => {
            let reason = "the member asked the client to reconnect (goaway)";
            Err(Failure::new(Cause::Unavailable, reason))
        }
        _ => Ok(event),
    }
}

fn classify_error(head: &Parts, body: &[u8]) -> Failure {
    let status = head.status.as_u16();
    let document: Value = serde_json::from_slice(body).unwrap_or_default();
    let code = document["code"].as_str();
    let code = code.filter(|_| has_type(head, "application/problem+json"));
    let is_temporary = document["retryable"] == true || document["outcome"] == "unknown";
    let cause = match (code, status) {
        (None, 408 | 429 | 500..) => Cause::Broken,
        (Some(_), 500..) if is_temporary => Cause::Unavailable,
        (Some(_), _) if is_temporary => Cause::Throttled,
        (_, 401) => Cause::Unauthorized,
        _ => Cause::Rejected,
    };
    let detail = match code {
        Some(code) => document["detail"].as_str().unwrap_or(code).to_owned(),
        None => format!("{:.200}", String::from_utf8_lossy(body)),
    };
    let error = match code {
        Some("lock-held") if !is_temporary => Error::LockHeld(parse(&document["holder"]).ok()),
        _ => Error::Problem(Problem {
            status,
            code: code.map(str::to_owned),
            detail,
            document,
        }),
    };
    Failure { cause, error }
}

fn has_type(head: &Parts, media_type: &str) -> bool {
    let found = head.headers.get(CONTENT_TYPE);
    found.is_some_and(|it| it.as_bytes().starts_with(media_type.as_bytes()))
}

#[cfg(test)]
mod tests;
