//! One member of a cluster: its process, addresses and data, and the ways to start, stop and signal
//! it.

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use testkit::{TIMEOUT, free_port};

use super::network::Network;
use super::program::Program;

/// A member. Its process is killed on drop.
pub(crate) struct MemberProcess {
    pub(crate) name: String,
    pub(crate) client_url: String,
    /// The peer URL that the member advertises. It leads to a proxy of the network.
    pub(crate) peer_url: String,
    /// The port for peers, and the scheme of its URL.
    peer_port: u16,
    scheme: &'static str,
    pub(crate) data: PathBuf,
    /// The program, if it differs from the one under test.
    pub(crate) program: Option<PathBuf>,
    log: PathBuf,
    /// Environment variables of the process.
    pub(crate) variables: Vec<(&'static str, String)>,
    process: Option<Child>,
}

impl MemberProcess {
    /// Returns a member that does not run yet, with its number in the network and the scheme of its
    /// peer URLs.
    pub(crate) fn new(
        number: usize,
        folder: &Path,
        network: &Network,
        scheme: &'static str,
    ) -> Self {
        let peer_port = free_port();
        let peer_url = format!("{scheme}://127.0.0.1:{}", network.open(number, peer_port));
        Self {
            name: format!("m{number}"),
            client_url: format!("http://127.0.0.1:{}", free_port()),
            peer_url,
            peer_port,
            scheme,
            data: folder.join(format!("m{number}")),
            program: None,
            log: folder.join(format!("m{number}.log")),
            // Machines for tests have few cores, and a single thread would hide races.
            variables: vec![("TOKIO_WORKER_THREADS", (1 + number % 3).to_string())],
            process: None,
        }
    }

    /// Gives the member a new address for peers, which it uses after its next start. `number` is
    /// that of the member in the network.
    pub(crate) fn move_peers(&mut self, number: usize, network: &Network) {
        self.peer_port = free_port();
        self.peer_url = format!(
            "{}://127.0.0.1:{}",
            self.scheme,
            network.open(number, self.peer_port)
        );
    }

    /// Advertises the member's own port, which closes with its process. A proxy stays open.
    pub(crate) fn bypass_proxy(&mut self) {
        self.peer_url = format!("{}://127.0.0.1:{}", self.scheme, self.peer_port);
    }

    /// Changes the member's peer URLs to `https://`, from its next start on.
    pub(crate) fn use_peer_tls(&mut self) {
        self.scheme = "https";
        self.peer_url = self.peer_url.replace("http://", "https://");
    }

    /// Starts the process, and does not wait until it serves.
    pub(crate) fn start(&mut self, cluster: &str, state: &str, flags: &[String]) -> u32 {
        assert!(self.process.is_none(), "{} runs already", self.name);
        let output = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.log)
            .expect("a file for what the member says");
        let mut command = self
            .program
            .as_ref()
            .map_or_else(|| Program::chosen().command(), Command::new);
        let process = command
            .args(["--name", &self.name, "--data-dir"])
            .arg(&self.data)
            .args([
                "--listen-client-urls",
                &self.client_url,
                "--advertise-client-urls",
                &self.client_url,
            ])
            .args([
                "--listen-peer-urls",
                &format!("{}://127.0.0.1:{}", self.scheme, self.peer_port),
            ])
            .args(["--initial-advertise-peer-urls", &self.peer_url])
            .args([
                "--initial-cluster",
                cluster,
                "--initial-cluster-state",
                state,
            ])
            .args(flags)
            .envs(self.variables.clone())
            .stdin(Stdio::null())
            .stdout(output.try_clone().expect("one file can be written by two"))
            .stderr(output)
            .spawn()
            .expect("the program starts; `make test-all` puts etcd on the PATH");
        let pid = process.id();
        self.process = Some(process);
        pid
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Returns the process id.
    pub(crate) fn pid(&self) -> u32 {
        self.process.as_ref().expect("a running member").id()
    }

    /// Kills the process.
    pub(crate) fn kill(&mut self) {
        let mut process = self.process.take().expect("a running member");
        process.kill().expect("a process of our own can be killed");
        process.wait().expect("a process of our own can be awaited");
    }

    /// Sends a signal.
    pub(crate) fn signal(&self, signal: Signal) {
        let process = self.process.as_ref().expect("a running member");
        kill_process(Pid::from_child(process), signal).expect("the process exists");
        // On a busy machine, the other threads go on until the first one has received the signal.
        while signal == Signal::STOP && !is_stopped(process.id()) {
            std::thread::yield_now();
        }
    }

    /// Whether the process has ended by itself.
    pub(crate) fn has_ended(&mut self) -> bool {
        let process = self.process.as_mut().expect("a running member");
        process
            .try_wait()
            .expect("a process of our own can be awaited")
            .is_some()
    }

    /// Waits until the process has ended by itself. Returns its exit status.
    pub(crate) async fn ended(&mut self) -> ExitStatus {
        let mut process = self.process.take().expect("a running member");
        let mut ticks = tokio::time::interval(Duration::from_millis(5));
        for _ in 0..TIMEOUT.as_millis() / 5 {
            ticks.tick().await;
            if let Some(status) = process
                .try_wait()
                .expect("a process of our own can be awaited")
            {
                return status;
            }
        }
        let _ = process.kill();
        panic!(
            "{} did not end within {TIMEOUT:?}:\n{}",
            self.name,
            self.output()
        );
    }

    /// Returns how often a text is in the member's log, since its first start.
    pub(crate) fn has_logged(&self, what: &str) -> usize {
        std::fs::read_to_string(&self.log)
            .unwrap_or_default()
            .matches(what)
            .count()
    }

    /// Returns the end of the member's log.
    pub(crate) fn output(&self) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(30)..].join("\n")
    }
}

impl Drop for MemberProcess {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Whether every thread of a process has stopped.
fn is_stopped(pid: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("a running process");
    let mut states = threads
        .map(|thread| std::fs::read_to_string(thread.expect("a thread").path().join("stat")));
    // The state follows the name of the thread, which is in parentheses.
    states.all(|stat| {
        stat.is_ok_and(|stat| {
            stat.rsplit_once(") ")
                .is_some_and(|(_, rest)| rest.starts_with('T'))
        })
    })
}
