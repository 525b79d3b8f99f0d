//! A tenant cannot change the leases of other clients through recipes, or take the right to renew
//! them.

use bytes::Bytes;
use model::{Command, Identity, LeaseId, Op, PutRequest, Rejection, Revision, Right, TxnRequest};
use recipes::sync::{Arrive, Take};
use recipes::{
    Enqueue, GiveUp, GiveUpExtent, Idempotent, IdempotentOutcome, Notice, OpenSession, Proclaim,
    Session, SessionRecord, ValueMetadata, contender_key,
};

use super::grants::{secured, subject, writer_of};
use super::harness::{Harness, bytes, delete, grant, lock, put, put_leased, put_request, revoke};
use crate::{DataSize, Outcome};

const READ_WRITE: [Right; 2] = [Right::Read, Right::Write];

fn run(harness: &mut Harness, who: &Identity, command: Command) -> Result<Outcome, Rejection> {
    harness.reply_to(who.clone(), command).result
}

#[test]
fn an_admin_attaches_no_key_to_a_lease_with_keys_of_another_tenant() {
    let mut harness = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    let admin = subject("admin", &READ_WRITE, "/a/");
    for command in [
        grant(1),
        put_leased("/b/locks/x/1", 1),
        put_leased("/a/elections/x/1", 1),
    ] {
        run(&mut harness, &owner, command).unwrap();
    }
    let term = harness.reader().revision();
    let proclaim = |about| {
        let proclaim = Proclaim {
            prefix: bytes("/a/elections/x/"),
            term,
            value: bytes("new"),
            about,
        };
        Command::Recipe(recipes::Command::Proclaim(proclaim).encode())
    };
    let about = || {
        Some(ValueMetadata {
            prefix: bytes("/a/_meta/elections/x/"),
            value: bytes("text/plain"),
        })
    };
    assert_eq!(
        run(&mut harness, &admin, proclaim(about())),
        Err(Rejection::PermissionDenied)
    );
    run(&mut harness, &admin, proclaim(None)).unwrap();
    run(&mut harness, &owner, proclaim(about())).unwrap();
}

fn session(namespace: &str, lease: i64) -> OpenSession {
    let lease = LeaseId::new(lease);
    let key = contender_key(format!("/{namespace}/_sessions/").as_bytes(), lease);
    OpenSession {
        lease,
        ttl: 60,
        record: Some(SessionRecord {
            key,
            value: Bytes::new(),
        }),
    }
}

#[test]
fn only_its_owner_makes_a_session_span_namespaces() {
    let mut harness = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    let other = subject("other", &READ_WRITE, "/");
    run(
        &mut harness,
        &owner,
        Command::Recipe(recipes::Command::from(session("a", 1)).encode()),
    )
    .unwrap();
    run(&mut harness, &other, put_leased("/a/kv/k", 1)).unwrap();
    assert_eq!(
        run(&mut harness, &other, put_leased("/b/kv/k", 1)),
        Err(Rejection::PermissionDenied)
    );
    run(&mut harness, &owner, put_leased("/b/kv/k", 1)).unwrap();
}

/// Executes a command once for each `record`. With the same fingerprint, a record is as good as a
/// forged one.
fn once(
    harness: &mut Harness,
    who: &Identity,
    record: &str,
    command: recipes::Command,
) -> IdempotentOutcome {
    let record = bytes(record);
    let lease = LeaseId::of_the_cluster(1);
    let command = Some(Box::new(command));
    let once = recipes::Command::Idempotent(Idempotent {
        record,
        fingerprint: [0; 16],
        lease,
        ttl: 60,
        command,
    });
    match run(harness, who, Command::Recipe(once.encode())) {
        Ok(Outcome::Recipe(recipes::Outcome::Idempotent(outcome))) => *outcome,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_stored_response_names_only_a_session_of_its_client_and_its_namespace() {
    let mut harness = secured();
    let client = subject("client", &READ_WRITE, "/");
    let victim = subject("victim", &READ_WRITE, "/");
    let open = |namespace, lease| recipes::Command::OpenSession(session(namespace, lease));
    for (lease, owner, namespace, is_used) in [
        (1, &victim, "a", false),
        (2, &client, "b", false),
        (3, &client, "a", true),
    ] {
        let record = format!("/a/_requests/client/{lease}");
        once(&mut harness, owner, &record, open(namespace, lease));
        // The stored response stays valid, although its id can belong to another client by now.
        assert!(
            matches!(
                once(&mut harness, &client, &record, open("a", 9)),
                IdempotentOutcome::Before { .. }
            ),
            "{lease}"
        );
        let claim = lock(
            "/a/locks/x/",
            Session::New(session("a", 9)),
            Enqueue::Enqueue { waiting_max: None },
        );
        once(
            &mut harness,
            &client,
            &record,
            recipes::Command::Claim(claim),
        );
        assert_eq!(
            harness.reader().is_attached(
                LeaseId::new(lease),
                format!("/a/locks/x/{lease}").as_bytes()
            ),
            is_used
        );
    }
}

#[test]
fn a_writer_of_the_namespace_forges_no_stored_response() {
    let mut harness = secured();
    let record = "/a/_requests/victim/1";
    let victim = subject("victim", &READ_WRITE, "/");
    let forger = subject("forger", &READ_WRITE, "/a/");
    let open = |lease| recipes::Command::OpenSession(session("a", lease));
    once(&mut harness, &victim, record, open(0x55));
    let response = harness
        .reader()
        .get_at(record.as_bytes(), Revision::ZERO)
        .unwrap()
        .unwrap();
    let value: Bytes = response
        .value
        .iter()
        .map(|byte| if *byte == 0x55 { 7 } else { *byte })
        .collect();
    let forge = |ignore_lease| {
        Command::Put(PutRequest {
            value: value.clone(),
            ignore_lease,
            ..put_request(record, "")
        })
    };
    assert_eq!(
        run(&mut harness, &forger, forge(true)),
        Err(Rejection::PermissionDenied)
    );
    assert!(matches!(
        once(&mut harness, &victim, record, open(2)),
        IdempotentOutcome::Before { .. }
    ));
    // Without its lease, the key is no response.
    run(&mut harness, &forger, forge(false)).unwrap();
    assert!(matches!(
        once(&mut harness, &victim, record, open(3)),
        IdempotentOutcome::First(_)
    ));
}

#[test]
fn guards_share_the_budget_of_their_command() {
    let mut harness = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    let token = harness.reader().revision().next();
    for number in 0..240 {
        run(
            &mut harness,
            &user,
            put(&format!("/a/locks/x/{number}"), ""),
        )
        .unwrap();
        run(
            &mut harness,
            &user,
            put(&format!("/a/data/{}/{number}", number % 2), ""),
        )
        .unwrap();
    }
    let guards = recipes::encode_guards(&[recipes::Guard {
        prefix: bytes("/a/locks/x/"),
        token,
    }])
    .unwrap();
    let guarded = |command| Command::Guarded {
        guards: guards.clone(),
        command: Box::new(command),
    };
    assert_eq!(
        run(
            &mut harness,
            &user,
            guarded(delete("/a/data/0/", "/a/data/00"))
        ),
        Err(Rejection::RequestTooLarge)
    );
    run(&mut harness, &user, delete("/a/data/", "/a/data0")).unwrap();
    run(&mut harness, &user, guarded(put("/a/data/small", ""))).unwrap();
}

#[test]
fn a_work_queue_shares_the_budget_with_guards_whether_or_not_it_is_in_memory() {
    let mut harness = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    run(&mut harness, &user, grant(1)).unwrap();
    let token = harness.reader().revision().next();
    for (folder, keys) in [("locks/x", 120), ("m", 420)] {
        for number in 0..keys {
            run(
                &mut harness,
                &user,
                put(&format!("/a/{folder}/{number}"), &"v".repeat(180)),
            )
            .unwrap();
        }
    }
    let [messages, holds, dead, attempts_max] =
        ["/a/m/", "/a/h/", "/a/d/", "/a/attempts"].map(bytes);
    let take = Take {
        messages,
        holds,
        dead,
        unhandled: [&attempts_max[..], b"-unhandled/"].concat().into(),
        attempts_max,
        consumer_attempts_max: None,
        session: Session::Existing(LeaseId::new(1)),
    };
    let take = Command::Recipe(recipes::Command::Take(take).encode());
    let guards = recipes::encode_guards(&[recipes::Guard {
        prefix: bytes("/a/locks/x/"),
        token,
    }])
    .unwrap();
    for _ in 0..2 {
        let guarded = Command::Guarded {
            guards: guards.clone(),
            command: Box::new(take.clone()),
        };
        assert_eq!(
            run(&mut harness, &user, guarded),
            Err(Rejection::RequestTooLarge)
        );
        run(&mut harness, &user, take.clone()).unwrap();
    }
}

#[test]
fn each_byte_of_a_work_queue_counts_towards_its_limit() {
    let mut harness = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    run(&mut harness, &user, grant(1)).unwrap();
    // Each message has less than a KiB, and costs nearly 3.
    let write = |harness: &mut Harness, numbers: std::ops::Range<usize>, bytes: usize| {
        numbers.for_each(|number| {
            _ = run(
                harness,
                &user,
                put(&format!("/a/m/{number}"), &"v".repeat(bytes)),
            )
            .unwrap()
        });
    };
    let [messages, holds, dead, attempts_max] =
        ["/a/m/", "/a/h/", "/a/d/", "/a/attempts"].map(bytes);
    let take = Take {
        messages,
        holds,
        dead,
        unhandled: [&attempts_max[..], b"-unhandled/"].concat().into(),
        attempts_max,
        consumer_attempts_max: None,
        session: Session::Existing(LeaseId::new(1)),
    };
    let take = |harness: &mut Harness| {
        run(
            harness,
            &user,
            Command::Recipe(recipes::Command::Take(take.clone()).encode()),
        )
        .map(drop)
    };
    write(&mut harness, 0..300, 1000);
    assert_eq!(take(&mut harness), Err(Rejection::RequestTooLarge));
    write(&mut harness, 0..20, 0);
    assert_eq!(take(&mut harness), Err(Rejection::RequestTooLarge));
    write(&mut harness, 20..200, 0);
    assert_eq!(take(&mut harness), Ok(()));
    write(&mut harness, 0..150, 1000);
    assert_eq!(
        take(&mut harness),
        Err(Rejection::RequestTooLarge),
        "the same for a queue in memory"
    );
    write(&mut harness, 0..420, 0);
    assert_eq!(take(&mut harness), Ok(()));
    write(&mut harness, 420..430, 0);
    assert_eq!(
        take(&mut harness),
        Err(Rejection::RequestTooLarge),
        "an empty message costs 1.5"
    );
}

#[test]
fn each_wait_queue_of_a_claim_has_the_cost_of_a_search() {
    let mut harness = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    let wait_queues: Vec<String> = (0..64)
        .map(|number| format!("/a/locks/{number}/"))
        .collect();
    for (wait_queue, name) in wait_queues
        .iter()
        .flat_map(|wait_queue| ["x", "y"].map(|name| (wait_queue, name)))
    {
        run(&mut harness, &user, put(&format!("{wait_queue}{name}"), "")).unwrap();
    }
    let claim = |wait_queues: &[String]| {
        let targets = wait_queues
            .iter()
            .map(|wait_queue| recipes::ClaimTarget::Mutex {
                prefix: bytes(wait_queue),
            })
            .collect();
        let one = lock("", Session::New(session("a", 1)), Enqueue::TryOnly);
        let claim = recipes::Claim {
            targets,
            record: Some(bytes("/a/sets/s/1")),
            ..one
        };
        Command::Recipe(recipes::Command::Claim(claim).encode())
    };
    assert_eq!(
        run(&mut harness, &user, claim(&wait_queues)),
        Err(Rejection::RequestTooLarge)
    );
    run(&mut harness, &user, claim(&wait_queues[..32])).unwrap();
}

#[test]
fn a_transaction_rewrites_few_large_values() {
    let mut harness = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    let keys = ["/a/1", "/a/2", "/a/3"];
    for key in keys {
        run(&mut harness, &user, put(key, &"v".repeat(30 * 1024))).unwrap();
    }
    let rewrite = |keys: &[&str]| {
        let rewrite = |key: &&str| {
            Op::Put(PutRequest {
                ignore_value: true,
                ..put_request(key, "")
            })
        };
        Command::Txn(TxnRequest {
            success: keys.iter().map(rewrite).collect(),
            ..TxnRequest::default()
        })
    };
    assert_eq!(
        run(&mut harness, &user, rewrite(&keys)),
        Err(Rejection::RequestTooLarge)
    );
    run(&mut harness, &user, rewrite(&keys[..2])).unwrap();
}

#[test]
fn the_stored_responses_of_a_user_do_not_stop_the_trip_of_a_large_barrier() {
    let mut harness = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    let arrive = |lease| {
        let session = Session::New(session("a", lease));
        recipes::Command::Arrive(Arrive {
            prefix: bytes("/a/barrier/"),
            session,
            parties: 2,
            generation: None,
        })
    };
    run(&mut harness, &user, Command::Recipe(arrive(1).encode())).unwrap();
    for number in 0..80 {
        run(
            &mut harness,
            &user,
            put_leased(&format!("/a/own/{number}"), 1),
        )
        .unwrap();
        run(
            &mut harness,
            &Identity::cluster(),
            put(&format!("/a/_requests/u/{number}"), ""),
        )
        .unwrap();
    }
    once(&mut harness, &user, "/a/_requests/u/last", arrive(2));
    assert!(!harness.reader().has_lease(LeaseId::new(1)));
}

#[test]
fn a_session_with_a_claim_in_another_namespace_outlives_the_key_for_which_it_was_opened() {
    let mut harness = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    let arrive = |namespace, lease| {
        let session = Session::New(session(namespace, lease));
        let arrive = Arrive {
            prefix: bytes("/shared/barrier/"),
            session,
            parties: 2,
            generation: None,
        };
        Command::Recipe(recipes::Command::Arrive(arrive).encode())
    };
    for (lease, namespace, other_key, stays) in [
        (1, "shared", "/a/locks/x/1", true),
        (2, "shared", "/z/lock-of-etcd/2", true),
        (3, "shared", "/a/queues/x/message", true),
        (4, "shared", "/shared/locks/x/4", false),
        (5, "shared", "/a/kv/note", false),
        (6, "shared", "/-/x/6", true),
    ] {
        for command in [
            arrive(namespace, lease),
            put_leased(other_key, lease),
            arrive(namespace, 99),
        ] {
            run(&mut harness, &owner, command).unwrap();
        }
        assert_eq!(
            harness.reader().has_lease(LeaseId::new(lease)),
            stays,
            "{other_key}"
        );
    }
}

#[test]
fn a_large_delete_shares_its_limit_with_the_lease_that_it_ends() {
    let mut harness = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    let session = Session::New(OpenSession {
        lease: LeaseId::new(1),
        ttl: 60,
        record: None,
    });
    let claim = lock(
        "/a/locks/x/",
        session,
        Enqueue::Enqueue { waiting_max: None },
    );
    run(
        &mut harness,
        &user,
        Command::Recipe(recipes::Command::Claim(claim).encode()),
    )
    .unwrap();
    for number in 0..80 {
        run(
            &mut harness,
            &user,
            put_leased(&format!("/a/own/{number}"), 1),
        )
        .unwrap();
        run(&mut harness, &user, put(&format!("/a/locks/y{number}"), "")).unwrap();
    }
    assert_eq!(
        run(&mut harness, &user, delete("/a/locks/", "/a/locks0")),
        Err(Rejection::RequestTooLarge)
    );
    run(&mut harness, &user, delete("/a/locks/x/", "/a/locks/x0")).unwrap();
    assert_eq!(harness.reader().leases(), []);
}

#[test]
fn no_user_rewrites_the_record_of_a_claim() {
    let mut harness = secured();
    let owner = subject("owner", &READ_WRITE, "/a/");
    run(&mut harness, &owner, grant(1)).unwrap();
    run(&mut harness, &owner, put_leased("/a/locks/orders/1", 1)).unwrap();
    for folder in ["/a/_meta/rw-locks/pub/", "/a/_meta/lock-sets/pub/"] {
        let record = format!("{folder}1");
        let guest = subject("guest", &READ_WRITE, folder);
        run(&mut harness, &Identity::cluster(), put_leased(&record, 1)).unwrap();
        let term = harness.reader().revision();
        let forged = r#"{"keys":["/a/locks/orders/1"]}"#;
        let proclaim = Proclaim {
            prefix: bytes(folder),
            term,
            value: bytes(forged),
            about: None,
        };
        run(
            &mut harness,
            &guest,
            Command::Recipe(recipes::Command::Proclaim(proclaim).encode()),
        )
        .unwrap();
        assert_eq!(
            harness.reader().revision(),
            term,
            "the record is no candidacy"
        );
        let rewrite = || {
            Command::Put(PutRequest {
                ignore_lease: true,
                ..put_request(&record, forged)
            })
        };
        for user in [&guest, &owner] {
            assert_eq!(
                run(&mut harness, user, rewrite()),
                Err(Rejection::PermissionDenied)
            );
        }
    }
}

#[test]
fn the_right_to_take_part_replaces_no_key_of_another_lease() {
    let mut harness = secured();
    let owner = subject("owner", &READ_WRITE, "/a/");
    let guest = subject("guest", &[Right::Read, Right::TakePart], "/a/");
    run(&mut harness, &owner, grant(1)).unwrap();
    run(&mut harness, &owner, put_leased("/a/groups/taken/db", 1)).unwrap();
    run(&mut harness, &guest, grant(0xdb)).unwrap();
    let join = |prefix| {
        let session = Session::Existing(LeaseId::new(0xdb));
        let join = recipes::sync::Join {
            prefix: bytes(prefix),
            session,
            value: bytes("mine"),
        };
        Command::Recipe(recipes::Command::from(join).encode())
    };
    assert_eq!(
        run(&mut harness, &guest, join("/a/groups/taken/")),
        Err(Rejection::PermissionDenied)
    );
    run(&mut harness, &guest, join("/a/groups/free/")).unwrap();
}

/// Takes a lock with a session that is opened for this claim.
fn lock_with_new_session(harness: &mut Harness, who: &Identity, prefix: &str, lease: i64) {
    let claim = lock(prefix, Session::New(session("a", lease)), Enqueue::TryOnly);
    run(
        harness,
        who,
        Command::Recipe(recipes::Command::Claim(claim).encode()),
    )
    .unwrap();
}

#[test]
fn the_leases_that_end_with_one_delete_share_the_limit_for_their_further_keys() {
    let mut harness = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    for lease in [1, 2] {
        lock_with_new_session(&mut harness, &user, &format!("/a/locks/{lease}/"), lease);
        for number in 0..30 {
            run(
                &mut harness,
                &user,
                put_leased(&format!("/a/own/{lease}/{number}"), lease),
            )
            .unwrap();
        }
    }
    // Each session also has its record.
    assert_eq!(
        run(&mut harness, &user, delete("/a/locks/", "/a/locks0")),
        Err(Rejection::RequestTooLarge)
    );
    run(&mut harness, &user, delete("/a/own/1/0", "/a/own/1/10")).unwrap();
    run(&mut harness, &user, delete("/a/locks/", "/a/locks0")).unwrap();
    assert_eq!(harness.reader().leases(), []);
}

#[test]
fn other_clients_fill_only_a_part_of_a_lease() {
    let mut harness = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    let other = subject("other", &READ_WRITE, "/shared/");
    let tenth = "v".repeat(usize::try_from(DataSize::USER_KIB_MAX).unwrap() / 10 * 1024);
    let enlarge = |key: &str| {
        Command::Put(PutRequest {
            ignore_lease: true,
            ..put_request(key, &tenth)
        })
    };
    run(&mut harness, &owner, grant(1)).unwrap();
    let keys: Vec<String> = (0..11).map(|number| format!("/shared/{number}")).collect();
    for key in &keys {
        run(&mut harness, &owner, put_leased(key, 1)).unwrap();
    }
    let mut enlarged = |who, keys: &[String]| {
        keys.iter()
            .filter(|key| run(&mut harness, who, enlarge(key)).is_ok())
            .count()
    };
    assert_eq!(
        (enlarged(&other, &keys), enlarged(&owner, &keys[5..])),
        (5, 5)
    );

    run(&mut harness, &owner, grant(2)).unwrap();
    run(&mut harness, &owner, put_leased("/shared/first", 2)).unwrap();
    let is_attached = |number: &i64| {
        run(
            &mut harness,
            &other,
            put_leased(&format!("/shared/k/{number}"), 2),
        )
        .is_ok()
    };
    assert_eq!(
        (1..DataSize::USER_LEASE_KEYS_MAX)
            .take_while(is_attached)
            .last(),
        Some(DataSize::USER_LEASE_KEYS_MAX / 2 - 1)
    );
    run(&mut harness, &owner, put_leased("/private/k", 2)).unwrap();
}

#[test]
fn a_session_that_outlives_its_broken_claim_gets_the_notice() {
    let mut harness = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    for (lease, other_key, stays) in [(1, "/b/locks/x/1", true), (2, "/a/locks/y/2", false)] {
        lock_with_new_session(&mut harness, &owner, "/a/locks/x/", lease);
        run(&mut harness, &owner, put_leased(other_key, lease)).unwrap();
        let notice = Notice {
            key: bytes(&format!("/a/_notices/{lease}")),
            value: bytes("broken"),
        };
        let record = bytes(&format!("/a/locks/x/{lease}"));
        let extent = GiveUpExtent::Broken(notice.clone());
        let give_up = recipes::Command::from(GiveUp {
            record,
            token: None,
            extent,
        });
        run(&mut harness, &owner, Command::Recipe(give_up.encode())).unwrap();
        let lease = LeaseId::new(lease);
        assert_eq!(
            (
                harness.reader().has_lease(lease),
                harness.reader().is_attached(lease, &notice.key)
            ),
            (stays, stays)
        );
    }
}

#[test]
fn keys_below_a_dash_need_only_the_right_to_write_them() {
    let mut harness = secured();
    let writer = writer_of("writer", ["/-/"]);
    let outsider = writer_of("stranger", ["/b/"]);
    for write in [
        put("/-/_sessions/2", "{}"),
        put("/-/_requests/a/1", ""),
        put("/-/_meta/semaphores/%2Fa", "1"),
        delete("/-/", "/-0"),
    ] {
        assert_eq!(
            run(&mut harness, &outsider, write.clone()),
            Err(Rejection::PermissionDenied)
        );
        run(&mut harness, &writer, write).unwrap();
    }
    run(&mut harness, &writer, grant(1)).unwrap();
    run(&mut harness, &writer, put_leased("/-/k", 1)).unwrap();
    assert_eq!(
        run(&mut harness, &outsider, revoke(1)),
        Err(Rejection::PermissionDenied)
    );
    run(&mut harness, &writer_of("neighbour", ["/-/"]), revoke(1)).unwrap();
}

#[test]
fn a_planted_record_blocks_its_id_instead_of_voiding_the_settings() {
    let mut harness = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    let open = Command::Recipe(
        recipes::Command::from(recipes::OpenChosenSession {
            open: session("a", 1),
        })
        .encode(),
    );
    for (before, is_opened) in [
        (put("/a/_sessions/1", "{}"), false),
        (delete("/a/_sessions/1", ""), true),
    ] {
        run(&mut harness, &user, before).unwrap();
        run(&mut harness, &user, open.clone()).unwrap();
        assert_eq!(harness.reader().has_lease(LeaseId::new(1)), is_opened);
    }
}

#[test]
fn only_the_owner_and_root_change_the_settings_of_a_session() {
    let mut harness = secured();
    let root = Identity::of_user("root".to_owned(), harness.reader().auth().revision());
    let owner = subject("owner", &READ_WRITE, "/");
    let other = subject("other", &READ_WRITE, "");
    run(
        &mut harness,
        &owner,
        Command::Recipe(recipes::Command::from(session("a", 1)).encode()),
    )
    .unwrap();
    let change = |ttl| Command::LeaseTtl {
        id: LeaseId::new(1),
        ttl,
    };
    for command in [change(2), change(3600), put_leased("/a/_sessions/1", 1)] {
        assert_eq!(
            run(&mut harness, &other, command.clone()),
            Err(Rejection::PermissionDenied)
        );
        run(&mut harness, &owner, command.clone()).unwrap();
        run(&mut harness, &root, command).unwrap();
    }
}

#[test]
fn a_lease_counts_towards_the_limit_of_another_client_that_attaches_a_key() {
    let mut harness = secured();
    let owner = writer_of("owner", ["/shared/", "/v/"]);
    let other = writer_of("other", ["/shared/", "/a/"]);
    for lease in 1..=200 {
        run(&mut harness, &owner, grant(lease)).unwrap();
        run(
            &mut harness,
            &owner,
            put_leased(&format!("/shared/{lease}"), lease),
        )
        .unwrap();
        run(
            &mut harness,
            &other,
            put_leased(&format!("/a/{lease}"), lease),
        )
        .unwrap();
    }
    harness.flush();
    harness.restart();
    run(&mut harness, &owner, grant(201)).unwrap();
    run(&mut harness, &owner, put_leased("/shared/201", 201)).unwrap();
    for command in [grant(202), put_leased("/a/201", 201)] {
        assert_eq!(
            run(&mut harness, &other, command),
            Err(Rejection::TooManyLeases)
        );
    }
    for command in [
        put_leased("/a/second", 1),
        put_leased("/shared/201", 201),
        revoke(1),
        grant(202),
    ] {
        run(&mut harness, &other, command).unwrap();
    }
}

#[test]
fn a_recipe_of_another_client_is_refused_only_if_it_enlarges_a_full_lease() {
    let mut harness = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    let admin = subject("admin", &READ_WRITE, "/a/");
    run(&mut harness, &owner, grant(1)).unwrap();
    for number in 0..300 {
        run(
            &mut harness,
            &owner,
            put_leased(&format!("/a/kv/{number}"), 1),
        )
        .unwrap();
    }
    run(&mut harness, &owner, put_leased("/a/elections/x/1", 1)).unwrap();
    let term = harness.reader().revision();
    let mut proclaim = |kib: usize| {
        let proclaim = Proclaim {
            prefix: bytes("/a/elections/x/"),
            term,
            value: vec![0; kib * 1024].into(),
            about: None,
        };
        run(
            &mut harness,
            &admin,
            Command::Recipe(recipes::Command::Proclaim(proclaim).encode()),
        )
        .err()
    };
    assert_eq!(
        [proclaim(1), proclaim(251)],
        [None, Some(Rejection::RequestTooLarge)]
    );
}

#[test]
fn a_lease_counts_towards_the_limit_of_another_client_that_repeats_its_ttl() {
    let mut harness = secured();
    let owner = writer_of("owner", ["/shared/"]);
    let other = writer_of("other", ["/shared/"]);
    for lease in 1..=201 {
        run(&mut harness, &owner, grant(lease)).unwrap();
        run(
            &mut harness,
            &owner,
            put_leased(&format!("/shared/{lease}"), lease),
        )
        .unwrap();
        let id = LeaseId::new(lease);
        let repeat = Command::LeaseTtl {
            id,
            ttl: harness.reader().lease_ttl(id).unwrap(),
        };
        assert_eq!(
            run(&mut harness, &other, repeat).err(),
            (lease == 201).then_some(Rejection::TooManyLeases)
        );
        assert_eq!(harness.reader().needs_charge(id, &other), lease == 201);
    }
}
