//! Surveys all members for their health and traffic.
//!
//! We always answer a request with a survey that started after the request arrived. Restart scripts
//! check the cluster's health right before and right after each restart, and an older survey would
//! count a dead member as alive.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use consensus::{CertificateValidity, DiskSpace, Report, ReportScope, ReportSource};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use model::{Command, MemberId};
use parking_lot::Mutex;
use state::Reader;
use tokio::sync::watch as latest;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::config::Protection;
use crate::context::Context;
use crate::ids::WallClock;
use crate::metrics::Metrics;
use crate::peer_checks::clocks::Clocks;
use crate::token_floor::{Moment, TokenFloor};
use crate::traffic::ClusterTraffic;

/// The minimum time between the start of one survey and the next. We need a limit because any user
/// can trigger a survey.
const SURVEY_INTERVAL: Duration = Duration::from_millis(250);

/// The stall message that a member reports when its store has failed a read or write.
pub const STORE_FAILED: &str = "the store is corrupt or the disk is failing";

/// The result of surveying the health of all members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterHealth {
    /// Whether a test write through this member succeeded in time. Alarms don't block the test
    /// write.
    pub commits: bool,
    /// When the current leader took over, in Unix milliseconds.
    pub leader_since_ms: Option<u64>,
    /// The health of each member.
    pub members: BTreeMap<MemberId, MemberHealth>,
}

/// What a survey found out about one member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberHealth {
    /// Whether the member answered this survey and is also responding to the leader, if there is
    /// one.
    pub reachable: bool,
    /// Whether the member is responding to the leader but isn't accepting any of the entries that
    /// would let it catch up.
    pub is_stuck: bool,
    /// When the member went silent, in Unix milliseconds. This is only set if a leader measured it.
    pub silent_since_ms: Option<u64>,
    /// The round-trip time to the member.
    pub round_trip: Option<Duration>,
    /// The number of committed entries that the member hasn't applied, or zero if it sent no
    /// report.
    pub behind: u64,
    /// The member's own report.
    pub report: Option<Report>,
}

/// The surveys that callers share.
#[derive(Debug, Default)]
pub(crate) struct Surveys {
    members: SharedSurvey<ClusterHealth>,
    traffic: SharedSurvey<ClusterTraffic>,
}

/// The result of a survey, which is `None` until the survey finishes.
type Outcome<T> = latest::Receiver<Option<Arc<T>>>;

/// The latest survey and its start time.
#[derive(Debug, Default)]
struct SharedSurvey<T>(Mutex<Option<(Instant, Outcome<T>)>>);

impl<T: Default + Send + Sync + 'static> SharedSurvey<T> {
    /// Joins a survey that's scheduled but hasn't started yet, or schedules `survey` if there isn't
    /// one.
    async fn or(&self, survey: impl Future<Output = T> + Send + 'static) -> Arc<T> {
        let mut outcome = {
            let mut newest = self.0.lock();
            let now = Instant::now();
            let next = match newest.take() {
                Some((start, outcome)) if start > now => (start, outcome),
                Some((start, _)) => schedule(now.max(start + SURVEY_INTERVAL), survey),
                None => schedule(now, survey),
            };
            newest.insert(next).1.clone()
        };
        let ended = outcome.wait_for(Option::is_some).await;
        ended
            .ok()
            .and_then(|found| found.clone())
            .unwrap_or_default()
    }
}

/// Runs `survey` at `start`. It gets its own task because other callers may still be waiting after
/// the first one is gone.
fn schedule<T: Send + Sync + 'static>(
    start: Instant,
    survey: impl Future<Output = T> + Send + 'static,
) -> (Instant, Outcome<T>) {
    let (notify, outcome) = latest::channel(None);
    consensus::spawn(async move {
        sleep_until(start).await;
        let found = survey.await;
        notify.send_replace(Some(Arc::new(found)));
    });
    (start, outcome)
}

impl Surveys {
    /// Surveys the health of all members. The test write's deadline limits how long this takes.
    pub(crate) async fn health(&self, context: &Context) -> Arc<ClusterHealth> {
        let request = query_all(context, ReportScope::Sizes);
        let context = context.clone();
        self.members
            .or(async move {
                let now_ms = context.proposer.wall_clock_ms();
                let (reports, commits) = tokio::join!(request, test_write(context));
                ClusterHealth::new(reports, commits, now_ms)
            })
            .await
    }

    /// Surveys the traffic on all members. The deadline for reports limits how long this takes.
    pub(crate) async fn traffic(&self, context: &Context) -> Arc<ClusterTraffic> {
        let request = query_all(context, ReportScope::Traffic);
        let now_ms = context.proposer.wall_clock_ms();
        let counted = async move {
            let steps = |(member, report, _): Reported| Some((member, report?.traffic));
            ClusterTraffic::new(
                &request
                    .await
                    .into_iter()
                    .filter_map(steps)
                    .collect::<Vec<_>>(),
                now_ms,
            )
        };
        self.traffic.or(counted).await
    }
}

/// Returns whether a no-op log entry is committed and applied in time.
async fn test_write(context: Context) -> bool {
    if context.consensus.status().leader.is_none() {
        return false;
    }
    let nothing = Command::LeaseCheckpoint(Vec::new());
    let write = context.proposer.propose_as_cluster(nothing);
    let time_limit = context.consensus.timing().test_write();
    matches!(timeout(time_limit, write).await, Ok(Ok(_)))
}

fn query_all(
    context: &Context,
    scope: ReportScope,
) -> impl Future<Output = Vec<Reported>> + Send + use<> {
    let consensus = context.consensus.clone();
    let own = context.identity.member;
    async move {
        let report = consensus.own_report(scope);
        let silent_in = |report: &Report| {
            report
                .silent
                .iter()
                .map(|member| MemberId::new(member.id))
                .collect::<Vec<_>>()
        };
        let mut silent = BTreeSet::from_iter(silent_in(&report));
        let mut open: BTreeSet<MemberId> = consensus
            .members()
            .into_iter()
            .map(|member| member.id)
            .collect();
        open.remove(&own);
        let request = |member: MemberId| {
            let consensus = &consensus;
            async move {
                let begun = Instant::now();
                let report = consensus.report_of(member, scope).await;
                (member, report, Some(begun.elapsed()))
            }
        };
        let mut request: FuturesUnordered<_> = open.iter().copied().map(request).collect();
        let silent_deadline = Instant::now() + consensus.timing().silent_member_report();
        let mut reports = vec![(own, Some(report), None)];
        loop {
            let next = if open.is_subset(&silent) {
                timeout_at(silent_deadline, request.next())
                    .await
                    .unwrap_or(None)
            } else {
                request.next().await
            };
            let Some(reported) = next else { break };
            open.remove(&reported.0);
            silent.extend(reported.1.iter().flat_map(silent_in));
            reports.push(reported);
        }
        reports.extend(open.into_iter().map(|member| (member, None, None)));
        reports
    }
}

/// A member, its report, and the round-trip time to it (unless it's this member).
type Reported = (MemberId, Option<Report>, Option<Duration>);

impl ClusterHealth {
    fn new(reports: Vec<Reported>, commits: bool, now_ms: u64) -> Self {
        let known = || reports.iter().filter_map(|(_, report, _)| report.as_ref());
        let committed = known().map(|report| report.committed).max().unwrap_or(0);
        let leader = known().find(|report| report.leads_since_ms > 0);
        let leader_since_ms = leader.map(|leader| leader.leads_since_ms);
        let stuck = leader.map_or_else(Vec::new, |leader| leader.stuck.clone());
        let missed = leader.map_or_else(Vec::new, |leader| leader.silent.clone());
        // A leader that has lost its followers also reports how long they've been silent.
        let silent = known().flat_map(|report| &report.silent);
        let silences: BTreeMap<u64, u64> = silent
            .filter_map(|member| Some((member.id, member.silence_ms?)))
            .collect();
        let members = reports.into_iter().map(|(id, report, took)| {
            // The leader's view isn't enough on its own, because it only detects silence after a
            // timeout.
            let reachable = report.is_some() && missed.iter().all(|member| member.id != id.get());
            let silence_ms = silences.get(&id.get()).filter(|_| !reachable);
            let surveyed = MemberHealth {
                reachable,
                is_stuck: reachable && stuck.contains(&id.get()),
                silent_since_ms: silence_ms.map(|silence_ms| now_ms.saturating_sub(*silence_ms)),
                round_trip: took.filter(|_| report.is_some()),
                behind: report
                    .as_ref()
                    .map_or(0, |report| committed.saturating_sub(report.applied)),
                report,
            };
            (id, surveyed)
        });
        Self {
            commits,
            leader_since_ms,
            members: members.collect(),
        }
    }
}

/// Produces this member's reports, both for itself and for its peers.
pub(crate) struct Reporter {
    pub(crate) started_at_ms: u64,
    pub(crate) wall_clock: WallClock,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) token_floor: Arc<TokenFloor>,
    pub(crate) reader: Reader,
    pub(crate) metrics: Arc<Metrics>,
    /// One path on each disk that the member writes to.
    pub(crate) disks: Vec<PathBuf>,
    pub(crate) is_client_port_open: bool,
    pub(crate) protection: Protection,
    pub(crate) is_peer_port_open: bool,
    pub(crate) backup_target: Option<String>,
    /// Whether the member is about to exit in order to replace its corrupt store.
    pub(crate) is_exiting: Arc<AtomicBool>,
}

impl ReportSource for Reporter {
    fn report(&self, scope: ReportScope, peer_restarts: u64) -> Report {
        let now = Moment::now(peer_restarts);
        let brief = Report {
            started_at_ms: self.started_at_ms,
            leads_since_ms: self.metrics.leads_since_ms.load(Ordering::Relaxed),
            wall_clock_ms: (self.wall_clock)(),
            clock_offset_ms: self.clocks.offset_ms(),
            is_exiting: self.is_exiting.load(Ordering::SeqCst),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ..self.token_floor.report(self.reader.revision(), now)
        };
        if scope == ReportScope::Brief {
            return brief;
        }
        let spaces = self.disks.iter().filter_map(|disk| disk::space(disk));
        let tightest =
            spaces.min_by_key(|space| u128::from(space.free) * 1_000_000 / u128::from(space.total));
        let backups = self.metrics.backups();
        let issuers = self.metrics.issuers();
        let certificates = self.metrics.certificates().into_iter();
        let certificates = certificates.map(|expiry| CertificateValidity {
            file: expiry.file.display().to_string(),
            not_before_ms: expiry.not_before_ms,
            not_after_ms: expiry.not_after_ms,
        });
        Report {
            // We leave this out of the brief report, because reporting a stall there would stop
            // this member from counting toward the quorum. The member can still vote, so it
            // shouldn't prevent another corrupt member from exiting.
            stall: self.reader.has_failed().then(|| STORE_FAILED.to_owned()),
            last_backup_ms: backups.newest_ms,
            backup_error: backups.error,
            unrestored_backups: backups.unrestored,
            backup_with_lost_writes: backups.with_lost_writes,
            backup_target: self.backup_target.clone(),
            certificates: certificates.collect(),
            has_unusable_tls_files: self.metrics.has_unusable_tls_files.load(Ordering::Relaxed),
            has_unreadable_secrets: self.metrics.has_unreadable_secrets.load(Ordering::Relaxed),
            issuers_without_keys: issuers.without_keys,
            is_issuers_file_invalid: issuers.is_file_invalid,
            store_bytes: self.reader.size().total,
            disk: tightest.map(|space| DiskSpace {
                free_bytes: space.free,
                total_bytes: space.total,
            }),
            traffic: if scope == ReportScope::Traffic {
                self.metrics.traffic.steps()
            } else {
                Vec::new()
            },
            is_client_port_open: self.is_client_port_open
                && self.protection != Protection::Everything,
            needs_authentication: self.is_client_port_open
                && self
                    .protection
                    .locks_out_remote_clients(self.reader.in_use().sessions),
            is_peer_port_open: self.is_peer_port_open,
            ..brief
        }
    }
}

#[cfg(test)]
mod tests {
    use consensus::SilentMember;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn report(committed: u64, applied: u64) -> Report {
        Report {
            committed,
            applied,
            ..Report::default()
        }
    }

    fn summarize(reports: [Option<Report>; 3]) -> ClusterHealth {
        let reports = (1..)
            .map(MemberId::new)
            .zip(reports)
            .map(|(id, report)| (id, report, Some(SECOND)))
            .collect();
        ClusterHealth::new(reports, true, 100_000)
    }

    #[test]
    fn member_that_sends_no_report_is_unreachable_even_before_leader_notices() {
        let leader = Report {
            leads_since_ms: 50_000,
            ..report(9, 9)
        };
        let health = summarize([Some(leader), None, Some(report(9, 9))]);
        let reachable = health.members.values().map(|member| member.reachable);
        assert_eq!(Vec::from_iter(reachable), [true, false, true]);
    }

    #[test]
    fn member_counts_as_unreachable_when_leader_reports_it_silent() {
        let silent = [(2, Some(7_000)), (3, None)]
            .map(|(id, silence_ms)| SilentMember { id, silence_ms })
            .into();
        let leader = Report {
            leads_since_ms: 50_000,
            silent,
            ..report(9, 9)
        };
        let summarize = summarize([Some(leader), None, Some(report(4, 3))]);
        assert_eq!(summarize.leader_since_ms, Some(50_000));
        let members: Vec<_> = summarize.members.into_values().collect();
        let seen = |at: usize| {
            (
                members[at].reachable,
                members[at].silent_since_ms,
                members[at].behind,
            )
        };
        assert_eq!(
            [seen(0), seen(1), seen(2)],
            [(true, None, 0), (false, Some(93_000), 0), (false, None, 6)]
        );
        assert_eq!(
            (members[1].round_trip, members[2].round_trip),
            (None, Some(SECOND))
        );
    }

    #[test]
    fn reachability_falls_back_to_local_calls_without_leader() {
        let former = Report {
            silent: vec![SilentMember {
                id: 2,
                silence_ms: Some(1_000),
            }],
            ..report(9, 9)
        };
        let summarize = summarize([Some(former), None, Some(report(9, 9))]);
        let reachable: Vec<_> = summarize
            .members
            .values()
            .map(|member| (member.reachable, member.silent_since_ms))
            .collect();
        assert_eq!(
            (summarize.leader_since_ms, reachable),
            (
                None,
                vec![(true, None), (false, Some(99_000)), (true, None)]
            )
        );
    }

    #[tokio::test(start_paused = true)]
    async fn caller_shares_survey_only_if_it_started_after_the_request() {
        let shared = SharedSurvey::<u8>::default();
        let request = |found: u8| shared.or(async move { found });
        let begun = Instant::now();
        assert_eq!(*request(1).await, 1);
        let (second, third) = tokio::join!(request(2), request(3));
        assert_eq!((*second, *third), (2, 2));
        assert!(begun.elapsed() >= SURVEY_INTERVAL);
    }
}
