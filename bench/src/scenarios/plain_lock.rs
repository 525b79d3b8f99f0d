//! Measures locks as a service without an SDK uses them, with one lock per client.
//!
//! On Quorate, the client repeats one REST request. On etcd, it grants a lease for each acquisition,
//! renews that lease, and revokes it to release the lock.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, StatusCode};
use proto::etcdserverpb::LeaseRevokeRequest;
use proto::v3lockpb::LockRequest;

use super::lease;
use super::lock::{Claim, OWNERS, SESSIONS, Session, parse, unexpected};
use super::plan::Plan;
use crate::connection::{Connections, Rest};
use crate::load::{Operation, drive};
use crate::sample::{Failure, Sample};
use crate::servers::{Server, ServerKind};

/// The TTL outlasts the run.
const CLAIM: Bytes = Bytes::from_static(br#"{"ttl":"300s","wait":"10s"}"#);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlainLoad {
    /// Acquiring and releasing a lock.
    Cycle,
    /// Renewing a held lock.
    Renewal,
    /// Renewing a session, for comparison.
    Keepalive,
}

impl PlainLoad {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Cycle => "plain-lock",
            Self::Renewal => "plain-renewal",
            Self::Keepalive => "rest-keepalive",
        }
    }

    pub(super) const fn about(self) -> &'static str {
        match self {
            Self::Cycle => {
                "64 clients each acquire and release their own lock, with a new TTL each time"
            }
            Self::Renewal => "64 clients each renew their own lock, or their own lease on etcd",
            Self::Keepalive => "64 clients each renew a session that holds one lock, over REST",
        }
    }

    pub(super) async fn run(self, server: &Server, plan: &Plan) -> Result<Sample, Failure> {
        let usage = || server.usage();
        let load = match (self, server.kind()) {
            (_, ServerKind::Quorate) => {
                let mut clients = Vec::new();
                for client in 0..OWNERS {
                    clients.push(RestClient::open(self, server, client).await?);
                }
                drive(clients, usage, plan.window).await?
            }
            (Self::Cycle, _) => {
                let connections = Arc::new(plan.connect(server, OWNERS).await?);
                let clients = (0..OWNERS).map(|client| EtcdClient {
                    connections: Arc::clone(&connections),
                    client,
                });
                drive(clients.collect(), usage, plan.window).await?
            }
            (Self::Renewal | Self::Keepalive, _) => return lease::keep_alive(server, plan).await,
        };
        Ok(load.plain_sample())
    }
}

struct RestClient {
    rest: Rest,
    claims: String,
    /// The request that keeps the client's lock, or `None` if the client releases it every time.
    renewal: Option<Renewal>,
}

#[derive(Clone)]
struct Renewal {
    method: Method,
    path: String,
    tag: Option<String>,
    body: Bytes,
}

impl RestClient {
    async fn open(load: PlainLoad, server: &Server, client: usize) -> Result<Self, Failure> {
        let mut opened = Self {
            rest: Rest::open(&server.endpoint_of(client % server.voters())).await?,
            claims: format!("/v1/locks/own-{client}/claims"),
            renewal: None,
        };
        opened.renewal = match load {
            PlainLoad::Cycle => None,
            PlainLoad::Renewal => {
                let path = opened.new_claim();
                let claim: Claim = parse(&opened.send(Method::PUT, &path, None, CLAIM).await?)?;
                Some(Renewal {
                    method: Method::PUT,
                    path,
                    tag: Some(format!("\"{}\"", claim.token)),
                    body: CLAIM,
                })
            }
            PlainLoad::Keepalive => {
                let path = opened.claims.clone();
                let session: Session =
                    parse(&opened.send(Method::POST, &path, None, CLAIM).await?)?;
                Some(Renewal {
                    method: Method::POST,
                    path: format!("{SESSIONS}/{}/keepalive", session.id),
                    tag: None,
                    body: Bytes::new(),
                })
            }
        };
        Ok(opened)
    }

    fn new_claim(&self) -> String {
        format!("{}/{:032x}", self.claims, rand::random::<u128>())
    }

    async fn send(
        &mut self,
        method: Method,
        path: &str,
        tag: Option<&str>,
        body: Bytes,
    ) -> Result<Bytes, Failure> {
        let response = self.rest.call(method, path, tag, body).await?;
        if response.0.is_success() && response.0 != StatusCode::ACCEPTED {
            Ok(response.1)
        } else {
            Err(unexpected(path, &response))
        }
    }
}

impl Operation for RestClient {
    async fn call(&mut self) -> Result<(), Failure> {
        if let Some(Renewal {
            method,
            path,
            tag,
            body,
        }) = self.renewal.clone()
        {
            self.send(method, &path, tag.as_deref(), body).await?;
        } else {
            let path = self.new_claim();
            self.send(Method::PUT, &path, None, CLAIM).await?;
            self.send(Method::DELETE, &path, None, Bytes::new()).await?;
        }
        Ok(())
    }
}

struct EtcdClient {
    connections: Arc<Connections>,
    client: usize,
}

impl Operation for EtcdClient {
    async fn call(&mut self) -> Result<(), Failure> {
        let (connections, client) = (&self.connections, self.client);
        let lease = lease::grant_one(connections, client, lease::TTL_S).await?;
        let name = format!("own-{client}").into();
        let request = LockRequest { name, lease };
        connections.lock(client).lock(request).await?;
        let request = LeaseRevokeRequest { id: lease };
        connections.lease(client).lease_revoke(request).await?;
        Ok(())
    }
}
