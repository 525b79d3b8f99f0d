//! Watches keys over an event stream, without a gap between the first snapshot and the changes.
//!
//! This file has the request; `watch_stream.rs` has the stream.

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use model::KeyRange;

use crate::events::framing::{Framing, respond};
use crate::events::resume::StreamStart;
use crate::kv::snapshot::WatchOptions;
use crate::kv::watch_stream::KeyStream;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::request_id::RequestId;
use crate::request::value::RequestedEncoding;
use crate::state::Rest;

/// Watches a key, or all keys of a prefix: sends a snapshot, and then one event for each revision
/// that changes them.
///
/// Events: `snapshot` (the keys at a revision, if the request has no cursor), `change` (all changes
/// of one revision), `progress` (nothing changed up to here), `reset` (the cursor cannot be used;
/// has a snapshot and the reason), `goaway` (the server stops; connect again). An event that would
/// be too large comes in several events named `part` without an id. The event with the id completes
/// them. The id is a cursor: send the last one in `Last-Event-ID` or `cursor`, and the stream
/// resumes without losing or repeating a change.
#[utoipa::path(
    get,
    path = "/watch",
    operation_id = "watchKeys",
    tag = "watch",
    params(
        (
            "prefix" = Option<String>,
            Query,
            description = "Watches all keys with this prefix; empty for all keys",
            example = "app/"
        ),
        ("key" = Option<String>, Query, description = "Watches this key; instead of `prefix`"),
        (
            "cursor" = Option<String>,
            Query,
            description = "The id of the last event, or the `cursor` of a list of keys"
        ),
        ("encoding" = Option<String>, Query, description = "`auto`, `base64` or `json`"),
    ),
    responses((status = 413, description = "`snapshot-too-large`"))
)]
pub(crate) async fn watch(
    State(rest): State<Rest>,
    caller: Caller,
    Extension(request_id): Extension<RequestId>,
    mut query: Query,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let range = range(&mut query)?;
    let wanted = RequestedEncoding::of(&mut query)?;
    let since = StreamStart::of_request(&headers, &mut query)?;
    query.finish()?;
    let options = WatchOptions {
        caller,
        range,
        wanted,
        request_id: request_id.to_string(),
    };
    let framing = Framing::accepted(&headers).unwrap_or(Framing::EventStream);
    let stream = rest
        .unless_stopping(KeyStream::open(rest.clone(), options, since))
        .await??;
    Ok(respond(framing, stream))
}

fn range(query: &mut Query) -> Result<KeyRange, Problem> {
    match (query.bytes("prefix"), query.bytes("key")) {
        (Some(prefix), None) => Ok(KeyRange::prefix(prefix)),
        (None, Some(key)) if key.is_empty() => Err(Problem::invalid("the key is empty")),
        (None, Some(key)) => Ok(KeyRange::Single(key)),
        (None, None) | (Some(_), Some(_)) => {
            Err(Problem::invalid("give either \"prefix\" or \"key\""))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_thing_is_followed() {
        let range = |query: &str| range(&mut Query::parse(query).unwrap());
        assert_eq!(range("key=a").unwrap(), KeyRange::Single("a".into()));
        assert_eq!(range("prefix=a").unwrap(), KeyRange::prefix("a".into()));
        assert_eq!(range("prefix=").unwrap(), KeyRange::prefix("".into()));
        for query in ["", "key=", "key=a&prefix=a"] {
            assert!(range(query).is_err(), "{query}");
        }
    }
}
