//! The name by which the hub shares its scans and their memory between clients.

use std::sync::Arc;

/// The client that reads a stream.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReaderId {
    user: Arc<str>,
    address: Option<u64>,
}

impl ReaderId {
    /// A user at any address. The name is empty without authentication.
    #[must_use]
    pub fn of_user(user: &str) -> Self {
        Self {
            user: user.into(),
            address: None,
        }
    }

    /// The same user at one address. The caller numbers the addresses.
    #[must_use]
    pub fn at_address(self, number: u64) -> Self {
        Self {
            address: Some(number),
            ..self
        }
    }

    /// Whether both readers are the same client. With authentication, the address makes no
    /// difference.
    pub(crate) fn is_same_client(&self, other: &Self) -> bool {
        self.user == other.user && (!self.user.is_empty() || self.address == other.address)
    }
}
