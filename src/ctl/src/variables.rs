//! The `QUORATE_*` variables of flags. Most flags declare the variable of etcd or etcdctl. Each
//! also reads `QUORATE_` followed by its name, which has precedence.

use std::env::var_os;

use clap::{Arg, Command};

/// Flags that also read a variable of the SDKs.
const OF_SDKS: [(&str, &str); 4] = [
    ("endpoints", "QUORATE"),
    ("cacert", "QUORATE_CA_FILE"),
    ("auth-jwt-token", "QUORATE_TOKEN"),
    ("ns", "QUORATE_NAMESPACE"),
];

/// Flags that say who the client is. Their variables count also if they are empty, as after a failed
/// `$(command)`: the next variable could have credentials with more rights.
const CREDENTIALS: [&str; 4] = ["auth_jwt_token", "user", "cert", "key"];

/// Returns Quorate's variables for a flag, by precedence. Empty if the flag declares no variable.
#[must_use]
pub fn own_variables(flag: &Arg) -> Vec<String> {
    let (Some(name), Some(_)) = (flag.get_long(), flag.get_env()) else {
        return Vec::new();
    };
    let regular = format!("QUORATE_{}", name.to_ascii_uppercase().replace('-', "_"));
    OF_SDKS
        .into_iter()
        .filter(|(flag, _)| *flag == name)
        .map(|(_, variable)| variable.to_owned())
        .chain([regular])
        .collect()
}

/// Makes the flags of a command and of its subcommands read Quorate's variables.
#[must_use]
pub fn with_own_variables(command: Command) -> Command {
    command
        .mut_args(with_own_variable)
        .mut_subcommands(with_own_variables)
}

/// Lets only one kind of credentials come from the environment if Quorate's variables have any.
/// The token wins, so an operator can try one in a shell that has the root password.
pub(crate) fn with_one_credential(command: Command) -> Command {
    let is_set = |id: &str| {
        command
            .get_arguments()
            .any(|flag| flag.get_id() == id && set_variable(flag).is_some())
    };
    let ignored = if is_set("auth_jwt_token") {
        "user"
    } else if is_set("user") {
        "auth_jwt_token"
    } else {
        return command;
    };
    command.mut_arg(ignored, |flag| flag.env(None))
}

/// Selects the one variable that clap reads for a flag, and shows in the help.
fn with_own_variable(flag: Arg) -> Arg {
    if let Some(variable) = set_variable(&flag) {
        return flag.env(variable);
    }
    let has_declared = flag.get_env().and_then(var_os).is_some();
    match own_variables(&flag).into_iter().next() {
        // clap would take an empty variable for a value.
        Some(variable) if !has_declared && var_os(&variable).is_none() => flag.env(variable),
        Some(_) | None => flag,
    }
}

fn set_variable(flag: &Arg) -> Option<String> {
    let is_credential = CREDENTIALS.contains(&flag.get_id().as_str());
    own_variables(flag)
        .into_iter()
        .find(|name| var_os(name).is_some_and(|value| is_credential || !value.is_empty()))
}
