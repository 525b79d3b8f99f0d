//! Tests the smaller recipes, and checks that each command has a unique encoding and that invalid
//! commands are rejected.

mod barriers;
mod counters;
mod groups;
mod queues;
mod schedules;
mod stored_keys;

use bytes::Bytes;
use model::{KeyRange, KeyValue, LeaseId, Revision};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::barrier::*;
use crate::counter::*;
use crate::group::*;
use crate::queue::*;
use crate::schedule::*;
use crate::session::{NoSession, OpenSession, Session, SessionRecord};
use crate::testing::MemoryLedger;
use crate::{Command, Invalid, Ledger, Recipe};

pub(super) fn lease(id: i64) -> LeaseId {
    LeaseId::new(id)
}

pub(super) fn existing(id: i64) -> Session {
    Session::Existing(lease(id))
}

/// Returns a request for a plain lease with no session record.
pub(super) fn opening(id: i64) -> OpenSession {
    OpenSession {
        lease: lease(id),
        ttl: 10,
        record: None,
    }
}

pub(super) fn with_record(id: i64, key: &str) -> Session {
    let record = SessionRecord {
        key: key.to_owned().into(),
        value: Bytes::new(),
    };
    Session::New(OpenSession {
        record: Some(record),
        ..opening(id)
    })
}

pub(super) fn with_leases(count: i64) -> MemoryLedger {
    let mut ledger = MemoryLedger::default();
    assert!((1..=count).all(|id| ledger.grant(lease(id), 10)));
    ledger
}

/// Runs a recipe, and checks that it has the same result on a member that has just restarted.
pub(super) fn run<R: Recipe + Clone>(ledger: &mut MemoryLedger, recipe: R) -> R::Outcome
where
    R::Outcome: PartialEq + std::fmt::Debug,
{
    let mut restarted = ledger.restarted();
    let outcome = ledger.run(recipe.clone());
    assert_eq!(restarted.run(recipe), outcome);
    assert_eq!(restarted, *ledger);
    outcome
}

pub(super) fn names(ledger: &MemoryLedger, prefix: &'static str) -> Vec<String> {
    let below = KeyRange::prefix(prefix.into());
    ledger
        .range(&below)
        .map(|kv| String::from_utf8(kv.key[prefix.len()..].to_vec()).unwrap())
        .collect()
}

pub(super) fn value(ledger: &MemoryLedger, key: &'static str) -> Option<String> {
    let range = KeyRange::Single(key.into());
    ledger
        .range(&range)
        .next()
        .map(|kv| String::from_utf8(kv.value.to_vec()).unwrap())
}

fn bytes() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..20).prop_map(Bytes::from)
}

fn open_strategy() -> impl Strategy<Value = OpenSession> {
    let record = (bytes(), bytes()).prop_map(|(key, value)| SessionRecord { key, value });
    (any::<i64>(), any::<i64>(), option::of(record)).prop_map(|(id, ttl, record)| OpenSession {
        lease: lease(id),
        ttl,
        record,
    })
}

fn session() -> impl Strategy<Value = Session> {
    prop_oneof![
        any::<i64>().prop_map(existing),
        open_strategy().prop_map(Session::New)
    ]
}

fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        barriers::commands(),
        counters::commands(),
        groups::commands(),
        queues::commands(),
        schedules::commands(),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn command_encoding_round_trips_and_rejects_truncation(command in command(), more: u8) {
        let encoded = command.encode();
        for length in 0..encoded.len() {
            prop_assert!(Command::decode(encoded.slice(..length)).is_err());
        }
        prop_assert!(Command::decode([&encoded[..], &[more]].concat().into()).is_err());
        prop_assert_eq!(Command::decode(encoded), Ok(command));
    }

    /// Whatever the state, a command must never fail the ledger's checks, for example by writing
    /// the same key twice.
    #[test]
    fn arbitrary_commands_preserve_ledger_invariants(
        commands in vec(command(), 1..20),
        values in vec((bytes(), bytes()), 0..8),
        leases in vec(any::<i64>(), 0..4),
    ) {
        let mut ledger = MemoryLedger::default();
        for id in leases {
            ledger.grant(lease(id), 10);
        }
        for (key, value) in values {
            if !key.is_empty() {
                ledger.put_all([(key, value, LeaseId::NONE)]);
            }
        }
        for command in commands {
            ledger.apply(&command);
        }
    }
}

/// These bytes stay in the log forever, so never update the expected values. If an encoding has to
/// change, give it a new tag.
#[test]
fn command_encoding_is_stable() {
    let form = |command: Command| command.encode();
    let arrive = Arrive {
        prefix: "d/".into(),
        party: "p".into(),
        count: 3,
        round: 2,
        ttl: None,
    };
    assert_eq!(
        form(Command::Arrive(arrive)).as_ref(),
        b"\x2d\x02\0\0\0d/\x01\0\0\0p\x03\0\0\0\x02\0\0\0\0\0\0\0\0"
    );
    let increment = Increment {
        key: "c".into(),
        by: -1,
        min: Some(0),
        max: None,
    };
    assert_eq!(
        form(Command::Increment(increment)).as_ref(),
        b"\x20\x01\0\0\0c\xff\xff\xff\xff\xff\xff\xff\xff\x01\0\0\0\0\0\0\0\0\0"
    );
    let settle = Settle {
        message: "m".into(),
        hold: "h".into(),
        token: Revision::new(5),
        verdict: Verdict::Return { delay: None },
    };
    assert_eq!(
        form(Command::Settle(settle)).as_ref(),
        b"\x25\x01\0\0\0m\x01\0\0\0h\x05\0\0\0\0\0\0\0\x01\0"
    );
}
