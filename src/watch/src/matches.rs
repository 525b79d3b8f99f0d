//! Collects which events of a change match which watchers.

use std::sync::Arc;

use model::Event;

use crate::message::Selection;

/// Pairs of a receiver and the index of an event in its change. The hub keeps this list between
/// changes, to reuse its memory.
pub(crate) type Matches<K> = Vec<(K, u32)>;

/// One selection of `events` for each receiver.
pub(crate) fn selections<K: Copy + Ord>(
    matches: &mut Matches<K>,
    events: &Arc<[Event]>,
) -> impl Iterator<Item = (K, Selection)> {
    // With a single event, each receiver occurs once.
    if events.len() > 1 {
        matches.sort_unstable();
    }
    let of_receivers = matches.chunk_by(|a, b| a.0 == b.0);
    of_receivers.filter_map(|chunk| {
        let indexes = chunk.iter().map(|&(_, index)| index).collect();
        Some((chunk[0].0, Selection::new(events, indexes)?))
    })
}
