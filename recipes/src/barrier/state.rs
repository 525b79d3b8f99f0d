//! Defines a barrier's state and the keys it's stored in.
//!
//! ```text
//! <prefix>barrier           "<count> <round>", plus a second line with the reason if aborted
//! <prefix>parties/<name>    the latest round that the party arrived in
//! <prefix>progress          the number of arrivals in the current round
//! ```
//!
//! Waiters watch the `barrier` key, which only changes when a round opens or the barrier is
//! aborted, so other arrivals don't wake anyone. If the barrier has a TTL, all of its keys share
//! one lease.

use bytes::Bytes;
use model::{KeyValue, LeaseId, Revision};
use percent_encoding::percent_decode;

use crate::keys::below;
use crate::names::escape;
use crate::numbers;

/// The maximum number of parties in a barrier. We need a limit because all the parties' keys are
/// deleted in one revision, which blocks other writes.
pub const PARTIES_MAX: u32 = 4_000;

/// The maximum length of an abort reason, in bytes.
pub const REASON_BYTES_MAX: usize = 1024;

/// Builds a barrier's keys from its prefix.
#[derive(Clone, Copy, Debug)]
pub struct BarrierKeys<'a>(pub &'a [u8]);

/// A barrier's state, as read from its `barrier` and `progress` keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Barrier {
    /// The number of parties, or zero if the barrier was aborted before anyone arrived.
    pub count: u64,
    /// The current round, starting from 1. All earlier rounds have opened.
    pub round: u64,
    /// The number of parties that have arrived in the current round.
    pub arrived: u64,
    /// The reason given by the first abort, if there was one.
    pub abort_reason: Option<String>,
    /// The revision at which the barrier was created, which distinguishes it from other barriers
    /// that have had the same name.
    pub create_revision: Revision,
    /// The lease shared by all of the barrier's keys, if it has a TTL.
    pub(super) lease: LeaseId,
}

/// An arrival that the barrier has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    /// This is the party's first arrival in this round.
    New,
    /// The party had already arrived in this round, which is the latest one it has reached.
    Repeated,
}

/// The reason a barrier request failed. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BarrierError {
    /// The barrier was aborted before the round opened. The string is the reason for the abort.
    Broken(String),
    /// The barrier already has all of its parties, and this party isn't one of them.
    Full(Barrier),
    /// The request has the wrong count or round.
    Mismatch {
        /// The barrier's actual count.
        count: u64,
        /// The barrier's current round.
        round: u64,
        /// The latest round that the party arrived in, or zero if it has never arrived.
        latest_round: u64,
    },
    /// The barrier being waited on has expired or been deleted.
    Gone,
    /// The ID for the new lease is already in use.
    LeaseConflict,
}

impl BarrierKeys<'_> {
    /// Returns the key that waiters watch.
    #[must_use]
    pub fn barrier(self) -> Bytes {
        below(self.0, b"barrier")
    }

    /// Returns the key that counts the arrivals in the current round.
    #[must_use]
    pub fn progress(self) -> Bytes {
        below(self.0, b"progress")
    }

    /// Returns the prefix of the parties' keys.
    #[must_use]
    pub fn parties(self) -> Bytes {
        below(self.0, b"parties/")
    }

    /// Returns the key of the party with this name.
    #[must_use]
    pub fn party(self, name: &str) -> Bytes {
        below(&self.parties(), escape(name).as_bytes())
    }
}

/// Extracts the unescaped name from a party's key.
#[must_use]
pub fn party_name(key: &[u8]) -> String {
    let name = key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    percent_decode(name).decode_utf8_lossy().into_owned()
}

impl Barrier {
    /// Parses a barrier from its two keys. If the `barrier` key has an unrecognized value, we treat
    /// the barrier as nonexistent.
    #[must_use]
    pub fn parse(barrier: Option<&KeyValue>, progress: Option<&KeyValue>) -> Option<Self> {
        let kv = barrier?;
        let mut lines = std::str::from_utf8(&kv.value).ok()?.splitn(2, '\n');
        let [count, round] = numbers::read(lines.next()?.as_bytes())?;
        let reason = lines.next();
        if reason.is_some_and(|reason| reason.len() > REASON_BYTES_MAX) {
            return None;
        }
        let mut barrier = Self {
            count,
            round,
            arrived: 0,
            abort_reason: reason.map(str::to_owned),
            create_revision: kv.create_revision,
            lease: kv.lease,
        };
        barrier.arrived = barrier.number_in(progress);
        Some(barrier)
    }

    /// Returns the number stored in a party's key or the `progress` key, or zero if the key doesn't
    /// exist.
    ///
    /// We ignore a key that's older than the barrier or isn't on the barrier's lease. Such a key
    /// was either forged or left behind when a client deleted part of an earlier barrier.
    #[must_use]
    pub fn number_in(&self, kv: Option<&KeyValue>) -> u64 {
        kv.filter(|kv| kv.mod_revision >= self.create_revision && kv.lease == self.lease)
            .and_then(|kv| numbers::read(&kv.value))
            .map_or(0, |[number]| number)
    }

    /// Returns whether `round` has opened.
    ///
    /// # Errors
    ///
    /// Returns [`BarrierError::Broken`] if the round will never open.
    pub fn is_open(&self, round: u64) -> Result<bool, BarrierError> {
        match &self.abort_reason {
            Some(reason) if round >= self.round => Err(BarrierError::Broken(reason.clone())),
            Some(_) | None => Ok(round < self.round),
        }
    }

    /// Returns whether a client that's waiting for `round` may proceed.
    ///
    /// A client that names no round is waiting for the barrier as a whole, so it needs round 1 to
    /// have opened and the barrier not to have been aborted since.
    ///
    /// # Errors
    ///
    /// Returns [`BarrierError::Broken`] if the client will never be able to proceed.
    pub fn is_passable(&self, round: Option<u64>) -> Result<bool, BarrierError> {
        match (round, &self.abort_reason) {
            (None, Some(reason)) => Err(BarrierError::Broken(reason.clone())),
            (round, _) => self.is_open(round.unwrap_or(1)),
        }
    }

    /// Decides whether to accept a party's arrival in `round`. `party` is the party's key.
    ///
    /// # Errors
    ///
    /// Returns an error for the first rule that the arrival violates. The caller should report it
    /// to the party.
    pub(super) fn admit(
        &self,
        count: u32,
        round: u64,
        party: Option<&KeyValue>,
    ) -> Result<Arrival, BarrierError> {
        self.is_open(round)?;
        let latest_round = self.number_in(party);
        if u64::from(count) != self.count {
            Err(self.mismatch(party))
        } else if latest_round == 0 && self.round > 1 {
            // The first round has opened, so `count` other parties have already arrived.
            Err(BarrierError::Full(self.clone()))
        } else if round == latest_round {
            Ok(Arrival::Repeated)
        } else if round == self.round {
            Ok(Arrival::New)
        } else {
            Err(self.mismatch(party))
        }
    }

    /// Builds an error that tells the party what the barrier expects.
    fn mismatch(&self, party: Option<&KeyValue>) -> BarrierError {
        BarrierError::Mismatch {
            count: self.count,
            round: self.round,
            latest_round: self.number_in(party),
        }
    }

    /// Returns the value to store in the `barrier` key.
    pub(super) fn value(&self) -> Bytes {
        let numbers = numbers::write([self.count, self.round]);
        match &self.abort_reason {
            Some(reason) => [&numbers[..], b"\n", reason.as_bytes()].concat().into(),
            None => numbers,
        }
    }
}
