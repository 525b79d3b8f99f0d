//! Provides typed extractors that validate a path before the handler runs.
//!
//! A namespaced path and its short form share the same handler.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use bytes::Bytes;
use model::{KEY_BYTES_MAX, Revision};
use recipes::Resource;
use recipes::lock::ClaimId;
use recipes::names::{Namespace, SessionId, check_name};
use server::Call;

use crate::problem::{Kind, Problem};
use crate::request::chosen_id::ChosenId;
use crate::request::resolved::Resolved;
use crate::state::Rest;

/// Extracts the namespace from `/v1/ns/{ns}/…`, or uses the caller's default namespace if the path
/// doesn't have one.
pub(crate) struct NamespacePath(pub(crate) Namespace);

/// Extracts `/v1/namespaces/{namespace}`, where the namespace itself is the resource.
pub(crate) struct NamedNamespace(pub(crate) Namespace);

/// Extracts `…/sessions/{id}`.
pub(crate) struct SessionPath {
    pub(crate) namespace: Namespace,
    pub(crate) session: SessionId,
}

/// Extracts a group member from `…/{kind}/{name}/{members}/{session}`. The [`Resource`] is the
/// `…/{kind}/{name}` part.
pub(crate) struct MemberPath {
    pub(crate) resource: Resource,
    pub(crate) session: SessionId,
}

/// Extracts a barrier party from `…/{kind}/{name}/parties/{party}`.
pub(crate) struct PartyPath {
    pub(crate) resource: Resource,
    pub(crate) party: String,
}

/// Extracts a lock claim or a candidacy from `…/{kind}/{name}/{claims or candidates}/{id}`.
pub(crate) struct ClaimPath {
    pub(crate) resource: Resource,
    pub(crate) id: ClaimId,
    /// Whether the path has a [`ChosenId`], which `id` expands.
    pub(crate) is_chosen: bool,
}

/// Extracts a delivery from `…/queues/{name}/claims/{claim}`, where the claim has the form
/// `<message>.<token>`.
pub(crate) struct DeliveryPath {
    pub(crate) resource: Resource,
    pub(crate) message: String,
    pub(crate) token: Revision,
}

/// Extracts a dead letter from `…/queues/{name}/dead-letters/{message}`.
pub(crate) struct MessagePath {
    pub(crate) resource: Resource,
    pub(crate) message: String,
}

/// Extracts the key from `/v1/kv/{key}` and similar paths. The key is the rest of the path as
/// bytes, including any slashes.
pub(crate) struct KeyPath(pub(crate) Bytes);

/// The path parameters of a request, which are known to be valid UTF-8.
pub(crate) struct Params<'a> {
    call: &'a Call,
    resolved: &'a Resolved,
}

/// Builds the error for an OIDC client that didn't specify a namespace.
pub(crate) fn namespace_required() -> Problem {
    Problem::invalid(
        "requests with an OIDC token must specify a namespace; set QUORATE_NAMESPACE for an SDK \
         or the CLI, send the Quorate-Namespace header, or use /v1/ns/{namespace}/… (GET /v1/me \
         lists the token's namespaces)",
    )
}

impl<'a> Params<'a> {
    pub(crate) fn new(call: &'a Call, resolved: &'a Resolved) -> Result<Self, Problem> {
        if !resolved.has_valid_path() {
            return Err(Problem::invalid("the path is not valid UTF-8"));
        }
        Ok(Self { call, resolved })
    }

    pub(crate) fn of(rest: &'a Rest) -> Result<Self, Problem> {
        Self::new(rest.call(), rest.resolved())
    }

    /// See [`Resolved::part`].
    pub(crate) fn part(&self, name: &str) -> &str {
        self.resolved.part(name)
    }

    /// Returns the request's namespace. OIDC clients have to specify one, because if we guessed,
    /// two clients could end up with different locks that have the same name.
    pub(crate) fn namespace(&self) -> Result<Namespace, Problem> {
        self.known_namespace()?.ok_or_else(namespace_required)
    }

    /// Returns the request's namespace, or `None` if an OIDC client didn't specify one.
    pub(crate) fn known_namespace(&self) -> Result<Option<Namespace>, Problem> {
        match self.resolved.find_part("ns") {
            None => Ok(self.call.home()),
            Some(text) => Ok(Some(Namespace::parse(text)?)),
        }
    }

    pub(crate) fn resource(&self) -> Result<Resource, Problem> {
        let kind = self
            .resolved
            .facts
            .target
            .resource_kind()
            .expect("a route with a name has a kind of resource");
        Ok(Resource::new(self.namespace()?, kind, self.part("name"))?)
    }

    /// Returns a path parameter that holds a session ID.
    fn participant(&self, name: &str) -> Result<&str, Problem> {
        match self.part(name) {
            "new" => Err(Problem::invalid(
                "PUT requires the ID of an open session; to open a new session, POST to this \
                 path without /new",
            )),
            id => Ok(id),
        }
    }
}

impl FromRequestParts<Rest> for NamespacePath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        Params::of(rest)?.namespace().map(Self)
    }
}

impl FromRequestParts<Rest> for NamedNamespace {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let namespace = Namespace::parse(Params::of(rest)?.part("namespace"))?;
        Ok(Self(namespace))
    }
}

impl FromRequestParts<Rest> for SessionPath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let params = Params::of(rest)?;
        Ok(Self {
            namespace: params.namespace()?,
            session: SessionId::parse(params.part("id"))?,
        })
    }
}

impl FromRequestParts<Rest> for MemberPath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let params = Params::of(rest)?;
        Ok(Self {
            resource: params.resource()?,
            session: SessionId::parse(params.participant("session")?)?,
        })
    }
}

impl FromRequestParts<Rest> for PartyPath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let params = Params::of(rest)?;
        let party = params.part("party").to_owned();
        check_name(&party)
            .map_err(|reason| Problem::invalid(format!("invalid party: {reason}")))?;
        let resource = params.resource()?;
        Ok(Self { resource, party })
    }
}

impl FromRequestParts<Rest> for ClaimPath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let params = Params::of(rest)?;
        let resource = params.resource()?;
        let text = params.part("id");
        let (id, is_chosen) = match ClaimId::parse(text) {
            Ok(id) => (id, false),
            Err(invalid) if text.contains('.') => return Err(invalid.into()),
            Err(_) => {
                let chosen = ChosenId::parse(text)?;
                (chosen.expand(rest.call().identity(), &resource), true)
            }
        };
        Ok(Self {
            resource,
            id,
            is_chosen,
        })
    }
}

impl FromRequestParts<Rest> for DeliveryPath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let params = Params::of(rest)?;
        let delivery = params
            .part("claim")
            .rsplit_once('.')
            .filter(|(message, _)| !message.is_empty());
        let (message, token) = delivery.ok_or_else(|| {
            Problem::invalid(
                "invalid delivery ID: expected a message ID and a token separated by a dot",
            )
        })?;
        let message = message.to_owned();
        let token = parse_token(token)?;
        Ok(Self {
            resource: params.resource()?,
            message,
            token,
        })
    }
}

impl FromRequestParts<Rest> for MessagePath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let params = Params::of(rest)?;
        Ok(Self {
            resource: params.resource()?,
            message: params.part("message").to_owned(),
        })
    }
}

fn parse_token(text: &str) -> Result<Revision, Problem> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    let token = is_number
        .then(|| text.parse().ok())
        .flatten()
        .filter(|token| *token > 0);
    token
        .map(Revision::new)
        .ok_or_else(|| Problem::invalid("the fencing token must be a positive integer"))
}

impl FromRequestParts<Rest> for KeyPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        // If we allowed consecutive slashes, a client could work in testing but end up at a
        // different key when it runs behind a proxy that merges them.
        if parts.uri.path().contains("//") {
            return Err(Problem::invalid(
                "the path contains consecutive slashes, which some proxies merge; encode the \
                 second one as %2F, as in /v1/kv/%2Fpayments/kv/color",
            ));
        }
        check_key(rest.resolved().keys.clone().unwrap_or_default()).map(Self)
    }
}

/// Checks the key's length, so that an invalid key is rejected before any proposal or read.
fn check_key(key: Bytes) -> Result<Bytes, Problem> {
    if key.is_empty() {
        return Err(Problem::invalid("the key can't be empty"));
    }
    if key.len() > KEY_BYTES_MAX {
        return Err(Problem::new(
            Kind::ValueTooLarge,
            format!("the key exceeds the limit of {KEY_BYTES_MAX} bytes"),
        ));
    }
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fencing_token_must_be_positive_integer() {
        assert_eq!(parse_token("1842").unwrap(), Revision::new(1842));
        for text in ["", "0", "-1", "+1", "1.0", "abc", "9223372036854775808"] {
            assert!(parse_token(text).is_err(), "{text}");
        }
    }

    #[test]
    fn empty_and_oversized_keys_are_rejected() {
        assert!(check_key(Bytes::new()).is_err());
        assert!(check_key(vec![b'k'; KEY_BYTES_MAX].into()).is_ok());
        let problem = check_key(vec![b'k'; KEY_BYTES_MAX + 1].into()).unwrap_err();
        assert_eq!(problem.kind(), Kind::ValueTooLarge);
    }
}
