//! Validates forwarded proposals on the leader before they're appended to the log.
//!
//! Checking afterward would be too late. Entries can't be removed from the log, so a malformed
//! entry would stop every member, and would do so again on every restart.

use bytes::Bytes;
use model::{AuthCommand, ClusterRecord, Command, Proposal, Revision};
use recipes::Proposer;
use thiserror::Error;

/// The reason a forwarded proposal was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ForwardError {
    /// The proposal couldn't be decoded, either because it's corrupt or because it comes from a
    /// newer version.
    #[error("{0}")]
    Malformed(String),
    /// This command is reserved for the cluster. Clients can't request it, and members only propose
    /// it to their own log.
    #[error("this command is internal to the cluster and can't be forwarded by another member")]
    OfTheCluster,
}

/// Checks a proposal that another member forwarded to the leader.
///
/// # Errors
///
/// Returns a [`ForwardError`] if the proposal isn't acceptable from another member, in which case
/// it must not be appended to the log.
pub fn check_forwarded(encoded: &Bytes) -> Result<(), ForwardError> {
    let malformed = |error: &dyn std::fmt::Display| ForwardError::Malformed(error.to_string());
    let proposal = Proposal::decode(encoded.clone()).map_err(|error| malformed(&error))?;
    let command = match &proposal.command {
        Command::Guarded { guards, command } => {
            recipes::lock::decode_guards(guards.clone()).map_err(|error| malformed(&error))?;
            &**command
        }
        command => command,
    };
    let recipe = match command {
        Command::Recipe(recipe) => {
            Some(recipes::Command::decode(recipe.clone()).map_err(|error| malformed(&error))?)
        }
        _ => None,
    };
    // These are the commands that a follower legitimately proposes under the cluster's identity. We
    // reject anything else with that identity, since it would run with full permissions.
    let is_a_followers = || match command {
        // These recipes either delete a stored response or withdraw a queue position. We withdraw a
        // position if its client never learned about it or no longer has permission to hold it.
        Command::Recipe(_) => {
            recipe.is_some_and(|recipe| recipe.facts().proposer == Proposer::AnyMember)
        }
        // A follower raises an alarm when its disk is full, grants a token once it has verified a
        // password, and revokes a token when a user logs out. It also records a removal when an
        // operator removes a member, records the ticket key when a client requests the first
        // ticket, and raises the revision before the first claim.
        Command::Alarm(_)
        | Command::Auth(AuthCommand::GrantToken { .. } | AuthCommand::RevokeToken(_))
        | Command::Cluster(
            ClusterRecord::Removal { .. }
            | ClusterRecord::TicketKey(_)
            | ClusterRecord::RevisionFloor(_),
        ) => true,
        // An empty checkpoint does nothing. Members use it to probe whether their writes commit.
        Command::LeaseCheckpoint(checkpoints) => checkpoints.is_empty(),
        _ => false,
    };
    // Clients can never request these, so we reject them under any identity. An unsupported cluster
    // version or an overflowing revision would stop every member.
    let is_dangerous = match command {
        Command::RaiseClusterVersion(_) => true,
        Command::Cluster(ClusterRecord::RevisionFloor(floor)) => *floor >= Revision::JUMP_LIMIT,
        _ => false,
    };
    let is_refused = is_dangerous || proposal.identity.is_cluster() && !is_a_followers();
    if is_refused {
        Err(ForwardError::OfTheCluster)
    } else {
        Ok(())
    }
}
