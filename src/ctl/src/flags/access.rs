//! Flags of the commands for authentication, users and roles.

use clap::{Args, Subcommand};

use super::positional::{Positional, named};

#[derive(Debug, Subcommand)]
pub(crate) enum Auth {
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
    pub(crate) words: Vec<String>,
    /// Applies to all keys with this prefix
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Applies to all keys from this one on, in byte order
    #[arg(long)]
    pub(crate) from_key: bool,
}
