//! Tests claims for bugs that other lock services have had.

use model::KeyRange;

use super::*;
use crate::Command;
use crate::lock::{LimitOutcome, Notice, SetLimit, Withdraw, WithdrawExtent, WithdrawOutcome};
use crate::session::{OpenSession, SessionRecord};
use crate::testing::MemoryLedger;

const LOCK: &str = "/ns/locks/orders/";
const RW: &str = "/ns/rw-locks/catalog/";
const PERMITS: &str = "/ns/semaphores/workers/claims/";
const LIMIT: &str = "/ns/_meta/semaphores/workers";
const FOREVER: Enqueue = Enqueue::Enqueue { waiting_max: None };

impl Claim {
    fn record_key(&self) -> Bytes {
        self.record
            .clone()
            .unwrap_or_else(|| self.target.key(self.id()))
    }
}

fn lease(id: i64) -> LeaseId {
    LeaseId::new(id)
}

/// Returns a ledger with leases 1 through `count`.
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

/// Builds a claim whose ID is the session's ID, with no suffix.
fn claim(id: i64, target: &ClaimTarget) -> Claim {
    claim_with(ClaimId::from(lease(id)), target)
}

/// Builds a claim with the given ID, adding a separate record if the target needs one.
fn claim_with(id: ClaimId, target: &ClaimTarget) -> Claim {
    let apart = kind_of(target) == ResourceKind::RwLocks;
    Claim {
        session: Session::Existing(id.lease()),
        suffix: id.suffix(),
        target: target.clone(),
        record: apart.then(|| id.key_in(b"/ns/_meta/rw-locks/catalog/")),
        enqueue: FOREVER,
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
fn stands(ledger: &mut MemoryLedger, id: i64, target: &ClaimTarget) -> ClaimStatus {
    claimed(ledger, &claim(id, target)).status
}

fn withdraw(
    ledger: &mut MemoryLedger,
    claim: &Claim,
    token: Option<Revision>,
    extent: WithdrawExtent,
) -> WithdrawOutcome {
    let record = claim.record_key();
    ledger.run(Withdraw {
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
fn retried_release_does_not_remove_newer_claim() {
    let mut ledger = with_leases(1);
    let mine = claim(1, &mutex(LOCK));
    let token = claimed(&mut ledger, &mine).token;
    assert_eq!(
        withdraw(&mut ledger, &mine, Some(token), WithdrawExtent::Whole),
        WithdrawOutcome::Gone { token }
    );
    assert_eq!(
        withdraw(&mut ledger, &mine, Some(token), WithdrawExtent::Whole),
        WithdrawOutcome::NotHeld
    );
    let current = claimed(&mut ledger, &mine).token;
    assert_eq!(
        withdraw(&mut ledger, &mine, Some(token), WithdrawExtent::Whole),
        WithdrawOutcome::Stale { current }
    );
}

#[test]
fn timestamped_claim_records_when_it_was_granted_or_queued() {
    let mut ledger = with_leases(2);
    let dated = |id| Claim {
        is_dated: true,
        ..claim(id, &mutex(LOCK))
    };
    let record = |claimed: Claimed| ClaimRecord::read(&claimed.value);
    let first = record(claimed(&mut ledger, &dated(1)));
    let second = record(claimed(&mut ledger, &dated(2)));
    assert_eq!((first.held_at, first.queued_at), (Some(0), None));
    assert_eq!((second.held_at, second.queued_at), (None, Some(0)));
}

#[test]
fn repeated_claim_keeps_position_and_writes_at_most_once() {
    let mut ledger = with_leases(2);
    claimed(&mut ledger, &claim(1, &mutex(LOCK)));
    let first = claimed(&mut ledger, &claim(2, &mutex(LOCK)));
    assert_eq!(claimed(&mut ledger, &claim(2, &mutex(LOCK))), first);
    let before = ledger.clone();
    assert_eq!(claimed(&mut ledger, &claim(2, &mutex(LOCK))), first);
    assert_eq!(ledger, before);
}

#[test]
fn withdraw_in_if_unseen_mode_keeps_claim_seen_by_another_request() {
    for target in [mutex(LOCK), writer(), reader()] {
        let mut ledger = with_leases(1);
        let before = ledger.clone();
        let mine = claim(1, &target);
        let token = claimed(&mut ledger, &mine).token;
        assert_eq!(
            withdraw(&mut ledger, &mine, Some(token), WithdrawExtent::IfUnseen),
            WithdrawOutcome::Gone { token }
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
            withdraw(&mut ledger, &mine, Some(token), WithdrawExtent::IfUnseen),
            WithdrawOutcome::Stays
        );
        assert_eq!(claimed(&mut ledger, &mine).token, token);
    }
}

/// Another request may report the grant before this request has finished waiting.
#[test]
fn withdraw_in_if_waiting_mode_keeps_granted_claim() {
    for target in [mutex(LOCK), writer()] {
        let mut ledger = with_leases(2);
        let first = claim(1, &target);
        let mine = claim_with(ClaimId::parse("2.0123456789abcdef").unwrap(), &target);
        let waiting = || WithdrawExtent::IfWaiting(target.clone());
        claimed(&mut ledger, &first);
        let token = claimed(&mut ledger, &mine).token;
        assert_eq!(
            withdraw(&mut ledger, &mine, Some(token), waiting()),
            WithdrawOutcome::Gone { token }
        );

        let token = claimed(&mut ledger, &mine).token;
        withdraw(&mut ledger, &first, None, WithdrawExtent::Whole);
        assert_eq!(
            withdraw(&mut ledger, &mine, Some(token), waiting()),
            WithdrawOutcome::Stays
        );
        assert_eq!(claimed(&mut ledger, &mine).status, ClaimStatus::Granted);
    }
    // If the reader has since become a writer, it's no longer the claim that the request was
    // waiting for.
    let mut ledger = with_leases(1);
    let writes = claim(1, &writer());
    let current = claimed(&mut ledger, &writes).token;
    let reads = WithdrawExtent::IfWaiting(reader());
    assert_eq!(
        withdraw(&mut ledger, &writes, None, reads),
        WithdrawOutcome::Stale { current }
    );
}

#[test]
fn failed_try_lock_writes_nothing_and_opens_no_session() {
    for target in [mutex(LOCK), writer(), permits(2)] {
        let mut ledger = with_leases(1);
        set_limit(&mut ledger, 2);
        claimed(&mut ledger, &claim(1, &target));
        let before = ledger.clone();
        let open = OpenSession {
            lease: lease(9),
            ttl: 10,
            record: None,
        };
        let tried = Claim {
            session: Session::New(open),
            enqueue: Enqueue::TryOnly,
            ..claim(9, &target)
        };
        assert!(matches!(
            submit(&mut ledger, &tried),
            ClaimOutcome::Busy { holder: Some(_) }
        ));
        assert_eq!(ledger, before);
    }
}

#[test]
fn rw_lock_grants_claims_only_from_front_of_queue() {
    let mut ledger = with_leases(5);
    for (id, target) in [
        (1, reader()),
        (2, reader()),
        (3, writer()),
        (4, reader()),
        (5, writer()),
    ] {
        claimed(&mut ledger, &claim(id, &target));
    }
    let all = |ledger: &mut MemoryLedger| {
        [
            stands(ledger, 3, &writer()),
            stands(ledger, 4, &reader()),
            stands(ledger, 5, &writer()),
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
    assert_eq!(stands(&mut ledger, 4, &reader()), ClaimStatus::Granted);
    assert_eq!(stands(&mut ledger, 5, &writer()), queued(1));
}

#[test]
fn claims_from_same_session_are_mutually_exclusive() {
    for target in [mutex(LOCK), writer(), permits(1)] {
        let mut ledger = with_leases(1);
        set_limit(&mut ledger, 1);
        let [first, second, of_etcd] = ["1.aaaaaaaaaaaaaaaa", "1.bbbbbbbbbbbbbbbb", "1"]
            .map(|id| claim_with(ClaimId::parse(id).unwrap(), &target));
        let held = claimed(&mut ledger, &first);
        assert_eq!(held.status, ClaimStatus::Granted);
        assert_eq!(claimed(&mut ledger, &second).status, queued(1));
        assert_eq!(claimed(&mut ledger, &of_etcd).status, queued(2));
        assert_eq!(claimed(&mut ledger, &first), held, "a retry");
        for _ in 0..2 {
            withdraw(&mut ledger, &first, None, WithdrawExtent::Whole);
        }
        let next = claimed(&mut ledger, &second);
        assert_eq!(next.status, ClaimStatus::Granted);
        assert!(next.token > held.token);
        assert_eq!(claimed(&mut ledger, &of_etcd).status, queued(1));
    }
}

#[test]
fn separate_record_is_only_for_rw_locks_and_must_be_outside_wait_queue() {
    let contends = Claim {
        record: Some(format!("{RW}record").into()),
        ..claim(1, &writer())
    };
    assert_eq!(contends.check(), Err(Invalid::RecordContends));
    let apart = Claim {
        record: Some("record".into()),
        ..claim(1, &mutex("one/"))
    };
    let without = Claim {
        record: None,
        ..claim(1, &writer())
    };
    for misplaced in [apart, without, claim(1, &mutex("/a/_meta/rw-locks/x/"))] {
        assert_eq!(misplaced.check(), Err(Invalid::RecordMisplaced));
    }
}

/// We have to match the layout of etcd's recipe, whose readers and writers wait on keys with a
/// lower mod revision.
#[test]
fn rw_lock_keys_are_never_rewritten() {
    let mut ledger = with_leases(2);
    for id in [1, 2] {
        for _ in 0..3 {
            claimed(&mut ledger, &claim(id, &reader()));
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
fn etcd_client_contenders_share_wait_queues() {
    let mut ledger = with_leases(2);
    ledger.put_all([(Bytes::from(format!("{RW}write/17")), Bytes::new(), lease(1))]);
    assert_eq!(stands(&mut ledger, 2, &reader()), queued(1));
    ledger.revoke(lease(1));
    assert_eq!(stands(&mut ledger, 2, &reader()), ClaimStatus::Granted);
}

#[test]
fn semaphore_grants_whole_claims_in_queue_order() {
    let mut ledger = with_leases(4);
    assert_eq!(
        submit(&mut ledger, &claim(1, &permits(1))),
        ClaimOutcome::NoLimit
    );
    assert_eq!(set_limit(&mut ledger, 3).previous, None);
    assert_eq!(
        submit(&mut ledger, &claim(1, &permits(4))),
        ClaimOutcome::LimitExceeded { limit: 3 }
    );
    assert_eq!(stands(&mut ledger, 1, &permits(2)), ClaimStatus::Granted);
    assert_eq!(stands(&mut ledger, 2, &permits(2)), queued(1));
    assert_eq!(
        stands(&mut ledger, 3, &permits(1)),
        queued(2),
        "it would fit, but an older claim waits"
    );
    assert_eq!(
        submit(&mut ledger, &claim(2, &permits(1))),
        ClaimOutcome::OtherClaim
    );
    ledger.revoke(lease(1));
    assert_eq!(stands(&mut ledger, 2, &permits(2)), ClaimStatus::Granted);
    assert_eq!(stands(&mut ledger, 3, &permits(1)), ClaimStatus::Granted);
}

#[test]
fn lowering_semaphore_limit_keeps_holders_and_blocks_new_grants() {
    let mut ledger = with_leases(4);
    set_limit(&mut ledger, 4);
    for id in [1, 2] {
        assert_eq!(stands(&mut ledger, id, &permits(2)), ClaimStatus::Granted);
    }
    set_limit(&mut ledger, 2);
    let before = ledger.clone();
    assert_eq!(set_limit(&mut ledger, 2).previous, Some(2));
    assert_eq!(ledger, before, "the same limit again writes nothing");
    assert_eq!(stands(&mut ledger, 2, &permits(2)), ClaimStatus::Granted);
    assert_eq!(stands(&mut ledger, 3, &permits(1)), queued(2));
    ledger.revoke(lease(1));
    assert_eq!(stands(&mut ledger, 3, &permits(1)), queued(1));
    set_limit(&mut ledger, 1);
    set_limit(&mut ledger, 3);
    assert_eq!(stands(&mut ledger, 2, &permits(2)), ClaimStatus::Granted);
    assert_eq!(stands(&mut ledger, 3, &permits(1)), ClaimStatus::Granted);
}

#[test]
fn partially_deleted_claim_is_reported_as_broken() {
    let mut ledger = with_leases(1);
    let mine = claim(1, &writer());
    claimed(&mut ledger, &mine);
    ledger.delete_range(&KeyRange::Single(writer().key(mine.id())));
    assert_eq!(submit(&mut ledger, &mine), ClaimOutcome::Broken);
    assert!(matches!(
        withdraw(&mut ledger, &mine, None, WithdrawExtent::Whole),
        WithdrawOutcome::Gone { .. }
    ));
    assert!(matches!(
        submit(&mut ledger, &mine),
        ClaimOutcome::Claimed { is_new: true, .. }
    ));
}

#[test]
fn withdraw_deletes_key_listed_in_record_only_if_they_share_a_lease() {
    for (owner, stays) in [(lease(1), false), (lease(2), true)] {
        let mut ledger = with_leases(2);
        let record = "/ns/_meta/rw-locks/a/1";
        let forged = ClaimRecord {
            key: Some("listed".into()),
            ..ClaimRecord::default()
        };
        ledger.put_all([
            ("listed".into(), Bytes::new(), owner),
            (record.into(), forged.write(), lease(1)),
        ]);
        ledger.run(Withdraw {
            record: record.into(),
            token: None,
            extent: WithdrawExtent::Whole,
        });
        assert_eq!(ledger.get(record.as_bytes()).unwrap(), None);
        assert_eq!(ledger.get(b"listed").unwrap().is_some(), stays);
    }
}

/// Clients can campaign under any other name in `_meta/`, with whatever value they like.
#[test]
fn withdraw_ignores_listed_keys_outside_record_directory() {
    let mut ledger = with_leases(1);
    let session = "/ns/_sessions/1";
    let candidacy = "/ns/_meta/x/1";
    let keys = ClaimRecord {
        key: Some(session.into()),
        ..ClaimRecord::default()
    };
    ledger.put_all([
        (session.into(), Bytes::new(), lease(1)),
        (candidacy.into(), keys.write(), lease(1)),
    ]);
    ledger.run(Withdraw {
        record: candidacy.into(),
        token: None,
        extent: WithdrawExtent::Whole,
    });
    assert!(
        ledger.get(session.as_bytes()).unwrap().is_some()
            && ledger.get(candidacy.as_bytes()).unwrap().is_none()
    );
}

#[test]
fn forged_claim_value_cannot_change_token_or_delete_other_keys() {
    for (wait_queue, older) in [(LOCK, "/ns/_sessions/1"), ("app1/lock/", "app2/lock/1")] {
        let mut ledger = with_leases(1);
        ledger.put_all([(older.into(), Bytes::new(), lease(1))]);
        let mine = claim(1, &mutex(wait_queue));
        let token = claimed(&mut ledger, &mine).token;
        let forged = ClaimRecord {
            key: Some(older.into()),
            ..ClaimRecord::default()
        };
        ledger.put_all([(mine.record_key(), forged.write(), lease(1))]);
        assert_eq!(
            withdraw(&mut ledger, &mine, Some(token), WithdrawExtent::Whole),
            WithdrawOutcome::Gone { token }
        );
        assert!(ledger.get(older.as_bytes()).unwrap().is_some(), "{older}");
    }
}

#[test]
fn session_is_notified_of_broken_claim_and_keeps_its_other_claims() {
    let mut ledger = with_leases(1);
    let mine = claim(1, &mutex(LOCK));
    let other = claim(1, &mutex("other/"));
    let token = claimed(&mut ledger, &mine).token;
    claimed(&mut ledger, &other);
    let notice = Notice {
        key: "/ns/_notices/1".into(),
        value: "why".into(),
    };
    assert_eq!(
        withdraw(
            &mut ledger,
            &mine,
            None,
            WithdrawExtent::Broken(notice.clone())
        ),
        WithdrawOutcome::Gone { token }
    );
    assert_eq!(
        ledger.get(b"/ns/_notices/1").unwrap(),
        None,
        "the lease has no session"
    );
    ledger.put_all([("/ns/_sessions/1".into(), "{}".into(), lease(1))]);
    let token = claimed(&mut ledger, &mine).token;
    assert_eq!(
        withdraw(&mut ledger, &mine, None, WithdrawExtent::Broken(notice)),
        WithdrawOutcome::Gone { token }
    );
    let notice = ledger.get(b"/ns/_notices/1").unwrap().unwrap();
    assert_eq!((notice.lease, notice.version), (lease(1), 1));
    assert_eq!(claimed(&mut ledger, &other).status, ClaimStatus::Granted);
}

#[test]
fn notice_for_earlier_claim_is_not_delivered_to_session() {
    let mut ledger = with_leases(1);
    ledger.put_all([("/ns/_sessions/1".into(), "{}".into(), lease(1))]);
    let mine = claim(1, &mutex(LOCK));
    let earlier = claimed(&mut ledger, &mine).token;
    withdraw(&mut ledger, &mine, None, WithdrawExtent::Whole);
    let current = claimed(&mut ledger, &mine).token;
    let before = ledger.clone();
    let broken = WithdrawExtent::Broken(Notice {
        key: "/ns/_notices/1".into(),
        value: "why".into(),
    });
    assert_eq!(
        withdraw(&mut ledger, &mine, Some(earlier), broken),
        WithdrawOutcome::Stale { current }
    );
    assert_eq!(ledger, before);
}

#[test]
fn self_referencing_record_is_deleted_once() {
    let mut ledger = with_leases(1);
    let mine = claim(1, &writer());
    let token = claimed(&mut ledger, &mine).token;
    let forged = ClaimRecord {
        key: Some(listed(&mine.record_key())),
        ..ClaimRecord::default()
    };
    ledger.put_all([(mine.record_key(), forged.write(), lease(1))]);
    assert_eq!(
        withdraw(&mut ledger, &mine, None, WithdrawExtent::Whole),
        WithdrawOutcome::Gone { token }
    );
    assert_eq!(ledger.get(&mine.record_key()).unwrap(), None);
}

#[test]
fn claim_description_must_be_valid_json() {
    let check = |meta: &'static str| {
        let described = Claim {
            meta: meta.into(),
            ..claim(1, &mutex(LOCK))
        };
        described.check()
    };
    assert_eq!(check("{}"), Ok(()));
    assert_eq!(check("{"), Err(Invalid::Meta));
}

#[test]
fn claim_and_new_session_cannot_share_record_key() {
    let mine = claim(1, &writer());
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
fn semaphore_limit_key_cannot_be_inside_wait_queue() {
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
    assert_eq!(claim(1, &target).check(), Err(Invalid::RecordContends));
}

#[test]
fn restarted_member_makes_identical_grants() {
    let mut ledger = with_leases(3);
    set_limit(&mut ledger, 3);
    for (id, target) in [(1, permits(2)), (2, permits(1)), (3, permits(1))] {
        claimed(&mut ledger, &claim(id, &target));
    }
    let mut other = ledger.restarted();
    for (id, target) in [(1, permits(2)), (2, permits(1)), (3, permits(1))] {
        assert_eq!(
            stands(&mut ledger, id, &target),
            stands(&mut other, id, &target)
        );
    }
}

/// These bytes stay in the Raft log forever, so never update the expected values. Use a new tag if
/// the encoding has to change.
#[test]
fn claim_command_encodings_are_stable() {
    let claim = Claim {
        session: Session::Existing(lease(7)),
        suffix: Suffix::parse("0123456789abcdef").unwrap(),
        target: ClaimTarget::Permits {
            prefix: "s/".into(),
            limit: "l".into(),
            permits: 3,
        },
        record: Some("r".into()),
        enqueue: Enqueue::TryOnly,
        meta: "{}".into(),
        is_dated: true,
    };
    let session = b"\x04\0\x07\0\0\0\0\0\0\0";
    let suffix = b"\x10\0\0\x000123456789abcdef";
    let target = b"\x03\x02\0\0\0s/\x01\0\0\0l\x03\0\0\0";
    let rest = b"\x01\x01\0\0\0r\0\x02\0\0\0{}\x01";
    assert_eq!(
        Command::Claim(claim).encode(),
        [&session[..], suffix, target, rest].concat()
    );
    let notice = Notice {
        key: "n".into(),
        value: "v".into(),
    };
    let withdraw = |extent| {
        Command::Withdraw(Withdraw {
            record: "r".into(),
            token: None,
            extent,
        })
        .encode()
    };
    assert_eq!(withdraw(WithdrawExtent::Whole), &b"\x05\x01\0\0\0r\0\0"[..]);
    assert_eq!(
        withdraw(WithdrawExtent::IfUnseen),
        &b"\x05\x01\0\0\0r\0\x02"[..]
    );
    assert_eq!(
        withdraw(WithdrawExtent::Broken(notice)),
        &b"\x05\x01\0\0\0r\0\x03\x01\0\0\0n\x01\0\0\0v"[..]
    );
    assert_eq!(
        withdraw(WithdrawExtent::IfWaiting(mutex("m/"))),
        &b"\x05\x01\0\0\0r\0\x04\0\x02\0\0\0m/"[..]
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
}
