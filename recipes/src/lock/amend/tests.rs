//! Changes of a claim's description.

use model::LeaseId;

use super::*;
use crate::lock::ended;
use crate::testing::MemoryLedger;

const LEASE: LeaseId = LeaseId::new(1);
const POSITION: &str = "/a/rw-locks/a/write/1";
const RECORD: &str = "/a/_meta/rw-locks/a/1";

#[test]
fn a_change_needs_the_token_of_the_claim() {
    let mut ledger = with_writer();
    let current = ledger.latest();
    let before = ledger.clone();
    assert_eq!(
        ledger.run(amend(RECORD, Some(current.next()))),
        AmendOutcome::Stale { current }
    );
    assert_eq!(ledger, before);

    assert_eq!(
        ledger.run(amend(RECORD, Some(current))),
        AmendOutcome::Amended
    );
    let record = ClaimRecord::from_kv(&ledger.get(RECORD.as_bytes()).unwrap().unwrap());
    assert_eq!(record.meta, Some(serde_json::json!({"a": 1})));
    assert_eq!(record.key.as_deref(), Some(POSITION));
}

#[test]
fn a_change_of_a_claim_that_has_ended_writes_nothing() {
    let mut ledger = with_writer();
    ledger.delete_all(&[POSITION.into()]);
    let delayed = "/a/locks/delayed/1";
    ledger.put_all([(delayed.into(), ended(b""), LEASE)]);
    let before = ledger.clone();
    for record in [RECORD, delayed, "/a/locks/released/1"] {
        assert_eq!(
            ledger.run(amend(record, None)),
            AmendOutcome::NotHeld,
            "{record}"
        );
        assert_eq!(ledger, before, "{record}");
    }
}

#[test]
fn a_description_must_be_json() {
    let bad = Amend {
        meta: "{".into(),
        ..amend(RECORD, None)
    };
    assert_eq!(bad.check(), Err(Invalid::Meta));
}

fn with_writer() -> MemoryLedger {
    let mut ledger = MemoryLedger::default();
    assert!(ledger.grant(LEASE, 10));
    let record = ClaimRecord {
        key: Some(POSITION.into()),
        ..ClaimRecord::default()
    };
    ledger.put_all([
        (POSITION.into(), Bytes::new(), LEASE),
        (RECORD.into(), record.write(), LEASE),
    ]);
    ledger
}

fn amend(record: &'static str, token: Option<Revision>) -> Amend {
    Amend {
        record: record.into(),
        token,
        meta: r#"{"a":1}"#.into(),
    }
}
