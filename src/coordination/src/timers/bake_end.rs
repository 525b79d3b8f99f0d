//! The end of a bake: the leader waits until it has heard from each session that took the release.
//!
//! The session of a crashed client stays for up to its TTL, and its report still says `applied`. So
//! time alone proves nothing, but a keepalive after the bake does. If the session ends instead, the
//! log has counted that before the leader proposes the end of the bake.
//!
//! Nothing of this is replicated, because a new leader repeats the whole bake.

use std::time::Duration;

use bytes::Bytes;
use consensus::block_in_place;
use model::{KeyRange, LeaseId, Revision};
use node::privileged::Privileged;
use recipes::config::{EndWait, Progress, Timer, part};
use state::{PageBounds, ReadError};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

/// The reports that are read at a time.
const PAGE: PageBounds = PageBounds {
    keys_max: 1000,
    bytes_max: 1 << 20,
    keys_only: false,
};

/// Shortest time between two checks of a session.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// The part of the wait so far that passes between two checks. So a step is at most that much late,
/// and a session that stays silent for days costs only a few hundred checks.
const POLL_DIVISOR: u32 = 20;

/// The sessions that had taken the release when a bake ended.
pub(super) struct BakeEnd<'a> {
    member: &'a Privileged,
    end: &'a EndWait,
    began: Instant,
    /// Each with the key of its report, and its progress at that time.
    sessions: Vec<(LeaseId, Bytes, Progress)>,
}

impl<'a> BakeEnd<'a> {
    /// Lists the sessions for the timer of `end`, whose time has passed.
    pub(super) async fn read(member: &'a Privileged, end: &'a EndWait) -> Result<Self, ReadError> {
        let mut bake = Self {
            member,
            end,
            began: Instant::now(),
            sessions: Vec::new(),
        };
        let prefix = Bytes::from([&end.set, part::CLIENTS.as_bytes()].concat());
        let folder = KeyRange::prefix(prefix.clone());
        let mut next = Some(prefix);
        while let Some(from) = next
            && let Some(timer) = bake.timer()?
        {
            next = block_in_place(|| {
                let page = member
                    .reader()
                    .page(&folder.starting_at(from), Revision::ZERO, PAGE)?;
                // A key that another client wrote without a lease belongs to no session.
                let reports = page.kvs.iter().filter(|kv| kv.lease.is_some());
                bake.sessions.extend(reports.filter_map(|kv| {
                    let progress = Progress::parse(&kv.value, timer.version)?;
                    Some((kv.lease, Bytes::copy_from_slice(&kv.key), progress))
                }));
                Ok::<_, ReadError>(page.next)
            })?;
            yield_now().await;
        }
        Ok(bake)
    }

    /// Waits until each session has ended, or has a result and a later keepalive. It returns early
    /// if the timer changes, which makes the end of the bake obsolete.
    ///
    /// It waits for one session after the other, so a check costs the same in a fleet of any size.
    pub(super) async fn hear_from_all(self) -> Result<(), ReadError> {
        for (lease, key, progress) in &self.sessions {
            while *progress == Progress::Applying && self.is_applying(*lease, key)? {
                self.pause().await;
            }
        }
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("rollout that overlooks a crash") {
            return Ok(());
        }
        let since = Instant::now();
        for (lease, key, _) in &self.sessions {
            while self.member.reader().is_attached(*lease, key)
                && !self.member.is_renewed_after(*lease, since).await
            {
                if self.timer()?.is_none() {
                    return Ok(());
                }
                self.pause().await;
            }
        }
        Ok(())
    }

    /// Whether the bake still lacks the result of this session.
    fn is_applying(&self, lease: LeaseId, key: &[u8]) -> Result<bool, ReadError> {
        let report = self.member.reader().get_at(key, Revision::ZERO)?;
        Ok(report.zip(self.timer()?).is_some_and(|(kv, timer)| {
            kv.lease == lease
                && Progress::parse(&kv.value, timer.version) == Some(Progress::Applying)
        }))
    }

    /// The bake's timer, unless it has changed.
    fn timer(&self) -> Result<Option<Timer>, ReadError> {
        let key = self.end.kind.key(&self.end.set);
        let stored = self.member.reader().get_at(&key, Revision::ZERO)?;
        let unchanged = stored.filter(|kv| kv.mod_revision == self.end.written);
        Ok(unchanged.and_then(|kv| Timer::parse(&kv.value)))
    }

    async fn pause(&self) {
        sleep(POLL_INTERVAL_MIN.max(self.began.elapsed() / POLL_DIVISOR)).await;
    }
}
