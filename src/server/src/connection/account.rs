//! Charges each request's memory to its client's account.
//!
//! A client is a user at an address. See `admission::MemoryAccount` for the tree of accounts. If a
//! request's credentials are already known or have been checked up front, it's charged to its user
//! as soon as its head arrives. Otherwise, it starts in the anonymous account and moves once the
//! handler has identified the user.
//!
//! Accounts are shared, so other clients can fill up the account that an honest client needs. There
//! are two ways around a full account:
//!
//! - Keepalives and requests that free something, such as a lock, have their own reserve.
//! - Each connection has a few *passes*, which are permits that let a small request through even
//!   though its account is full.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use admission::{FairLimiter, Limit, MemoryAccount, MemoryReservation, Purpose, Share, Tenant};
use http::HeaderMap;
use model::Identity;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

use crate::connection::activity::{Activity, KeepaliveStream};
use crate::connection::admission::Pin;
use crate::connection::pins::{PinKind, PinRequest};
use crate::connection::shares::ConnectionUser;
use crate::connection::stalled_readers::StalledReaders;
use crate::limit_rejections::{LimitRejection, LimitRejections, unreported_limit};

/// The memory charged for each request until its response has been sent.
pub(super) const REQUEST_BYTES: usize = 8 * 1024;

/// The memory charged for each event stream, including its queue and tasks.
const STREAM_BYTES: usize = 16 * 1024;

/// How many bytes of body or response are already included in the two sizes above. This means that
/// most requests only need a single reservation.
pub(super) const INCLUDED_BYTES: usize = 1024;

/// The accounting state that all of a server's requests share.
#[derive(Debug, Default)]
pub(crate) struct Accounts {
    pub(crate) member: MemoryAccount,
    pub(crate) limit_rejections: LimitRejections,
    pub(crate) stalled_readers: Arc<StalledReaders>,
    pub(crate) connections: super::admission::Admission,
}

/// The accounts that one connection's requests use.
#[derive(Debug)]
pub(crate) struct ConnectionAccounts {
    pub(crate) server: Arc<Accounts>,
    pub(crate) address: IpAddr,
    pub(crate) activity: Activity,
    /// The client that sent the last request. We cache it because most connections have only one
    /// client, and looking it up in the account tree takes locks.
    last_client: Mutex<Option<Arc<Client>>>,
}

/// A client at a particular address. Its names are empty when authentication is disabled.
#[derive(Debug)]
struct Client {
    identity: Identity,
    name: String,
    address: IpAddr,
    memory: MemoryAccount,
    /// The connection's account, which is a child of `memory`.
    of_connection: OnceLock<MemoryAccount>,
    /// The tenant's share of the encoding limiter, cached so that we don't have to look it up or
    /// create it for every request.
    encoding: OnceLock<Share>,
}

/// The memory charged to one request. It stays charged until every clone is dropped.
#[derive(Clone, Debug)]
pub struct Account(pub(super) Arc<RequestState>);

#[derive(Debug)]
pub(super) struct RequestState {
    pub(super) connection: Arc<ConnectionAccounts>,
    /// The connection's address, or the client's address if it's behind a trusted proxy.
    address: IpAddr,
    /// The purpose that the request's body is charged under.
    pub(super) purpose: Purpose,
    pub(super) unsent: Unsent,
    /// The request's client, which is unset while the request is anonymous.
    client: OnceLock<Arc<Client>>,
    admission: Mutex<Admission>,
    body: Mutex<BodyMemory>,
    pin: OnceLock<Pin>,
    keepalives: OnceLock<KeepaliveStream>,
}

/// The memory for a request's body. It stays reserved after the body has arrived, because the
/// handler holds the decoded form until the request finishes.
#[derive(Debug, Default)]
struct BodyMemory {
    reserved: Option<MemoryReservation>,
    /// The size of the body's largest representation so far, in bytes.
    used: usize,
}

/// Whatever allowed a request to be admitted: either reserved memory or a pass. A request that's
/// waiting or has been rejected has neither.
#[derive(Debug, Default)]
struct Admission {
    memory: Option<MemoryReservation>,
    /// A request with a pass isn't charged to any account. Its memory is still bounded, since each
    /// connection has only a few passes and the number of connections is limited.
    pass: Option<OwnedSemaphorePermit>,
}

/// The part of a response that hasn't been sent yet.
#[derive(Debug, Default)]
pub(super) struct Unsent {
    pub(super) bytes: AtomicUsize,
    /// Whether any bytes have been sent since the last stalled-reader check.
    pub(super) has_advanced: AtomicBool,
    /// Whether the end of a frame has been sent since the last stalled-reader check.
    pub(super) has_ended_frame: AtomicBool,
    /// Whether the stalled-reader check is already tracking this response, so that it isn't listed
    /// twice.
    pub(super) is_listed: AtomicBool,
    /// The memory reserved for the next frame.
    pub(super) permit: Mutex<Option<MemoryReservation>>,
}

impl Default for ConnectionAccounts {
    fn default() -> Self {
        Self::new(
            Arc::default(),
            Ipv4Addr::LOCALHOST.into(),
            Activity::default(),
        )
    }
}

impl ConnectionAccounts {
    pub(crate) const fn new(server: Arc<Accounts>, address: IpAddr, activity: Activity) -> Self {
        Self {
            server,
            address,
            activity,
            last_client: Mutex::new(None),
        }
    }

    /// Charges a new request to the account of the client at `address`. Only serve the request if
    /// it [is admitted](Account::is_admitted).
    ///
    /// `identity` is `None` for an anonymous request, and empty when authentication is disabled.
    pub(crate) fn open_at(
        self: &Arc<Self>,
        address: IpAddr,
        identity: Option<&Identity>,
        purpose: Purpose,
    ) -> Account {
        let client = identity.map(|identity| self.client(identity, address));
        let memory = match &client {
            Some(client) => reserve(&client.memory, purpose),
            None => reserve(&self.anonymous(address), purpose),
        };
        // A long-lived stream would hog a pass that the connection's short requests need. Only
        // anonymous streams may take a pass, and they return it when they move to their user's
        // account (see `move_to`).
        let may_pass = purpose != Purpose::Streams || client.is_none();
        let pass = (memory.is_none() && may_pass)
            .then(|| self.activity.pass())
            .flatten();
        Account(Arc::new(RequestState {
            connection: Arc::clone(self),
            address,
            purpose,
            unsent: Unsent::default(),
            client: client.map_or_else(OnceLock::new, OnceLock::from),
            admission: Mutex::new(Admission { memory, pass }),
            body: Mutex::default(),
            pin: OnceLock::new(),
            keepalives: OnceLock::new(),
        }))
    }

    fn client(&self, identity: &Identity, address: IpAddr) -> Arc<Client> {
        let tenant = identity.tenant();
        let name = identity.client();
        let mut last = self.last_client.lock();
        // A rotated token has the same tenant and name as the revoked token it replaces. We have to
        // compare the auth revision too, or the cache would keep the revoked identity.
        last.take_if(|client| {
            client.identity.tenant() != tenant
                || client.identity.auth_revision != identity.auth_revision
                || client.name != name
                || client.address != address
        });
        Arc::clone(last.get_or_insert_with(|| {
            Arc::new(Client {
                memory: self.server.member.tenant(tenant).client(&name, address),
                identity: identity.clone(),
                name: name.into_owned(),
                address,
                of_connection: OnceLock::new(),
                encoding: OnceLock::new(),
            })
        }))
    }

    fn anonymous(&self, address: IpAddr) -> MemoryAccount {
        self.server.member.anonymous().client("", address)
    }
}

impl Account {
    /// Returns an account without any limit, for work that no client asked for.
    #[must_use]
    pub fn unlimited() -> Self {
        let connection = Arc::<ConnectionAccounts>::default();
        let identity = Identity::default();
        connection.open_at(connection.address, Some(&identity), Purpose::Requests)
    }

    /// Counts and logs that `limit` has rejected the request.
    #[must_use]
    pub fn report(&self, limit: Limit) -> LimitRejection {
        let limit_rejections = &self.connection().server.limit_rejections;
        limit_rejections.report(limit, self.user())
    }

    /// [Reports](Self::report) the limit that caused `status`, if any, and adds the details to the
    /// status. Call this on every status that goes to the client.
    #[must_use]
    pub fn reported(&self, mut status: Status) -> Status {
        self.report_named(status.metadata_mut().as_mut());
        status
    }

    /// Works like [`Self::reported`], for a status that has already been turned into headers.
    pub fn report_named(&self, headers: &mut HeaderMap) {
        if let Some(limit) = unreported_limit(headers) {
            headers.extend(self.report(limit).headers());
        }
    }

    /// Works like [`Self::report`], but for a completed response that couldn't get any memory.
    pub(crate) fn report_dropped_response(&self) -> LimitRejection {
        if self.0.purpose == Purpose::Streams {
            return self.report(Limit::ClientMemory);
        }
        let advice = "Only the response was dropped. If this was a write, it has already been \
             applied, so don't send it again.";
        let limit_rejections = &self.connection().server.limit_rejections;
        limit_rejections.report_with_advice(Limit::ClientMemory, self.user(), advice)
    }

    /// Reserves the request's connection for a stream or a wait, until the response has finished.
    /// Call this after identifying the caller and before doing any work.
    ///
    /// # Errors
    ///
    /// Returns [`Limit::Connections`] if the remaining connections are needed for keepalives and
    /// other short requests. The caller should reject the request.
    pub fn stay_open(&self) -> Result<(), Limit> {
        if self.pin(PinKind::Stream) {
            return Ok(());
        }
        self.connection().activity.turn_away();
        Err(Limit::Connections)
    }

    /// Records a renewal on a keepalive stream. Such a stream is never rejected, but unless it can
    /// pin its connection, it may be evicted to let in another keepalive or a release.
    pub fn count_renewal(&self) {
        let mut is_first = false;
        self.0.keepalives.get_or_init(|| {
            is_first = true;
            self.connection().activity.begin_keepalives()
        });
        // Many clients open a stream for each renewal, so it takes a second one to show that this
        // stream will stay open.
        if !is_first {
            self.pin(PinKind::Keepalive);
        }
    }

    /// Pins the request's connection, and returns `false` if there's no room for it.
    fn pin(&self, kind: PinKind) -> bool {
        // An anonymous request doesn't need a pin, since it doesn't protect its connection from
        // eviction.
        let Some(client) = self.0.client.get() else {
            return true;
        };
        let seat = self.connection().activity.seat();
        let Some(seat) = seat.filter(|_| self.0.pin.get().is_none()) else {
            return true;
        };
        let user = if client.name.is_empty() {
            client.address.to_string().into()
        } else {
            client.name.as_str().into()
        };
        let tenant = client.identity.tenant().into();
        let owner = ConnectionUser { tenant, user };
        let connections = &self.connection().server.connections;
        let pin = connections.pin(seat, PinRequest { kind, owner });
        pin.map(|pin| self.0.pin.set(pin)).is_some()
    }

    /// Returns whether the request has either memory or a pass.
    pub(crate) fn is_admitted(&self) -> bool {
        let admission = self.0.admission.lock();
        admission.memory.is_some() || admission.pass.is_some()
    }

    /// Returns whether the request should wait instead of being rejected when its account is full.
    ///
    /// Streams don't wait, because the streams that are filling the account will stay open.
    /// Anonymous requests don't wait either, because a request that waits gets memory for its
    /// body's full declared length. If anonymous requests could wait, anyone could reserve memory
    /// without sending any data.
    pub(crate) fn may_wait(&self) -> bool {
        self.0.purpose != Purpose::Streams && self.0.client.get().is_some()
    }

    /// Returns whether the request's body may wait for memory. A keepalive's body never waits,
    /// because it may be an endless request stream (`LeaseKeepAlive`) with no total length to
    /// reserve.
    pub(super) fn may_wait_for_body(&self) -> bool {
        self.0.purpose == Purpose::Requests && self.may_wait()
    }

    /// Waits until the request has either memory or a pass.
    pub(super) async fn wait_for_admission(&self) {
        let account = self.memory();
        tokio::select! {
            biased;
            memory = account.wait(self.0.purpose, REQUEST_BYTES) => {
                self.0.admission.lock().memory = Some(memory);
            }
            pass = self.connection().activity.wait_for_pass() => {
                self.0.admission.lock().pass = pass;
            }
        }
    }

    /// Replaces the body's reservation without waiting, and returns whether the body now has
    /// `bytes` reserved.
    pub(super) fn try_reserve_body(&self, bytes: usize) -> bool {
        let mut body = self.0.body.lock();
        body.reserved = None;
        body.reserved = self.connection_memory().try_wait(Purpose::Requests, bytes);
        body.reserved.is_some()
    }

    /// Waits until `bytes` can be reserved for the body.
    ///
    /// The request releases its own memory while it waits. Otherwise, waiting requests could fill
    /// the account and deadlock.
    pub(super) async fn wait_for_body(&self, bytes: usize) {
        *self.0.admission.lock() = Admission::default();
        let reserved = self
            .connection_memory()
            .wait(Purpose::Requests, bytes)
            .await;
        self.0.body.lock().reserved = Some(reserved);
        // The request was already admitted, so it gets its own memory back without a limit check.
        let memory = self.memory().count(Purpose::Requests, REQUEST_BYTES);
        self.0.admission.lock().memory = Some(memory);
    }

    /// Records that one representation of the body takes up `bytes`, and returns whether the
    /// reservation is large enough for it.
    pub(super) fn use_body(&self, bytes: usize) -> bool {
        let mut body = self.0.body.lock();
        body.used = body.used.max(bytes);
        bytes <= body.reserved.as_ref().map_or(0, MemoryReservation::bytes)
    }

    /// Frees the unused part of the body's reservation.
    pub(super) fn trim_body(&self) {
        let BodyMemory { reserved, used } = &mut *self.0.body.lock();
        if let Some(reserved) = reserved {
            reserved.set(reserved.bytes().min(*used));
        }
    }

    /// Returns an ID that's unique among open connections.
    pub(super) fn connection_id(&self) -> usize {
        Arc::as_ptr(&self.0.connection).addr()
    }

    /// Returns the connection's own account for large bodies and events. Having a separate account
    /// ensures that one slow connection leaves memory for the client's other connections.
    pub(super) fn connection_memory(&self) -> MemoryAccount {
        let look_up = || self.memory().connection(self.connection_id());
        match self.0.client.get() {
            Some(client) => client.of_connection.get_or_init(look_up).clone(),
            None => self.memory(),
        }
    }

    /// Returns the client's address, which is the forwarded address if the request came through a
    /// trusted proxy.
    pub fn address(&self) -> IpAddr {
        self.0.address
    }

    /// Returns the identity that the request is charged to, or `None` while the request is
    /// anonymous. This identity doesn't grant any access.
    pub(crate) fn identity(&self) -> Option<&Identity> {
        self.0.client.get().map(|client| &client.identity)
    }

    pub(crate) fn connection(&self) -> &ConnectionAccounts {
        &self.0.connection
    }

    /// Returns the request's tenant, which is empty if the request is anonymous or authentication
    /// is disabled.
    pub(crate) fn tenant(&self) -> &str {
        self.identity().map_or("", Identity::tenant)
    }

    /// Returns the tenant's share of `encoding`, the member's encoding limiter.
    pub(crate) fn encoding_share(&self, encoding: &FairLimiter) -> Share {
        let look_up = || encoding.share(Tenant::Named(self.tenant()));
        match self.0.client.get() {
            Some(client) => client.encoding.get_or_init(look_up).clone(),
            None => look_up(),
        }
    }

    /// Returns the user or subject to show in logs, which is empty if the request is anonymous or
    /// authentication is disabled.
    pub(super) fn user(&self) -> &str {
        self.0
            .client
            .get()
            .map_or("", |client| Identity::name_in(&client.name))
    }

    /// Returns the memory account of the request's client.
    pub fn memory(&self) -> MemoryAccount {
        match self.0.client.get() {
            Some(client) => client.memory.clone(),
            None => self.connection().anonymous(self.0.address),
        }
    }

    /// Moves an anonymous request to its user's account.
    ///
    /// The request isn't rejected if that account is full. It keeps its anonymous memory or its
    /// pass, and only later reservations are charged to the user.
    pub(crate) fn move_to(&self, identity: &Identity) {
        if self.0.client.get().is_some() {
            return;
        }
        let client = self.connection().client(identity, self.0.address);
        if self.0.client.set(client).is_ok()
            && let Some(memory) = reserve(&self.memory(), self.0.purpose)
        {
            *self.0.admission.lock() = Admission {
                memory: Some(memory),
                pass: None,
            };
            if let Some(body) = &mut self.0.body.lock().reserved {
                *body = self.memory().count(self.0.purpose, body.bytes());
            }
        }
    }

    /// Keeps the body's memory charged until the request finishes. If the body has several
    /// representations, such as compressed and plain, only the largest counts.
    pub(super) fn keep_body(&self, memory: MemoryReservation) {
        let mut body = self.0.body.lock();
        if body
            .reserved
            .as_ref()
            .is_none_or(|kept| kept.bytes() < memory.bytes())
        {
            body.reserved = Some(memory);
        }
    }
}

fn reserve(account: &MemoryAccount, purpose: Purpose) -> Option<MemoryReservation> {
    let request = || account.reserve(Purpose::Requests, REQUEST_BYTES);
    let reserved = match purpose {
        Purpose::Streams => account.reserve(purpose, STREAM_BYTES),
        // A keepalive only dips into the reserve when the ordinary request budget is full.
        Purpose::Keepalives => request().or_else(|_| account.reserve(purpose, REQUEST_BYTES)),
        _ => request(),
    };
    reserved.ok()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    impl ConnectionAccounts {
        pub(crate) fn open(
            self: &Arc<Self>,
            identity: Option<&Identity>,
            purpose: Purpose,
        ) -> Account {
            self.open_at(self.address, identity, purpose)
        }
    }

    /// Returns accounts in which each address gets 1 MiB for requests and 1 MiB for responses.
    pub(crate) fn server() -> Arc<Accounts> {
        Arc::new(Accounts {
            member: MemoryAccount::new_root(8 << 20),
            ..Accounts::default()
        })
    }

    pub(crate) fn connect(server: &Arc<Accounts>) -> Arc<ConnectionAccounts> {
        Arc::new(ConnectionAccounts {
            server: Arc::clone(server),
            ..ConnectionAccounts::default()
        })
    }

    /// Opens a request on a new connection, with authentication disabled.
    pub(crate) fn request(server: &Arc<Accounts>, purpose: Purpose) -> Account {
        connect(server).open(Some(&Identity::default()), purpose)
    }

    fn user(name: &str) -> Identity {
        Identity {
            user: name.to_owned(),
            ..Identity::default()
        }
    }

    /// Opens requests until one is rejected, and returns those that were admitted.
    fn flood(
        connection: &Arc<ConnectionAccounts>,
        identity: Option<&Identity>,
        purpose: Purpose,
    ) -> Vec<Account> {
        std::iter::repeat_with(|| connection.open(identity, purpose))
            .take_while(Account::is_admitted)
            .collect()
    }

    #[test]
    fn request_flood_leaves_memory_for_keepalives_and_other_clients() {
        let server = server();
        let connection = connect(&server);
        let a = user("a");
        let _streams = flood(&connection, Some(&a), Purpose::Streams);
        let requests = flood(&connection, Some(&a), Purpose::Requests);
        assert_eq!(requests.len(), 65 + 2);
        assert_eq!(flood(&connection, Some(&a), Purpose::Keepalives).len(), 17);
        assert_eq!(
            flood(&connection, Some(&user("b")), Purpose::Requests).len(),
            65
        );
        assert_eq!(
            flood(&connect(&server), Some(&a), Purpose::Requests).len(),
            2
        );
    }

    #[test]
    fn proxied_clients_get_separate_memory_limits() {
        for identity in [None, Some(&Identity::default())] {
            let proxy = connect(&server());
            let open =
                |host: u8| proxy.open_at([10, 0, 0, host].into(), identity, Purpose::Requests);
            let _flood: Vec<_> = std::iter::repeat_with(|| open(1))
                .take_while(Account::is_admitted)
                .collect();
            assert!(!open(1).is_admitted());
            assert!(open(2).is_admitted());
        }
    }

    #[test]
    fn users_sharing_connection_get_separate_encoding_permits() {
        let connection = connect(&server());
        let encoding = FairLimiter::new(1, 3);
        let permit = |name| {
            let request = connection.open(Some(&user(name)), Purpose::Requests);
            request.encoding_share(&encoding).try_acquire(1)
        };
        let _held = permit("a").unwrap();
        assert!(permit("a").is_none());
        assert!(permit("b").is_some());
        assert!(permit("a").is_none());
    }

    #[test]
    fn authenticating_a_request_charges_it_to_the_user_and_frees_its_pass() {
        let connection = connect(&server());
        let requests = flood(&connection, None, Purpose::Requests);
        let with_pass = requests.last().unwrap();
        with_pass.keep_body(with_pass.memory().count(Purpose::Requests, 2000));
        with_pass.move_to(&user("a"));
        assert_eq!(
            with_pass.memory().used(Purpose::Requests),
            REQUEST_BYTES + 2000
        );
        assert_eq!(flood(&connection, None, Purpose::Requests).len(), 1);
    }
}
