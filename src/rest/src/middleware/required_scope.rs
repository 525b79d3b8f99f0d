//! The missing permission in a refusal: the scope that the access token lacks, or the keys that a
//! role of the user has to grant. Other code decides whether a request is allowed.

use api::{Callers, ScopeKind};
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderValue, Uri};
use axum::response::{IntoResponse, Response};
use model::Rejection;
use percent_encoding::percent_decode_str;
use recipes::ResourceKind;
use recipes::names::{Namespace, escape};

use crate::problem::documents::RequiredScope;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::query::Query;

impl RequiredScope {
    /// The scope for a request that is open to `callers`; `None` if no scope would help. Paths
    /// without a namespace are in `home`.
    pub(crate) fn of(callers: Callers, uri: &Uri, home: &Namespace) -> Option<Self> {
        let path = uri.path();
        let path = path.strip_prefix("/v1").unwrap_or(path).strip_prefix('/')?;
        let (namespace, path) = match path.strip_prefix("ns/") {
            Some(rest) => {
                let (namespace, path) = rest.split_once('/')?;
                (Namespace::parse(namespace).ok()?, path)
            }
            None => (home.clone(), path),
        };
        let (folder, rest) = path.split_once('/').unwrap_or((path, ""));
        if folder == "events" || folder == "resources" {
            // The same scope as for the list of the first kind in the query.
            let kind = Query::parse(uri.query().unwrap_or_default())
                .ok()?
                .text("kind")
                .ok()?;
            let list = match kind
                .as_deref()
                .and_then(|kinds| kinds.split(',').next())
                .unwrap_or("sessions")
            {
                "events" | "resources" => return None,
                "kv" => format!("/v1/kv?prefix=/{}/kv/", namespace.as_str()),
                kind => format!("/v1/ns/{}/{kind}", namespace.as_str()),
            };
            return Self::of(callers, &list.parse().ok()?, home);
        }
        if folder == "kv" || folder == "watch" {
            let verb = ScopeKind::Kv.verb(callers)?;
            let listed = || {
                Query::parse(uri.query().unwrap_or_default())
                    .ok()?
                    .either("prefix", "key")
            };
            let keys = if rest.is_empty() {
                listed().unwrap_or_default()
            } else {
                decode(rest)
            };
            return Some(Self::new(format!("kv:{verb}"), keys));
        }
        if folder == "sessions" || folder == "sessions:keepalive" {
            // A scope of any other kind would do as well.
            let verb = ScopeKind::Locks.verb(callers)?;
            let keys = String::from_utf8_lossy(&namespace.session_records()).into_owned();
            return Some(Self::new(format!("locks:{verb}"), keys));
        }
        let (scope_kind, folder) = kind_of(folder)?;
        let breaks = uri
            .query()
            .is_some_and(|query| query.contains("force=true"));
        // The only write to `{app}/{env}` itself deletes the configuration.
        let is_whole_config = scope_kind == ScopeKind::Config && rest.split('/').count() == 2;
        let verb = if is_whole_config && callers == Callers::Writers {
            "admin"
        } else {
            scope_kind.verb(if breaks { Callers::Writers } else { callers })?
        };
        let name = decode(rest.split('/').next().unwrap_or_default());
        let root = format!("/{}/", namespace.as_str());
        let resource = format!("{folder}/{}", escape(&name));
        let mut further_keys = Vec::new();
        if scope_kind != ScopeKind::Config {
            further_keys.push(format!("{root}_meta/{resource}"));
            let sessions = String::from_utf8_lossy(&namespace.session_records()).into_owned();
            further_keys.extend(Some(sessions).filter(|_| callers != Callers::Readers));
        }
        let keys = root + &resource;
        Some(Self {
            scope: format!("{}:{verb}", scope_kind.name()),
            keys,
            further_keys,
        })
    }

    /// A scope for keys without metadata.
    pub(crate) const fn new(scope: String, keys: String) -> Self {
        Self {
            scope,
            keys,
            further_keys: Vec::new(),
        }
    }

    /// The refusal for a user of the cluster, whose roles grant keys instead of scopes: the keys of
    /// the resource, its metadata, and the sessions that hold it.
    pub(crate) fn of_role(self, callers: Callers) -> Problem {
        let is_report =
            callers == Callers::Owners && self.scope.starts_with(ScopeKind::Config.name());
        let is_read = callers == Callers::Readers || is_report;
        let access = if is_read { "read" } else { "readwrite" };
        let needed: Vec<_> = [self.keys].into_iter().chain(self.further_keys).collect();
        let is_recipe =
            !self.scope.starts_with("kv:") && !self.scope.starts_with(ScopeKind::Config.name());
        // Without the slash, a role for "web" would include "website".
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
            format!(", and for {}", single.join(", "))
        };
        let further = if is_report {
            ", and with write permission for a key in the folder clients/ of the configuration"
        } else if is_recipe && matches!(callers, Callers::Owners | Callers::Participants) {
            "; to use an existing session, the user also needs this permission for all keys of the \
             session"
        } else {
            ""
        };
        let denied = Rejection::PermissionDenied;
        let detail = format!(
            "{denied}; the user needs a role with {access} permission for keys that begin with \
             {}{single}{further}",
            keys.join(", ")
        );
        Problem::new(Kind::PermissionDenied, detail)
    }
}

/// The kind of scope for a part of a path, and the folder of its keys.
fn kind_of(folder: &str) -> Option<(ScopeKind, &'static str)> {
    match folder {
        "configs" | "configs:export" | "configs:import" => Some((ScopeKind::Config, "config")),
        _ => ResourceKind::of_folder(folder).map(|kind| (ScopeKind::of(kind), kind.folder())),
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

impl IntoResponse for RequiredScope {
    fn into_response(self) -> Response {
        let detail = format!(
            "the access token needs the scope {} for keys that begin with {:?}",
            self.scope, self.keys
        );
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

#[cfg(test)]
mod tests {
    use super::*;

    fn need(callers: Callers, uri: &str) -> Option<(String, String)> {
        let home = Namespace::parse("pay").unwrap();
        RequiredScope::of(callers, &uri.parse().unwrap(), &home).map(|need| (need.scope, need.keys))
    }

    #[test]
    fn a_refusal_names_the_rights_for_reports_and_sessions() {
        for (uri, part) in [
            ("/v1/configs/shop/prod/clients/a", "with read permission"),
            ("/v1/configs/shop/prod/clients/a", "folder clients/"),
            ("/v1/locks/a/claims/1f", "all keys of the session"),
            (
                "/v1/ns/n/locks/a%2Fb/claims",
                r#""/n/locks/a%2Fb/", "/n/_meta/locks/a%2Fb/", "/n/_sessions/""#,
            ),
        ] {
            let required = RequiredScope::of(
                Callers::Owners,
                &uri.parse().unwrap(),
                &Namespace::default(),
            )
            .unwrap();
            let problem = required.of_role(Callers::Owners);
            assert!(problem.detail().contains(part), "{}", problem.detail());
        }
    }

    #[test]
    fn each_request_has_a_required_scope() {
        for (callers, uri, scope, keys) in [
            (
                Callers::Owners,
                "/v1/locks/a%2Fb/claims/1f",
                "locks:acquire",
                "/pay/locks/a%2Fb",
            ),
            (
                Callers::Owners,
                "/v1/ns/shop/rw-locks/a/claims/1f?force=true",
                "locks:admin",
                "/shop/rw-locks/a",
            ),
            (
                Callers::Readers,
                "/v1/elections/a",
                "elections:read",
                "/pay/elections/a",
            ),
            (
                Callers::Participants,
                "/v1/semaphores/a",
                "sync:acquire",
                "/pay/semaphores/a",
            ),
            (
                Callers::Writers,
                "/v1/queues/a",
                "sync:admin",
                "/pay/queues/a",
            ),
            (
                Callers::Readers,
                "/v1/configs/shop/prod",
                "config:read",
                "/pay/config/shop",
            ),
            (
                Callers::Writers,
                "/v1/configs/shop/prod/draft/a",
                "config:write",
                "/pay/config/shop",
            ),
            (
                Callers::Owners,
                "/v1/configs/shop/prod/clients/a",
                "config:read",
                "/pay/config/shop",
            ),
            (
                Callers::Publishers,
                "/v1/configs/shop/prod/releases",
                "config:publish",
                "/pay/config/shop",
            ),
            (
                Callers::Readers,
                "/v1/configs:export?app=shop",
                "config:read",
                "/pay/config/",
            ),
            (
                Callers::Writers,
                "/v1/ns/shop/configs:import",
                "config:write",
                "/shop/config/",
            ),
            (Callers::Writers, "/v1/kv/a/b", "kv:write", "a/b"),
            (
                Callers::Readers,
                "/v1/kv?limit=9&prefix=a%2Fb",
                "kv:read",
                "a/b",
            ),
            (Callers::Readers, "/v1/watch?key=a", "kv:read", "a"),
            (
                Callers::Participants,
                "/v1/sessions",
                "locks:acquire",
                "/pay/_sessions/",
            ),
            (
                Callers::Readers,
                "/v1/events?kind=elections",
                "elections:read",
                "/pay/elections/",
            ),
            (
                Callers::Readers,
                "/v1/ns/shop/resources",
                "locks:read",
                "/shop/_sessions/",
            ),
            (
                Callers::Readers,
                "/v1/resources?kind=kv,locks",
                "kv:read",
                "/pay/kv/",
            ),
        ] {
            assert_eq!(
                need(callers, uri),
                Some((scope.to_owned(), keys.to_owned())),
                "{uri}"
            );
        }
        for uri in [
            "/",
            "/docs",
            "/v1/unknown",
            "/v1/ns/a",
            "/v1/events?kind=events",
        ] {
            assert_eq!(need(Callers::Readers, uri), None, "{uri}");
        }
        assert_eq!(need(Callers::Admins, "/v1/namespaces/a/quota"), None);
    }
}
