//! Logs and counts losses. Only the leader does this, so that each one is reported once.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::history::hold::{End, Loss};

/// The names of the ways that a claim can be lost.
pub const LOSS_CAUSES: [&str; 3] = ["abandoned", "broken", "expired"];

/// The most counts to keep between scrapes. Clients choose the namespaces, and there may never be
/// a scrape.
const COUNTS_MAX: usize = 1000;

/// A line stops listing resources at about this size, since log collectors split longer lines.
const RESOURCES_BYTES_MAX: usize = 12 * 1024;

/// The number of lost claims for each namespace and [cause](LOSS_CAUSES). If there are too many
/// namespaces, the rest are counted under an empty name.
pub type LossCounts = BTreeMap<(String, &'static str), u64>;

#[derive(Debug, Default)]
pub(super) struct Reports(Mutex<LossCounts>);

impl Reports {
    /// Reports the losses of one revision, logging a line for each session.
    pub(super) fn report(&self, losses: &[Loss]) {
        let mut by_session = BTreeMap::<_, (&End, Vec<&Loss>)>::new();
        for loss in losses {
            if let Some(end) = &loss.hold.end {
                self.count(loss.resource.namespace.as_str(), end.cause.name());
                let session = by_session.entry(loss.hold.id.lease());
                session.or_insert((end, Vec::new())).1.push(loss);
            }
        }
        for (end, losses) in by_session.into_values() {
            log(end, &losses);
        }
    }

    pub(super) fn take_counts(&self) -> LossCounts {
        std::mem::take(&mut self.0.lock())
    }

    fn count(&self, namespace: &str, cause: &'static str) {
        let mut counts = self.0.lock();
        let mut key = (namespace.to_owned(), cause);
        if counts.len() >= COUNTS_MAX && !counts.contains_key(&key) {
            key.0.clear();
        }
        *counts.entry(key).or_default() += 1;
    }
}

/// Logs one session's losses. There must be at least one.
fn log(end: &End, losses: &[&Loss]) {
    let hold = &losses[0].hold;
    let details = end.cause.as_break();
    tracing::warn!(
        cause = end.cause.name(),
        session = %hold.id.session(),
        client = hold.name.as_deref(),
        owner = hold.owner.as_deref(),
        by = details.and_then(|details| details.by.as_deref()),
        reason = details.and_then(|details| details.reason.as_deref()),
        claims = losses.len(),
        resources = resources(losses),
        "claim was lost without being released by its holder"
    );
}

/// Lists the resources and their fencing tokens. The URLs are escaped, so a name can't pass for
/// another entry.
fn resources(losses: &[&Loss]) -> String {
    let mut entries = Vec::new();
    let mut bytes = 0;
    for loss in losses {
        if bytes >= RESOURCES_BYTES_MAX {
            entries.push(format!("and {} more", losses.len() - entries.len()));
            break;
        }
        let entry = format!("{} (token {})", loss.resource.url(), loss.hold.token);
        bytes += entry.len();
        entries.push(entry);
    }
    entries.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::losses::tests::loss;

    #[test]
    fn every_loss_is_counted_in_bounded_memory() {
        let reports = Reports::default();
        let losses: Vec<_> = (0..1500).map(|at| loss(&format!("n{at}"), at)).collect();
        reports.report(&losses);
        let counts = reports.take_counts();
        assert_eq!(counts.len(), COUNTS_MAX + 1);
        assert_eq!(counts.values().sum::<u64>(), 1500);
        assert!(reports.take_counts().is_empty());
    }

    #[test]
    fn long_list_of_resources_says_how_many_it_omits() {
        let loss = loss("a", 7);
        let entry = "/v1/ns/a/locks/job (token 7)";
        assert_eq!(resources(&[&loss; 2]), format!("{entry}, {entry}"));
        let long = resources(&vec![&loss; 2000]);
        let omitted = 2000 - long.matches(entry).count();
        assert!(long.ends_with(&format!(", and {omitted} more")), "{long}");
    }
}
