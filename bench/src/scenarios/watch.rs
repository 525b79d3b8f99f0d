//! Watches: the delivery of an event to 1,000 watchers, and the memory of 10,000 watchers.
//!
//! One writer puts a value that contains the time, waits until all watchers of the key have
//! received it, and puts the next one. So no queue grows, and the latency is that of the server and
//! not of a backlog.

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

/// Number of watchers of the same key.
const FAN_OUT: usize = 1_000;
/// Number of watchers with a separate key each.
const WATCHERS: usize = 10_000;
/// Number of streams that the watchers of a scenario share evenly.
const STREAMS: usize = 10;
/// Maximum number of unsent create requests on a stream.
const CREATES_IN_FLIGHT: usize = 64;
/// Timeout for the delivery of an event to all watchers.
const DELIVERY_LIMIT: Duration = Duration::from_secs(10);
/// Pause before the memory is read, so that the server can finish its background work.
const SETTLE: Duration = Duration::from_secs(2);
/// Size in bytes of the time at the beginning of each value.
const STAMP_BYTES: usize = 8;

/// Measures events per second to the watchers of one key.
pub(super) async fn fan_out(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    fan_out_over(&plan.connect(server, STREAMS).await?, server, plan).await
}

/// As [`fan_out`], over existing connections.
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

/// Measures the memory of watchers with a separate key each. Then checks that they receive events.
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

/// Counts and times deliveries. All watchers share it.
#[derive(Clone)]
struct Deliveries {
    epoch: Instant,
    latencies: Latencies,
    /// Has a permit for each delivered event. Closed when a stream ends.
    delivered: Arc<Semaphore>,
}

/// Watchers, with the tasks that read their events.
struct Watchers {
    deliveries: Deliveries,
    // The tasks end when this is dropped.
    _readers: JoinSet<()>,
}

impl Watchers {
    /// Creates a watcher for each of `keys`, and waits until the server has confirmed all of them.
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

/// Opens a stream, and creates a watcher for each of `keys` on it.
async fn open_stream(
    connections: &Connections,
    stream: usize,
    keys: Vec<Bytes>,
) -> Result<(Requests, Streaming<WatchResponse>), Failure> {
    let count = keys.len();
    let (requests, outgoing) = mpsc::channel(CREATES_IN_FLIGHT);
    // Sends requests while responses are read. Otherwise both sides could wait for each other with
    // full buffers.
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
            .ok_or_else(|| Failure::broken("a watch stream ended"))?;
        if response.canceled {
            return Err(Failure::broken(format!(
                "a watcher was cancelled: {}",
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

/// Counts and times events until the stream ends. Keeps `_requests`, because the stream closes when
/// it is dropped.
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

/// The client that writes.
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
            Ok(Err(_)) => Err(Failure::broken("a watch stream ended")),
            Err(_) => Err(Failure::broken(format!(
                "an event is missing after {DELIVERY_LIMIT:?}"
            ))),
        }
    }
}
