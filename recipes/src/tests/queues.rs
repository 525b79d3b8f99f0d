//! Tests work queues, which must never lose a message or deliver it to more than one consumer at a
//! time.

use std::collections::BTreeMap;

use super::*;
use crate::dead_letter::{RetryLetter, RetryOutcome};

const MESSAGES: &str = "/ns/queues/jobs/";
const HOLDS: &str = "/ns/_meta/queues/jobs/holds/";
const DEAD: &str = "/ns/queues/jobs.dead/";
const UNHANDLED_MARKS: &str = "/ns/_meta/queues/jobs/unhandled/";
const ATTEMPTS: &str = "/ns/_meta/queues/jobs/max_attempts";

/// Generates arbitrary queue commands.
pub(super) fn commands() -> impl Strategy<Value = Command> {
    let send = (bytes(), bytes(), bytes(), option::of(open_strategy())).prop_map(
        |(messages, holds, value, delay)| Send {
            messages,
            holds,
            value,
            delay,
        },
    );
    let take = (bytes(), bytes(), bytes(), bytes(), session()).prop_map(
        |(messages, holds, dead, attempts_max, session)| Take {
            messages,
            holds,
            dead,
            unhandled: [&attempts_max[..], b"-unhandled/"].concat().into(),
            attempts_max,
            consumer_attempts_max: None,
            session,
        },
    );
    let verdict = prop_oneof![
        Just(Verdict::Done),
        any::<i64>().prop_map(|id| Verdict::Failed { lease: lease(id) }),
        bytes().prop_map(|mark| Verdict::Unhandled { mark }),
        option::of(open_strategy()).prop_map(|delay| Verdict::Return { delay })
    ];
    let settle =
        (bytes(), bytes(), any::<i64>(), verdict).prop_map(|(message, hold, token, verdict)| {
            Settle {
                message,
                hold,
                token: Revision::new(token),
                verdict,
            }
        });
    let retry = (bytes(), bytes(), bytes(), bytes()).prop_map(|(letter, hold, mark, messages)| {
        RetryLetter {
            letter,
            hold,
            mark,
            messages,
        }
    });
    prop_oneof![
        retry.prop_map(Command::RetryLetter),
        send.prop_map(Command::Send),
        take.prop_map(Command::Take),
        settle.prop_map(Command::Settle),
    ]
}

fn send(ledger: &mut MemoryLedger, text: &'static str, delay: Option<OpenSession>) -> Bytes {
    let send = Send {
        messages: MESSAGES.into(),
        holds: HOLDS.into(),
        value: text.into(),
        delay,
    };
    let SendOutcome::Sent(key) = run(ledger, send) else {
        panic!("the queue is full");
    };
    key
}

fn taking(session: Session) -> Take {
    Take {
        messages: MESSAGES.into(),
        holds: HOLDS.into(),
        dead: DEAD.into(),
        unhandled: UNHANDLED_MARKS.into(),
        consumer_attempts_max: None,
        attempts_max: ATTEMPTS.into(),
        session,
    }
}

fn take(ledger: &mut MemoryLedger, session: Session) -> TakeOutcome {
    run(ledger, taking(session))
}

fn settle(
    ledger: &mut MemoryLedger,
    (message, hold): &(KeyValue, KeyValue),
    verdict: Verdict,
) -> SettleOutcome {
    let settle = Settle {
        message: message.key.clone(),
        hold: hold.key.clone(),
        token: hold.create_revision,
        verdict,
    };
    run(ledger, settle)
}

/// Returns the message and its delivery, along with how many times the message has been delivered
/// so far.
#[track_caller]
fn taken(outcome: TakeOutcome) -> ((KeyValue, KeyValue), u64) {
    match outcome {
        TakeOutcome::Taken {
            message,
            hold,
            attempt,
        } => ((message, hold), attempt),
        other => panic!("{other:?}"),
    }
}

const EMPTY: TakeOutcome = TakeOutcome::Empty { try_again: false };

#[test]
fn retried_letter_goes_to_the_back_and_leaves_nothing_behind() {
    let mut ledger = MemoryLedger::default();
    let retry = RetryLetter {
        letter: format!("{DEAD}1").into(),
        hold: "/ns/_meta/queues/jobs.dead/holds/1".into(),
        mark: "/ns/_meta/queues/jobs.dead/unhandled/1".into(),
        messages: MESSAGES.into(),
    };
    assert_eq!(run(&mut ledger, retry.clone()), RetryOutcome::Gone);
    ledger.put_all([
        (retry.letter.clone(), "ann".into(), LeaseId::NONE),
        (retry.mark.clone(), Bytes::new(), LeaseId::NONE),
    ]);
    let earlier = send(&mut ledger, "bob", None);
    let RetryOutcome::Moved(key) = run(&mut ledger, retry.clone()) else {
        panic!("the letter wasn't moved");
    };
    assert!(key > earlier);
    let message = ledger.get(&key).unwrap().unwrap();
    assert_eq!((&message.value[..], message.version), (&b"ann"[..], 1));
    for key in [&retry.letter, &retry.mark] {
        assert_eq!(ledger.get(key).unwrap(), None);
    }
}

#[test]
fn messages_are_delivered_in_order_and_deleted_when_done() {
    let mut ledger = with_leases(2);
    for text in ["one", "two"] {
        send(&mut ledger, text, None);
    }
    let (first, attempt) = taken(take(&mut ledger, existing(1)));
    assert_eq!((first.0.value.as_ref(), attempt), (&b"one"[..], 1));
    let (second, _) = taken(take(&mut ledger, existing(2)));
    assert_eq!(second.0.value, "two");
    let before = ledger.clone();
    assert_eq!(take(&mut ledger, existing(1)), EMPTY);
    assert_eq!(take(&mut ledger, Session::New(opening(9))), EMPTY);
    assert_eq!(ledger, before, "an empty queue causes no write");
    assert_eq!(
        settle(&mut ledger, &first, Verdict::Done),
        SettleOutcome::Settled
    );
    assert_eq!(
        settle(&mut ledger, &first, Verdict::Done),
        SettleOutcome::Lost
    );
    assert_eq!(
        settle(&mut ledger, &second, Verdict::Return { delay: None }),
        SettleOutcome::Settled
    );
    let (again, attempt) = taken(take(&mut ledger, existing(1)));
    assert_eq!((again.0.value.as_ref(), attempt), (&b"two"[..], 2));
    settle(&mut ledger, &again, Verdict::Done);
    assert!(names(&ledger, "/ns/").is_empty(), "nothing is left of it");
}

#[test]
fn message_of_dead_consumer_is_redelivered_and_old_delivery_cannot_be_settled() {
    let mut ledger = with_leases(2);
    send(&mut ledger, "job", None);
    let (lost, _) = taken(take(&mut ledger, existing(1)));
    ledger.revoke(lease(1));
    let (again, attempt) = taken(take(&mut ledger, existing(2)));
    assert_eq!((again.0.value.as_ref(), attempt), (&b"job"[..], 2));
    assert!(
        again.1.create_revision > lost.1.create_revision,
        "the token of a delivery rises"
    );
    let before = ledger.clone();
    for verdict in [Verdict::Done, Verdict::Return { delay: None }] {
        assert_eq!(settle(&mut ledger, &lost, verdict), SettleOutcome::Lost);
    }
    assert_eq!(ledger, before);
    assert_eq!(
        take(&mut ledger, existing(1)),
        TakeOutcome::NoSession(NoSession::Expired)
    );
}

#[test]
fn delivery_can_use_its_own_lease() {
    let mut ledger = MemoryLedger::default();
    send(&mut ledger, "job", None);
    taken(take(&mut ledger, Session::New(opening(7))));
    assert_eq!(take(&mut ledger, Session::New(opening(8))), EMPTY);
    assert_eq!(
        ledger.lease_ttl(lease(8)),
        None,
        "no lease is granted without a message"
    );
    ledger.revoke(lease(7));
    assert_eq!(taken(take(&mut ledger, Session::New(opening(8)))).1, 2);
    assert_eq!(
        take(&mut ledger, Session::New(opening(8))),
        TakeOutcome::NoSession(NoSession::Conflict)
    );
}

#[test]
fn delayed_message_is_hidden_until_lease_expires() {
    let mut ledger = with_leases(1);
    send(&mut ledger, "later", Some(opening(7)));
    send(&mut ledger, "now", None);
    let (now, _) = taken(take(&mut ledger, existing(1)));
    assert_eq!(now.0.value, "now");
    ledger.revoke(lease(7));
    assert_eq!(taken(take(&mut ledger, existing(1))).0.0.value, "later");

    settle(
        &mut ledger,
        &now,
        Verdict::Return {
            delay: Some(opening(8)),
        },
    );
    assert_eq!(take(&mut ledger, existing(1)), EMPTY);
    assert_eq!(
        settle(&mut ledger, &now, Verdict::Done),
        SettleOutcome::Lost,
        "a delay is no delivery"
    );
    ledger.revoke(lease(8));
    assert_eq!(taken(take(&mut ledger, existing(1))).1, 2);
}

#[test]
fn message_is_dead_lettered_after_max_attempts() {
    let mut ledger = with_leases(1);
    ledger.put_all([(ATTEMPTS.into(), "2".into(), LeaseId::NONE)]);
    for text in ["poison", "good"] {
        send(&mut ledger, text, None);
    }
    for attempt in 1..=2 {
        let (poison, taken) = taken(take(&mut ledger, existing(1)));
        assert_eq!((poison.0.value.as_ref(), taken), (&b"poison"[..], attempt));
        settle(&mut ledger, &poison, Verdict::Return { delay: None });
    }
    let (good, _) = taken(take(&mut ledger, existing(1)));
    assert_eq!(good.0.value, "good");
    assert_eq!(names(&ledger, DEAD).len(), 1);
    settle(&mut ledger, &good, Verdict::Return { delay: None });
    assert_eq!(taken(take(&mut ledger, existing(1))).1, 2);
}

#[test]
fn dead_letters_are_moved_in_batches_during_take() {
    let mut ledger = with_leases(1);
    for _ in 0..20 {
        let message = send(&mut ledger, "dead", None);
        for _ in 0..2 {
            ledger.put_all([(message.clone(), "dead".into(), LeaseId::NONE)]);
        }
    }
    ledger.put_all([(ATTEMPTS.into(), "1".into(), LeaseId::NONE)]);
    assert_eq!(
        take(&mut ledger, existing(1)),
        TakeOutcome::Empty { try_again: true }
    );
    assert_eq!(take(&mut ledger, existing(1)), EMPTY);
    assert_eq!(names(&ledger, DEAD).len(), 20);
}

#[test]
fn large_dead_letters_are_moved_one_at_a_time() {
    let mut ledger = with_leases(1);
    let large = Bytes::from(vec![b'x'; 1024 * 1024]);
    for _ in 0..2 {
        let message = send(&mut ledger, "dead", None);
        ledger.put_all([(message, large.clone(), LeaseId::NONE)]);
    }
    send(&mut ledger, "good", None);
    ledger.put_all([(ATTEMPTS.into(), "1".into(), LeaseId::NONE)]);
    for moved in 1..=2 {
        assert_eq!(
            take(&mut ledger, existing(1)),
            TakeOutcome::Empty { try_again: true }
        );
        assert_eq!(names(&ledger, DEAD).len(), moved);
    }
    let (good, _) = taken(take(&mut ledger, existing(1)));
    assert_eq!(good.0.value, "good");
}

#[test]
fn message_from_etcd_recipe_is_delivered_unless_its_name_is_too_long() {
    let mut ledger = with_leases(1);
    let long: Bytes = [
        MESSAGES.as_bytes(),
        &vec![b'x'; model::KEY_BYTES_MAX - MESSAGES.len()],
    ]
    .concat()
    .into();
    ledger.put_all([(long, "raw".into(), LeaseId::NONE)]);
    ledger.put_all([(
        format!("{MESSAGES}1700000000000000000").into(),
        "raw".into(),
        LeaseId::NONE,
    )]);
    let (raw, _) = taken(take(&mut ledger, existing(1)));
    assert_eq!(raw.0.key, format!("{MESSAGES}1700000000000000000"));
    assert_eq!(take(&mut ledger, existing(1)), EMPTY);
}

#[test]
fn settling_deleted_message_succeeds_and_leaves_no_keys() {
    let mark = format!("{UNHANDLED_MARKS}1").into();
    for verdict in [
        Verdict::Done,
        Verdict::Unhandled { mark },
        Verdict::Failed { lease: lease(7) },
    ] {
        let mut ledger = with_leases(1);
        let message = send(&mut ledger, "job", None);
        let (delivery, _) = taken(take(&mut ledger, existing(1)));
        ledger.delete_all(&[message]);
        assert_eq!(
            settle(&mut ledger, &delivery, verdict.clone()),
            SettleOutcome::Settled
        );
        assert!(names(&ledger, "/ns/").is_empty(), "{verdict:?}");
    }
}

#[test]
fn returned_message_is_not_delayed_if_lease_for_delay_is_already_in_use() {
    let mut ledger = with_leases(2);
    send(&mut ledger, "job", None);
    let (delivery, _) = taken(take(&mut ledger, existing(1)));
    let delay = Some(opening(2));
    assert_eq!(
        settle(&mut ledger, &delivery, Verdict::Return { delay }),
        SettleOutcome::Settled
    );
    assert_eq!(taken(take(&mut ledger, existing(1))).1, 2);
}

#[test]
fn queue_commands_reject_nested_key_prefixes() {
    let valid = taking(existing(1));
    assert_eq!(valid.check(), Ok(()));
    for dead in [MESSAGES, "/ns/queues/jobs/dead/", "/ns/queues/"] {
        let nested = Take {
            dead: dead.into(),
            ..valid.clone()
        };
        assert_eq!(nested.check(), Err(Invalid::RecordContends), "{dead}");
    }
    for folder in [MESSAGES, HOLDS, DEAD, UNHANDLED_MARKS] {
        let key = format!("{folder}1");
        let session_inside = taking(with_record(1, &key));
        let setting_inside = Take {
            attempts_max: key.into(),
            ..valid.clone()
        };
        for take in [session_inside, setting_inside] {
            assert_eq!(take.check(), Err(Invalid::RecordContends), "{take:?}");
        }
    }
}

#[test]
fn settle_requires_message_key_hold_key_and_mark_key_to_differ() {
    let check = |hold: &'static str, mark: &'static str| {
        let settle = Settle {
            message: "m".into(),
            hold: hold.into(),
            token: Revision::FIRST,
            verdict: Verdict::Unhandled { mark: mark.into() },
        };
        settle.check()
    };
    assert_eq!(check("h", "u"), Ok(()));
    for (hold, mark) in [("m", "u"), ("h", "m"), ("h", "h")] {
        assert_eq!(
            check(hold, mark),
            Err(Invalid::RecordContends),
            "{hold} {mark}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default()
    })]

    /// In the model, each message is free, in flight, or done, and a consumer always receives the
    /// oldest free message.
    #[test]
    fn queue_matches_model_under_random_operations(steps in vec((0..6_u8, 1..=4_i64), 1..80)) {
        let mut ledger = with_leases(4);
        let mut free: BTreeMap<Bytes, ()> = BTreeMap::new();
        let mut deliveries: BTreeMap<Bytes, (i64, (KeyValue, KeyValue))> = BTreeMap::new();
        for (kind, id) in steps {
            match kind {
                0 | 1 => {
                    free.insert(send(&mut ledger, "m", None), ());
                }
                2 | 3 => match (take(&mut ledger, existing(id)), free.pop_first()) {
                    (TakeOutcome::Taken { message, hold, .. }, Some((oldest, ()))) => {
                        prop_assert_eq!(&message.key, &oldest);
                        prop_assert!(deliveries.insert(oldest, (id, (message, hold))).is_none());
                    }
                    (TakeOutcome::Empty { .. }, None) => {}
                    other => prop_assert!(false, "{other:?}"),
                },
                4 => {
                    if let Some((key, (_, delivery))) = deliveries.pop_first() {
                        let returns = id % 2 == 0;
                        let verdict =
                            if returns { Verdict::Return { delay: None } } else { Verdict::Done };
                        prop_assert_eq!(
                            settle(&mut ledger, &delivery, verdict), SettleOutcome::Settled
                        );
                        if returns {
                            free.insert(key, ());
                        }
                    }
                }
                _ => {
                    ledger.revoke(lease(id));
                    ledger.grant(lease(id), 10);
                    let ended: Vec<Bytes> =
                        deliveries
                            .iter()
                            .filter(|(_, (by, _))| *by == id)
                            .map(|(key, _)| key.clone())
                            .collect();
                    for key in ended {
                        deliveries.remove(&key);
                        free.insert(key, ());
                    }
                }
            }
            prop_assert_eq!(names(&ledger, MESSAGES).len(), free.len() + deliveries.len());
        }
    }
}

#[test]
fn full_queue_rejects_send_without_writing() {
    let mut ledger = MemoryLedger::default();
    let message = Send {
        messages: MESSAGES.into(),
        holds: HOLDS.into(),
        value: vec![0; 999 * 1024].into(),
        delay: None,
    };
    for _ in 0..MESSAGES_MAX / 1000 {
        assert_ne!(ledger.run(message.clone()), SendOutcome::Full);
    }
    let revision = ledger.revision();
    let delay = Some(opening(1));
    assert_eq!(ledger.run(Send { delay, ..message }), SendOutcome::Full);
    assert_eq!(ledger.revision(), revision);
    assert_eq!(ledger.lease_ttl(lease(1)), None);
}
