//! Countdown latches.

use http::Method;
use serde_json::{Value, json};

use crate::client::Quorate;
use crate::error::Result;
use crate::protocol::request::Request;
use crate::remote::Remote;
use crate::wait::Wait;

impl Quorate {
    /// Returns the latch of this name. All clients must name the same count, from 1 to 65536.
    pub fn latch(&self, name: &str, count: u32) -> Latch {
        Latch {
            remote: Remote::new(self, "latches", name),
            count,
        }
    }
}

/// A latch opens when a number of things are done, and then stays open.
#[derive(Clone, Debug)]
pub struct Latch {
    remote: Remote,
    count: u32,
}

impl Latch {
    /// Lowers the count by one.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn count_down(&self) -> Result<()> {
        self.lower(json!({})).await
    }

    /// Lowers the count by one, unless this name has done so before.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn count_down_as(&self, name: &str) -> Result<()> {
        self.lower(json!({ "by": name })).await
    }

    /// Waits until the count is zero.
    pub fn wait(&self) -> Wait {
        let latch = self.clone();
        Wait::new(&self.remote.client, move |limit| async move {
            let remote = &latch.remote;
            remote.send(latch.creation()).await?;
            loop {
                let request = remote.request(Method::GET, "").waiting(limit.next_poll());
                if remote.send(request).await?.field::<u32>("remaining")? == 0 {
                    return Ok(());
                }
                limit.check()?;
            }
        })
    }

    /// Removes the latch. Its next use begins with the full count.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn delete(&self) -> Result<()> {
        self.remote.call(Method::DELETE).await.map(drop)
    }

    async fn lower(&self, body: Value) -> Result<()> {
        let context = &self.remote.client.context;
        let request = self
            .remote
            .request(Method::POST, "/count-downs")
            .json(&body);
        let steps = async {
            self.remote.send(self.creation()).await?;
            self.remote.send(request).await.map(drop)
        };
        context
            .within(context.options().timeout, Box::pin(steps))
            .await
    }

    fn creation(&self) -> Request {
        self.remote
            .request(Method::PUT, "")
            .json(&json!({ "count": self.count }))
    }
}
