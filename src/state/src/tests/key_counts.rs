//! Numbers of keys: blocks that are split and removed, and counts at older revisions.

use model::{KeyRange, RangeRequest};

use super::rig::{Rig, delete, put, read};
use crate::apply::write_batch::WriteBatch;
use crate::layers::ReadView;
use crate::read::range::Keys;

fn blocks(rig: &Rig) -> Vec<i64> {
    rig.machine
        .as_ref()
        .unwrap()
        .shared()
        .key_counts
        .read()
        .sizes()
}

#[test]
fn full_blocks_are_split_and_empty_ones_go() {
    for mut rig in Rig::both() {
        for n in 0..40 {
            rig.put(&format!("k{:02}", n * 7 % 40), "v");
        }
        let split = blocks(&rig);
        assert_eq!(split.iter().sum::<i64>(), 40);
        assert!(
            split.len() >= 10 && split.iter().all(|keys| (1..=4).contains(keys)),
            "{split:?}"
        );
        rig.flush();
        rig.restart();
        assert_eq!(blocks(&rig), split, "the store keeps them");
        rig.ok(delete("k", "l"));
        assert_eq!(blocks(&rig), [0]);
        rig.flush();
        rig.restart();
        assert_eq!(blocks(&rig), [0]);
    }
}

#[test]
fn small_neighbours_are_merged() {
    for mut rig in Rig::both() {
        rig.apply((0..120).map(|n| put(&format!("k{n:03}"), "v")));
        for n in (0..120).rev().filter(|n| n % 2 == 1) {
            rig.ok(delete(&format!("k{n:03}"), ""));
        }
        let merged = blocks(&rig);
        assert_eq!(merged.iter().sum::<i64>(), 60);
        assert!(
            merged.windows(2).all(|pair| pair[0] + pair[1] > 2),
            "{merged:?}"
        );
        rig.flush();
        rig.restart();
        assert_eq!(blocks(&rig), merged, "the store keeps them");
    }
}

#[test]
fn later_writes_split_the_rest_of_many_full_blocks() {
    let mut rig = Rig::in_memory();
    let to_each_block =
        |suffix: &'static str| (0..50).map(move |n| put(&format!("k{n:02}{suffix}"), "v"));
    rig.apply(to_each_block("a").chain(to_each_block("b")));
    rig.apply(to_each_block("c").chain(to_each_block("d")));
    assert_eq!(blocks(&rig), [4; 50]);
    rig.apply(to_each_block("e"));
    rig.apply(["f", "g"].map(|suffix| put(&format!("k49{suffix}"), "v")));
    assert_eq!(
        blocks(&rig).iter().max(),
        Some(&5),
        "the largest block comes first"
    );
    rig.flush();
    rig.restart();
    for _ in 0..2 {
        rig.put("k00a", "w");
    }
    assert!(!blocks(&rig).contains(&5), "{:?}", blocks(&rig));
}

#[test]
fn an_older_revision_has_the_count_of_its_time() {
    for mut rig in Rig::both() {
        let before = rig
            .apply((0..30).map(|n| put(&format!("k{n:02}"), "v")))
            .batch
            .revision;
        rig.flush();
        rig.ok(delete("k05", "k15"));
        rig.put("k30", "v");
        let count = |at| {
            rig.reader()
                .range(&read("k", "l").with_limit(1).at(at))
                .unwrap()
                .count
        };
        assert_eq!((count(before), count(rig.reader().revision())), (30, 21));
    }
}

#[test]
fn a_page_of_an_older_revision_does_not_read_the_keys_behind_it() {
    for mut rig in Rig::both() {
        let before = rig
            .apply((0..300).map(|n| put(&format!("k{n:03}"), "v")))
            .batch
            .revision;
        rig.flush();
        rig.put("k300", "v");
        let page = rig
            .reader()
            .range_within(&read("k", "l").with_limit(1).at(before), 30)
            .unwrap();
        assert_eq!(page.map(|page| page.count), Some(300));
    }
}

/// A caller that must not block long gets no answer.
#[test]
fn a_bounded_read_does_not_count_all_that_there_was() {
    for mut rig in Rig::both() {
        let before = rig
            .apply((0..30).map(|n| put(&format!("k{n:02}"), "v")))
            .batch
            .revision;
        rig.ok(delete("k", "l"));
        let count = RangeRequest {
            count_only: true,
            ..read("k", "l")
        }
        .at(before);
        for request in [count, read("k", "l").with_limit(1).at(before)] {
            assert_eq!(
                rig.reader().range_within(&request, 2).unwrap(),
                None,
                "{request:?}"
            );
            assert_eq!(rig.reader().range(&request).unwrap().count, 30);
        }
    }
}

#[test]
fn a_count_reads_only_its_range_and_scans_do_not_read_that_again() {
    for mut rig in Rig::both() {
        for n in 10..30 {
            rig.put(&format!("k{n}"), "v");
        }
        let revision = rig.reader().revision();
        let view = ReadView::at(&rig.machine.as_ref().unwrap().shared(), revision);
        let mut batch = WriteBatch::new(&view, &view.shared.leases);
        batch.record_scans();
        let is_read = |key: &'static str| batch.unread(&KeyRange::prefix(key.into())).is_empty();
        assert_eq!(
            batch
                .count(&KeyRange::prefix("k15".into()), usize::MAX)
                .unwrap(),
            Some(1)
        );
        assert_eq!(["k14", "k15", "k16"].map(is_read), [false, true, false]);
        for (first, last) in (10..30).flat_map(|first| (first..=30).map(move |last| (first, last)))
        {
            let range = KeyRange::from_wire(format!("k{first}").into(), format!("k{last}").into());
            assert_eq!(
                batch.count(&range, usize::MAX).unwrap(),
                Some(last - first),
                "{range:?}"
            );
        }
        assert!(is_read("k14") && is_read("k16"));
    }
}
