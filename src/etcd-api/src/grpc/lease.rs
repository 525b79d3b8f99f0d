//! The Lease service: grants, revokes, renews and shows leases.

use futures::stream::BoxStream;
use model::{Identity, LeaseId, Rejection, Right, Rights};
use proto::etcdserverpb as pb;
use server::Credentials;
use server::error::status;
use server::methods::Method;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status, Streaming};

use crate::grpc::leader::StreamEnd;
use crate::grpc::service_context::{GrpcResult, ServiceContext};
use crate::grpc::stream_handler::{StreamCall, StreamHandler, responses};

/// The TTL in the response to `LeaseTimeToLive` for a lease that does not exist.
const TTL_OF_NO_LEASE: i64 = -1;

/// The Lease service.
#[derive(Debug)]
pub(crate) struct Lease {
    context: ServiceContext,
}

impl Lease {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self { context }
    }
}

/// One stream of keepalives: each request is served before the next is taken.
struct KeepAlives {
    context: ServiceContext,
    metadata: MetadataMap,
    extensions: Extensions,
    requests: Streaming<pb::LeaseKeepAliveRequest>,
    end: StreamEnd,
}

impl KeepAlives {
    /// Whether the caller owns a refused lease, and still has rights for other leases. Another
    /// client can cause such a refusal, by attaching a key. An error would end the stream, and so
    /// stop the keepalives of all the caller's leases.
    fn may_have_other_leases(&self, caller: &Identity, refused: LeaseId) -> bool {
        let handle = self.context.handle();
        let may_write = |rights: &Rights| {
            [Right::Write, Right::Participate]
                .into_iter()
                .any(|right| rights.has_granted(right))
        };
        handle
            .leases()
            .info(refused)
            .is_some_and(|lease| caller.owns(&lease.owner))
            && handle
                .auth()
                .current()
                .present_rights(caller)
                .is_ok_and(may_write)
    }
}

impl StreamHandler for KeepAlives {
    type Response = pb::LeaseKeepAliveResponse;

    async fn next(
        &mut self,
        call: &StreamCall,
    ) -> Result<Option<pb::LeaseKeepAliveResponse>, Status> {
        let request = tokio::select! {
            biased;
            end = self.end.reached() => return Err(status(end)),
            request = self.requests.message() => request?,
        };
        let Some(pb::LeaseKeepAliveRequest { id }) = request else {
            return Ok(None);
        };
        call.received();
        // As in etcd, the revision is from before the renewal. The lease lasts at least as long as
        // the response states.
        let header = Some(self.context.header_now());
        let lease = LeaseId::new(id);
        // A stream can outlive tokens and permissions, so they are checked for each renewal.
        let caller = self
            .context
            .caller(Method::LeaseKeepAlive, &self.metadata, &self.extensions)
            .await?;
        let ttl = match self
            .context
            .handle()
            .leases()
            .keep_alive_for(&caller, lease)
            .await
        {
            Err(node::Error::Rejected(Rejection::PermissionDenied))
                if self.may_have_other_leases(&caller, lease) =>
            {
                None
            }
            renewed => renewed.map_err(status)?,
        };
        Ok(Some(pb::LeaseKeepAliveResponse {
            header,
            id,
            ttl: ttl.unwrap_or(0),
        }))
    }
}

#[tonic::async_trait]
impl pb::lease_server::Lease for Lease {
    async fn lease_grant(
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

    async fn lease_revoke(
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

    type LeaseKeepAliveStream = BoxStream<'static, Result<pb::LeaseKeepAliveResponse, Status>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> GrpcResult<Self::LeaseKeepAliveStream> {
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
        };
        Ok(responses(keep_alives, call, large))
    }

    async fn lease_time_to_live(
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

    async fn lease_leases(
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
