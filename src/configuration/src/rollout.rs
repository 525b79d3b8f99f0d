//! Decides which clients the steps of a rollout select: by their labels, or by a hash of their
//! names. All members decide alike.

use std::collections::BTreeMap;

use recipes::config::{Scope, Step};
use sha2::{Digest, Sha256};

use crate::error::Error;
use crate::set::ConfigSet;

/// Maximum number of labels of a client.
const LABELS_MAX: usize = 64;

/// Longest name or value of a client's label, in bytes.
const LABEL_BYTES_MAX: usize = 256;

/// The client's identity in rollouts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// Its name, which decides the percentages that include it.
    pub name: String,
    /// Its labels, such as `zone` = `a`, which selectors match.
    pub labels: BTreeMap<String, String>,
}

/// Fits the steps of a new rollout to the clients that are present.
#[derive(Debug)]
pub struct Planner<'a> {
    client_count: usize,
    /// The lowest percentage that selects a client.
    percent_min: Option<u32>,
    /// The clients that no step has selected yet, with their positions.
    unselected: Vec<(u64, &'a Client)>,
}

impl Client {
    /// Whether one of these steps selects this client.
    pub fn is_selected(&self, set: &ConfigSet, steps: &[Step]) -> bool {
        let position = position_of(set, &self.name);
        steps
            .iter()
            .any(|step| self.is_within(&step.scope, position))
    }

    /// Whether a step with this scope selects this client, whose position is `position`.
    fn is_within(&self, scope: &Scope, position: u64) -> bool {
        match scope {
            Scope::Percent(percent) => position < u64::from(*percent) * 100,
            Scope::Selector(wanted) => wanted
                .iter()
                .all(|(name, value)| self.labels.get(name) == Some(value)),
        }
    }
}

impl<'a> Planner<'a> {
    /// Begins a plan for the clients of `set`.
    pub fn new(set: &ConfigSet, clients: &'a [Client]) -> Self {
        let unselected: Vec<_> = clients
            .iter()
            .map(|client| (position_of(set, &client.name), client))
            .collect();
        let first = unselected.iter().map(|(position, _)| *position).min();
        Self {
            client_count: clients.len(),
            percent_min: first.and_then(|first| u32::try_from(first / 100 + 1).ok()),
            unselected,
        }
    }

    /// Adds the next step as it is.
    pub fn add(&mut self, step: &Step) {
        self.unselected
            .retain(|(position, client)| !client.is_within(&step.scope, *position));
    }

    /// Adds the next step, and sets its `min_acks` to nine in ten of the clients selected so far:
    /// rounded up, and at least 1. Raises a percentage until it selects a client.
    pub fn fit_and_add(&mut self, step: &mut Step) {
        // In a small fleet, ten percent can be no client at all. The step would wait forever.
        if let Scope::Percent(percent) = &mut step.scope
            && let Some(percent_min) = self.percent_min
        {
            *percent = percent_min.max(*percent);
        }
        self.add(step);
        let selected = self.client_count - self.unselected.len();
        let enough = u32::try_from((selected * 9).div_ceil(10)).unwrap_or(u32::MAX);
        step.min_acks = enough.max(1);
    }
}

/// Checks the labels of a client or a selector: at most 64. Each name and value has at most 256
/// bytes and no control characters. No name is empty.
///
/// # Errors
///
/// [`Error::Invalid`] states the broken rule. The client must correct the labels.
pub fn check_labels(labels: &BTreeMap<String, String>) -> Result<(), Error> {
    let is_text = |text: &str| text.len() <= LABEL_BYTES_MAX && !text.chars().any(char::is_control);
    let all_fit = labels
        .iter()
        .all(|(name, value)| !name.is_empty() && is_text(name) && is_text(value));
    if all_fit && labels.len() <= LABELS_MAX {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "there are at most {LABELS_MAX} labels, of names and values of at most {LABEL_BYTES_MAX} \
         bytes without control characters"
    )))
}

/// The client's position among ten thousand. It is the same for every release of a set, so a larger
/// percentage includes all clients of a smaller one. It differs between sets, so that the first
/// clients are not always the same.
fn position_of(set: &ConfigSet, client: &str) -> u64 {
    let digest = Sha256::new()
        .chain_update(set.prefix())
        .chain_update(client)
        .finalize();
    digest
        .iter()
        .take(8)
        .fold(0_u64, |number, byte| number << 8 | u64::from(*byte))
        % 10_000
}

#[cfg(test)]
mod tests {
    use recipes::names::Namespace;

    use super::*;

    #[test]
    fn a_percentage_is_that_and_holds_on_to_its_clients() {
        let set = ConfigSet::parse(Namespace::default(), "shop", "prod").unwrap();
        let among = |percent: u64| -> Vec<usize> {
            (0..10_000)
                .filter(|client| position_of(&set, &format!("web-{client}")) < percent * 100)
                .collect()
        };
        let few = among(5);
        let many = among(50);
        assert!(
            (400..600).contains(&few.len()) && (4700..5300).contains(&many.len()),
            "{} {}",
            few.len(),
            many.len()
        );
        assert!(few.iter().all(|client| many.contains(client)));
        assert_eq!(among(100).len(), 10_000);
    }
}
