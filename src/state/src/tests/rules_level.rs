//! The rules for the cluster's level: it only rises, and builds that do not support it stop.

use model::{Command, Identity, Level, Proposal};

use super::rig::{Rig, entry};
use crate::{Fault, ForwardError, Outcome, check_forwarded};

#[test]
fn the_level_only_rises_and_is_kept() {
    for mut rig in Rig::both() {
        assert_eq!(rig.reader().level(), Level::default());
        for level in [Level::NEWEST, Level::OLDEST] {
            assert_eq!(rig.ok(Command::RaiseLevel(level)), Outcome::Nothing);
            assert_eq!(rig.reader().level(), Level::NEWEST);
        }
        rig.flush();
        rig.restart();
        assert_eq!(rig.reader().level(), Level::NEWEST);
    }
}

#[test]
fn a_build_ends_where_the_log_goes_beyond_its_levels() {
    let mut rig = Rig::in_memory();
    let beyond = entry(0, Command::RaiseLevel(Level::NEWEST.next()));
    assert!(matches!(
        rig.machine().apply(vec![beyond]),
        Err(Fault::UnsupportedLevel(_))
    ));
}

#[test]
fn no_member_forwards_a_change_of_the_level() {
    for identity in [Identity::default(), Identity::cluster()] {
        let command = Command::RaiseLevel(Level::NEWEST);
        let forwarded = Proposal {
            id: 1,
            proposed_at_ms: 0,
            has_turn: false,
            identity,
            command,
        }
        .encode();
        assert_eq!(check_forwarded(&forwarded), Err(ForwardError::OfTheCluster));
    }
}
