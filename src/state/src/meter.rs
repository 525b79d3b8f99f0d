//! The meter of one log entry. It counts all its work at the [prices](crate::price): checks of
//! rights, guards, reads, writes and the ends of leases.
//!
//! A command stops at the first step that exceeds its budget. A spent meter stays spent, and the
//! machine checks it once more before it changes the state. So a budget decides whether an entry
//! applies, never what it does.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use bytes::Bytes;
use model::{Proposal, Rejection};

/// The work of an entry so far, and its budget.
#[derive(Debug)]
pub(crate) struct Meter {
    budget: u64,
    spent: Cell<u64>,
    /// Prefixes of the wait queues that the entry has paid for.
    wait_queues: RefCell<BTreeSet<Bytes>>,
}

impl Meter {
    pub(crate) fn new(budget: u32) -> Self {
        Self {
            budget: match budget {
                Proposal::UNLIMITED => u64::MAX,
                finite => finite.into(),
            },
            spent: Cell::new(0),
            wait_queues: RefCell::default(),
        }
    }

    pub(crate) fn unlimited() -> Self {
        Self::new(Proposal::UNLIMITED)
    }

    pub(crate) const fn budget(&self) -> u64 {
        self.budget
    }

    pub(crate) const fn spent(&self) -> u64 {
        self.spent.get()
    }

    pub(crate) const fn left(&self) -> u64 {
        self.budget.saturating_sub(self.spent.get())
    }

    /// Counts work, and refuses to go on beyond the budget.
    pub(crate) fn charge(&self, price: u64) -> Result<(), Rejection> {
        self.record(price);
        self.check()
    }

    /// Counts a short step that cannot fail. The next check refuses the entry if necessary.
    pub(crate) fn record(&self, price: u64) {
        self.spent.set(self.spent.get().saturating_add(price));
    }

    /// Refuses an entry early that is certain to be charged at least `price`.
    pub(crate) fn require(&self, price: u64) -> Result<(), Rejection> {
        if price > self.left() {
            self.charge(price)
        } else {
            Ok(())
        }
    }

    /// Refuses an entry that has exceeded its budget.
    pub(crate) const fn check(&self) -> Result<(), Rejection> {
        if self.spent.get() > self.budget {
            Err(Rejection::OverBudget)
        } else {
            Ok(())
        }
    }

    /// Notes the use of a wait queue. Returns whether the entry has yet to pay for it.
    pub(crate) fn note_wait_queue(&self, prefix: &Bytes) -> bool {
        self.budget < u64::MAX && self.wait_queues.borrow_mut().insert(prefix.clone())
    }
}
