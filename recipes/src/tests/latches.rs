//! Latches: a party with a name counts once.

use std::collections::BTreeSet;

use super::*;
use crate::barrier::latch::PARTIES_AT_ONCE;

const KEY: &str = "/ns/latches/start";
const PARTIES: &str = "/ns/_meta/latches/start/";

/// Commands with any content.
pub(super) fn commands() -> impl Strategy<Value = Command> {
    let set = (bytes(), bytes(), any::<u32>()).prop_map(|(key, parties, count)| SetLatch {
        key,
        parties,
        count,
    });
    let count_down = (bytes(), bytes(), option::of(bytes()))
        .prop_map(|(key, parties, by)| CountDown { key, parties, by });
    prop_oneof![
        set.prop_map(Command::SetLatch),
        count_down.prop_map(Command::CountDown),
        (bytes(), bytes(), any::<bool>()).prop_map(|(key, parties, is_continued)| {
            Command::DropLatch(DropLatch {
                key,
                parties,
                is_continued,
            })
        }),
    ]
}

fn set(ledger: &mut MemoryLedger, count: u32) -> LatchOutcome {
    run(
        ledger,
        SetLatch {
            key: KEY.into(),
            parties: PARTIES.into(),
            count,
        },
    )
}

fn count_down(ledger: &mut MemoryLedger, by: Option<&'static str>) -> LatchOutcome {
    let by = by.map(Bytes::from);
    run(
        ledger,
        CountDown {
            key: KEY.into(),
            parties: PARTIES.into(),
            by,
        },
    )
}

fn status(remaining: u64, count: u64, is_changed: bool) -> LatchOutcome {
    LatchOutcome::Counted {
        remaining,
        count,
        is_changed,
    }
}

#[test]
fn a_latch_cannot_be_one_of_its_own_parties() {
    let key = || Bytes::from(format!("{PARTIES}a"));
    let commands = [
        Command::SetLatch(SetLatch {
            key: key(),
            parties: PARTIES.into(),
            count: 1,
        }),
        Command::CountDown(CountDown {
            key: key(),
            parties: PARTIES.into(),
            by: Some("a".into()),
        }),
        Command::DropLatch(DropLatch {
            key: key(),
            parties: PARTIES.into(),
            is_continued: false,
        }),
    ];
    for command in commands {
        assert_eq!(command.check(), Err(Invalid::RecordContends), "{command:?}");
    }
}

#[test]
fn a_named_party_counts_once_and_an_unnamed_one_every_time() {
    let mut ledger = MemoryLedger::default();
    assert_eq!(count_down(&mut ledger, None), LatchOutcome::Missing);
    assert_eq!(set(&mut ledger, 3), status(3, 3, true));
    assert_eq!(set(&mut ledger, 3), status(3, 3, false));
    assert_eq!(set(&mut ledger, 2), LatchOutcome::Mismatch { count: 3 });
    assert_eq!(count_down(&mut ledger, Some("a")), status(2, 3, true));
    let before = ledger.clone();
    assert_eq!(count_down(&mut ledger, Some("a")), status(2, 3, false));
    assert_eq!(ledger, before);
    assert_eq!(count_down(&mut ledger, None), status(1, 3, true));
    assert_eq!(count_down(&mut ledger, None), status(0, 3, true));
    assert_eq!(
        count_down(&mut ledger, Some("b")),
        status(0, 3, false),
        "an open latch stays open"
    );
    assert_eq!(value(&ledger, KEY).as_deref(), Some("0 3"));
}

#[test]
fn a_latch_that_is_set_up_again_has_forgotten_its_parties() {
    let mut ledger = MemoryLedger::default();
    set(&mut ledger, 2);
    count_down(&mut ledger, Some("a"));
    let drop = DropLatch {
        key: KEY.into(),
        parties: PARTIES.into(),
        is_continued: false,
    };
    assert_eq!(run(&mut ledger, drop.clone()), LatchOutcome::Missing);
    assert!(names(&ledger, "/ns/").is_empty());
    set(&mut ledger, 2);
    assert_eq!(count_down(&mut ledger, Some("a")), status(1, 2, true));
    ledger.delete_range(&KeyRange::Single(KEY.into()));
    set(&mut ledger, 2);
    assert_eq!(
        count_down(&mut ledger, Some("a")),
        status(1, 2, true),
        "the parties of a deleted key do not count"
    );
    run(&mut ledger, drop.clone());
    assert_eq!(
        run(&mut ledger, drop),
        LatchOutcome::Missing,
        "a repetition is safe"
    );
}

#[test]
fn many_parties_are_deleted_in_steps_before_the_next_latch_begins() {
    let mut ledger = MemoryLedger::default();
    set(&mut ledger, LATCH_COUNT_MAX);
    let party = |number: usize| {
        (
            Bytes::from(format!("{PARTIES}{number}")),
            Bytes::new(),
            LeaseId::NONE,
        )
    };
    ledger.put_all((0..=2 * PARTIES_AT_ONCE).map(party));
    let drop = DropLatch {
        key: KEY.into(),
        parties: PARTIES.into(),
        is_continued: false,
    };
    assert_eq!(run(&mut ledger, drop), LatchOutcome::PartiesRemain);
    assert_eq!(set(&mut ledger, 2), LatchOutcome::PartiesRemain);
    assert_eq!(count_down(&mut ledger, None), LatchOutcome::Missing);
    assert_eq!(set(&mut ledger, 2), status(2, 2, true));
    assert!(names(&ledger, PARTIES).is_empty());
}

#[test]
fn a_deletion_in_steps_leaves_a_latch_that_is_created_meanwhile() {
    let mut ledger = MemoryLedger::default();
    set(&mut ledger, LATCH_COUNT_MAX);
    let party = |number: usize| {
        (
            Bytes::from(format!("{PARTIES}{number}")),
            Bytes::new(),
            LeaseId::NONE,
        )
    };
    ledger.put_all((0..=2 * PARTIES_AT_ONCE).map(party));
    let drop = |is_continued| DropLatch {
        key: KEY.into(),
        parties: PARTIES.into(),
        is_continued,
    };
    assert_eq!(run(&mut ledger, drop(false)), LatchOutcome::PartiesRemain);
    assert_eq!(run(&mut ledger, drop(true)), LatchOutcome::PartiesRemain);
    assert_eq!(set(&mut ledger, 2), status(2, 2, true));
    assert_eq!(count_down(&mut ledger, Some("a")), status(1, 2, true));
    let before = ledger.clone();
    assert_eq!(run(&mut ledger, drop(true)), LatchOutcome::Missing);
    assert_eq!(ledger, before);
}

#[test]
fn counts_are_bounded() {
    let with = |count| SetLatch {
        key: KEY.into(),
        parties: PARTIES.into(),
        count,
    };
    assert_eq!(with(LATCH_COUNT_MAX).check(), Ok(()));
    for count in [0, LATCH_COUNT_MAX + 1] {
        assert_eq!(with(count).check(), Err(Invalid::CountOutOfRange));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_remaining_count_is_the_count_less_the_parties(by in vec(0..6_usize, 0..20)) {
        let mut ledger = MemoryLedger::default();
        set(&mut ledger, 4);
        let mut counted = BTreeSet::new();
        for party in by {
            if counted.len() < 4 {
                counted.insert(party);
            }
            let name = ["a", "b", "c", "d", "e", "f"][party];
            let LatchOutcome::Counted { remaining, .. } = count_down(&mut ledger, Some(name)) else {
                panic!("it stands")
            };
            prop_assert_eq!(remaining, 4 - counted.len() as u64);
        }
    }
}
