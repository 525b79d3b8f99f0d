//! Tests how declarations and overrides decide a semaphore's limit.

use super::*;
use crate::Command;
use crate::testing::MemoryLedger;
use crate::tests::{run, value};

const KEY: &str = "limit";

fn set(ledger: &mut MemoryLedger, limit: u32, if_absent: bool) {
    let command = SetLimit {
        prefix: "claims/".into(),
        key: KEY.into(),
        limit,
        if_absent,
    };
    run(ledger, command);
}

fn command(change: LimitChange) -> ChangeLimit {
    ChangeLimit {
        prefix: "claims/".into(),
        key: KEY.into(),
        change,
    }
}

fn declare(ledger: &mut MemoryLedger, limit: u32) {
    run(ledger, command(LimitChange::Declare { limit }));
}

fn clear(ledger: &mut MemoryLedger) {
    run(ledger, command(LimitChange::ClearOverride));
}

/// Returns the limit in effect, the declared limit, and the override.
fn limits(ledger: &MemoryLedger) -> (u32, Option<u32>, Option<u32>) {
    let Record { current, sources } = Record::get(ledger, &KEY.into()).unwrap().unwrap();
    let declared = sources.declared_limit;
    (current.limit, declared, sources.override_limit)
}

/// Returns an upgraded ledger whose limit was stored at cluster version 1.
fn upgraded(limit: u32) -> MemoryLedger {
    let mut ledger = MemoryLedger::default();
    ledger.cluster_version = ClusterVersion::OLDEST;
    set(&mut ledger, limit, false);
    ledger.cluster_version = ClusterVersion::V2;
    ledger
}

#[test]
fn latest_declaration_sets_limit_and_repeat_writes_nothing() {
    let mut ledger = MemoryLedger::default();
    for limit in [4, 1, 0, 4] {
        declare(&mut ledger, limit);
        assert_eq!(limits(&ledger), (limit, Some(limit), None));
    }
    let revision = Ledger::revision(&ledger);
    declare(&mut ledger, 4);
    clear(&mut ledger);
    set(&mut ledger, 9, true);
    assert_eq!(Ledger::revision(&ledger), revision);
}

#[test]
fn override_wins_until_cleared_even_if_it_equals_a_declaration() {
    let mut ledger = MemoryLedger::default();
    declare(&mut ledger, 4);
    set(&mut ledger, 4, false);
    for limit in [4, 2] {
        declare(&mut ledger, limit);
        assert_eq!(limits(&ledger), (4, Some(limit), Some(4)));
    }
    clear(&mut ledger);
    assert_eq!(limits(&ledger), (2, Some(2), None));
}

#[test]
fn clearing_does_nothing_without_declaration() {
    let mut ledger = MemoryLedger::default();
    clear(&mut ledger);
    assert_eq!(value(&ledger, KEY), None);
    set(&mut ledger, 3, false);
    clear(&mut ledger);
    assert_eq!(limits(&ledger), (3, None, Some(3)));
}

#[test]
fn old_limit_follows_code_that_agreed_with_it() {
    let mut ledger = upgraded(4);
    declare(&mut ledger, 4);
    declare(&mut ledger, 1);
    assert_eq!(limits(&ledger), (1, Some(1), None));
}

#[test]
fn old_limit_becomes_override_if_code_disagrees() {
    let mut ledger = upgraded(0);
    declare(&mut ledger, 4);
    assert_eq!(limits(&ledger), (0, Some(4), Some(0)));
}

#[test]
fn cluster_version_1_neither_reads_nor_writes_sources() {
    let mut ledger = MemoryLedger::default();
    ledger.cluster_version = ClusterVersion::OLDEST;
    let forged = r#"{"limit":4,"declared_limit":2}"#;
    ledger.put_all([(KEY.into(), forged.into(), LeaseId::NONE)]);
    set(&mut ledger, 4, false);
    assert_eq!(value(&ledger, KEY).unwrap(), forged);
    set(&mut ledger, 3, false);
    assert_eq!(value(&ledger, KEY).unwrap(), r#"{"limit":3,"settled":0}"#);
}

/// These bytes stay in logs and stores forever, so never update the expected values.
#[test]
fn command_and_record_encodings_are_stable() {
    let encoded = |change| Command::from(command(change)).encode();
    assert_eq!(
        encoded(LimitChange::Declare { limit: 4 }).as_ref(),
        b"\x0b\x07\0\0\0claims/\x05\0\0\0limit\0\x04\0\0\0"
    );
    assert_eq!(
        encoded(LimitChange::ClearOverride).as_ref(),
        b"\x0b\x07\0\0\0claims/\x05\0\0\0limit\x01"
    );
    let mut ledger = upgraded(0);
    declare(&mut ledger, 4);
    assert_eq!(
        value(&ledger, KEY).unwrap(),
        r#"{"limit":0,"settled":0,"declared_limit":4,"override_limit":0}"#
    );
}
