//! Implements the `Idempotency-Key` header, which lets a client that never got a response retry
//! without the request being applied twice.
//!
//! The header can take these forms:
//!
//! ```text
//! Idempotency-Key: "8e03978e-40d5-43e8-bc93-6894a57f9324"    a string (RFC 9651); the quotes are
//!                                                            optional
//! Idempotency-Key: %"M%c3%bcller/1"                          a display string, which can hold any
//!                                                            text
//! ```
//!
//! To opt in, a handler takes [`Idempotent`] and declares [`Retry::IdempotencyKey`] in its
//! operation's row in the route table. Writes through the extractor's handle are only applied once,
//! and a retry on any member gets the original response.

use axum::body::Body;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, HeaderName, Method, Uri};
use node::RequestKey;
use sha2::{Digest, Sha256};
use utoipa::IntoParams;

use crate::lock::if_lock::Guarded;
use crate::operation::{Operation, Retry, Target};
use crate::problem::{Kind, Problem};
use crate::request::body::{self, LARGE_JSON_BYTES_MAX};
use crate::request::header::structured_string;
use crate::request::path::Params;
use crate::state::Rest;

pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// The maximum length of an idempotency key, in bytes.
const NAME_BYTES_MAX: usize = 255;

/// Extracts the state and the body for a handler whose requests can be retried. The state's handle
/// also enforces `If-Lock`.
pub(crate) struct Idempotent<B>(pub(crate) Rest, pub(crate) B);

impl<B> FromRequest<Rest> for Idempotent<B>
where
    B: FromRequest<Rest>,
    Problem: From<B::Rejection>,
{
    type Rejection = Problem;

    async fn from_request(request: Request, rest: &Rest) -> Result<Self, Problem> {
        let (mut parts, body) = request.into_parts();
        let Guarded(mut rest) = Guarded::from_request_parts(&mut parts, rest).await?;
        let Some(name) = name(&parts.headers)? else {
            let body = B::from_request(Request::from_parts(parts, body), &rest).await?;
            return Ok(Self(rest, body));
        };
        let namespace = Params::of(&rest)?.namespace()?;
        // The handler may apply a lower limit of its own.
        let bytes_max = LARGE_JSON_BYTES_MAX.max(rest.handle().config().request_bytes_max);
        let body = body::read(rest.call(), body, bytes_max, Kind::RequestTooLarge).await?;
        let mut fingerprint = fingerprint(&parts.method, &parts.uri, &body);
        // The fingerprint is persisted and the body may contain a secret, so we use a keyed hash.
        if rest.resolved().facts.target == Target::Config {
            fingerprint = rest.config_settings.vault.keyed(fingerprint);
        }
        let request = RequestKey::new(namespace.responses(), name, fingerprint);
        rest.coordinator = rest
            .coordinator
            .with_handle(rest.handle().for_request(request));
        let body = B::from_request(Request::from_parts(parts, Body::from(body)), &rest).await?;
        Ok(Self(rest, body))
    }
}

/// Rejects an idempotency key if it wouldn't protect the operation, since the client would assume
/// that it's safe to retry.
pub(crate) fn reject_useless_key(
    operation: &Operation,
    headers: &HeaderMap,
) -> Result<(), Problem> {
    if operation.facts.retry == Retry::Never && headers.contains_key(IDEMPOTENCY_KEY) {
        return Err(Problem::invalid(
            "this operation doesn't support Idempotency-Key, so nothing was changed; send the \
             request without the header, and don't retry it if the outcome is unknown",
        ));
    }
    Ok(())
}

fn name(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let mut values = headers.get_all(&IDEMPOTENCY_KEY).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    let invalid = |reason: &str| Problem::invalid(format!("Idempotency-Key {reason}"));
    if values.next().is_some() {
        return Err(invalid("must only be sent once"));
    }
    let Some(text) = value.to_str().ok().filter(|text| !text.contains('\t')) else {
        return Err(invalid(
            "must be printable ASCII; percent-encode other characters, as in %\"M%c3%bcller\"",
        ));
    };
    let name = match structured_string(text.trim()) {
        Some((name, "")) => name,
        None if !text.contains(['"', '\\']) => text.trim().to_owned(),
        None if text.starts_with("%\"") => {
            return Err(invalid(
                "must be percent-encoded UTF-8 followed by a quote when it starts with %\"",
            ));
        }
        _ => {
            return Err(invalid(
                "contains a stray quote or backslash; percent-encode it, as in %\"a%22b\"",
            ));
        }
    };
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Err(invalid(&format!(
            "must be 1 to {NAME_BYTES_MAX} bytes long, such as a UUID"
        )));
    }
    Ok(Some(name))
}

/// Hashes the method, path, query, and body. We leave out the host because a retry may go to a
/// different member.
fn fingerprint(method: &Method, uri: &Uri, body: &[u8]) -> [u8; 16] {
    let path = uri.path_and_query().map_or("", PathAndQuery::as_str);
    let hash = Sha256::new()
        .chain_update(method.as_str())
        .chain_update([0])
        .chain_update(path)
        .chain_update([0]);
    let mut fingerprint = [0; 16];
    fingerprint.copy_from_slice(&hash.chain_update(body).finalize()[..16]);
    fingerprint
}

/// Describes the `Idempotency-Key` header in the OpenAPI document.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only used in the OpenAPI document")]
pub(crate) struct IdempotencyKey {
    /// A unique value, such as a UUID, that makes the request safe to retry. Resending the request
    /// with the same key has no further effect for up to 24 hours.
    #[param(rename = "Idempotency-Key", required = false)]
    idempotency_key: String,
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn named(values: &[&'static str]) -> Result<Option<String>, Kind> {
        let headers = values
            .iter()
            .map(|value| (IDEMPOTENCY_KEY, HeaderValue::from_static(value)));
        name(&headers.collect()).map_err(|problem| problem.kind())
    }

    #[test]
    fn idempotency_key_may_be_quoted_or_unquoted() {
        assert_eq!(named(&[]), Ok(None));
        assert_eq!(named(&["8e03978e"]), Ok(Some("8e03978e".to_owned())));
        assert_eq!(named(&["\"8e03 978e\""]), Ok(Some("8e03 978e".to_owned())));
        for wrong in [
            &[""][..],
            &["\"\""],
            &["\""],
            &["\"a"],
            &["a\"b"],
            &["a\\b"],
            &["a", "a"],
            &["a\tb"],
        ] {
            assert_eq!(named(wrong), Err(Kind::InvalidRequest), "{wrong:?}");
        }
    }

    #[test]
    fn idempotency_key_sent_as_a_display_string_can_contain_any_text() {
        assert_eq!(
            named(&["%\"M%c3%bcller/1\""]),
            Ok(Some("Müller/1".to_owned()))
        );
        assert_eq!(named(&["%\"%22%5C%25\""]), Ok(Some("\"\\%".to_owned())));
        assert_eq!(named(&["%\"a%2Fb\""]), named(&["a/b"]));
        assert_eq!(named(&["a%2Fb"]), Ok(Some("a%2Fb".to_owned())));
        for wrong in ["%\"\"", "%\"a", "%\"%ff\"", "%\"a\"b"] {
            assert_eq!(named(&[wrong]), Err(Kind::InvalidRequest), "{wrong}");
        }
    }

    #[test]
    fn idempotency_key_error_names_the_cause() {
        for (values, cause) in [
            (&["a\"b"][..], "quote or backslash"),
            (&["a\\b"], "quote or backslash"),
            (&["\"a\"b"], "quote or backslash"),
            (&["Müller"], "printable ASCII"),
            (&["%\"%ff\""], "UTF-8"),
            (&[""], "1 to 255 bytes"),
            (&["a", "b"], "once"),
        ] {
            let header = |text: &&str| {
                (
                    IDEMPOTENCY_KEY,
                    HeaderValue::from_bytes(text.as_bytes()).unwrap(),
                )
            };
            let problem = name(&values.iter().map(header).collect()).unwrap_err();
            assert!(problem.detail().contains(cause), "{values:?}: {problem:?}");
        }
    }

    #[test]
    fn length_limit_applies_after_decoding() {
        let is_accepted = |characters| {
            let value = format!("%\"{}\"", "%e2%82%ac".repeat(characters));
            let header = (IDEMPOTENCY_KEY, HeaderValue::try_from(value).unwrap());
            name(&HeaderMap::from_iter([header])).is_ok()
        };
        assert_eq!([85, 86].map(is_accepted), [true, false]);
    }

    #[test]
    fn fingerprint_covers_method_path_query_and_body() {
        let of =
            |method, uri, body: &str| fingerprint(&method, &Uri::from_static(uri), body.as_bytes());
        let one = of(Method::POST, "/a?c=d", "b");
        assert_eq!(one, of(Method::POST, "/a?c=d", "b"));
        assert_eq!(
            one,
            of(Method::POST, "http://n2:2379/a?c=d", "b"),
            "over HTTP/2, at another member"
        );
        for (uri, body) in [
            ("/a?c=d", "c"),
            ("/a?c=db", ""),
            ("/a", "b"),
            ("/b?c=d", "b"),
        ] {
            assert_ne!(one, of(Method::POST, uri, body), "{uri} {body}");
        }
        assert_ne!(one, of(Method::PATCH, "/a?c=d", "b"));
    }
}
