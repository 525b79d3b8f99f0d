//! Publishes releases and waits for every subscriber to receive them.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{Method, StatusCode};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::subscriber::{Route, Subscriber};
use crate::connection::{Endpoint, Rest};
use crate::load::Latencies;
use crate::sample::Failure;
use crate::scenarios::lock::unexpected;

const RELEASES: &str = "/v1/configs/bench/prod/releases";
/// The size of each item in the large config.
const ITEM_BYTES: usize = 64 * 1024;
/// How long it may take for all subscribers to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a release may take to reach all subscribers.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Publishes a config to its subscribers. Dropping the publisher stops them.
pub(super) struct Publisher {
    rest: Rest,
    /// The version of the latest release.
    version: u64,
    subscribers: JoinSet<Result<Infallible, Failure>>,
    deliveries: Arc<Deliveries>,
}

/// Counts and times deliveries. All subscribers share this.
struct Deliveries {
    /// When we sent the request for the latest release.
    released: Mutex<Instant>,
    latencies: Latencies,
    /// Gets one permit for each delivery, including the initial one at the start of a stream.
    received: Semaphore,
}

impl Publisher {
    /// Creates the config by publishing its first release.
    pub(super) async fn open(endpoint: &Endpoint) -> Result<Self, Failure> {
        let mut publisher = Self {
            rest: Rest::open(endpoint).await?,
            version: 0,
            subscribers: JoinSet::new(),
            deliveries: Arc::new(Deliveries {
                released: Mutex::new(Instant::now()),
                latencies: Latencies::new(),
                received: Semaphore::new(0),
            }),
        };
        publisher.publish().await?;
        Ok(publisher)
    }

    /// Adds items to the config, with a total size of `bytes`.
    pub(super) async fn grow(&mut self, bytes: usize) -> Result<(), Failure> {
        let value = "v".repeat(ITEM_BYTES);
        for number in 0..bytes.div_ceil(ITEM_BYTES) {
            self.release(&format!(r#""item-{number}":"{value}""#))
                .await?;
        }
        Ok(())
    }

    /// Starts one subscriber per route, with at most `connecting_max` of them connecting at a time.
    /// Returns once they all have the latest release.
    pub(super) async fn add_subscribers(
        &mut self,
        routes: Vec<Route>,
        connecting_max: usize,
    ) -> Result<(), Failure> {
        let count = routes.len();
        let connecting = Arc::new(Semaphore::new(connecting_max));
        for route in routes {
            let connecting = Arc::clone(&connecting);
            let deliveries = Arc::clone(&self.deliveries);
            self.subscribers
                .spawn(subscribe(route, self.version, connecting, deliveries));
        }
        self.delivered(count, CONNECT_TIMEOUT).await
    }

    pub(super) async fn end_subscribers(&mut self) {
        self.subscribers.shutdown().await;
    }

    /// Changes one small item, and returns once every subscriber has the new release.
    pub(super) async fn publish(&mut self) -> Result<(), Failure> {
        let change = format!(r#""number":{}"#, self.version);
        self.release(&change).await
    }

    /// Returns the latency of each delivery, measured from when the release was requested.
    pub(super) fn latencies(&self) -> &Latencies {
        &self.deliveries.latencies
    }

    /// Publishes a release and waits for it to be delivered. `change` is a single member of a JSON
    /// object.
    async fn release(&mut self, change: &str) -> Result<(), Failure> {
        self.version += 1;
        let release = format!(r#"{{"changes":{{{change}}}}}"#);
        *self.deliveries.released.lock() = Instant::now();
        let response = self
            .rest
            .call(Method::POST, RELEASES, None, release.into())
            .await?;
        if response.0 != StatusCode::CREATED {
            return Err(unexpected("failed to publish a release", &response));
        }
        self.delivered(self.subscribers.len(), DELIVERY_TIMEOUT)
            .await
    }

    /// Waits for `count` deliveries, and fails if a subscriber exits.
    async fn delivered(&mut self, count: usize, limit: Duration) -> Result<(), Failure> {
        let received = &self.deliveries.received;
        let all = received.acquire_many(u32::try_from(count).unwrap_or(u32::MAX));
        let permits = tokio::select! {
            permits = timeout(limit, all) => permits,
            Some(ended) = self.subscribers.join_next() => {
                let Err(failure) = ended.map_err(|error| Failure::broken(error.to_string()))?;
                return Err(failure);
            }
        };
        let Ok(Ok(permits)) = permits else {
            let missing = count - received.available_permits();
            return Err(Failure::broken(format!(
                "{missing} subscribers received nothing for {limit:?}"
            )));
        };
        permits.forget();
        Ok(())
    }
}

/// Receives release `version` and every later release, until the stream closes.
async fn subscribe(
    route: Route,
    mut version: u64,
    connecting: Arc<Semaphore>,
    deliveries: Arc<Deliveries>,
) -> Result<Infallible, Failure> {
    let permit = connecting.acquire().await;
    // Box the future so that the handshake state is freed afterward.
    let mut subscriber = Box::pin(Subscriber::open(route)).await?;
    subscriber.receive(version).await?;
    drop(permit);
    loop {
        deliveries.received.add_permits(1);
        version += 1;
        subscriber.receive(version).await?;
        let latency = deliveries.released.lock().elapsed();
        deliveries.latencies.record(latency);
    }
}
