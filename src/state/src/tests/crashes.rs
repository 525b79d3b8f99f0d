//! Tests the state after a crash at every possible point.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use model::{Command, Op, Revision};

use super::harness::{Harness, compact, delete, entry, grant, put, put_leased, read, revoke, txn};
use crate::storage::{Edit, PARTITION_STARTS, partition_of};
use crate::{
    Entry, Fault, Machine, MemoryLocation, MemoryStorage, Options, Payload, Storage, View,
};

/// A storage backend that fails the nth ingestion and every one after it. `partitions` is how many
/// partitions get written before the failure.
struct Failing {
    inner: MemoryStorage,
    left: AtomicUsize,
    partitions: usize,
}

impl Storage for Failing {
    fn view(&self) -> Arc<dyn View> {
        self.inner.view()
    }

    fn ingest(&self, group: &mut dyn Iterator<Item = Edit>) -> Result<(), Fault> {
        let fails = self
            .left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                left.checked_sub(1)
            })
            .is_err();
        if !fails {
            return self.inner.ingest(group);
        }
        // The last partition is written first.
        self.inner
            .ingest(&mut group.filter(|(key, _)| {
                partition_of(key) >= PARTITION_STARTS.len() - self.partitions
            }))?;
        Err(Fault::storage("no space left"))
    }

    fn discard(&self, start: &[u8], end: &[u8]) -> Result<(), Fault> {
        self.inner.discard(start, end)
    }

    fn disk_bytes(&self) -> u64 {
        self.inner.disk_bytes()
    }
}

/// Returns commands that touch every kind of data.
fn script() -> Vec<Command> {
    // These give the first flush data in every partition.
    let mut commands = vec![put("a", "first"), put("a", "second"), grant(1), grant(2)];
    for round in 0..12_i64 {
        commands.extend([
            put("a", &round.to_string()),
            put_leased("b", 1 + round % 2),
            put(&format!("k{round}"), ""),
        ]);
        commands.push(Command::Txn(txn(vec![
            Op::Range(read("a", "z")),
            Op::Put(super::harness::put_request("t", "x")),
        ])));
        if round % 3 == 2 {
            commands.extend([delete("k", "l"), compact(round * 4 + 2)]);
        }
    }
    commands.push(revoke(1));
    commands
}

#[test]
fn log_replay_recovers_from_ingestion_failure_at_any_point() {
    let script = script();
    let mut whole = Harness::in_memory();
    whole.apply(script.clone());
    for partitions in 0..=PARTITION_STARTS.len() {
        for fail_at in 0..30 {
            let storage = Arc::new(Failing {
                inner: MemoryStorage::new(),
                left: AtomicUsize::new(fail_at),
                partitions,
            });
            let opened = Machine::open(
                Arc::new(MemoryLocation::over(storage.clone())),
                Options::default(),
            );
            assert_eq!(
                opened.is_err(),
                fail_at == 0,
                "a new store is marked at once"
            );
            let Ok(mut machine) = opened else {
                storage.left.store(usize::MAX, Ordering::Relaxed);
                Machine::open(Arc::new(MemoryLocation::over(storage)), Options::default()).unwrap();
                continue;
            };
            let mut failed = false;
            for (index, command) in (0..).zip(script.clone()) {
                machine.apply(vec![entry(index, command)]).unwrap();
                if index % 4 == 1 {
                    failed = machine.start_flush().run().is_err();
                }
                if index % 7 == 1 && !failed {
                    failed = machine.take_cleanup().is_some_and(|job| job.run().is_err());
                }
                if failed {
                    break;
                }
            }
            // This is where the process crashes. The next process inherits the storage and the log.
            storage.left.store(usize::MAX, Ordering::Relaxed);
            let mut harness = Harness::on(storage);
            // This member should be able to resume from this point, and so should a member that
            // imports its state.
            let mut other = Harness::in_memory();
            other.take_over(&harness);
            other.replay(&script);
            assert_eq!(
                other.everything(),
                whole.everything(),
                "failed at {fail_at} after {partitions} partitions"
            );
            harness.replay(&script);
            assert_eq!(
                harness.everything(),
                whole.everything(),
                "failed at {fail_at} after {partitions} partitions"
            );
            assert_eq!(harness.reader().leases(), whole.reader().leases());
            assert!(failed || fail_at > 15);
        }
    }
}

/// The later partitions already hold the data from one large flush, and the replay writes that data
/// again in many small flushes.
#[test]
fn torn_flush_can_be_replayed_after_the_memtable_limit_is_lowered() {
    let script: Vec<_> = (0..40)
        .map(|number| put(&format!("k{}", number % 7), &format!("{number:4096}")))
        .collect();
    for partitions in 0..PARTITION_STARTS.len() {
        let storage = Arc::new(Failing {
            inner: MemoryStorage::new(),
            left: AtomicUsize::new(1),
            partitions,
        });
        let mut harness = Harness::on(storage.clone());
        harness.restart_with(Options::default().within_memory(8 << 20));
        harness.apply(script.clone());
        harness.machine().take_flush().unwrap().run().unwrap_err();
        storage.left.store(usize::MAX, Ordering::Relaxed);
        harness.restart_with(Options::default().within_memory(1 << 20));
        let mut intact = Harness::in_memory();
        let mut flushes = 0;
        for command in script.clone() {
            intact.ok(command);
            harness.replay_at_most(1);
            if harness.machine().is_full() {
                harness.flush();
                flushes += 1;
                assert_eq!(harness.everything(), intact.everything());
            }
        }
        assert!(flushes > 5, "{flushes} flushes");
        assert_eq!(harness.everything(), intact.everything());
    }
}

#[test]
fn flush_persists_and_returns_last_applied_log_id() {
    for mut harness in Harness::both() {
        assert_eq!(harness.machine().start_flush().run().unwrap(), None);
        harness.put("a", "1");
        harness.put("a", "2");
        let job = harness.machine().start_flush();
        harness.put("a", "3");
        assert_eq!(job.run().unwrap(), Some(super::harness::log_id(1)));
        harness.restart();
        assert_eq!(
            harness.machine().applied().0,
            Some(super::harness::log_id(1))
        );
        assert_eq!(harness.reader().revision(), Revision::new(3));
        assert_eq!(
            harness
                .reader()
                .get_at(b"a", Revision::new(2))
                .unwrap()
                .unwrap()
                .value,
            "1"
        );
    }
}

#[test]
fn membership_is_persisted_with_its_log_entry() {
    for mut harness in Harness::both() {
        assert_eq!(harness.machine().applied(), (None, Bytes::new()));
        let membership = Bytes::from_static(b"voters");
        let change = Entry {
            log_id: super::harness::log_id(0),
            payload: Payload::Membership(membership.clone()),
        };
        harness.machine().apply(vec![change]).unwrap();
        harness.flush();
        harness.restart();
        assert_eq!(
            harness.machine().applied(),
            (Some(super::harness::log_id(0)), membership)
        );
    }
}

#[test]
fn dropped_flush_job_is_reissued() {
    let mut harness = Harness::in_memory();
    harness.put("a", "1");
    drop(harness.machine().start_flush());
    harness.put("b", "1");
    assert!(harness.machine().take_flush().is_none());
    let again = harness.machine().start_flush();
    let late = harness.machine().start_flush();
    assert_eq!(again.run().unwrap(), Some(super::harness::log_id(0)));
    assert_eq!(
        late.run().unwrap(),
        Some(super::harness::log_id(0)),
        "running it twice changes nothing"
    );
    assert_eq!(
        harness.machine().start_flush().run().unwrap(),
        Some(super::harness::log_id(1))
    );
}

#[test]
fn flushes_keep_memory_usage_bounded() {
    let mut harness = Harness::in_memory();
    while !harness.machine().is_full() {
        harness.put("hot", &"x".repeat(100));
    }
    let job = harness.machine().take_flush().unwrap();
    assert!(!harness.machine().is_full() && harness.machine().take_flush().is_none());
    while !harness.machine().is_full() {
        harness.ok(grant(harness.reader().leases().len() as i64 + 1));
    }
    assert!(harness.machine().take_flush().is_none(), "one at a time");
    job.run().unwrap();
    harness.machine().take_flush().unwrap().run().unwrap();
    assert!(!harness.machine().is_full());
}

#[test]
fn flushing_large_memtable_raises_capacity_of_next_memtable() {
    let mut harness = Harness::in_memory();
    let fill = |harness: &mut Harness| {
        let is_written = |number: &usize| {
            !harness.machine().is_full()
                && harness.put(&format!("{number:04}"), &"x".repeat(100)).get() > 0
        };
        (0..10_000).take_while(is_written).count()
    };
    let usual = fill(&mut harness);
    harness.repeat(put("many", &"x".repeat(100)), 100 * usual);
    let _running = harness.machine().take_flush().unwrap();
    assert!((2 * usual..=8 * usual).contains(&fill(&mut harness)));
}

#[test]
fn cleanup_resumes_where_it_stopped_after_crash() {
    for mut harness in Harness::both() {
        harness.apply((0..1_000).map(|_| put("hot", "x")));
        harness.flush();
        harness.put("unflushed", "");
        harness.ok(compact(1_000));
        let job = harness.machine().take_cleanup().unwrap().in_chunks_of(300);
        assert!(job.run().unwrap(), "the first chunk is not all");
        let cleaned = harness.reader().cleaned_revision();
        assert!(cleaned > Revision::new(290) && cleaned < Revision::new(310));
        drop(job);
        harness.restart();
        // The compaction hasn't been replayed yet, but the data it removed is already gone, so
        // readers already see the new compact revision.
        for _ in 0..2 {
            assert_eq!(harness.reader().compact_revision(), Revision::new(1_000));
            assert!(harness.reader().get_at(b"hot", Revision::new(999)).is_err());
            assert_eq!(
                harness
                    .reader()
                    .get_at(b"hot", Revision::new(1_000))
                    .unwrap()
                    .unwrap()
                    .version,
                999
            );
            harness.replay_at_most(1);
        }
        harness.crash();
        harness.clean();
        assert_eq!(harness.reader().cleaned_revision(), Revision::new(1_000));
        assert_eq!(
            harness.stored(0x30),
            1,
            "the version before the newest, which lives at 1000"
        );
    }
}

#[test]
fn cleanup_uses_shorter_chunks_for_large_values() {
    let mut harness = Harness::in_memory();
    harness.apply((0..9).map(|_| put("hot", &"v".repeat(9 * 1024))));
    harness.flush();
    harness.ok(compact(10));
    assert!(
        harness
            .machine()
            .take_cleanup()
            .unwrap()
            .in_chunks_of(30)
            .run()
            .unwrap(),
        "the first chunk is not all"
    );
    assert_eq!(harness.reader().cleaned_revision(), Revision::new(4));
}

#[test]
fn chunked_cleanup_fully_processes_last_revision() {
    let mut harness = Harness::in_memory();
    harness.apply((0..50).map(|key| put(&format!("k{key}"), "")));
    harness.ok(delete("k", "l"));
    harness.flush();
    harness.ok(compact(52));
    let job = harness.machine().take_cleanup().unwrap().in_chunks_of(10);
    while job.run().unwrap() {}
    assert_eq!(
        (
            harness.stored(0x20),
            harness.stored(0x30),
            harness.stored(0x40)
        ),
        (0, 0, 50)
    );
}

#[test]
fn cleanup_of_unflushed_compaction_survives_restart() {
    for mut harness in Harness::both() {
        harness.put("k", "1"); // 2
        harness.put("k", "2"); // 3
        harness.flush();
        harness.put("k", "3"); // 4
        harness.ok(compact(4));
        harness.clean();
        assert_eq!(harness.reader().cleaned_revision(), Revision::new(4));
        assert_eq!((harness.stored(0x20), harness.stored(0x30)), (1, 0));
        harness.restart();
        let reader = harness.reader();
        assert_eq!(
            (reader.revision(), reader.compact_revision()),
            (Revision::new(3), Revision::new(3))
        );
        assert_eq!(
            reader.get_at(b"k", Revision::ZERO).unwrap().unwrap().value,
            "2"
        );
        assert_eq!(
            reader.changes(Revision::new(3), usize::MAX).unwrap().len(),
            1,
            "the event is still there"
        );
        assert!(reader.get_at(b"k", Revision::new(2)).is_err());
        // The reader would keep the storage open.
        drop(reader);
        harness.crash();
        assert_eq!(harness.reader().compact_revision(), Revision::new(4));
    }
}

#[test]
fn transaction_that_read_an_old_revision_still_replays_after_cleanup() {
    let mut harness = Harness::in_memory();
    harness.put("k", "1"); // 2
    harness.put("k", "2"); // 3
    harness.flush();
    // Revision 2 is readable when this entry is applied. The next entry compacts that revision, and
    // it's gone once the cleanup has run.
    let old = Op::Range(read("k", "").at(Revision::new(2)));
    harness.ok(Command::Txn(txn(vec![
        old,
        Op::Put(super::harness::put_request("w", "written")),
    ])));
    harness.ok(compact(3));
    harness.clean();
    let before = harness.everything();
    harness.crash();
    assert_eq!(
        harness.everything(),
        before,
        "the transaction is not refused when it is replayed"
    );
}

/// The replay sees less history than the original run did, but it must still make all the same
/// decisions.
#[test]
fn replay_with_less_history_produces_same_state() {
    let mut harness = Harness::in_memory();
    harness.put("k", &"x".repeat(33 * 1024 * 1024)); // 2
    harness.put("k", "2"); // 3
    harness.flush();
    let old = || Op::Range(read("k", "").at(Revision::new(2)));
    harness.reply(Command::Txn(txn(vec![
        old(),
        old(),
        Op::Put(super::harness::put_request("w", "written")),
    ])));
    harness.ok(compact(3));
    harness.clean();
    let before = harness.everything();
    harness.crash();
    assert_eq!(harness.everything(), before);
}
