//! Priority elections against their model.

use super::*;

const SHARDS: &str = "/ns/priority-elections/shards/";
const LEADER: &str = "/ns/priority-elections/shards/leader";

/// Commands with any content.
pub(super) fn commands() -> impl Strategy<Value = Command> {
    let nominate = (bytes(), session(), bytes()).prop_map(|(prefix, session, value)| Nominate {
        prefix,
        session,
        value,
    });
    let step_down = (
        bytes(),
        any::<i64>(),
        option::of(any::<i64>()),
        option::of(any::<i64>()),
    )
        .prop_map(|(prefix, id, term, successor)| StepDown {
            prefix,
            lease: lease(id),
            term: term.map(Revision::new),
            successor: successor.map(lease),
        });
    let announce =
        (bytes(), any::<i64>(), bytes()).prop_map(|(leadership, term, value)| Announce {
            leadership,
            term: Revision::new(term),
            value,
        });
    prop_oneof![
        nominate.prop_map(Command::Nominate),
        announce.prop_map(Command::Announce),
        step_down.prop_map(Command::StepDown),
        bytes().prop_map(|prefix| Command::FillVacancy(FillVacancy { prefix })),
    ]
}

fn nominate(ledger: &mut MemoryLedger, id: i64, priority: i32) -> NominateOutcome {
    let value = Candidate {
        priority,
        ..Candidate::default()
    }
    .write();
    run(
        ledger,
        Nominate {
            prefix: SHARDS.into(),
            session: existing(id),
            value,
        },
    )
}

/// The number of candidates before this one, and the leader's term.
#[track_caller]
fn rank(outcome: &NominateOutcome) -> (usize, Revision) {
    match outcome {
        NominateOutcome::Ranked(rank) => (rank.ahead, rank.term),
        NominateOutcome::NoSession(_) => panic!("{outcome:?}"),
    }
}

fn step_down(
    ledger: &mut MemoryLedger,
    id: i64,
    term: Option<Revision>,
    successor: Option<i64>,
) -> StepDownOutcome {
    let command = StepDown {
        prefix: SHARDS.into(),
        lease: lease(id),
        term,
        successor: successor.map(lease),
    };
    run(ledger, command)
}

/// The leader and its term.
fn leader(ledger: &MemoryLedger) -> Option<(i64, Revision)> {
    let ranking = Ranking::of(
        SHARDS.as_bytes(),
        ledger.range(&KeyRange::prefix(SHARDS.into())),
    );
    Some((ranking.line.first()?.lease.get(), ranking.term?))
}

#[test]
fn a_leader_stays_and_the_highest_priority_succeeds_it() {
    let mut ledger = with_leases(5);
    assert_eq!(rank(&nominate(&mut ledger, 1, 0)).0, 0);
    for (id, priority, ahead) in [(2, 5, 1), (3, 9, 1), (4, 5, 3), (5, -1, 4)] {
        assert_eq!(rank(&nominate(&mut ledger, id, priority)).0, ahead, "{id}");
    }
    let first = leader(&ledger).expect("a leader");
    assert_eq!(first.0, 1, "a higher priority replaces no leader");
    assert_eq!(
        step_down(&mut ledger, 1, Some(first.1), None),
        StepDownOutcome::Gone
    );
    for next in [3, 2, 4, 5] {
        assert_eq!(leader(&ledger).map(|(id, _)| id), Some(next));
        ledger.revoke(lease(next));
    }
    assert_eq!(
        names(&ledger, SHARDS),
        Vec::<String>::new(),
        "nothing is left behind"
    );
    assert_eq!(
        nominate(&mut ledger, 5, 0),
        NominateOutcome::NoSession(NoSession::Expired)
    );
}

#[test]
fn a_leader_hands_over_to_the_successor_that_it_names() {
    let mut ledger = with_leases(4);
    for (id, priority) in [(1, 0), (2, 0), (3, 9)] {
        nominate(&mut ledger, id, priority);
    }
    let (_, term) = leader(&ledger).expect("a leader");
    let before = ledger.clone();
    assert_eq!(
        step_down(&mut ledger, 1, None, Some(4)),
        StepDownOutcome::NoSuccessor
    );
    assert_eq!(
        step_down(&mut ledger, 1, None, Some(1)),
        StepDownOutcome::NoSuccessor,
        "a leader cannot name itself as the successor"
    );
    assert_eq!(
        step_down(&mut ledger, 2, None, Some(3)),
        StepDownOutcome::NotLeader { term: Some(term) }
    );
    assert_eq!(
        step_down(&mut ledger, 1, Some(term.next()), None),
        StepDownOutcome::NotLeader { term: Some(term) }
    );
    assert_eq!(ledger, before);
    assert_eq!(
        step_down(&mut ledger, 1, Some(term), Some(2)),
        StepDownOutcome::Gone
    );
    assert_eq!(
        leader(&ledger),
        Some((2, term.next().next().next())),
        "in the revision in which the other left"
    );
    assert_eq!(
        step_down(&mut ledger, 1, Some(term), Some(2)),
        StepDownOutcome::NotStanding,
        "its reply was lost"
    );
}

#[test]
fn a_repeated_nomination_changes_only_the_value() {
    let mut ledger = with_leases(2);
    nominate(&mut ledger, 1, 0);
    let stood = rank(&nominate(&mut ledger, 2, 3));
    assert_eq!(rank(&nominate(&mut ledger, 2, 3)), stood);
    let before = ledger.clone();
    assert_eq!(rank(&nominate(&mut ledger, 2, 3)), stood);
    assert_eq!(ledger, before);
    let (_, term) = leader(&ledger).expect("a leader");
    assert_eq!(
        rank(&nominate(&mut ledger, 1, -7)),
        (0, term),
        "a leader keeps its term, whatever its priority"
    );
}

#[test]
fn only_the_leader_of_the_term_announces_something_and_its_priority_stays() {
    let mut ledger = with_leases(2);
    nominate(&mut ledger, 1, 4);
    nominate(&mut ledger, 2, 9);
    let (_, term) = leader(&ledger).expect("a leader");
    let said = Candidate {
        value: "new".into(),
        ..Candidate::default()
    }
    .write();
    let announce = |term| Announce {
        leadership: LEADER.into(),
        term,
        value: said.clone(),
    };
    let AnnounceOutcome::Announced { leader: now } = run(&mut ledger, announce(term)) else {
        panic!("the leader could not announce anything")
    };
    let said = Candidate::read(&now.value);
    assert_eq!(
        (now.lease, said.priority, said.value),
        (lease(1), 4, "new".into())
    );
    let shards = KeyRange::prefix(SHARDS.into());
    let keys = ledger.range(&shards);
    assert_eq!(Ranking::of(SHARDS.as_bytes(), keys).since_ms, Some(0));
    step_down(&mut ledger, 1, None, None);
    let (_, next) = leader(&ledger).expect("a leader");
    let refused = AnnounceOutcome::NotLeader { term: Some(next) };
    assert_eq!(run(&mut ledger, announce(term)), refused);
}

#[test]
fn a_waiting_candidate_fills_a_vacancy() {
    let mut ledger = with_leases(2);
    let succeed = || FillVacancy {
        prefix: SHARDS.into(),
    };
    run(&mut ledger, succeed());
    assert_eq!(names(&ledger, SHARDS), Vec::<String>::new());
    nominate(&mut ledger, 1, 0);
    nominate(&mut ledger, 2, 1);
    ledger.delete_range(&KeyRange::Single(LEADER.into()));
    assert_eq!(leader(&ledger), None);
    run(&mut ledger, succeed());
    assert_eq!(leader(&ledger).map(|(id, _)| id), Some(2));
    let before = ledger.clone();
    run(&mut ledger, succeed());
    assert_eq!(ledger, before);
}

#[test]
fn a_priority_counts_only_at_the_front_of_a_value() {
    for priority in [i32::MIN, 0, i32::MAX] {
        assert_eq!(
            Candidate::read(
                &Candidate {
                    priority,
                    ..Candidate::default()
                }
                .write()
            )
            .priority,
            priority
        );
    }
    let mut ledger = with_leases(3);
    nominate(&mut ledger, 1, 0);
    nominate(&mut ledger, 2, 1);
    let value = Bytes::from_static(b"{\"content_type\":\"text/plain\",\"priority\":9}\n");
    assert_eq!(Candidate::read(&value).priority, 0);
    let outcome = run(
        &mut ledger,
        Nominate {
            prefix: SHARDS.into(),
            session: existing(3),
            value,
        },
    );
    assert_eq!(rank(&outcome).0, 2);
}

#[test]
fn a_candidate_decodes_to_itself() {
    let value = Bytes::from_static(b"\xff\nx");
    let candidate = Candidate {
        priority: -3,
        content_type: Some("text/plain".into()),
        value: value.clone(),
    };
    assert_eq!(Candidate::read(&candidate.write()), candidate);
    assert_eq!(
        Candidate::read(&value),
        Candidate {
            value,
            ..Candidate::default()
        },
        "of another client"
    );
    let led = |key: &'static str| election_led(&key.into());
    assert_eq!(led(LEADER), Some(SHARDS.into()));
    for other in [
        "/ns/priority-elections/leader",
        "/ns/elections/a/leader",
        "/ns/priority-elections/a/b/leader",
        "leader",
        "/leader",
    ] {
        assert_eq!(led(other), None, "{other}");
    }
}

/// An election without keys: candidates by priority and age, and the leader.
#[derive(Debug, Default)]
struct Model {
    /// Priority and age of each candidate.
    status: std::collections::BTreeMap<i64, (i32, usize)>,
    leader: Option<i64>,
}

impl Model {
    fn next(&self) -> Option<i64> {
        let order = |(id, (priority, since)): (&i64, &(i32, usize))| (-priority, *since, *id);
        self.status
            .iter()
            .min_by_key(|one| order(*one))
            .map(|(id, _)| *id)
    }

    fn leave(&mut self, id: i64, successor: Option<i64>) {
        self.status.remove(&id);
        if self.leader == Some(id) {
            self.leader = successor.or_else(|| self.next());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_priority_election_is_its_model(steps in vec((0..6_u8, 1..=5_i64, -2..=2_i32, 1..=5_i64), 1..60)) {
        let mut ledger = with_leases(5);
        let mut model = Model::default();
        let mut last = None;
        for (at, (kind, id, priority, successor)) in steps.into_iter().enumerate() {
            match kind {
                0..=2 => {
                    let (ahead, term) = rank(&nominate(&mut ledger, id, priority));
                    let all = Ranking::of(SHARDS.as_bytes(), ledger.range(&KeyRange::prefix(SHARDS.into())));
                    prop_assert_eq!((all.line[ahead].lease, all.term), (lease(id), Some(term)));
                    let since = model.status.get(&id).map_or(at, |(_, since)| *since);
                    model.status.insert(id, (priority, since));
                    model.leader.get_or_insert(id);
                }
                3 => {
                    step_down(&mut ledger, id, None, None);
                    model.leave(id, None);
                }
                4 => {
                    let can = model.leader == Some(id) && successor != id && model.status.contains_key(&successor);
                    prop_assert_eq!(step_down(&mut ledger, id, None, Some(successor)) == StepDownOutcome::Gone, can);
                    if can {
                        model.leave(id, Some(successor));
                    }
                }
                _ => {
                    ledger.revoke(lease(id));
                    ledger.grant(lease(id), 10);
                    model.leave(id, None);
                }
            }
            let now = leader(&ledger);
            prop_assert_eq!(now.map(|(id, _)| id), model.leader);
            if let (Some((before, old)), Some((after, new))) = (last, now) {
                prop_assert!(if before == after { new >= old } else { new > old }, "terms rise with every change");
            }
            last = now.or(last);
        }
    }
}
