//! Raises the cluster's level: the leader does so after all members have supported the next level
//! for an hour. Until then, each member can return to the previous release.
//!
//! Members announce their newest level at each start (`announcement`). A new leader starts the hour
//! again.

use std::time::Duration;

use consensus::Leadership;
use model::{Command, Level, Term};
use tokio::time::{Instant, sleep};

use crate::context::Context;

/// Time for which all members must have supported the next level. It is shorter in tests of an
/// update.
const SUPPORTED_FOR: Duration = Duration::from_secs(if cfg!(feature = "next-release") {
    20
} else {
    60 * 60
});

/// Interval of the checks.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Raises the level in the background while this member leads.
pub(crate) async fn run(context: Context) {
    let mut wait = Wait::default();
    loop {
        sleep(LOOK_INTERVAL).await;
        let Leadership::Leader { term } = *context.consensus.leadership().borrow() else {
            continue;
        };
        let members = context.consensus.members();
        let supported = members
            .iter()
            .map(|member| member.info.newest_level)
            .min()
            .unwrap_or_default();
        let Some(level) = wait.look(term, context.reader.level(), supported, Instant::now()) else {
            continue;
        };
        if let Err(error) = context
            .proposer
            .propose_as_leader(term, Command::RaiseLevel(level))
            .await
        {
            tracing::warn!(%error, "the cluster did not move to level {level}, will try again");
        }
    }
}

/// The term and the next level, and since when all members have supported it.
#[derive(Debug, Default)]
struct Wait(Option<(Term, Level, Instant)>);

impl Wait {
    /// Returns the level to which the cluster can be raised now. It is at `level`, and all members
    /// support `supported`.
    fn look(&mut self, term: Term, level: Level, supported: Level, now: Instant) -> Option<Level> {
        if supported <= level {
            self.0 = None;
            return None;
        }
        // A new cluster has no release to go back to.
        if level == Level::default() {
            return Some(supported);
        }
        let next = level.next();
        let known = self
            .0
            .filter(|(known_term, known_next, _)| (*known_term, *known_next) == (term, next));
        let since = known.map_or(now, |(.., since)| since);
        self.0 = Some((term, next, since));
        (now - since >= SUPPORTED_FOR).then_some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_level_comes_when_all_members_have_supported_it_for_an_hour() {
        let mut wait = Wait::default();
        let start = Instant::now();
        let mut look = |term, supported, waited: Duration| {
            wait.look(
                Term::new(term),
                Level::new(3),
                Level::new(supported),
                start + waited,
            )
            .map(Level::get)
        };
        assert_eq!(look(1, 5, Duration::ZERO), None);
        assert_eq!(look(1, 5, SUPPORTED_FOR - LOOK_INTERVAL), None);
        assert_eq!(look(1, 5, SUPPORTED_FOR), Some(4), "one level at a time");
        assert_eq!(look(2, 5, SUPPORTED_FOR), None, "a new leader waits again");
        assert_eq!(look(2, 3, 2 * SUPPORTED_FOR), None, "one member went back");
        assert_eq!(look(2, 4, 2 * SUPPORTED_FOR), None, "and came again");
        assert_eq!(look(2, 4, 3 * SUPPORTED_FOR), Some(4));
    }

    #[test]
    fn a_new_cluster_gets_its_level_as_soon_as_all_members_have_announced_theirs() {
        let mut wait = Wait::default();
        let mut look = |supported| {
            wait.look(
                Term::new(1),
                Level::default(),
                Level::new(supported),
                Instant::now(),
            )
        };
        assert_eq!(look(0), None);
        assert_eq!(look(2), Some(Level::new(2)));
    }
}
