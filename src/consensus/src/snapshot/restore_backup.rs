//! Creates a member of a new cluster from another cluster's backup.
//!
//! The result is a state with a new membership. The first start adds an empty log (see
//! `recovery::restored`), after which the member looks much as if it had just received a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use model::MemberId;
use state::{Import, Machine, StoreLocation};

use crate::format::{decode_stored_membership, encode_stored_membership};
use crate::recovery::restored::{RestorePlan, Restored};
use crate::types::{MemberInfo, StoredMembership, new_membership, raft_log_id};
use crate::{Error, LogLocation};

/// A restore in progress. Dropping it leaves an empty state and no log.
pub struct Restoration {
    plan: RestorePlan,
    machine: Machine,
    import: Import,
}

impl Restoration {
    /// Starts restoring one of the given `members`. All of them will be voters in the new cluster.
    /// The state is written to `location`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if the plan's member isn't in `members`, or [`Error::State`] if
    /// the store can't be set up.
    pub fn new(
        plan: RestorePlan,
        members: &BTreeMap<MemberId, MemberInfo>,
        location: &Arc<dyn StoreLocation>,
    ) -> Result<Self, Error> {
        if !members.contains_key(&plan.member) {
            return Err(crate::start::not_a_member());
        }
        let voters: BTreeSet<_> = members.keys().map(|member| member.get()).collect();
        let nodes: BTreeMap<_, _> = members
            .iter()
            .map(|(member, info)| (member.get(), info.clone()))
            .collect();
        let membership = new_membership(vec![voters], nodes).map_err(|error| {
            Error::Config(format!("invalid membership for the new cluster: {error}"))
        })?;
        let last = raft_log_id(plan.last);
        // Record the membership as if the backup's last entry had set it, which makes it newer than
        // any membership from the old cluster.
        let membership = StoredMembership::new(Some(last), membership);
        let machine = Machine::open(Arc::clone(location), state::Options::default())?;
        let import = Import::new(location)?.with_membership(encode_stored_membership(&membership));
        Ok(Self {
            plan,
            machine,
            import,
        })
    }

    /// Writes the next chunk of the backup. Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// Returns [`Error::State`] if the chunk is invalid or can't be written. The caller must
    /// abandon the restore.
    pub fn write(&mut self, piece: Bytes) -> Result<(), Error> {
        Ok(self.import.write(piece)?)
    }

    /// Completes the restore after the last chunk has been written. Blocks on disk I/O.
    ///
    /// `log` is where the member's log will live. Don't start the member until this returns.
    ///
    /// # Errors
    ///
    /// Returns [`Error::State`] if chunks are missing or the store can't be written, or
    /// [`Error::Log`] if the `restored` file can't be written.
    pub fn finish(mut self, log: &LogLocation) -> Result<(), Error> {
        let former = decode_stored_membership(self.import.replaced_membership())?;
        let imported = self.import.finish()?;
        if imported.applied() != Some(self.plan.last) {
            return Err(Error::Corrupt(
                "the restored store ends at an unexpected log entry",
            ));
        }
        // We recognize an import from etcd by its lack of a membership.
        let is_from_etcd = former.voter_ids().next().is_none();
        // Write the `restored` file first so that the state never exists without it. If we crash in
        // between, the first start will report an incomplete restore.
        Restored::new(self.plan, is_from_etcd).write(log)?;
        self.machine.install(imported)?;
        if !is_from_etcd {
            self.machine.supersede_sessions();
            self.machine.start_flush().run()?;
        }
        Ok(())
    }
}
