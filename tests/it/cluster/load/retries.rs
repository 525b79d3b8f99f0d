//! A client that repeats each write at the next member until it is acknowledged. The time of such a
//! write shows how long a client with retries waits during a failure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use testkit::checker::history::{History, Instant, Op, Outcome, Request};

use super::super::client::{Client, Failover};
use super::writers::put;
use super::{Recorded, Shared};

/// Prefix of its keys. Each write has a number, and each attempt its own key below that.
const PREFIX: &str = "retries/";

/// Milliseconds between writes, and between attempts.
const PAUSE_MS: u64 = 20;

pub(super) async fn retry_writes(shared: Arc<Shared>) -> Recorded {
    let mut client = Client::new(&shared.urls, 0, Failover::NextMember, shared.clock);
    let mut recorded = Recorded::default();
    for write in 0.. {
        for attempt in 0.. {
            if shared.is_over() {
                return recorded;
            }
            let key = format!("{PREFIX}{write}/{attempt}");
            let record = client
                .send_request(Request::one(put(&key, shared.value())))
                .await;
            let responded = matches!(record.outcome, Outcome::Completed(_));
            recorded.records.push(record);
            shared.pause(PAUSE_MS).await;
            if responded {
                break;
            }
        }
    }
    recorded
}

/// Returns the longest time from the first attempt of a write to its response.
pub(crate) fn longest(history: &History) -> Duration {
    let mut times: BTreeMap<&str, (Instant, Instant)> = BTreeMap::new();
    for record in &history.records {
        let Some(Op::Put { key, .. }) = record.request.then.first() else {
            continue;
        };
        let Some((write, _)) = key
            .strip_prefix(PREFIX)
            .and_then(|rest| rest.split_once('/'))
        else {
            continue;
        };
        let time = times
            .entry(write)
            .or_insert((record.called, record.returned));
        *time = (time.0.min(record.called), time.1.max(record.returned));
    }
    Duration::from_micros(
        times
            .values()
            .map(|(called, returned)| returned - called)
            .max()
            .unwrap_or(u64::MAX),
    )
}
