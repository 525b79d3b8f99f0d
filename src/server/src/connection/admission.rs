//! Decides which connections to admit.
//!
//! Once a connection limit is reached, a new connection evicts the one with the lowest priority
//! (see `activity.rs`). If the new connection's address has reached the per-address limit, the
//! victim comes from that address. Otherwise, it comes from one of the addresses with the most
//! connections. A connection is only rejected if all the others are in use.
//!
//! Connections that carry streams or waiting requests are *pinned*. They count toward the limits,
//! but can only use two thirds of each one (see `pins.rs`), and they're left out when we compare
//! addresses or look for a victim. That way, keepalives and releases can always connect.
//!
//! The last few slots are reserved, so that no client can lock everyone else out:
//!
//! - With authentication disabled, they're reserved for addresses that don't have a connection yet.
//! - With authentication enabled, being fair to addresses isn't enough, because one user can have
//!   many addresses. The slots are reserved for anonymous connections instead. A new connection
//!   evicts an anonymous one, so a new client always gets a chance to authenticate. The remaining
//!   slots are shared among tenants (see `shares.rs`).
//!
//! An "address" here means one customer's network: either an IPv4 address or an IPv6 /64, since a
//! host can use any address in its /64. A trusted proxy carries requests from many addresses, so
//! it's exempt from the per-address connection limit, but it still can't use the reserved slots.
//!
//! Memory use doesn't grow with the number of addresses we've ever seen. An address is removed from
//! the connection table when its last connection closes.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::connection::activity::{Activity, Priority, Seat};
use crate::connection::pins::{PinKind, PinRequest, Pins, pinnable};
use crate::connection::shares::{Connections, Shares, WARNINGS};
use crate::trusted_proxies::TrustedProxies;
use crate::wake_queue::Task;

/// One in every N slots is reserved, where N is this value. The reserved slots are either for
/// addresses that have no connection yet or for anonymous connections.
const RESERVED_PART: usize = 8;

/// The maximum number of addresses to scan for a connection to evict. The scan runs in the accept
/// loop, so it has to be short.
const ADDRESSES_MAX: usize = 8;

/// Enforces the connection limits. Clones are cheap and share the same limits.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    slots: Arc<Semaphore>,
    connections_max: usize,
    /// How many streams and waiting requests one connection may carry.
    streams_max: usize,
    /// The number of slots held back for addresses that have no connection yet.
    reserved: usize,
    addresses: Arc<Addresses>,
    proxies: TrustedProxies,
}

struct Addresses {
    open: Mutex<Open>,
    connections_max: usize,
    rejected: AtomicU64,
}

impl fmt::Debug for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Addresses")
            .field("connections_max", &self.connections_max)
            .finish_non_exhaustive()
    }
}

#[derive(Default)]
struct Open {
    /// The unpinned connections of each address. No entry is ever empty.
    of: HashMap<IpAddr, Connections>,
    /// The addresses in `of`, ordered by [`rank`].
    by_count: BTreeSet<Rank>,
    pins: Pins,
    /// The connections grouped by owner. This has its own lock so that a request can change a
    /// connection's owner without locking `Open`.
    shares: Arc<Mutex<Shares>>,
    next: u64,
}

type Rank = (usize, Reverse<u64>, IpAddr);

/// How much of the connection limit is in use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) open: usize,
    pub(crate) open_max: usize,
    pub(crate) pinned: usize,
    pub(crate) pinned_max: usize,
    /// How many new connections have been rejected.
    pub(crate) rejected: u64,
}

/// Keeps a connection pinned until it's dropped.
#[derive(Debug)]
pub(crate) struct Pin {
    addresses: Arc<Addresses>,
    network: IpAddr,
    number: u64,
    kind: PinKind,
}

/// The limit that caused a connection to be rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Full {
    /// The limit on the total number of connections.
    Everywhere,
    /// The limit on connections from one address.
    Address,
}

/// An admitted connection. Dropping it frees the connection's slot.
#[derive(Debug)]
pub(crate) struct Admitted {
    addresses: Arc<Addresses>,
    pub(super) network: IpAddr,
    number: u64,
    pub(crate) activity: Activity,
    /// The task that will serve the connection.
    pub(super) task: Task,
    slot: Option<OwnedSemaphorePermit>,
}

/// The default is unlimited.
impl Default for Admission {
    fn default() -> Self {
        Self::new(Semaphore::MAX_PERMITS, usize::MAX)
    }
}

impl Admission {
    /// Allows `connections_max` connections in total and `per_address_max` from each address.
    pub(crate) fn new(connections_max: usize, per_address_max: usize) -> Self {
        let reserved = connections_max / RESERVED_PART;
        let shares = Arc::new(Mutex::new(Shares::new(connections_max - reserved)));
        let addresses = Addresses {
            open: Mutex::new(Open {
                shares,
                pins: Pins::new(pinnable(connections_max)),
                ..Open::default()
            }),
            connections_max: per_address_max,
            rejected: AtomicU64::new(0),
        };
        Self {
            slots: Arc::new(Semaphore::new(connections_max)),
            connections_max,
            streams_max: usize::MAX,
            reserved,
            addresses: Arc::new(addresses),
            proxies: TrustedProxies::default(),
        }
    }

    /// Exempts `proxies` from the per-address connection limit.
    pub(crate) fn trusting(self, proxies: TrustedProxies) -> Self {
        Self { proxies, ..self }
    }

    /// Sets how many streams an HTTP/2 connection may have.
    pub(crate) fn with_streams_max(self, streams_max: u32) -> Self {
        Self {
            streams_max: pinnable(streams_max as usize),
            ..self
        }
    }

    /// Pins a connection until the result is dropped, or returns `None` if there's no room.
    pub(super) fn pin(&self, seat: Seat, request: PinRequest) -> Option<Pin> {
        let kind = request.kind;
        let is_pinned = self
            .addresses
            .open
            .lock()
            .pin(seat, self.streams_max, request);
        is_pinned.then(|| Pin {
            addresses: Arc::clone(&self.addresses),
            network: seat.network,
            number: seat.number,
            kind,
        })
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage {
            open: self.connections_max - self.slots.available_permits(),
            open_max: self.connections_max,
            pinned: self.addresses.open.lock().pins.count(),
            pinned_max: pinnable(self.connections_max),
            rejected: self.addresses.rejected.load(Ordering::Relaxed),
        }
    }

    /// Admits a connection from `address`, evicting another connection if necessary.
    ///
    /// # Errors
    ///
    /// Returns an error if all the slots are in use. The caller should close the connection.
    pub(crate) async fn admit(&self, address: IpAddr, is_auth_on: bool) -> Result<Admitted, Full> {
        let (network, connections_max) = if self.proxies.contains(address) {
            // Track a proxy by its exact address. Otherwise, it would use up the limit for its
            // whole /64, and new connections from other hosts in that /64 would evict the proxy's
            // connections.
            (address.to_canonical(), usize::MAX)
        } else {
            (network(address), self.addresses.connections_max)
        };
        let mut admitted = self.enter(network, connections_max, is_auth_on)?;
        if admitted.slot.is_none() {
            // This won't take long. `enter` has aborted another connection's task, and that
            // connection's slot is freed as soon as the runtime drops the task.
            let slot = Arc::clone(&self.slots).acquire_owned().await;
            admitted.slot = Some(slot.expect("the semaphore is never closed"));
        }
        Ok(admitted)
    }

    fn enter(
        &self,
        network: IpAddr,
        connections_max: usize,
        is_auth_on: bool,
    ) -> Result<Admitted, Full> {
        let mut open = self.addresses.open.lock();
        let count = open.count(network);
        let free = self.slots.available_permits();
        let priority = if is_auth_on {
            Activity::priority
        } else {
            Activity::priority_by_age
        };
        let full = if count + open.pins.count_at(network) >= connections_max {
            Some((Full::Address, open.close_one_of(network, priority)))
        } else if is_auth_on {
            (free == 0).then(|| {
                let has_closed_one = open.shares.lock().close_anonymous();
                (
                    Full::Everywhere,
                    has_closed_one || open.close_one(count, priority),
                )
            })
        } else if free == 0 || (free <= self.reserved && count > 0) {
            // Only evict from an address that has at least as many connections as this one, so that
            // a big client can't push out a small one.
            Some((Full::Everywhere, open.close_one(count, priority)))
        } else {
            None
        };
        if let Some((full, has_closed_one)) = full {
            if WARNINGS.is_due() {
                let done = if has_closed_one {
                    "closed an existing connection to make room"
                } else {
                    "rejected a new connection"
                };
                tracing::warn!(
                    address = %network,
                    limit = ?full,
                    "connection limit reached; {done}"
                );
            }
            if !has_closed_one {
                self.addresses.rejected.fetch_add(1, Ordering::Relaxed);
                return Err(full);
            }
        }
        let (number, activity) = open.add(network);
        activity.set_seat(Seat {
            network,
            number,
            address_max: pinnable(connections_max),
        });
        let slot = Arc::clone(&self.slots).try_acquire_owned().ok();
        Ok(Admitted {
            addresses: Arc::clone(&self.addresses),
            network,
            number,
            activity,
            task: Task::default(),
            slot,
        })
    }
}

impl Open {
    fn count(&self, address: IpAddr) -> usize {
        self.of.get(&address).map_or(0, |of| of.by_number.len())
    }

    /// Adds a connection and returns its number and activity.
    fn add(&mut self, address: IpAddr) -> (u64, Activity) {
        let number = self.next;
        let activity = Activity::listed_in(&self.shares, number);
        self.next += 1;
        self.change(address, |of| of.by_number.insert(number, activity.clone()));
        (number, activity)
    }

    /// Removes a connection, or does nothing if it has already been evicted.
    fn remove(&mut self, address: IpAddr, number: u64) {
        let activity = match self.pins.remove(number) {
            Some(pinned) => {
                self.shares.lock().set_pinned(self.pins.count());
                Some(pinned.activity)
            }
            None => self.change(address, |of| of.by_number.remove(&number)),
        };
        if let Some(activity) = activity {
            activity.unlist();
        }
    }

    fn change<T>(&mut self, address: IpAddr, change: impl FnOnce(&mut Connections) -> T) -> T {
        let of = self.of.entry(address).or_default();
        if let Some(before) = rank(address, of) {
            self.by_count.remove(&before);
        }
        let result = change(of);
        if let Some(after) = rank(address, of) {
            self.by_count.insert(after);
        } else {
            self.of.remove(&address);
        }
        result
    }

    /// Tries to pin a connection for one more request, and returns whether it succeeded.
    fn pin(&mut self, seat: Seat, streams_max: usize, request: PinRequest) -> bool {
        let (network, number) = (seat.network, seat.number);
        if let Some(streams) = self.pins.streams_on(number) {
            let fits = request.kind == PinKind::Keepalive || streams < streams_max;
            if fits {
                self.pins.begin(number, request.kind);
            }
            return fits;
        }
        // An HTTP/2 request may briefly outlive its connection.
        let listed = self.of.get(&network);
        let Some(activity) = listed.and_then(|of| of.by_number.get(&number)).cloned() else {
            return false;
        };
        let pins = &mut self.pins;
        if !pins.admit(number, activity.clone(), network, seat.address_max, request) {
            return false;
        }
        self.change(network, |of| of.by_number.remove(&number));
        activity.mark_pinned(self.pins.count());
        true
    }

    fn unpin(&mut self, pin: &Pin) {
        if let Some(pinned) = self.pins.end(pin.number, pin.kind) {
            self.shares.lock().set_pinned(self.pins.count());
            pinned.activity.mark_unpinned();
            self.change(pin.network, |of| {
                of.by_number.insert(pin.number, pinned.activity)
            });
        }
    }

    /// Tries to evict a connection from one of the addresses with the most connections, ignoring
    /// addresses with fewer than `count`. Returns whether a connection was evicted.
    fn close_one(&mut self, count: usize, priority: fn(&Activity) -> Option<Priority>) -> bool {
        let largest = self
            .by_count
            .iter()
            .rev()
            .take_while(|(of_it, ..)| *of_it >= count);
        let largest: Vec<IpAddr> = largest
            .take(ADDRESSES_MAX)
            .map(|(.., address)| *address)
            .collect();
        largest
            .into_iter()
            .any(|address| self.close_one_of(address, priority))
    }

    /// Tries to evict a connection from `address`, and returns whether it succeeded.
    fn close_one_of(
        &mut self,
        address: IpAddr,
        priority: fn(&Activity) -> Option<Priority>,
    ) -> bool {
        let Some(connections) = self.of.get_mut(&address) else {
            return false;
        };
        let Some(number) = connections.least(priority) else {
            return false;
        };
        connections.by_number[&number].close();
        self.remove(address, number);
        true
    }
}

/// Ranks an address for eviction by its number of connections, or returns `None` if it has none.
/// Ties go to the address with the oldest connection, so that a newcomer has time to send its
/// request.
fn rank(address: IpAddr, of: &Connections) -> Option<Rank> {
    let (oldest, _) = of.by_number.first_key_value()?;
    Some((of.by_number.len(), Reverse(*oldest), address))
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.addresses.open.lock().unpin(self);
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.addresses.open.lock().remove(self.network, self.number);
    }
}

/// Returns the key that the limits use for `address`: the IPv4 address itself, or the IPv6 /64.
pub(crate) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => IpAddr::V4(address),
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() >> 64 << 64)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use model::Grant;
    use tokio::task::JoinHandle;

    use super::*;
    use crate::connection::activity::ActiveRequest;

    fn address(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    /// Opens a connection the way the listener does, so that it can be evicted.
    async fn open(admission: &Admission, from: &str) -> (Activity, JoinHandle<()>) {
        open_with(admission, from, false).await
    }

    async fn open_with(
        admission: &Admission,
        from: &str,
        is_auth_on: bool,
    ) -> (Activity, JoinHandle<()>) {
        let admitted = admission
            .admit(address(from), is_auth_on)
            .await
            .expect("a free slot");
        let activity = admitted.activity.clone();
        let task = tokio::spawn(async move {
            let _admitted = admitted;
            std::future::pending().await
        });
        activity.set_task(task.abort_handle());
        (activity, task)
    }

    async fn was_closed(task: JoinHandle<()>) -> bool {
        task.await.is_err_and(|error| error.is_cancelled())
    }

    #[tokio::test]
    async fn per_address_and_total_connection_limits_are_enforced() {
        let admission = Admission::new(3, 2);
        let a = address("10.0.0.1");
        let b = address("10.0.0.2");
        let first = admission.admit(a, false).await.expect("a free slot");
        let _second = admission.admit(a, false).await.expect("a free slot");
        assert_eq!(
            admission.admit(a, false).await.expect_err("two are there"),
            Full::Address
        );
        let _third = admission
            .admit(b, false)
            .await
            .expect("a slot for another address");
        assert_eq!(
            admission
                .admit(b, false)
                .await
                .expect_err("three are there"),
            Full::Everywhere
        );
        drop(first);
        assert!(admission.admit(a, false).await.is_ok(), "a slot came back");
    }

    #[tokio::test]
    async fn trusted_proxy_is_exempt_from_per_address_limit() {
        let proxies = TrustedProxies::parse(&["2001:db8::1".to_owned()]).expect("an address");
        let admission = Admission::new(16, 1).trusting(proxies);
        let mut taken = Vec::new();
        while let Ok(admitted) = admission.admit(address("2001:db8::1"), false).await {
            taken.push(admitted);
        }
        assert_eq!(taken.len(), 14, "all but the reserve");
        let neighbour = admission.admit(address("2001:db8::2"), false).await;
        let _neighbour = neighbour.expect("a free slot");
        let refused = admission.admit(address("2001:db8::3"), false).await;
        assert_eq!(refused.expect_err("one is there"), Full::Address);
    }

    #[tokio::test]
    async fn single_address_cannot_take_reserved_slots() {
        let admission = Admission::new(16, usize::MAX);
        let greedy = address("10.0.0.1");
        let other = address("10.0.0.2");
        let mut taken = Vec::new();
        while let Ok(admitted) = admission.admit(greedy, false).await {
            taken.push(admitted);
        }
        assert_eq!(taken.len(), 14);
        let _first = admission
            .admit(other, false)
            .await
            .expect("a slot for another one");
        assert_eq!(
            admission
                .admit(other, false)
                .await
                .expect_err("the last is for the next"),
            Full::Everywhere
        );
        drop(taken);
        admission
            .admit(greedy, false)
            .await
            .expect("slots came back");
    }

    #[tokio::test]
    async fn lowest_priority_connection_is_evicted_first() {
        let admission = Admission::new(100, 4);
        let open = async || open_with(&admission, "10.0.0.1", true).await;
        let (watching, watches) = open().await;
        let (resting, rests) = open().await;
        let (_, silent) = open().await;
        let (logging_in, logs_in) = open().await;
        let _watch = watching.begin();
        let _login = logging_in.begin();
        watching.mark_authenticated("user", "user", None);
        resting.mark_authenticated("user", "user", None);
        // The newcomers can't be evicted, because they don't have a task yet.
        let mut newcomers = Vec::new();
        for next in [silent, logs_in, rests] {
            assert!(!next.is_finished());
            newcomers.push(
                admission
                    .admit(address("10.0.0.1"), true)
                    .await
                    .expect("the slot of another one"),
            );
            assert!(was_closed(next).await);
        }
        assert_eq!(
            admission
                .admit(address("10.0.0.1"), false)
                .await
                .expect_err("all are in use"),
            Full::Address
        );
        assert!(!watches.is_finished());
    }

    #[tokio::test]
    async fn new_connections_outlast_idle_ones_while_authentication_is_disabled() {
        for host in [|_| 1, |number| number] as [fn(u8) -> u8; 2] {
            let admission = Admission::new(7, usize::MAX);
            let mut tasks = Vec::new();
            for number in 0..14 {
                let (activity, task) = open(&admission, &format!("10.0.0.{}", host(number))).await;
                if number < 7 {
                    activity.mark_trusted();
                }
                tasks.push(task);
            }
            assert!(tasks[7..].iter().all(|task| !task.is_finished()));
        }
    }

    #[tokio::test]
    async fn eviction_targets_address_with_most_connections() {
        let admission = Admission::new(16, usize::MAX);
        let (_, only) = open(&admission, "10.0.0.2").await;
        let mut greedy = Vec::new();
        for _ in 0..13 {
            greedy.push(open(&admission, "10.0.0.1").await.1);
        }
        let (_, second) = open(&admission, "10.0.0.2").await;
        assert!(
            was_closed(greedy.remove(0)).await,
            "the oldest unused connection"
        );
        let (_, more) = open(&admission, "10.0.0.1").await;
        assert!(was_closed(greedy.remove(0)).await, "its own");
        assert!(
            [only, second, more]
                .iter()
                .chain(&greedy)
                .all(|task| !task.is_finished())
        );
    }

    /// Opens a connection from the address identified by `host`, authenticates one request as each
    /// (tenant, user) pair in `owners`, and leaves one request in flight.
    async fn stream(
        admission: &Admission,
        host: usize,
        owners: &[(&str, &str)],
    ) -> (ActiveRequest, JoinHandle<()>) {
        let (activity, task) = open_with(admission, &format!("10.1.0.{host}"), true).await;
        let request = activity.begin();
        let _further = activity.begin();
        for (tenant, user) in owners {
            activity.mark_authenticated(tenant, user, None);
        }
        tokio::task::yield_now().await;
        (request, task)
    }

    fn still_open(streams: &[(ActiveRequest, JoinHandle<()>)]) -> Vec<usize> {
        (0..streams.len())
            .filter(|index| !streams[*index].1.is_finished())
            .collect()
    }

    #[tokio::test]
    async fn client_with_many_identities_cannot_lock_out_others() {
        type Owners = fn(usize) -> Vec<(String, String)>;
        let one_user: Owners = |_| vec![("a".into(), "a".into())];
        let two_users: Owners = |host| vec![(format!("{}", host % 2), format!("{}", host % 2))];
        let on_one_connection: Owners =
            |_| vec![("a".into(), "a".into()), ("b".into(), "b".into())];
        let subjects: Owners = |host| vec![("issuer#a".into(), format!("{host}"))];
        for owners in [one_user, two_users, on_one_connection, subjects] {
            let admission = Admission::new(16, usize::MAX);
            let mut greedy = Vec::new();
            let mut victims = Vec::new();
            for host in 0..80 {
                if host % 20 == 19 {
                    victims.push(stream(&admission, host, &[("victim", "victim")]).await);
                } else {
                    let owners = owners(host);
                    let owners: Vec<_> = owners
                        .iter()
                        .map(|(tenant, user)| (&**tenant, &**user))
                        .collect();
                    greedy.push(stream(&admission, host, &owners).await);
                }
            }
            // One of the flood's connections is waiting in an anonymous slot.
            assert_eq!(
                (still_open(&victims).len(), still_open(&greedy).len()),
                (4, 11)
            );
        }
    }

    #[tokio::test]
    async fn flood_of_small_tenants_cannot_evict_streams_in_a_tenants_guaranteed_share() {
        let admission = Admission::new(256, usize::MAX);
        let mut victims = Vec::new();
        let mut flood = Vec::new();
        for host in 0..7 {
            victims.push(stream(&admission, host, &[("victim", "victim")]).await);
        }
        for number in 0..300 {
            flood.push(stream(&admission, 8, &[(&number.to_string(), "greedy")]).await);
        }
        assert_eq!(still_open(&victims).len(), 7);
        assert_eq!(
            still_open(&flood),
            Vec::from_iter((0..217).chain(268..300)),
            "the newest eighth is served too"
        );
        victims[0].1.abort();
        tokio::task::yield_now().await;
        for _ in 0..40 {
            flood.push(stream(&admission, 9, &[]).await);
        }
        assert!(
            !flood[268].1.is_finished() && flood[269].1.is_finished(),
            "the oldest one got the free slot"
        );
    }

    #[tokio::test]
    async fn user_with_most_connections_loses_an_idle_one_or_else_the_newest() {
        let admission = Admission::new(16, usize::MAX);
        let (resting, rests) = open(&admission, "10.0.0.2").await;
        resting.mark_authenticated("shop", "modest", None);
        let mut greedy = Vec::new();
        for host in 0..13 {
            greedy.push(stream(&admission, host, &[("shop", "greedy")]).await);
        }
        let (request, idle) = greedy.remove(3);
        drop(request);
        let _first = stream(&admission, 20, &[("other", "other")]).await;
        assert!(idle.is_finished());
        let second = stream(&admission, 21, &[("shop", "modest")]).await;
        assert_eq!(still_open(&greedy), Vec::from_iter(0..11));
        assert!(!rests.is_finished() && !second.1.is_finished());
    }

    #[tokio::test]
    async fn anonymous_flood_spares_authenticated_connections_and_logins() {
        let admission = Admission::new(200, usize::MAX);
        let mut held = Vec::new();
        for host in 0..200 {
            held.push(stream(&admission, host, &[("only", "only")]).await);
        }
        let mut flood = Vec::new();
        for host in 0..100 {
            flood.push(
                open_with(&admission, &format!("10.1.0.{}", host % 2), true)
                    .await
                    .1,
            );
        }
        assert_eq!(still_open(&held), Vec::from_iter(0..175));
        assert!(
            flood[75..].iter().all(|task| !task.is_finished()),
            "the newest eighth stays"
        );
    }

    #[tokio::test]
    async fn distributed_flood_evicts_its_own_connections_first() {
        let admission = Admission::new(16, usize::MAX);
        let mut victims = Vec::new();
        for host in 0..30 {
            open_with(&admission, &format!("10.1.0.{host}"), true).await;
            if host == 20 || host == 21 {
                victims.push(open_with(&admission, "10.2.0.1", true).await.1);
            }
        }
        assert!(
            victims.iter().all(|task| !task.is_finished()),
            "their address has the most connections"
        );
    }

    #[tokio::test]
    async fn connections_with_expired_tokens_are_evicted_before_tenant_streams() {
        let admission = Admission::new(16, usize::MAX);
        let is_withdrawn = Arc::new(AtomicBool::new(false));
        let grant = Arc::new(Grant::everything().until(u64::MAX - 1, Arc::clone(&is_withdrawn)));
        let mut former = Vec::new();
        for host in 0..11 {
            let (activity, task) = open_with(&admission, &format!("10.2.0.{host}"), true).await;
            let request = activity.begin();
            activity.mark_authenticated("shop", &format!("former {host}"), Some(&grant));
            former.push((activity, request, task));
        }
        // Simulate a proxy reusing the connection for another client.
        let (shared, _request, kept) = former.pop().expect("a connection");
        let _overlapping = shared.begin();
        shared.mark_authenticated("bank", "teller", None);
        is_withdrawn.store(true, Ordering::Relaxed);
        let mut present = Vec::new();
        for host in 0..4 {
            present.push(stream(&admission, host, &[("shop", "present")]).await);
        }
        assert_eq!(
            admission
                .addresses
                .open
                .lock()
                .shares
                .lock()
                .authenticated(),
            5
        );
        for (.., task) in former {
            assert!(was_closed(task).await);
        }
        assert!(!kept.is_finished() && present.iter().all(|(_, task)| !task.is_finished()));
    }

    #[tokio::test]
    async fn closed_connection_does_not_count_toward_user_share() {
        let admission = Admission::new(1, 1);
        let early = admission
            .admit(address("10.0.0.1"), false)
            .await
            .expect("a free slot");
        early.activity.mark_authenticated("user", "user", None);
        drop(early);
        let late = admission
            .admit(address("10.0.0.1"), false)
            .await
            .expect("a free slot")
            .activity
            .clone();
        late.mark_authenticated("user", "user", None);
        assert_eq!(
            admission
                .addresses
                .open
                .lock()
                .shares
                .lock()
                .authenticated(),
            0
        );
    }

    #[tokio::test]
    async fn address_state_is_removed_after_last_connection_closes() {
        let admission = Admission::new(10, 1);
        let (_, first) = open(&admission, "10.0.0.1").await;
        drop(
            admission
                .admit(address("10.0.0.1"), false)
                .await
                .expect("the slot of the first"),
        );
        assert!(was_closed(first).await);
        let open = admission.addresses.open.lock();
        assert!(open.of.is_empty() && open.by_count.is_empty());
    }

    #[test]
    fn addresses_are_grouped_by_ipv6_network_or_ipv4_address() {
        assert_eq!(
            network(address("2001:db8::1")),
            network(address("2001:db8::ffff:1"))
        );
        assert_ne!(
            network(address("2001:db8::1")),
            network(address("2001:db8:0:1::1"))
        );
        assert_eq!(network(address("::ffff:10.0.0.1")), address("10.0.0.1"));
        assert_ne!(network(address("10.0.0.1")), network(address("10.0.0.2")));
    }
}
