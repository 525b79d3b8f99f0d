//! Describes the permission that a denied request was missing: either the scope that its access
//! token lacks, or the keys that the user's role has to grant.
//!
//! This module doesn't make any authorization decisions.

use axum::http::HeaderValue;
use axum::http::header::WWW_AUTHENTICATE;
use axum::response::{IntoResponse, Response};
use model::{EffectivePermissions, KeyRange, PermissionKind, Rejection, namespace_of};
use recipes::ResourceKind;
use recipes::names::{CONFIGS, Namespace, PLAIN_KEYS, escape, escape_in_path};
use serde::Deserialize;
use server::{Callers, ScopeKind};

use crate::operation::Target;
use crate::problem::documents::RequiredScope;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::query::Parameters;
use crate::request::resolved::Resolved;

/// A denial lists at most this many of the access token's prefixes.
const PREFIXES_MAX: usize = 8;

#[derive(Deserialize)]
struct ListParams {
    kind: Option<String>,
}

impl RequiredScope {
    /// Returns the scope that a request needs, or `None` if no scope would help. A path without a
    /// namespace defaults to `home`.
    pub(crate) fn for_request(request: &Resolved, home: Option<Namespace>) -> Option<Self> {
        let facts = request.facts;
        // Plain keys aren't namespaced, so we know the scope even without a `home`.
        let is_for_keys = facts.target == Target::Keys;
        let namespace = request
            .namespace_or(home)
            .or_else(|| is_for_keys.then(Namespace::default))?;
        let sessions = String::from_utf8_lossy(&namespace.session_records()).into_owned();
        let is_list = facts.target == Target::Lists;
        let target = if is_list {
            first_listed(&request.query)?
        } else {
            facts.target
        };
        let mut further_keys = Vec::new();
        let keys = match target {
            Target::Resource(kind) => {
                let name = escape(request.part("name")).into_owned();
                further_keys.push(namespace.meta_folder(kind.folder()) + &name);
                if facts.callers != Callers::Readers {
                    further_keys.push(sessions);
                }
                namespace.folder(kind.folder()) + &name
            }
            Target::Sessions => sessions,
            Target::Config | Target::AllConfigs => {
                let names = ["app", "env"].map(|name| request.part(name));
                let given = names.iter().filter(|name| !name.is_empty());
                let folders: String = given.map(|name| escape(name) + "/").collect();
                namespace.folder(CONFIGS) + &folders
            }
            Target::Keys if is_list => namespace.folder(PLAIN_KEYS),
            Target::Keys => {
                String::from_utf8_lossy(request.keys.as_deref().unwrap_or_default()).into_owned()
            }
            Target::Lists | Target::Cluster | Target::Page => return None,
        };
        Some(Self {
            scope: target.scope(facts.scope_verb?)?,
            keys,
            further_keys,
        })
    }

    /// Creates a requirement for keys that don't have any associated metadata keys.
    pub(crate) const fn new(scope: String, keys: String) -> Self {
        Self {
            scope,
            keys,
            further_keys: Vec::new(),
        }
    }

    /// Explains why an access token with `permissions` was denied access to a plain key.
    ///
    /// Usually the token does have the scope, but the client doesn't realize that the scope only
    /// covers one directory in the namespace.
    pub(crate) fn key_denial(
        self,
        permissions: &EffectivePermissions,
        raw_prefixes: &[String],
        callers: Callers,
    ) -> Response {
        let permission_kind = if callers == Callers::Readers {
            PermissionKind::Read
        } else {
            PermissionKind::Write
        };
        let prefixes: Vec<String> = permissions
            .granted(permission_kind)
            .filter_map(|range| plain_prefix(range, raw_prefixes))
            .collect();
        let is_covered = prefixes.iter().any(|prefix| self.keys.starts_with(prefix));
        let hint = match prefixes.first() {
            _ if is_covered => return self.into_response(),
            Some(first) => format!(
                "the token only has that scope for the prefixes {:?}, and requests must specify \
                 the full key, as in /v1/kv/{}KEY",
                &prefixes[..prefixes.len().min(PREFIXES_MAX)],
                escape_in_path(first)
            ),
            None => {
                "within a namespace, that scope only covers keys under /NAMESPACE/kv/".to_owned()
            }
        };
        let detail = format!("{}; {hint}", self.needed());
        self.refusal(detail)
    }

    /// Returns whether `permissions` are enough for a client to participate in the resource with
    /// its own session.
    pub(crate) fn allows_own_session(&self, permissions: &EffectivePermissions) -> bool {
        let inside = format!("{}/", self.keys.trim_end_matches('/'));
        let sessions = self.further_keys.last().unwrap_or(&self.keys);
        permissions.may_participate(inside.as_bytes()).is_ok()
            && permissions.may_participate(sessions.as_bytes()).is_ok()
    }

    /// Explains why an access token with `scopes` was denied access to a named resource.
    ///
    /// Every scope includes read access. If the token has the right kind of scope but can't even
    /// read the resource, the resource's name must be the reason.
    pub(crate) fn name_denial(
        self,
        permissions: &EffectivePermissions,
        scopes: &[String],
    ) -> Response {
        let kind = self.scope.split(':').next();
        let has_kind = scopes.iter().any(|scope| scope.split(':').next() == kind);
        if !has_kind
            || permissions
                .may_with_key(PermissionKind::Read, self.keys.as_bytes())
                .is_ok()
        {
            return self.into_response();
        }
        let detail = format!(
            "{}; the token's scopes don't cover this name, so check its prefix and namespace",
            self.needed()
        );
        self.refusal(detail)
    }

    /// Explains that an access token has no permissions in the `requested` namespace. The token
    /// usually does have the scope, so naming only the scope would be misleading.
    pub(crate) fn namespace_denial(self, requested: &Namespace, granted: &[Namespace]) -> Response {
        let names: Vec<_> = granted
            .iter()
            .take(PREFIXES_MAX)
            .map(Namespace::as_str)
            .collect();
        let elsewhere = if names.is_empty() {
            "or any other namespace (to lock a raw key, use \"quorate lock --raw\")".to_owned()
        } else {
            format!("only in {}", names.join(", "))
        };
        let detail = format!(
            "{}; the token has no permissions in namespace {}, {elsewhere}",
            self.needed(),
            requested.as_str()
        );
        self.refusal(detail)
    }

    /// Explains a denial to a cluster user, whose roles grant keys instead of scopes. The problem
    /// lists the keys for the resource, its metadata, and the sessions that hold it.
    pub(crate) fn role_problem(self, callers: Callers) -> Problem {
        let is_report =
            callers == Callers::Owners && self.scope.starts_with(ScopeKind::Config.name());
        let is_read = callers == Callers::Readers || is_report;
        let access = if is_read { "read" } else { "readwrite" };
        let needed: Vec<_> = [self.keys].into_iter().chain(self.further_keys).collect();
        let is_recipe =
            !self.scope.starts_with("kv:") && !self.scope.starts_with(ScopeKind::Config.name());
        // Without the trailing slash, a role for "web" would also cover "website".
        let keys: Vec<_> = needed
            .iter()
            .map(|key| format!("\"{}/\"", key.trim_end_matches('/')))
            .collect();
        let single: Vec<_> = needed
            .iter()
            .filter(|key| !key.ends_with('/'))
            .map(|key| format!("{key:?}"))
            .collect();
        let single = if single.is_empty() {
            String::new()
        } else {
            format!(", as well as for {}", single.join(", "))
        };
        let further = if is_report {
            ", plus write permission for a key under the configuration's clients/ prefix"
        } else if is_recipe && matches!(callers, Callers::Owners | Callers::Participants) {
            "; using an existing session also requires this permission for every key attached to \
             it"
        } else {
            ""
        };
        let denied = Rejection::PermissionDenied;
        let detail = format!(
            "{denied}; the user needs a role with {access} permission for keys starting with \
             {}{single}{further}",
            keys.join(", ")
        );
        Problem::new(Kind::PermissionDenied, detail)
    }

    fn needed(&self) -> String {
        format!(
            "the access token is missing the {} scope for keys starting with {:?}",
            self.scope, self.keys
        )
    }

    /// Builds the response that denies an access token, as described in RFC 6750.
    fn refusal(self, detail: String) -> Response {
        let header = format!(
            "Bearer error=\"insufficient_scope\", scope=\"{}\"",
            self.scope
        );
        let extensions = ProblemExtensions {
            missing: Some(self),
            ..ProblemExtensions::default()
        };
        let mut response = Problem::new(Kind::PermissionDenied, detail)
            .with(extensions)
            .into_response();
        if let Ok(header) = HeaderValue::try_from(header) {
            response.headers_mut().insert(WWW_AUTHENTICATE, header);
        }
        response
    }
}

/// Returns the prefix of a range granted by an access token's scope, or `None` if recipes store
/// their records in that range.
fn plain_prefix(range: KeyRange, raw_prefixes: &[String]) -> Option<String> {
    let (KeyRange::Single(start) | KeyRange::From(start) | KeyRange::Span { start, .. }) = range;
    let folder = namespace_of(&start)
        .and_then(|(_, rest)| str::from_utf8(rest).ok()?.split_once('/'))
        .map(|(folder, _)| folder);
    let is_of_recipes = folder.is_some_and(|folder| {
        folder.starts_with('_') || folder == CONFIGS || ResourceKind::from_folder(folder).is_some()
    });
    let prefix = String::from_utf8_lossy(&start).into_owned();
    (!is_of_recipes || raw_prefixes.contains(&prefix)).then_some(prefix)
}

/// Returns the first list named in the `kind` parameter.
fn first_listed(query: &Parameters) -> Option<Target> {
    let ListParams { kind } = query.peek()?;
    match kind.as_deref().and_then(|kinds| kinds.split(',').next()) {
        None | Some("sessions") => Some(Target::Sessions),
        Some("configs") => Some(Target::AllConfigs),
        Some("kv") => Some(Target::Keys),
        Some(folder) => ResourceKind::from_folder(folder).map(Target::Resource),
    }
}

impl IntoResponse for RequiredScope {
    fn into_response(self) -> Response {
        let detail = self.needed();
        self.refusal(detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operation::tests::operation_at;

    fn required(request: &str) -> Option<RequiredScope> {
        RequiredScope::for_request(&operation_at(request), Namespace::parse("pay").ok())
    }

    #[test]
    fn denial_of_client_report_or_session_use_lists_required_permissions() {
        for (request, part) in [
            (
                "PUT /v1/configs/shop/prod/clients/a",
                "with read permission",
            ),
            ("PUT /v1/configs/shop/prod/clients/a", "clients/ prefix"),
            ("PUT /v1/locks/a/claims/1f", "every key attached to it"),
            (
                "POST /v1/ns/n/locks/a%2Fb/claims",
                r#""/n/locks/a%2Fb/", "/n/_meta/locks/a%2Fb/", "/n/_sessions/""#,
            ),
        ] {
            let problem = required(request).unwrap().role_problem(Callers::Owners);
            assert!(problem.detail().contains(part), "{}", problem.detail());
        }
    }

    /// Requests, each with the scope and keys that it should require.
    const SCOPES: &[(&str, &str)] = &[
        (
            "PUT /v1/locks/a%2Fb/claims/1f",
            "locks:acquire /pay/locks/a%2Fb",
        ),
        (
            "DELETE /v1/ns/shop/rw-locks/a/claims/1f?force=true",
            "locks:admin /shop/rw-locks/a",
        ),
        (
            "DELETE /v1/locks/a/claims/1f?f%6Frce=true",
            "locks:admin /pay/locks/a",
        ),
        (
            "DELETE /v1/locks/a/claims/1f?hold=force=true",
            "locks:acquire /pay/locks/a",
        ),
        ("GET /v1/locks?prefix=force=true", "locks:read /pay/locks/"),
        (
            "GET /v1/ns/%73hop/elections/a",
            "elections:read /shop/elections/a",
        ),
        (
            "PUT /v1/semaphores/a?force=true",
            "sync:acquire /pay/semaphores/a",
        ),
        ("PUT /v1/queues/a", "sync:admin /pay/queues/a"),
        (
            "GET /v1/configs/shop/prod",
            "config:read /pay/config/shop/prod/",
        ),
        (
            "DELETE /v1/configs/shop/prod",
            "config:admin /pay/config/shop/prod/",
        ),
        (
            "PUT /v1/configs/shop/prod/clients/a",
            "config:read /pay/config/shop/prod/",
        ),
        (
            "POST /v1/configs/shop/prod/releases",
            "config:publish /pay/config/shop/prod/",
        ),
        (
            "POST /v1/configs/shop/prod/release-checks",
            "config:read /pay/config/shop/prod/",
        ),
        ("GET /v1/configs", "config:read /pay/config/"),
        ("PUT /v1/kv/a/b", "kv:write a/b"),
        ("GET /v1/kv-entries/a/b", "kv:read a/b"),
        ("GET /v1/kv?limit=9&prefix=a%2Fb", "kv:read a/b"),
        ("GET /v1/watch?key=a", "kv:read a"),
        ("POST /v1/sessions", "locks:acquire /pay/_sessions/"),
        (
            "GET /v1/resources?kind=elections",
            "elections:read /pay/elections/",
        ),
        ("GET /v1/ns/shop/resources", "locks:read /shop/_sessions/"),
        ("GET /v1/resources?kind=kv,locks", "kv:read /pay/kv/"),
    ];

    #[test]
    fn each_request_maps_to_expected_scope() {
        for (request, expected) in SCOPES {
            let RequiredScope { scope, keys, .. } = required(request).unwrap();
            assert_eq!(format!("{scope} {keys}"), *expected, "{request}");
        }
        for request in [
            "GET /problems",
            "GET /v1/resources?kind=events",
            "PUT /v1/namespaces/a/quota",
        ] {
            assert_eq!(required(request), None, "{request}");
        }
    }
}
