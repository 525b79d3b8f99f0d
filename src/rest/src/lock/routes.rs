//! Declares the routes for every kind of lock.

use recipes::ResourceKind;

use crate::lock::claim::routes::{lock_claims, rw_lock_claims, semaphore_claims};
use crate::lock::{self, events, limit, shared};
use crate::operation::Target;
use crate::routes::{Route, routes};
use crate::{deletion, history};

/// Declares the claim routes for one kind of lock.
macro_rules! claims {
    ($kind:ident, $claims:ident) => {
        routes! {
            Target::Resource(ResourceKind::$kind);
            $claims::claim =>
                callers: Owners, effect: Write, holds: Waiter, scope: "acquire", audit: Routine,
                retry: Harmless;
            $claims::release =>
                callers: Owners, effect: Free, holds: Nothing, scope: "acquire", audit: Routine,
                retry: Harmless;
            $claims::create =>
                callers: Participants, effect: Write, holds: Waiter, scope: "acquire",
                audit: Routine, retry: IdempotencyKey;
            $claims::show =>
                callers: Readers, effect: Read, holds: Waiter, scope: "read", audit: Read;
        }
    };
}

pub(crate) fn table() -> Vec<Route> {
    [
        claims!(Locks, lock_claims),
        routes! {
            Target::Resource(ResourceKind::Locks);
            lock::show =>
                callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
            events::subscribe =>
                callers: Readers, effect: Read, holds: Stream, scope: "read", audit: Read;
            history::of_lock =>
                callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
        },
        lock::list(),
        claims!(RwLocks, rw_lock_claims),
        routes! {
            Target::Resource(ResourceKind::RwLocks);
            shared::show_rw_lock =>
                callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
        },
        shared::list_rw_locks(),
        claims!(Semaphores, semaphore_claims),
        routes! {
            Target::Resource(ResourceKind::Semaphores);
            shared::show_semaphore =>
                callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
            limit::set_limit =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Change, retry: Never;
            limit::clear_override =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Change, retry: Never;
            deletion::semaphore =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Change, retry: Never;
        },
        shared::list_semaphores(),
    ]
    .concat()
}
