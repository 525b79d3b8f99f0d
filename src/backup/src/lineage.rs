//! Decides whether a cluster may use a target. An empty or foreign cluster must not push out good
//! backups.

use anyhow::{Result, ensure};
use model::{ClusterId, Revision, Succession};

use crate::Manifest;

/// A cluster and its past.
pub(crate) struct Lineage {
    pub(crate) cluster: ClusterId,
    pub(crate) revision: Revision,
    /// The recoveries that have led to it.
    pub(crate) successions: Vec<Succession>,
}

impl Lineage {
    /// Fails unless the cluster continues these backups, which are sorted from old to new.
    pub(crate) fn check(&self, backups: &[Manifest]) -> Result<()> {
        let Some(newest) = backups.last() else {
            return Ok(());
        };
        if newest.is_of(self.cluster) {
            ensure!(
                newest.revision <= self.revision.get(),
                "the target's newest backup has revision {}, but this cluster has only {}: restore \
                 that backup, or choose another target",
                newest.revision,
                self.revision
            );
            return Ok(());
        }
        // A backup after the recovery shows that another cluster still uses the target.
        let is_recovered_since = self
            .successions
            .iter()
            .any(|recovery| recovery.time_ms >= newest.time_ms);
        ensure!(
            is_recovered_since && backups.iter().any(|backup| self.owns(backup)),
            "the target's newest backup is of another cluster, {}: restore that backup, or choose \
             another target",
            newest.cluster
        );
        Ok(())
    }

    /// Whether a backup is of this cluster, or of one from which it was recovered.
    pub(crate) fn owns(&self, backup: &Manifest) -> bool {
        let mut ancestors = self.successions.iter().map(|recovery| recovery.cluster);
        backup.is_of(self.cluster) || ancestors.any(|cluster| backup.is_of(cluster))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether cluster 2 at revision 50, which was restored from cluster 1 at time 100, may
    /// continue backups with these clusters, revisions and times.
    fn continues(backups: &[(&str, i64, u64)]) -> bool {
        let lineage = Lineage {
            cluster: ClusterId::new(2),
            revision: Revision::new(50),
            successions: vec![Succession {
                cluster: ClusterId::new(1),
                last: Default::default(),
                time_ms: 100,
                name: String::new(),
                successor: ClusterId::new(2),
                revision: Revision::new(40),
                ..Succession::default()
            }],
        };
        let manifest = |&(cluster, revision, time_ms): &(&str, _, _)| Manifest {
            cluster: cluster.to_owned(),
            revision,
            time_ms,
            ..Manifest::default()
        };
        let backups: Vec<_> = backups.iter().map(manifest).collect();
        lineage.check(&backups).is_ok()
    }

    #[test]
    fn a_cluster_continues_only_its_own_past() {
        assert!(continues(&[]));
        assert!(continues(&[("2", 50, 200)]));
        assert!(!continues(&[("2", 51, 200)]), "it has lost writes");
        assert!(!continues(&[("3", 1, 90)]), "a foreign target");
        assert!(continues(&[("1", 70, 90)]), "restored from an older backup");
        assert!(
            continues(&[("1", 9, 80), ("3", 70, 90)]),
            "a second restore"
        );
        assert!(!continues(&[("1", 9, 110)]), "the old cluster is alive");
        assert!(!continues(&[("2", 45, 110), ("3", 70, 120)]), "replaced");
    }
}
