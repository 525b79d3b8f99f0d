//! Provides locks, read-write locks, and semaphores.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use http::Method;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::client::Quorate;
use crate::error::{Error, Result};
use crate::held::{Held, HeldLocks};
use crate::leader_health::LeaderHealth;
use crate::protocol::claim::{Granted, Target, acquire};
use crate::protocol::request::Resource;
use crate::protocol::time::Limit;
use crate::remote::Remote;

impl Quorate {
    /// Acquires the lock called `name`.
    ///
    /// Clients get the lock in the order they asked for it, and callers that share a client also
    /// exclude each other. Like tokio's mutex, the lock isn't reentrant, so pass a `&Held` to any
    /// code that needs it.
    pub fn lock(&self, name: &str) -> Acquire {
        Acquire::new(&Remote::new(self, "locks", name), json!({}))
    }

    /// Tries to acquire the lock called `name` without waiting, and returns `None` if it's already
    /// held.
    ///
    /// # Errors
    ///
    /// Fails with the usual [request errors](crate::Error#request-errors).
    pub async fn try_lock(&self, name: &str) -> Result<Option<Held>> {
        match self.lock(name).wait(Duration::ZERO).await {
            Err(Error::LockHeld(_)) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Acquires all the locks in `names`.
    ///
    /// The locks are acquired one at a time, in byte order of their names, so this can't deadlock
    /// with other callers that use the same order. A single [`Acquire::wait`] limit covers all of
    /// the locks. If the call fails, it releases any that it has already acquired.
    ///
    /// Fails with [`Error::Invalid`] if `names` is empty.
    pub fn locks(&self, names: impl IntoIterator<Item: Into<String>>) -> Acquire<HeldLocks> {
        let names: BTreeSet<String> = names.into_iter().map(Into::into).collect();
        let target = |name: &String| Target {
            resource: Resource::new("locks", name),
            body: json!({}),
        };
        Acquire::all(self, names.iter().map(target).collect(), HeldLocks)
    }

    /// Returns a handle to the read-write lock called `name`.
    pub fn rw_lock(&self, name: &str) -> RwLock {
        RwLock(Remote::new(self, "rw-locks", name))
    }

    /// Returns a handle to the semaphore called `name`. The client declares `limit` the first
    /// time it's used, and it then applies to every client unless an operator has overridden it.
    pub fn semaphore(&self, name: &str, limit: u32) -> Semaphore {
        Semaphore {
            remote: Remote::new(self, "semaphores", name),
            name: name.to_owned(),
            limit,
        }
    }
}

/// A pending request to acquire a lock, permit, or leadership. Dropping the future removes the
/// request from the wait queue.
#[derive(Debug)]
#[must_use = "this call does nothing unless you `.await` it"]
pub struct Acquire<T = Held> {
    client: Quorate,
    targets: Vec<Target>,
    /// Builds the call's result from the guards. There's one guard per target.
    output: fn(Vec<Held>) -> T,
    wait: Duration,
    hold_at_most: Duration,
    /// Signals the holder to stop during shutdown.
    stop: CancellationToken,
    semaphore: Option<Semaphore>,
    health: Option<LeaderHealth>,
}

impl Acquire {
    pub(crate) fn new(remote: &Remote, body: Value) -> Self {
        let Remote { client, resource } = remote.clone();
        Self::all(&client, vec![Target { resource, body }], |mut all| {
            all.remove(0)
        })
    }
}

impl<T> Acquire<T> {
    fn all(client: &Quorate, targets: Vec<Target>, output: fn(Vec<Held>) -> T) -> Self {
        Self {
            client: client.clone(),
            targets,
            output,
            wait: Duration::MAX,
            hold_at_most: Duration::MAX,
            stop: client.context.drain_ended.clone(),
            semaphore: None,
            health: None,
        }
    }

    /// Sets how long to wait before failing with [`Error::LockHeld`]. Use zero to try only once.
    ///
    /// During an outage, the call fails with [`Error::Unavailable`] instead. That happens one
    /// second after the limit, but no sooner than 7 seconds into the call. If there's no limit, the
    /// call keeps waiting through outages.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Reports the lock as lost once it has been held for `limit`, so that a hung job can't hold it
    /// forever.
    ///
    /// The holder then has a third of the session TTL to stop, after which the client releases the
    /// lock.
    pub fn hold_at_most(mut self, limit: Duration) -> Self {
        self.hold_at_most = limit;
        self
    }

    /// Attaches a JSON object that other clients can see alongside the lock's holder.
    pub fn meta(mut self, meta: Value) -> Self {
        for target in &mut self.targets {
            target.body["meta"] = meta.clone();
        }
        self
    }

    pub(crate) fn until(mut self, stop: &CancellationToken) -> Self {
        self.stop = stop.clone();
        self
    }

    pub(crate) fn checked_by(self, health: Option<LeaderHealth>) -> Self {
        Self { health, ..self }
    }

    async fn run(self, limit: Limit) -> Result<T> {
        if self.targets.is_empty() {
            return Err(Error::invalid("at least one lock name is required"));
        }
        let turn = match &self.health {
            Some(health) => Some(health.turn(limit).await?),
            None => None,
        };
        let mut taken = Vec::new();
        while let Some(target) = self.targets.get(taken.len()) {
            match self.take(target, limit).await {
                Ok(granted) => taken.push(granted),
                Err(error) => {
                    release_all(&mut taken).await;
                    return Err(error);
                }
            }
            // We may have lost an earlier lock while waiting for this one. Reacquiring only the
            // lost lock would break the ordering that prevents deadlocks, so we start over.
            if taken.iter().any(|granted| granted.guard.0.check().is_err()) {
                release_all(&mut taken).await;
            }
        }
        let hold = |granted| Held::new(granted, self.hold_at_most, self.stop.clone());
        let held: Vec<_> = taken.into_iter().map(hold).collect();
        if let Some(turn) = turn {
            turn.spawn(self.client.context, held[0].grant(), self.stop);
        }
        Ok((self.output)(held))
    }

    async fn take(&self, target: &Target, limit: Limit) -> Result<Granted> {
        if let Some(semaphore) = self.semaphore.as_ref().filter(|it| !it.is_declared()) {
            semaphore.declare().await?;
        }
        loop {
            match (
                acquire(&self.client.context, target, limit).await,
                &self.semaphore,
            ) {
                (Err(error), Some(semaphore)) if error.code() == Some("semaphore-not-found") => {
                    semaphore.declare().await?;
                }
                (result, _) => return result,
            }
        }
    }
}

async fn release_all(taken: &mut Vec<Granted>) {
    join_all(taken.drain(..).map(|granted| granted.guard.release())).await;
}

impl<T: Send + 'static> IntoFuture for Acquire<T> {
    type Output = Result<T>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let context = self.client.context.clone();
        let limit = Limit::after(self.wait);
        Box::pin(async move { context.waiting(limit, Box::pin(self.run(limit))).await })
    }
}

/// A lock that can be held by many readers or by a single writer.
#[derive(Clone, Debug)]
pub struct RwLock(Remote);

impl RwLock {
    /// Acquires the lock in shared mode.
    ///
    /// As with tokio's `RwLock`, acquiring a second read guard can deadlock, because the request
    /// queues behind any writer that's waiting for your first guard. Instead, pass a `&Held` to any
    /// code that needs the lock.
    pub fn read(&self) -> Acquire {
        Acquire::new(&self.0, json!({ "mode": "shared" }))
    }

    /// Acquires the lock in exclusive mode, keeping out both readers and other writers.
    pub fn write(&self) -> Acquire {
        Acquire::new(&self.0, json!({ "mode": "exclusive" }))
    }
}

/// A semaphore whose permits are shared between clients.
#[derive(Clone, Debug)]
pub struct Semaphore {
    remote: Remote,
    name: String,
    limit: u32,
}

impl Semaphore {
    /// Acquires `permits` permits. The number must be at least 1 and no more than the semaphore's
    /// limit.
    pub fn acquire(&self, permits: u32) -> Acquire {
        let body = json!({ "permits": permits });
        Acquire {
            semaphore: Some(self.clone()),
            ..Acquire::new(&self.remote, body)
        }
    }

    fn is_declared(&self) -> bool {
        let declared = self.remote.client.context.declared_limits.lock();
        declared.get(&self.name) == Some(&self.limit)
    }

    async fn declare(&self) -> Result<()> {
        let context = &self.remote.client.context;
        let body = json!({ "declared_limit": self.limit });
        let request = self.remote.request(Method::PUT, "").json(&body);
        match context.transport.send(request).await {
            // The member runs 0.1, or this client may use the semaphore but not change it.
            Err(Error::Problem(it)) if matches!(it.status, 400 | 403) => self.create().await?,
            result => drop(result?),
        }
        let name = self.name.clone();
        context.declared_limits.lock().insert(name, self.limit);
        Ok(())
    }

    async fn create(&self) -> Result<()> {
        let request = self
            .remote
            .request(Method::PUT, "")
            .header("if-none-match", "*")
            .json(&json!({ "limit": self.limit }));
        match self.remote.client.context.transport.send(request).await {
            Err(error) if error.code() == Some("version-conflict") => Ok(()),
            result => result.map(drop),
        }
    }
}
