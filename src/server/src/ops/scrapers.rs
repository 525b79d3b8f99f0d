//! Decides who may see namespace names on the metrics page.

use http::request::Parts;
use node::Handle;

use crate::auth::{AccessTokens, Credentials};
use crate::metrics::Namespaces;

/// The clients that can reach a metrics page.
#[derive(Clone)]
pub(crate) enum Scrapers {
    /// The page is on a metrics port, which the operator set up for their own monitoring.
    Operators,
    /// The page is on the client port, where tenants and anonymous clients can reach it.
    Clients(Handle, AccessTokens),
}

impl Scrapers {
    /// Shows the names to callers who could list every namespace anyway. Invalid credentials count
    /// as none, since a scrape doesn't require any.
    pub(super) async fn namespaces_for(&self, request: &Parts) -> Namespaces {
        let Self::Clients(handle, access_tokens) = self else {
            return Namespaces::Named;
        };
        let credentials = Credentials::from_http(&request.headers, &request.extensions);
        let caller = credentials.checked_user(handle, access_tokens).await;
        match handle.auth().permit_root(&caller.unwrap_or_default()) {
            Ok(()) => Namespaces::Named,
            Err(_) => Namespaces::Merged,
        }
    }
}
