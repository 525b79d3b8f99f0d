//! Flags of etcd that this version ignores. A flag is accepted with a warning if its absence does
//! no harm. It is refused if the operator relies on a function that does not exist.

use std::ffi::OsString;

use anyhow::{Result, bail};
use clap::{Arg, CommandFactory};

use crate::command_line::Cli;
use crate::config::Variables;
use crate::config::go_flags;

/// Flags that take a value.
const WITH_VALUE: &[(&str, Effect)] = &[
    ("logger", Effect::None("Quorate has one logger")),
    ("metrics", Effect::None("/metrics always has all metrics")),
    (
        "max-snapshots",
        Effect::None("Quorate keeps no snapshot files"),
    ),
    (
        "max-wals",
        Effect::None("log files are deleted when the store on disk includes them"),
    ),
    (
        "backend-bbolt-freelist-type",
        Effect::None("Quorate does not use bbolt"),
    ),
    (
        "backend-batch-interval",
        Effect::None("Quorate does not use bbolt"),
    ),
    (
        "backend-batch-limit",
        Effect::None("Quorate does not use bbolt"),
    ),
    ("v2-deprecation", Effect::None("Quorate has no v2 API")),
    (
        "raft-read-timeout",
        Effect::None("members find dead connections by pings"),
    ),
    (
        "raft-write-timeout",
        Effect::None("members find dead connections by pings"),
    ),
    (
        "warning-apply-duration",
        Effect::None("--warning-unary-request-duration also covers slow applies"),
    ),
    (
        "grpc-keepalive-min-time",
        Effect::None("clients may ping at any interval"),
    ),
    (
        "client-cert-file",
        Effect::None("the gateway opens no connections"),
    ),
    (
        "client-key-file",
        Effect::None("the gateway opens no connections"),
    ),
    (
        "bootstrap-defrag-threshold-megabytes",
        Effect::None("the store frees disk space automatically"),
    ),
    (
        "compaction-batch-limit",
        Effect::None("compaction does not delay requests"),
    ),
    (
        "compaction-sleep-interval",
        Effect::None("compaction does not delay requests"),
    ),
    (
        "compact-hash-check-time",
        Effect::None("--corrupt-check-time sets the interval"),
    ),
    (
        "downgrade-check-time",
        Effect::None("members do not check for downgrades"),
    ),
    (
        "log-rotation-config-json",
        Effect::None("Quorate does not rotate log files; logrotate can"),
    ),
    (
        "discovery-fallback",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-proxy",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-dial-timeout",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-request-timeout",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-keepalive-time",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-keepalive-timeout",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-cert",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-key",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-cacert",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-user",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-password",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "proxy-failure-wait",
        Effect::None("Quorate has no proxy mode"),
    ),
    (
        "proxy-refresh-interval",
        Effect::None("Quorate has no proxy mode"),
    ),
    (
        "proxy-dial-timeout",
        Effect::None("Quorate has no proxy mode"),
    ),
    (
        "proxy-write-timeout",
        Effect::None("Quorate has no proxy mode"),
    ),
    (
        "proxy-read-timeout",
        Effect::None("Quorate has no proxy mode"),
    ),
    ("proxy", Effect::Refused("Quorate has no proxy mode")),
    (
        "discovery-token",
        Effect::Refused("Quorate has no discovery service; --discovery-srv finds members by DNS"),
    ),
    (
        "discovery-endpoints",
        Effect::Refused("Quorate has no discovery service; --discovery-srv finds members by DNS"),
    ),
    (
        "discovery",
        Effect::Refused("Quorate has no discovery service; --discovery-srv finds members by DNS"),
    ),
];

/// Flags that are on or off.
const SWITCHES: &[(&str, Effect)] = &[
    ("pre-vote", Effect::None("pre-vote is always on")),
    (
        "initial-election-tick-advance",
        Effect::None(
            "a member starts an election when its leader is silent, also after its own start",
        ),
    ),
    ("enable-v2", Effect::None("Quorate has no v2 API")),
    ("socket-reuse-address", Effect::None("it is always on")),
    (
        "unsafe-no-fsync",
        Effect::None("every write is synced to disk before it is acknowledged"),
    ),
    (
        "memory-mlock",
        Effect::None("the store is not mapped into memory"),
    ),
    (
        "stop-grpc-service-on-defrag",
        Effect::None("defragmentation does not delay requests"),
    ),
    (
        "txn-mode-write-with-shared-buffer",
        Effect::None("Quorate does not use bbolt"),
    ),
    (
        "enable-lease-checkpoint",
        Effect::None("leases always keep their remaining time through elections"),
    ),
    (
        "enable-lease-checkpoint-persist",
        Effect::None("leases always keep their remaining time through elections"),
    ),
    (
        "enable-log-rotation",
        Effect::None("Quorate does not rotate log files; logrotate can"),
    ),
    (
        "peer-skip-client-san-verification",
        Effect::None("members do not compare the address of a caller with its certificate"),
    ),
    (
        "discovery-insecure-transport",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "discovery-insecure-skip-tls-verify",
        Effect::None("Quorate has no discovery service"),
    ),
    (
        "socket-reuse-port",
        Effect::None("a member does not share its ports"),
    ),
    (
        "next-cluster-version-compatible",
        Effect::None("members do not check for downgrades"),
    ),
    ("enable-pprof", Effect::None("Quorate has no Go profiles")),
];

/// Values that turn a function off. A flag that is otherwise refused may have them.
const OFF: [&str; 6] = ["", "false", "simple", "off", "0", "0s"];

/// Prefix of many flags in etcd 3.5. In 3.6 they have no prefix.
const EXPERIMENTAL: &str = "experimental-";

#[derive(Clone, Copy, Debug)]
enum Effect {
    /// Accepted with a warning. The text is the reason why the flag has no effect.
    None(&'static str),
    /// Refused with this text.
    Refused(&'static str),
}

/// Arguments for this program, and the warnings about ignored flags.
#[derive(Debug, Default)]
pub(crate) struct Sorted {
    pub(crate) arguments: Vec<OsString>,
    pub(crate) warnings: Vec<String>,
}

/// Removes flags that only etcd uses from the command line, and replaces Go's `-flag` by `--flag`.
///
/// # Errors
///
/// Names the refused flag and the reason.
pub(crate) fn sort_arguments(arguments: impl IntoIterator<Item = OsString>) -> Result<Sorted> {
    let ours = Cli::command();
    let mut sorted = Sorted::default();
    let mut arguments = arguments.into_iter();
    sorted.arguments.extend(arguments.next());
    while let Some(argument) = arguments.next() {
        let Some((name, value)) = argument.to_str().and_then(flag) else {
            sorted.arguments.push(argument);
            continue;
        };
        if let Some(effect) = effect_of(WITH_VALUE, name) {
            let value = value
                .map(str::to_owned)
                .or_else(|| arguments.next()?.into_string().ok());
            sorted.record(name, effect, value.as_deref().unwrap_or_default())?;
        } else if let Some(effect) = effect_of(SWITCHES, name) {
            sorted.record(name, effect, value.unwrap_or("true"))?;
        } else if let Some(flag) = go_flags::find(&ours, name) {
            // As in Go, the next argument is the value, except for a switch.
            let is_switch = flag.is_require_equals_set() || !flag.get_action().takes_values();
            let value = value
                .map(OsString::from)
                .or_else(|| if is_switch { None } else { arguments.next() });
            sorted.arguments.extend(with_value(flag, name, value));
        } else {
            let dashes = if name.len() == 1 { "-" } else { "--" };
            let value = value.map(|value| format!("={value}")).unwrap_or_default();
            sorted
                .arguments
                .push(format!("{dashes}{name}{value}").into());
        }
    }
    Ok(sorted)
}

/// Makes the argument for a flag of this program. None if the value is empty.
fn with_value(flag: &Arg, name: &str, value: Option<OsString>) -> Option<OsString> {
    let mut argument = OsString::from(format!("--{name}"));
    let Some(value) = value else {
        return Some(argument);
    };
    let value = value
        .to_str()
        .map(|text| go_flags::value(flag, text).into())
        .unwrap_or(value);
    if value.is_empty() && !go_flags::needs_value(flag) {
        return None;
    }
    if !flag.get_action().takes_values() {
        if value == "true" {
            return Some(argument);
        } else if value == "false" {
            return None;
        }
    }
    argument.push("=");
    argument.push(value);
    Some(argument)
}

/// Checks the environment for variables of etcd that this program does not use.
///
/// # Errors
///
/// Names the refused variable and the reason.
pub(crate) fn check_environment(
    variables: &Variables,
    known: impl Fn(&str) -> bool,
) -> Result<Vec<String>> {
    let mut sorted = Sorted::default();
    for (variable, value) in variables.iter().filter(|(_, value)| !value.is_empty()) {
        let Some(name) = variable.strip_prefix("ETCD_") else {
            continue;
        };
        let name = name.to_ascii_lowercase().replace('_', "-");
        if let Some(effect) = effect_of(WITH_VALUE, &name).or_else(|| effect_of(SWITCHES, &name)) {
            sorted.record(&name, effect, value)?;
        } else if !known(variable) {
            sorted
                .warnings
                .push(format!("{variable} has no effect: unknown variable"));
        }
    }
    Ok(sorted.warnings)
}

impl Sorted {
    fn record(&mut self, name: &str, effect: Effect, value: &str) -> Result<()> {
        match effect {
            Effect::None(why) => self.warnings.push(format!("--{name} has no effect: {why}")),
            Effect::Refused(_) if OFF.contains(&value) => {}
            Effect::Refused(why) => bail!("--{name}: {why}"),
        }
        Ok(())
    }
}

/// Whether this is a flag of etcd that this version ignores or refuses.
pub(crate) fn is_known(name: &str) -> bool {
    effect_of(WITH_VALUE, name)
        .or_else(|| effect_of(SWITCHES, name))
        .is_some()
}

fn effect_of(table: &[(&str, Effect)], name: &str) -> Option<Effect> {
    let name = name.strip_prefix(EXPERIMENTAL).unwrap_or(name);
    table
        .iter()
        .find(|(known, _)| *known == name)
        .map(|(_, effect)| *effect)
}

/// Parses `--name=value` and `--name`, and Go's forms with one dash. Returns the name and the
/// value.
fn flag(argument: &str) -> Option<(&str, Option<&str>)> {
    let name = argument
        .strip_prefix("--")
        .or_else(|| argument.strip_prefix('-'))?;
    if name.is_empty() || name.starts_with('-') {
        return None;
    }
    Some(
        name.split_once('=')
            .map_or((name, None), |(name, value)| (name, Some(value))),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sort(arguments: &[&str]) -> Result<Sorted> {
        sort_arguments(
            std::iter::once("quorate")
                .chain(arguments.iter().copied())
                .map(OsString::from),
        )
    }

    #[test]
    fn ours_pass_through_in_either_spelling() {
        let sorted = sort(&["-name=a", "--data-dir", "d", "-h", "wal", "--", "x"]).unwrap();
        assert_eq!(
            sorted.arguments,
            [
                "quorate",
                "--name=a",
                "--data-dir=d",
                "-h",
                "wal",
                "--",
                "x"
            ]
        );
        assert!(sorted.warnings.is_empty());
    }

    #[test]
    fn harmless_flags_are_taken_out_with_their_values() {
        let sorted = sort(&[
            "--logger",
            "zap",
            "--pre-vote",
            "--enable-v2=false",
            "--name",
            "a",
        ])
        .unwrap();
        assert_eq!(sorted.arguments, ["quorate", "--name=a"]);
        assert_eq!(sorted.warnings.len(), 3);
    }

    #[test]
    fn values_are_those_that_go_would_take() {
        let flags = [
            "--trusted-ca-file",
            "",
            "--cert-file=",
            "--client-cert-auth=T",
            "--auto-tls",
            "--quota-backend-bytes",
            "-1",
        ];
        let expected = [
            "quorate",
            "--client-cert-auth=true",
            "--auto-tls",
            "--quota-backend-bytes=-1",
        ];
        assert_eq!(sort(&flags).unwrap().arguments, expected);
        assert_eq!(
            sort(&["--skip-hash-check=TRUE", "--mark-compacted=0"])
                .unwrap()
                .arguments[1..],
            ["--skip-hash-check"]
        );
        assert_eq!(
            sort(&["--client-cert-auth="]).unwrap().arguments[1],
            "--client-cert-auth=",
            "which is refused"
        );
    }

    #[test]
    fn protection_is_never_promised_and_not_given() {
        assert_eq!(
            sort(&["--proxy", "on"]).unwrap_err().to_string(),
            "--proxy: Quorate has no proxy mode"
        );
        assert!(
            sort(&[
                "--experimental-compact-hash-check-time",
                "0s",
                "--proxy=off"
            ])
            .is_ok()
        );
    }

    #[test]
    fn variables_are_held_to_the_same_rules() {
        let variable =
            |name: &str, value: &str| Variables::from([(name.to_owned(), value.to_owned())]);
        let check = |variables| check_environment(&variables, |name| name == "ETCD_NAME");
        assert!(check(variable("ETCD_NAME", "a")).unwrap().is_empty());
        assert!(check(variable("PATH", "/bin")).unwrap().is_empty());
        assert_eq!(
            check(variable("ETCD_LOGGER", "zap")).unwrap(),
            ["--logger has no effect: Quorate has one logger"]
        );
        assert!(check(variable("ETCD_PROXY", "on")).is_err());
        assert_eq!(check(variable("ETCD_NO_SUCH", "1")).unwrap().len(), 1);
        assert!(
            check(variable("ETCD_LOGGER", "")).unwrap().is_empty(),
            "it says nothing"
        );
    }
}
