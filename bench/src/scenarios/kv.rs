//! Measures puts, gets, ranges, and a mix of puts and gets.

use bytes::Bytes;
use http::{Method, StatusCode};
use proto::etcdserverpb::{PutRequest, RangeRequest};

use super::lock::unexpected;
use super::plan::Plan;
use super::preload;
use crate::connection::{Connection, Connections, Rest};
use crate::keys::{KeySpace, Picker};
use crate::load::{Operation, drive, drive_at_rate};
use crate::sample::{Failure, Sample};
use crate::servers::Server;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consistency {
    /// Reads the latest value.
    Linearizable,
    /// Reads the responding member's local value, which may be stale.
    Serializable,
}

/// The member that a single client connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum At {
    Leader,
    Follower,
}

pub(super) type Kv = proto::etcdserverpb::kv_client::KvClient<Connection>;

/// The maximum number of requests in flight in an open loop.
const OPEN_LOOP_CLIENTS: usize = 256;
/// The default number of clients.
const CLIENTS: usize = 64;
const RANGE_KEYS: usize = 100;
const MIXED_PUT_PERCENT: u8 = 20;

/// Measures single puts to random keys.
pub(super) async fn put(server: &Server, plan: &Plan, clients: usize) -> Result<Sample, Failure> {
    run(server, plan, clients, Shape::Put).await
}

pub(super) async fn one_client(
    server: &Server,
    plan: &Plan,
    shape: Shape,
    at: At,
) -> Result<Sample, Failure> {
    let leader = server.leader().await?;
    let member = match at {
        At::Leader => leader,
        At::Follower => (leader + 1) % server.voters(),
    };
    let connections = Connections::open(&[server.endpoint_of(member)], 1).await?;
    let sample = run_over(&connections, server, plan, 1, shape).await?;
    if server.leader().await? != leader {
        return Err(Failure::broken("the leader changed during the trial"));
    }
    Ok(sample)
}

/// Measures latency at the plan's fixed rate.
pub(super) async fn at_rate(server: &Server, plan: &Plan, shape: Shape) -> Result<Sample, Failure> {
    let connections = plan.connect(server, OPEN_LOOP_CLIENTS).await?;
    let clients = (0..OPEN_LOOP_CLIENTS)
        .map(|client| Client::new(&connections, &plan.keys, client, shape))
        .collect();
    let load = drive_at_rate(clients, || server.usage(), plan.window, plan.rate).await?;
    Ok(load.plain_sample())
}

/// Measures gets with one connection per client, which is how HTTP/1.1 clients connect.
pub(super) async fn get_unshared(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let connections = Connections::open(&server.endpoints(), CLIENTS).await?;
    run_over(&connections, server, plan, CLIENTS, Shape::GET).await
}

pub(super) async fn get_over_rest(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let mut clients = Vec::new();
    for client in 0..CLIENTS {
        clients.push(RestClient {
            rest: Rest::open(&server.endpoint_of(client % server.voters())).await?,
            keys: plan.keys.clone(),
            picker: plan.keys.picker(client),
        });
    }
    let load = drive(clients, || server.usage(), plan.window).await?;
    Ok(load.plain_sample())
}

/// Measures ranges of 100 adjacent keys.
pub(super) async fn range(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    run(server, plan, CLIENTS, Shape::Range).await
}

pub(super) async fn mixed(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    preload::load(server, plan, &plan.keys).await?;
    run(server, plan, CLIENTS, Shape::Mixed).await
}

/// Runs a load over new connections to all members.
pub(super) async fn run(
    server: &Server,
    plan: &Plan,
    clients: usize,
    shape: Shape,
) -> Result<Sample, Failure> {
    run_over(
        &plan.connect(server, clients).await?,
        server,
        plan,
        clients,
        shape,
    )
    .await
}

/// Runs a load over existing connections. If `shape` needs existing keys, they must already be
/// loaded.
pub(super) async fn run_over(
    connections: &Connections,
    server: &Server,
    plan: &Plan,
    clients: usize,
    shape: Shape,
) -> Result<Sample, Failure> {
    let clients = (0..clients)
        .map(|client| Client::new(connections, &plan.keys, client, shape))
        .collect();
    Ok(drive(clients, || server.usage(), plan.window)
        .await?
        .plain_sample())
}

/// The operation that a client performs.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    Put,
    Get(Consistency),
    Range,
    /// Four gets for every put.
    Mixed,
}

impl Shape {
    pub(super) const GET: Self = Self::Get(Consistency::Linearizable);
}

struct Client {
    kv: Kv,
    keys: KeySpace,
    picker: Picker,
    shape: Shape,
}

impl Client {
    fn new(connections: &Connections, keys: &KeySpace, number: usize, shape: Shape) -> Self {
        Self {
            kv: connections.kv(number),
            keys: keys.clone(),
            picker: keys.picker(number),
            shape,
        }
    }

    async fn put(&mut self) -> Result<(), Failure> {
        let number = self.picker.number();
        let key = self.keys.key(number);
        let value = self.keys.value(number);
        self.kv
            .put(PutRequest {
                key,
                value,
                ..PutRequest::default()
            })
            .await?;
        Ok(())
    }

    async fn get(&mut self, consistency: Consistency) -> Result<(), Failure> {
        let key = self.keys.key(self.picker.number());
        let serializable = consistency == Consistency::Serializable;
        self.range(
            RangeRequest {
                key,
                serializable,
                ..RangeRequest::default()
            },
            1,
        )
        .await
    }

    async fn range_of_many(&mut self) -> Result<(), Failure> {
        let last_start = self.keys.count() - RANGE_KEYS - 1;
        let start = self.picker.number().min(last_start);
        let request = RangeRequest {
            key: self.keys.key(start),
            range_end: self.keys.key(start + RANGE_KEYS),
            limit: RANGE_KEYS as i64,
            ..RangeRequest::default()
        };
        self.range(request, RANGE_KEYS).await
    }

    async fn range(&mut self, request: RangeRequest, expected: usize) -> Result<(), Failure> {
        let found = self.kv.range(request).await?.into_inner().kvs.len();
        if found == expected {
            Ok(())
        } else {
            Err(Failure::broken(format!(
                "expected {expected} keys, but got {found}"
            )))
        }
    }
}

impl Operation for Client {
    async fn call(&mut self) -> Result<(), Failure> {
        match self.shape {
            Shape::Put => self.put().await,
            Shape::Get(consistency) => self.get(consistency).await,
            Shape::Range => self.range_of_many().await,
            Shape::Mixed if self.picker.chance(MIXED_PUT_PERCENT) => self.put().await,
            Shape::Mixed => self.get(Consistency::Linearizable).await,
        }
    }
}

struct RestClient {
    rest: Rest,
    keys: KeySpace,
    picker: Picker,
}

impl Operation for RestClient {
    async fn call(&mut self) -> Result<(), Failure> {
        let number = self.picker.number();
        let key = self.keys.key(number);
        let path = format!("/v1/kv/{}", String::from_utf8_lossy(&key));
        let response = self
            .rest
            .call(Method::GET, &path, None, Bytes::new())
            .await?;
        if response != (StatusCode::OK, self.keys.value(number)) {
            return Err(unexpected("failed to read a key", &response));
        }
        Ok(())
    }
}
