//! Recovers all of a stopped member's data, which is its state plus every entry in its log.
//!
//! We include uncommitted entries too. Before the cluster lost its majority, it may have
//! acknowledged writes that aren't marked as committed in the survivor's log. The entries are
//! applied to a copy of the state, leaving the original untouched.
//!
//! The copy then becomes either a backup or the first member of a new cluster, as with etcd's
//! `--force-new-cluster`. The new cluster gets its own IDs so that it can't be confused with the
//! old one, and it records what it inherited.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{LogId, MemberId, Succession};
use state::{Export, Import, Machine, Options, RevisionBump, StoreLocation};

use crate::apply::machine::state_entry;
use crate::format::encode_stored_membership;
use crate::log::opened_log::check_reach;
use crate::recovery::first_entry::{self, after, first_revision, make_log};
use crate::snapshot::Durable;
use crate::types::{MemberInfo, StoredMembership, new_membership, next, raft_log_id};
use crate::{Error, LogLocation, OpenedLog, Owner};

/// The chunk size in bytes for copying the state.
const CHUNK_BYTES_MAX: usize = 1 << 20;

/// The other voters in the cluster, according to a member's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OtherVoters {
    /// The peer URLs of each of the other voters.
    pub peer_urls: BTreeMap<MemberId, Vec<String>>,
    /// How many of the other voters are needed for a majority. If this member is a voter, it counts
    /// toward that majority too.
    pub majority: usize,
}

impl OpenedLog {
    /// Returns the other voters in the log's latest membership. Scans every entry and blocks on
    /// disk I/O.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Corrupt`] if a record can't be decoded, or [`Error::Log`] if the log can't
    /// be read. In either case, the caller must not use the log.
    pub fn other_voters(&self) -> Result<OtherVoters, Error> {
        let (Some(owner), Some(newest)) = (self.owner()?, self.newest_membership()?) else {
            return Ok(OtherVoters::default());
        };
        let (own, others): (BTreeSet<u64>, BTreeSet<u64>) =
            newest.voter_ids().partition(|id| *id == owner.member.get());
        let majority = (own.len() + others.len()) / 2 + 1 - own.len();
        let urls = |id| Some((MemberId::new(id), newest.get_node(&id)?.peer_urls.clone()));
        Ok(OtherVoters {
            peer_urls: others.into_iter().filter_map(urls).collect(),
            majority,
        })
    }
}

/// A copy of a member's state with its entire log applied.
pub struct RecoveredState {
    former: Owner,
    others: OtherVoters,
    last: LogId,
    location: Arc<dyn StoreLocation>,
    machine: Machine,
}

impl RecoveredState {
    /// Copies the state in `from` to `to` and applies all later log entries to the copy. Blocks on
    /// disk I/O.
    ///
    /// # Errors
    ///
    /// Returns [`Error::State`], [`Error::Log`], [`Error::Corrupt`], or [`Error::LogBehindState`]
    /// if the data can't be read or has a gap.
    pub fn new(
        log: &OpenedLog,
        from: Arc<dyn StoreLocation>,
        to: Arc<dyn StoreLocation>,
    ) -> Result<Self, Error> {
        let former = log
            .owner()?
            .ok_or(Error::Corrupt("write-ahead log not found"))?;
        let original = Machine::open(from, Options::default())?;
        let applied = original.applied().0.map(raft_log_id);
        check_reach(log.first(), applied)?;
        let mut import = Import::new(&to)?;
        original
            .export()?
            .chunks(CHUNK_BYTES_MAX)
            .try_for_each(|piece| import.write(piece?))?;
        let mut machine = Machine::open_imported(import.finish()?, Options::default())?;
        if !applied.is_some_and(|applied| log.is_replaced_by(applied)) {
            log.read_from(next(applied), |entries| {
                Ok(machine.replay(entries.into_iter().map(state_entry).collect())?)
            })?;
        }
        machine.start_flush().run()?;
        let last = machine
            .applied()
            .0
            .ok_or(Error::Corrupt("the write-ahead log is empty"))?;
        Ok(Self {
            former,
            others: log.other_voters()?,
            last,
            location: to,
            machine,
        })
    }

    /// Advances the revision by one and marks all earlier revisions as compacted. Blocks on disk
    /// I/O.
    ///
    /// A salvaged state needs this because it doesn't have the events for those revisions.
    ///
    /// # Errors
    ///
    /// Returns [`Error::State`] if the copy can't be written. The caller must not use the copy.
    pub fn without_history(mut self) -> Result<Self, Error> {
        drop(self.machine);
        RevisionBump(1).apply(&*self.location)?;
        self.machine = Machine::open(Arc::clone(&self.location), Options::default())?;
        Ok(self)
    }

    /// Returns the member and cluster that the data originally belonged to.
    #[must_use]
    pub const fn owner(&self) -> Owner {
        self.former
    }

    /// Exports the recovered state for a backup.
    ///
    /// # Errors
    ///
    /// Returns [`Error::State`] if the copy can't be read. No backup can be made in that case, and
    /// the caller should report the failure.
    pub fn export(&self) -> Result<Export, Error> {
        Ok(self.machine.export()?)
    }

    /// Turns the copy into the only member of a new cluster and creates its log. Blocks on disk
    /// I/O.
    ///
    /// The revision is bumped so that the old cluster's revisions and fencing tokens are never
    /// reused. Don't start the member until this returns.
    ///
    /// # Errors
    ///
    /// Returns [`Error::State`] or [`Error::Log`] if the new state or log can't be written. They
    /// may then be incomplete, so don't start a member from them.
    pub fn succeed(
        mut self,
        log: LogLocation,
        identity: Owner,
        info: MemberInfo,
        time_ms: u64,
    ) -> Result<(), Error> {
        #[cfg(feature = "seeded-bugs")]
        let identity = if model::seeded_bug("forced cluster that keeps its ids") {
            self.former
        } else {
            identity
        };
        // We add two entries after the old cluster's last one: a membership with only this member,
        // and then the succession record.
        let joined = after(self.last);
        let last = after(joined);
        let member = identity.member.get();
        let name = info.name.clone();
        let alone = new_membership(
            vec![BTreeSet::from([member])],
            BTreeMap::from([(member, info)]),
        );
        let alone = alone.map_err(|error| {
            Error::Config(format!("failed to create a single-member cluster: {error}"))
        })?;
        let membership = StoredMembership::new(Some(raft_log_id(joined)), alone);
        let succession = Succession {
            cluster: self.former.cluster,
            last: self.last,
            time_ms,
            name,
            successor: identity.cluster,
            revision: first_revision(self.machine.reader().revision(), time_ms),
            left_behind: self.others.peer_urls.into_values().collect(),
            restore: None,
            directories: Vec::new(),
            is_confirmed: false,
            is_from_etcd: false,
        };
        self.machine.apply(vec![state::Entry {
            log_id: joined,
            payload: state::Payload::Membership(encode_stored_membership(&membership)),
        }])?;
        self.machine.supersede_sessions();
        first_entry::apply(self.machine, &*self.location, last, &succession)?;
        make_log(
            log,
            identity,
            &Durable {
                last: raft_log_id(last),
                membership,
            },
        )
    }
}
