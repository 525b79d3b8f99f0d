//! Parses a request's URL once, for both the middleware and the handler.

use std::borrow::Cow;
use std::sync::OnceLock;

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::Uri;
use axum::http::header::IF_MATCH;
use axum::http::request::Parts;
use bytes::Bytes;
use model::namespace_of;
use percent_encoding::percent_decode_str;
use recipes::names::{DEFAULT_NAMESPACE, Namespace};
use serde::Deserialize;
use server::{Effect, Holds, TokenGrant};

use crate::operation::{BASE, Facts, KEY_SEGMENT, Operation, Target};
use crate::request::query::{Binary, Parameters};

/// A request's operation and parameters. Nothing here borrows from the connection's buffers, so a
/// stream can keep it.
#[derive(Debug)]
pub(crate) struct Resolved {
    pub(crate) operation: &'static Operation,
    /// The operation's facts for this particular request. Using `force` requires the `admin` verb,
    /// a read without `wait` doesn't hold anything, and a claim with `If-Match` is a keepalive.
    pub(crate) facts: Facts,
    /// The decoded path parameters, or `None` if they aren't valid UTF-8.
    path: Option<RawPathParams>,
    pub(crate) query: Parameters,
    /// The key or prefix that a [`Target::Keys`] request names.
    pub(crate) keys: Option<Bytes>,
    /// The paths of the locks and elections in `If-Lock`, once the handler has parsed that header.
    pub(crate) guard_paths: OnceLock<Vec<String>>,
}

#[derive(Deserialize)]
struct KeyParams {
    prefix: Option<Binary>,
    key: Option<Binary>,
}

/// The parameters that change one of an operation's facts for a single request.
#[derive(Default, Deserialize)]
struct Modifiers {
    force: Option<bool>,
    wait: Option<String>,
}

impl Resolved {
    /// Resolves a request that the router has matched to `operation`.
    pub(crate) async fn new(operation: &'static Operation, head: &mut Parts) -> Self {
        let query = Parameters::from_uri(&head.uri);
        let modifiers: Modifiers = query.peek().unwrap_or_default();
        let renews = head.headers.contains_key(IF_MATCH);
        let renewal = renews.then(|| operation.renewal()).flatten();
        let mut facts = renewal.unwrap_or(operation.facts);
        if modifiers.force == Some(true) && operation.takes("force") {
            facts.scope_verb = Some("admin");
        }
        if facts.effect == Effect::Read && facts.holds == Holds::Waiter && modifiers.wait.is_none()
        {
            facts.holds = Holds::Nothing;
        }
        Self {
            operation,
            facts,
            path: RawPathParams::from_request_parts(head, &()).await.ok(),
            keys: keys_in(operation, &head.uri, &query),
            query,
            guard_paths: OnceLock::new(),
        }
    }

    pub(crate) const fn has_valid_path(&self) -> bool {
        self.path.is_some()
    }

    /// Returns a path parameter such as `name`, or an empty string if the route doesn't have it.
    /// Real names are never empty.
    pub(crate) fn part(&self, name: &str) -> &str {
        self.find_part(name).unwrap_or_default()
    }

    pub(crate) fn find_part(&self, name: &str) -> Option<&str> {
        let found = self.path.as_ref()?.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| value)
    }

    /// Returns the namespace in the path, or `home` if there isn't one. Returns `None` if the name
    /// or the path is invalid.
    pub(crate) fn namespace_or(&self, home: Option<Namespace>) -> Option<Namespace> {
        self.find_part("ns")
            .map_or(home.filter(|_| self.has_valid_path()), |name| {
                Namespace::parse(name).ok()
            })
    }

    /// Returns the name of the namespace that the request counts against for quotas and metrics, if
    /// there is one. The name may be invalid.
    pub(crate) fn namespace_name<'a>(
        &'a self,
        token_grant: Option<&'a TokenGrant>,
    ) -> Option<&'a str> {
        if let Some(keys) = &self.keys {
            return str::from_utf8(namespace_of(keys)?.0).ok();
        }
        if !self.facts.target.is_in_namespace() || !self.has_valid_path() {
            return None;
        }
        let home = token_grant.map_or(Some(DEFAULT_NAMESPACE), |token_grant| {
            token_grant.home.as_ref().map(Namespace::as_str)
        });
        self.find_part("ns").or(home)
    }
}

/// Returns the key or prefix of a request for keys. A key is taken from the URL rather than from
/// the path parameters, because it can hold any bytes.
fn keys_in(operation: &Operation, uri: &Uri, query: &Parameters) -> Option<Bytes> {
    if operation.facts.target != Target::Keys {
        return None;
    }
    if let Some(before) = operation.path.strip_suffix(KEY_SEGMENT) {
        let key = uri.path().strip_prefix(BASE)?.strip_prefix(before)?;
        return Some(Cow::from(percent_decode_str(key)).into_owned().into());
    }
    let KeyParams { prefix, key } = query.peek()?;
    Some(prefix.or(key)?.0)
}
