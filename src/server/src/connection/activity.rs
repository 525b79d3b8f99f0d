//! Tracks how each connection is being used.
//!
//! We record how many requests are in flight, when the last response finished, and which user has
//! authenticated. `admission.rs` uses this to decide which connection to evict when the member
//! reaches its connection limit.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Instant;

use model::Grant;
use net::send_queue::SendQueue;
use node::in_own_task;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{AbortHandle, yield_now};

use crate::connection::shares::{ConnectionUser, Shares};

/// The number of passes each connection has. A pass lets a small request through even when its
/// memory account is full (see `account.rs`).
///
/// One pass wouldn't be enough, because a client can receive a response and send its next request
/// just before the previous request releases its pass.
const PASSES: usize = 2;

/// The starting point for the last-used timestamps.
static BEGINNING: LazyLock<Instant> = LazyLock::new(Instant::now);

/// A handle to one connection's usage state. Clones are cheap and refer to the same connection.
#[derive(Clone, Debug)]
pub(crate) struct Activity(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The number of requests whose responses haven't finished yet.
    requests: AtomicUsize,
    /// How many of those requests are keepalive streams.
    keepalive_streams: AtomicUsize,
    /// The total number of requests started on this connection.
    begun: AtomicU64,
    /// The total number of response writes on this connection.
    writes: AtomicU64,
    /// When the last response finished, in nanoseconds. Until there's been a response, this is when
    /// the connection was opened.
    used_at: AtomicU64,
    /// Whether the client has authenticated or doesn't need to.
    is_known: AtomicBool,
    /// The client that owns this connection. The connection counts against that client's share. To
    /// avoid a deadlock, always take this lock before locking the shares.
    owner: Mutex<Option<ConnectionUser>>,
    /// The permissions granted by the owner's access token, or `None` if there's no access token.
    grant: Mutex<Option<Arc<Grant>>>,
    /// The list of connections by owner, and this connection's number in that list.
    listed: Option<(Arc<Mutex<Shares>>, u64)>,
    /// Whether the connection has already been removed from the list in `listed`.
    is_unlisted: AtomicBool,
    /// Whether the most recent token on this connection was rejected.
    has_bad_token: AtomicBool,
    /// Once a token has been rejected on this connection, every request has to queue here before we
    /// check its token.
    token_permit: Semaphore,
    passes: Arc<Semaphore>,
    /// Lets a request verify its token before the request is charged to any account. There's only
    /// one permit, because no memory limit applies at that stage.
    early_check: Arc<Semaphore>,
    seat: OnceLock<Seat>,
    /// Whether a request has been rejected because it couldn't pin the connection.
    is_turned_away: AtomicBool,
    /// Whether we closed the connection to enforce a limit.
    is_evicted: AtomicBool,
    task: OnceLock<AbortHandle>,
    addresses: OnceLock<(SocketAddr, SocketAddr)>,
}

/// A connection's eviction priority. The connection with the lowest value is evicted first.
///
/// We prefer to evict unauthenticated connections, then those with no requests in flight, and then
/// those that have been idle the longest.
pub(crate) type Priority = (bool, bool, u64);

/// A guard that counts a request as in flight. It lives until the response has finished.
#[derive(Debug)]
pub(crate) struct ActiveRequest {
    activity: Activity,
}

/// A guard that counts a request as a keepalive stream, which doesn't prevent an eviction.
#[derive(Debug)]
pub(super) struct KeepaliveStream(Activity);

/// A connection's place among the admitted connections.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seat {
    pub(super) network: IpAddr,
    pub(super) number: u64,
    /// How many connections this one's address may pin.
    pub(super) address_max: usize,
}

impl Default for Activity {
    fn default() -> Self {
        Self::new(None)
    }
}

impl Activity {
    /// Creates the state for a new connection and registers it in `shares`.
    pub(crate) fn listed_in(shares: &Arc<Mutex<Shares>>, number: u64) -> Self {
        let activity = Self::new(Some((Arc::clone(shares), number)));
        shares.lock().anonymous.insert(number, activity.clone());
        activity
    }

    fn new(listed: Option<(Arc<Mutex<Shares>>, u64)>) -> Self {
        Self(Arc::new(Inner {
            requests: AtomicUsize::new(0),
            keepalive_streams: AtomicUsize::new(0),
            begun: AtomicU64::new(0),
            writes: AtomicU64::new(0),
            used_at: AtomicU64::new(now()),
            is_known: AtomicBool::new(false),
            owner: Mutex::new(None),
            grant: Mutex::new(None),
            listed,
            is_unlisted: AtomicBool::new(false),
            has_bad_token: AtomicBool::new(false),
            token_permit: Semaphore::new(1),
            passes: Arc::new(Semaphore::new(PASSES)),
            early_check: Arc::new(Semaphore::new(1)),
            seat: OnceLock::new(),
            is_turned_away: AtomicBool::new(false),
            is_evicted: AtomicBool::new(false),
            task: OnceLock::new(),
            addresses: OnceLock::new(),
        }))
    }

    pub(crate) fn begin(&self) -> ActiveRequest {
        self.0.requests.fetch_add(1, Ordering::Relaxed);
        self.0.begun.fetch_add(1, Ordering::Relaxed);
        ActiveRequest {
            activity: self.clone(),
        }
    }

    /// Takes a pass if one is available, without waiting. A pass lets a small request through even
    /// when its account is full.
    pub(crate) fn pass(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0.passes).try_acquire_owned().ok()
    }

    pub(crate) async fn wait_for_pass(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0.passes).acquire_owned().await.ok()
    }

    /// Takes the permit for verifying a token before the request is charged to an account. Returns
    /// `None` if another request holds the permit.
    pub(crate) fn early_check(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0.early_check).try_acquire_owned().ok()
    }

    /// Records one write of response bytes.
    pub(crate) fn count_write(&self) {
        self.0.writes.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn writes(&self) -> u64 {
        self.0.writes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_addresses(&self, local: SocketAddr, peer: SocketAddr) {
        self.0.addresses.get_or_init(|| (local, peer));
    }

    /// Returns the state of the socket's send queue, if the kernel reports it.
    pub(crate) fn send_queue(&self) -> Option<SendQueue> {
        let (local, peer) = self.0.addresses.get()?;
        SendQueue::new(*local, *peer)
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.0.requests.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn begun(&self) -> u64 {
        self.0.begun.load(Ordering::Relaxed)
    }

    /// Returns whether the client has authenticated or doesn't need to.
    pub(crate) fn is_known(&self) -> bool {
        self.0.is_known.load(Ordering::Relaxed)
    }

    /// Records that the client doesn't need to authenticate.
    pub(crate) fn mark_trusted(&self) {
        self.0.is_known.store(true, Ordering::Relaxed);
        self.unlist();
    }

    /// Records which user a request authenticated as, along with the `grant` from their access
    /// token. If we've reached the limit on authenticated connections, this may evict one of them
    /// (see `shares.rs`).
    ///
    /// A connection has only one owner, but a proxy may multiplex many users over it. This user
    /// becomes the owner if no other request is in flight, or if their token expires later than the
    /// current owner's. The second rule matters because we evict connections with expired tokens
    /// first. Without that rule, the eviction would also kill the requests of a user whose token is
    /// still valid.
    pub(crate) fn mark_authenticated(&self, tenant: &str, user: &str, grant: Option<&Arc<Grant>>) {
        self.0.is_known.store(true, Ordering::Relaxed);
        let Some((shares, number)) = &self.0.listed else {
            return;
        };
        let mut owner = self.0.owner.lock();
        let is_shared = owner.is_some() && self.0.requests.load(Ordering::Relaxed) > 1;
        if is_shared && expires_at_ms(grant) <= self.expires_at_ms() {
            return;
        }
        *self.0.grant.lock() = grant.cloned();
        if owner
            .as_ref()
            .is_some_and(|owner| (&*owner.tenant, &*owner.user) == (tenant, user))
        {
            return;
        }
        let new = ConnectionUser {
            tenant: tenant.into(),
            user: user.into(),
        };
        match owner.replace(new.clone()) {
            Some(old) => shares.lock().pass_on(*number, &old, &new),
            None => shares.lock().assign(*number, &new),
        }
    }

    /// Returns the [expiry](expires_at_ms) of the owner's access token.
    pub(crate) fn expires_at_ms(&self) -> u64 {
        expires_at_ms(self.0.grant.lock().as_ref())
    }

    /// Removes the connection from the list of connections by owner. Only the first call takes any
    /// locks.
    pub(crate) fn unlist(&self) {
        if let Some((shares, number)) = &self.0.listed
            && !self.0.is_unlisted.load(Ordering::Relaxed)
        {
            let owner = self.0.owner.lock();
            shares.lock().remove(*number, owner.as_ref());
            self.0.is_unlisted.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn set_seat(&self, seat: Seat) {
        self.0.seat.get_or_init(|| seat);
    }

    /// Returns `None` for a default activity, to which the connection limits don't apply.
    pub(super) fn seat(&self) -> Option<Seat> {
        self.0.seat.get().copied()
    }

    /// Marks one of the requests in flight as a keepalive stream, until the result is dropped.
    pub(super) fn begin_keepalives(&self) -> KeepaliveStream {
        self.0.keepalive_streams.fetch_add(1, Ordering::Relaxed);
        KeepaliveStream(self.clone())
    }

    /// Takes the connection off the list of connections by owner, now that it's one of `pinned`
    /// connections.
    pub(super) fn mark_pinned(&self, pinned: usize) {
        if let Some((shares, number)) = &self.0.listed {
            let owner = self.0.owner.lock();
            shares.lock().pin(*number, owner.as_ref(), pinned);
        }
    }

    /// Undoes [`Self::mark_pinned`].
    pub(super) fn mark_unpinned(&self) {
        let owner = self.0.owner.lock();
        if let Some((shares, number)) = &self.0.listed
            && !self.0.is_unlisted.load(Ordering::Relaxed)
        {
            let mut shares = shares.lock();
            shares.anonymous.insert(*number, self.clone());
            if let Some(owner) = &*owner {
                shares.assign(*number, owner);
            }
        }
    }

    pub(super) fn turn_away(&self) {
        self.0.is_turned_away.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_turned_away(&self) -> bool {
        self.0.is_turned_away.load(Ordering::Relaxed)
    }

    pub(crate) fn record_token(&self, is_refused: bool) {
        self.0.has_bad_token.store(is_refused, Ordering::Relaxed);
    }

    /// Waits until the request is allowed to check its token.
    ///
    /// Verifying a forged signature can cost milliseconds of CPU time, and a client can send many
    /// forgeries concurrently. So once a token has been rejected, the connection's requests proceed
    /// one at a time and yield to other tasks in between.
    ///
    /// A request skips the wait if `is_cached` returns `true`. A cached token is cheap to check,
    /// and the request may come from an honest client behind the same proxy.
    pub(crate) async fn permit_for_token(&self, is_cached: impl FnOnce() -> bool) {
        if !self.0.has_bad_token.load(Ordering::Relaxed) || is_cached() {
            return;
        }
        let connection = Arc::clone(&self.0);
        // Wait in a separate task, because a stream isn't polled while its client isn't reading
        // responses. If such a stream were handed the permit, it would block every other request.
        let permit = in_own_task(async move {
            let _permit = connection.token_permit.acquire().await;
            yield_now().await;
        });
        // Box this rarely used future so that it doesn't bloat the future of every request.
        Box::pin(permit).await;
    }

    pub(crate) fn set_task(&self, task: AbortHandle) {
        // This can't fail, since each connection has one task and sets it only once.
        let _ = self.0.task.set(task);
    }

    /// Returns the connection's eviction priority, or `None` if it can't be evicted. We can't evict
    /// an authenticated connection with a request in flight (other than a keepalive stream), or a
    /// connection that has only just been accepted.
    pub(crate) fn priority(&self) -> Option<Priority> {
        let is_known = self.is_known();
        let is_busy = self.is_busy();
        let is_working = self.0.requests.load(Ordering::Relaxed)
            > self.0.keepalive_streams.load(Ordering::Relaxed);
        let may_be_closed = !(is_known && is_working) && self.0.task.get().is_some();
        // A client that was turned away is only waiting to retry, so it should make way for
        // connections that are waiting for their next keepalive.
        let used_at = if self.is_turned_away() {
            0
        } else {
            self.0.used_at.load(Ordering::Relaxed)
        };
        may_be_closed.then_some((is_known, is_busy, used_at))
    }

    /// Returns the eviction priority while authentication is disabled. A connection that hasn't
    /// sent a request yet is no more suspect than any other, and if we evicted those first, clients
    /// that reconnect together would cut off each other's handshakes.
    pub(crate) fn priority_by_age(&self) -> Option<Priority> {
        self.priority()
            .map(|(_, is_busy, used_at)| (false, is_busy, used_at))
    }

    /// Returns the eviction priority for a connection on the anonymous list in `shares.rs`.
    ///
    /// If we've reached the limit on authenticated connections, a connection stays on that list
    /// even after it authenticates, until there's room for it. We still rank it as anonymous,
    /// because new clients need its slot in order to authenticate.
    pub(crate) fn anonymous_priority(&self) -> Option<Priority> {
        self.0.task.get().map(|_| {
            (
                false,
                self.is_busy(),
                self.0.used_at.load(Ordering::Relaxed),
            )
        })
    }

    pub(crate) fn is_evicted(&self) -> bool {
        self.0.is_evicted.load(Ordering::Acquire)
    }

    pub(crate) fn close(&self) {
        self.0.is_evicted.store(true, Ordering::Release);
        if let Some(task) = self.0.task.get() {
            task.abort();
        }
    }
}

impl Drop for KeepaliveStream {
    fn drop(&mut self) {
        self.0.0.keepalive_streams.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        let connection = &self.activity.0;
        connection.used_at.store(now(), Ordering::Relaxed);
        connection.requests.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns the access token's expiry time in Unix milliseconds, or zero if it's been revoked. Other
/// kinds of login get `u64::MAX`, so they're never evicted as expired.
fn expires_at_ms(grant: Option<&Arc<Grant>>) -> u64 {
    grant
        .and_then(|grant| grant.expires_at_ms())
        .unwrap_or(u64::MAX)
}

fn now() -> u64 {
    u64::try_from(BEGINNING.elapsed().as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn token_check_waits_for_a_permit_only_if_the_previous_token_was_rejected() {
        let activity = Activity::default();
        for is_refused in [false, true, false] {
            activity.record_token(is_refused);
            assert_eq!(
                activity.permit_for_token(|| false).now_or_never().is_none(),
                is_refused
            );
            assert!(activity.permit_for_token(|| true).now_or_never().is_some());
            activity.permit_for_token(|| false).await;
        }
    }
}
