//! Candidacies in priority elections, and waits for leadership.
//!
//! The recipe chooses the next leader. The waiting candidates at a member share one follower of the
//! keys, so any member can serve them. Clients see a candidacy as a claim, as in other elections.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use consensus::beside_other_tasks;
use model::{Identity, KeyRange, KeyValue, LeaseId, RangeRequest, Revision};
use recipes::sync::{FillVacancy, Nominate, NominateOutcome, Rank, Ranking};
use recipes::{ClaimStatus, GiveUp, GiveUpExtent, contender_key};
use tokio::time::Instant;

use crate::claims::claim_guard::GiveBack;
use crate::claims::claim_outcome::{Claim, ClaimOutcome};
use crate::claims::claimable::candidates;
use crate::coordination::key_follower::{Keys, MANY_KEYS};
use crate::error::{Error, Unavailable};
use crate::permission_watch::PermissionWatch;
use crate::sub_handles::Elections;

impl Elections<'_> {
    /// Adds a candidacy in a priority election and waits until it leads, at most for `wait`.
    ///
    /// # Errors
    ///
    /// See [`Error`]. Repeating the request with the same session is safe.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future gives up a candidacy that it made.
    pub async fn nominate(
        self,
        identity: Identity,
        nominate: Nominate,
        wait: Duration,
    ) -> Result<ClaimOutcome, Error> {
        let prefix = nominate.prefix.clone();
        let deadline = Instant::now() + wait;
        let gives_back = GiveBack {
            identity: identity.clone(),
            records: candidates(&prefix),
            extent: GiveUpExtent::IfUnseen,
        };
        // From before the proposal, because the client can lose its rights before it gets the
        // outcome.
        let auth = self.handle.auth().if_enabled();
        let (revision, outcome, place) = self
            .handle
            .barriers()
            .take_place(identity.clone(), gives_back, nominate)
            .await?;
        let NominateOutcome::Ranked(rank) = outcome else {
            return Ok(place.keep(ClaimOutcome::SessionNotFound));
        };
        let Rank {
            candidate,
            is_new,
            ahead,
            leader,
            term,
        } = *rank;
        let mut claim = candidacy(candidate, ahead, Some((leader, term)), revision);
        if claim.is_held() {
            return Ok(place.keep(ClaimOutcome::Held {
                claim,
                was_held: !is_new,
            }));
        }
        claim.share_values(&self.handle.inner().large_values);
        let own = self
            .handle
            .auth()
            .could_end(auth, &identity, claim.lease, is_new)
            .then_some(claim.token);
        let mut permission = self.handle.auth().watch_permission(&identity);
        while !claim.is_held() && Instant::now() < deadline {
            let left = deadline.saturating_duration_since(Instant::now());
            match self
                .wait_for_turn(
                    &mut permission,
                    own,
                    &prefix,
                    claim.lease,
                    claim.revision,
                    left,
                )
                .await?
            {
                None => return Ok(place.keep(ClaimOutcome::Lost)),
                Some(now) => claim = now,
            }
        }
        Ok(place.keep(if claim.is_held() {
            ClaimOutcome::Held {
                claim,
                was_held: false,
            }
        } else {
            ClaimOutcome::Queued { claim }
        }))
    }

    /// Returns the candidacy of a session in the local state. A user ranks one large election at a
    /// time, beside the other tasks.
    pub(crate) async fn candidacy(
        self,
        identity: &Identity,
        prefix: &Bytes,
        lease: LeaseId,
    ) -> Result<Option<Claim>, Error> {
        let range = KeyRange::prefix(prefix.clone());
        let is_large = self.handle.context().reader.size_within(&range).keys > MANY_KEYS;
        let turn = if is_large {
            Some(
                self.handle
                    .inner()
                    .followed_keys
                    .turn(identity.tenant())
                    .await,
            )
        } else {
            None
        };
        let read = self
            .handle
            .range(
                identity,
                RangeRequest {
                    serializable: true,
                    ..RangeRequest::new(range)
                },
            )
            .await?;
        let kvs = read.kvs;
        let revision = read.revision;
        let rank = move || Standings::of(prefix, &kvs).candidacy(lease, revision);
        Ok(if turn.is_some() {
            beside_other_tasks(rank)
        } else {
            rank()
        })
    }

    /// Waits as [`Self::wait_to_lead`] does, for the owner of the candidacy, and renews its
    /// session. If the client loses the right to the candidacy meanwhile, the request is refused
    /// and the candidacy ends, under the same conditions as a claim on a lock. `own` is the create
    /// revision of the candidacy, if the client could end its session. No other candidacy ends.
    pub(crate) async fn wait_for_turn(
        self,
        permission: &mut PermissionWatch,
        own: Option<Revision>,
        prefix: &Bytes,
        lease: LeaseId,
        since: Revision,
        wait: Duration,
    ) -> Result<Option<Claim>, Error> {
        let identity = permission.identity().clone();
        let key = contender_key(&candidates(prefix), lease);
        let wait = Box::pin(self.wait_to_lead(&identity, prefix, lease, since, wait));
        let wait = self
            .handle
            .sessions()
            .while_renewing(&identity, lease, wait);
        match permission
            .during(|rights| rights.may_have_place(prefix, &key), wait)
            .await
        {
            Ok(waited) => waited,
            Err(rejection) if own.is_none() || self.handle.auth().has_merely_expired(&identity) => {
                Err(rejection.into())
            }
            Err(rejection) => {
                let give_up = GiveUp {
                    record: key.clone(),
                    token: own,
                    extent: GiveUpExtent::Whole,
                };
                let fill = FillVacancy {
                    prefix: prefix.clone(),
                };
                let user = identity.tenant().to_owned();
                let member = self.handle.plain();
                let ended = tokio::spawn(async move {
                    let run = || async {
                        member.give_up_for(&identity, lease, give_up).await?;
                        // The candidate can have become the leader meanwhile.
                        member.run(Identity::cluster(), fill).await.map(drop)
                    };
                    member
                        .give_up_in_turn(user, lease, run)
                        .await
                        .unwrap_or(Err(Unavailable::TooManyRequests.into()))
                });
                if let Ok(Err(error)) = ended.await {
                    tracing::warn!(%error, "a client that has lost the right to its candidacy keeps it until the session ends");
                }
                Err(rejection.into())
            }
        }
    }

    /// Waits as [`Self::wait_behind_leader`] does. If the client may take part, it fills a vacancy
    /// and continues to wait.
    pub(crate) async fn wait_to_lead(
        self,
        identity: &Identity,
        prefix: &Bytes,
        lease: LeaseId,
        since: Revision,
        wait: Duration,
    ) -> Result<Option<Claim>, Error> {
        let key = contender_key(&candidates(prefix), lease);
        let deadline = Instant::now() + wait;
        let may_fill = || {
            let auth = self.handle.auth().current();
            auth.present_rights(identity)
                .and_then(|rights| rights.may_have_place(prefix, &key))
                .is_ok()
        };
        let mut since = since;
        let mut left = wait;
        loop {
            let claim = self
                .wait_behind_leader(identity, prefix, lease, since, left)
                .await?;
            let is_vacant = claim
                .as_ref()
                .is_some_and(|claim| claim.holder.is_none() && !claim.is_held());
            if !is_vacant || left.is_zero() || !may_fill() {
                return Ok(claim);
            }
            // The first candidate fills the vacancy for all. The others need no turn then.
            let is_filled = move |now: &Standings| {
                now.ranking.term.is_some() || !now.places.contains_key(&lease)
            };
            let filled = self.handle.wait_together(
                identity,
                prefix,
                since,
                left,
                Standings::summariser(prefix),
                is_filled,
            );
            tokio::select! {
                biased;
                _turn = self.handle.turn_of_woken(identity) => {
                    since = self.handle.plain().run(identity.clone(), FillVacancy { prefix: prefix.clone() }).await?.0;
                }
                filled = Box::pin(filled) => drop(filled?),
            }
            left = deadline.saturating_duration_since(Instant::now());
        }
    }

    /// Returns the candidacy as of `since` or later, as soon as it leads or the election has no
    /// leader, or after `wait`. Returns `None` if the candidacy no longer exists. A later candidacy
    /// under the same id is another one, because its session may be of another client.
    async fn wait_behind_leader(
        self,
        identity: &Identity,
        prefix: &Bytes,
        lease: LeaseId,
        since: Revision,
        wait: Duration,
    ) -> Result<Option<Claim>, Error> {
        let summarise = Standings::summariser(prefix);
        let is_met =
            move |now: &Standings| !now.has_waiting(lease) || now.has_joined_after(lease, since);
        let (revision, now) = self
            .handle
            .wait_together(identity, prefix, since, wait, summarise, is_met)
            .await?;
        let is_other =
            now.has_joined_after(lease, since) || self.handle.leases().is_foreign(identity, lease);
        Ok(now.candidacy(lease, revision).filter(|_| !is_other))
    }
}

/// The ranking of an election, with the place of each session.
struct Standings {
    ranking: Ranking,
    places: BTreeMap<LeaseId, usize>,
}

impl Standings {
    fn of<'k>(prefix: &Bytes, keys: impl IntoIterator<Item = &'k KeyValue>) -> Self {
        let ranking = Ranking::of(prefix, keys);
        Self {
            places: ranking.line.iter().map(|kv| kv.lease).zip(0..).collect(),
            ranking,
        }
    }

    /// Returns the function that ranks the keys of an election for its waiting requests.
    fn summariser(prefix: &Bytes) -> impl Fn(&Keys) -> Self + Send + use<> {
        let prefix = prefix.clone();
        move |keys: &Keys| Self::of(&prefix, keys.iter())
    }

    /// Whether a session waits behind a leader.
    fn has_waiting(&self, lease: LeaseId) -> bool {
        self.ranking.term.is_some() && self.places.get(&lease).is_some_and(|ahead| *ahead > 0)
    }

    /// Whether the candidacy of a session began after a revision.
    fn has_joined_after(&self, lease: LeaseId, revision: Revision) -> bool {
        self.places
            .get(&lease)
            .is_some_and(|ahead| self.ranking.line[*ahead].create_revision > revision)
    }

    /// Finds the candidacy of a session.
    fn candidacy(&self, lease: LeaseId, revision: Revision) -> Option<Claim> {
        let Ranking { line, term, .. } = &self.ranking;
        let ahead = *self.places.get(&lease)?;
        Some(candidacy(
            line[ahead].clone(),
            ahead,
            term.map(|term| (line[0].clone(), term)),
            revision,
        ))
    }
}

/// Returns a candidacy in the form of a claim. During a vacancy there is no leader, and all
/// candidates wait.
fn candidacy(
    kv: KeyValue,
    ahead: usize,
    leader: Option<(KeyValue, Revision)>,
    revision: Revision,
) -> Claim {
    let (status, token, holder) = match leader {
        Some((_, term)) if ahead == 0 => (ClaimStatus::Granted, term, None),
        Some((leader, _)) => (
            ClaimStatus::Queued { ahead },
            kv.create_revision,
            Some(leader),
        ),
        None => (
            ClaimStatus::Queued {
                ahead: ahead.max(1),
            },
            kv.create_revision,
            None,
        ),
    };
    let KeyValue {
        key, value, lease, ..
    } = kv;
    Claim {
        record: key.clone(),
        places: Vec::new(),
        key,
        token,
        lease,
        value,
        status,
        holder,
        revision,
    }
}

#[cfg(test)]
mod tests {
    use model::DeleteRequest;
    use recipes::Session;

    use super::*;
    use crate::testing;

    #[tokio::test]
    async fn a_candidate_needs_no_turn_after_another_has_filled_the_vacancy() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let (eve, prefix) = (
            testing::enable_auth(&handle).await,
            Bytes::from("/eve/priority-elections/e/"),
        );
        let lease = handle
            .leases()
            .grant(eve.clone(), LeaseId::NONE, 600)
            .await
            .unwrap()
            .1;
        let nominate = Nominate {
            prefix: prefix.clone(),
            session: Session::Existing(lease),
            value: "{}\n".into(),
        };
        handle.run(eve.clone(), nominate).await.unwrap();
        let leadership = DeleteRequest {
            range: KeyRange::Single("/eve/priority-elections/e/leader".into()),
            prev_kv: false,
        };
        assert_eq!(
            handle
                .delete(eve.clone(), leadership)
                .await
                .unwrap()
                .deleted,
            1
        );
        let turn = handle.turn_of_woken(&eve).await;
        let waiting = handle.elections().wait_to_lead(
            &eve,
            &prefix,
            lease,
            handle.revision(),
            Duration::from_secs(60),
        );
        let other = async {
            // The candidate sees the vacancy during these writes.
            for _ in 0..20 {
                handle
                    .leases()
                    .grant(eve.clone(), LeaseId::NONE, 600)
                    .await
                    .unwrap();
            }
            handle
                .run(
                    eve.clone(),
                    FillVacancy {
                        prefix: prefix.clone(),
                    },
                )
                .await
                .unwrap();
        };
        let (claim, ()) = tokio::join!(waiting, other);
        assert!(claim.unwrap().unwrap().is_held());
        drop((turn, handle));
        node.stop().await.unwrap();
    }
}
