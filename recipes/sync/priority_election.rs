//! The priority election: a leader stays until it leaves. Its successor is the candidate with the highest priority;
//! among equals, the oldest.
//!
//! ```text
//! <prefix>candidates/<lease in hex>   each candidate, the leader too: a line of JSON, then its proclamation ([`Candidate`])
//! <prefix>leader                      the leader's session, on its lease, and since when it leads; rewritten only when the leader changes, so its mod revision is the term
//! ```
//!
//! - In etcd's elections the oldest key always leads. So this election has a layout of its own, and etcd's clients
//!   cannot take part.
//! - The leadership passes on in the revision in which the leader leaves. If its session ends, the state machine
//!   appoints the successor (`succession.rs`). No candidate has to be connected.
//! - Terms rise with every change of the leader, even if the successor's candidacy is older.
//! - A vacancy arises only if a client deletes keys directly, or if a new leader's client disconnects before it gets
//!   the answer. A waiting candidate fills it with [`FillVacancy`].

use std::cmp::Reverse;

use bytes::Bytes;
use model::{KeyValue, LeaseId, Revision, wire};
use serde::{Deserialize, Serialize};

use super::keys::{NoSession, absent, below, write};
use crate::invalid::{Invalid, check_key};
use crate::permission::{Owner, RequiredPermission};
use crate::session::check_lease;
use crate::{Ledger, RecordBound, Session, contender_key};

/// Part of the keys of all priority elections, before their names. The state machine recognises a leadership by it.
const ELECTIONS: &[u8] = b"/priority-elections/";

/// Part of the keys of candidates, after the prefix of the election.
pub(super) const CANDIDATES: &[u8] = b"candidates/";

const LEADER: &[u8] = b"leader";

/// Bound of the line of JSON in a candidate's value: a priority, and a media type of 256 bytes. It is low, because one
/// command reads all candidates.
const LINE_BOUND: RecordBound = RecordBound { bytes: 640, values: 8 };

/// Value of a candidate's key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Candidate {
    /// The highest priority comes first.
    pub priority: i32,
    /// The media type of the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// The value that it proclaims as the leader.
    #[serde(skip)]
    pub value: Bytes,
}

impl Candidate {
    /// The candidate in the value of a key. A foreign value counts as a proclamation without priority.
    #[must_use]
    pub fn read(stored: &Bytes) -> Self {
        let line = stored.iter().take(LINE_BOUND.bytes).position(|byte| *byte == b'\n');
        let known = line.and_then(|end| Some((end, LINE_BOUND.read::<Self>(&stored[..end])?)));
        match known {
            Some((end, candidate)) => Self { value: stored.slice(end + 1..), ..candidate },
            None => Self { value: stored.clone(), ..Self::default() },
        }
    }

    /// The value to store.
    #[must_use]
    pub fn write(&self) -> Bytes {
        let mut stored = serde_json::to_vec(self).expect("numbers and texts are always JSON");
        stored.push(b'\n');
        stored.extend_from_slice(&self.value);
        stored.into()
    }
}

/// The state of an election, read from its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranking {
    /// The keys of the candidates: the leader, then the others in the order of succession.
    pub line: Vec<KeyValue>,
    /// The leader's term; `None` without a leader.
    pub term: Option<Revision>,
    /// Beginning of the term in milliseconds since 1970; `None` also if another client wrote the leadership.
    pub since_ms: Option<u64>,
}

impl Ranking {
    /// The election whose keys begin with `prefix`; other `keys` are ignored.
    #[must_use]
    pub fn of<'k>(prefix: &[u8], keys: impl IntoIterator<Item = &'k KeyValue>) -> Self {
        let (candidates, record) = (below(prefix, CANDIDATES), below(prefix, LEADER));
        let (mut line, mut leadership) = (Vec::new(), None);
        for kv in keys {
            if kv.key == record {
                leadership = Some(kv);
            } else if kv.lease.is_some() && kv.key == contender_key(&candidates, kv.lease) {
                line.push(kv.clone());
            }
        }
        line.sort_by_cached_key(|kv| {
            (Reverse(Candidate::read(&kv.value).priority), kv.create_revision, kv.key.clone())
        });
        let leader = leadership.and_then(|led| Some((line.iter().position(|kv| kv.lease == led.lease)?, led)));
        let Some((at, led)) = leader else { return Self { line, ..Self::default() } };
        line[..=at].rotate_right(1);
        Self { line, term: Some(led.mod_revision), since_ms: led_since(&led.value) }
    }
}

/// Prefix of the keys of the election whose leadership `key` is, if it is one.
#[must_use]
pub fn election_led(key: &Bytes) -> Option<Bytes> {
    let name = key.strip_suffix(LEADER)?.strip_suffix(b"/")?;
    let begin = name.iter().rposition(|byte| *byte == b'/')?;
    name[..=begin].ends_with(ELECTIONS).then(|| key.slice(..=name.len()))
}

/// The value of a leadership: its session, and its beginning in milliseconds since 1970.
#[must_use]
pub fn leadership(lease: LeaseId, since_ms: u64) -> Bytes {
    format!("{:x} {since_ms}", lease.get()).into()
}

fn led_since(leadership: &[u8]) -> Option<u64> {
    std::str::from_utf8(leadership).ok()?.split_once(' ')?.1.parse().ok()
}

/// Makes `next` the leader, or none. The recipe acts as a member here, because a leaving client may not write for
/// another session.
fn seat<L: Ledger>(ledger: &mut L, prefix: &Bytes, next: Option<LeaseId>) -> Result<(), L::Fault> {
    let (key, now) = (below(prefix, LEADER), ledger.time_ms());
    ledger.as_member(|ledger| match next {
        Some(lease) => ledger.put(key, leadership(lease, now), lease),
        None => ledger.delete(&key),
    })
}

/// Makes a session a candidate, or changes the value of its candidacy. A leader stays the leader, whatever its new
/// priority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nominate {
    /// Prefix of the keys of the election; not empty.
    pub prefix: Bytes,
    /// The session.
    pub session: Session,
    /// Its value: [`Candidate::write`].
    pub value: Bytes,
}

wire!(Nominate { prefix, session, value });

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
        let (key, lease) = (self.key(), self.session.lease());
        ledger.permit_to_take_part(&key)?;
        let mut keys = ledger.range(&self.prefix)?;
        let before = keys.iter().position(|kv| kv.key == key).map(|at| keys.swap_remove(at));
        let is_new = before.is_none();
        let why_not = match &before {
            None => absent(&self.session, ledger),
            Some(_) => ledger.lease_ttl(lease).is_none().then_some(NoSession::Expired),
        };
        if let Some(absent) = why_not {
            return Ok(NominateOutcome::NoSession(absent));
        }
        // As with every place, the first repeated request rewrites it.
        let is_settled = |kv: &KeyValue| kv.version > 1 && kv.lease == lease && kv.value == self.value;
        let candidate = match before {
            Some(kv) if is_settled(&kv) => kv,
            before => {
                if is_new {
                    self.session.open_for(&key, ledger)?;
                }
                write(ledger, before.as_ref(), key, self.value.clone(), lease)?
            }
        };
        keys.push(candidate.clone());
        let Ranking { line, term, .. } = Ranking::of(&self.prefix, &keys);
        let term = match term {
            Some(term) => term,
            None => {
                seat(ledger, &self.prefix, Some(line[0].lease))?;
                ledger.revision()
            }
        };
        let ahead = line.iter().position(|kv| kv.lease == lease).expect("it is one of them");
        let leader = line[0].clone();
        Ok(NominateOutcome::Ranked(Box::new(Rank { candidate, is_new, ahead, leader, term })))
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

wire!(StepDown { prefix, lease, term, successor });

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
        RequiredPermission::of(Owner::Session(self.lease))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<StepDownOutcome, L::Fault> {
        let Ranking { line, term, .. } = Ranking::of(&self.prefix, &ledger.range(&self.prefix)?);
        let Some(at) = line.iter().position(|kv| kv.lease == self.lease) else {
            return Ok(StepDownOutcome::NotStanding);
        };
        let leads = at == 0 && term.is_some();
        let needs_to = self.term.is_some() || self.successor.is_some();
        if needs_to && !(leads && self.term.is_none_or(|meant| term == Some(meant))) {
            return Ok(StepDownOutcome::NotLeader { term });
        }
        let mut others = line.iter().map(|kv| kv.lease).filter(|lease| *lease != self.lease);
        let next = match self.successor {
            Some(successor) => others.find(|lease| *lease == successor),
            None => others.next(),
        };
        if self.successor.is_some() && next.is_none() {
            return Ok(StepDownOutcome::NoSuccessor);
        }
        ledger.delete(&line[at].key)?;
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
        let Ranking { line, term, .. } = Ranking::of(&self.prefix, &ledger.range(&self.prefix)?);
        match line.first() {
            Some(next) if term.is_none() => seat(ledger, &self.prefix, Some(next.lease)),
            Some(_) | None => Ok(()),
        }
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

wire!(Announce { leadership, term, value });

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
    /// The announcement of the leader in this term, for the election whose keys begin with `prefix`.
    #[must_use]
    pub fn new(prefix: &[u8], term: Revision, value: Bytes) -> Self {
        Self { leadership: below(prefix, LEADER), term, value }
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
        let Ranking { line, term, .. } = Ranking::of(&prefix, &ledger.range(&prefix)?);
        let Some(leader) = line.first().filter(|_| term == Some(self.term)) else {
            return Ok(AnnounceOutcome::NotLeader { term });
        };
        let priority = Candidate::read(&leader.value).priority;
        let value = Candidate { priority, ..Candidate::read(&self.value) }.write();
        let leader = write(ledger, Some(leader), leader.key.clone(), value, leader.lease)?;
        Ok(AnnounceOutcome::Announced { leader })
    }
}

fn check_prefix(prefix: &Bytes) -> Result<(), Invalid> {
    if prefix.is_empty() { Err(Invalid::EmptyPrefix) } else { check_key(&below(prefix, LEADER)) }
}
