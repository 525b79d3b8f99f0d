//! Table-driven tests for the rules that watch streams follow.

use admission::MemoryAccount;
use bytes::Bytes;
use model::KeyRange;

use super::{MISSED_MAX, Options};
use crate::testing::{Harness, TestStore, events, now, prefix, revision, single};
use crate::{Filters, ReaderId, WatchCreateError, WatchMessage, WatchRequest};

/// Returns a harness whose store is at revision 6. Key `a` is put at revision 2, updated at 3, and
/// deleted at 4. Then `b` is put at 5, and `a` is put again at 6.
fn harness() -> Harness {
    let harness = Harness::new(&TestStore::with_read_max(0), 100);
    for write in [
        ("a", Some("1")),
        ("a", Some("2")),
        ("a", None),
        ("b", Some("3")),
        ("a", Some("4")),
    ] {
        harness.write(&[write]);
    }
    harness
}

/// Returns the same store compacted at `compact_revision`, with a fresh hub that has no changes in
/// memory.
fn restarted(compact_revision: i64) -> Harness {
    let store = harness().store;
    store.compact(revision(compact_revision));
    Harness::new(&store, 100)
}

fn created(id: i64, at: i64) -> WatchMessage {
    WatchMessage::Created {
        id,
        revision: revision(at),
    }
}

fn all() -> WatchRequest {
    WatchRequest::new(prefix(""))
}

fn pairs(expected: &[(i64, &str)]) -> Vec<(i64, String)> {
    expected
        .iter()
        .map(|(revision, key)| (*revision, (*key).to_owned()))
        .collect()
}

#[test]
fn start_revision_determines_first_event() {
    const WHOLE: &[(i64, &str)] = &[
        (2, "a"),
        (3, "a"),
        (4, "-a"),
        (5, "b"),
        (6, "a"),
        (7, "c"),
        (8, "c"),
    ];
    // Each row has the start revision, the compact revision, and the first row of `WHOLE` to be
    // delivered (or `None` for a compacted error).
    let rows = [
        (0, 0, Some(5)),
        (0, 4, Some(5)),
        (1, 0, Some(0)),
        (2, 0, Some(0)),
        (3, 0, Some(1)),
        (1, 4, None),
        (3, 4, None),
        // A deletion at exactly the compact revision is still in the history.
        (4, 4, Some(2)),
        (5, 4, Some(3)),
        (5, 6, None),
        (6, 6, Some(4)),
        (7, 6, Some(5)),
        (8, 6, Some(6)),
    ];
    for (start, compact, first) in rows {
        for mut harness in [restarted(compact), harness()] {
            harness.settle();
            harness.store.compact(revision(compact));
            let (stream, mut messages) = harness.watch(all().starting_at(revision(start)));
            assert_eq!(
                messages[0],
                created(0, 6),
                "start {start}, compacted {compact}"
            );
            harness.write(&[("c", Some("5"))]);
            harness.write(&[("c", Some("6"))]);
            messages.extend(harness.received(&stream));
            let expected = first.map_or(pairs(&[]), |first| pairs(&WHOLE[first..]));
            assert_eq!(
                events(&messages),
                expected,
                "start {start}, compacted {compact}"
            );
            let lost = WatchMessage::Compacted {
                id: 0,
                compact_revision: revision(compact),
            };
            assert_eq!(
                messages.contains(&lost),
                first.is_none(),
                "start {start}, compacted {compact}"
            );
        }
    }
}

/// A joining member starts with an empty store and then receives the leader's store. A restore may
/// have bumped that store's revision.
#[test]
fn watchers_handle_revision_jump_without_events() {
    let store = TestStore::with_read_max(0);
    let mut harness = Harness::new(&store, 100);
    let (early, _) = harness.watch(all());
    store.write(&[("a", Some("1"))]);
    store.set_forward(1_000);
    harness.handle.reset();
    assert_eq!(
        harness.received(&early),
        [WatchMessage::Compacted {
            id: 0,
            compact_revision: revision(1_002)
        }]
    );
    for start in [0, 1_002, 1_003] {
        let (stream, messages) = harness.watch(all().starting_at(revision(start)));
        assert_eq!(messages, [created(0, harness.revision().get())]);
        now(stream.request_progress()).unwrap();
        let progress = WatchMessage::Progress {
            id: None,
            revision: harness.revision(),
        };
        let is_due = start <= harness.revision().get();
        assert_eq!(
            harness.received(&stream),
            if is_due { vec![progress] } else { Vec::new() },
            "start {start}"
        );
    }
    let (stream, _) = harness.watch(all());
    harness.write(&[("b", Some("2"))]);
    assert_eq!(events(&harness.received(&stream)), pairs(&[(1_003, "b")]));
}

#[test]
fn only_watchers_from_a_lost_history_are_canceled_by_a_jump() {
    // The hub reads a short gap itself, and leaves a long one to each watcher.
    for floor in [1_000, 10 * MISSED_MAX] {
        for (start, is_lost) in [
            (0, false),
            (7, false),
            (8, true),
            (floor - 1, true),
            (floor, false),
            (floor + 1, false),
        ] {
            let mut harness = harness();
            let (before, _) = harness.watch(all().starting_at(revision(start)));
            harness.store.jump(revision(floor));
            harness.handle.reset();
            let (after, mut messages) = harness.watch(all().starting_at(revision(start)));
            harness.write(&[("c", Some("1"))]);
            messages.extend(harness.received(&after));
            assert_eq!(messages.remove(0), created(0, floor));

            for messages in [harness.received(&before), messages] {
                if is_lost {
                    let compacted = WatchMessage::Compacted {
                        id: 0,
                        compact_revision: revision(floor),
                    };
                    assert_eq!(messages, [compacted], "start {start}");
                } else {
                    let expected = pairs(&[(floor + 1, "c")]);
                    assert_eq!(events(&messages), expected, "start {start}");
                }
            }
        }
    }
}

#[test]
fn long_gap_in_events_is_left_for_each_watcher_to_read_from_history() {
    let mut harness = harness();
    let (stream, _) = harness.watch(all());
    for _ in 0..=MISSED_MAX {
        harness.store.write(&[("c", Some("5"))]);
    }
    harness.handle.reset();
    harness.engine.check_for_missed();
    assert_eq!(
        harness.engine.next_missing(),
        None,
        "the watcher reads it by itself"
    );
    let mut due = 7;
    while let received = harness.received(&stream)
        && !received.is_empty()
    {
        for (revision, _) in events(&received) {
            assert_eq!(revision, due);
            due += 1;
        }
    }
    assert_eq!(due, harness.revision().next().get());
}

#[test]
fn create_rejects_negative_revision_before_checking_range() {
    let mut harness = harness();
    let empty = KeyRange::Span {
        start: Bytes::from_static(b"b"),
        end: Bytes::from_static(b"a"),
    };
    for range in [prefix(""), empty] {
        let (_, messages) = harness.watch(WatchRequest::new(range).starting_at(revision(-1)));
        let reason = WatchCreateError::NegativeRevision;
        assert_eq!(
            messages,
            [WatchMessage::CreateRejected {
                reason,
                revision: revision(6)
            }]
        );
        assert_eq!(
            reason.to_string(),
            "etcdserver: mvcc: required revision has been compacted"
        );
    }
}

#[test]
fn create_rejects_empty_range() {
    let mut harness = harness();
    for (start, end) in [("b", "b"), ("b", "a")] {
        let range = KeyRange::from_wire(Bytes::from(start), Bytes::from(end));
        let (_, messages) = harness.watch(WatchRequest::new(range));
        let reason = WatchCreateError::EmptyRange;
        assert_eq!(
            messages,
            [WatchMessage::CreateRejected {
                reason,
                revision: revision(6)
            }]
        );
        assert_eq!(reason.to_string(), "mvcc: watcher range is empty");
    }
}

#[test]
fn empty_key_is_treated_as_smallest_key() {
    let mut harness = harness();
    let (stream, _) = harness.watch(WatchRequest::new(KeyRange::from_wire(
        Bytes::new(),
        Bytes::new(),
    )));
    let (from, _) = harness.watch(WatchRequest::new(KeyRange::from_wire(
        Bytes::new(),
        Bytes::from_static(&[0]),
    )));
    let (span, _) = harness.watch(WatchRequest::new(KeyRange::from_wire(
        Bytes::new(),
        Bytes::from_static(b"a"),
    )));
    harness.write(&[("\0", Some("")), ("a", Some(""))]);
    assert_eq!(events(&harness.received(&stream)), pairs(&[(7, "\0")]));
    assert_eq!(
        events(&harness.received(&from)),
        pairs(&[(7, "\0"), (7, "a")])
    );
    assert_eq!(events(&harness.received(&span)), pairs(&[(7, "\0")]));
}

#[test]
fn automatic_watch_ids_skip_explicit_ids() {
    let mut harness = harness();
    let stream = harness.handle.open_stream(100);
    let mut ids = Vec::new();
    for id in [None, Some(2), Some(-1), None, None, None, Some(0)] {
        for message in harness.create(&stream, WatchRequest { id, ..all() }) {
            ids.push(match message {
                WatchMessage::Created { id, .. } => Ok(id),
                WatchMessage::CreateRejected { reason, .. } => Err(reason),
                other => panic!("{other:?}"),
            });
        }
    }
    assert_eq!(
        ids,
        [
            Ok(0),
            Ok(2),
            Ok(-1),
            Ok(1),
            Ok(3),
            Ok(4),
            Err(WatchCreateError::DuplicateId)
        ]
    );
    assert_eq!(
        WatchCreateError::DuplicateId.to_string(),
        "mvcc: duplicate watch ID provided on the WatchStream"
    );

    now(stream.cancel(0)).unwrap();
    assert_eq!(
        harness.received(&stream),
        [WatchMessage::Canceled {
            id: 0,
            revision: revision(6)
        }]
    );
    assert_eq!(
        harness.create(&stream, all()),
        [created(5, 6)],
        "an id that was given is not given again"
    );
    assert_eq!(
        harness.create(
            &stream,
            WatchRequest {
                id: Some(0),
                ..all()
            }
        ),
        [created(0, 6)],
        "unless asked for"
    );
    let (_, messages) = harness.watch(all());
    assert_eq!(messages, [created(0, 6)], "each stream counts for itself");
}

#[test]
fn cancel_is_acknowledged_once_and_stops_events() {
    let mut harness = harness();
    let (stream, _) = harness.watch(all());
    harness.settle();
    now(stream.cancel(0)).unwrap();
    now(stream.cancel(0)).unwrap();
    now(stream.cancel(7)).unwrap();
    assert_eq!(
        harness.received(&stream),
        [WatchMessage::Canceled {
            id: 0,
            revision: revision(6)
        }]
    );
    harness.write(&[("a", Some("5"))]);
    assert_eq!(harness.received(&stream), []);
    assert_eq!(
        (
            harness.handle.counters().watchers.get(),
            harness.handle.counters().streams.get()
        ),
        (0, 1)
    );
}

#[test]
fn compacted_watcher_keeps_id_until_canceled() {
    let mut harness = restarted(4);
    let (stream, messages) = harness.watch(all().starting_at(revision(2)));
    assert_eq!(
        messages,
        [
            created(0, 6),
            WatchMessage::Compacted {
                id: 0,
                compact_revision: revision(4)
            }
        ]
    );

    let again = WatchRequest {
        id: Some(0),
        ..all()
    };
    let rejected = WatchMessage::CreateRejected {
        reason: WatchCreateError::DuplicateId,
        revision: revision(6),
    };
    assert_eq!(harness.create(&stream, again.clone()), [rejected]);
    assert_eq!(
        harness.create(
            &stream,
            WatchRequest {
                id: Some(1),
                ..all()
            }
        ),
        [created(1, 6)]
    );
    now(stream.request_progress()).unwrap();
    assert_eq!(
        harness.received(&stream),
        [],
        "it is not synced, and never will be"
    );
    harness.write(&[("a", Some("5"))]);
    assert_eq!(
        events(&harness.received(&stream)),
        pairs(&[(7, "a")]),
        "for the other one only"
    );

    now(stream.cancel(0)).unwrap();
    assert_eq!(
        harness.received(&stream),
        [WatchMessage::Canceled {
            id: 0,
            revision: revision(7)
        }]
    );
    now(stream.request_progress()).unwrap();
    assert_eq!(
        harness.received(&stream),
        [WatchMessage::Progress {
            id: None,
            revision: revision(7)
        }]
    );
    assert_eq!(harness.create(&stream, again), [created(0, 7)]);
}

#[test]
fn progress_request_is_answered_only_for_synced_streams() {
    let mut harness = harness();
    let stream = harness.handle.open_stream(100);
    now(stream.request_progress()).unwrap();
    assert_eq!(harness.received(&stream), [], "a stream without watchers");

    harness.create(&stream, all());
    now(stream.request_progress()).unwrap();
    let progress = |at| WatchMessage::Progress {
        id: None,
        revision: revision(at),
    };
    assert_eq!(harness.received(&stream), [progress(6)]);

    // There's no response until the store reaches the start revision.
    harness.create(
        &stream,
        WatchRequest::new(single("x")).starting_at(revision(8)),
    );
    for (at, response) in [(6, vec![]), (7, vec![]), (8, vec![progress(8)])] {
        assert_eq!(harness.revision(), revision(at));
        now(stream.request_progress()).unwrap();
        let mut messages = harness.received(&stream);
        messages.retain(|message| matches!(message, WatchMessage::Progress { .. }));
        assert_eq!(messages, response, "at {at}");
        harness.write(&[("a", Some("5"))]);
    }
}

#[test]
fn progress_response_waits_for_already_applied_events() {
    let mut harness = harness();
    let (stream, _) = harness.watch(all());
    // This write has been acknowledged, but the hub hasn't seen it yet.
    harness.write(&[("a", Some("5"))]);
    now(stream.request_progress()).unwrap();
    now(stream.request_progress()).unwrap();
    harness.engine.run_round();
    assert_eq!(stream.try_recv(), None);
    let messages = harness.received(&stream);
    assert_eq!(events(&messages), pairs(&[(7, "a")]));
    assert_eq!(
        messages[1..],
        [WatchMessage::Progress {
            id: None,
            revision: revision(7)
        }],
        "one for both"
    );
}

#[test]
fn periodic_progress_goes_only_to_idle_watchers_that_opt_in() {
    let mut harness = harness();
    let stream = harness.handle.open_stream(100);
    let recorded = |range| WatchRequest {
        progress_notify: true,
        ..WatchRequest::new(range)
    };
    harness.create(&stream, recorded(single("a")));
    harness.create(&stream, recorded(single("b")));
    harness.create(&stream, all());
    harness.create(&stream, recorded(prefix("")).starting_at(revision(8)));
    let tick = |harness: &mut Harness| {
        harness.engine.tick();
        let messages = harness.received(&stream);
        messages
            .into_iter()
            .filter_map(|message| match message {
                WatchMessage::Progress { id, revision } => {
                    Some((id.expect("a watcher"), revision.get()))
                }
                _ => None,
            })
            .collect::<Vec<_>>()
    };
    assert_eq!(tick(&mut harness), [(0, 6), (1, 6)]);
    harness.write(&[("a", Some("5"))]);
    harness.settle();
    assert_eq!(tick(&mut harness), [(1, 7)]);
    assert_eq!(tick(&mut harness), [(0, 7), (1, 7)]);
    harness.write(&[("c", Some("5"))]);
    harness.settle();
    assert_eq!(tick(&mut harness), [(0, 8), (1, 8)]);
    assert_eq!(tick(&mut harness), [(0, 8), (1, 8), (3, 8)]);
}

#[test]
fn filters_drop_events_and_leave_no_empty_messages() {
    for mut harness in [harness(), restarted(0)] {
        harness.settle();
        let filtered = |no_put, no_delete| WatchRequest {
            filters: Filters { no_put, no_delete },
            ..all()
        };
        let rows = [
            (filtered(true, false), pairs(&[(4, "-a"), (7, "-b")])),
            (
                filtered(false, true),
                pairs(&[(2, "a"), (3, "a"), (5, "b"), (6, "a"), (7, "a")]),
            ),
            (filtered(true, true), pairs(&[])),
        ];
        let streams: Vec<_> = rows
            .iter()
            .map(|(request, _)| harness.watch(request.clone().starting_at(revision(1))))
            .collect();
        harness.write(&[("a", Some("5")), ("b", None)]);
        for ((stream, mut messages), (request, expected)) in streams.into_iter().zip(rows) {
            messages.extend(harness.received(&stream));
            assert_eq!(events(&messages), expected, "{:?}", request.filters);
            let has_events = messages
                .iter()
                .any(|message| matches!(message, WatchMessage::Events(_)));
            assert_eq!(has_events, !expected.is_empty());
        }
    }
}

#[test]
fn prev_kv_comes_from_batch_or_history() {
    for compacted in [0, 2, 3] {
        let mut harness = restarted(compacted);
        let start = revision(compacted.max(1));
        let (stream, mut messages) = harness.watch(
            WatchRequest {
                prev_kv: true,
                ..all()
            }
            .starting_at(start),
        );
        harness.write(&[("b", None)]);
        messages.extend(harness.received(&stream));
        let mut previous = Vec::new();
        for message in &messages {
            let WatchMessage::Events(message) = message else {
                continue;
            };
            assert!(message.prev_kv);
            previous.extend(message.iter().map(|event| {
                let previous = event
                    .previous
                    .as_ref()
                    .map(|previous| previous.mod_revision.get());
                (event.kv.mod_revision.get(), previous)
            }));
        }
        // The version before the compact revision is gone.
        let whole = [
            (2, None),
            (3, Some(2)),
            (4, Some(3)),
            (5, None),
            (6, None),
            (7, Some(5)),
        ];
        let mut expected: Vec<_> = whole
            .into_iter()
            .filter(|(at, _)| *at >= compacted)
            .collect();
        if compacted == 3 {
            expected[0].1 = None;
        }
        assert_eq!(previous, expected, "compacted {compacted}");
    }
}

#[test]
fn events_of_one_revision_arrive_in_one_message() {
    let mut harness = harness();
    harness.settle();
    let (stream, _) = harness.watch(WatchRequest::new(prefix("k")));
    harness.write(&[("k1", Some("")), ("x", Some("")), ("k2", Some(""))]);
    harness.write(&[("k1", None), ("k2", None)]);
    let messages = harness.received(&stream);
    let headers: Vec<_> = messages
        .iter()
        .map(|message| match message {
            WatchMessage::Events(events) => (events.revision.get(), events.iter().count()),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(
        headers,
        [(7, 2), (8, 2)],
        "live: the revision of the events"
    );

    for mut harness in [Harness::new(&harness.store, 1), harness] {
        let (_, messages) = harness.watch(WatchRequest::new(prefix("k")).starting_at(revision(3)));
        let [_, WatchMessage::Events(events)] = messages.as_slice() else {
            panic!("{messages:?}")
        };
        assert_eq!(
            events.revision,
            revision(8),
            "behind: the revision that the watcher has reached"
        );
        let revisions: Vec<_> = events
            .selections()
            .iter()
            .map(|part| (part.revision().get(), part.len()))
            .collect();
        assert_eq!(revisions, [(7, 2), (8, 2)]);
    }
}

#[test]
fn lagging_watcher_receives_bounded_messages() {
    let harness = Harness::new(&TestStore::with_read_max(0), 100);
    let value = "v".repeat(300 << 10);
    for key in ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"] {
        harness.write(&[(key, Some(&value))]);
    }
    for mut harness in [Harness::new(&harness.store, 1), harness] {
        harness.settle();
        let (_, messages) = harness.watch(all().starting_at(revision(2)));
        assert_eq!(events(&messages).len(), 10);
        for message in &messages[1..] {
            let WatchMessage::Events(events) = message else {
                panic!("{message:?}")
            };
            let bytes: usize = events.iter().map(|event| event.kv.value.len()).sum();
            assert!(bytes < (1 << 20) + value.len(), "{bytes} bytes");
        }
    }
}

#[test]
fn watcher_without_start_revision_skips_earlier_writes() {
    let mut harness = harness();
    harness.settle();
    // The write is acknowledged and the writer opens a watch before the hub receives the write.
    harness.write(&[("a", Some("5"))]);
    let stream = harness.handle.open_stream(100);
    now(stream.create(all())).unwrap();
    harness.engine.run_round();
    assert_eq!(stream.try_recv(), Some(created(0, 7)));
    harness.write(&[("a", Some("6"))]);
    assert_eq!(events(&harness.received(&stream)), pairs(&[(8, "a")]));
}

#[test]
fn snapshot_install_cancels_only_watchers_behind_the_compact_revision() {
    let mut harness = harness();
    let (live, _) = harness.watch(all());
    let (future, _) = harness.watch(all().starting_at(revision(9)));
    // The leader's snapshot has revisions 7 to 9 and is compacted at 8.
    for value in ["5", "6", "7"] {
        harness.store.write(&[("a", Some(value))]);
    }
    harness.store.compact(revision(8));
    harness.handle.reset();
    assert_eq!(
        harness.received(&live),
        [WatchMessage::Compacted {
            id: 0,
            compact_revision: revision(8)
        }]
    );
    assert_eq!(events(&harness.received(&future)), pairs(&[(9, "a")]));
}

#[test]
fn snapshot_without_compaction_loses_no_events() {
    let mut harness = harness();
    let (live, _) = harness.watch(WatchRequest {
        prev_kv: true,
        ..all()
    });
    harness.store.write(&[("a", Some("5"))]);
    harness.store.write(&[("b", None)]);
    harness.handle.reset();
    let messages = harness.received(&live);
    assert_eq!(events(&messages), pairs(&[(7, "a"), (8, "-b")]));
    for message in &messages {
        let WatchMessage::Events(events) = message else {
            panic!("{message:?}")
        };
        assert!(events.iter().all(|event| event.previous.is_some()));
    }
    harness.write(&[("a", Some("6"))]);
    assert_eq!(events(&harness.received(&live)), pairs(&[(9, "a")]));
}

#[test]
fn watcher_blocked_on_full_queue_is_not_overtaken() {
    let mut harness = harness();
    let stream = harness.handle.open_stream(2);
    for key in ["a", "b"] {
        harness.create(&stream, WatchRequest::new(single(key)));
    }
    for key in ["b", "b", "a"] {
        harness.write(&[(key, Some("5"))]);
    }
    harness.settle();
    let mut received = Vec::new();
    for _ in 0..4 {
        received.extend(stream.try_recv());
        // The batch arrives before the hub serves the waiting watchers.
        harness.write(&[("b", Some("6"))]);
        harness.take_batch();
        harness.engine.run_round();
    }
    assert_eq!(
        events(&received),
        pairs(&[(7, "b"), (8, "b"), (9, "a"), (10, "b"), (11, "b")])
    );
}

#[test]
fn dropping_stream_releases_all_its_state() {
    let mut harness = harness();
    let stream = harness.handle.open_stream(1);
    for start in [0, 2, 5] {
        now(stream.create(all().starting_at(revision(start)))).unwrap();
    }
    harness.settle();
    drop(stream);
    drop(harness.handle.open_stream(1));
    let many = harness.handle.open_stream(100);
    for _ in 0..50 {
        harness.create(&many, all());
    }
    drop(many);
    harness.write(&[("a", Some("5"))]);
    harness.settle();
    let counters = harness.handle.counters();
    assert_eq!(
        (
            counters.streams.get(),
            counters.watchers.get(),
            counters.behind.get()
        ),
        (0, 0, 0)
    );
}

#[test]
fn change_with_long_keys_is_delivered_incrementally() {
    for (length, behind) in [(1, 0), (4000, 1)] {
        let mut harness = Harness::new(&TestStore::with_read_max(0), 100);
        let (stream, _) = harness.watch(all());
        let keys = ["a", "b"].map(|letter| letter.repeat(length));
        harness.write(&[(&keys[0], Some("1")), (&keys[1], Some("1"))]);
        harness.take_batch();
        assert_eq!(harness.handle.counters().behind.get(), behind);
        assert_eq!(events(&harness.received(&stream)).len(), 2);
    }
}

#[test]
fn history_scans_serve_readers_round_robin() {
    let store = TestStore::with_read_max(1);
    for _ in 0..5 {
        store.write(&[("a", Some("1"))]);
    }
    let mut harness = Harness::new(&store, 100);
    let [greedy, other] = ["greedy", "other"].map(|user| {
        let stream = harness.handle.open_stream(100);
        stream.set_reader(ReaderId::from_user(user), MemoryAccount::default());
        stream
    });
    now(other.create(all().starting_at(revision(5)))).unwrap();
    for _ in 0..4 {
        now(greedy.create(WatchRequest::new(single("x")).starting_at(revision(2)))).unwrap();
        harness.engine.run_round();
        assert!(harness.scan());
    }
    let received: Vec<_> = std::iter::from_fn(|| other.try_recv()).collect();
    assert_eq!(events(&received), pairs(&[(5, "a"), (6, "a")]));
}

#[test]
fn recent_change_scans_serve_readers_round_robin() {
    let mut harness = Harness::new(&TestStore::with_read_max(0), 100);
    let streams = ["greedy", "greedy", "greedy", "other"].map(|user| {
        let stream = harness.handle.open_stream(100);
        stream.set_reader(ReaderId::from_user(user), MemoryAccount::default());
        harness.create(&stream, all());
        stream
    });
    // Long keys make the hub defer delivering the change.
    let keys = ["a", "b"].map(|letter| letter.repeat(4000));
    harness.write(&[(&keys[0], Some("1")), (&keys[1], Some("1"))]);
    harness.take_batch();
    for _ in 0..2 {
        harness.engine.serve(1);
    }
    let are_served = streams.each_ref().map(|stream| stream.try_recv().is_some());
    assert_eq!(
        (are_served[3], harness.handle.counters().behind.get()),
        (true, 2)
    );
}

#[test]
fn prev_kv_scan_does_not_block_other_readers() {
    for previous in [[true, false], [false, true]] {
        let mut harness = restarted(0);
        let streams = [("a", previous[0]), ("b", previous[1])].map(|(user, prev_kv)| {
            let stream = harness.handle.open_stream(100);
            stream.set_reader(ReaderId::from_user(user), MemoryAccount::default());
            now(stream.create(WatchRequest {
                prev_kv,
                ..all().starting_at(revision(5))
            }))
            .unwrap();
            stream
        });
        harness.engine.run_round();
        let slow = harness.engine.next_scan().unwrap();
        assert_eq!(
            events(&harness.received(&streams[1])),
            pairs(&[(5, "b"), (6, "a")])
        );
        now(streams[0].create(all().starting_at(revision(6)))).unwrap();
        harness.engine.run_round();
        assert!(
            harness.engine.next_scan().is_none(),
            "a reader has one scan at a time"
        );
        harness
            .engine
            .finish_scan(slow.run(&harness.store).unwrap());
        assert_eq!(events(&harness.received(&streams[0])).len(), 3);
    }
}

#[test]
fn expensive_scan_serves_fewer_watchers_without_skipping_events() {
    let store = TestStore::with_read_max(0);
    let keys = ["b", "c"].map(|letter| letter.repeat(4000));
    store.write(&[("a", Some("1"))]);
    store.write(&[(&keys[0], Some("1")), (&keys[1], Some("1"))]);
    let mut harness = Harness::new(&store, 100);
    let streams = [(); 3].map(|()| harness.handle.open_stream(100));
    for stream in &streams {
        now(stream.create(all().starting_at(revision(2)))).unwrap();
    }
    harness.engine.run_round();
    assert!(harness.scan());
    assert_eq!(harness.handle.counters().behind.get(), 2);
    for stream in &streams {
        assert_eq!(
            events(&harness.received(stream)),
            pairs(&[(2, "a"), (3, &keys[0]), (3, &keys[1])])
        );
    }
}

#[test]
fn watchers_with_long_range_keys_are_created_and_scanned_in_separate_rounds() {
    let mut harness = restarted(4);
    let long = WatchRequest::new(single(&"k".repeat(Options::SMALL.range_bytes_max)))
        .starting_at(revision(2));
    let streams = [(); 2].map(|()| harness.handle.open_stream(100));
    for stream in &streams {
        now(stream.create(long.clone())).unwrap();
    }
    for watchers in [1, 2] {
        harness.engine.run_round();
        assert_eq!(harness.handle.counters().watchers.get(), watchers);
    }
    for behind in [1, 0] {
        assert!(harness.scan());
        assert_eq!(harness.handle.counters().behind.get(), behind);
    }
}

#[test]
fn hub_yields_between_changes_when_there_are_many_watchers() {
    let mut harness = Harness::new(&TestStore::with_read_max(0), 100);
    let stream = harness
        .handle
        .open_stream(2 * Options::SMALL.visits_per_pause);
    for _ in 0..Options::SMALL.visits_per_pause {
        harness.create(&stream, all());
    }
    let [first, second] = ["1", "2"].map(|value| harness.store.write(&[("a", Some(value))]));
    let are_done = [&first, &second, &second].map(|batch| harness.engine.take_batch(batch));
    assert_eq!(are_done, [true, false, true]);
    assert_eq!(
        events(&harness.received(&stream)).len(),
        2 * Options::SMALL.visits_per_pause
    );
}
