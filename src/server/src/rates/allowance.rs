//! Describes how much of a limit is left, and reports it in the headers defined by
//! draft-ietf-httpapi-ratelimit-headers-10. For example:
//!
//! ```text
//! RateLimit-Policy: "writes";q=500;w=1, "waiters";q=100;qu="concurrent-requests"
//! RateLimit: "writes";r=312;t=1, "waiters";r=97
//! ```

use std::fmt::Write;
use std::time::Duration;

use admission::Limit;
use http::{HeaderMap, HeaderName, HeaderValue};

pub(crate) const RATE_LIMIT: HeaderName = HeaderName::from_static("ratelimit");
pub(crate) const RATE_LIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");

/// The initial capacity of a header value, which is enough for three policies.
const HEADER_BYTES: usize = 128;

/// How much of a limit is left on this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// The name of the limit in the headers.
    pub policy: &'static str,
    /// The limit itself, as either requests per second or concurrent requests.
    pub granted: u64,
    remaining: u64,
    is_rate: bool,
}

/// The error returned when a rate limit rejects a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateExceeded {
    /// The limit that was exceeded, for metrics and the log.
    pub limit: Limit,
    /// The allowance to report in the response headers.
    pub allowance: Allowance,
}

impl Allowance {
    /// How long a client should wait before retrying a rejected request. All our rates are per
    /// second, and we can't predict when a stream or a wait will end.
    pub const RETRY_AFTER: Duration = Duration::from_secs(1);

    /// The policy name for the limit on writes by each user or service within a namespace.
    pub const WRITES_OF_SUBJECT: &str = "writes-of-subject";

    pub(super) const fn per_second(policy: &'static str, granted: u64, remaining: u64) -> Self {
        Self {
            policy,
            granted,
            remaining,
            is_rate: true,
        }
    }

    pub(super) const fn at_a_time(policy: &'static str, granted: u64, remaining: u64) -> Self {
        Self {
            is_rate: false,
            ..Self::per_second(policy, granted, remaining)
        }
    }

    /// Appends the `RateLimit-Policy` and `RateLimit` headers, unless `allowances` is empty.
    pub fn write_headers(allowances: &[Self], headers: &mut HeaderMap) {
        if allowances.is_empty() {
            return;
        }
        let mut policies = String::with_capacity(HEADER_BYTES);
        let mut limits = String::with_capacity(HEADER_BYTES);
        for allowance in allowances {
            let Self {
                policy,
                granted,
                remaining,
                is_rate,
            } = *allowance;
            let comma = if policies.is_empty() { "" } else { ", " };
            let (unit, reset) = if is_rate {
                (";w=1", ";t=1")
            } else {
                (";qu=\"concurrent-requests\"", "")
            };
            write!(policies, "{comma}\"{policy}\";q={granted}{unit}")
                .and_then(|()| write!(limits, "{comma}\"{policy}\";r={remaining}{reset}"))
                .expect("a write to a string succeeds");
        }
        for (name, text) in [(RATE_LIMIT_POLICY, policies), (RATE_LIMIT, limits)] {
            let value = HeaderValue::try_from(text).expect("names and numbers are a header value");
            headers.append(name, value);
        }
    }
}
