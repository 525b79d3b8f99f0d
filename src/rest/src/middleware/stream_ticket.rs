//! Issues stream tickets. A ticket stands in for an access token in the URL of a single stream.
//!
//! A browser's `EventSource` can't send headers, and access tokens must not appear in URLs, where
//! they'd be kept in logs and browser history (RFC 6750, section 2.3).
//!
//! Middleware swaps the ticket for the access token that it stands for, so no other code has to
//! deal with tickets.

use axum::extract::State;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::Response;
use rest_model::ApiDuration;
use serde::{Deserialize, Serialize};
use server::{Holds, NAMESPACE, RejectedNamespace, namespaced_uri};
use tokio::time::Instant;
use utoipa::ToSchema;

use crate::config::item::SecretsParams;
use crate::middleware::tickets::LIFETIME;
use crate::operation::Target;
use crate::problem::Problem;
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::path::namespace_required;
use crate::request::query::{Parameters, Query};
use crate::request::reply::reply;
use crate::routes::{Route, routes};
use crate::state::Rest;

/// Returns the route for issuing tickets. A ticket grants access, so issuing one is audited as a
/// change.
pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        issue =>
            callers: Users, effect: Read, holds: Nothing, scope: None, audit: Change;
    }
}

/// The maximum length of a stream's URL, in bytes.
const STREAM_BYTES_MAX: usize = 8192;

/// The stream to issue a ticket for.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"stream": "/v1/watch?prefix=app/"}))]
pub(crate) struct TicketRequest {
    /// The stream's path, including any query string.
    stream: String,
}

/// A ticket for opening one stream without an access token.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct IssuedTicket {
    /// The URL to pass to `EventSource`. It includes the ticket and works on any member.
    url: String,
    /// How long the ticket is valid. A ticket never outlives the access token used to request it.
    expires_in: ApiDuration,
}

/// Issue a stream ticket. Returns a URL that opens one stream without an access token.
///
/// Use a ticket with the browser's `EventSource`, which can't send custom headers. The URL works on
/// any member and can be reused for 12 hours, or until your access token expires or is revoked.
/// Don't add parameters to it. Anyone who has the URL can read the stream.
#[utoipa::path(
    post,
    path = "/stream-tickets",
    operation_id = "issueStreamTicket",
    tag = "watch",
    request_body = TicketRequest,
    responses(
        (status = 201, description = "The ticket was issued", body = IssuedTicket),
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
    let uri = stream.parse::<Uri>().ok().filter(|uri| {
        stream.len() <= STREAM_BYTES_MAX && !stream.contains('#') && uri.authority().is_none()
    });
    let operation = uri
        .as_ref()
        .and_then(|uri| rest.operations.find(&Method::GET, uri.path()));
    let Some((uri, operation)) = uri.zip(operation.filter(|found| found.holds == Holds::Stream))
    else {
        return Err(Problem::invalid(
            "`stream` must be the path of a streaming endpoint, such as /v1/watch?prefix=app/",
        ));
    };
    if SecretsParams::is_reveal_in(&Parameters::from_uri(&uri)) {
        return Err(Problem::invalid(
            "stream tickets can't be used to reveal secrets, because URLs end up in logs and \
             browser history",
        ));
    }
    // `EventSource` hides the status code, so we report a missing namespace now rather than when
    // the stream opens.
    let lacks_namespace = operation.is_in_namespace && !uri.path().starts_with("/v1/ns/");
    if lacks_namespace && rest.call().home().is_none() && !headers.contains_key(NAMESPACE) {
        return Err(namespace_required());
    }
    // `EventSource` can't send `Quorate-Namespace`, so the namespace has to be in the URL.
    let stream = namespaced_uri(Some(operation), &uri, &headers)
        .map_err(|RejectedNamespace(reason)| Problem::invalid(reason))?
        .map_or(stream, |uri| uri.to_string());
    let authorization = headers.get(AUTHORIZATION).map(HeaderValue::as_bytes);
    let sealer = rest
        .tickets
        .sealer(rest.handle(), authorization.unwrap_or_default());
    let url = sealer.await?.url(&stream)?;
    let token_lifetime = caller.expires_at().map_or(LIFETIME, |end| {
        end.saturating_duration_since(Instant::now())
    });
    Ok(reply(
        StatusCode::CREATED,
        rest.handle().revision(),
        [],
        &IssuedTicket {
            url,
            expires_in: LIFETIME.min(token_lifetime).into(),
        },
    ))
}
