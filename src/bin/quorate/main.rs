//! Provides the binary's entry point.
//!
//! Client commands are handed to [`ctl`]. For anything else, we read the settings and then run
//! either a member or a command that works on local files.

#[cfg(target_os = "linux")]
mod allocator;
mod banner;
mod command_line;
mod config;
mod config_sources;
mod convert_command;
mod help;
mod init;
mod initial_root;
mod invocation;
mod log_queue;
mod migrate_command;
mod misspellings;
mod process_setup;
mod restore_flags;
mod runtime;
mod snapshot_command;
mod snapshot_sink;
mod snapshot_source;
mod telemetry;
mod test_member;

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use rustix::fs::Mode;

use crate::command_line::{Cli, Task, WalTask};
use crate::config::Settings;

fn main() -> ExitCode {
    if let Some(exit_code) = configuration::schema::run_if_checker().or_else(ctl::run_if_watchdog) {
        return exit_code;
    }
    if let Some((commands, arguments)) = invocation::client_arguments(std::env::args_os()) {
        if arguments[0] != ctl::ETCDCTL {
            misspellings::print_warnings(Some(&commands));
        }
        return ctl::main(commands, arguments, |snapshot| {
            Box::pin(snapshot_sink::store(snapshot))
        });
    }
    // We don't set the umask for clients, because `lock` and `watch` run commands that would
    // inherit it.
    match run(process_setup::keep_files_private()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => match error.downcast::<clap::Error>() {
            Ok(error) => error.exit(),
            Err(error) => {
                log_queue::print_last_line(&format!("quorate: {}", error_chain(&error)));
                // As in etcd, a member that has been removed exits with status 0. Service managers
                // restart a process that fails, and we don't want them to restart this one.
                let is_permanent = error
                    .downcast_ref::<node::Failure>()
                    .is_some_and(node::Failure::is_permanent);
                if is_permanent {
                    ExitCode::SUCCESS
                } else {
                    ExitCode::FAILURE
                }
            }
        },
    }
}

/// Formats an error and its causes, skipping any cause that's already in the text.
fn error_chain(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

fn run(usual: Mode) -> Result<()> {
    let (cli, warnings) = parse()?;
    if cli.server_flags().is_none() && !matches!(cli.task, Some(Task::TestMember)) {
        misspellings::print_warnings(None);
    }
    match cli.task {
        Some(Task::Init(flags)) => init::run(flags),
        Some(Task::Wal {
            task: WalTask::Dump { dir },
        }) => dump(&dir),
        Some(Task::Snapshot { task }) => snapshot_command::run(&task),
        Some(Task::Import { task }) => convert_command::import(&task),
        Some(Task::Export { task }) => convert_command::export(&task),
        Some(Task::Migrate { task }) => migrate_command::run(&task),
        Some(Task::Recover { name, data_dir, .. }) => {
            let name = name.as_deref().unwrap_or("default");
            recover(&data_dir.unwrap_or_else(|| format!("{name}.quorate").into()))
        }
        Some(Task::Completion { shell }) => invocation::print_completion(shell),
        Some(Task::Man { dir }) => {
            process_setup::share_files(usual);
            invocation::write_man_pages(&dir)
        }
        Some(Task::TestMember) => test_member::run(),
        Some(Task::Server(flags)) => serve(&flags.settings()?, warnings, |_| {}),
        None => serve(&cli.server.settings()?, warnings, |_| {}),
    }
}

/// Reads the settings from the command line, the environment, and the config file, and returns them
/// along with any warnings.
fn parse() -> Result<(Cli, Vec<String>)> {
    config_sources::read(
        invocation::server_arguments(std::env::args_os()),
        &config::variables(std::env::vars_os())?,
    )
}

fn serve(settings: &Settings, warnings: Vec<String>, on_ready: impl Fn(&str)) -> Result<()> {
    #[cfg(target_os = "linux")]
    allocator::begin_start();
    let (level, log) = telemetry::start(
        &settings.log_level,
        settings.log_format,
        &settings.log_outputs,
    )?;
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        name = settings.node.name,
        "starting Quorate"
    );
    for warning in warnings.iter().chain(&settings.warnings) {
        tracing::warn!("{warning}");
    }
    server::raise_open_files();
    let served = runtime::serve(settings, log.lost(), || reload(&level), on_ready);
    log.drain();
    served
}

/// Rereads the settings and applies the log level, which is the only setting that can change at
/// runtime.
///
/// TLS files don't need to be reloaded here, since they're checked before each handshake.
fn reload(level: &telemetry::LogLevelHandle) {
    let reread = parse().and_then(|(cli, _)| {
        let flags = cli
            .server_flags()
            .context("the command line doesn't start a server")?;
        level.set(&flags.settings()?.log_level)
    });
    match reread {
        Ok(()) => {
            tracing::info!(
                "reloaded configuration; the log level takes effect immediately, but other \
                 changes require a restart"
            )
        }
        Err(error) => tracing::warn!(
            error = error_chain(&error),
            "failed to reload configuration"
        ),
    }
}

/// Marks the data directory so that its member forms a new single-member cluster the next time it
/// starts.
fn recover(data_dir: &Path) -> Result<()> {
    node::request_recovery(data_dir)?;
    let mut out = std::io::stdout().lock();
    let data_dir = data_dir.display();
    writeln!(
        out,
        "the member in {data_dir} will form a new cluster the next time it starts, unless it \
         finds that the old cluster is still working\n\
         {}\n\
         Run \"quorate status\" to find OLD_ID.",
        snapshot_command::confirmation_advice("OLD_ID")
    )?;
    Ok(())
}

/// Prints the records in the write-ahead log. If a record is corrupt, stops there and returns an
/// error with its position.
fn dump(dir: &Path) -> Result<()> {
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    let dumped = wal::dump(&wal::RealFs, dir, &mut out);
    out.flush()?;
    Ok(dumped?)
}
