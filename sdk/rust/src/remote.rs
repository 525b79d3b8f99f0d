//! What the handles of all recipes share.

use http::Method;

use crate::client::Quorate;
use crate::error::Result;
use crate::protocol::request::{Request, Resource, Response};

/// A resource, and the client that reaches it.
#[derive(Clone, Debug)]
pub(crate) struct Remote {
    pub(crate) client: Quorate,
    pub(crate) resource: Resource,
}

impl Remote {
    pub(crate) fn new(client: &Quorate, kind: &str, name: &str) -> Self {
        Self {
            client: client.clone(),
            resource: Resource::new(kind, name),
        }
    }

    pub(crate) fn request(&self, method: Method, suffix: &str) -> Request {
        self.resource.request(method, suffix)
    }

    /// Sends a request without a body to the resource itself, within the client's timeout.
    pub(crate) async fn call(&self, method: Method) -> Result<Response> {
        self.client.context.call(self.request(method, "")).await
    }

    /// Sends one step of a call that has its own deadline.
    pub(crate) async fn send(&self, request: Request) -> Result<Response> {
        self.client.context.transport.send(request).await
    }
}
