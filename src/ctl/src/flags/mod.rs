//! Defines the etcdctl-style flags for all commands and builds clap's command tree.
//!
//! etcdctl accepts two forms that clap can't parse on its own. First, a command's flags may come
//! before the command, so [`with_command_first`] moves them. Second, a boolean flag may take a
//! value, as in `--prefix=true`, so [`parsed`] alters the tree to allow that. Help and completions
//! use the unaltered tree.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use model::go_duration;

use crate::namespace::Namespace;
use crate::size::byte_size;
use crate::variables::{with_one_credential, with_own_variables};

mod access;
mod barriers;
mod cluster;
mod keys;
mod positional;
mod recipes;

pub(crate) use access::{
    Auth, Permission, Quota, QuotaLimit, QuotaSet, Role, Token, TokenCreate, User, UserAdd, UserGet,
};
pub(crate) use barriers::{Arrival, Barrier};
pub(crate) use cluster::{
    Alarm, Check, Completion, Defrag, Downgrade, Endpoint, EndpointTask, Member, MemberAdd,
    MemberList, Snapshot, Workload,
};
pub(crate) use keys::{
    Campaign, Compaction, Del, Elect, Get, KeepAlive, Lease, Lock, MakeMirror, Put, TimeToLive,
    Txn, Watch,
};
pub(crate) use positional::Positional;
pub(crate) use recipes::{
    Apply, Config, ConfigCopy, ConfigFormat, ConfigGet, ConfigSet, Exec, Follow, Queue, Recipe,
    Release, Schedule, Session, Take, Unlock,
};

use keys::DEFAULT_TTL;
use positional::named;
use recipes::EXIT_CODES_WITH_COMMAND;

/// The binary name that limits the CLI to etcdctl's commands.
pub const ETCDCTL: &str = "etcdctl";

const FORMATS: [&str; 5] = ["fields", "json", "protobuf", "simple", "table"];

/// An etcdctl-compatible command-line client for the etcd v3 API.
#[derive(Debug, Parser)]
#[command(
    name = "etcdctl",
    disable_version_flag = true,
    args_override_self = true,
    infer_subcommands = true
)]
pub(crate) struct Ctl {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
    /// The namespace for locks and elections. This is `None` when running as etcdctl, which treats
    /// lock and election names as key prefixes.
    #[arg(skip)]
    pub(crate) namespace: Option<Namespace>,
    #[arg(skip)]
    pub(crate) claim_flags: ClaimFlags,
}

// The flags of `lock` and `elect` that etcdctl doesn't have. This isn't a doc comment because clap
// would use it as the description of both commands.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct ClaimFlags {
    /// How long to wait before giving up, including time spent connecting. Use 0s to try only once.
    /// Exits with status 124 if another client is still the lock holder or leader
    #[arg(long, value_name = "DURATION", value_parser = go_duration)]
    pub(crate) wait: Option<Duration>,
    /// Client name that others see in "quorate list" [default: the hostname]
    #[arg(long, value_name = "NAME")]
    pub(crate) client: Option<String>,
    /// Read the access token from this file, and reread it whenever the server rejects the token
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Treat NAME as a raw key prefix, as etcdctl does, with no namespace or session record
    #[arg(long, conflicts_with = "client")]
    pub(crate) raw: bool,
}

/// Flags that every command accepts.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Comma-separated members to connect to, each a URL or HOST:PORT. Only commands that use the
    /// REST API support a URL with a path prefix
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_ENDPOINTS",
        value_delimiter = ',',
        default_value = "127.0.0.1:2379"
    )]
    pub(crate) endpoints: Vec<String>,
    /// Discover endpoints from this domain's DNS SRV records instead of using --endpoints
    #[arg(
        short = 'd',
        long,
        global = true,
        env = "ETCDCTL_DISCOVERY_SRV",
        default_value_t,
        hide_default_value = true
    )]
    pub(crate) discovery_srv: String,
    /// Cluster to discover when a domain has more than one. Looks up _etcd-client-NAME._tcp
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_DISCOVERY_SRV_NAME",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) discovery_srv_name: String,
    /// Allow DNS discovery to return endpoints that don't use TLS. With --insecure-discovery=false,
    /// server certificates must be valid for the discovery domain
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_INSECURE_DISCOVERY",
        default_value_t = true
    )]
    pub(crate) insecure_discovery: bool,
    /// Timeout for each connection attempt [default: 2s for the etcd API, otherwise adaptive]
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_DIAL_TIMEOUT",
        value_parser = go_duration
    )]
    pub(crate) dial_timeout: Option<Duration>,
    /// Timeout for short-running commands
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_COMMAND_TIMEOUT",
        default_value = "5s",
        value_parser = go_duration
    )]
    pub(crate) command_timeout: Duration,
    /// How long an etcd API connection can be idle before a keepalive ping is sent. Values under
    /// 10s are rounded up to 10s, and 0 disables pings
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_KEEPALIVE_TIME",
        default_value = "2s",
        value_parser = go_duration
    )]
    pub(crate) keepalive_time: Duration,
    /// How long to wait for a reply to a keepalive ping. A value of 0 means 20s
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_KEEPALIVE_TIMEOUT",
        default_value = "6s",
        value_parser = go_duration
    )]
    pub(crate) keepalive_timeout: Duration,
    /// Maximum size of an etcd API request, such as 4MiB. A value of 0 means 2MiB
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_MAX_REQUEST_BYTES",
        value_name = "SIZE",
        value_parser = byte_size::<usize>,
        default_value_t = 0
    )]
    pub(crate) max_request_bytes: usize,
    /// Maximum size of an etcd API response, such as 4MiB, or 0 for no limit
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_MAX_RECV_BYTES",
        value_name = "SIZE",
        value_parser = byte_size::<usize>,
        default_value_t = 0
    )]
    pub(crate) max_recv_bytes: usize,
    /// Whether there's a username or an access token, which may come from a subcommand's flag.
    #[arg(skip)]
    pub(crate) has_credentials: bool,
    /// Output format: fields, json, protobuf, simple, or table
    #[arg(
        short = 'w',
        long,
        global = true,
        env = "ETCDCTL_WRITE_OUT",
        default_value = "simple"
    )]
    pub(crate) write_out: String,
    /// Print keys and values in hexadecimal
    #[arg(long, global = true, env = "ETCDCTL_HEX")]
    pub(crate) hex: bool,
    /// Ignored; accepted for etcdctl compatibility
    #[arg(long, global = true, env = "ETCDCTL_DEBUG")]
    pub(crate) debug: bool,
    /// Ignored; accepted for etcdctl compatibility
    #[arg(long, global = true, hide = true)]
    pub(crate) insecure_transport: bool,
    /// Client certificate file (PEM)
    #[arg(long, global = true, env = "ETCDCTL_CERT")]
    pub(crate) cert: Option<String>,
    /// Private key file for --cert (PEM)
    #[arg(long, global = true, env = "ETCDCTL_KEY")]
    pub(crate) key: Option<String>,
    /// CA bundle used to verify server certificates (PEM)
    #[arg(long, global = true, env = "ETCDCTL_CACERT")]
    pub(crate) cacert: Option<String>,
    /// Skip server certificate verification. This lets an attacker on the network read and modify
    /// all traffic
    #[arg(long, global = true, env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY")]
    pub(crate) insecure_skip_tls_verify: bool,
    /// User to authenticate as, in the form USER[:PASSWORD]. Prompts for the password if you don't
    /// provide one
    #[arg(long, global = true, env = "ETCDCTL_USER", hide_env_values = true)]
    pub(crate) user: Option<String>,
    /// Password for --user
    #[arg(long, global = true, env = "ETCDCTL_PASSWORD", hide_env_values = true)]
    pub(crate) password: Option<String>,
    /// Authenticate with an access token instead of --user. The token can come from the cluster or
    /// from an external issuer
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_AUTH_JWT_TOKEN",
        hide_env_values = true
    )]
    pub(crate) auth_jwt_token: Option<String>,
}

/// The command.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Get a key or a range of keys
    Get(Get),
    /// Set the value of a key
    ///
    /// If you omit the value, it's read from stdin.
    Put(Put),
    /// Delete a key or a range of keys
    Del(Del),
    /// Run a transaction read from stdin
    ///
    /// The input has three sections, each followed by a blank line: the comparisons, the requests
    /// to run if every comparison succeeds, and the requests to run otherwise.
    Txn(Txn),
    /// Discard key history older than a revision
    #[command(alias = "compact")]
    Compaction(Compaction),
    /// Watch a key or a range of keys for changes
    Watch(Watch),
    /// Grant, revoke, renew, and list leases
    #[command(subcommand)]
    Lease(Lease),
    /// Manage cluster membership
    #[command(subcommand)]
    Member(Member),
    /// Show the health, status, or data hash of each endpoint
    Endpoint(Endpoint),
    /// List and clear alarms
    #[command(subcommand)]
    Alarm(Alarm),
    /// Reclaim disk space on the members in --endpoints
    Defrag(Defrag),
    /// Save snapshots
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Transfer leadership to another member
    #[command(mut_arg(
        "words",
        named("MEMBER_ID", "ID of the new leader, as shown by \"member list\"")
    ))]
    MoveLeader(Positional),
    /// Prepare to downgrade the cluster to the previous version
    #[command(subcommand)]
    Downgrade(Downgrade),
    /// Enable, disable, or check authentication
    #[command(subcommand)]
    Auth(Auth),
    /// Manage users
    #[command(subcommand)]
    User(User),
    /// Manage roles and their permissions
    #[command(subcommand)]
    Role(Role),
    /// Hold a lock while a command runs, or until interrupted
    Lock(Lock),
    /// Campaign in a leader election, or watch who is leading
    Elect(Elect),
    /// Continuously mirror keys to another cluster
    MakeMirror(MakeMirror),
    /// Test the cluster's performance and memory usage
    #[command(subcommand)]
    Check(Check),
    /// Print version information
    Version,
    /// Generate a shell completion script
    Completion(Completion),
    /// One of the commands that [`commands`] adds on top of etcdctl's.
    #[command(skip)]
    Recipe(Recipe),
}

/// Returns the command tree for a binary called `name`. For [`ETCDCTL`], the tree only has
/// etcdctl's commands.
///
/// Building or cloning the tree takes longer than a request, so pass it around instead.
#[must_use]
pub fn commands(name: &str) -> clap::Command {
    if name == ETCDCTL {
        return Ctl::command().mut_subcommand("auth", |auth| {
            auth.mut_subcommand("check", |check| check.hide(true))
        });
    }
    let own_format = |flag: Arg| {
        flag.visible_short_alias('o')
            .value_parser(FORMATS)
            .hide_possible_values(true)
    };
    let with_claim_flags = |command: clap::Command| {
        ClaimFlags::augment_args(command).after_help(EXIT_CODES_WITH_COMMAND)
    };
    let all = Ctl::command()
        .mut_subcommand("lock", |lock| {
            with_claim_flags(lock.mut_arg("ttl", |ttl| ttl.default_value(DEFAULT_TTL)))
        })
        .mut_subcommand("elect", |elect| {
            Campaign::augment_args(with_claim_flags(elect))
        });
    let all = Recipe::augment_subcommands(all).mut_arg("write_out", own_format);
    let add_flag = |all: clap::Command, name: &str| {
        all.mut_subcommand(name, |command| command.arg(Namespace::flag()))
    };
    let all = [
        "lock", "elect", "history", "list", "unlock", "config", "queue", "schedule", "session",
        "barrier",
    ]
    .into_iter()
    .fold(all, add_flag);
    with_own_variables(with_one_credential(all))
}

impl Ctl {
    /// Builds a `Ctl` from arguments that were parsed with [`commands`].
    pub(crate) fn from_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut global = Global::from_arg_matches(matches)?;
        // A user or token on the command line overrides both kinds of credential in the
        // environment.
        let is_flag = |name| matches.value_source(name) == Some(ValueSource::CommandLine);
        match (is_flag("user"), is_flag("auth_jwt_token")) {
            (true, false) => global.auth_jwt_token = None,
            (false, true) => global.user = None,
            _ => {}
        }
        if is_flag("endpoints") && !is_flag("discovery_srv") {
            global.discovery_srv.clear();
        }
        if matches.subcommand_name() == Some("barrier")
            && matches.value_source("command_timeout") == Some(ValueSource::DefaultValue)
        {
            global.command_timeout = barriers::COMMAND_TIMEOUT;
        }
        let namespace = Namespace::given(matches);
        let claim_flags = match matches.subcommand() {
            Some(("lock" | "elect", flags)) if namespace.is_some() => {
                // We check for this conflict ourselves because clap would also reject a namespace
                // that came from the environment.
                let has_namespace =
                    flags.value_source(crate::namespace::FLAG) == Some(ValueSource::CommandLine);
                if has_namespace && flags.get_flag("raw") {
                    return Err(clap::Error::raw(
                        clap::error::ErrorKind::ArgumentConflict,
                        "the argument '--raw' cannot be used with '--ns'",
                    ));
                }
                ClaimFlags::from_arg_matches(flags)?
            }
            _ => ClaimFlags::default(),
        };
        let mut command = if matches
            .subcommand_name()
            .is_some_and(Recipe::has_subcommand)
        {
            Command::Recipe(Recipe::from_arg_matches(matches)?)
        } else {
            Command::from_arg_matches(matches)?
        };
        if let (Command::Elect(elect), Some((_, flags))) = (&mut command, matches.subcommand())
            && namespace.is_some()
        {
            elect.campaign = Campaign::from_arg_matches(flags)?;
        }
        Ok(Self {
            global,
            command,
            namespace,
            claim_flags,
        })
    }

    /// Returns `true` if the command passes on the exit code of the user's program. When we're
    /// running as etcdctl, we keep etcdctl's codes instead.
    pub(crate) fn passes_on_exit_code(&self) -> bool {
        let program = match &self.command {
            Command::Lock(flags) => &flags.exec,
            Command::Elect(flags) => &flags.campaign.exec,
            Command::Recipe(Recipe::Config(Config::Exec(flags))) => &flags.exec,
            Command::Recipe(Recipe::Queue(Queue::Take(flags))) => &flags.exec,
            _ => return false,
        };
        self.namespace.is_some() && !program.is_empty()
    }
}

/// Returns the index of the command in `arguments`.
///
/// The first argument is the name of the binary, and client flags may come before the command.
/// Returns `None` if there's no command, or if any other kind of flag comes before it.
#[must_use]
pub fn command_at(all: &clap::Command, arguments: &[OsString]) -> Option<usize> {
    let mut at = 1;
    loop {
        let argument = arguments.get(at)?.to_string_lossy();
        let Some(flag) = argument.strip_prefix('-') else {
            return Some(at);
        };
        at += if !matches!(flag, "h" | "-help") && has_next(all, flag)? {
            2
        } else {
            1
        };
    }
}

/// Returns whether `flag` takes the next argument as its value. Pass `flag` without its first `-`.
///
/// Returns `None` if neither `command` nor its subcommands know the flag. That includes a long name
/// with a single dash, such as `-data-dir`, because those are server flags.
fn has_next(command: &clap::Command, flag: &str) -> Option<bool> {
    let (name, has_own) = flag
        .split_once('=')
        .map_or((flag, false), |(name, _)| (name, true));
    let letter = name.parse::<char>().ok();
    let is_named = |known: &&Arg| match name.strip_prefix('-') {
        Some(long) => known.get_long() == Some(long),
        None => letter
            .zip(known.get_short_and_visible_aliases())
            .is_some_and(|(letter, all)| all.contains(&letter)),
    };
    let known = command
        .get_arguments()
        .find(is_named)
        .map(|known| known.get_action().takes_values() && !has_own);
    known.or_else(|| {
        command
            .get_subcommands()
            .find_map(|subcommand| has_next(subcommand, flag))
    })
}

/// If any flags come before the command, moves them to just after it. clap only accepts a command's
/// flags after the command.
pub(crate) fn with_command_first(
    all: &clap::Command,
    mut arguments: Vec<OsString>,
) -> Vec<OsString> {
    let Some(begin) = command_at(all, &arguments) else {
        return arguments;
    };
    let mut end = begin;
    let mut command = all;
    while let Some(next) = arguments
        .get(end)
        .and_then(|word| subcommand(command, word.to_str()?))
    {
        (end, command) = (end + 1, next);
    }
    arguments[1..end].rotate_left(begin - 1);
    arguments
}

/// Finds a subcommand by its name or an unambiguous prefix.
fn subcommand<'a>(command: &'a clap::Command, word: &str) -> Option<&'a clap::Command> {
    let mut begun = command
        .get_subcommands()
        .filter(|subcommand| subcommand.get_name().starts_with(word));
    let by_name = command.find_subcommand(word);
    by_name.or_else(|| begun.next().filter(|_| begun.next().is_none()))
}

/// Parses `arguments`, allowing boolean flags to take a value.
pub(crate) fn parsed(
    command: clap::Command,
    arguments: &[OsString],
) -> Result<ArgMatches, clap::Error> {
    with_values(command).try_get_matches_from(arguments)
}

/// Lets the boolean flags of `command` and all of its subcommands take a value, as in
/// `--flag=false`.
fn with_values(command: clap::Command) -> clap::Command {
    let with_value = |flag: Arg| {
        if !matches!(flag.get_action(), ArgAction::SetTrue) {
            return flag;
        }
        let flag = if flag.get_default_values().is_empty() {
            flag.default_value("false")
        } else {
            flag
        };
        let flag = flag
            .action(ArgAction::Set)
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true");
        flag.value_parser(BoolishValueParser::new())
    };
    command.mut_args(with_value).mut_subcommands(with_values)
}
