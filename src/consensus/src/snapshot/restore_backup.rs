//! Creation of a member of a new cluster from a backup of another cluster's state.
//!
//! The result equals a member that received a snapshot and purged its whole log: a state, its mark
//! in the log, and no entries. New entries follow the last one of the state, in a later term, so no
//! log id returns with another meaning. Every initial member is created from the same backup, and
//! they can start in any order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use model::{LogId, MemberId};
use state::{Import, Machine, RevisionBump, StoreLocation};

use crate::format::encode_stored_membership;
use crate::snapshot::Durable;
use crate::types::{MemberInfo, Membership, StoredMembership, raft_log_id};
use crate::{Error, LogLocation, Owner};

/// A member under construction. Dropping it leaves an empty state and no log.
pub struct Restoration {
    identity: Owner,
    durable: Durable,
    location: Arc<dyn StoreLocation>,
    machine: Machine,
    import: Import,
    bump: Option<RevisionBump>,
}

impl Restoration {
    /// Begins to create `identity`, one of `members`, which are all voters. `location` gets a state
    /// whose last entry is `last`. A `bump` raises its revision.
    ///
    /// # Errors
    ///
    /// [`Error::Config`] when it is not among the members; [`Error::State`].
    pub fn new(
        identity: Owner,
        members: &BTreeMap<MemberId, MemberInfo>,
        last: LogId,
        bump: Option<RevisionBump>,
        location: Arc<dyn StoreLocation>,
    ) -> Result<Self, Error> {
        if !members.contains_key(&identity.member) {
            return Err(crate::start::not_a_member());
        }
        let voters: BTreeSet<_> = members.keys().map(|member| member.get()).collect();
        let nodes: BTreeMap<_, _> = members
            .iter()
            .map(|(member, info)| (member.get(), info.clone()))
            .collect();
        let membership = Membership::new(vec![voters], nodes)
            .map_err(|error| Error::Config(format!("the members of the new cluster: {error}")))?;
        let last = raft_log_id(last);
        // As if that entry had set the membership: it is later than any other one in the state.
        let membership = StoredMembership::new(Some(last), membership);
        let machine = Machine::open(Arc::clone(&location), state::Options::default())?;
        let import = Import::new(&location)?.with_membership(encode_stored_membership(&membership));
        Ok(Self {
            identity,
            durable: Durable { last, membership },
            location,
            machine,
            import,
            bump,
        })
    }

    /// Adds the next chunk of the state. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// [`Error::State`]: the chunk is invalid or cannot be written. Abandon the restore.
    pub fn write(&mut self, piece: Bytes) -> Result<(), Error> {
        Ok(self.import.write(piece)?)
    }

    /// Creates the log after the last chunk, and then makes the state the current one. No member
    /// may be started on either before this has returned. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// [`Error::State`] when chunks are missing or the store cannot be written; [`Error::Log`],
    /// also when there is a log.
    pub fn finish(mut self, log: LogLocation) -> Result<(), Error> {
        let imported = self.import.finish()?;
        if imported.applied().map(raft_log_id) != Some(self.durable.last) {
            return Err(Error::Corrupt("a state that ends with an unexpected entry"));
        }
        make_log(log, self.identity, &self.durable)?;
        self.machine.install(imported)?;
        drop(self.machine);
        Ok(self
            .bump
            .map_or(Ok(()), |bump| bump.apply(&*self.location))?)
    }
}

/// Creates the log of a member whose state is `durable` and complete.
///
/// # Errors
///
/// [`Error::Log`]: a log already exists, or the new one cannot be written. Do not start the member.
pub(crate) fn make_log(log: LogLocation, identity: Owner, durable: &Durable) -> Result<(), Error> {
    let LogLocation {
        fs,
        dir,
        options,
        execution: _,
    } = log;
    let mark = durable.mark();
    let last = mark.log_id;
    let state = wal::State {
        term: last.term,
        // For itself, so that it votes for no other member in the state's term: elections begin in
        // the next one.
        voted_for: Some(identity.member.get()),
        is_vote_committed: false,
        commit: Some(last),
    };
    let made = wal::Log::create(fs, &dir, &identity.encode(), options).and_then(|(mut log, _)| {
        log.save_snapshot(mark)?;
        log.purge(last)?;
        log.save_state(state)?;
        log.flush()
    });
    made.map_err(|error| Error::Log(Arc::new(error)))
}
