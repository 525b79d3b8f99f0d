//! A single member as a separate process, with connections to it.

use std::fs::File;
use std::io::Read;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use testkit::TIMEOUT;
use tonic::transport::{Channel, Endpoint};

/// A running member. It is killed on drop.
pub(crate) struct Server {
    process: Child,
    pub(crate) url: String,
    /// File with the member's log, for failed tests.
    log: PathBuf,
    /// The socket that stands in for systemd.
    notifications: UnixDatagram,
}

impl Server {
    /// Starts a member with the data directory `data`, on a port that the kernel selects. Waits
    /// until the member reports to systemd that it is ready.
    pub(crate) fn start(data: &Path, flags: &[&str]) -> Self {
        Self::start_by(command(data, flags), data)
    }

    /// Starts a member with a changed [`command`].
    pub(crate) fn start_by(mut command: Command, data: &Path) -> Self {
        let [log, notify] = ["log", "notify"].map(|extension| data.with_extension(extension));
        let output = File::create(&log).expect("a file for what the member says");
        let _ = std::fs::remove_file(&notify);
        let ready = UnixDatagram::bind(&notify).expect("a socket in the place of systemd's");
        ready
            .set_read_timeout(Some(Duration::from_millis(100)))
            .expect("a timeout");
        let mut process = command
            .env("NOTIFY_SOCKET", &notify)
            .stdout(output.try_clone().expect("a second handle"))
            .stderr(output)
            .spawn()
            .expect("the binary starts");
        let deadline = Instant::now() + TIMEOUT;
        let mut message = [0; 1024];
        let length = loop {
            match ready.recv(&mut message) {
                Ok(length) => break length,
                Err(_) if Instant::now() < deadline && matches!(process.try_wait(), Ok(None)) => {}
                Err(_) => {
                    let _ = process.kill();
                    panic!(
                        "the member did not start: {}",
                        std::fs::read_to_string(&log).unwrap_or_default()
                    );
                }
            }
        };
        let message = String::from_utf8_lossy(&message[..length]);
        let urls = message
            .strip_prefix("READY=1\nSTATUS=serves ")
            .expect("what systemd waits for");
        let url = urls.trim().split(',').next().unwrap_or_default().to_owned();
        Self {
            process,
            url,
            log,
            notifications: ready,
        }
    }

    /// Returns the process id.
    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// Kills the member.
    pub(crate) fn kill(mut self) {
        self.process
            .kill()
            .expect("a process of our own can be killed");
        self.process
            .wait()
            .expect("a process of our own can be awaited");
    }

    /// Stops the member in order. A blocking thread waits, so that clients can close their
    /// connections meanwhile.
    pub(crate) async fn terminate(self) {
        tokio::task::spawn_blocking(|| self.end())
            .await
            .expect("the member ends")
    }

    /// Makes the member read its settings again.
    pub(crate) fn hang_up(&self) {
        self.signal(Signal::HUP);
    }

    /// Sends a signal.
    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).expect("the process exists");
    }

    fn end(mut self) {
        self.signal(Signal::TERM);
        let status = wait(&mut self.process);
        assert!(status.success(), "the member ended with {status}");
        let mut message = [0; 1024];
        let length = self
            .notifications
            .recv(&mut message)
            .expect("a message for systemd");
        assert_eq!(
            String::from_utf8_lossy(&message[..length]).trim(),
            "STOPPING=1"
        );
    }

    /// Waits until the member has ended by itself. Returns its exit status.
    pub(crate) fn ended(&mut self) -> std::process::ExitStatus {
        wait(&mut self.process)
    }

    /// Returns the memory of the process in KiB, without the pages of its program. Their size
    /// depends on the build.
    pub(crate) fn own_memory_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id()))
            .expect("a running process");
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:"))
            .expect("the kernel says it");
        line.split_whitespace()
            .next()
            .and_then(|number| number.parse().ok())
            .expect("a number")
    }

    /// Returns the member's log.
    pub(crate) fn output(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Waits until the member's log contains a text.
    pub(crate) async fn logged(&self, text: &str) {
        let poller = testkit::Poller::start();
        while !self.output().contains(text) {
            poller
                .wait(&format!("no {text:?} in {}", self.output()))
                .await;
        }
    }

    /// Returns a connection to the member.
    pub(crate) async fn channel(&self) -> Channel {
        let endpoint = Endpoint::from_shared(self.url.clone()).expect("a valid address");
        endpoint.connect().await.unwrap_or_else(|error| {
            panic!("{error:?}; the member said: {}", self.output());
        })
    }

    pub(crate) async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel().await).max_decoding_message_size(usize::MAX)
    }

    pub(crate) async fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel().await).max_decoding_message_size(usize::MAX)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns a client of one server. Its timeout suits a busy machine.
pub(crate) fn client(url: &str) -> etcd_client::Client {
    let config = etcd_client::Config {
        request_timeout: TIMEOUT,
        ..etcd_client::Config::at([url.to_owned()])
    };
    etcd_client::Client::new(config).expect("a client")
}

/// Returns the command for a member with a data directory, on a port that the kernel selects.
pub(crate) fn command(data: &Path, flags: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command
        .arg("--data-dir")
        .arg(data)
        .args(["--listen-client-urls", "http://127.0.0.1:0"])
        .args(flags)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

/// Runs a member that must not start. Returns its exit code and its output.
pub(crate) fn refused(data: &Path, flags: &[&str]) -> (Option<i32>, String) {
    let mut process = command(data, flags).spawn().expect("the binary starts");
    let status = wait(&mut process);
    let mut output = String::new();
    process
        .stderr
        .take()
        .expect("stderr is piped")
        .read_to_string(&mut output)
        .expect("readable output");
    (status.code(), output)
}

fn wait(process: &mut Child) -> std::process::ExitStatus {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(status) = process
            .try_wait()
            .expect("a process of our own can be awaited")
        {
            return status;
        }
        if Instant::now() > deadline {
            let _ = process.kill();
            panic!("the member did not end within {TIMEOUT:?}");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Returns a temporary folder, and the path of a data directory in it that does not exist yet.
pub(crate) fn fresh() -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let data = folder.path().join("data");
    (folder, data)
}
