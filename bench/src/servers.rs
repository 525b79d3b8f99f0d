//! Starts, probes, measures, and stops the servers under test.
//!
//! `testkit-process` runs the processes. On top of that, this module adds probes that use the
//! benchmark's own connections, and errors that fail one trial instead of the whole run. The
//! processes and their data are cleaned up when the run finishes or is canceled.

mod command;
mod members;

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use http::HeaderValue;
use proto::etcdserverpb::{AuthEnableRequest, RangeRequest};
use rustix::process::Signal;
use tempfile::TempDir;
use testkit_process::Member;
use tokio::process::Command;

use crate::baseline_server;
use crate::certificate::Certificate;
use crate::connection::{Connections, Endpoint};
use crate::process::{self, Usage};
use crate::redis::Redis;
use crate::sample::Failure;
use crate::slow_disk::SlowDisk;
use crate::users;

/// How long a server may take to serve its first read. This is enough for a restart with a million
/// keys.
const START_LIMIT: Duration = Duration::from_secs(120);
/// The timeout for each probe of a server that's starting.
const PROBE_LIMIT: Duration = Duration::from_secs(2);
/// This determines the resolution of the restart times we measure.
const PROBE_INTERVAL: Duration = Duration::from_millis(2);
/// A server that takes longer than this to stop is killed.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// The Redis binary, which must be on the `PATH`.
const REDIS: &str = "redis-server";
/// How many lines of a server's output to include in an error.
const LOG_TAIL_LINES: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ServerKind {
    /// The server we use as the reference.
    Etcd,
    Quorate,
    /// Included because many services use Redis for their locks.
    Redis,
    /// A server whose only work is handling gRPC and, depending on the mode, a shared fsync. No
    /// server that does the same work can be faster.
    Baseline(baseline_server::Mode, baseline_server::Workers),
}

impl ServerKind {
    /// The baseline that we compare Quorate with. Its puts are durable, and it's fastest with one
    /// worker.
    pub(crate) const BASELINE: Self =
        Self::Baseline(baseline_server::Mode::Fsync, baseline_server::Workers::One);
    /// Every kind of server, with its name on the command line.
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

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, kind)| *kind)
    }

    /// Returns whether this kind of server can run as a cluster. If it can, it also supports users.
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

/// The paths to the binaries and the data, along with the cluster size.
#[derive(Clone, Debug)]
pub(crate) struct Programs {
    /// Empty if etcd isn't being measured.
    pub(crate) etcd: PathBuf,
    pub(crate) quorate: PathBuf,
    /// The parent of all data directories. It must be on a real disk.
    pub(crate) data_root: PathBuf,
    /// The cluster size for etcd and Quorate.
    pub(crate) members: usize,
    /// Whether a server gets a chance to exit on SIGTERM when its trial is over.
    pub(crate) graceful_stop: bool,
}

impl Programs {
    /// Returns the first line of the binary's version output, or the reason the binary couldn't be
    /// run.
    pub(crate) async fn version(&self, kind: ServerKind) -> String {
        let Some(program) = self.path(kind) else {
            return env!("CARGO_PKG_VERSION").to_owned();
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
            Err(error) => format!("failed to run: {error}"),
        }
    }

    /// Returns the path to the binary, or `None` for the baseline, which is built into the
    /// benchmark.
    fn path(&self, kind: ServerKind) -> Option<&Path> {
        match kind {
            ServerKind::Etcd => Some(&self.etcd),
            ServerKind::Quorate => Some(&self.quorate),
            ServerKind::Redis => Some(Path::new(REDIS)),
            ServerKind::Baseline(..) => None,
        }
    }
}

/// Where the members keep their data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    /// Directly under [`Programs::data_root`].
    Shared,
    /// On one emulated disk per member.
    SlowDisks,
}

/// A server under test, which is either a single process or a cluster. Dropping it kills the
/// processes and deletes their data.
pub(crate) struct Server {
    kind: ServerKind,
    // Fields are dropped in order. The processes must exit before `disks` are unmounted, and both
    // must happen before `directory` is deleted.
    members: Vec<Member>,
    storage: Storage,
    /// Each member's disk if we're using [`Storage::SlowDisks`], and empty otherwise.
    disks: Vec<SlowDisk>,
    /// Each member's endpoint, without a token.
    endpoints: Vec<Endpoint>,
    programs: Programs,
    certificate: Certificate,
    /// Both tokens are `None` while authentication is disabled.
    user_token: Option<HeaderValue>,
    root_token: Option<HeaderValue>,
    /// Extra flags that are passed to every process.
    flags: Vec<String>,
    directory: TempDir,
}

impl Server {
    /// Starts a server with an empty data directory, and waits until every member has served a
    /// read.
    ///
    /// # Errors
    ///
    /// Fails if the server can't be run, exits immediately, or doesn't respond in time. The error
    /// includes the last lines of its output.
    pub(crate) async fn start(
        kind: ServerKind,
        programs: &Programs,
        storage: Storage,
    ) -> Result<Self, Failure> {
        fs::create_dir_all(&programs.data_root)?;
        let directory = tempfile::Builder::new()
            .prefix(&format!("{kind}-"))
            .tempdir_in(&programs.data_root)?;
        let certificate = Certificate::in_dir(directory.path())?;
        let mut server = Self {
            kind,
            members: Vec::new(),
            storage,
            disks: Vec::new(),
            endpoints: Vec::new(),
            programs: programs.clone(),
            certificate,
            user_token: None,
            root_token: None,
            flags: Vec::new(),
            directory,
        };
        for _ in 0..server.voters() {
            server.add_member()?;
        }
        server.restart().await?;
        Ok(server)
    }

    /// Adds the users and enables authentication. Endpoints obtained after this call carry a token.
    ///
    /// # Errors
    ///
    /// Fails if the server rejects one of the requests.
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

    pub(crate) fn kind(&self) -> ServerKind {
        self.kind
    }

    /// Returns the first member's endpoint, authenticated as the regular user.
    pub(crate) fn endpoint(&self) -> Endpoint {
        self.endpoint_of(0)
    }

    /// Returns a member's endpoint, authenticated as the regular user. The token may become invalid
    /// when a member restarts.
    pub(crate) fn endpoint_of(&self, member: usize) -> Endpoint {
        self.endpoints[member].with_token(self.user_token.clone())
    }

    /// Returns the endpoints of all voters, authenticated as the regular user.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        (0..self.voters())
            .map(|member| self.endpoint_of(member))
            .collect()
    }

    pub(crate) fn root_endpoint_of(&self, member: usize) -> Endpoint {
        self.endpoints[member].with_token(self.root_token.clone())
    }

    /// Returns the number of voters. They come first in the list of members.
    pub(crate) fn voters(&self) -> usize {
        if self.kind.has_members() {
            self.programs.members
        } else {
            1
        }
    }

    /// Returns the path of the certificate file that clients must trust.
    pub(crate) fn ca_file(&self) -> &Path {
        self.certificate.path()
    }

    /// Returns the total resource usage of all processes.
    ///
    /// # Errors
    ///
    /// Fails if a process has exited.
    pub(crate) fn usage(&self) -> Result<Usage, Failure> {
        let mut sum = Usage::default();
        for member in 0..self.members.len() {
            sum += self.usage_of(member)?;
        }
        Ok(sum)
    }

    /// Returns one member's resource usage.
    ///
    /// # Errors
    ///
    /// Fails if the member's process has exited.
    pub(crate) fn usage_of(&self, member: usize) -> Result<Usage, Failure> {
        Usage::new(self.pid_of(member)?)
    }

    /// Returns the total number of bytes that the processes have written to disk.
    ///
    /// # Errors
    ///
    /// Fails if a process has exited.
    pub(crate) fn written_bytes(&self) -> Result<u64, Failure> {
        (0..self.members.len())
            .map(|member| process::written_bytes(self.pid_of(member)?))
            .sum()
    }

    pub(crate) fn disk_bytes_of(&self, member: usize) -> u64 {
        process::disk_bytes(&self.members[member].data)
    }

    pub(crate) fn disks(&self) -> &[SlowDisk] {
        &self.disks
    }

    /// Kills every process to simulate a crash.
    pub(crate) fn kill(&mut self) {
        for member in self.members.iter_mut().filter(|member| member.is_running()) {
            member.kill();
        }
    }

    /// Stops the processes, killing any that take too long, and returns the elapsed time.
    pub(crate) async fn stop(&mut self) -> Duration {
        let begun = Instant::now();
        for member in 0..self.members.len() {
            self.stop_member(member).await;
        }
        begun.elapsed()
    }

    /// Restarts the processes that have exited, with the same data and addresses. Returns how long
    /// it took until every member had served a linearizable read.
    ///
    /// # Errors
    ///
    /// Fails if a process can't be run, exits, or doesn't respond in time. The caller should fail
    /// the trial.
    pub(crate) async fn restart(&mut self) -> Result<Duration, Failure> {
        let begun = Instant::now();
        for member in 0..self.members.len() {
            self.spawn(member, &[])?;
        }
        self.wait_until_ready().await?;
        Ok(begun.elapsed())
    }

    /// Stops the server and starts it again with these extra flags.
    ///
    /// # Errors
    ///
    /// Fails if the server can't start or doesn't respond in time.
    pub(crate) async fn restart_with(&mut self, flags: &[&str]) -> Result<(), Failure> {
        self.stop().await;
        self.flags = flags.iter().map(ToString::to_string).collect();
        self.restart().await.map(drop)
    }

    /// Returns the server's directory, which is deleted when the server is dropped.
    pub(crate) fn dir(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn programs(&self) -> &Programs {
        &self.programs
    }

    fn pid_of(&self, member: usize) -> Result<u32, Failure> {
        if !self.members[member].is_running() {
            return Err(self.failed("exited unexpectedly"));
        }
        Ok(self.members[member].pid())
    }

    /// Adds a member without starting it, and returns its index.
    fn add_member(&mut self) -> Result<usize, Failure> {
        let number = self.members.len();
        let name = format!("m{}", number + 1);
        let mut data = self.dir().join(&name);
        if self.storage == Storage::SlowDisks {
            self.disks.push(SlowDisk::mount(&data)?);
            data.push("data");
        }
        let mut member = Member::new(&name, data);
        member.use_tls(self.certificate.path(), self.certificate.key_path());
        member.program = self.programs.path(self.kind).map(Path::to_owned);
        let endpoint = Endpoint::new(member.client_address(), &self.certificate)?;
        self.endpoints.push(endpoint);
        self.members.push(member);
        Ok(number)
    }

    /// Waits until every member has either served a linearizable read or replied that it doesn't
    /// support reads.
    async fn wait_until_ready(&mut self) -> Result<(), Failure> {
        let begun = Instant::now();
        for member in 0..self.members.len() {
            loop {
                match tokio::time::timeout(PROBE_LIMIT, self.probe(member)).await {
                    Ok(Ok(()) | Err(Failure::NotOffered(_))) => break,
                    Ok(Err(Failure::Broken(_))) | Err(_) => {}
                }
                if self.members[member].has_ended() {
                    let status = self.members[member].ended().await;
                    return Err(self.failed(&format!("exited with {status}")));
                }
                if begun.elapsed() > START_LIMIT {
                    return Err(self.failed("isn't responding"));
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
        // etcd members lose their tokens when they restart.
        if status.code() == tonic::Code::Unauthenticated {
            self.log_in(member).await?;
        }
        Err(status.into())
    }

    async fn log_in(&mut self, member: usize) -> Result<(), Failure> {
        let anonymous = std::slice::from_ref(&self.endpoints[member]);
        let connections = Connections::open(anonymous, 1).await?;
        self.root_token = Some(users::log_in(&connections, users::ROOT).await?);
        self.user_token = Some(users::log_in(&connections, users::USER).await?);
        Ok(())
    }

    fn failed(&self, what: &str) -> Failure {
        let mut tail = String::new();
        for member in &self.members {
            let log = member.output();
            let lines: Vec<&str> = log.lines().collect();
            tail += &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join(" | ");
        }
        Failure::broken(format!("{} {what}: {tail}", self.kind))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if !self.programs.graceful_stop {
            return;
        }
        let deadline = Instant::now() + STOP_LIMIT;
        for member in self.members.iter_mut().filter(|member| member.is_running()) {
            if !member.has_ended() {
                member.signal(Signal::TERM);
            }
            while !member.has_ended() && Instant::now() < deadline {
                std::thread::sleep(PROBE_INTERVAL);
            }
        }
    }
}
