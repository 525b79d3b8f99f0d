//! Decides whether to run as a server or a client, based on the binary's name and arguments. This
//! module also builds the full command tree for help, completions, and man pages.
//!
//! A binary named `etcdctl` is a client. Under any other name, it's a client only if the first
//! argument after the client flags is a client command. The server never takes such an argument.

use std::ffi::OsString;
use std::mem::take;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Context, Result};
use clap::{Arg, Command, CommandFactory};
use ctl::ETCDCTL;

use crate::command_line::Cli;
use crate::help;

/// What `--version` prints after the word `etcd` when the binary is named `etcd`.
static AS_ETCD: LazyLock<String> = LazyLock::new(|| {
    format!(
        "Version: {}\nquorate {}",
        server::ETCD_VERSION,
        env!("CARGO_PKG_VERSION")
    )
});

/// The `snapshot` subcommands that work without a server.
const OFFLINE: [&str; 3] = ["status", "list", "restore"];

/// The flag that makes `snapshot save` read a stopped member's data, in which case it doesn't need
/// a server.
const DATA_DIR: &str = "--data-dir";

/// Returns the command tree and arguments to pass to the client CLI, or `None` if the arguments are
/// for one of this binary's own commands.
pub(crate) fn client_arguments(
    arguments: impl IntoIterator<Item = OsString>,
) -> Option<(Command, Vec<OsString>)> {
    let mut arguments: Vec<OsString> = arguments.into_iter().collect();
    let is_etcdctl = Path::new(arguments.first()?)
        .file_stem()
        .is_some_and(|name| name == ETCDCTL);
    let name = if is_etcdctl { ETCDCTL } else { "quorate" };
    arguments[0] = name.into();
    let client = ctl::commands(name);
    let at = ctl::command_at(&client, &arguments);
    let word = |offset: usize| {
        at.and_then(|at| arguments.get(at + offset)?.to_str())
            .unwrap_or_default()
    };
    let command = word(0);
    let next = word(1);
    let is_of_stopped =
        |word: &OsString| word.to_string_lossy().split('=').next() == Some(DATA_DIR);
    // Use this binary's own help, since it's the only one that lists the flags for both running and
    // stopped members.
    let is_help = |word: &OsString| !is_etcdctl && (word == "--help" || word == "-h");
    let is_offline = command == "snapshot"
        && (OFFLINE.contains(&next)
            || next == "save"
                && arguments
                    .iter()
                    .any(|word| is_of_stopped(word) || is_help(word))
            || !is_etcdctl && (next.starts_with('-') || next.is_empty()));
    let is_client =
        is_etcdctl || client.find_subcommand(command).is_some() && command != "completion";
    (is_client && !is_offline).then_some((client, arguments))
}

/// Returns the arguments for the binary's own parser.
///
/// Any flags that come before a client command are for connecting to a server, so we strip all of
/// them except the output format.
pub(crate) fn server_arguments(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let texts: Vec<String> = arguments
        .iter()
        .map(|one| one.to_string_lossy().into_owned())
        .collect();
    let client = ctl::commands("quorate");
    let is_command = |at: &usize| client.find_subcommand(&texts[*at]).is_some();
    let Some(at) = ctl::command_at(&client, &arguments).filter(is_command) else {
        return arguments;
    };
    let format =
        texts[1..at]
            .iter()
            .enumerate()
            .find_map(|(index, flag)| match flag.split_once('=') {
                Some(("-w" | "--write-out", format)) => Some(format.to_owned()),
                None if flag == "-w" || flag == "--write-out" => texts.get(index + 2).cloned(),
                Some(_) | None => None,
            });
    let format = format.map(|format| format!("--write-out={format}").into());
    arguments[..1]
        .iter()
        .chain(&arguments[at..])
        .cloned()
        .chain(format)
        .collect()
}

/// Returns the full command tree for a binary called `name`. It includes the client commands,
/// although those are parsed by [`ctl`].
pub(crate) fn command(name: Option<&OsString>) -> Command {
    let mut client = ctl::commands("quorate").name("quorate").bin_name("quorate");
    client.build();
    let own = Cli::command();
    let is_new = |command: &&mut Command| {
        own.find_subcommand(command.get_name()).is_none() && command.get_name() != "help"
    };
    let added: Vec<Command> = client
        .get_subcommands_mut()
        .filter(is_new)
        .map(take)
        .collect();
    let save = client
        .find_subcommand("snapshot")
        .and_then(|snapshot| snapshot.find_subcommand("save"));
    let is_flag = |flag: &&Arg| {
        !flag.is_positional() && !["help", "version", "overwrite"].contains(&flag.get_id().as_str())
    };
    let of_save: Vec<Arg> = save
        .into_iter()
        .flat_map(Command::get_arguments)
        .filter(is_flag)
        .cloned()
        .collect();
    let all = own
        .subcommands(added)
        .mut_subcommand("snapshot", |snapshot| {
            snapshot.mut_subcommand("save", |save| save.args(of_save))
        });
    if is_etcd(name) {
        // etcd never compacts unless it's asked to, and its users may rely on having the full
        // history.
        let all = all.mut_arg("auto_compaction_retention", |flag| flag.default_value("0"));
        // Other tools look for `etcd Version: ` in the first line.
        return all
            .display_name("etcd")
            .version(AS_ETCD.as_str())
            .long_version(AS_ETCD.as_str());
    }
    let overview = help::overview(&all);
    ctl::with_own_variables(all).override_help(overview)
}

pub(crate) fn is_etcd(name: Option<&OsString>) -> bool {
    name.and_then(|name| Path::new(name).file_stem())
        .is_some_and(|name| name == "etcd")
}

pub(crate) fn print_completion(shell: clap_complete::Shell) -> Result<()> {
    clap_complete::generate(
        shell,
        &mut command(None),
        "quorate",
        &mut std::io::stdout().lock(),
    );
    Ok(())
}

pub(crate) fn write_man_pages(dir: &Path) -> Result<()> {
    std::fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
    clap_mangen::generate_to(command(None), dir)
        .with_context(|| format!("failed to write man pages to {}", dir.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(arguments: &[&str]) -> Option<String> {
        let (_, arguments) = client_arguments(arguments.iter().map(OsString::from))?;
        arguments.join(std::ffi::OsStr::new(" ")).into_string().ok()
    }

    #[test]
    fn client_mode_is_detected_from_binary_name_or_subcommand() {
        assert_eq!(
            client(&["/usr/bin/etcdctl", "--hex", "get", "k"]),
            Some("etcdctl --hex get k".to_owned())
        );
        assert_eq!(
            client(&["quorate", "get", "k"]),
            Some("quorate get k".to_owned())
        );
        assert_eq!(
            client(&["quorate", "snapshot", "save", "f"]),
            Some("quorate snapshot save f".to_owned())
        );
        for line in [
            "quorate --endpoints a:1,b:1 lock --wait 0s job ./run --name x",
            "quorate --user root:x --ns=pay -o=json list",
            "quorate --discovery-srv example.com --hex -w json get k",
            "quorate -w json snapshot save f",
        ] {
            assert_eq!(
                client(&line.split(' ').collect::<Vec<_>>()).as_deref(),
                Some(line)
            );
        }
        for own in [
            &["quorate"][..],
            &["etcd", "--name", "get"],
            &["quorate", "server"],
            &["quorate", "--discovery-srv", "get"],
            &["quorate", "--discovery-srv", "example.com", "--name", "get"],
            &["quorate", "--force-new-cluster", "get"],
            &["etcd", "-data-dir", "get", "-name", "lock"],
            &["quorate", "--endpoints", "a", "snapshot", "status", "f"],
            &["quorate", "snapshot", "status", "f"],
            &["quorate", "snapshot", "save", "--help"],
            &["quorate", "snapshot", "save", "--data-dir", "d", "f"],
            &["etcdctl", "snapshot", "save", "f", "--data-dir=d"],
        ] {
            assert_eq!(client(own), None, "{own:?}");
        }
        assert_eq!(
            client(&["quorate", "completion", "bash"]),
            None,
            "which completes all"
        );
        assert_eq!(
            client(&["quorate", "compact", "5"]),
            Some("quorate compact 5".to_owned())
        );
        assert!(client(&["etcdctl", "put", "snapshot", "status"]).is_some());
    }

    #[test]
    fn snapshot_status_and_snapshot_restore_are_routed_to_server_commands() {
        for (called, own) in [
            (
                "etcdctl snapshot status f -w json",
                "etcdctl snapshot status f -w json",
            ),
            (
                "etcdctl --endpoints a -w table snapshot status f",
                "etcdctl snapshot status f --write-out=table",
            ),
            (
                "etcdctl --write-out=json snapshot restore f",
                "etcdctl snapshot restore f --write-out=json",
            ),
            (
                "quorate -w json snapshot status f",
                "quorate snapshot status f --write-out=json",
            ),
            ("quorate --name snapshot", "quorate --name snapshot"),
            (
                "quorate --max-request-bytes 9 server",
                "quorate --max-request-bytes 9 server",
            ),
        ] {
            let called = || called.split(' ').map(OsString::from);
            assert!(client_arguments(called()).is_none());
            assert_eq!(
                server_arguments(called()).join(std::ffi::OsStr::new(" ")),
                OsString::from(own)
            );
        }
    }

    #[test]
    fn etcd_mode_prints_etcd_version_first() {
        for flag in ["--version", "-V"] {
            let name = OsString::from("/usr/bin/etcd");
            let shown = command(Some(&name))
                .try_get_matches_from(["etcd", flag])
                .unwrap_err()
                .to_string();
            assert!(
                shown.starts_with(&format!("etcd Version: {}\n", server::ETCD_VERSION)),
                "{shown}"
            );
        }
    }

    #[test]
    fn command_tree_merges_server_and_client_commands() {
        let mut all = command(None);
        all.build();
        let names: Vec<_> = all.get_subcommands().map(Command::get_name).collect();
        for name in ["server", "wal", "snapshot", "get", "lock", "member", "man"] {
            assert_eq!(
                names.iter().filter(|known| **known == name).count(),
                1,
                "{name} in {names:?}"
            );
        }
        let snapshot = all.find_subcommand("snapshot").unwrap();
        assert!(
            ["status", "restore", "save"]
                .iter()
                .all(|name| snapshot.find_subcommand(name).is_some())
        );
    }
}
