//! Tickets for streams. A browser's `EventSource` cannot send headers, and a token must not be in a
//! URL, because logs and histories keep URLs (RFC 6750, 2.3). A ticket replaces the token in the
//! URL: for one stream, once, within half a minute.
//!
//! A layer replaces a ticket by the token of the request that asked for the ticket, so no other
//! code handles tickets. A ticket is valid only at the member that issued it. Behind a balancer
//! without sticky sessions, follow streams with `fetch`, which can send the token.

use axum::extract::State;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::Response;
use serde::{Deserialize, Serialize};
use server::Holds;
use utoipa::ToSchema;

use crate::middleware::tickets::LIFETIME;
use crate::operation::Target;
use crate::problem::Problem;
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::duration::ApiDuration;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::routes::{Route, routes};
use crate::state::Rest;

/// The operations on tickets. A ticket lets a client in, so the audit log counts it as a change.
pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        issue: Users, Read, Nothing, scope None, audit Change;
    }
}

/// Longest URL of a stream in bytes.
const STREAM_BYTES_MAX: usize = 8192;

/// A request for a ticket.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"stream": "/v1/watch?prefix=app/"}))]
pub(crate) struct TicketRequest {
    /// Path and parameters of the stream.
    #[serde(default)]
    stream: String,
}

/// A ticket.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "url": "/v1/watch?prefix=app/&ticket=bZ0kqVfH3Q6m2rS9xT1uYw8aLc4eNg7i",
    "expires_in": "30s"
}))]
pub(crate) struct IssuedTicket {
    /// URL for an event source, valid at this member.
    url: String,
    /// Time until the ticket expires.
    expires_in: ApiDuration,
}

/// Issues a URL that opens one stream once, within 30 seconds, at this member. It is for a
/// browser's `EventSource`, which cannot send a token.
///
/// An event source that lost its connection requests the same URL again, and gets an error. Then
/// ask for another ticket, with the id of the last event as `cursor`.
#[utoipa::path(
    post,
    path = "/stream-tickets",
    operation_id = "issueStreamTicket",
    tag = "watch",
    request_body = TicketRequest,
    responses(
        (status = 201, description = "The ticket", body = IssuedTicket),
        (status = 401, description = "`unauthenticated`"),
    )
)]
pub(crate) async fn issue(
    State(rest): State<Rest>,
    caller: Caller,
    _: Query<()>,
    headers: HeaderMap,
    Json(TicketRequest { stream }): Json<TicketRequest>,
) -> Result<Response, Problem> {
    let is_stream = |uri: Uri| {
        let operation = rest.operations.find(&Method::GET, uri.path());
        uri.authority().is_none()
            && operation.is_some_and(|operation| operation.holds == Holds::Stream)
    };
    if stream.len() > STREAM_BYTES_MAX
        || stream.contains('#')
        || !stream.parse().is_ok_and(is_stream)
    {
        return Err(Problem::invalid(
            "stream must be the path of a stream, such as /v1/watch?prefix=app/",
        ));
    }
    // A copy: the header would keep the memory of the whole request.
    let authorization = headers
        .get(AUTHORIZATION)
        .and_then(|token| HeaderValue::from_bytes(token.as_bytes()).ok());
    let ticket = rest.tickets.issue(
        (caller.tenant(), &caller.client()),
        stream.clone(),
        authorization,
    )?;
    let joint = if stream.contains('?') { '&' } else { '?' };
    let url = format!("{stream}{joint}ticket={ticket}");
    Ok(reply(
        StatusCode::CREATED,
        rest.handle().revision(),
        [],
        &IssuedTicket {
            url,
            expires_in: LIFETIME.into(),
        },
    ))
}
