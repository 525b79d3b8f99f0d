//! The route table of barriers of all kinds, and of latches.

use recipes::ResourceKind;

use crate::barrier::{self, cyclic, latch};
use crate::deletion;
use crate::operation::Target;
use crate::routes::{Route, routes};

/// The operations on barriers and latches.
pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Barriers);
            barrier::hold: Participants, Write, Nothing, scope "acquire", audit Routine,
                retry IdempotencyKey;
            barrier::show: Readers, Read, Waiter, scope "read", audit Read;
            barrier::release: Participants, Free, Nothing, scope "acquire", audit Routine,
                retry IdempotencyKey;
        },
        barrier::list(),
        routes! {
            Target::Resource(ResourceKind::CyclicBarriers);
            cyclic::arrive: Participants, Write, Waiter, scope "acquire", audit Routine,
                retry Harmless;
            cyclic::show: Readers, Read, Nothing, scope "read", audit Read;
            cyclic::abort: Participants, Write, Nothing, scope "acquire", audit Change,
                retry Harmless;
            deletion::cyclic_barrier: Participants, Write, Nothing, scope "acquire", audit Change,
                retry Never;
        },
        cyclic::list(),
        routes! {
            Target::Resource(ResourceKind::Latches);
            latch::count_down: Participants, Write, Nothing, scope "acquire", audit Routine,
                retry Harmless;
            latch::show: Readers, Read, Waiter, scope "read", audit Read;
            latch::abort: Participants, Write, Nothing, scope "acquire", audit Change,
                retry Harmless;
            deletion::latch: Participants, Write, Nothing, scope "acquire", audit Change,
                retry Never;
        },
        latch::list(),
    ]
    .concat()
}
