//! Rejects a repeated candidacy whose value would be ignored.
//!
//! An existing candidacy keeps its value, so that a late retry can't undo a proclamation. A retry
//! carries the original value, which we look up in the store's history. Once that history has been
//! compacted, only the current value matches.

use bytes::Bytes;
use coordination::lock::{Claim, claim_of, known_claim_of};
use coordination::session::SessionRequest;
use model::{Identity, KeyRange, RangeRequest, Rejection};
use recipes::Resource;
use recipes::lock::{ClaimId, Suffix};

use crate::problem::{Kind, Problem};
use crate::state::Rest;

/// A campaign request that may turn out to repeat an earlier one.
pub(super) struct Repeat<'a> {
    pub(super) rest: &'a Rest,
    pub(super) caller: &'a Identity,
    pub(super) election: &'a Resource,
    /// The request's value. A request that omits it can't conflict.
    pub(super) value: Option<Bytes>,
}

impl Repeat<'_> {
    /// Checks the request against this member's local state, so that a conflict is normally
    /// rejected before it writes or waits. This member may be behind, so call [`Self::check`] on
    /// the outcome too.
    pub(super) async fn check_before(
        &self,
        session: &SessionRequest,
        suffix: Suffix,
    ) -> Result<(), Problem> {
        let (SessionRequest::Existing(lease), Some(_)) = (session, &self.value) else {
            return Ok(());
        };
        // If the session is another client's or the read is denied, the command will say so.
        let info = self.rest.handle().leases().info(*lease);
        if info.is_none_or(|info| info.is_of_another(self.caller)) {
            return Ok(());
        }
        let id = ClaimId::new(*lease, suffix);
        let election = self.election.claimable();
        match known_claim_of(&self.rest.coordinator, self.caller, &election, id).await {
            // Only a linearizable read can prove that the candidacy hasn't since changed or ended.
            Ok(Some(known)) if self.check(&known).await.is_err() => {
                let read = claim_of(&self.rest.coordinator, self.caller, &election, id).await;
                match read.map_err(Problem::from_read_error)? {
                    Some(candidacy) => self.check(&candidacy).await,
                    None => Ok(()),
                }
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Fails if the request's value is neither the candidacy's current value nor its original one.
    pub(super) async fn check(&self, candidacy: &Claim) -> Result<(), Problem> {
        let is_current = self
            .value
            .as_ref()
            .is_none_or(|new| *new == candidacy.value);
        if is_current || self.original_value(candidacy).await? == self.value {
            return Ok(());
        }
        let detail = format!(
            "candidacy {} already exists with a different value; the leader can change its value \
             with PUT {}/value, and other candidates have to resign and campaign with a new ID",
            candidacy.id,
            self.election.url()
        );
        Err(Problem::new(Kind::ClaimConflict, detail))
    }

    /// Returns the value that the candidacy was created with, or `None` if it has been compacted.
    async fn original_value(&self, candidacy: &Claim) -> Result<Option<Bytes>, Problem> {
        let key = KeyRange::Single(candidacy.key.clone());
        // This member has seen the candidacy, so it must have applied the revision that created it.
        let read = RangeRequest {
            serializable: true,
            ..RangeRequest::new(key).at(candidacy.token)
        };
        match self.rest.handle().range(self.caller, read).await {
            Ok(mut found) => Ok(found.kvs.pop().map(|kv| kv.value)),
            Err(node::Error::Rejected(Rejection::Compacted)) => Ok(None),
            Err(error) => Err(Problem::from_read_error(error)),
        }
    }
}
