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
use super::rig::{Rig, bytes, delete, grant, lock, put, put_leased, put_request, revoke};
use crate::{DataSize, Outcome};

const READ_WRITE: [Right; 2] = [Right::Read, Right::Write];

fn run(rig: &mut Rig, who: &Identity, command: Command) -> Result<Outcome, Rejection> {
    rig.reply_to(who.clone(), command).result
}

#[test]
fn an_admin_attaches_no_key_to_a_lease_with_keys_of_another_tenant() {
    let mut rig = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    let admin = subject("admin", &READ_WRITE, "/a/");
    for command in [
        grant(1),
        put_leased("/b/locks/x/1", 1),
        put_leased("/a/elections/x/1", 1),
    ] {
        run(&mut rig, &owner, command).unwrap();
    }
    let term = rig.reader().revision();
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
        run(&mut rig, &admin, proclaim(about())),
        Err(Rejection::PermissionDenied)
    );
    run(&mut rig, &admin, proclaim(None)).unwrap();
    run(&mut rig, &owner, proclaim(about())).unwrap();
}

#[test]
fn a_leadership_without_its_candidacy_needs_the_right_to_be_a_candidate() {
    let mut rig = secured();
    let candidates = "/a/priority-elections/x/candidates/";
    let [owner, other] = ["owner", "other"].map(|name| writer_of(name, ["/b/", candidates]));
    run(&mut rig, &owner, grant(1)).unwrap();
    run(
        &mut rig,
        &Identity::cluster(),
        put_leased("/a/priority-elections/x/leader", 1),
    )
    .unwrap();
    let of_another_tenant = writer_of("owner", ["/c/", candidates]);
    assert_eq!(
        run(&mut rig, &of_another_tenant, put_leased("/c/k", 1)),
        Err(Rejection::PermissionDenied)
    );
    for key in ["/b/first", "/b/second"] {
        run(&mut rig, &owner, put_leased(key, 1)).unwrap();
    }
    // The leadership also holds the lock `/a` of etcd's API.
    for refused in [other, writer_of("owner", ["/b/"])] {
        assert_eq!(
            run(&mut rig, &refused, put_leased("/b/third", 1)),
            Err(Rejection::PermissionDenied)
        );
    }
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
    let mut rig = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    let other = subject("other", &READ_WRITE, "/");
    run(
        &mut rig,
        &owner,
        Command::Recipe(recipes::Command::from(session("a", 1)).encode()),
    )
    .unwrap();
    run(&mut rig, &other, put_leased("/a/kv/k", 1)).unwrap();
    assert_eq!(
        run(&mut rig, &other, put_leased("/b/kv/k", 1)),
        Err(Rejection::PermissionDenied)
    );
    run(&mut rig, &owner, put_leased("/b/kv/k", 1)).unwrap();
}

/// Executes a command once for each `record`. With the same fingerprint, a record is as good as a
/// forged one.
fn once(
    rig: &mut Rig,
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
    match run(rig, who, Command::Recipe(once.encode())) {
        Ok(Outcome::Recipe(recipes::Outcome::Idempotent(outcome))) => *outcome,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_stored_answer_names_only_a_session_of_its_client_and_its_namespace() {
    let mut rig = secured();
    let client = subject("client", &READ_WRITE, "/");
    let victim = subject("victim", &READ_WRITE, "/");
    let open = |namespace, lease| recipes::Command::OpenSession(session(namespace, lease));
    for (lease, owner, namespace, is_used) in [
        (1, &victim, "a", false),
        (2, &client, "b", false),
        (3, &client, "a", true),
    ] {
        let record = format!("/a/_requests/client/{lease}");
        once(&mut rig, owner, &record, open(namespace, lease));
        // The stored answer stays valid, although its id can belong to another client by now.
        assert!(
            matches!(
                once(&mut rig, &client, &record, open("a", 9)),
                IdempotentOutcome::Before { .. }
            ),
            "{lease}"
        );
        let claim = lock(
            "/a/locks/x/",
            Session::New(session("a", 9)),
            Enqueue::Enqueue { waiting_max: None },
        );
        once(&mut rig, &client, &record, recipes::Command::Claim(claim));
        assert_eq!(
            rig.reader().is_attached(
                LeaseId::new(lease),
                format!("/a/locks/x/{lease}").as_bytes()
            ),
            is_used
        );
    }
}

#[test]
fn a_writer_of_the_namespace_forges_no_stored_answer() {
    let mut rig = secured();
    let record = "/a/_requests/victim/1";
    let victim = subject("victim", &READ_WRITE, "/");
    let forger = subject("forger", &READ_WRITE, "/a/");
    let open = |lease| recipes::Command::OpenSession(session("a", lease));
    once(&mut rig, &victim, record, open(0x55));
    let answer = rig
        .reader()
        .get_at(record.as_bytes(), Revision::ZERO)
        .unwrap()
        .unwrap();
    let value: Bytes = answer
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
        run(&mut rig, &forger, forge(true)),
        Err(Rejection::PermissionDenied)
    );
    assert!(matches!(
        once(&mut rig, &victim, record, open(2)),
        IdempotentOutcome::Before { .. }
    ));
    // Without its lease, the key is no answer.
    run(&mut rig, &forger, forge(false)).unwrap();
    assert!(matches!(
        once(&mut rig, &victim, record, open(3)),
        IdempotentOutcome::First(_)
    ));
}

#[test]
fn guards_share_the_budget_of_their_command() {
    let mut rig = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    let token = rig.reader().revision().next();
    for number in 0..240 {
        run(&mut rig, &user, put(&format!("/a/locks/x/{number}"), "")).unwrap();
        run(
            &mut rig,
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
        run(&mut rig, &user, guarded(delete("/a/data/0/", "/a/data/00"))),
        Err(Rejection::RequestTooLarge)
    );
    run(&mut rig, &user, delete("/a/data/", "/a/data0")).unwrap();
    run(&mut rig, &user, guarded(put("/a/data/small", ""))).unwrap();
}

#[test]
fn a_work_queue_shares_the_budget_with_guards_whether_or_not_it_is_in_memory() {
    let mut rig = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    run(&mut rig, &user, grant(1)).unwrap();
    let token = rig.reader().revision().next();
    for (folder, keys) in [("locks/x", 120), ("m", 420)] {
        for number in 0..keys {
            run(
                &mut rig,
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
        attempts_max,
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
            run(&mut rig, &user, guarded),
            Err(Rejection::RequestTooLarge)
        );
        run(&mut rig, &user, take.clone()).unwrap();
    }
}

#[test]
fn each_byte_of_a_work_queue_counts_towards_its_limit() {
    let mut rig = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    run(&mut rig, &user, grant(1)).unwrap();
    // Each message has less than a KiB, and costs nearly 3.
    let write = |rig: &mut Rig, numbers: std::ops::Range<usize>, bytes: usize| {
        numbers.for_each(|number| {
            _ = run(
                rig,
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
        attempts_max,
        session: Session::Existing(LeaseId::new(1)),
    };
    let take = |rig: &mut Rig| {
        run(
            rig,
            &user,
            Command::Recipe(recipes::Command::Take(take.clone()).encode()),
        )
        .map(drop)
    };
    write(&mut rig, 0..300, 1000);
    assert_eq!(take(&mut rig), Err(Rejection::RequestTooLarge));
    write(&mut rig, 0..20, 0);
    assert_eq!(take(&mut rig), Err(Rejection::RequestTooLarge));
    write(&mut rig, 20..200, 0);
    assert_eq!(take(&mut rig), Ok(()));
    write(&mut rig, 0..150, 1000);
    assert_eq!(
        take(&mut rig),
        Err(Rejection::RequestTooLarge),
        "the same for a queue in memory"
    );
    write(&mut rig, 0..420, 0);
    assert_eq!(take(&mut rig), Ok(()));
    write(&mut rig, 420..430, 0);
    assert_eq!(
        take(&mut rig),
        Err(Rejection::RequestTooLarge),
        "an empty message costs 1.5"
    );
}

#[test]
fn each_line_of_a_claim_has_the_cost_of_a_search() {
    let mut rig = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    let lines: Vec<String> = (0..64)
        .map(|number| format!("/a/locks/{number}/"))
        .collect();
    for (line, name) in lines
        .iter()
        .flat_map(|line| ["x", "y"].map(|name| (line, name)))
    {
        run(&mut rig, &user, put(&format!("{line}{name}"), "")).unwrap();
    }
    let claim = |lines: &[String]| {
        let places = lines
            .iter()
            .map(|line| recipes::Place::Mutex {
                prefix: bytes(line),
            })
            .collect();
        let one = lock("", Session::New(session("a", 1)), Enqueue::TryOnly);
        let claim = recipes::Claim {
            places,
            record: Some(bytes("/a/sets/s/1")),
            ..one
        };
        Command::Recipe(recipes::Command::Claim(claim).encode())
    };
    assert_eq!(
        run(&mut rig, &user, claim(&lines)),
        Err(Rejection::RequestTooLarge)
    );
    run(&mut rig, &user, claim(&lines[..32])).unwrap();
}

#[test]
fn a_transaction_rewrites_few_large_values() {
    let mut rig = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    let keys = ["/a/1", "/a/2", "/a/3"];
    for key in keys {
        run(&mut rig, &user, put(key, &"v".repeat(30 * 1024))).unwrap();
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
        run(&mut rig, &user, rewrite(&keys)),
        Err(Rejection::RequestTooLarge)
    );
    run(&mut rig, &user, rewrite(&keys[..2])).unwrap();
}

#[test]
fn the_stored_answers_of_a_user_do_not_stop_the_trip_of_a_large_barrier() {
    let mut rig = secured();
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
    run(&mut rig, &user, Command::Recipe(arrive(1).encode())).unwrap();
    for number in 0..80 {
        run(&mut rig, &user, put_leased(&format!("/a/own/{number}"), 1)).unwrap();
        run(
            &mut rig,
            &Identity::cluster(),
            put(&format!("/a/_requests/u/{number}"), ""),
        )
        .unwrap();
    }
    once(&mut rig, &user, "/a/_requests/u/last", arrive(2));
    assert!(!rig.reader().has_lease(LeaseId::new(1)));
}

#[test]
fn a_session_with_a_claim_in_another_namespace_outlives_the_key_for_which_it_was_opened() {
    let mut rig = secured();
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
        (6, "-", "/a/locks/x/6", true),
        (7, "-", "/shared/locks/x/7", false),
    ] {
        for command in [
            arrive(namespace, lease),
            put_leased(other_key, lease),
            arrive(namespace, 99),
        ] {
            run(&mut rig, &owner, command).unwrap();
        }
        assert_eq!(
            rig.reader().has_lease(LeaseId::new(lease)),
            stays,
            "{other_key}"
        );
    }
}

#[test]
fn a_large_delete_shares_its_limit_with_the_lease_that_it_ends() {
    let mut rig = secured();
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
        &mut rig,
        &user,
        Command::Recipe(recipes::Command::Claim(claim).encode()),
    )
    .unwrap();
    for number in 0..80 {
        run(&mut rig, &user, put_leased(&format!("/a/own/{number}"), 1)).unwrap();
        run(&mut rig, &user, put(&format!("/a/locks/y{number}"), "")).unwrap();
    }
    assert_eq!(
        run(&mut rig, &user, delete("/a/locks/", "/a/locks0")),
        Err(Rejection::RequestTooLarge)
    );
    run(&mut rig, &user, delete("/a/locks/x/", "/a/locks/x0")).unwrap();
    assert_eq!(rig.reader().leases(), []);
}

#[test]
fn no_user_rewrites_the_record_of_a_claim() {
    let mut rig = secured();
    let owner = subject("owner", &READ_WRITE, "/a/");
    run(&mut rig, &owner, grant(1)).unwrap();
    run(&mut rig, &owner, put_leased("/a/locks/orders/1", 1)).unwrap();
    for folder in ["/a/_meta/rw-locks/pub/", "/a/_meta/lock-sets/pub/"] {
        let record = format!("{folder}1");
        let guest = subject("guest", &READ_WRITE, folder);
        run(&mut rig, &Identity::cluster(), put_leased(&record, 1)).unwrap();
        let term = rig.reader().revision();
        let forged = r#"{"keys":["/a/locks/orders/1"]}"#;
        let proclaim = Proclaim {
            prefix: bytes(folder),
            term,
            value: bytes(forged),
            about: None,
        };
        run(
            &mut rig,
            &guest,
            Command::Recipe(recipes::Command::Proclaim(proclaim).encode()),
        )
        .unwrap();
        assert_eq!(rig.reader().revision(), term, "the record is no candidacy");
        let rewrite = || {
            Command::Put(PutRequest {
                ignore_lease: true,
                ..put_request(&record, forged)
            })
        };
        for user in [&guest, &owner] {
            assert_eq!(
                run(&mut rig, user, rewrite()),
                Err(Rejection::PermissionDenied)
            );
        }
    }
}

#[test]
fn the_right_to_take_part_replaces_no_key_of_another_lease() {
    let mut rig = secured();
    let owner = subject("owner", &READ_WRITE, "/a/");
    let guest = subject("guest", &[Right::Read, Right::TakePart], "/a/");
    run(&mut rig, &owner, grant(1)).unwrap();
    run(&mut rig, &owner, put_leased("/a/groups/taken/db", 1)).unwrap();
    run(&mut rig, &guest, grant(0xdb)).unwrap();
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
        run(&mut rig, &guest, join("/a/groups/taken/")),
        Err(Rejection::PermissionDenied)
    );
    run(&mut rig, &guest, join("/a/groups/free/")).unwrap();
}

/// Takes a lock with a session that is opened for this claim.
fn lock_with_new_session(rig: &mut Rig, who: &Identity, prefix: &str, lease: i64) {
    let claim = lock(prefix, Session::New(session("a", lease)), Enqueue::TryOnly);
    run(
        rig,
        who,
        Command::Recipe(recipes::Command::Claim(claim).encode()),
    )
    .unwrap();
}

#[test]
fn the_leases_that_end_with_one_delete_share_the_limit_for_their_further_keys() {
    let mut rig = secured();
    let user = subject("u", &READ_WRITE, "/a/");
    for lease in [1, 2] {
        lock_with_new_session(&mut rig, &user, &format!("/a/locks/{lease}/"), lease);
        for number in 0..30 {
            run(
                &mut rig,
                &user,
                put_leased(&format!("/a/own/{lease}/{number}"), lease),
            )
            .unwrap();
        }
    }
    // Each session also has its record.
    assert_eq!(
        run(&mut rig, &user, delete("/a/locks/", "/a/locks0")),
        Err(Rejection::RequestTooLarge)
    );
    run(&mut rig, &user, delete("/a/own/1/0", "/a/own/1/10")).unwrap();
    run(&mut rig, &user, delete("/a/locks/", "/a/locks0")).unwrap();
    assert_eq!(rig.reader().leases(), []);
}

#[test]
fn other_clients_fill_only_a_part_of_a_lease() {
    let mut rig = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    let other = subject("other", &READ_WRITE, "/shared/");
    let tenth = "v".repeat(usize::try_from(DataSize::USER_KIB_MAX).unwrap() / 10 * 1024);
    let enlarge = |key: &str| {
        Command::Put(PutRequest {
            ignore_lease: true,
            ..put_request(key, &tenth)
        })
    };
    run(&mut rig, &owner, grant(1)).unwrap();
    let keys: Vec<String> = (0..11).map(|number| format!("/shared/{number}")).collect();
    for key in &keys {
        run(&mut rig, &owner, put_leased(key, 1)).unwrap();
    }
    let mut enlarged = |who, keys: &[String]| {
        keys.iter()
            .filter(|key| run(&mut rig, who, enlarge(key)).is_ok())
            .count()
    };
    assert_eq!(
        (enlarged(&other, &keys), enlarged(&owner, &keys[5..])),
        (5, 5)
    );

    run(&mut rig, &owner, grant(2)).unwrap();
    run(&mut rig, &owner, put_leased("/shared/first", 2)).unwrap();
    let is_attached = |number: &i64| {
        run(
            &mut rig,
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
    run(&mut rig, &owner, put_leased("/private/k", 2)).unwrap();
}

#[test]
fn a_session_that_outlives_its_broken_claim_gets_the_notice() {
    let mut rig = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    for (lease, other_key, stays) in [(1, "/b/locks/x/1", true), (2, "/a/locks/y/2", false)] {
        lock_with_new_session(&mut rig, &owner, "/a/locks/x/", lease);
        run(&mut rig, &owner, put_leased(other_key, lease)).unwrap();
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
        run(&mut rig, &owner, Command::Recipe(give_up.encode())).unwrap();
        let lease = LeaseId::new(lease);
        assert_eq!(
            (
                rig.reader().has_lease(lease),
                rig.reader().is_attached(lease, &notice.key)
            ),
            (stays, stays)
        );
    }
}

#[test]
fn the_records_of_the_namespace_of_etcds_prefixes_give_no_right_to_a_session() {
    let mut rig = secured();
    let [owner, neighbour] = ["owner", "neighbour"].map(|name| writer_of(name, ["/-/", "/a/"]));
    let stranger = writer_of("stranger", ["/-/", "/b/"]);
    let admin = subject("admin", &READ_WRITE, "");
    run(
        &mut rig,
        &owner,
        Command::Recipe(recipes::Command::from(session("-", 1)).encode()),
    )
    .unwrap();
    let change_ttl = Command::LeaseTtl {
        id: LeaseId::new(1),
        ttl: 2,
    };
    for attack in [
        change_ttl,
        put("/-/_sessions/2", "{}"),
        put_leased("/b/k", 1),
        revoke(1),
        delete("/-/", "/-0"),
    ] {
        assert_eq!(
            run(&mut rig, &stranger, attack),
            Err(Rejection::PermissionDenied)
        );
    }
    run(&mut rig, &admin, put("/-/_sessions/2", "{}")).unwrap();
    run(&mut rig, &owner, put_leased("/a/k", 1)).unwrap();
    run(&mut rig, &neighbour, revoke(1)).unwrap();
}

#[test]
fn the_record_of_a_claim_on_another_namespace_needs_the_rights_to_the_claim() {
    let mut rig = secured();
    let record = "/-/_meta/lock-sets/%2Fshared%2Fs/1";
    let [owner, neighbour] = ["owner", "neighbour"].map(|name| subject(name, &READ_WRITE, "/"));
    let stranger = writer_of("stranger", ["/-/", "/shared/"]);
    let claim = recipes::Claim {
        record: Some(bytes(record)),
        ..lock("/a/x/", Session::New(session("-", 1)), Enqueue::TryOnly)
    };
    run(
        &mut rig,
        &owner,
        Command::Recipe(recipes::Command::Claim(claim).encode()),
    )
    .unwrap();
    for attack in [put(record, "{}"), delete("/-/_meta/", "/-/_meta0")] {
        assert_eq!(
            run(&mut rig, &stranger, attack),
            Err(Rejection::PermissionDenied)
        );
    }
    let give_up = GiveUp {
        record: bytes(record),
        token: None,
        extent: GiveUpExtent::Whole,
    };
    run(
        &mut rig,
        &neighbour,
        Command::Recipe(recipes::Command::from(give_up).encode()),
    )
    .unwrap();
    assert_eq!(rig.reader().leases(), []);
}

#[test]
fn a_writer_of_the_namespace_of_etcds_prefixes_removes_no_stored_answer() {
    let mut rig = secured();
    let record = "/-/_requests/victim/1";
    let victim = subject("victim", &READ_WRITE, "/");
    let stranger = subject("stranger", &READ_WRITE, "/-/");
    once(
        &mut rig,
        &victim,
        record,
        recipes::Command::OpenSession(session("-", 1)),
    );
    let delete_all = || delete("/-/_requests/", "/-/_requests0");
    for attack in [
        put(record, ""),
        put("/-/_requests/victim/junk", ""),
        delete_all(),
    ] {
        assert_eq!(
            run(&mut rig, &stranger, attack),
            Err(Rejection::PermissionDenied)
        );
    }
    run(&mut rig, &subject("admin", &READ_WRITE, ""), delete_all()).unwrap();
}

#[test]
fn metadata_and_notices_in_the_namespace_of_etcds_prefixes_need_the_rights_to_their_subject() {
    let mut rig = secured();
    let owner = writer_of("owner", ["/-/", "/a%/"]);
    let stranger = writer_of("stranger", ["/-/", "/b/"]);
    run(
        &mut rig,
        &owner,
        Command::Recipe(recipes::Command::from(session("-", 1)).encode()),
    )
    .unwrap();
    run(
        &mut rig,
        &Identity::cluster(),
        put_leased("/-/_notices/1", 1),
    )
    .unwrap();
    for write in [
        put("/-/_meta/semaphores/%2Fa%25%2Fx", "1"),
        put("/-/_meta/elections/%2Fa%25%2Fx/1", "text/html"),
        delete("/-/_meta/", "/-/_meta0"),
        delete("/-/_notices/", "/-/_notices0"),
    ] {
        assert_eq!(
            run(&mut rig, &stranger, write.clone()),
            Err(Rejection::PermissionDenied)
        );
        run(&mut rig, &owner, write).unwrap();
    }
}

#[test]
fn a_planted_record_blocks_its_id_instead_of_voiding_the_settings() {
    let mut rig = secured();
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
        run(&mut rig, &user, before).unwrap();
        run(&mut rig, &user, open.clone()).unwrap();
        assert_eq!(rig.reader().has_lease(LeaseId::new(1)), is_opened);
    }
}

#[test]
fn only_the_owner_and_root_change_the_settings_of_a_session() {
    let mut rig = secured();
    let root = Identity::of_user("root".to_owned(), rig.reader().auth().revision());
    let owner = subject("owner", &READ_WRITE, "/");
    let other = subject("other", &READ_WRITE, "");
    run(
        &mut rig,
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
            run(&mut rig, &other, command.clone()),
            Err(Rejection::PermissionDenied)
        );
        run(&mut rig, &owner, command.clone()).unwrap();
        run(&mut rig, &root, command).unwrap();
    }
}

#[test]
fn a_lease_counts_towards_the_limit_of_another_client_that_attaches_a_key() {
    let mut rig = secured();
    let owner = writer_of("owner", ["/shared/", "/v/"]);
    let other = writer_of("other", ["/shared/", "/a/"]);
    for lease in 1..=200 {
        run(&mut rig, &owner, grant(lease)).unwrap();
        run(
            &mut rig,
            &owner,
            put_leased(&format!("/shared/{lease}"), lease),
        )
        .unwrap();
        run(&mut rig, &other, put_leased(&format!("/a/{lease}"), lease)).unwrap();
    }
    rig.flush();
    rig.restart();
    run(&mut rig, &owner, grant(201)).unwrap();
    run(&mut rig, &owner, put_leased("/shared/201", 201)).unwrap();
    for command in [grant(202), put_leased("/a/201", 201)] {
        assert_eq!(
            run(&mut rig, &other, command),
            Err(Rejection::TooManyLeases)
        );
    }
    for command in [
        put_leased("/a/second", 1),
        put_leased("/shared/201", 201),
        revoke(1),
        grant(202),
    ] {
        run(&mut rig, &other, command).unwrap();
    }
}

#[test]
fn a_recipe_of_another_client_is_refused_only_if_it_enlarges_a_full_lease() {
    let mut rig = secured();
    let owner = subject("owner", &READ_WRITE, "/");
    let admin = subject("admin", &READ_WRITE, "/a/");
    run(&mut rig, &owner, grant(1)).unwrap();
    for number in 0..300 {
        run(&mut rig, &owner, put_leased(&format!("/a/kv/{number}"), 1)).unwrap();
    }
    run(&mut rig, &owner, put_leased("/a/elections/x/1", 1)).unwrap();
    let term = rig.reader().revision();
    let mut proclaim = |kib: usize| {
        let proclaim = Proclaim {
            prefix: bytes("/a/elections/x/"),
            term,
            value: vec![0; kib * 1024].into(),
            about: None,
        };
        run(
            &mut rig,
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
    let mut rig = secured();
    let owner = writer_of("owner", ["/shared/"]);
    let other = writer_of("other", ["/shared/"]);
    for lease in 1..=201 {
        run(&mut rig, &owner, grant(lease)).unwrap();
        run(
            &mut rig,
            &owner,
            put_leased(&format!("/shared/{lease}"), lease),
        )
        .unwrap();
        let id = LeaseId::new(lease);
        let repeat = Command::LeaseTtl {
            id,
            ttl: rig.reader().lease_ttl(id).unwrap(),
        };
        assert_eq!(
            run(&mut rig, &other, repeat).err(),
            (lease == 201).then_some(Rejection::TooManyLeases)
        );
        assert_eq!(rig.reader().needs_charge(id, &other), lease == 201);
    }
}
