//! Implements a first-in, first-out work queue. A message is delivered to one consumer at a time,
//! and stays in flight until that consumer settles it.
//!
//! ```text
//! <messages><id>   the raw message; the key's version is the number of attempts plus one
//! <holds><id>      blocks delivery; attached to the lease of the consumer that has the message,
//!                  or to a lease that expires when the message's delay is over
//! <unhandled><id>  marks that no handler saw the last delivery, so the next delivery doesn't count
//!                  as a new attempt
//! <dead><id>       a message in the dead-letter queue, which is a separate queue
//! ```
//!
//! Taking a message starts a delivery. If the consumer's lease ends, the hold is deleted and the
//! message becomes available again. Each delivery is identified by a token, which is the hold's
//! create revision, so a consumer can't settle a message once its delivery is over. All timing is
//! done with leases, which means that the log alone determines whether a message is available.
//!
//! If a message has been delivered the maximum number of times without being settled, we move it to
//! the dead-letter queue the next time it comes up for delivery.
//!
//! Message keys are compatible with etcd's queue recipe. That recipe's consumers take a message by
//! deleting it, so they get at-most-once delivery.

use bytes::Bytes;
use model::{KeyRange, KeyValue, LeaseId, Revision, wire};

use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::keys::{NoSession, absent, below, write};
use crate::numbers;
use crate::permission::{Owner, RequiredPermission};
use crate::session::{OpenSession, Session, check_lease};
use crate::stored_outcome::StoresOutcome;
use crate::{Ledger, Resource, ResourceKind};

/// The queue size at which [`Send`] is rejected. Each full KiB of a message counts as one extra
/// message.
///
/// This limit affects the outcome of log entries, so changing it requires a new cluster version.
pub const MESSAGES_MAX: u64 = 100_000;

/// The maximum number of dead letters that one command moves. The next command picks up the rest.
const DEAD_AT_ONCE: usize = 16;

/// A command stops moving dead letters once it has moved this many bytes. The next command picks up
/// the rest.
const DEAD_BYTES_AT_ONCE: usize = 1024 * 1024;

/// The value that marks a hold as a delay. It's no larger than the value stored for a delivery, so
/// a consumer can return a message to the queue even when the namespace has reached its quota.
const DELAY: &[u8] = b"-";

/// The longest backoff after a failed delivery.
const BACKOFF_SECONDS_MAX: i64 = 300;

/// The suffix added to a queue's name to form the name of its dead-letter queue.
pub const DEAD_SUFFIX: &str = ".dead";

/// The directory in a queue's metadata where holds are stored.
pub const HOLDS: &str = "holds/";

/// The directory in a queue's metadata that holds the marks for unhandled messages.
pub const UNHANDLED: &str = "unhandled/";

/// The keys and key prefixes that make up a queue.
#[derive(Clone, Debug)]
pub struct QueueKeys {
    /// The key prefix for messages.
    pub messages: Bytes,
    /// The key prefix for holds.
    pub holds: Bytes,
    /// The key prefix for dead letters.
    pub dead: Bytes,
    /// The key prefix for the marks on unhandled messages.
    pub unhandled: Bytes,
    /// The key that stores the maximum number of deliveries per message.
    pub attempts_max: Bytes,
}

impl QueueKeys {
    /// Returns the keys for `queue`.
    #[must_use]
    pub fn new(queue: &Resource) -> Self {
        let meta = queue.meta();
        Self {
            messages: queue.prefix(),
            holds: [&meta[..], HOLDS.as_bytes()].concat().into(),
            unhandled: [&meta[..], UNHANDLED.as_bytes()].concat().into(),
            dead: (queue.etcd_name() + DEAD_SUFFIX + "/").into(),
            attempts_max: [&meta[..], b"max_attempts"].concat().into(),
        }
    }

    /// Returns the key of the message with this ID.
    #[must_use]
    pub fn message(&self, id: &str) -> Bytes {
        [&self.messages[..], id.as_bytes()].concat().into()
    }

    /// Returns the key of the hold on the message with this ID.
    #[must_use]
    pub fn hold(&self, id: &str) -> Bytes {
        [&self.holds[..], id.as_bytes()].concat().into()
    }

    /// Returns the key that marks the message with this ID as unhandled.
    #[must_use]
    pub fn mark(&self, id: &str) -> Bytes {
        [&self.unhandled[..], id.as_bytes()].concat().into()
    }
}

/// Adds a message to the back of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Send {
    /// The key prefix for messages. Must not be empty.
    pub messages: Bytes,
    /// The key prefix for holds. Must not be empty.
    pub holds: Bytes,
    /// The message body.
    pub value: Bytes,
    /// An optional lease that delays the message. The message becomes available when the lease
    /// expires.
    pub delay: Option<OpenSession>,
}

wire!(Send {
    messages,
    holds,
    value,
    delay
});

/// Takes the oldest available message from a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Take {
    /// The key prefix for messages. Must not be empty.
    pub messages: Bytes,
    /// The key prefix for holds. Must not be empty.
    pub holds: Bytes,
    /// The key prefix for dead letters. Must not be empty.
    pub dead: Bytes,
    /// The key that stores the maximum number of deliveries per message. If the key doesn't exist,
    /// the queue has no limit.
    pub attempts_max: Bytes,
    /// The consumer's own limit on deliveries. If the queue also has a limit, the lower one
    /// applies.
    pub consumer_attempts_max: Option<u32>,
    /// The key prefix for the marks left by [`Verdict::Unhandled`]. Must not be empty.
    pub unhandled: Bytes,
    /// The consumer's session, which may be a lease granted just for this delivery. The delivery
    /// lasts as long as the session does.
    pub session: Session,
}

wire!(Take {
    messages,
    holds,
    dead,
    attempts_max,
    consumer_attempts_max,
    unhandled,
    session
});

/// Ends a delivery with the consumer's verdict on the message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settle {
    /// The message's key.
    pub message: Bytes,
    /// The hold's key.
    pub hold: Bytes,
    /// The token that identifies the delivery, which is the hold's create revision.
    pub token: Revision,
    /// What to do with the message.
    pub verdict: Verdict,
}

wire!(Settle {
    message,
    hold,
    token,
    verdict
});

/// A consumer's decision about a message it has taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The message was processed and should be deleted.
    Done,
    /// The message should become available again, either immediately or when its own delay lease
    /// expires.
    Return {
        /// The lease that delays the message, or `None` to make it available immediately.
        delay: Option<OpenSession>,
    },
    /// The message never reached a handler and should become available immediately. The delivery
    /// doesn't count as an attempt unless the store is full.
    Unhandled {
        /// The key for this message's mark, under [`Take::unhandled`].
        mark: Bytes,
    },
    /// The handler failed. The message becomes available again after a backoff that doubles with
    /// each attempt, or immediately if the store is full.
    Failed {
        /// An unused ID for the backoff lease.
        lease: LeaseId,
    },
}

wire! {
    Verdict: 0 => Done,
    1 delay => Return { delay },
    2 mark => Unhandled { mark },
    3 lease => Failed { lease }
}

/// The result of sending a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendOutcome {
    /// The message was added to the queue under this key.
    Sent(Bytes),
    /// The queue has reached [`MESSAGES_MAX`]. Nothing was written.
    Full,
}

/// The result of trying to take a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TakeOutcome {
    /// A message was delivered to the consumer.
    Taken {
        /// The delivered message.
        message: KeyValue,
        /// The hold on the message. Its create revision is the delivery token.
        hold: KeyValue,
        /// How many times the message has been delivered, including this time.
        attempt: u64,
    },
    /// No message was available to deliver.
    Empty {
        /// Whether it's worth trying again, because there may be a message behind the dead letters
        /// that this command just moved.
        try_again: bool,
    },
    /// The session can't participate. Nothing was written.
    NoSession(NoSession),
    /// The request is a retry, and the delivery from the original request is over because the
    /// message was settled or the lease ended.
    Over,
}

/// The result of settling a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettleOutcome {
    /// The verdict was applied.
    Settled,
    /// The delivery is over because it was already settled or its lease ended. Nothing was written.
    Lost,
}

/// Returns whether a hold with this value is a delay rather than a delivery.
#[must_use]
pub fn is_delay(value: &[u8]) -> bool {
    value == DELAY
}

fn check_prefixes(prefixes: &[&Bytes]) -> Result<(), Invalid> {
    for (at, prefix) in prefixes.iter().enumerate() {
        if prefix.is_empty() {
            return Err(Invalid::EmptyPrefix);
        }
        let nests = |other: &&Bytes| other.starts_with(prefix) || prefix.starts_with(other);
        if prefixes[at + 1..].iter().any(nests) {
            return Err(Invalid::RecordContends);
        }
        check_key(&below(prefix, &[b'0'; ID_BYTES]))?;
    }
    Ok(())
}

pub(crate) const ID_BYTES: usize = 16;

/// Returns the ID for a message sent at `revision`. Using the revision keeps IDs in the order the
/// messages were sent.
pub(crate) fn id(revision: Revision) -> String {
    format!("{:016}", revision.get())
}

fn delay_is_plain(delay: Option<&OpenSession>) -> Result<(), Invalid> {
    match delay {
        Some(OpenSession {
            record: Some(_), ..
        }) => Err(Invalid::RecordContends),
        Some(lease) => lease.check(),
        None => Ok(()),
    }
}

/// Holds a message back for `seconds`. The caller must have checked that `lease` doesn't already
/// exist.
fn start_delay<L: Ledger>(
    ledger: &mut L,
    hold: Bytes,
    lease: LeaseId,
    seconds: i64,
) -> Result<(), L::Fault> {
    ledger.grant_lease(lease, seconds, Some(&hold));
    ledger.mark_as_timer(lease);
    ledger.put(hold, Bytes::from_static(DELAY), lease)
}

/// Returns how long to wait after a message's most recent attempt: 1 second, then 2, then 4, and so
/// on.
fn backoff_seconds(message: &KeyValue) -> i64 {
    let doublings = u32::try_from(times_taken(message).saturating_sub(1)).unwrap_or(u32::MAX);
    2_i64.saturating_pow(doublings).min(BACKOFF_SECONDS_MAX)
}

impl Send {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Measures(&self.messages, MESSAGES_MAX),
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::Metadata(ResourceKind::Queues, &self.holds),
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_prefixes(&[&self.messages, &self.holds])?;
        delay_is_plain(self.delay.as_ref())
    }

    /// Adds the message to the queue. If the delay lease already exists, the message isn't delayed.
    /// That shouldn't happen, since the ID was picked for this message.
    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<SendOutcome, L::Fault> {
        let id = id(ledger.revision());
        let key = below(&self.messages, id.as_bytes());
        let before = ledger.get(&key)?;
        if ledger.has_reached(&self.messages, MESSAGES_MAX)? {
            ledger.permit_participation(&key)?;
            return Ok(SendOutcome::Full);
        }
        let delay = self
            .delay
            .as_ref()
            .filter(|delay| ledger.lease_ttl(delay.lease).is_none());
        if let Some(delay) = delay {
            let hold = below(&self.holds, id.as_bytes());
            start_delay(ledger, hold, delay.lease, delay.ttl)?;
        }
        write(
            ledger,
            before.as_ref(),
            key,
            self.value.clone(),
            LeaseId::NONE,
        )
        .map(|message| SendOutcome::Sent(message.key))
    }
}

impl StoresOutcome for Send {
    type Outcome = SendOutcome;
    type Stored = Bytes;

    fn store(outcome: &SendOutcome) -> Option<Bytes> {
        match outcome {
            SendOutcome::Sent(message) => Some(message.clone()),
            SendOutcome::Full => None,
        }
    }

    fn restore<L: Ledger>(message: Bytes, _: &L) -> Result<SendOutcome, L::Fault> {
        Ok(SendOutcome::Sent(message))
    }

    fn fits(&self, message: &Bytes) -> bool {
        message.starts_with(&self.messages)
    }

    fn lease(&self) -> Option<LeaseId> {
        self.delay.as_ref().map(|delay| delay.lease)
    }
}

impl Take {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: vec![
                KeyRange::prefix(self.messages.clone()),
                KeyRange::prefix(self.holds.clone()),
            ],
            wait_queues: Vec::new(),
            records: Records::Metadata(ResourceKind::Queues, &self.holds),
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let prefixes = [&self.messages, &self.holds, &self.dead, &self.unhandled];
        check_prefixes(&prefixes)?;
        let is_inside = |key: &Bytes| prefixes.iter().any(|at| key.starts_with(at));
        if is_inside(&self.attempts_max) {
            return Err(Invalid::RecordContends);
        }
        if self.session.new_record().is_some_and(is_inside) {
            return Err(Invalid::RecordContends);
        }
        check_key(&self.attempts_max)?;
        self.session.check()
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::to_participate(&self.session)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<TakeOutcome, L::Fault> {
        if let Some(absent) = absent(&self.session, ledger) {
            return Ok(TakeOutcome::NoSession(absent));
        }
        let attempts_max = self.attempts_max(ledger)?;
        let mut dead = Vec::new();
        let mut taken = None;
        let open_messages = self.open_messages(ledger)?;
        let mut may_be_more = open_messages.len() > DEAD_AT_ONCE;
        let mut dead_bytes = 0;
        let id_of = |message: &KeyValue| message.key.slice(self.messages.len()..);
        for key in open_messages {
            if dead_bytes >= DEAD_BYTES_AT_ONCE {
                may_be_more = true;
                break;
            }
            let Some(message) = ledger.get(&key)? else {
                continue;
            };
            let mark = match times_taken(&message) {
                0 => None,
                _ => ledger.get(&below(&self.unhandled, &id_of(&message)))?,
            };
            if mark.is_some() || times_taken(&message) < attempts_max {
                taken = Some((message, mark));
                break;
            }
            dead_bytes += message.value.len();
            dead.push(message);
        }
        for letter in &dead {
            ledger.delete(&letter.key)?;
            ledger.put(
                below(&self.dead, &id_of(letter)),
                letter.value.clone(),
                LeaseId::NONE,
            )?;
        }
        let Some((before, mark)) = taken else {
            return Ok(TakeOutcome::Empty {
                try_again: may_be_more && !dead.is_empty(),
            });
        };
        let attempt = times_taken(&before) + u64::from(mark.is_none());
        let hold = below(&self.holds, &id_of(&before));
        self.session.open_for(&hold, ledger)?;
        let hold = write(
            ledger,
            None,
            hold,
            attempt.to_string().into(),
            self.session.lease(),
        )?;
        #[cfg(feature = "seeded-bugs")]
        let before = if model::seeded_bug("message that is lost with its consumer") {
            KeyValue {
                lease: hold.lease,
                ..before
            }
        } else {
            before
        };
        let message = if let Some(mark) = mark {
            ledger.delete(&mark.key)?;
            before
        } else {
            write(
                ledger,
                Some(&before),
                before.key.clone(),
                before.value.clone(),
                before.lease,
            )?
        };
        Ok(TakeOutcome::Taken {
            message,
            hold,
            attempt,
        })
    }

    fn attempts_max<L: Ledger>(&self, ledger: &L) -> Result<u64, L::Fault> {
        let setting = ledger
            .get(&self.attempts_max)?
            .and_then(|kv| numbers::read(&kv.value));
        let of_queue = setting.map_or(u64::MAX, |[attempts]| attempts);
        let of_consumer = self.consumer_attempts_max.map_or(u64::MAX, u64::from);
        Ok(of_queue.min(of_consumer).max(1))
    }

    /// Returns the keys of the oldest messages that have no hold, up to the number that one command
    /// can examine.
    fn open_messages<L: Ledger>(&self, ledger: &mut L) -> Result<Vec<Bytes>, L::Fault> {
        // Other clients can name messages however they like. We never deliver a message if its name
        // is too long to fit in the other keys derived from it.
        let fits = |name: &[u8]| {
            [&self.holds, &self.dead, &self.unhandled]
                .iter()
                .all(|at| check_key(&below(at, name)).is_ok())
        };
        let available = ledger
            .available_messages(&self.messages, &self.holds)?
            .iter();
        let open = available.filter(|message| fits(&message.key[self.messages.len()..]));
        Ok(open
            .take(DEAD_AT_ONCE + 1)
            .map(|message| message.key.clone())
            .collect())
    }
}

/// The stored outcome of taking a message. We don't copy the message body, since it can be read
/// from the message's key for as long as the delivery lasts.
pub(crate) struct StoredDelivery {
    message: Bytes,
    hold: Bytes,
    token: Revision,
    attempt: u64,
}

wire!(StoredDelivery {
    message,
    hold,
    token,
    attempt
});

impl StoresOutcome for Take {
    type Outcome = TakeOutcome;
    type Stored = StoredDelivery;

    fn store(outcome: &TakeOutcome) -> Option<StoredDelivery> {
        let TakeOutcome::Taken {
            message,
            hold,
            attempt,
        } = outcome
        else {
            return None;
        };
        Some(StoredDelivery {
            message: message.key.clone(),
            hold: hold.key.clone(),
            token: hold.create_revision,
            attempt: *attempt,
        })
    }

    fn restore<L: Ledger>(stored: StoredDelivery, ledger: &L) -> Result<TakeOutcome, L::Fault> {
        let hold = ledger
            .get(&stored.hold)?
            .filter(|hold| hold.create_revision == stored.token);
        Ok(match ledger.get(&stored.message)?.zip(hold) {
            Some((message, hold)) => TakeOutcome::Taken {
                message,
                hold,
                attempt: stored.attempt,
            },
            None => TakeOutcome::Over,
        })
    }

    fn fits(&self, stored: &StoredDelivery) -> bool {
        stored.message.starts_with(&self.messages) && stored.hold.starts_with(&self.holds)
    }

    fn lease(&self) -> Option<LeaseId> {
        Some(self.session.lease())
    }
}

/// Returns how many attempts a message has had. Each attempt rewrites the message's key, so its
/// version gives us the count.
pub(crate) fn times_taken(message: &KeyValue) -> u64 {
    u64::try_from(message.version - 1).unwrap_or(0)
}

impl Settle {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::Metadata(ResourceKind::Queues, &self.hold),
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_key(&self.message)?;
        check_key(&self.hold)?;
        if self.message == self.hold {
            return Err(Invalid::RecordContends);
        }
        match &self.verdict {
            Verdict::Done => Ok(()),
            Verdict::Unhandled { mark } if [&self.message, &self.hold].contains(&mark) => {
                Err(Invalid::RecordContends)
            }
            Verdict::Unhandled { mark } => check_key(mark),
            Verdict::Return { delay } => delay_is_plain(delay.as_ref()),
            Verdict::Failed { lease } => check_lease(*lease),
        }
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::new(Owner::OfKey(&self.hold))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<SettleOutcome, L::Fault> {
        let hold = ledger.get(&self.hold)?;
        let Some(hold) =
            hold.filter(|hold| hold.create_revision == self.token && hold.value != DELAY)
        else {
            return Ok(SettleOutcome::Lost);
        };
        match &self.verdict {
            Verdict::Done => {
                let is_there = ledger.get(&self.message)?.is_some();
                ledger.delete(&hold.key)?;
                if is_there {
                    ledger.delete(&self.message)?;
                }
            }
            Verdict::Return { delay: Some(delay) } if ledger.lease_ttl(delay.lease).is_none() => {
                start_delay(ledger, hold.key, delay.lease, delay.ttl)?;
            }
            Verdict::Failed { lease } => match ledger.get(&self.message)? {
                Some(message) if ledger.has_space() && ledger.lease_ttl(*lease).is_none() => {
                    start_delay(ledger, hold.key, *lease, backoff_seconds(&message))?;
                }
                Some(_) | None => ledger.delete(&hold.key)?,
            },
            Verdict::Return { .. } => ledger.delete(&hold.key)?,
            Verdict::Unhandled { mark } => {
                if ledger.has_space() && ledger.get(&self.message)?.is_some() {
                    ledger.put(mark.clone(), Bytes::new(), LeaseId::NONE)?;
                }
                ledger.delete(&hold.key)?;
            }
        }
        Ok(SettleOutcome::Settled)
    }
}
