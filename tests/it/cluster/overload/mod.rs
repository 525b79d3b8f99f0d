//! The scenarios that judge the threat model of `SECURITY.md`, on three members.
//!
//! Alice may write below `/a/`, and Bob below `/b/`. In [`bursts`], Alice overloads all members and
//! [`bob`] must not notice. In [`honest`], Alice's workload is one that etcd serves.
//!
//! Each scenario has two forms. The small one has no time bounds. The full one runs if
//! `QUORATE_OVERLOAD_PROGRAM` names an optimised program, as in `make overload`. Members have the
//! memory of the Helm chart, unless `QUORATE_OVERLOAD_MEMORY` is `machine`.
//!
//! The scenarios in [`memory`] have the same two forms, but no users, and members in cgroups.

mod bob;
mod bursts;
mod connection;
mod honest;
mod limited_cluster;
mod memory;
mod requests;
mod slow_clients;
mod stage;

use std::path::PathBuf;
use std::time::Duration;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Timeout for a step that has no time bound. It only ends a test that hangs.
const HANG_TIMEOUT: Duration = Duration::from_secs(300);

/// The program for the full form.
fn full_program() -> Option<PathBuf> {
    std::env::var_os("QUORATE_OVERLOAD_PROGRAM").map(PathBuf::from)
}

/// The memory for clients in bytes that follows from the chart's limit. `None`: members derive
/// theirs from the machine.
fn chart_memory() -> Option<usize> {
    match std::env::var("QUORATE_OVERLOAD_MEMORY").as_deref() {
        Ok("machine") => return None,
        Ok("chart") | Err(_) => {}
        Ok(other) => panic!("the memory {other:?} is neither chart nor machine"),
    }
    let values = include_str!("../../../../deploy/chart/values.yaml");
    let limit = || -> Option<usize> {
        let (_, limits) = values.split_once("  limits:")?;
        let (_, memory) = limits.split_once("memory: ")?;
        memory.split_once("Gi")?.0.parse().ok()
    };
    Some(limit().expect("a limit in Gi") * 1024 * MIB / 2)
}

/// Chooses a value by the form that runs.
fn sized<T>(small: T, full: T) -> T {
    if full_program().is_some() {
        full
    } else {
        small
    }
}

/// Minimum duration of an overload.
fn overload_duration() -> Duration {
    sized(Duration::ZERO, Duration::from_secs(30))
}
