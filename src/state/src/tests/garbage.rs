//! The record of garbage: where deletes and smaller values leave it, and when it is gone.

use model::{Command, KeyRange, PutRequest, Revision, Right, RightSet, Rights};

use super::rig::{Rig, delete, put, put_request, span};
use crate::apply::write_batch::WriteBatch;
use crate::layers::ReadView;

fn fill(rig: &mut Rig, prefix: &str) {
    rig.apply((0..10).map(|number| put(&format!("{prefix}{number}"), "v")));
}

#[test]
fn deleted_keys_are_garbage_of_their_range_until_a_merge() {
    for mut rig in Rig::both() {
        fill(&mut rig, "a");
        fill(&mut rig, "b");
        rig.flush();
        let reader = rig.reader();
        let deleted = span("a", "b");
        let other = span("b", "c");
        rig.ok(delete("a", "b"));
        assert_eq!(
            (reader.garbage_within(&deleted), reader.garbage()),
            (10, 0),
            "in memory"
        );
        rig.flush();
        assert_eq!(
            (reader.garbage_within(&deleted), reader.garbage()),
            (10, 10),
            "in the store"
        );
        assert!(
            !reader.skips_little(&deleted, Revision::ZERO)
                && reader.skips_little(&other, Revision::ZERO)
        );
        reader.remove_garbage().unwrap();
        assert_eq!(
            (
                reader.garbage_within(&deleted),
                reader.garbage(),
                rig.storage().tombstones()
            ),
            (0, 0, 0)
        );
    }
}

#[test]
fn the_scan_of_a_line_copies_its_keys_only_if_it_has_much_garbage_or_repeats_a_scan() {
    let mut rig = Rig::in_memory();
    for prefix in ["a/", "a/b/", "a/c/", "d/", "d/e/", "d/f/"] {
        fill(&mut rig, prefix);
    }
    rig.flush();
    rig.ok(delete("d/e/", "d/g"));
    let view = ReadView::at(
        &rig.machine.as_ref().unwrap().shared(),
        rig.reader().revision(),
    );
    let batch = WriteBatch::new(&view, &view.shared.leases);
    let scan = |prefix: &'static str| {
        let line = KeyRange::prefix(prefix.into());
        (
            batch.scan_line(&line).count(),
            batch.unread(&line).is_empty(),
        )
    };
    assert_eq!(
        ["a/b/", "a/c/", "a/", "d/"].map(scan),
        [(10, false), (10, false), (30, true), (10, true)]
    );
}

#[test]
fn a_long_deleted_key_is_more_garbage() {
    let mut rig = Rig::in_memory();
    let key = "k".repeat(256);
    rig.put(&key, "");
    rig.flush();
    rig.ok(delete(&key, ""));
    rig.flush();
    assert_eq!(rig.reader().garbage(), 1 + 4);
}

#[test]
fn garbage_counts_for_the_users_that_may_change_its_keys() {
    let mut rig = Rig::in_memory();
    for prefix in ["a", "c"] {
        fill(&mut rig, prefix);
    }
    rig.flush();
    rig.ok(delete("a", "d"));
    rig.flush();
    let garbage = |right, ranges: &[(&str, &str)]| {
        let granted: Vec<_> = ranges
            .iter()
            .map(|(start, end)| (RightSet::of(&[right]), span(start, end)))
            .collect();
        Rights::new(false, &granted).measure_changeable(|range| rig.reader().garbage_within(range))
    };
    assert_eq!(garbage(Right::Write, &[("a", "b"), ("c", "d")]), 20);
    assert_eq!(garbage(Right::TakePart, &[("a", "b")]), 10);
    assert_eq!(
        [
            garbage(Right::Read, &[("a", "d")]),
            garbage(Right::Write, &[("b", "c")])
        ],
        [0, 0]
    );
}

#[test]
fn a_smaller_value_leaves_garbage_and_a_key_that_never_reached_the_store_leaves_none() {
    let mut rig = Rig::in_memory();
    let large = |key| {
        Command::Put(PutRequest {
            value: vec![0; 8192].into(),
            ..put_request(key, "")
        })
    };
    rig.apply([large("shrinks"), large("stays")]);
    rig.flush();
    rig.apply([
        put("shrinks", "v"),
        large("stays"),
        large("passes"),
        delete("passes", ""),
    ]);
    rig.flush();
    assert_eq!(
        (
            rig.reader().garbage(),
            rig.reader().garbage_within(&span("sh", "si"))
        ),
        (8, 8)
    );
}

#[test]
fn a_restart_finds_the_deleted_keys() {
    let mut rig = Rig::on_disk();
    fill(&mut rig, "a");
    rig.flush();
    rig.ok(delete("a", "b"));
    rig.flush();
    rig.restart();
    assert!(rig.reader().garbage() >= 10);
}

#[test]
fn a_scan_of_the_history_in_the_store_skips_much() {
    let mut rig = Rig::in_memory();
    let old = rig.put("a", "1");
    let new = rig.put("a", "2");
    assert!(rig.reader().skips_little(&span("a", "b"), old));
    rig.flush();
    assert!(
        !rig.reader().skips_little(&span("a", "b"), old)
            && rig.reader().skips_little(&span("a", "b"), new)
    );
}
