//! Reads a config file in etcd's format, which is YAML with flag names as keys and separate
//! sections for TLS.
//!
//! We differ from etcd in two ways. First, etcd ignores flags and environment variables when it's
//! given a file, whereas we let them override the file. Second, an unknown setting is an error,
//! because it could be a misspelled security setting. etcd silently ignores those, so in etcd mode
//! they only produce warnings.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, CommandFactory};
use strsim::damerau_levenshtein;

use crate::command_line::Cli;
use crate::config::file_syntax::{self, Value};
use crate::config::{go_flags, ignored_flags};
use crate::invocation;

/// The most edits that can separate an unknown setting from the one that we suggest.
const TYPOS_MAX: usize = 2;

/// The file's sections, each with a mapping from its keys to flag names.
const SECTIONS: &[(&str, &[(&str, &str)])] = &[
    (
        "client-transport-security",
        &[
            ("cert-file", "cert-file"),
            ("key-file", "key-file"),
            ("client-cert-auth", "client-cert-auth"),
            ("trusted-ca-file", "trusted-ca-file"),
            ("auto-tls", "auto-tls"),
            ("crl-file", "client-crl-file"),
            ("allowed-hostname", "client-cert-allowed-hostname"),
            ("client-cert-file", "client-cert-file"),
            ("client-key-file", "client-key-file"),
        ],
    ),
    (
        "peer-transport-security",
        &[
            ("cert-file", "peer-cert-file"),
            ("key-file", "peer-key-file"),
            ("client-cert-auth", "peer-client-cert-auth"),
            ("trusted-ca-file", "peer-trusted-ca-file"),
            ("auto-tls", "peer-auto-tls"),
            ("crl-file", "peer-crl-file"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("client-cert-file", "peer-client-cert-file"),
            ("client-key-file", "peer-client-key-file"),
        ],
    ),
];

/// Settings that take a duration. In the file, a number without a unit means nanoseconds.
const DURATIONS: &[&str] = &[
    "corrupt-check-time",
    "grpc-keepalive-interval",
    "grpc-keepalive-timeout",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
];

/// Warnings about settings in the file that have no effect.
pub(crate) type WithoutEffect = Vec<String>;

/// Appends the settings from the file at `path` to `arguments`.
///
/// `matches` is the result of parsing `arguments`. Relative paths are resolved against the file's
/// directory, or against the working directory in etcd mode.
///
/// # Errors
///
/// Returns an error if the file can't be read or contains an unknown setting or an invalid value.
pub(crate) fn with_file(
    arguments: Vec<OsString>,
    matches: &ArgMatches,
    path: &Path,
) -> Result<(Vec<OsString>, WithoutEffect)> {
    let text = text::read(path).with_context(|| format!("failed to read {}", path.display()))?;
    let Settings { named, unknown } =
        settings(&text).with_context(|| path.display().to_string())?;
    let is_etcd = invocation::is_etcd(arguments.first());
    if !is_etcd {
        reject_unknown(&unknown).with_context(|| path.display().to_string())?;
    }
    let base = path.parent().filter(|_| !is_etcd);
    let flags = Cli::command();
    let mut arguments = arguments;
    let mut without_effect = WithoutEffect::new();
    let mut warn = |name: &str, why: &str| {
        without_effect.push(format!("{}: {name} has no effect: {why}", path.display()));
    };
    for name in unknown {
        warn(&name, "unknown setting");
    }
    for (name, value) in named {
        let flag = go_flags::find(&flags, &name);
        let given_elsewhere = flag.and_then(|flag| matches.value_source(flag.get_id().as_str()));
        if given_elsewhere == Some(ValueSource::CommandLine) {
            warn(&name, "overridden by a flag or environment variable");
        } else {
            let mut argument = OsString::from(format!("--{name}="));
            argument.push(match flag.zip(base) {
                Some((flag, base)) => resolve_path(flag, &value, base),
                None => value.into(),
            });
            arguments.push(argument);
        }
    }
    Ok((arguments, without_effect))
}

/// Fails if there are any `unknown` settings, and suggests a similar name for each one.
fn reject_unknown(unknown: &[String]) -> Result<()> {
    let describe = |name: &String| match nearest_setting(name) {
        Some(nearest) => format!("{name} (did you mean {nearest}?)"),
        None => name.clone(),
    };
    let described: Vec<_> = unknown.iter().map(describe).collect();
    ensure!(
        described.is_empty(),
        "unknown setting {}; correct or remove it (`quorate server --help` lists the settings)",
        described.join(", ")
    );
    Ok(())
}

fn nearest_setting(name: &str) -> Option<String> {
    let command = Cli::command();
    let flags = command.get_arguments().filter_map(Arg::get_long);
    let in_sections = SECTIONS.iter().flat_map(|(section, names)| {
        let keys = names.iter().map(move |(key, _)| format!("{section}.{key}"));
        keys.chain([(*section).to_owned()])
    });
    let name = name.to_ascii_lowercase().replace('_', "-");
    flags
        .map(str::to_owned)
        .chain(in_sections)
        .map(|known| (damerau_levenshtein(&name, &known), known))
        .filter(|(edits, _)| *edits <= TYPOS_MAX)
        .min()
        .map(|(_, known)| known)
}

/// Resolves `value` against `base` if it's a relative path.
fn resolve_path(flag: &Arg, value: &str, base: &Path) -> OsString {
    let is_path = flag.get_value_parser().type_id() == TypeId::of::<PathBuf>();
    let is_stream = flag.get_id() == "audit_log" && value == "stderr";
    if !is_path || is_stream {
        return value.into();
    }
    base.join(value.trim()).into_os_string()
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Settings {
    /// Values, keyed by flag name.
    named: BTreeMap<String, String>,
    /// The unknown sections and keys. An unknown key within a section is listed as `SECTION.NAME`.
    unknown: Vec<String>,
}

/// Checks that a member would be able to parse `text` as its config file.
pub(crate) fn check_syntax(text: &str) -> Result<()> {
    reject_unknown(&settings(text)?.unknown)
}

/// Parses a config file, treating empty values as absent.
fn settings(text: &str) -> Result<Settings> {
    let entries =
        file_syntax::parse(text).context("expected a YAML mapping with no duplicate keys")?;
    let flags = Cli::command();
    let is_known =
        |name: &str| go_flags::find(&flags, name).is_some() || ignored_flags::is_known(name);
    let mut settings = Settings::default();
    for (name, value) in entries {
        match SECTIONS.iter().find(|(section, _)| *section == name) {
            Some((section, names)) => add_section(&flags, section, names, value, &mut settings)?,
            None if is_known(&name) => add(&flags, name, &value, &mut settings.named)?,
            None => settings.unknown.push(name),
        }
    }
    Ok(settings)
}

fn add_section(
    flags: &Command,
    section: &str,
    names: &[(&str, &str)],
    value: Value,
    settings: &mut Settings,
) -> Result<()> {
    let entries = match value {
        Value::Null => return Ok(()),
        Value::Mapping(entries) => entries,
        Value::Bool { .. } | Value::Number { .. } | Value::String(_) | Value::List(_) => {
            bail!("{section} must be a YAML mapping")
        }
    };
    for (name, value) in entries {
        match names.iter().find(|(known, _)| *known == name) {
            Some((_, flag)) => add(flags, (*flag).to_owned(), &value, &mut settings.named)?,
            None => settings.unknown.push(format!("{section}.{name}")),
        }
    }
    Ok(())
}

fn add(
    flags: &Command,
    name: String,
    value: &Value,
    named: &mut BTreeMap<String, String>,
) -> Result<()> {
    // Switches and numbers get the value's meaning rather than its spelling. So do the flags that
    // we ignore, since all we check is whether they're turned off.
    let is_typed = go_flags::find(flags, &name).is_none_or(go_flags::needs_value);
    let text = match value {
        Value::Bool { meaning, .. } if is_typed => meaning.to_string(),
        Value::Number { decimal, .. } if DURATIONS.contains(&name.as_str()) => {
            format!("{decimal}ns")
        }
        Value::Number { decimal, .. } if is_typed => decimal.clone(),
        value => as_written(value).with_context(|| format!("invalid value for {name}"))?,
    };
    if !text.is_empty() {
        named.insert(name, text);
    }
    Ok(())
}

/// Returns `value` as it was spelled in the file, with commas between the elements of a list.
fn as_written(value: &Value) -> Result<String> {
    Ok(match value {
        Value::Null => String::new(),
        Value::Bool { written, .. } | Value::Number { written, .. } | Value::String(written) => {
            written.clone()
        }
        Value::List(values) => {
            let parts: Result<Vec<_>> = values.iter().map(as_written).collect();
            parts?.join(",")
        }
        Value::Mapping(_) => bail!("expected a single value or a list, not a mapping"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_config_file_is_parsed_into_flags() {
        let text = "
            # what etcd's sample has
            name: 'a'
            data-dir:
            heartbeat-interval: 100
            listen-client-urls: http://localhost:2379,http://127.0.0.1:1
            cors:
            log-outputs: [stderr, /tmp/log]
            strict-reconfig-check: false
            grpc-keepalive-interval: 5000000000
            client-transport-security:
              cert-file: c.pem
              client-cert-auth: true
            peer-transport-security:
              cert-file: p.pem
              ca: unknown
            vendor: {a: 1}
        ";
        let expected = [
            ("cert-file", "c.pem"),
            ("client-cert-auth", "true"),
            ("grpc-keepalive-interval", "5000000000ns"),
            ("heartbeat-interval", "100"),
            (
                "listen-client-urls",
                "http://localhost:2379,http://127.0.0.1:1",
            ),
            ("log-outputs", "stderr,/tmp/log"),
            ("name", "a"),
            ("peer-cert-file", "p.pem"),
            ("strict-reconfig-check", "false"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let expected = Settings {
            named: expected.into(),
            unknown: vec!["peer-transport-security.ca".to_owned(), "vendor".to_owned()],
        };
        assert_eq!(settings(text).expect("a file"), expected);
        assert_eq!(
            settings("# nothing\n").expect("an empty file"),
            Settings::default()
        );
    }

    #[test]
    fn values_keep_their_spelling() {
        let (long, longer) = ("9".repeat(23), "9".repeat(50));
        for written in [
            "01", "007", "1.10", "1e3", "12e4567", "0x1F", "1_000", "+1", "-0", ".inf", "no", "y",
            "On", "TRUE", &long, &longer,
        ] {
            let text = format!(
                "# ü\nname: &a {written} # b\ndata-dir: *a\npeer-transport-security:\n  \
                 <<: {{cert-file: {written}}}\n  allowed-cn: [{written}, *a]\n"
            );
            let named = settings(&text).expect(written).named;
            for name in ["name", "data-dir", "peer-cert-file"] {
                assert_eq!(named[name], written, "{name}");
            }
            let list = format!("{written},{written}");
            assert_eq!(named["peer-cert-allowed-cn"], list);
        }
    }

    #[test]
    fn switches_numbers_and_durations_accept_every_yaml_spelling() {
        for (name, written, expected) in [
            ("strict-reconfig-check", "no", "false"),
            ("auto-tls", "On", "true"),
            ("enable-v2", "No", "false"),
            ("snapshot-count", "100_000", "100000"),
            ("max-request-bytes", "0x100000", "1048576"),
            ("quota-backend-bytes", "8.589934592e+09", "8589934592"),
            ("max-write-work", "+20_000", "20000"),
            ("grpc-keepalive-interval", "5_000", "5000ns"),
            ("grpc-keepalive-interval", "5e+09", "5000000000ns"),
        ] {
            let named = settings(&format!("{name}: {written}")).unwrap().named;
            assert_eq!(named[name], expected, "{name}: {written}");
        }
    }

    #[test]
    fn only_relative_paths_are_resolved() {
        let flags = Cli::command();
        for (name, value, resolved) in [
            ("data-dir", "a,b", "/etc/a,b"),
            ("audit-log", "stderr", "stderr"),
            ("name", "a", "a"),
        ] {
            let flag = go_flags::find(&flags, name).unwrap();
            assert_eq!(resolve_path(flag, value, Path::new("/etc")), resolved);
        }
    }

    #[test]
    fn malformed_config_file_is_rejected_with_reason() {
        for (text, reason) in [
            ("- a list", "expected a YAML mapping"),
            ("name: {a: 1}", "invalid value for name"),
            ("client-transport-security: x", "must be a YAML mapping"),
            ("name: a\nname: b", ""),
        ] {
            let error = format!("{:#}", settings(text).expect_err(text));
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    /// An arbitrary file must either parse or be rejected. It must never cause a panic.
    #[test]
    fn config_file_parsing_fuzzed() {
        let good = "name: 'a'\ndata-dir:\nlisten-client-urls: http://localhost:2379\nlog-outputs: \
            [stderr, \"x\"]\ngrpc-keepalive-interval: 5000000000\nclient-transport-security:\n  \
            cert-file: c.pem\n  client-cert-auth: true\n";
        let anchors = "a: &a {b: [1, ~, 2.5]}\nc: *a\n? |\n  d\n: >-\n  e\n--- !!map\nf: 0x1F\n";
        bolero::check!()
            .with_generator(testkit::Edits::new([good, anchors]))
            .for_each(|input| {
                if let Ok(text) = std::str::from_utf8(input) {
                    let _ = settings(text);
                }
            });
    }
}
