//! Reports the memory and connections that clients are using, and how many requests each limit has
//! rejected.

use std::fmt;
use std::sync::Arc;

use admission::{Limit, MemoryAccount, Purpose};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use super::encode::{counter, counter_sample, family, gauge, gauge_sample, signed};
use crate::connection::account::Accounts;
use crate::connection::admission::Usage;

#[derive(Debug)]
pub(super) struct LimitsCollector(pub(super) Arc<Accounts>);

impl Collector for LimitsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Accounts {
            member,
            limit_rejections,
            stalled_readers,
            connections,
        } = &*self.0;
        let connections = connections.usage();
        encode_connections(&mut encoder, connections)?;
        let by_purpose = |bytes: fn(&MemoryAccount, Purpose) -> usize| {
            Purpose::ALL
                .map(|purpose| ([("purpose", purpose.name())], bytes(member, purpose) as u64))
        };
        family(
            &mut encoder,
            (
                "quorate_client_memory_bytes",
                "Memory currently used to serve clients, in bytes.",
                MetricType::Gauge,
            ),
            by_purpose(MemoryAccount::used),
            gauge_sample,
        )?;
        family(
            &mut encoder,
            (
                "quorate_client_memory_limit_bytes",
                "Maximum memory available to all clients combined, in bytes.",
                MetricType::Gauge,
            ),
            by_purpose(MemoryAccount::bytes_max),
            gauge_sample,
        )?;
        family(
            &mut encoder,
            (
                "quorate_limit_refusals",
                "Total number of requests rejected for exceeding a limit.",
                MetricType::Counter,
            ),
            Limit::ALL.map(|limit| {
                let mut count = limit_rejections.count(limit);
                if limit == Limit::Connections {
                    count += connections.rejected;
                }
                ([("limit", limit.info().name)], count)
            }),
            counter_sample,
        )?;
        counter(
            &mut encoder,
            "quorate_stalled_responses_ended",
            "Total number of responses and streams closed to free memory because the client \
             wasn't reading them.",
            stalled_readers.ended.get(),
        )
    }
}

fn encode_connections(encoder: &mut DescriptorEncoder<'_>, usage: Usage) -> fmt::Result {
    [
        (
            "quorate_client_connections",
            "Number of open client connections.",
            usage.open,
        ),
        (
            "quorate_client_connections_limit",
            "Maximum number of client connections, given the member's flags, memory, and open \
             file limit.",
            usage.open_max,
        ),
        (
            "quorate_client_stream_connections",
            "Number of client connections that carry a stream or a waiting request.",
            usage.pinned,
        ),
        (
            "quorate_client_stream_connections_limit",
            "Maximum number of client connections that can carry a stream or a waiting request.",
            usage.pinned_max,
        ),
    ]
    .into_iter()
    .try_for_each(|(name, help, value)| gauge(encoder, name, help, signed(value)))
}
