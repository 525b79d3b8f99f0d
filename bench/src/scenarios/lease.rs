//! Measures lease grants and keepalives.

use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::plan::Plan;
use crate::connection::{Connection, Connections};
use crate::load::{Operation, drive};
use crate::sample::{Failure, Sample};
use crate::servers::Server;

const CLIENTS: usize = 64;
/// Long enough that no lease expires during the load.
pub(super) const TTL_S: i64 = 600;
/// The maximum number of unsent keepalives per stream. Each keepalive waits for the response to the
/// previous one.
const KEEP_ALIVES_IN_FLIGHT: usize = 1;

/// Grants a lease of `ttl` seconds, using the connection of the client at index `client`.
pub(super) async fn grant_one(
    connections: &Connections,
    client: usize,
    ttl: i64,
) -> Result<i64, Failure> {
    let request = LeaseGrantRequest { ttl, id: 0 };
    Ok(connections
        .lease(client)
        .lease_grant(request)
        .await?
        .into_inner()
        .id)
}

/// Measures lease grants. The leases are never revoked.
pub(super) async fn grant(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let connections = plan.connect(server, CLIENTS).await?;
    let clients = (0..CLIENTS)
        .map(|client| Granter {
            lease: connections.lease(client),
        })
        .collect();
    Ok(drive(clients, || server.usage(), plan.window)
        .await?
        .plain_sample())
}

struct Granter {
    lease: LeaseClient<Connection>,
}

impl Operation for Granter {
    async fn call(&mut self) -> Result<(), Failure> {
        let response = self
            .lease
            .lease_grant(LeaseGrantRequest { ttl: TTL_S, id: 0 })
            .await?
            .into_inner();
        if response.id == 0 {
            Err(Failure::broken("the server granted a lease without an ID"))
        } else {
            Ok(())
        }
    }
}

/// Measures keepalives, with a separate lease and stream for each client.
pub(super) async fn keep_alive(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let connections = plan.connect(server, CLIENTS).await?;
    let mut clients = Vec::new();
    for client in 0..CLIENTS {
        clients.push(Keeper::open(&connections, client, TTL_S).await?);
    }
    Ok(drive(clients, || server.usage(), plan.window)
        .await?
        .plain_sample())
}

/// A lease and its keepalive stream.
pub(super) struct Keeper {
    id: i64,
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl Keeper {
    /// Grants a lease of `ttl` seconds and opens its keepalive stream.
    pub(super) async fn open(
        connections: &Connections,
        client: usize,
        ttl: i64,
    ) -> Result<Self, Failure> {
        let id = grant_one(connections, client, ttl).await?;
        let (requests, outgoing) = mpsc::channel(KEEP_ALIVES_IN_FLIGHT);
        // The server might not respond to the call until the first request arrives.
        requests
            .try_send(LeaseKeepAliveRequest { id })
            .map_err(|error| Failure::broken(error.to_string()))?;
        let responses = connections
            .lease(client)
            .lease_keep_alive(ReceiverStream::new(outgoing))
            .await?
            .into_inner();
        let mut keeper = Self {
            id,
            requests,
            responses,
        };
        keeper.receive().await?;
        Ok(keeper)
    }

    async fn receive(&mut self) -> Result<(), Failure> {
        let response = self.responses.message().await?;
        match response {
            Some(response) if response.id == self.id && response.ttl > 0 => Ok(()),
            Some(response) => Err(Failure::broken(format!(
                "failed to renew the lease: {response:?}"
            ))),
            None => Err(Failure::broken("the keepalive stream closed unexpectedly")),
        }
    }
}

impl Operation for Keeper {
    async fn call(&mut self) -> Result<(), Failure> {
        let request = LeaseKeepAliveRequest { id: self.id };
        self.requests
            .send(request)
            .await
            .map_err(|_| Failure::broken("the keepalive stream closed unexpectedly"))?;
        self.receive().await
    }
}
