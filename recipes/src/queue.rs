//! The work queue: messages in order of arrival. Each is in flight to one consumer until that
//! consumer settles it.
//!
//! ```text
//! <messages><id>   a message, raw; its version is one more than the number of its attempts
//! <holds><id>      prevents a delivery: on the lease of the consumer that has the message, or of a delay that has not passed
//! <unhandled><id>  no handler saw the last delivery, so the next one repeats its attempt
//! <dead><id>       a message of another queue, that of dead letters
//! ```
//!
//! - Taking a message delivers it. When the consumer's lease ends, the hold is deleted, and the
//!   message can be taken again.
//! - A delivery has a token, the create revision of its hold. A consumer whose delivery is over
//!   cannot settle the message any more.
//! - All times are those of leases, so the log alone decides when a message can be taken.
//! - A message that was taken as often as the queue allows, and never settled, becomes a dead
//!   letter when it would be taken again.
//!
//! The keys of messages are those of etcd's recipe. Its consumers take a message by deleting it, so
//! they process it at most once.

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

/// Number of messages at which a queue refuses a [`Send`]. Each full KiB of a message counts as
/// another one. It decides the outcome of log entries, so a change needs a new cluster version.
pub const MESSAGES_MAX: u64 = 100_000;

/// Maximum number of dead letters that one command moves; the next command continues.
const DEAD_AT_ONCE: usize = 16;

/// Size in bytes of the dead letters after which a command moves no further one; the next command
/// continues.
const DEAD_BYTES_AT_ONCE: usize = 1024 * 1024;

/// Value of a hold that is a delay. It is no longer than that of a delivery, so a namespace that
/// has reached its quota can still return a message.
const DELAY: &[u8] = b"-";

/// Longest backoff after a failed delivery, in seconds.
const BACKOFF_SECONDS_MAX: i64 = 300;

/// Ending of the name of a queue of dead letters.
pub const DEAD_SUFFIX: &str = ".dead";

/// Folder of the holds in a queue's metadata.
pub const HOLDS: &str = "holds/";

/// Folder of the marks of unhandled messages in a queue's metadata.
pub const UNHANDLED: &str = "unhandled/";

/// Keys and prefixes of the parts of a queue.
#[derive(Clone, Debug)]
pub struct QueueKeys {
    /// Prefix of the messages.
    pub messages: Bytes,
    /// Prefix of the holds.
    pub holds: Bytes,
    /// Prefix of the dead letters.
    pub dead: Bytes,
    /// Prefix of the marks of unhandled messages.
    pub unhandled: Bytes,
    /// Key of the maximum number of deliveries.
    pub attempts_max: Bytes,
}

impl QueueKeys {
    /// The keys of this queue.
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

    /// Key of the message with this id.
    #[must_use]
    pub fn message(&self, id: &str) -> Bytes {
        [&self.messages[..], id.as_bytes()].concat().into()
    }

    /// Key of the hold of the message with this id.
    #[must_use]
    pub fn hold(&self, id: &str) -> Bytes {
        [&self.holds[..], id.as_bytes()].concat().into()
    }
}

/// Adds a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Send {
    /// Prefix of the keys of messages; not empty.
    pub messages: Bytes,
    /// Prefix of the keys of holds; not empty.
    pub holds: Bytes,
    /// The message.
    pub value: Bytes,
    /// A lease for the delay: the message can be taken after its end.
    pub delay: Option<OpenSession>,
}

wire!(Send {
    messages,
    holds,
    value,
    delay
});

/// Takes the oldest available message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Take {
    /// Prefix of the keys of messages; not empty.
    pub messages: Bytes,
    /// Prefix of the keys of holds; not empty.
    pub holds: Bytes,
    /// Prefix of the keys of dead letters; not empty.
    pub dead: Bytes,
    /// Key with the maximum number of deliveries of a message; without it there is no limit.
    pub attempts_max: Bytes,
    /// The consumer's own maximum. The lower of the two applies.
    pub consumer_attempts_max: Option<u32>,
    /// Prefix of the marks of [`Verdict::Unhandled`]; not empty.
    pub unhandled: Bytes,
    /// The consumer: the delivery lasts as long as this session, which may be a lease for this one
    /// delivery.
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

/// Settles an in-flight message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settle {
    /// The message's key.
    pub message: Bytes,
    /// The hold's key.
    pub hold: Bytes,
    /// The delivery: create revision of the hold.
    pub token: Revision,
    /// The result.
    pub verdict: Verdict,
}

wire!(Settle {
    message,
    hold,
    token,
    verdict
});

/// Result of processing a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It was processed, and is deleted.
    Done,
    /// It becomes available again: at once, or after the end of a lease of its own.
    Return {
        /// That lease.
        delay: Option<OpenSession>,
    },
    /// No handler saw it. It becomes available at once, and the delivery costs no attempt, unless
    /// the store is full.
    Unhandled {
        /// The message's key below [`Take::unhandled`].
        mark: Bytes,
    },
    /// Its handler has failed. It becomes available after a backoff that doubles with each attempt,
    /// or at once if the store is full.
    Failed {
        /// An unused id for the lease of the backoff.
        lease: LeaseId,
    },
}

wire! {
    Verdict: 0 => Done,
    1 delay => Return { delay },
    2 mark => Unhandled { mark },
    3 lease => Failed { lease }
}

/// Outcome of [`Send`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendOutcome {
    /// The message is in the queue, under this key.
    Sent(Bytes),
    /// The queue has [`MESSAGES_MAX`] messages. Nothing was written.
    Full,
}

/// Outcome of [`Take`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TakeOutcome {
    /// A message is in flight.
    Taken {
        /// The message.
        message: KeyValue,
        /// The hold: its create revision is the delivery's token.
        hold: KeyValue,
        /// Number of the message's deliveries, this one included.
        attempt: u64,
    },
    /// No message is available.
    Empty {
        /// Whether a retry may find one, behind the dead letters that were moved.
        try_again: bool,
    },
    /// The session cannot take part. Nothing was written.
    NoSession(NoSession),
    /// This request was executed before with a message whose delivery is over: it was settled, or
    /// the lease has ended.
    Over,
}

/// Outcome of [`Settle`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettleOutcome {
    /// The message is settled.
    Settled,
    /// The delivery is over: it was settled before, or its lease has ended. Nothing was written.
    Lost,
}

/// Whether the value of a hold marks a delay, not a delivery.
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

/// Length of an id.
pub(crate) const ID_BYTES: usize = 16;

/// The id of a message is the revision of its arrival, so ids are in order.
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

/// Keeps a message back for `seconds`. The caller has checked that the lease does not exist.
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

/// The backoff after the last attempt of a message: 1, 2, 4 seconds and so on.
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

    /// A lease that exists already causes no delay: the id was chosen for this message, so it
    /// should be unused.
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

    /// The oldest messages without a hold, as many as one command examines.
    fn open_messages<L: Ledger>(&self, ledger: &mut L) -> Result<Vec<Bytes>, L::Fault> {
        // Another client may have given its message any name. One that is too long for the other
        // keys is never taken.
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

/// A message that was taken. Its content is not copied: while the delivery lasts, its key has it.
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

/// The number of a message's attempts: each one rewrites it.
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
