//! The program of the members: the binary under test, or etcd, which has the same flags.

use std::env;
use std::path::PathBuf;
use std::process::Command;

/// A program that runs members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// The binary that Cargo has built for the running test.
    Quorate,
    /// The `etcd` on the `PATH`.
    Etcd,
}

impl Program {
    /// Returns the program that `QUORATE_CLUSTER_OF` selects for clusters.
    pub fn chosen() -> Self {
        match env::var("QUORATE_CLUSTER_OF").as_deref() {
            Err(_) | Ok("quorate") => Self::Quorate,
            Ok("etcd") => Self::Etcd,
            Ok(other) => panic!("QUORATE_CLUSTER_OF is quorate or etcd, not {other:?}"),
        }
    }

    /// Returns a command of the program. The developer's own variables do not configure it.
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

fn quorate_path() -> PathBuf {
    if let Some(path) = env::var_os("CARGO_BIN_EXE_quorate") {
        return path.into();
    }
    // Other runners than Cargo may not set the variable. The test is in `target/PROFILE/deps`.
    let test = env::current_exe().expect("the path of the test");
    test.with_file_name("../quorate")
}
