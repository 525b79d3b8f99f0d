//! Health and traffic of all members. This member asks the others at most once a second; concurrent
//! callers share the answer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use consensus::{DiskSpace, Report, ReportSource};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use model::MemberId;
use parking_lot::Mutex;
use state::Reader;
use tokio::sync::watch as latest;
use tokio::time::Instant;

use crate::context::Context;
use crate::metrics::Metrics;
use crate::traffic::ClusterTraffic;

/// Time for which callers share an answer.
const AGE_MAX: Duration = Duration::from_secs(1);

/// Health of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterHealth {
    /// Start of the present leadership, in milliseconds since 1970.
    pub leader_since_ms: Option<u64>,
    /// Health of each member, by id.
    pub members: BTreeMap<MemberId, MemberHealth>,
}

/// Health of a member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberHealth {
    /// Whether it answers the leader, or this member where there is no leader.
    pub answers: bool,
    /// Start of its silence, in milliseconds since 1970, if a leader has measured it.
    pub silent_since_ms: Option<u64>,
    /// Round-trip time between it and this member.
    pub round_trip: Option<Duration>,
    /// Number of committed log entries that it has not applied; 0 without a report.
    pub behind: u64,
    /// Its own report.
    pub report: Option<Report>,
}

/// The last answers, shared by all callers.
#[derive(Debug, Default)]
pub(crate) struct HealthCache {
    members: SharedAnswer<ClusterHealth>,
    traffic: SharedAnswer<ClusterTraffic>,
}

/// An answer and its time; `None` until it arrives.
type Answer<T> = latest::Receiver<Option<(Instant, Arc<T>)>>;

/// One answer for concurrent callers. The requests continue after the caller has gone, so that the
/// next caller gets the answer at once.
#[derive(Debug, Default)]
struct SharedAnswer<T>(Mutex<Option<Answer<T>>>);

impl<T: Default + Send + Sync + 'static> SharedAnswer<T> {
    /// Returns the present answer, or waits for the one in progress. If there is neither, it starts
    /// `ask`.
    async fn or(&self, ask: impl Future<Output = T> + Send + 'static) -> Arc<T> {
        let is_new = |answer: &Answer<T>| {
            answer
                .borrow()
                .as_ref()
                .is_none_or(|(at, _)| at.elapsed() < AGE_MAX)
        };
        let mut answer = {
            let mut newest = self.0.lock();
            let known = newest.take().filter(is_new);
            newest.insert(known.unwrap_or_else(|| begin(ask))).clone()
        };
        let there = answer.wait_for(Option::is_some).await;
        there
            .ok()
            .and_then(|there| there.as_ref().map(|(_, answer)| Arc::clone(answer)))
            .unwrap_or_default()
    }
}

fn begin<T: Send + Sync + 'static>(ask: impl Future<Output = T> + Send + 'static) -> Answer<T> {
    let (tell, answer) = latest::channel(None);
    tokio::spawn(async move {
        let found = ask.await;
        tell.send_replace(Some((Instant::now(), Arc::new(found))));
    });
    answer
}

impl HealthCache {
    /// Health of all members. Takes up to a second if one does not answer and no leader reports its
    /// silence.
    pub(crate) async fn health(&self, context: &Context) -> Arc<ClusterHealth> {
        let asked = ask_all(context, false);
        let now_ms = context.proposer.wall_clock_ms();
        self.members
            .or(async move { ClusterHealth::of(asked.await, now_ms) })
            .await
    }

    /// Recent traffic of all members. Takes as long as [`Self::health`].
    pub(crate) async fn traffic(&self, context: &Context) -> Arc<ClusterTraffic> {
        let asked = ask_all(context, true);
        let now_ms = context.proposer.wall_clock_ms();
        let counted = async move {
            let steps = |(member, report, _): Reported| Some((member, report?.traffic));
            ClusterTraffic::of(
                &asked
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

/// Asks all members for a report.
fn ask_all(
    context: &Context,
    with_traffic: bool,
) -> impl Future<Output = Vec<Reported>> + Send + use<> {
    let consensus = context.consensus.clone();
    let own = context.identity.member;
    async move {
        let report = consensus.own_report(with_traffic);
        let silent_in = |report: &Report| {
            report
                .silent
                .iter()
                .map(|member| MemberId::new(member.id))
                .collect::<Vec<_>>()
        };
        // Members that do not answer the leader are not waited for.
        let mut silent = BTreeSet::from_iter(silent_in(&report));
        let mut open: BTreeSet<MemberId> = consensus
            .members()
            .into_iter()
            .map(|member| member.id)
            .collect();
        open.remove(&own);
        let ask = |member: MemberId| {
            let consensus = &consensus;
            async move {
                let begun = Instant::now();
                let report = consensus.report_of(member, with_traffic).await;
                (member, report, Some(begun.elapsed()))
            }
        };
        let mut asked: FuturesUnordered<_> = open.difference(&silent).copied().map(ask).collect();
        let mut reports = vec![(own, Some(report), None)];
        while !open.is_subset(&silent)
            && let Some(reported) = asked.next().await
        {
            open.remove(&reported.0);
            silent.extend(reported.1.iter().flat_map(silent_in));
            reports.push(reported);
        }
        reports.extend(open.into_iter().map(|member| (member, None, None)));
        reports
    }
}

/// A member, its report, and the round trip to another member.
type Reported = (MemberId, Option<Report>, Option<Duration>);

impl ClusterHealth {
    fn of(reports: Vec<Reported>, now_ms: u64) -> Self {
        let known = || reports.iter().filter_map(|(_, report, _)| report.as_ref());
        let committed = known().map(|report| report.committed).max().unwrap_or(0);
        let leader = known().find(|report| report.leads_since_ms > 0);
        let leader_since_ms = leader.map(|leader| leader.leads_since_ms);
        let is_heard = leader.map(|leader| {
            let silent: Vec<u64> = leader.silent.iter().map(|member| member.id).collect();
            move |member: MemberId| !silent.contains(&member.get())
        });
        // A leader that has lost its followers reports their silence too.
        let silent = known().flat_map(|report| &report.silent);
        let silences: BTreeMap<u64, u64> = silent
            .filter_map(|member| Some((member.id, member.silence_ms?)))
            .collect();
        let members = reports.into_iter().map(|(id, report, took)| {
            let answers = is_heard
                .as_ref()
                .map_or(report.is_some(), |is_heard| is_heard(id));
            let silence_ms = silences.get(&id.get()).filter(|_| !answers);
            let surveyed = MemberHealth {
                answers,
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
            leader_since_ms,
            members: members.collect(),
        }
    }
}

/// Reports about this member, for itself and for the others.
pub(crate) struct Reporter {
    pub(crate) started_at_ms: u64,
    pub(crate) reader: Reader,
    pub(crate) metrics: Arc<Metrics>,
    /// A path on each disk that this member writes to.
    pub(crate) disks: Vec<PathBuf>,
}

impl ReportSource for Reporter {
    fn report(&self, with_traffic: bool) -> Report {
        let spaces = self.disks.iter().filter_map(|disk| disk::space(disk));
        let tightest =
            spaces.min_by_key(|space| u128::from(space.free) * 1_000_000 / u128::from(space.total));
        Report {
            started_at_ms: self.started_at_ms,
            store_bytes: self.reader.size().total,
            disk: tightest.map(|space| DiskSpace {
                free_bytes: space.free,
                total_bytes: space.total,
            }),
            leads_since_ms: self.metrics.leads_since_ms.load(Ordering::Relaxed),
            traffic: if with_traffic {
                self.metrics.traffic.steps()
            } else {
                Vec::new()
            },
            ..Report::default()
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

    fn survey(reports: [Option<Report>; 3]) -> ClusterHealth {
        let reports = (1..)
            .map(MemberId::new)
            .zip(reports)
            .map(|(id, report)| (id, report, Some(SECOND)))
            .collect();
        ClusterHealth::of(reports, 100_000)
    }

    #[test]
    fn the_leader_decides_who_answers() {
        let silent = [(2, Some(7_000)), (3, None)]
            .map(|(id, silence_ms)| SilentMember { id, silence_ms })
            .into();
        let leader = Report {
            leads_since_ms: 50_000,
            silent,
            ..report(9, 9)
        };
        let survey = survey([Some(leader), None, Some(report(4, 3))]);
        assert_eq!(survey.leader_since_ms, Some(50_000));
        let members: Vec<_> = survey.members.into_values().collect();
        let seen = |at: usize| {
            (
                members[at].answers,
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
    fn without_a_leader_counts_who_answers_this_member() {
        let former = Report {
            silent: vec![SilentMember {
                id: 2,
                silence_ms: Some(1_000),
            }],
            ..report(9, 9)
        };
        let survey = survey([Some(former), None, Some(report(9, 9))]);
        let answers: Vec<_> = survey
            .members
            .values()
            .map(|member| (member.answers, member.silent_since_ms))
            .collect();
        assert_eq!(
            (survey.leader_since_ms, answers),
            (
                None,
                vec![(true, None), (false, Some(99_000)), (true, None)]
            )
        );
    }

    #[tokio::test(start_paused = true)]
    async fn who_asks_within_a_second_gets_the_same_answer() {
        let common = SharedAnswer::<u8>::default();
        let ask = |answer: u8| common.or(async move { answer });
        assert_eq!((*ask(1).await, *ask(2).await), (1, 1));
        tokio::time::advance(AGE_MAX).await;
        assert_eq!(*ask(3).await, 3);
    }
}
