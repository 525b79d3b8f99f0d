//! The names of the parties that have arrived in a round, and of those that are missing.
//!
//! Each timeout reports them, and thousands of parties can ask every few seconds. So a timeout
//! reads all parties only when few are missing, and timeouts share a read until the next arrival.

use std::sync::Arc;

use admission::WeakMap;
use bytes::Bytes;
use model::{Identity, KeyRange, Rejection, Revision};
use node::{Entry, Error, FolderRequest, MemoryReservation};
use recipes::barrier::{Barrier, BarrierKeys, PARTIES_MAX, party_name};
use tokio::sync::OnceCell;

use crate::barrier::Seen;
use crate::coordinator::Coordinator;

/// Maximum number of names in each list.
const NAMES_MAX: usize = 100;

/// Up to 100 names of each group, in the order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartyNames {
    /// Parties that have arrived in the round.
    pub arrived: Vec<String>,
    /// Parties of the round before that have not. So round 1 has none.
    pub missing: Vec<String>,
}

type NamesCell = OnceCell<(PartyNames, Option<MemoryReservation>)>;

/// The names by prefix, create revision, round and number of arrivals, which together fix them.
#[derive(Debug, Default)]
pub(crate) struct SharedNames(WeakMap<(Bytes, Revision, u64, u64), NamesCell>);

impl SharedNames {
    /// The place of a barrier's names. They stay in memory while a request has it.
    pub(super) fn cell(&self, prefix: &Bytes, barrier: &Barrier) -> Arc<NamesCell> {
        let id = (
            prefix.clone(),
            barrier.create_revision,
            barrier.round,
            barrier.arrived,
        );
        self.0.get_or_create(&id, Arc::default)
    }
}

/// Reads the names for `round` from all parties.
///
/// # Errors
///
/// Those of [`node::Handle::folder`].
pub async fn party_names(
    coordinator: &Coordinator,
    caller: &Identity,
    seen: &Seen,
    round: u64,
) -> Result<PartyNames, Error> {
    read(coordinator, caller, seen, round, PARTIES_MAX as usize).await
}

/// The names for a timeout in the current round.
pub(super) async fn for_timeout(
    coordinator: &Coordinator,
    caller: &Identity,
    seen: &Seen,
) -> Result<PartyNames, Error> {
    let Some(barrier) = &seen.barrier else {
        return Ok(PartyNames::default());
    };
    // Another client may have read the names.
    let parties = KeyRange::prefix(BarrierKeys(&seen.prefix).parties());
    coordinator.handle.auth().permit_read(caller, &parties)?;
    let missing = barrier.count.saturating_sub(barrier.arrived);
    let limit = if barrier.round == 1 {
        NAMES_MAX
    } else if missing > NAMES_MAX as u64 {
        2 * NAMES_MAX
    } else {
        PARTIES_MAX as usize
    };
    let cell = coordinator.shared.party_names.cell(&seen.prefix, barrier);
    let first_read = || async move {
        let names = read(coordinator, caller, seen, barrier.round, limit).await?;
        let all = names.arrived.iter().chain(&names.missing);
        let memory = coordinator.count_kept(caller, &seen.prefix, all.map(String::len).sum())?;
        Ok::<_, Error>((names, memory))
    };
    Ok(cell.get_or_try_init(first_read).await?.0.clone())
}

/// Reads the names for `round` from the first `limit` parties.
async fn read(
    coordinator: &Coordinator,
    caller: &Identity,
    seen: &Seen,
    round: u64,
    limit: usize,
) -> Result<PartyNames, Error> {
    let mut names = PartyNames::default();
    let Some(barrier) = &seen.barrier else {
        return Ok(names);
    };
    let read_at = |revision| {
        let request = FolderRequest {
            prefix: BarrierKeys(&seen.prefix).parties(),
            revision,
            limit,
            serializable: true,
            ..FolderRequest::default()
        };
        coordinator.handle.folder(caller, request)
    };
    let folder = match read_at(seen.revision).await {
        // The names only inform people, so slightly newer ones are better than a failed wait.
        Err(Error::Rejected(Rejection::Compacted)) => read_at(Revision::ZERO).await?,
        folder => folder?,
    };
    for entry in &folder.entries {
        let Entry::Key(party) = entry else { continue };
        let list = match barrier.number_in(Some(party)) {
            0 => continue,
            latest if latest < round => &mut names.missing,
            _ => &mut names.arrived,
        };
        if list.len() < NAMES_MAX {
            list.push(party_name(&party.key));
        }
    }
    Ok(names)
}
