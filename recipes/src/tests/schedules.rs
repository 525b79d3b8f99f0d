//! Tests schedules, which must fire once for each scheduled time and never let runs overlap.

use super::*;

const KEY: &str = "/ns/schedules/nightly";
const TIMER: &str = "/_timers/ns/schedules/nightly";
const MESSAGES: &str = "/ns/queues/jobs/";

/// Generates arbitrary schedule commands.
pub(super) fn commands() -> impl Strategy<Value = Command> {
    let key = || prop_oneof![bytes(), Just(Bytes::from_static(b"/ns/schedules/a"))];
    let spec = (
        "[a-z]{0,3}",
        "[a-zü]{0,3}",
        "[a-z/]{0,3}",
        option::of(any::<bool>()),
        any::<u64>(),
    )
        .prop_map(
            |(cron, time_zone, queue, paused, next_at_ms)| ScheduleSpec {
                cron,
                time_zone,
                queue,
                paused,
                keeps_definition: false,
                next_at_ms,
                now_ms: next_at_ms / 2,
            },
        );
    let set = (key(), option::of(spec)).prop_map(|(key, spec)| SetSchedule { key, spec });
    let tick = (key(), any::<u64>(), option::of(any::<u64>()), bytes()).prop_map(
        |(key, due_ms, next_ms, value)| Tick {
            key,
            due_ms,
            now_ms: due_ms,
            latest_ms: due_ms,
            missed: 0,
            next_ms,
            value,
        },
    );
    prop_oneof![
        set.prop_map(Command::SetSchedule),
        tick.prop_map(Command::Tick)
    ]
}

fn set(
    ledger: &mut MemoryLedger,
    cron: &str,
    paused: Option<bool>,
    next_at_ms: u64,
) -> (Schedule, bool) {
    let cron = cron.to_owned();
    let time_zone = "UTC".to_owned();
    let queue = "jobs".to_owned();
    let spec = Some(ScheduleSpec {
        cron,
        time_zone,
        queue,
        paused,
        keeps_definition: false,
        next_at_ms,
        now_ms: next_at_ms / 2,
    });
    let ScheduleOutcome {
        schedule, is_new, ..
    } = run(
        ledger,
        SetSchedule {
            key: KEY.into(),
            spec,
        },
    );
    (schedule.expect("it is set"), is_new)
}

fn tick(ledger: &mut MemoryLedger, due_ms: u64, next_ms: u64) -> Option<Schedule> {
    let tick = Tick {
        key: KEY.into(),
        due_ms,
        now_ms: due_ms,
        latest_ms: due_ms,
        missed: 0,
        next_ms: Some(next_ms),
        value: due_ms.to_string().into(),
    };
    run(ledger, tick).schedule
}

#[test]
fn tick_fires_once_and_is_skipped_while_previous_message_is_pending() {
    let mut ledger = MemoryLedger::default();
    assert!(set(&mut ledger, "* * * * *", None, 100).1);
    assert_eq!(
        value(&ledger, TIMER).unwrap(),
        r#"{"until_ms":100,"queue":"jobs","since_ms":50}"#
    );
    let first = tick(&mut ledger, 100, 200).unwrap();
    assert_eq!(
        (first.next_at_ms, first.last_at_ms, first.skipped),
        (Some(200), Some(100), 0)
    );
    assert_eq!(
        value(&ledger, TIMER).unwrap(),
        format!(
            r#"{{"until_ms":200,"queue":"jobs","since_ms":100,"message":"{}"}}"#,
            first.message.unwrap()
        )
    );
    let before = ledger.clone();
    tick(&mut ledger, 100, 300);
    assert_eq!(ledger, before, "a former leader proposes it again");

    let skipped = tick(&mut ledger, 200, 300).unwrap();
    assert_eq!(
        (skipped.next_at_ms, skipped.last_at_ms, skipped.skipped),
        (Some(300), Some(100), 1)
    );
    assert_eq!(names(&ledger, MESSAGES).len(), 1, "runs do not overlap");
    ledger.delete_range(&KeyRange::prefix(MESSAGES.into()));
    assert_eq!(tick(&mut ledger, 300, 400).unwrap().last_at_ms, Some(300));
    assert_eq!(names(&ledger, MESSAGES).len(), 1);
}

#[test]
fn unconsumed_message_survives_later_ticks_and_cron_change() {
    let mut ledger = MemoryLedger::default();
    set(&mut ledger, "* * * * *", None, 100);
    tick(&mut ledger, 100, 200);
    let first = names(&ledger, MESSAGES);
    set(&mut ledger, "@daily", Some(true), 900);
    set(&mut ledger, "@daily", Some(false), 900);
    assert_eq!(tick(&mut ledger, 900, 1800).unwrap().skipped, 1);
    assert_eq!(names(&ledger, MESSAGES), first);
}

#[test]
fn pausing_drops_only_a_tick_that_awaits_a_retry() {
    use model::ClusterVersion as Version;
    // Each row has the cluster version, the number of deliveries so far, and the hold's value.
    for (version, deliveries, hold, is_dropped) in [
        (Version::V3, 0, None, false),
        (Version::V3, 1, Some("1f"), false),
        (Version::V3, 2, Some("1f"), false),
        (Version::V3, 1, Some("-"), true),
        (Version::V3, 1, None, true),
        (Version::V2, 1, Some("-"), false),
    ] {
        let mut ledger = MemoryLedger::default();
        ledger.cluster_version = version;
        set(&mut ledger, "* * * * *", None, 100);
        let id = tick(&mut ledger, 100, 200).unwrap().message.unwrap();
        let mut put = |key: String, value: &'static str| {
            ledger.put_all([(key.into(), value.into(), LeaseId::NONE)]);
        };
        for _ in 0..deliveries {
            put(format!("{MESSAGES}{id}"), "100");
        }
        if let Some(value) = hold {
            put(format!("/ns/_meta/queues/jobs/holds/{id}"), value);
        }
        let (paused, _) = set(&mut ledger, "* * * * *", Some(true), 200);
        let row = format!("{version} {deliveries} {hold:?}");
        assert_eq!(names(&ledger, MESSAGES).is_empty(), is_dropped, "{row}");
        assert_eq!(paused.skipped, u64::from(is_dropped), "{row}");
    }
}

#[test]
fn setting_schedule_again_preserves_its_next_tick_and_paused_state() {
    let mut ledger = MemoryLedger::default();
    set(&mut ledger, "* * * * *", None, 100);
    let before = ledger.clone();
    let (same, is_new) = set(&mut ledger, "* * * * *", None, 150);
    assert_eq!((same.next_at_ms, is_new), (Some(100), false));
    assert_eq!(ledger, before, "every replica may send it");
    assert_eq!(
        set(&mut ledger, "*/2 * * * *", None, 160).0.next_at_ms,
        Some(160)
    );

    assert_eq!(
        set(&mut ledger, "*/2 * * * *", Some(true), 170)
            .0
            .next_at_ms,
        None
    );
    assert!(set(&mut ledger, "*/2 * * * *", None, 180).0.paused);
    assert_eq!(value(&ledger, TIMER), None);
    tick(&mut ledger, 160, 180);
    assert_eq!(
        names(&ledger, MESSAGES).len(),
        0,
        "due times in a pause are skipped"
    );
    assert_eq!(
        set(&mut ledger, "*/2 * * * *", Some(false), 190)
            .0
            .next_at_ms,
        Some(190)
    );
}

#[test]
fn deleted_schedule_never_fires() {
    let mut ledger = MemoryLedger::default();
    set(&mut ledger, "* * * * *", None, 100);
    tick(&mut ledger, 100, 200);
    run(
        &mut ledger,
        SetSchedule {
            key: KEY.into(),
            spec: None,
        },
    );
    assert_eq!((value(&ledger, KEY), value(&ledger, TIMER)), (None, None));
    assert_eq!(names(&ledger, MESSAGES).len(), 0, "its message goes too");

    set(&mut ledger, "* * * * *", None, 300);
    ledger.delete_range(&KeyRange::Single(KEY.into()));
    assert_eq!(tick(&mut ledger, 300, 400), None);
    assert_eq!(
        value(&ledger, TIMER),
        None,
        "also when another client deletes the key"
    );
}

/// The leader can write any key, but here it's acting on behalf of the client that wrote the
/// schedule.
#[test]
fn schedule_sends_only_to_queues_in_its_namespace() {
    let mut ledger = MemoryLedger::default();
    set(&mut ledger, "* * * * *", None, 100);
    let tampered = value(&ledger, KEY)
        .unwrap()
        .replace("jobs", "../../other/queues/jobs");
    ledger.put_all([(KEY.into(), tampered.into(), LeaseId::NONE)]);
    assert_eq!(tick(&mut ledger, 100, 200), None);
    assert_eq!(names(&ledger, "/").len(), 1, "the schedule, and no message");
    for key in [
        "/ns/schedules/",
        "/ns/schedules/a/b",
        "/ns/locks/a",
        "/schedules/a",
        "schedules/a",
    ] {
        let set = SetSchedule {
            key: key.into(),
            spec: None,
        };
        assert_eq!(set.check(), Err(Invalid::BadName), "{key}");
    }
}

#[test]
fn schedule_namespace_must_be_single_path_segment() {
    for key in ["//schedules/a", "/ns/kv/schedules/a"] {
        let set = SetSchedule {
            key: key.into(),
            spec: None,
        };
        assert_eq!(set.check(), Err(Invalid::BadName), "{key}");
    }
}

#[test]
fn schedule_sends_only_to_originally_configured_queue() {
    let mut ledger = MemoryLedger::default();
    set(&mut ledger, "* * * * *", None, 100);
    let tampered = value(&ledger, KEY).unwrap().replace("jobs", "payments");
    ledger.put_all([(KEY.into(), tampered.into(), LeaseId::NONE)]);
    for _ in 0..2 {
        assert_eq!(tick(&mut ledger, 100, 200), None);
        assert_eq!(
            names(&ledger, "/").len(),
            1,
            "the schedule, and neither a timer nor a message"
        );
    }
}

#[test]
fn forged_schedule_cannot_delete_other_messages() {
    let mut ledger = MemoryLedger::default();
    set(&mut ledger, "* * * * *", None, 100);
    let own = tick(&mut ledger, 100, 200).unwrap().message.unwrap();
    let other = "9".repeat(own.len());
    // The second write makes the message look like a failed attempt.
    for _ in 0..2 {
        ledger.put_all([(
            format!("{MESSAGES}{other}").into(),
            "".into(),
            LeaseId::NONE,
        )]);
    }
    let forged = value(&ledger, KEY).unwrap().replace(&own, &other);
    ledger.put_all([(KEY.into(), forged.into(), LeaseId::NONE)]);
    tick(&mut ledger, 200, 300);
    assert_eq!(names(&ledger, MESSAGES), [own, other]);
}

#[test]
fn pause_does_not_undo_concurrent_change_or_deletion() {
    let spec = ScheduleSpec {
        cron: "@daily".to_owned(),
        time_zone: "UTC".to_owned(),
        queue: "jobs".to_owned(),
        paused: Some(true),
        keeps_definition: true,
        next_at_ms: 100,
        now_ms: 50,
    };
    let pause = SetSchedule {
        key: KEY.into(),
        spec: Some(spec),
    };
    let mut changed = MemoryLedger::default();
    set(&mut changed, "@hourly", None, 100);
    for before in [changed, MemoryLedger::default()] {
        let mut ledger = before.clone();
        assert_eq!(run(&mut ledger, pause.clone()).schedule, None);
        assert_eq!(ledger, before);
    }
}

#[test]
fn clock_jumps_do_not_repeat_last_tick() {
    let mut ledger = MemoryLedger::default();
    set(&mut ledger, "* * * * *", None, 300);
    let sent = tick(&mut ledger, 300, 400);
    let mut schedule = None;
    for (due_ms, now_ms, latest_ms, next_ms) in [(400, 50, 400, 100), (100, 350, 300, 400)] {
        let tick = Tick {
            key: KEY.into(),
            due_ms,
            now_ms,
            latest_ms,
            next_ms: Some(next_ms),
            ..Tick::default()
        };
        schedule = run(&mut ledger, tick).schedule;
    }
    assert_eq!(schedule, sent);
}
