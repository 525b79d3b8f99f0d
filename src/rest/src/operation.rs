//! Defines the facts that each operation declares in its row of a route table.
//!
//! The middleware and the extractors get the operation from the route that a request matched. As a
//! result, the name of a resource never affects how a request is treated.

use axum::http::Method;
use recipes::ResourceKind;
use recipes::names::DEFAULT_NAMESPACE;
use serde::Serialize;
use server::audit::Category;
use server::{Callers, Effect, Holds, ScopeKind};

/// The path prefix of every operation other than pages.
pub(crate) const BASE: &str = "/v1";

/// An alternate prefix for the operations that exist in each namespace.
const BASE_OF_NAMESPACE: &str = "/v1/ns/{ns}";

/// The final route segment that captures a key, including any slashes in the key.
pub(crate) const KEY_SEGMENT: &str = "{*key}";

/// What an operation acts on. This determines the path prefix, the kind of scope required, and
/// which namespace's quotas apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The resource of this kind called `{name}`, or the list of all resources of this kind.
    Resource(ResourceKind),
    /// A single session, or the list of all sessions.
    Sessions,
    /// The configuration `{app}/{env}`.
    Config,
    /// All the configurations in a namespace.
    AllConfigs,
    /// The lists named by the `kind` parameter.
    Lists,
    /// The keys named by `{*key}`, or by the `prefix` or `key` parameter.
    Keys,
    /// Members, namespaces, and credentials. No quota applies to these.
    Cluster,
    /// A page outside `/v1`. Pages are left out of the metrics and the audit log.
    Page,
}

/// Whether a client may resend a request when it doesn't know the outcome.
///
/// The abandoned attempt can still arrive later, so what matters is what a duplicate would do if it
/// arrived after another client's write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Retry {
    /// A duplicate doesn't undo anything. At worst it leaves an orphan behind, which goes away when
    /// its client removes it or its session ends. `Idempotency-Key` is ignored.
    Harmless,
    /// A duplicate with the same `Idempotency-Key` has no effect.
    IdempotencyKey,
    /// A duplicate can undo a later write. We reject `Idempotency-Key` here, so that any write that
    /// has an idempotency key is safe to resend, no matter the operation.
    Never,
}

/// A row in a route table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub(crate) target: Target,
    pub(crate) callers: Callers,
    pub(crate) effect: Effect,
    pub(crate) holds: Holds,
    /// The verb part of the scope that an access token needs. This is only set if the operation
    /// requires a scope for the target's kind.
    pub(crate) scope_verb: Option<&'static str>,
    pub(crate) audit: Category,
    pub(crate) retry: Retry,
}

/// An API operation, combining its route table row with its handler's `#[utoipa::path]` metadata.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) facts: Facts,
    /// The OpenAPI operation ID.
    pub(crate) id: String,
    pub(crate) method: Method,
    /// The route relative to the target's [base](Target::base), such as `/locks/{name}`.
    pub(crate) path: String,
    /// The names of the operation's parameters and headers.
    pub(crate) parameters: Vec<String>,
    /// The top-level fields of the request body. This is `None` if there's no body, and empty if
    /// the body is raw bytes.
    pub(crate) body_fields: Option<Vec<String>>,
}

impl Facts {
    /// Returns whether the operation can modify anything. A session stream can't, even though the
    /// limits treat it as a keepalive.
    pub(crate) fn is_write(self) -> bool {
        self.effect != Effect::Read && self.holds != Holds::Stream
    }
}

impl Target {
    /// Returns the path prefix, without a namespace.
    pub(crate) fn base(self) -> &'static str {
        if self == Self::Page { "" } else { BASE }
    }

    /// Returns whether operations on this target exist in each namespace.
    pub(crate) const fn is_in_namespace(self) -> bool {
        match self {
            Self::Resource(_) | Self::Sessions | Self::Config | Self::AllConfigs | Self::Lists => {
                true
            }
            Self::Keys | Self::Cluster | Self::Page => false,
        }
    }

    pub(crate) const fn resource_kind(self) -> Option<ResourceKind> {
        if let Self::Resource(kind) = self {
            Some(kind)
        } else {
            None
        }
    }

    /// Returns whether a scope with the right verb covers this target, whatever kind of resource
    /// the scope is for.
    pub(crate) const fn accepts_any_kind(self) -> bool {
        matches!(self, Self::Sessions | Self::Lists)
    }

    /// Returns a scope with the given `verb` that covers this target, such as `locks:read`.
    pub(crate) fn scope(self, verb: &str) -> Option<String> {
        let kind = match self {
            Self::Resource(kind) => ScopeKind::from_resource_kind(kind),
            // Any other kind would work just as well.
            Self::Sessions | Self::Lists => ScopeKind::Locks,
            Self::Config | Self::AllConfigs => ScopeKind::Config,
            Self::Keys => ScopeKind::Kv,
            Self::Cluster | Self::Page => return None,
        };
        Some(format!("{}:{verb}", kind.name()))
    }
}

impl Operation {
    /// Returns the operation's full routes. The route without a namespace comes first, followed by
    /// the namespaced route if there is one.
    pub(crate) fn routes(&self) -> Vec<String> {
        let target = self.facts.target;
        let mut routes = vec![format!("{}{}", target.base(), self.path)];
        if target.is_in_namespace() {
            routes.push(format!("{BASE_OF_NAMESPACE}{}", self.path));
        }
        routes
    }

    /// Returns every route that leads to the operation.
    ///
    /// The wildcard doesn't match an empty key. We add a route for that case so that the handler can
    /// reject it with an explanation.
    pub(crate) fn matched_routes(&self) -> Vec<String> {
        let mut routes = self.routes();
        let without_key = self.path.strip_suffix(KEY_SEGMENT);
        routes.extend(without_key.map(|path| format!("{BASE}{path}")));
        routes
    }

    /// Returns the facts for a request with `If-Match`, if that header makes it a mere renewal. Only
    /// claims and candidacies both wait and accept the header.
    pub(crate) fn renewal(&self) -> Option<Facts> {
        (self.facts.holds == Holds::Waiter && self.takes("If-Match")).then_some(Facts {
            effect: Effect::Keepalive,
            holds: Holds::Nothing,
            audit: Category::Read,
            ..self.facts
        })
    }

    /// Returns whether the operation declares a parameter or header called `name`.
    pub(crate) fn takes(&self, name: &str) -> bool {
        self.parameters.iter().any(|known| known == name)
    }
}

/// Inserts `default` into a namespaced URL that omits the namespace, so that OIDC clients can use
/// it.
pub(crate) fn with_explicit_namespace(url: &str) -> String {
    match url
        .strip_prefix("/v1/")
        .filter(|rest| !rest.starts_with("ns/"))
    {
        Some(rest) => format!("/v1/ns/{DEFAULT_NAMESPACE}/{rest}"),
        None => url.to_owned(),
    }
}

#[cfg(test)]
pub(crate) mod tests;
