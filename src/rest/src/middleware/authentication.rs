//! Verifies the access token of a request once, before all layers and handlers that need the
//! caller. Adds the missing scope or role to refusals.

use std::sync::Arc;

use api::{Callers, Credentials};
use axum::extract::{MatchedPath, Request};
use axum::http::HeaderValue;
use axum::http::header::WWW_AUTHENTICATE;
use axum::response::{IntoResponse, Response};
use jwt::issuers::Refusal;

use crate::problem::documents::RequiredScope;
use crate::problem::{Kind, Problem};
use crate::request::body::until_expiry;
use crate::request::caller::callers_of;
use crate::state::Rest;

/// Verifies the access token of a request, if it has one, and adds the result to the request.
/// Completes responses of kind [`Kind::PermissionDenied`] with the missing permission.
pub(crate) async fn authenticate<F>(
    rest: &Rest,
    mut request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response
where
    F: Future<Output = Response>,
{
    if !rest.handle.auth().is_enabled() {
        return next(request).await;
    }
    let credentials = Credentials::of_http(request.headers(), request.extensions());
    let token_grant = match credentials
        .token_grant(&rest.handle, rest.access_tokens.as_ref())
        .await
    {
        Some(Err(refusal)) => return refused(refusal),
        Some(Ok(token_grant)) => Some(token_grant),
        None => None,
    };
    let method = request.method().clone();
    let uri = request.uri().clone();
    let route = request.extensions().get::<MatchedPath>().cloned();
    if let Some(token_grant) = &token_grant {
        request.extensions_mut().insert(Arc::clone(token_grant));
        let handle = rest.handle.clone();
        let token_grant = Arc::clone(token_grant);
        request = request.map(|body| {
            until_expiry(body, move || {
                handle.auth().has_expired(&token_grant.identity)
            })
        });
    }
    let mut response = next(request).await;
    let problem = response.extensions_mut().get_mut::<Problem>();
    let Some(problem) = problem.filter(|problem| problem.lacks_permission()) else {
        return response;
    };
    let required = match problem.extensions_mut().missing.take() {
        // The caller may not read a lock of `If-Lock`, which the path does not name.
        Some(lock) => Some((Callers::Readers, lock)),
        None => {
            let home = token_grant
                .as_ref()
                .map(|token_grant| token_grant.home.clone())
                .unwrap_or_default();
            let callers = route.and_then(|route| callers_of(rest, &method, &uri, &route));
            callers.and_then(|callers| Some((callers, RequiredScope::of(callers, &uri, &home)?)))
        }
    };
    match required {
        Some((_, required)) if token_grant.is_some() => required.into_response(),
        Some((callers, required)) => required.of_role(callers).into_response(),
        None => response,
    }
}

/// The response to an invalid token. The reason is only in the log, because it would help a forger.
fn refused(refusal: Refusal) -> Response {
    let is_expired = matches!(refusal, Refusal::Expired);
    let detail = if is_expired {
        "the access token has expired"
    } else {
        "the access token is not accepted"
    };
    let header = format!("Bearer error=\"invalid_token\", error_description=\"{detail}\"");
    let mut response = Problem::new(Kind::Unauthenticated, detail).into_response();
    response.headers_mut().insert(
        WWW_AUTHENTICATE,
        HeaderValue::try_from(header).expect("plain text is a header value"),
    );
    response
}
