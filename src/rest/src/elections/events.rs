//! The event stream of an election: its leader, the leader's value, and the waiting candidates.
//!
//! Each event comes from the keys of one revision, so an event never names a leader that did not
//! lead. The absence of a leader is an event too.

use axum::response::Response;
use bytes::Bytes;
use model::Revision;
use node::Keys;
use recipes::ResourceKind;
use recipes::sync::Ranking;
use serde::Serialize;
use utoipa::ToSchema;

use crate::elections::candidate::{Candidate, Leader, ranking, waiting_candidates};
use crate::elections::{CANDIDATES_MAX, candidates};
use crate::events::framing::Frame;
use crate::events::line_front::LineFront;
use crate::events::resource_stream::ResourceEvents;
use crate::events::subscription::Subscription;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::resource::Resource;
use crate::state::Rest;

/// The changed list of waiting candidates.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Candidates {
    /// Waiting candidates in the order in which they will lead; at most 1000 of them, and fewer if
    /// their values are large.
    pub(crate) candidates: Vec<Candidate>,
    /// Number of waiting candidates.
    pub(crate) waiting: usize,
    /// Store revision of this event.
    pub(crate) revision: i64,
}

/// The election has no leader.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct NoLeader {
    /// Store revision of this event.
    pub(crate) revision: i64,
}

/// Streams the events of an election.
pub(crate) async fn follow(
    election: Resource,
    subscription: Subscription,
) -> Result<Response, Problem> {
    let caller = subscription.caller.clone();
    let prefix = election.prefix();
    let front = LineFront::default();
    subscription
        .stream(
            prefix,
            ElectionEvents {
                caller,
                election,
                front,
                leader: None,
                waiting: Waiting::default(),
            },
        )
        .await
}

/// The election, and the state that was sent last.
struct ElectionEvents {
    caller: Caller,
    election: Resource,
    front: LineFront,
    /// Token of the leader, and revision of its value.
    leader: Option<(Revision, Revision)>,
    waiting: Waiting,
}

/// The waiting candidates, for comparisons.
#[derive(Debug, Default, PartialEq, Eq)]
struct Waiting {
    /// Keys of those that events can show, in their order.
    shown: Vec<Bytes>,
    count: usize,
}

fn about_leader(ranking: &Ranking) -> Option<(Revision, Revision)> {
    Some((ranking.term?, ranking.line.first()?.mod_revision))
}

impl ElectionEvents {
    /// The ranking, at least as far as events show it, and the waiting candidates.
    fn rank(&mut self, keys: &Keys) -> (Ranking, Waiting) {
        let (ranking, count) = if self.election.kind == ResourceKind::PriorityElections {
            let ranking = ranking(&self.election, keys.iter());
            let count = waiting_candidates(&ranking).len();
            (ranking, count)
        } else {
            let front = self.front.first(keys, 1 + CANDIDATES_MAX);
            (
                ranking(&self.election, front.into_iter()),
                keys.len().saturating_sub(1),
            )
        };
        let shown = waiting_candidates(&ranking)
            .iter()
            .take(CANDIDATES_MAX)
            .map(|kv| kv.key.clone())
            .collect();
        (ranking, Waiting { shown, count })
    }

    async fn leader(
        &self,
        rest: &Rest,
        name: &'static str,
        ranking: &Ranking,
        revision: Revision,
    ) -> Frame {
        match Leader::of(rest.at(&self.caller, revision), &self.election, ranking).await {
            Some(leader) => Frame::event(name, &leader),
            None => Frame::event(
                "no-leader",
                &NoLeader {
                    revision: revision.get(),
                },
            ),
        }
    }

    async fn candidates(
        &self,
        rest: &Rest,
        ranking: &Ranking,
        waiting: usize,
        revision: Revision,
    ) -> Frame {
        let candidates = candidates(rest, &self.caller, &self.election, ranking).await;
        Frame::event(
            "candidates",
            &Candidates {
                candidates,
                waiting,
                revision: revision.get(),
            },
        )
    }
}

impl ResourceEvents for ElectionEvents {
    async fn snapshot(&mut self, rest: &Rest, keys: &Keys) -> Vec<Frame> {
        let (ranking, waiting) = self.rank(keys);
        (self.leader, self.waiting) = (about_leader(&ranking), waiting);
        let leader = self.leader(rest, "leader", &ranking, keys.revision()).await;
        vec![
            leader,
            self.candidates(rest, &ranking, self.waiting.count, keys.revision())
                .await,
        ]
    }

    async fn changes(&mut self, rest: &Rest, keys: &Keys) -> Vec<Frame> {
        let (ranking, waiting) = self.rank(keys);
        let leader = about_leader(&ranking);
        let token = |leader: Option<(Revision, Revision)>| leader.map(|(token, _)| token);
        let mut frames = Vec::new();
        if token(leader) != token(self.leader) {
            frames.push(self.leader(rest, "leader", &ranking, keys.revision()).await);
        } else if leader != self.leader {
            frames.push(
                self.leader(rest, "proclaimed", &ranking, keys.revision())
                    .await,
            );
        }
        if waiting != self.waiting {
            frames.push(
                self.candidates(rest, &ranking, waiting.count, keys.revision())
                    .await,
            );
        }
        (self.leader, self.waiting) = (leader, waiting);
        frames
    }

    fn resume_from(&mut self, keys: &Keys) {
        let (ranking, waiting) = self.rank(keys);
        (self.leader, self.waiting) = (about_leader(&ranking), waiting);
    }
}
