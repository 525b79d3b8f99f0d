//! Selects the binary that members run, which is either the one under test or etcd. Both accept the
//! same flags.

use std::env;
use std::ffi::OsString;
use std::process::Command;

/// A binary that can run as a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// The binary that Cargo built for this test.
    Quorate,
    /// The `etcd` binary on the `PATH`.
    Etcd,
}

impl Program {
    /// Returns the program that clusters should run, as selected by `QUORATE_CLUSTER_OF`.
    pub fn chosen() -> Self {
        match env::var("QUORATE_CLUSTER_OF").as_deref() {
            Err(_) | Ok("quorate") => Self::Quorate,
            Ok("etcd") => Self::Etcd,
            Ok(other) => panic!("QUORATE_CLUSTER_OF is quorate or etcd, not {other:?}"),
        }
    }

    /// Builds a command for this program, ignoring the developer's own etcd and Quorate environment
    /// variables.
    pub fn command(self) -> Command {
        let mut command = match self {
            Self::Quorate => Command::new(quorate_path()),
            Self::Etcd => {
                let mut etcd = Command::new("etcd");
                etcd.arg("--pre-vote");
                etcd
            }
        };
        for name in env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
            if name.starts_with("ETCD") || name.starts_with("QUORATE") {
                command.env_remove(name);
            }
        }
        command
    }
}

fn quorate_path() -> OsString {
    env::var_os("CARGO_BIN_EXE_quorate").expect("Cargo and nextest name the binary under test")
}
