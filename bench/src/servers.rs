//! Servers of the benchmark: starts, probes, measures and stops them.
//!
//! Each process listens on free loopback ports, and has a separate data directory. It is ended by
//! its process id. When a run ends or is cancelled, its processes and their data are removed.

mod command;
mod members;

use std::fmt;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use http::HeaderValue;
use proto::etcdserverpb::{AuthEnableRequest, RangeRequest};
use rustix::process::{Pid, Signal};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::baseline_server;
use crate::certificate::Certificate;
use crate::connection::{Connections, Endpoint};
use crate::process::Usage;
use crate::redis::Redis;
use crate::sample::Failure;
use crate::users;

/// Maximum time until a server serves its first read. It is long enough for a restart with a
/// million keys.
const START_LIMIT: Duration = Duration::from_secs(120);
/// Timeout of one probe of a starting server.
const PROBE_LIMIT: Duration = Duration::from_secs(2);
/// Interval between two probes. It is the resolution of the restart times.
const PROBE_INTERVAL: Duration = Duration::from_millis(2);
/// Maximum duration of a stop. After it, the server is killed.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// Ports of the servers. The kernel uses higher ones for outgoing connections, so a port stays free
/// while its member restarts.
const PORTS: Range<u16> = 16_000..32_000;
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

    /// Whether the server can run as a cluster. Such a server also has users.
    pub(crate) fn has_members(self) -> bool {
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
    members: Vec<Member>,
    programs: Programs,
    certificate: Certificate,
    /// The tokens are none while authentication is off.
    user_token: Option<HeaderValue>,
    root_token: Option<HeaderValue>,
    /// Additional flags of each process.
    flags: Vec<String>,
    // This field stands before `directory`, because fields are dropped in order: the processes must
    // end before their files are removed.
    children: Vec<Child>,
    directory: TempDir,
}

/// The addresses and the role of a member.
struct Member {
    client: Endpoint,
    peer_url: String,
    role: Role,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Voter,
    /// Added by `member add`.
    Learner,
    /// Joins by itself, with `--vote=false`.
    Replica,
}

impl Member {
    fn new(role: Role, certificate: &Certificate) -> Result<Self, Failure> {
        Ok(Self {
            client: Endpoint::new(free_address()?, certificate)?,
            peer_url: format!("https://{}", free_address()?),
            role,
        })
    }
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
        let certificate = Certificate::in_folder(directory.path())?;
        let count = if kind.has_members() {
            programs.members
        } else {
            1
        };
        let members = (0..count)
            .map(|_| Member::new(Role::Voter, &certificate))
            .collect::<Result<_, _>>()?;
        let mut server = Self {
            kind,
            members,
            programs: programs.clone(),
            certificate,
            user_token: None,
            root_token: None,
            flags: Vec::new(),
            children: Vec::new(),
            directory,
        };
        server.spawn_all()?;
        server.wait_until_ready().await?;
        Ok(server)
    }

    /// Adds the users, and turns authentication on. Later endpoints have a token.
    ///
    /// # Errors
    /// The server refuses it.
    pub(crate) async fn enable_auth(&mut self) -> Result<(), Failure> {
        let connections = Connections::open(&[self.endpoint()], 1).await?;
        users::add(&connections).await?;
        connections
            .auth(0)
            .auth_enable(AuthEnableRequest {})
            .await?;
        self.log_in(0).await?;
        self.wait_until_ready().await
    }

    /// Returns the kind of the server.
    pub(crate) fn kind(&self) -> ServerKind {
        self.kind
    }

    /// Returns the user's endpoint at the first member.
    pub(crate) fn endpoint(&self) -> Endpoint {
        self.endpoint_of(0)
    }

    /// Returns the user's endpoint at a member. Its token may end when a member restarts.
    pub(crate) fn endpoint_of(&self, member: usize) -> Endpoint {
        self.members[member]
            .client
            .with_token(self.user_token.clone())
    }

    /// Returns the user's endpoints at all voters.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        (0..self.voters())
            .map(|member| self.endpoint_of(member))
            .collect()
    }

    /// Returns root's endpoint at a member.
    pub(crate) fn root_endpoint_of(&self, member: usize) -> Endpoint {
        self.members[member]
            .client
            .with_token(self.root_token.clone())
    }

    /// Returns the number of voters. They are the first members.
    pub(crate) fn voters(&self) -> usize {
        self.members
            .iter()
            .filter(|member| member.role == Role::Voter)
            .count()
    }

    /// Returns the file that clients must trust.
    pub(crate) fn ca_file(&self) -> &Path {
        self.certificate.path()
    }

    /// Returns the CPU time and the memory of all processes together.
    ///
    /// # Errors
    /// A process has ended.
    pub(crate) fn usage(&self) -> Result<Usage, Failure> {
        let mut sum = Usage::default();
        for member in 0..self.children.len() {
            sum += self.usage_of(member)?;
        }
        Ok(sum)
    }

    /// Returns the CPU time and the memory of a member.
    ///
    /// # Errors
    /// Its process has ended.
    pub(crate) fn usage_of(&self, member: usize) -> Result<Usage, Failure> {
        let pid = self.children[member].id();
        Usage::new(pid.ok_or_else(|| self.failed("has ended"))?)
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
    /// A process cannot be stopped or started, or does not respond in time.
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
        for member in 0..self.members.len() {
            let child = self.spawn(member)?;
            self.children.push(child);
        }
        Ok(())
    }

    /// Waits until each member serves a linearizable read. The response that the server does not
    /// offer reads is enough.
    async fn wait_until_ready(&mut self) -> Result<(), Failure> {
        let begun = Instant::now();
        for member in 0..self.members.len() {
            loop {
                match tokio::time::timeout(PROBE_LIMIT, self.probe(member)).await {
                    Ok(Ok(()) | Err(Failure::NotOffered(_))) => break,
                    Ok(Err(Failure::Broken(_))) | Err(_) => {}
                }
                if let Some(status) = self.children[member].try_wait()? {
                    return Err(self.failed(&format!("ended with {status}")));
                }
                if begun.elapsed() > START_LIMIT {
                    return Err(self.failed("does not respond"));
                }
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn probe(&mut self, member: usize) -> Result<(), Failure> {
        let endpoint = self.endpoint_of(member);
        if self.kind == ServerKind::Redis {
            let mut redis = Redis::connect(endpoint.address).await?;
            return redis.command(&["PING"]).await.map(drop);
        }
        let request = RangeRequest {
            key: "bench/probe".into(),
            ..RangeRequest::default()
        };
        let mut kv = Connections::open(&[endpoint], 1).await?.kv(0);
        let Err(status) = kv.range(request).await else {
            return Ok(());
        };
        // A member of etcd forgets its tokens when it restarts.
        if status.code() == tonic::Code::Unauthenticated {
            self.log_in(member).await?;
        }
        Err(status.into())
    }

    async fn log_in(&mut self, member: usize) -> Result<(), Failure> {
        let anonymous = std::slice::from_ref(&self.members[member].client);
        let connections = Connections::open(anonymous, 1).await?;
        self.root_token = Some(users::log_in(&connections, users::ROOT).await?);
        self.user_token = Some(users::log_in(&connections, users::USER).await?);
        Ok(())
    }

    fn log_path(&self, member: usize) -> PathBuf {
        self.folder().join(name(member)).with_extension("log")
    }

    fn failed(&self, what: &str) -> Failure {
        let mut tail = String::new();
        for member in 0..self.members.len() {
            let log = fs::read_to_string(self.log_path(member)).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            tail += &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join(" | ");
        }
        Failure::broken(format!("{} {what}: {tail}", self.kind))
    }
}

/// Sends SIGTERM to a process, and kills it if it takes too long to stop.
async fn terminate(child: &mut Child) -> Result<(), Failure> {
    signal(child, Signal::TERM)?;
    match tokio::time::timeout(STOP_LIMIT, child.wait()).await {
        Ok(status) => drop(status?),
        Err(_) => child.kill().await?,
    }
    Ok(())
}

/// Sends a signal to a process, unless it has ended.
fn signal(child: &Child, signal: Signal) -> std::io::Result<()> {
    match child.id().and_then(|pid| Pid::from_raw(pid.cast_signed())) {
        Some(pid) => Ok(rustix::process::kill_process(pid, signal)?),
        None => Ok(()),
    }
}

/// Returns the name of a member, which is also the name of its directory.
fn name(member: usize) -> String {
    format!("m{}", member + 1)
}

/// Finds a free loopback address. If another process takes it before the server does, the start
/// fails with that reason.
fn free_address() -> Result<SocketAddr, Failure> {
    // A counter, so that two members never get the same port.
    static NEXT: LazyLock<AtomicU16> = LazyLock::new(|| AtomicU16::new(rand::random()));
    for _ in PORTS {
        let port = PORTS.start + NEXT.fetch_add(1, Ordering::Relaxed) % (PORTS.end - PORTS.start);
        if let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
            return Ok(listener.local_addr()?);
        }
    }
    Err(Failure::broken("no port is free"))
}
