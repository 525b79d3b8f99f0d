//! The names of the limits that refuse requests. Errors, metrics, the log and `docs/limits.md` all
//! take their texts from here. `node::limit_value` adds the values, whose constants are in higher
//! crates.

/// A limit that can refuse a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// Bytes of one request.
    RequestSize,
    /// Operations in one branch of a transaction.
    TxnOps,
    /// Operations of a user's transaction, with the nested ones.
    NestedTxnOps,
    /// Ranges of a transaction.
    TxnRanges,
    /// The work budget of one write.
    WriteWork,
    /// Bytes of one response.
    ResponseSize,
    /// Bytes of a key.
    KeySize,
    /// Keys on one lease.
    LeaseKeys,
    /// Leases of one user.
    Leases,
    /// Keys in the wait queues of one request.
    WaitQueueSize,
    /// Slashes in the name of a lock or an election.
    NameDepth,
    /// A memory account.
    ClientMemory,
    /// Memory for the keys that a tenant follows in one namespace.
    FollowedKeys,
    /// Responses that a namespace stores for idempotency keys.
    StoredResponses,
    /// Requests that wait for permits.
    Backlog,
    /// Requests per second of an address.
    AddressRate,
    /// Requests per second of a user.
    UserRate,
    /// Writes per second in a namespace.
    NamespaceRate,
}

/// The documentation of a limit.
#[derive(Clone, Copy, Debug)]
pub struct LimitInfo {
    /// The stable name, for programs.
    pub name: &'static str,
    /// What it limits.
    pub subject: &'static str,
    /// The flag that changes it.
    pub flag: Option<&'static str>,
    /// What a client does about a refusal.
    pub advice: &'static str,
}

impl Limit {
    /// All limits, in the order of their declaration.
    pub const ALL: [Self; 18] = [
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
        Self::ClientMemory,
        Self::FollowedKeys,
        Self::StoredResponses,
        Self::Backlog,
        Self::AddressRate,
        Self::UserRate,
        Self::NamespaceRate,
    ];

    /// Its documentation.
    #[must_use]
    pub const fn info(self) -> LimitInfo {
        match self {
            Self::RequestSize => LimitInfo {
                name: "request-size",
                subject: "size of a write",
                flag: Some("--max-request-bytes"),
                advice: "Write smaller values.",
            },
            Self::TxnOps => LimitInfo {
                name: "txn-ops",
                subject: "operations of a transaction",
                flag: Some("--max-txn-ops"),
                advice: "Split the transaction.",
            },
            Self::NestedTxnOps => LimitInfo {
                name: "nested-txn-ops",
                subject: "operations of a user's transaction with the nested ones",
                flag: Some("--max-txn-ops"),
                advice: "Split the transaction.",
            },
            Self::TxnRanges => LimitInfo {
                name: "txn-ranges",
                subject: "ranges of a transaction",
                flag: None,
                advice: "Split the transaction.",
            },
            Self::WriteWork => LimitInfo {
                name: "write-work",
                subject: "work of a write",
                flag: Some("--max-write-work"),
                advice: "Split the request. `quorate del --in-parts --prefix PREFIX` deletes a \
                         range of any size.",
            },
            Self::ResponseSize => LimitInfo {
                name: "response-size",
                subject: "response to a range or a transaction",
                flag: Some("--max-client-memory"),
                advice: "Read page by page (`quorate get --limit`), or without values \
                         (`--keys-only`). Or give the member more memory, which raises the \
                         default of `--max-client-memory`.",
            },
            Self::KeySize => LimitInfo {
                name: "key-size",
                subject: "length of a key, or of the name of a user or role",
                flag: None,
                advice: "Use a shorter one.",
            },
            Self::LeaseKeys => LimitInfo {
                name: "lease-keys",
                subject: "keys on a lease",
                flag: Some("--max-write-work"),
                advice: "Use several leases. `--max-write-work` raises only root's limit, which \
                         all clients have while authentication is off.",
            },
            Self::Leases => LimitInfo {
                name: "leases",
                subject: "leases and sessions of a user",
                flag: None,
                advice: "Revoke unused leases.",
            },
            Self::WaitQueueSize => LimitInfo {
                name: "wait-queue-size",
                subject: "keys below the locks, elections or queues of a request",
                flag: None,
                advice: "Delete other keys below the name.",
            },
            Self::NameDepth => LimitInfo {
                name: "name-depth",
                subject: "slashes in the key prefix of a lock or an election",
                flag: None,
                advice: "Use a flatter name.",
            },
            Self::ClientMemory => LimitInfo {
                name: "client-memory",
                subject: "memory for clients, in shares by tenant, client and purpose",
                flag: Some("--max-client-memory"),
                advice: "Read responses, close unused streams, and retry with backoff.",
            },
            Self::FollowedKeys => LimitInfo {
                name: "followed-keys",
                subject: "keys that the streams and waits of a tenant follow in a namespace",
                flag: None,
                advice: "Follow fewer keys, or smaller values.",
            },
            Self::StoredResponses => LimitInfo {
                name: "stored-responses",
                subject: "responses that a namespace stores for idempotency keys",
                flag: Some("--quota-backend-bytes"),
                advice: "Retry with backoff.",
            },
            Self::Backlog => LimitInfo {
                name: "backlog",
                subject: "writes, long reads and logins that wait",
                flag: None,
                advice: "Retry with backoff.",
            },
            Self::AddressRate => LimitInfo {
                name: "address-rate",
                subject: "requests per second of an address",
                flag: Some("--max-requests-per-second"),
                advice: "Retry after a second.",
            },
            Self::UserRate => LimitInfo {
                name: "user-rate",
                subject: "requests per second of a user",
                flag: Some("--max-requests-per-second-per-user"),
                advice: "Retry after a second.",
            },
            Self::NamespaceRate => LimitInfo {
                name: "namespace-rate",
                subject: "writes per second in a namespace, at each member",
                flag: None,
                advice: "Retry after a second.",
            },
        }
    }

    /// Whether the same request can succeed when other requests have ended.
    #[must_use]
    pub const fn is_temporary(self) -> bool {
        matches!(
            self,
            Self::Leases
                | Self::ClientMemory
                | Self::FollowedKeys
                | Self::StoredResponses
                | Self::Backlog
                | Self::AddressRate
                | Self::UserRate
                | Self::NamespaceRate
        )
    }

    /// etcd's error text for such a refusal. Its clients compare the text.
    #[must_use]
    pub const fn etcd_text(self) -> &'static str {
        match self {
            Self::TxnOps | Self::NestedTxnOps => "etcdserver: too many operations in txn request",
            _ if self.is_temporary() => "etcdserver: too many requests",
            _ => "etcdserver: request is too large",
        }
    }
}
