//! Raises the cluster version to the highest one that every member has supported for an hour.
//!
//! Until then, any member can roll back to the previous release. Each time a member starts, it
//! announces the highest cluster version it supports (see `announcement`). The leader is
//! responsible for raising the version, and the hour starts over whenever there's a new leader.

use std::time::Duration;

use consensus::Leadership;
use model::{ClusterVersion, Command, Term};
use tokio::time::{Instant, sleep};

use crate::context::Context;
use crate::lifecycle::announcement::RETRY_AFTER;

/// How long every member must have supported the new version. Upgrade tests use a shorter time.
const SUPPORTED_FOR: Duration = Duration::from_secs(if cfg!(feature = "short-rollback-window") {
    20
} else {
    60 * 60
});

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Raises the cluster version in the background, but only while this member is the leader.
pub(crate) async fn run(context: Context) {
    let mut wait = Wait::default();
    loop {
        // This comes first, since our own announcement is about to replace our old version.
        let members = context.consensus.members();
        wait.has_older_release |= members.iter().any(|member| {
            (ClusterVersion::OLDEST..ClusterVersion::NEWEST)
                .contains(&member.info.max_cluster_version)
        });
        // A new cluster's members aren't ready until it has a version, so don't keep them waiting.
        let is_new = context.reader.cluster_version() == ClusterVersion::default();
        sleep(if is_new { RETRY_AFTER } else { CHECK_INTERVAL }).await;
        let Leadership::Leader { term } = *context.consensus.leadership().borrow() else {
            continue;
        };
        let members = context.consensus.members();
        let supported = members
            .iter()
            .map(|member| member.info.max_cluster_version)
            .min()
            .unwrap_or_default();
        let Some(cluster_version) = wait.check(
            term,
            context.reader.cluster_version(),
            supported,
            Instant::now(),
        ) else {
            continue;
        };
        if let Err(error) = context
            .proposer
            .propose_as_leader(term, Command::RaiseClusterVersion(cluster_version))
            .await
        {
            tracing::warn!(
                %error,
                "failed to upgrade the cluster version to {cluster_version}; will retry"
            );
        }
    }
}

#[derive(Debug, Default)]
struct Wait {
    /// The term, the new cluster version, and when all members began supporting that version.
    supported: Option<(Term, ClusterVersion, Instant)>,
    /// Whether we've ever seen a member that last ran an older release.
    has_older_release: bool,
}

impl Wait {
    /// Returns the version that the cluster can be raised to now, if any. The cluster is currently
    /// at `cluster_version`, and every member supports `supported`.
    fn check(
        &mut self,
        term: Term,
        cluster_version: ClusterVersion,
        supported: ClusterVersion,
        now: Instant,
    ) -> Option<ClusterVersion> {
        // A cluster can run for a long time without a version if one of its members never starts.
        // If an older release was running it, it gets the same hour as any other.
        if cluster_version == ClusterVersion::default() && self.has_older_release {
            return Some(ClusterVersion::OLDEST);
        }
        if supported <= cluster_version {
            self.supported = None;
            return None;
        }
        // A new cluster has no earlier release to roll back to.
        if cluster_version == ClusterVersion::default() {
            return Some(supported);
        }
        let known = self
            .supported
            .filter(|(known_term, known, _)| (*known_term, *known) == (term, supported));
        let since = known.map_or(now, |(.., since)| since);
        self.supported = Some((term, supported, since));
        (now - since >= SUPPORTED_FOR).then_some(supported)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_version_rises_after_one_hour_of_unanimous_support() {
        let mut wait = Wait::default();
        let start = Instant::now();
        let mut inspect = |term, supported, waited: Duration| {
            wait.check(
                Term::new(term),
                ClusterVersion::new(3),
                ClusterVersion::new(supported),
                start + waited,
            )
            .map(ClusterVersion::get)
        };
        assert_eq!(inspect(1, 5, Duration::ZERO), None);
        assert_eq!(inspect(1, 5, SUPPORTED_FOR - CHECK_INTERVAL), None);
        assert_eq!(
            inspect(1, 5, SUPPORTED_FOR),
            Some(5),
            "straight to the highest version"
        );
        assert_eq!(
            inspect(2, 5, SUPPORTED_FOR),
            None,
            "a new leader waits again"
        );
        assert_eq!(
            inspect(2, 3, 2 * SUPPORTED_FOR),
            None,
            "one member went back"
        );
        assert_eq!(inspect(2, 4, 2 * SUPPORTED_FOR), None, "and came again");
        assert_eq!(inspect(2, 4, 3 * SUPPORTED_FOR), Some(4));
        assert_eq!(
            inspect(2, 5, 3 * SUPPORTED_FOR),
            None,
            "another upgrade gets its own hour"
        );
    }

    #[test]
    fn new_cluster_sets_its_version_once_all_members_have_announced_theirs() {
        let mut wait = Wait::default();
        let mut inspect = |supported| {
            wait.check(
                Term::new(1),
                ClusterVersion::default(),
                ClusterVersion::new(supported),
                Instant::now(),
            )
        };
        assert_eq!(inspect(0), None);
        assert_eq!(inspect(2), Some(ClusterVersion::new(2)));
    }

    #[test]
    fn upgraded_cluster_without_a_version_can_still_roll_back() {
        let mut wait = Wait {
            has_older_release: true,
            ..Wait::default()
        };
        let start = Instant::now();
        let mut inspect = |cluster_version, supported, waited| {
            let [cluster_version, supported] =
                [cluster_version, supported].map(ClusterVersion::new);
            wait.check(Term::new(1), cluster_version, supported, start + waited)
                .map(ClusterVersion::get)
        };
        assert_eq!(inspect(0, 0, Duration::ZERO), Some(1));
        assert_eq!(inspect(0, 2, Duration::ZERO), Some(1));
        assert_eq!(inspect(1, 2, Duration::ZERO), None);
        assert_eq!(inspect(1, 2, SUPPORTED_FOR), Some(2));
    }
}
