//! Runs a real, disposable member for your application's tests.

use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use http::Method;
use parking_lot::Mutex;

use crate::client::{Builder, Quorate};
use crate::error::{Error, Result};
use crate::holder::Holder;
use crate::remote::Remote;

/// A generous TTL and timeout, so that a slow machine or a breakpoint doesn't fail a test.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A member that starts with no data and listens on a free loopback port. It stops and deletes its
/// data when you drop it or your process exits.
#[derive(Debug)]
pub struct Member {
    url: String,
    process: Mutex<Process>,
    is_in_outage: AtomicBool,
}

impl Member {
    /// Starts a member using the binary named by `QUORATE_PROGRAM`, or `quorate` on the `PATH` if
    /// that variable isn't set.
    ///
    /// # Errors
    ///
    /// Fails if the binary is missing or exits.
    pub async fn start() -> io::Result<Self> {
        let program = std::env::var_os("QUORATE_PROGRAM").filter(|program| !program.is_empty());
        Self::start_program(program.unwrap_or_else(|| "quorate".into())).await
    }

    /// Starts a member using the given binary and waits until it's serving requests.
    ///
    /// # Errors
    ///
    /// Fails if the binary is missing or exits.
    pub async fn start_program(program: impl AsRef<OsStr>) -> io::Result<Self> {
        let mut process = Process::spawn(program.as_ref())?;
        let start = move || -> io::Result<Self> {
            Ok(Self {
                url: process.read_reply()?,
                process: Mutex::new(process),
                is_in_outage: AtomicBool::new(false),
            })
        };
        tokio::task::spawn_blocking(start).await?
    }

    /// Returns the URL that clients connect to.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns a builder for a client of this member. It ignores the `QUORATE_*` environment
    /// variables, and sets the TTL and timeout to two minutes.
    pub fn builder(&self) -> Builder {
        Builder::default()
            .endpoints([&self.url])
            .ttl(TIMEOUT)
            .timeout(TIMEOUT)
    }

    /// Returns a new client with the settings from [`Self::builder`].
    pub fn client(&self) -> Quorate {
        self.builder()
            .build()
            .expect("the test member should print a valid URL")
    }

    /// Takes a lock in `client`'s namespace away from its holder, which will notice shortly
    /// afterward.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Invalid`] if the lock isn't held.
    pub async fn lose_lock(&self, client: &Quorate, name: &str) -> Result<()> {
        self.check_reachable()?;
        let lock = Remote::new(client, "locks", name);
        let id = claim_id(&lock, "holder").await?.ok_or_else(|| {
            Error::Invalid(format!("lock {name:?} is not held in this namespace"))
        })?;
        let release = lock.resource.claim_request(Method::DELETE, &id);
        lock.call(release.query("force", "true")).await.map(drop)
    }

    /// Deposes the leader of an election in `client`'s namespace.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Invalid`] if the election has no leader.
    pub async fn lose_leadership(&self, client: &Quorate, name: &str) -> Result<()> {
        self.check_reachable()?;
        let election = Remote::new(client, "elections", name);
        let id = claim_id(&election, "leader").await?.ok_or_else(|| {
            Error::Invalid(format!("election {name:?} has no leader in this namespace"))
        })?;
        let resign = election.resource.claim_request(Method::DELETE, &id);
        election.call(resign).await.map(drop)
    }

    /// Fires a schedule in `client`'s namespace, without waiting for the handler to run.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Invalid`] if the schedule doesn't exist.
    pub async fn fire_tick(&self, client: &Quorate, name: &str) -> Result<()> {
        self.fire_tick_at(client, name, SystemTime::now()).await
    }

    /// Like [`Self::fire_tick`], but tells the handler that the tick was due at `due`. The tick is
    /// still delivered immediately.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Invalid`] if the schedule doesn't exist.
    ///
    /// # Panics
    ///
    /// Panics unless `due` is between the years 1970 and 9999.
    pub async fn fire_tick_at(&self, client: &Quorate, name: &str, due: SystemTime) -> Result<()> {
        self.check_reachable()?;
        match Remote::new(client, "schedules", name).get().await {
            Ok(_) => {}
            Err(Error::Problem(problem)) if problem.status == 404 => {
                return Err(Error::Invalid(format!(
                    "schedule {name:?} does not exist in this namespace"
                )));
            }
            Err(error) => return Err(error),
        }
        let due = humantime::format_rfc3339_seconds(due).to_string();
        let tick = due.replace('Z', ".000Z");
        client.queue(name).send(tick).await.map(drop)
    }

    /// Cuts every client off from the member until you call [`Self::end_outage`]. In the meantime,
    /// the methods that take a client return [`Error::Invalid`].
    ///
    /// # Errors
    ///
    /// Fails if the member has exited.
    pub fn start_outage(&self) -> io::Result<()> {
        self.is_in_outage.store(true, Ordering::Relaxed);
        self.process.lock().send("start-outage")
    }

    /// Lets clients reach the member again, at the same URL and with the same data.
    ///
    /// # Errors
    ///
    /// Fails if the member has exited.
    pub fn end_outage(&self) -> io::Result<()> {
        self.is_in_outage.store(false, Ordering::Relaxed);
        self.process.lock().send("end-outage")
    }

    fn check_reachable(&self) -> Result<()> {
        if self.is_in_outage.load(Ordering::Relaxed) {
            let message = "can't reach the member during an outage; call end_outage first";
            return Err(Error::Invalid(message.to_owned()));
        }
        Ok(())
    }
}

async fn claim_id(remote: &Remote, role: &str) -> Result<Option<String>> {
    let holder: Option<Holder> = remote.get().await?.field(role)?;
    Ok(holder.and_then(|holder| holder.id))
}

/// A running `quorate test-member`.
#[derive(Debug)]
struct Process {
    child: Child,
    replies: BufReader<ChildStdout>,
}

impl Process {
    fn spawn(program: &OsStr) -> io::Result<Self> {
        let mut child = Command::new(program)
            .arg("test-member")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| {
                let message = format!(
                    "failed to run {}: {error}. Get the quorate binary from the release files (see \
                     the install guide, docs/install.md), then add it to PATH or set \
                     QUORATE_PROGRAM to its location",
                    program.display()
                );
                io::Error::new(error.kind(), message)
            })?;
        let replies = BufReader::new(child.stdout.take().expect("stdout should be piped"));
        Ok(Self { child, replies })
    }

    fn send(&mut self, command: &str) -> io::Result<()> {
        if let Some(commands) = &mut self.child.stdin {
            // If the member has exited, reading the reply will tell us why.
            let _ = writeln!(commands, "{command}");
        }
        self.read_reply().map(drop)
    }

    fn read_reply(&mut self) -> io::Result<String> {
        let mut text = String::new();
        if self.replies.read_line(&mut text)? > 0 {
            return Ok(text.trim().to_owned());
        }
        if let Some(errors) = &mut self.child.stderr {
            errors.read_to_string(&mut text)?;
        }
        Err(io::Error::other(format!(
            "the test member exited: {}",
            text.trim()
        )))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This closes stdin first, which tells the member to stop.
        let _ = self.child.wait();
    }
}
