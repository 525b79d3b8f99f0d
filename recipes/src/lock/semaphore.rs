//! Stores and updates semaphore limits.
//!
//! The limit is kept on the server because clients could disagree about it if they each passed in
//! their own value. Permits are granted in FIFO order: the holders are the longest run of claims at
//! the front of the wait queue whose combined permits fit within the limit.
//!
//! From cluster version 2, the limit has two [sources](LimitSources): clients *declare* the limit
//! in their code, and an operator can *override* it. The override wins until it's cleared.
//!
//! Lowering the limit never evicts a holder, even if more permits are in use than the new limit
//! allows. When the limit is set, we record the last holder in `settled`. Claims behind that holder
//! wait until enough permits have been released for them to fit within the new limit.

use bytes::Bytes;
use model::{ClusterVersion, LeaseId, Revision, wire};
use serde::{Deserialize, Serialize};

use crate::invalid::{Invalid, check_key};
use crate::{Ledger, RecordBound, WaitQueue};

/// The value stored in a semaphore's limit key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SemaphoreLimit {
    /// The total number of permits.
    pub limit: u32,
    /// Claims with a create revision at or below this value hold their permits regardless of the
    /// limit.
    #[serde(default)]
    settled: i64,
}

/// Where a semaphore's limit came from. It's stored in the same JSON object as [`SemaphoreLimit`],
/// but parsed separately because grants must not depend on fields that cluster version 1 ignores.
///
/// Both fields are `None` if the limit was stored before cluster version 2, or by a [`SetLimit`]
/// with `if_absent`. Either a client or an operator may have chosen that limit, so it stays in
/// effect, and it becomes an override if the first declaration disagrees with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitSources {
    /// The limit that a client declared most recently.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared_limit: Option<u32>,
    /// The limit that an operator set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_limit: Option<u32>,
}

/// Sets a semaphore's limit. Unless `if_absent` is set, this overrides the declared limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetLimit {
    /// The prefix of the semaphore's claim keys. Must not be empty.
    pub prefix: Bytes,
    /// The key that stores the limit. Must be outside `prefix`.
    pub key: Bytes,
    /// The total number of permits. If this is zero, no claims are granted.
    pub limit: u32,
    /// Whether to keep the existing limit if the semaphore already has one.
    pub if_absent: bool,
}

wire!(SetLimit {
    prefix,
    key,
    limit,
    if_absent
});

/// Changes one source of a semaphore's limit. Only propose this from cluster version 2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeLimit {
    /// The prefix of the semaphore's claim keys. Must not be empty.
    pub prefix: Bytes,
    /// The key that stores the limit. Must be outside `prefix`.
    pub key: Bytes,
    /// What to change.
    pub change: LimitChange,
}

wire!(ChangeLimit {
    prefix,
    key,
    change
});

/// A change to one of the [`LimitSources`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitChange {
    /// Records the limit in a client's code, creating the semaphore if necessary.
    Declare {
        /// The total number of permits.
        limit: u32,
    },
    /// Goes back to the declared limit. Does nothing if no limit has been declared.
    ClearOverride,
}

wire! { LimitChange:
    0 limit => Declare { limit },
    1 => ClearOverride,
}

/// The result of setting or changing a semaphore's limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitOutcome {
    /// The limit that was in effect before, or `None` if there wasn't one.
    pub previous: Option<u32>,
    /// The sources after the command.
    pub sources: LimitSources,
}

/// The contents of a limit key.
#[derive(Clone, Copy, Serialize)]
struct Record {
    #[serde(flatten)]
    current: SemaphoreLimit,
    #[serde(flatten)]
    sources: LimitSources,
}

impl SemaphoreLimit {
    /// Parses the value of a limit key. An unparsable value is treated as a limit of zero.
    #[must_use]
    pub fn read(value: &[u8]) -> Self {
        RecordBound::SMALL.read(value).unwrap_or_default()
    }

    /// Returns the create revision of the last claim that holds its permits regardless of the
    /// limit.
    pub(crate) fn settled(self) -> Revision {
        Revision::new(self.settled.clamp(0, i64::MAX - 1))
    }

    /// Returns how many claims at the front of the wait queue hold their permits.
    pub(crate) fn holders(self, wait_queue: &WaitQueue) -> usize {
        wait_queue
            .ahead_of(self.settled().next(), b"")
            .max(wait_queue.within(u64::from(self.limit)))
    }
}

impl LimitSources {
    /// Parses the value of a limit key. An unparsable value has no sources.
    #[must_use]
    pub fn read(value: &[u8]) -> Self {
        RecordBound::SMALL.read(value).unwrap_or_default()
    }

    /// Returns the limit that these sources put into effect, or `None` if there are no sources.
    #[must_use]
    pub fn limit(self) -> Option<u32> {
        self.override_limit.or(self.declared_limit)
    }
}

impl SetLimit {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_keys(&self.prefix, &self.key)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<LimitOutcome, L::Fault> {
        let known = Record::get(ledger, &self.key)?;
        let previous = known.map(|known| known.current.limit);
        let mut sources = known.map(|known| known.sources).unwrap_or_default();
        if !self.if_absent && ledger.cluster_version() >= ClusterVersion::V2 {
            sources.override_limit = Some(self.limit);
        }
        if !self.if_absent || known.is_none() {
            Record::put(
                ledger,
                (&self.prefix, &self.key),
                known,
                self.limit,
                sources,
            )?;
        }
        Ok(LimitOutcome { previous, sources })
    }
}

impl ChangeLimit {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_keys(&self.prefix, &self.key)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<LimitOutcome, L::Fault> {
        let known = Record::get(ledger, &self.key)?;
        let previous = known.map(|known| known.current.limit);
        let mut sources = known.map(|known| known.sources).unwrap_or_default();
        match self.change {
            LimitChange::Declare { limit } => {
                if sources.limit().is_none() {
                    sources.override_limit = previous.filter(|previous| *previous != limit);
                }
                sources.declared_limit = Some(limit);
            }
            LimitChange::ClearOverride if sources.declared_limit.is_some() => {
                sources.override_limit = None;
            }
            LimitChange::ClearOverride => {}
        }
        if let Some(limit) = sources.limit() {
            Record::put(ledger, (&self.prefix, &self.key), known, limit, sources)?;
        }
        Ok(LimitOutcome { previous, sources })
    }
}

impl Record {
    fn get<L: Ledger>(ledger: &L, key: &Bytes) -> Result<Option<Self>, L::Fault> {
        let has_sources = ledger.cluster_version() >= ClusterVersion::V2;
        Ok(ledger.get(key)?.map(|kv| Self {
            current: SemaphoreLimit::read(&kv.value),
            sources: if has_sources {
                LimitSources::read(&kv.value)
            } else {
                LimitSources::default()
            },
        }))
    }

    /// Stores `limit` and `sources`, unless the `known` record already has them.
    fn put<L: Ledger>(
        ledger: &mut L,
        (prefix, key): (&Bytes, &Bytes),
        known: Option<Self>,
        limit: u32,
        sources: LimitSources,
    ) -> Result<(), L::Fault> {
        if known.is_some_and(|known| known.current.limit == limit && known.sources == sources) {
            return Ok(());
        }
        let wait_queue = ledger.contenders(prefix)?;
        let before = known.map(|known| known.current).unwrap_or_default();
        let last = before
            .holders(wait_queue)
            .checked_sub(1)
            .and_then(|ahead| wait_queue.nth(ahead));
        let settled = last.map_or(0, |last| last.create_revision.get());
        let current = SemaphoreLimit { limit, settled };
        let value = serde_json::to_vec(&Self { current, sources }).expect("numbers are JSON");
        ledger.put(key.clone(), value.into(), LeaseId::NONE)
    }
}

fn check_keys(prefix: &Bytes, key: &Bytes) -> Result<(), Invalid> {
    if prefix.is_empty() {
        return Err(Invalid::EmptyPrefix);
    }
    if key.starts_with(prefix) {
        return Err(Invalid::RecordContends);
    }
    check_key(key)
}

#[cfg(test)]
mod tests;
