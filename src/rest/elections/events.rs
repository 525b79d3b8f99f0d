//! The event stream of an election: its leader, the leader's value, and the waiting candidates.
//!
//! Each event comes from the keys of one revision, so an event never names a leader that did not lead. The absence of a leader is an event too.

use axum::response::Response;
use bytes::Bytes;
use model::Revision;
use node::Keys;
use recipes::sync::Ranking;
use serde::Serialize;
use utoipa::ToSchema;

use crate::elections::candidate::{Candidate, Leader, ranking, waiting_candidates};
use crate::elections::candidates;
use crate::events::framing::Frame;
use crate::events::resource_stream::ResourceEvents;
use crate::events::subscription::Subscription;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::resource::Resource;
use crate::state::Rest;

/// The changed list of waiting candidates.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Candidates {
    /// Waiting candidates in the order in which they will lead; at most 1000 of them, and fewer if their values are large.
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
pub(crate) async fn follow(election: Resource, subscription: Subscription) -> Result<Response, Problem> {
    let caller = subscription.caller.clone();
    subscription.stream(election.prefix(), ElectionEvents { caller, election, leader: None, waiting: Vec::new() }).await
}

/// The election, and the state that was sent last.
struct ElectionEvents {
    caller: Caller,
    election: Resource,
    /// Token of the leader, and revision of its value.
    leader: Option<(Revision, Revision)>,
    /// Keys of the waiting candidates, in their order.
    waiting: Vec<Bytes>,
}

fn about_leader(ranking: &Ranking) -> Option<(Revision, Revision)> {
    Some((ranking.term?, ranking.line.first()?.mod_revision))
}

fn keys_of_waiting(ranking: &Ranking) -> Vec<Bytes> {
    waiting_candidates(ranking).iter().map(|kv| kv.key.clone()).collect()
}

impl ElectionEvents {
    async fn leader(&self, rest: &Rest, name: &'static str, ranking: &Ranking, revision: Revision) -> Frame {
        match Leader::of(rest.at(&self.caller, revision), &self.election, ranking).await {
            Some(leader) => Frame::event(name, &leader),
            None => Frame::event("no-leader", &NoLeader { revision: revision.get() }),
        }
    }

    async fn candidates(&self, rest: &Rest, ranking: &Ranking, revision: Revision) -> Frame {
        let candidates = candidates(rest, &self.caller, &self.election, ranking).await;
        let waiting = waiting_candidates(ranking).len();
        Frame::event("candidates", &Candidates { candidates, waiting, revision: revision.get() })
    }
}

impl ResourceEvents for ElectionEvents {
    async fn snapshot(&mut self, rest: &Rest, keys: &Keys) -> Vec<Frame> {
        self.resume_from(keys);
        let ranking = ranking(&self.election, keys.iter());
        let leader = self.leader(rest, "leader", &ranking, keys.revision()).await;
        vec![leader, self.candidates(rest, &ranking, keys.revision()).await]
    }

    async fn changes(&mut self, rest: &Rest, keys: &Keys) -> Vec<Frame> {
        let ranking = ranking(&self.election, keys.iter());
        let (leader, waiting) = (about_leader(&ranking), keys_of_waiting(&ranking));
        let token = |leader: Option<(Revision, Revision)>| leader.map(|(token, _)| token);
        let mut frames = Vec::new();
        if token(leader) != token(self.leader) {
            frames.push(self.leader(rest, "leader", &ranking, keys.revision()).await);
        } else if leader != self.leader {
            frames.push(self.leader(rest, "proclaimed", &ranking, keys.revision()).await);
        }
        if waiting != self.waiting {
            frames.push(self.candidates(rest, &ranking, keys.revision()).await);
        }
        (self.leader, self.waiting) = (leader, waiting);
        frames
    }

    fn resume_from(&mut self, keys: &Keys) {
        let ranking = ranking(&self.election, keys.iter());
        (self.leader, self.waiting) = (about_leader(&ranking), keys_of_waiting(&ranking));
    }
}
