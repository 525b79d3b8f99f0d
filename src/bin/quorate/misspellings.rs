//! Warns about misspelled `QUORATE_*` environment variables.
//!
//! Applications and scripts use this prefix too, so we only warn about an unknown variable if it's
//! similar to one that a member or client reads.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use clap::{Command, CommandFactory};
use strsim::normalized_damerau_levenshtein;

use crate::command_line::Cli;

const PREFIX: &str = "QUORATE_";

/// How much of a name has to match a known name, as a fraction. The prefix doesn't count.
const SIMILARITY_MIN: f64 = 0.55;

/// The SDKs' variables that don't belong to a flag.
const OF_SDKS: [&str; 2] = ["QUORATE_ENDPOINTS_IN_ORDER", "QUORATE_SESSION_DIR"];

/// The variables that any of our commands or SDKs read.
static KNOWN: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let programs = [
        Cli::command(),
        ctl::commands("quorate"),
        ctl::commands(ctl::ETCDCTL),
    ];
    let of_flags = programs.iter().flat_map(variables_of);
    of_flags.chain(OF_SDKS.map(str::to_owned)).collect()
});

/// Prints warnings about this process's environment. A member logs them instead.
///
/// [`KNOWN`] takes longer to build than a client command takes to run, so we first rule out the
/// variables of the `client` tree, if the caller already has one.
pub(crate) fn print_warnings(client: Option<&Command>) {
    let of_client = client.map(variables_of).unwrap_or_default();
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let others = names.filter(|name| !of_client.contains(name));
    for text in others.filter_map(|name| warning(&name)) {
        eprintln!("Warning: {text}");
    }
}

pub(crate) fn warning(variable: &str) -> Option<String> {
    let name = variable.strip_prefix(PREFIX)?.to_ascii_uppercase();
    if is_of_kubernetes(variable) || KNOWN.contains(variable) {
        return None;
    }
    let (similarity, nearest) = KNOWN
        .iter()
        .filter_map(|known| known.strip_prefix(PREFIX))
        .map(|known| (normalized_damerau_levenshtein(&name, known), known))
        .max_by(|one, other| one.0.total_cmp(&other.0))?;
    (similarity >= SIMILARITY_MIN)
        .then(|| format!("{variable} has no effect: did you mean {PREFIX}{nearest}?"))
}

/// Returns whether this is one of the variables that Kubernetes adds to pods to describe a service,
/// such as `quorate-client`.
fn is_of_kubernetes(variable: &str) -> bool {
    variable.ends_with("_SERVICE_HOST") || variable.split('_').any(|word| word == "PORT")
}

fn variables_of(command: &Command) -> Vec<String> {
    let own = command.get_arguments().flat_map(ctl::own_variables);
    own.chain(command.get_subcommands().flat_map(variables_of))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_for_misspelled_env_var_suggests_correct_name() {
        for (wrong, right) in [
            ("QUORATE_DATADIR", "QUORATE_DATA_DIR"),
            ("QUORATE_DATA_DIRECTORY", "QUORATE_DATA_DIR"),
            ("QUORATE_data_dir", "QUORATE_DATA_DIR"),
            ("QUORATE_NMAE", "QUORATE_NAME"),
            ("QUORATE_QUOTA_BYTES", "QUORATE_QUOTA_BACKEND_BYTES"),
            ("QUORATE_CAFILE", "QUORATE_CA_FILE"),
            ("QUORATE_SESSIONS_DIR", "QUORATE_SESSION_DIR"),
        ] {
            let expected = format!("{wrong} has no effect: did you mean {right}?");
            assert_eq!(warning(wrong), Some(expected));
        }
    }

    #[test]
    fn known_and_unrelated_env_vars_produce_no_warning() {
        for variable in [
            "QUORATE",
            "QUORATE_DATA_DIR",
            "QUORATE_NAMESPACE",
            "QUORATE_TOKEN",
            "QUORATE_CA_FILE",
            "QUORATE_ENDPOINTS_IN_ORDER",
            "QUORATE_SESSION_DIR",
            "QUORATE_USER",
            "QUORATE_SERVICE_HOST",
            "QUORATE_SERVICE_PORT_CLIENT",
            "QUORATE_PORT_2379_TCP_ADDR",
            "QUORATE_CLIENT_PORT",
            "QUORATE_PROGRAM",
            "QUORATE_TOOLS",
            "QUORATE_CLUSTER_OF",
            "QUORATE_CLIENTS_OF",
            "QUORATE_SDK_WORK",
        ] {
            assert_eq!(warning(variable), None);
        }
    }
}
