//! Defines the flags for the commands that etcdctl doesn't have, such as `status`, `list`,
//! `unlock`, `config`, `queue`, `schedule`, `session`, and `token`. These commands use the REST
//! API.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use model::{GoDurationError, go_duration};
use regex::Regex;
use serde_json::Value;

/// Help text that lists the exit codes for people writing scripts.
const EXIT_CODES: &str = "\
Exit codes:
  0      Success
  7      Not found
  8      Conflict: the resource is in use or was changed by someone else
  128    Invalid arguments
  Other  The request failed";

/// Help text that lists the exit codes of commands that run the user's program.
pub(super) const EXIT_CODES_WITH_COMMAND: &str = "\
Exit codes:
  124    Timed out waiting for the lock, leadership, or a message
  125    Any other error when COMMAND is specified, including when COMMAND was
         stopped because the lock, leadership, or message was lost
  128    Invalid arguments
  128+N  COMMAND was terminated by signal N
  Other  The exit code of COMMAND, if specified";

/// Exit codes of `config exec`.
const EXIT_CODES_OF_EXEC: &str = "\
Exit codes:
  125    Quorate failed for any reason other than invalid arguments
  128    Invalid arguments
  128+N  COMMAND was terminated by signal N
  Other  The exit code of COMMAND";

const CONFIG_SET: &str = "Configuration name, made up of an application and an environment, such \
     as shop/prod";

const SECRET: &str = "Store the contents of FILE as an encrypted item named KEY. Omit =@FILE to \
     read the value from stdin. Can be repeated";

const ALLOW_EXPOSED: &str = "Make a key secret even though an earlier release shows the same value \
     in plaintext";

#[derive(Debug, Subcommand)]
pub(crate) enum Recipe {
    /// Show the cluster's health, members, and any problems
    #[command(
        after_help = "Exits with status 0 if the cluster is accepting writes, and nonzero \
         if it isn't or can't be reached."
    )]
    Status,
    /// Make a recovery final, even if the old cluster comes back
    ///
    /// Run this whenever you recover from a loss of quorum or restore a cluster that was lost
    /// entirely. Never run it during a drill: once the recovery is confirmed, the old cluster will
    /// shut down if it finds the new cluster at any of the old members' peer URLs.
    ConfirmRecovery {
        /// ID of the old cluster, as shown by "quorate status"
        #[arg(value_parser = |text: &str| u64::from_str_radix(text, 16))]
        old_id: u64,
    },
    /// Raise the revision so that fencing tokens aren't reused
    ///
    /// Quorate does this automatically before the first /v1 claim after the whole cluster has
    /// started. Run it as the root user if you abandoned writes while some members kept running, or
    /// if etcd clients use revisions as fencing tokens and the cluster has lost data.
    ///
    /// The new revision is derived from the members' clocks, just as it is after a restore. Existing
    /// keys, held locks, and watches aren't affected, and it's safe to run the command more than
    /// once.
    RaiseRevision {
        /// Skip the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// List a namespace's resources, or one lock's holder and queue
    ///
    /// To see who holds one lock and who is waiting for it, put its name after the kind, as in
    /// "list locks my-job". This works for locks, rw-locks, semaphores, and elections. If the name
    /// could be mistaken for a kind, join the two with a slash, as in "list locks/sessions".
    #[command(after_help = EXIT_CODES)]
    List {
        /// Kinds of resources to list, such as locks, elections, or sessions, or one kind followed
        /// by a name [default: all kinds]
        #[arg(value_name = "KIND")]
        kinds: Vec<String>,
    },
    /// Force-release a lock, or remove an election's leader
    ///
    /// The next client in line takes over immediately, possibly before the previous holder or
    /// leader notices.
    #[command(after_help = EXIT_CODES)]
    Unlock(Unlock),
    /// List lost locks, or a lock's or election's recent holders
    ///
    /// Without a name, this lists the namespace's lost locks and leaderships, newest first. With a
    /// name, it lists the recent holders or leaders and how each one released or lost it. Members
    /// save losses, but forget the other entries when they restart.
    #[command(after_help = EXIT_CODES)]
    History {
        /// Kind of resource. Without a name, `lock` includes read-write locks and semaphores
        #[arg(value_parser = ["lock", "election"])]
        kind: Option<String>,
        /// Lock or election name
        name: Option<String>,
        /// Only list the losses of sessions that have this name, ID, or owner
        #[arg(long, conflicts_with = "name")]
        holder: Option<String>,
        /// Only show holders or leaders that started at or before this time, such as
        /// 2026-12-18T03:00:00Z
        #[arg(
            long,
            value_name = "TIME",
            requires = "name",
            conflicts_with = "holder"
        )]
        at: Option<String>,
    },
    /// Wait for a set of jobs to finish, or keep workers in step
    #[command(subcommand, after_help = super::barriers::HELP)]
    Barrier(super::Barrier),
    /// Read, publish, and roll out configuration
    ///
    /// A configuration is a set of items (keys and their values) for one application and
    /// environment, such as shop/prod. Each time you publish it, you create a release, which is
    /// identified by its version number.
    #[command(subcommand, after_help = EXIT_CODES)]
    Config(Config),
    /// Send and receive messages on work queues
    #[command(subcommand, after_help = EXIT_CODES)]
    Queue(Queue),
    /// Manage cron schedules that send messages to a queue
    #[command(subcommand, after_help = EXIT_CODES)]
    Schedule(Schedule),
    /// List and close client sessions
    ///
    /// A session holds a client's locks and other claims, and expires unless the client keeps
    /// renewing it.
    #[command(subcommand, after_help = EXIT_CODES)]
    Session(Session),
    /// Create, list, and revoke access tokens for services
    #[command(subcommand, after_help = EXIT_CODES)]
    Token(super::Token),
    /// Manage a namespace's quotas and rate limits
    #[command(subcommand, after_help = EXIT_CODES)]
    Quota(super::Quota),
}

#[derive(Debug, Args)]
pub(crate) struct Unlock {
    /// Lock or election name. Read-write locks and semaphores aren't supported
    pub(crate) name: String,
    /// Treat NAME as an election, and remove its leader
    #[arg(long)]
    pub(crate) election: bool,
    /// Why you're forcing the release. Recorded in the lock's or election's history, the cluster
    /// leader's log, and the holder's session events
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Print the values in the live release, or a single value
    Get(ConfigGet),
    /// Publish a release from configuration files
    ///
    /// Nothing is published if the result would be the same as the live release. Existing secrets
    /// are kept unless you replace them with --secret.
    Apply(Box<Apply>),
    /// Set values and push them to clients as a new release
    Set(ConfigSet),
    /// Publish one configuration's live release to another
    ///
    /// Copies the values, feature flags, files, schema, and secrets as a single release. Copying
    /// secrets requires permission to reveal them. Secrets that only exist in TO are kept, and the
    /// others are only replaced after confirmation.
    Copy(ConfigCopy),
    /// List releases, newest first
    Releases {
        #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
        set: String,
    },
    /// Roll back by republishing an earlier release
    ///
    /// If that would change a secret, you have to pass --keep-secrets or --restore-secrets.
    Rollback {
        #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
        set: String,
        /// Version of the release to roll back to, as shown by "config releases". Defaults to the
        /// previous live release. Required during a rollout or right after a rollback
        #[arg(value_name = "VERSION")]
        version: Option<u64>,
        /// Leave every secret as it is in the live release
        #[arg(long, conflicts_with = "restore_secrets")]
        keep_secrets: bool,
        /// Roll secrets back too, even though their old values may have been revoked
        #[arg(long)]
        restore_secrets: bool,
        #[command(flatten)]
        release: Release,
    },
    /// Re-encrypt all secrets with the first key in the members' key file
    ///
    /// Republishes the live release of each affected configuration with the same values. This
    /// covers every namespace unless you specify one. If any configurations still depend on an old
    /// key afterward, the command lists them and exits with status 1.
    Reencrypt,
    /// List configuration clients and the release each one is running
    ///
    /// Includes every client with an open session, along with its error if it failed to apply a
    /// release.
    Clients {
        #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
        set: String,
    },
    /// Show, promote, or abort the latest rollout
    ///
    /// A rollout delivers a release in stages and rolls it back if clients fail. Without ACTION,
    /// this command shows the rollout's state and any clients that failed.
    Rollout {
        #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
        set: String,
        /// Use "promote" to send the release to all clients now, or "abort" to withdraw it from all
        /// of them
        #[arg(
            value_name = "ACTION",
            value_parser = ["promote", "abort"],
            hide_possible_values = true
        )]
        action: Option<String>,
        /// Show progress until the rollout finishes. Exits with status 1 if it's rolled back or
        /// aborted
        #[arg(long)]
        wait: bool,
    },
    /// Watch for releases and print them, write them to files, or pass them to a command
    Follow(Follow),
    /// Run a command with configuration values as environment variables
    #[command(after_help = EXIT_CODES_OF_EXEC)]
    Exec(Exec),
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("input").args(["edits", "secret"]).multiple(true))]
pub(crate) struct ConfigSet {
    #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
    pub(crate) set: String,
    /// Items to set. Use KEY=null to delete one. Existing items keep their type. New values are
    /// parsed as JSON where possible, except that numbers like 1.10 remain strings. To choose the
    /// types yourself, omit these arguments and pass a JSON object on stdin
    #[arg(value_name = "KEY=VALUE")]
    pub(crate) edits: Vec<String>,
    /// Treat every value as a string, including null
    #[arg(long, requires = "input")]
    pub(crate) string: bool,
    #[arg(long, value_name = "KEY=@FILE", help = SECRET)]
    pub(crate) secret: Vec<String>,
    #[arg(long, help = ALLOW_EXPOSED)]
    pub(crate) allow_exposed: bool,
    #[command(flatten)]
    pub(crate) release: Release,
}

#[derive(Debug, Args)]
pub(crate) struct ConfigGet {
    #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
    pub(crate) set: String,
    /// Key of the item to print. A file item is printed byte for byte [default: all items]
    // This can't be called `key`, because a global flag already has that name.
    #[arg(value_name = "KEY")]
    pub(crate) item: Option<String>,
    /// Print the values in this file format, with flat keys. File items are left out. Fails if a
    /// value wouldn't read back the same
    #[arg(long, conflicts_with = "item")]
    pub(crate) format: Option<ConfigFormat>,
    /// Include secrets. Requires permission to reveal them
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
pub(crate) struct ConfigCopy {
    /// Configuration to copy from, such as shop/prod
    #[arg(value_parser = config_set)]
    pub(crate) from: String,
    /// Configuration to publish to, such as shop/staging. Its values and feature flags that aren't
    /// in FROM are deleted, after confirmation
    #[arg(value_parser = config_set)]
    pub(crate) to: String,
    /// Delete any values, feature flags, files, or schema that FROM doesn't have, and replace
    /// secrets that differ, without asking. Secrets are never deleted
    #[arg(long)]
    pub(crate) prune: bool,
    /// Don't ask before deleting values or feature flags that FROM doesn't have, or before
    /// replacing secrets
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Leave the secrets that TO already has as they are
    #[arg(long)]
    pub(crate) keep_secrets: bool,
    #[arg(long, help = ALLOW_EXPOSED)]
    pub(crate) allow_exposed: bool,
    #[command(flatten)]
    pub(crate) release: Release,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("input").required(true).multiple(true))]
pub(crate) struct Apply {
    #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
    pub(crate) set: String,
    /// YAML, JSON, TOML, .properties, or .env file to read values from. Nested keys are flattened
    /// into dotted keys. Can be repeated, with later files taking precedence. Existing values that
    /// aren't in any of the files are deleted, after confirmation
    #[arg(short = 'f', long, group = "input", value_name = "PATH")]
    pub(crate) values: Vec<PathBuf>,
    /// Spring profiles to activate. They're matched against each document's
    /// spring.config.activate.on-profile setting [default: the profiles activated in the files]
    #[arg(
        long,
        requires = "values",
        value_name = "NAME,...",
        value_delimiter = ','
    )]
    pub(crate) profile: Vec<String>,
    /// Store a file byte for byte as a single item. The key is the filename unless you specify
    /// KEY=PATH. Can be repeated
    #[arg(long, group = "input", value_name = "PATH", value_parser = keyed_file)]
    pub(crate) file: Vec<(String, PathBuf)>,
    /// Read feature flags from this flagd file (JSON or YAML). Existing flags that aren't in the
    /// file are deleted, after confirmation
    #[arg(long, group = "input", value_name = "PATH")]
    pub(crate) flags: Option<PathBuf>,
    /// JSON Schema file to validate the items against
    #[arg(long, group = "input", value_name = "PATH")]
    pub(crate) schema: Option<PathBuf>,
    /// Delete any values, feature flags, files, or schema that this command doesn't provide,
    /// without asking. Secrets are kept
    #[arg(long)]
    pub(crate) prune: bool,
    /// Don't ask before deleting values or feature flags that are missing from the files
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[arg(long, group = "input", value_name = "KEY=@FILE", help = SECRET)]
    pub(crate) secret: Vec<String>,
    #[arg(long, requires = "secret", help = ALLOW_EXPOSED)]
    pub(crate) allow_exposed: bool,
    #[command(flatten)]
    pub(crate) release: Release,
}

#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("names").required(true).multiple(true))]
pub(crate) struct Exec {
    #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
    pub(crate) set: String,
    /// Command to run, with its arguments. An item such as db.host is passed as DB_HOST, overriding
    /// any inherited value. A key that's already a valid variable name, such as http_proxy, keeps
    /// its case. However, it's uppercased if you use --prefix, or if just its uppercase form
    /// matches an --only pattern
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    pub(crate) exec: Vec<OsString>,
    /// Only pass variables whose names match these patterns (before --prefix is added). The *
    /// wildcard matches any text, but isn't allowed to match PATH, LD_PRELOAD, LD_AUDIT, or
    /// LD_LIBRARY_PATH. For example, HTTP_* passes the key http_proxy as HTTP_PROXY
    #[arg(
        long,
        group = "names",
        value_name = "PATTERN,...",
        value_delimiter = ',',
        value_parser = variable_pattern
    )]
    pub(crate) only: Vec<Regex>,
    /// Prefix to add to every variable name. For example, SHOP_ passes the key port as SHOP_PORT
    #[arg(long, group = "names", value_name = "TEXT", value_parser = variable_name)]
    pub(crate) prefix: Option<String>,
    /// Restart the command when a release changes its variables, and report any failure to the
    /// rollout
    #[arg(long)]
    pub(crate) restart: bool,
    /// Maximum random delay before each restart, so that a service's processes don't all stop at
    /// once
    #[arg(
        long,
        requires = "restart",
        value_name = "DURATION",
        default_value = "5s",
        value_parser = go_duration
    )]
    pub(crate) spread: Duration,
    /// Shell command that checks whether COMMAND is healthy, run with the same variables. A release
    /// counts as applied once the check first passes. During a rollout, the check repeats every
    /// second
    #[arg(long, requires = "restart", value_name = "SCRIPT")]
    pub(crate) health: Option<String>,
    /// How long to allow for the restart and the first successful --health check before the release
    /// is considered failed
    #[arg(
        long,
        requires = "restart",
        value_name = "DURATION",
        default_value = "60s",
        value_parser = go_duration
    )]
    pub(crate) apply_timeout: Duration,
    /// Read the access token from this file, and reread it whenever the server rejects the token
    #[arg(long, requires = "restart", value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Include secrets. Requires permission to reveal them
    #[arg(long)]
    pub(crate) secrets: bool,
    /// Name that identifies this client in rollouts. Must be unique for each process [default: the
    /// hostname]
    #[arg(long, requires = "restart", value_name = "NAME")]
    pub(crate) client: Option<String>,
}

#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("receiver").args(["exec", "to"]).multiple(true))]
pub(crate) struct Follow {
    #[arg(value_name = "APP/ENV", value_parser = config_set, help = CONFIG_SET)]
    pub(crate) set: String,
    /// Command to run for each release, with the values as JSON on stdin. The command's result is
    /// reported to the rollout, and failures include the last lines of stderr. Without COMMAND or
    /// --to, the values are printed instead
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    pub(crate) exec: Vec<String>,
    /// Write each item to its own file in this directory. All files are replaced atomically before
    /// COMMAND runs
    #[arg(long, value_name = "DIR")]
    pub(crate) to: Option<PathBuf>,
    /// Shell command that validates the new files in $QUORATE_CONFIG_DIR. If it fails, the old
    /// files are kept
    #[arg(long, requires = "to", value_name = "SCRIPT")]
    pub(crate) check: Option<String>,
    /// Shell command that checks whether the service is healthy. A release counts as applied once
    /// the check first passes. During a rollout, the check repeats every second
    #[arg(
        long,
        requires = "receiver",
        conflicts_with = "once",
        value_name = "SCRIPT"
    )]
    pub(crate) health: Option<String>,
    /// How long to allow for --check, COMMAND, and the first successful --health check. After that,
    /// the release is considered failed, and --check or COMMAND is killed if it's still running. At
    /// startup, failures are retried for this long
    #[arg(
        long,
        requires = "receiver",
        value_name = "DURATION",
        default_value = "60s",
        value_parser = go_duration
    )]
    pub(crate) apply_timeout: Duration,
    /// Read the access token from this file, and reread it whenever the server rejects the token
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Apply the live release and exit without joining any rollout. If the cluster is unavailable,
    /// this still succeeds as long as DIR already contains a release of APP/ENV
    #[arg(long, requires = "receiver")]
    pub(crate) once: bool,
    /// Include secrets. Requires permission to reveal them
    #[arg(long)]
    pub(crate) secrets: bool,
    /// Name that identifies this client in rollouts. Must be unique for each process [default: the
    /// hostname]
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
    /// Message describing the release
    #[arg(short, long, default_value = "", hide_default_value = true)]
    pub(crate) message: String,
    /// Validate the release and show what would change, without publishing it
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Send the release to these clients before everyone else, and roll it back if they fail. Each
    /// pattern is a name from "config clients" or a prefix followed by *, such as 'shop-canary-*'
    #[arg(
        long,
        group = "rollout",
        value_name = "PATTERN,...",
        value_delimiter = ','
    )]
    pub(crate) canary: Vec<String>,
    /// Bake time: how long clients must run the release at each stage of the rollout. Without
    /// --canary, the release goes to all clients together and is rolled back if they fail [default:
    /// 60s]
    #[arg(long, group = "rollout", value_name = "DURATION", value_parser = rest_duration)]
    pub(crate) bake: Option<String>,
    /// Keep the bake timer running when clients restart. Use this for workers whose lifetime is
    /// shorter than the bake time
    #[arg(long, requires = "rollout")]
    pub(crate) allow_restarts: bool,
    /// How long each rollout stage can wait for clients. A stage times out after this duration plus
    /// twice the bake time [default: 10m]
    #[arg(long, requires = "rollout", value_name = "DURATION", value_parser = rest_duration)]
    pub(crate) stage_timeout: Option<String>,
    /// How many clients can fail or lose their session without triggering a rollback, as a count or
    /// a percentage such as 5% [default: 0]
    #[arg(long, requires = "rollout", value_name = "N", value_parser = max_failures)]
    pub(crate) max_failures: Option<Value>,
    /// Show progress until the rollout finishes. Exits with status 1 if it's rolled back or aborted
    #[arg(long, requires = "rollout")]
    pub(crate) wait: bool,
    /// Abort any rollout in progress and discard its changes
    #[arg(long)]
    pub(crate) abort_rollout: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Queue {
    /// List queues that contain messages
    List,
    /// Send a message and print its ID
    Send {
        /// Queue name
        queue: String,
        /// Message body [default: read from stdin]
        message: Option<OsString>,
        /// How long to wait before making the message available, such as 10s
        #[arg(long, value_parser = rest_duration)]
        delay: Option<String>,
    },
    /// Take the oldest message and print it or pass it to a command
    #[command(after_help = EXIT_CODES_WITH_COMMAND)]
    Take(Take),
    /// Mark a message as done and remove it from the queue
    Done {
        /// Queue name
        queue: String,
        /// Claim ID printed by "queue take"
        claim: String,
    },
    /// Return a message to the queue so that it can be retried
    Nack {
        /// Queue name
        queue: String,
        /// Claim ID printed by "queue take"
        claim: String,
        /// How long to wait before making the message available again, such as 10s [default: a
        /// backoff of 1s to 5m]
        #[arg(long, value_parser = rest_duration)]
        delay: Option<String>,
    },
    /// Move a dead letter back to its queue and print its new ID
    Retry {
        /// Name of the original queue, without .dead
        queue: String,
        /// Message ID, which is the last part of the dead letter's key. To list the keys, run
        /// "quorate get --prefix /NAMESPACE/queues/QUEUE.dead/"
        message: String,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Take {
    /// Queue name
    pub(crate) queue: String,
    /// Command to run with the message on stdin. The message is removed if the command succeeds,
    /// and otherwise becomes available again after a backoff. QUEUE_ATTEMPT is set to the attempt
    /// number, starting at 1. Without COMMAND, prints the message and a claim ID to pass to "queue
    /// done" or "queue nack"
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    pub(crate) exec: Vec<OsString>,
    /// How long the message stays claimed before it becomes available again. Applies if this
    /// process is killed or you don't specify COMMAND
    #[arg(long, default_value = "60s", value_parser = rest_duration)]
    pub(crate) ttl: String,
    /// Move a message to QUEUE.dead after this many attempts [default: the queue's setting]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) max_attempts: Option<u32>,
    /// How long to wait for a message, up to 10m
    #[arg(long, default_value = "0s", value_parser = go_duration)]
    pub(crate) wait: Duration,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Schedule {
    /// List schedules
    List,
    /// Show a schedule
    Get {
        /// Schedule name
        name: String,
    },
    /// Create or update a schedule, keeping any settings that you omit
    Set {
        /// Schedule name
        name: String,
        /// Five-field cron expression, quoted as a single argument, such as "0 3 * * *". See
        /// crontab(5)
        cron: String,
        /// IANA time zone name, such as Europe/Berlin [default for a new schedule: UTC]
        #[arg(long)]
        time_zone: Option<String>,
        /// Queue to send the messages to [default for a new schedule: its name]
        #[arg(long)]
        queue: Option<String>,
    },
    /// Pause a schedule so that it stops sending messages
    Pause {
        /// Schedule name
        name: String,
    },
    /// Resume a paused schedule, starting at its next scheduled time
    Resume {
        /// Schedule name
        name: String,
    },
    /// Delete a schedule and its outstanding message, if any
    Delete {
        /// Schedule name
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Session {
    /// List open sessions
    List,
    /// Close sessions, releasing their locks and everything else they hold
    End {
        /// Session IDs, as shown by "session list"
        #[arg(value_name = "ID", required = true, value_parser = session_id)]
        ids: Vec<String>,
        /// Also close sessions that were restored from a backup. Requires root
        #[arg(long)]
        force: bool,
    },
}

fn keyed_file(text: &str) -> Result<(String, PathBuf), String> {
    if let Some((key, path)) = text.split_once('=') {
        return Ok((key.to_owned(), path.into()));
    }
    let name = Path::new(text)
        .file_name()
        .ok_or("expected a path that ends in a filename")?;
    Ok((name.to_string_lossy().into_owned(), text.into()))
}

fn variable_name(text: &str) -> Result<String, String> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if text.is_empty() || !text.bytes().all(is_word) {
        return Err("expected only letters, digits, and underscores".to_owned());
    }
    Ok(text.to_owned())
}

fn variable_pattern(text: &str) -> Result<Regex, String> {
    variable_name(&text.replace('*', "_"))?;
    let pattern = text.replace('*', ".*");
    Regex::new(&format!("^{pattern}$")).map_err(|error| error.to_string())
}

/// Converts a count or a percentage to the REST API's format. We leave it to the member to validate
/// a percentage.
fn max_failures(text: &str) -> Result<Value, String> {
    match text.parse::<u32>() {
        Ok(count) => Ok(count.into()),
        Err(_) if text.ends_with('%') => Ok(text.into()),
        Err(_) => Err("expected a number such as 3 or a percentage such as 5%".to_owned()),
    }
}

/// Validates an `APP/ENV` name. Both parts will be used as URL path segments without escaping.
fn config_set(text: &str) -> Result<String, String> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(is_word);
    match text.split_once('/') {
        Some((app, env)) if is_name(app) && is_name(env) => Ok(text.to_owned()),
        Some(_) | None => {
            Err("expected an application and an environment, such as shop/prod".to_owned())
        }
    }
}

/// Converts a Go-style duration to the REST API's format.
fn rest_duration(text: &str) -> Result<String, GoDurationError> {
    go_duration(text).map(|duration| format!("{}s", duration.as_secs_f64()))
}

fn session_id(text: &str) -> Result<String, String> {
    let is_id = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id
        .then(|| text.to_owned())
        .ok_or_else(|| "expected a hexadecimal session ID, as shown by \"session list\"".to_owned())
}
