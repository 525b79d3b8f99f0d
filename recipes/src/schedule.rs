//! The schedule: at certain times, a message is put into a queue of the same namespace.
//!
//! ```text
//! /<namespace>/schedules/<name>              the schedule with its next time: JSON
//! /_timers/<namespace>/schedules/<name>      {"until_ms":1797562800000,"queue":"jobs",…}, where the leader finds it
//! ```
//!
//! - Recipes have no clock. The leader proposes that the schedule was due at a time, and names its
//!   next time. The command has an effect only if the time is the recorded one, so each time comes
//!   once, even if the leader changes.
//! - At most one message is open. While the last one waits for its first attempt, or is in flight,
//!   further ones are skipped and counted. A message that has failed gets no further attempt once
//!   the next one is due, so it cannot block the schedule.
//! - After an outage, only the latest due time gets a message. The earlier ones count as skipped.
//! - Only a client that may send to the queue can set the schedule. The queue is in the same
//!   namespace. Other clients can rewrite the schedule but not its timer, so a schedule stops if it
//!   names another queue than its timer.

use bytes::Bytes;
use model::{KeyRange, KeyValue, LeaseId, wire};
use serde::{Deserialize, Serialize};

use crate::config::timer_key;
use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::keys::below;
use crate::names::{META, folder_prefix};
use crate::queue::{HOLDS, ID_BYTES, UNHANDLED, id, is_delay, times_taken};
use crate::stored_outcome::StoresOutcome;
use crate::{Ledger, RecordBound, ResourceKind};

/// The folder of the queues that a schedule can name.
const QUEUES: &str = ResourceKind::Queues.folder();

/// A schedule with its state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Its times, as a cron expression; not interpreted here.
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
    /// Number of due times without a message, because the previous one was still open or the
    /// cluster was down, and of messages that were given up after a failure.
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
    /// The time at which `until_ms` was computed. If it lies in the future, that clock was wrong.
    #[serde(default)]
    pub since_ms: u64,
    /// The id of the last message. A tick can delete it, so a client must not be able to forge it.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

/// Definition of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleSpec {
    /// The cron expression.
    pub cron: String,
    /// The time zone of the expression, such as `Europe/Berlin`.
    pub time_zone: String,
    /// The queue that gets the messages.
    pub queue: String,
    /// `None` keeps the present state.
    pub paused: Option<bool>,
    /// Whether only `paused` may change. If no schedule with this definition exists, nothing is
    /// written, and the outcome has no schedule.
    pub keeps_definition: bool,
    /// Its next time in milliseconds since 1970. An active schedule with the same definition keeps
    /// the recorded one.
    pub next_at_ms: u64,
    /// The time at which `next_at_ms` was computed.
    pub now_ms: u64,
}

wire!(ScheduleSpec {
    cron,
    time_zone,
    queue,
    paused,
    keeps_definition,
    next_at_ms,
    now_ms
});

/// Creates, changes or deletes a schedule. The deletion includes its open message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetSchedule {
    /// Its key.
    pub key: Bytes,
    /// `None` deletes it.
    pub spec: Option<ScheduleSpec>,
}

wire!(SetSchedule { key, spec });

/// Records that a schedule was due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tick {
    /// The key of the schedule.
    pub key: Bytes,
    /// The recorded time, in milliseconds since 1970.
    pub due_ms: u64,
    /// The present time. Before `due_ms`, the command only corrects the next time.
    pub now_ms: u64,
    /// The latest due time that has come, for which the message is.
    pub latest_ms: u64,
    /// Number of the due times from `due_ms` on that lie before `latest_ms`.
    pub missed: u64,
    /// The next time; `None` if there is none.
    pub next_ms: Option<u64>,
    /// The message.
    pub value: Bytes,
}

wire!(Tick {
    key,
    due_ms,
    now_ms,
    latest_ms,
    missed,
    next_ms,
    value
});

/// Outcome of [`SetSchedule`] and [`Tick`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleOutcome {
    /// The present schedule; `None` if it does not exist.
    pub schedule: Option<Schedule>,
    /// Whether this command created it.
    pub is_new: bool,
    /// Amount by which this command raised [`Schedule::skipped`].
    pub skipped: u64,
}

/// The keys of a schedule's last message that still exist.
#[derive(Default)]
struct LastRun {
    message: Option<KeyValue>,
    hold: Option<KeyValue>,
    unhandled: Option<KeyValue>,
}

impl LastRun {
    fn read<L: Ledger>(ledger: &L, key: &[u8], schedule: &Schedule) -> Result<Self, L::Fault> {
        let id = schedule.message.as_ref().filter(|id| id.len() == ID_BYTES);
        let (Some(namespace), Some(id)) = (namespace(key), id) else {
            return Ok(Self::default());
        };
        let queue = &schedule.queue;
        let meta = folder_prefix(namespace, META, QUEUES) + queue + "/";
        let get = |folder: String| {
            let key = Bytes::from(folder + id);
            check_key(&key).map_or(Ok(None), |()| ledger.get(&key))
        };
        Ok(Self {
            message: get(folder_prefix(namespace, "", QUEUES) + queue + "/")?,
            hold: get(format!("{meta}{HOLDS}"))?,
            unhandled: get(format!("{meta}{UNHANDLED}"))?,
        })
    }

    fn is_in_flight(&self) -> bool {
        self.hold
            .as_ref()
            .is_some_and(|hold| !is_delay(&hold.value))
    }

    fn has_failed(&self) -> bool {
        let undecided = u64::from(self.is_in_flight() || self.unhandled.is_some());
        self.message
            .as_ref()
            .is_some_and(|message| times_taken(message) > undecided)
    }

    /// Prevents further attempts. A worker that has the message can still settle it.
    fn withdraw<L: Ledger>(&self, ledger: &mut L) -> Result<(), L::Fault> {
        let delay = self.hold.iter().filter(|hold| is_delay(&hold.value));
        self.message
            .iter()
            .chain(&self.unhandled)
            .chain(delay)
            .try_for_each(|kv| ledger.delete(&kv.key))
    }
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

/// The namespace of a schedule; `None` if its key is invalid.
fn namespace(schedule: &[u8]) -> Option<&str> {
    let (folder, name) = std::str::from_utf8(schedule).ok()?.rsplit_once('/')?;
    let namespace = folder.strip_suffix("/schedules")?.strip_prefix('/')?;
    (is_name(namespace) && is_name(name)).then_some(namespace)
}

/// Prefix of the keys of messages in a queue of the schedule's namespace; `None` if the names are
/// invalid.
fn messages(schedule: &[u8], queue: &str) -> Option<Bytes> {
    let namespace = namespace(schedule)?;
    is_name(queue).then(|| (folder_prefix(namespace, "", QUEUES) + queue + "/").into())
}

fn is_name(part: &str) -> bool {
    !part.is_empty() && !part.contains('/')
}

/// The timer of a schedule.
fn timer<L: Ledger>(ledger: &mut L, key: &[u8]) -> Result<Option<KeyValue>, L::Fault> {
    ledger.as_member(|ledger| ledger.get(&timer_key(key)))
}

/// The schedule in `record`, with the last message that its timer names.
fn schedule_of(record: &KeyValue, timer: Option<&ScheduleTimer>) -> Option<Schedule> {
    let mut schedule = Schedule::read(&record.value)?;
    if let Some(timer) = timer {
        schedule.message.clone_from(&timer.message);
    }
    Some(schedule)
}

/// Makes the timer, which was `before`, run until the next time of a schedule, which was computed
/// at the time beside it.
fn set_timer<L: Ledger>(
    ledger: &mut L,
    key: &[u8],
    before: Option<&KeyValue>,
    schedule: Option<(&Schedule, u64)>,
) -> Result<(), L::Fault> {
    let wanted = schedule.and_then(|(schedule, since_ms)| {
        let timer = ScheduleTimer {
            until_ms: schedule.next_at_ms?,
            queue: schedule.queue.clone(),
            since_ms,
            message: schedule.message.clone(),
        };
        Some(timer.write())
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
    pub(crate) const fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let queue = self.spec.as_ref().map_or("any", |spec| spec.queue.as_str());
        let messages = messages(&self.key, queue).ok_or(Invalid::BadName)?;
        check_key(&below(&messages, &[b'0'; ID_BYTES]))?;
        check_key(&timer_key(&self.key))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<ScheduleOutcome, L::Fault> {
        let timer = timer(ledger, &self.key)?;
        let before = ledger.get(&self.key)?;
        let running = timer.as_ref().and_then(|kv| ScheduleTimer::read(&kv.value));
        let known = before
            .as_ref()
            .and_then(|kv| schedule_of(kv, running.as_ref()));
        let Some(spec) = self.spec.clone() else {
            if let Some(schedule) = &known {
                self.withdraw_message(ledger, schedule)?;
            }
            if before.is_some() {
                ledger.delete(&self.key)?;
            }
            set_timer(ledger, &self.key, timer.as_ref(), None)?;
            return Ok(ScheduleOutcome::default());
        };
        let ScheduleSpec {
            cron,
            time_zone,
            queue,
            paused,
            next_at_ms,
            now_ms,
            keeps_definition,
        } = spec;
        if let Some(messages) = messages(&self.key, &queue) {
            ledger.permit_participation(&below(&messages, &[b'0'; ID_BYTES]))?;
        }
        let was = known.clone().unwrap_or_default();
        let is_on_time = was.cron == cron && was.time_zone == time_zone;
        if keeps_definition && !(is_on_time && was.queue == queue) {
            return Ok(ScheduleOutcome::default());
        }
        let next_at_ms = was.next_at_ms.filter(|_| is_on_time).unwrap_or(next_at_ms);
        let since_ms = running
            .filter(|timer| timer.until_ms == next_at_ms)
            .map_or(now_ms, |timer| timer.since_ms);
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
        set_timer(
            ledger,
            &self.key,
            timer.as_ref(),
            Some((&schedule, since_ms)),
        )?;
        Ok(ScheduleOutcome {
            schedule: Some(schedule),
            is_new: known.is_none(),
            skipped: 0,
        })
    }

    /// A client without a right to the queue can delete the schedule, but not its message.
    fn withdraw_message<L: Ledger>(
        &self,
        ledger: &mut L,
        schedule: &Schedule,
    ) -> Result<(), L::Fault> {
        let message = messages(&self.key, &schedule.queue)
            .zip(schedule.message.as_ref())
            .map(|(messages, id)| below(&messages, id.as_bytes()));
        if message.is_some_and(|key| ledger.permit_participation(&key).is_ok()) {
            ledger
                .as_member(|ledger| LastRun::read(ledger, &self.key, schedule)?.withdraw(ledger))?;
        }
        Ok(())
    }
}

/// A schedule that was set, in JSON.
pub(crate) struct StoredSchedule {
    schedule: Bytes,
    is_new: bool,
}

wire!(StoredSchedule { schedule, is_new });

impl StoresOutcome for SetSchedule {
    type Outcome = ScheduleOutcome;
    type Stored = StoredSchedule;

    fn store(outcome: &ScheduleOutcome) -> Option<StoredSchedule> {
        Some(StoredSchedule {
            schedule: outcome.schedule.as_ref()?.write(),
            is_new: outcome.is_new,
        })
    }

    fn restore<L: Ledger>(stored: StoredSchedule, _: &L) -> Result<ScheduleOutcome, L::Fault> {
        Ok(ScheduleOutcome {
            schedule: Schedule::read(&stored.schedule),
            is_new: stored.is_new,
            ..ScheduleOutcome::default()
        })
    }

    fn fits(&self, stored: &StoredSchedule) -> bool {
        Schedule::read(&stored.schedule).is_some()
    }

    fn lease(&self) -> Option<LeaseId> {
        None
    }
}

impl Tick {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::Timer(self.keys()),
        }
    }

    /// Checks the parts that need no state.
    ///
    /// # Errors
    ///
    /// The key is not one of a schedule.
    pub fn check(&self) -> Result<(), Invalid> {
        namespace(&self.key).ok_or(Invalid::BadName)?;
        check_key(&timer_key(&self.key))
    }

    /// The keys of the schedule, and of the queues that it can name.
    fn keys(&self) -> Vec<KeyRange> {
        namespace(&self.key)
            .into_iter()
            .flat_map(|name| ["", META].map(|parent| folder_prefix(name, parent, QUEUES)))
            .map(|queues| KeyRange::prefix(queues.into()))
            .chain([KeyRange::Single(self.key.clone())])
            .collect()
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<ScheduleOutcome, L::Fault> {
        let timer = timer(ledger, &self.key)?;
        let permitted = timer.as_ref().and_then(|kv| ScheduleTimer::read(&kv.value));
        let known = ledger
            .get(&self.key)?
            .and_then(|kv| schedule_of(&kv, permitted.as_ref()));
        let mut since_ms = permitted.as_ref().map_or(0, |timer| timer.since_ms);
        let known =
            known.filter(|schedule| permitted.is_some_and(|timer| timer.queue == schedule.queue));
        let found =
            known.and_then(|schedule| Some((messages(&self.key, &schedule.queue)?, schedule)));
        let Some((messages, mut schedule)) = found else {
            // Another client has deleted the schedule, or written a foreign value or another queue.
            set_timer(ledger, &self.key, timer.as_ref(), None)?;
            return Ok(ScheduleOutcome::default());
        };
        let skipped = schedule.skipped;
        if schedule.next_at_ms == Some(self.due_ms) {
            // After the clock has gone back and forth, the latest time can have had its message.
            if self.now_ms >= self.due_ms && schedule.last_at_ms != Some(self.latest_ms) {
                self.send(ledger, &messages, &mut schedule)?;
            }
            schedule.next_at_ms = self.next_ms;
            since_ms = self.now_ms;
            ledger.put(self.key.clone(), schedule.write(), LeaseId::NONE)?;
        }
        set_timer(
            ledger,
            &self.key,
            timer.as_ref(),
            Some((&schedule, since_ms)),
        )?;
        Ok(ScheduleOutcome {
            skipped: schedule.skipped - skipped,
            schedule: Some(schedule),
            is_new: false,
        })
    }

    /// Sends the message, unless the last one stays open.
    fn send<L: Ledger>(
        &self,
        ledger: &mut L,
        messages: &[u8],
        schedule: &mut Schedule,
    ) -> Result<(), L::Fault> {
        let last = LastRun::read(ledger, &self.key, schedule)?;
        let has_failed = last.has_failed();
        let stays_open = last.is_in_flight() || (last.message.is_some() && !has_failed);
        if has_failed {
            last.withdraw(ledger)?;
        }
        schedule.skipped = schedule.skipped.saturating_add(self.missed);
        if has_failed || stays_open {
            schedule.skipped = schedule.skipped.saturating_add(1);
        }
        if !stays_open {
            let message = id(ledger.revision());
            ledger.put(
                below(messages, message.as_bytes()),
                self.value.clone(),
                LeaseId::NONE,
            )?;
            schedule.last_at_ms = Some(self.latest_ms);
            schedule.message = Some(message);
        }
        Ok(())
    }
}
