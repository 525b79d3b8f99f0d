//! Claims against the known mistakes of other lock services.

use model::KeyRange;

use super::*;
use crate::Command;
use crate::lock::{GiveUp, GiveUpExtent, GiveUpOutcome, LimitOutcome, Notice, SetLimit};
use crate::session::{Notify, NotifyOutcome, OpenSession, SessionRecord};
use crate::testing::MemoryLedger;

const LOCK: &str = "/ns/locks/orders/";
const RW: &str = "/ns/rw-locks/catalog/";
const PERMITS: &str = "/ns/semaphores/workers/claims/";
const LIMIT: &str = "/ns/_meta/semaphores/workers";
const FOREVER: Enqueue = Enqueue::Enqueue { waiting_max: None };

fn lease(id: i64) -> LeaseId {
    LeaseId::new(id)
}

/// A store with leases 1 to `count`.
fn with_leases(count: i64) -> MemoryLedger {
    let mut ledger = MemoryLedger::default();
    assert!((1..=count).all(|id| ledger.grant(lease(id), 10)));
    ledger
}

fn mutex(prefix: &str) -> ClaimTarget {
    ClaimTarget::Mutex {
        prefix: prefix.to_owned().into(),
    }
}

fn writer() -> ClaimTarget {
    ClaimTarget::Writer { prefix: RW.into() }
}

fn reader() -> ClaimTarget {
    ClaimTarget::Reader { prefix: RW.into() }
}

fn permits(permits: u32) -> ClaimTarget {
    ClaimTarget::Permits {
        prefix: PERMITS.into(),
        limit: LIMIT.into(),
        permits,
    }
}

/// A claim on targets, with a separate record where one is needed.
fn claim(id: i64, targets: &[ClaimTarget]) -> Claim {
    let apart = targets.len() > 1
        || matches!(
            targets,
            [ClaimTarget::Writer { .. } | ClaimTarget::Reader { .. }]
        );
    Claim {
        session: Session::Existing(lease(id)),
        targets: targets.to_vec(),
        record: apart.then(|| format!("/ns/_meta/lock-sets/a/{id:x}").into()),
        enqueue: FOREVER,
        hold: Bytes::new(),
        meta: Bytes::new(),
        is_dated: false,
    }
}

fn submit(ledger: &mut MemoryLedger, claim: &Claim) -> ClaimOutcome {
    ledger.run(claim.clone())
}

#[track_caller]
fn claimed(ledger: &mut MemoryLedger, claim: &Claim) -> Claimed {
    match submit(ledger, claim) {
        ClaimOutcome::Claimed { claim, .. } => claim,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn stands(ledger: &mut MemoryLedger, id: i64, targets: &[ClaimTarget]) -> ClaimStatus {
    claimed(ledger, &claim(id, targets)).status
}

fn give_up(
    ledger: &mut MemoryLedger,
    claim: &Claim,
    token: Option<Revision>,
    extent: GiveUpExtent,
) -> GiveUpOutcome {
    let record = claim.record_key();
    ledger.run(GiveUp {
        record,
        token,
        extent,
    })
}

fn set_limit(ledger: &mut MemoryLedger, limit: u32) -> LimitOutcome {
    ledger.run(SetLimit {
        prefix: PERMITS.into(),
        key: LIMIT.into(),
        limit,
        if_absent: false,
    })
}

const fn queued(ahead: usize) -> ClaimStatus {
    ClaimStatus::Queued { ahead }
}

#[test]
fn a_release_that_is_sent_again_spares_the_newer_claim() {
    let mut ledger = with_leases(1);
    let mine = claim(1, &[mutex(LOCK)]);
    let token = claimed(&mut ledger, &mine).token;
    assert_eq!(
        give_up(&mut ledger, &mine, Some(token), GiveUpExtent::Whole),
        GiveUpOutcome::Gone { token }
    );
    assert_eq!(
        give_up(&mut ledger, &mine, Some(token), GiveUpExtent::Whole),
        GiveUpOutcome::NotHeld
    );
    let current = claimed(&mut ledger, &mine).token;
    assert_eq!(
        give_up(&mut ledger, &mine, Some(token), GiveUpExtent::Whole),
        GiveUpOutcome::Stale { current }
    );
}

#[test]
fn a_dated_claim_notes_when_it_was_made_and_whether_it_had_to_wait() {
    let mut ledger = with_leases(2);
    let dated = |id| Claim {
        is_dated: true,
        ..claim(id, &[mutex(LOCK)])
    };
    let record = |claimed: Claimed| ClaimRecord::read(&claimed.value);
    let first = record(claimed(&mut ledger, &dated(1)));
    let second = record(claimed(&mut ledger, &dated(2)));
    assert_eq!((first.held_at, first.queued_at), (Some(0), None));
    assert_eq!((second.held_at, second.queued_at), (None, Some(0)));
}

#[test]
fn a_repeated_claim_keeps_its_position_and_from_the_second_time_on_writes_nothing() {
    let mut ledger = with_leases(2);
    claimed(&mut ledger, &claim(1, &[mutex(LOCK)]));
    let first = claimed(&mut ledger, &claim(2, &[mutex(LOCK)]));
    assert_eq!(claimed(&mut ledger, &claim(2, &[mutex(LOCK)])), first);
    let before = ledger.clone();
    assert_eq!(claimed(&mut ledger, &claim(2, &[mutex(LOCK)])), first);
    assert_eq!(ledger, before);
}

#[test]
fn only_a_claim_that_no_other_request_has_seen_is_returned() {
    for targets in [
        vec![mutex(LOCK)],
        vec![writer()],
        vec![reader()],
        vec![mutex("a/"), mutex("b/")],
    ] {
        let mut ledger = with_leases(1);
        let before = ledger.clone();
        let mine = claim(1, &targets);
        let token = claimed(&mut ledger, &mine).token;
        assert_eq!(
            give_up(&mut ledger, &mine, Some(token), GiveUpExtent::IfUnseen),
            GiveUpOutcome::Gone { token }
        );
        assert_eq!(
            ledger.range(&KeyRange::prefix("/".into())).count(),
            0,
            "nothing is left behind"
        );
        assert_eq!(before.range(&KeyRange::prefix("/".into())).count(), 0);

        let token = claimed(&mut ledger, &mine).token;
        assert_eq!(
            claimed(&mut ledger, &mine).token,
            token,
            "another request returns the claim"
        );
        assert_eq!(
            give_up(&mut ledger, &mine, Some(token), GiveUpExtent::IfUnseen),
            GiveUpOutcome::Stays { holds: 1 }
        );
        assert_eq!(claimed(&mut ledger, &mine).token, token);
    }
}

/// Before a wait ends, another request can return that the claim holds.
#[test]
fn a_request_that_stops_waiting_gives_up_no_claim_that_holds() {
    for targets in [
        vec![mutex(LOCK)],
        vec![writer()],
        vec![mutex("a/"), mutex("b/")],
    ] {
        let mut ledger = with_leases(2);
        let first = claim(1, &targets);
        let mine = claim(2, &targets);
        let waiting = || GiveUpExtent::IfWaiting(targets.clone());
        claimed(&mut ledger, &first);
        let token = claimed(&mut ledger, &mine).token;
        assert_eq!(
            give_up(&mut ledger, &mine, Some(token), waiting()),
            GiveUpOutcome::Gone { token }
        );

        let token = claimed(&mut ledger, &mine).token;
        give_up(&mut ledger, &first, None, GiveUpExtent::Whole);
        assert_eq!(
            give_up(&mut ledger, &mine, Some(token), waiting()),
            GiveUpOutcome::Stays { holds: 1 }
        );
        assert_eq!(claimed(&mut ledger, &mine).status, ClaimStatus::Granted);
    }
    // A reader that has become a writer is not the claim that the request waited for.
    let mut ledger = with_leases(1);
    let writes = claim(1, &[writer()]);
    let current = claimed(&mut ledger, &writes).token;
    let reads = GiveUpExtent::IfWaiting(vec![reader()]);
    assert_eq!(
        give_up(&mut ledger, &writes, None, reads),
        GiveUpOutcome::Stale { current }
    );
}

#[test]
fn a_try_on_a_held_lock_writes_nothing_and_opens_no_session() {
    for target in [mutex(LOCK), writer(), permits(2)] {
        let mut ledger = with_leases(1);
        set_limit(&mut ledger, 2);
        claimed(&mut ledger, &claim(1, std::slice::from_ref(&target)));
        let before = ledger.clone();
        let open = OpenSession {
            lease: lease(9),
            ttl: 10,
            record: None,
        };
        let tried = Claim {
            session: Session::New(open),
            enqueue: Enqueue::TryOnly,
            ..claim(9, &[target])
        };
        assert!(matches!(
            submit(&mut ledger, &tried),
            ClaimOutcome::Busy { holder: Some(_) }
        ));
        assert_eq!(ledger, before);
    }
}

#[test]
fn another_hold_keeps_the_token_and_the_claim_goes_with_the_last() {
    let mut ledger = with_leases(1);
    let under = |name: &'static str| Claim {
        hold: name.into(),
        ..claim(1, &[mutex(LOCK)])
    };
    let token = claimed(&mut ledger, &under("")).token;
    for _ in 0..2 {
        let again = claimed(&mut ledger, &under("inner"));
        assert_eq!(
            (again.token, ClaimRecord::read(&again.value).hold_count()),
            (token, 2)
        );
    }
    let inner = GiveUpExtent::Hold("inner".into());
    for _ in 0..2 {
        assert_eq!(
            give_up(&mut ledger, &under(""), None, inner.clone()),
            GiveUpOutcome::Stays { holds: 1 }
        );
    }
    assert_eq!(
        give_up(&mut ledger, &under(""), None, GiveUpExtent::Hold("".into())),
        GiveUpOutcome::Gone { token }
    );
}

#[test]
fn holds_are_bounded() {
    let mut ledger = with_leases(1);
    for name in 0..HOLDS_MAX {
        claimed(
            &mut ledger,
            &Claim {
                hold: format!("{name}").into(),
                ..claim(1, &[mutex(LOCK)])
            },
        );
    }
    let more = Claim {
        hold: "more".into(),
        ..claim(1, &[mutex(LOCK)])
    };
    assert_eq!(submit(&mut ledger, &more), ClaimOutcome::TooManyHolds);
}

#[test]
fn all_holders_are_at_the_front_of_the_wait_queue() {
    let mut ledger = with_leases(5);
    for (id, target) in [
        (1, reader()),
        (2, reader()),
        (3, writer()),
        (4, reader()),
        (5, writer()),
    ] {
        claimed(&mut ledger, &claim(id, &[target]));
    }
    let all = |ledger: &mut MemoryLedger| {
        [
            stands(ledger, 3, &[writer()]),
            stands(ledger, 4, &[reader()]),
            stands(ledger, 5, &[writer()]),
        ]
    };
    assert_eq!(all(&mut ledger), [queued(2), queued(3), queued(4)]);
    ledger.revoke(lease(1));
    ledger.revoke(lease(2));
    assert_eq!(
        all(&mut ledger),
        [ClaimStatus::Granted, queued(1), queued(2)]
    );
    ledger.revoke(lease(3));
    assert_eq!(stands(&mut ledger, 4, &[reader()]), ClaimStatus::Granted);
    assert_eq!(stands(&mut ledger, 5, &[writer()]), queued(1));
}

#[test]
fn a_claim_has_one_position_in_each_wait_queue_and_none_in_a_wait_queue_below_another_one() {
    let mut ledger = with_leases(1);
    for targets in [
        [mutex("a/"), mutex("a/")],
        [mutex("a/"), mutex("a/b/")],
        [writer(), reader()],
    ] {
        assert_eq!(claim(1, &targets).check(), Err(Invalid::DuplicateTarget));
    }
    let contends = Claim {
        record: Some(format!("{RW}record").into()),
        ..claim(1, &[writer()])
    };
    assert_eq!(contends.check(), Err(Invalid::RecordContends));
    let apart = Claim {
        record: Some("record".into()),
        ..claim(1, &[mutex("one/")])
    };
    claimed(&mut ledger, &apart);
    let without = Claim {
        record: None,
        ..claim(1, &[writer()])
    };
    assert_eq!(without.check(), Err(Invalid::RecordMisplaced));
    assert_eq!(
        claim(1, &[mutex("/a/_meta/rw-locks/x/")]).check(),
        Err(Invalid::RecordMisplaced)
    );
}

/// The layout of etcd's recipe: its readers and writers wait for keys with a lower mod revision.
#[test]
fn the_keys_of_a_read_write_lock_are_never_written_again() {
    let mut ledger = with_leases(2);
    for id in [1, 2] {
        for hold in ["", "a", "b"] {
            claimed(
                &mut ledger,
                &Claim {
                    hold: hold.into(),
                    ..claim(id, &[reader()])
                },
            );
        }
    }
    let below = KeyRange::prefix(RW.into());
    assert_eq!(ledger.range(&below).count(), 2);
    assert!(
        ledger
            .range(&below)
            .all(|kv| kv.version == 1 && kv.mod_revision == kv.create_revision)
    );
}

#[test]
fn contenders_of_etcds_own_clients_stand_in_the_same_wait_queues() {
    let mut ledger = with_leases(2);
    ledger.put_all([(Bytes::from(format!("{RW}write/17")), Bytes::new(), lease(1))]);
    assert_eq!(stands(&mut ledger, 2, &[reader()]), queued(1));
    ledger.revoke(lease(1));
    assert_eq!(stands(&mut ledger, 2, &[reader()]), ClaimStatus::Granted);
}

#[test]
fn a_semaphore_gives_whole_claims_in_the_order_of_the_wait_queue() {
    let mut ledger = with_leases(4);
    assert_eq!(
        submit(&mut ledger, &claim(1, &[permits(1)])),
        ClaimOutcome::NoLimit
    );
    assert_eq!(set_limit(&mut ledger, 3).previous, None);
    assert_eq!(
        submit(&mut ledger, &claim(1, &[permits(4)])),
        ClaimOutcome::LimitExceeded { limit: 3 }
    );
    assert_eq!(stands(&mut ledger, 1, &[permits(2)]), ClaimStatus::Granted);
    assert_eq!(stands(&mut ledger, 2, &[permits(2)]), queued(1));
    assert_eq!(
        stands(&mut ledger, 3, &[permits(1)]),
        queued(2),
        "it would fit, but an older claim waits"
    );
    assert_eq!(
        submit(&mut ledger, &claim(2, &[permits(1)])),
        ClaimOutcome::OtherClaim
    );
    ledger.revoke(lease(1));
    assert_eq!(stands(&mut ledger, 2, &[permits(2)]), ClaimStatus::Granted);
    assert_eq!(stands(&mut ledger, 3, &[permits(1)]), ClaimStatus::Granted);
}

#[test]
fn a_lower_limit_revokes_no_permit_and_grants_none_until_the_wait_queue_has_drained() {
    let mut ledger = with_leases(4);
    set_limit(&mut ledger, 4);
    for id in [1, 2] {
        assert_eq!(stands(&mut ledger, id, &[permits(2)]), ClaimStatus::Granted);
    }
    set_limit(&mut ledger, 2);
    let before = ledger.clone();
    assert_eq!(set_limit(&mut ledger, 2).previous, Some(2));
    assert_eq!(ledger, before, "the same limit again writes nothing");
    assert_eq!(stands(&mut ledger, 2, &[permits(2)]), ClaimStatus::Granted);
    assert_eq!(stands(&mut ledger, 3, &[permits(1)]), queued(2));
    ledger.revoke(lease(1));
    assert_eq!(stands(&mut ledger, 3, &[permits(1)]), queued(1));
    set_limit(&mut ledger, 1);
    set_limit(&mut ledger, 3);
    assert_eq!(stands(&mut ledger, 2, &[permits(2)]), ClaimStatus::Granted);
    assert_eq!(stands(&mut ledger, 3, &[permits(1)]), ClaimStatus::Granted);
}

#[test]
fn several_locks_are_taken_in_one_revision_or_not_at_all() {
    let mut ledger = with_leases(3);
    claimed(&mut ledger, &claim(1, &[mutex("b/")]));
    let before = ledger.clone();
    let both = [mutex("a/"), mutex("b/")];
    let tried = Claim {
        enqueue: Enqueue::TryOnly,
        ..claim(2, &both)
    };
    assert!(matches!(
        submit(&mut ledger, &tried),
        ClaimOutcome::Busy { .. }
    ));
    assert_eq!(ledger, before);
    assert_eq!(stands(&mut ledger, 2, &both), queued(1));
    assert_eq!(
        stands(&mut ledger, 3, &[mutex("b/"), mutex("a/")]),
        queued(2)
    );
    let created: Vec<_> = ledger
        .range(&KeyRange::prefix("a/".into()))
        .map(|kv| kv.create_revision)
        .collect();
    assert!(created.windows(2).all(|pair| pair[0] < pair[1]));
    ledger.revoke(lease(1));
    assert_eq!(stands(&mut ledger, 2, &both), ClaimStatus::Granted);
    assert_eq!(
        stands(&mut ledger, 3, &[mutex("b/"), mutex("a/")]),
        queued(1)
    );
    assert_eq!(
        submit(&mut ledger, &claim(2, &[mutex("a/"), mutex("c/")])),
        ClaimOutcome::OtherClaim
    );
    assert_eq!(
        submit(
            &mut ledger,
            &Claim {
                record: Some("/x".into()),
                ..claim(2, &both)
            }
        ),
        ClaimOutcome::OtherClaim
    );
}

#[test]
fn a_claim_in_pieces_is_not_taken_for_whole() {
    let mut ledger = with_leases(1);
    let both = claim(1, &[mutex("a/"), mutex("b/")]);
    claimed(&mut ledger, &both);
    ledger.delete_range(&KeyRange::Single("b/1".into()));
    assert_eq!(submit(&mut ledger, &both), ClaimOutcome::Broken);
    assert!(matches!(
        give_up(&mut ledger, &both, None, GiveUpExtent::Whole),
        GiveUpOutcome::Gone { .. }
    ));
    assert!(matches!(
        submit(&mut ledger, &both),
        ClaimOutcome::Claimed { is_new: true, .. }
    ));
}

#[test]
fn a_record_reaches_no_keys_but_those_of_its_own_lease() {
    let mut ledger = with_leases(2);
    let keys = ClaimRecord {
        keys: vec!["theirs".into(), "mine".into()],
        ..ClaimRecord::default()
    };
    ledger.put_all([
        ("theirs".into(), Bytes::new(), lease(2)),
        ("mine".into(), Bytes::new(), lease(1)),
        ("/ns/_meta/lock-sets/a/1".into(), keys.write(), lease(1)),
    ]);
    let forged = GiveUp {
        record: "/ns/_meta/lock-sets/a/1".into(),
        token: None,
        extent: GiveUpExtent::Whole,
    };
    ledger.run(forged);
    let left: Vec<_> = ledger
        .range(&KeyRange::prefix("".into()))
        .map(|kv| kv.key.clone())
        .collect();
    assert!(left.is_empty() || left == ["theirs"], "{left:?}");
    assert!(ledger.get(b"theirs").unwrap().is_some() && ledger.get(b"mine").unwrap().is_none());
}

/// Clients can campaign under any other name below `_meta/`, with a value of their choice.
#[test]
fn only_the_folders_of_separate_records_list_keys() {
    let mut ledger = with_leases(1);
    let session = "/ns/_sessions/1";
    let candidacy = "/ns/_meta/x/1";
    let keys = ClaimRecord {
        keys: vec![candidacy.into(), session.into()],
        ..ClaimRecord::default()
    };
    ledger.put_all([
        (session.into(), Bytes::new(), lease(1)),
        (candidacy.into(), keys.write(), lease(1)),
    ]);
    ledger.run(GiveUp {
        record: candidacy.into(),
        token: None,
        extent: GiveUpExtent::Whole,
    });
    assert!(
        ledger.get(session.as_bytes()).unwrap().is_some()
            && ledger.get(candidacy.as_bytes()).unwrap().is_none()
    );
}

#[test]
fn the_value_of_a_position_names_neither_its_token_nor_other_keys() {
    for (wait_queue, older) in [(LOCK, "/ns/_sessions/1"), ("app1/lock/", "app2/lock/1")] {
        let mut ledger = with_leases(1);
        ledger.put_all([(older.into(), Bytes::new(), lease(1))]);
        let mine = claim(1, &[mutex(wait_queue)]);
        let token = claimed(&mut ledger, &mine).token;
        let forged = ClaimRecord {
            keys: vec![older.into()],
            shared: Some(older.into()),
            ..ClaimRecord::default()
        };
        ledger.put_all([(mine.record_key(), forged.write(), lease(1))]);
        assert_eq!(
            give_up(&mut ledger, &mine, Some(token), GiveUpExtent::Whole),
            GiveUpOutcome::Gone { token }
        );
        assert!(ledger.get(older.as_bytes()).unwrap().is_some(), "{older}");
    }
}

#[test]
fn the_session_of_a_broken_claim_is_notified_and_keeps_its_other_claims() {
    let mut ledger = with_leases(1);
    let mine = claim(1, &[mutex(LOCK)]);
    let other = claim(1, &[mutex("other/")]);
    let token = claimed(&mut ledger, &mine).token;
    claimed(&mut ledger, &other);
    let notice = Notice {
        key: "/ns/_notices/1".into(),
        value: "why".into(),
    };
    let notify = Notify {
        record: mine.record_key(),
        token: Some(token),
        notice: notice.clone(),
    };
    assert_eq!(
        ledger.run(notify.clone()),
        NotifyOutcome::Notified { token }
    );
    assert_eq!(
        ledger.get(b"/ns/_notices/1").unwrap(),
        None,
        "the lease has no session"
    );
    ledger.put_all([("/ns/_sessions/1".into(), "{}".into(), lease(1))]);
    assert_eq!(
        ledger.run(notify.clone()),
        NotifyOutcome::Notified { token }
    );
    assert_eq!(
        give_up(&mut ledger, &mine, None, GiveUpExtent::Broken(notice)),
        GiveUpOutcome::Gone { token }
    );
    let notice = ledger.get(b"/ns/_notices/1").unwrap().unwrap();
    assert_eq!((notice.lease, notice.version), (lease(1), 2));
    assert_eq!(claimed(&mut ledger, &other).status, ClaimStatus::Granted);
    let of_record = Notify {
        record: "/ns/_sessions/1".into(),
        token: None,
        ..notify.clone()
    };
    assert_eq!(
        ledger.run(of_record),
        NotifyOutcome::NotHeld,
        "the record of a session is no claim"
    );
    assert_eq!(ledger.run(notify), NotifyOutcome::NotHeld);
}

#[test]
fn a_notice_for_an_earlier_claim_does_not_reach_the_session() {
    let mut ledger = with_leases(1);
    ledger.put_all([("/ns/_sessions/1".into(), "{}".into(), lease(1))]);
    let mine = claim(1, &[mutex(LOCK)]);
    let earlier = claimed(&mut ledger, &mine).token;
    give_up(&mut ledger, &mine, None, GiveUpExtent::Whole);
    let current = claimed(&mut ledger, &mine).token;
    let before = ledger.clone();
    let notify = Notify {
        record: mine.record_key(),
        token: Some(earlier),
        notice: Notice {
            key: "/ns/_notices/1".into(),
            value: "why".into(),
        },
    };
    assert_eq!(ledger.run(notify), NotifyOutcome::Stale { current });
    assert_eq!(ledger, before);
}

#[test]
fn a_key_that_a_record_lists_twice_is_deleted_once() {
    let mut ledger = with_leases(1);
    let both = claim(1, &[mutex("a/"), mutex("b/")]);
    let token = claimed(&mut ledger, &both).token;
    let forged = ClaimRecord {
        keys: vec!["a/1".into(), "b/1".into(), "a/1".into()],
        shared: Some("/ns/_meta/lock-sets/a/1".into()),
        ..ClaimRecord::default()
    };
    ledger.put_all([(both.record_key(), forged.write(), lease(1))]);
    assert_eq!(
        give_up(&mut ledger, &both, None, GiveUpExtent::Whole),
        GiveUpOutcome::Gone { token }
    );
    assert_eq!(ledger.range(&KeyRange::From("/".into())).count(), 0);
}

#[test]
fn the_name_of_a_hold_is_short_text_and_a_description_is_json() {
    let check = |hold: Vec<u8>, meta: &'static str| {
        let described = Claim {
            hold: hold.into(),
            meta: meta.into(),
            ..claim(1, &[mutex(LOCK)])
        };
        described.check()
    };
    assert_eq!(check(vec![b'x'; HOLD_BYTES_MAX], "{}"), Ok(()));
    for hold in [vec![b'x'; HOLD_BYTES_MAX + 1], vec![0xff]] {
        assert_eq!(check(hold, "{}"), Err(Invalid::HoldName));
    }
    assert_eq!(check(vec![], "{"), Err(Invalid::Meta));
}

#[test]
fn a_claim_and_its_new_session_cannot_share_a_record() {
    let mine = claim(1, &[writer()]);
    let check = |key: Bytes| {
        let session = Session::New(OpenSession {
            lease: lease(1),
            ttl: 10,
            record: Some(SessionRecord {
                key,
                value: Bytes::new(),
            }),
        });
        Claim {
            session,
            ..mine.clone()
        }
        .check()
    };
    assert_eq!(check("/ns/_sessions/1".into()), Ok(()));
    assert_eq!(check(mine.record_key()), Err(Invalid::RecordMisplaced));
}

#[test]
fn the_limit_of_a_semaphore_cannot_be_in_its_wait_queue() {
    let inside = || Bytes::from(format!("{PERMITS}limit"));
    let set = SetLimit {
        prefix: PERMITS.into(),
        key: inside(),
        limit: 1,
        if_absent: false,
    };
    assert_eq!(set.check(), Err(Invalid::RecordContends));
    let target = ClaimTarget::Permits {
        prefix: PERMITS.into(),
        limit: inside(),
        permits: 1,
    };
    assert_eq!(claim(1, &[target]).check(), Err(Invalid::RecordContends));
}

#[test]
fn a_request_that_stops_waiting_names_a_bounded_number_of_targets() {
    let check = |count: usize| {
        let targets = (0..count).map(|name| mutex(&format!("{name}/"))).collect();
        let give_up = GiveUp {
            record: "r".into(),
            token: None,
            extent: GiveUpExtent::IfWaiting(targets),
        };
        give_up.check()
    };
    assert_eq!(check(TARGETS_MAX), Ok(()));
    for count in [0, TARGETS_MAX + 1] {
        assert_eq!(check(count), Err(Invalid::TargetsOutOfRange), "{count}");
    }
}

#[test]
fn a_member_that_takes_over_grants_the_same() {
    let mut ledger = with_leases(3);
    set_limit(&mut ledger, 3);
    for (id, target) in [(1, permits(2)), (2, permits(1)), (3, permits(1))] {
        claimed(&mut ledger, &claim(id, &[target]));
    }
    let mut other = ledger.restarted();
    for (id, target) in [(1, permits(2)), (2, permits(1)), (3, permits(1))] {
        let target = [target];
        assert_eq!(
            stands(&mut ledger, id, &target),
            stands(&mut other, id, &target)
        );
    }
}

/// The log keeps these bytes forever. A change needs a new tag; never adapt the expectation.
#[test]
fn the_binary_forms_are_fixed() {
    let claim = Claim {
        session: Session::Existing(lease(7)),
        targets: vec![
            ClaimTarget::Writer {
                prefix: "w/".into(),
            },
            ClaimTarget::Permits {
                prefix: "s/".into(),
                limit: "l".into(),
                permits: 3,
            },
        ],
        record: Some("r".into()),
        enqueue: Enqueue::TryOnly,
        hold: "h".into(),
        meta: "{}".into(),
        is_dated: true,
    };
    let session = b"\x04\0\x07\0\0\0\0\0\0\0";
    let targets = b"\x02\x01\x02\0\0\0w/\x03\x02\0\0\0s/\x01\0\0\0l\x03\0\0\0";
    let rest = b"\x01\x01\0\0\0r\0\x01\0\0\0h\x02\0\0\0{}\x01";
    assert_eq!(
        Command::Claim(claim).encode(),
        [&session[..], targets, rest].concat()
    );
    let notice = Notice {
        key: "n".into(),
        value: "v".into(),
    };
    let give_up = |extent| {
        Command::GiveUp(GiveUp {
            record: "r".into(),
            token: None,
            extent,
        })
        .encode()
    };
    assert_eq!(give_up(GiveUpExtent::Whole), &b"\x05\x01\0\0\0r\0\0"[..]);
    assert_eq!(
        give_up(GiveUpExtent::Hold("h".into())),
        &b"\x05\x01\0\0\0r\0\x01\x01\0\0\0h"[..]
    );
    assert_eq!(
        give_up(GiveUpExtent::IfUnseen),
        &b"\x05\x01\0\0\0r\0\x02"[..]
    );
    assert_eq!(
        give_up(GiveUpExtent::Broken(notice.clone())),
        &b"\x05\x01\0\0\0r\0\x03\x01\0\0\0n\x01\0\0\0v"[..]
    );
    assert_eq!(
        give_up(GiveUpExtent::IfWaiting(vec![mutex("m/")])),
        &b"\x05\x01\0\0\0r\0\x04\x01\0\x02\0\0\0m/"[..]
    );
    assert_eq!(
        give_up(GiveUpExtent::IfUncounted("s".into())),
        &b"\x05\x01\0\0\0r\0\x05\x01\0\0\0s"[..]
    );
    let limit = SetLimit {
        prefix: "s/".into(),
        key: "l".into(),
        limit: 3,
        if_absent: false,
    };
    assert_eq!(
        Command::SetLimit(limit).encode(),
        &b"\x07\x02\0\0\0s/\x01\0\0\0l\x03\0\0\0\0"[..]
    );
    let notify = Notify {
        record: "r".into(),
        token: Some(Revision::new(5)),
        notice,
    };
    assert_eq!(
        Command::Notify(notify).encode(),
        &b"\x08\x01\0\0\0r\x01\x05\0\0\0\0\0\0\0\x01\0\0\0n\x01\0\0\0v"[..]
    );
}
