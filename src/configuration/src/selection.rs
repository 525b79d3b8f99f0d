//! Selects the one release that a client gets.
//!
//! During a rollout, the clients in the current stage get the new release. Everyone else gets the
//! live one, including readers that don't give a name.

use std::sync::Arc;

use recipes::config::{Plan, Rollout, Stage, number};
use recipes::json_memory;

use crate::report::{Report, Status};
use crate::set::ConfigSet;

/// Longest stored rollout that is parsed, in bytes. Each read of a configuration parses the
/// rollout, so the size needs a limit. An active rollout is never longer, so a longer value selects
/// no client.
const ACTIVE_ROLLOUT_BYTES_MAX: usize = 64 * 1024;

/// The configuration that a client requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// The set.
    pub set: ConfigSet,
    /// The client's name, if it takes part in rollouts.
    pub client: Option<String>,
}

/// The live release of a set, and that of its rollout. All its clients share them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Pointers {
    live: Option<u64>,
    rollout: Option<Arc<ActiveRollout>>,
}

/// The part of a rollout that selects clients. It lacks the counters, which each report changes.
#[derive(Debug)]
struct ActiveRollout {
    version: u64,
    stage: Stage,
    plan: Plan,
    /// Estimated memory in bytes.
    memory: usize,
}

impl Selection {
    /// Selects the live release of `set`.
    pub const fn live(set: ConfigSet) -> Self {
        Self { set, client: None }
    }
}

impl Pointers {
    /// Records the stored number of the live release. `None` means that its key does not exist.
    pub fn set_live(&mut self, value: Option<&[u8]>) {
        self.live = value.and_then(number);
    }

    /// Records the stored value of the rollout. `None` means that its key does not exist.
    pub fn set_rollout(&mut self, value: Option<&[u8]>) {
        self.rollout = value.and_then(ActiveRollout::parse).map(Arc::new);
    }

    /// The number of the selected release; `None` if nothing is published for this client.
    pub fn version(&self, selection: &Selection) -> Option<u64> {
        self.version_for(selection.client.as_deref())
    }

    fn version_for(&self, client: Option<&str>) -> Option<u64> {
        match (&self.rollout, client) {
            (Some(rollout), Some(client))
                if rollout.plan.selects(rollout.stage, client.as_bytes()) =>
            {
                Some(rollout.version)
            }
            _ => self.live,
        }
    }

    /// The release that the client `name` should run, unless its last report says that it does.
    pub fn missing_release(&self, name: &str, report: &Report) -> Option<u64> {
        let expected = self.version_for(Some(name))?;
        (report.status != Status::Applied || report.version != expected).then_some(expected)
    }

    /// Whether `version` is the release of the active rollout.
    pub fn is_rolling_out(&self, version: Option<u64>) -> bool {
        self.rollout
            .as_ref()
            .is_some_and(|rollout| Some(rollout.version) == version)
    }

    /// Estimates the memory of the rollout in bytes. The rest is small.
    pub fn memory(&self) -> usize {
        self.rollout.as_ref().map_or(0, |rollout| rollout.memory)
    }
}

impl ActiveRollout {
    /// Parses a stored rollout. `None` if it can select no client.
    fn parse(value: &[u8]) -> Option<Self> {
        if value.len() > ACTIVE_ROLLOUT_BYTES_MAX {
            return None;
        }
        let rollout = Rollout::parse(value).filter(|rollout| rollout.state.is_active())?;
        Some(Self {
            version: rollout.version,
            stage: rollout.stage,
            plan: rollout.plan,
            memory: json_memory(value),
        })
    }
}

/// Ignores the estimate of the memory, which depends on the counters.
impl PartialEq for ActiveRollout {
    fn eq(&self, other: &Self) -> bool {
        self.version == other.version && self.stage == other.stage && self.plan == other.plan
    }
}

#[cfg(test)]
mod tests;
