//! Commands for authentication, users, roles, service tokens and quotas.

pub(crate) mod auth;
pub(crate) mod quota;
pub(crate) mod role;
pub(crate) mod token;
pub(crate) mod user;

use crate::exit::Exit;

/// Returns the only argument of a command: the name of a user or a role, which is the `kind`.
fn only<'a>(words: &'a [String], kind: &str, command: &str) -> Result<&'a str, Exit> {
    match words {
        [name] => Ok(name),
        _ => Err(Exit::bad_args(format!(
            "{kind} {command} command requires {kind} name as its argument"
        ))),
    }
}
