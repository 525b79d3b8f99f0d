//! Keys of a configuration, and the limits on a command's writes.

use bytes::Bytes;

use crate::Ledger;
use crate::invalid::{Invalid, check_key};

/// Maximum number of writes of one command.
pub const WRITES_MAX: usize = 20_000;

/// Maximum number of items of a draft that can be published. Other commands wait while the draft is
/// compared.
pub const ITEMS_MAX: usize = WRITES_MAX / 2;

/// Maximum sum of the sizes of a draft's values in bytes.
pub const BYTES_MAX: usize = 16 * 1024 * 1024;

/// Maximum number of items in which a reverted release differs from its base. Other commands wait
/// while the draft loses these changes.
pub const REVERTED_MAX: usize = 2000;

/// The default label, which clients follow if they name none.
pub const LIVE: &str = "live";

/// Prefix of the keys of all timers; the set's or the schedule's key follows.
pub const TIMERS: &[u8] = b"/_timers";

/// The key of the release with that number in `set`.
#[must_use]
pub fn release_key(set: &[u8], version: u64) -> Bytes {
    below(set, format!("releases/{version:016}").as_bytes())
}

/// The key of the metadata of the release with that number in `set`.
#[must_use]
pub fn about_key(set: &[u8], version: u64) -> Bytes {
    below(set, format!("about/{version:016}").as_bytes())
}

/// The number of the release to which a key belongs, in any set.
#[must_use]
pub fn version_of_release(key: &[u8]) -> Option<u64> {
    let start = key.iter().rposition(|byte| *byte == b'/')? + 1;
    number(&key[start..])
}

/// The decimal number in the value of a label or of `latest`. A number that another client wrote
/// may exceed all releases.
#[must_use]
pub fn number(value: &[u8]) -> Option<u64> {
    let number: u64 = std::str::from_utf8(value).ok()?.parse().ok()?;
    (number <= i64::MAX.unsigned_abs()).then_some(number)
}

/// `set`, followed by `rest`.
pub(super) fn below(set: &[u8], rest: &[u8]) -> Bytes {
    [set, rest].concat().into()
}

pub(super) fn label_key(set: &[u8], label: &[u8]) -> Bytes {
    below(set, &[b"labels/", label].concat())
}

/// The key of the timer of a set or a schedule.
pub(crate) fn timer_key(of: &[u8]) -> Bytes {
    [TIMERS, of].concat().into()
}

/// Prefix of the acknowledgements of the rollout to `version`.
pub(super) fn acks_prefix(set: &[u8], version: u64) -> Bytes {
    below(set, format!("acks/{version:016}/").as_bytes())
}

/// The base of a new release for `label`: the release that the label names, or else `live`.
pub(super) fn base<L: Ledger>(
    ledger: &L,
    set: &[u8],
    label: Option<&Bytes>,
) -> Result<Option<u64>, L::Fault> {
    for label in label
        .map(|label| &label[..])
        .into_iter()
        .chain([LIVE.as_bytes()])
    {
        if let Some(version) = ledger
            .get(&label_key(set, label))?
            .and_then(|kv| number(&kv.value))
        {
            return Ok(Some(version));
        }
    }
    Ok(None)
}

/// The newest release's number; 0 when there is none.
pub(super) fn latest<L: Ledger>(ledger: &L, set: &[u8]) -> Result<u64, L::Fault> {
    let found = ledger.get(&below(set, b"latest"))?;
    Ok(found.and_then(|kv| number(&kv.value)).unwrap_or(0))
}

/// A set's prefix ends with a slash, so that no set is the beginning of another's name.
pub(super) fn check_set(set: &Bytes) -> Result<(), Invalid> {
    if set.last() != Some(&b'/') {
        return Err(Invalid::EmptyPrefix);
    }
    check_key(&timer_key(set))
}

/// A name of a label or a client, which is one part of a path.
pub(super) fn check_name(set: &[u8], folder: &[u8], name: &[u8]) -> Result<(), Invalid> {
    if name.is_empty() || name.contains(&b'/') {
        return Err(Invalid::BadName);
    }
    check_key(&below(set, &[folder, name].concat()))
}
