//! Tests reading wait queues through their summaries.

use model::{Command, LeaseId, Op, RangeRequest, Revision, SortOrder, SortTarget};
use proptest::prelude::*;
use recipes::lock::Enqueue;
use recipes::session::Session;

use super::harness::{Harness, delete, grant, lock, put, put_request, read, recipe, revoke, txn};

/// Makes a claim with a new lease, which causes the state machine to index the wait queue.
fn claim(harness: &mut Harness, prefix: &str, lease: i64) {
    harness.ok(grant(lease));
    let session = Session::Existing(LeaseId::new(lease));
    harness.ok(recipe(lock(
        prefix,
        session,
        Enqueue::Enqueue { waiting_max: None },
    )));
}

/// Returns a request for the oldest `limit` keys from `start` to the end of `a/`.
fn first_page(start: &str, limit: i64) -> RangeRequest {
    RangeRequest {
        target: SortTarget::Create,
        order: SortOrder::Ascend,
        ..read(start, "a0").with_limit(limit)
    }
}

/// Asserts that, at every revision, reading `a/` gives the same result as scanning a wider range
/// with the same keys in it.
fn assert_reads_as_a_scan(harness: &Harness) {
    let reader = harness.reader();
    for revision in (1..=reader.revision().get()).map(Revision::new) {
        for count_only in [false, true] {
            let from = |start| RangeRequest {
                count_only,
                ..read(start, "a0").at(revision)
            };
            assert_eq!(
                reader.range(&from("a/")).unwrap(),
                reader.range(&from("a")).unwrap()
            );
        }
        for limit in 1..=5 {
            let page = |start| {
                reader
                    .range(&first_page(start, limit).at(revision))
                    .unwrap()
            };
            assert_eq!(page("a/"), page("a"));
        }
    }
}

#[test]
fn wait_queue_matches_scan_while_growing_and_shrinking() {
    let mut harness = Harness::in_memory();
    harness.put("a/x", "before the index");
    for lease in 1..=6 {
        claim(&mut harness, "a/", lease);
        assert_reads_as_a_scan(&harness);
    }
    harness.flush();
    let others = [put("a/x", "new"), put("a/0", ""), delete("a/", "a0")];
    for command in (1..=6).map(revoke).chain(others) {
        harness.ok(command);
        assert_reads_as_a_scan(&harness);
    }
    claim(&mut harness, "a/", 7);
    let reader = harness.reader();
    assert!(reader.is_first_contender(b"a/", b"a/7", reader.revision()));
    assert_eq!(reader.range(&read("a/", "a/7")).unwrap().count, 0);
    claim(&mut harness, "a/", 3);
    assert!(reader.is_first_contender(b"a/", b"a/7", reader.revision()));
    assert!(!reader.is_first_contender(b"a/", b"a/3", reader.revision()));

    // The inner wait queue displaces the outer one from the index.
    claim(&mut harness, "a/b/", 8);
    assert!(!reader.is_first_contender(b"a/", b"a/7", reader.revision()));
    assert_reads_as_a_scan(&harness);
}

#[test]
fn reading_a_heavily_used_lock_does_not_scan_the_store() {
    let mut harness = Harness::in_memory();
    harness.put("a/x", "");
    harness.flush();
    claim(&mut harness, "a/", 1);
    harness.ok(delete("a/x", "a/y"));
    // The token is dropped right away, so this reader fails whenever it reads from the store.
    let (reader, _) = harness.reader().for_caller();
    reader.range(&read("a", "a0")).unwrap_err();
    assert_eq!(reader.range(&read("a/", "a0")).unwrap().count, 1);
}

#[test]
fn first_page_of_a_changing_queue_reads_only_its_own_keys() {
    let mut harness = Harness::in_memory();
    for lease in 1..=50 {
        claim(&mut harness, "a/", lease);
    }
    for lease in 1..=10 {
        harness.ok(revoke(lease));
        claim(&mut harness, "a/", 50 + lease);
        let reader = harness.reader();
        let before = reader.keys_read();
        let page = reader.range(&first_page("a/", 3)).unwrap();
        assert_eq!((page.kvs.len(), page.more, page.count), (3, true, 50));
        assert_eq!(page.kvs[0].lease, LeaseId::new(lease + 1));
        assert!(reader.keys_read() - before <= 3);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn summary_matches_a_scan_after_any_writes(
        writes in prop::collection::vec((0..12_u8, 0..5_u8), 1..20),
    ) {
        let mut harness = Harness::in_memory();
        claim(&mut harness, "a/", 1);
        let key = |number: u8| format!("a/{number:02}");
        for (number, kind) in writes {
            // Keys that are written together tie, so the later ones here overtake the earlier ones.
            let together = (0..kind).rev().map(|n| Op::Put(put_request(&key(number + n), "v")));
            harness.ok(match kind {
                0 => delete(&key(number), &key(number + 3)),
                _ => Command::Txn(txn(together.collect())),
            });
            assert_reads_as_a_scan(&harness);
        }
    }
}
