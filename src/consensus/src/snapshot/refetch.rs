//! Replaces a lost state with a copy from another member. This happens at startup, before this
//! member takes part in anything.
//!
//! The state is lost if the store is corrupt, is missing, or ends before the log's first entry.
//! Corruption among the keys is only detected when they're read. Detecting it stops the member,
//! unless it's the only member, and the next start then verifies the whole store first.
//!
//! Replacing the state is safe because a member's only commitments to the others are its votes and
//! the entries it has acknowledged. Both are in the log, which we keep. The state is derived from
//! committed entries, which are identical on every member, so any member's state will do, as long
//! as there's no gap between that state and our log.
//!
//! If the fetched state is ahead of the log, it replaces committed entries just like a snapshot
//! from the leader, and we record the replacement in the log first, as we do for a snapshot. If the
//! state ends in a later term than any we've seen, the member moves to that term and records a vote
//! for itself. It won't back any other candidate in that term, and it can run for election in the
//! next term.
//!
//! The other members may have no state to offer, either because they're still waiting for the
//! cluster that this member founded or because they founded a different one. In that case, we
//! rebuild the state from the log, provided that the log is complete from the first entry.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, future};
use model::ClusterVersion;
use proto::quoratepb::FetchRequest;
use state::{Fault, Imported, Machine, Options, StoreLocation};
use tokio::time::{Instant, sleep};
use transport::{CallError, Dialer, Header};

use crate::Error;
use crate::format::decode_stored_membership;
use crate::log::opened_log::{OpenedLog, check_reach};
use crate::log::owner::Owner;
use crate::peers::frames::{self, Malformed};
use crate::snapshot::Durable;
use crate::snapshot::receive::SnapshotReceiver;
use crate::types::{StoredMembership, raft_log_id};

/// How long a member with a corrupt but usable state keeps asking for a better copy. The other
/// members may still be starting too, for example after a power failure.
const TIMEOUT: Duration = Duration::from_secs(30);

const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Opens the state in `location` that goes with `log`. If the state is lost, fetches it from
/// another member.
///
/// If no member provides a state and the log is complete from its first entry, we start from an
/// empty state and rebuild it from the log.
///
/// # Errors
///
/// Returns [`Error::State`] or [`Error::LogBehindState`] if there are no other members or the state
/// can't be replaced. These errors describe the state as we found it. Returns
/// [`Error::StateNotFetched`] if no member provided a state and the log is incomplete.
pub fn open_state(
    log: OpenedLog,
    location: Arc<dyn StoreLocation>,
    dialer: &dyn Dialer,
    options: Options,
) -> BoxFuture<'_, Result<(OpenedLog, Machine), Error>> {
    Box::pin(async move {
        let execution = log.execution();
        let first = log.first();
        let opening = Arc::clone(&location);
        let open = move || {
            Machine::open(opening, options).map(|machine| (machine.reader().examine(), machine))
        };
        let (lost, corrupted) = match execution.blocking(open).await? {
            Ok((examined, machine)) => match (
                check_reach(first, machine.applied().0.map(raft_log_id)),
                examined,
            ) {
                (Ok(()), Ok(())) => return Ok((log, machine)),
                (Ok(()), Err(corruption)) => (Error::State(corruption), Some(machine)),
                (Err(behind), _) => (behind, None),
            },
            Err(fault) if is_lost(&fault) => (Error::State(fault), None),
            Err(fault) => return Err(fault.into()),
        };
        let owner = log.owner()?;
        // An uncommitted membership is fine here, since we only use it to decide whom to ask.
        let newest = move || log.newest_membership().map(|found| (log, found));
        let (log, membership) = execution.blocking(newest).await??;
        let Some((identity, membership)) = owner.zip(membership) else {
            return Err(lost);
        };
        let snapshots = SnapshotReceiver::new(Arc::clone(&location), execution.clone());
        let context = FetchContext {
            identity,
            membership,
            snapshots,
            first,
        };
        let timeout = if corrupted.is_some() {
            TIMEOUT
        } else {
            Duration::ZERO
        };
        match (
            context.fetch_from_any(dialer, lost, timeout).await,
            corrupted,
        ) {
            (Ok((durable, imported)), _) => {
                let job = move || install(log, &durable, imported, options);
                execution.blocking(job).await?
            }
            (Err(error), _) if log.is_whole() => {
                tracing::warn!(%error, "failed to fetch a snapshot; rebuilding the store from the log");
                let begin = move || {
                    drop(location.stage()?.publish()?);
                    Machine::open(location, options)
                };
                Ok((log, execution.blocking(begin).await??))
            }
            (Err(error), Some(machine)) => {
                tracing::error!(
                    %error,
                    "the store is corrupt and no other member provided a snapshot; serving the \
                     data that is still readable. Restart this member to try again"
                );
                Ok((log, machine))
            }
            (Err(error), None) => Err(error),
        }
    })
}

/// Returns whether a store with this fault may be replaced. We won't replace a store that's in use
/// by another process, isn't ours, or has a format that this build doesn't know.
const fn is_lost(fault: &Fault) -> bool {
    match fault {
        Fault::Storage(_)
        | Fault::Unread
        | Fault::CorruptFile(_)
        | Fault::StrayFile(_)
        | Fault::Corrupt(_) => true,
        Fault::Locked(_)
        | Fault::ForeignDirectory { .. }
        | Fault::ForeignData
        | Fault::UnknownFormat { .. }
        | Fault::NewerFjallFormat { .. }
        | Fault::UnsupportedClusterVersion(_)
        | Fault::MalformedChunk(_)
        | Fault::Superseded
        | Fault::Abandoned
        | Fault::MalformedEntry { .. }
        | Fault::NoSpace
        | Fault::OutOfOrder { .. } => false,
    }
}

/// The context shared by all fetch requests.
struct FetchContext {
    identity: Owner,
    membership: StoredMembership,
    snapshots: SnapshotReceiver,
    /// The index of the log's first entry.
    first: u64,
}

impl FetchContext {
    /// Fetches a replacement for the `lost` state from the first member that supplies one.
    async fn fetch_from_any(
        &self,
        dialer: &dyn Dialer,
        lost: Error,
        timeout: Duration,
    ) -> Result<(Durable, Imported), Error> {
        let mut others: Vec<_> = self
            .membership
            .nodes()
            .filter(|(member, _)| **member != self.identity.member.get())
            .collect();
        if others.is_empty() {
            return Err(lost);
        }
        // Ask replicas and learners last, since they may be slow or far behind.
        others.sort_by_key(|(_, info)| !info.voting_role.is_eligible());
        tracing::error!(%lost, "the store is missing or unusable; fetching a snapshot from another member");
        let deadline = Instant::now() + timeout;
        loop {
            let mut tried = Vec::new();
            for (member, info) in &others {
                match self.fetch(dialer, **member, &info.peer_urls).await {
                    Ok((durable, imported)) => {
                        tracing::warn!(
                            from = format_args!("{member:x}"),
                            last = %durable.last,
                            "fetched a snapshot from another member"
                        );
                        return Ok((durable, imported));
                    }
                    Err(error) => tried.push(format!("member {member:x}: {error}")),
                }
            }
            if Instant::now() >= deadline {
                return Err(Error::StateNotFetched {
                    lost: Box::new(lost),
                    tried: tried.join("; "),
                });
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    async fn fetch(
        &self,
        dialer: &dyn Dialer,
        member: u64,
        urls: &[String],
    ) -> Result<(Durable, Imported), CallError> {
        let header = Header {
            cluster_id: self.identity.cluster.get(),
            from: self.identity.member.get(),
            to: member,
            // The cluster version is only stored in the state, so we have to send the default.
            version: ClusterVersion::default().get(),
            process: 0,
        };
        let chunks = dialer
            .dial(urls)
            .fetch(
                FetchRequest {
                    header: Some(header),
                },
                dialer.timing().snapshot_idle(),
            )
            .await?;
        // A truncated stream has no end record, which the import will detect.
        let chunks = chunks
            .scan((), |(), chunk| future::ready(chunk.ok()))
            .boxed();
        let (_, pieces) = transport::read_snapshot(chunks).await?;
        let imported = self.snapshots.take(pieces).await?;
        let last = imported.applied().map(raft_log_id);
        check_reach(self.first, last).map_err(|behind| CallError::Malformed(behind.to_string()))?;
        let last = frames::due(last, "snapshot has no applied entries")?;
        let membership = decode_stored_membership(imported.membership())
            .map_err(|_| Malformed("invalid membership"))?;
        Ok((Durable { last, membership }, imported))
    }
}

fn install(
    mut log: OpenedLog,
    durable: &Durable,
    imported: Imported,
    options: Options,
) -> Result<(OpenedLog, Machine), Error> {
    #[cfg(feature = "seeded-bugs")]
    if model::seeded_bug("refetched state that the log does not record") {
        return Ok((log, Machine::open_imported(imported, options)?));
    }
    log.record_installing(durable)?;
    let machine = Machine::open_imported(imported, options)?;
    Ok((log, machine))
}
