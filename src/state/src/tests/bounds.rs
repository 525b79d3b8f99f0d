//! The fixed bounds from both sides, and the largest forms of the recipes within the default
//! budget.

use model::{
    Command, FixedBound, Identity, LeaseId, Op, OpResponse, Proposal, PutRequest, Rejection,
    Revision,
};
use recipes::TrimResponses;
use recipes::barrier::{Arrive, DropLatch, LATCH_COUNT_MAX};
use recipes::config::{self, EditDraft, Publish, Write};
use recipes::group::Join;
use recipes::lock::{Claim, ClaimTarget, Enqueue, Guard};
use recipes::queue::{Send, SendOutcome};
use recipes::session::Session;

use super::grants::{ok, secured, writer_of};
use super::harness::{
    Harness, bytes, grant, lock, put, put_leased, put_request, read, recipe, revoke, session, take,
    txn,
};
use crate::{Outcome, ReadError, price};

fn send(prefix: &str, size: usize) -> Command {
    recipe(Send {
        messages: bytes(prefix),
        holds: bytes("unused/"),
        value: vec![0; (size - 1) * 1024].into(),
        delay: None,
    })
}

/// Adds keys with this size below `prefix`. Large ones have the price of many small ones.
fn fill(harness: &mut Harness, prefix: &str, size: usize) {
    // Each part has a longer prefix of its own, because a queue refuses more.
    for filled in (0..size).step_by(100_000) {
        let size = (size - filled).min(100_000);
        let prefix = format!("{prefix}{:04}-", harness.reader().revision().get());
        harness.repeat(send(&prefix, 10_000), (size - 1) / 10_000);
        harness.repeat(send(&prefix, (size - 1) % 10_000 + 1), 1);
    }
}

fn user() -> Identity {
    writer_of("u", ["/a/"])
}

#[track_caller]
fn fits(harness: &mut Harness, command: Command) {
    let before = harness.reader().revision();
    let reply = harness.reply_within(price::DEFAULT_WORK_MAX, user(), command);
    assert_eq!(reply.revision, before.next(), "{:?}", reply.result);
}

#[test]
fn the_smaller_of_budget_and_bound_refuses_a_queue_whether_or_not_it_is_in_memory() {
    let existing = || Session::Existing(LeaseId::new(1));
    let holds = "/a/_meta/queues/q/holds/";
    for command in [
        recipe(lock(holds, existing(), Enqueue::TryOnly)),
        recipe(take(existing())),
    ] {
        for is_in_memory in [false, true] {
            let mut harness = Harness::in_memory();
            harness.ok(grant(1));
            fill(&mut harness, holds, 500_000);
            if is_in_memory {
                harness.ok(command.clone());
            }
            fill(&mut harness, holds, 1);
            let too_large = Rejection::TooLarge(FixedBound::WaitQueueSize);
            for (budget, refusal) in [
                (499_000, &Rejection::OverBudget),
                (501_000, &too_large),
                (Proposal::UNLIMITED, &too_large),
            ] {
                let reply = harness.reply_within(budget, Identity::default(), command.clone());
                assert_eq!(reply.result.err().as_ref(), Some(refusal), "{budget}");
            }
        }
    }
}

#[test]
fn the_responses_of_a_transaction_are_whole_up_to_256_mib_and_then_refused() {
    let mut harness = Harness::in_memory();
    harness.put("a", &"v".repeat(4 * 1024 * 1024 - 128 - 1));
    let past = harness.put("b", &"v".repeat(4 * 1024 * 1024 - 128));
    let too_large = Rejection::TooLarge(FixedBound::ResponseSize);
    for revision in [Revision::ZERO, past] {
        for (last, is_served) in [("a", true), ("b", false)] {
            let mut ops = vec![Op::Range(read("a", "b")); 63];
            ops.push(Op::Range(read(last, "").at(revision)));
            assert_eq!(
                harness.reader().read_txn(&txn(ops.clone())).is_ok(),
                is_served
            );
            let outer = ops.pop().unwrap();
            let request = txn(vec![
                Op::Txn(txn(ops)),
                outer,
                Op::Put(put_request("x", "")),
            ]);
            let reply = harness.reply(Command::Txn(request.clone()));
            let keys = reply.result.map_err(ReadError::from).and_then(|outcome| {
                let Outcome::Txn(mut response) = outcome else {
                    panic!("no transaction")
                };
                harness.reader().read_past_ranges(&request, &mut response)?;
                let OpResponse::Range(range) = &response.responses[1] else {
                    panic!("no range")
                };
                Ok(range.kvs.len())
            });
            match keys {
                Ok(1) if is_served => {}
                Err(ReadError::Rejected(refusal)) if !is_served => assert_eq!(refusal, too_large),
                other => panic!("{last} at {revision:?}: {other:?}"),
            }
        }
    }
}

#[test]
fn a_full_lease_takes_no_more_keys_or_data_of_a_user_but_its_keys_can_be_overwritten() {
    let other = writer_of("other", ["/a/"]);
    for (who, keys, kib) in [(other, 500, 500), (user(), 5_000, 100_000)] {
        let mut harness = secured();
        let attach = |number: usize, kib: usize| PutRequest {
            lease: LeaseId::new(1),
            ..put_request(&format!("/a/{number}"), &"v".repeat(kib * 1024))
        };
        ok(&mut harness, &user(), grant(1));
        let puts = (1..keys).map(|number| Op::Put(attach(number, 0)));
        ok(&mut harness, &user(), Command::Txn(txn(puts.collect())));
        ok(&mut harness, &who, Command::Put(attach(0, kib)));
        for beyond in [attach(keys, 0), attach(1, 1)].map(Command::Put) {
            let refusal = harness.reply_to(who.clone(), beyond.clone()).result.err();
            assert_eq!(refusal, Some(Rejection::TooLarge(FixedBound::LeaseKeys)));
            ok(&mut harness, &who, put_leased("/a/2", 1));
            ok(&mut harness, &Identity::cluster(), beyond);
        }
        ok(&mut harness, &who, put("/a/0", ""));
        fits(&mut harness, revoke(1));
    }
}

#[test]
fn a_guarded_claim_fits_with_100_000_writers_of_its_lock() {
    let mut harness = secured();
    let guard = Guard {
        prefix: bytes("/a/locks/g/"),
        token: harness.reader().revision().next(),
    };
    fill(&mut harness, "/a/locks/g/", 100_000);
    fill(&mut harness, "/a/rw-locks/0/write/", 100_000);
    let enqueue = Enqueue::Enqueue {
        waiting_max: Some(u32::MAX),
    };
    let claim = Claim {
        target: ClaimTarget::Writer {
            prefix: bytes("/a/rw-locks/0/"),
        },
        record: Some(bytes("/a/_meta/rw-locks/0/1")),
        ..lock("", Session::New(session("a", 1)), enqueue)
    };
    let guards = recipes::lock::encode_guards(&[guard]).unwrap();
    fits(
        &mut harness,
        Command::Guarded {
            guards,
            command: Box::new(recipe(claim)),
        },
    );
}

#[test]
fn a_queue_takes_exactly_100_000_messages_whether_or_not_it_is_in_memory() {
    let messages = "/a/queues/q/";
    for is_in_memory in [false, true] {
        let mut harness = Harness::in_memory();
        // These keys share blocks with the messages, or their index.
        for other in [
            "/a/queues/p/1",
            "/a/queues/r/1",
            "/a/_meta/queues/q/holds/1",
        ] {
            harness.put(other, "");
        }
        harness.repeat(send(messages, 1), 3);
        fill(&mut harness, messages, 99_994);
        if is_in_memory {
            harness.ok(recipe(take(Session::New(session("a", 1)))));
        }
        let before = harness.reader().revision().get();
        harness.apply(vec![send(messages, 1); 8]);
        assert_eq!(harness.reader().revision().get(), before + 3);
        assert!(matches!(
            harness.ok(send(messages, 1)),
            Outcome::Recipe(recipes::Outcome::Send(SendOutcome::Full))
        ));
    }
}

#[test]
fn a_take_fits_with_100_000_messages_and_as_many_holds() {
    let mut harness = secured();
    fill(&mut harness, "/a/queues/q/", 100_000);
    fill(&mut harness, "/a/_meta/queues/q/holds/", 100_000);
    fits(&mut harness, recipe(take(Session::New(session("a", 1)))));
}

#[test]
fn the_trip_of_the_largest_barrier_fits() {
    let mut harness = secured();
    // This writes the keys of an arrival, without reading the earlier ones.
    for lease in 1..4_000 {
        let join = Join {
            prefix: bytes("/a/cyclic-barriers/b/parties/"),
            session: Session::New(session("a", lease)),
            value: bytes(""),
        };
        ok(&mut harness, &user(), recipe(join));
    }
    let last = Arrive {
        prefix: bytes("/a/cyclic-barriers/b/"),
        session: Session::New(session("a", 4_000)),
        parties: 4_000,
        generation: None,
    };
    fits(&mut harness, recipe(last));
    assert_eq!(harness.reader().leases(), []);
}

#[test]
fn the_deletion_of_the_largest_latch_and_of_old_responses_fits() {
    let mut harness = secured();
    for (prefix, size) in [
        ("/a/parties/", LATCH_COUNT_MAX as usize),
        ("/a/_requests/u/", 100_000),
    ] {
        let puts = (0..2_048).map(|number| Op::Put(put_request(&format!("{prefix}-{number}"), "")));
        ok(&mut harness, &user(), Command::Txn(txn(puts.collect())));
        fill(&mut harness, prefix, size - 2_048);
    }
    let latch = DropLatch {
        key: bytes("/a/latches/l"),
        parties: bytes("/a/parties/"),
        is_continued: false,
    };
    fits(&mut harness, recipe(latch));
    let trim = TrimResponses {
        folder: bytes("/a/_requests/u/"),
        keep: 0,
    };
    fits(&mut harness, recipe(trim));
}

#[test]
#[ignore = "slow: writes as many items as a draft can have"]
fn the_largest_draft_is_written_and_published() {
    let mut harness = secured();
    let set = bytes("/a/config/shop/prod/");
    // Values just above a KiB have the highest price for their bytes.
    let write = |number: usize| Write {
        key: format!("{}/{number}", ["items", "meta"][number % 2]).into(),
        value: Some(
            vec![
                0;
                if number < config::BYTES_MAX / 1024 {
                    1024
                } else {
                    0
                }
            ]
            .into(),
        ),
    };
    let edit = EditDraft {
        set: set.clone(),
        writes: (0..config::WRITES_MAX).map(write).collect(),
        conditions: Vec::new(),
        draft: None,
    };
    fits(&mut harness, recipe(edit));
    let content = config::Content {
        schema: Some(" ".repeat(config::BYTES_MAX)),
        ..config::Content::default()
    };
    let publish = Publish {
        set,
        content: content.write(),
        about: bytes("{}"),
        base: None,
        writes: Vec::new(),
        rollback_to: None,
        draft: Some(harness.reader().revision()),
        expect: None,
        aborts: None,
        rollout: None,
    };
    fits(&mut harness, recipe(publish));
}
