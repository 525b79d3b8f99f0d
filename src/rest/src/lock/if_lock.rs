//! Implements the `If-Lock` header, which only lets a write succeed if a lock or leadership is
//! still held with a given fencing token.
//!
//! ```text
//! If-Lock: "nightly";token=18420          a list of strings with parameters (RFC 9651)
//! If-Lock: %"m%c3%bcller";token=18420     a display string (percent-encoded UTF-8), which can
//!                                         hold any name
//! ```
//!
//! The syntax is defined in <https://www.rfc-editor.org/rfc/rfc9651>. Besides `token`, an entry can
//! set `kind="election"` to refer to an election's leader, and `ns` to refer to a lock outside the
//! path's namespace.
//!
//! The state machine checks that the head of the wait queue has the fencing token, and does so
//! atomically with the write. A holder that lost the lock during a pause therefore can't write, no
//! matter how late its request arrives.
//!
//! An operation supports the header only if it has [`IfLock`] in its parameters and [`Guarded`] in
//! its signature. All other operations reject it.

use axum::extract::FromRequestParts;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use model::{KeyRange, Rejection, Revision};
use recipes::lock::{GUARDS_MAX, Guard};
use recipes::names::Namespace;
use recipes::{Resource, ResourceKind};
use server::{RejectedNamespace, ScopeKind, namespace_in_header};
use utoipa::IntoParams;

use crate::problem::documents::RequiredScope;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::conditions::IF_LOCK;
use crate::request::header::structured_string;
use crate::request::path::Params;
use crate::state::Rest;

/// Extracts the shared state for a route that writes. If the request has an `If-Lock` header,
/// writes through this state only succeed while the listed locks are held.
pub(crate) struct Guarded(pub(crate) Rest);

/// A lock or election, and the fencing token that its holder must have.
type Condition = (Resource, Revision);

/// Describes the `If-Lock` header in the OpenAPI document.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only used in the OpenAPI document")]
pub(crate) struct IfLock {
    /// Only perform the write if the given lock is still held with this fencing token, and fail
    /// with 412 otherwise. Use `"nightly";token=18420` for a lock, or
    /// `"shards";kind="election";token=18430` for an election.
    #[param(rename = "If-Lock")]
    if_lock: Option<String>,
}

impl FromRequestParts<Rest> for Guarded {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let mut rest = rest.clone();
        if parts.headers.contains_key(IF_LOCK) {
            // Paths in the key-value API don't have a namespace, so the lock's namespace comes from
            // the request's namespace header or the `ns` parameter. If both the header and the path
            // name a namespace, we know they match, because the server would otherwise have
            // rejected the request.
            let named = namespace_in_header(&parts.headers)
                .map_err(|RejectedNamespace(reason)| Problem::invalid(reason))?;
            let namespace = named.or(Params::of(&rest)?.known_namespace()?);
            let conditions = if_lock(&parts.headers, namespace.as_ref())?;
            let paths = || conditions.iter().map(|(lock, _)| lock.url()).collect();
            rest.resolved().guard_paths.get_or_init(paths);
            let identity = rest.call().identity();
            let mut guards = Vec::new();
            for (resource, token) in conditions {
                let prefix = resource.prefix();
                let auth = rest.handle().auth();
                let wait_queue = KeyRange::prefix(prefix.clone());
                let permitted = auth
                    .with_catch_up(identity, || auth.permit_read(identity, &wait_queue))
                    .await;
                permitted.map_err(|rejection| unreadable(rejection, &resource))?;
                guards.push(Guard { prefix, token });
            }
            let guarded = rest
                .handle()
                .while_held(&guards)
                .map_err(|invalid| Problem::invalid(invalid.to_string()))?;
            rest.coordinator = rest.coordinator.with_handle(guarded);
        }
        Ok(Self(rest))
    }
}

/// Parses the `If-Lock` headers. Locks without an `ns` parameter are assumed to be in `namespace`.
fn if_lock(headers: &HeaderMap, namespace: Option<&Namespace>) -> Result<Vec<Condition>, Problem> {
    let mut conditions = Vec::new();
    for value in headers.get_all(IF_LOCK) {
        let text = value.to_str().map_err(|_| malformed())?;
        let mut rest = text.trim();
        loop {
            let (condition, after) = condition(rest, namespace)?;
            conditions.push(condition);
            if conditions.len() > GUARDS_MAX {
                return Err(Problem::invalid(format!(
                    "If-Lock can specify at most {GUARDS_MAX} locks"
                )));
            }
            match after.strip_prefix(',') {
                Some(more) => rest = more.trim_start(),
                None if after.is_empty() => break,
                None => return Err(malformed()),
            }
        }
    }
    Ok(conditions)
}

/// Builds the error for a caller that isn't allowed to read a lock or election named in `If-Lock`.
///
/// We set the missing scope explicitly because the default is derived from the request path, which
/// refers to a different resource.
fn unreadable(rejection: Rejection, resource: &Resource) -> Problem {
    let problem = Problem::from_read_error(rejection);
    if problem.kind() != Kind::PermissionDenied {
        return problem;
    }
    let scope = format!(
        "{}:read",
        ScopeKind::from_resource_kind(resource.kind).name()
    );
    let missing = Some(RequiredScope::new(scope, resource.etcd_name()));
    problem.with(ProblemExtensions {
        missing,
        ..ProblemExtensions::default()
    })
}

fn malformed() -> Problem {
    Problem::invalid(
        "invalid If-Lock header; expected \"nightly\";token=18420 for a lock, \
         \"shards\";kind=\"election\";token=18430 for an election, or a comma-separated list of \
         these (encode non-ASCII names like %\"m%c3%bcller\")",
    )
}

/// Parses one entry in the list, and returns it along with the remaining text.
fn condition<'a>(
    text: &'a str,
    namespace: Option<&Namespace>,
) -> Result<(Condition, &'a str), Problem> {
    let (name, mut rest) = structured_string(text).ok_or_else(malformed)?;
    let mut token = None;
    let mut kind = ResourceKind::Locks;
    let mut namespace = namespace.cloned();
    while let Some(parameter) = rest.trim_start().strip_prefix(';') {
        let (key, value) = parameter
            .trim_start()
            .split_once('=')
            .ok_or_else(malformed)?;
        rest = match key {
            "ns" => {
                let (name, after) = structured_string(value).ok_or_else(malformed)?;
                namespace = Some(Namespace::parse(&name)?);
                after
            }
            "kind" => {
                let (name, after) = structured_string(value).ok_or_else(malformed)?;
                kind = kind_of(&name)?;
                after
            }
            "token" => {
                let digits = value.bytes().take_while(u8::is_ascii_digit).count();
                let number = value[..digits]
                    .parse()
                    .ok()
                    .filter(|token: &i64| *token > 0);
                token = Some(Revision::new(number.ok_or_else(malformed)?));
                &value[digits..]
            }
            other => {
                return Err(Problem::invalid(format!(
                    "unknown If-Lock parameter {other:?}; expected token, kind, or ns"
                )));
            }
        };
    }
    let namespace = namespace.ok_or_else(|| {
        Problem::invalid(
            "If-Lock must specify the lock's namespace when you use an OIDC token; add \
             ;ns=\"NAMESPACE\"",
        )
    })?;
    let resource = Resource::new(namespace, kind, &name)?;
    let token = token.ok_or_else(malformed)?;
    Ok(((resource, token), rest.trim_start()))
}

fn kind_of(name: &str) -> Result<ResourceKind, Problem> {
    match name {
        "lock" => Ok(ResourceKind::Locks),
        "election" => Ok(ResourceKind::Elections),
        _ => Err(Problem::invalid(
            r#"the If-Lock kind must be "lock" or "election""#,
        )),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn guards(value: &'static str) -> Result<Vec<Guard>, Problem> {
        let headers = HeaderMap::from_iter([(IF_LOCK, HeaderValue::from_static(value))]);
        let conditions = if_lock(&headers, Some(&Namespace::default()))?;
        let guard = |(resource, token): Condition| Guard {
            prefix: resource.prefix(),
            token,
        };
        Ok(conditions.into_iter().map(guard).collect())
    }

    fn held(prefix: &'static str, token: i64) -> Guard {
        Guard {
            prefix: prefix.into(),
            token: Revision::new(token),
        }
    }

    #[test]
    fn header_parses_into_pairs_of_lock_and_token() {
        assert_eq!(
            guards(r#""nightly";token=1842"#).unwrap(),
            [held("/default/locks/nightly/", 1842)]
        );
        let two = guards(r#""a\"b"; token=7 , "c";token=8;ns="shop""#).unwrap();
        assert_eq!(
            two,
            [held("/default/locks/a\"b/", 7), held("/shop/locks/c/", 8)]
        );
        assert_eq!(
            guards(r#""a";kind="election";token=9, "a";kind="lock";token=8"#).unwrap(),
            [
                held("/default/elections/a/", 9),
                held("/default/locks/a/", 8)
            ]
        );
        assert!(
            if_lock(&HeaderMap::new(), Some(&Namespace::default()))
                .unwrap()
                .is_empty()
        );
    }

    #[test]
    fn display_string_encodes_any_lock_name() {
        assert_eq!(
            guards(r#"%"m%c3%BCller%22";token=7"#).unwrap(),
            [held("/default/locks/müller\"/", 7)]
        );
    }

    #[test]
    fn parse_rejects_malformed_if_lock_headers() {
        for value in [
            "",
            "orders",
            r#""orders""#,
            r#""orders";token=0"#,
            r#""orders";token=-1"#,
            r#""orders";token=1;ns=shop"#,
            r#""orders";session="1f";token=1"#,
            r#""orders";token=1 "x""#,
            r#""orders";token=1,"#,
            r#""/orders";token=1"#,
            r#""orders";ns="-";token=1"#,
            r#""orders";kind="queue";token=1"#,
            r#""orders";kind=election;token=1"#,
            r#""ord"#,
            r#"%"ord"#,
            r#"%"%ff";token=1"#,
            r#""";token=1"#,
        ] {
            assert!(guards(value).is_err(), "{value}");
        }
    }

    #[test]
    fn if_lock_header_parsing_fuzzed() {
        let good = br#"%"%c3%bc";token=1842, "a\"b";ns="n" ; token=1"#.to_vec();
        bolero::check!()
            .with_generator(testkit::Edits::new([good]))
            .for_each(|input| {
                let Ok(value) = HeaderValue::from_bytes(input) else {
                    return;
                };
                let headers = HeaderMap::from_iter([(IF_LOCK, value)]);
                if let Ok(guards) = if_lock(&headers, Some(&Namespace::default())) {
                    assert!(guards.len() <= GUARDS_MAX);
                }
            });
    }
}
