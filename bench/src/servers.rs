//! Servers of the benchmark: starts, probes, measures and stops them.
//!
//! Each process listens on free loopback ports, and has a separate data directory. It is ended by
//! its process id. When a run ends or is cancelled, its processes and their data are removed.

mod members;

use std::fmt;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use proto::etcdserverpb::RangeRequest;
use rustix::process::{Pid, Signal};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::baseline_server;
use crate::connection::Connections;
use crate::process::Usage;
use crate::redis::Redis;
use crate::sample::Failure;

/// Maximum time until a server serves its first read. It is long enough for a restart with a
/// million keys.
const START_LIMIT: Duration = Duration::from_secs(120);
/// Timeout of one probe of a starting server.
const PROBE_LIMIT: Duration = Duration::from_secs(2);
/// Interval between two probes. It is the resolution of the restart times.
const PROBE_INTERVAL: Duration = Duration::from_millis(2);
/// Maximum duration of a stop. After it, the server is killed.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// Program of Redis. It must be on the `PATH`.
const REDIS: &str = "redis-server";
/// Number of lines of a server's output in an error.
const LOG_TAIL_LINES: usize = 5;

/// A server that the benchmark can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ServerKind {
    /// etcd, the reference.
    Etcd,
    /// Quorate, the server of this project.
    Quorate,
    /// Redis, whose locks many services use.
    Redis,
    /// The baseline: gRPC and, depending on the mode, a shared fsync. No such server can be faster.
    Baseline(baseline_server::Mode, baseline_server::Workers),
}

impl ServerKind {
    /// The baseline to which Quorate is compared. Its puts are durable, and it was fastest with one
    /// worker.
    pub(crate) const BASELINE: Self =
        Self::Baseline(baseline_server::Mode::Fsync, baseline_server::Workers::One);
    /// All servers, with their names on the command line.
    pub(crate) const ALL: [(&'static str, Self); 7] = [
        ("etcd", Self::Etcd),
        ("quorate", Self::Quorate),
        ("redis", Self::Redis),
        ("baseline", Self::BASELINE),
        (
            "baseline-2w",
            Self::Baseline(baseline_server::Mode::Fsync, baseline_server::Workers::Two),
        ),
        (
            "baseline-null",
            Self::Baseline(baseline_server::Mode::Null, baseline_server::Workers::One),
        ),
        (
            "baseline-null-2w",
            Self::Baseline(baseline_server::Mode::Null, baseline_server::Workers::Two),
        ),
    ];

    /// Finds a server by its name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, kind)| *kind)
    }

    /// Whether the server can run as a cluster.
    fn has_members(self) -> bool {
        matches!(self, Self::Etcd | Self::Quorate)
    }
}

impl fmt::Display for ServerKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Self::ALL
            .iter()
            .find(|(_, kind)| kind == self)
            .map_or("?", |(name, _)| name);
        formatter.write_str(name)
    }
}

/// Paths of the programs and of the data, and the size of clusters.
#[derive(Clone, Debug)]
pub(crate) struct Programs {
    /// Path of etcd. Empty if etcd is not measured.
    pub(crate) etcd: PathBuf,
    /// Path of Quorate.
    pub(crate) quorate: PathBuf,
    /// Parent of all data directories. It must be on a real disk.
    pub(crate) data_root: PathBuf,
    /// Number of members of etcd and of Quorate.
    pub(crate) members: usize,
}

impl Programs {
    /// Returns the version that the program of `kind` prints: its first line. If the program cannot
    /// run, returns the reason.
    pub(crate) async fn version(&self, kind: ServerKind) -> String {
        let program = match kind {
            ServerKind::Etcd => &self.etcd,
            ServerKind::Quorate => &self.quorate,
            ServerKind::Redis => Path::new(REDIS),
            ServerKind::Baseline(..) => return env!("CARGO_PKG_VERSION").to_owned(),
        };
        match Command::new(program)
            .arg("--version")
            .stdin(Stdio::null())
            .output()
            .await
        {
            Ok(output) => String::from_utf8_lossy(&output.stdout)
                .lines()
                .next()
                .unwrap_or("unknown")
                .to_owned(),
            Err(error) => format!("cannot be run: {error}"),
        }
    }
}

/// A running server: one process, or the members of a cluster. When it is dropped, the processes
/// are killed and their data removed.
pub(crate) struct Server {
    kind: ServerKind,
    addresses: Vec<Addresses>,
    programs: Programs,
    /// Additional flags of each process.
    flags: Vec<String>,
    // This field stands before `directory`, because fields are dropped in order: the processes must
    // end before their files are removed.
    children: Vec<Child>,
    directory: TempDir,
}

/// Addresses on which a member listens.
#[derive(Clone, Copy, Debug)]
struct Addresses {
    client: SocketAddr,
    peer: SocketAddr,
}

impl Server {
    /// Starts a server with an empty data directory, and waits until each of its members serves a
    /// read.
    ///
    /// # Errors
    /// The server cannot run, ends at once, or does not respond in time. The error contains the end
    /// of its output.
    pub(crate) async fn start(kind: ServerKind, programs: &Programs) -> Result<Self, Failure> {
        fs::create_dir_all(&programs.data_root)?;
        let directory = tempfile::Builder::new()
            .prefix(&format!("{kind}-"))
            .tempdir_in(&programs.data_root)?;
        let count = if kind.has_members() {
            programs.members
        } else {
            1
        };
        let addresses = (0..count)
            .map(|_| free_addresses())
            .collect::<Result<Vec<_>, _>>()?;
        let mut server = Self {
            kind,
            addresses,
            programs: programs.clone(),
            flags: Vec::new(),
            children: Vec::new(),
            directory,
        };
        server.spawn_all()?;
        server.wait_until_ready().await?;
        Ok(server)
    }

    /// Returns the kind of the server.
    pub(crate) fn kind(&self) -> ServerKind {
        self.kind
    }

    /// Returns the address for clients. For a cluster, that of the first member.
    pub(crate) fn address(&self) -> SocketAddr {
        self.addresses[0].client
    }

    /// Returns the addresses for clients of all members.
    pub(crate) fn all_addresses(&self) -> Vec<SocketAddr> {
        self.addresses
            .iter()
            .map(|addresses| addresses.client)
            .collect()
    }

    /// Returns the CPU time and the memory of all processes together.
    ///
    /// # Errors
    /// A process has ended.
    pub(crate) fn usage(&self) -> Result<Usage, Failure> {
        let mut sum = Usage::default();
        for child in &self.children {
            sum += Usage::of(child.id().ok_or_else(|| self.failed("has ended"))?)?;
        }
        Ok(sum)
    }

    /// Kills the processes, as a crash would.
    ///
    /// # Errors
    /// A process cannot be signalled.
    pub(crate) async fn kill(&mut self) -> Result<(), Failure> {
        for child in &mut self.children {
            child.kill().await?;
        }
        Ok(())
    }

    /// Stops the processes, and kills those that take too long. Returns the duration.
    ///
    /// # Errors
    /// A process cannot be signalled or awaited.
    pub(crate) async fn stop(&mut self) -> Result<Duration, Failure> {
        let begun = Instant::now();
        for child in &mut self.children {
            terminate(child).await?;
        }
        Ok(begun.elapsed())
    }

    /// Starts the ended processes again with the same data and addresses. Returns the time until
    /// all members have served a linearizable read.
    ///
    /// # Errors
    /// A process cannot run, exits, or does not respond in time. The caller fails the trial.
    pub(crate) async fn restart(&mut self) -> Result<Duration, Failure> {
        let begun = Instant::now();
        self.spawn_all()?;
        self.wait_until_ready().await?;
        Ok(begun.elapsed())
    }

    /// Stops the processes, and starts them with these additional flags.
    ///
    /// # Errors
    /// Those of [`Self::stop`] and [`Self::restart`].
    pub(crate) async fn restart_with(&mut self, flags: &[&str]) -> Result<(), Failure> {
        self.stop().await?;
        self.flags = flags.iter().map(ToString::to_string).collect();
        self.restart().await.map(drop)
    }

    /// Returns the folder that is removed with the server.
    pub(crate) fn folder(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the programs of the run.
    pub(crate) fn programs(&self) -> &Programs {
        &self.programs
    }

    fn spawn_all(&mut self) -> Result<(), Failure> {
        self.children.clear();
        for member in 0..self.addresses.len() {
            let child = self.spawn(member, "new")?;
            self.children.push(child);
        }
        Ok(())
    }

    /// Starts the process of a member. `state` is the value of `--initial-cluster-state`.
    fn spawn(&self, member: usize, state: &str) -> Result<Child, Failure> {
        let directory = self.directory.path().join(name(member));
        fs::create_dir_all(&directory)?;
        spawn(
            self.kind,
            &self.programs,
            &directory,
            &self.addresses,
            member,
            state,
            &self.flags,
        )
    }

    /// Waits until each member serves a linearizable read. The response that the server does not
    /// offer reads is enough.
    async fn wait_until_ready(&mut self) -> Result<(), Failure> {
        let begun = Instant::now();
        for member in 0..self.addresses.len() {
            loop {
                match tokio::time::timeout(
                    PROBE_LIMIT,
                    probe(self.kind, self.addresses[member].client),
                )
                .await
                {
                    Ok(Ok(()) | Err(Failure::NotOffered(_))) => break,
                    Ok(Err(Failure::Broken(_))) | Err(_) => {}
                }
                if let Some(status) = self.children[member].try_wait()? {
                    return Err(self.failed(&format!("ended with {status}")));
                }
                if begun.elapsed() > START_LIMIT {
                    return Err(self.failed("does not answer"));
                }
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
        }
        Ok(())
    }

    fn failed(&self, what: &str) -> Failure {
        let mut tail = String::new();
        for member in 0..self.addresses.len() {
            let path = log_path(&self.directory.path().join(name(member)));
            let log = fs::read_to_string(path).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            tail += &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join(" | ");
        }
        Failure::broken(format!("{} {what}: {tail}", self.kind))
    }
}

/// Sends SIGTERM to a process, and kills it if it takes too long to stop.
async fn terminate(child: &mut Child) -> Result<(), Failure> {
    let pid = child
        .id()
        .and_then(|pid| i32::try_from(pid).ok())
        .and_then(Pid::from_raw);
    let Some(pid) = pid else { return Ok(()) };
    // The process may have just ended by itself. Then the wait returns at once.
    rustix::process::kill_process(pid, Signal::TERM).or_else(|error| match error {
        rustix::io::Errno::SRCH => Ok(()),
        other => Err(std::io::Error::from(other)),
    })?;
    match tokio::time::timeout(STOP_LIMIT, child.wait()).await {
        Ok(status) => drop(status?),
        Err(_) => child.kill().await?,
    }
    Ok(())
}

/// Returns the name of a member, which is also the name of its directory.
fn name(member: usize) -> String {
    format!("m{}", member + 1)
}

async fn probe(kind: ServerKind, address: SocketAddr) -> Result<(), Failure> {
    if kind == ServerKind::Redis {
        return Redis::connect(address)
            .await?
            .command(&["PING"])
            .await
            .map(drop);
    }
    let request = RangeRequest {
        key: "bench/probe".into(),
        ..RangeRequest::default()
    };
    Connections::open(&[address], 1)
        .await?
        .kv(0)
        .range(request)
        .await?;
    Ok(())
}

fn log_path(directory: &Path) -> PathBuf {
    directory.join("server.log")
}

fn spawn(
    kind: ServerKind,
    programs: &Programs,
    directory: &Path,
    addresses: &[Addresses],
    member: usize,
    state: &str,
    flags: &[String],
) -> Result<Child, Failure> {
    let own = addresses[member];
    let mut command = match kind {
        ServerKind::Etcd => {
            let mut command = member_command(&programs.etcd, directory, addresses, member, state);
            command.args(["--log-level", "error"]);
            command
        }
        ServerKind::Quorate => {
            member_command(&programs.quorate, directory, addresses, member, state)
        }
        ServerKind::Redis => {
            let mut command = Command::new(REDIS);
            command.args([
                "--bind",
                "127.0.0.1",
                "--port",
                &own.client.port().to_string(),
            ]);
            // Writes are as durable as on the other servers: each is synced before its response.
            command
                .args(["--appendonly", "yes", "--appendfsync", "always", "--dir"])
                .arg(directory);
            command
        }
        ServerKind::Baseline(mode, workers) => {
            let mut command = Command::new(std::env::current_exe()?);
            let file = directory.join("baseline.wal");
            command
                .arg("baseline")
                .args(["--listen", &own.client.to_string()])
                .arg("--file")
                .arg(file);
            command.args(["--mode", mode.name(), "--workers", workers.name()]);
            command
        }
    };
    // The log is appended to, so that the output from before a restart stays.
    let log = File::options()
        .create(true)
        .append(true)
        .open(log_path(directory))?;
    command
        .args(flags)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .kill_on_drop(true);
    command
        .spawn()
        .map_err(|error| Failure::broken(format!("{kind} cannot be run: {error}")))
}

/// Makes the command of a member, with flags that etcd and Quorate have in common.
fn member_command(
    program: &Path,
    directory: &Path,
    addresses: &[Addresses],
    member: usize,
    state: &str,
) -> Command {
    let own = addresses[member];
    let client_url = format!("http://{}", own.client);
    let peer_url = format!("http://{}", own.peer);
    let cluster: Vec<String> = addresses
        .iter()
        .enumerate()
        .map(|(member, addresses)| format!("{}=http://{}", name(member), addresses.peer))
        .collect();
    let mut command = Command::new(program);
    command
        .args(["--name", &name(member)])
        .arg("--data-dir")
        .arg(directory.join("data"));
    command.args([
        "--listen-client-urls",
        &client_url,
        "--advertise-client-urls",
        &client_url,
    ]);
    command.args([
        "--listen-peer-urls",
        &peer_url,
        "--initial-advertise-peer-urls",
        &peer_url,
    ]);
    command.args([
        "--initial-cluster",
        &cluster.join(","),
        "--initial-cluster-state",
        state,
    ]);
    command
}

/// Finds two free loopback addresses. If another process takes one before the server does, the
/// start fails with that reason.
fn free_addresses() -> Result<Addresses, Failure> {
    let client = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let peer = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    Ok(Addresses {
        client: client.local_addr()?,
        peer: peer.local_addr()?,
    })
}
