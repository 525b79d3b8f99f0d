//! Enforces the store quota and reports low disk space.
//!
//! The quota limits the total size of live keys and values. History is limited to twice the quota,
//! so rewriting one key over and over can't fill the disk. Deletes free up live space and
//! compactions free up history, with no need to defragment. With size-based compaction, a full
//! history triggers a compaction and never causes a write to be rejected.
//!
//! Each member checks its own quota before proposing a command, and never while applying one,
//! because members may have different quotas but must end up with the same state. Once an alarm is
//! in the log, every member rejects commands that consume space. The leader raises the alarm when
//! recipes have filled the store, and clears it when there's room again.
//!
//! A member whose disk is nearly full also records that in the Raft log, and gives up leadership.
//! Writes aren't rejected for lack of disk space as long as a majority of the members still have
//! room.

use std::time::Duration;

use bytes::Bytes;
use consensus::Leadership;
use model::{Alarm, AlarmCause, AlarmChange, AlarmKind, Command, KeyRange, MemberId, Rejection};
use state::{Reader, TableCounts};
use tokio::sync::watch as latest;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::config::{AutoCompaction, MaintenanceConfig};
use crate::context::Context;
use crate::error::Error;
use crate::sub_handles::Maintenance;

/// How often the quota watch runs. A member's own disks are checked more often than this.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The alarm clears when usage falls below this percentage of the quota. If the threshold were any
/// higher, the alarm would be raised again right away.
const FREE_PERCENT: u64 = 95;

/// We log a warning when usage exceeds this percentage of the quota.
const WARN_PERCENT: u64 = 80;

/// The history limit as a multiple of the quota. It's greater than one because a delete turns live
/// data into history, but still has to free up space.
const HISTORY_FACTOR: u64 = 2;

/// The sizes that the quota applies to. They're identical on members that have applied the same
/// entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreUsage {
    /// The total size of live keys and values.
    pub live_bytes: u64,
    /// This member's limit on `live_bytes`, or `None` if it has no quota.
    pub live_limit: Option<u64>,
    /// The total size of overwritten and deleted keys and values that haven't been compacted yet.
    pub history_bytes: u64,
    /// This member's limit on `history_bytes`, or `None` if it has no quota.
    pub history_limit: Option<u64>,
}

impl Maintenance<'_> {
    /// Returns the store's usage and limits, according to this member's local state.
    #[must_use]
    pub fn store_usage(self) -> StoreUsage {
        let reader = &self.handle.context().reader;
        let quota = self.handle.config().maintenance.quota_bytes;
        StoreUsage {
            live_bytes: reader.live_bytes(),
            live_limit: quota,
            history_bytes: reader.history_bytes(),
            history_limit: quota.map(history_limit),
        }
    }

    /// Returns the number of tables and runs in the local store.
    #[must_use]
    pub fn table_counts(self) -> TableCounts {
        self.handle.context().reader.table_counts()
    }

    /// Returns the number of keys in the local state, not counting deleted keys.
    #[must_use]
    pub fn key_count(self) -> i64 {
        self.handle
            .context()
            .reader
            .size_around(&KeyRange::From(Bytes::new()))
            .keys
    }

    /// Rejects a command that would exceed the quota, and raises the alarm for the whole cluster.
    pub(crate) async fn admit_space(self, command: &Command) -> Result<(), Rejection> {
        let cost = command.cost();
        let config = self.handle.config();
        let Some(quota) = config.maintenance.quota_bytes else {
            return Ok(());
        };
        let reader = &self.handle.context().reader;
        if cost == 0 || used(reader, config.auto_compaction).saturating_add(cost) < quota {
            return Ok(());
        }
        let alarm = no_space(self.handle.context().identity.member);
        if !is_raised(&self.alarms().unwrap_or_default(), alarm) {
            let raised = Box::pin(
                self.handle
                    .context()
                    .proposer
                    .propose_as_cluster(raise(alarm)),
            )
            .await;
            match raised {
                Ok(_) => tracing::warn!(
                    quota,
                    "storage quota exceeded; rejecting writes that use more space"
                ),
                Err(error) => {
                    tracing::warn!(
                        %error,
                        "storage quota exceeded, and the alarm could not be raised on the other \
                         members"
                    )
                }
            }
        }
        Err(Rejection::NoSpace)
    }

    /// Returns whether a majority of members are low on disk space. If they are, writes that
    /// consume space are being rejected because of the disks rather than the quota.
    #[must_use]
    pub fn is_short_of_disk(self) -> bool {
        let alarms = self.alarms().unwrap_or_default();
        let members = self.handle.context().consensus.members();
        let voters: Vec<MemberId> = members
            .iter()
            .filter(|member| member.votes)
            .map(|member| member.id)
            .collect();
        is_short(&voters, |member| !is_raised(&alarms, pressure(member)))
    }
}

/// Returns `true` if the voters that have free disk space don't make up a majority.
///
/// `voters` is empty until the first membership is committed, which happens just after a new
/// cluster elects its first leader.
pub(super) fn is_short(voters: &[MemberId], has_capacity: impl Fn(MemberId) -> bool) -> bool {
    let with_capacity = voters.iter().filter(|member| has_capacity(**member));
    !voters.is_empty() && with_capacity.count() <= voters.len() / 2
}

/// A task that runs on every member to check the quota and disk space.
pub(crate) struct QuotaWatch {
    pub(crate) context: Context,
    pub(crate) maintenance: MaintenanceConfig,
    pub(crate) auto_compaction: AutoCompaction,
    /// Whether this member's disks have enough free space.
    pub(crate) has_capacity: latest::Receiver<bool>,
}

impl QuotaWatch {
    pub(crate) async fn run(mut self) {
        let mut ticks = interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut has_warned = false;
        loop {
            tokio::select! {
                biased;
                _ = ticks.tick() => {}
                Ok(()) = self.has_capacity.changed() => {}
            }
            self.check(&mut has_warned).await;
        }
    }

    async fn check(&mut self, has_warned: &mut bool) {
        let Context {
            identity,
            consensus,
            proposer,
            reader,
            ..
        } = &self.context;
        let member = identity.member;
        let alarms = match reader.alarms() {
            Ok(alarms) => alarms,
            Err(fault) => return tracing::error!(%fault, "failed to read alarms"),
        };
        let has_capacity = *self.has_capacity.borrow_and_update() && !consensus.lacks_capacity();
        let members = consensus.members();
        let voters = members
            .iter()
            .filter(|member| member.votes)
            .map(|member| member.id);
        let voters: Vec<MemberId> = voters.collect();
        let fit = |id| {
            if id == member {
                has_capacity
            } else {
                !is_raised(&alarms, pressure(id))
            }
        };
        let is_short = is_short(&voters, fit);
        // Transfer leadership before reporting the low disk space. A member that can't write its
        // state soon stops applying entries, so the report might never get a response.
        if !has_capacity && !is_short {
            let deadline = Instant::now() + consensus.timing().hand_over();
            consensus.hand_over(fit, deadline).await;
        }
        self.report_own_disk(&alarms, has_capacity).await;
        let Leadership::Leader { term } = *consensus.leadership().borrow() else {
            return;
        };
        let used = used(reader, self.auto_compaction);
        if let Some(quota) = self.maintenance.quota_bytes {
            let is_tight = is_above(used, quota, WARN_PERCENT);
            if is_tight && !*has_warned {
                tracing::warn!(
                    live_bytes = reader.live_bytes(),
                    history_bytes = reader.history_bytes(),
                    quota,
                    "storage quota is almost full"
                );
            }
            *has_warned = is_tight;
        }
        let is_member = |id| members.iter().any(|member| member.id == id);
        for change in due(&alarms, member, used, is_short, self.maintenance)
            .into_iter()
            .chain(left(&alarms, is_member))
        {
            match proposer
                .propose_as_leader(term, Command::Alarm(change))
                .await
            {
                Ok(_) => tracing::warn!(?change, "storage space alarm changed"),
                Err(Error::Unavailable(_)) => {}
                Err(error) => {
                    tracing::warn!(%error, "failed to update the storage space alarm; will retry")
                }
            }
        }
    }

    /// Tells the other members whether this member is low on disk space. Every member does this,
    /// not just the leader.
    async fn report_own_disk(&self, alarms: &[Alarm], has_capacity: bool) {
        let own = pressure(self.context.identity.member);
        let change = match (has_capacity, is_raised(alarms, own)) {
            (false, false) => raise(own),
            (true, true) => Command::Alarm(AlarmChange::End {
                kind: own.kind,
                member: own.member,
            }),
            (false, true) | (true, false) => return,
        };
        if let Err(error) = self.context.proposer.propose_as_cluster(change).await {
            tracing::warn!(
                %error,
                "failed to report this member's disk status to the cluster; will retry"
            );
        }
    }
}

/// Returns the alarm changes that the leader should propose: either raising its own alarm, or
/// clearing any alarms raised by a quota watch.
///
/// `is_short` is true if the members with free disk space don't make up a majority.
fn due(
    alarms: &[Alarm],
    member: MemberId,
    used: u64,
    is_short: bool,
    maintenance: MaintenanceConfig,
) -> Vec<AlarmChange> {
    let own = no_space(member);
    let is_above = |percent| {
        maintenance
            .quota_bytes
            .is_some_and(|quota| is_above(used, quota, percent))
    };
    if is_short || maintenance.quota_bytes.is_some_and(|quota| used >= quota) {
        return if is_raised(alarms, own) {
            Vec::new()
        } else {
            vec![AlarmChange::Raise(own)]
        };
    }
    if !maintenance.frees_quota_alarm || is_above(FREE_PERCENT) {
        return Vec::new();
    }
    let over = alarms
        .iter()
        .filter(|alarm| alarm.kind == AlarmKind::NoSpace && alarm.cause == AlarmCause::Watch);
    over.map(|alarm| AlarmChange::End {
        kind: alarm.kind,
        member: alarm.member,
    })
    .collect()
}

/// Returns the changes needed to clear `DISKPRESSURE` and `DIVERGED` alarms for members that have
/// left the cluster.
fn left(
    alarms: &[Alarm],
    is_member: impl Fn(MemberId) -> bool,
) -> impl Iterator<Item = AlarmChange> {
    let left = alarms
        .iter()
        .filter(move |alarm| !alarm.kind.is_refusal() && !is_member(alarm.member));
    left.map(|alarm| AlarmChange::End {
        kind: alarm.kind,
        member: alarm.member,
    })
}

/// Returns whether `alarm` is raised, regardless of its cause.
pub(super) fn is_raised(alarms: &[Alarm], alarm: Alarm) -> bool {
    alarms
        .iter()
        .any(|known| (known.kind, known.member) == (alarm.kind, alarm.member))
}

pub(super) const fn pressure(member: MemberId) -> Alarm {
    Alarm {
        kind: AlarmKind::DiskPressure,
        member,
        cause: AlarmCause::Watch,
    }
}

const fn no_space(member: MemberId) -> Alarm {
    Alarm {
        kind: AlarmKind::NoSpace,
        member,
        cause: AlarmCause::Watch,
    }
}

const fn raise(alarm: Alarm) -> Command {
    Command::Alarm(AlarmChange::Raise(alarm))
}

const fn history_limit(quota: u64) -> u64 {
    quota.saturating_mul(HISTORY_FACTOR)
}

/// Returns the number of bytes that count against the quota.
fn used(reader: &Reader, auto_compaction: AutoCompaction) -> u64 {
    if auto_compaction == AutoCompaction::BySize {
        // History doesn't count here. A burst of writes can fill it up before the compactor's next
        // check, but that check will free the space, so there's no reason to reject writes.
        return reader.live_bytes();
    }
    reader
        .live_bytes()
        .max(reader.history_bytes() / HISTORY_FACTOR)
}

const fn is_above(used: u64, quota: u64, percent: u64) -> bool {
    used as u128 * 100 > quota as u128 * percent as u128
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: MemberId = MemberId::new(1);
    const OTHER: MemberId = MemberId::new(2);
    const MAINTENANCE: MaintenanceConfig = MaintenanceConfig {
        quota_bytes: Some(1000),
        frees_quota_alarm: true,
        hash_check_interval: None,
        corrupt_check_interval: None,
        checks_at_start: false,
    };

    fn alarm(member: MemberId, cause: AlarmCause) -> Alarm {
        Alarm {
            kind: AlarmKind::NoSpace,
            member,
            cause,
        }
    }

    #[test]
    fn cluster_is_short_of_disk_unless_a_majority_has_space() {
        assert!(!is_short(&[ME], |_| true));
        assert!(is_short(&[ME], |_| false));
        assert!(is_short(&[ME, OTHER], |member| member == ME));
    }

    #[test]
    fn new_cluster_without_committed_membership_is_not_short_of_disk() {
        assert!(!is_short(&[], |_| true));
    }

    #[test]
    fn full_store_raises_alarm_once() {
        assert_eq!(
            due(&[], ME, 1000, false, MAINTENANCE),
            [AlarmChange::Raise(no_space(ME))]
        );
        assert_eq!(
            due(
                &[alarm(ME, AlarmCause::Request)],
                ME,
                1000,
                false,
                MAINTENANCE
            ),
            []
        );
        assert_eq!(due(&[], ME, 999, false, MAINTENANCE), []);
    }

    #[test]
    fn alarm_stays_raised_while_majority_of_disks_are_full() {
        let without_quota = MaintenanceConfig {
            quota_bytes: None,
            ..MAINTENANCE
        };
        for maintenance in [MAINTENANCE, without_quota] {
            let raised = alarm(ME, AlarmCause::Watch);
            assert_eq!(
                due(&[pressure(ME)], ME, 0, true, maintenance),
                [AlarmChange::Raise(raised)]
            );
            assert_eq!(due(&[raised, pressure(ME)], ME, 0, true, maintenance), []);
            let end = AlarmChange::End {
                kind: AlarmKind::NoSpace,
                member: ME,
            };
            assert_eq!(
                due(&[raised, pressure(OTHER)], ME, 0, false, maintenance),
                [end]
            );
        }
    }

    #[test]
    fn full_disk_alarm_of_removed_member_is_cleared() {
        let alarms = [
            pressure(ME),
            pressure(OTHER),
            alarm(OTHER, AlarmCause::Watch),
        ];
        let end = AlarmChange::End {
            kind: AlarmKind::DiskPressure,
            member: OTHER,
        };
        assert_eq!(left(&alarms, |id| id == ME).collect::<Vec<_>>(), [end]);
    }

    #[test]
    fn freeing_space_clears_alarm_only_if_quota_raised_it() {
        let corrupt = Alarm {
            kind: AlarmKind::Corrupt,
            member: OTHER,
            cause: AlarmCause::Watch,
        };
        let alarms = [
            alarm(ME, AlarmCause::Request),
            alarm(OTHER, AlarmCause::Watch),
            corrupt,
        ];
        let end = AlarmChange::End {
            kind: AlarmKind::NoSpace,
            member: OTHER,
        };
        assert_eq!(due(&alarms, ME, 950, false, MAINTENANCE), [end]);
        assert_eq!(
            due(&alarms, ME, 951, false, MAINTENANCE),
            [],
            "it would be back at once"
        );
        assert_eq!(
            due(
                &alarms,
                ME,
                0,
                false,
                MaintenanceConfig {
                    frees_quota_alarm: false,
                    ..MAINTENANCE
                }
            ),
            []
        );
    }
}
