//! Implements the client CLI, which supports etcdctl's commands, flags, `ETCDCTL_*` variables,
//! output, and exit codes.
//!
//! When it's invoked as `quorate`, the CLI also has commands for configuration, queues, schedules,
//! and sessions, and its `lock` and `elect` commands use the same locks and elections as the REST
//! API.
//!
//! Apart from etcdctl's log lines, our output is byte-for-byte identical to that of etcdctl 3.5.
//! The top-level `tests/it/etcdctl.rs` compares the two.
//!
//! This crate parses arguments and prints results, and relies on [`client`] to send the requests.

mod argument;
mod etcd_message;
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
mod session_deletion;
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
pub use run::main;
pub use show::table;
pub use size::byte_size;
pub use spinner::byte_counter;
pub use variables::{own_variables, with_own_variables};
pub use watchdog::{own_program, run_if_watchdog};

#[cfg(test)]
mod tests;
