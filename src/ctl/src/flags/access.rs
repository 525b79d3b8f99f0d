//! Flags of the commands for authentication, users, roles and service tokens.

use std::ffi::OsString;

use clap::{ArgGroup, Args, Subcommand};

use super::positional::{Positional, named};
use crate::namespace::Namespace;
use crate::size::byte_size;

#[derive(Debug, Subcommand)]
pub(crate) enum Auth {
    /// Lists the sessions that would be lost if you enabled authentication now, and exits with 1 if
    /// there are any
    Check,
    /// Turns authentication on
    Enable,
    /// Turns authentication off
    Disable,
    /// Prints whether authentication is on
    Status,
}

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// Adds a user
    Add(UserAdd),
    /// Deletes a user
    #[command(mut_arg("words", named("USER", "Name of the user")))]
    Delete(Positional),
    /// Prints the roles of a user
    Get(UserGet),
    /// Lists all users
    List,
    /// Changes the password of a user
    Passwd(Passwd),
    /// Grants a role to a user
    #[command(mut_arg("words", named("USER ROLE", "Names of the user and the role")))]
    GrantRole(Positional),
    /// Revokes a role from a user
    #[command(mut_arg("words", named("USER ROLE", "Names of the user and the role")))]
    RevokeRole(Positional),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct UserAdd {
    #[arg(value_name = "USER[:PASSWORD]")]
    pub(crate) words: Vec<String>,
    /// Asks for the password on the terminal; with =false, reads it from stdin
    #[arg(long, default_value_t = true)]
    pub(crate) interactive: bool,
    /// Password of the new user, instead of asking for it
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) new_user_password: String,
    /// Creates a user without a password, who can only use a certificate
    #[arg(long)]
    pub(crate) no_password: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct UserGet {
    #[arg(value_name = "USER")]
    pub(crate) words: Vec<String>,
    /// Prints the permissions of the user's roles
    #[arg(long)]
    pub(crate) detail: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Passwd {
    #[arg(value_name = "USER")]
    pub(crate) words: Vec<String>,
    /// Asks for the password on the terminal; with =false, reads it from stdin
    #[arg(long, default_value_t = true)]
    pub(crate) interactive: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Role {
    /// Adds a role
    #[command(mut_arg("words", named("ROLE", "Name of the role")))]
    Add(Positional),
    /// Deletes a role
    #[command(mut_arg("words", named("ROLE", "Name of the role")))]
    Delete(Positional),
    /// Prints the permissions of a role
    #[command(mut_arg("words", named("ROLE", "Name of the role")))]
    Get(Positional),
    /// Lists all roles
    List,
    /// Permits a role to read or write keys
    GrantPermission(Permission),
    /// Revokes a permission of a role
    RevokePermission(Permission),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Permission {
    #[arg(value_name = "ROLE [read|write|readwrite] KEY [END]")]
    pub(crate) words: Vec<OsString>,
    /// Applies to all keys with this prefix
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Applies to all keys from this one on, in byte order
    #[arg(long)]
    pub(crate) from_key: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    /// Creates a token for a service, and prints it once
    Create(TokenCreate),
    /// Lists the tokens: id, name, namespace, expiry, scopes, prefix, keys, and creator
    List,
    /// Revokes a token at all members, and ends its streams
    Revoke {
        /// Id of the token, which "list" prints
        id: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct TokenCreate {
    /// Name of the service. Tokens of one name share their sessions and locks
    pub(crate) name: String,
    /// Namespace in which the token works. With --keys, the default is none. Otherwise it's
    /// $QUORATE_NAMESPACE, then "default" (or the whole cluster for cluster:admin)
    #[arg(long, visible_alias = "ns")]
    pub(crate) namespace: Option<String>,
    /// Limits the token to names that begin with this text, such as the configuration shop/staging/
    #[arg(long)]
    pub(crate) prefix: Option<String>,
    /// Raw key prefixes that the token covers, such as services/. Use this for an etcd application
    /// that keeps its keys outside any namespace
    #[arg(long, value_name = "PREFIX,...", value_delimiter = ',')]
    pub(crate) keys: Option<Vec<String>>,
    /// Scopes, such as locks:acquire,kv:read or default,config:secrets [default: use all recipes
    /// and keys, and read configurations without their secrets]
    #[arg(long, value_delimiter = ',')]
    pub(crate) scope: Option<Vec<String>>,
    /// Lifetime, such as 12h or 30d, or never [default: 90d]
    #[arg(long, value_name = "DURATION")]
    pub(crate) expires: Option<String>,
    /// Does not ask, even if the token could move a running service to another namespace
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Quota {
    /// Prints the quotas, with their usage and refusals at each member
    Get {
        /// The namespace
        #[arg(value_parser = namespace_name)]
        namespace: String,
    },
    /// Changes the given quotas, and keeps the others. The value "none" removes one
    Set(QuotaSet),
    /// Removes all quotas of a namespace. Its keys stay
    Delete {
        /// The namespace
        #[arg(value_parser = namespace_name)]
        namespace: String,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limits").required(true).multiple(true))]
pub(crate) struct QuotaSet {
    /// The namespace
    #[arg(value_parser = namespace_name)]
    pub(crate) namespace: String,
    /// Live keys
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) keys: Option<QuotaLimit>,
    /// Size of live keys and values, such as 100MiB
    #[arg(long, group = "limits", value_name = "SIZE", value_parser = size_limit)]
    pub(crate) bytes: Option<QuotaLimit>,
    /// Open sessions
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) sessions: Option<QuotaLimit>,
    /// Open event streams of the REST API, at each member
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) streams: Option<QuotaLimit>,
    /// REST requests that wait for other clients, at each member
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) waiters: Option<QuotaLimit>,
    /// Writes per second over all APIs, at each member
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) writes_per_second: Option<QuotaLimit>,
    /// Writes per second of one user or service, at each member
    #[arg(long, group = "limits", value_name = "N", value_parser = count_limit)]
    pub(crate) writes_per_second_per_subject: Option<QuotaLimit>,
}

/// The value of a quota's flag. `None`: no limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuotaLimit(pub(crate) Option<u64>);

fn count_limit(text: &str) -> Result<QuotaLimit, &'static str> {
    let limit = (text != "none").then(|| text.parse()).transpose();
    limit
        .map(QuotaLimit)
        .map_err(|_| "use a whole number, or none")
}

fn size_limit(text: &str) -> Result<QuotaLimit, &'static str> {
    let limit = (text != "none").then(|| byte_size(text)).transpose();
    limit.map(QuotaLimit)
}

fn namespace_name(text: &str) -> Result<String, String> {
    Namespace::parse(text).map(|_| text.to_owned())
}
