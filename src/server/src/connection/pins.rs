//! Limits the connections that long-lived requests can keep busy.
//!
//! A connection is *pinned* while it carries a stream or a waiting request. It's never idle, so it
//! can't be evicted to make room for a keepalive or a release. We therefore let pinned connections
//! use only two thirds of each connection limit, and track them apart from the rest.
//!
//! Once they've used that much, a newcomer is rejected unless it can displace another connection:
//!
//! - A tenant that has less than the largest one displaces one of that tenant's connections,
//!   provided that the largest tenant exceeds its guaranteed part (see `shares.rs`).
//! - Within a tenant, a user displaces a stream of the user with the most. While authentication is
//!   disabled, each address counts as a user.
//! - A keepalive stream displaces any of its tenant's other streams. If there's nothing to
//!   displace, it's still served, but it can be evicted once no idle connections are left.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

use crate::connection::activity::Activity;
use crate::connection::shares::{
    ConnectionUser, Connections, ExpirySearch, GUARANTEED_PARTS, Group, Ranking,
};

/// The kind of request that pins a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PinKind {
    /// A stream that renews leases.
    Keepalive,
    /// Any other stream, or a waiting request.
    Stream,
}

/// A request that asks to pin its connection.
#[derive(Debug)]
pub(crate) struct PinRequest {
    pub(crate) kind: PinKind,
    pub(crate) owner: ConnectionUser,
}

/// The pinned connections of all clients.
#[derive(Debug, Default)]
pub(super) struct Pins {
    max: usize,
    by_number: HashMap<u64, Pinned>,
    /// Each address's connections, ordered so that its newest stream comes last. No entry is ever
    /// empty.
    by_address: HashMap<IpAddr, BTreeSet<(PinKind, u64)>>,
    tenants: Ranking<Tenant>,
    expiry_search: ExpirySearch,
}

#[derive(Debug)]
pub(super) struct Pinned {
    pub(super) activity: Activity,
    network: IpAddr,
    /// The client whose request first pinned the connection.
    owner: ConnectionUser,
    keepalives: usize,
    streams: usize,
}

/// A tenant's connections, by user. A connection that carries both kinds counts as a keepalive.
#[derive(Debug, Default)]
struct Tenant {
    keepalives: Ranking<Connections>,
    streams: Ranking<Connections>,
}

/// Returns how much of `limit` long-lived requests may use. It's at least one, or a limit of one
/// would rule them out.
pub(super) fn pinnable(limit: usize) -> usize {
    (limit - limit.div_ceil(3)).max(1)
}

impl Pins {
    pub(super) fn new(max: usize) -> Self {
        Self {
            max,
            ..Self::default()
        }
    }

    pub(super) fn count(&self) -> usize {
        self.by_number.len()
    }

    pub(super) fn count_at(&self, network: IpAddr) -> usize {
        self.by_address.get(&network).map_or(0, BTreeSet::len)
    }

    /// Returns how many streams and waiting requests a connection carries, not counting keepalives,
    /// or `None` if it isn't pinned.
    pub(super) fn streams_on(&self, number: u64) -> Option<usize> {
        self.by_number.get(&number).map(|pinned| pinned.streams)
    }

    /// Tries to pin a new connection, displacing another if necessary, and returns whether it
    /// succeeded. `address_max` is the number of connections that `network` may pin.
    pub(super) fn admit(
        &mut self,
        number: u64,
        activity: Activity,
        network: IpAddr,
        address_max: usize,
        PinRequest { kind, owner }: PinRequest,
    ) -> bool {
        if self.count_at(network) >= address_max {
            match (kind, self.by_address[&network].last()) {
                (PinKind::Keepalive, Some(&(PinKind::Stream, newest))) => self.close(newest),
                _ => return false,
            }
        }
        if self.count() >= self.max {
            self.close_expired();
        }
        let mut pinned = Pinned {
            activity,
            network,
            owner,
            keepalives: 0,
            streams: 0,
        };
        *pinned.requests(kind) += 1;
        self.insert(number, pinned);
        if self.count() <= self.max {
            return true;
        }
        let victim = self.displaced_by(&self.by_number[&number]);
        match victim {
            Some(victim) => self.close(victim),
            None => drop(self.remove(number)),
        }
        victim.is_some()
    }

    /// Counts another request on a connection that's already pinned.
    pub(super) fn begin(&mut self, number: u64, kind: PinKind) {
        if let Some(mut pinned) = self.remove(number) {
            *pinned.requests(kind) += 1;
            self.insert(number, pinned);
        }
    }

    /// Records that a request has finished, and returns the connection if it's no longer pinned.
    /// Does nothing if the connection has already been removed.
    pub(super) fn end(&mut self, number: u64, kind: PinKind) -> Option<Pinned> {
        let mut pinned = self.remove(number)?;
        *pinned.requests(kind) -= 1;
        if pinned.keepalives + pinned.streams == 0 {
            return Some(pinned);
        }
        self.insert(number, pinned);
        None
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Pinned> {
        let pinned = self.by_number.remove(&number)?;
        if let Some(numbers) = self.by_address.get_mut(&pinned.network) {
            numbers.remove(&(pinned.kind(), number));
            if numbers.is_empty() {
                self.by_address.remove(&pinned.network);
            }
        }
        self.change(&pinned, |connections| connections.by_number.remove(&number));
        Some(pinned)
    }

    fn insert(&mut self, number: u64, pinned: Pinned) {
        let numbers = self.by_address.entry(pinned.network).or_default();
        numbers.insert((pinned.kind(), number));
        self.change(&pinned, |connections| {
            let activity = pinned.activity.clone();
            connections.by_number.insert(number, activity)
        });
        self.by_number.insert(number, pinned);
    }

    /// Returns the connection that should make way for `newcomer`, which is already counted.
    ///
    /// We pick a user's newest connection, so that its old streams survive even if its clients keep
    /// reconnecting.
    fn displaced_by(&self, newcomer: &Pinned) -> Option<u64> {
        let ConnectionUser { tenant, user } = &newcomer.owner;
        let (name, largest) = self.tenants.largest(tenant)?;
        if largest.size() <= self.max / GUARANTEED_PARTS {
            return None;
        }
        let streams = largest.streams.largest(user);
        let (_, connections) = if name == *tenant {
            streams.filter(|(name, _)| name != user || newcomer.kind() == PinKind::Keepalive)?
        } else {
            streams.or_else(|| largest.keepalives.largest(user))?
        };
        connections.by_number.keys().next_back().copied()
    }

    /// Closes every connection whose access token has expired, unless the last scan was too recent.
    fn close_expired(&mut self) {
        let Some(has_expired) = self.expiry_search.begin() else {
            return;
        };
        let all = self.by_number.iter();
        let expired: Vec<u64> = all
            .filter_map(|(number, pinned)| has_expired(&pinned.activity).then_some(*number))
            .collect();
        for number in expired {
            self.close(number);
        }
    }

    fn close(&mut self, number: u64) {
        if let Some(pinned) = self.remove(number) {
            pinned.activity.close();
        }
    }

    fn change<T>(&mut self, pinned: &Pinned, change: impl FnOnce(&mut Connections) -> T) -> T {
        self.tenants.change(&pinned.owner.tenant, |tenant| {
            let users = match pinned.kind() {
                PinKind::Keepalive => &mut tenant.keepalives,
                PinKind::Stream => &mut tenant.streams,
            };
            users.change(&pinned.owner.user, change)
        })
    }
}

impl Pinned {
    const fn kind(&self) -> PinKind {
        if self.keepalives > 0 {
            PinKind::Keepalive
        } else {
            PinKind::Stream
        }
    }

    const fn requests(&mut self, kind: PinKind) -> &mut usize {
        match kind {
            PinKind::Keepalive => &mut self.keepalives,
            PinKind::Stream => &mut self.streams,
        }
    }
}

impl Group for Tenant {
    fn size(&self) -> usize {
        self.keepalives.size() + self.streams.size()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use model::Grant;
    use tokio::task::{JoinHandle, yield_now};

    use super::PinKind::{Keepalive, Stream};
    use super::*;
    use crate::connection::activity::ActiveRequest;
    use crate::connection::admission::{Admission, Pin};

    /// A tenant and a user. The tenant is empty if authentication is disabled.
    type Owner<'a> = (&'a str, &'a str);

    const SHOP: Owner<'static> = ("shop", "api");
    const BANK: Owner<'static> = ("bank", "api");

    /// A connection with a request in flight.
    struct Client {
        admission: Admission,
        activity: Activity,
        task: JoinHandle<()>,
        request: Option<ActiveRequest>,
        pin: Option<Pin>,
    }

    impl Client {
        async fn connect(admission: &Admission, host: u8, (tenant, user): Owner<'_>) -> Self {
            let admitted = admission.admit([10, 0, 0, host].into(), !tenant.is_empty());
            let admitted = admitted.await.expect("a free slot");
            let activity = admitted.activity.clone();
            let task = tokio::spawn(async move {
                let _admitted = admitted;
                std::future::pending().await
            });
            activity.set_task(task.abort_handle());
            let request = Some(activity.begin());
            if tenant.is_empty() {
                activity.mark_trusted();
            } else {
                activity.mark_authenticated(tenant, user, None);
            }
            yield_now().await;
            Self {
                admission: admission.clone(),
                activity,
                task,
                request,
                pin: None,
            }
        }

        fn pin(&self, kind: PinKind, (tenant, user): Owner<'_>) -> Option<Pin> {
            let owner = ConnectionUser {
                tenant: tenant.into(),
                user: user.into(),
            };
            self.admission
                .pin(self.activity.seat()?, PinRequest { kind, owner })
        }
    }

    /// Tries to pin `count` new connections, and returns those that succeeded.
    async fn pinned(
        admission: &Admission,
        count: usize,
        kind: PinKind,
        owner: Owner<'_>,
    ) -> Vec<Client> {
        let mut clients = Vec::new();
        for _ in 0..count {
            let mut client = Client::connect(admission, 1, owner).await;
            client.pin = client.pin(kind, owner);
            if client.pin.is_some() {
                clients.push(client);
            } else {
                client.task.abort();
            }
            yield_now().await;
        }
        clients
    }

    fn open(clients: &[Client]) -> usize {
        let is_open = |client: &&Client| !client.task.is_finished();
        clients.iter().filter(is_open).count()
    }

    /// There are many more streams than an eviction examines, and they share the keepalives' user
    /// and address.
    #[tokio::test]
    async fn short_requests_get_a_connection_when_streams_and_idle_clients_fill_the_member() {
        for (owner, other) in [(SHOP, BANK), (("", "a"), ("", "b"))] {
            let admission = Admission::new(600, usize::MAX);
            let streams = pinned(&admission, 700, Stream, owner).await;
            for host in (2..=255).chain([1; 255]) {
                let from = if host == 1 { owner } else { other };
                let mut client = Client::connect(&admission, host, from).await;
                assert!(!client.task.is_finished(), "{owner:?} {host}");
                client.request = None;
            }
            assert_eq!(open(&streams), 400);
        }
    }

    #[tokio::test]
    async fn request_is_served_even_if_its_user_has_no_idle_connection_to_give_up() {
        let admission = Admission::new(24, usize::MAX);
        for host in 0..100 {
            let user = host.to_string();
            let mut client = Client::connect(&admission, host, ("shop", &user)).await;
            assert!(!client.task.is_finished(), "{host}");
            client.request = None;
        }
    }

    #[tokio::test]
    async fn rejected_subscribers_do_not_push_out_idle_connections() {
        for owner in [SHOP, ("", "a")] {
            let admission = Admission::new(24, usize::MAX);
            let mut holder = Client::connect(&admission, 1, owner).await;
            holder.request = None;
            for _ in 0..50 {
                let subscriber = Client::connect(&admission, 1, owner).await;
                subscriber.activity.turn_away();
            }
            assert!(!holder.task.is_finished(), "{owner:?}");
        }
    }

    #[tokio::test]
    async fn tenants_users_and_addresses_end_up_with_equal_shares() {
        for (first, second) in [
            (SHOP, BANK),
            (SHOP, ("shop", "worker")),
            (("", "10.0.0.1"), ("", "10.0.0.2")),
        ] {
            let admission = Admission::new(24, usize::MAX);
            let greedy = pinned(&admission, 30, Stream, first).await;
            let late = pinned(&admission, 30, Stream, second).await;
            assert!(pinned(&admission, 1, Stream, first).await.is_empty());
            assert_eq!((open(&greedy[..8]), open(&greedy), open(&late)), (8, 8, 8));
        }
    }

    #[tokio::test]
    async fn small_tenants_cannot_displace_a_guaranteed_part() {
        let admission = Admission::new(192, usize::MAX);
        let mut clients = pinned(&admission, 4, Stream, SHOP).await;
        for tenant in 0..200 {
            clients.extend(pinned(&admission, 1, Stream, (&tenant.to_string(), "a")).await);
        }
        assert_eq!((clients.len(), open(&clients)), (128, 128));
    }

    #[tokio::test]
    async fn keepalive_streams_displace_streams_but_not_the_reverse() {
        for (total, per_address) in [(24, usize::MAX), (1000, 24)] {
            let admission = Admission::new(total, per_address);
            let streams = pinned(&admission, 30, Stream, SHOP).await;
            let keepalives = pinned(&admission, 10, Keepalive, SHOP).await;
            assert_eq!((open(&streams), open(&keepalives)), (6, 10));
            let _others = pinned(&admission, 30, Stream, ("shop", "worker")).await;
            assert_eq!(open(&keepalives), 10);
        }
    }

    #[tokio::test]
    async fn keepalive_streams_cannot_lock_out_another_tenant() {
        let admission = Admission::new(24, usize::MAX);
        let greedy = pinned(&admission, 30, Keepalive, SHOP).await;
        let late = pinned(&admission, 30, Stream, BANK).await;
        assert_eq!((open(&greedy), open(&late)), (8, 8));
    }

    #[tokio::test]
    async fn connection_stays_pinned_until_its_last_request_ends() {
        let admission = Admission::new(24, usize::MAX).with_streams_max(3);
        let mut client = pinned(&admission, 1, Stream, SHOP).await.remove(0);
        let second = client.pin(Stream, SHOP).expect("two of three streams");
        assert!(client.pin(Stream, SHOP).is_none());
        let keepalive = client.pin(Keepalive, SHOP).expect("the third");
        drop((client.pin.take(), second));
        assert_eq!(admission.usage().pinned, 1);
        drop(keepalive);
        assert_eq!((admission.usage().pinned, admission.usage().open), (0, 1));

        client.request = None;
        for _ in 0..30 {
            Client::connect(&admission, 2, SHOP).await.request = None;
        }
        assert!(client.task.is_finished(), "it can be evicted again");
    }

    #[tokio::test]
    async fn closed_connection_frees_its_pin_before_its_requests_end() {
        let admission = Admission::new(3, usize::MAX);
        let streams = pinned(&admission, 2, Stream, SHOP).await;
        streams[0].task.abort();
        yield_now().await;
        let next = pinned(&admission, 2, Stream, SHOP).await;
        assert_eq!(open(&next), 1);
        drop(streams);
        assert_eq!((admission.usage().pinned, admission.usage().open), (1, 2));
    }

    #[tokio::test]
    async fn streams_with_expired_tokens_make_way_first() {
        let admission = Admission::new(24, usize::MAX);
        let is_withdrawn = Arc::new(AtomicBool::new(false));
        let grant = Arc::new(Grant::everything().until(u64::MAX - 1, Arc::clone(&is_withdrawn)));
        let streams = pinned(&admission, 16, Stream, SHOP).await;
        let (tenant, user) = SHOP;
        streams[3]
            .activity
            .mark_authenticated(tenant, user, Some(&grant));
        is_withdrawn.store(true, Ordering::Relaxed);
        assert_eq!(pinned(&admission, 2, Stream, SHOP).await.len(), 1);
        assert!(streams[3].task.is_finished());
    }

    #[tokio::test]
    async fn keepalive_streams_without_a_pin_make_way_for_new_connections() {
        let admission = Admission::new(3, usize::MAX);
        let mut streams = Vec::new();
        for _ in 0..3 {
            let mut client = Client::connect(&admission, 1, ("", "")).await;
            let keepalives = client.activity.begin_keepalives();
            client.pin = client.pin(Keepalive, ("", "a"));
            streams.push((client, keepalives));
        }
        Client::connect(&admission, 1, ("", "")).await;
        let evicted = streams.iter().map(|(client, _)| client.task.is_finished());
        assert_eq!(evicted.collect::<Vec<_>>(), [false, false, true]);
    }
}
