//! Sends probes that measure how long the cluster went without accepting writes.
//!
//! A probe is a small write. We send one every few milliseconds, to each member in turn, unless
//! that member still has several to answer.

use std::sync::Arc;
use std::time::Duration;

use testkit::checker::history::{Outcome, Record, Request};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::super::client::{Client, Failover};
use super::writers::put;
use super::{Recorded, Shared};

/// Each probe writes its own key under this prefix.
pub(crate) const PREFIX: &str = "probe/";

const EVERY: Duration = Duration::from_millis(10);

/// The number of concurrent writers in a flood.
const FLOOD_WIDTH: u64 = 64;

/// The number of distinct keys that a flood cycles through.
const FLOOD_KEYS: u64 = 500;

const LARGE_VALUES: u64 = 16;
const LARGE_BYTES: usize = 512 * 1024;

/// The maximum number of probes in flight to one member. Without a low limit, probes would queue
/// up on a machine that can't keep pace with them, until every one of them timed out.
const IN_FLIGHT_MAX: usize = 4;

pub(super) async fn probe(shared: Arc<Shared>) -> Recorded {
    let members: Vec<(Client, Arc<Semaphore>)> = (0..shared.urls.len())
        .map(|number| Client::new(&shared.urls, number, Failover::Stays, shared.clock))
        .map(|client| (client, Arc::new(Semaphore::new(IN_FLIGHT_MAX))))
        .collect();
    let mut probes = JoinSet::new();
    let mut ticks = tokio::time::interval(EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for (count, (client, permits)) in members.iter().cycle().enumerate() {
        ticks.tick().await;
        if shared.is_over() {
            break;
        }
        let Ok(permit) = permits.clone().try_acquire_owned() else {
            continue;
        };
        let mut client = client.clone();
        let request = Request::one(put(&format!("{PREFIX}{count}"), shared.value()));
        let responded = shared.clone();
        probes.spawn(async move {
            let record = client.send_request(request).await;
            drop(permit);
            if matches!(record.outcome, Outcome::Completed(_)) {
                responded.completed.send_modify(|count| *count += 1);
            }
            record
        });
    }
    Recorded {
        records: probes.join_all().await,
        ..Recorded::default()
    }
}

/// Sends `writes` puts as fast as the members respond to them.
pub(super) async fn flood(shared: &Arc<Shared>, writes: u64) -> Vec<Record> {
    let mut writers = JoinSet::new();
    for number in 0..FLOOD_WIDTH {
        let shared = shared.clone();
        let at = usize::try_from(number).expect("a small number");
        let mut client = Client::new(&shared.urls, at, Failover::NextMember, shared.clock);
        writers.spawn(async move {
            let mut records = Vec::new();
            for count in
                (number..writes).step_by(usize::try_from(FLOOD_WIDTH).expect("a small number"))
            {
                let key = format!("flood/{}", count % FLOOD_KEYS);
                records.push(
                    client
                        .send_request(Request::one(put(&key, shared.value())))
                        .await,
                );
            }
            records
        });
    }
    writers.join_all().await.into_iter().flatten().collect()
}

/// Writes a few large values, one after another.
pub(super) async fn flood_large(shared: &Arc<Shared>) -> Vec<Record> {
    let mut client = Client::new(&shared.urls, 0, Failover::NextMember, shared.clock);
    let mut records = Vec::new();
    for count in 0..LARGE_VALUES {
        let value = shared.value() + &"-".repeat(LARGE_BYTES);
        records.push(
            client
                .send_request(Request::one(put(&format!("large/{count}"), value)))
                .await,
        );
    }
    records
}
