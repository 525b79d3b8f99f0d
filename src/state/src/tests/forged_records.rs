//! Limits of recipes and timers that follow records which a client has written directly.

use std::cell::Cell;

use model::{Command, Identity, LeaseId, Rejection, Right};
use recipes::config::EndWait;
use recipes::sync::{DropLatch, Take, Tick};
use recipes::{ClaimTarget, Enqueue, GiveUp, GiveUpExtent, OpenSession, PutExpiring, Session};

use super::grants::{secured, subject};
use super::harness::{Harness, bytes, delete, grant, lock, put, put_leased};

const SET: &str = "/pay/config/shop/prod/";

fn recipe(command: impl Into<recipes::Command>) -> Command {
    Command::Recipe(command.into().encode())
}

fn as_cluster(harness: &mut Harness, command: Command) -> Result<(), Rejection> {
    harness
        .reply_to(Identity::cluster(), command)
        .result
        .map(drop)
}

/// Writes an item that expires with its own lease.
fn put_item(harness: &mut Harness, name: &str, lease: i64) {
    let key = format!("{SET}items/{name}");
    let lease = OpenSession {
        lease: LeaseId::new(lease),
        ttl: 60,
        record: None,
    };
    as_cluster(
        harness,
        recipe(PutExpiring {
            key: bytes(&key),
            value: bytes("1"),
            lease,
            expect: vec![],
        }),
    )
    .unwrap();
}

/// Forges a rollout whose timer deletes the items `a` and `b`, and ends its wait.
fn roll_back(harness: &mut Harness) -> Result<(), Rejection> {
    let rollout = r#"{"version":2,"label":"live","base":1,"begins_at_ms":7,"state":"running","step":0,
        "is_baking":false,"applied":0,"failed":1,"ignored_failures":0,"on_failure":"rollback",
        "steps":[{"percent":100,"min_acks":1,"bake_ms":0,"max_failures":0}]}"#;
    for (key, value) in [
        (format!("{SET}releases/0000000000000001"), r#"{"items":{}}"#),
        (
            format!("{SET}releases/0000000000000002"),
            r#"{"items":{"a":{"value":"1"},"b":{"value":"1"}}}"#,
        ),
        (format!("{SET}rollout"), rollout),
        (
            format!("/_timers{SET}"),
            r#"{"version":2,"step":0,"until_ms":7}"#,
        ),
    ] {
        as_cluster(harness, put(&key, value)).unwrap();
    }
    let written = harness.reader().revision();
    as_cluster(
        harness,
        recipe(EndWait {
            set: bytes(SET),
            written,
        }),
    )
}

#[test]
fn a_timer_ends_no_lease_with_keys_of_others() {
    let mut harness = secured();
    put_item(&mut harness, "a", 1);
    put_item(&mut harness, "b", 2);
    as_cluster(&mut harness, put_leased("/other/key", 1)).unwrap();
    assert_eq!(roll_back(&mut harness), Ok(()));
    assert_eq!(harness.keys_of(LeaseId::new(1)), ["/other/key"]);
    assert_eq!(
        as_cluster(&mut harness, put_leased("/pay/key", 2)),
        Err(Rejection::LeaseNotFound)
    );
}

#[test]
fn a_timer_ends_no_more_keys_than_a_user_while_authentication_is_enabled() {
    for (mut harness, expected) in [
        (secured(), Err(Rejection::RequestTooLarge)),
        (Harness::in_memory(), Ok(())),
    ] {
        put_item(&mut harness, "a", 1);
        put_item(&mut harness, "b", 2);
        for number in 0..100 {
            as_cluster(&mut harness, put_leased(&format!("{SET}more/{number}"), 1)).unwrap();
        }
        assert_eq!(roll_back(&mut harness), expected);
    }
}

#[test]
fn a_timer_creates_no_very_long_key() {
    let mut harness = secured();
    let long = "q".repeat(4096);
    for (key, queue, expected) in [
        ("/pay/schedules/s", "q", Ok(())),
        (
            "/pay/schedules/s",
            long.as_str(),
            Err(Rejection::RequestTooLarge),
        ),
    ] {
        let schedule = format!(
            r#"{{"cron":"","time_zone":"","queue":"{queue}","paused":false,"next_at_ms":7,"skipped":0}}"#
        );
        as_cluster(&mut harness, put(key, &schedule)).unwrap();
        let timer = format!(r#"{{"until_ms":7,"queue":"{queue}"}}"#);
        as_cluster(&mut harness, put(&format!("/_timers{key}"), &timer)).unwrap();
        let tick = Tick {
            key: bytes(key),
            due_ms: 7,
            now_ms: 7,
            next_ms: Some(8),
            value: bytes("now"),
        };
        assert_eq!(as_cluster(&mut harness, recipe(tick)), expected);
    }
}

fn drop_latch() -> Command {
    recipe(DropLatch {
        key: bytes("/pay/latches/l"),
        parties: bytes("/pay/parties/l/"),
        is_continued: false,
    })
}

#[test]
fn the_deletes_of_a_recipe_count_as_reads_unless_its_user_is_root() {
    let mut harness = secured();
    for number in 0..100 {
        as_cluster(
            &mut harness,
            put(&format!("/pay/parties/l/{number}"), &"v".repeat(1536)),
        )
        .unwrap();
    }
    let user = subject("u", &[Right::Read, Right::Write], "/pay/");
    assert_eq!(
        harness.reply_to(user, drop_latch()).result,
        Err(Rejection::RequestTooLarge)
    );
    assert_eq!(as_cluster(&mut harness, drop_latch()), Ok(()));
}

#[test]
fn a_recipe_that_deletes_a_range_is_long_work() {
    thread_local!(static RUNS: Cell<usize> = const { Cell::new(0) });
    let mut harness = Harness::in_memory();
    harness.machine().run_long_work_by(|work| {
        RUNS.set(RUNS.get() + 1);
        work();
    });
    put_item(&mut harness, "a", 1);
    assert_eq!(RUNS.get(), 0);
    harness.ok(drop_latch());
    assert_eq!(RUNS.get(), 1);
}

#[test]
fn the_wait_queues_of_a_recipe_share_one_budget_unless_its_user_is_root() {
    let mut harness = secured();
    let user = subject("u", &[Right::Read, Right::Write], "/pay/");
    let wait_queues = ["/pay/locks/a/", "/pay/locks/b/"];
    for (wait_queue, number) in wait_queues
        .iter()
        .flat_map(|wait_queue| (0..150).map(move |number| (wait_queue, number)))
    {
        as_cluster(
            &mut harness,
            put(&format!("{wait_queue}other/{number}"), ""),
        )
        .unwrap();
    }
    let claim = |lease, wait_queues: &[&str]| {
        let session = Session::New(OpenSession {
            lease: LeaseId::new(lease),
            ttl: 60,
            record: None,
        });
        let targets = wait_queues
            .iter()
            .map(|wait_queue| ClaimTarget::Mutex {
                prefix: bytes(wait_queue),
            })
            .collect();
        let record = Some(bytes(&format!("/pay/sets/s/{lease}")));
        recipe(recipes::Claim {
            targets,
            record,
            ..lock("", session, Enqueue::Enqueue { waiting_max: None })
        })
    };
    // The second time, both wait queues are in memory.
    for lease in [1, 2] {
        assert_eq!(
            harness
                .reply_to(user.clone(), claim(lease, &wait_queues))
                .result,
            Err(Rejection::RequestTooLarge)
        );
        assert_eq!(as_cluster(&mut harness, claim(lease, &wait_queues)), Ok(()));
    }
    assert!(
        harness
            .reply_to(user, claim(3, &wait_queues[..1]))
            .result
            .is_ok()
    );
}

#[test]
fn each_512_bytes_of_a_contender_count_as_another_one() {
    let mut harness = secured();
    let user = subject("u", &[Right::Read, Right::Write], "/pay/");
    // The wait queue is built with the long values, and then follows their changes.
    for (lease, bytes, is_allowed) in [
        (1, 600, false),
        (2, 400, true),
        (3, 600, false),
        (4, 400, true),
    ] {
        for number in 0..150 {
            as_cluster(
                &mut harness,
                put(&format!("/pay/locks/a/other/{number}"), &"v".repeat(bytes)),
            )
            .unwrap();
        }
        let session = Session::New(OpenSession {
            lease: LeaseId::new(lease),
            ttl: 60,
            record: None,
        });
        let claim = lock(
            "/pay/locks/a/",
            session,
            Enqueue::Enqueue { waiting_max: None },
        );
        assert_eq!(
            harness.reply_to(user.clone(), recipe(claim)).result.is_ok(),
            is_allowed,
            "{bytes} bytes"
        );
    }
}

#[test]
fn the_wait_queues_of_a_release_share_a_larger_budget() {
    let mut harness = secured();
    let user = subject("u", &[Right::Read, Right::Write], "/pay/");
    let wait_queues = ["/pay/locks/a/", "/pay/locks/b/"];
    as_cluster(&mut harness, grant(1)).unwrap();
    for wait_queue in wait_queues {
        for number in 0..275 {
            as_cluster(
                &mut harness,
                put(&format!("{wait_queue}other/{number}"), ""),
            )
            .unwrap();
        }
        as_cluster(&mut harness, put_leased(&format!("{wait_queue}1"), 1)).unwrap();
    }
    let give_up = |wait_queues: &[&str]| {
        let targets = wait_queues
            .iter()
            .map(|wait_queue| ClaimTarget::Mutex {
                prefix: bytes(wait_queue),
            })
            .collect();
        recipe(GiveUp {
            record: bytes("/pay/locks/a/1"),
            token: None,
            extent: GiveUpExtent::IfWaiting(targets),
        })
    };
    assert_eq!(
        harness.reply_to(user.clone(), give_up(&wait_queues)).result,
        Err(Rejection::RequestTooLarge)
    );
    assert!(
        harness
            .reply_to(user, give_up(&wait_queues[..1]))
            .result
            .is_ok()
    );
    assert_eq!(harness.keys_of(LeaseId::new(1)), ["/pay/locks/b/1"]);
}

#[test]
fn a_queue_with_too_many_holds_is_refused_whether_or_not_it_is_in_memory() {
    let take = || {
        let messages = bytes("m/");
        let holds = bytes("h/");
        let dead = bytes("d/");
        let attempts_max = bytes("attempts");
        recipe(Take {
            messages,
            holds,
            dead,
            unhandled: [&attempts_max[..], b"-unhandled/"].concat().into(),
            attempts_max,
            consumer_attempts_max: None,
            session: Session::Existing(LeaseId::new(1)),
        })
    };
    for is_in_memory in [true, false] {
        let mut harness = Harness::in_memory();
        harness.ok(grant(1));
        // The limit of tests is 640 times 512 bytes, and a small key counts as 768 bytes.
        harness.apply(
            (0..213).flat_map(|number| {
                ["m", "h"].map(|folder| put(&format!("{folder}/{number}"), "1"))
            }),
        );
        harness.ok(take());
        harness.put("h/one more", &"1".repeat(900));
        if !is_in_memory {
            harness.flush();
            harness.restart();
        }
        assert_eq!(harness.refused(take()), Rejection::RequestTooLarge);
        harness.ok(delete("h/7", ""));
        harness.ok(take());
        assert_eq!(harness.keys_of(LeaseId::new(1)), ["h/7"]);
    }
}
