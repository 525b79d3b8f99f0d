//! Takes a member's periodic backups, prunes old ones, and reports the outcome.
//!
//! The scheduler has its own low-priority threads, so clients aren't delayed while it computes
//! checksums or waits on a hung target.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::{StreamExt, stream};
use model::{ClusterId, Identity, Revision};
use node::{BackupHealth, Handle};
use tokio::runtime::{self, Runtime};
use tokio::time::{Instant, sleep, timeout};

use crate::cluster_dir::{ClusterDir, Loss};
use crate::manifest::hexadecimal;
use crate::{Location, Manifest, Parts, Retention, Target};

/// How often to check whether this member has gained or lost leadership.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The initial backoff after a failure. It doubles each time up to `BACKOFF_MAX`, but never exceeds
/// the schedule's interval.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(600);

/// The longest we'll sleep while the target has unrestored backups. Keeping this short lets the
/// warning clear soon after an operator moves them.
const UNRESTORED_PAUSE_MAX: Duration = Duration::from_secs(60);

/// How long a starting member waits for the target's listing. The first round reports any failure.
const LISTING_WAIT: Duration = Duration::from_secs(5);

/// Where and how often to take backups, and which ones to keep.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// Where to store the backups. If this is a directory, every member writes to it. If it's a
    /// bucket prefix, only the leader does.
    pub target: Location,
    /// The next backup starts when the cluster's newest backup reaches this age.
    pub interval: Duration,
    /// Which backups to keep.
    pub retention: Retention,
}

/// Takes scheduled backups in the background. Dropping the scheduler abandons any backup in
/// progress.
#[derive(Debug)]
pub struct Scheduler(Option<Runtime>);

impl Scheduler {
    /// Starts taking backups on `schedule`. This must be called on the member's runtime.
    ///
    /// # Errors
    ///
    /// Returns an error if the OS won't provide the resources for a new runtime. The caller should
    /// fail startup.
    pub fn start(member: Handle, schedule: Schedule) -> std::io::Result<Self> {
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("backup")
            .on_thread_start(lower_priority)
            .enable_all()
            .build()?;
        let task = Task {
            member,
            member_runtime: runtime::Handle::current(),
            schedule,
        };
        runtime.spawn(task.run());
        Ok(Self(Some(runtime)))
    }
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

fn lower_priority() {
    const NICENESS: i32 = 10;
    // On other platforms, this would affect every thread in the process.
    if cfg!(target_os = "linux") {
        // This fails if the priority is already lower.
        let _ = rustix::process::setpriority_process(None, NICENESS);
    }
}

/// The cluster's revision just after this member started. No earlier backup can be ahead of it
/// unless the cluster has lost data.
struct Start {
    time_ms: u64,
    revision: Revision,
    /// The backups that we saw ahead of the cluster, which is proof that needs no clock.
    ahead: Vec<String>,
}

struct Task {
    member: Handle,
    /// Consensus calls run on the member's runtime, because they may spawn tasks that are shared
    /// with clients.
    member_runtime: runtime::Handle,
    schedule: Schedule,
}

impl Task {
    async fn run(self) {
        // Followers report the interval too, so that an alert fires if the leader has no target.
        let idle = BackupHealth {
            interval: self.schedule.interval,
            ..BackupHealth::default()
        };
        self.member.maintenance().report_backups(idle.clone());
        let start = self.start().await;
        loop {
            self.member.maintenance().report_backups(idle.clone());
            sleep(LEADER_CHECK_INTERVAL).await;
            if self.member.status().leader.is_some() && self.is_responsible() {
                self.run_while_responsible(&start, idle.clone()).await;
            }
        }
    }

    /// Finds out where the cluster stands, before new writes can hide that it has lost data.
    async fn start(&self) -> Start {
        let time_ms = self.member.wall_clock_ms();
        let ahead = async {
            let cluster = self.member.header().cluster_id;
            let listing = timeout(LISTING_WAIT, ClusterDir::of(&self.schedule.target, cluster));
            let Ok(Ok(dir)) = listing.await else {
                return Vec::new();
            };
            let revision = self.first_confirmed_revision().await.get();
            let ahead = dir.backups().iter().filter(|it| it.revision > revision);
            ahead.map(|backup| backup.file.clone()).collect()
        };
        let (revision, ahead) = tokio::join!(self.first_confirmed_revision(), ahead);
        Start {
            time_ms,
            revision,
            ahead,
        }
    }

    async fn first_confirmed_revision(&self) -> Revision {
        loop {
            if let Ok(revision) = self.confirmed_revision().await {
                return revision;
            }
            sleep(LEADER_CHECK_INTERVAL).await;
        }
    }

    fn is_responsible(&self) -> bool {
        self.schedule.target.path().is_some()
            || self.member.status().leader == Some(self.member.header().member_id)
    }

    async fn run_while_responsible(&self, start: &Start, mut health: BackupHealth) {
        let mut backoff = BACKOFF_MIN;
        let mut saved = None;
        while self.is_responsible() {
            let pause = match self.watched_round(start, &mut health, &mut saved).await {
                Ok(pause) => {
                    health.error = None;
                    backoff = BACKOFF_MIN;
                    if health.unrestored.is_some() || health.with_lost_writes.is_some() {
                        pause.min(UNRESTORED_PAUSE_MAX)
                    } else {
                        pause
                    }
                }
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::error!(to = %self.schedule.target, error, "scheduled backup failed");
                    health.error = Some(error);
                    backoff = BACKOFF_MAX.min(backoff * 2);
                    backoff.min(self.schedule.interval)
                }
            };
            self.member.maintenance().report_backups(health.clone());
            let begun = Instant::now();
            while begun.elapsed() < pause && self.is_responsible() {
                sleep(LEADER_CHECK_INTERVAL).await;
            }
        }
    }

    /// Runs a round, and reports a problem if the round takes longer than the interval. The round
    /// is allowed to continue, since it may still succeed.
    async fn watched_round(
        &self,
        start: &Start,
        health: &mut BackupHealth,
        saved: &mut Option<Manifest>,
    ) -> Result<Duration> {
        let mut late = health.clone();
        let mut round = pin!(self.round(start, health, saved));
        if let Ok(result) = timeout(self.schedule.interval, &mut round).await {
            return result;
        }
        let error = "backup is taking longer than the --backup-every interval";
        tracing::warn!(to = %self.schedule.target, "{error}");
        late.error.get_or_insert_with(|| error.to_owned());
        self.member.maintenance().report_backups(late);
        round.await
    }

    /// Prunes old backups and takes a new one if it's due. Returns how long to wait before the next
    /// round. `saved` is the last backup that this member took.
    async fn round(
        &self,
        start: &Start,
        health: &mut BackupHealth,
        saved: &mut Option<Manifest>,
    ) -> Result<Duration> {
        let cluster = self.member.header().cluster_id;
        let mut dir = ClusterDir::of(&self.schedule.target, cluster).await?;
        // If the target keeps rejecting manifests, more backups would only fill it with files that
        // are never pruned.
        if let Some(backup) = saved
            && dir.last_without_manifest() == Some(&backup.file)
        {
            dir.publish(backup).await?;
            return Ok(Duration::ZERO);
        }
        for reason in dir.skipped() {
            tracing::warn!(%reason, "skipping a backup, which won't be pruned");
        }
        // Read the revision after the directory, so that no backup in the listing can have a higher
        // revision.
        let revision = self.confirmed_revision().await?;
        let gaps = self.member.cluster().revision_gaps();
        let judge = |backup: &Manifest| {
            let saved = Revision::new(backup.revision);
            if !backup.is_of(cluster) {
                Loss::None
            } else if saved > revision || gaps.contains(saved) || start.ahead.contains(&backup.file)
            {
                Loss::Certain
            } else if backup.time_ms < start.time_ms && saved > start.revision {
                Loss::Likely
            } else {
                Loss::None
            }
        };
        let kept = dir.mark_losses(judge).await;
        let lost = dir.with_lost_writes(&hexadecimal(cluster));
        health.with_lost_writes = lost.map(|backup| dir.file_of(backup).to_string());
        dir.check_revision(cluster, revision)?;
        kept?;
        match self.unrestored(&dir, cluster).await {
            Ok(unrestored) => health.unrestored = unrestored,
            // This isn't fatal. The member may only have access to its own directory, which is
            // enough for taking backups.
            Err(error) => {
                tracing::warn!("failed to check for backups from other clusters: {error:#}")
            }
        }
        // If the newest manifest is unusable, a new backup is due right away, so that restores and
        // pruning work again. But if we wrote that manifest, the next one may be no better, so we
        // keep to the schedule.
        let last = dir.last_manifest().map(|(sequence, _)| sequence);
        let own = saved.as_ref().filter(|saved| Some(saved.sequence) == last);
        let newest = dir.newest().unwrap_or(own);
        health.newest_ms = newest.or(dir.backups().last()).map(|newest| newest.time_ms);
        // Don't return a pruning error yet. Even if the target denies deletes, it should still get
        // new backups.
        let pruned = self.prune(&dir, cluster).await;
        if let Some(newest) = newest {
            // Use the absolute difference, so that a backup with a timestamp far in the future
            // doesn't stall the schedule.
            let age = Duration::from_millis(self.member.wall_clock_ms().abs_diff(newest.time_ms));
            if age < self.schedule.interval {
                return pruned.map(|()| self.schedule.interval - age);
            }
        }
        // The new backup supersedes someone else's unusable manifest.
        let pruned = if newest.is_none() { Ok(()) } else { pruned };
        let backup = saved.insert(dir.write(self.begin().await?, true).await?);
        dir.publish(backup).await?;
        tracing::info!(
            file = %dir.file_of(backup),
            revision = backup.revision,
            bytes = backup.bytes,
            "backup saved and verified"
        );
        health.newest_ms = Some(backup.time_ms);
        pruned.map(|()| Duration::ZERO)
    }

    /// If this cluster started out empty and the target has a directory from an earlier cluster,
    /// returns that directory.
    ///
    /// This happens when every member has lost its disk. The earlier cluster's backups are then the
    /// only sign that data was lost.
    async fn unrestored(&self, own: &ClusterDir, cluster: ClusterId) -> Result<Option<String>> {
        if self.member.cluster().recovery()?.is_some() {
            return Ok(None);
        }
        let target = Target::read(&self.schedule.target).await?;
        for reason in target.unlisted() {
            tracing::warn!("failed to check for backups from another cluster: {reason}");
        }
        Ok(target.predecessor(cluster, own).map(ToString::to_string))
    }

    /// Deletes as many of the expired backups as it can, and returns the first error.
    async fn prune(&self, dir: &ClusterDir, cluster: ClusterId) -> Result<()> {
        // Without the newest manifest, we can't tell whether the cluster has lost data.
        dir.newest().context("pruning is paused")?;
        // An operator may have copied another cluster's backups into this directory.
        let own = dir.backups().iter().filter(|backup| backup.is_of(cluster));
        let mut pruned = Ok(());
        for backup in self.schedule.retention.expired(own) {
            pruned = pruned.and(dir.delete(backup).await);
        }
        pruned
    }

    async fn confirmed_revision(&self) -> Result<Revision> {
        let member = self.member.clone();
        let confirmation = self
            .member_runtime
            .spawn(async move { member.confirm_reads().await });
        confirmation
            .await?
            .context("failed to confirm with the leader that this member is up to date")?;
        Ok(self.member.revision())
    }

    async fn begin(&self) -> Result<Parts<'static>> {
        let member = self.member.clone();
        let begin = async move { member.maintenance().backup(&Identity::cluster()).await };
        let backup = self.member_runtime.spawn(begin).await??;
        let parts = stream::try_unfold(backup, |mut backup| async move {
            let part = backup.next().await?;
            Ok(part.map(|part| (part.bytes, backup)))
        });
        Ok(parts.boxed())
    }
}
