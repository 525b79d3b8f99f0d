//! Maintains the list of endpoints and chooses one for each attempt.
//!
//! Each address that a name resolves to is a separate endpoint. Until its first lookup, a name has
//! a single endpoint with no address.
//!
//! Keepalives and streams use the *current* endpoint. While keepalives are running, we rely on them
//! to tell us whether that member is healthy, so when another request times out, we only start a
//! *detour* for requests. Failing over instead would flood the next member with handshakes from
//! many clients and cause even more timeouts.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::endpoint::{Connection, Endpoint};
use super::name::{Name, Resolver, group_by_member};
use super::options::Options;
use super::reconnects::Reconnects;
use crate::error::{Error, Result};

const LOOKUP_INTERVAL_MIN: Duration = Duration::from_secs(1);

type Lookup = Shared<BoxFuture<'static, Result<(), String>>>;

/// A period of using one endpoint, which lasts until the next failover or failback.
pub(crate) struct Route {
    pub(super) endpoint: Arc<Endpoint>,
    /// Canceled if the endpoint fails while it's the current one, which makes long polls switch
    /// endpoints.
    pub(super) failed: CancellationToken,
    /// Canceled at the next failover or failback, which makes streams switch endpoints.
    pub(super) left: CancellationToken,
}

pub(super) struct Endpoints {
    pub(super) reconnects: Reconnects,
    resolver: Resolver,
    /// The latest lookup for each name and when it started, keyed by the name's URL.
    lookups: Mutex<HashMap<String, (Lookup, Instant)>>,
    routing: Mutex<Routing>,
}

struct Routing {
    /// All the endpoints. Every name has at least one, and a name's endpoints are always
    /// contiguous.
    all: Vec<Arc<Endpoint>>,
    /// The current route, whose address may no longer be in `all`.
    current: Arc<Route>,
    detour: Option<Arc<Route>>,
    /// The number of sessions that are sending keepalives.
    sessions: usize,
    last_failure: String,
}

/// A guard that exists for as long as a session is sending keepalives.
pub(super) struct KeepaliveGuard<'a>(&'a Endpoints);

impl Endpoints {
    pub(super) fn new(options: &Options) -> Result<Self> {
        let mut all: Vec<_> = options
            .each_endpoint()
            .filter(|text| !text.is_empty())
            .map(|text| options.secured(text))
            .map(|text| Name::parse(&text, options.tls.as_ref(), options.connect_timeout))
            .map(|name| name.map(Arc::new).map(Endpoint::new))
            .collect::<Result<_>>()?;
        if !options.endpoints_in_order {
            // Shuffling spreads a failed member's clients across the other members.
            all.shuffle(&mut rand::rng());
        }
        let first = all.first().cloned();
        let first = first.ok_or_else(|| Error::invalid("at least one endpoint is required"))?;
        Ok(Self {
            reconnects: Reconnects::default(),
            resolver: options.resolver.clone(),
            lookups: Mutex::default(),
            routing: Mutex::new(Routing {
                all,
                current: Route::new(first),
                detour: None,
                sessions: 0,
                last_failure: String::new(),
            }),
        })
    }

    pub(super) fn current(&self) -> Arc<Route> {
        self.routing.lock().current.clone()
    }

    /// Returns the route for a new request, which is the detour if there is one.
    pub(super) fn for_requests(&self) -> Arc<Route> {
        let routing = self.routing.lock();
        routing.detour.as_ref().unwrap_or(&routing.current).clone()
    }

    /// Returns a route to `endpoint`, reusing the current route if it already points there.
    pub(super) fn route_to(&self, endpoint: &Arc<Endpoint>) -> Arc<Route> {
        self.routing.lock().route_to(endpoint)
    }

    /// Returns the current endpoint, followed by the others in failover order.
    pub(super) fn in_failover_order(&self) -> Vec<Arc<Endpoint>> {
        let routing = self.routing.lock();
        let current = &routing.current.endpoint;
        let (before, after) = routing.all.split_at(routing.position_after(current));
        let others = after.iter().chain(before);
        std::iter::once(current)
            .chain(others.filter(|other| !Arc::ptr_eq(other, current)))
            .cloned()
            .collect()
    }

    pub(super) fn after(&self, endpoint: &Arc<Endpoint>) -> Arc<Endpoint> {
        let routing = self.routing.lock();
        routing.all[routing.position_after(endpoint)].clone()
    }

    pub(super) fn last_failure(&self) -> String {
        self.routing.lock().last_failure.clone()
    }

    pub(super) fn begin_keepalives(&self) -> KeepaliveGuard<'_> {
        self.routing.lock().sessions += 1;
        KeepaliveGuard(self)
    }

    pub(super) fn has_keepalives(&self) -> bool {
        self.routing.lock().sessions > 0
    }

    /// Returns the route on which to retry a request that failed on `route`. Later requests will
    /// use the new route too.
    ///
    /// Returns `None` if no keepalives are running, or if the client has already switched
    /// endpoints.
    pub(super) fn detour_after(&self, route: &Route, reason: &str) -> Option<Arc<Route>> {
        let mut routing = self.routing.lock();
        if routing.sessions == 0 || route.left.is_cancelled() {
            return None;
        }
        routing.last_failure = format!("{}: {reason}", route.endpoint);
        let next = routing.route_to(&routing.all[routing.position_after(&route.endpoint)]);
        let in_use = routing.detour.as_ref().unwrap_or(&routing.current);
        if Arc::ptr_eq(&in_use.endpoint, &route.endpoint) {
            routing.detour = Some(next.clone());
        }
        Some(next)
    }

    /// Routes requests to `endpoint`. Returns `false` if no keepalives are running.
    pub(super) fn detour_to(&self, endpoint: &Arc<Endpoint>) -> bool {
        let mut routing = self.routing.lock();
        routing.detour = (routing.sessions > 0).then(|| routing.route_to(endpoint));
        routing.detour.is_some()
    }

    pub(super) fn end_detour(&self) {
        self.routing.lock().detour = None;
    }

    /// Fails over from `route` to the endpoint `to`. Returns `false` if `route` isn't the current
    /// route.
    pub(super) fn leave(&self, route: &Route, to: Arc<Endpoint>, reason: &str) -> bool {
        let mut routing = self.routing.lock();
        if !std::ptr::eq(route, Arc::as_ptr(&routing.current)) {
            return false;
        }
        route.endpoint.close_idle();
        routing.last_failure = format!("{}: {reason}", route.endpoint);
        routing.move_to(to);
        route.failed.cancel();
        true
    }

    /// Returns the endpoints for every name that's listed before the one `route` uses.
    pub(super) fn before(&self, route: &Route) -> Vec<Arc<Endpoint>> {
        let routing = self.routing.lock();
        routing.all[..routing.position_of(&route.endpoint.name)].to_vec()
    }

    /// Fails back to `earlier`. Returns `false` if a failover happened first.
    pub(super) fn return_to(&self, earlier: Arc<Endpoint>, from: &Route) -> bool {
        let mut routing = self.routing.lock();
        if from.left.is_cancelled() {
            return false;
        }
        routing.move_to(earlier);
        from.left.cancel();
        true
    }

    /// Returns an idle connection to `endpoint`, or opens a new one if there isn't any.
    pub(super) async fn connect(self: &Arc<Self>, endpoint: &Endpoint) -> io::Result<Connection> {
        match endpoint.take_idle().await {
            Some(connection) => Ok(connection),
            None => self.dial(endpoint).await,
        }
    }

    /// Opens a new connection. This only waits for DNS if the name has never been resolved.
    pub(super) async fn dial(self: &Arc<Self>, endpoint: &Endpoint) -> io::Result<Connection> {
        if endpoint.address().is_none()
            && let Some(lookup) = self.lookup(&endpoint.name)
        {
            lookup.await.map_err(io::Error::other)?;
        }
        Box::pin(endpoint.dial(&self.reconnects)).await
    }

    /// Resolves the endpoint's name again in the background.
    pub(super) fn refresh(self: &Arc<Self>, endpoint: &Endpoint) {
        self.lookup(&endpoint.name);
    }

    /// Starts a DNS lookup for `name`, unless there's a running or recent lookup to reuse.
    ///
    /// The lookup runs in its own task, so a slow result isn't discarded when the attempt times
    /// out.
    fn lookup(self: &Arc<Self>, name: &Arc<Name>) -> Option<Lookup> {
        let query = name.query.clone()?;
        let mut lookups = self.lookups.lock();
        if let Some((lookup, began)) = lookups.get(&name.url)
            && (lookup.peek().is_none() || began.elapsed() < LOOKUP_INTERVAL_MIN)
        {
            return Some(lookup.clone());
        }
        let found = (self.resolver)(query);
        let (endpoints, url) = (Arc::downgrade(self), name.url.clone());
        let task = async move {
            let groups = group_by_member(found.await.map_err(|error| error.to_string())?);
            if groups.is_empty() {
                return Err("DNS lookup returned no addresses".to_owned());
            }
            if let Some(endpoints) = endpoints.upgrade() {
                endpoints.routing.lock().update(&url, &groups);
            }
            Ok(())
        };
        let lookup = task.boxed().shared();
        tokio::spawn(lookup.clone());
        lookups.insert(name.url.clone(), (lookup.clone(), Instant::now()));
        Some(lookup)
    }
}

impl Route {
    fn new(endpoint: Arc<Endpoint>) -> Arc<Self> {
        let failed = CancellationToken::new();
        Arc::new(Self {
            endpoint,
            left: failed.child_token(),
            failed,
        })
    }
}

impl Routing {
    fn move_to(&mut self, endpoint: Arc<Endpoint>) {
        self.current = Route::new(endpoint);
        self.detour = None;
    }

    fn route_to(&self, endpoint: &Arc<Endpoint>) -> Arc<Route> {
        if Arc::ptr_eq(endpoint, &self.current.endpoint) {
            return self.current.clone();
        }
        Arc::new(Route {
            endpoint: endpoint.clone(),
            failed: CancellationToken::new(),
            left: self.current.left.clone(),
        })
    }

    /// Returns the index of the endpoint after `endpoint`. If a lookup has removed `endpoint`,
    /// returns the index of the first address for the same name.
    fn position_after(&self, endpoint: &Arc<Endpoint>) -> usize {
        match self.all.iter().position(|one| Arc::ptr_eq(one, endpoint)) {
            Some(position) => (position + 1) % self.all.len(),
            None => self.position_of(&endpoint.name),
        }
    }

    fn position_of(&self, name: &Arc<Name>) -> usize {
        let has_name = |endpoint: &Arc<Endpoint>| Arc::ptr_eq(&endpoint.name, name);
        self.all.iter().position(has_name).unwrap_or_default()
    }

    /// Replaces the endpoints of every name with this URL. Several names can share a URL if they
    /// differ only in their path prefix.
    fn update(&mut self, url: &str, groups: &[Vec<SocketAddr>]) {
        let mut all = Vec::new();
        for known in self.all.chunk_by(|a, b| Arc::ptr_eq(&a.name, &b.name)) {
            if known[0].name.url == url {
                all.extend(merge(known, groups));
            } else {
                all.extend_from_slice(known);
            }
        }
        self.all = all;
    }
}

/// Returns one endpoint for each group of addresses. Existing endpoints keep their order and their
/// connections.
fn merge(known: &[Arc<Endpoint>], groups: &[Vec<SocketAddr>]) -> Vec<Arc<Endpoint>> {
    let mut groups = groups.to_vec();
    let mut merged = Vec::new();
    for endpoint in known {
        let address = endpoint.address();
        let fits = |group: &Vec<_>| address.is_none_or(|address| address == group[0]);
        if let Some(position) = groups.iter().position(fits) {
            endpoint.set_addresses(&groups.remove(position));
            merged.push(endpoint.clone());
        }
    }
    for group in groups {
        let endpoint = Endpoint::new(known[0].name.clone());
        endpoint.set_addresses(&group);
        merged.push(endpoint);
    }
    merged
}

impl Drop for KeepaliveGuard<'_> {
    fn drop(&mut self) {
        let mut routing = self.0.routing.lock();
        routing.sessions -= 1;
        if routing.sessions == 0 {
            // Only an acknowledged keepalive clears a detour, so without keepalives the detour
            // would last forever.
            routing.detour = None;
        }
    }
}
