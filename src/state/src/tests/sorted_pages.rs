//! Tests that sorted and filtered pages match a plain scan, and that paging takes linear time.

use bytes::Bytes;
use model::{
    KeyRange, KeyValue, Op, OpResponse, RangeRequest, Rejection, Revision, SortOrder, SortTarget,
};
use proptest::prelude::*;

use super::harness::{Harness, compact, delete, put, put_request, read, txn};
use crate::read::range::after;
use crate::{Options, ReadError, Totals};

/// Moves a request past the last key of its page.
type Advance = fn(&mut RangeRequest, &KeyValue);

fn past_key(request: &mut RangeRequest, last: &KeyValue) {
    request.range = match request.order {
        SortOrder::None | SortOrder::Ascend => request.range.starting_at(after(&last.key)),
        SortOrder::Descend => KeyRange::Span {
            start: request.range.start().clone(),
            end: last.key.clone(),
        },
    };
}

/// Writes `size` keys whose order by revision differs from their order by key.
fn fill(harness: &mut Harness, size: usize) -> Revision {
    let keys = (0..size).map(|n| put(&format!("k{:04}", n * 37 % size), "v"));
    harness.apply(keys).batch.revision
}

/// Checks `request` against a transaction, which always scans the whole range.
fn assert_matches_scan(harness: &Harness, request: &RangeRequest) {
    let reader = harness.reader();
    let scan = txn(vec![Op::Range(request.clone())]);
    let scanned = reader.read_txn(&scan, usize::MAX).unwrap().responses;
    let page = OpResponse::Range(reader.range(request).unwrap());
    assert_eq!([page], *scanned, "{request:?}");
}

#[test]
fn reading_all_pages_takes_linear_time_in_every_order() {
    let listings: [(SortTarget, SortOrder, Advance); 4] = [
        (SortTarget::Key, SortOrder::Ascend, past_key),
        (SortTarget::Key, SortOrder::Descend, past_key),
        (SortTarget::Create, SortOrder::Ascend, |request, last| {
            request.min_create_revision = last.create_revision.next();
        }),
        (SortTarget::Mod, SortOrder::Descend, |request, last| {
            request.max_mod_revision = last.mod_revision.previous();
        }),
    ];
    let keys_read = |size: usize, is_deleted| {
        let mut harness = Harness::in_memory();
        let at = fill(&mut harness, size);
        if is_deleted {
            harness.flush();
            harness.ok(delete("k", "l"));
        }
        let mut costs = Vec::new();
        for (target, order, advance) in listings {
            for skipped in [0, size / 2] {
                let mut request = RangeRequest {
                    target,
                    order,
                    ..read("k", "l").with_limit(3).at(at)
                };
                if skipped > 0 {
                    request.min_mod_revision = Revision::new(skipped as i64 + 2);
                }
                let (mut cost, mut keys) = (0, 0);
                loop {
                    harness.put("other", "v");
                    let reader = harness.reader();
                    let before = reader.keys_read();
                    let page = reader.range(&request).unwrap();
                    cost += reader.keys_read() - before;
                    keys += page.kvs.len();
                    assert_matches_scan(&harness, &request);
                    if !page.more {
                        break;
                    }
                    advance(&mut request, &page.kvs[2]);
                }
                assert_eq!(keys, size - skipped, "{request:?}");
                costs.push((cost, request));
            }
        }
        costs
    };
    for is_deleted in [false, true] {
        let [small, large] = [60, 240].map(|size| keys_read(size, is_deleted));
        for ((small, _), (large, request)) in small.into_iter().zip(large) {
            assert!(large < 7 * small, "{small} and {large}: {request:?}");
        }
    }
}

#[test]
fn range_that_does_not_fit_in_the_cache_is_still_sorted() {
    let mut harness = Harness::in_memory();
    fill(&mut harness, 100);
    harness.flush();
    harness.restart_with(Options {
        page_cache_bytes_max: 2000,
        ..Options::SMALL
    });
    let request = RangeRequest {
        target: SortTarget::Create,
        order: SortOrder::Ascend,
        ..read("k", "l").with_limit(3)
    };
    (0..3).for_each(|_| assert_matches_scan(&harness, &request));
}

#[test]
fn cached_order_and_totals_are_not_served_after_compaction() {
    let mut harness = Harness::in_memory();
    let at = fill(&mut harness, 20);
    let request = RangeRequest {
        target: SortTarget::Create,
        order: SortOrder::Ascend,
        ..read("k", "l").with_limit(3).at(at)
    };
    (0..2).for_each(|_| assert_matches_scan(&harness, &request));
    let totals = Totals {
        value: 7_u8,
        keys: 20,
        bytes: 0,
    };
    let reader = harness.reader();
    reader.cache_totals(&request.range, at, totals);
    let totals = |at| reader.totals::<u8>(&request.range, at);
    let later = harness.put("k", "v");
    assert_eq!([at, later].map(totals), [Ok(Some(7.into())), Ok(None)]);
    harness.ok(compact(later.get()));
    assert_eq!(totals(at), Err(Rejection::Compacted));
    let page = reader.range(&request);
    assert!(matches!(
        page,
        Err(ReadError::Rejected(Rejection::Compacted))
    ));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn sorted_page_matches_a_scan(
        writes in prop::collection::vec((0..40_u8, 0..5_u8), 20..60),
        bounds in (0..10_u8, prop::option::of(5..45_u8)),
        target in prop::sample::select(&[SortTarget::Key, SortTarget::Create, SortTarget::Mod]),
        order in prop::sample::select(&[SortOrder::None, SortOrder::Ascend, SortOrder::Descend]),
        age in 0..12_i64,
        pages in prop::collection::vec(
            (1..6_i64, any::<bool>(), prop::array::uniform4(prop::option::weighted(0.3, -1..60_i64))),
            8,
        ),
    ) {
        let mut harness = Harness::in_memory();
        let key = |number: u8| format!("k{number:02}");
        for (number, kind) in writes {
            // Keys that are written together tie in the sort.
            let together = (0..kind).map(|n| Op::Put(put_request(&key(number + n), "v")));
            harness.ok(match kind {
                0 => delete(&key(number), &key(number + 6)),
                _ => model::Command::Txn(txn(together.collect())),
            });
            if number % 16 == 0 {
                harness.flush();
            }
        }
        let end = bounds.1.map_or(Bytes::from_static(&[0]), |end| key(end).into());
        let range = KeyRange::from_wire(key(bounds.0).into(), end);
        let at = Revision::new((harness.reader().revision().get() - age).max(1));
        for (limit, keys_only, filters) in pages {
            let filters = filters.map(|filter| Revision::new(filter.unwrap_or(0)));
            let request = RangeRequest {
                target,
                order,
                keys_only,
                min_create_revision: filters[0],
                max_create_revision: filters[1],
                min_mod_revision: filters[2],
                max_mod_revision: filters[3],
                ..RangeRequest::new(range.clone()).with_limit(limit).at(at)
            };
            assert_matches_scan(&harness, &request);
        }
    }
}
