//! Tests lease renewal against members that respond late or not at all.

use std::pin::Pin;
use std::time::Duration;

use proto::etcdserverpb::lease_server::{Lease, LeaseServer};
use proto::etcdserverpb::*;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_stream::{Stream, StreamExt};
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use crate::{Client, Config};

/// Starts a member that answers each renewal after `delay`, and returns its endpoint.
async fn member(ttl: i64, delay: Duration) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    let server = Server::builder().add_service(LeaseServer::new(LateServer { ttl, delay }));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    endpoint
}

#[tokio::test]
#[ignore = "slow: waits for a lease TTL to elapse"]
async fn ttl_is_counted_from_when_renewal_was_sent() {
    let client = Client::new(Config::at([member(9, Duration::from_secs(2)).await])).unwrap();
    let mut renewals = client.keep_alive(1).await.unwrap();
    renewals.next().await.unwrap();
    renewals.next().await.unwrap();
    let left = renewals.countdown()();
    assert!(left <= Duration::from_secs(7), "{left:?}");
}

#[tokio::test]
#[ignore = "slow: waits for several renewals"]
async fn renewal_moves_on_from_silent_member() {
    let healthy = member(6, Duration::ZERO).await;
    let silent = member(6, Duration::from_secs(3600)).await;
    let client = Client::new(Config::at([healthy, silent])).unwrap();
    // The members take turns, so the silent one gets the second renewal.
    let mut renewals = client.keep_alive(1).await.unwrap();
    renewals.next().await.unwrap();
    renewals.next().await.unwrap();
}

struct LateServer {
    ttl: i64,
    delay: Duration,
}

#[tonic::async_trait]
impl Lease for LateServer {
    type LeaseKeepAliveStream =
        Pin<Box<dyn Stream<Item = Result<LeaseKeepAliveResponse, Status>> + Send>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let Self { ttl, delay } = *self;
        let responses = request.into_inner().then(move |_| async move {
            tokio::time::sleep(delay).await;
            Ok(LeaseKeepAliveResponse {
                ttl,
                ..LeaseKeepAliveResponse::default()
            })
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn lease_grant(
        &self,
        _: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        Err(Status::unimplemented("not asked for"))
    }

    async fn lease_revoke(
        &self,
        _: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        Err(Status::unimplemented("not asked for"))
    }

    async fn lease_time_to_live(
        &self,
        _: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        Err(Status::unimplemented("not asked for"))
    }

    async fn lease_leases(
        &self,
        _: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        Err(Status::unimplemented("not asked for"))
    }
}
