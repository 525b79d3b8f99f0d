//! Merges settings from the command line, the environment, and the config file, in that order of
//! precedence.

use std::ffi::OsString;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use clap::builder::{OsStr, Resettable};
use clap::error::ErrorKind;
use clap::{ArgMatches, Command, FromArgMatches};

use crate::command_line::{Cli, Task};
use crate::config::ignored_flags::{self, Sorted};
use crate::config::{self, ServerFlags, Variables};
use crate::{invocation, misspellings};

/// Reads the settings from all sources, and returns the merged result along with any warnings.
///
/// # Errors
///
/// Returns a [`clap::Error`] if the arguments are invalid or the user asked for help. If one of the
/// other sources is invalid, the error describes the problem in one sentence.
pub(crate) fn read(
    arguments: impl IntoIterator<Item = OsString>,
    variables: &Variables,
) -> Result<(Cli, Vec<String>)> {
    let sorted = ignored_flags::sort_arguments(arguments)?;
    let is_etcd = invocation::is_etcd(sorted.arguments.first());
    let (mut cli, warnings) = merge(sorted, variables)?;
    match &mut cli.task {
        Some(Task::Server(flags)) => flags.is_etcd = is_etcd,
        Some(_) | None => cli.server.is_etcd = is_etcd,
    }
    Ok((cli, warnings))
}

fn merge(mut sorted: Sorted, variables: &Variables) -> Result<(Cli, Vec<String>)> {
    let mut matches = parse(&sorted.arguments)?;
    let Some(command_line) = server_matches(&matches) else {
        let mut cli = Cli::from_arg_matches(&matches)?;
        if let Some(member) = cli.new_member()
            && let Some(file) = &member.config_file
        {
            let server = read_file(&sorted.arguments, file, variables)?;
            member.fill_from(server);
        }
        if let Some(Task::Recover {
            config_file: Some(file),
            name,
            data_dir,
        }) = &mut cli.task
        {
            let server = read_file(&sorted.arguments, file, variables)?;
            name.get_or_insert(server.name);
            *data_dir = data_dir.take().or(server.data_dir);
        }
        return Ok((cli, sorted.warnings));
    };
    let added = config::environment_flags(variables, command_line);
    sorted.warnings.extend(ignored_flags::check_environment(
        variables,
        config::is_known_variable,
    )?);
    let misspelt = variables
        .keys()
        .filter_map(|name| misspellings::warning(name));
    sorted.warnings.extend(misspelt);
    if !added.is_empty() {
        sorted.arguments.extend(added);
        matches = parse(&sorted.arguments)?;
    }
    let cli = Cli::from_arg_matches(&matches)?;
    let file = cli
        .server_flags()
        .and_then(|flags| flags.config_file.as_deref());
    let (Some(file), Some(given)) = (file, server_matches(&matches)) else {
        return Ok((cli, sorted.warnings));
    };
    let (arguments, without_effect) = config::with_file(sorted.arguments, given, file)?;
    let with_file =
        ignored_flags::sort_arguments(arguments).with_context(|| file.display().to_string())?;
    let command = invocation::command(with_file.arguments.first());
    let matches = without_variables(command).try_get_matches_from(with_file.arguments);
    let matches = matches.map_err(|error| anyhow!("{}: {}", file.display(), error.render()))?;
    sorted.warnings.extend(with_file.warnings);
    sorted.warnings.extend(without_effect);
    Ok((Cli::from_arg_matches(&matches)?, sorted.warnings))
}

/// Returns the flags that a member would have if it were started with this config file, under the
/// same program name as in `invoked`.
fn read_file(invoked: &[OsString], file: &Path, variables: &Variables) -> Result<ServerFlags> {
    let program = invoked.first().cloned().unwrap_or_default();
    let arguments = [program, "--config-file".into(), file.into()];
    let (cli, _warnings) = read(arguments, variables)?;
    Ok(cli.server)
}

/// Parses the arguments without letting clap read the environment, since clap would treat an empty
/// variable as a value. We only tell clap about the variables when showing help.
fn parse(arguments: &[OsString]) -> Result<ArgMatches, clap::Error> {
    let command = || invocation::command(arguments.first());
    let parsed = without_variables(command()).try_get_matches_from(arguments);
    parsed.map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp => command()
            .try_get_matches_from(arguments)
            .err()
            .unwrap_or(error),
        _ => error,
    })
}

fn without_variables(command: Command) -> Command {
    let without = |command: Command| command.mut_args(|flag| flag.env(Resettable::<OsStr>::Reset));
    without(command)
        .mut_subcommand("server", without)
        .mut_subcommands(without_empty_variables)
}

fn without_empty_variables(command: Command) -> Command {
    command
        .mut_args(|flag| match flag.get_env().and_then(std::env::var_os) {
            Some(value) if value.is_empty() => flag.env(Resettable::<OsStr>::Reset),
            Some(_) | None => flag,
        })
        .mut_subcommands(without_empty_variables)
}

/// Returns the matches for the server flags, if the arguments run a member.
fn server_matches(matches: &ArgMatches) -> Option<&ArgMatches> {
    match matches.subcommand() {
        None => Some(matches),
        Some(("server", flags)) => Some(flags),
        Some(_) => None,
    }
}
