//! Measures delivering events to 1,000 watchers, and the memory that 10,000 watchers use.
//!
//! A single writer puts a timestamped value and waits until all of the key's watchers have received
//! it before putting the next one. No queue builds up, so the latency reflects the server rather
//! than a backlog.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::plan::Plan;
use crate::connection::{Connection, Connections};
use crate::keys::{KeySpace, Picker};
use crate::load::{Latencies, Operation, drive};
use crate::sample::{Failure, Metric, Sample};
use crate::servers::Server;

/// The number of watchers when they all watch the same key.
const FAN_OUT: usize = 1_000;
/// The number of watchers when each has its own key.
const WATCHERS: usize = 10_000;
/// The watchers are spread evenly over this many streams.
const STREAMS: usize = 10;
/// The maximum number of unsent create requests per stream.
const CREATES_IN_FLIGHT: usize = 64;
/// How long one event may take to reach all watchers.
const DELIVERY_LIMIT: Duration = Duration::from_secs(10);
/// How long the server gets to finish its background work before we read its memory usage.
const SETTLE: Duration = Duration::from_secs(2);
/// The size of the timestamp at the start of each value.
const STAMP_BYTES: usize = 8;

/// Measures the events per second delivered to the watchers of a single key.
pub(super) async fn fan_out(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    fan_out_over(&plan.connect(server, STREAMS).await?, server, plan).await
}

/// Runs [`fan_out`] over existing connections.
pub(super) async fn fan_out_over(
    connections: &Connections,
    server: &Server,
    plan: &Plan,
) -> Result<Sample, Failure> {
    let keys = KeySpace::new(1, plan.seed);
    let watchers = Watchers::create(connections, vec![keys.key(0); FAN_OUT]).await?;
    let writer = Writer::new(connections, keys, &watchers, FAN_OUT);
    let load = drive(vec![writer], || server.usage(), plan.window).await?;
    Ok(load.sample(FAN_OUT as f64, &watchers.deliveries.latencies))
}

/// Measures the memory used by watchers that each have their own key, and then checks that they
/// receive events.
pub(super) async fn memory(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let keys = KeySpace::new(WATCHERS, plan.seed);
    let connections = plan.connect(server, STREAMS).await?;
    connections
        .kv(0)
        .put(PutRequest {
            key: "before".into(),
            ..PutRequest::default()
        })
        .await?;
    tokio::time::sleep(SETTLE).await;
    let before = server.usage()?;
    let watchers = Watchers::create(
        &connections,
        (0..WATCHERS).map(|number| keys.key(number)).collect(),
    )
    .await?;
    tokio::time::sleep(SETTLE).await;
    let after = server.usage()?;

    let load = drive(
        vec![Writer::new(&connections, keys, &watchers, 1)],
        || server.usage(),
        plan.window,
    )
    .await?;
    let mut sample = load.sample(1.0, &watchers.deliveries.latencies);
    let growth_kib = after.rss_kib.saturating_sub(before.rss_kib);
    sample.set(
        Metric::BytesEach,
        growth_kib as f64 * 1_024.0 / WATCHERS as f64,
    );
    Ok(sample)
}

/// Counts and times deliveries. All watchers share this.
#[derive(Clone)]
struct Deliveries {
    epoch: Instant,
    latencies: Latencies,
    /// Gets one permit for each delivered event, and is closed when any stream closes.
    delivered: Arc<Semaphore>,
}

struct Watchers {
    deliveries: Deliveries,
    // Dropping this aborts the tasks.
    _readers: JoinSet<()>,
}

impl Watchers {
    /// Creates one watcher per key, and waits for the server to confirm them all.
    async fn create(connections: &Connections, keys: Vec<Bytes>) -> Result<Self, Failure> {
        let deliveries = Deliveries {
            epoch: Instant::now(),
            latencies: Latencies::new(),
            delivered: Arc::new(Semaphore::new(0)),
        };
        let mut readers = JoinSet::new();
        for (stream, keys) in keys.chunks(keys.len().div_ceil(STREAMS)).enumerate() {
            let (requests, responses) = open_stream(connections, stream, keys.to_vec()).await?;
            readers.spawn(read_events(requests, responses, deliveries.clone()));
        }
        Ok(Self {
            deliveries,
            _readers: readers,
        })
    }
}

type Requests = mpsc::Sender<WatchRequest>;

/// Opens a new stream and creates one watcher per key on it.
async fn open_stream(
    connections: &Connections,
    stream: usize,
    keys: Vec<Bytes>,
) -> Result<(Requests, Streaming<WatchResponse>), Failure> {
    let count = keys.len();
    let (requests, outgoing) = mpsc::channel(CREATES_IN_FLIGHT);
    // We have to send while we read, or both sides could deadlock on full buffers.
    let feeder = tokio::spawn(async move {
        for key in keys {
            let create = WatchCreateRequest {
                key,
                ..WatchCreateRequest::default()
            };
            let request = WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(create)),
            };
            if requests.send(request).await.is_err() {
                break;
            }
        }
        requests
    });
    let mut responses = connections
        .watch(stream)
        .watch(ReceiverStream::new(outgoing))
        .await?
        .into_inner();
    let mut created = 0;
    while created < count {
        let response = responses
            .message()
            .await?
            .ok_or_else(|| Failure::broken("a watch stream closed unexpectedly"))?;
        if response.canceled {
            return Err(Failure::broken(format!(
                "the server canceled a watcher: {}",
                response.cancel_reason
            )));
        }
        created += usize::from(response.created);
    }
    let requests = feeder
        .await
        .map_err(|error| Failure::broken(error.to_string()))?;
    Ok((requests, responses))
}

/// Counts and times events until the stream closes. We hold on to `_requests` because dropping it
/// would close the stream.
async fn read_events(
    _requests: Requests,
    mut responses: Streaming<WatchResponse>,
    deliveries: Deliveries,
) {
    while let Ok(Some(response)) = responses.message().await {
        if response.canceled {
            break;
        }
        let now = deliveries.epoch.elapsed();
        let values = response.events.iter().filter_map(|event| event.kv.as_ref());
        for stamp in values.filter_map(|kv| kv.value.first_chunk::<STAMP_BYTES>()) {
            deliveries
                .latencies
                .record(now.saturating_sub(Duration::from_nanos(u64::from_be_bytes(*stamp))));
        }
        deliveries.delivered.add_permits(response.events.len());
    }
    deliveries.delivered.close();
}

struct Writer {
    kv: KvClient<Connection>,
    keys: KeySpace,
    picker: Picker,
    deliveries: Deliveries,
    watchers_per_key: usize,
}

impl Writer {
    fn new(
        connections: &Connections,
        keys: KeySpace,
        watchers: &Watchers,
        watchers_per_key: usize,
    ) -> Self {
        let kv = connections.kv(0);
        let picker = keys.picker(0);
        let deliveries = watchers.deliveries.clone();
        Self {
            kv,
            keys,
            picker,
            deliveries,
            watchers_per_key,
        }
    }
}

impl Operation for Writer {
    async fn call(&mut self) -> Result<(), Failure> {
        let number = self.picker.number();
        let mut value = BytesMut::from(self.keys.value(number).as_ref());
        let stamp = u64::try_from(self.deliveries.epoch.elapsed().as_nanos()).unwrap_or(u64::MAX);
        value[..STAMP_BYTES].copy_from_slice(&stamp.to_be_bytes());
        self.kv
            .put(PutRequest {
                key: self.keys.key(number),
                value: value.freeze(),
                ..PutRequest::default()
            })
            .await?;

        let watchers = u32::try_from(self.watchers_per_key).unwrap_or(u32::MAX);
        match tokio::time::timeout(
            DELIVERY_LIMIT,
            self.deliveries.delivered.acquire_many(watchers),
        )
        .await
        {
            Ok(Ok(permits)) => {
                permits.forget();
                Ok(())
            }
            Ok(Err(_)) => Err(Failure::broken("a watch stream closed unexpectedly")),
            Err(_) => Err(Failure::broken(format!(
                "an event wasn't delivered within {DELIVERY_LIMIT:?}"
            ))),
        }
    }
}
