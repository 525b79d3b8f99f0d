//! The rules for the cluster version: it only rises, and builds that do not support it stop.

use model::{ClusterVersion, Command, Identity, Proposal};

use super::harness::{Harness, entry};
use crate::{Fault, ForwardError, Outcome, check_forwarded};

#[test]
fn the_cluster_version_only_rises_and_is_kept() {
    for mut harness in Harness::both() {
        assert_eq!(
            harness.reader().cluster_version(),
            ClusterVersion::default()
        );
        for cluster_version in [ClusterVersion::NEWEST, ClusterVersion::OLDEST] {
            assert_eq!(
                harness.ok(Command::RaiseClusterVersion(cluster_version)),
                Outcome::Nothing
            );
            assert_eq!(harness.reader().cluster_version(), ClusterVersion::NEWEST);
        }
        harness.flush();
        harness.restart();
        assert_eq!(harness.reader().cluster_version(), ClusterVersion::NEWEST);
    }
}

#[test]
fn a_build_ends_where_the_log_goes_beyond_its_cluster_versions() {
    let mut harness = Harness::in_memory();
    let beyond = entry(
        0,
        Command::RaiseClusterVersion(ClusterVersion::NEWEST.next()),
    );
    assert!(matches!(
        harness.machine().apply(vec![beyond]),
        Err(Fault::UnsupportedClusterVersion(_))
    ));
}

#[test]
fn no_member_forwards_a_change_of_the_cluster_version() {
    for identity in [Identity::default(), Identity::cluster()] {
        let command = Command::RaiseClusterVersion(ClusterVersion::NEWEST);
        let forwarded = Proposal {
            id: 1,
            proposed_at_ms: 0,
            budget: Proposal::UNLIMITED,
            identity,
            command,
        }
        .encode();
        assert_eq!(check_forwarded(&forwarded), Err(ForwardError::OfTheCluster));
    }
}
