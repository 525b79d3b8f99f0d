//! Builds the text for `quorate --help`. It sorts the commands into groups, which clap can't do.

use clap::Command;
use clap::builder::StyledStr;

const GROUPS: &[(&str, &[&str])] = &[
    ("Getting started", &["server", "init", "status"]),
    (
        "Recipes",
        &[
            "list", "lock", "unlock", "elect", "history", "barrier", "queue", "schedule", "config",
            "session",
        ],
    ),
    ("Keys", &["get", "put", "del", "txn", "watch", "lease"]),
    ("Access", &["token", "quota", "user", "role", "auth"]),
    (
        "Backup and migration",
        &["snapshot", "migrate", "import", "export", "make-mirror"],
    ),
    (
        "Maintenance",
        &[
            "member",
            "endpoint",
            "move-leader",
            "alarm",
            "compaction",
            "defrag",
            "downgrade",
            "check",
            "recover",
            "confirm-recovery",
            "raise-revision",
            "wal",
        ],
    ),
    ("Other", &["version", "completion", "man"]),
];

const INTRODUCTION: &str = "\
Locks, elections, queues, and configuration over HTTP and the etcd v3 API

Usage: quorate COMMAND [FLAGS], or quorate [SERVER FLAGS]
";

const FOOTER: &str = "
See \"quorate COMMAND --help\" for details, or \"quorate server --help\" for flags.
";

pub(crate) fn overview(program: &Command) -> StyledStr {
    let header = program.get_styles().get_header();
    let literal = program.get_styles().get_literal();
    let mut text = INTRODUCTION.to_owned();
    for (heading, names) in GROUPS {
        text += &format!("\n{header}{heading}:{header:#}\n");
        let width = names.iter().map(|name| name.len()).fold(11, usize::max);
        for name in *names {
            let about = program.find_subcommand(name).and_then(Command::get_about);
            let about = about.cloned().unwrap_or_default();
            text += &format!("  {literal}{name:<width$}{literal:#}  {about}\n");
        }
    }
    (text + FOOTER).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invocation::command;

    #[test]
    fn each_command_belongs_to_one_help_group() {
        let program = command(None);
        let visible = program.get_subcommands().filter(|one| !one.is_hide_set());
        let mut commands: Vec<_> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|group| group.1).copied().collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn top_level_help_is_short_and_omits_server_flags() {
        let help = |arguments: &[&str]| {
            let program = command(Some(&arguments[0].into()));
            program
                .try_get_matches_from(arguments)
                .unwrap_err()
                .to_string()
        };
        let short = help(&["quorate", "--help"]);
        assert!(short.lines().count() <= 64, "{short}");
        assert!(short.lines().all(|line| line.len() <= 80), "{short}");
        assert!(help(&["quorate", "server", "--help"]).contains("QUORATE_DATA_DIR"));
        assert!(help(&["etcd", "--help"]).contains("ETCD_DATA_DIR"));
    }
}
