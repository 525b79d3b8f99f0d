//! Defines [`Call`], which holds everything that the server knows about one request.
//!
//! The router resolves a request once and builds its call. The API that serves the request passes
//! the call through [`admit`], and then to its handler. Every limit that depends on the client is
//! reached through the call, so code that doesn't have one can't apply a limit to the wrong client
//! or skip it.

mod admit;
mod body;
mod caller;
mod operation;

use std::net::IpAddr;
use std::sync::Arc;

use http::request::Parts;
use model::{Identity, RangeRequest, RangeResponse};
use node::{Handle, ReadMemory, keys_bytes};
use recipes::names::Namespace;
use tonic::codec::CompressionEncoding;

pub(crate) use admit::check_memory_and_headers;
pub use admit::{Api, admit};
pub use body::BodyError;
pub use caller::Caller;
pub(crate) use operation::{Destination, Operation};

use crate::audit::SharedOrigin;
use crate::auth::client_info::ClientInfo;
use crate::auth::{LoginFrom, TokenGrant};
use crate::connection::account::Account;
use crate::connection::admission::network;
use crate::connection::response_memory::Encoded;
use crate::context::ApiContext;
use crate::methods::Method;
use crate::wake_queue::Task;

/// One request's operation, client, identity, and memory account.
///
/// The request's memory stays charged until every clone is dropped.
#[derive(Clone, Debug)]
pub struct Call {
    pub(crate) destination: Destination,
    pub(crate) client: Arc<ClientInfo>,
    pub(crate) account: Account,
    /// The task that polls the request and its response.
    pub(crate) task: Task,
    /// Where the request came from, if the audit log is enabled.
    pub(crate) origin: Option<SharedOrigin>,
    /// Whether protected mode keeps this client out.
    pub(crate) is_untrusted: bool,
    /// Who sent the request, once [`admit`] has found out.
    pub(crate) caller: Option<Caller>,
}

impl Call {
    pub(crate) const fn new(
        destination: Destination,
        client: Arc<ClientInfo>,
        account: Account,
        task: Task,
    ) -> Self {
        Self {
            is_untrusted: destination.is_protected,
            destination,
            client,
            account,
            task,
            origin: None,
            caller: None,
        }
    }

    /// Takes the call that the router attached to an HTTP request.
    ///
    /// # Panics
    ///
    /// Panics if the request didn't come through the router, or the call was already taken.
    pub fn take_from(head: &mut Parts) -> Self {
        let call = head.extensions.remove();
        call.expect("the router attaches a call to every HTTP request")
    }

    /// Returns the gRPC method being called, either directly or through the gateway.
    pub const fn method(&self) -> Option<Method> {
        self.destination.operation.method()
    }

    /// Returns who sent the request.
    ///
    /// # Panics
    ///
    /// Panics if the call hasn't been admitted, or if its operation doesn't have a caller.
    pub const fn caller(&self) -> &Caller {
        self.caller.as_ref().expect("the call has been admitted")
    }

    /// Returns the identity of the [caller](Self::caller).
    pub fn identity(&self) -> &Identity {
        self.caller().identity()
    }

    /// Returns what the request's access token grants, if it has a valid one.
    pub fn token_grant(&self) -> Option<&TokenGrant> {
        self.caller.as_ref()?.token_grant()
    }

    /// Returns the namespace to use for paths that don't name one. That's the access token's
    /// namespace, or the default namespace if there's no token. OIDC tokens don't have one.
    pub fn home(&self) -> Option<Namespace> {
        self.token_grant()
            .map_or_else(|| Some(Namespace::default()), |grant| grant.home.clone())
    }

    /// Returns the account that the request's memory is charged to.
    pub const fn account(&self) -> &Account {
        &self.account
    }

    /// Returns the request's origin, or `None` if the audit log is disabled.
    pub const fn origin(&self) -> Option<&SharedOrigin> {
        self.origin.as_ref()
    }

    /// Returns whether the request arrived over TLS.
    pub fn is_secured(&self) -> bool {
        self.client.is_secured
    }

    /// Returns whether this member has closed the request's connection to enforce a limit.
    pub fn is_evicted(&self) -> bool {
        self.client.activity().is_evicted()
    }

    /// Returns whether the client's certificate names a user.
    pub fn has_named_certificate(&self) -> bool {
        self.client.common_name.is_some()
    }

    /// Returns the address that a login counts against.
    pub fn login_from(&self) -> LoginFrom {
        let forwarded_for = self.destination.forwarded_for;
        LoginFrom(forwarded_for.unwrap_or(self.client.peer.ip()))
    }

    /// Returns the encoding of the call's gRPC responses.
    pub fn compression(&self) -> Option<CompressionEncoding> {
        self.destination
            .is_compressed
            .then_some(CompressionEncoding::Gzip)
    }

    /// Routes all of the request's later wakeups through the wake queue of the caller's tenant.
    pub fn join_wake_queue(&self, caller: &Identity) {
        self.task.join(self.context().wake_queues.of(caller));
    }

    /// Reads a range of keys for the response, waiting for memory if necessary.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Handle::range`] and [`Self::read_with_memory`].
    pub fn read_range(
        &self,
        range: RangeRequest,
    ) -> impl Future<Output = Result<RangeResponse, node::Error>> {
        let (handle, memory) = (self.handle(), self.read_memory());
        let read = move || handle.range_with_memory(self.identity(), range.clone(), memory);
        self.read_with_memory(read, |response| keys_bytes(&response.kvs))
    }

    /// Runs a read whose result will be the response, and charges the result to the account.
    ///
    /// If there's no memory for the result, we drop it, wait for memory, and read again. A read
    /// that can return more than a few MiB must also reserve memory up front with
    /// [`Self::read_memory`].
    ///
    /// # Errors
    ///
    /// Returns the read's own error, or [`node::Limit::ClientMemory`] if there's still no memory
    /// after a long wait.
    pub fn read_with_memory<T, F: Future<Output = Result<T, node::Error>>>(
        &self,
        read: impl FnMut() -> F,
        bytes_of: fn(&T) -> usize,
    ) -> impl Future<Output = Result<T, node::Error>> {
        self.account
            .read_with_memory(self.encoded(), read, bytes_of)
    }

    /// Returns a handle that lets a read reserve memory for the response. The memory is held until
    /// the next frame has been sent.
    pub fn read_memory(&self) -> ReadMemory<'_> {
        ReadMemory::new(self.encoded().copies(), &self.account)
    }

    const fn encoded(&self) -> Encoded {
        if self.destination.is_compressed || self.destination.operation.is_gateway() {
            Encoded::Twice
        } else {
            Encoded::Once
        }
    }

    /// Returns the client's address, in the form that the rate limit uses.
    fn network(&self) -> IpAddr {
        let forwarded_for = self.destination.forwarded_for;
        forwarded_for.map_or(self.client.network, network)
    }

    pub(crate) fn context(&self) -> &ApiContext {
        &self.client.context
    }

    pub(crate) fn handle(&self) -> &Handle {
        self.context().coordinator.handle()
    }
}
