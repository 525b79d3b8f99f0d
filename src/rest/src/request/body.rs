//! Reads request bodies, and parses the ones that hold JSON.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{FromRequest, Request};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method};
use bytes::Bytes;
use configuration::item::check_parsed_bytes;
use model::{Rejection, find_inexact_number};
use recipes::json_memory;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_path_to_error::Segment;
use server::{ARRIVAL_DEADLINE, Allowance, BodyError, Call, Callers};

use crate::operation::{Operation, Target};
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::state::Rest;

/// The maximum size of an ordinary JSON body, in bytes.
pub(crate) const JSON_BYTES_MAX: usize = 64 * 1024;

/// The maximum size in bytes of a JSON body that carries values to store. This is enough for a full
/// log entry plus the overhead of JSON.
pub(crate) const LARGE_JSON_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The byte order mark that some Windows tools put at the start of a UTF-8 file.
const UTF_8_MARK: &[u8] = "\u{feff}".as_bytes();

/// Extracts a JSON body. Unknown fields and numbers that would be rounded aren't allowed, and a
/// missing body gives the default `T`.
pub(crate) struct Json<T>(pub(crate) T);

/// Like [`Json`], but rounds long numbers. Only use this for a body that's never stored.
pub(crate) struct RoundedJson<T>(pub(crate) T);

/// Extracts the body of a release. Unlike [`Json`], this never accepts `null`, and the parsing runs
/// under the encoding limiter.
pub(crate) struct LargeJson<T>(pub(crate) T);

impl<T: DeserializeOwned + Default> FromRequest<Rest> for Json<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, rest: &Rest) -> Result<Self, Problem> {
        let text = read_json(rest, request, JSON_BYTES_MAX).await?;
        let parsed = parse_or_default(&text, rest.resolved().operation)?;
        check_numbers(&text).map(|()| Self(parsed))
    }
}

impl<T: DeserializeOwned + Default> FromRequest<Rest> for RoundedJson<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, rest: &Rest) -> Result<Self, Problem> {
        let text = read_json(rest, request, JSON_BYTES_MAX).await?;
        parse_or_default(&text, rest.resolved().operation).map(Self)
    }
}

fn parse_or_default<T: DeserializeOwned + Default>(
    text: &[u8],
    operation: &Operation,
) -> Result<T, Problem> {
    // Generated Go and Rust clients send `null` when an optional body isn't set.
    if !replaces_settings(operation) && text.trim_ascii() == b"null" {
        return Ok(T::default());
    }
    parse(text, operation)
}

/// Returns whether the request is a `PUT` of anything other than the caller's own session or claim.
/// If a failed script sends `null`, that must not reset something that other clients rely on.
fn replaces_settings(operation: &Operation) -> bool {
    let facts = operation.facts;
    operation.method == Method::PUT
        && facts.callers != Callers::Owners
        && facts.target != Target::Sessions
}

impl<T: DeserializeOwned + Default + Send> FromRequest<Rest> for LargeJson<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, rest: &Rest) -> Result<Self, Problem> {
        let text = read_json(rest, request, LARGE_JSON_BYTES_MAX).await?;
        let checked_parse = || {
            // Once parsed, small objects can take up 100 times as much memory as their text.
            check_parsed_bytes(json_memory(&text))?;
            let parsed = parse(&text, rest.resolved().operation)?;
            check_numbers(&text).map(|()| Self(parsed))
        };
        rest.coordinator
            .render(rest.call().identity(), text.len(), checked_parse)
            .await
    }
}

/// Reads a JSON body without parsing it. The result is empty if there's no body.
async fn read_json(rest: &Rest, request: Request, bytes_max: usize) -> Result<Bytes, Problem> {
    let media_type = essence(request.headers());
    let text = read(
        rest.call(),
        request.into_body(),
        bytes_max,
        Kind::RequestTooLarge,
    )
    .await?;
    json_text(&media_type, text)
}

fn json_text(media_type: &str, text: Bytes) -> Result<Bytes, Problem> {
    if !text.is_empty() && media_type != "application/json" {
        let detail = "Content-Type must be application/json (with curl, use --json instead of -d)";
        return Err(Problem::new(Kind::UnsupportedMediaType, detail));
    }
    match text[..] {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Err(Problem::invalid(
            "request body starts with a UTF-16 byte order mark; send it as UTF-8",
        )),
        _ if text.starts_with(UTF_8_MARK) => Ok(text.slice(UTF_8_MARK.len()..)),
        _ => Ok(text),
    }
}

/// Rejects a request that passes a body field as a query parameter. Also rejects a compressed body,
/// which we'd otherwise store or parse as is.
pub(crate) fn check_head(operation: &Operation, head: &Parts) -> Result<(), Problem> {
    let Some(fields) = &operation.body_fields else {
        return Ok(());
    };
    let encoding = head.headers.get(CONTENT_ENCODING);
    if encoding.is_some_and(|name| !name.as_bytes().eq_ignore_ascii_case(b"identity")) {
        let detail = "Content-Encoding isn't supported; send the body uncompressed";
        return Err(Problem::new(Kind::UnsupportedMediaType, detail));
    }
    let pairs = head.uri.query().unwrap_or_default().split('&');
    let mut names = pairs.filter_map(|pair| pair.split('=').next());
    match names.find(|name| fields.iter().any(|field| field == name) && !operation.takes(name)) {
        Some(name) => Err(Problem::invalid(format!(
            "{name} belongs in the JSON body, not in the URL"
        ))),
        None => Ok(()),
    }
}

/// Rejects a body sent to an operation that doesn't take one, since the caller presumably expects
/// it to have an effect. We allow `{}` and `null` because many clients send them by default.
pub(crate) async fn expect_none(rest: &Rest, body: Body) -> Result<(), Problem> {
    let text = read(rest.call(), body, JSON_BYTES_MAX, Kind::RequestTooLarge).await?;
    if text.trim_ascii().is_empty() {
        return Ok(());
    }
    let detail = "this operation doesn't accept a request body, so nothing was changed";
    let Ok(fields) = serde_json::from_slice::<Option<BTreeMap<String, IgnoredAny>>>(&text) else {
        return Err(Problem::invalid(detail));
    };
    let Some((field, _)) = fields.unwrap_or_default().pop_first() else {
        return Ok(());
    };
    Err(
        Problem::invalid(detail).with_note(if rest.resolved().operation.takes(&field) {
            format!("send {field} in the URL or a header instead, as shown in /docs")
        } else {
            format!("remove the field {field:.200}")
        }),
    )
}

/// Reads a body that will be written as a value.
pub(crate) async fn read_value(rest: &Rest, body: Body) -> Result<Bytes, Problem> {
    let value = read(
        rest.call(),
        body,
        rest.handle().config().request_bytes_max,
        Kind::ValueTooLarge,
    )
    .await;
    value.map_err(|problem| match problem.kind() {
        Kind::ValueTooLarge => problem.by_limit(node::Limit::RequestSize),
        _ => problem,
    })
}

/// Reads a whole body, failing with a problem of kind `too_large` if it exceeds `bytes_max`.
pub(crate) async fn read(
    call: &Call,
    body: Body,
    bytes_max: usize,
    too_large: Kind,
) -> Result<Bytes, Problem> {
    let read = call.read_body(body, bytes_max).await;
    read.map_err(|error| problem_of(error, bytes_max, too_large))
}

fn problem_of(error: BodyError, bytes_max: usize, too_large: Kind) -> Problem {
    match error {
        BodyError::TooLarge => Problem::new(
            too_large,
            format!("request body exceeds the limit of {bytes_max} bytes"),
        ),
        BodyError::NoMemory => {
            let detail = "this client's in-flight requests exceed its memory limit";
            Problem::new(Kind::TooManyRequests, detail)
                .retry_after(Allowance::RETRY_AFTER)
                .by_limit(node::Limit::ClientMemory)
        }
        BodyError::TokenExpired => Problem::from_read_error(Rejection::InvalidAuthToken),
        BodyError::TimedOut => {
            let detail = format!(
                "timed out after {} seconds waiting for the request body",
                ARRIVAL_DEADLINE.as_secs()
            );
            Problem::new(Kind::RequestTimeout, detail)
        }
        BodyError::Broken(error) => {
            Problem::invalid(format!("failed to read the request body: {error}"))
        }
    }
}

/// Returns the body's media type. We ignore the form-encoded type, since `curl -d` sends it by
/// default.
pub(crate) fn media_type(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers.get(CONTENT_TYPE).filter(|value| {
        !value
            .as_bytes()
            .starts_with(b"application/x-www-form-urlencoded")
    })
}

/// Returns the media type in lowercase and without its parameters, or an empty string if there
/// isn't one.
pub(crate) fn essence(headers: &HeaderMap) -> String {
    let media_type = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    media_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase()
}

fn parse<T: DeserializeOwned + Default>(bytes: &[u8], operation: &Operation) -> Result<T, Problem> {
    if bytes.is_empty() {
        return Ok(T::default());
    }
    // serde would also accept the fields as a positional array, which isn't part of our API.
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return Err(Problem::invalid(
            "request body must be a JSON object, such as {\"name\": value, …}",
        ));
    }
    let mut json = serde_json::Deserializer::from_slice(bytes);
    let parsed = serde_path_to_error::deserialize(&mut json).map_err(|error| {
        let field = match error.path().iter().next_back() {
            None | Some(Segment::Unknown) => None,
            Some(_) => Some(error.path().to_string()),
        };
        match field {
            Some(name) if is_only_in_url(operation, &name) => {
                Problem::invalid(format!("{name} belongs in the URL, not in the JSON body"))
            }
            field => invalid_json(error.inner(), field),
        }
    })?;
    json.end().map_err(|error| invalid_json(&error, None))?;
    Ok(parsed)
}

/// Rejects a number that would lose digits. We don't quote the number, since it may be a secret.
fn check_numbers(json: &[u8]) -> Result<(), Problem> {
    let Some(offset) = find_inexact_number(json) else {
        return Ok(());
    };
    let lines = || json[..offset].split(|byte| *byte == b'\n');
    let line = lines().count();
    let column = lines().next_back().map_or(0, <[u8]>::len) + 1;
    let detail = format!(
        "the number at line {line} column {column} has too many digits to store exactly; shorten \
         it, or put it in quotes to store it as a string"
    );
    Err(Problem::invalid(detail).with(ProblemExtensions {
        line: Some(line),
        column: Some(column),
        ..ProblemExtensions::default()
    }))
}

fn is_only_in_url(operation: &Operation, name: &str) -> bool {
    let mut fields = operation.body_fields.iter().flatten();
    operation.takes(name) && !fields.any(|field| field == name)
}

/// Converts a JSON error to a problem. `field` is the location of the error, such as
/// `rollout.canaries[0]`.
fn invalid_json(error: &serde_json::Error, field: Option<String>) -> Problem {
    let text = error.to_string();
    let detail = match field {
        // This is a common mistake, because shells and JavaScript both accept unquoted names.
        _ if text.starts_with("key must be a string") => {
            format!(
                "invalid request body: {text}; field names and strings must be in double quotes"
            )
        }
        Some(field) if text.starts_with(&format!("unknown field `{field}`")) => text,
        Some(field) => format!("invalid field {field:.200}: {text}"),
        None => format!("invalid request body: {text}"),
    };
    Problem::invalid(detail).with(ProblemExtensions {
        line: Some(error.line()),
        column: Some(error.column()),
        ..ProblemExtensions::default()
    })
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::operation::tests::operation_at;

    #[derive(Debug, Default, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Sample {
        #[serde(default)]
        number: u8,
    }

    fn sample(content_type: &'static str, body: impl Into<Bytes>) -> Result<u8, Problem> {
        let headers =
            HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]);
        let text = json_text(&essence(&headers), body.into())?;
        let operation = operation_at("POST /v1/sessions").operation;
        parse_or_default(&text, operation).map(|sample: Sample| sample.number)
    }

    #[test]
    fn valid_json_body_is_parsed() {
        assert_eq!(sample("application/json", "null\n").unwrap(), 0);
        assert_eq!(sample("application/json", r#"{"number":7}"#).unwrap(), 7);
        assert_eq!(
            sample("Application/JSON; charset=utf-8", r#"{"number":7}"#).unwrap(),
            7
        );
        assert_eq!(sample("text/plain", "").unwrap(), 0, "no body has no type");
    }

    #[test]
    fn byte_order_mark_is_skipped_or_named() {
        let marked = "\u{feff}{\"number\":7}";
        assert_eq!(sample("application/json", marked).unwrap(), 7);
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let body: Vec<u8> = marked.encode_utf16().flat_map(to_bytes).collect();
            let problem = sample("application/json", body).unwrap_err();
            assert!(problem.detail().contains("UTF-16 byte order mark"));
        }
    }

    #[test]
    fn invalid_bodies_map_to_expected_problem_kinds() {
        let kind = |problem: Problem| problem.kind();
        assert_eq!(
            sample("application/x-www-form-urlencoded", "{}").map_err(kind),
            Err(Kind::UnsupportedMediaType)
        );
        for body in [
            "{",
            "[]",
            "null x",
            "{\"number\":\"7\"}",
            "{\"number\":256}",
            "{\"nubmer\":7}",
            "{} x",
            "\u{0}",
        ] {
            assert_eq!(
                sample("application/json", body).map_err(kind),
                Err(Kind::InvalidRequest),
                "{body}"
            );
        }
        let deep = "[".repeat(10_000);
        assert_eq!(
            sample("application/json", deep).map_err(kind),
            Err(Kind::InvalidRequest)
        );
    }

    #[test]
    fn error_for_nearly_valid_json_includes_hint() {
        for (body, hint) in [
            ("5", "a JSON object"),
            ("{'number':7}", "double quotes"),
            ("{number:7}", "double quotes"),
        ] {
            let problem = sample("application/json", body).unwrap_err();
            assert!(
                problem.detail().contains(hint),
                "{body}: {}",
                problem.detail()
            );
        }
    }

    #[test]
    fn json_error_reports_line_and_column() {
        let problem = sample("application/json", "{\n  \"number\": x}").unwrap_err();
        let document = problem.into_document(String::new(), model::Revision::FIRST);
        assert_eq!(
            (document.extensions.line, document.extensions.column),
            (Some(2), Some(13))
        );
    }

    #[test]
    fn unread_bodies_map_to_expected_problem_kinds() {
        for (error, kind) in [
            (BodyError::TooLarge, Kind::ValueTooLarge),
            (BodyError::NoMemory, Kind::TooManyRequests),
            (BodyError::TokenExpired, Kind::Unauthenticated),
            (BodyError::TimedOut, Kind::RequestTimeout),
        ] {
            assert_eq!(problem_of(error, 4096, Kind::ValueTooLarge).kind(), kind);
        }
    }
}
