//! Implements the Lease service, which grants, revokes, renews, and inspects leases.

use admission::Purpose;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesOrdered};
use futures::{FutureExt, StreamExt};
use model::{EffectivePermissions, Identity, LeaseId, PermissionKind, Rejection};
use node::{Handle, Unavailable};
use proto::etcdserverpb as pb;
use server::error::status;
use server::methods::Method;
use server::{Account, Credentials};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status, Streaming};

use crate::grpc::leader::StreamEnd;
use crate::grpc::service_context::{GrpcResult, ServiceContext};
use crate::grpc::stream_handler::{StreamCall, StreamHandler, responses};

/// The TTL that `LeaseTimeToLive` reports for a lease that doesn't exist.
const TTL_OF_NO_LEASE: i64 = -1;

/// The maximum number of concurrent renewals per stream.
const RENEWALS_MAX: usize = 256;

/// Renewals only run concurrently while the client is using less than this percentage of its
/// request memory.
const MEMORY_PERCENT_MAX: usize = 50;

#[derive(Debug)]
pub(crate) struct Lease {
    context: ServiceContext,
}

impl Lease {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self { context }
    }

    pub(super) async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> GrpcResult<pb::LeaseGrantResponse> {
        let credentials = Credentials::from_call(request.metadata(), request.extensions());
        let result = self
            .context
            .respond(Method::LeaseGrant, request, async |caller, request| {
                self.context.count_lease(&caller, &credentials).await?;
                let granted = self
                    .context
                    .handle()
                    .leases()
                    .grant(caller, LeaseId::new(request.id), request.ttl)
                    .await;
                let (revision, id, ttl) = granted.map_err(status)?;
                let header = Some(self.context.header(revision));
                Ok(pb::LeaseGrantResponse {
                    header,
                    id: id.get(),
                    ttl,
                    error: String::new(),
                })
            });
        result.await
    }

    pub(super) async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> GrpcResult<pb::LeaseRevokeResponse> {
        let result = self
            .context
            .respond(Method::LeaseRevoke, request, async |caller, request| {
                let id = LeaseId::new(request.id);
                let revision = self
                    .context
                    .handle()
                    .leases()
                    .revoke(caller, id)
                    .await
                    .map_err(status)?;
                Ok(pb::LeaseRevokeResponse {
                    header: Some(self.context.header(revision)),
                })
            });
        result.await
    }

    pub(super) async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> GrpcResult<BoxStream<'static, Result<pb::LeaseKeepAliveResponse, Status>>> {
        let (call, end) = self
            .context
            .begin_stream(Method::LeaseKeepAlive, request.metadata())
            .await?;
        let large = self.context.large_messages(&request);
        let (metadata, extensions, requests) = request.into_parts();
        self.context
            .recognize(&Credentials::from_call(&metadata, &extensions))
            .await;
        let keep_alives = KeepAlives {
            context: self.context.clone(),
            metadata,
            extensions,
            requests,
            end,
            renewals: FuturesOrdered::new(),
            outcome: None,
        };
        Ok(responses(keep_alives, call, large))
    }

    pub(super) async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> GrpcResult<pb::LeaseTimeToLiveResponse> {
        let result =
            self.context
                .respond(Method::LeaseTimeToLive, request, async |caller, request| {
                    let pb::LeaseTimeToLiveRequest { id, keys } = request;
                    let lease = self
                        .context
                        .handle()
                        .leases()
                        .time_to_live(&caller, LeaseId::new(id), keys)
                        .await
                        .map_err(status)?;
                    let header = Some(self.context.header_now());
                    Ok(match lease {
                        Some((lifetime, keys)) => pb::LeaseTimeToLiveResponse {
                            header,
                            id,
                            ttl: lifetime.remaining,
                            granted_ttl: lifetime.granted_ttl,
                            keys,
                        },
                        None => pb::LeaseTimeToLiveResponse {
                            header,
                            id,
                            ttl: TTL_OF_NO_LEASE,
                            ..Default::default()
                        },
                    })
                });
        result.await
    }

    pub(super) async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> GrpcResult<pb::LeaseLeasesResponse> {
        let result = self
            .context
            .respond(Method::LeaseLeases, request, async |caller, _| {
                let auth = self.context.handle().auth();
                let leases = auth
                    .with_catch_up(&caller, || auth.leases_for(&caller))
                    .await
                    .map_err(status)?
                    .into_iter();
                let leases = leases.map(|id| pb::LeaseStatus { id: id.get() }).collect();
                Ok(pb::LeaseLeasesResponse {
                    header: Some(self.context.header_now()),
                    leases,
                })
            });
        result.await
    }
}

/// A keepalive stream, which responds in the order the requests arrived.
///
/// On a follower, each renewal takes a round trip to the leader. The Go client uses one stream for
/// all of its leases and resends unanswered keepalives every 500 ms, so handling them one at a time
/// would put us further and further behind. Instead, renewals run concurrently and share calls to
/// the leader.
struct KeepAlives {
    context: ServiceContext,
    metadata: MetadataMap,
    extensions: Extensions,
    requests: Streaming<pb::LeaseKeepAliveRequest>,
    end: StreamEnd,
    renewals: FuturesOrdered<BoxFuture<'static, Result<pb::LeaseKeepAliveResponse, Status>>>,
    /// The result to return once the renewals in flight are done, or `None` while we're still
    /// accepting requests.
    outcome: Option<Result<(), Status>>,
}

impl KeepAlives {
    /// Returns whether we can start another renewal. If none are in flight, we don't require any
    /// memory, so a client's other requests can't starve its keepalives.
    fn has_capacity(&self) -> bool {
        let has_memory = || {
            Account::current()
                .memory()
                .is_below(Purpose::Requests, MEMORY_PERCENT_MAX)
        };
        self.renewals.is_empty() || (self.renewals.len() < RENEWALS_MAX && has_memory())
    }

    async fn begin_renewal(&mut self, id: i64) -> Result<(), Status> {
        // Authenticate every renewal, because the stream may outlive the caller's token or
        // permissions.
        let caller = self
            .context
            .caller(Method::LeaseKeepAlive, &self.metadata, &self.extensions)
            .await?;
        Account::current().count_renewal();
        let renewal = renew(self.context.clone(), caller, id);
        let memory = Account::current()
            .memory()
            .count(Purpose::Requests, size_of_val(&renewal));
        self.renewals
            .push_back(renewal.inspect(move |_| drop(memory)).boxed());
        Ok(())
    }
}

impl StreamHandler for KeepAlives {
    type Response = pb::LeaseKeepAliveResponse;

    async fn next(
        &mut self,
        call: &StreamCall,
    ) -> Result<Option<pb::LeaseKeepAliveResponse>, Status> {
        while self.outcome.is_none() || !self.renewals.is_empty() {
            let takes_requests = self.outcome.is_none() && self.has_capacity();
            let request = tokio::select! {
                biased;
                Some(renewed) = self.renewals.next() => return renewed.map(Some),
                // The renewals in flight can't succeed without a leader, so we don't make the
                // client wait for them to time out.
                () = self.end.leader.lost() => return Err(status(Unavailable::NoLeader)),
                () = self.end.draining.begun(), if takes_requests => {
                    Err(status(Unavailable::Stopped))
                }
                request = self.requests.message(), if takes_requests => request,
            };
            self.outcome = match request {
                Ok(Some(pb::LeaseKeepAliveRequest { id })) => {
                    call.received();
                    self.begin_renewal(id).await.err().map(Err)
                }
                Ok(None) => Some(Ok(())),
                Err(error) => Some(Err(error)),
            };
        }
        self.outcome.take().transpose()?;
        Ok(None)
    }
}

async fn renew(
    context: ServiceContext,
    caller: Identity,
    id: i64,
) -> Result<pb::LeaseKeepAliveResponse, Status> {
    // Like etcd, we read the revision before renewing. The lease will live at least as long as the
    // response says.
    let header = Some(context.header_now());
    let lease = LeaseId::new(id);
    let handle = context.handle();
    let ttl = match handle.leases().keep_alive_for(&caller, lease).await {
        Err(node::Error::Rejected(Rejection::PermissionDenied))
            if may_have_other_leases(handle, &caller, lease) =>
        {
            None
        }
        renewed => renewed.map_err(status)?,
    };
    Ok(pb::LeaseKeepAliveResponse {
        header,
        id,
        ttl: ttl.unwrap_or(0),
    })
}

/// Returns whether the caller owns the lease whose renewal was just rejected, and still has
/// permission to keep other leases alive.
///
/// Another client can get a renewal rejected by attaching a key to the lease. If we returned an
/// error, that would close the stream and stop the keepalives for all of the caller's leases.
fn may_have_other_leases(handle: &Handle, caller: &Identity, refused: LeaseId) -> bool {
    let may_write = |permissions: &EffectivePermissions| {
        [PermissionKind::Write, PermissionKind::Participate]
            .into_iter()
            .any(|permission_kind| permissions.has_granted(permission_kind))
    };
    handle
        .leases()
        .info(refused)
        .is_some_and(|lease| caller.owns(&lease.owner))
        && handle
            .auth()
            .current()
            .current_permissions(caller)
            .is_ok_and(may_write)
}
