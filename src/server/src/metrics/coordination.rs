//! Reports metrics for the recipes.
//!
//! The cluster-wide metrics have the same value on every member, so don't sum them across members.

use std::collections::BTreeMap;
use std::fmt;

use coordination::{ClientsBehind, Coordinator, history};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use recipes::config::RolloutState;

use super::encode::{
    counter, counter_sample, family, gauge, gauge_sample, histogram, read, signed,
};
use super::namespace_labels::{NamespaceLabel, NamespaceLabels};

#[derive(Debug)]
pub(super) struct CoordinationCollector {
    pub(super) coordinator: Coordinator,
    pub(super) namespaces: NamespaceLabels,
    /// We total the lost claims by label rather than by name. Otherwise, `_other` would go down
    /// when a namespace got a label of its own.
    pub(super) lost_claims: Mutex<BTreeMap<(NamespaceLabel, &'static str), u64>>,
}

impl CoordinationCollector {
    fn encode_lost_claims(&self, encoder: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let mut totals = self.lost_claims.lock();
        // Start with some rows so that the metric exists even when nothing has been lost.
        for cause in history::LOSS_CAUSES {
            totals.entry((NamespaceLabel::Other, cause)).or_default();
        }
        for ((name, cause), count) in history::take_loss_counts(&self.coordinator) {
            let label = self.namespaces.of_resource(&name);
            *totals.entry((label, cause)).or_default() += count;
        }
        let rows = totals.iter().map(|((label, cause), count)| {
            let namespace = self.namespaces.text(*label);
            ([("namespace", namespace), ("cause", cause)], *count)
        });
        family(
            encoder,
            (
                "quorate_claims_lost",
                "Total number of times a holder lost a lock or a leader lost an election while \
                 this member was the Raft leader, by namespace and cause.",
                MetricType::Counter,
            ),
            rows,
            counter_sample,
        )
    }

    fn encode_contended_holds(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
    ) -> Result<(), fmt::Error> {
        // Start with one row so that the metric exists even when no lock has waiters.
        let mut oldest = BTreeMap::from([(NamespaceLabel::Other, 0)]);
        for (name, seconds) in history::contended_hold_seconds(&self.coordinator) {
            let known = oldest
                .entry(self.namespaces.of_resource(&name))
                .or_default();
            *known = seconds.max(*known);
        }
        family(
            encoder,
            (
                "quorate_lock_contended_hold_seconds",
                "Longest time that any lock with waiters has been held, in seconds. Reported \
                 cluster-wide, by namespace.",
                MetricType::Gauge,
            ),
            oldest
                .into_iter()
                .map(|(label, seconds)| ([("namespace", self.namespaces.text(label))], seconds)),
            gauge_sample,
        )
    }

    fn encode_clients_behind(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        counts: &BTreeMap<String, ClientsBehind>,
    ) -> Result<(), fmt::Error> {
        // Start with one row so that the metric exists even when no client is behind.
        let mut sums = BTreeMap::from([(NamespaceLabel::Other, ClientsBehind::default())]);
        for (name, behind) in counts {
            let sum = sums.entry(self.namespaces.of_resource(name)).or_default();
            sum.failed += behind.failed;
            sum.outdated += behind.outdated;
        }
        let rows = sums.into_iter().flat_map(|(label, sum)| {
            let namespace = self.namespaces.text(label);
            [("failed", sum.failed), ("outdated", sum.outdated)]
                .map(|(state, count)| ([("namespace", namespace), ("state", state)], count))
        });
        family(
            encoder,
            (
                "quorate_config_clients_behind",
                "Number of configuration clients that aren't running their assigned release. \
                 Reported cluster-wide, by namespace and state.",
                MetricType::Gauge,
            ),
            rows,
            gauge_sample,
        )
    }
}

impl Collector for CoordinationCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let measured = self.coordinator.metrics();
        let in_use = self.coordinator.handle().in_use();
        let census = measured.census.counts();
        let queues = census.queues;
        for (name, help, value) in [
            (
                "quorate_sessions",
                "Number of open sessions in the cluster.",
                in_use.sessions,
            ),
            (
                "quorate_locks_held",
                "Number of locks and semaphores currently held in the cluster.",
                in_use.locks,
            ),
            (
                "quorate_elections",
                "Number of elections in the cluster that currently have a leader.",
                in_use.elections,
            ),
            (
                "quorate_claims_waiting",
                "Number of lock claims and election candidacies that this member's clients are \
                 waiting on.",
                read(&measured.claims_waiting),
            ),
            (
                "quorate_queue_messages",
                "Number of messages across all queues in the cluster, excluding dead letters.",
                queues.messages,
            ),
            (
                "quorate_queue_longest_messages",
                "Number of messages in the cluster's longest queue.",
                queues.longest,
            ),
            (
                "quorate_queue_dead_letters",
                "Number of dead-letter messages across all queues in the cluster.",
                queues.dead_letters,
            ),
        ] {
            gauge(&mut encoder, name, help, signed(value))?;
        }
        self.encode_contended_holds(&mut encoder)?;
        self.encode_lost_claims(&mut encoder)?;
        self.encode_clients_behind(&mut encoder, &census.clients_behind)?;
        counter(
            &mut encoder,
            "quorate_schedule_skipped_ticks",
            "Total number of scheduled runs skipped or abandoned while this member was the leader.",
            read(&measured.ticks_skipped),
        )?;
        let help = "How long this member's clients waited to acquire a lock or win an election, \
             in seconds.";
        histogram(
            &mut encoder,
            "quorate_claim_wait_seconds",
            help,
            &measured.claim_waits.counts(),
        )?;
        let help = "Total number of times a rollout in the cluster has entered each state since \
             this member started.";
        let rows = RolloutState::ALL
            .into_iter()
            .zip(&self.coordinator.handle().metrics().rollouts);
        let rows = rows.map(|(state, count)| ([("state", state.name().to_owned())], read(count)));
        family(
            &mut encoder,
            ("quorate_config_rollouts", help, MetricType::Counter),
            rows,
            counter_sample,
        )
    }
}
