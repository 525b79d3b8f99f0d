//! Provides the CLI's entry point, which parses the arguments, connects, runs the command, and
//! returns an exit code.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Instant;

use clap::CommandFactory;
use clap::error::ErrorKind;

use crate::access::{auth, quota, role, token, user};
use crate::cluster::snapshot::SnapshotSink;
use crate::cluster::{check, endpoint, maintenance, member, recovery, snapshot, status};
use crate::connect;
use crate::context::Context;
use crate::discovery::discovered;
use crate::exit::Exit;
use crate::flags::{
    Alarm, Auth, Check, Command, Completion, Ctl, ETCDCTL, Recipe, Snapshot, commands, parsed,
    with_command_first,
};
use crate::interrupts::die_of_ctrl_c;
use crate::keys::{get, lease, lock, mirror, put, txn, watch};
use crate::printable;
use crate::recipes::config::secrets::STRAY_ARGUMENT;
use crate::recipes::{barrier, config, history, queue, resource, schedule, session, unlock};
use crate::show::Printer;
use crate::stdout::write;
use crate::tls_advice;

/// The version of etcdctl that we emulate. `API_VERSION` is the corresponding API version.
const VERSION: &str = "3.5.1";
const API_VERSION: &str = "3.5";

/// The number of worker threads. Only the `check` command needs more than one.
const THREADS: usize = 2;

/// Runs the CLI and returns its exit code. The first argument is the name of the binary, which is
/// used in messages, and `all` is the tree that [`commands`] returns for that name.
pub fn main(all: clap::Command, arguments: Vec<OsString>, snapshot_sink: SnapshotSink) -> ExitCode {
    let name = arguments.first().cloned().unwrap_or_default();
    let name = name.to_string_lossy();
    let done = parse(&name, all, arguments).and_then(|ctl| {
        let passes_on = ctl.passes_on_exit_code();
        execute(&name, ctl, snapshot_sink).map_err(|exit| {
            if passes_on {
                exit.with_child_process()
            } else {
                exit
            }
        })
    });
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(exit) => {
            if let Some(text) = exit.text {
                eprintln!("Error: {}", printable::lines(&text));
            }
            if exit.is_ctrl_c {
                die_of_ctrl_c();
            }
            ExitCode::from(exit.code)
        }
    }
}

fn parse(name: &str, all: clap::Command, arguments: Vec<OsString>) -> Result<Ctl, Exit> {
    let has_secret = arguments.iter().any(|argument| argument == "--secret");
    let arguments = with_command_first(&all, arguments);
    let rejected = |error: clap::Error| match error.kind() {
        ErrorKind::DisplayHelp => {
            // The help comes from an unaltered tree, where boolean flags don't take a value.
            let unaltered = commands(name)
                .bin_name(name)
                .try_get_matches_from(&arguments);
            print_help(&unaltered.err().unwrap_or(error))
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => print_help(&error),
        _ if has_secret && quotes_stray_argument(&error) => Exit::bad_args(STRAY_ARGUMENT),
        _ if name == ETCDCTL => Exit::failed(error_message(&error, name)),
        _ => Exit::bad_args(error_message(&error, name)),
    };
    let matches = parsed(all.bin_name(name), &arguments).map_err(rejected)?;
    connect::check_tls_flags(&matches)?;
    let mut ctl = Ctl::from_matches(&matches).map_err(|error| Exit::failed(error.to_string()))?;
    if connect::token_file_overrides_user(&matches) {
        ctl.global.user = None;
    }
    // The SDKs read the same variable, and they allow a space after each comma.
    for endpoint in &mut ctl.global.endpoints {
        *endpoint = endpoint.trim().to_owned();
    }
    ctl.global.has_credentials = connect::has_credentials(&ctl.global, &matches);
    if name != ETCDCTL {
        // They also allow a trailing comma.
        ctl.global.endpoints.retain(|endpoint| !endpoint.is_empty());
        connect::default_to_https(&mut ctl.global, &matches);
    }
    Ok(ctl)
}

fn print_help(help: &clap::Error) -> Exit {
    // If stdout is closed, nobody is reading the help anyway.
    let _ = help.print();
    Exit::default()
}

/// Returns whether the error quotes a word that's neither a long flag nor a flag's value.
fn quotes_stray_argument(error: &clap::Error) -> bool {
    let argument = error.get(clap::error::ContextKind::InvalidArg);
    matches!(
        error.kind(),
        ErrorKind::UnknownArgument | ErrorKind::ValueValidation
    ) && argument.is_some_and(|argument| !argument.to_string().starts_with("--"))
}

/// Returns etcdctl's message for a usage error, or clap's message if etcdctl has no equivalent.
fn error_message(error: &clap::Error, name: &str) -> String {
    use clap::error::{ContextKind, ContextValue};
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        Some(ContextValue::Strings(texts)) => texts.join(" "),
        Some(ContextValue::StyledStr(text)) => text.to_string(),
        Some(_) | None => String::new(),
    };
    match error.kind() {
        ErrorKind::UnknownArgument => match context(ContextKind::InvalidArg) {
            flag if flag.starts_with('-') => format!("unknown flag: {flag}"),
            // A stray word is often a value that's missing its flag, and the usage line shows that
            // flag.
            word => format!(
                "unexpected argument {word:?}\n{}",
                context(ContextKind::Usage)
            ),
        },
        ErrorKind::InvalidSubcommand => {
            // The usage line starts with the parent command.
            let usage = context(ContextKind::Usage);
            let words = usage
                .split_whitespace()
                .skip(1)
                .take_while(|word| !word.starts_with(['[', '<', '-']));
            let group = words.collect::<Vec<_>>().join(" ");
            let group = if group.is_empty() { name } else { &group };
            let unknown = context(ContextKind::InvalidSubcommand);
            format!("unknown command {unknown:?} for {group:?}\nRun '{group} --help' for usage.")
        }
        ErrorKind::MissingRequiredArgument => {
            format!(
                "missing required argument(s): {}",
                context(ContextKind::InvalidArg)
            )
        }
        _ => {
            // Keep the whole first paragraph, since its second line lists the possible values.
            let text = error.to_string();
            let lines = text
                .lines()
                .map(str::trim)
                .take_while(|line| !line.is_empty());
            lines
                .collect::<Vec<_>>()
                .join(" ")
                .trim_start_matches("error: ")
                .to_owned()
        }
    }
}

fn execute(name: &str, ctl: Ctl, snapshot_sink: SnapshotSink) -> Result<(), Exit> {
    let Ctl {
        global,
        command,
        namespace,
        claim_flags,
    } = ctl;
    match command {
        Command::Version => return version(name),
        Command::Completion(Completion { shell }) => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Ctl::command(), name, &mut script);
            return write(&script);
        }
        _ => {}
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(THREADS)
        .enable_all()
        .build()
        .map_err(|error| Exit::io(&error))?;
    let global = runtime.block_on(discovered(global))?;
    let done = runtime.block_on(async {
        let out = Printer::new(&global.write_out, global.hex)?;
        let config = connect::config(&global, &command)?;
        let config = connect::with_token_file(config, claim_flags.token_file.as_deref())?;
        connect::check_endpoints(&config, name == ETCDCTL)?;
        let done = dispatch(
            Context {
                config: config.clone(),
                dial_timeout: global.dial_timeout,
                endpoints_in_order: name != ETCDCTL && connect::endpoints_in_order()?,
                out,
                namespace,
                claim_flags,
                began: Instant::now(),
                is_etcdctl: name == ETCDCTL,
                snapshot_sink,
                client: Default::default(),
                sdk: Default::default(),
            },
            command,
        )
        .await;
        if done.as_ref().is_err_and(|exit| exit.suspects_connection) {
            tls_advice::print(&config).await;
        }
        done
    });
    // etcdctl logs the reason. We don't have a log, so we print it.
    if let Err(Exit {
        silence: Some(reason),
        ..
    }) = &done
    {
        eprintln!("{}: {reason}", global.endpoints.join(","));
    }
    // Don't wait for the remaining tasks, because a pending read from stdin would delay our exit.
    runtime.shutdown_background();
    if global.has_credentials {
        done
    } else {
        done.map_err(Exit::without_credentials)
    }
}

pub(crate) async fn dispatch(context: Context, command: Command) -> Result<(), Exit> {
    let context = &context;
    match command {
        Command::Get(flags) => get::get(context, &flags).await,
        Command::Put(flags) => put::put(context, &flags).await,
        Command::Del(flags) => put::del(context, &flags).await,
        Command::Txn(flags) => txn::txn(context, &flags).await,
        Command::Compaction(flags) => put::compaction(context, &flags).await,
        Command::Watch(flags) => watch::watch(context, &flags).await,
        Command::Lease(task) => lease::run(context, &task).await,
        Command::Member(task) => member::run(context, &task).await,
        Command::Endpoint(task) => endpoint::run(context, &task).await,
        Command::Alarm(Alarm::List) => maintenance::alarms(context).await,
        Command::Alarm(Alarm::Disarm) => maintenance::disarm(context).await,
        Command::Defrag(flags) => maintenance::defrag(context, &flags).await,
        Command::Snapshot(Snapshot::Save {
            file,
            consistency,
            overwrite,
        }) => snapshot::save(context, &file, consistency == "s", overwrite).await,
        Command::MoveLeader(words) => maintenance::move_leader(context, &words).await,
        Command::Downgrade(task) => maintenance::downgrade(context, &task).await,
        Command::Auth(Auth::Check) => auth::check(context).await,
        Command::Auth(Auth::Enable { force: false }) => auth::enable_checked(context).await,
        Command::Auth(Auth::Enable { force: true }) => auth::enable(context).await,
        Command::Auth(Auth::Disable) => auth::disable(context).await,
        Command::Auth(Auth::Status) => auth::status(context).await,
        Command::User(task) => user::run(context, &task).await,
        Command::Role(task) => role::run(context, &task).await,
        Command::Lock(flags) => lock::lock(context, &flags).await,
        Command::Elect(flags) => lock::elect(context, &flags).await,
        Command::MakeMirror(flags) => mirror::run(context, &flags).await,
        Command::Check(Check::Perf(flags)) => check::perf(context, &flags).await,
        Command::Check(Check::Datascale(flags)) => check::datascale(context, &flags).await,
        Command::Recipe(Recipe::Status) => status::run(context).await,
        Command::Recipe(Recipe::ConfirmRecovery { old_id }) => {
            recovery::confirm(context, old_id).await
        }
        Command::Recipe(Recipe::RaiseRevision { yes }) => {
            recovery::raise_revision(context, yes).await
        }
        Command::Recipe(Recipe::List { kinds }) => resource::list(context, &kinds).await,
        Command::Recipe(Recipe::Unlock(flags)) => unlock::run(context, &flags).await,
        Command::Recipe(Recipe::History {
            kind,
            name,
            holder,
            at,
        }) => match (kind, name) {
            (Some(kind), Some(name)) => history::run(context, &kind, &name, at.as_deref()).await,
            (kind, _) => history::list_losses(context, kind.as_deref(), holder.as_deref()).await,
        },
        Command::Recipe(Recipe::Barrier(task)) => barrier::barrier(context, &task).await,
        Command::Recipe(Recipe::Config(task)) => config::run(context, &task).await,
        Command::Recipe(Recipe::Queue(task)) => queue::run(context, &task).await,
        Command::Recipe(Recipe::Schedule(task)) => schedule::run(context, &task).await,
        Command::Recipe(Recipe::Quota(task)) => quota::run(context, &task).await,
        Command::Recipe(Recipe::Token(task)) => token::run(context, &task).await,
        Command::Recipe(Recipe::Session(task)) => session::run(context, &task).await,
        Command::Version | Command::Completion(_) => Ok(()),
    }
}

/// Prints etcdctl's version if we were invoked as `etcdctl`, and our own version otherwise.
fn version(name: &str) -> Result<(), Exit> {
    let version = if name == ETCDCTL {
        VERSION
    } else {
        env!("CARGO_PKG_VERSION")
    };
    write(format!("{name} version: {version}\nAPI version: {API_VERSION}\n").as_bytes())
}
