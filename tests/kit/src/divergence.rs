//! Changes of a stopped member's store that its own checksums cannot detect, as a defect or a wrong
//! restore would cause them. The records have the format of `state/format.rs`.

/// Key of the store's head record.
pub const HEAD_KEY: &[u8] = &[0x01];

/// Offsets of the revision and of the compact revision in the head record.
const REVISION_OFFSETS: [usize; 2] = [21, 29];

/// A way in which a store differs from those of the other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Divergence {
    /// The store is at this revision and has no history, as after a restore with another distance.
    Revision(u64),
    /// The store has a key that no client has written. Revision and history are right.
    ExtraKey,
}

impl Divergence {
    /// Returns key and value of the record to write into a store with this `head` record.
    ///
    /// # Panics
    ///
    /// When `head` is too short for a head record.
    #[must_use]
    pub fn record(self, head: &[u8]) -> (Vec<u8>, Vec<u8>) {
        match self {
            Self::Revision(revision) => {
                let mut head = head.to_vec();
                for offset in REVISION_OFFSETS {
                    head[offset..offset + 8].copy_from_slice(&revision.to_be_bytes());
                }
                (HEAD_KEY.to_vec(), head)
            }
            // The first version of a key, written at revision 1 without a lease.
            Self::ExtraKey => (b"\x20extra".to_vec(), b"\x01\x00\x01\x00value".to_vec()),
        }
    }
}
