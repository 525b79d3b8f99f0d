//! Defines the flags for the authentication, user, role, and service token commands.

use std::ffi::OsString;

use clap::{ArgGroup, Args, Subcommand};

use super::positional::{Positional, named};
use crate::namespace::Namespace;
use crate::size::byte_size;

#[derive(Debug, Subcommand)]
pub(crate) enum Auth {
    /// Check whether it's safe to enable authentication
    ///
    /// Lists the sessions that would be lost if you enabled authentication now, and exits with
    /// status 1 if there are any.
    Check,
    /// Enable authentication
    ///
    /// Runs "auth check" first, and stops if any sessions would be lost. Afterward, lists the
    /// access tokens that anyone could have created while authentication was disabled.
    Enable {
        /// Skip the check, even though clients may lose their sessions and locks
        #[arg(long)]
        force: bool,
    },
    /// Disable authentication
    ///
    /// Fails if that would lock out remote clients. A member only serves them without
    /// authentication if it was started with --allow-unauthenticated.
    Disable,
    /// Show whether authentication is enabled
    Status,
}

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// Create a user
    Add(UserAdd),
    /// Delete a user
    #[command(mut_arg("words", named("USER", "User name")))]
    Delete(Positional),
    /// Show a user's roles
    Get(UserGet),
    /// List users
    List,
    /// Change a user's password
    Passwd(Passwd),
    /// Grant a role to a user
    #[command(mut_arg("words", named("USER ROLE", "User name, followed by the role name")))]
    GrantRole(Positional),
    /// Revoke a role from a user
    #[command(mut_arg("words", named("USER ROLE", "User name, followed by the role name")))]
    RevokeRole(Positional),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct UserAdd {
    /// Name of the new user, optionally followed by a colon and the password
    #[arg(value_name = "USER[:PASSWORD]")]
    pub(crate) words: Vec<String>,
    /// Prompt for the password. Use --interactive=false to read it from stdin instead
    #[arg(long, default_value_t = true)]
    pub(crate) interactive: bool,
    /// Set the new user's password without prompting
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) new_user_password: String,
    /// Create a user with no password, who can only authenticate with a client certificate
    #[arg(long)]
    pub(crate) no_password: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct UserGet {
    /// User name
    #[arg(value_name = "USER")]
    pub(crate) words: Vec<String>,
    /// Also show the permissions granted by each role
    #[arg(long)]
    pub(crate) detail: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Passwd {
    /// User name
    #[arg(value_name = "USER")]
    pub(crate) words: Vec<String>,
    /// Prompt for the password. Use --interactive=false to read it from stdin instead
    #[arg(long, default_value_t = true)]
    pub(crate) interactive: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Role {
    /// Create a role
    #[command(mut_arg("words", named("ROLE", "Role name")))]
    Add(Positional),
    /// Delete a role
    #[command(mut_arg("words", named("ROLE", "Role name")))]
    Delete(Positional),
    /// Show a role's permissions
    #[command(mut_arg("words", named("ROLE", "Role name")))]
    Get(Positional),
    /// List roles
    List,
    /// Allow a role to read or write a key or range of keys
    GrantPermission(Permission),
    /// Revoke a permission from a role
    RevokePermission(Permission),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Permission {
    /// Role name, permission type (only when granting), and the key or range of keys
    #[arg(value_name = "ROLE [read|write|readwrite] KEY [END]")]
    pub(crate) words: Vec<OsString>,
    /// Match all keys that start with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Match all keys greater than or equal to KEY, in byte order
    #[arg(long)]
    pub(crate) from_key: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    /// Create an access token for a service
    ///
    /// The token is printed only once, so save it right away.
    Create(TokenCreate),
    /// List access tokens
    ///
    /// Shows each token's ID, name, namespace, expiration time, scopes, prefix, keys, and creator.
    List,
    /// Revoke an access token on all members and close its open streams
    Revoke {
        /// Token ID, as shown by "token list"
        id: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct TokenCreate {
    /// Service name. Access tokens with the same name share their sessions and locks
    pub(crate) name: String,
    /// Namespace that the token is valid in. Defaults to $QUORATE_NAMESPACE, or to "default" if
    /// that isn't set. A token with the cluster:admin scope falls back to the whole cluster instead
    /// of "default". With --keys, there is no default namespace
    #[arg(long, visible_alias = "ns")]
    pub(crate) namespace: Option<String>,
    /// Restrict the token to resources whose names start with this prefix. For configurations,
    /// write shop/prod/ to cover exactly one, or shop/prod* to include shop/prod-eu too
    #[arg(long)]
    pub(crate) prefix: Option<String>,
    /// Raw key prefixes the token can access, such as services/. Use this for etcd applications
    /// that store their keys outside any namespace
    #[arg(long, value_name = "PREFIX,...", value_delimiter = ',')]
    pub(crate) keys: Option<Vec<String>>,
    /// Comma-separated scopes to grant, such as "locks:acquire,kv:read" or
    /// "default,config:secrets". By default, the token can use all recipes and keys, and can read
    /// configurations but not their secrets
    #[arg(long, value_delimiter = ',')]
    pub(crate) scope: Option<Vec<String>>,
    /// How long the token is valid, such as 12h, 30d, or never [default: 90d]
    #[arg(long, value_name = "DURATION")]
    pub(crate) expires: Option<String>,
    /// Skip the confirmation prompts, even if the token has more access than the one it replaces or
    /// could move a running service to another namespace
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Quota {
    /// Show a namespace's quotas, with usage and rejected requests for each member
    Get {
        /// Namespace to show quotas for
        #[arg(value_parser = namespace_name)]
        namespace: String,
    },
    /// Set quotas for a namespace
    ///
    /// Quotas you don't specify are left unchanged. To remove a quota, set it to "none".
    Set(QuotaSet),
    /// Remove all quotas from a namespace without deleting its keys
    Delete {
        /// Namespace to remove quotas from
        #[arg(value_parser = namespace_name)]
        namespace: String,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limits").required(true).multiple(true))]
pub(crate) struct QuotaSet {
    /// Namespace to set quotas for
    #[arg(value_parser = namespace_name)]
    pub(crate) namespace: String,
    /// Maximum number of live keys
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) keys: Option<QuotaLimit>,
    /// Maximum total size of live keys and values, such as 100MiB
    #[arg(long, group = "limits", value_name = "SIZE", value_parser = size_limit)]
    pub(crate) bytes: Option<QuotaLimit>,
    /// Maximum number of open sessions
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) sessions: Option<QuotaLimit>,
    /// Maximum number of open REST event streams on each member
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) streams: Option<QuotaLimit>,
    /// Maximum number of REST requests on each member that can be waiting for another client
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) waiters: Option<QuotaLimit>,
    /// Maximum writes per second on each member, across all APIs
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) writes_per_second: Option<QuotaLimit>,
    /// Maximum writes per second for a single user or service on each member
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) writes_per_second_per_subject: Option<QuotaLimit>,
}

/// A quota's limit, where `None` means unlimited.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuotaLimit(pub(crate) Option<u64>);

fn count_limit(text: &str) -> Result<QuotaLimit, &'static str> {
    let limit = (text != "none").then(|| text.parse()).transpose();
    limit
        .map(QuotaLimit)
        .map_err(|_| "expected a whole number or \"none\"")
}

fn size_limit(text: &str) -> Result<QuotaLimit, &'static str> {
    let limit = (text != "none").then(|| byte_size(text)).transpose();
    limit.map(QuotaLimit)
}

fn namespace_name(text: &str) -> Result<String, String> {
    Namespace::parse(text).map(|_| text.to_owned())
}
