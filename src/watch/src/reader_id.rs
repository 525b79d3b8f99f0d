//! The name by which the hub shares its scans between clients.

use std::net::IpAddr;
use std::sync::Arc;

/// The client that reads a stream.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReaderId {
    user: Arc<str>,
    address: Option<IpAddr>,
}

impl ReaderId {
    /// A user at any address. The name is empty without authentication.
    #[must_use]
    pub fn from_user(user: &str) -> Self {
        Self {
            user: user.into(),
            address: None,
        }
    }

    /// The same user at one address.
    #[must_use]
    pub fn at_address(self, address: IpAddr) -> Self {
        Self {
            address: Some(address),
            ..self
        }
    }

    /// Whether both readers are the same client. With authentication, the address makes no
    /// difference.
    pub(crate) fn is_same_client(&self, other: &Self) -> bool {
        self.user == other.user && (!self.user.is_empty() || self.address == other.address)
    }
}
