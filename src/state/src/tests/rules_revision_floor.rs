//! Tests that a revision floor leaves a gap in the revisions while preserving the history.

use model::{ClusterRecord, ClusterVersion, Command, Identity, Proposal, RangeRequest, Revision};

use super::harness::{Harness, compact, put, read};
use crate::check_forwarded;

fn floor(revision: i64) -> Command {
    Command::Cluster(ClusterRecord::RevisionFloor(Revision::new(revision)))
}

/// Checks reads and changes before, inside, and after the gaps, starting at revision `oldest`.
fn assert_history(harness: &Harness, oldest: i64) {
    let reader = harness.reader();
    assert_eq!(reader.revision().get(), 200);
    let cases: [(i64, &str, &[i64]); 6] = [
        (2, "a", &[2, 3, 101, 102]),
        (3, "b", &[3, 101, 102]),
        (50, "b", &[101, 102]),
        (101, "c", &[101, 102]),
        (102, "d", &[102]),
        (200, "d", &[]),
    ];
    for (revision, value, later) in cases.into_iter().filter(|case| case.0 >= oldest) {
        let revision = Revision::new(revision);
        let request = RangeRequest {
            revision,
            ..read("a", "z")
        };
        assert_eq!(reader.range(&request).unwrap().kvs[0].value, value);
        let changes = reader.changes(revision, usize::MAX).unwrap();
        let changed: Vec<_> = changes.iter().map(|change| change.revision.get()).collect();
        assert_eq!(changed, later);
    }
}

#[test]
fn revision_floor_never_lowers_revision() {
    for mut harness in Harness::both() {
        harness.apply([put("k", "a"), put("k", "b"), floor(100), put("k", "c")]);
        harness.apply([floor(7), put("k", "d"), floor(200)]);
        assert_history(&harness, 2);
        harness.flush();
        harness.crash();
        assert_history(&harness, 2);
        harness.ok(compact(50));
        harness.clean();
        assert_history(&harness, 50);
        assert_eq!(harness.put("k", "e").get(), 201);
    }
}

#[test]
fn forwarded_revision_floor_must_be_below_limit() {
    let is_accepted = |identity, revision| {
        let proposal = Proposal {
            id: 1,
            proposed_at_ms: 0,
            budget: Proposal::UNLIMITED,
            identity,
            command: floor(revision),
        };
        check_forwarded(&proposal.encode()).is_ok()
    };
    for identity in [Identity::default(), Identity::cluster()] {
        assert!(is_accepted(identity.clone(), (1 << 52) - 1));
        assert!(!is_accepted(identity, 1 << 52));
    }
}

#[test]
fn gaps_are_recorded_from_cluster_version_2_and_survive_restart() {
    for mut harness in Harness::both() {
        let raise = Command::RaiseClusterVersion;
        harness.apply([raise(ClusterVersion::OLDEST), floor(100)]);
        harness.apply([raise(ClusterVersion::V2), floor(200), floor(150)]);
        harness.flush();
        harness.crash();
        let gaps = harness.reader().revision_gaps();
        let found = [50, 100, 150, 200].map(|revision| gaps.contains(Revision::new(revision)));
        assert_eq!(found, [false, false, true, false]);
    }
}
