//! Records of clients: the data that all checks use.

/// Time in microseconds since the beginning of the history. All clients use the same clock.
pub(crate) type Instant = u64;

/// Revision of the store.
pub(crate) type Revision = i64;

/// Everything that the clients of one run have recorded.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub(crate) records: Vec<Record>,
    pub(crate) watches: Vec<WatchRecord>,
    pub(crate) leases: Vec<LeaseRecord>,
    pub(crate) holds: Vec<Hold>,
    /// Keys that only holders of a lock write, with values that begin with their token and a colon.
    pub(crate) guarded: Vec<String>,
    /// Prefixes of keys that are also written without recorded requests. Revisions with only such
    /// keys need no explanation.
    pub(crate) unrecorded: Vec<String>,
    /// Time in microseconds for which an unrenewed lease may still have keys after twice its TTL;
    /// none disables the check.
    pub(crate) lease_slack: Option<Instant>,
    /// The highest revision in a request for a compaction. Up to this revision, events of watches
    /// may lack the previous value.
    pub(crate) compacted: Revision,
}

/// A key with its value and metadata, as the store returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyValue {
    pub(crate) key: String,
    pub(crate) value: String,
    pub(crate) create_revision: Revision,
    pub(crate) mod_revision: Revision,
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

/// A condition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Test {
    /// The key has this value.
    Value(String, String),
    /// The key was created at this revision. With 0, the key must not exist.
    Created(String, Revision),
}

/// One operation of a request. A request has at most one on each key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Op {
    /// Writes a value with a lease, or with 0 for none. Every put of a history has a different
    /// value.
    Put {
        key: String,
        value: String,
        lease: i64,
    },
    /// Removes a key.
    Delete(String),
    /// Reads a key.
    Get(String),
    /// Reads all keys under a prefix.
    List(String),
}

/// The answer to one operation. For writes it has the previous value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Done {
    Put(Option<KeyValue>),
    Deleted(Option<KeyValue>),
    Got(Option<KeyValue>),
    Listed(Vec<KeyValue>),
}

/// Consistency of a read: of the newest state, or of the state that the member has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consistency {
    Linearizable,
    Serializable,
}

/// A transaction. A single operation is a transaction without tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) tests: Vec<Test>,
    /// Operations if all tests pass.
    pub(crate) then: Vec<Op>,
    /// Operations otherwise.
    pub(crate) otherwise: Vec<Op>,
    pub(crate) consistency: Consistency,
}

impl Request {
    /// Returns a request with one operation. It has no conditions and is linearizable.
    pub(crate) fn one(op: Op) -> Self {
        Self {
            tests: Vec::new(),
            then: vec![op],
            otherwise: Vec::new(),
            consistency: Consistency::Linearizable,
        }
    }
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    /// Revision of the store when the member executed the request.
    pub(crate) revision: Revision,
    /// Whether the tests passed.
    pub(crate) passed: bool,
    /// One result for each operation of the executed branch.
    pub(crate) results: Vec<Done>,
}

/// Outcome of a request for its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The member executed the request.
    Answered(Answer),
    /// The request has no effect, now or later.
    Refused,
    /// The outcome is unknown: the request may have had its effect, or may still have it.
    Unknown,
}

/// One request of one client.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) called: Instant,
    /// Time of the answer, or of the client's timeout.
    pub(crate) returned: Instant,
    pub(crate) request: Request,
    pub(crate) outcome: Outcome,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) key: String,
    pub(crate) revision: Revision,
    /// The new value. None for a deletion.
    pub(crate) put: Option<KeyValue>,
    /// The previous value, as far as the watch reported it.
    pub(crate) before: Option<KeyValue>,
}

/// The record of one watcher, over all its connections. After a reconnection it continues with the
/// revision after its last event.
#[derive(Clone, Debug)]
pub(crate) struct WatchRecord {
    /// Name of the watcher, for messages.
    pub(crate) name: String,
    /// The watched prefix. Empty for the whole store.
    pub(crate) prefix: String,
    /// The first requested revision.
    pub(crate) start: Revision,
    pub(crate) deliveries: Vec<Delivery>,
}

/// One message of a watch.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub(crate) at: Instant,
    /// Revision up to which the watcher has received all events, for a message without events.
    pub(crate) progress: Option<Revision>,
    pub(crate) events: Vec<Event>,
}

/// Kind of a request about a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseCall {
    Grant,
    KeepAlive,
    Revoke,
}

/// Outcome of a request about a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseOutcome {
    /// The lease exists. The value is its TTL in microseconds.
    Alive(u64),
    /// The lease does not exist any more.
    Gone,
    /// The outcome is unknown.
    Unknown,
}

/// One request about a lease.
#[derive(Clone, Debug)]
pub(crate) struct LeaseRecord {
    pub(crate) called: Instant,
    pub(crate) returned: Instant,
    pub(crate) lease: i64,
    pub(crate) call: LeaseCall,
    pub(crate) outcome: LeaseOutcome,
}

/// A period in which a client could assume that it held a lock.
#[derive(Clone, Debug)]
pub(crate) struct Hold {
    /// Prefix of the keys of all claims on the lock.
    pub(crate) prefix: String,
    /// Key of the holder's claim.
    pub(crate) key: String,
    /// The fencing token: the claim's create revision.
    pub(crate) token: Revision,
    /// Time at which the client received the lock.
    pub(crate) from: Instant,
    /// Revision in the answer that gave the client the lock.
    pub(crate) revision: Revision,
    /// Time at which the client released the lock, or had to assume its loss.
    pub(crate) until: Instant,
}
