//! Tests each price by checking that a command succeeds with exactly that budget and fails with
//! less.
//!
//! The prices are written as literals because they're part of the log format.

use model::{
    Command, Compare, CompareResult, Identity, LeaseId, Op, Operand, PutRequest, RangeRequest,
    Rejection, Revision, SortOrder, TxnRequest,
};
use recipes::Remove;
use recipes::counter::Increment;
use recipes::lock::{Enqueue, Guard};
use recipes::session::Session;

use super::grants::{ok, secured, writer_of};
use super::harness::{
    Harness, bytes, delete, grant, idempotent, lock, put, put_leased, put_request, read, recipe,
    revoke, session, span, take, txn,
};

#[track_caller]
fn costs(harness: &mut Harness, command: Command, price: u32) {
    harness.assert_price(&Identity::default(), command, price);
}

/// Returns a store that has 30 keys under `prefix`. Their total size is 32.
fn filled(prefix: &str) -> Harness {
    let mut harness = Harness::in_memory();
    harness.apply((10..39).map(|number| put(&format!("{prefix}{number}"), "")));
    harness.put(&format!("{prefix}39"), &"v".repeat(2048));
    harness
}

/// Wraps a command in a guard that passes in a [`filled`] store.
fn guarded(prefix: &str, command: Command) -> Command {
    let guard = Guard {
        prefix: bytes(prefix),
        token: Revision::new(2),
    };
    Command::Guarded {
        guards: recipes::lock::encode_guards(&[guard]).unwrap(),
        command: Box::new(command),
    }
}

#[test]
fn write_cost_scales_with_larger_of_old_and_new_size() {
    let harness = &mut Harness::in_memory();
    costs(harness, put("k", &"v".repeat(1022)), 4);
    costs(harness, put("k", &"v".repeat(1023)), 8);
    let rewrite = PutRequest {
        ignore_value: true,
        ..put_request("k", "")
    };
    costs(harness, Command::Put(rewrite), 8);
    costs(harness, put("k", ""), 8);
    costs(harness, delete("k", ""), 4);
    costs(harness, delete("k", ""), 1);
    // Each byte of a key after the first 256 counts eight times.
    costs(harness, put(&"k".repeat(351), ""), 4);
    costs(harness, put(&"k".repeat(352), ""), 8);
    costs(&mut filled("k"), delete("k", "l"), 250 + 4 * 32);
}

#[test]
fn leases_and_attachments_cost_ten_units() {
    let harness = &mut Harness::in_memory();
    costs(harness, grant(1), 10);
    costs(harness, recipe(session("a", 2)), 10 + 14);
    costs(harness, put_leased("k", 1), 4 + 10);
    costs(harness, put_leased("k", 1), 4);
    costs(harness, put_leased("k", 2), 4 + 20);
    costs(harness, revoke(1), 10);
    costs(harness, revoke(2), 10 + 2 * 14);
}

#[test]
fn delete_cost_includes_revoked_lease() {
    let harness = &mut Harness::in_memory();
    harness.ok(recipe(lock(
        "/a/x/",
        Session::New(session("a", 1)),
        Enqueue::TryOnly,
    )));
    harness.ok(put_leased("/a/k", 1));
    costs(harness, delete("/a/x/1", ""), 10 + 3 * (1 + 14));
    assert_eq!(harness.reader().leases(), []);
}

#[test]
fn range_cost_includes_opening_reading_sorting_and_counting() {
    let harness = &mut filled("k");
    let count = |range| RangeRequest {
        count_only: true,
        ..range
    };
    let sorted = RangeRequest {
        order: SortOrder::Descend,
        ..read("k", "l")
    };
    for (range, price) in [
        (read("missing", ""), 1),
        (read("k39", ""), 3),
        (count(read("k39", "")), 3),
        (read("k", "l"), 250 + 32),
        (sorted, 250 + 2 * 32),
        (read("k", "l").with_limit(2), 250 + 3 + 5_000),
        (read("k", "l").with_limit(29), 250 + 32),
        (count(read("k", "l")), 250 + 5_000),
        (count(read("x", "y")), 250),
    ] {
        let ops = vec![Op::Range(range); 70];
        costs(harness, Command::Txn(txn(ops)), 70 * price);
    }
}

#[test]
fn transaction_cost_includes_conditions_and_one_branch() {
    let harness = &mut filled("k");
    for (range, price) in [(span("k39", ""), 3), (span("k", "l"), 250 + 32)] {
        let exists = Compare {
            range,
            result: CompareResult::Greater,
            operand: Operand::Version(0),
        };
        let request = TxnRequest {
            compares: vec![exists],
            success: vec![Op::Put(put_request("x", ""))],
            failure: vec![Op::Range(read("k", "l"))],
        };
        costs(harness, Command::Txn(request), price + 4);
    }
}

#[test]
fn recipe_cost_includes_range_reads() {
    let remove = Remove {
        keys: vec![span("k", "l")],
        ..Remove::default()
    };
    costs(&mut filled("k"), recipe(remove), 250 + 32 + 4 * 32);
}

#[test]
fn entry_is_charged_once_per_wait_queue_whether_or_not_it_is_cached() {
    let harness = &mut filled("l/");
    harness.apply([put("l/tombstone", ""), delete("l/tombstone", ""), grant(1)]);
    let claim = || {
        recipe(lock(
            "l/",
            Session::Existing(LeaseId::new(1)),
            Enqueue::TryOnly,
        ))
    };
    // A claim also does two point reads.
    for (command, price) in [
        (claim(), 282 + 2),
        (guarded("l/", put("k", "")), 282 + 4),
        (guarded("l/", claim()), 282 + 2),
        (guarded("l", claim()), 2 * 282 + 2),
    ] {
        harness.flush();
        harness.restart();
        costs(harness, command.clone(), price);
        costs(harness, command, price);
    }
    harness.put("l/39", "");
    costs(harness, claim(), 280 + 2);
}

#[test]
fn cost_of_a_queue_take_includes_all_messages_and_holds() {
    let harness = &mut filled("/a/queues/q/");
    harness.ok(grant(1));
    // Taking a message reads the setting and the message, and then writes the hold and the message.
    for holds in 0..3 {
        let take = take(Session::Existing(LeaseId::new(1)));
        costs(harness, recipe(take), 2 * 250 + 32 + holds + 2 + 14 + 4);
    }
}

#[test]
fn request_cost_does_not_depend_on_other_stored_responses() {
    let increment = Increment {
        key: bytes("/a/n"),
        by: 1,
        min: None,
        max: None,
    };
    for mut harness in [Harness::in_memory(), filled("/a/_requests/u/")] {
        let request = idempotent("/a/_requests/u/new", increment.clone());
        costs(&mut harness, request, (1 + 4) + (1 + 10 + 14));
    }
}

#[test]
fn lease_check_cost_includes_examined_keys() {
    let mut harness = secured();
    let prefixes = || (0..60).map(|number| format!("/a/{number}/"));
    let user = writer_of("u", prefixes());
    ok(&mut harness, &user, grant(1));
    for prefix in prefixes() {
        ok(&mut harness, &user, put_leased(&prefix, 1));
    }
    harness.assert_price(&user, put_leased("/a/0/", 1), 60 + 4);
    let stranger = writer_of("s", prefixes().take(59));
    let refusal = harness.reply_within(0, stranger, revoke(1)).result;
    assert_eq!(refusal, Err(Rejection::PermissionDenied));
}
