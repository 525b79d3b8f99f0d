//! Command line of clients: etcdctl's commands, with its flags, `ETCDCTL_*` variables, outputs and
//! exit codes. Under the name `quorate`, it also has commands for configurations, queues, schedules
//! and sessions, and `lock` and `elect` use the same locks and elections as the REST API.
//!
//! Outputs equal those of etcdctl 3.5 byte for byte, except etcdctl's log lines.
//! `tests/it/etcdctl.rs` of the whole project compares the two. This crate parses arguments and
//! prints responses. [`client`] sends the requests.

mod argument;
mod exit;
mod flags;
mod interrupts;
mod namespace;
mod number;
mod shell_words;
mod size;
mod variables;

mod child_process;
mod connect;
mod context;
mod discovery;
mod process_tree;
mod run;
mod tls_advice;
mod watchdog;
mod watchdog_link;

mod access;
mod cluster;
mod keys;
mod recipes;

mod confirmation;
mod printable;
mod show;
mod spinner;
mod stdout;

pub use cluster::snapshot::{SnapshotSink, SnapshotToSave};
pub use confirmation::ask_to_continue;
pub use flags::{ETCDCTL, command_at, commands};
pub use run::{is_command, main};
pub use show::table;
pub use size::byte_size;
pub use spinner::byte_counter;
pub use variables::{own_variables, with_own_variables};
pub use watchdog::{own_program, run_if_watchdog};

#[cfg(test)]
mod tests;
