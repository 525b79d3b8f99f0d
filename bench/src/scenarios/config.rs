//! Configuration: the time from a release until all clients that follow the configuration have
//! received it.
//!
//! A client here is only a connection that reads server-sent events. The load generator shares the
//! machine with the server, and thousands of complete HTTP clients would slow the server down.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use http::{Method, StatusCode};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::plan::Plan;
use crate::connection::Rest;
use crate::load::{Latencies, Operation, drive};
use crate::process;
use crate::sample::{Failure, Sample};
use crate::servers::{Server, ServerKind};

/// Path for new releases.
const RELEASES: &str = "/v1/configs/bench/prod/releases";
/// Request of a client. If the response is not a stream, the connection ends.
const FOLLOW: &[u8] =
    b"GET /v1/configs/bench/prod/events HTTP/1.1\r\nhost: bench\r\nconnection: close\r\n\r\n";
/// Maximum number of clients that connect at the same time.
const BEGINNING: usize = 64;
/// Timeout for the connections of all clients.
const BEGIN_LIMIT: Duration = Duration::from_secs(120);
/// Timeout for the delivery of a release to all clients.
const DELIVERY_LIMIT: Duration = Duration::from_secs(30);
/// Number of open files besides the connections of the clients.
const OTHER_FILES: usize = 100;
/// Size of a client's read buffer in bytes. The event of a release with one item needs half of it.
const READ_BYTES: usize = 1024;

/// Publishes releases. Each one waits until all clients have received the previous one.
pub(super) async fn fan_out(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    if server.kind() != ServerKind::Quorate {
        return Err(Failure::NotOffered("there is no configuration".to_owned()));
    }
    let needed = plan.followers + OTHER_FILES;
    let possible = process::open_files_max();
    if possible < needed as u64 {
        let reason = format!(
            "{} clients need {needed} open files, and {possible} are allowed: ulimit -n {needed}",
            plan.followers
        );
        return Err(Failure::broken(reason));
    }
    let deliveries = Deliveries {
        released: Arc::new(Mutex::new(Instant::now())),
        latencies: Latencies::new(),
        received: Arc::new(Semaphore::new(0)),
    };
    let mut publisher = Publisher {
        rest: Rest::open(server.address()).await?,
        releases: 0,
        followers: 0,
        deliveries,
    };
    // The configuration exists only after its first release.
    publisher.call().await?;
    publisher.followers = u32::try_from(plan.followers).unwrap_or(u32::MAX);
    let latencies = publisher.deliveries.latencies.clone();
    let _followers = publisher.gather(server.address()).await?;
    let load = drive(vec![publisher], || server.usage(), plan.window).await?;
    let mut sample = load.sample(plan.followers as f64, &latencies);
    sample.note = Some(format!(
        "{} clients, an HTTP/1.1 connection each",
        plan.followers
    ));
    Ok(sample)
}

/// Counts and times deliveries. All clients share it.
#[derive(Clone)]
struct Deliveries {
    /// Time at which the last release was requested.
    released: Arc<Mutex<Instant>>,
    latencies: Latencies,
    /// Has a permit for each connected client, and for each delivery of a release. Closed when a
    /// stream ends.
    received: Arc<Semaphore>,
}

/// The client that publishes releases.
struct Publisher {
    rest: Rest,
    releases: u64,
    followers: u32,
    deliveries: Deliveries,
}

impl Publisher {
    /// Starts all clients. They end when the returned value is dropped.
    async fn gather(&self, address: SocketAddr) -> Result<JoinSet<Failure>, Failure> {
        let mut followers = JoinSet::new();
        let gate = Arc::new(Semaphore::new(BEGINNING));
        for _ in 0..self.followers {
            followers.spawn(follow(address, Arc::clone(&gate), self.deliveries.clone()));
        }
        tokio::select! {
            begun = self.all_have_received(BEGIN_LIMIT) => begun?,
            Some(ended) = followers.join_next() => {
                return Err(ended.unwrap_or_else(|error| Failure::broken(error.to_string())));
            }
        }
        Ok(followers)
    }

    async fn all_have_received(&self, limit: Duration) -> Result<(), Failure> {
        match timeout(limit, self.deliveries.received.acquire_many(self.followers)).await {
            Ok(Ok(permits)) => {
                permits.forget();
                Ok(())
            }
            Ok(Err(_)) => Err(Failure::broken("a stream of events ended")),
            Err(_) => {
                let missing =
                    self.followers as usize - self.deliveries.received.available_permits();
                Err(Failure::broken(format!(
                    "{missing} clients have received nothing for {limit:?}"
                )))
            }
        }
    }
}

impl Operation for Publisher {
    async fn call(&mut self) -> Result<(), Failure> {
        self.releases += 1;
        let release = format!(r#"{{"changes":{{"number":{}}}}}"#, self.releases);
        *self.deliveries.released.lock() = Instant::now();
        let (status, body) = self
            .rest
            .call(Method::POST, RELEASES, None, release.into())
            .await?;
        if status != StatusCode::CREATED {
            return Err(Failure::broken(format!(
                "POST {RELEASES}: {status}: {}",
                String::from_utf8_lossy(&body)
            )));
        }
        self.all_have_received(DELIVERY_LIMIT).await
    }
}

/// Runs a client until its stream ends. Returns the reason.
async fn follow(address: SocketAddr, gate: Arc<Semaphore>, deliveries: Deliveries) -> Failure {
    let Err(ended) = listen(address, &gate, &deliveries).await;
    deliveries.received.close();
    ended
}

async fn listen(
    address: SocketAddr,
    gate: &Semaphore,
    deliveries: &Deliveries,
) -> Result<std::convert::Infallible, Failure> {
    let permit = gate.acquire().await;
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(FOLLOW).await?;
    let mut events = Events {
        stream,
        unread: BytesMut::new(),
    };
    events.until("event: snapshot\n").await?;
    drop(permit);
    deliveries.received.add_permits(1);
    loop {
        events.until("event: release\n").await?;
        deliveries
            .latencies
            .record(deliveries.released.lock().elapsed());
        deliveries.received.add_permits(1);
    }
}

/// Reader of a stream of events. It finds only their names, and skips their data and the framing of
/// HTTP.
struct Events {
    stream: TcpStream,
    unread: BytesMut,
}

impl Events {
    /// Reads until an event with this line is complete.
    async fn until(&mut self, line: &str) -> Result<(), Failure> {
        loop {
            while let Some(end) = find(&self.unread, b"\n\n") {
                let is_it = find(&self.unread[..end], line.as_bytes()).is_some();
                self.unread.advance(end + 2);
                if is_it {
                    return Ok(());
                }
            }
            self.unread.reserve(READ_BYTES);
            if self.stream.read_buf(&mut self.unread).await? == 0 {
                let last = String::from_utf8_lossy(&self.unread).into_owned();
                return Err(Failure::broken(format!("a stream of events ended: {last}")));
            }
        }
    }
}

fn find(bytes: &[u8], what: &[u8]) -> Option<usize> {
    bytes.windows(what.len()).position(|window| window == what)
}
