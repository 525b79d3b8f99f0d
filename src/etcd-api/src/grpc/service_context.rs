//! Defines the context that all gRPC services share. It provides access to the member and its
//! metrics, and handles metadata and headers.

use std::sync::Arc;

use admission::Share;
use coordination::Coordinator;
use http::HeaderName;
use jwt::issuers::TokenRejection;
use model::{Identity, Rejection, Revision};
use node::{Handle, Unavailable};
use proto::etcdserverpb::ResponseHeader;
use server::audit::{AuditedRequest, AuditedResponse, Entry, SharedOrigin};
use server::calls::Calls;
use server::error::status;
use server::frame::response_encoding;
use server::large_messages::LargeMessages;
use server::methods::Method;
use server::{
    AccessTokens, Account, ApiContext, Callers, ClientVersions, Credentials, Draining, Login,
    LoginFrom, Logins, PasswordRate, QuotaUsage, UserRates, WakeQueues,
};
use tokio::time::Instant;
use tonic::codegen::BoxStream;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Extensions, Request, Response, Status};

use crate::grpc::leader::{RequiredLeader, StreamEnd};
use crate::grpc::stream_handler::{StreamCall, StreamHandler, responses};
use crate::grpc::unary::Unary;
use crate::grpc::write_rates::WriteRates;

/// Indicates that the client would rather get an immediate error than wait when there's no leader.
const REQUIRE_LEADER: HeaderName = HeaderName::from_static("hasleader");

const CLIENT_VERSION: HeaderName = HeaderName::from_static("client-api-version");

pub(crate) type GrpcResult<T> = Result<Response<T>, Status>;

/// The context shared by all services. It's cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct ServiceContext {
    shared: Arc<ServiceState>,
}

#[derive(Debug)]
struct ServiceState {
    coordinator: Coordinator,
    calls: Calls,
    client_versions: ClientVersions,
    draining: Draining,
    message_bytes_max: usize,
    user_rates: UserRates,
    password_rate: PasswordRate,
    quota_usage: QuotaUsage,
    wake_queues: WakeQueues,
    access_tokens: AccessTokens,
    logins: Logins,
    /// Logins that we verify locally, without the leader. They need separate permits because a
    /// normal login holds its permit while waiting for the leader. During an outage, that would
    /// block local logins.
    local_logins: Logins,
}

impl ServiceContext {
    pub(crate) fn new(context: &ApiContext) -> Self {
        let shared = ServiceState {
            coordinator: context.coordinator.clone(),
            calls: context.metrics.calls.clone(),
            client_versions: context.metrics.client_versions.clone(),
            draining: context.draining.clone(),
            message_bytes_max: context.options.message_bytes_max,
            user_rates: context.user_rates.clone(),
            password_rate: PasswordRate::default(),
            quota_usage: context.quota_usage.clone(),
            wake_queues: context.wake_queues.clone(),
            access_tokens: context.options.access_tokens.clone(),
            logins: Logins::default(),
            local_logins: Logins::default(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    pub(crate) fn handle(&self) -> &Handle {
        self.shared.coordinator.handle()
    }

    pub(crate) fn coordinator(&self) -> &Coordinator {
        &self.shared.coordinator
    }

    pub(crate) fn calls(&self) -> &Calls {
        &self.shared.calls
    }

    pub(crate) fn wake_queues(&self) -> &WakeQueues {
        &self.shared.wake_queues
    }

    pub(crate) fn password_rate(&self) -> &PasswordRate {
        &self.shared.password_rate
    }

    pub(crate) fn write_rates<'a>(&'a self, caller: &'a Identity) -> WriteRates<'a> {
        WriteRates::new(self.handle(), &self.shared.quota_usage, caller)
    }

    /// Charges a new lease against the write rate of each namespace in the access token. Users who
    /// authenticate with a password or certificate have no namespace, so they aren't charged.
    ///
    /// # Errors
    ///
    /// Fails with `too many requests`, which should be returned to the client.
    pub(crate) async fn count_lease(
        &self,
        caller: &Identity,
        credentials: &Credentials,
    ) -> Result<(), Status> {
        let tokens = &self.shared.access_tokens;
        if caller.grant.is_some()
            && let Some(Ok(token)) = credentials.token_grant(self.handle(), tokens).await
        {
            for namespace in &token.namespaces {
                self.write_rates(caller).lease(namespace)?;
            }
        }
        Ok(())
    }

    /// Sets up a stream to send large responses. The stream's caller hasn't been identified yet at
    /// this point.
    pub(crate) fn large_messages<T>(&self, request: &Request<T>) -> LargeMessages {
        LargeMessages::new(
            request.extensions(),
            response_encoding(request.metadata()),
            self.encoding_share(&Identity::default()),
        )
    }

    /// Attaches a running stream to the caller's wake queue and encoding permits.
    pub(crate) fn assign_stream(&self, large: &LargeMessages, caller: &Identity) {
        self.wake_queues().join(caller);
        large.set_share(self.encoding_share(caller));
    }

    fn encoding_share(&self, caller: &Identity) -> Share {
        let handle = self.handle();
        handle.limiters().encoding.share(handle.tenant(caller))
    }

    fn draining(&self) -> Draining {
        self.shared.draining.clone()
    }

    /// Starts a login for `user` and waits for its turn to check the password. Returns `None` if
    /// the request has no address.
    ///
    /// # Errors
    ///
    /// Fails if too many logins are already queued for this user. The client should retry with
    /// backoff.
    pub(crate) async fn begin_login<T>(
        &self,
        request: &Request<T>,
        user: &str,
    ) -> Result<Option<Login>, Unavailable> {
        let Some(&from) = request.extensions().get::<LoginFrom>() else {
            return Ok(None);
        };
        let logins = if is_local_login(request.metadata()) {
            &self.shared.local_logins
        } else {
            &self.shared.logins
        };
        logins
            .begin(from, user, self.password_rate())
            .await
            .map(Some)
    }

    /// Waits for `response`, unless the server stops first. `response` must not write anything,
    /// because it can be dropped at any point.
    ///
    /// # Errors
    ///
    /// Returns the error from `response`, or etcd's `server stopped` error.
    pub(crate) async fn unless_stopping<T>(
        &self,
        response: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let mut draining = self.draining();
        tokio::select! {
            biased;
            response = response => response,
            () = draining.begun() => Err(status(Unavailable::Stopped)),
        }
    }

    /// Returns the size in bytes above which watch responses are fragmented.
    pub(crate) fn message_bytes_max(&self) -> usize {
        self.shared.message_bytes_max
    }

    /// Identifies the caller from the metadata and the connection, and charges the call against the
    /// user's rate limit. If authentication is disabled and there's no access token, the identity
    /// is empty.
    ///
    /// This also rejects a caller who isn't allowed to use the method, as long as that doesn't
    /// depend on which keys are involved. Key permissions are checked separately, on each access.
    ///
    /// # Errors
    ///
    /// Fails with `invalid auth token`, `too many requests`, `user name is empty`, or
    /// `permission denied`.
    pub(crate) async fn caller(
        &self,
        method: Method,
        metadata: &MetadataMap,
        extensions: &Extensions,
    ) -> Result<Identity, Status> {
        let credentials = Credentials::from_call(metadata, extensions);
        if credentials.token().is_none() && !self.handle().auth().is_enabled() {
            return Ok(Identity::default());
        }
        let caller = self.identify(&credentials).await?.0;
        // Keepalives and calls that release something are exempt. Throttling them would cost
        // clients their locks or block other clients.
        if !method.effect().is_exempt() {
            self.shared.user_rates.admit(&caller)?;
        }
        let auth = self.handle().auth();
        let permitted = match method.callers() {
            Callers::Admins => {
                auth.with_catch_up(&caller, || auth.permit_root(&caller))
                    .await
            }
            Callers::Users => auth.permit_user(&caller),
            Callers::Everybody => Ok(()),
            Callers::Readers
            | Callers::Participants
            | Callers::Writers
            | Callers::Publishers
            | Callers::Owners => auth.permit_login(&caller),
        };
        permitted.map_err(status)?;
        Ok(caller)
    }

    /// Associates a new stream's connection with the stream's user, so that the connection isn't
    /// evicted as anonymous before the first message arrives.
    ///
    /// We can ignore a rejection here, because the credentials are checked again for each message,
    /// and the rejection is reported then.
    pub(crate) async fn recognize(&self, credentials: &Credentials) {
        let _refusal = self.identify(credentials).await;
    }

    /// Returns the identity for these credentials, along with its expiry time if it has one.
    ///
    /// # Errors
    ///
    /// Fails with `invalid auth token` if the token is invalid or has expired, in which case the
    /// client must authenticate again. Returns [`Code::Unavailable`] if this member can't verify
    /// the token, in which case the client must try another member.
    pub(crate) async fn identify(
        &self,
        credentials: &Credentials,
    ) -> Result<(Identity, Option<Instant>), Status> {
        match credentials
            .token_grant(self.handle(), &self.shared.access_tokens)
            .await
        {
            Some(Ok(token_grant)) => Ok((
                token_grant.identity.clone(),
                token_grant.expires_at(self.handle()),
            )),
            Some(Err(TokenRejection::Unconfirmed)) => {
                Err(not_executed(status(Unavailable::NoLeader)))
            }
            Some(Err(refusal @ TokenRejection::KeysUnavailable)) => {
                let message = format!("failed to verify the access token: {refusal}");
                Err(not_executed(Status::unavailable(message)))
            }
            Some(Err(_)) => Err(status(Rejection::InvalidAuthToken)),
            None => {
                let identity = credentials.identify(self.handle()).await;
                Ok((identity.map_err(status)?, None))
            }
        }
    }

    /// Admits a call that has a single request, and returns the caller and the request.
    ///
    /// # Errors
    ///
    /// Fails if the credentials are rejected, or if the call is rejected because there's no leader,
    /// this member is a learner, or there are too many requests. Nothing has been executed, and the
    /// status should be returned to the client.
    pub(crate) async fn accept<T>(
        &self,
        method: Method,
        request: Request<T>,
    ) -> Result<(Identity, T), Status> {
        self.admit(request.metadata())?;
        let (metadata, extensions, request) = request.into_parts();
        Ok((self.caller(method, &metadata, &extensions).await?, request))
    }

    pub(crate) fn header(&self, revision: Revision) -> ResponseHeader {
        let header = self.handle().header();
        ResponseHeader {
            cluster_id: header.cluster_id.get(),
            member_id: header.member_id.get(),
            revision: revision.get(),
            raft_term: header.term.get(),
        }
    }

    /// Returns a header with the current revision, for responses that don't have a revision of
    /// their own.
    pub(crate) fn header_now(&self) -> ResponseHeader {
        self.header(self.handle().revision())
    }

    /// Checks a call's metadata, and rejects all calls if this member is a learner. As in etcd, the
    /// client has to use a voting member instead.
    ///
    /// # Errors
    ///
    /// Fails if the client version isn't text, if the client requires a leader and there isn't one,
    /// or if this member is a learner. The status should be returned to the client.
    pub(crate) fn admit(&self, metadata: &MetadataMap) -> Result<(), Status> {
        self.admit_also_learner(metadata)?;
        self.reject_on_learner()
    }

    fn reject_on_learner(&self) -> Result<(), Status> {
        if self.handle().cluster().is_learner() {
            return Err(Status::new(
                Code::FailedPrecondition,
                "etcdserver: rpc not supported for learner",
            ));
        }
        Ok(())
    }

    /// Checks a call's metadata, without rejecting the call on a learner.
    ///
    /// # Errors
    ///
    /// Fails if the client version isn't text, or if the client requires a leader and there isn't
    /// one.
    pub(crate) fn admit_also_learner(&self, metadata: &MetadataMap) -> Result<(), Status> {
        check_client_version(metadata)?;
        if requires_leader(metadata) && !self.has_leader() {
            return Err(status(Unavailable::NoLeader));
        }
        Ok(())
    }

    pub(crate) fn unary<T: AuditedRequest>(
        &self,
        method: Method,
        request: &Request<T>,
    ) -> Unary<'_> {
        self.shared
            .client_versions
            .unary(client_version(request.metadata()));
        Unary::new(self.calls().unary(method), Self::entry(method, request))
    }

    /// Serves a call that has a single request, passing the caller and the request to `response`.
    ///
    /// # Errors
    ///
    /// Fails without executing anything if the credentials are rejected, or if the call is rejected
    /// because there's no leader, this member is a learner, or there are too many requests. Also
    /// fails if `response` does, in which case its write may still commit. Either way, the status
    /// should be returned to the client.
    pub(crate) async fn respond<T: AuditedRequest, A: AuditedResponse>(
        &self,
        method: Method,
        request: Request<T>,
        response: impl AsyncFnOnce(Identity, T) -> Result<A, Status>,
    ) -> GrpcResult<A> {
        let call = self.unary(method, &request);
        let result = match self.accept(method, request).await {
            Ok((caller, request)) => response(caller, request).await,
            Err(status) => Err(status),
        };
        call.respond(result)
    }

    /// Creates the audit log entry for a call.
    fn entry<T: AuditedRequest>(method: Method, request: &Request<T>) -> Entry {
        Entry::from_call(
            SharedOrigin::from_extensions(request.extensions()),
            method,
            request.get_ref(),
        )
    }

    /// Serves a streaming response, which `begin` builds from the caller and the request.
    ///
    /// # Errors
    ///
    /// Fails if the call is rejected (because there's no leader, this member is a learner, or there
    /// are too many requests), if the credentials are rejected, or if `begin` fails. No stream is
    /// open at that point, and the status should be returned to the client.
    pub(crate) async fn stream<T: AuditedRequest, C: StreamHandler>(
        &self,
        method: Method,
        request: Request<T>,
        begin: impl AsyncFnOnce(Identity, T, StreamEnd) -> Result<C, Status>,
    ) -> GrpcResult<BoxStream<C::Response>> {
        let (call, end) = self.begin_stream(method, request.metadata()).await?;
        call.received();
        let entry = Self::entry(method, &request);
        let large = self.large_messages(&request);
        let (metadata, extensions, request) = request.into_parts();
        let begun = match self.caller(method, &metadata, &extensions).await {
            Ok(caller) => {
                self.assign_stream(&large, &caller);
                begin(caller, request, end).await
            }
            Err(status) => Err(status),
        };
        entry.log_stream_start(&begun);
        match begun {
            Ok(handler) => Ok(responses(handler, call, large)),
            Err(status) => {
                call.end(status.code());
                Err(status)
            }
        }
    }

    /// Starts a streaming call. If the client requires a leader, the stream waits for one before
    /// starting and closes when the leader is lost.
    ///
    /// # Errors
    ///
    /// Fails if the call is rejected or the member is stopping. The status should be returned to
    /// the client.
    pub(crate) async fn begin_stream(
        &self,
        method: Method,
        metadata: &MetadataMap,
    ) -> Result<(StreamCall, StreamEnd), Status> {
        self.shared.client_versions.stream(client_version(metadata));
        let call = self.calls().stream(method);
        match self.admit_stream(method, metadata).await {
            Ok(leader) => Ok((
                call,
                StreamEnd {
                    draining: self.draining(),
                    leader,
                },
            )),
            Err(status) => {
                call.end(status.code());
                Err(status)
            }
        }
    }

    async fn admit_stream(
        &self,
        method: Method,
        metadata: &MetadataMap,
    ) -> Result<RequiredLeader, Status> {
        check_client_version(metadata)?;
        if !method.is_allowed_on_learner() {
            self.reject_on_learner()?;
        }
        if !requires_leader(metadata) {
            return Ok(RequiredLeader::NotRequired);
        }
        let leader_timeout = match method {
            Method::LeaseKeepAlive => node::LeaderTimeout::Keepalive,
            _ => node::LeaderTimeout::Stream,
        };
        let leader = RequiredLeader::awaited(self.handle().clone(), leader_timeout);
        self.unless_stopping(async { leader.await.map_err(status) })
            .await
    }

    fn has_leader(&self) -> bool {
        self.handle().status().leader.is_some()
    }
}

/// Reserves the call's connection for a stream or a wait. Call this once the caller is known.
///
/// # Errors
///
/// Fails with [`Code::Unavailable`] at the connection limit, since that's the only code after which
/// etcd clients reopen their watches. The status should be returned to the client.
pub(crate) fn stay_open() -> Result<(), Status> {
    Account::current().stay_open().map_err(|limit| {
        let rejected = status(limit);
        let metadata = rejected.metadata().clone();
        not_executed(Status::with_metadata(
            Code::Unavailable,
            rejected.message(),
            metadata,
        ))
    })
}

/// Returns whether a login asks this member to check the password on its own, without the leader.
pub(crate) fn is_local_login(metadata: &MetadataMap) -> bool {
    metadata
        .get(proto::LOCAL_LOGIN)
        .is_some_and(|value| value == "true")
}

/// Returns the client's version, provided that it's ASCII.
fn client_version(metadata: &MetadataMap) -> Option<&str> {
    metadata.as_ref().get(CLIENT_VERSION)?.to_str().ok()
}

/// Checks that the client's version is valid UTF-8, as etcd does. Metadata can contain any byte
/// from 32 up.
fn check_client_version(metadata: &MetadataMap) -> Result<(), Status> {
    match metadata.as_ref().get(CLIENT_VERSION) {
        Some(version) if std::str::from_utf8(version.as_bytes()).is_err() => Err(Status::new(
            Code::InvalidArgument,
            "etcdserver: invalid client api version",
        )),
        Some(_) | None => Ok(()),
    }
}

fn requires_leader(metadata: &MetadataMap) -> bool {
    metadata
        .as_ref()
        .get(REQUIRE_LEADER)
        .is_some_and(|value| value.as_bytes() == b"true")
}

/// Tells the client that the request is safe to retry on another member, even if it's a write.
/// `Unavailable` alone doesn't say whether the request was executed.
fn not_executed(mut status: Status) -> Status {
    let value = MetadataValue::from_static("true");
    status.metadata_mut().insert(proto::NOT_EXECUTED, value);
    status
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, HeaderValue};

    use super::*;

    fn metadata(name: &'static str, value: &[u8]) -> MetadataMap {
        let mut headers = HeaderMap::new();
        headers.insert(
            name,
            HeaderValue::from_bytes(value).expect("a value of a header"),
        );
        MetadataMap::from_headers(headers)
    }

    #[test]
    fn client_version_must_be_valid_utf8() {
        assert!(check_client_version(&MetadataMap::new()).is_ok());
        for text in [&b"3.6"[..], "3.6-\u{e4}".as_bytes()] {
            assert!(check_client_version(&metadata("client-api-version", text)).is_ok());
        }
        let status = check_client_version(&metadata("client-api-version", b"3.6\xff"))
            .expect_err("not UTF-8");
        assert_eq!(status.code(), Code::InvalidArgument);
        assert_eq!(status.message(), "etcdserver: invalid client api version");
    }

    #[test]
    fn hasleader_metadata_must_be_exactly_true() {
        assert!(requires_leader(&metadata("hasleader", b"true")));
        assert!(!requires_leader(&metadata("hasleader", b"True")));
        assert!(!requires_leader(&MetadataMap::new()));
    }
}
