//! Shares connections fairly among tenants and their users.
//!
//! Authenticated connections have their own limit, which is below the global one, so a new client
//! always has a slot in which to authenticate. When that limit is reached, we pick the tenant with
//! the most connections, and evict a connection from that tenant's largest user.
//!
//! On its own, that rule could be abused. A client can get access tokens for many subjects, and
//! sometimes for many [tenants](model::Identity::tenant). If it spread its connections among them,
//! a small, honest tenant could end up being the largest. So as long as a tenant stays within its
//! guaranteed part, it never loses a connection with a request in flight. Instead, the new
//! connection stays anonymous until a slot frees up.
//!
//! Connections with expired tokens are evicted before any others, since their clients may no longer
//! belong to the tenant.
//!
//! Pinned connections count toward the limit, but `pins.rs` shares those out. If they were listed
//! here, a user's own streams would get its keepalives evicted.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use admission::LogThrottle;
use model::Identity;
use tokio::time::Instant;

use crate::connection::activity::{Activity, Priority};

/// How many connections to consider for each eviction. If we scanned them all for every new
/// connection, a client could burn CPU time just by opening a lot of them.
const EXAMINED_MAX: usize = 64;

/// We split the limit into this many equal parts. As long as a tenant fits within one part, we
/// don't evict its connections while they have requests in flight.
pub(super) const GUARANTEED_PARTS: usize = 32;

/// The minimum time between scans for expired connections. Each scan visits every connection.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);

/// Keeps a client that connects over and over from flooding the log.
pub(crate) static WARNINGS: LogThrottle = LogThrottle::new(Duration::from_secs(10));

#[derive(Clone, Debug)]
pub(crate) struct ConnectionUser {
    pub(crate) tenant: Arc<str>,
    pub(crate) user: Arc<str>,
}

/// A set of connections keyed by number. Newer connections have higher numbers.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    pub(crate) by_number: BTreeMap<u64, Activity>,
    /// Where the next eviction scan starts.
    next_check: u64,
}

/// The open connections, grouped by owner. Connections that don't need to authenticate aren't
/// included.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    /// Connections that haven't authenticated yet, or that didn't get a slot in a share.
    pub(crate) anonymous: BTreeMap<u64, Activity>,
    /// The owners of the connections that didn't get a slot.
    waiting: BTreeMap<u64, ConnectionUser>,
    tenants: Ranking<Ranking<Connections>>,
    authenticated_max: usize,
    /// The number of pinned connections, which aren't listed here.
    pinned: usize,
    expiry_search: ExpirySearch,
}

/// Remembers when we last scanned for expired connections.
#[derive(Debug, Default)]
pub(super) struct ExpirySearch(Option<Instant>);

pub(super) trait Group: Default {
    fn size(&self) -> usize;
}

/// Named groups, ordered by size. No group is ever empty.
#[derive(Debug, Default)]
pub(super) struct Ranking<G> {
    groups: HashMap<Arc<str>, G>,
    by_size: BTreeSet<(usize, Arc<str>)>,
    size: usize,
}

impl Connections {
    /// Examines the next few connections and returns the one with the lowest priority, or `None` if
    /// none of those can be evicted.
    pub(crate) fn least(&mut self, priority: fn(&Activity) -> Option<Priority>) -> Option<u64> {
        let before = self.by_number.range(..self.next_check);
        let after = self.by_number.range(self.next_check..);
        let examined: Vec<(&u64, &Activity)> = after.chain(before).take(EXAMINED_MAX).collect();
        self.next_check = examined.last().map_or(0, |(number, _)| **number + 1);
        least_of(examined.into_iter(), priority)
    }
}

impl ExpirySearch {
    /// Returns a test for whether a connection's access token has expired, or `None` if the last
    /// scan was too recent.
    pub(super) fn begin(&mut self) -> Option<impl Fn(&Activity) -> bool + use<>> {
        if self.0.is_some_and(|at| at.elapsed() < SEARCH_INTERVAL) {
            return None;
        }
        self.0 = Some(Instant::now());
        let now_ms = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis();
        Some(move |activity: &Activity| u128::from(activity.expires_at_ms()) <= now_ms)
    }
}

/// Returns the number of the connection with the lowest `priority`, or `None` if none can be
/// evicted.
fn least_of<'a>(
    connections: impl Iterator<Item = (&'a u64, &'a Activity)>,
    priority: fn(&Activity) -> Option<Priority>,
) -> Option<u64> {
    let candidates =
        connections.filter_map(|(number, activity)| Some((priority(activity)?, *number)));
    candidates.min().map(|(_, number)| number)
}

impl Shares {
    pub(crate) fn new(authenticated_max: usize) -> Self {
        Self {
            authenticated_max,
            ..Self::default()
        }
    }

    pub(crate) const fn authenticated(&self) -> usize {
        self.tenants.size + self.pinned
    }

    /// Tries to evict one of the oldest anonymous connections, and returns whether it succeeded.
    pub(crate) fn close_anonymous(&mut self) -> bool {
        let number = least_of(
            self.anonymous.iter().take(EXAMINED_MAX),
            Activity::anonymous_priority,
        );
        number
            .and_then(|number| self.anonymous.remove(&number))
            .inspect(Activity::close)
            .is_some()
    }

    /// Moves an anonymous connection into the share of `owner`, or does nothing if the connection
    /// has already been removed.
    ///
    /// At the limit, this evicts a connection. If nothing can be evicted, the connection stays
    /// anonymous, and its request is still served.
    pub(crate) fn assign(&mut self, number: u64, owner: &ConnectionUser) {
        let Some(activity) = self.anonymous.remove(&number) else {
            return;
        };
        self.change(owner, |connections| {
            connections.by_number.insert(number, activity)
        });
        if self.authenticated() > self.authenticated_max {
            self.close_expired();
        }
        if self.authenticated() <= self.authenticated_max {
            return;
        }
        let Some(ConnectionUser { user, .. }) = self.close_one_for(number, owner) else {
            let activity = self.change(owner, |connections| connections.by_number.remove(&number));
            self.anonymous
                .extend(activity.map(|activity| (number, activity)));
            self.waiting.insert(number, owner.clone());
            return;
        };
        if WARNINGS.is_due() {
            tracing::warn!(
                user = Identity::name_in(&user),
                "connection limit reached; closed one of this user's connections"
            );
        }
    }

    /// Removes a connection that has just been pinned, bringing their number to `pinned`. If it was
    /// waiting for a slot, it now needs one, so we try to evict another connection.
    pub(crate) fn pin(&mut self, number: u64, owner: Option<&ConnectionUser>, pinned: usize) {
        self.pinned = pinned;
        self.remove(number, owner);
        if let Some(owner) = owner.filter(|_| self.authenticated() > self.authenticated_max) {
            self.close_one_for(number, owner);
        }
    }

    /// Updates the number of pinned connections.
    pub(crate) const fn set_pinned(&mut self, pinned: usize) {
        self.pinned = pinned;
    }

    /// Changes a connection's owner, or does nothing if the connection has already been removed.
    pub(crate) fn pass_on(&mut self, number: u64, old: &ConnectionUser, new: &ConnectionUser) {
        if let Some(activity) =
            self.change(old, |connections| connections.by_number.remove(&number))
        {
            self.change(new, |connections| {
                connections.by_number.insert(number, activity)
            });
        } else if let Some(owner) = self.waiting.get_mut(&number) {
            *owner = new.clone();
        }
    }

    /// Closes every connection whose access token has expired, unless the last scan was too recent.
    fn close_expired(&mut self) {
        let Some(has_expired) = self.expiry_search.begin() else {
            return;
        };
        let mut expired = Vec::new();
        for (tenant, users) in &self.tenants.groups {
            for (user, connections) in &users.groups {
                let numbers = connections
                    .by_number
                    .iter()
                    .filter(|(_, activity)| has_expired(activity));
                let owner = || ConnectionUser {
                    tenant: Arc::clone(tenant),
                    user: Arc::clone(user),
                };
                expired.extend(numbers.map(|(number, _)| (*number, owner())));
            }
        }
        for (number, owner) in expired {
            self.change(&owner, |connections| {
                connections
                    .by_number
                    .remove(&number)
                    .inspect(Activity::close)
            });
        }
    }

    /// Evicts a connection from the largest share and returns its owner.
    ///
    /// We prefer an idle connection. If there isn't one and the share exceeds its guaranteed part,
    /// we evict the newest, so that the user's old streams survive even if its clients keep
    /// reconnecting. The newcomer's own connection, `spared`, may carry a keepalive, so we only
    /// evict that one if its user has more busy connections than we can examine.
    fn close_one_for(&mut self, spared: u64, newcomer: &ConnectionUser) -> Option<ConnectionUser> {
        let (tenant, users) = self.tenants.largest(&newcomer.tenant)?;
        let is_large = users.size > self.authenticated_max / GUARANTEED_PARTS;
        let largest = ConnectionUser {
            tenant,
            user: users.largest(&newcomer.user)?.0,
        };
        self.change(&largest, |connections| {
            let is_flood = connections.size() > EXAMINED_MAX;
            let newest = connections
                .by_number
                .keys()
                .next_back()
                .copied()
                .filter(|newest| is_large && (is_flood || *newest != spared));
            let number = connections.least(Activity::priority).or(newest)?;
            connections
                .by_number
                .remove(&number)
                .map(|activity| activity.close())
        })?;
        Some(largest)
    }

    /// Removes a connection. If that frees a slot, we give the slot to the oldest waiting
    /// connection.
    pub(crate) fn remove(&mut self, number: u64, owner: Option<&ConnectionUser>) {
        self.anonymous.remove(&number);
        self.waiting.remove(&number);
        if let Some(owner) = owner {
            self.change(owner, |connections| connections.by_number.remove(&number));
        }
        while self.authenticated() < self.authenticated_max
            && let Some((number, owner)) = self.waiting.pop_first()
        {
            self.assign(number, &owner);
        }
    }

    fn change<T>(
        &mut self,
        owner: &ConnectionUser,
        change: impl FnOnce(&mut Connections) -> T,
    ) -> T {
        self.tenants
            .change(&owner.tenant, |users| users.change(&owner.user, change))
    }
}

impl<G: Group> Ranking<G> {
    pub(super) fn change<T>(&mut self, name: &Arc<str>, change: impl FnOnce(&mut G) -> T) -> T {
        let group = self.groups.entry(Arc::clone(name)).or_default();
        let before = group.size();
        let result = change(group);
        let after = group.size();
        self.size = self.size + after - before;
        self.by_size.remove(&(before, Arc::clone(name)));
        if after == 0 {
            self.groups.remove(name);
        } else {
            self.by_size.insert((after, Arc::clone(name)));
        }
        result
    }

    /// Returns the largest group. Ties go to `preferred`, the newcomer's own group, because groups
    /// of equal size would otherwise take turns evicting each other.
    pub(super) fn largest(&self, preferred: &Arc<str>) -> Option<(Arc<str>, &G)> {
        let (size, last) = self.by_size.last()?;
        let name = if self
            .groups
            .get(preferred)
            .is_some_and(|group| group.size() == *size)
        {
            preferred
        } else {
            last
        };
        Some((Arc::clone(name), self.groups.get(name)?))
    }
}

impl<G: Default> Group for Ranking<G> {
    fn size(&self) -> usize {
        self.size
    }
}

impl Group for Connections {
    fn size(&self) -> usize {
        self.by_number.len()
    }
}
