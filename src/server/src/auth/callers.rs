//! Permissions of operations: one value beside each route of the REST API (`rest/lib.rs`,
//! `rest/config/mod.rs`) and beside each gRPC method (`methods.rs`).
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
    /// Clients that may write these keys. For an access token, the right to take part is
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
