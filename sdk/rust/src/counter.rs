//! Shared counters.

use http::Method;
use serde_json::json;

use crate::client::Quorate;
use crate::error::Result;
use crate::remote::Remote;

impl Quorate {
    /// Returns the counter of this name.
    pub fn counter(&self, name: &str) -> Counter {
        Counter(Remote::new(self, "counters", name))
    }
}

/// A number that many clients change. It begins at 0.
#[derive(Clone, Debug)]
pub struct Counter(Remote);

impl Counter {
    /// Adds a number, and returns the new value. The client's retries count once.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn add(&self, by: i64) -> Result<i64> {
        let body = json!({ "by": by });
        let request = self.0.request(Method::POST, "/increments").json(&body);
        self.0.call(request).await?.field("value")
    }

    /// Returns the value.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn get(&self) -> Result<i64> {
        self.0.get().await?.field("value")
    }

    /// Replaces the value. The client's retries count once.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn set(&self, value: i64) -> Result<()> {
        let body = json!({ "value": value });
        let request = self.0.request(Method::PUT, "").json(&body);
        self.0.write(request).await
    }
}
