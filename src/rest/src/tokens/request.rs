//! Validates a request for a new service token and fills in its defaults.

use std::time::Duration;

use model::{ClusterVersion, TokenPermissions, go_duration};
use node::NewServiceToken;
use recipes::names::DEFAULT_NAMESPACE;
use serde::Deserialize;
use server::{allows_everything, check_permissions};
use utoipa::ToSchema;

use crate::problem::Problem;

const NAME_BYTES_MAX: usize = 128;
const DAY: Duration = Duration::from_secs(24 * 3600);
const DEFAULT_LIFETIME: &str = "90d";
const LIFETIME_DAYS_MAX: u32 = 3650;

/// The settings for a new service token.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"name": "billing", "namespace": "payments"}))]
pub(crate) struct ServiceTokenRequest {
    /// The service name, made up of 1 to 128 letters, digits, periods, underscores, or hyphens.
    /// Tokens with the same name count as the same subject, so they share sessions and claims (such
    /// as held locks).
    name: String,
    /// The namespace that the scopes apply to. If you omit both this and `keys`, the token applies
    /// to the `default` namespace, or to the whole cluster if it has the `cluster:admin` scope and
    /// no `prefix`.
    namespace: Option<String>,
    /// Restricts the token to resources in its namespace whose names start with this prefix.
    /// Configurations are named `app/env/`, so `shop/staging/` matches exactly one configuration,
    /// while `shop/staging*` also matches `shop/staging2`.
    #[schema(examples("shop/staging/"))]
    prefix: Option<String>,
    /// Up to 32 raw key prefixes that the scopes apply to, for applications that store keys outside
    /// any namespace. If you omit `namespace`, the token covers only these keys.
    #[schema(examples("services/"))]
    keys: Option<Vec<String>>,
    /// The scopes to grant. Defaults to `config:read`, `config:report`, `elections:acquire`,
    /// `kv:write`, `locks:acquire`, and `sync:acquire`. You can include `default` in the list as
    /// shorthand for that set.
    #[schema(examples("default"))]
    scopes: Option<Vec<String>>,
    /// How long the token is valid. Specify a duration from `1s` to `3650d`, such as `12h` or
    /// `30d`, or `never` for a token that doesn't expire. Defaults to `90d`.
    #[schema(examples("30d"))]
    expires_in: Option<String>,
    /// Set this to `true` to confirm that the token may have more access than the current token
    /// with the same name.
    #[schema(examples(false))]
    pub(super) widen: Option<bool>,
}

impl ServiceTokenRequest {
    /// Validates the request and returns the token to store at cluster version `version`.
    pub(super) fn checked(self, version: ClusterVersion) -> Result<NewServiceToken, Problem> {
        let is_word = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&self.name.len()) || !self.name.bytes().all(is_word) {
            return Err(Problem::invalid(format!(
                "service name must be 1 to {NAME_BYTES_MAX} characters long and contain only \
                 letters, digits, '.', '_', and '-'"
            )));
        }
        let mut permissions = TokenPermissions {
            namespace: self.namespace,
            prefix: self.prefix,
            keys: self.keys,
            scopes: self.scopes,
        };
        let is_root = permissions.is_cluster_wide()
            && permissions.scopes.as_deref().is_some_and(allows_everything);
        if permissions.keys.is_none() && !is_root {
            permissions
                .namespace
                .get_or_insert_with(|| DEFAULT_NAMESPACE.to_owned());
        }
        let starred = permissions.prefix.as_mut().is_some_and(remove_star);
        let mut checked = check_permissions(&permissions).map_err(Problem::invalid)?;
        if !starred {
            reject_ambiguous_prefix(&checked)?;
        }
        if version >= ClusterVersion::V2 {
            checked.end_implied_report();
        } else {
            withhold_report_scope(&permissions, &mut checked)?;
        }
        Ok(NewServiceToken {
            name: self.name,
            permissions: checked,
            lifetime: lifetime(self.expires_in.as_deref().unwrap_or(DEFAULT_LIFETIME))?,
        })
    }
}

/// Returns whether `prefix` has the form `APP/ENV`, which reads like one configuration's name.
fn is_config_name(prefix: &str) -> bool {
    let parts = prefix.split_once('/');
    parts.is_some_and(|(app, env)| !app.is_empty() && !env.is_empty() && !env.contains('/'))
}

/// Turns `APP/ENV*` into the prefix that it stands for, and returns whether it had that form.
fn remove_star(prefix: &mut String) -> bool {
    let is_starred = prefix.strip_suffix('*').is_some_and(is_config_name);
    if is_starred {
        prefix.pop();
    }
    is_starred
}

fn reject_ambiguous_prefix(permissions: &TokenPermissions) -> Result<(), Problem> {
    let scopes = permissions.scopes.as_deref().unwrap_or_default();
    let covers_configs =
        allows_everything(scopes) || scopes.iter().any(|scope| scope.starts_with("config:"));
    match &permissions.prefix {
        Some(prefix) if covers_configs && is_config_name(prefix) => Err(Problem::invalid(format!(
            "the prefix \"{prefix}\" would also cover configurations such as {prefix}-eu; write \
             \"{prefix}/\" for exactly one configuration, or \"{prefix}*\" for every name that \
             starts that way"
        ))),
        Some(_) | None => Ok(()),
    }
}

/// Removes `config:report` from the default scopes, because 0.1 members would reject the token. It
/// can still report, like every token from before cluster version 2.
fn withhold_report_scope(
    requested: &TokenPermissions,
    checked: &mut TokenPermissions,
) -> Result<(), Problem> {
    let is_report = |scope: &String| scope == TokenPermissions::REPORT_SCOPE;
    if requested.scopes.iter().flatten().any(is_report) {
        return Err(Problem::invalid(
            "the config:report scope isn't available until the cluster reaches version 2; use \
             config:read, which includes reporting in tokens that are created before then",
        ));
    }
    if let Some(scopes) = &mut checked.scopes {
        scopes.retain(|scope| !is_report(scope));
    }
    Ok(())
}

/// Parses a token's lifetime. Returns `None` for `never`.
fn lifetime(text: &str) -> Result<Option<Duration>, Problem> {
    if text == "never" {
        return Ok(None);
    }
    let lifetime = match text.strip_suffix('d') {
        Some(days) => days.parse().ok().and_then(|days| DAY.checked_mul(days)),
        None => go_duration(text).ok(),
    };
    let allowed = Duration::from_secs(1)..=DAY * LIFETIME_DAYS_MAX;
    match lifetime {
        Some(lifetime) if allowed.contains(&lifetime) => Ok(Some(lifetime)),
        _ => Err(Problem::invalid(format!(
            "`expires_in` must be \"never\" or a duration between 1s and {LIFETIME_DAYS_MAX}d, \
             such as 12h or 30d"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn stored(mut fields: Value, version: ClusterVersion) -> Result<TokenPermissions, String> {
        fields["name"] = "web".into();
        let request: ServiceTokenRequest = serde_json::from_value(fields).unwrap();
        let token = request.checked(version);
        token
            .map(|token| token.permissions)
            .map_err(|problem| problem.detail().to_owned())
    }

    #[test]
    fn tokens_have_only_the_scopes_of_release_0_1_before_cluster_version_2() {
        let version = ClusterVersion::OLDEST;
        let scopes = "config:read elections:acquire kv:write locks:acquire sync:acquire";
        for request in [json!({}), json!({"scopes": ["default"]})] {
            let permissions = stored(request, version).unwrap();
            assert_eq!(permissions.scopes.unwrap().join(" "), scopes);
        }
        let error = stored(json!({"scopes": ["config:report"]}), version).unwrap_err();
        assert!(error.contains("use config:read"), "{error}");
    }

    #[test]
    fn stored_marker_is_frozen_and_cannot_be_requested() {
        let read = stored(json!({"scopes": ["config:read"]}), ClusterVersion::V2).unwrap();
        assert_eq!(read.scopes.unwrap(), ["config:read", "-config:report"]);
        let marker = stored(json!({"scopes": ["-config:report"]}), ClusterVersion::V2);
        assert!(marker.unwrap_err().contains("unknown scope"));
    }

    #[test]
    fn prefix_that_reads_like_one_config_needs_a_slash_or_a_star() {
        let prefix = |prefix: &str, scope: &str| {
            let request = json!({"prefix": prefix, "scopes": [scope]});
            stored(request, ClusterVersion::V2).map(|stored| stored.prefix.unwrap())
        };
        for scope in ["default", "config:read", "config:publish", "cluster:admin"] {
            let error = prefix("shop/prod", scope).unwrap_err();
            assert!(error.contains(r#""shop/prod/""#) && error.contains(r#""shop/prod*""#));
            assert_eq!(prefix("shop/prod*", scope).unwrap(), "shop/prod");
            for plain in ["shop/prod/", "shop/", "orders."] {
                assert_eq!(prefix(plain, scope).unwrap(), plain);
            }
            for starred in ["*", "shop/*", "shop/prod**", "shop/prod/*"] {
                assert!(prefix(starred, scope).is_err(), "{starred}");
            }
        }
        assert_eq!(prefix("jobs/daily", "locks:acquire").unwrap(), "jobs/daily");
    }
}
