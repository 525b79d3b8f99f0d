//! Contenders that are separate programs. They take the lock, print the key of their claim, and
//! release the lock after an interrupt signal.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use testkit_process::Program;

use super::{CLAIMS, ClientKind, LOCK};
use crate::prerequisites::is_available;

/// Time limit for a program to get the lock, and to end. After it, the program is killed. A program
/// that watches the lock at a paused member detects that only after 16 seconds, and keeps its
/// position until then.
const TIMEOUT: Duration = Duration::from_secs(6);

/// The programs on this machine.
pub(super) struct Programs {
    sorts: Vec<ClientKind>,
    /// Folder with the compiled contender in Go.
    built: TempDir,
}

impl Programs {
    /// Finds etcdctl, and compiles the contender in Go. Prints which of them is missing.
    pub(super) fn find() -> Self {
        let built = tempfile::tempdir().expect("a temporary folder");
        let mut sorts = vec![ClientKind::V3Lock];
        if Program::chosen() == Program::Quorate {
            sorts.push(ClientKind::Rest);
        }
        if is_available(&["etcdctl", "version"], "install etcd 3.4") {
            sorts.push(ClientKind::Etcdctl);
        }
        if is_available(&["go", "version"], "install Go") {
            let status = Command::new("go")
                .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/go"))
                .args(["build", "-buildvcs=false", "-o"])
                .arg(built.path().join("contender"))
                .arg("./contender")
                .status();
            assert!(status.expect("go runs").success(), "the contender compiles");
            sorts.push(ClientKind::Go);
        }
        Self { sorts, built }
    }

    /// Returns the available sorts of contenders.
    pub(super) fn sorts(&self) -> Vec<ClientKind> {
        self.sorts.clone()
    }

    /// Returns the command that starts a contender of this sort.
    pub(super) fn command(&self, sort: ClientKind, urls: &[String]) -> Command {
        let endpoints = urls.join(",");
        if sort == ClientKind::Etcdctl {
            let mut etcdctl = Command::new("etcdctl");
            etcdctl.env("ETCDCTL_API", "3").args([
                "--endpoints",
                &endpoints,
                "lock",
                "--ttl",
                "3",
                LOCK,
            ]);
            return etcdctl;
        }
        let mut go = Command::new(self.built.path().join("contender"));
        go.args([&endpoints, LOCK]);
        go
    }
}

/// A process that is killed when it is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

impl Process {
    /// Interrupts the program, which then releases its claim, and waits for its end.
    async fn interrupt(mut self) {
        kill_process(Pid::from_child(&self.0), Signal::INT).expect("the process exists");
        let mut ticks = tokio::time::interval(Duration::from_millis(5));
        for _ in 0..TIMEOUT.as_millis() / 5 {
            ticks.tick().await;
            if self
                .0
                .try_wait()
                .expect("a process of our own can be awaited")
                .is_some()
            {
                return;
            }
        }
    }
}

/// A program that holds the lock, until it is dropped.
pub(super) struct Holder {
    process: Process,
    /// The pipe stays open, because the program may write more.
    _output: BufReader<ChildStdout>,
}

impl Holder {
    /// Starts a program and waits until it holds the lock. Returns the key of its claim. None if
    /// the program ended, or took too long and was killed.
    pub(super) async fn run(mut command: Command) -> Option<(Self, String)> {
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut process = Process(command.spawn().expect("a program that was found"));
        let mut output = BufReader::new(process.0.stdout.take().expect("a pipe"));
        let first_line = tokio::task::spawn_blocking(move || {
            let mut key = String::new();
            output.read_line(&mut key).map(|_| (output, key))
        });
        let Ok(first_line) = tokio::time::timeout(TIMEOUT, first_line).await else {
            // Without this, its claim would block the next ones until its lease ends.
            process.interrupt().await;
            return None;
        };
        let (output, key) = first_line.expect("no panic").ok()?;
        let key = key.trim_end().to_owned();
        key.starts_with(CLAIMS).then_some((
            Self {
                process,
                _output: output,
            },
            key,
        ))
    }

    /// Makes the program release the lock.
    pub(super) async fn release(self) {
        self.process.interrupt().await;
    }
}
