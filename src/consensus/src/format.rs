//! Defines this crate's encodings for log entry payloads (both in the WAL and between peers) and
//! for the membership that the state machine stores.
//!
//! ```text
//! entry              = 0x00                blank, the first entry of a leader's term
//!                    | 0x01 octets         a command, which fills the rest of the record
//!                    | 0x02 membership     a membership change
//! stored membership  = 0x01 present:u8 [term:u64 index:u64] membership
//!                                          term and index identify the log entry that set the
//!                                          membership, and are omitted if present is 0
//! membership         = configs:list(config) nodes:list(node)
//! config             = list(member:u64)    the voters; there are two configs during the joint
//!                                          phase of a membership change
//! node               = member:u64 max_cluster_version:u32 name:text peer_urls:list(text)
//!                      client_urls:list(text) role:u8
//! role               = 0 spare | 1 learner | 2 voter | 3 replica
//! list               = count:u32 items
//! text               = length:u32 UTF-8
//!
//! Integers are little-endian.
//! ```
//!
//! The first byte of a payload or stored membership doubles as its version, so any change to the
//! format needs a new number. Decoding rejects unknown numbers and never panics.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use model::{CodecError, Wire, wire};

use crate::Error;
use crate::types::{
    Command, MemberInfo, Membership, Payload, StoredMembership, VotingRole, log_id, new_membership,
};

const BLANK: u8 = 0;
const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;
const STORED_MEMBERSHIP: u8 = 1;

wire!(MemberInfo {
    max_cluster_version,
    name,
    peer_urls,
    client_urls,
    voting_role
});
wire! { VotingRole: 0 => Spare, 1 => Learner, 2 => Voter, 3 => Replica }

/// Encodes an entry's payload. A command is copied once to place it next to its tag.
pub(crate) fn encode_payload(payload: &Payload) -> Bytes {
    match payload {
        Payload::Blank => Bytes::from_static(&[BLANK]),
        Payload::Normal(command) => [&[COMMAND][..], &command.0].concat().into(),
        Payload::Membership(membership) => {
            let mut out = BytesMut::new();
            MEMBERSHIP.put(&mut out);
            put_membership(membership, &mut out);
            out.freeze()
        }
    }
}

/// Decodes an entry's payload without copying it.
///
/// # Errors
///
/// Returns [`Error::Corrupt`] if the payload passed its checksum but doesn't match any format in
/// the module docs.
pub(crate) fn decode_payload(mut input: Bytes) -> Result<Payload, Error> {
    match u8::get(&mut input)? {
        BLANK if input.is_empty() => Ok(Payload::Blank),
        COMMAND => Ok(Payload::Normal(Command(input))),
        MEMBERSHIP => decode_membership(input).map(Payload::Membership),
        _ => Err(Error::Corrupt("unknown log entry type")),
    }
}

/// Encodes a membership along with the ID of the log entry that set it.
pub(crate) fn encode_stored_membership(stored: &StoredMembership) -> Bytes {
    let mut out = BytesMut::new();
    STORED_MEMBERSHIP.put(&mut out);
    stored.log_id().is_some().put(&mut out);
    if let Some(id) = stored.log_id() {
        id.leader_id.term.put(&mut out);
        id.index.put(&mut out);
    }
    put_membership(stored.membership(), &mut out);
    out.freeze()
}

/// Decodes the membership stored by the state machine. Empty input means that no membership has
/// ever been applied.
///
/// # Errors
///
/// Returns [`Error::Corrupt`] if the input is malformed, in which case the state must not be used.
pub(crate) fn decode_stored_membership(mut input: Bytes) -> Result<StoredMembership, Error> {
    if input.is_empty() {
        return Ok(StoredMembership::default());
    }
    let from = &mut input;
    if u8::get(from)? != STORED_MEMBERSHIP {
        return Err(Error::Corrupt("unknown membership record format"));
    }
    let id = if bool::get(from)? {
        Some(log_id(u64::get(from)?, u64::get(from)?))
    } else {
        None
    };
    Ok(StoredMembership::new(id, decode_membership(input)?))
}

/// Encodes a membership for peers, without its log ID.
pub(crate) fn encode_membership(membership: &Membership) -> Bytes {
    let mut out = BytesMut::new();
    put_membership(membership, &mut out);
    out.freeze()
}

fn put_membership(membership: &Membership, out: &mut BytesMut) {
    membership.get_joint_config().put(out);
    let nodes: BTreeMap<u64, MemberInfo> = membership
        .nodes()
        .map(|(id, info)| (*id, MemberInfo::clone(info)))
        .collect();
    nodes.put(out);
}

/// Decodes a membership from a peer's frame.
///
/// # Errors
///
/// Returns [`Error::Corrupt`] if the membership is invalid, in which case the caller must reject
/// the frame.
pub(crate) fn decode_membership(mut input: Bytes) -> Result<Membership, Error> {
    let configs = Vec::<BTreeSet<u64>>::get(&mut input)?;
    let nodes = BTreeMap::<u64, MemberInfo>::decode(input)?;
    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    new_membership(configs, nodes)
        .map_err(|_| Error::Corrupt("membership lists a voter that is not a member"))
}

impl From<CodecError> for Error {
    fn from(error: CodecError) -> Self {
        Self::Corrupt(error.reason())
    }
}

#[cfg(test)]
mod tests {
    use model::ClusterVersion;

    use super::*;

    fn membership() -> Membership {
        let peer = |port: u16| MemberInfo {
            name: format!("n{port}"),
            peer_urls: vec![
                format!("http://127.0.0.1:{port}"),
                format!("http://ü:{port}"),
            ],
            client_urls: vec![format!("http://127.0.0.1:{port}/")],
            voting_role: VotingRole::Spare,
            max_cluster_version: ClusterVersion::new(port.into()),
        };
        let nodes = BTreeMap::from([
            (1, peer(1)),
            (2, peer(2)),
            (u64::MAX, MemberInfo::default()),
        ]);
        new_membership(vec![BTreeSet::from([1, 2]), BTreeSet::from([2])], nodes).unwrap()
    }

    fn waiting() -> Membership {
        let voting_roles = [
            (1, VotingRole::Spare),
            (2, VotingRole::Learner),
            (3, VotingRole::Voter),
        ];
        let nodes = voting_roles.map(|(id, voting_role)| {
            (
                id,
                MemberInfo {
                    voting_role,
                    ..MemberInfo::default()
                },
            )
        });
        new_membership(vec![BTreeSet::from([1])], BTreeMap::from(nodes)).unwrap()
    }

    fn payloads() -> [Payload; 5] {
        let command = |bytes: &'static [u8]| Payload::Normal(Command(Bytes::from_static(bytes)));
        let memberships = [membership(), waiting()].map(Payload::Membership);
        let [first, second] = memberships;
        [
            Payload::Blank,
            command(b""),
            command(b"\x02 looks like a membership"),
            first,
            second,
        ]
    }

    #[test]
    fn entry_payloads_round_trip() {
        for payload in payloads() {
            assert_eq!(decode_payload(encode_payload(&payload)).unwrap(), payload);
        }
    }

    #[test]
    fn stored_memberships_round_trip() {
        for stored in [
            StoredMembership::default(),
            StoredMembership::new(None, membership()),
            StoredMembership::new(Some(log_id(7, 9)), membership()),
        ] {
            assert_eq!(
                decode_stored_membership(encode_stored_membership(&stored)).unwrap(),
                stored
            );
        }
        assert_eq!(
            decode_stored_membership(Bytes::new()).unwrap(),
            StoredMembership::default()
        );
    }

    #[test]
    fn membership_format_number_matches_release_0_1() {
        let stored = StoredMembership::new(None, membership());
        assert_eq!(encode_stored_membership(&stored)[0], 1);
    }

    #[test]
    fn decode_rejects_truncated_oversized_and_unknown_encodings() {
        let payload = encode_payload(&Payload::Membership(membership()));
        let stored =
            encode_stored_membership(&StoredMembership::new(Some(log_id(7, 9)), membership()));
        for length in 0..payload.len() {
            decode_payload(payload.slice(..length)).unwrap_err();
        }
        for length in 1..stored.len() {
            decode_stored_membership(stored.slice(..length)).unwrap_err();
        }
        decode_payload([payload, Bytes::from_static(b"x")].concat().into()).unwrap_err();
        decode_payload(Bytes::from_static(&[BLANK, 0])).unwrap_err();
        decode_payload(Bytes::from_static(&[3])).unwrap_err();
        decode_stored_membership(Bytes::from_static(&[2])).unwrap_err();
        // This count is too large to fit in memory.
        decode_payload(Bytes::from_static(&[MEMBERSHIP, 0xff, 0xff, 0xff, 0xff])).unwrap_err();
    }
}
