//! Shared counters.

use http::Method;
use serde_json::json;

use crate::client::Quorate;
use crate::error::Result;
use crate::protocol::request::Resource;

impl Quorate {
    /// Returns the counter of this name.
    pub fn counter(&self, name: &str) -> Counter {
        Counter {
            client: self.clone(),
            resource: Resource::new("counters", name),
        }
    }
}

/// A number that many clients change. It begins at 0.
#[derive(Clone, Debug)]
pub struct Counter {
    client: Quorate,
    resource: Resource,
}

impl Counter {
    /// Adds a number, and returns the new value. The client's retries count once.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn add(&self, by: i64) -> Result<i64> {
        let request = self
            .resource
            .request(Method::POST, "/increments")
            .json(&json!({ "by": by }));
        self.client.context.call(request).await?.field("value")
    }

    /// Returns the value.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn get(&self) -> Result<i64> {
        let request = self.resource.request(Method::GET, "");
        self.client.context.call(request).await?.field("value")
    }

    /// Replaces the value.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn set(&self, value: i64) -> Result<()> {
        let request = self
            .resource
            .request(Method::PUT, "")
            .json(&json!({ "value": value }));
        self.client.context.call(request).await.map(drop)
    }
}
