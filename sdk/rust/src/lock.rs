//! Locks, lock sets, read-write locks and semaphores.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use http::Method;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::client::Quorate;
use crate::error::{Error, Result};
use crate::held::Held;
use crate::protocol::claim::{Target, acquire};
use crate::protocol::request::Resource;
use crate::protocol::time::Limit;

impl Quorate {
    /// Waits for a lock. Clients get it in the order of their requests, and callers of one client
    /// exclude each other too.
    ///
    /// Like tokio's mutex, it is not reentrant: pass `&Held` to code that needs the lock.
    pub fn lock(&self, name: &str) -> Acquire {
        let lock = Resource::new("locks", name);
        Acquire::new(self, &lock, json!({}), vec![lock.clone()])
    }

    /// Takes a lock only if it is free.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn try_lock(&self, name: &str) -> Result<Option<Held>> {
        match self.lock(name).wait(Duration::ZERO).await {
            Err(Error::LockHeld(_)) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Waits for 1 to 64 locks. It takes all or none, so their order cannot cause a deadlock.
    pub fn locks(&self, names: impl IntoIterator<Item: Into<String>>) -> Acquire {
        let mut names: Vec<String> = names.into_iter().map(Into::into).collect();
        names.sort();
        names.dedup();
        let digest = Sha256::digest(names.join("\n"));
        let set: String = digest
            .iter()
            .take(16)
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let locks = names
            .iter()
            .map(|name| Resource::new("locks", name))
            .collect();
        Acquire::new(
            self,
            &Resource::new("lock-sets", &set),
            json!({ "locks": names }),
            locks,
        )
    }

    /// Returns the read-write lock of this name.
    pub fn rw_lock(&self, name: &str) -> RwLock {
        RwLock {
            client: self.clone(),
            resource: Resource::new("rw-locks", name),
        }
    }

    /// Returns the semaphore of this name. `limit` applies only if it does not exist yet.
    pub fn semaphore(&self, name: &str, limit: u32) -> Semaphore {
        Semaphore {
            client: self.clone(),
            resource: Resource::new("semaphores", name),
            limit,
        }
    }
}

/// A call for a lock, a permit or a leadership. A drop of its future leaves the wait queue.
#[derive(Debug)]
#[must_use = "a call does nothing until you await it"]
pub struct Acquire {
    client: Quorate,
    target: Target,
    wait: Duration,
    hold_at_most: Option<Duration>,
    semaphore: Option<Semaphore>,
}

impl Acquire {
    pub(crate) fn new(
        client: &Quorate,
        resource: &Resource,
        body: Value,
        exclusive: Vec<Resource>,
    ) -> Self {
        Self {
            client: client.clone(),
            target: Target {
                resource: resource.clone(),
                body,
                exclusive,
            },
            wait: Duration::MAX,
            hold_at_most: None,
            semaphore: None,
        }
    }

    /// Fails with [`Error::LockHeld`] after this time. Zero tries once. In an outage, the call
    /// fails with [`Error::Unavailable`] a second later, but not within three seconds. Without a
    /// limit, it waits through an outage.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Loses the lock after this time, so that a hanging job cannot keep it.
    pub fn hold_at_most(mut self, limit: Duration) -> Self {
        self.hold_at_most = Some(limit);
        self
    }

    /// Shows this JSON object to others, with the holder of a lock.
    pub fn meta(mut self, meta: Value) -> Self {
        self.target.body["meta"] = meta;
        self
    }

    async fn run(self, limit: Limit) -> Result<Held> {
        let target = Arc::new(self.target);
        loop {
            match (
                acquire(&self.client.context, target.clone(), limit).await,
                &self.semaphore,
            ) {
                (Ok((guard, granted)), _) => {
                    return Ok(Held::new(guard, granted, self.hold_at_most));
                }
                (Err(error), Some(absent)) if error.code() == Some("semaphore-not-found") => {
                    absent.create().await?;
                }
                (Err(error), _) => return Err(error),
            }
        }
    }
}

impl IntoFuture for Acquire {
    type Output = Result<Held>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let context = self.client.context.clone();
        let limit = Limit::after(self.wait);
        Box::pin(async move { context.waiting(limit, Box::pin(self.run(limit))).await })
    }
}

/// A lock for many readers or one writer.
#[derive(Clone, Debug)]
pub struct RwLock {
    client: Quorate,
    resource: Resource,
}

impl RwLock {
    /// Waits for the lock, and shares it with other readers.
    ///
    /// As with tokio's `RwLock`, a second call waits behind a writer that waits for the first
    /// guard. So pass `&Held` to code that needs the lock.
    pub fn read(&self) -> Acquire {
        Acquire::new(
            &self.client,
            &self.resource,
            json!({ "mode": "shared" }),
            Vec::new(),
        )
    }

    /// Waits for the lock, and excludes readers and writers.
    pub fn write(&self) -> Acquire {
        Acquire::new(
            &self.client,
            &self.resource,
            json!({ "mode": "exclusive" }),
            Vec::new(),
        )
    }
}

/// A limited number of permits.
#[derive(Clone, Debug)]
pub struct Semaphore {
    client: Quorate,
    resource: Resource,
    limit: u32,
}

impl Semaphore {
    /// Waits for a number of permits, from 1 to the limit.
    pub fn acquire(&self, permits: u32) -> Acquire {
        let body = json!({ "permits": permits });
        Acquire {
            semaphore: Some(self.clone()),
            ..Acquire::new(&self.client, &self.resource, body, Vec::new())
        }
    }

    async fn create(&self) -> Result<()> {
        let request = self
            .resource
            .request(Method::PUT, "")
            .header("if-none-match", "*")
            .json(&json!({ "limit": self.limit }));
        match self.client.context.transport.send(request).await {
            Err(error) if error.code() == Some("version-conflict") => Ok(()),
            result => result.map(drop),
        }
    }
}
