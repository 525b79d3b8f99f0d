//! Contenders that are separate programs. They take the lock, print the key of their claim, and
//! release the lock after an interrupt signal.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use super::{CLAIMS, LOCK, Sort};
use crate::cluster::program::Program;

/// Time limit for a program to get the lock, and to end. After it, the program is killed. A program
/// that watches the lock at a paused member detects that only after 16 seconds, and keeps its place
/// until then.
const PATIENCE: Duration = Duration::from_secs(6);

/// The programs on this machine.
pub(super) struct Programs {
    sorts: Vec<Sort>,
    /// Folder with the compiled contender in Go.
    built: TempDir,
}

impl Programs {
    /// Finds etcdctl, and compiles the contender in Go. Prints which of them is missing.
    pub(super) fn find() -> Self {
        let built = tempfile::tempdir().expect("a temporary folder");
        let mut sorts = vec![Sort::V3Lock];
        if Program::chosen() == Program::Quorate {
            sorts.push(Sort::Rest);
        }
        let mut etcdctl = Command::new("etcdctl");
        etcdctl.env("ETCDCTL_API", "3").arg("version");
        let mut go = Command::new("go");
        go.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/go"));
        go.args(["build", "-o"])
            .arg(built.path().join("contender"))
            .arg("./contender");
        for (sort, command) in [(Sort::Etcdctl, &mut etcdctl), (Sort::Go, &mut go)] {
            match command.output() {
                Ok(output) if output.status.success() => sorts.push(sort),
                Ok(output) => println!(
                    "{sort:?} does not take part: {}",
                    String::from_utf8_lossy(&output.stderr)
                ),
                Err(missing) => println!("{sort:?} does not take part: {missing}"),
            }
        }
        Self { sorts, built }
    }

    /// Returns the available sorts of contenders.
    pub(super) fn sorts(&self) -> Vec<Sort> {
        self.sorts.clone()
    }

    /// Returns the command that starts a contender of this sort.
    pub(super) fn command(&self, sort: Sort, urls: &[String]) -> Command {
        let endpoints = urls.join(",");
        if sort == Sort::Etcdctl {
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
        let pid = self.0.id().to_string();
        assert!(
            Command::new("kill")
                .args(["-INT", &pid])
                .status()
                .expect("kill runs")
                .success()
        );
        let mut ticks = tokio::time::interval(Duration::from_millis(5));
        for _ in 0..PATIENCE.as_millis() / 5 {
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
    _said: BufReader<ChildStdout>,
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
        let mut said = BufReader::new(process.0.stdout.take().expect("a pipe"));
        let first_line = tokio::task::spawn_blocking(move || {
            let mut key = String::new();
            said.read_line(&mut key).map(|_| (said, key))
        });
        let Ok(first_line) = tokio::time::timeout(PATIENCE, first_line).await else {
            // Without this, its claim would block the next ones until its lease ends.
            process.interrupt().await;
            return None;
        };
        let (said, key) = first_line.expect("no panic").ok()?;
        let key = key.trim_end().to_owned();
        key.starts_with(CLAIMS).then_some((
            Self {
                process,
                _said: said,
            },
            key,
        ))
    }

    /// Makes the program release the lock.
    pub(super) async fn release(self) {
        self.process.interrupt().await;
    }
}
