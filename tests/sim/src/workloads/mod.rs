//! Provides a workload for each recipe, made up of REST clients and checks of the recipe's
//! guarantees.
//!
//! Every run uses a lock or an election, plus two other recipes. A workload only finishes once it
//! has reached all its goals after the faults have stopped, so no check can pass vacuously.

mod barrier;
mod claim;
mod config;
mod context;
mod counter;
pub(crate) mod cut_off_follower;
pub(crate) mod cut_off_holder;
mod election;
mod group;
mod lock;
mod queue;
mod repeater;
mod rollout;
mod schedule;
mod session;
pub(crate) mod silent_client;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::cluster::Cluster;
use crate::recording::Recording;
use crate::trace::violation;
use context::Context;

/// How often we try to restart members that were still shutting down.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);

/// How long the workloads have to finish, counted from when all members are serving again.
const FINISH_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recipe {
    Session,
    Lock(lock::Kind),
    Election,
    Barrier(barrier::Kind),
    Counter,
    Group,
    Queue,
    Schedule,
    Config,
    Rollout,
}

/// A run takes one workload from each list. The lengths of the lists are coprime with each other
/// and with 10 (the length of the condition cycle), so every combination occurs.
const CHOICES: [&[Recipe]; 3] = [
    &[
        Recipe::Lock(lock::Kind::Mutex),
        Recipe::Election,
        Recipe::Lock(lock::Kind::ReadWrite),
        Recipe::Lock(lock::Kind::Semaphore),
        Recipe::Lock(lock::Kind::Mutex),
        Recipe::Lock(lock::Kind::Mutex),
        Recipe::Election,
    ],
    &[Recipe::Session, Recipe::Queue, Recipe::Config],
    &[
        Recipe::Barrier(barrier::Kind::Rounds),
        Recipe::Barrier(barrier::Kind::Aborted),
        Recipe::Barrier(barrier::Kind::FanIn),
        Recipe::Counter,
        Recipe::Group,
        Recipe::Schedule,
        Recipe::Barrier(barrier::Kind::Rounds),
        Recipe::Barrier(barrier::Kind::Rounds),
        Recipe::Barrier(barrier::Kind::FanIn),
        Recipe::Rollout,
        Recipe::Rollout,
        Recipe::Schedule,
    ],
];

impl Recipe {
    pub(crate) fn selected(seed: u64) -> [Self; 3] {
        let seed = usize::try_from(seed).expect("a small seed");
        CHOICES.map(|choices| choices[seed % choices.len()])
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Session => "session",
            Self::Lock(_) => "lock",
            Self::Election => "election",
            Self::Barrier(_) => "barrier",
            Self::Counter => "counter",
            Self::Group => "group",
            Self::Queue => "queue",
            Self::Schedule => "schedule",
            Self::Config => "config",
            Self::Rollout => "rollout",
        }
    }

    async fn run(self, context: Context) {
        match self {
            Self::Session => session::run(&context).await,
            Self::Lock(kind) => lock::run(&context, kind).await,
            Self::Election => election::run(&context).await,
            Self::Barrier(kind) => barrier::run(&context, kind).await,
            Self::Counter => counter::run(&context).await,
            Self::Group => group::run(&context).await,
            Self::Queue => queue::run(&context).await,
            Self::Schedule => schedule::run(&context).await,
            Self::Config => config::run(&context).await,
            Self::Rollout => rollout::run(&context).await,
        }
    }
}

pub(crate) struct Workloads(Vec<(Context, JoinSet<()>)>);

impl Workloads {
    /// Spawns the run's workloads. `until` is the time at which the faults stop.
    pub(crate) fn spawn(
        seed: u64,
        cluster: &Cluster,
        recording: &Recording,
        until: Instant,
    ) -> Self {
        // This prefix covers the keys of every recipe.
        recording.unrecorded("/");
        let running = Recipe::selected(seed).map(|recipe| {
            let context = Context::new(recipe.name(), seed, cluster, recording, until);
            let mut task = JoinSet::new();
            task.spawn(recipe.run(context.clone()));
            (context, task)
        });
        Self(running.into())
    }

    pub(crate) async fn finish(&mut self, cluster: &Cluster) {
        let deadline = Instant::now() + FINISH_TIMEOUT;
        for (context, task) in &mut self.0 {
            while timeout(RESTART_INTERVAL, task.join_next()).await.is_err() {
                for node in cluster.nodes() {
                    cluster.start(node);
                }
                if Instant::now() > deadline {
                    violation!(
                        cluster.trace,
                        "liveness",
                        "the workload {} does not end; open goals: {:?}",
                        context.name,
                        context.open_goals()
                    );
                    task.abort_all();
                }
            }
        }
    }

    /// Returns how many times each goal was reached.
    pub(crate) fn progress(&self) -> BTreeMap<String, u64> {
        let contexts = self.0.iter().map(|(context, _)| context);
        contexts.flat_map(Context::progress).collect()
    }
}

#[test]
fn default_seeds_cover_every_workload() {
    let selected: Vec<_> = (0..crate::SEEDS).flat_map(Recipe::selected).collect();
    for recipe in CHOICES.concat() {
        assert!(selected.contains(&recipe), "{recipe:?}");
    }
}
