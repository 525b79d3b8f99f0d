//! The priority election: a leader stays until it leaves. Its successor is the candidate with the
//! highest priority; among equals, the oldest.
//!
//! ```text
//! <prefix>candidates/<lease in hex>   each candidate, the leader too: a line of JSON, then its proclamation ([`Candidate`])
//! <prefix>leader                      the leader's session, on its lease, and since when it leads; rewritten only when the leader changes, so its mod revision is the term
//! ```
//!
//! - In etcd's elections the oldest key always leads. So this election has a layout of its own, and
//!   etcd's clients cannot take part.
//! - The leadership passes on in the revision in which the leader leaves. If its session ends, the
//!   state machine appoints the successor. No candidate has to be connected.
//! - A command reads only a few keys. It finds the order in the index of contenders
//!   (`succession.rs`).
//! - Terms rise with every change of the leader, even if the successor's candidacy is older.
//! - A vacancy arises only if a client deletes keys directly, if a new leader's client disconnects
//!   before it gets the answer, or if a session that ends leads very many candidates. A waiting
//!   candidate fills it with [`FillVacancy`].

use std::cmp::Reverse;

use bytes::Bytes;
use model::{KeyValue, LeaseId, Revision, namespace_of, wire};

use super::candidate::{CANDIDATES, Candidate, priority_in};
use super::keys::{NoSession, absent, below, permit_party, write};
use super::succession::{positions, successor};
use crate::invalid::{Invalid, check_key};
use crate::permission::{Owner, RequiredPermission};
use crate::session::check_lease;
use crate::{Ledger, Session, contender_key};

/// Part of the keys of all priority elections, before their names. The state machine recognises a
/// leadership by it.
const ELECTIONS: &[u8] = b"/priority-elections/";

const LEADER: &[u8] = b"leader";

/// The state of an election, read from its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranking {
    /// The keys of the candidates: the leader, then the others in the order of succession.
    pub line: Vec<KeyValue>,
    /// The leader's term; `None` without a leader.
    pub term: Option<Revision>,
    /// Beginning of the term in milliseconds since 1970; `None` also if another client wrote the
    /// leadership.
    pub since_ms: Option<u64>,
}

impl Ranking {
    /// The election whose keys begin with `prefix`; other `keys` are ignored.
    #[must_use]
    pub fn of<'k>(prefix: &[u8], keys: impl IntoIterator<Item = &'k KeyValue>) -> Self {
        let candidates = below(prefix, CANDIDATES);
        let record = below(prefix, LEADER);
        let mut line = Vec::new();
        let mut leadership = None;
        for kv in keys {
            if kv.key == record {
                leadership = Some(kv);
            } else if kv.lease.is_some() && kv.key == contender_key(&candidates, kv.lease) {
                line.push(kv.clone());
            }
        }
        line.sort_by_cached_key(|kv| {
            (
                Reverse(priority_in(&kv.value)),
                kv.create_revision,
                kv.key.clone(),
            )
        });
        let leader = leadership
            .and_then(|led| Some((line.iter().position(|kv| kv.lease == led.lease)?, led)));
        let Some((at, led)) = leader else {
            return Self {
                line,
                ..Self::default()
            };
        };
        line[..=at].rotate_right(1);
        Self {
            line,
            term: Some(led.mod_revision),
            since_ms: led_since(&led.value),
        }
    }
}

/// Prefix of the keys of the election whose leadership `key` is, if it is one.
#[must_use]
pub fn election_led(key: &Bytes) -> Option<Bytes> {
    let name = key.strip_suffix(LEADER)?.strip_suffix(b"/")?;
    let begin = name.iter().rposition(|byte| *byte == b'/')?;
    name[..=begin]
        .ends_with(ELECTIONS)
        .then(|| key.slice(..=name.len()))
}

/// The key of the candidacy of `lease`, if `key` is the leadership of an election in a namespace.
#[must_use]
pub fn candidacy_of_leader(key: &Bytes, lease: LeaseId) -> Option<Bytes> {
    let election = election_led(key)?;
    let (_, rest) = namespace_of(key)?;
    (rest.split(|byte| *byte == b'/').count() == 3)
        .then(|| contender_key(&below(&election, CANDIDATES), lease))
}

/// Prefix of the keys of the candidates in the election whose leadership `key` is, if it is one.
#[must_use]
pub fn candidates_for(key: &Bytes) -> Option<Bytes> {
    election_led(key).map(|prefix| below(&prefix, CANDIDATES))
}

/// The value of a leadership: its session, and its beginning in milliseconds since 1970.
#[must_use]
pub fn leadership(lease: LeaseId, since_ms: u64) -> Bytes {
    format!("{:x} {since_ms}", lease.get()).into()
}

fn led_since(leadership: &[u8]) -> Option<u64> {
    std::str::from_utf8(leadership)
        .ok()?
        .split_once(' ')?
        .1
        .parse()
        .ok()
}

/// The key of a session's candidacy, if it has one.
fn candidacy<L: Ledger>(
    ledger: &L,
    prefix: &[u8],
    lease: LeaseId,
) -> Result<Option<KeyValue>, L::Fault> {
    let found = ledger.get(&contender_key(&below(prefix, CANDIDATES), lease))?;
    Ok(found.filter(|kv| lease.is_some() && kv.lease == lease))
}

/// The key of the candidate that leads, and its term.
fn leader<L: Ledger>(ledger: &L, prefix: &[u8]) -> Result<Option<(KeyValue, Revision)>, L::Fault> {
    let Some(led) = ledger.get(&below(prefix, LEADER))? else {
        return Ok(None);
    };
    Ok(candidacy(ledger, prefix, led.lease)?.map(|kv| (kv, led.mod_revision)))
}

/// The session of the first candidate in the order of succession, other than `except`.
fn first<L: Ledger>(
    ledger: &mut L,
    prefix: &[u8],
    except: LeaseId,
) -> Result<Option<LeaseId>, L::Fault> {
    let folder = below(prefix, CANDIDATES);
    Ok(successor(ledger.contenders(&folder)?, &folder, |lease| {
        lease != except
    }))
}

/// Makes `next` the leader, or none. The recipe acts as a member here, because a leaving client may
/// not write for another session.
fn seat<L: Ledger>(ledger: &mut L, prefix: &Bytes, next: Option<LeaseId>) -> Result<(), L::Fault> {
    let key = below(prefix, LEADER);
    let now = ledger.time_ms();
    ledger.as_member(|ledger| match next {
        Some(lease) => ledger.put(key, leadership(lease, now), lease),
        None => ledger.delete(&key),
    })
}

/// Makes a session a candidate, or changes the value of its candidacy. A leader stays the leader,
/// whatever its new priority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nominate {
    /// Prefix of the keys of the election; not empty.
    pub prefix: Bytes,
    /// The session.
    pub session: Session,
    /// Its value: [`Candidate::write`].
    pub value: Bytes,
}

wire!(Nominate {
    prefix,
    session,
    value
});

/// A candidate's rank among the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rank {
    /// Its key.
    pub candidate: KeyValue,
    /// Whether this command created it.
    pub is_new: bool,
    /// Number of candidates before it, the leader included; 0 if it leads.
    pub ahead: usize,
    /// The key of the candidate that leads.
    pub leader: KeyValue,
    /// The leader's term.
    pub term: Revision,
}

/// Outcome of [`Nominate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NominateOutcome {
    /// The session is a candidate.
    Ranked(Box<Rank>),
    /// The session cannot take part. Nothing was written.
    NoSession(NoSession),
}

impl Nominate {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_prefix(&self.prefix)?;
        self.session.check_below(&self.prefix)?;
        check_key(&self.key())
    }

    fn key(&self) -> Bytes {
        contender_key(&below(&self.prefix, CANDIDATES), self.session.lease())
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::to_take_part(&self.session)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<NominateOutcome, L::Fault> {
        let key = self.key();
        let lease = self.session.lease();
        ledger.permit_to_take_part(&key)?;
        let before = ledger.get(&key)?;
        let is_new = before.is_none();
        let why_not = match &before {
            None => absent(&self.session, ledger),
            Some(_) => ledger
                .lease_ttl(lease)
                .is_none()
                .then_some(NoSession::Expired),
        };
        if let Some(absent) = why_not {
            return Ok(NominateOutcome::NoSession(absent));
        }
        let (ahead, leader, term) = self.rank(ledger, &key, before.as_ref())?;
        // As with every place, the first repeated request rewrites it.
        let is_settled =
            |kv: &KeyValue| kv.version > 1 && kv.lease == lease && kv.value == self.value;
        let candidate = match before {
            Some(kv) if is_settled(&kv) => kv,
            before => {
                if is_new {
                    self.session.open_for(&key, ledger)?;
                } else {
                    permit_party(ledger, &key, lease)?;
                }
                write(ledger, before.as_ref(), key, self.value.clone(), lease)?
            }
        };
        let leader = leader.unwrap_or_else(|| candidate.clone());
        if term.is_none() {
            seat(ledger, &self.prefix, Some(leader.lease))?;
        }
        let term = term.unwrap_or_else(|| ledger.revision());
        Ok(NominateOutcome::Ranked(Box::new(Rank {
            candidate,
            is_new,
            ahead,
            leader,
            term,
        })))
    }

    /// The rank that the candidate gets: the number of candidates before it, the leader if that is
    /// another one, and the term. Without a term, this command has to appoint the leader.
    fn rank<L: Ledger>(
        &self,
        ledger: &mut L,
        key: &Bytes,
        before: Option<&KeyValue>,
    ) -> Result<(usize, Option<KeyValue>, Option<Revision>), L::Fault> {
        let led = ledger.get(&below(&self.prefix, LEADER))?;
        if let Some(led) = led.filter(|led| led.lease == self.session.lease()) {
            return Ok((0, None, Some(led.mod_revision)));
        }
        let (leader, term) = leader(ledger, &self.prefix)?.unzip();
        let created = before.map_or_else(|| ledger.revision(), |kv| kv.create_revision);
        let own = (Reverse(priority_in(&self.value)), created, &key[..]);
        let waits = |other: &[u8]| {
            other != own.2 && leader.as_ref().is_none_or(|leader| leader.key != other)
        };
        let folder = below(&self.prefix, CANDIDATES);
        let ahead = positions(ledger.contenders(&folder)?, &folder)
            .filter(|other| *other < own && waits(other.2))
            .count();
        Ok(match leader {
            Some(leader) => (ahead + 1, Some(leader), term),
            None if ahead == 0 => (0, None, None),
            None => {
                let next =
                    first(ledger, &self.prefix, self.session.lease())?.unwrap_or(LeaseId::NONE);
                (ahead, candidacy(ledger, &self.prefix, next)?, None)
            }
        })
    }
}

/// Ends a candidacy. A leader can name its successor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepDown {
    /// Prefix of the keys of the election; not empty.
    pub prefix: Bytes,
    /// The session that leaves.
    pub lease: LeaseId,
    /// Only if it leads in this term.
    pub term: Option<Revision>,
    /// The next leader; `None` leaves the choice to the priorities.
    pub successor: Option<LeaseId>,
}

wire!(StepDown {
    prefix,
    lease,
    term,
    successor
});

/// Outcome of [`StepDown`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepDownOutcome {
    /// The candidacy has ended.
    Gone,
    /// There was no candidacy: it had ended before, or its session has.
    NotStanding,
    /// The session does not lead in that term. Nothing was written.
    NotLeader {
        /// The present term.
        term: Option<Revision>,
    },
    /// The named successor is no candidate. Nothing was written.
    NoSuccessor,
}

impl StepDown {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_prefix(&self.prefix)?;
        check_lease(self.lease)
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::of(Owner::Contender {
            prefix: &self.prefix,
            folder: CANDIDATES,
            lease: self.lease,
        })
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<StepDownOutcome, L::Fault> {
        let Some(own) = candidacy(ledger, &self.prefix, self.lease)? else {
            return Ok(StepDownOutcome::NotStanding);
        };
        let (leader, term) = leader(ledger, &self.prefix)?.unzip();
        let leads = leader.is_some_and(|leader| leader.lease == self.lease);
        let needs_to = self.term.is_some() || self.successor.is_some();
        if needs_to && !(leads && self.term.is_none_or(|meant| term == Some(meant))) {
            return Ok(StepDownOutcome::NotLeader { term });
        }
        let next = match self.successor {
            Some(named) => candidacy(ledger, &self.prefix, named)?
                .map(|_| named)
                .filter(|_| named != self.lease),
            None if leads => first(ledger, &self.prefix, self.lease)?,
            None => None,
        };
        if self.successor.is_some() && next.is_none() {
            return Ok(StepDownOutcome::NoSuccessor);
        }
        ledger.delete(&own.key)?;
        if leads {
            seat(ledger, &self.prefix, next)?;
        }
        Ok(StepDownOutcome::Gone)
    }
}

/// Chooses a leader, if there are candidates and none leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FillVacancy {
    /// Prefix of the keys of the election; not empty.
    pub prefix: Bytes,
}

wire!(FillVacancy { prefix });

impl FillVacancy {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_prefix(&self.prefix)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<(), L::Fault> {
        if leader(ledger, &self.prefix)?.is_none()
            && let Some(next) = first(ledger, &self.prefix, LeaseId::NONE)?
        {
            seat(ledger, &self.prefix, Some(next))?;
        }
        Ok(())
    }
}

/// Changes the leader's proclamation, if it still leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announce {
    /// The key of the leadership.
    pub leadership: Bytes,
    /// Its term.
    pub term: Revision,
    /// The leader's new value: [`Candidate::write`]. Its priority stays.
    pub value: Bytes,
}

wire!(Announce {
    leadership,
    term,
    value
});

/// Outcome of [`Announce`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnnounceOutcome {
    /// The leader has the new value.
    Announced {
        /// Its key as it is now.
        leader: KeyValue,
    },
    /// Another candidate leads, or none. Nothing was written.
    NotLeader {
        /// The present term.
        term: Option<Revision>,
    },
}

impl Announce {
    /// The announcement of the leader in this term, for the election whose keys begin with
    /// `prefix`.
    #[must_use]
    pub fn new(prefix: &[u8], term: Revision, value: Bytes) -> Self {
        Self {
            leadership: below(prefix, LEADER),
            term,
            value,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        election_led(&self.leadership).ok_or(Invalid::BadName)?;
        check_key(&self.leadership)
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::of(Owner::OfKey(&self.leadership))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<AnnounceOutcome, L::Fault> {
        let prefix = election_led(&self.leadership).unwrap_or_default();
        let (leader, term) = leader(ledger, &prefix)?.unzip();
        let Some(leader) = leader.filter(|_| term == Some(self.term)) else {
            return Ok(AnnounceOutcome::NotLeader { term });
        };
        let priority = priority_in(&leader.value);
        let value = Candidate {
            priority,
            ..Candidate::read(&self.value)
        }
        .write();
        let leader = write(
            ledger,
            Some(&leader),
            leader.key.clone(),
            value,
            leader.lease,
        )?;
        Ok(AnnounceOutcome::Announced { leader })
    }
}

fn check_prefix(prefix: &Bytes) -> Result<(), Invalid> {
    if prefix.is_empty() {
        Err(Invalid::EmptyPrefix)
    } else {
        check_key(&below(prefix, LEADER))
    }
}
