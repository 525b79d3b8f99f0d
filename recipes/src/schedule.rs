//! Implements schedules, which add a message to a queue in the same namespace at set times.
//!
//! ```text
//! /<namespace>/schedules/<name>            the schedule and its next due time, as JSON
//! /_timers/<namespace>/schedules/<name>    its timer, stored where the leader will find it:
//!                                          {"until_ms":1797562800000,"queue":"jobs",…}
//! ```
//!
//! Recipes don't have a clock, so the leader proposes a command with two times: when the schedule
//! came due, and when it's due next. The command only takes effect if the first time matches the
//! recorded due time, so each due time fires once even if the leader changes. After an outage, only
//! the most recent due time gets a message, and the earlier ones count as skipped.
//!
//! A schedule has at most one outstanding message. While that message is in flight or waiting for
//! its first attempt, later due times are skipped and counted. A message that has failed isn't
//! retried once the next one is due, so it can't block the schedule. From cluster version 3, pausing
//! the schedule also ends the retries.
//!
//! Setting a schedule requires permission to send to its queue. Other clients can overwrite the
//! schedule but not its timer, so we stop a schedule if it names a different queue than its timer
//! does.

use bytes::Bytes;
use model::{ClusterVersion, KeyRange, KeyValue, LeaseId, wire};
use serde::{Deserialize, Serialize};

use crate::config::timer_key;
use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::keys::below;
use crate::names::{META, folder_prefix};
use crate::queue::{HOLDS, ID_BYTES, UNHANDLED, id, is_delay, times_taken};
use crate::stored_outcome::StoresOutcome;
use crate::{Ledger, RecordBound, ResourceKind};

const QUEUES: &str = ResourceKind::Queues.folder();

/// A schedule's definition and current state, stored as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The cron expression, which this crate doesn't interpret.
    pub cron: String,
    /// The time zone that the cron expression is evaluated in.
    pub time_zone: String,
    /// The name of the queue that receives the messages.
    pub queue: String,
    /// Whether the schedule is paused.
    pub paused: bool,
    /// The next due time in milliseconds since the Unix epoch, or `None` while the schedule is
    /// paused.
    pub next_at_ms: Option<u64>,
    /// The due time of the most recent message.
    pub last_at_ms: Option<u64>,
    /// The number of skipped due times, plus the number of messages abandoned after a failure. A
    /// due time is skipped if the previous message is still outstanding or the cluster is down.
    pub skipped: u64,
    /// The ID of the most recent message.
    pub message: Option<String>,
}

/// The timer that's stored for each active schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleTimer {
    /// The next due time, in milliseconds since the Unix epoch.
    pub until_ms: u64,
    /// The schedule's queue. The client had permission to send to this queue when it set the
    /// schedule.
    queue: String,
    /// When `until_ms` was computed. If this is in the future, the clock used to compute it was
    /// wrong.
    #[serde(default)]
    pub since_ms: u64,
    /// The ID of the most recent message. A tick can delete that message, so we keep the ID in the
    /// timer, where clients can't forge it.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

/// The settings to apply to a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleSpec {
    /// The cron expression that says when the schedule is due.
    pub cron: String,
    /// The time zone, such as `Europe/Berlin`.
    pub time_zone: String,
    /// The name of the queue that receives the messages.
    pub queue: String,
    /// Whether the schedule should be paused, or `None` to leave that unchanged.
    pub paused: Option<bool>,
    /// If `true`, only `paused` may change. If there's no existing schedule with this definition,
    /// nothing is written and the outcome has no schedule.
    pub keeps_definition: bool,
    /// The next due time, in milliseconds since the Unix epoch. This is ignored if the schedule is
    /// active and its definition hasn't changed, in which case it keeps its recorded due time.
    pub next_at_ms: u64,
    /// When `next_at_ms` was computed.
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

/// Creates, updates, or deletes a schedule. Deleting a schedule also removes its outstanding
/// message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetSchedule {
    /// The schedule's key.
    pub key: Bytes,
    /// The new settings, or `None` to delete the schedule.
    pub spec: Option<ScheduleSpec>,
}

wire!(SetSchedule { key, spec });

/// Records that a schedule has come due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tick {
    /// The schedule's key.
    pub key: Bytes,
    /// The due time recorded in the schedule, in milliseconds since the Unix epoch.
    pub due_ms: u64,
    /// The current time. If this is earlier than `due_ms`, the command only corrects the next due
    /// time.
    pub now_ms: u64,
    /// The most recent due time that has passed. The message is sent for this due time.
    pub latest_ms: u64,
    /// The number of due times from `due_ms` up to but not including `latest_ms`.
    pub missed: u64,
    /// The next due time, or `None` if there are no more.
    pub next_ms: Option<u64>,
    /// The message body.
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

/// The result of setting a schedule or applying a tick.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleOutcome {
    /// The schedule's current state, or `None` if it doesn't exist.
    pub schedule: Option<Schedule>,
    /// Whether this command created the schedule.
    pub is_new: bool,
    /// How much this command added to [`Schedule::skipped`].
    pub skipped: u64,
}

/// Whichever keys still exist for a schedule's most recent message.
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

    fn awaits_retry(&self) -> bool {
        self.has_failed() && !self.is_in_flight()
    }

    /// Prevents any further attempts to deliver the message. A worker that already has the message
    /// can still settle it.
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
    /// Parses a stored schedule, or returns `None` if the value isn't recognized because something
    /// else wrote it.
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
    /// Parses a stored timer, or returns `None` if the value isn't recognized.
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

/// Returns the namespace in a schedule's key, or `None` if the key is invalid.
fn namespace(schedule: &[u8]) -> Option<&str> {
    let (folder, name) = std::str::from_utf8(schedule).ok()?.rsplit_once('/')?;
    let namespace = folder.strip_suffix("/schedules")?.strip_prefix('/')?;
    (is_name(namespace) && is_name(name)).then_some(namespace)
}

/// Returns the key prefix for the messages of `queue` in the schedule's namespace, or `None` if any
/// of the names are invalid.
fn messages(schedule: &[u8], queue: &str) -> Option<Bytes> {
    let namespace = namespace(schedule)?;
    is_name(queue).then(|| (folder_prefix(namespace, "", QUEUES) + queue + "/").into())
}

fn is_name(part: &str) -> bool {
    !part.is_empty() && !part.contains('/')
}

fn timer<L: Ledger>(ledger: &mut L, key: &[u8]) -> Result<Option<KeyValue>, L::Fault> {
    ledger.as_member(|ledger| ledger.get(&timer_key(key)))
}

/// Parses a schedule. If it has a timer, the ID of the most recent message is taken from the timer.
fn schedule_of(record: &KeyValue, timer: Option<&ScheduleTimer>) -> Option<Schedule> {
    let mut schedule = Schedule::read(&record.value)?;
    if let Some(timer) = timer {
        schedule.message.clone_from(&timer.message);
    }
    Some(schedule)
}

/// Updates the timer to match the schedule's next due time. `before` is the timer's previous state,
/// and the `u64` in `schedule` is when the due time was computed.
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
                self.withdraw_message(ledger, schedule, |_| true)?;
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
        let mut was = known.clone().unwrap_or_default();
        let is_on_time = was.cron == cron && was.time_zone == time_zone;
        if keeps_definition && !(is_on_time && was.queue == queue) {
            return Ok(ScheduleOutcome::default());
        }
        if paused == Some(true)
            && ledger.cluster_version() >= ClusterVersion::V3
            && self.withdraw_message(ledger, &was, LastRun::awaits_retry)?
        {
            was.skipped = was.skipped.saturating_add(1);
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

    /// Withdraws the schedule's outstanding message if it's `unwanted`, and returns whether it did.
    /// A client without permission on the queue can still delete the schedule, but can't delete the
    /// message.
    fn withdraw_message<L: Ledger>(
        &self,
        ledger: &mut L,
        schedule: &Schedule,
        unwanted: fn(&LastRun) -> bool,
    ) -> Result<bool, L::Fault> {
        let message = messages(&self.key, &schedule.queue)
            .zip(schedule.message.as_ref())
            .map(|(messages, id)| below(&messages, id.as_bytes()));
        if message.is_none_or(|key| ledger.permit_participation(&key).is_err()) {
            return Ok(false);
        }
        ledger.as_member(|ledger| {
            let last = LastRun::read(ledger, &self.key, schedule)?;
            if !unwanted(&last) {
                return Ok(false);
            }
            last.withdraw(ledger).map(|()| true)
        })
    }
}

/// The stored outcome of setting a schedule, with the schedule encoded as JSON.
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

    /// Validates the command without looking at any state.
    ///
    /// # Errors
    ///
    /// Returns an error if `key` isn't a valid schedule key.
    pub fn check(&self) -> Result<(), Invalid> {
        namespace(&self.key).ok_or(Invalid::BadName)?;
        check_key(&timer_key(&self.key))
    }

    /// Returns the schedule's key and the key ranges of all the queues it could send to.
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
            // Another client has deleted the schedule, overwritten it with an unrecognized value,
            // or changed its queue.
            set_timer(ledger, &self.key, timer.as_ref(), None)?;
            return Ok(ScheduleOutcome::default());
        };
        let skipped = schedule.skipped;
        if schedule.next_at_ms == Some(self.due_ms) {
            // If the clock jumped backward and then forward again, we may already have sent the
            // message for the latest due time.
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

    /// Sends the schedule's message, or skips it if the previous message is still outstanding.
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
