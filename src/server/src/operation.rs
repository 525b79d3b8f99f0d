//! The facts that each operation declares: a gRPC method in `methods.rs`, and a REST operation in
//! the route table of its recipe.
//!
//! `node` and `state` decide whether a client may read or write a certain key, at the moment of
//! access.

/// The clients that may call an operation while authentication is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Callers {
    /// All clients, even without credentials.
    Everybody,
    /// All users of the cluster, and all subjects of access tokens.
    Users,
    /// Clients that may read the keys of the request.
    Readers,
    /// Clients that may write these keys. For an access token, the right to participate is
    /// sufficient.
    Participants,
    /// Clients that may write these keys. The same holds for access tokens.
    Writers,
    /// Clients that may publish the configuration. Among the users of the cluster, these are the
    /// writers.
    Publishers,
    /// The owner of the session, lease, user or role in the request, and clients that may write all
    /// its keys.
    Owners,
    /// Administrators: users with the role `root`, and access tokens with the scope
    /// `cluster:admin`.
    Admins,
}

/// What an operation does to the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It changes nothing.
    Read,
    /// It may change something.
    Write,
    /// It frees a claim, a delivery or a session, for which other clients may wait.
    Free,
    /// It keeps a lease or a session alive.
    Keepalive,
}

/// What a request occupies for as long as clients want.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holds {
    /// The request ends when the member has done its work.
    Nothing,
    /// The request may wait for other clients. A read waits only with the parameter `wait`.
    Waiter,
    /// The response is a stream without an end.
    Stream,
}

impl Effect {
    /// Whether rate limits and the quotas of requests do not apply. A throttled keepalive loses
    /// locks, and a throttled release blocks other clients.
    #[must_use]
    pub const fn is_exempt(self) -> bool {
        match self {
            Self::Read | Self::Write => false,
            Self::Free | Self::Keepalive => true,
        }
    }
}
