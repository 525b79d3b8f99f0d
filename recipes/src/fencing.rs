//! Identifies the commands and keys that carry `/v1` fencing tokens.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::{LeaseId, namespace_of};

use crate::lock::Guard;
use crate::names::META;
use crate::queue::HOLDS;
use crate::session::{Session, is_session_record};
use crate::{Command, ResourceKind, wait_queue_of};

impl Command {
    /// Returns whether the command can issue a fencing token to a `/v1` client. This is `false` for
    /// the claims and candidacies of etcd clients.
    #[must_use]
    pub fn issues_token(&self) -> bool {
        let command = self.unwrapped();
        matches!(command, Self::Take(_))
            || matches!(command, Self::Claim(claim) if claim.is_dated)
            || matches!(command, Self::Campaign(campaign) if campaign.about.is_some())
    }

    /// Returns the session for which the command makes a claim, a candidacy, or a group membership.
    #[must_use]
    pub fn claimant(&self) -> Option<LeaseId> {
        self.unwrapped().party().map(Session::lease)
    }

    /// Returns the fencing token that the command itself presents, along with its wait queue.
    #[must_use]
    pub fn presented_token(&self) -> Option<Guard> {
        let Self::Proclaim(proclaim) = self.unwrapped() else {
            return None;
        };
        Some(Guard {
            prefix: proclaim.prefix.clone(),
            token: proclaim.term,
        })
    }

    fn unwrapped(&self) -> &Self {
        if let Self::Idempotent(once) = self
            && let Some(command) = &once.command
        {
            return command;
        }
        self
    }
}

/// Returns whether the lease with these `keys` is a `/v1` session that has a claim, a candidacy, or
/// a message in flight.
#[must_use]
pub fn is_session_with_token(lease: LeaseId, keys: &BTreeSet<Bytes>) -> bool {
    keys.iter().any(|key| is_session_record(key, lease))
        && keys
            .iter()
            .any(|key| wait_queue_of(key).is_some() || is_hold(key))
}

fn is_hold(key: &[u8]) -> bool {
    let after_name = || {
        let (_, rest) = namespace_of(key)?;
        let mut parts = rest
            .strip_prefix(META.as_bytes())?
            .splitn(3, |byte| *byte == b'/');
        (parts.next()? == ResourceKind::Queues.folder().as_bytes()).then(|| parts.nth(1))?
    };
    after_name().is_some_and(|rest| rest.starts_with(HOLDS.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sessions_with_claims_or_deliveries_have_tokens() {
        let has_token = |keys: &[&'static str]| {
            let keys = keys.iter().copied().map(Bytes::from).collect();
            is_session_with_token(LeaseId::new(0x1f), &keys)
        };
        let record = "/a/_sessions/1f";
        for key in [
            "/a/locks/x/1f",
            "/a/rw-locks/x/read/1f",
            "/a/semaphores/x/claims/1f",
            "/a/elections/x/1f",
            "/a/_meta/queues/x/holds/7",
        ] {
            assert!(has_token(&[record, key]), "{key}");
            assert!(!has_token(&[key]), "{key} on an etcd lease");
        }
        for key in ["/a/groups/x/1f", "/a/_meta/groups/x/holds/7", "config"] {
            assert!(!has_token(&[record, key]), "{key}");
        }
    }
}
