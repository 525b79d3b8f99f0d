//! Deposes a leader whose health check keeps failing, and keeps it from campaigning until the check
//! passes again.

use std::fmt::{self, Debug};
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};
use crate::health::{Checker, Health, TOLERANCE};
use crate::held::Grant;
use crate::protocol::context::Context;
use crate::protocol::time::{Limit, RELEASE_WAIT};

#[derive(Clone)]
pub(crate) struct LeaderHealth {
    health: Health,
    /// Has a single permit, which a candidacy keeps until its term's checks are over.
    turns: Arc<Semaphore>,
}

/// The right to campaign, and then to call the health check.
pub(crate) struct Turn {
    health: Health,
    _permit: OwnedSemaphorePermit,
}

impl LeaderHealth {
    pub(crate) fn new(health: Health) -> Self {
        let turns = Arc::new(Semaphore::new(1));
        Self { health, turns }
    }

    /// Waits until the previous term's checks are over.
    pub(crate) async fn turn(&self, limit: Limit) -> Result<Turn> {
        // The checks of a term that has only just ended need a moment to notice.
        let wait = limit.remaining().max(RELEASE_WAIT);
        let Ok(Ok(permit)) = timeout(wait, self.turns.clone().acquire_owned()).await else {
            let reason = "still waiting for the previous term's health check to pass";
            return Err(Error::WaitTimeout(reason.to_owned()));
        };
        Ok(Turn {
            health: self.health.clone(),
            _permit: permit,
        })
    }
}

impl Debug for LeaderHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderHealth").finish_non_exhaustive()
    }
}

impl Turn {
    /// Checks the leader in the background. `stop` ends the checks, even in the middle of a call.
    pub(crate) fn spawn(self, context: Arc<Context>, term: Grant, stop: CancellationToken) {
        tokio::spawn(stop.run_until_cancelled_owned(self.run(context, term)));
    }

    async fn run(self, context: Arc<Context>, term: Grant) {
        let mut checker = Checker::new(self.health.clone(), TOLERANCE);
        let reason = loop {
            tokio::select! {
                biased;
                // Dropping a call wouldn't stop its threads, so it could overlap the next term's.
                _ = term.lost() => return checker.finish_call().await,
                result = checker.pass_within_tolerance() => if let Err(reason) = result {
                    break reason;
                },
            }
        };
        let error = Error::lost(format!("the health check failed: {reason}"));
        term.end_now(error.clone());
        context.report(&term.claim.state.resource, &error);
        // A call that started before the signal says nothing about the leader's health since then.
        checker.finish_call().await;
        checker.until_pass().await;
    }
}
