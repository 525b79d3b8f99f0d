//! Comparison of the members' data: checksums of all keys at one revision.
//!
//! The leader compares them at an interval, and a member can compare itself before it serves. All
//! members apply the same changes, but a disk can return other data than were written.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consensus::{Execution, HashSource, KeysHash, Leadership};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use model::{Alarm, AlarmCause, AlarmChange, AlarmKind, Command, MemberId, Revision};
use state::Reader;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::context::Context;

/// Timeout of a comparison: a checksum takes about a second for a million versions.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout of the comparison before a member serves.
const START_COMPARISON_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval at which a member that is behind checks whether it has caught up.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// This member's checksums, for itself and for others.
#[derive(Clone)]
pub(crate) struct KeyHashes {
    pub(crate) reader: Reader,
    pub(crate) execution: Execution,
}

impl KeyHashes {
    async fn at(&self, revision: Revision) -> Option<KeysHash> {
        let reader = self.reader.clone();
        let hashed = self
            .execution
            .blocking(move || reader.hash_kv(revision))
            .await
            .ok()?
            .ok()?;
        Some(KeysHash {
            hash: hashed.hash,
            compact_revision: hashed.compact_revision,
        })
    }
}

impl HashSource for KeyHashes {
    fn hash(&self, revision: Revision, deadline: Instant) -> BoxFuture<'static, Option<KeysHash>> {
        let hashes = self.clone();
        async move {
            while hashes.reader.revision() < revision {
                if Instant::now() >= deadline {
                    return None;
                }
                tokio::time::sleep(CATCH_UP_POLL_INTERVAL).await;
            }
            hashes.at(revision).await
        }
        .boxed()
    }
}

/// Compares this member with the others.
#[derive(Clone)]
pub(crate) struct Comparison {
    pub(crate) member: MemberId,
    pub(crate) hashes: KeyHashes,
    pub(crate) consensus: consensus::Handle,
}

impl Comparison {
    /// The checksums of all members that respond, this one's among them, at this one's revision.
    pub(crate) async fn collect(&self, timeout: Duration) -> BTreeMap<MemberId, KeysHash> {
        let revision = self.hashes.reader.revision();
        let Some(own) = self.hashes.at(revision).await else {
            return BTreeMap::new();
        };
        let others = self
            .consensus
            .members()
            .into_iter()
            .map(|member| member.id)
            .filter(|id| *id != self.member);
        let deadline = Instant::now() + timeout;
        let request = others
            .map(|id| async move { (id, self.consensus.hash_of(id, revision, deadline).await) });
        let responses = join_all(request)
            .await
            .into_iter()
            .filter_map(|(id, hash)| Some((id, hash?)));
        responses.chain([(self.member, own)]).collect()
    }

    /// Whether the members have different data at this one's revision. A member that does not
    /// respond is not compared, because members start one after the other.
    pub(crate) async fn finds_difference(&self) -> bool {
        let hashes = self.collect(START_COMPARISON_TIMEOUT).await;
        let differs = !differing(&hashes).is_empty();
        if differs {
            tracing::error!(?hashes, "members have different data");
        }
        differs
    }
}

/// Responds to the other members' requests for checksums, and returns the comparison with theirs.
pub(crate) fn serve(context: &Context) -> Comparison {
    let hashes = KeyHashes {
        reader: context.reader.clone(),
        execution: context.execution.clone(),
    };
    context.consensus.serve_hashes(Arc::new(hashes.clone()));
    Comparison {
        member: context.identity.member,
        hashes,
        consensus: context.consensus.clone(),
    }
}

/// Compares the members at an interval while this one leads.
pub(crate) async fn run(context: Context, comparison: Comparison, every: Duration) {
    let mut ticks = interval_at(Instant::now() + every, every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Leadership::Leader { term } = *context.consensus.leadership().borrow() else {
            continue;
        };
        let hashes = comparison.collect(COMPARISON_TIMEOUT).await;
        for member in differing(&hashes) {
            tracing::error!(
                member = format_args!("{:x}", member.get()),
                ?hashes,
                "a member has other data"
            );
            let alarm = Alarm {
                kind: AlarmKind::Corrupt,
                member,
                cause: AlarmCause::Watch,
            };
            let raise = Command::Alarm(AlarmChange::Raise(alarm));
            if let Err(error) = context.proposer.propose_as_leader(term, raise).await {
                tracing::warn!(%error, "could not raise the alarm, will try again");
            }
        }
    }
}

/// Returns the members whose data differ from those of a majority, or member 0 if there is no
/// majority. Checksums that begin at different revisions cannot be compared.
fn differing(hashes: &BTreeMap<MemberId, KeysHash>) -> Vec<MemberId> {
    let mut by_compaction = BTreeMap::<Revision, Vec<(MemberId, u32)>>::new();
    for (
        member,
        KeysHash {
            hash,
            compact_revision,
        },
    ) in hashes
    {
        by_compaction
            .entry(*compact_revision)
            .or_default()
            .push((*member, *hash));
    }
    by_compaction
        .into_values()
        .flat_map(|group| differing_in(&group))
        .collect()
}

fn differing_in(group: &[(MemberId, u32)]) -> Vec<MemberId> {
    let votes = |hash: u32| group.iter().filter(|(_, other)| *other == hash).count();
    let majority = group
        .iter()
        .map(|(_, hash)| *hash)
        .find(|hash| 2 * votes(*hash) > group.len());
    match majority {
        Some(hash) => group
            .iter()
            .filter(|(_, other)| *other != hash)
            .map(|(member, _)| *member)
            .collect(),
        None => vec![MemberId::default()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hashes(hashes: &[(u64, u32, i64)]) -> BTreeMap<MemberId, KeysHash> {
        let of = |(member, hash, compact): &(u64, u32, i64)| {
            (
                MemberId::new(*member),
                KeysHash {
                    hash: *hash,
                    compact_revision: Revision::new(*compact),
                },
            )
        };
        hashes.iter().map(of).collect()
    }

    fn wrong(list: &[(u64, u32, i64)]) -> Vec<u64> {
        differing(&hashes(list))
            .into_iter()
            .map(MemberId::get)
            .collect()
    }

    #[test]
    fn who_differs_from_most_is_wrong() {
        assert!(wrong(&[]).is_empty());
        assert!(wrong(&[(1, 5, 0)]).is_empty());
        assert!(wrong(&[(1, 5, 0), (2, 5, 0), (3, 5, 0)]).is_empty());
        assert_eq!(wrong(&[(1, 5, 0), (2, 6, 0), (3, 5, 0)]), [2]);
        assert_eq!(
            wrong(&[(1, 5, 0), (2, 6, 0), (3, 5, 0), (4, 7, 0), (5, 5, 0)]),
            [2, 4]
        );
    }

    #[test]
    fn without_a_majority_nobody_can_tell() {
        assert_eq!(wrong(&[(1, 5, 0), (2, 6, 0)]), [0]);
        assert_eq!(wrong(&[(1, 5, 0), (2, 6, 0), (3, 7, 0)]), [0]);
    }

    #[test]
    fn histories_that_begin_elsewhere_are_not_compared() {
        assert!(wrong(&[(1, 5, 10), (2, 6, 9), (3, 5, 10)]).is_empty());
    }
}
