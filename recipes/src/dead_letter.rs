//! Moves a dead letter back to its [queue](crate::queue) in one revision, so that the message is
//! never in both queues or in neither.

use bytes::Bytes;
use model::{LeaseId, wire};

use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::keys::below;
use crate::queue::{ID_BYTES, MESSAGES_MAX, Send, SendOutcome, is_delay};
use crate::stored_outcome::StoresOutcome;
use crate::{Ledger, ResourceKind};

/// Moves a dead letter to the back of a queue, where it has a new ID and no attempts.
///
/// Members from before cluster version 2 can't decode this command, so it must not be proposed
/// until then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryLetter {
    /// The dead letter's key.
    pub letter: Bytes,
    /// The key of the letter's hold in the dead-letter queue.
    pub hold: Bytes,
    /// The key that marks the letter as unhandled in the dead-letter queue.
    pub mark: Bytes,
    /// The key prefix for the original queue's messages. Must not be empty.
    pub messages: Bytes,
}

wire!(RetryLetter {
    letter,
    hold,
    mark,
    messages
});

/// The result of retrying a dead letter. Nothing is written unless the letter was moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RetryOutcome {
    /// The message is now in the original queue, under this key.
    Moved(Bytes),
    /// The letter doesn't exist.
    Gone,
    /// A consumer of the dead-letter queue has the letter.
    InFlight,
    /// The original queue has reached [`MESSAGES_MAX`].
    Full,
}

impl RetryLetter {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Measures(&self.messages, MESSAGES_MAX),
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::Metadata(ResourceKind::Queues, &self.hold),
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        if self.messages.is_empty() {
            return Err(Invalid::EmptyPrefix);
        }
        check_key(&below(&self.messages, &[b'0'; ID_BYTES]))?;
        let keys = [&self.letter, &self.hold, &self.mark];
        for (at, key) in keys.iter().enumerate() {
            check_key(key)?;
            if key.starts_with(&self.messages) || keys[..at].contains(key) {
                return Err(Invalid::RecordContends);
            }
        }
        Ok(())
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<RetryOutcome, L::Fault> {
        // A client that may only use one of the queues is denied whether or not the letter exists.
        ledger.permit_participation(&self.letter)?;
        ledger.permit_participation(&self.messages)?;
        let Some(letter) = ledger.get(&self.letter)? else {
            return Ok(RetryOutcome::Gone);
        };
        let hold = ledger.get(&self.hold)?;
        if hold.as_ref().is_some_and(|hold| !is_delay(&hold.value)) {
            return Ok(RetryOutcome::InFlight);
        }
        let mark = ledger.get(&self.mark)?;
        let send = Send {
            messages: self.messages.clone(),
            holds: Bytes::new(),
            value: letter.value.clone(),
            delay: None,
        };
        let SendOutcome::Sent(message) = send.apply(ledger)? else {
            return Ok(RetryOutcome::Full);
        };
        for kv in [Some(letter), hold, mark].into_iter().flatten() {
            ledger.delete(&kv.key)?;
        }
        Ok(RetryOutcome::Moved(message))
    }
}

impl StoresOutcome for RetryLetter {
    type Outcome = RetryOutcome;
    type Stored = Bytes;

    fn store(outcome: &RetryOutcome) -> Option<Bytes> {
        match outcome {
            RetryOutcome::Moved(message) => Some(message.clone()),
            RetryOutcome::Gone | RetryOutcome::InFlight | RetryOutcome::Full => None,
        }
    }

    fn restore<L: Ledger>(message: Bytes, _: &L) -> Result<RetryOutcome, L::Fault> {
        Ok(RetryOutcome::Moved(message))
    }

    fn fits(&self, message: &Bytes) -> bool {
        message.starts_with(&self.messages)
    }

    fn lease(&self) -> Option<LeaseId> {
        None
    }
}
