//! Implements the watchdog, which is the parent process of the user's program.
//!
//! If the wrapper (`lock`, `elect`, `config exec`, or `queue take`) is killed, suspended, or
//! frozen, it can't terminate the program, so the watchdog does that instead. Otherwise, the
//! program would keep running alongside the next lock holder.
//!
//! The watchdog is this same binary, started with a special argument. It takes its orders from
//! `child_process.rs`, and does three things to stay in control of the program:
//!
//! - It spawns the program itself, so the program is never unwatched.
//! - It moves to its own session, so signals sent to the wrapper's job can't stop or kill it.
//! - On Linux, it becomes a subreaper (`PR_SET_CHILD_SUBREAPER`), so processes that detach from the
//!   program become its children.
//!
//! The watchdog only connects to the cluster to delete the session of a wrapper that was killed.
//! That lets the next holder in, so it requires proof that the wrapper and all of the program's
//! processes are gone. Without proof, the session is left to expire.

use std::fs::File;
use std::io::{self, IsTerminal, Write, stderr};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;

use dial::{sleep_until_uptime, uptime};
use rustix::process::{Pid, Signal, WaitOptions, getppid, kill_process, setsid, wait};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{sleep, timeout};

use crate::interrupts::Interrupts;
use crate::printable;
use crate::process_tree::{POLL_INTERVAL, ProcessTree, has_no_descendants};
use crate::session_deletion::SessionDeletion;
use crate::watchdog_link::{Deadline, Launch, Link, Order, Program, Report};

pub(crate) const ARGUMENT: &str = "--internal-watchdog";

/// How long leftover processes get to become daemons or exit. A script that ends with
/// `setsid daemon &` usually exits before its child has got as far as calling `setsid`.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// The watchdog's state once the program has started.
struct Watchdog {
    /// The program's process ID, or `None` once it has exited.
    program: Option<Pid>,
    tree: ProcessTree,
    deadline: Deadline,
    /// The uptime at which to start stopping the program's leftover processes.
    settles_at: Option<Duration>,
    /// The uptime at which to send SIGKILL, or `None` if we aren't stopping the program.
    kill_at: Option<Duration>,
    /// Whether the wrapper's end of the link is still open.
    has_wrapper: bool,
}

/// Runs the watchdog if this process was started as one. Call this at the start of `main`.
#[must_use]
pub fn run_if_watchdog() -> Option<ExitCode> {
    if std::env::args_os().nth(1)? != ARGUMENT {
        return None;
    }
    let result = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .and_then(|runtime| runtime.block_on(run()));
    Some(match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("Error: failed to start the watchdog process: {error}");
            ExitCode::FAILURE
        }
    })
}

async fn run() -> io::Result<()> {
    let wrapper = getppid();
    let (mut link, input) = Link::accept()?;
    let Some(Launch {
        program,
        deadline,
        grace,
        deletion,
    }) = link.receive().await
    else {
        return Ok(());
    };
    let exits = unix::signal(SignalKind::child())?;
    // A supervisor may first signal every process, and then kill only the wrapper. We install
    // handlers so that those signals don't affect the watchdog.
    let _ignored = Interrupts::watch_forwarded()?;
    if uptime() >= deadline.terminate_at {
        link.send(Report::Expired).await;
    } else {
        let tree = ProcessTree::adopting();
        match spawn(&program, input) {
            Ok(pid) => {
                link.send(Report::Started(pid.as_raw_pid())).await;
                let mut watchdog = Watchdog::new(pid, tree, deadline);
                watchdog.watch(&mut link, exits, grace).await;
                if cfg!(target_os = "linux")
                    && !watchdog.has_wrapper
                    && let Some(deletion) = deletion
                {
                    delete_when_all_are_gone(wrapper, deletion).await;
                }
            }
            Err(error) => link.send(Report::Failed(describe(&program, &error))).await,
        }
    }
    link.send(Report::Finished).await;
    Ok(())
}

/// Deletes the session once the `wrapper` has exited and we have no descendants left.
///
/// A closed link doesn't prove the first, and [`ProcessTree::has_survivors`] doesn't prove the
/// second, since it misses processes that belong to another user. We can't stop those, but they may
/// exit before the session expires.
async fn delete_when_all_are_gone(wrapper: Option<Pid>, deletion: SessionDeletion) {
    let all_are_gone = async {
        while !has_no_descendants() || getppid() == wrapper {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(deletion.ttl, all_are_gone).await.is_ok()
        && let Err(exit) = deletion.send().await
    {
        // `eprintln!` would panic if whoever read our output was killed too.
        let _ = writeln!(
            stderr(),
            "warning: quorate was killed, and its lock or leadership may stay held until its \
             session expires: {}",
            printable::lines(&exit.text.unwrap_or_default())
        );
    }
}

/// Spawns the program and leaves the wrapper's session.
///
/// In a terminal, the program stays in the wrapper's process group, because only the foreground
/// group can read answers to prompts and receive Ctrl-C and Ctrl-Z. Otherwise, the program gets its
/// own group. That way, a signal sent to the wrapper's group reaches the program only once, and
/// doesn't reach the program's children.
fn spawn(program: &Program, input: OwnedFd) -> io::Result<Pid> {
    let has_terminal = input.is_terminal() || File::open("/dev/tty").is_ok();
    let mut command = Command::new(&program.path);
    command
        .args(&program.arguments)
        .envs(program.variables.iter().cloned())
        .stdin(input);
    if !has_terminal {
        setsid()?;
        command.process_group(0);
    }
    let pid = command.spawn().map(|child| Pid::from_child(&child))?;
    if has_terminal {
        // We need a new session rather than just a new group. As long as the program's parent is in
        // the same session, the program's group never becomes orphaned. Ctrl-Z would then stop the
        // program even when there's no shell to resume it (under `ssh -t`, for example).
        let _ = setsid();
    }
    Ok(pid)
}

fn describe(program: &Program, error: &io::Error) -> String {
    let path = program.path.to_string_lossy();
    let hint = if path.contains(' ') {
        "; to run a shell command, use: sh -c '...'"
    } else {
        ""
    };
    format!("{path}: {error}{hint}")
}

impl Watchdog {
    fn new(program: Pid, mut tree: ProcessTree, deadline: Deadline) -> Self {
        tree.set_program(Some(program));
        Self {
            program: Some(program),
            tree,
            deadline,
            settles_at: None,
            kill_at: None,
            has_wrapper: true,
        }
    }

    /// Watches the program until we've stopped it and all of its processes are gone, or until we're
    /// ordered to detach.
    async fn watch(&mut self, link: &mut Link, mut exits: unix::Signal, grace: Duration) {
        loop {
            self.reap(link).await;
            if self.kill_at.is_none() && self.has_settled() {
                self.name_leftovers();
                self.stop(grace);
            }
            if let Some(kill_at) = self.kill_at {
                if self.program.is_none() && !self.tree.has_survivors() {
                    return;
                }
                if uptime() >= kill_at {
                    self.tree.send(Signal::KILL);
                }
            }
            let is_stopping = self.kill_at.is_some();
            tokio::select! {
                // Check for orders first, so that a new deadline that has already arrived wins over
                // the old one.
                biased;
                order = link.receive::<Order>(), if self.has_wrapper => match order {
                    Some(Order::Forward { is_from_terminal: true, .. }) if self.shares_group() => {}
                    Some(Order::Forward { signal, .. }) => self.forward(signal),
                    Some(Order::Extend(deadline)) => self.deadline = self.deadline.max(deadline),
                    Some(Order::Stop { grace }) => self.stop(grace),
                    Some(Order::StopExceptDaemons | Order::Detach) if is_stopping => {}
                    Some(Order::StopExceptDaemons) => {
                        self.tree.spare_daemons();
                        self.settles_at = Some(uptime() + SETTLING_TIME);
                    }
                    Some(Order::Detach) => return,
                    None => {
                        self.has_wrapper = false;
                        self.stop(grace);
                    }
                },
                () = sleep_until_uptime(self.deadline.terminate_at), if !is_stopping => {
                    self.stop(grace);
                    if self.program.is_some() {
                        link.send(Report::Expired).await;
                    }
                }
                _ = exits.recv() => {}
                () = sleep(POLL_INTERVAL), if is_stopping || self.settles_at.is_some() => {}
            }
        }
    }

    /// Reaps every child that has exited, including adopted ones.
    async fn reap(&mut self, link: &mut Link) {
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if self.program == Some(pid) {
                self.program = None;
                link.send(Report::Exited(status.as_raw())).await;
            }
        }
        if self.program.is_none() {
            self.tree.refresh();
        }
    }

    fn has_settled(&self) -> bool {
        self.settles_at
            .is_some_and(|at| uptime() >= at || !self.tree.has_survivors())
    }

    fn name_leftovers(&self) {
        for (pid, name) in self.tree.names() {
            // `eprintln!` would panic if whoever read our output has exited.
            let _ = writeln!(
                stderr(),
                "warning: terminating {} (process {}), which the command left running; use `wait` \
                 to let it finish, or start it with `setsid` to let it outlive the lock",
                printable::line(&name),
                pid.as_raw_nonzero()
            );
        }
    }

    /// Returns `true` if the program is in the wrapper's process group and therefore gets terminal
    /// signals directly. Some programs, such as `timeout`, leave the group.
    fn shares_group(&self) -> bool {
        self.tree.group().is_none()
    }

    fn forward(&self, signal: i32) {
        if let (Some(program), Some(signal)) = (self.program, Signal::from_named_raw(signal)) {
            let _ = kill_process(program, signal);
        }
    }

    /// Starts stopping the program and its descendants, unless we're already doing so. The grace
    /// period is capped by the deadline.
    fn stop(&mut self, grace: Duration) {
        if self.kill_at.is_some() {
            return;
        }
        let now = uptime();
        let kill_at = now.saturating_add(grace).min(self.deadline.kill_at);
        self.kill_at = Some(kill_at);
        if now < kill_at {
            self.tree.send(Signal::TERM);
            // A process that was stopped with Ctrl-Z can't handle SIGTERM until it's continued.
            self.tree.send(Signal::CONT);
        }
    }
}

/// Returns a path or name that can be used to run this binary again.
#[must_use]
pub fn own_program() -> Option<PathBuf> {
    // If an upgrade has replaced the file, this link is the only path that still points to the
    // running version.
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() {
        return Some(link);
    }
    // On Linux, `current_exe` needs `/proc` too. We can fall back to `argv[0]`, which stays valid
    // because we never change the working directory or `PATH`.
    std::env::current_exe()
        .ok()
        .or_else(|| std::env::args_os().next().map(PathBuf::from))
}
