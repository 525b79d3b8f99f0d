//! Checks a request's header to make sure that the request is addressed to this member. This is the
//! first step in serving any RPC.
//!
//! We don't check whether the sender is a member, since only the leader can decide that. Nor do we
//! check whether the sender's cluster version is supported.

use proto::quoratepb::refusal::Reason;
use proto::quoratepb::{Header, Refusal};

/// The identity of the member that's receiving a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Local {
    /// The ID of this member's cluster.
    pub cluster_id: u64,
    /// This member's ID.
    pub member_id: u64,
}

/// Checks that the header is present, comes from the same cluster, and is addressed to this member.
///
/// # Errors
///
/// Returns the `Refusal` to send back to the caller. We check the cluster first, because member IDs
/// are meaningless across clusters.
pub fn check(header: Option<&Header>, local: Local) -> Result<(), Refusal> {
    let reason = match header {
        None => Reason::HeaderMissing,
        Some(header) if header.cluster_id != local.cluster_id => Reason::OtherCluster,
        Some(header) if header.to != local.member_id => Reason::OtherMember,
        Some(_) => return Ok(()),
    };
    let receiver = Header {
        cluster_id: local.cluster_id,
        from: local.member_id,
        to: header.map_or(0, |header| header.from),
        ..Header::default()
    };
    Err(Refusal {
        reason: reason.into(),
        receiver: Some(receiver),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: Local = Local {
        cluster_id: 7,
        member_id: 2,
    };

    fn header() -> Header {
        Header {
            cluster_id: 7,
            from: 1,
            to: 2,
            version: 1,
            process: 0,
        }
    }

    #[test]
    fn check_accepts_header_addressed_to_local_member() {
        assert_eq!(check(Some(&header()), LOCAL), Ok(()));
    }

    #[test]
    fn header_mismatch_error_gives_the_reason_and_the_member_that_rejected_it() {
        let cases = [
            (None, Reason::HeaderMissing, 0),
            (
                Some(Header {
                    cluster_id: 8,
                    to: 3,
                    ..header()
                }),
                Reason::OtherCluster,
                1,
            ),
            (Some(Header { to: 3, ..header() }), Reason::OtherMember, 1),
        ];
        for (header, reason, to) in cases {
            let refusal = check(header.as_ref(), LOCAL).expect_err("a refusal");
            assert_eq!(refusal.reason(), reason, "{header:?}");
            let receiver = Header {
                cluster_id: 7,
                from: 2,
                to,
                ..Header::default()
            };
            assert_eq!(refusal.receiver, Some(receiver));
        }
    }
}
