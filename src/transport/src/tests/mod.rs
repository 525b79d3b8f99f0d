//! Tests of both sides over the loopback, with a fake member.

mod calls;
mod fake;
mod garbage;
mod lost;
mod rogue;
mod served;
mod snapshots;
mod streams;
mod tls;

use std::time::Duration;

/// Deadline that suffices on a busy machine. No test waits until it has passed.
const LONG: Duration = Duration::from_secs(20);
