//! The identity of a client in rollouts: its name and its labels.

use std::collections::BTreeMap;

use recipes::config::{Step, first_step};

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

impl Client {
    /// Whether one of these steps selects this client.
    pub fn is_selected(&self, set: &ConfigSet, steps: &[Step]) -> bool {
        first_step(steps, &set.prefix(), self.name.as_bytes(), &self.labels).is_some()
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
