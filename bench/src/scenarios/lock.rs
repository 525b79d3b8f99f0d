//! Measures locks, either with one lock per client or with a single lock that all clients contend
//! for.
//!
//! Clients use etcd's gRPC lock service or, on Quorate only, REST. With a contended lock we measure
//! the handoff, which lasts from when the holder starts to release the lock until the next client
//! is told that it's the new holder. It's an error if two clients hold the lock at the same time.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use proto::etcdserverpb::LeaseRevokeRequest;
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use serde::Deserialize;

use super::lease;
use super::plan::Plan;
use crate::connection::{Connection, Connections, Rest};
use crate::load::{Latencies, Load, Operation, drive};
use crate::sample::{Failure, Metric, Sample};
use crate::servers::{Server, ServerKind};

/// The number of clients when each has its own lock.
pub(super) const OWNERS: usize = 64;
/// The number of clients when they all contend for one lock.
const CONTENDERS: usize = 16;
pub(super) const SESSIONS: &str = "/v1/sessions";
/// The body of a session request, with a TTL that outlasts the run.
const SESSION: &str = r#"{"ttl":"300s"}"#;
/// The body of a claim request. The server responds within `wait`, and keeps the claim's place in
/// the queue until the next request.
const CLAIM: &str = r#"{"wait":"30s","keep_position":true}"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockApi {
    /// The server's fastest API, which is REST for Quorate and the gRPC lock service for etcd.
    Native,
    Grpc,
}

/// Measures acquiring and releasing uncontended locks.
pub(super) async fn own(server: &Server, plan: &Plan, api: LockApi) -> Result<Sample, Failure> {
    own_with_clients(server, plan, api, OWNERS).await
}

pub(super) async fn own_with_clients(
    server: &Server,
    plan: &Plan,
    api: LockApi,
    clients: usize,
) -> Result<Sample, Failure> {
    let connections = plan.connect(server, clients).await?;
    let api = Api::new(api, server);
    let mut owners = Vec::new();
    for client in 0..clients {
        owners.push(Owner(
            LockHandle::open(api, server, &connections, client, &format!("own-{client}")).await?,
        ));
    }
    let mut sample = drive(owners, || server.usage(), plan.window)
        .await?
        .plain_sample();
    sample.note = Some(api.note());
    Ok(sample)
}

struct Owner(LockHandle);

impl Operation for Owner {
    async fn call(&mut self) -> Result<(), Failure> {
        let held = self.0.acquire().await?;
        self.0.release(held).await
    }
}

/// Measures a single lock that all clients constantly contend for.
pub(super) async fn hot(server: &Server, plan: &Plan, api: LockApi) -> Result<Sample, Failure> {
    let connections = plan.connect(server, CONTENDERS).await?;
    let api = Api::new(api, server);
    let hand_off = HandOff::new();
    let mut contenders = Vec::new();
    for client in 0..CONTENDERS {
        let lock = LockHandle::open(api, server, &connections, client, "hot").await?;
        contenders.push(Contender {
            lock,
            hand_off: hand_off.clone(),
        });
    }
    let load = drive(contenders, || server.usage(), plan.window).await?;
    Ok(hand_off.sample(&load, api))
}

/// Runs the same load as [`hot`] over gRPC, but grants and revokes a lease in every cycle, as a
/// short job would.
pub(super) async fn hot_with_new_leases(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let connections = Arc::new(plan.connect(server, CONTENDERS).await?);
    let hand_off = HandOff::new();
    let jobs = (0..CONTENDERS).map(|client| Job {
        connections: Arc::clone(&connections),
        client,
        hand_off: hand_off.clone(),
    });
    let load = drive(jobs.collect(), || server.usage(), plan.window).await?;
    Ok(hand_off.sample(&load, Api::Grpc))
}

/// The state of the contended lock. The contenders all run in this process, so they can share it.
#[derive(Clone)]
struct HandOff {
    state: Arc<Mutex<State>>,
    latencies: Latencies,
}

enum State {
    Free,
    Held,
    Releasing(Instant),
}

impl HandOff {
    fn new() -> Self {
        Self {
            state: Arc::new(Mutex::new(State::Free)),
            latencies: Latencies::new(),
        }
    }

    fn sample(&self, load: &Load, api: Api) -> Sample {
        let mut sample = load.sample(1.0, &self.latencies);
        sample.set(Metric::CycleP50, load.latencies().micros_at(0.5));
        sample.note = Some(api.note());
        sample
    }

    fn acquired(&self) -> Result<(), Failure> {
        match std::mem::replace(&mut *self.state.lock(), State::Held) {
            State::Free => Ok(()),
            State::Releasing(since) => {
                self.latencies.record(since.elapsed());
                Ok(())
            }
            State::Held => Err(Failure::broken(
                "two clients held the lock at the same time",
            )),
        }
    }

    fn releasing(&self) {
        *self.state.lock() = State::Releasing(Instant::now());
    }
}

struct Contender {
    lock: LockHandle,
    hand_off: HandOff,
}

impl Operation for Contender {
    async fn call(&mut self) -> Result<(), Failure> {
        let held = self.lock.acquire().await?;
        let alone = self.hand_off.acquired();
        self.hand_off.releasing();
        self.lock.release(held).await?;
        alone
    }
}

/// A contender that uses a new lease for each cycle.
struct Job {
    connections: Arc<Connections>,
    client: usize,
    hand_off: HandOff,
}

impl Operation for Job {
    async fn call(&mut self) -> Result<(), Failure> {
        let lease = lease::grant_one(&self.connections, self.client, lease::TTL_S).await?;
        let mut contender = Contender {
            lock: LockHandle::Grpc {
                client: self.connections.lock(self.client),
                request: LockRequest {
                    name: "hot".into(),
                    lease,
                },
            },
            hand_off: self.hand_off.clone(),
        };
        let cycle = contender.call().await;
        self.connections
            .lease(self.client)
            .lease_revoke(LeaseRevokeRequest { id: lease })
            .await?;
        cycle
    }
}

#[derive(Clone, Copy)]
enum Api {
    Grpc,
    Rest,
}

impl Api {
    fn new(api: LockApi, server: &Server) -> Self {
        match (api, server.kind()) {
            (LockApi::Native, ServerKind::Quorate) => Self::Rest,
            (LockApi::Native | LockApi::Grpc, _) => Self::Grpc,
        }
    }

    fn note(self) -> String {
        match self {
            Self::Grpc => "uses the v3lock gRPC API".to_owned(),
            Self::Rest => "uses REST, with one HTTP/1.1 connection per client".to_owned(),
        }
    }
}

/// One client's handle to a lock, over either API.
enum LockHandle {
    Grpc {
        client: LockClient<Connection>,
        request: LockRequest,
    },
    Rest {
        rest: Rest,
        /// The path of a claim, minus the suffix of its ID.
        claims: String,
        /// The number of acquisitions so far. Each one needs a fresh claim ID, so we use this as
        /// the suffix.
        count: u64,
    },
}

/// Proof that a client holds the lock. The client needs this to release the lock.
enum Held {
    Key(Bytes),
    Claim { path: String, token: u64 },
}

/// The fields we use from a session.
#[derive(Deserialize)]
pub(super) struct Session {
    pub(super) id: String,
}

/// The fields we use from a held claim.
#[derive(Deserialize)]
pub(super) struct Claim {
    pub(super) token: u64,
}

impl LockHandle {
    async fn open(
        api: Api,
        server: &Server,
        connections: &Connections,
        client: usize,
        name: &str,
    ) -> Result<Self, Failure> {
        match api {
            Api::Grpc => {
                let lease = lease::grant_one(connections, client, lease::TTL_S).await?;
                let request = LockRequest {
                    name: Bytes::from(name.to_owned()),
                    lease,
                };
                Ok(Self::Grpc {
                    client: connections.lock(client),
                    request,
                })
            }
            Api::Rest => {
                let endpoint = server.endpoint_of(client % server.voters());
                Self::open_rest(Rest::open(&endpoint).await?, name).await
            }
        }
    }

    async fn open_rest(mut rest: Rest, name: &str) -> Result<Self, Failure> {
        let response = rest
            .call(
                Method::POST,
                SESSIONS,
                None,
                Bytes::from_static(SESSION.as_bytes()),
            )
            .await?;
        match response.0 {
            StatusCode::CREATED => {
                let session: Session = parse(&response.1)?;
                Ok(Self::Rest {
                    rest,
                    claims: format!("/v1/locks/{name}/claims/{}", session.id),
                    count: 0,
                })
            }
            StatusCode::NOT_FOUND
            | StatusCode::METHOD_NOT_ALLOWED
            | StatusCode::NOT_IMPLEMENTED => Err(Failure::NotOffered(format!(
                "POST {SESSIONS}: {}",
                response.0
            ))),
            _ => Err(unexpected("failed to create a session", &response)),
        }
    }

    /// Waits until the client holds the lock.
    async fn acquire(&mut self) -> Result<Held, Failure> {
        match self {
            Self::Grpc { client, request } => Ok(Held::Key(
                client.lock(request.clone()).await?.into_inner().key,
            )),
            Self::Rest {
                rest,
                claims,
                count,
            } => {
                *count += 1;
                let path = format!("{claims}.{count:016x}");
                loop {
                    let body = Bytes::from_static(CLAIM.as_bytes());
                    let response = rest.call(Method::PUT, &path, None, body).await?;
                    match response.0 {
                        StatusCode::OK | StatusCode::CREATED => {
                            let token = parse::<Claim>(&response.1)?.token;
                            return Ok(Held::Claim { path, token });
                        }
                        // We're still in the queue, and the next request will keep our position.
                        StatusCode::ACCEPTED => {}
                        _ => return Err(unexpected("failed to acquire the lock", &response)),
                    }
                }
            }
        }
    }

    async fn release(&mut self, held: Held) -> Result<(), Failure> {
        match (self, held) {
            (Self::Grpc { client, .. }, Held::Key(key)) => {
                client.unlock(UnlockRequest { key }).await?;
                Ok(())
            }
            (Self::Rest { rest, .. }, Held::Claim { path, token }) => {
                let response = rest
                    .call(
                        Method::DELETE,
                        &path,
                        Some(&format!("\"{token}\"")),
                        Bytes::new(),
                    )
                    .await?;
                if response.0.is_success() {
                    Ok(())
                } else {
                    Err(unexpected("failed to release the lock", &response))
                }
            }
            (Self::Grpc { .. }, Held::Claim { .. }) | (Self::Rest { .. }, Held::Key(_)) => Err(
                Failure::broken("a lock must be released through the API that acquired it"),
            ),
        }
    }
}

pub(super) fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|error| {
        Failure::broken(format!(
            "unexpected response ({error}): {}",
            String::from_utf8_lossy(body)
        ))
    })
}

pub(super) fn unexpected(what: &str, (status, body): &(StatusCode, Bytes)) -> Failure {
    Failure::broken(format!(
        "{what}: {status}: {}",
        String::from_utf8_lossy(body)
    ))
}

#[cfg(test)]
mod tests;
