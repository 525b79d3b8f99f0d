//! Tests key counting, including how blocks are split and removed, and counts at older revisions.

use model::{KeyRange, RangeRequest, SortOrder};

use super::harness::{Harness, delete, put, read};
use crate::PageEnd;
use crate::apply::write_batch::WriteBatch;
use crate::layers::ReadView;
use crate::meter::Meter;
use crate::read::range::Keys;

fn blocks(harness: &Harness) -> Vec<i64> {
    harness
        .machine
        .as_ref()
        .unwrap()
        .shared()
        .key_counts
        .read()
        .sizes()
}

#[test]
fn full_blocks_are_split_and_empty_blocks_removed() {
    for mut harness in Harness::both() {
        for n in 0..40 {
            harness.put(&format!("k{:02}", n * 7 % 40), "v");
        }
        let split = blocks(&harness);
        assert_eq!(split.iter().sum::<i64>(), 40);
        assert!(
            split.len() >= 10 && split.iter().all(|keys| (1..=4).contains(keys)),
            "{split:?}"
        );
        harness.flush();
        harness.restart();
        assert_eq!(blocks(&harness), split, "the store keeps them");
        harness.ok(delete("k", "l"));
        assert_eq!(blocks(&harness), [0]);
        harness.flush();
        harness.restart();
        assert_eq!(blocks(&harness), [0]);
    }
}

#[test]
fn small_adjacent_blocks_are_merged() {
    for mut harness in Harness::both() {
        harness.apply((0..120).map(|n| put(&format!("k{n:03}"), "v")));
        for n in (0..120).rev().filter(|n| n % 2 == 1) {
            harness.ok(delete(&format!("k{n:03}"), ""));
        }
        let merged = blocks(&harness);
        assert_eq!(merged.iter().sum::<i64>(), 60);
        assert!(
            merged.windows(2).all(|pair| pair[0] + pair[1] > 2),
            "{merged:?}"
        );
        harness.flush();
        harness.restart();
        assert_eq!(blocks(&harness), merged, "the store keeps them");
    }
}

#[test]
fn blocks_left_oversized_are_split_by_later_writes() {
    let mut harness = Harness::in_memory();
    let to_each_block =
        |suffix: &'static str| (0..50).map(move |n| put(&format!("k{n:02}{suffix}"), "v"));
    harness.apply(to_each_block("a").chain(to_each_block("b")));
    harness.apply(to_each_block("c").chain(to_each_block("d")));
    assert_eq!(blocks(&harness), [4; 50]);
    harness.apply(to_each_block("e"));
    harness.apply(["f", "g"].map(|suffix| put(&format!("k49{suffix}"), "v")));
    assert_eq!(
        blocks(&harness).iter().max(),
        Some(&5),
        "the largest block comes first"
    );
    harness.flush();
    harness.restart();
    for _ in 0..2 {
        harness.put("k00a", "w");
    }
    assert!(!blocks(&harness).contains(&5), "{:?}", blocks(&harness));
}

#[test]
fn count_at_past_revision_reflects_that_revision() {
    for mut harness in Harness::both() {
        let before = harness
            .apply((0..30).map(|n| put(&format!("k{n:02}"), "v")))
            .batch
            .revision;
        harness.flush();
        harness.ok(delete("k05", "k15"));
        harness.put("k30", "v");
        let count = |at| {
            harness
                .reader()
                .range(&read("k", "l").with_limit(1).at(at))
                .unwrap()
                .count
        };
        assert_eq!(
            (count(before), count(harness.reader().revision())),
            (30, 21)
        );
    }
}

#[test]
fn page_at_past_revision_counts_remaining_keys_without_reading_them() {
    for mut harness in Harness::both() {
        let before = harness
            .apply((0..300).map(|n| put(&format!("k{n:03}"), "v")))
            .batch
            .revision;
        harness.flush();
        harness.put("k300", "v");
        let page = harness
            .reader()
            .range_within(&read("k", "l").with_limit(1).at(before), 30)
            .unwrap();
        assert_eq!(page.map(|page| page.count), Some(300));
    }
}

/// The keys have all been deleted since, so counting the rest of the range would mean scanning it.
#[test]
fn later_pages_at_past_revision_read_only_their_own_keys() {
    for mut harness in Harness::both() {
        let keys = (0..300).map(|n| put(&format!("k{n:03}"), "v"));
        let before = harness.apply(keys).batch.revision;
        harness.flush();
        harness.ok(delete("k", "l"));
        let reader = harness.reader();
        for (suffix, repeated) in [("\0", 0), ("", 1)] {
            let page = |start: &str| read(start, "l").with_limit(7).at(before);
            let mut last = reader.range(&page("k")).unwrap();
            while last.more {
                let key = str::from_utf8(&last.kvs[6].key).unwrap();
                let next = reader.range_within(&page(&format!("{key}{suffix}")), 30);
                let next = next.unwrap().expect("a cheap page");
                assert_eq!(next.count, last.count - 7 + repeated);
                last = next;
            }
            assert_eq!(last.count, last.kvs.len() as i64);
        }
    }
}

/// REST listings and streamed ranges read their pages first and count afterward.
#[test]
fn counting_after_a_page_makes_the_next_page_cheap() {
    let mut harness = Harness::in_memory();
    let keys = (0..300).map(|n| put(&format!("k{n:03}"), "v"));
    let before = harness.apply(keys).batch.revision;
    harness.flush();
    harness.ok(delete("k", "l"));
    let reader = harness.reader();
    let next = read("k006\0", "l").with_limit(7).at(before);
    assert_eq!(reader.range_within(&next, 30).unwrap(), None);
    let page = PageEnd {
        range: &read("k", "l").range,
        last_key: b"k006",
        keys: 7,
    };
    assert_eq!(reader.count_after(page, before).unwrap(), 293);
    let next = reader.range_within(&next, 30).unwrap();
    assert_eq!(next.expect("a cheap page").count, 293);
}

#[test]
fn filtered_pages_at_past_revision_count_the_keys_they_skip() {
    let mut harness = Harness::in_memory();
    let old = harness.apply((0..30).map(|n| put(&format!("k{n:02}"), "v")));
    let every_third = (0..30).step_by(3).map(|n| put(&format!("k{n:02}"), "w"));
    let before = harness.apply(every_third).batch.revision;
    harness.ok(delete("k", "l"));
    let count = |start| {
        let page = RangeRequest {
            min_mod_revision: old.batch.revision.next(),
            ..read(start, "l").with_limit(2).at(before)
        };
        harness.reader().range(&page).unwrap().count
    };
    assert_eq!(["k", "k03\0", "k09"].map(count), [30, 26, 21]);
}

#[test]
fn page_in_explicit_ascending_order_reads_only_its_own_keys() {
    for mut harness in Harness::both() {
        harness.apply((0..300).map(|n| put(&format!("k{n:03}"), "v")));
        let reader = harness.reader();
        let unordered = read("k", "l").with_limit(7);
        let ascending = RangeRequest {
            order: SortOrder::Ascend,
            ..unordered.clone()
        };
        let lowest_budget =
            |request| (1..).find(|&budget| reader.range_within(request, budget).unwrap().is_some());
        assert_eq!(lowest_budget(&ascending), lowest_budget(&unordered));
        assert_eq!(
            reader.range(&ascending).unwrap(),
            reader.range(&unordered).unwrap()
        );
    }
}

#[test]
fn page_count_is_not_reused_for_another_revision_or_range() {
    let mut harness = Harness::in_memory();
    let keys = (0..30).map(|n| put(&format!("k{n:02}"), "v"));
    let before = harness.apply(keys).batch.revision;
    let after = harness.put("k30", "v");
    let count = |start, end, at| {
        let page = read(start, end).with_limit(5).at(at);
        harness.reader().range(&page).unwrap().count
    };
    assert_eq!(count("k", "l", before), 30);
    assert_eq!(count("k04\0", "l", after), 26);
    assert_eq!(count("k04\0", "k20", before), 15);
    assert_eq!(count("k06", "l", before), 24);
    assert_eq!(count("k04\0", "l", before), 25);
}

/// A caller that can't block for long should get no response instead of waiting for the count.
#[test]
fn bounded_read_gives_up_when_there_are_too_many_historical_keys_to_count() {
    for mut harness in Harness::both() {
        let before = harness
            .apply((0..30).map(|n| put(&format!("k{n:02}"), "v")))
            .batch
            .revision;
        harness.ok(delete("k", "l"));
        let count = RangeRequest {
            count_only: true,
            ..read("k", "l")
        }
        .at(before);
        for request in [count, read("k", "l").with_limit(1).at(before)] {
            assert_eq!(
                harness.reader().range_within(&request, 2).unwrap(),
                None,
                "{request:?}"
            );
            assert_eq!(harness.reader().range(&request).unwrap().count, 30);
        }
    }
}

#[test]
fn count_reads_only_its_range_and_later_scans_reuse_that_read() {
    for mut harness in Harness::both() {
        for n in 10..30 {
            harness.put(&format!("k{n}"), "v");
        }
        let revision = harness.reader().revision();
        let view = ReadView::at(&harness.machine.as_ref().unwrap().shared(), revision);
        let meter = Meter::unlimited();
        let mut batch = WriteBatch::new(&view, &meter);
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
