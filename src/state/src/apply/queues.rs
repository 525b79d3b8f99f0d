//! Contenders by prefix, for the recipes: an index derived from the keys, because clients use the
//! same locks repeatedly.
//!
//! A queue is built by one scan when a recipe first needs its prefix, and is updated with every
//! event from then on. It can be dropped at any time, since it can be rebuilt. Which queues are in
//! memory never affects an outcome.

use std::sync::Arc;

use bytes::Bytes;
use model::{Event, EventKind, KeyRange, KeyValue, Rejection, Revision};
use recipes::{Contender, Queue};

use crate::ReadError;
use crate::apply::available_messages::{AvailableMessages, QUEUE_COST_MAX};
use crate::apply::discarded::Discarded;
use crate::apply::long_work::{LongWork, work_on};
use crate::apply::prefix_map::{PrefixMap, memory_of_key};
use crate::apply::queue_heads::QueueHeads;
use crate::apply::write_batch::WriteBatch;
use crate::budget::COST_MAX;
use crate::layers::ReadView;
use crate::read::range::cost;

/// Maximum number of queues in memory. Beyond it, those without contenders are dropped, and if that
/// is not enough, all.
const QUEUES_MAX: usize = 16_384;

/// Maximum [weight](weight_in_queue) of the keys of a queue. Clients can write any keys under a
/// prefix, and all writes wait while they are read.
pub(crate) const WAIT_QUEUE_WEIGHT_MAX: i64 = COST_MAX as i64;

/// A queue, and the [weight](weight_in_queue) of its keys.
#[derive(Debug, Default)]
pub(crate) struct WaitQueue {
    pub(crate) queue: Queue,
    pub(crate) weight: i64,
    /// Estimated memory of the queue in bytes.
    memory: usize,
}

/// The index of contenders.
#[derive(Debug)]
pub(crate) struct Queues {
    by_prefix: PrefixMap<WaitQueue>,
    discarded: Discarded,
    /// A key of each queue that the present command has built.
    built: Vec<Bytes>,
    /// The messages of work queues.
    pub(crate) messages: AvailableMessages,
    heads: Arc<QueueHeads>,
    /// Runs the scan of a long queue.
    pub(crate) long_work: LongWork,
}

impl Queues {
    /// An empty index. Readers find in `heads` when each queue got its first contender.
    pub(crate) const fn new(heads: Arc<QueueHeads>, long_work: LongWork) -> Self {
        let messages = AvailableMessages::new();
        Self {
            by_prefix: PrefixMap::new(),
            discarded: Discarded::new(),
            built: Vec::new(),
            messages,
            heads,
            long_work,
        }
    }

    /// The queue of a prefix before the command of `batch`. Refuses one that is heavier than
    /// `weight_max`, whether or not it is in memory.
    pub(crate) fn get(
        &mut self,
        batch: &WriteBatch<'_>,
        prefix: &Bytes,
        weight_max: i64,
    ) -> Result<&WaitQueue, ReadError> {
        if self.by_prefix.get(prefix).is_none() {
            let range = KeyRange::prefix(prefix.clone());
            let mut wait_queue = Ok(WaitQueue::default());
            work_on(
                scan_weight(batch.view(), &range),
                self.long_work,
                &mut || wait_queue = scan(batch, &range, weight_max),
            );
            let wait_queue = wait_queue?;
            self.discarded.free(wait_queue.queue.len());
            self.built.extend(
                wait_queue
                    .queue
                    .nth(wait_queue.queue.len() / 2)
                    .map(|contender| contender.key.clone()),
            );
            self.by_prefix.count_growth(wait_queue.memory);
            self.by_prefix.insert(prefix, wait_queue);
        }
        self.by_prefix.mark_as_used(prefix);
        self.by_prefix
            .get(prefix)
            .filter(|wait_queue| wait_queue.weight <= weight_max)
            .ok_or(Rejection::RequestTooLarge.into())
    }

    /// The available messages of a work queue before the command of `batch`. Refuses a queue beyond
    /// [`QUEUE_COST_MAX`] or beyond the command's budget. A queue has the same cost whether or not
    /// it is in memory.
    pub(crate) fn available_messages(
        &mut self,
        batch: &WriteBatch<'_>,
        messages: &Bytes,
        holds: &Bytes,
    ) -> Result<&Queue, ReadError> {
        let view = batch.view();
        let budget = batch.budget();
        let fits = |cost: usize| cost <= QUEUE_COST_MAX && cost < budget.left();
        if self.messages.get(messages, holds).is_none() {
            let ranges = [messages, holds].map(|prefix| KeyRange::prefix(prefix.clone()));
            // The whole blocks are a part of the ranges, so the index would be too large too.
            if !fits(
                ranges
                    .iter()
                    .map(|range| view.shared.key_counts.read().size_within(range).units())
                    .sum(),
            ) {
                return Err(Rejection::RequestTooLarge.into());
            }
            let keys = ranges.map(|range| scan_weight(view, &range));
            let mut built = Ok(());
            let build = &mut || built = self.messages.build(view, messages, holds);
            work_on(keys.iter().sum(), self.long_work, build);
            built?;
        }
        self.messages.mark_as_used(messages);
        let (available, cost) = self.messages.get(messages, holds).expect("it was built");
        if !fits(cost) {
            return Err(Rejection::RequestTooLarge.into());
        }
        budget.spend(cost);
        Ok(available)
    }

    /// Updates all indexes by the events of a command that was proposed at `now_ms`.
    pub(crate) fn follow_change(&mut self, events: &[Event], now_ms: u64) {
        self.by_prefix.begin_change(events.len());
        self.messages.begin_change(events.len());
        for event in events {
            self.follow(event, now_ms);
            self.messages.follow(event);
        }
        // The next command builds its queues with the usual maxima.
        self.by_prefix.begin_change(0);
    }

    /// Updates the queues by an event of a command that was proposed at `now_ms`.
    fn follow(&mut self, event: &Event, now_ms: u64) {
        self.discarded.free_for(event);
        if self.by_prefix.is_empty() {
            return;
        }
        let key = &event.kv.key;
        let created = event
            .previous
            .as_ref()
            .map(|previous| previous.create_revision);
        let heads = Arc::clone(&self.heads);
        let first = |queue: &Queue| queue.head().map(|first| first.create_revision);
        self.by_prefix.count_growth(memory_of_key(key));
        self.for_each_prefix_of(
            key,
            |prefix,
             WaitQueue {
                 queue,
                 weight,
                 memory,
             }| {
                *weight -= event.previous.as_ref().map_or(0, weight_in_queue);
                *memory = memory
                    .saturating_sub(event.previous.as_ref().map_or(0, |_| memory_of_key(key)));
                let before = first(queue);
                match event.kind {
                    EventKind::Put => {
                        *weight += weight_in_queue(&event.kv);
                        *memory += memory_of_key(key);
                        queue.join(&event.kv);
                    }
                    EventKind::Delete => queue.remove(created.unwrap_or(Revision::ZERO), key),
                }
                let now = first(queue);
                if now != before {
                    heads.change(prefix, now, now_ms);
                }
            },
        );
    }

    /// Visits the queues in which `key` contends, and drops some if there are too many.
    fn for_each_prefix_of(&mut self, key: &Bytes, visit: impl FnMut(&Bytes, &mut WaitQueue)) {
        let removed = self.by_prefix.visit(key, visit);
        self.discard(removed);
    }

    fn discard(&mut self, removed: Vec<(Bytes, WaitQueue)>) {
        for (prefix, wait_queue) in removed {
            self.discarded.add(wait_queue.queue.into_contenders());
            self.heads.change(&prefix, None, 0);
        }
    }

    /// Drops queues if they use too much memory, or if there are too many, in total or with the
    /// same keys. A command pays once for each queue, so the queues stay until its end.
    pub(crate) fn end_command(&mut self) {
        while let Some(key) = self.built.pop() {
            self.for_each_prefix_of(&key, |_, _| {});
        }
        let evicted = self.by_prefix.evict(|wait_queue| wait_queue.memory);
        self.discard(evicted);
        self.messages.evict();
        if self.by_prefix.len() >= QUEUES_MAX {
            self.by_prefix
                .retain(|wait_queue| !wait_queue.queue.is_empty());
        }
        if self.by_prefix.len() >= QUEUES_MAX {
            self.discarded.add(
                self.by_prefix
                    .take_all()
                    .flat_map(|wait_queue| wait_queue.queue.into_contenders()),
            );
            self.heads.clear();
        }
    }
}

/// The weight of a key in a wait queue: the [cost] of reading it. It is at least the key's
/// [weight](crate::DataSize::weight) in estimates.
fn weight_in_queue(kv: &KeyValue) -> i64 {
    cost(kv) as i64
}

/// Approximate weight of the keys and the garbage in a range.
pub(crate) fn scan_weight(view: &ReadView, range: &KeyRange) -> i64 {
    let live = view.shared.key_counts.read().size_within(range).weight();
    live + view.shared.garbage_within(range)
}

/// The contenders before the command of `batch`, unless they are heavier than `weight_max`.
fn scan(batch: &WriteBatch<'_>, range: &KeyRange, weight_max: i64) -> Result<WaitQueue, ReadError> {
    // The whole blocks are a part of the range, so the scan would refuse it too.
    if batch
        .view()
        .shared
        .key_counts
        .read()
        .size_within(range)
        .weight()
        > weight_max
    {
        return Err(Rejection::RequestTooLarge.into());
    }
    let mut contenders = Vec::new();
    let mut weight = 0;
    let mut memory = 0;
    for found in batch.scan_wait_queue(range) {
        let kv = found?.into_kv()?;
        weight += weight_in_queue(&kv);
        if weight > weight_max {
            return Err(Rejection::RequestTooLarge.into());
        }
        memory += memory_of_key(&kv.key);
        contenders.push(Contender::of(&kv));
    }
    Ok(WaitQueue {
        queue: contenders.into(),
        weight,
        memory,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::prefix_map::MEMORY_BYTES_MAX;

    #[test]
    fn a_queue_that_outgrows_the_memory_is_dropped_at_the_end_of_a_command() {
        let mut queues = Queues::new(Arc::default(), |work| work());
        queues.by_prefix.insert(b"a/", WaitQueue::default());
        let fitting = MEMORY_BYTES_MAX / memory_of_key(b"a/00000");
        for (numbers, is_kept) in [(0..fitting, true), (fitting..2 * fitting, false)] {
            let kv = |number| KeyValue {
                key: format!("a/{number:05}").into(),
                ..KeyValue::default()
            };
            let events: Vec<_> = numbers
                .map(|number| Event {
                    kind: EventKind::Put,
                    kv: kv(number),
                    previous: None,
                })
                .collect();
            queues.follow_change(&events, 0);
            queues.end_command();
            assert_eq!(
                (
                    queues.by_prefix.get(b"a/").is_some(),
                    queues.heads.is_followed(b"a/")
                ),
                (is_kept, is_kept)
            );
        }
    }
}
