//! Decides who may see namespace names on the metrics page.

use http::request::Parts;

use crate::call::Call;
use crate::metrics::Namespaces;

/// The clients that can reach a metrics page.
#[derive(Clone, Copy)]
pub(crate) enum Scrapers {
    /// The page is on a metrics port, which the operator set up for their own monitoring.
    Operators,
    /// The page is on the client port, where tenants and anonymous clients can reach it.
    Clients,
}

impl Scrapers {
    /// Shows the names to callers who could list every namespace anyway. Invalid credentials count
    /// as none, since a scrape doesn't require any.
    pub(super) async fn namespaces_for(self, head: &mut Parts) -> Namespaces {
        let Self::Clients = self else {
            return Namespaces::Named;
        };
        let call = Call::take_from(head);
        let (handle, access_tokens) = (call.handle(), &call.context().options.access_tokens);
        let credentials = call.credentials(&head.headers);
        let caller = credentials.checked_user(handle, access_tokens).await;
        match handle.auth().permit_root(&caller.unwrap_or_default()) {
            Ok(()) => Namespaces::Named,
            Err(_) => Namespaces::Merged,
        }
    }
}
