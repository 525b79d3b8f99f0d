//! Converts rollouts, their timers, and the stored responses that contain them.
//!
//! A format 8 rollout had a list of steps. Each step selected clients by percentage or by label,
//! and had its own limits. A running rollout continues if what's left of it fits today's two
//! stages, which is true in two cases:
//!
//! - It has reached all clients.
//! - It's baking, and its one remaining step is for all clients. The clients that have picked up
//!   the release become its canaries.
//!
//! We abort any other running rollout, because its release would reach clients sooner than planned.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::{KeyValue, Wire, namespace_of};
use recipes::RecordBound;
use recipes::config::{
    Bake, MaxFailures, Plan, REPORT_BOUND, Rollout, RolloutState, Stage, StopCause, TIMERS, Tally,
    Timer, TimerKind, base_name, is_config_key,
};
use recipes::names::CONFIGS;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::leftovers::{Leftover, Leftovers, printable};

const ROLLOUT_BOUND: RecordBound = RecordBound {
    bytes: usize::MAX,
    values: 32 * 1024,
};

/// A stored response starts with its format, its user, and its fingerprint. The outcome's tag
/// comes next.
const RESPONSE_HEAD_BYTES: usize = 1 + 8 + 16;
const CONTROL_ROLLOUT: u8 = 9;
const HOLD_GATE: u8 = 11;
const RELEASE_GATE: u8 = 12;

#[derive(Debug, Default)]
pub(super) struct Rollouts {
    /// The last set that had reports, and the version that each of its clients reported. A set's
    /// reports sort before its rollout.
    reports: (Bytes, Vec<(Bytes, u64)>),
    timers: Vec<KeyValue>,
    /// The stage of each converted rollout, by the set's prefix.
    stages: BTreeMap<Bytes, Stage>,
    changes: Vec<(KeyValue, Bytes)>,
    warnings: Vec<String>,
}

#[derive(Deserialize)]
struct OldRollout {
    version: u64,
    base: Option<u64>,
    state: RolloutState,
    step: usize,
    #[serde(default)]
    was_interrupted: bool,
    cause: Option<StopCause>,
    tally: OldTally,
    steps: Vec<OldStep>,
    #[serde(default)]
    allow_restarts: bool,
    #[serde(default)]
    forgotten: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OldTally {
    /// The number of connected clients that each step was the first to select.
    by_step: Vec<u32>,
    peak: u32,
    applied: u32,
    refusing: u32,
    failed: u32,
    lost: u32,
    bake: Option<Bake>,
}

#[derive(Deserialize)]
struct OldStep {
    /// This is `None` if the step selects clients by label.
    percent: Option<u32>,
    bake_ms: u32,
    timeout_ms: u32,
    max_failures: MaxFailures,
}

#[derive(Deserialize)]
struct OldTimer {
    version: u64,
    since: Option<i64>,
    for_ms: u64,
}

#[derive(Deserialize)]
struct OldReport {
    version: u64,
    labels: Option<IgnoredAny>,
}

impl Rollouts {
    /// Examines a live key. A value that didn't parse in format 8 either is left as it is.
    pub(super) fn take(&mut self, kv: &KeyValue, leftovers: &mut Leftovers) {
        if kv.key.strip_prefix(TIMERS).is_some_and(is_config_key) {
            self.timers.push(detached(kv));
            return;
        }
        let Some((_, rest)) = namespace_of(&kv.key) else {
            return;
        };
        // Splits the key just before its last `bytes` bytes.
        let split = |bytes: usize| kv.key.split_at(kv.key.len() - bytes);
        let parts: Vec<_> = rest.splitn(6, |byte| *byte == b'/').collect();
        match parts[..] {
            [b"config", _, _, b"clients", name] => {
                let Some(report) = REPORT_BOUND.read::<OldReport>(&kv.value) else {
                    return;
                };
                let (folder, _) = split(name.len());
                if report.labels.is_some() {
                    leftovers.add(Leftover::ClientLabels, folder, name);
                }
                let (set, _) = split("clients/".len() + name.len());
                if self.reports.0 != set {
                    self.reports = (Bytes::copy_from_slice(set), Vec::new());
                }
                let name = Bytes::copy_from_slice(name);
                self.reports.1.push((name, report.version));
            }
            [b"config", app, env, b"rollout"] => {
                let Some(old) = OldRollout::parse(&kv.value) else {
                    return;
                };
                if !old.state.is_active() {
                    let (folder, _) = split(rest.len() - CONFIGS.len() - 1);
                    leftovers.add(Leftover::RolloutSteps, folder, &[app, env].join(&b'/'));
                }
                let (set, _) = split("rollout".len());
                self.take_rollout(kv, set, &old);
            }
            [b"_requests", user, request] if kv.lease.is_of_the_cluster() => {
                match kv.value.get(RESPONSE_HEAD_BYTES) {
                    Some(&CONTROL_ROLLOUT) => {
                        let converted = convert_response(&kv.value);
                        self.changes
                            .extend(converted.map(|value| (detached(kv), value)));
                    }
                    Some(&(HOLD_GATE | RELEASE_GATE)) => {
                        let (folder, name) = split(user.len() + 1 + request.len());
                        leftovers.add(Leftover::GateResponse, folder, name);
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }

    /// Returns each key that changes along with its new value, and the warnings about running
    /// rollouts. Call this after the last key.
    pub(super) fn finish(mut self) -> (Vec<(KeyValue, Bytes)>, Vec<String>) {
        for kv in self.timers {
            let (set, _) = TimerKind::split(&kv.key.slice(TIMERS.len()..));
            // The timers of a rollout that we abort are converted too, so that the leader deletes
            // them when they're due.
            if let Some(&stage) = self.stages.get(&set)
                && let Some(old) = RecordBound::SMALL.read::<OldTimer>(&kv.value)
            {
                let timer = Timer {
                    version: old.version,
                    stage,
                    since: old.since,
                    for_ms: old.for_ms,
                };
                self.changes.push((kv, json(&timer)));
            }
        }
        (self.changes, self.warnings)
    }

    fn take_rollout(&mut self, kv: &KeyValue, set: &[u8], old: &OldRollout) {
        let mut rollout = old.convert();
        if rollout.state.is_active() {
            let (reported_set, reports) = &self.reports;
            let reports = if reported_set == set {
                &reports[..]
            } else {
                &[]
            };
            let outcome = if let Some(resumed) = old.resume(reports) {
                rollout = resumed;
                describe(&rollout)
            } else {
                rollout.state = RolloutState::Aborted;
                rollout.tally.bake = None;
                "is aborted, and its clients return to the live release; publish it again with \
                 --canary"
                    .to_owned()
            };
            self.warnings.push(format!(
                "rollouts no longer have steps, so the rollout of release {} under {} {outcome}",
                old.version,
                printable(set)
            ));
        }
        self.stages
            .insert(Bytes::copy_from_slice(set), rollout.stage);
        self.changes.push((detached(kv), json(&rollout)));
    }
}

impl OldRollout {
    fn parse(value: &[u8]) -> Option<Self> {
        let rollout: Self = ROLLOUT_BOUND.read(value)?;
        (rollout.step < rollout.steps.len()).then_some(rollout)
    }

    /// Returns a rollout with the same progress and the current step's limits, but no canaries.
    fn convert(&self) -> Rollout {
        let step = &self.steps[self.step];
        let has_reached_all = self.steps[..=self.step].iter().any(OldStep::selects_all);
        let sum = |steps: usize| {
            let counts = self.tally.by_step.iter().take(steps);
            counts.copied().fold(0, u32::saturating_add)
        };
        Rollout {
            version: self.version,
            base: self.base,
            state: self.state,
            stage: if has_reached_all {
                Stage::All
            } else {
                Stage::Canary
            },
            was_interrupted: self.was_interrupted,
            cause: self.cause,
            tally: Box::new(Tally {
                clients: sum(self.steps.len()),
                canaries: sum(self.step + 1),
                peak: self.tally.peak,
                applied: self.tally.applied,
                refusing: self.tally.refusing,
                failed: self.tally.failed,
                lost: self.tally.lost,
                bake: self.tally.bake,
            }),
            plan: Plan {
                canaries: Vec::new(),
                bake_ms: step.bake_ms,
                timeout_ms: step.timeout_ms,
                max_failures: step.max_failures,
                allow_restarts: self.allow_restarts,
            },
            forgotten: self.forgotten.clone(),
        }
    }

    /// Converts a running rollout, or returns `None` if the rest of it doesn't fit two stages.
    fn resume(&self, reports: &[(Bytes, u64)]) -> Option<Rollout> {
        let mut rollout = self.convert();
        if rollout.stage == Stage::Canary {
            let is_all_next = matches!(&self.steps[self.step + 1..], [last] if last.selects_all());
            if !is_all_next || self.tally.bake.is_none() {
                return None;
            }
            rollout.plan.canaries = self.canaries(reports)?;
        }
        let is_canary = |(name, version): &&(Bytes, u64)| {
            *version == self.version || rollout.plan.selects(Stage::Canary, name)
        };
        rollout.tally.canaries = reports.iter().filter(is_canary).count().try_into().ok()?;
        rollout.tally.clients = reports.len().try_into().ok()?;
        // This enforces the limits on the number and length of the canaries.
        Rollout::parse(&json(&rollout))
    }

    /// Names the clients that have picked up the release. Returns `None` if there aren't any, or if
    /// a name would be taken for a pattern.
    fn canaries(&self, reports: &[(Bytes, u64)]) -> Option<Vec<String>> {
        let names: BTreeSet<_> = reports
            .iter()
            .filter(|(_, version)| *version == self.version)
            .map(|(name, _)| str::from_utf8(base_name(name)).ok())
            .collect::<Option<_>>()?;
        let is_valid = !names.is_empty() && !names.iter().any(|name| name.ends_with('*'));
        is_valid.then(|| names.into_iter().map(str::to_owned).collect())
    }
}

impl OldStep {
    fn selects_all(&self) -> bool {
        self.percent == Some(100)
    }
}

fn describe(resumed: &Rollout) -> String {
    let clients = match resumed.stage {
        Stage::Canary => {
            let canaries = printable(resumed.plan.canaries.join(", ").as_bytes());
            format!("the canaries {canaries} and then all clients")
        }
        Stage::All => "all clients".to_owned(),
    };
    format!(
        "continues with {clients}, using its current step's bake, timeout, and max_failures, but \
         no min_acks"
    )
}

/// Converts the stored response to an abort or a promotion, which holds the finished rollout.
fn convert_response(value: &Bytes) -> Option<Bytes> {
    let head = &value[..=RESPONSE_HEAD_BYTES];
    let old = OldRollout::parse(&Bytes::decode(value.slice(head.len()..)).ok()?)?;
    Some([head, &old.convert().encode()].concat().into())
}

fn json(record: &impl Serialize) -> Bytes {
    serde_json::to_vec(record)
        .expect("the record is numbers and texts")
        .into()
}

/// Copies a key and its value, so that keeping them doesn't keep their whole chunk in memory.
fn detached(kv: &KeyValue) -> KeyValue {
    KeyValue {
        key: Bytes::copy_from_slice(&kv.key),
        value: Bytes::copy_from_slice(&kv.value),
        ..*kv
    }
}
