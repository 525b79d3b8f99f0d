//! Runs the script for `elect --health`.
//!
//! The SDK calls it during a term and decides when the leader has to go. The SDK also waits for it
//! to pass after such a term, but it can't remember that across a restart, and `elect` with a
//! command always exits after one term. So we wait for a pass before the first campaign too.

use std::time::{Duration, Instant};

use client::BoxError;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::child_process::without_reaping;
use crate::exit::Exit;
use crate::printable;
use crate::recipes::role::{Role, variables};
use crate::recipes::script::check_health;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

const BEFORE_COMMAND: &str = "note: the command hasn't started yet; if the check needs it, begin \
     the script with: [ -z \"$LOCK_TOKEN\" ] ||";

#[derive(Clone)]
pub(super) struct LeaderHealth {
    pub(super) script: String,
    pub(super) has_command: bool,
    pub(super) role: watch::Receiver<Role>,
    pub(super) ttl: Duration,
}

impl LeaderHealth {
    /// Runs the script until it passes, or until `wait` has run out. It always runs at least once.
    pub(super) async fn until_pass(&self, wait: Duration) -> Result<(), Exit> {
        let began = Instant::now();
        let mut has_explained = false;
        while let Err(error) = self.clone().check().await {
            let reason = printable::line(&error.to_string());
            let remaining = wait.saturating_sub(began.elapsed());
            if remaining.is_zero() {
                return Err(Exit::failed(format!(
                    "didn't campaign because the health check failed: {reason}"
                )));
            }
            if !has_explained {
                eprintln!("waiting for the health check to pass before campaigning: {reason}");
                if self.has_command {
                    eprintln!("{BEFORE_COMMAND}");
                }
                has_explained = true;
            }
            sleep(RETRY_INTERVAL.min(remaining)).await;
        }
        Ok(())
    }

    /// Runs the script once. A command that's shutting down isn't unhealthy, so it passes
    /// instead, unless it's taking longer than the TTL.
    pub(super) async fn check(mut self) -> Result<(), BoxError> {
        let variables = variables(self.role.borrow().grant());
        let is_leaving = |role: &Role| matches!(role, Role::Leaving(_));
        let leaving = async { drop(self.role.wait_for(is_leaving).await) };
        tokio::select! {
            biased;
            () = leaving => {}
            result = without_reaping(check_health(self.script, variables)) => return result,
        }
        if matches!(*self.role.borrow(), Role::Leaving(since) if since.elapsed() > self.ttl) {
            return Err("the command hasn't exited since it was told to stop".into());
        }
        Ok(())
    }
}
