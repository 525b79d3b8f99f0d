//! The open connections of each user. At the connection limit, they show whether one user keeps the others out.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

/// The number and the address of a connection. A newer connection has a higher number.
pub(crate) type ConnectionId = (u64, IpAddr);

/// The open connections by user. The connections of root and those that several users share are not listed.
#[derive(Debug, Default)]
pub(crate) struct Users {
    /// The connections that are not authenticated yet.
    pub(crate) anonymous: BTreeSet<ConnectionId>,
    /// Every user here has at least one connection.
    of: HashMap<String, BTreeSet<ConnectionId>>,
    /// Half of the connection limit.
    half: usize,
    /// The last user that had more than `half`.
    largest: Option<String>,
}

impl Users {
    pub(crate) fn new(connections_max: usize) -> Self {
        Self { half: connections_max / 2, ..Self::default() }
    }

    /// Assigns an anonymous connection to its first user. Does nothing if the connection was removed.
    pub(crate) fn assign(&mut self, id: ConnectionId, user: &str) {
        if !self.anonymous.remove(&id) || user == model::ROOT {
            return;
        }
        let connections = self.of.entry(user.to_owned()).or_default();
        connections.insert(id);
        if connections.len() > self.half {
            self.largest = Some(user.to_owned());
        }
    }

    /// Removes a connection. `user` is its first user.
    pub(crate) fn remove(&mut self, id: ConnectionId, user: Option<&str>) {
        self.anonymous.remove(&id);
        if let Some(user) = user
            && self.of.get_mut(user).is_some_and(|connections| connections.remove(&id) && connections.is_empty())
        {
            self.of.remove(user);
        }
    }

    /// The connections of the user that has more than half of all places, if there is one.
    pub(crate) fn of_dominant(&self) -> Option<&BTreeSet<ConnectionId>> {
        self.of.get(self.largest.as_ref()?).filter(|connections| connections.len() > self.half)
    }
}
