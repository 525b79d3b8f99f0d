//! Formats the values of limits for rejection messages and `docs/reference/limits.md`.
//!
//! Wherever a constant enforces a limit, we generate the text from that constant so the two can't
//! drift apart. This code isn't next to [`Limit::info`] because `admission` is lower in the
//! dependency graph than the crates that define the constants.

use admission::{Limit, MemoryAccount, Tenant, WATCHED_BYTES_MAX};
use model::{AUTH_NAME_BYTES_MAX, KEY_BYTES_MAX, Limits, WIDE_RANGES_MAX};
use state::{DataSize, USER_KEY_BYTES_MAX, USER_LEASES_MAX, price};

use crate::config::Config;
use crate::read_memory::ReadMemory;
use crate::request_size::{STEPS_PER_OPERATION, WIDE_RANGE_STEPS};
use crate::writes::budget::{SAFE_MEMORY_BYTES, WorkLimits};
use crate::writes::response_leases::QUOTA_BYTES_OF_A_RESPONSE;
use crate::writes::wait_queues::{SLASHES_MAX, WAIT_QUEUE_KEYS_MAX, WAIT_QUEUE_KIB_MAX};

/// The default for `--max-request-bytes`, which is the same as etcd's.
pub const DEFAULT_REQUEST_SIZE: &str = "1.5MiB";

/// Returns a limit's value in human-readable form, such as "256 MiB". If the limit has a flag, this
/// returns the default.
#[must_use]
pub fn limit_value(limit: Limit) -> String {
    let txn_ops = Limits::default().txn_ops_max;
    let deleted = count(u64::from(price::DEFAULT_WORK_MAX) / price::WRITE);
    let memory = size(SAFE_MEMORY_BYTES as u64);
    match limit {
        Limit::RequestSize => DEFAULT_REQUEST_SIZE.replace("MiB", " MiB"),
        Limit::TxnOps => count(txn_ops),
        Limit::NestedTxnOps => format!(
            "{}, with each range counting as {WIDE_RANGE_STEPS}",
            count(txn_ops * STEPS_PER_OPERATION)
        ),
        Limit::TxnRanges => count(WIDE_RANGES_MAX),
        Limit::WriteWork => format!(
            "{} units, enough to delete almost {deleted} keys; root gets that much per {memory} \
             of memory",
            count(price::DEFAULT_WORK_MAX)
        ),
        Limit::ResponseSize => format!(
            "1/8 of client memory, or 1/2 for root; capped at {} except for range requests by root",
            size(price::RESPONSE_BYTES_MAX as u64)
        ),
        Limit::KeySize => format!(
            "{} bytes; {} for new keys created by non-root users; {} for user and role names",
            count(KEY_BYTES_MAX),
            count(USER_KEY_BYTES_MAX),
            size(AUTH_NAME_BYTES_MAX as u64)
        ),
        Limit::LeaseKeys => format!(
            "{} per {memory} of memory",
            lease_keys(price::DEFAULT_WORK_MAX)
        ),
        Limit::Leases => count(USER_LEASES_MAX),
        Limit::WaitQueueSize => format!(
            "{} keys and {}",
            count(WAIT_QUEUE_KEYS_MAX),
            size(WAIT_QUEUE_KIB_MAX.unsigned_abs() * 1024)
        ),
        Limit::NameDepth => count(SLASHES_MAX),
        Limit::Connections => "2/3 of `--max-connections`, `--max-connections-per-address`, and \
             `--max-concurrent-streams`"
            .to_owned(),
        Limit::ClientMemory => "half of the machine's or cgroup's memory".to_owned(),
        Limit::WatchedKeys => size(WATCHED_BYTES_MAX as u64),
        Limit::StoredResponses => format!(
            "3 per {} of storage quota or memory, whichever is smaller",
            size(2 * QUOTA_BYTES_OF_A_RESPONSE)
        ),
        Limit::Backlog => "requests wait until they time out or the queue is full".to_owned(),
        Limit::AddressRate | Limit::UserRate => "none".to_owned(),
        Limit::NamespaceRate => "set with `quorate quota set`".to_owned(),
    }
}

/// Returns a limit's value on a given member. This only covers limits that depend on both the
/// member's memory and the client.
#[must_use]
pub fn derived_limit_value(limit: Limit, config: &Config) -> Option<String> {
    let work = WorkLimits::new(config);
    match limit {
        Limit::WriteWork => Some(write_work(work)),
        Limit::LeaseKeys => Some(lease_keys(work.trusted)),
        Limit::ResponseSize => Some(response_size(config.client_memory_max)),
        _ => None,
    }
}

fn write_work(WorkLimits { user, trusted }: WorkLimits) -> String {
    let setting = format!("--max-write-work={user}");
    if trusted == user {
        return setting;
    }
    format!("{setting}; {trusted} for root or when authentication is disabled")
}

fn lease_keys(trusted_work_max: u32) -> String {
    format!(
        "{} keys and {} KiB for non-root users, or {} of each on another user's lease; for root, \
         a combined total of {} keys and KiB",
        count(DataSize::USER_LEASE_KEYS_MAX),
        count(DataSize::USER_KIB_MAX),
        count(DataSize::FOR_OTHERS_MAX),
        count(u64::from(trusted_work_max) / price::WRITE)
    )
}

fn response_size(client_memory_max: usize) -> String {
    let member = MemoryAccount::new_root(client_memory_max);
    let [user, trusted] = [Tenant::Named(""), Tenant::Trusted]
        .map(|tenant| count(ReadMemory::UNRESERVED.bytes_max(&member, tenant) >> 20));
    format!(
        "{user} MiB for non-root users, {trusted} MiB for root or when authentication is \
         disabled; as little as half that with gzip or the etcd JSON API; at most {} for a \
         transaction",
        size(price::RESPONSE_BYTES_MAX as u64)
    )
}

/// Formats a number with commas as thousands separators.
fn count(number: impl ToString) -> String {
    let mut text = number.to_string();
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

/// Formats a size in the largest unit that divides it evenly.
fn size(bytes: u64) -> String {
    let (shift, unit) = [(30, "GiB"), (20, "MiB"), (10, "KiB")]
        .into_iter()
        .find(|(shift, _)| bytes.trailing_zeros() >= *shift)
        .unwrap_or((0, "bytes"));
    format!("{} {unit}", count(bytes >> shift))
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use admission::LimitInfo;

    use super::*;

    const PAGE: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/limits.md"
    );
    const TABLE_HEAD: &str =
        "| Name | What it limits | Value | Flag | What to do |\n|---|---|---|---|---|\n";

    #[test]
    fn table_on_limits_page_is_up_to_date() {
        let mut rows = String::new();
        for (index, limit) in Limit::ALL.into_iter().enumerate() {
            assert_eq!(limit as usize, index);
            let LimitInfo {
                name,
                subject,
                flag,
                advice,
            } = limit.info();
            let value = limit_value(limit);
            let flag = flag.map_or("fixed".to_owned(), |flag| format!("`{flag}`"));
            writeln!(
                rows,
                "| `{name}` | {subject} | {value} | {flag} | {advice} |"
            )
            .unwrap();
        }
        let page = std::fs::read_to_string(PAGE).unwrap();
        let (before, table) = page.split_once(TABLE_HEAD).unwrap();
        let (_, after) = table.split_once("\n\n").unwrap();
        let expected = format!("{before}{TABLE_HEAD}{rows}\n{after}");
        if std::env::var_os("QUORATE_WRITE_LIMITS").is_some() {
            std::fs::write(PAGE, expected).unwrap();
        } else {
            assert!(page == expected, "run `make limits`");
        }
    }
}
