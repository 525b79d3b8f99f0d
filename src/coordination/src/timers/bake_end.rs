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
use recipes::config::{EndWait, Progress, Report, Rollout, Timer, part};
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

/// The part of the wait so far that passes between two checks. So a stage is at most that much
/// late, and a session that stays silent for days costs only a few hundred checks.
const POLL_DIVISOR: u32 = 20;

/// The time until a client reports a failing health check: the SDKs' interval and their tolerance.
/// Its keepalives go on meanwhile, and prove nothing.
const HEALTH_REPORT_DELAY: Duration = Duration::from_secs(1 + 10);

/// The sessions that have taken the release, as listed after the end of a bake.
pub(super) struct BakeEnd<'a> {
    member: &'a Privileged,
    end: &'a EndWait,
    ended_at: Instant,
    /// Whether one of the sessions has a health check.
    has_health_check: bool,
    /// Whether at least one of the sessions must still run the release when we hear from it.
    needs_survivor: bool,
    /// Each with the key of its report, and its progress at that time.
    sessions: Vec<(LeaseId, Bytes, Progress)>,
}

impl<'a> BakeEnd<'a> {
    /// Lists the sessions for the timer of `end`, whose time passed at `ended_at`.
    pub(super) async fn read(
        member: &'a Privileged,
        end: &'a EndWait,
        ended_at: Instant,
    ) -> Result<Self, ReadError> {
        let key = [&end.set, part::ROLLOUT.as_bytes()].concat();
        let stored = member.reader().get_at(&key, Revision::ZERO)?;
        // With `allow_restarts`, the log also counts sessions that come after this listing.
        let needs_survivor = block_in_place(|| Rollout::parse(&stored?.value))
            .is_some_and(|rollout| rollout.plan.allow_restarts);
        let mut bake = Self {
            member,
            end,
            ended_at,
            has_health_check: false,
            needs_survivor,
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
                    let report = Report::parse(&kv.value)?;
                    let progress = report.progress(timer.version)?;
                    bake.has_health_check |= report.has_health_check;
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
    /// Returns false if none was left to vouch for the release. The caller must then list their
    /// replacements.
    ///
    /// It waits for one session after the other, so a check costs the same in a fleet of any size.
    pub(super) async fn hear_from_all(self) -> Result<bool, ReadError> {
        for (lease, key, progress) in &self.sessions {
            while *progress == Progress::Applying && self.has(*lease, key, Progress::Applying)? {
                self.pause().await;
            }
        }
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("rollout that overlooks a crash") {
            return Ok(true);
        }
        let mut since = Instant::now();
        if self.has_health_check {
            since = since.max(self.ended_at + HEALTH_REPORT_DELAY);
        }
        let mut lacks_survivor = self.needs_survivor;
        for (lease, key, _) in &self.sessions {
            if self.hear_from(*lease, key, since).await?
                && lacks_survivor
                && self.has(*lease, key, Progress::Applied)?
            {
                lacks_survivor = false;
            }
        }
        if !lacks_survivor || self.timer()?.is_none() {
            return Ok(true);
        }
        self.pause().await;
        Ok(false)
    }

    /// Waits for a keepalive after `since`. Returns false if the session or the bake ends first.
    async fn hear_from(
        &self,
        lease: LeaseId,
        key: &[u8],
        since: Instant,
    ) -> Result<bool, ReadError> {
        while self.member.reader().is_attached(lease, key) {
            if self.member.is_renewed_after(lease, since).await {
                return Ok(true);
            }
            if self.timer()?.is_none() {
                break;
            }
            self.pause().await;
        }
        Ok(false)
    }

    /// Whether the bake goes on, and this session has this progress now.
    fn has(&self, lease: LeaseId, key: &[u8], progress: Progress) -> Result<bool, ReadError> {
        let stored = self.member.reader().get_at(key, Revision::ZERO)?;
        let own = stored.filter(|kv| kv.lease == lease);
        Ok(own
            .and_then(|kv| Report::parse(&kv.value))
            .zip(self.timer()?)
            .is_some_and(|(report, timer)| report.progress(timer.version) == Some(progress)))
    }

    /// The bake's timer, unless it has changed.
    fn timer(&self) -> Result<Option<Timer>, ReadError> {
        let key = self.end.kind.key(&self.end.set);
        let stored = self.member.reader().get_at(&key, Revision::ZERO)?;
        let unchanged = stored.filter(|kv| kv.mod_revision == self.end.written);
        Ok(unchanged.and_then(|kv| Timer::parse(&kv.value)))
    }

    async fn pause(&self) {
        sleep(POLL_INTERVAL_MIN.max(self.ended_at.elapsed() / POLL_DIVISOR)).await;
    }
}
