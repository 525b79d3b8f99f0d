//! The sender of a request, with whose permits the gateway converts large messages.

use std::sync::Arc;

use crate::auth::Credentials;
use crate::grpc::ServiceContext;
use crate::user_pace::Pace;

/// A user, or an address if the request has no user. Tenants can share an address, so a user has
/// its own permits.
#[derive(Clone, Debug)]
pub(super) struct Sender {
    /// The pace of the address.
    pub(super) address: Arc<Pace>,
    /// The credentials while authentication is on, and the context that checks them.
    pub(super) login: Option<Arc<(Credentials, ServiceContext)>>,
}

impl Sender {
    /// The pace of the sender. Checks the credentials again, so small messages do not ask for it.
    pub(super) async fn pace(&self) -> Arc<Pace> {
        if let Some((credentials, context)) = self.login.as_deref()
            // On the heap, because each request has this future.
            && let Ok((identity, _)) = Box::pin(context.identify(credentials)).await
            && !identity.user.is_empty()
        {
            return context.paces().of(identity.tenant());
        }
        Arc::clone(&self.address)
    }
}
