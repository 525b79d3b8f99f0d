//! The rules for alarms: which commands they refuse, how they end, and that they survive restarts,
//! exports and imports.

use model::{
    Alarm, AlarmCause, AlarmChange, AlarmKind, ClusterId, ClusterNote, Command, LeaseCheckpoint,
    LeaseId, LogId, LogIndex, MemberId, Op, Rejection, Succession, Term, TxnRequest,
};
use recipes::sync::{Candidate, Nominate, StepDown};
use recipes::{Enqueue, Release, Session, contender_key};

use super::rig::{
    Rig, bytes, compact, delete, delete_request, grant, lock, put, put_leased, put_request, revoke,
    txn,
};
use crate::Outcome;

const ONE: MemberId = MemberId::new(1);
const TWO: MemberId = MemberId::new(2);

fn alarm(kind: AlarmKind, member: MemberId, cause: AlarmCause) -> Alarm {
    Alarm {
        kind,
        member,
        cause,
    }
}

fn raise(alarm: Alarm) -> Command {
    Command::Alarm(AlarmChange::Raise(alarm))
}

fn end(kind: AlarmKind, member: MemberId) -> Command {
    Command::Alarm(AlarmChange::End { kind, member })
}

fn full() -> Alarm {
    alarm(AlarmKind::NoSpace, ONE, AlarmCause::Request)
}

fn corrupt() -> Alarm {
    alarm(AlarmKind::Corrupt, TWO, AlarmCause::Watch)
}

#[test]
fn there_is_one_of_a_kind_for_a_member_until_it_is_ended() {
    let mut rig = Rig::in_memory();
    assert_eq!(rig.ok(raise(full())), Outcome::Alarm(Some(full())));
    assert_eq!(rig.ok(raise(full())), Outcome::Alarm(Some(full())));
    assert_eq!(rig.ok(raise(corrupt())), Outcome::Alarm(Some(corrupt())));
    assert_eq!(rig.reader().alarms().unwrap(), [full(), corrupt()]);
    assert_eq!(
        rig.ok(end(AlarmKind::NoSpace, TWO)),
        Outcome::Alarm(None),
        "that is another member's"
    );
    assert_eq!(
        rig.ok(end(AlarmKind::NoSpace, ONE)),
        Outcome::Alarm(Some(full()))
    );
    assert_eq!(rig.ok(end(AlarmKind::NoSpace, ONE)), Outcome::Alarm(None));
    assert_eq!(rig.reader().alarms().unwrap(), [corrupt()]);
}

#[test]
fn a_request_takes_over_a_detected_alarm_and_not_the_other_way_round() {
    let mut rig = Rig::in_memory();
    let of_watch = alarm(AlarmKind::NoSpace, ONE, AlarmCause::Watch);
    rig.ok(raise(of_watch));
    assert_eq!(rig.ok(raise(full())), Outcome::Alarm(Some(full())));
    assert_eq!(rig.ok(raise(of_watch)), Outcome::Alarm(Some(full())));
    assert_eq!(rig.reader().alarms().unwrap(), [full()]);
}

#[test]
fn without_space_only_writes_that_add_data_are_refused() {
    let mut rig = Rig::in_memory();
    rig.apply([
        grant(1),
        grant(2),
        put_leased("a", 1),
        put("b", ""),
        put("c", ""),
    ]);
    rig.ok(raise(full()));
    let deletes = || txn(vec![Op::Delete(delete_request("c", ""))]);
    let writes = TxnRequest {
        failure: vec![Op::Put(put_request("b", ""))],
        ..deletes()
    };
    for command in [put("d", ""), grant(3), Command::Txn(writes)] {
        assert_eq!(rig.refused(command), Rejection::NoSpace);
    }
    rig.ok(delete("b", ""));
    rig.ok(Command::Txn(deletes()));
    rig.ok(revoke(1));
    rig.ok(Command::LeaseCheckpoint(vec![LeaseCheckpoint {
        id: LeaseId::new(2),
        remaining: 5,
    }]));
    rig.ok(compact(3));
    rig.ok(end(AlarmKind::NoSpace, ONE));
    rig.ok(put("d", ""));
}

#[test]
fn without_space_a_recipe_is_refused_if_it_would_take_some() {
    let mut rig = Rig::in_memory();
    let session = LeaseId::new(9);
    rig.ok(grant(9));
    let acquire = || {
        let claim = lock("lock/", Session::Existing(session), Enqueue::TryOnly);
        Command::Recipe(recipes::Command::Claim(claim).encode())
    };
    rig.ok(raise(full()));
    assert_eq!(rig.refused(acquire()), Rejection::NoSpace);
    rig.ok(end(AlarmKind::NoSpace, ONE));
    rig.ok(acquire());
    rig.ok(raise(full()));
    // A client that has missed the answer repeats its request.
    rig.ok(acquire());
    rig.ok(acquire());
    let release = Release {
        key: contender_key(b"lock/", session),
        token: None,
    };
    rig.ok(Command::Recipe(recipes::Command::Release(release).encode()));
}

#[test]
fn without_space_a_leader_can_hand_over() {
    let mut rig = Rig::in_memory();
    let prefix = bytes("/a/priority-elections/e/");
    for lease in [1, 2] {
        let session = Session::Existing(LeaseId::new(lease));
        let value = Candidate::default().write();
        let nominate = recipes::Command::Nominate(Nominate {
            prefix: prefix.clone(),
            session,
            value,
        });
        rig.apply([grant(lease), Command::Recipe(nominate.encode())]);
    }
    rig.ok(raise(full()));
    let step_down = StepDown {
        prefix,
        lease: LeaseId::new(1),
        term: None,
        successor: None,
    };
    rig.ok(Command::Recipe(
        recipes::Command::StepDown(step_down).encode(),
    ));
    assert!(
        rig.reader()
            .is_attached(LeaseId::new(2), b"/a/priority-elections/e/leader")
    );
}

#[test]
fn while_data_differ_nothing_of_clients_is_applied() {
    let mut rig = Rig::in_memory();
    rig.apply([grant(1), put("a", "")]);
    rig.ok(raise(corrupt()));
    rig.ok(raise(full()));
    let commands = [
        put("b", ""),
        delete("a", ""),
        Command::Txn(txn(vec![Op::Delete(delete_request("a", ""))])),
        compact(2),
        grant(2),
        revoke(1),
    ];
    for command in commands {
        assert_eq!(
            rig.refused(command),
            Rejection::Corrupt,
            "before anything else"
        );
    }
    rig.ok(end(AlarmKind::Corrupt, TWO));
    assert_eq!(rig.refused(put("b", "")), Rejection::NoSpace);
}

#[test]
fn there_is_one_version_to_go_back_to() {
    let mut rig = Rig::in_memory();
    let to = |target: Option<&'static str>| Command::Downgrade {
        target: target.map(super::rig::bytes),
    };
    let before = |target: Option<&'static str>| Outcome::Downgrade {
        before: target.map(super::rig::bytes),
    };
    assert_eq!(rig.ok(to(None)), before(None));
    assert_eq!(rig.ok(to(Some("3.5"))), before(None));
    assert_eq!(
        rig.ok(to(Some("3.4"))),
        before(Some("3.5")),
        "and it stays so"
    );
    rig.flush();
    rig.crash();
    assert_eq!(
        rig.reader().downgrade_target(),
        Some(super::rig::bytes("3.5"))
    );
    assert_eq!(rig.ok(to(None)), before(Some("3.5")));
    assert_eq!(rig.reader().downgrade_target(), None);
}

#[test]
fn the_cluster_keeps_notes_of_removals_and_successions() {
    let mut rig = Rig::in_memory();
    let id = Some(MemberId::new(3));
    let removal = |name: &str, member| {
        Command::Cluster(ClusterNote::Removal {
            name: name.to_owned(),
            member,
        })
    };
    rig.ok(removal("n3", id));
    rig.ok(removal("n4", id));
    rig.ok(removal("n4", None));
    rig.ok(removal(&"n".repeat(100_000), id));
    let succession = Succession {
        cluster: ClusterId::new(7),
        last: LogId {
            term: Term::new(2),
            index: LogIndex::new(9),
        },
        time_ms: 1,
        name: "n1".to_owned(),
    };
    rig.ok(Command::Cluster(ClusterNote::Succession(
        succession.clone(),
    )));
    rig.flush();
    rig.crash();
    let reader = rig.reader();
    assert_eq!(
        ["n3", "n4", "n"].map(|name| reader.removed_member(name)),
        [id, None, None]
    );
    assert_eq!(reader.successions().unwrap(), [succession]);
}

#[test]
fn alarms_outlive_a_crash_with_and_without_a_flush() {
    for mut rig in Rig::both() {
        rig.ok(raise(full()));
        rig.flush();
        rig.ok(raise(corrupt()));
        rig.crash();
        assert_eq!(rig.reader().alarms().unwrap(), [full(), corrupt()]);
        assert_eq!(rig.refused(put("a", "")), Rejection::Corrupt);
        rig.ok(end(AlarmKind::Corrupt, TWO));
        rig.flush();
        rig.crash();
        assert_eq!(rig.refused(put("a", "")), Rejection::NoSpace);
    }
}
