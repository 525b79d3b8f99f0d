//! Handles a request for a resource's event stream. The caller only has to say which keys to watch
//! and what they mean.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use model::KeyRange;

use crate::events::framing::{Framing, respond};
use crate::events::heartbeat::Heartbeat;
use crate::events::resource_stream::{ResourceEncoder, ResourceEvents};
use crate::events::resume::StreamStart;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::state::Rest;

/// A request for a stream, including the caller, the starting position, and the format. The only
/// query parameter is the cursor.
pub(crate) struct Subscription {
    pub(crate) caller: Caller,
    pub(crate) rest: Rest,
    pub(crate) since: StreamStart,
    pub(crate) framing: Framing,
    pub(crate) heartbeat: Heartbeat,
}

impl FromRequestParts<Rest> for Subscription {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let caller = Caller::from_request_parts(parts, rest).await?;
        let Query(cursor) = Query::from_request_parts(parts, rest).await?;
        let since = StreamStart::from_request(&parts.headers, cursor);
        let framing = Framing::accepted(&parts.headers).unwrap_or(Framing::EventStream);
        Ok(Self {
            caller,
            rest: rest.clone(),
            since,
            framing,
            heartbeat: Heartbeat::from_request_parts(parts, rest).await?,
        })
    }
}

impl Subscription {
    /// Streams `events` for the keys under `prefix`.
    pub(crate) async fn stream(
        self,
        prefix: Bytes,
        events: impl ResourceEvents,
    ) -> Result<Response, Problem> {
        let Self {
            caller,
            rest,
            since,
            framing,
            heartbeat,
        } = self;
        let range = KeyRange::prefix(prefix);
        let stream = ResourceEncoder::open(&rest, caller, range, since, heartbeat, events);
        Ok(respond(framing, rest.unless_stopping(stream).await??))
    }
}
