//! Limits of recipes and timers that follow records which a client has written directly.

use std::cell::Cell;

use model::{Command, Identity, LeaseId, Rejection, Right};
use recipes::config::EndWait;
use recipes::sync::{DropLatch, Take, Tick};
use recipes::{Enqueue, GiveUp, GiveUpExtent, OpenSession, Place, PutExpiring, Session};

use super::grants::{secured, subject};
use super::rig::{Rig, bytes, delete, grant, lock, put, put_leased};

const SET: &str = "/pay/config/shop/prod/";

fn recipe(command: impl Into<recipes::Command>) -> Command {
    Command::Recipe(command.into().encode())
}

fn as_cluster(rig: &mut Rig, command: Command) -> Result<(), Rejection> {
    rig.reply_to(Identity::cluster(), command).result.map(drop)
}

/// Writes an item that expires with its own lease.
fn put_item(rig: &mut Rig, name: &str, lease: i64) {
    let key = format!("{SET}items/{name}");
    let lease = OpenSession {
        lease: LeaseId::new(lease),
        ttl: 60,
        record: None,
    };
    as_cluster(
        rig,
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
fn roll_back(rig: &mut Rig) -> Result<(), Rejection> {
    let rollout = r#"{"version":2,"label":"live","base":1,"begins_at_ms":7,"state":"running","step":0,
        "is_baking":false,"applied":0,"failed":1,"forgiven":0,"on_failure":"rollback",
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
        as_cluster(rig, put(&key, value)).unwrap();
    }
    let written = rig.reader().revision();
    as_cluster(
        rig,
        recipe(EndWait {
            set: bytes(SET),
            written,
        }),
    )
}

#[test]
fn a_timer_ends_no_lease_with_keys_of_others() {
    let mut rig = secured();
    put_item(&mut rig, "a", 1);
    put_item(&mut rig, "b", 2);
    as_cluster(&mut rig, put_leased("/other/key", 1)).unwrap();
    assert_eq!(roll_back(&mut rig), Ok(()));
    assert_eq!(rig.keys_of(LeaseId::new(1)), ["/other/key"]);
    assert_eq!(
        as_cluster(&mut rig, put_leased("/pay/key", 2)),
        Err(Rejection::LeaseNotFound)
    );
}

#[test]
fn a_timer_ends_no_more_keys_than_a_user_while_authentication_is_enabled() {
    for (mut rig, expected) in [
        (secured(), Err(Rejection::RequestTooLarge)),
        (Rig::in_memory(), Ok(())),
    ] {
        put_item(&mut rig, "a", 1);
        put_item(&mut rig, "b", 2);
        for number in 0..100 {
            as_cluster(&mut rig, put_leased(&format!("{SET}more/{number}"), 1)).unwrap();
        }
        assert_eq!(roll_back(&mut rig), expected);
    }
}

#[test]
fn a_timer_creates_no_very_long_key() {
    let mut rig = secured();
    let long = "q".repeat(4096);
    for (key, queue, expected) in [
        ("/pay/schedules/s", "q", Ok(())),
        ("/-/schedules/s", "q", Ok(())),
        (
            "/pay/schedules/s",
            long.as_str(),
            Err(Rejection::RequestTooLarge),
        ),
    ] {
        let schedule = format!(
            r#"{{"cron":"","time_zone":"","queue":"{queue}","paused":false,"next_at_ms":7,"skipped":0}}"#
        );
        as_cluster(&mut rig, put(key, &schedule)).unwrap();
        let timer = format!(r#"{{"until_ms":7,"queue":"{queue}"}}"#);
        as_cluster(&mut rig, put(&format!("/_timers{key}"), &timer)).unwrap();
        let tick = Tick {
            key: bytes(key),
            due_ms: 7,
            next_ms: Some(8),
            value: bytes("now"),
        };
        assert_eq!(as_cluster(&mut rig, recipe(tick)), expected);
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
    let mut rig = secured();
    for number in 0..100 {
        as_cluster(
            &mut rig,
            put(&format!("/pay/parties/l/{number}"), &"v".repeat(1536)),
        )
        .unwrap();
    }
    let user = subject("u", &[Right::Read, Right::Write], "/pay/");
    assert_eq!(
        rig.reply_to(user, drop_latch()).result,
        Err(Rejection::RequestTooLarge)
    );
    assert_eq!(as_cluster(&mut rig, drop_latch()), Ok(()));
}

#[test]
fn a_recipe_that_deletes_a_range_is_long_work() {
    thread_local!(static RUNS: Cell<usize> = const { Cell::new(0) });
    let mut rig = Rig::in_memory();
    rig.machine().run_long_work_by(|work| {
        RUNS.set(RUNS.get() + 1);
        work();
    });
    put_item(&mut rig, "a", 1);
    assert_eq!(RUNS.get(), 0);
    rig.ok(drop_latch());
    assert_eq!(RUNS.get(), 1);
}

#[test]
fn the_lines_of_a_recipe_share_one_budget_unless_its_user_is_root() {
    let mut rig = secured();
    let user = subject("u", &[Right::Read, Right::Write], "/pay/");
    let lines = ["/pay/locks/a/", "/pay/locks/b/"];
    for (line, number) in lines
        .iter()
        .flat_map(|line| (0..150).map(move |number| (line, number)))
    {
        as_cluster(&mut rig, put(&format!("{line}other/{number}"), "")).unwrap();
    }
    let claim = |lease, lines: &[&str]| {
        let session = Session::New(OpenSession {
            lease: LeaseId::new(lease),
            ttl: 60,
            record: None,
        });
        let places = lines
            .iter()
            .map(|line| Place::Mutex {
                prefix: bytes(line),
            })
            .collect();
        let record = Some(bytes(&format!("/pay/sets/s/{lease}")));
        recipe(recipes::Claim {
            places,
            record,
            ..lock("", session, Enqueue::Enqueue { waiting_max: None })
        })
    };
    // The second time, both lines are in memory.
    for lease in [1, 2] {
        assert_eq!(
            rig.reply_to(user.clone(), claim(lease, &lines)).result,
            Err(Rejection::RequestTooLarge)
        );
        assert_eq!(as_cluster(&mut rig, claim(lease, &lines)), Ok(()));
    }
    assert!(rig.reply_to(user, claim(3, &lines[..1])).result.is_ok());
}

#[test]
fn each_512_bytes_of_a_contender_count_as_another_one() {
    let mut rig = secured();
    let user = subject("u", &[Right::Read, Right::Write], "/pay/");
    // The line is built with the long values, and then follows their changes.
    for (lease, bytes, is_allowed) in [
        (1, 600, false),
        (2, 400, true),
        (3, 600, false),
        (4, 400, true),
    ] {
        for number in 0..150 {
            as_cluster(
                &mut rig,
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
            rig.reply_to(user.clone(), recipe(claim)).result.is_ok(),
            is_allowed,
            "{bytes} bytes"
        );
    }
}

#[test]
fn the_lines_of_a_release_share_a_larger_budget() {
    let mut rig = secured();
    let user = subject("u", &[Right::Read, Right::Write], "/pay/");
    let lines = ["/pay/locks/a/", "/pay/locks/b/"];
    as_cluster(&mut rig, grant(1)).unwrap();
    for line in lines {
        for number in 0..275 {
            as_cluster(&mut rig, put(&format!("{line}other/{number}"), "")).unwrap();
        }
        as_cluster(&mut rig, put_leased(&format!("{line}1"), 1)).unwrap();
    }
    let give_up = |lines: &[&str]| {
        let places = lines
            .iter()
            .map(|line| Place::Mutex {
                prefix: bytes(line),
            })
            .collect();
        recipe(GiveUp {
            record: bytes("/pay/locks/a/1"),
            token: None,
            extent: GiveUpExtent::IfWaiting(places),
        })
    };
    assert_eq!(
        rig.reply_to(user.clone(), give_up(&lines)).result,
        Err(Rejection::RequestTooLarge)
    );
    assert!(rig.reply_to(user, give_up(&lines[..1])).result.is_ok());
    assert_eq!(rig.keys_of(LeaseId::new(1)), ["/pay/locks/b/1"]);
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
            attempts_max,
            session: Session::Existing(LeaseId::new(1)),
        })
    };
    for is_in_memory in [true, false] {
        let mut rig = Rig::in_memory();
        rig.ok(grant(1));
        // The limit of tests is 640 times 512 bytes, and a small key counts as 768 bytes.
        rig.apply(
            (0..213).flat_map(|number| {
                ["m", "h"].map(|folder| put(&format!("{folder}/{number}"), "1"))
            }),
        );
        rig.ok(take());
        rig.put("h/one more", &"1".repeat(900));
        if !is_in_memory {
            rig.flush();
            rig.restart();
        }
        assert_eq!(rig.refused(take()), Rejection::RequestTooLarge);
        rig.ok(delete("h/7", ""));
        rig.ok(take());
        assert_eq!(rig.keys_of(LeaseId::new(1)), ["h/7"]);
    }
}
