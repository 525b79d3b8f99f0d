//! Token for requests: its storage, and the errors after which the client needs a new one.

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Code, Status};

/// Name of the gRPC metadata with the token.
pub(crate) const METADATA: &str = "token";

/// Storage of the newest token.
#[derive(Debug)]
pub(crate) struct TokenCell {
    /// A leaf lock, held for a copy.
    current: Mutex<Held>,
    /// Permit to request a token. One request at a time does so, and the others use its result,
    /// because the server's password check is slow on purpose.
    pub(crate) renewal: Semaphore,
}

/// A token with its generation: the number of tokens up to this one.
#[derive(Clone, Debug)]
pub(crate) struct Held {
    pub(crate) generation: u64,
    /// None before the first token, and while auth is off in the cluster.
    pub(crate) value: Option<MetadataValue<Ascii>>,
}

impl TokenCell {
    pub(crate) fn new() -> Self {
        Self {
            current: Mutex::new(Held {
                generation: 0,
                value: None,
            }),
            renewal: Semaphore::new(1),
        }
    }

    pub(crate) fn held(&self) -> Held {
        self.current.lock().clone()
    }

    pub(crate) fn put(&self, value: Option<MetadataValue<Ascii>>) {
        let mut held = self.current.lock();
        *held = Held {
            generation: held.generation + 1,
            value,
        };
    }
}

/// Whether the server has refused only the token. The request has not taken effect then.
pub(crate) fn is_stale(status: &Status) -> bool {
    status.code() == Code::Unauthenticated
        || is_stale_text(status.message())
            && matches!(status.code(), Code::InvalidArgument | Code::Unknown)
}

/// Whether a text is one of etcd's errors for an invalid token. These texts are part of etcd's API.
pub(crate) fn is_stale_text(text: &str) -> bool {
    [
        "etcdserver: invalid auth token",
        "etcdserver: user name is empty",
        "etcdserver: revision of auth store is old",
    ]
    .iter()
    .any(|known| text.contains(known))
}
