//! The plan of a rollout, and the clients that its steps select: by their labels, or by a hash of
//! their names. The log counts clients by the same rule by which members serve them.

use std::collections::BTreeMap;

use model::wire;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::invalid::Invalid;

/// Maximum number of a plan's steps.
pub const STEPS_MAX: usize = 64;

/// Longest bake time of a step in milliseconds: 30 days.
pub const BAKE_MS_MAX: u32 = 30 * 24 * 3_600_000;

/// Longest timeout of a step in milliseconds: 7 days.
pub const TIMEOUT_MS_MAX: u32 = 7 * 24 * 3_600_000;

/// Maximum number of a step's labels.
const LABELS_MAX: usize = 64;

/// Maximum size of all selectors of a plan in bytes. It is small, because each report of a client
/// rewrites the rollout with its plan, and members with followers parse it again.
const SELECTORS_BYTES_MAX: usize = 16 * 1024;

/// Size of a label in a selector, beside its name and its value.
const LABEL_BYTES: usize = 8;

/// Plan of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The steps in order; each adds its clients to those of the earlier ones. If no step reaches
    /// all clients, the rollout is ready after the last one, and waits for an operator.
    pub steps: Vec<Step>,
    /// Whether a bake continues although its sessions are replaced. A recycled worker looks exactly
    /// like one that a probe restarts because the release hangs it, so the publisher must decide.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_restarts: bool,
}

wire!(Plan {
    allow_restarts,
    steps
});

/// A step of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Clients that get the release with this step.
    #[serde(flatten)]
    pub scope: Scope,
    /// Number of live clients, over all steps, that must run the release before the next step
    /// begins; at least 1. `None` follows the number of selected clients.
    pub min_acks: Option<u32>,
    /// Time in milliseconds for which the same sessions must run the release.
    pub bake_ms: u32,
    /// Time in milliseconds that the step may take in addition to twice its bake; at least 1.
    pub timeout_ms: u32,
    /// The failures, over all steps, above which the rollout is rolled back.
    pub max_failures: MaxFailures,
}

wire!(Step {
    scope,
    min_acks,
    bake_ms,
    timeout_ms,
    max_failures
});

/// The failures that a step tolerates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaxFailures {
    /// This number of clients.
    Count(u32),
    /// This percentage of the most clients that the rollout has selected at one time.
    Percent(u32),
}

wire! { MaxFailures: 0 count => Count(count), 1 percent => Percent(percent) }

/// Clients of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// This percentage of the clients, from 1 to 100; always the same ones.
    Percent(u32),
    /// Clients with all these labels; at least one label.
    Selector(BTreeMap<String, String>),
}

wire! { Scope: 0 percent => Percent(percent), 1 labels => Selector(labels) }

impl Plan {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let fits = |step: &Step| {
            let scope = match &step.scope {
                Scope::Percent(percent) => (1..=100).contains(percent),
                Scope::Selector(labels) => (1..=LABELS_MAX).contains(&labels.len()),
            };
            scope
                && step.min_acks != Some(0)
                && step.bake_ms <= BAKE_MS_MAX
                && (1..=TIMEOUT_MS_MAX).contains(&step.timeout_ms)
        };
        let size = |step: &Step| match &step.scope {
            Scope::Percent(_) => 0,
            Scope::Selector(labels) => labels
                .iter()
                .map(|(name, value)| LABEL_BYTES + name.len() + value.len())
                .sum(),
        };
        let is_small = self.steps.iter().map(size).sum::<usize>() <= SELECTORS_BYTES_MAX;
        let is_plan =
            (1..=STEPS_MAX).contains(&self.steps.len()) && is_small && self.steps.iter().all(fits);
        if is_plan {
            Ok(())
        } else {
            Err(Invalid::BadPlan)
        }
    }

    /// Raises the percentages of the steps without `min_acks` until they select one of `clients`.
    /// In a small fleet, ten percent can be no client at all, and the step would wait for a report
    /// until its timeout.
    pub(super) fn fit<'c>(&mut self, set: &[u8], clients: impl Iterator<Item = &'c [u8]>) {
        let lowest = clients.map(|client| percentile(set, client)).min();
        for step in &mut self.steps {
            if let (Scope::Percent(percent), None) = (&mut step.scope, step.min_acks) {
                *percent = lowest.unwrap_or(0).max(*percent);
            }
        }
    }

    pub(super) fn reaches_all(&self) -> bool {
        self.steps
            .iter()
            .any(|step| step.scope == Scope::Percent(100))
    }
}

impl Step {
    /// Time in milliseconds after which the step has failed. It has room for two bakes, because a
    /// deployment can make a bake begin again just before its end.
    #[must_use]
    pub fn deadline_ms(&self) -> u64 {
        u64::from(self.timeout_ms) + 2 * u64::from(self.bake_ms)
    }
}

impl MaxFailures {
    /// Whether this many failures among `clients` stop a rollout.
    pub(super) fn is_exceeded(self, failures: u32, clients: u32) -> bool {
        match self {
            Self::Count(count) => failures > count,
            Self::Percent(percent) => {
                u64::from(failures) * 100 > u64::from(percent) * u64::from(clients)
            }
        }
    }
}

/// The index of the first of `steps` that selects a client of `set`; `None` if none does.
#[must_use]
pub fn first_step(
    steps: &[Step],
    set: &[u8],
    client: &[u8],
    labels: &BTreeMap<String, String>,
) -> Option<usize> {
    let percentile = percentile(set, client);
    steps.iter().position(|step| match &step.scope {
        Scope::Percent(percent) => percentile <= *percent,
        Scope::Selector(wanted) => wanted
            .iter()
            .all(|(name, value)| labels.get(name) == Some(value)),
    })
}

/// The lowest percentage that selects a client. It is the same for every release of a set. It
/// differs between sets, so that the first clients are not always the same.
fn percentile(set: &[u8], client: &[u8]) -> u32 {
    let digest = Sha256::new()
        .chain_update(set)
        .chain_update(without_number(client))
        .finalize();
    // The first eight bytes of the hash, as a big-endian number modulo 10,000. Members serve
    // clients by the rule by which the log counts them, so all versions must compute the same
    // value.
    let position = digest
        .iter()
        .take(8)
        .fold(0, |rest, byte| (rest * 256 + u32::from(*byte)) % 10_000);
    position / 100 + 1
}

/// Turns `web~2` into `web`. A client whose name is taken reports under such a numbered name, and
/// must stay in the step that has given it the release.
fn without_number(mut name: &[u8]) -> &[u8] {
    while let Some(at) = name.iter().rposition(|byte| !byte.is_ascii_digit())
        && let (own, [b'~', _, ..]) = name.split_at(at)
    {
        name = own;
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_numbered_name_shares_the_percentile() {
        let of = |name: &str| percentile(b"/set/", name.as_bytes());
        assert_eq!(["web1~2", "web1~13", "web1~2~2"].map(of), [of("web1"); 3]);
        for name in ["web-2", "web~", "web~a2", "12"] {
            assert_eq!(without_number(name.as_bytes()), name.as_bytes());
        }
    }

    #[test]
    fn a_percentage_selects_that_share_of_the_clients() {
        let percentiles: Vec<u32> = (0..10_000)
            .map(|client| format!("web-{client}"))
            .map(|name| percentile(b"/default/config/shop/prod/", name.as_bytes()))
            .collect();
        for (percent, expected) in [
            (0, 0..1),
            (5, 400..600),
            (50, 4700..5300),
            (100, 10_000..10_001),
        ] {
            let selected = percentiles.iter().filter(|own| **own <= percent).count();
            assert!(expected.contains(&selected), "{percent} %: {selected}");
        }
    }
}
