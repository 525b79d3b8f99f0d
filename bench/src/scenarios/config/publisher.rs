//! Publishes releases, and waits until each follower has received them.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{Method, StatusCode};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::follower::{Follower, Route};
use crate::connection::{Endpoint, Rest};
use crate::load::Latencies;
use crate::sample::Failure;
use crate::scenarios::lock::unexpected;

/// Path for new releases.
const RELEASES: &str = "/v1/configs/bench/prod/releases";
/// Maximum number of followers that connect at the same time.
const CONNECTING_MAX: usize = 64;
/// Timeout for the connections of all followers.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for the delivery of a release to all followers.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// The client that publishes releases. Its followers end when it is dropped.
pub(super) struct Publisher {
    rest: Rest,
    /// Version of the last release.
    version: u64,
    followers: JoinSet<Result<Infallible, Failure>>,
    deliveries: Arc<Deliveries>,
}

/// Counts and times deliveries. All followers share it.
struct Deliveries {
    /// Time at which the last release was requested.
    released: Mutex<Instant>,
    latencies: Latencies,
    connecting: Semaphore,
    /// Has a permit for each delivery of a snapshot or a release.
    received: Semaphore,
}

impl Publisher {
    /// Creates the configuration with its first release.
    pub(super) async fn open(endpoint: &Endpoint) -> Result<Self, Failure> {
        let mut publisher = Self {
            rest: Rest::open(endpoint).await?,
            version: 0,
            followers: JoinSet::new(),
            deliveries: Arc::new(Deliveries {
                released: Mutex::new(Instant::now()),
                latencies: Latencies::new(),
                connecting: Semaphore::new(CONNECTING_MAX),
                received: Semaphore::new(0),
            }),
        };
        publisher.publish().await?;
        Ok(publisher)
    }

    /// Starts a follower for each route. Returns when all have the snapshot.
    pub(super) async fn add_followers(&mut self, routes: Vec<Route>) -> Result<(), Failure> {
        let count = routes.len();
        for route in routes {
            let deliveries = Arc::clone(&self.deliveries);
            self.followers
                .spawn(follow(route, self.version, deliveries));
        }
        self.delivered(count, CONNECT_TIMEOUT).await
    }

    /// Ends all followers.
    pub(super) async fn end_followers(&mut self) {
        self.followers.shutdown().await;
    }

    /// Publishes a release. Returns when all followers have it.
    pub(super) async fn publish(&mut self) -> Result<(), Failure> {
        self.version += 1;
        let release = format!(r#"{{"changes":{{"number":{}}}}}"#, self.version);
        *self.deliveries.released.lock() = Instant::now();
        let response = self
            .rest
            .call(Method::POST, RELEASES, None, release.into())
            .await?;
        if response.0 != StatusCode::CREATED {
            return Err(unexpected("POST of a release", &response));
        }
        self.delivered(self.followers.len(), DELIVERY_TIMEOUT).await
    }

    /// Returns the times from the request for a release to each of its deliveries.
    pub(super) fn latencies(&self) -> &Latencies {
        &self.deliveries.latencies
    }

    /// Waits for `count` deliveries. Fails if a follower ends.
    async fn delivered(&mut self, count: usize, limit: Duration) -> Result<(), Failure> {
        let received = &self.deliveries.received;
        let all = received.acquire_many(u32::try_from(count).unwrap_or(u32::MAX));
        let permits = tokio::select! {
            permits = timeout(limit, all) => permits,
            Some(ended) = self.followers.join_next() => {
                let Err(failure) = ended.map_err(|error| Failure::broken(error.to_string()))?;
                return Err(failure);
            }
        };
        let Ok(Ok(permits)) = permits else {
            let missing = count - received.available_permits();
            return Err(Failure::broken(format!(
                "{missing} followers have received nothing for {limit:?}"
            )));
        };
        permits.forget();
        Ok(())
    }
}

/// Receives each release after `version`, until the stream ends.
async fn follow(
    route: Route,
    mut version: u64,
    deliveries: Arc<Deliveries>,
) -> Result<Infallible, Failure> {
    let permit = deliveries.connecting.acquire().await;
    // The box frees the state of the handshake.
    let mut follower = Box::pin(Follower::open(route)).await?;
    drop(permit);
    loop {
        deliveries.received.add_permits(1);
        version += 1;
        follower.receive(version).await?;
        let latency = deliveries.released.lock().elapsed();
        deliveries.latencies.record(latency);
    }
}
