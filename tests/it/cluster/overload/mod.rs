//! The scenarios that judge the threat model of `SECURITY.md`, on three members.
//!
//! Alice may write below `/a/`, and Bob below `/b/`. In [`bursts`], Alice overloads all members and
//! [`bob`] must not notice. In [`honest`], Alice's workload is one that etcd serves.
//!
//! Each scenario has two forms. The small one has no time bounds. The full one runs if
//! `QUORATE_OVERLOAD_PROGRAM` names an optimised program, as in `make overload`.

mod bob;
mod bursts;
mod connection;
mod honest;
mod requests;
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
