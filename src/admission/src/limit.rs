//! Names the limits that can cause a request to be rejected.
//!
//! This is the single source for the text that appears in errors, metrics, logs, and
//! `docs/reference/limits.md`. `node::limit_value` supplies each limit's value, because the
//! constants live in higher-level crates.

/// A limit that can cause a request to be rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The size of a request, in bytes.
    RequestSize,
    /// The number of operations in one branch of a transaction.
    TxnOps,
    /// The number of operations in a user's transaction, including nested ones.
    NestedTxnOps,
    /// The number of ranges in a transaction.
    TxnRanges,
    /// The work budget of a write.
    WriteWork,
    /// The size of a response, in bytes.
    ResponseSize,
    /// The length of a key, in bytes.
    KeySize,
    /// The number of keys attached to a lease.
    LeaseKeys,
    /// The number of leases per user.
    Leases,
    /// The number of keys in a request's wait queues.
    WaitQueueSize,
    /// The number of slashes in the name of a lock or election.
    NameDepth,
    /// The number of connections, and how many of them streams and waiting requests may use.
    Connections,
    /// The size of a memory account.
    ClientMemory,
    /// The memory used by the keys that a tenant watches in one namespace.
    WatchedKeys,
    /// The number of stored responses to idempotent requests in a namespace.
    StoredResponses,
    /// The number of requests waiting for permits.
    Backlog,
    /// Requests per second from one address.
    AddressRate,
    /// Requests per second from one user.
    UserRate,
    /// Writes per second to one namespace.
    NamespaceRate,
}

/// The text that describes a limit.
#[derive(Clone, Copy, Debug)]
pub struct LimitInfo {
    /// A stable, machine-readable name.
    pub name: &'static str,
    /// What the limit applies to.
    pub subject: &'static str,
    /// The flag that configures the limit, if there is one.
    pub flag: Option<&'static str>,
    /// What a client should do when its request is rejected.
    pub advice: &'static str,
}

impl Limit {
    /// Every limit, in declaration order.
    pub const ALL: [Self; 19] = [
        Self::RequestSize,
        Self::TxnOps,
        Self::NestedTxnOps,
        Self::TxnRanges,
        Self::WriteWork,
        Self::ResponseSize,
        Self::KeySize,
        Self::LeaseKeys,
        Self::Leases,
        Self::WaitQueueSize,
        Self::NameDepth,
        Self::Connections,
        Self::ClientMemory,
        Self::WatchedKeys,
        Self::StoredResponses,
        Self::Backlog,
        Self::AddressRate,
        Self::UserRate,
        Self::NamespaceRate,
    ];

    /// Returns the text that describes this limit.
    #[must_use]
    pub const fn info(self) -> LimitInfo {
        match self {
            Self::RequestSize => LimitInfo {
                name: "request-size",
                subject: "write request size",
                flag: Some("--max-request-bytes"),
                advice: "Use smaller values.",
            },
            Self::TxnOps => LimitInfo {
                name: "txn-ops",
                subject: "operations per transaction",
                flag: Some("--max-txn-ops"),
                advice: "Split the transaction into smaller ones.",
            },
            Self::NestedTxnOps => LimitInfo {
                name: "nested-txn-ops",
                subject: "operations per user transaction, including nested ones",
                flag: Some("--max-txn-ops"),
                advice: "Split the transaction into smaller ones.",
            },
            Self::TxnRanges => LimitInfo {
                name: "txn-ranges",
                subject: "ranges per transaction",
                flag: None,
                advice: "Split the transaction into smaller ones.",
            },
            Self::WriteWork => LimitInfo {
                name: "write-work",
                subject: "work done by a single write",
                flag: Some("--max-write-work"),
                advice: "Split the request into smaller ones. To delete a range of any size, use \
                     `quorate del --in-parts --prefix PREFIX`.",
            },
            Self::ResponseSize => LimitInfo {
                name: "response-size",
                subject: "response size for a range read or transaction",
                flag: Some("--max-client-memory"),
                advice: "Paginate the read (`quorate get --limit`) or leave out the values \
                     (`--keys-only`). You can also give the member more memory, which raises the \
                     default for `--max-client-memory`.",
            },
            Self::KeySize => LimitInfo {
                name: "key-size",
                subject: "length of a key, username, or role name",
                flag: None,
                advice: "Use a shorter key or name.",
            },
            Self::LeaseKeys => LimitInfo {
                name: "lease-keys",
                subject: "keys attached to one lease",
                flag: Some("--max-write-work"),
                advice: "Spread the keys across several leases. While authentication is enabled, \
                     `--max-write-work` raises this limit only for the root user; otherwise, it \
                     raises the limit for all clients.",
            },
            Self::Leases => LimitInfo {
                name: "leases",
                subject: "leases and sessions per user",
                flag: None,
                advice: "Revoke leases that you no longer need.",
            },
            Self::WaitQueueSize => LimitInfo {
                name: "wait-queue-size",
                subject: "keys stored under the locks, elections, or queues that a single \
                     request uses",
                flag: None,
                advice: "Delete unrelated keys stored under the resource's prefix.",
            },
            Self::NameDepth => LimitInfo {
                name: "name-depth",
                subject: "slashes in a lock or election key prefix",
                flag: None,
                advice: "Use a name with fewer slashes.",
            },
            Self::Connections => LimitInfo {
                name: "connections",
                subject: "connections used by streams and waiting requests",
                flag: Some("--max-connections"),
                advice: "Retry with backoff, preferably on another member. Keepalives and \
                     releases still get through.",
            },
            Self::ClientMemory => LimitInfo {
                name: "client-memory",
                subject: "memory for serving clients, with separate shares for each tenant, \
                     client, and purpose",
                flag: Some("--max-client-memory"),
                advice: "Read pending responses, close unused streams, and retry with backoff.",
            },
            Self::WatchedKeys => LimitInfo {
                name: "followed-keys",
                subject: "keys watched by a tenant's streams and waiting requests, per namespace",
                flag: None,
                advice: "Watch fewer keys or use smaller values.",
            },
            Self::StoredResponses => LimitInfo {
                name: "stored-responses",
                subject: "responses stored for idempotency keys, per namespace",
                flag: Some("--quota-backend-bytes"),
                advice: "Retry with backoff.",
            },
            Self::Backlog => LimitInfo {
                name: "backlog",
                subject: "queued writes, long reads, and logins",
                flag: None,
                advice: "Retry with backoff.",
            },
            Self::AddressRate => LimitInfo {
                name: "address-rate",
                subject: "requests per second from one IP address",
                flag: Some("--max-requests-per-second"),
                advice: "Wait a second and retry.",
            },
            Self::UserRate => LimitInfo {
                name: "user-rate",
                subject: "requests per second from one user",
                flag: Some("--max-requests-per-second-per-user"),
                advice: "Wait a second and retry.",
            },
            Self::NamespaceRate => LimitInfo {
                name: "namespace-rate",
                subject: "writes per second to one namespace, on each member",
                flag: None,
                advice: "Wait a second and retry.",
            },
        }
    }

    /// Returns whether the same request may succeed once other requests have finished.
    #[must_use]
    pub const fn is_temporary(self) -> bool {
        matches!(
            self,
            Self::Leases
                | Self::Connections
                | Self::ClientMemory
                | Self::WatchedKeys
                | Self::StoredResponses
                | Self::Backlog
                | Self::AddressRate
                | Self::UserRate
                | Self::NamespaceRate
        )
    }

    /// Returns etcd's error message for this rejection. etcd clients match on the text.
    #[must_use]
    pub const fn etcd_text(self) -> &'static str {
        match self {
            Self::TxnOps | Self::NestedTxnOps => "etcdserver: too many operations in txn request",
            _ if self.is_temporary() => "etcdserver: too many requests",
            _ => "etcdserver: request is too large",
        }
    }
}
