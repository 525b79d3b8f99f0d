//! Tests how rollouts respond when clients crash, close their sessions cleanly, or time out.

use ::model::{ClusterVersion, LeaseEnd};
use serde_json::json;

use super::*;

const FOUR: [&str; 4] = ["canary-1", "canary-2", "canary-3", "canary-4"];

/// Starts rolling out release 2, first to the clients matching `canary*` and then to everyone.
fn begin(clients: &[&str], change: impl FnOnce(&mut Plan)) -> MemoryLedger {
    let mut store = without_clients(&[]);
    for client in clients {
        run(&mut store, client, 1);
    }
    let mut plan = Plan {
        bake_ms: 30_000,
        max_failures: MaxFailures::Count(0),
        ..plan_with(&["canary*"])
    };
    change(&mut plan);
    publish(&mut store, release(Some(plan)));
    store
}

pub(super) fn session_of(store: &MemoryLedger, client: &str) -> Option<KeyValue> {
    let Ok(report) = store.get(&below(SET, part::client(client)));
    report
}

fn run(store: &mut MemoryLedger, client: &str, version: u64) {
    report_status(store, client, version, "applied");
}

/// Reports a status for `client`, opening a session if the client doesn't have one.
pub(super) fn report_status(store: &mut MemoryLedger, client: &str, version: u64, status: &str) {
    let unused = LeaseId::new(100 + store.latest().get());
    let lease = session_of(store, client).map_or(unused, |kv| kv.lease);
    store.grant(lease, 10);
    let at_ms = store.latest().get();
    let report = json!({"version": version, "status": status, "at_ms": at_ms});
    store.run(Acknowledge {
        set: set(),
        client: client.to_owned().into(),
        lease,
        version,
        value: report.to_string().into(),
    });
}

pub(super) fn end(store: &mut MemoryLedger, client: &str, cause: LeaseEnd) {
    let report = session_of(store, client).expect("a session");
    let Ok(end) = SessionEnd::read(store, [&report.key], cause);
    let Ok(()) = end.write(store);
    store.revoke(report.lease);
}

/// Fires a timer and returns its duration in milliseconds.
pub(super) fn fire(store: &mut MemoryLedger, kind: TimerKind) -> u64 {
    let Ok(timer) = store.get(&kind.key(SET));
    let timer = timer.expect("a timer");
    let outcome = store.run(EndWait {
        set: set(),
        kind,
        written: timer.mod_revision,
    });
    assert_eq!(outcome, WaitOutcome::Ended);
    Timer::parse(&timer.value).expect("a timer").for_ms
}

#[track_caller]
fn assert_rolled_back(store: &MemoryLedger, cause: StopCause) {
    let rollout = rollout(store);
    assert_eq!(
        (rollout.state, rollout.stage, rollout.cause),
        (RolloutState::RolledBack, Stage::Canary, Some(cause))
    );
    assert_eq!(store.range(&KeyRange::prefix(TIMERS.into())).count(), 0);
}

#[track_caller]
fn assert_completes(store: &mut MemoryLedger) {
    for _ in 0..2 {
        assert_eq!(fire(store, TimerKind::Bake), 30_000);
    }
    assert_eq!(rollout(store).state, RolloutState::Completed);
}

fn run_all(store: &mut MemoryLedger, clients: &[&str]) {
    for client in clients {
        report_status(store, client, 2, "applying");
        run(store, client, 2);
    }
}

fn close_all(store: &mut MemoryLedger, clients: &[&str]) {
    for client in clients {
        end(store, client, LeaseEnd::Closed);
    }
}

fn tolerate_one(plan: &mut Plan) {
    plan.max_failures = MaxFailures::Count(1);
}

#[test]
fn rollout_rolls_back_immediately_when_updated_client_is_lost() {
    for cause in [LeaseEnd::Expired, LeaseEnd::Abandoned] {
        for status in ["applying", "applied"] {
            let mut store = begin(&FOUR, |_| {});
            report_status(&mut store, FOUR[0], 2, status);
            end(&mut store, FOUR[0], cause);
            assert_rolled_back(&store, StopCause::Failures);
            let tally = rollout(&store).tally;
            assert_eq!((tally.applied, tally.failed, tally.lost), (0, 1, 1));
        }
    }
}

#[test]
fn lost_client_causes_rollback_even_if_bake_is_due_or_client_restarts() {
    let mut store = begin(&["canary"], |_| {});
    run(&mut store, "canary", 2);
    let (bake, _) = timer(&store).expect("a bake");
    end(&mut store, "canary", LeaseEnd::Expired);
    assert_eq!(end_wait(&mut store, bake), WaitOutcome::Obsolete);
    run(&mut store, "canary", 2);
    assert_rolled_back(&store, StopCause::Failures);
}

#[test]
fn fix_is_not_rolled_back_when_client_is_lost_before_applying_it() {
    let mut store = begin(&FOUR, |_| {});
    run_all(&mut store, &FOUR[1..]);
    end(&mut store, FOUR[0], LeaseEnd::Expired);
    assert_completes(&mut store);
}

#[test]
fn rollout_rolls_back_immediately_when_client_stops_while_applying() {
    let mut store = begin(&FOUR, |_| {});
    run(&mut store, FOUR[0], 2);
    for client in &FOUR[1..] {
        report_status(&mut store, client, 2, "applying");
    }
    end(&mut store, FOUR[1], LeaseEnd::Closed);
    assert_rolled_back(&store, StopCause::Failures);
    let failure = value(&store, "acks/0000000000000002/canary-2").expect("a failure");
    let error = Failure::error(failure.as_bytes()).expect("an error message");
    assert!(error.contains("while it was applying"), "{error}");
}

#[test]
fn interrupted_client_is_stored_as_code_from_cluster_version_2() {
    const ERROR: &str = "the client stopped while it was applying the release";
    for (cluster_version, stored) in [
        (ClusterVersion::default(), format!("failed: {ERROR}")),
        (ClusterVersion::OLDEST, format!("failed: {ERROR}")),
        (ClusterVersion::V2, "interrupted".to_owned()),
    ] {
        let mut store = begin(&["canary"], |_| {});
        store.cluster_version = cluster_version;
        report_status(&mut store, "canary", 2, "applying");
        end(&mut store, "canary", LeaseEnd::Closed);
        let failure = value(&store, "acks/0000000000000002/canary").expect("a failure");
        assert_eq!(failure, stored);
        assert_eq!(Failure::parse(failure.as_bytes()), Some(Failure::Reported));
        assert_eq!(Failure::error(failure.as_bytes()), Some(ERROR));
    }
}

#[test]
fn clients_that_restart_pass_bake_only_if_restarts_are_allowed() {
    // In the first case, every client restarts. In the second, a majority restart while one client
    // stays healthy.
    for (all, restarting) in [(&FOUR[..1], &FOUR[..1]), (&FOUR[..], &FOUR[1..])] {
        for allow_restarts in [false, true] {
            let mut store = begin(all, |plan| plan.allow_restarts = allow_restarts);
            run_all(&mut store, all);
            let (bake, _) = timer(&store).expect("a bake");
            close_all(&mut store, restarting);
            let in_between = timer(&store).map_or(bake, |(written, _)| written);
            run_all(&mut store, restarting);
            if allow_restarts {
                assert_eq!(timer(&store).expect("a bake").0, bake);
                assert_completes(&mut store);
            } else {
                assert_eq!(end_wait(&mut store, bake), WaitOutcome::Obsolete);
                assert_eq!(end_wait(&mut store, in_between), WaitOutcome::Obsolete);
                assert_eq!(fire(&mut store, TimerKind::Timeout), 660_000);
                assert_rolled_back(&store, StopCause::Timeout);
            }
        }
    }
}

#[test]
fn connected_client_is_required_after_bake_even_if_restarts_are_allowed() {
    let mut store = begin(&["canary"], |plan| plan.allow_restarts = true);
    run(&mut store, "canary", 2);
    end(&mut store, "canary", LeaseEnd::Closed);
    fire(&mut store, TimerKind::Bake);
    assert_eq!(
        (rollout(&store).stage, timer(&store)),
        (Stage::Canary, None)
    );
}

#[test]
fn bake_starts_over_unless_original_sessions_are_still_the_majority() {
    let new = ["canary-5", "canary-6", "canary-7", "canary-8"];
    for (started, closed, continues) in [
        (3, 0, true),
        (0, 1, true),
        (4, 0, false),
        (0, 2, false),
        (4, 4, false),
    ] {
        let mut store = begin(&FOUR, |_| {});
        run_all(&mut store, &FOUR);
        let bake = timer(&store);
        run_all(&mut store, &new[..started]);
        close_all(&mut store, &FOUR[..closed]);
        assert_eq!(timer(&store) == bake, continues, "+{started} -{closed}");
        assert_completes(&mut store);
    }
}

#[test]
fn crash_loop_counts_as_one_failure_and_never_passes() {
    let mut store = begin(&["canary"], tolerate_one);
    for _ in 0..3 {
        run(&mut store, "canary", 2);
        assert_eq!(rollout(&store).tally.applied, 1);
        end(&mut store, "canary", LeaseEnd::Expired);
        assert_eq!((rollout(&store).tally.failed, timer(&store)), (1, None));
    }
}

#[test]
fn failed_session_is_never_counted_as_applied() {
    let mut store = begin(&FOUR[..2], tolerate_one);
    for status in ["failed", "applied", "applied"] {
        report_status(&mut store, FOUR[0], 2, status);
    }
    let stored = value(&store, "clients/canary-1").expect("a report");
    assert!(stored.contains(r#""status":"applied""#), "{stored}");
    run(&mut store, FOUR[1], 2);
    assert_completes(&mut store);
    let tally = rollout(&store).tally;
    assert_eq!((tally.applied, tally.failed), (1, 1));
}

#[test]
fn late_duplicate_reports_are_ignored() {
    let replay = |store: &mut MemoryLedger| {
        let before = store.clone();
        for (version, status) in [(1, "applied"), (2, "applying"), (2, "applied")] {
            report_status(store, "canary", version, status);
            assert_eq!(*store, before, "{version} {status}");
        }
    };
    let mut store = begin(&["canary"], |_| {});
    run_all(&mut store, &["canary"]);
    replay(&mut store);
    let mut aborted = store.clone();
    assert_completes(&mut store);
    replay(&mut store);
    control(&mut aborted, 2, RolloutAction::Abort);
    run(&mut aborted, "canary", 1);
    replay(&mut aborted);
}

#[test]
fn bake_threshold_tracks_connected_canaries() {
    let mut store = begin(&["canary-1", "canary-2", "web"], |_| {});
    run(&mut store, "canary-1", 2);
    assert_eq!((rollout(&store).bake_threshold(), timer(&store)), (2, None));
    end(&mut store, "canary-2", LeaseEnd::Closed);
    assert!(timer(&store).is_some());
    end(&mut store, "canary-1", LeaseEnd::Closed);
    assert_eq!((rollout(&store).bake_threshold(), timer(&store)), (1, None));
}

#[test]
fn failure_percentage_includes_lost_clients() {
    let mut store = begin(&FOUR, |plan| plan.max_failures = MaxFailures::Percent(25));
    run_all(&mut store, &FOUR);
    end(&mut store, FOUR[0], LeaseEnd::Expired);
    assert!(rollout(&store).state.is_active());
    end(&mut store, FOUR[1], LeaseEnd::Expired);
    assert_rolled_back(&store, StopCause::Failures);
}

#[test]
fn bake_does_not_pass_after_report_is_deleted() {
    let mut store = begin(&["canary"], |_| {});
    run(&mut store, "canary", 2);
    store.delete_all(&[below(SET, part::client("canary"))]);
    fire(&mut store, TimerKind::Bake);
    assert_eq!(
        (rollout(&store).stage, timer(&store)),
        (Stage::Canary, None)
    );
}

#[test]
fn canary_reports_do_not_start_the_bake_of_the_second_stage() {
    let mut store = begin(&["canary", "web-1", "web-2"], |_| {});
    run_all(&mut store, &["canary"]);
    fire(&mut store, TimerKind::Bake);
    assert_eq!((rollout(&store).stage, timer(&store)), (Stage::All, None));
    run_all(&mut store, &["web-1", "web-2"]);
    assert!(timer(&store).is_some());
}

#[test]
fn rollout_survives_a_deployment_that_renames_every_client() {
    let [old, new] = [["canary-old", "web-old"], ["canary-new", "web-new"]];
    for (stage, reached) in [(Stage::Canary, 1), (Stage::All, 2)] {
        for stops_first in [false, true] {
            let mut store = begin(&old, |_| {});
            run_all(&mut store, &old[..1]);
            if stage == Stage::All {
                fire(&mut store, TimerKind::Bake);
                run_all(&mut store, &old[1..]);
            }
            if stops_first {
                close_all(&mut store, &old);
            }
            run(&mut store, "web-new", 1);
            run_all(&mut store, &new[..reached]);
            if !stops_first {
                close_all(&mut store, &old);
            }
            let current = rollout(&store);
            assert_eq!(
                (current.stage, current.selected() as usize),
                (stage, reached)
            );
            if stage == Stage::Canary {
                fire(&mut store, TimerKind::Bake);
                run_all(&mut store, &new[1..]);
            }
            fire(&mut store, TimerKind::Bake);
            assert_eq!(rollout(&store).state, RolloutState::Completed);
        }
    }
}

#[test]
fn rollout_of_fix_completes_even_if_sole_canary_or_non_canary_has_died() {
    for dead in ["canary", "web"] {
        let mut store = begin(&["canary", "web"], |_| {});
        end(&mut store, dead, LeaseEnd::Expired);
        run_all(&mut store, &["canary"]);
        fire(&mut store, TimerKind::Bake);
        if dead != "web" {
            run_all(&mut store, &["web"]);
        }
        fire(&mut store, TimerKind::Bake);
        assert_eq!(rollout(&store).state, RolloutState::Completed, "{dead}");
    }
}
