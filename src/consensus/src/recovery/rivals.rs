//! Rival clusters: they have different ids and a common past. Only one of them serves.
//!
//! A member whose cluster has no leader yields to a rival that serves. If both serve, because they
//! could not reach each other, the one with the lower [`precedence`] stops. A cluster without a
//! common past is never a rival, so a reused address stops nobody.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use admission::LogThrottle;
use model::{ClusterId, LogId, Succession, Wire};
use state::Machine;
use tokio::time::{Instant, sleep};
use transport::{Absent, Dialer, ProbeResponse};

use super::{Starting, dial_all, origin, responses_of, successions};
use crate::fault::FaultReport;
use crate::format::decode_stored_membership;
use crate::membership::probe::confirmed_leader;
use crate::membership::removal::is_left_alone;
use crate::membership::roster::members_of;
use crate::peers::frames;
use crate::types::{StoredMembership, model_log_id};
use crate::{Error, Handle, Owner, Serve, secret};

/// Interval of the search for rivals.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum addition to that interval for a member that waits, in milliseconds.
const JITTER_MS: u64 = 2000;

/// Time without a leader after which a running member yields. A majority that was only unreachable
/// finds a leader much earlier.
const YIELDS_AFTER: Duration = Duration::from_secs(60);

/// Waits until no rival keeps a starting member from serving. Its log ends with `last`. `machine`
/// is its state, if that could be opened. `listed` has the peer URLs of the other members in the
/// settings.
///
/// # Errors
///
/// [`Error::Succeeded`]: a rival has all data of this member. Do not start on these data; join the
/// rival instead. [`Error::State`], [`Error::Corrupt`]: the state cannot be read.
pub fn yield_to_rivals<'a>(
    identity: Owner,
    last: LogId,
    machine: Option<&Machine>,
    listed: &'a [Vec<String>],
    dialer: &'a dyn Dialer,
    serve: &'a Serve,
) -> impl Future<Output = Result<(), Error>> + use<'a> {
    let stored = machine.map(|machine| (machine.applied().1, machine.reader().successions()));
    async move {
        let own = match stored {
            Some((membership, past)) => {
                description(identity, &decode_stored_membership(membership)?, &past?)
            }
            None => description(identity, &StoredMembership::default(), &[]),
        };
        let others = own
            .members
            .iter()
            .filter(|member| member.id != own.member_id);
        let mut peers = dial_all(dialer, others.map(|member| &member.peer_urls));
        peers.extend(dial_all(dialer, &outside_addresses(&own, listed)));
        let mut timeout = if own.succeeded.is_empty() {
            // Nothing hints at a recovery, and a dead machine delays the start by this time.
            dialer.timing().down_after()
        } else {
            dialer.timing().call()
        };
        let throttle = LogThrottle::default();
        let mut successor = None;
        loop {
            // A sole voter needs nobody to serve. It shows itself before it looks, so of two that
            // start together at least one sees the other. The jitter then separates them.
            if sole_voter(&own).is_some() {
                serve(Arc::new(Starting(own.clone())));
            }
            let mut has_waited = false;
            loop {
                let mut responses = responses_of(&peers, timeout).await;
                #[cfg(feature = "seeded-bugs")]
                if model::seeded_bug("silent successor that is forgotten") {
                    successor = None;
                }
                // A silent successor may only be restarting. It counts until this member restarts.
                responses.extend(successor.take());
                successor = responses
                    .iter()
                    .find(|reply| successions(reply).any(|past| past.cluster == identity.cluster))
                    .cloned();
                let Some(name) = rival_of(&own, last, responses, dialer).await? else {
                    break;
                };
                serve(Arc::new(Absent));
                if has_waited && throttle.is_due() {
                    tracing::warn!(
                        "{name} serves another history of this cluster's data, which lacks entries \
                         of this member. This member waits. To give them up and join {name}, move \
                         the data directory away and start again. To keep them, stop the cluster \
                         of {name}, and restart this member"
                    );
                }
                has_waited = true;
                timeout = dialer.timing().call();
                sleep(CHECK_INTERVAL + Duration::from_millis(secret()[0] % JITTER_MS)).await;
            }
            if !has_waited {
                return Ok(());
            }
        }
    }
}

/// Stops a running member that has to yield to a rival. Runs until it is dropped.
pub(crate) async fn watch(handle: Handle, fault: FaultReport) {
    let mut led_at = Instant::now();
    loop {
        sleep(CHECK_INTERVAL).await;
        let is_led = !is_left_alone(&handle);
        if is_led {
            led_at = Instant::now();
        }
        if (is_led || led_at.elapsed() >= YIELDS_AFTER)
            && let Err(error) = check(&handle, is_led).await
        {
            fault.report(error);
        }
    }
}

/// Looks for rivals once. The error is the reason to stop.
async fn check(handle: &Handle, is_led: bool) -> Result<(), Error> {
    let past = handle.applied.reader.successions()?;
    // A cluster that was never recovered has the highest precedence.
    if is_led && past.is_empty() {
        return Ok(());
    }
    let Some(last) = handle.last_log() else {
        return Ok(());
    };
    let identity = Owner {
        cluster: handle.config.cluster,
        member: handle.config.member,
    };
    let own = description(identity, &handle.applied.roster.newest(), &past);
    let dialer = handle.peers.dialer();
    let others = own
        .members
        .iter()
        .filter(|member| member.id != own.member_id);
    let mut peers: Vec<_> = others
        .filter_map(|member| handle.peers.to(member.id))
        .collect();
    peers.extend(dial_all(
        dialer,
        &outside_addresses(&own, &handle.config.others),
    ));
    let mut responses = responses_of(&peers, dialer.timing().call()).await;
    let rival = if is_led {
        responses.retain(|reply| {
            reply.leader_id != 0 && are_rivals(&own, reply) && precedence(reply) > precedence(&own)
        });
        serving_member(&responses, dialer).await
    } else {
        rival_of(&own, model_log_id(last), responses, dialer).await?
    };
    rival.map_or(Ok(()), |name| Err(Error::RivalCluster(name)))
}

/// The name of a member to whose cluster a member without a leader yields.
///
/// # Errors
///
/// [`Error::Succeeded`]: that cluster has all entries up to `last`.
async fn rival_of(
    own: &ProbeResponse,
    last: LogId,
    responses: Vec<ProbeResponse>,
    dialer: &dyn Dialer,
) -> Result<Option<String>, Error> {
    let cluster = ClusterId::new(own.cluster_id);
    let (rivals, rest): (Vec<_>, Vec<_>) = responses
        .into_iter()
        .partition(|reply| are_rivals(own, reply));
    if rivals.is_empty() || confirmed_leader(cluster, &rest, dialer).await.is_some() {
        return Ok(None);
    }
    // A successor counts even without a leader, because an operator has given this cluster up.
    let successor = rivals
        .iter()
        .flat_map(successions)
        .find(|succession| succession.cluster == cluster);
    match successor {
        Some(succession) if last <= succession.last => Err(Error::Succeeded(succession.name)),
        Some(succession) => Ok(Some(succession.name)),
        None => Ok(serving_member(&rivals, dialer).await),
    }
}

/// The name of a member that can commit writes in one of the responding clusters.
pub(super) async fn serving_member(
    responses: &[ProbeResponse],
    dialer: &dyn Dialer,
) -> Option<String> {
    if let Some(name) = responses.iter().find_map(sole_voter) {
        return Some(name.to_owned());
    }
    let clusters: BTreeSet<_> = responses.iter().map(|reply| reply.cluster_id).collect();
    for cluster in clusters {
        if let Some(name) = confirmed_leader(ClusterId::new(cluster), responses, dialer).await {
            return Some(name);
        }
    }
    None
}

/// The name of the responding member, if it is the only voter of a cluster.
fn sole_voter(reply: &ProbeResponse) -> Option<&str> {
    let mut voters = reply.members.iter().filter(|member| member.votes);
    let first = voters.next()?;
    let is_alone = reply.cluster_id != 0 && first.id == reply.member_id && voters.next().is_none();
    is_alone.then_some(first.name.as_str())
}

fn are_rivals(one: &ProbeResponse, other: &ProbeResponse) -> bool {
    #[cfg(feature = "seeded-bugs")]
    if model::seeded_bug("two successors that ignore each other")
        && one.succeeded.len() == other.succeeded.len()
    {
        return false;
    }
    let lineage = |reply: &ProbeResponse| -> BTreeSet<u64> {
        let former = successions(reply).map(|succession| succession.cluster.get());
        former.chain([reply.cluster_id]).collect()
    };
    one.cluster_id != other.cluster_id && !lineage(one).is_disjoint(&lineage(other))
}

/// Order of two serving rivals. Fewer recoveries win, because each may have lost writes. Then more
/// voters win, and then the higher fencing tokens.
fn precedence(reply: &ProbeResponse) -> impl Ord + use<> {
    let voters = reply.members.iter().filter(|member| member.votes).count();
    let revision = origin(reply).map(|first| first.revision);
    (
        Reverse(reply.succeeded.len()),
        voters,
        revision,
        reply.cluster_id,
    )
}

/// Addresses outside of the membership at which a rival may run.
fn outside_addresses(own: &ProbeResponse, listed: &[Vec<String>]) -> BTreeSet<Vec<String>> {
    let left_behind = origin(own).into_iter().flat_map(|first| first.left_behind);
    left_behind
        .chain(listed.iter().cloned())
        .filter(|urls| own.members.iter().all(|member| member.peer_urls != *urls))
        .collect()
}

/// A member without a leader, as the others see it.
pub(super) fn description(
    identity: Owner,
    membership: &StoredMembership,
    past: &[Succession],
) -> ProbeResponse {
    ProbeResponse {
        cluster_id: identity.cluster.get(),
        member_id: identity.member.get(),
        members: members_of(membership).iter().map(frames::member).collect(),
        succeeded: past.iter().map(Wire::encode).collect(),
        ..ProbeResponse::default()
    }
}
