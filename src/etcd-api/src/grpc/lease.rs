//! Implements the Lease service, which grants, revokes, renews, and inspects leases.

use admission::Purpose;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use model::{EffectivePermissions, Identity, LeaseId, PermissionKind, Rejection};
use node::{Handle, Unavailable};
use proto::etcdserverpb as pb;
use server::Call;
use server::calls::CallRecord;
use server::error::status;
use tonic::Status;

use crate::grpc::serve::Requests;
use crate::grpc::service_context::ServiceContext;
use crate::grpc::stream_handler::StreamHandler;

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
        call: &Call,
        request: pb::LeaseGrantRequest,
    ) -> Result<pb::LeaseGrantResponse, Status> {
        // A new lease counts as a write in each namespace of the access token. Users with a password
        // or a certificate have no namespace.
        for namespace in call
            .token_grant()
            .iter()
            .flat_map(|grant| &grant.namespaces)
        {
            self.context.write_rates(call.identity()).lease(namespace)?;
        }
        let granted = self
            .context
            .handle()
            .leases()
            .grant(
                call.identity().clone(),
                LeaseId::new(request.id),
                request.ttl,
            )
            .await;
        let (revision, id, ttl) = granted.map_err(status)?;
        let header = Some(self.context.header(revision));
        Ok(pb::LeaseGrantResponse {
            header,
            id: id.get(),
            ttl,
            error: String::new(),
        })
    }

    pub(super) async fn lease_revoke(
        &self,
        call: &Call,
        request: pb::LeaseRevokeRequest,
    ) -> Result<pb::LeaseRevokeResponse, Status> {
        let id = LeaseId::new(request.id);
        let revision = self
            .context
            .handle()
            .leases()
            .revoke(call.identity().clone(), id)
            .await
            .map_err(status)?;
        Ok(pb::LeaseRevokeResponse {
            header: Some(self.context.header(revision)),
        })
    }

    pub(super) fn lease_keep_alive(
        &self,
        requests: Requests<pb::LeaseKeepAliveRequest>,
    ) -> KeepAlives {
        KeepAlives {
            context: self.context.clone(),
            requests,
            renewals: FuturesOrdered::new(),
            outcome: None,
        }
    }

    pub(super) async fn lease_time_to_live(
        &self,
        call: &Call,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        let pb::LeaseTimeToLiveRequest { id, keys } = request;
        let lease = self
            .context
            .handle()
            .leases()
            .time_to_live(call.identity(), LeaseId::new(id), keys)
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
    }

    pub(super) async fn lease_leases(
        &self,
        call: &Call,
        _: pb::LeaseLeasesRequest,
    ) -> Result<pb::LeaseLeasesResponse, Status> {
        let auth = self.context.handle().auth();
        let leases = auth
            .with_catch_up(call.identity(), || auth.leases_for(call.identity()))
            .await
            .map_err(status)?
            .into_iter();
        let leases = leases.map(|id| pb::LeaseStatus { id: id.get() }).collect();
        Ok(pb::LeaseLeasesResponse {
            header: Some(self.context.header_now()),
            leases,
        })
    }
}

/// A keepalive stream, which responds in the order the requests arrived.
///
/// On a follower, each renewal takes a round trip to the leader. The Go client uses one stream for
/// all of its leases and resends unanswered keepalives every 500 ms, so handling them one at a time
/// would put us further and further behind. Instead, renewals run concurrently and share calls to
/// the leader.
pub(super) struct KeepAlives {
    context: ServiceContext,
    requests: Requests<pb::LeaseKeepAliveRequest>,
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
            self.requests
                .call
                .account()
                .memory()
                .is_below(Purpose::Requests, MEMORY_PERCENT_MAX)
        };
        self.renewals.is_empty() || (self.renewals.len() < RENEWALS_MAX && has_memory())
    }

    async fn begin_renewal(&mut self, id: i64) -> Result<(), Status> {
        // Authenticate every renewal, because the stream may outlive the caller's token or
        // permissions.
        let Requests {
            call, credentials, ..
        } = &self.requests;
        let caller = call.identify(credentials).await;
        let caller = caller.map_err(|rejection| rejection.into_status(call.account()))?;
        let caller = caller.identity().clone();
        self.context
            .handle()
            .auth()
            .permit_login(&caller)
            .map_err(status)?;
        call.account().count_renewal();
        let renewal = renew(self.context.clone(), caller, id);
        let memory = call
            .account()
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
        record: &CallRecord,
    ) -> Result<Option<pb::LeaseKeepAliveResponse>, Status> {
        while self.outcome.is_none() || !self.renewals.is_empty() {
            let takes_requests = self.outcome.is_none() && self.has_capacity();
            let request = tokio::select! {
                biased;
                Some(renewed) = self.renewals.next() => return renewed.map(Some),
                // The renewals in flight can't succeed without a leader, so we don't make the
                // client wait for them to time out.
                () = self.requests.end.leader.lost() => return Err(status(Unavailable::NoLeader)),
                () = self.requests.end.draining.begun(), if takes_requests => {
                    Err(status(Unavailable::Stopped))
                }
                request = self.requests.messages.message(), if takes_requests => request,
            };
            self.outcome = match request {
                Ok(Some(pb::LeaseKeepAliveRequest { id })) => {
                    record.received();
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
