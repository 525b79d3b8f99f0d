//! The pools of memory in which a request counts. With authentication, each user has its own pools
//! at each address. So no other client can fill them, even on the same connection.
//!
//! A request counts for a user from its head on, if this member knows its credentials or checks
//! them first. Other requests count in the anonymous pools of the address, and move when a handler
//! identifies their user. Anonymous clients can fill these pools. So each connection has a few
//! passes: a small request with a pass is served even then.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use node::{MemoryBudget, MemoryReservation};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use crate::connection::activity::Activity;
use crate::connection::request_memory::RequestMemory;
use crate::connection::response_memory::{ResponseMemory, Sending};

/// Number of bytes that a pass allows for a request, and again for its response.
const PASS_BYTES: usize = 16 * 1024;

/// Maximum number of bytes in the anonymous pools of all addresses. A client can have very many
/// addresses.
pub(crate) const ANONYMOUS_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// Number of users whose pools an address keeps although they are unused.
const IDLE_USERS_MAX: usize = 16;

/// The memory for incoming requests and for responses.
#[derive(Debug, Default)]
struct Pools {
    requests: RequestMemory,
    responses: ResponseMemory,
}

/// The pools of one address. Cheap to clone; all clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressMemory(Arc<Address>);

#[derive(Debug, Default)]
struct Address {
    without_authentication: Arc<Pools>,
    anonymous: Arc<Pools>,
    users: Mutex<Users>,
}

#[derive(Debug, Default)]
struct Users {
    pools: HashMap<String, Arc<Pools>>,
    /// Number of users at which the unused pools are removed.
    sweep_at: usize,
}

/// The pools of one request. It is in the extensions of watches, and of requests whose user is not
/// known yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Account {
    at_head: Arc<Pools>,
    anonymous: Option<Arc<Anonymous>>,
}

/// The state of a request that began in the anonymous pools.
#[derive(Debug)]
pub(crate) struct Anonymous {
    address: AddressMemory,
    user: OnceLock<Arc<Pools>>,
    pass: Mutex<Option<OwnedSemaphorePermit>>,
}

/// The memory of a request, which counts until its response has ended.
#[derive(Debug)]
pub(crate) struct Charge {
    part: MemoryReservation,
    /// `None` if `part` is not in the anonymous pool.
    anonymous: Option<Arc<Anonymous>>,
    /// Number of bytes that the response has added to a full pool.
    excess_bytes: usize,
}

impl AddressMemory {
    /// The pools of an address. Its anonymous pools also count in `anonymous_total`.
    pub(crate) fn new(anonymous_total: &MemoryBudget) -> Self {
        let requests = RequestMemory::within(anonymous_total);
        let responses = ResponseMemory::within(anonymous_total);
        let anonymous = Arc::new(Pools {
            requests,
            responses,
        });
        Self(Arc::new(Address {
            without_authentication: Arc::default(),
            anonymous,
            users: Mutex::default(),
        }))
    }

    /// The account of a request while authentication is off.
    pub(crate) fn without_authentication(&self) -> Account {
        Account {
            at_head: Arc::clone(&self.0.without_authentication),
            anonymous: None,
        }
    }

    /// The account of a request of this user.
    pub(crate) fn of_user(&self, user: &str) -> Account {
        Account {
            at_head: self.pools_of(user),
            anonymous: None,
        }
    }

    /// The account of a request whose user is not known. It takes a pass of the connection, if one
    /// is free.
    pub(crate) fn anonymous(&self, connection: &Activity) -> Account {
        let anonymous = Anonymous {
            address: self.clone(),
            user: OnceLock::new(),
            pass: Mutex::new(connection.pass()),
        };
        Account {
            at_head: Arc::clone(&self.0.anonymous),
            anonymous: Some(Arc::new(anonymous)),
        }
    }

    fn pools_of(&self, user: &str) -> Arc<Pools> {
        let Users { pools, sweep_at } = &mut *self.0.users.lock();
        if let Some(of_user) = pools.get(user) {
            return Arc::clone(of_user);
        }
        if pools.len() >= *sweep_at {
            // Unsent bytes can outlive the account of their request.
            pools.retain(|_, of| {
                Arc::strong_count(of) > 1 || of.requests.is_in_use() || of.responses.is_in_use()
            });
            *sweep_at = 2 * pools.len() + IDLE_USERS_MAX;
        }
        Arc::clone(pools.entry(user.to_owned()).or_default())
    }
}

impl Account {
    /// An account with this limit for responses.
    #[cfg(test)]
    pub(crate) fn with_limit(bytes_max: usize) -> Self {
        let pools = Pools {
            requests: RequestMemory::default(),
            responses: ResponseMemory::new(bytes_max),
        };
        Self {
            at_head: Arc::new(pools),
            anonymous: None,
        }
    }

    /// Whether the request began in the anonymous pools.
    pub(crate) fn began_anonymous(&self) -> bool {
        self.anonymous.is_some()
    }

    /// Moves a request from the anonymous pools to those of its user.
    pub(crate) fn move_to(&self, user: &str) {
        if let Some(anonymous) = &self.anonymous {
            anonymous
                .user
                .get_or_init(|| anonymous.address.pools_of(user));
        }
    }

    /// The memory for the body of the request.
    pub(crate) fn requests(&self) -> RequestMemory {
        self.at_head.requests.of_request(self.anonymous.clone())
    }

    /// The memory for the responses and watchers of the request.
    pub(crate) fn responses(&self) -> &ResponseMemory {
        &self
            .anonymous
            .as_ref()
            .and_then(|anonymous| anonymous.user.get())
            .unwrap_or(&self.at_head)
            .responses
    }

    /// Counts the request. Returns `None` if its pool is full and it has no pass.
    pub(crate) fn charge(&self, needs_authentication: bool) -> Option<Charge> {
        let responses = &self.at_head.responses;
        let part = match responses.of_request(needs_authentication) {
            Ok(part) => part,
            Err(_) if self.anonymous.as_ref()?.has_pass_for(0) => responses.part(),
            Err(_) => return None,
        };
        Some(Charge {
            part,
            anonymous: self.anonymous.clone(),
            excess_bytes: 0,
        })
    }
}

impl Anonymous {
    /// Whether the request may add so many bytes to a full pool.
    pub(crate) fn has_pass_for(&self, bytes: usize) -> bool {
        bytes <= PASS_BYTES && self.pass.lock().is_some()
    }

    /// The memory for the requests of the user, if a handler has identified it.
    pub(crate) fn requests_of_user(&self) -> Option<RequestMemory> {
        Some(self.user.get()?.requests.clone())
    }
}

impl Charge {
    /// Moves the request to the pool of its user, if a handler has identified it and the pool has
    /// capacity. Frees its pass.
    pub(crate) fn settle(&mut self) {
        if let Some(anonymous) = &self.anonymous
            && let Some(user) = anonymous.user.get()
            && let Ok(part) = user.responses.of_request(true)
        {
            *anonymous.pass.lock() = None;
            (self.part, self.anonymous) = (part, None);
        }
    }

    /// Counts bytes of the response. Returns `None` if the pool is full and no pass allows them.
    pub(crate) fn sending(&mut self, bytes: Bytes) -> Option<Sending> {
        let mut part = self.part.another();
        if part.grow(bytes.len()).is_ok() {
            return Some(Sending::counted(bytes, part, None));
        }
        self.excess_bytes += bytes.len();
        let with_pass = self
            .anonymous
            .clone()
            .filter(|anonymous| anonymous.has_pass_for(self.excess_bytes))?;
        Some(Sending::counted(bytes, part, Some(with_pass)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fills both pools of an account, until the result is dropped.
    fn fill(account: &Account) -> impl Sized + use<> {
        let mut share = account.requests().share();
        let mut part = account.responses().part();
        assert!(!share.resize(1 << 30));
        part.grow(1 << 30).expect("one reservation of any size");
        (share, part)
    }

    fn is_served(account: &Account) -> bool {
        let response = account
            .charge(true)
            .and_then(|mut charge| charge.sending("answer".into()));
        response.is_some() && account.requests().of_call().is_some()
    }

    #[test]
    fn a_user_fills_only_its_own_pools() {
        let address = AddressMemory::default();
        let _full = (
            fill(&address.of_user("a")),
            fill(&address.anonymous(&Activity::default())),
        );
        for number in 0..100 {
            assert!(is_served(&address.of_user(&number.to_string())));
        }
        assert!(!is_served(&address.of_user("a")), "pools in use stay");
        assert!(address.0.users.lock().pools.len() <= 2 + IDLE_USERS_MAX);
    }

    #[test]
    fn the_anonymous_pools_of_all_addresses_have_one_limit() {
        let total = MemoryBudget::new(1 << 20);
        let anonymous = || AddressMemory::new(&total).anonymous(&Activity::default());
        let has_capacity = || {
            (
                anonymous().requests().share().resize(1 << 19),
                anonymous().responses().part().grow(1).is_ok(),
            )
        };
        let mut body = anonymous().requests().share();
        let mut response = anonymous().responses().part();
        assert!(body.resize(1 << 20) && response.grow(1).is_ok());
        assert_eq!(has_capacity(), (false, false));
        assert!(is_served(&anonymous()), "with a pass");
        assert!(
            AddressMemory::new(&total)
                .of_user("a")
                .requests()
                .share()
                .resize(1 << 20)
        );
        drop(body);
        assert_eq!(has_capacity(), (true, true));
    }

    #[test]
    fn a_pass_is_for_few_bytes_and_lasts_until_they_are_sent() {
        let address = AddressMemory::default();
        let connection = Activity::default();
        let _full = fill(&address.anonymous(&Activity::default()));
        let response = |bytes| {
            address
                .anonymous(&connection)
                .charge(true)?
                .sending(vec![7; bytes].into())
        };
        assert!(response(PASS_BYTES + 1).is_none());
        assert!(
            !address
                .anonymous(&connection)
                .requests()
                .share()
                .resize(PASS_BYTES + 1)
        );
        let unread: Vec<Sending> = std::iter::from_fn(|| response(PASS_BYTES))
            .take(10)
            .collect();
        assert_eq!(unread.len(), 2);
        assert!(
            is_served(&address.anonymous(&Activity::default())),
            "another connection"
        );
        drop(unread);
        assert!(is_served(&address.anonymous(&connection)));
    }

    #[test]
    fn an_identified_request_leaves_the_anonymous_pools_and_frees_its_pass() {
        let address = AddressMemory::default();
        let connection = Activity::default();
        let _full = fill(&address.anonymous(&Activity::default()));
        let stream = address.anonymous(&connection);
        let _other = address.anonymous(&connection);
        let mut charge = stream.charge(true).expect("a pass");
        let mut share = stream.requests().share();
        assert!(share.resize(1) && connection.pass().is_none());
        stream.move_to("a");
        charge.settle();
        assert!(
            share.resize(2 * PASS_BYTES)
                && charge.sending(vec![7; 2 * PASS_BYTES].into()).is_some()
        );
        assert!(stream.responses().part().grow(1).is_ok() && connection.pass().is_some());
    }
}
