//! Random histories: the commands on keys, beside a model in plain maps. After every step the keys
//! have to match the model.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Edits item 0 or 1; deletes it if `None`.
    Edit(u8, Option<u8>),
    /// Writes an item like a client of etcd.
    Raw(u8, u8),
    Publish(ReleaseOptions),
    Label(u64),
    Ack(u8, u64, AckStatus),
    Control(u64, RolloutAction),
    /// Ends the present wait, or an earlier one.
    EndWait(bool),
    Restart,
}

/// Options of a new release.
#[derive(Clone, Copy, Debug)]
struct ReleaseOptions {
    source: Source,
    /// 0: live at once; 1: a rollout; 2: a rollout with bake times.
    target: u8,
    /// Whether it names the newest release as the expected one.
    newest: bool,
    /// Whether the draft was read just now or some time ago.
    fresh: bool,
    /// Whether it aborts the active rollout.
    aborts: bool,
}

#[derive(Clone, Copy, Debug)]
enum Source {
    Draft,
    /// Sets an item.
    Change(u8, u8),
    /// Returns to the release that is this many before the newest.
    Rollback(u64),
}

fn release_options() -> impl Strategy<Value = ReleaseOptions> {
    let source = prop_oneof![
        2 => Just(Source::Draft),
        2 => (0..2_u8, 0..3_u8).prop_map(|(item, value)| Source::Change(item, value)),
        1 => (0..3_u64).prop_map(Source::Rollback),
    ];
    let weighted = proptest::bool::weighted;
    (source, 0..3_u8, weighted(0.8), weighted(0.8), weighted(0.3)).prop_map(
        |(source, target, newest, fresh, aborts)| ReleaseOptions {
            source,
            target,
            newest,
            fresh,
            aborts,
        },
    )
}

fn step() -> impl Strategy<Value = Step> {
    let status = prop_oneof![
        4 => Just(AckStatus::Applied),
        1 => Just(AckStatus::Failed),
        1 => Just(AckStatus::Rejected)
    ];
    let action = prop_oneof![
        Just(RolloutAction::Pause),
        Just(RolloutAction::Resume),
        Just(RolloutAction::Abort),
        Just(RolloutAction::Promote)
    ];
    prop_oneof![
        3 => (0..2_u8, proptest::option::of(0..3_u8))
            .prop_map(|(item, value)| Step::Edit(item, value)),
        1 => (0..2_u8, 0..3_u8).prop_map(|(item, value)| Step::Raw(item, value)),
        5 => release_options().prop_map(Step::Publish),
        1 => (0..6_u64).prop_map(Step::Label),
        8 => (0..4_u8, 0..6_u64, status)
            .prop_map(|(client, version, status)| Step::Ack(client, version, status)),
        2 => (0..6_u64, action).prop_map(|(version, action)| Step::Control(version, action)),
        3 => proptest::bool::weighted(0.8).prop_map(Step::EndWait),
        1 => Just(Step::Restart),
    ]
}

struct Rolling {
    version: u64,
    base: Option<u64>,
    state: RolloutState,
    on_failure: OnFailure,
    step: usize,
    /// The clients that run the release (`true`), and those that have failed.
    acks: BTreeMap<u8, bool>,
    ignored_failures: u32,
    /// Whether steps have a bake time.
    bakes: bool,
    is_baking: bool,
}

impl Rolling {
    fn count(&self, applied: bool) -> u32 {
        u32::try_from(self.acks.values().filter(|ack| **ack == applied).count()).unwrap()
    }

    /// Follows the plan of all rollouts here: one acknowledgement, then three; at most one failure.
    fn advance(&mut self) {
        self.is_baking = false;
        while self.state == RolloutState::Running {
            if self.count(false) - self.ignored_failures > 1 {
                self.state = match self.on_failure {
                    OnFailure::Halt => RolloutState::Halted,
                    OnFailure::Rollback => RolloutState::RolledBack,
                };
            } else if self.count(true) < [1, 3][self.step] {
                break;
            } else if self.bakes {
                self.is_baking = true;
                break;
            } else {
                self.end_step();
            }
        }
    }

    fn end_step(&mut self) {
        if self.step == 0 {
            self.step = 1;
        } else if self.state == RolloutState::Running {
            self.state = RolloutState::Completed;
        }
    }

    fn waits(&self) -> bool {
        self.state == RolloutState::Running && self.is_baking
    }
}

/// Values of items.
type Values = BTreeMap<u8, u8>;

/// The draft after reverting `release`, whose changes are against `base`.
fn without(mut draft: Values, release: &Values, base: &Values) -> Values {
    for item in 0..2 {
        let is_changed = release.get(&item) != base.get(&item);
        if is_changed && draft.get(&item) == release.get(&item) {
            draft.remove(&item);
            draft.extend(base.get(&item).map(|value| (item, *value)));
        }
    }
    draft
}

/// A model of a configuration set.
#[derive(Default)]
struct Model {
    items: Values,
    /// Whether a command has deleted an item.
    has_removed: bool,
    releases: Vec<Values>,
    live: Option<u64>,
    rolling: Option<Rolling>,
    clients: BTreeMap<u8, String>,
}

impl Model {
    fn latest(&self) -> u64 {
        u64::try_from(self.releases.len()).unwrap()
    }

    fn release(&self, version: u64) -> Values {
        self.releases[usize::try_from(version - 1).unwrap()].clone()
    }

    fn active(&mut self) -> Option<&mut Rolling> {
        self.rolling
            .as_mut()
            .filter(|rolling| rolling.state.is_active())
    }

    fn set_items(&mut self, items: Values) {
        self.has_removed |= self.items.keys().any(|item| !items.contains_key(item));
        self.items = items;
    }

    /// The draft without the changes of the newest rollout.
    fn items_without_rollout(&self) -> Values {
        let rolling = self
            .rolling
            .as_ref()
            .and_then(|rolling| Some((rolling.version, rolling.base?)));
        rolling.map_or_else(
            || self.items.clone(),
            |(version, base)| {
                without(
                    self.items.clone(),
                    &self.release(version),
                    &self.release(base),
                )
            },
        )
    }

    /// The consequences of the state that a rollout has just reached.
    fn settle(&mut self) {
        match self
            .rolling
            .as_ref()
            .map(|rolling| (rolling.state, rolling.version))
        {
            Some((RolloutState::Completed, version)) => self.live = Some(version),
            Some((RolloutState::RolledBack | RolloutState::Aborted, _)) => {
                let items = self.items_without_rollout();
                self.set_items(items);
            }
            _ => {}
        }
    }

    fn advance(&mut self) {
        if let Some(rolling) = &mut self.rolling {
            rolling.advance();
            self.settle();
        }
    }

    /// Creates a release of `content`; afterwards the draft has these items.
    fn publish(&mut self, target: u8, content: Values, draft: Values) {
        if let Some(rolling) = self.active() {
            (rolling.state, rolling.is_baking) = (RolloutState::Aborted, false);
        }
        self.set_items(draft);
        self.releases.push(content);
        let version = self.latest();
        match target {
            0 => self.live = Some(version),
            _ => {
                self.rolling = Some(Rolling {
                    version,
                    base: self.live,
                    state: RolloutState::Running,
                    on_failure: on_failure(version),
                    step: 0,
                    acks: BTreeMap::new(),
                    ignored_failures: 0,
                    bakes: target == 2,
                    is_baking: false,
                });
            }
        }
    }

    fn ack(&mut self, client: u8, version: u64, status: AckStatus) {
        if version == 0 || version > self.latest() {
            return;
        }
        self.clients.insert(client, report(version, status));
        let applied = status == AckStatus::Applied;
        if let Some(rolling) = self.active() {
            if rolling.version == version {
                rolling.acks.insert(client, applied);
            } else if rolling.acks.get(&client) == Some(&true) {
                rolling.acks.remove(&client);
            }
            rolling.ignored_failures = rolling.ignored_failures.min(rolling.count(false));
            self.advance();
        }
    }

    fn control(&mut self, version: u64, action: RolloutAction) {
        let Some(rolling) = self.active().filter(|rolling| rolling.version == version) else {
            return;
        };
        match action {
            RolloutAction::Pause => {
                (rolling.state, rolling.is_baking) = (RolloutState::Paused, false)
            }
            RolloutAction::Abort | RolloutAction::Promote => {
                let is_aborted = action == RolloutAction::Abort;
                rolling.state = if is_aborted {
                    RolloutState::Aborted
                } else {
                    RolloutState::Completed
                };
                rolling.is_baking = false;
                self.settle();
            }
            RolloutAction::Resume if rolling.state == RolloutState::Running => {}
            RolloutAction::Resume => {
                rolling.state = RolloutState::Running;
                rolling.ignored_failures = rolling.count(false);
                self.advance();
            }
        }
    }

    fn end_wait(&mut self) {
        let Some(rolling) = self.active().filter(|rolling| rolling.waits()) else {
            return;
        };
        rolling.end_step();
        self.advance();
    }

    fn check(&self, store: &MemoryLedger) {
        assert_eq!(
            timer(store).is_some(),
            self.rolling.as_ref().is_some_and(Rolling::waits)
        );
        let mut expected: BTreeMap<String, String> = BTreeMap::new();
        expected.extend(
            self.items
                .iter()
                .map(|(item, value)| (format!("items/{item}"), value.to_string())),
        );
        expected.extend(
            self.has_removed
                .then(|| ("removed".to_owned(), String::new())),
        );
        for (version, release) in (1..).zip(&self.releases) {
            expected.insert(
                format!("releases/{version:016}"),
                text(&content_of(release).write()),
            );
            expected.insert(format!("about/{version:016}"), "{}".to_owned());
        }
        expected
            .extend((self.latest() > 0).then(|| ("latest".to_owned(), self.latest().to_string())));
        expected.extend(
            self.live
                .map(|live| ("labels/live".to_owned(), live.to_string())),
        );
        expected.extend(
            self.clients
                .iter()
                .map(|(client, reported)| (format!("clients/{client}"), reported.clone())),
        );
        if let Some(rolling) = &self.rolling {
            let failures = rolling.acks.iter().filter(|(_, applied)| !**applied);
            let acks = failures.map(|(client, _)| {
                (
                    format!("acks/{:016}/{client}", rolling.version),
                    "failed".to_owned(),
                )
            });
            expected.extend(acks);
            let found = rollout(store);
            assert_eq!(found.tally.bake.is_some(), rolling.is_baking);
            assert_eq!(
                (
                    found.version,
                    found.base,
                    found.state,
                    found.step,
                    found.tally.applied,
                    found.tally.failed,
                    found.tally.ignored_failures
                ),
                (
                    rolling.version,
                    rolling.base,
                    rolling.state,
                    rolling.step,
                    rolling.count(true),
                    rolling.count(false),
                    rolling.ignored_failures
                )
            );
        }
        let all = KeyRange::prefix(set());
        let found = store
            .range(&all)
            .map(|kv| (text(&kv.key[SET.len()..]), text(&kv.value)));
        // Metadata of items is not part of the model.
        let found = found.filter(|(key, _)| key != "rollout" && !key.starts_with("meta/"));
        assert_eq!(found.collect::<BTreeMap<_, _>>(), expected);
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn content_of(values: &Values) -> Content {
    let items = values
        .iter()
        .map(|(item, value)| (item.to_string(), value.to_string()));
    let items: Vec<(String, String)> = items.collect();
    content(
        &items
            .iter()
            .map(|(item, value)| (item.as_str(), value.as_str()))
            .collect::<Vec<_>>(),
    )
}

/// Every other rollout rolls back; the rest halt.
fn on_failure(version: u64) -> OnFailure {
    if version.is_multiple_of(2) {
        OnFailure::Rollback
    } else {
        OnFailure::Halt
    }
}

/// Keys and model, and the revision at which the draft was last read.
struct Pair {
    store: MemoryLedger,
    model: Model,
    old_draft: Revision,
}

impl Pair {
    fn step(&mut self, step: Step) {
        match step {
            Step::Edit(item, new) => {
                let text = new.map(|value| value.to_string());
                edit(
                    &mut self.store,
                    vec![write(&format!("items/{item}"), text.as_deref())],
                    vec![],
                );
                let mut items = self.model.items.clone();
                items.remove(&item);
                items.extend(new.map(|value| (item, value)));
                self.model.set_items(items);
            }
            Step::Raw(item, value) => {
                let key = below(SET, format!("items/{item}").as_bytes());
                self.store
                    .put_all([(key, value.to_string().into(), LeaseId::NONE)]);
                self.model.items.insert(item, value);
            }
            Step::Publish(release_options) => self.publish(release_options),
            Step::Label(version) => {
                let may =
                    self.model.active().is_none() && (1..=self.model.latest()).contains(&version);
                let outcome = move_label(&mut self.store, version, None);
                assert_eq!(
                    matches!(outcome, LabelOutcome::Moved { .. }),
                    may,
                    "{outcome:?}"
                );
                if may {
                    self.model.live = Some(version);
                }
            }
            Step::Ack(client, version, status) => {
                ack(&mut self.store, &client.to_string(), version, status);
                self.model.ack(client, version, status);
            }
            Step::Control(version, action) => {
                control(&mut self.store, version, action);
                self.model.control(version, action);
            }
            Step::EndWait(is_present) => {
                let written = timer(&self.store).map_or(Revision::FIRST, |(written, _)| written);
                if is_present {
                    end_wait(&mut self.store, written);
                    self.model.end_wait();
                } else {
                    assert_eq!(
                        end_wait(&mut self.store, Revision::new(written.get() - 1)),
                        WaitOutcome::Obsolete
                    );
                }
            }
            Step::Restart => self.store = self.store.restarted(),
        }
        self.model.check(&self.store);
    }

    fn publish(
        &mut self,
        ReleaseOptions {
            source,
            target,
            newest,
            fresh,
            aborts,
        }: ReleaseOptions,
    ) {
        let latest = self.model.latest();
        let obstacle = self.model.active().map(|rolling| rolling.version);
        let present = match obstacle {
            Some(_) if aborts => self.model.items_without_rollout(),
            _ => self.model.items.clone(),
        };
        let base = self
            .model
            .live
            .map(|live| self.model.release(live))
            .unwrap_or_default();
        let mut writes = vec![];
        let mut rollback_to = None;
        let (content, draft) = match source {
            Source::Draft => (present.clone(), present),
            Source::Change(item, value) => {
                let new = Item {
                    value: value.to_string().into(),
                    content_type: None,
                };
                writes.extend(Write::item(&item.to_string(), &new, &ItemMeta::default()));
                let change = |mut values: Values| {
                    values.insert(item, value);
                    values
                };
                (change(base), change(present))
            }
            Source::Rollback(back) => {
                let Some(version) = latest.checked_sub(back).filter(|version| *version > 0) else {
                    return;
                };
                rollback_to = Some(version);
                let release = self.model.release(version);
                let draft = if self.model.live.is_some() {
                    without(present, &base, &release)
                } else {
                    present
                };
                (release, draft)
            }
        };
        let since = if fresh {
            self.store.latest()
        } else {
            self.old_draft
        };
        let all = KeyRange::prefix(set());
        let is_of_draft = |kv: &&KeyValue| {
            let key = text(&kv.key[SET.len()..]);
            key == "removed" || key.starts_with("items/") || key.starts_with("meta/")
        };
        let is_still = self
            .store
            .range(&all)
            .filter(is_of_draft)
            .all(|kv| kv.mod_revision <= since);
        let publish_this = Publish {
            content: content_of(&content).write(),
            base: self.model.live,
            writes,
            rollback_to,
            draft: Some(since),
            expect: Some(if newest { latest } else { latest + 1 }),
            aborts: obstacle.filter(|_| aborts),
            ..release(plan_of(target, latest + 1))
        };
        let outcome = publish(&mut self.store, publish_this);
        let may = newest && is_still && (obstacle.is_none() || aborts);
        assert_eq!(
            matches!(outcome, PublishOutcome::Published { .. }),
            may,
            "{outcome:?}"
        );
        if may {
            self.model.publish(target, content, draft);
        }
        self.old_draft = self.store.latest();
    }
}

fn plan_of(target: u8, version: u64) -> Option<Plan> {
    let mut plan = plan(on_failure(version));
    if target == 2 {
        plan.steps.iter_mut().for_each(|step| step.bake_ms = 1);
    }
    (target > 0).then_some(plan)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400, rng_seed: RngSeed::Fixed(5), ..ProptestConfig::default()
    })]

    #[test]
    fn keys_match_the_model(steps in vec(step(), 1..60)) {
        let mut store = MemoryLedger::default();
        store.grant(LEASE, 10);
        let old_draft = store.latest();
        let mut pair = Pair { store, model: Model::default(), old_draft };
        for step in steps {
            pair.step(step);
        }
    }
}
