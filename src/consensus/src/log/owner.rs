//! Identifies the owner of a log. The owner is written to the WAL's metadata once, when the log is
//! created, with this layout:
//!
//! ```text
//! metadata = 0x01 cluster:u64 member:u64
//!
//! The first byte is the format number. Integers are little-endian.
//! ```

use bytes::{Buf, BufMut, Bytes};
use model::{ClusterId, MemberId};

use crate::Error;

const FORMAT: u8 = 1;
const LENGTH: usize = 17;

/// The cluster and member that a log belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The cluster's ID.
    pub cluster: ClusterId,
    /// The member's ID.
    pub member: MemberId,
}

impl Owner {
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(LENGTH);
        out.put_u8(FORMAT);
        out.put_u64_le(self.cluster.get());
        out.put_u64_le(self.member.get());
        out
    }

    /// Decodes the owner from the WAL's metadata.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Corrupt`] if the format is unknown.
    pub fn decode(mut metadata: Bytes) -> Result<Self, Error> {
        if metadata.len() != LENGTH || metadata.get_u8() != FORMAT {
            return Err(Error::Corrupt(
                "invalid owner record in the write-ahead log",
            ));
        }
        let cluster = ClusterId::new(metadata.get_u64_le());
        Ok(Self {
            cluster,
            member: MemberId::new(metadata.get_u64_le()),
        })
    }

    /// Verifies that `found`, the owner recorded in a log, is this member.
    ///
    /// # Errors
    ///
    /// Returns [`Error::ForeignData`] if the log belongs to another member or cluster. The member
    /// must not start on that log.
    pub(crate) fn check(self, found: Self) -> Result<(), Error> {
        if found == self {
            return Ok(());
        }
        let Self {
            cluster: found_cluster,
            member: found_member,
        } = found;
        Err(Error::ForeignData {
            found_cluster,
            found_member,
            cluster: self.cluster,
            member: self.member,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINE: Owner = Owner {
        cluster: ClusterId::new(0x11),
        member: MemberId::new(0x22),
    };

    #[test]
    fn log_owner_encoding_round_trips() {
        assert_eq!(Owner::decode(MINE.encode().into()).unwrap(), MINE);
        MINE.check(MINE).unwrap();
    }

    #[test]
    fn owner_format_number_matches_release_0_1() {
        assert_eq!(MINE.encode(), b"\x01\x11\0\0\0\0\0\0\0\x22\0\0\0\0\0\0\0");
    }

    #[test]
    fn owner_mismatch_error_identifies_both_members() {
        let error = MINE
            .check(Owner {
                member: MemberId::new(0x33),
                ..MINE
            })
            .unwrap_err();
        assert_eq!(
            error.to_string(),
            "data directory belongs to member 33 of cluster 11, but this is member 22 of cluster 11"
        );
    }

    #[test]
    fn decode_rejects_malformed_owner_metadata() {
        for bytes in [&b""[..], b"\x02aaaaaaaabbbbbbbb", b"\x01aaaaaaaabbbbbbb"] {
            assert!(matches!(
                Owner::decode(Bytes::copy_from_slice(bytes)),
                Err(Error::Corrupt(_))
            ));
        }
    }
}
