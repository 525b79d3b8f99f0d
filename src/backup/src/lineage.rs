//! Decides whether a cluster may use a target. An empty or foreign cluster must not push out good
//! backups.

use anyhow::{Result, ensure};
use model::{ClusterId, Revision, Succession};

use crate::Manifest;
use crate::manifest::{hexadecimal, yields_to};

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
        let has_priority = newest.yields_to.contains(&hexadecimal(self.cluster));
        if newest.is_of(self.cluster) || has_priority {
            // An emptied cluster can have its former id. Only the revision shows the loss.
            let own = backups.iter().rfind(|backup| backup.is_of(self.cluster));
            ensure!(
                own.unwrap_or(newest).revision <= self.revision.get(),
                "the target's newest backup has revision {}, but this cluster has only {}: restore \
                 that backup, or choose another target",
                newest.revision,
                self.revision
            );
            return Ok(());
        }
        if self.has_replaced(newest.yields_to.last().unwrap_or(&newest.cluster)) {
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

    /// Whether a confirmed recovery separates this cluster from the ancestor with this id.
    fn has_replaced(&self, id: &str) -> bool {
        let unconfirmed = yields_to(self.cluster, &self.successions);
        self.successions
            .iter()
            .map(|recovery| hexadecimal(recovery.cluster))
            .any(|ancestor| ancestor == id && !unconfirmed.contains(&ancestor))
    }

    /// Whether a backup is of this cluster, and no recovery was confirmed after it.
    pub(crate) fn is_current(&self, backup: &Manifest) -> bool {
        backup.is_of(self.cluster) && backup.yields_to == yields_to(self.cluster, &self.successions)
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

    /// A descendant of cluster 1. Each step has the id of a successor, and whether it is confirmed.
    fn descendant(steps: &[(u64, bool)]) -> Lineage {
        let mut lineage = Lineage {
            cluster: ClusterId::new(1),
            revision: Revision::new(50),
            successions: Vec::new(),
        };
        for &(id, is_confirmed) in steps {
            lineage.successions.push(Succession {
                cluster: lineage.cluster,
                successor: ClusterId::new(id),
                is_confirmed,
                ..Succession::default()
            });
            lineage.cluster = ClusterId::new(id);
        }
        lineage
    }

    fn backup(lineage: &Lineage, revision: i64) -> Manifest {
        Manifest {
            cluster: hexadecimal(lineage.cluster),
            yields_to: yields_to(lineage.cluster, &lineage.successions),
            revision,
            time_ms: 100,
            ..Manifest::default()
        }
    }

    #[test]
    fn the_target_goes_to_the_winner_of_two_histories() {
        let pairs = [
            (descendant(&[]), descendant(&[(2, false)])),
            (descendant(&[]), descendant(&[(2, false), (3, false)])),
            (descendant(&[(2, true)]), descendant(&[])),
            (descendant(&[(2, true)]), descendant(&[(3, false)])),
            (
                descendant(&[(2, true)]),
                descendant(&[(2, true), (3, false)]),
            ),
        ];
        for (case, (winner, loser)) in pairs.iter().enumerate() {
            let backups = [backup(winner, 40), backup(loser, 900)];
            assert!(winner.check(&backups).is_ok(), "{case}");
            let backups = [backup(loser, 40), backup(winner, 40)];
            assert!(loser.check(&backups).is_err(), "{case}");
        }
    }

    #[test]
    fn an_emptied_cluster_does_not_take_the_target_from_its_successor() {
        let emptied = descendant(&[]);
        let backups = [
            backup(&emptied, 60),
            backup(&descendant(&[(2, false)]), 900),
        ];
        assert!(emptied.check(&backups).is_err());
        assert!(emptied.check(&backups[1..]).is_err());
    }

    #[test]
    fn a_confirmation_makes_a_backup_due() {
        let unconfirmed = descendant(&[(2, false)]);
        let newest = backup(&unconfirmed, 50);
        assert!(unconfirmed.is_current(&newest));
        assert!(!descendant(&[(2, true)]).is_current(&newest));
    }
}
