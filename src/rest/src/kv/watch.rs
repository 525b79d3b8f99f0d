//! Handles requests to watch keys over an event stream.
//!
//! There's no gap between the initial snapshot and the changes that follow it. The stream itself is
//! implemented in `watch_stream.rs`.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use model::KeyRange;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::events::framing::{Framing, respond};
use crate::events::heartbeat::Heartbeat;
use crate::events::resume::{CursorParams, StreamStart};
use crate::kv::watch_stream::KeyEncoder;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::{Binary, Query};
use crate::request::value::EncodingParams;
use crate::state::Rest;

/// Query parameters that select which keys to watch.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WatchParams {
    /// Watch all keys that start with this prefix. Pass an empty string to watch every key
    #[param(value_type = Option<String>)]
    prefix: Option<Binary>,
    /// Watch a single key. Specify either this or `prefix`
    #[param(value_type = Option<String>)]
    key: Option<Binary>,
}

/// Watch keys. Opens an event stream for a single key or for all keys with a prefix. The stream
/// starts with a snapshot, then sends one event for each revision that changes the watched keys.
///
/// - `snapshot` contains the keys as of one revision. It's only sent if you connect without a
///   cursor.
/// - `change` contains all of the changes made in one revision.
/// - `progress` confirms that nothing has changed up to this point.
/// - `reset` means that your cursor can't be used. It includes the reason and a new snapshot.
/// - `goaway` means that the server is shutting down and you should reconnect.
///
/// Large events are split into `part` events, which have no ID, followed by a final event that has
/// one.
///
/// Each event ID is a cursor. To resume without missing or repeating a change, pass the last ID you
/// received in `Last-Event-ID` or `cursor`.
#[utoipa::path(
    get,
    path = "/watch",
    operation_id = "watchKeys",
    tag = "watch",
    params(
        WatchParams,
        CursorParams,
        EncodingParams,
    ),
    responses((status = 413, description = "`snapshot-too-large`"))
)]
pub(crate) async fn watch(
    State(rest): State<Rest>,
    caller: Caller,
    Query((keys, cursor, values)): Query<(WatchParams, CursorParams, EncodingParams)>,
    heartbeat: Heartbeat,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let range = range(keys)?;
    let since = StreamStart::from_request(&headers, cursor);
    let framing = Framing::accepted(&headers).unwrap_or(Framing::EventStream);
    let stream = KeyEncoder::open(&rest, caller, range, values.encoding, since, heartbeat);
    Ok(respond(framing, rest.unless_stopping(stream).await??))
}

fn range(keys: WatchParams) -> Result<KeyRange, Problem> {
    match (keys.prefix, keys.key) {
        (Some(Binary(prefix)), None) => Ok(KeyRange::prefix(prefix)),
        (None, Some(Binary(key))) if key.is_empty() => {
            Err(Problem::invalid("key must not be empty"))
        }
        (None, Some(Binary(key))) => Ok(KeyRange::Single(key)),
        (None, None) | (Some(_), Some(_)) => Err(Problem::invalid(
            "specify exactly one of \"prefix\" or \"key\"",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_accepts_either_key_or_prefix() {
        let range = |query: &str| range(crate::request::query::parse(query).unwrap());
        assert_eq!(range("key=a").unwrap(), KeyRange::Single("a".into()));
        assert_eq!(range("prefix=a").unwrap(), KeyRange::prefix("a".into()));
        assert_eq!(range("prefix=").unwrap(), KeyRange::prefix("".into()));
        for query in ["", "key=", "key=a&prefix=a"] {
            assert!(range(query).is_err(), "{query}");
        }
    }
}
