//! Wraps the user's program. While the program runs, the CLI either holds a lock or message on its
//! behalf, or watches the program's configuration.
//!
//! The program's parent is the watchdog (see `watchdog.rs`), which sends all of the signals. This
//! module tells the watchdog about things that only the wrapper knows: the signals the wrapper has
//! received, session renewals, and the loss of the lock or message.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use dial::uptime;
use rustix::process::{Pid, Signal};
use tokio::process::{Child, Command};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::exit::Exit;
use crate::interrupts::{Interrupt, Interrupts};
use crate::process_tree::{POLL_INTERVAL, ProcessTree};
use crate::session_deletion::SessionDeletion;
use crate::watchdog::{ARGUMENT, own_program};
use crate::watchdog_link::{Deadline, Launch, Link, Order, Program, Report};

/// The time between SIGTERM and SIGKILL for a program that has no session. With a session, the
/// grace period is derived from the TTL.
const GRACE: Duration = Duration::from_secs(3);

/// The signals that users send to terminate a program.
const ENDING_SIGNALS: [Signal; 4] = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM];

/// We send the next deadline update after 1/N of the remaining time has passed, where N is this
/// value. That way, updates are rare while keepalives are succeeding, but a keepalive that succeeds
/// at the last moment still extends the deadline.
const UPDATES_PER_DEADLINE: u32 = 16;
const UPDATE_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Has a single permit, which is needed to reap orphans. See [`without_reaping`].
static REAPING: Semaphore = Semaphore::const_new(1);

/// A handle to the user's program. Dropping it makes the watchdog terminate the program.
pub(crate) struct ChildProcess {
    watchdog: Child,
    link: Link,
    interrupts: Interrupts,
    expiry: Option<Expiry>,
    leftovers: Leftovers,
    /// The processes to kill if the watchdog dies.
    tree: ProcessTree,
    /// The last of the [`ENDING_SIGNALS`] that we received.
    ending: Option<Interrupt>,
    /// The program's outcome. If it exited for several reasons, this reflects the first one we saw.
    result: Option<Result<(), Exit>>,
    /// The session that the watchdog deletes if we're killed. Set this before [`Self::start`].
    pub(crate) deletion: Option<SessionDeletion>,
    /// Whether [`Self::wait`] found that the program never ran.
    pub(crate) has_failed_to_start: bool,
}

/// Tracks the expiry of the session that the program depends on.
pub(crate) struct Expiry {
    pub(crate) ttl: Duration,
    /// Returns the time left until a member may expire the session.
    pub(crate) remaining: Box<dyn Fn() -> Duration + Send + Sync>,
}

/// What happens to the program's descendants when the program exits on its own. After a signal,
/// they're always terminated.
#[derive(Clone, Copy)]
pub(crate) enum Leftovers {
    /// Leave them running, as etcdctl does.
    Keep,
    /// Terminate them, unless they've called `setsid`. A job's workers must not overlap with the
    /// next holder, but a deployment may start a daemon on purpose.
    EndExceptDaemons,
    /// Terminate them if the program failed. A failed program will be run again, and its old
    /// workers would interfere.
    EndAfterFailure,
    /// Always terminate them. A leader's workers must not keep running into the next term.
    End,
}

impl ChildProcess {
    /// Spawns the watchdog and starts catching signals on the program's behalf. `input` will become
    /// the program's stdin.
    ///
    /// If the caller has its own [`Interrupts`], it must check them between this call and
    /// [`Self::start`]. They're the only record of any signals that arrived earlier.
    ///
    /// If `expiry` is given and the watchdog gets killed, this process adopts the watchdog's
    /// orphans, which would otherwise keep running alongside the next holder. So if you pass
    /// `expiry`, any other children must run inside [`without_reaping`], or they'd be mistaken for
    /// orphans.
    pub(crate) fn prepare(
        input: impl AsFd,
        expiry: Option<Expiry>,
        leftovers: Leftovers,
    ) -> Result<Self, Exit> {
        let failed = |error: io::Error| {
            Exit::failed(format!("failed to start the watchdog process: {error}"))
        };
        let interrupts = Interrupts::watch_forwarded().map_err(failed)?;
        let (link, socket) = Link::open(input.as_fd()).map_err(failed)?;
        let path = own_program().ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
        let watchdog = Command::new(path)
            .arg0("quorate")
            .arg(ARGUMENT)
            .stdin(socket)
            .spawn()
            .map_err(failed)?;
        let tree = if expiry.is_some() {
            ProcessTree::adopting()
        } else {
            ProcessTree::default()
        };
        Ok(Self {
            watchdog,
            link,
            interrupts,
            expiry,
            leftovers,
            tree,
            ending: None,
            result: None,
            deletion: None,
            has_failed_to_start: false,
        })
    }

    /// Tells the watchdog to start the program. Call [`Self::wait`] immediately afterward, because
    /// that method extends the deadline and tells you if the program failed to start.
    pub(crate) async fn start(&mut self, program: Program) {
        let deadline = self
            .expiry
            .as_ref()
            .map_or(Deadline::NEVER, Expiry::deadline);
        let launch = Launch {
            program,
            deadline,
            grace: self.grace(),
            deletion: self.deletion.take(),
        };
        self.link.send(launch).await;
    }

    /// Waits until the watchdog has tried to start the program, and returns whether it's running.
    /// Call [`Self::wait`] afterward either way.
    pub(crate) async fn has_started(&mut self) -> bool {
        let report = self.link.receive().await;
        let has_started = matches!(report, Some(Report::Started(_)));
        if let Some(report) = report {
            self.handle(report).await;
        }
        has_started
    }

    /// Waits for the program to exit, forwarding signals to it in the meantime.
    ///
    /// After a terminating signal, the program's descendants are terminated as well. If the
    /// deadline is missed, this returns an error saying that the claim was lost.
    ///
    /// # Cancel safety
    ///
    /// Canceling this method may lose an order to the watchdog. Afterward, you may only call
    /// [`Self::stop`] or [`Self::terminate`].
    pub(crate) async fn wait(&mut self) -> Result<(), Exit> {
        loop {
            match REAPING.try_acquire() {
                Ok(_permit) => self.tree.reap(),
                Err(_) => self.tree.refresh(),
            }
            let interval = self.extend_deadline().await;
            tokio::select! {
                // Check for signals first. Even if Ctrl-C kills the program instantly, we still
                // have to act on it for the program's descendants.
                biased;
                interrupt = self.interrupts.receive() => self.forward(interrupt).await,
                report = self.link.receive::<Report>() => match report {
                    Some(Report::Finished) => break,
                    Some(report) => self.handle(report).await,
                    None => {
                        self.kill_without_watchdog().await;
                        break;
                    }
                },
                () = sleep(interval) => {}
            }
        }
        let _ = self.watchdog.wait().await;
        self.result.take().unwrap_or_else(|| {
            Err(Exit::failed(
                "killed the command because its watchdog process exited unexpectedly",
            ))
        })
    }

    /// Stops the program because its lock or message was lost. Another client may get the lock or
    /// message after `free_in`, so the program and its descendants are terminated before then.
    pub(crate) async fn stop(self, free_in: Duration) {
        let grace = self.grace().min(grace_within(free_in));
        self.terminate(grace).await;
    }

    /// Sends SIGTERM to the program and its descendants, followed by SIGKILL after `grace`.
    pub(crate) async fn terminate(mut self, grace: Duration) {
        self.link.send(Order::Stop { grace }).await;
        let _ = self.wait().await;
    }

    async fn handle(&mut self, report: Report) {
        match report {
            Report::Started(pid) => self.tree.set_program(Pid::from_raw(pid)),
            Report::Failed(reason) => {
                self.has_failed_to_start = true;
                self.result = Some(Err(Exit::failed(reason)));
            }
            Report::Expired => self.result = Some(Err(Exit::expired())),
            Report::Exited(status) => self.exited(ExitStatus::from_raw(status)).await,
            Report::Finished => {}
        }
    }

    fn grace(&self) -> Duration {
        self.expiry
            .as_ref()
            .map_or(GRACE, |expiry| grace_within(expiry.time_to_stop()))
    }

    /// Sends the latest deadline to the watchdog, and returns how long to wait before the next
    /// update.
    async fn extend_deadline(&mut self) -> Duration {
        let Some(deadline) = self.expiry.as_ref().map(Expiry::deadline) else {
            return Duration::MAX;
        };
        self.link.send(Order::Extend(deadline)).await;
        let remaining = deadline.terminate_at.saturating_sub(uptime());
        (remaining / UPDATES_PER_DEADLINE).max(UPDATE_INTERVAL_MIN)
    }

    async fn forward(&mut self, interrupt: Interrupt) {
        if ENDING_SIGNALS.contains(&interrupt.signal) {
            self.ending = Some(interrupt);
        }
        let order = Order::Forward {
            signal: interrupt.signal.as_raw(),
            is_from_terminal: interrupt.is_from_terminal,
        };
        self.link.send(order).await;
    }

    /// Records the program's exit and decides what to do with its descendants.
    async fn exited(&mut self, status: ExitStatus) {
        let mut result = Exit::from_status(status);
        if let Err(exit) = &mut result {
            exit.is_ctrl_c = self.ending == Some(Interrupt::CTRL_C)
                && status.signal() == Some(Signal::INT.as_raw());
        }
        self.result.get_or_insert(result);
        let stop = Order::Stop {
            grace: self.grace(),
        };
        let order = match self.leftovers {
            _ if self.ending.is_some() || status.signal().is_some() => stop,
            Leftovers::Keep => Order::Detach,
            Leftovers::EndExceptDaemons => Order::StopExceptDaemons,
            Leftovers::EndAfterFailure if status.success() => Order::Detach,
            Leftovers::EndAfterFailure | Leftovers::End => stop,
        };
        self.link.send(order).await;
    }

    /// Kills the program and its descendants after the watchdog has died, since nothing would be
    /// left to enforce the deadline.
    async fn kill_without_watchdog(&mut self) {
        // Wait for the watchdog to exit, because its socket closes before its children are
        // reparented to this process.
        let _ = self.watchdog.kill().await;
        // Signals are asynchronous and the caller is about to let the next client in, so we wait
        // for the processes to exit. We limit the wait because in a container, there may be no
        // process to reap zombies.
        let ended = async {
            while self.tree.has_survivors() {
                self.tree.send(Signal::KILL);
                sleep(POLL_INTERVAL).await;
                self.tree.reap();
            }
        };
        let _ = timeout(GRACE, ended).await;
    }
}

impl Expiry {
    /// Returns how much time the program gets to stop. The client abandons a session when a third
    /// of the TTL is left, and we set that third aside for stopping.
    fn time_to_stop(&self) -> Duration {
        self.ttl / 3
    }

    fn deadline(&self) -> Deadline {
        // Read the uptime first. That way, a pause between the two readings makes the deadline
        // earlier, which is safe.
        let now = uptime();
        let expiry = now.saturating_add((self.remaining)());
        let margin = self.time_to_stop();
        Deadline {
            terminate_at: expiry.saturating_sub(margin),
            kill_at: expiry.saturating_sub(margin - grace_within(margin)),
        }
    }
}

/// Runs `task`, which spawns a child and waits for it. In the meantime, we don't reap orphans, since
/// we might discard that child's exit status.
pub(crate) async fn without_reaping<T>(task: impl Future<Output = T>) -> T {
    let _permit = REAPING.acquire().await;
    task.await
}

/// Returns how long to wait between SIGTERM and SIGKILL, given that another client may take over
/// after `free_in`. The rest of `free_in` is left for SIGKILL to take effect.
fn grace_within(free_in: Duration) -> Duration {
    free_in / 5 * 4
}
