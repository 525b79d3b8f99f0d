//! Checks that the members of the cluster agree with each other.
//!
//! Every member applies the same log, but a bug or a bad restore can still leave them with
//! different data. To catch that, we compare revisions and clocks every second. Much less often, we
//! also compare a hash of all the keys.
//!
//! If a majority agrees and a member differs from it, that member gets a `DIVERGED` alarm and
//! stops. The alarm is stored in the member's own state too, so the member won't restart with the
//! same data.

pub(crate) mod clocks;
mod hashes;
mod revisions;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admission::LogThrottle;
use consensus::{Member, Report, ReportScope};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use model::{AlarmKind, MemberId};
use state::Reader;
use tokio::sync::watch as latest;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::config::MaintenanceConfig;
use crate::context::Context;
use crate::handle::Handle;
use crate::tasks::Tasks;
use crate::token_floor::Poll;
use verdict::{AlarmPolicy, Verdict};

/// How often each member polls the voters for their revisions and clocks.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(1);

/// How long we can go without comparing revisions before we log a warning.
const UNCOMPARED_MAX: Duration = Duration::from_secs(60);

/// Starts the checks. The returned receiver changes to `true` when this member has diverged and
/// must stop.
pub(crate) fn spawn(handle: &Handle, tasks: &mut Tasks) -> latest::Receiver<bool> {
    let context = handle.context().clone();
    let config = handle.config().maintenance;
    let (report, diverged) = latest::channel(false);
    hashes::serve(&context);
    tasks.spawn("peer consistency checks", async move {
        tokio::select! {
            biased;
            () = compare_revisions(&context, config) => {}
            () = hashes::run(&context, config) => {}
        }
        report.send_replace(true);
    });
    diverged
}

/// Returns whether the cluster has found that `member` differs from the majority.
pub(crate) fn has_diverged(reader: &Reader, member: MemberId) -> bool {
    verdict::is_raised(reader, AlarmKind::Diverged, member)
}

/// Compares this member with the others once, before it starts serving. Returns `true` if it
/// differs from them and no majority agrees with it.
///
/// A missing response doesn't count as a difference, because members start one at a time.
pub(crate) async fn differs_at_start(context: &Context) -> bool {
    let differs = |verdict: Verdict| {
        verdict.outvotes(context.identity.member)
            || matches!(verdict, Verdict::Undecided | Verdict::NoMajority)
    };
    differs(exchange(context).await) || differs(hashes::compare(context).await.verdict)
}

/// Keeps comparing revisions with the voters, and only returns once this member has diverged.
async fn compare_revisions(context: &Context, config: MaintenanceConfig) {
    let member = context.identity.member;
    let mut policy = AlarmPolicy::new(config);
    let mut compared_at = Instant::now();
    let warning = LogThrottle::default();
    let mut ticks = interval(EXCHANGE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !has_diverged(&context.reader, member) {
        let verdict = exchange(context).await;
        policy.enforce(context, "revisions", &verdict).await;
        if verdict.outvotes(member) {
            return;
        }
        if verdict != Verdict::Unknown {
            compared_at = Instant::now();
        } else if compared_at.elapsed() > UNCOMPARED_MAX && warning.is_due() {
            tracing::warn!(
                "cannot compare revisions with other members: too few voters are reachable, or \
                 this member is too far behind"
            );
        }
        ticks.tick().await;
    }
}

/// Asks the voters about the floor for fencing tokens, until `is_enough` or until none are left.
pub(crate) async fn poll_floor(context: &Context, is_enough: impl Fn(&Poll) -> bool) -> Poll {
    let voters = voters(&context.consensus.members());
    let (mut poll, _) = start_poll(context, &voters);
    let mut answers = ask(context, &voters);
    while !is_enough(&poll)
        && let Some(answer) = answers.next().await
    {
        if let Some((voter, report, _)) = answer {
            context.token_floor.count(&mut poll, voter, &report);
        }
    }
    poll
}

/// Fetches the other voters' reports, records their clocks and floors, and returns a verdict on
/// their revisions.
async fn exchange(context: &Context) -> Verdict {
    let own = context.identity.member;
    let voters = voters(&context.consensus.members());
    // Take our own samples first, because a single unresponsive voter holds up the verdict.
    let (mut poll, own_report) = start_poll(context, &voters);
    let mut samples = BTreeMap::from([(own, own_report.revisions)]);
    let mut offsets_ms = Vec::new();
    let mut answers = ask(context, &voters);
    while let Some(answer) = answers.next().await {
        if let Some((voter, report, offset_ms)) = answer {
            context.token_floor.count(&mut poll, voter, &report);
            offsets_ms.push(offset_ms);
            samples.insert(voter, report.revisions);
        }
    }
    context.clocks.compare(&voters, offsets_ms);
    revisions::judge(own, &voters, &samples)
}

/// Returns a poll that has counted this member's own report, along with that report.
fn start_poll(context: &Context, voters: &BTreeSet<MemberId>) -> (Poll, Report) {
    let report = context.consensus.own_report(ReportScope::Brief);
    let mut poll = Poll::new(context.now(), voters.clone(), report.process);
    (context.token_floor).count(&mut poll, context.identity.member, &report);
    (poll, report)
}

/// Requests the other voters' reports and records their clocks. Each answer comes with this member's
/// offset from that voter's clock, in milliseconds.
fn ask(
    context: &Context,
    voters: &BTreeSet<MemberId>,
) -> FuturesUnordered<impl Future<Output = Option<(MemberId, Report, i64)>>> {
    let request = |voter: MemberId| async move {
        let sent_ms = context.proposer.wall_clock_ms();
        let report = context
            .consensus
            .report_of(voter, ReportScope::Brief)
            .await?;
        let received_ms = context.proposer.wall_clock_ms();
        context.clocks.record(voter, report.wall_clock_ms);
        let offset_ms = clocks::offset_ms(sent_ms, report.wall_clock_ms, received_ms);
        Some((voter, report, offset_ms))
    };
    let voters = voters.iter().copied();
    let others = voters.filter(|voter| *voter != context.identity.member);
    others.map(request).collect()
}

fn voters(members: &[Member]) -> BTreeSet<MemberId> {
    members
        .iter()
        .filter(|member| member.votes)
        .map(|member| member.id)
        .collect()
}
