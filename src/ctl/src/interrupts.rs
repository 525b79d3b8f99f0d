//! Signals that end the program: SIGTERM, SIGHUP and SIGINT.

use std::future::pending;
use std::process::Command;

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind, signal};

use crate::exit::Exit;

/// Receives the signals from its creation on, so that none is lost.
pub(crate) struct Interrupts {
    terminate: unix::Signal,
    interrupt: unix::Signal,
    /// None: the program runs under nohup(1).
    hang_up: Option<unix::Signal>,
}

impl Interrupts {
    pub(crate) fn watch() -> Result<Self, Exit> {
        let watch = |kind| signal(kind).map_err(|error| Exit::io(&error));
        // A handler would replace the setting of nohup, also for the user's program.
        let hang_up = if ignores_hang_up() {
            None
        } else {
            Some(watch(SignalKind::hangup())?)
        };
        Ok(Self {
            terminate: watch(SignalKind::terminate())?,
            interrupt: watch(SignalKind::interrupt())?,
            hang_up,
        })
    }

    /// Waits for the next of these signals.
    pub(crate) async fn next(&mut self) -> Signal {
        let hang_up = async {
            match &mut self.hang_up {
                Some(signal) => signal.recv().await,
                None => pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => Signal::TERM,
            _ = hang_up => Signal::HUP,
            _ = self.interrupt.recv() => Signal::INT,
        }
    }
}

/// Whether this process ignores SIGHUP. Linux shows the ignored signals as a bit mask.
fn ignores_hang_up() -> bool {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else {
        // A child inherits the setting, so it survives the signal only if this process ignores it.
        let probe = Command::new("/bin/sh")
            .args(["-c", "kill -HUP $$"])
            .status();
        return probe.is_ok_and(|status| status.success());
    };
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 != 0)
}
