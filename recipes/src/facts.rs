//! What each command declares about itself, so that no other crate lists commands. Nothing here
//! has a default: a command with a missing fact does not compile.
//!
//! [`Effect`] and [`Repeat`] are columns of the table in `command.rs`. [`Facts`] depend on the
//! command's fields, so its function `facts` returns them.

use bytes::Bytes;
use model::KeyRange;

use crate::ResourceKind;

/// What a command does for other clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// All quotas and limits apply.
    Ordinary,
    /// It writes very little, and is needed to empty a queue or end a rollout. Quotas don't apply.
    Drains,
    /// It frees something that other clients may wait for. Quotas do not apply, and an overloaded
    /// member admits it first.
    Frees,
}

/// What happens when a request arrives again with the same idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// The command runs again. If that could do harm, its operation refuses idempotency keys.
    Safe,
    /// The command takes a position for its field `session`. It runs again, for the session that
    /// the first request has opened.
    Party,
    /// The client gets the stored outcome, which has this tag. Tags are never reused. The command
    /// implements `StoresOutcome`.
    Stored(u8),
}

/// The facts of one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts<'a> {
    /// Its work besides `ranges`.
    pub work: Work<'a>,
    /// The wait queues and ranges that it names and may open.
    pub ranges: Vec<KeyRange>,
    /// Prefixes of the wait queues whose size limits it. The member refuses the command if it could
    /// not follow them.
    pub wait_queues: Vec<&'a Bytes>,
    /// The protected records that it may write.
    pub records: Records<'a>,
    /// Who proposes it.
    pub proposer: Proposer,
}

/// The amount of work of a command, for admission and for the choice of a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work<'a> {
    /// It reads and writes a few keys.
    Short,
    /// As `Short`, and it asks the ledger whether this prefix has reached this weight.
    Measures(&'a Bytes, u64),
    /// It can read and write thousands of keys.
    Long,
}

/// Keys on leases that members and clients trust. Only a command that declares them may write
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Records<'a> {
    /// None, apart from the record of a session that it opens.
    None,
    /// The record of a claim on a read-write lock.
    Claim,
    /// That record, and the notice to the session of a broken claim.
    ClaimAndNotice,
    /// Keys below `_meta/KIND/` that also have this prefix.
    Metadata(ResourceKind, &'a Bytes),
}

/// Who proposes a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proposer {
    /// A client, with its own rights.
    Client,
    /// Also any member in the name of the cluster, to clean up after a client.
    AnyMember,
    /// The leader, when a timer ends. It has rights only to these keys and to the timer.
    Timer(Vec<KeyRange>),
}

impl Records<'_> {
    /// Whether they include notices.
    #[must_use]
    pub const fn has_notice(self) -> bool {
        match self {
            Self::ClaimAndNotice => true,
            Self::None | Self::Claim | Self::Metadata(..) => false,
        }
    }

    /// Whether they include `key`, which is metadata of a resource of this kind.
    #[must_use]
    pub fn has_metadata(self, kind: ResourceKind, key: &[u8]) -> bool {
        match self {
            Self::Claim | Self::ClaimAndNotice => kind == ResourceKind::RwLocks,
            Self::Metadata(own, prefix) => own == kind && key.starts_with(prefix),
            Self::None => false,
        }
    }
}
