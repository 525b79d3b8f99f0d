//! Fan-out of applied batches to the watch hub, the recipe waiters, the lease keeper, the clock of
//! timers, the simple tokens, and clients whose rights can change while they wait.
//!
//! It never waits, so it never delays the apply worker.

use std::sync::Arc;

use consensus::ApplySink;
use model::AppliedBatch;
use state::Reader;
use tokio::sync::watch as latest;
use watch::HubHandle;

use crate::auth::simple_tokens::SimpleTokens;
use crate::coordination::timer_clock;
use crate::inbox::{ApplyEventReceiver, ApplyEventSender, apply_events};
use crate::metrics::Metrics;

/// Fans batches out to the tasks of this member.
#[derive(Debug)]
pub(crate) struct ApplyFanout {
    hub: HubHandle,
    metrics: Arc<Metrics>,
    waiters: ApplyEventSender,
    keeper: ApplyEventSender,
    timers: ApplyEventSender,
    tokens: Arc<SimpleTokens>,
    rights: AuthChangeNotifier,
}

/// Announces changes of users and roles.
#[derive(Debug)]
pub(crate) struct AuthChangeNotifier {
    reader: Reader,
    /// Last value of [`Reader::auth_revision`].
    changes: latest::Sender<Option<u64>>,
}

impl AuthChangeNotifier {
    /// Creates the notifier, and a receiver of the changes.
    pub(crate) fn new(reader: Reader) -> (Self, latest::Receiver<Option<u64>>) {
        let (changes, followed) = latest::channel(reader.auth_revision());
        (Self { reader, changes }, followed)
    }

    fn notify_if_changed(&self) {
        let now = self.reader.auth_revision();
        if *self.changes.borrow() != now {
            self.changes.send_replace(now);
        }
    }
}

/// Inputs of the tasks that follow applied batches.
pub(crate) struct Followers {
    pub(crate) waiters: ApplyEventReceiver,
    pub(crate) keeper: ApplyEventReceiver,
    /// Batches that change timers.
    pub(crate) timers: ApplyEventReceiver,
}

impl ApplyFanout {
    /// Creates the fan-out, and the inputs of the tasks that follow it.
    pub(crate) fn new(
        hub: HubHandle,
        metrics: Arc<Metrics>,
        tokens: Arc<SimpleTokens>,
        rights: AuthChangeNotifier,
    ) -> (Self, Followers) {
        let (waiters, waiter_events) = apply_events();
        let (keeper, keeper_events) = apply_events();
        let (timers, timer_events) = apply_events();
        let followers = Followers {
            waiters: waiter_events,
            keeper: keeper_events,
            timers: timer_events,
        };
        (
            Self {
                hub,
                metrics,
                waiters,
                keeper,
                timers,
                tokens,
                rights,
            },
            followers,
        )
    }
}

impl ApplySink for ApplyFanout {
    fn applied(&mut self, batch: Arc<AppliedBatch>) {
        self.metrics.applied(&batch);
        self.tokens.applied(&batch);
        self.rights.notify_if_changed();
        if !batch.leases.is_empty() {
            self.keeper.send(&batch);
        }
        if !batch.changes.is_empty() || !batch.leases.is_empty() {
            self.waiters.send(&batch);
        }
        if timer_clock::concerns(&batch) {
            self.timers.send(&batch);
        }
        self.hub.publish(batch);
    }

    fn replaced(&mut self) {
        self.keeper.miss();
        self.waiters.miss();
        self.timers.miss();
        self.tokens.forget();
        self.rights.notify_if_changed();
        self.hub.reset();
    }
}
