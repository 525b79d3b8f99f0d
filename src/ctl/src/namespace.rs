//! Handles namespaces for locks, elections, and sessions.
//!
//! We use the same keys as the REST API (see `recipes::Resource`), so a lock
//! acquired with the CLI excludes REST clients and vice versa.

use clap::Arg;
use clap::parser::ValueSource;

use crate::exit::Exit;

pub(crate) const FLAG: &str = "ns";

const NAMESPACE_BYTES_MAX: usize = 63;

/// The maximum length of a lock or election name before it's escaped.
const NAME_BYTES_MAX: usize = 512;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Namespace {
    name: String,
    /// Whether the user specified the namespace explicitly. If not, the access token's namespace
    /// takes precedence.
    is_chosen: bool,
}

impl Namespace {
    /// Returns the `--ns` flag, which etcdctl doesn't have.
    pub(crate) fn flag() -> Arg {
        Arg::new(FLAG)
            .long(FLAG)
            .visible_alias("namespace")
            .value_name("NAMESPACE")
            .env("QUORATE_NAMESPACE")
            .default_value("default")
            .value_parser(Self::parse)
            .global(true)
            .hide_default_value(true)
            .help(
                "Namespace to use. Required with an OIDC token [default: the service token's \
                 namespace, or \"default\"]",
            )
    }

    /// Returns the command's namespace, or `None` if the command doesn't have the flag.
    pub(crate) fn given(matches: &clap::ArgMatches) -> Option<Self> {
        let (_, flags) = matches.subcommand()?;
        let name = flags.try_get_one::<Self>(FLAG).ok()??.name.clone();
        let is_chosen = flags.value_source(FLAG) != Some(ValueSource::DefaultValue);
        Some(Self { name, is_chosen })
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let is_word = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        let starts_well = text.starts_with(|first: char| first.is_ascii_alphanumeric());
        if starts_well && text.len() <= NAMESPACE_BYTES_MAX && text.bytes().all(is_word) {
            return Ok(Self {
                name: text.to_owned(),
                is_chosen: true,
            });
        }
        Err(format!(
            "a namespace must be 1 to {NAMESPACE_BYTES_MAX} characters long, start with a letter \
             or digit, and contain only letters, digits, '.', '_', and '-'"
        ))
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the namespace's name if the user chose it explicitly.
    pub(crate) fn chosen(&self) -> Option<&str> {
        self.is_chosen.then_some(self.name.as_str())
    }

    /// Returns the key prefix of a lock or election, which is what etcd's lock API uses as its
    /// name. `folder` is either `locks` or `elections`.
    pub(crate) fn etcd_name(&self, folder: &str, name: &str) -> Result<String, Exit> {
        let is_dots = matches!(name, "." | "..");
        if name.is_empty()
            || name.len() > NAME_BYTES_MAX
            || name.chars().any(char::is_control)
            || is_dots
        {
            return Err(Exit::bad_args(format!(
                "invalid name {name:?}: must be 1 to {NAME_BYTES_MAX} bytes long, contain no \
                 control characters, and not be '.' or '..'"
            )));
        }
        if name.starts_with('/') {
            return Err(Exit::bad_args(format!(
                "name {name} must not start with \"/\"; add --raw to use it as a key prefix, as \
                 etcdctl does"
            )));
        }
        Ok(format!(
            "/{}/{folder}/{}",
            self.name,
            name.replace('%', "%25").replace('/', "%2F")
        ))
    }
}

/// Returns the namespace flag to append to a suggested command, or an empty string if the namespace
/// isn't known.
pub(crate) fn namespace_flag(name: Option<&str>) -> String {
    name.map(|name| format!(" --{FLAG} {name}"))
        .unwrap_or_default()
}
