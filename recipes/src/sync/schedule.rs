//! The schedule: at certain times, a message is put into a queue of the same namespace.
//!
//! ```text
//! /<namespace>/schedules/<name>              the schedule with its next time: JSON
//! /_timers/<namespace>/schedules/<name>      {"until_ms":1797562800000,"queue":"jobs"}, where the leader finds it
//! ```
//!
//! - Recipes have no clock. The leader proposes that the schedule was due at a time, and names its
//!   next time. The command has an effect only if the time is the recorded one, so each time comes
//!   once, even if the leader changes.
//! - At most one message is open. While the last one is in the queue or in flight, further ones are
//!   skipped and counted.
//! - Only a client that may send to the queue can set the schedule. The queue is in the same
//!   namespace. Other clients can rewrite the schedule but not its timer, so a schedule stops if it
//!   names another queue than its timer.

use bytes::Bytes;
use model::{KeyRange, KeyValue, LeaseId, wire};
use serde::{Deserialize, Serialize};

use super::keys::below;
use super::work_queue::{ID_BYTES, id};
use crate::config::timer_key;
use crate::invalid::{Invalid, check_key};
use crate::{Ledger, RecordBound};

/// A schedule with its state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Its times, as five cron fields; not interpreted here.
    pub cron: String,
    /// The time zone of these times.
    pub time_zone: String,
    /// The name of the queue.
    pub queue: String,
    /// Whether it is paused.
    pub paused: bool,
    /// Its next time in milliseconds since 1970; `None` while it is paused.
    pub next_at_ms: Option<u64>,
    /// Time of the last message.
    pub last_at_ms: Option<u64>,
    /// Number of messages that were skipped because the previous one was still open.
    pub skipped: u64,
    /// The id of the last message.
    pub message: Option<String>,
}

/// The timer of an active schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleTimer {
    /// Its next time in milliseconds since 1970.
    pub until_ms: u64,
    /// The queue to which the client that set the schedule could send.
    queue: String,
}

/// Definition of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleSpec {
    /// See [`Schedule`].
    pub cron: String,
    /// See [`Schedule`].
    pub time_zone: String,
    /// See [`Schedule`].
    pub queue: String,
    /// `None` keeps the present state.
    pub paused: Option<bool>,
    /// Its next time in milliseconds since 1970. An active schedule with the same definition keeps
    /// the recorded one.
    pub next_at_ms: u64,
}

wire!(ScheduleSpec {
    cron,
    time_zone,
    queue,
    paused,
    next_at_ms
});

/// Creates, changes or deletes a schedule. An open message stays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetSchedule {
    /// Its key.
    pub key: Bytes,
    /// `None` deletes it.
    pub spec: Option<ScheduleSpec>,
}

wire!(SetSchedule { key, spec });

/// Records that a schedule was due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tick {
    /// The key of the schedule.
    pub key: Bytes,
    /// The time that has passed, in milliseconds since 1970.
    pub due_ms: u64,
    /// The next time; `None` if there is none.
    pub next_ms: Option<u64>,
    /// The message.
    pub value: Bytes,
}

wire!(Tick {
    key,
    due_ms,
    next_ms,
    value
});

/// Outcome of [`SetSchedule`] and [`Tick`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleOutcome {
    /// The present schedule; `None` if it does not exist.
    pub schedule: Option<Schedule>,
    /// Whether this command created it.
    pub is_new: bool,
}

impl Schedule {
    /// The schedule in the value of its key; `None` for foreign values.
    #[must_use]
    pub fn read(value: &[u8]) -> Option<Self> {
        RecordBound::SMALL.read(value)
    }

    fn write(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("a schedule is texts and numbers")
            .into()
    }
}

impl ScheduleTimer {
    /// The timer in the value of its key; `None` for foreign values.
    #[must_use]
    pub fn read(value: &[u8]) -> Option<Self> {
        RecordBound::SMALL.read(value)
    }

    fn write(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("a timer is a number and a text")
            .into()
    }
}

/// Prefix of the keys of all queues in the schedule's namespace; `None` if its key is invalid.
fn queues(schedule: &[u8]) -> Option<String> {
    let (folder, name) = std::str::from_utf8(schedule).ok()?.rsplit_once('/')?;
    let namespace = folder.strip_suffix("/schedules")?.strip_prefix('/')?;
    (is_name(namespace) && is_name(name)).then(|| format!("/{namespace}/queues/"))
}

/// Prefix of the keys of messages in a queue of the schedule's namespace; `None` if the names are
/// invalid.
fn messages(schedule: &[u8], queue: &str) -> Option<Bytes> {
    let queues = queues(schedule)?;
    is_name(queue).then(|| format!("{queues}{queue}/").into())
}

fn is_name(part: &str) -> bool {
    !part.is_empty() && !part.contains('/')
}

/// The timer of a schedule.
fn timer<L: Ledger>(ledger: &mut L, key: &[u8]) -> Result<Option<KeyValue>, L::Fault> {
    ledger.as_member(|ledger| ledger.get(&timer_key(key)))
}

/// Makes the timer, which was `before`, run until the next time of `schedule`.
fn set_timer<L: Ledger>(
    ledger: &mut L,
    key: &[u8],
    before: Option<&KeyValue>,
    schedule: Option<&Schedule>,
) -> Result<(), L::Fault> {
    let wanted = schedule.and_then(|schedule| {
        Some(
            ScheduleTimer {
                until_ms: schedule.next_at_ms?,
                queue: schedule.queue.clone(),
            }
            .write(),
        )
    });
    if wanted.as_ref() == before.map(|kv| &kv.value) {
        return Ok(());
    }
    ledger.as_member(|ledger| match wanted {
        Some(value) => ledger.put(timer_key(key), value, LeaseId::NONE),
        None => ledger.delete(&timer_key(key)),
    })
}

impl SetSchedule {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let queue = self.spec.as_ref().map_or("any", |spec| spec.queue.as_str());
        let messages = messages(&self.key, queue).ok_or(Invalid::BadName)?;
        check_key(&below(&messages, &[b'0'; ID_BYTES]))?;
        check_key(&timer_key(&self.key))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<ScheduleOutcome, L::Fault> {
        let timer = timer(ledger, &self.key)?;
        let before = ledger.get(&self.key)?;
        let Some(spec) = self.spec.clone() else {
            if before.is_some() {
                ledger.delete(&self.key)?;
            }
            set_timer(ledger, &self.key, timer.as_ref(), None)?;
            return Ok(ScheduleOutcome {
                schedule: None,
                is_new: false,
            });
        };
        let known = before.and_then(|kv| Schedule::read(&kv.value));
        let ScheduleSpec {
            cron,
            time_zone,
            queue,
            paused,
            next_at_ms,
        } = spec;
        if let Some(messages) = messages(&self.key, &queue) {
            ledger.permit_to_take_part(&below(&messages, &[b'0'; ID_BYTES]))?;
        }
        let was = known.clone().unwrap_or_default();
        let is_on_time = was.cron == cron && was.time_zone == time_zone;
        let next_at_ms = was.next_at_ms.filter(|_| is_on_time).unwrap_or(next_at_ms);
        let paused = paused.unwrap_or(was.paused);
        let next_at_ms = (!paused).then_some(next_at_ms);
        let schedule = Schedule {
            cron,
            time_zone,
            queue,
            paused,
            next_at_ms,
            ..was
        };
        if known.as_ref() != Some(&schedule) {
            ledger.put(self.key.clone(), schedule.write(), LeaseId::NONE)?;
        }
        set_timer(ledger, &self.key, timer.as_ref(), Some(&schedule))?;
        Ok(ScheduleOutcome {
            schedule: Some(schedule),
            is_new: known.is_none(),
        })
    }
}

impl Tick {
    /// Checks the parts that need no state.
    ///
    /// # Errors
    ///
    /// The key is not one of a schedule.
    pub fn check(&self) -> Result<(), Invalid> {
        queues(&self.key).ok_or(Invalid::BadName)?;
        check_key(&timer_key(&self.key))
    }

    /// The keys of the schedule, and of the queues that it can name.
    pub(crate) fn keys(&self) -> Vec<KeyRange> {
        let queues = queues(&self.key).map(|queues| KeyRange::prefix(queues.into()));
        queues
            .into_iter()
            .chain([KeyRange::Single(self.key.clone())])
            .collect()
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<ScheduleOutcome, L::Fault> {
        let timer = timer(ledger, &self.key)?;
        let known = ledger
            .get(&self.key)?
            .and_then(|kv| Schedule::read(&kv.value));
        let permitted = timer.as_ref().and_then(|kv| ScheduleTimer::read(&kv.value));
        let known =
            known.filter(|schedule| permitted.is_some_and(|timer| timer.queue == schedule.queue));
        let found =
            known.and_then(|schedule| Some((messages(&self.key, &schedule.queue)?, schedule)));
        let Some((messages, mut schedule)) = found else {
            // Another client has deleted the schedule, or written a foreign value or another queue.
            set_timer(ledger, &self.key, timer.as_ref(), None)?;
            return Ok(ScheduleOutcome {
                schedule: None,
                is_new: false,
            });
        };
        if schedule.next_at_ms == Some(self.due_ms) {
            let is_open = match &schedule.message {
                Some(message) => ledger.get(&below(&messages, message.as_bytes()))?.is_some(),
                None => false,
            };
            schedule.next_at_ms = self.next_ms;
            if is_open {
                schedule.skipped = schedule.skipped.saturating_add(1);
            } else {
                let message = id(ledger.revision());
                ledger.put(
                    below(&messages, message.as_bytes()),
                    self.value.clone(),
                    LeaseId::NONE,
                )?;
                (schedule.last_at_ms, schedule.message) = (Some(self.due_ms), Some(message));
            }
            ledger.put(self.key.clone(), schedule.write(), LeaseId::NONE)?;
        }
        set_timer(ledger, &self.key, timer.as_ref(), Some(&schedule))?;
        Ok(ScheduleOutcome {
            schedule: Some(schedule),
            is_new: false,
        })
    }
}
