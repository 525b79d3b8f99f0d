//! Newtypes for numbers that could be confused.

use std::fmt;

use bytes::{Bytes, BytesMut};

use crate::{CodecError, Wire};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $inner:ty) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name($inner);

        impl $name {
            /// Wraps a raw number.
            #[must_use]
            pub const fn new(raw: $inner) -> Self {
                Self(raw)
            }

            /// The raw number.
            #[must_use]
            pub const fn get(self) -> $inner {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }

        impl Wire for $name {
            fn put(&self, out: &mut BytesMut) {
                self.0.put(out);
            }

            fn get(from: &mut Bytes) -> Result<Self, CodecError> {
                Wire::get(from).map(Self)
            }
        }
    };
}

number! {
    /// The store's main counter. A new store is at 1; every applied request that changes a key
    /// raises it by one.
    Revision, i64
}

number! {
    /// Id of a lease, and so of a session: any non-zero value. In a request, 0 means "no lease" or
    /// "choose one".
    LeaseId, i64
}

number! {
    /// Position of an entry in the replicated log; the first entry has index 0.
    LogIndex, u64
}

number! {
    /// Term of a leader.
    Term, u64
}

number! {
    /// Cluster version: the version of its log, its state and its messages. Versions count from 1.
    /// A new cluster is at 0 until all its members have announced the versions that they support.
    ClusterVersion, u32
}

number! {
    /// Id of a member; never reused after its removal.
    MemberId, u64
}

number! {
    /// Id of a cluster; fixed at its creation.
    ClusterId, u64
}

impl Revision {
    /// No revision: "latest" in a request, "never" for a compaction.
    pub const ZERO: Self = Self(0);

    /// The revision of a store that has never been written.
    pub const FIRST: Self = Self(1);

    /// A jump that a clock or an operator has chosen ends below this revision. Many JSON parsers
    /// keep integers exact only below 2^53 (RFC 8259, section 6), so this leaves half of that range
    /// for the cluster's own writes.
    pub const JUMP_LIMIT: Self = Self(1 << 52);

    /// The revision after this one.
    ///
    /// # Panics
    ///
    /// After 2^63 - 1 revisions, which no cluster reaches.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("revisions are exhausted"))
    }

    /// The revision before this one; zero stays zero.
    #[must_use]
    pub const fn previous(self) -> Self {
        if self.0 <= 0 {
            Self(0)
        } else {
            Self(self.0 - 1)
        }
    }
}

impl LeaseId {
    /// No lease.
    pub const NONE: Self = Self(0);

    /// Whether this is a lease, not [`Self::NONE`].
    #[must_use]
    pub const fn is_some(self) -> bool {
        self.0 != 0
    }

    /// Upper half of the ids of leases that the cluster grants to itself.
    const OF_THE_CLUSTER: i64 = 0x1d3a_0000;

    /// The lease with this number among those that the cluster grants to itself.
    #[must_use]
    pub const fn from_internal_number(number: u32) -> Self {
        Self((Self::OF_THE_CLUSTER << 32) | number as i64)
    }

    /// Whether the cluster granted it to itself. Clients may neither grant, renew, shorten nor
    /// revoke such a lease.
    #[must_use]
    pub const fn is_of_the_cluster(self) -> bool {
        self.0 >> 32 == Self::OF_THE_CLUSTER
    }
}

/// Term and index of an entry: with one leader per term, this names an entry uniquely.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// Term of the leader that appended the entry.
    pub term: Term,
    /// Position of the entry.
    pub index: LogIndex,
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.index)
    }
}
