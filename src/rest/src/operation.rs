//! The facts of an operation, as its row in a route table declares them.
//!
//! Each request has its operation as an extension. Layers and extractors read it there, so the name
//! of a resource never decides how the member treats a request.

use std::borrow::Cow;
use std::sync::Arc;

use axum::http::{Extensions, Method, Uri};
use bytes::Bytes;
use model::namespace_of;
use percent_encoding::percent_decode_str;
use recipes::ResourceKind;
use recipes::names::{DEFAULT_NAMESPACE, Namespace};
use serde::{Deserialize, Serialize};
use server::audit::Category;
use server::{Callers, Effect, Holds, ScopeKind, TokenGrant};

use crate::request::query::{self, Binary};

/// The prefix of all operations except pages.
pub(crate) const BASE: &str = "/v1";

/// The second prefix of operations that exist once in every namespace.
const BASE_OF_NAMESPACE: &str = "/v1/ns/{ns}";

/// The last segment of a route that names a key, slashes included.
pub(crate) const KEY_SEGMENT: &str = "{*key}";

/// What an operation acts on. It decides the prefix of the path, the kind of the scope, and the
/// namespace whose quotas apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The resource `{name}` of this kind, or the list of all.
    Resource(ResourceKind),
    /// A session, or the list of all.
    Sessions,
    /// The configuration `{app}/{env}`.
    Config,
    /// All configurations of a namespace.
    AllConfigs,
    /// The lists that the parameter `kind` names.
    Lists,
    /// The keys that `{*key}` or the parameters `prefix` and `key` name.
    Keys,
    /// Members, namespaces or credentials. No quota applies.
    Cluster,
    /// A page outside `/v1`. Neither the metrics nor the audit log have its requests.
    Page,
}

/// Whether a client may resend a request after an unknown outcome. The abandoned attempt can still
/// arrive later, so the question is what a duplicate does after another client's write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Retry {
    /// A duplicate undoes nothing. At worst it leaves an orphan, which its client removes or which
    /// ends with its session. `Idempotency-Key` is ignored.
    Harmless,
    /// A duplicate with the same `Idempotency-Key` changes nothing.
    IdempotencyKey,
    /// A duplicate can undo a later write. `Idempotency-Key` is refused, so that a write with a key
    /// is safe to resend whatever its operation.
    Never,
}

/// A row of a route table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub(crate) target: Target,
    pub(crate) callers: Callers,
    pub(crate) effect: Effect,
    pub(crate) holds: Holds,
    /// The verb of the scope that an access token needs, if it needs one of the target's kind.
    pub(crate) scope_verb: Option<&'static str>,
    pub(crate) audit: Category,
    pub(crate) retry: Retry,
}

/// An operation: its row, and what the `#[utoipa::path]` of its handler declares.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) facts: Facts,
    /// Its id in the OpenAPI document.
    pub(crate) id: String,
    pub(crate) method: Method,
    /// The route below the [base](Target::base), such as `/locks/{name}`.
    pub(crate) path: String,
    /// The names of its parameters and headers.
    pub(crate) parameters: Vec<String>,
    /// The top-level fields of its request body, or `None` if it takes no body. The list is empty
    /// if the body is raw bytes.
    pub(crate) body_fields: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct KeyParams {
    prefix: Option<Binary>,
    key: Option<Binary>,
}

/// The parameters that change a fact for one request.
#[derive(Default, Deserialize)]
struct Modifiers {
    force: Option<bool>,
    wait: Option<String>,
}

impl Facts {
    /// Whether the operation can change something. A session's stream cannot, although limits treat
    /// it as a keepalive.
    pub(crate) fn is_write(self) -> bool {
        self.effect != Effect::Read && self.holds != Holds::Stream
    }
}

impl Target {
    /// The prefix of a path without a namespace.
    pub(crate) fn base(self) -> &'static str {
        if self == Self::Page { "" } else { BASE }
    }

    /// Whether the operation exists once in every namespace.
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

    /// Whether the scopes of all kinds of resources cover this target.
    pub(crate) const fn accepts_any_kind(self) -> bool {
        matches!(self, Self::Sessions | Self::Lists)
    }

    /// The scope with `verb` that covers this target, such as `locks:read`.
    pub(crate) fn scope(self, verb: &str) -> Option<String> {
        let kind = match self {
            Self::Resource(kind) => ScopeKind::from_resource_kind(kind),
            // A scope of any other kind would do as well.
            Self::Sessions | Self::Lists => ScopeKind::Locks,
            Self::Config | Self::AllConfigs => ScopeKind::Config,
            Self::Keys => ScopeKind::Kv,
            Self::Cluster | Self::Page => return None,
        };
        Some(format!("{}:{verb}", kind.name()))
    }
}

impl Operation {
    /// The operation of a request. A file, an unknown path and an unknown method have none.
    pub(crate) fn from_extensions(extensions: &Extensions) -> Option<&'static Self> {
        extensions.get::<&'static Self>().copied()
    }

    /// Its full routes, without and with a namespace.
    pub(crate) fn routes(&self) -> Vec<String> {
        let target = self.facts.target;
        let mut routes = vec![format!("{}{}", target.base(), self.path)];
        if target.is_in_namespace() {
            routes.push(format!("{BASE_OF_NAMESPACE}{}", self.path));
        }
        routes
    }

    /// Whether it declares this parameter or header.
    pub(crate) fn takes(&self, name: &str) -> bool {
        self.parameters.iter().any(|known| known == name)
    }

    /// The facts for one request. `force` needs the verb `admin`, and a read without `wait` holds
    /// nothing.
    pub(crate) fn facts_for(&self, uri: &Uri) -> Facts {
        let modifiers: Modifiers = query::peek(uri).unwrap_or_default();
        let mut facts = self.facts;
        if modifiers.force == Some(true) && self.takes("force") {
            facts.scope_verb = Some("admin");
        }
        if facts.effect == Effect::Read && facts.holds == Holds::Waiter && modifiers.wait.is_none()
        {
            facts.holds = Holds::Nothing;
        }
        facts
    }

    /// The decoded value of a `segment` such as `{name}` in a request; empty if the route lacks it.
    pub(crate) fn segment<'a>(&self, segment: &str, uri: &'a Uri) -> Cow<'a, str> {
        let mut segments = self.path.rsplit('/').zip(uri.path().rsplit('/'));
        let found = segments.find(|(known, _)| *known == segment);
        percent_decode_str(found.map_or("", |(_, value)| value)).decode_utf8_lossy()
    }

    /// The key or the prefix that a request for [`Target::Keys`] names.
    pub(crate) fn keys(&self, uri: &Uri) -> Option<Bytes> {
        if let Some(before) = self.path.strip_suffix(KEY_SEGMENT) {
            let key = uri.path().strip_prefix(BASE)?.strip_prefix(before)?;
            return Some(Cow::from(percent_decode_str(key)).into_owned().into());
        }
        let KeyParams { prefix, key } = query::peek(uri)?;
        Some(prefix.or(key)?.0)
    }

    /// The namespace whose quotas and metrics count a request, if it has one. The name may be
    /// invalid. Unless it comes from a key, it is borrowed, because each request needs it.
    pub(crate) fn namespace_name<'a>(
        &self,
        uri: &'a Uri,
        token_grant: Option<&'a Arc<TokenGrant>>,
    ) -> Option<Cow<'a, str>> {
        if self.facts.target == Target::Keys {
            let keys = self.keys(uri)?;
            let name = String::from_utf8(namespace_of(&keys)?.0.to_vec());
            return name.ok().map(Cow::Owned);
        }
        if !self.facts.target.is_in_namespace() {
            return None;
        }
        let home = token_grant.map_or(Some(DEFAULT_NAMESPACE), |token_grant| {
            token_grant.home.as_ref().map(Namespace::as_str)
        });
        namespace_segment(uri).or(home.map(Cow::Borrowed))
    }
}

/// The namespace of paths without one: that of the caller's access token, or else the default one.
/// `None` for an OIDC token, which has no default.
pub(crate) fn home_of(token_grant: Option<&Arc<TokenGrant>>) -> Option<Namespace> {
    match token_grant {
        Some(token_grant) => token_grant.home.clone(),
        None => Some(Namespace::default()),
    }
}

/// The `{ns}` of a request below [`BASE_OF_NAMESPACE`], or else `home`. `None` if it is invalid.
pub(crate) fn namespace_in(uri: &Uri, home: Option<Namespace>) -> Option<Namespace> {
    namespace_segment(uri).map_or(home, |name| Namespace::parse(&name).ok())
}

/// Spells out `default` in a namespaced URL that omits it, so that an OIDC client can use the URL.
pub(crate) fn with_explicit_namespace(url: &str) -> String {
    match url
        .strip_prefix("/v1/")
        .filter(|rest| !rest.starts_with("ns/"))
    {
        Some(rest) => format!("/v1/ns/{DEFAULT_NAMESPACE}/{rest}"),
        None => url.to_owned(),
    }
}

/// The decoded `{ns}` of a request below [`BASE_OF_NAMESPACE`].
fn namespace_segment(uri: &Uri) -> Option<Cow<'_, str>> {
    let name = uri.path().strip_prefix("/v1/ns/")?.split('/').next()?;
    Some(percent_decode_str(name).decode_utf8_lossy())
}

#[cfg(test)]
pub(crate) mod tests;
