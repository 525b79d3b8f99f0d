//! Merges the members' records of losses.
//!
//! Every member derives the same loss from the same event, so a loss is identified by its position.
//! A member that doesn't respond is simply left out, which can only shorten the period that we
//! report as complete.

use std::collections::BTreeMap;

use bytes::Bytes;
use consensus::LossSource;
use model::{CodecError, Revision, Wire};

use crate::coordinator::Coordinator;
use crate::history::coverage;
use crate::history::hold::Loss;
use crate::history::losses::{Query, Response};
use crate::history::recorder::Recorded;

/// The members' combined response to a query.
#[derive(Debug)]
pub(super) struct Merged {
    /// The matching losses, newest first. There may be more than the query's limit.
    pub(super) losses: Vec<Loss>,
    /// Whether there are older matches.
    pub(super) is_cut_short: bool,
    /// The members have a record of every loss after this time.
    pub(super) complete_since_ms: u64,
}

/// Asks every member, including this one, whose history must have reached `revision`.
pub(super) async fn gather(coordinator: &Coordinator, query: &Query, revision: Revision) -> Merged {
    let shared = &coordinator.shared;
    let own = shared.history.losses.lock().respond(query);
    let others = shared.member.losses_of_others(query.encode()).await;
    let responses = others.into_iter().flat_map(Response::decode).chain([own]);
    let now_ms = coordinator.handle().wall_clock_ms();
    merge(responses.collect(), revision, now_ms)
}

fn merge(responses: Vec<Response>, revision: Revision, now_ms: u64) -> Merged {
    // Past the end of a response that was cut short, we'd miss losses that only its member knows.
    let cut_short = responses.iter().filter(|response| response.is_cut_short);
    let ends = cut_short.filter_map(|response| response.losses.last());
    let oldest = ends.map(|loss| loss.position).max();
    let mut by_position = BTreeMap::new();
    let mut spans = Vec::new();
    let mut evicted_ms = 0;
    for response in responses {
        spans.extend(response.spans);
        evicted_ms = response.evicted_ms.max(evicted_ms);
        for loss in response.losses {
            let copy = loss.hold.clone();
            let known = &mut by_position.entry(loss.position).or_insert(loss).hold;
            // A member that restarted during the hold may not know when it began, or whose it was.
            known.since_ms = known.since_ms.or(copy.since_ms);
            known.name = known.name.take().or(copy.name);
            known.owner = known.owner.take().or(copy.owner);
        }
    }
    let newest = by_position.into_values().rev();
    let covered_ms = coverage::complete_since_ms(spans, revision).unwrap_or(now_ms);
    Merged {
        losses: newest
            .take_while(|loss| Some(loss.position) >= oldest)
            .collect(),
        is_cut_short: oldest.is_some(),
        complete_since_ms: covered_ms.max(evicted_ms),
    }
}

impl LossSource for Recorded {
    fn answer(&self, query: Bytes) -> Result<Bytes, CodecError> {
        let query = Query::decode(query)?;
        let response = self.losses.lock().respond(&query);
        Ok(response.encode())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::coverage::Span;
    use crate::history::losses::tests::loss;

    fn response(times: &[u32]) -> Response {
        Response {
            losses: times.iter().map(|at| loss("a", *at)).collect(),
            ..Response::default()
        }
    }

    #[test]
    fn merge_stops_where_a_response_was_cut_short() {
        let mut cut_short = response(&[8, 7, 6]);
        cut_short.is_cut_short = true;
        cut_short.losses[1].hold.since_ms = Some(3);
        let merged = merge(vec![response(&[9, 7, 2]), cut_short], Revision::ZERO, 0);
        let times = |loss: &Loss| (loss.hold.since_ms, loss.hold.until_ms());
        assert_eq!(
            merged.losses.iter().map(times).collect::<Vec<_>>(),
            [(None, 9), (None, 8), (Some(3), 7), (None, 6)]
        );
        assert!(merged.is_cut_short);
    }

    #[test]
    fn holder_is_named_if_any_member_knows_the_name() {
        let (mut unnamed, mut named) = (response(&[1]), response(&[1]));
        unnamed.losses[0].hold.name = None;
        named.losses[0].hold.name = Some("worker".into());
        let merged = merge(vec![unnamed, named], Revision::ZERO, 0);
        assert_eq!(merged.losses[0].hold.name.as_deref(), Some("worker"));
    }

    #[test]
    fn record_is_only_complete_since_the_last_eviction() {
        let revision = Revision::new(9);
        let since = |evicted_ms, through| {
            let span = Span {
                after: Revision::FIRST,
                through,
                since_ms: 10,
            };
            let response = Response {
                evicted_ms,
                spans: vec![span],
                ..Response::default()
            };
            merge(vec![response], revision, 99).complete_since_ms
        };
        assert_eq!((since(0, revision), since(50, revision)), (10, 50));
        assert_eq!(since(50, Revision::FIRST), 99);
    }
}
