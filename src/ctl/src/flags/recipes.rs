//! Flags of the commands that etcdctl does not have: `status`, `list`, `unlock`, `config`, `queue`,
//! `schedule`, `session` and `token`. They use the REST API.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use model::{GoDurationError, go_duration};
use regex::Regex;
use serde_json::Value;

/// Exit codes of these commands, for scripts.
const EXIT_CODES: &str = "Exit codes: 0 success; 7 not found; 8 changed meanwhile, or in use; 128 \
    invalid argument; others: the request failed.";

/// Exit codes of the commands that run a user's program.
pub(super) const EXIT_CODES_WITH_COMMAND: &str = "Exit codes: that of COMMAND, or 128+N if signal \
    N has ended it; 124 not free, or no message, in time; 128 invalid argument; 125 any other \
    error with COMMAND, also if quorate has lost the lock or the message, and stopped COMMAND.";

const CONFIG_SET: &str = "Application and environment, such as shop/prod";

const SECRET: &str = "Stores the content of FILE encrypted, as the item KEY. Without =@FILE, the \
    value comes from stdin. Can be repeated";

#[derive(Debug, Subcommand)]
pub(crate) enum Recipe {
    /// Prints the cluster's health, its problems and its members
    #[command(after_help = "Exit codes: 0 writes succeed; others: they fail, or no response.")]
    Status,
    /// Makes a recovery final, even if the former cluster returns
    ///
    /// Run it after each recovery from a lost majority, and each restore after a total loss. Never
    /// run it in a drill, because the former cluster stops if it finds a confirmed successor at the
    /// peer URL of one of its members.
    ConfirmRecovery {
        /// Id of the former cluster, as "quorate status" prints it
        #[arg(value_parser = |text: &str| u64::from_str_radix(text, 16))]
        old_id: u64,
    },
    /// Raises new fencing tokens above those of lost writes
    ///
    /// Run it as root before clients take locks again, if you have undone a recovery, rolled back
    /// the volumes, or replaced a cluster by an empty one. The new revision comes from the member's
    /// clock, as after a restore. Keys, held locks and watches stay, and a repetition is harmless.
    RaiseRevision {
        /// Does not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Lists the locks, elections, queues and all else in a namespace
    #[command(after_help = EXIT_CODES)]
    List {
        /// Kinds to list, such as: locks elections sessions [default: all]
        #[arg(value_name = "KIND")]
        kinds: Vec<String>,
    },
    /// Breaks a lock that another client holds
    ///
    /// The next client in the queue gets it at once, possibly before the holder notices its loss
    #[command(after_help = EXIT_CODES)]
    Unlock {
        /// Name of a plain lock, not of a read-write lock or a semaphore
        name: String,
        /// Reason, for the history, the leader's log, and the events of the holder's session
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Prints who held a lock or led an election, and why that ended
    ///
    /// A member forgets its history when it restarts. This command merges those of all endpoints
    #[command(after_help = EXIT_CODES)]
    History {
        /// Kind of the resource
        #[arg(value_parser = ["lock", "election"])]
        kind: String,
        /// Name of the lock or the election
        name: String,
        /// Prints only holds that began at or before this time, such as 2026-12-18T03:00:00Z
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
    },
    /// Waits for a set of jobs to finish, or keeps workers in step
    #[command(subcommand, after_help = super::barriers::HELP)]
    Barrier(super::Barrier),
    /// Reads and publishes configurations
    #[command(subcommand, after_help = EXIT_CODES)]
    Config(Config),
    /// Sends messages to work queues, and takes them
    #[command(subcommand, after_help = EXIT_CODES)]
    Queue(Queue),
    /// Manages schedules, which send messages to a queue at fixed times
    #[command(subcommand, after_help = EXIT_CODES)]
    Schedule(Schedule),
    /// Lists and ends sessions
    #[command(subcommand, after_help = EXIT_CODES)]
    Session(Session),
    /// Creates, lists and revokes the tokens of services
    #[command(subcommand, after_help = EXIT_CODES)]
    Token(super::Token),
    /// Shows and sets the quotas and the rate limits of a namespace
    #[command(subcommand, after_help = EXIT_CODES)]
    Quota(super::Quota),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Prints the published values, or one of them
    Get(ConfigGet),
    /// Publishes the content of files as one release, if clients would get anything new
    ///
    /// It keeps the secrets that --secret does not name
    Apply(Box<Apply>),
    /// Publishes values as one release, and pushes it to the clients
    Set(ConfigSet),
    /// Lists the releases, the newest first
    Releases {
        #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
        set: String,
    },
    /// Publishes an older release again
    Rollback {
        #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
        set: String,
        /// Version of the older release, which "releases" prints [default: the one that was live
        /// before; required during a rollout, and right after a rollback]
        #[arg(value_name = "VERSION")]
        version: Option<u64>,
        #[command(flatten)]
        release: Release,
    },
    /// Encrypts the secrets of all configurations with the first key of the members' key file
    ///
    /// It covers all namespaces, unless one is named. It publishes the live release of each
    /// affected configuration again, with the same values. Then it lists the configurations that
    /// still need an old key. The exit code is 1 if there is one
    Reencrypt,
    /// Lists the clients whose sessions are open, with the release of each, and its error if it
    /// could not apply one
    Clients {
        #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
        set: String,
    },
    /// Prints the state of the newest rollout and the clients that failed, or controls it
    Rollout {
        #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
        set: String,
        /// "promote" gives the release to all clients now; "abort" withdraws it from all
        #[arg(
            value_name = "ACTION",
            value_parser = ["promote", "abort"],
            hide_possible_values = true
        )]
        action: Option<String>,
        /// Prints progress until the rollout finishes. Exits with 1 if it was rolled back or
        /// aborted
        #[arg(long)]
        wait: bool,
    },
    /// Prints each release, writes it to files, or runs a command with it
    Follow(Follow),
    /// Runs a program with the published values as environment variables
    #[command(
        after_help = "Exit codes: that of COMMAND, or 128+N if signal N has ended it; 128 \
        invalid argument; 125 any other error."
    )]
    Exec(Exec),
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("input").args(["edits", "secret"]).multiple(true))]
pub(crate) struct ConfigSet {
    #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
    pub(crate) set: String,
    /// An existing item keeps its type, and null deletes it. A new item's value is parsed as JSON
    /// if possible, except that a number like 1.10 stays text. To choose the types yourself, omit
    /// the arguments and pass a JSON object on stdin
    #[arg(value_name = "KEY=VALUE")]
    pub(crate) edits: Vec<String>,
    /// Takes all values as text, also null
    #[arg(long, requires = "input")]
    pub(crate) string: bool,
    #[arg(long, value_name = "KEY=@FILE", help = SECRET)]
    pub(crate) secret: Vec<String>,
    #[command(flatten)]
    pub(crate) release: Release,
}

#[derive(Debug, Args)]
pub(crate) struct ConfigGet {
    #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
    pub(crate) set: String,
    /// Item to print [default: all]
    // `key` is the name of a flag of all commands.
    #[arg(value_name = "KEY")]
    pub(crate) item: Option<String>,
    /// Prints a file of this format, with flat keys
    #[arg(long, conflicts_with = "item")]
    pub(crate) format: Option<ConfigFormat>,
    /// Also reads the secrets, which needs the right to reveal them
    #[arg(long)]
    pub(crate) secrets: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ConfigFormat {
    Json,
    Yaml,
    Properties,
    Env,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("input").required(true).multiple(true))]
pub(crate) struct Apply {
    #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
    pub(crate) set: String,
    /// YAML, JSON, TOML, .properties or .env file, whose nested keys become dotted keys. Can be
    /// repeated; a later file wins. The release deletes the values that the files lack
    #[arg(short = 'f', long, group = "input", value_name = "PATH")]
    pub(crate) values: Vec<PathBuf>,
    /// Spring profiles, which select the documents with spring.config.activate.on-profile [default:
    /// the profiles that the files activate]
    #[arg(
        long,
        requires = "values",
        value_name = "NAME,...",
        value_delimiter = ','
    )]
    pub(crate) profile: Vec<String>,
    /// File to store byte for byte, as one item: PATH, or KEY=PATH. The default key is the file's
    /// name. Can be repeated
    #[arg(long, group = "input", value_name = "PATH", value_parser = keyed_file)]
    pub(crate) file: Vec<(String, PathBuf)>,
    /// File of flagd, in JSON or YAML. The release deletes the flags that it lacks
    #[arg(long, group = "input", value_name = "PATH")]
    pub(crate) flags: Option<PathBuf>,
    /// JSON Schema of the items
    #[arg(long, group = "input", value_name = "PATH")]
    pub(crate) schema: Option<PathBuf>,
    /// Deletes all that this command does not give: values, flags, files and the schema. Secrets
    /// stay
    #[arg(long)]
    pub(crate) prune: bool,
    #[arg(long, group = "input", value_name = "KEY=@FILE", help = SECRET)]
    pub(crate) secret: Vec<String>,
    #[command(flatten)]
    pub(crate) release: Release,
}

#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("names").required(true).multiple(true))]
pub(crate) struct Exec {
    #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
    pub(crate) set: String,
    /// Program and its arguments. The item db.host becomes the variable DB_HOST, overriding any
    /// inherited value. A key that's already a valid name, such as http_proxy, keeps its case
    /// unless you use --prefix or --only matches just its uppercase form
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    pub(crate) exec: Vec<OsString>,
    /// Passes only the variables with these names, without the prefix. A * matches any text, but
    /// must not match PATH or LD_PRELOAD. HTTP_* passes the key http_proxy as HTTP_PROXY
    #[arg(
        long,
        group = "names",
        value_name = "PATTERN,...",
        value_delimiter = ',',
        value_parser = variable_pattern
    )]
    pub(crate) only: Vec<Regex>,
    /// Puts this text before each name, such as SHOP_. The key port becomes SHOP_PORT
    #[arg(long, group = "names", value_name = "TEXT", value_parser = variable_name)]
    pub(crate) prefix: Option<String>,
    /// Restarts the program when a release changes its variables. Rollouts see whether it fails
    #[arg(long)]
    pub(crate) restart: bool,
    /// Longest random delay of a restart, so that the processes of a service do not all stop at once
    #[arg(
        long,
        requires = "restart",
        value_name = "DURATION",
        default_value = "5s",
        value_parser = go_duration
    )]
    pub(crate) spread: Duration,
    /// Shell command that succeeds if the program works. It gets the same variables. A release is
    /// applied after its first success, and it is repeated each second during a rollout
    #[arg(long, requires = "restart", value_name = "SCRIPT")]
    pub(crate) health: Option<String>,
    /// Time for a restart and the first success of --health. Then the release has failed
    #[arg(
        long,
        requires = "restart",
        value_name = "DURATION",
        default_value = "60s",
        value_parser = go_duration
    )]
    pub(crate) apply_timeout: Duration,
    /// File with the token, which is read again when a member refuses the last one
    #[arg(long, requires = "restart", value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Also reads the secrets, which needs the right to reveal them
    #[arg(long)]
    pub(crate) secrets: bool,
    /// Name of this service in rollouts, different for each process [default: the host name]
    #[arg(long, requires = "restart", value_name = "NAME")]
    pub(crate) client: Option<String>,
}

#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("receiver").args(["exec", "to"]).multiple(true))]
pub(crate) struct Follow {
    #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
    pub(crate) set: String,
    /// Command that gets the values as JSON on standard input. Rollouts see whether it succeeds,
    /// and the end of its standard error if not. Without a command or --to, the values are printed
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    pub(crate) exec: Vec<String>,
    /// Folder that gets a file for each item. All files change at once, before COMMAND runs
    #[arg(long, value_name = "DIR")]
    pub(crate) to: Option<PathBuf>,
    /// Shell command that checks the new files in $QUORATE_CONFIG_DIR. If it fails, the old files
    /// stay
    #[arg(long, requires = "to", value_name = "SCRIPT")]
    pub(crate) check: Option<String>,
    /// Shell command that succeeds if the service works. A release is applied after its first
    /// success, and it is repeated each second during a rollout
    #[arg(
        long,
        requires = "receiver",
        conflicts_with = "once",
        value_name = "SCRIPT"
    )]
    pub(crate) health: Option<String>,
    /// Time for --check, COMMAND and the first success of --health. Then the release has failed, and
    /// a running check or COMMAND is killed. At the start, they may fail and be retried for this time
    #[arg(
        long,
        requires = "receiver",
        value_name = "DURATION",
        default_value = "60s",
        value_parser = go_duration
    )]
    pub(crate) apply_timeout: Duration,
    /// File with the token, which is read again when a member refuses the last one
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Applies the live release and exits, without taking part in rollouts. During an outage, this
    /// succeeds if DIR already has files
    #[arg(long, requires = "receiver")]
    pub(crate) once: bool,
    /// Also reads the secrets, which needs the right to reveal them
    #[arg(long)]
    pub(crate) secrets: bool,
    /// Name of this service in rollouts, different for each process [default: the host name]
    #[arg(
        long,
        requires = "receiver",
        conflicts_with = "once",
        value_name = "NAME"
    )]
    pub(crate) client: Option<String>,
}

#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("rollout").multiple(true))]
pub(crate) struct Release {
    /// Purpose of the release
    #[arg(short, long, default_value = "", hide_default_value = true)]
    pub(crate) message: String,
    /// Validates the release and prints its changes, but publishes nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Sends the release to these clients first and then to everyone, rolling it back if they
    /// fail. Each pattern is a name from "config clients", or a prefix followed by *, such as
    /// 'shop-canary-*'
    #[arg(
        long,
        group = "rollout",
        value_name = "PATTERN,...",
        value_delimiter = ','
    )]
    pub(crate) canary: Vec<String>,
    /// How long clients must run the release in each stage of the rollout. Without --canary, this
    /// sends the release to all clients together and rolls it back if they fail [default: 60s]
    #[arg(long, group = "rollout", value_name = "DURATION", value_parser = rest_duration)]
    pub(crate) bake: Option<String>,
    /// Keeps a bake going when clients restart. Use this for workers that don't live as long as
    /// the bake
    #[arg(long, requires = "rollout")]
    pub(crate) allow_restarts: bool,
    /// How long each stage may wait for clients, on top of twice the bake [default: 10m]
    #[arg(long, requires = "rollout", value_name = "DURATION", value_parser = rest_duration)]
    pub(crate) stage_timeout: Option<String>,
    /// Number of clients that may fail or be lost, or a percentage such as 5% [default: 0]
    #[arg(long, requires = "rollout", value_name = "N", value_parser = max_failures)]
    pub(crate) max_failures: Option<Value>,
    /// Prints progress until the rollout finishes. Exits with 1 if it was rolled back or aborted
    #[arg(long, requires = "rollout")]
    pub(crate) wait: bool,
    /// Aborts the rollout that is under way, if there is one, and withdraws its changes
    #[arg(long)]
    pub(crate) abort_rollout: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Queue {
    /// Lists the queues that have messages
    List,
    /// Sends a message, and prints its id
    Send {
        queue: String,
        /// Text of the message [default: read from stdin]
        message: Option<OsString>,
        /// Time until the message can be taken, such as 10s
        #[arg(long, value_parser = rest_duration)]
        delay: Option<String>,
    },
    /// Takes the oldest message, and runs a command with it
    #[command(after_help = EXIT_CODES_WITH_COMMAND)]
    Take(Take),
    /// Removes a message that "take" has printed
    Done {
        queue: String,
        /// Claim that "take" has printed
        claim: String,
    },
    /// Gives a message back, so that it can be taken again
    Nack {
        queue: String,
        /// Claim that "take" has printed
        claim: String,
        /// Time until the message can be taken again, such as 10s [default: a backoff of 1s to 5m]
        #[arg(long, value_parser = rest_duration)]
        delay: Option<String>,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Take {
    pub(crate) queue: String,
    /// Command that gets the message on standard input. If it succeeds, the message is removed;
    /// otherwise it can be taken again after a backoff. `QUEUE_ATTEMPT` in its environment counts
    /// from 1. Without a command, the claim and the message are printed
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    pub(crate) exec: Vec<OsString>,
    /// Time until the message can be taken again if this program is killed, or has no command
    #[arg(long, default_value = "60s", value_parser = rest_duration)]
    pub(crate) ttl: String,
    /// Number of attempts after which a message moves to QUEUE.dead [default: the queue's setting]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) max_attempts: Option<u32>,
    /// Maximum time to wait for a message, at most 10m
    #[arg(long, default_value = "0s", value_parser = rest_duration)]
    pub(crate) wait: String,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Schedule {
    /// Lists the schedules
    List,
    /// Prints a schedule
    Get { name: String },
    /// Creates or changes a schedule
    Set {
        name: String,
        /// Five fields as in crontab(5), in one argument: "0 3 * * *"
        cron: String,
        /// Time zone by its IANA name, such as Europe/Berlin
        #[arg(long, default_value = "UTC")]
        time_zone: String,
        /// Queue that gets the messages [default: the schedule's name]
        #[arg(long)]
        queue: Option<String>,
    },
    /// Stops sending messages until "resume"
    Pause { name: String },
    /// Sends messages again, from the next time on
    Resume { name: String },
    /// Deletes a schedule with its open message
    Delete { name: String },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Session {
    /// Lists the open sessions
    List,
    /// Ends sessions, and releases their locks and all else that they hold
    End {
        /// Sessions, by the ids that "list" prints
        #[arg(value_name = "ID", required = true, value_parser = session_id)]
        ids: Vec<String>,
    },
}

fn keyed_file(text: &str) -> Result<(String, PathBuf), String> {
    if let Some((key, path)) = text.split_once('=') {
        return Ok((key.to_owned(), path.into()));
    }
    let name = Path::new(text)
        .file_name()
        .ok_or("the path names no file")?;
    Ok((name.to_string_lossy().into_owned(), text.into()))
}

fn variable_name(text: &str) -> Result<String, String> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if text.is_empty() || !text.bytes().all(is_word) {
        return Err("the name of a variable has letters, digits and underscores".to_owned());
    }
    Ok(text.to_owned())
}

fn variable_pattern(text: &str) -> Result<Regex, String> {
    variable_name(&text.replace('*', "_"))?;
    let pattern = text.replace('*', ".*");
    Regex::new(&format!("^{pattern}$")).map_err(|error| error.to_string())
}

/// Converts a number or a percentage to the format of the REST API. The member checks a percentage.
fn max_failures(text: &str) -> Result<Value, String> {
    match text.parse::<u32>() {
        Ok(count) => Ok(count.into()),
        Err(_) if text.ends_with('%') => Ok(text.into()),
        Err(_) => Err("expected a number such as 3, or a percentage such as 5%".to_owned()),
    }
}

/// Checks the name of a configuration. Its two parts become segments of a path without escaping.
fn config_set(text: &str) -> Result<String, String> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(is_word);
    match text.split_once('/') {
        Some((app, env)) if is_name(app) && is_name(env) => Ok(text.to_owned()),
        Some(_) | None => {
            Err("a configuration has an application and an environment, like shop/prod".to_owned())
        }
    }
}

/// Converts a duration to the format of the REST API.
fn rest_duration(text: &str) -> Result<String, GoDurationError> {
    go_duration(text).map(|duration| format!("{}s", duration.as_secs_f64()))
}

fn session_id(text: &str) -> Result<String, String> {
    let is_id = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| text.to_owned()).ok_or_else(|| {
        "a session id has hexadecimal digits; \"session list\" prints them".to_owned()
    })
}
