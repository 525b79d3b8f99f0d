//! The port to the location of the stores: one store is current, and another can be built beside it
//! and replace it atomically.
//!
//! Contract, which `tests/locations.rs` checks for every implementation:
//!
//! - The current store is always complete: the former one until [`StagedStore::publish`] has
//!   switched, the new one afterwards. There is no moment between the two, even for a process that
//!   is killed or a machine that loses power.
//! - A store that was not published is never visible, and is deleted by the next
//!   [`StoreLocation::open`].
//! - A former store stays unchanged for its users: its views can be read, and writes to it have no
//!   visible effect.

use std::sync::Arc;

use crate::Fault;
use crate::storage::{Edit, Storage};

/// Location of stores, one of which is current.
pub trait StoreLocation: Send + Sync {
    /// The current store; an empty one if there was none. Abandons a staged store.
    ///
    /// # Errors
    ///
    /// [`Fault`]: it cannot be read or is not ours.
    fn open(&self) -> Result<Arc<dyn Storage>, Fault>;

    /// Begins a new, empty store. Abandons an earlier one that was not published.
    ///
    /// # Errors
    ///
    /// [`Fault`]: it cannot be created; the current store is unchanged.
    fn stage(&self) -> Result<Box<dyn StagedStore>, Fault>;
}

/// A store under construction. Dropping it deletes it.
pub trait StagedStore: Send {
    /// Writes a group in strictly ascending order of keys, as [`Storage::ingest`] does. Keys ascend
    /// from group to group too.
    ///
    /// # Errors
    ///
    /// [`Fault`]: this store cannot be used; the current one is unchanged.
    fn ingest(&mut self, group: &mut dyn Iterator<Item = Edit>) -> Result<(), Fault>;

    /// Makes this store the current one, durably.
    ///
    /// # Errors
    ///
    /// [`Fault::Superseded`]: it was abandoned, and nothing has changed. Any other: either of the
    /// two stores may be the current one.
    fn publish(self: Box<Self>) -> Result<Arc<dyn Storage>, Fault>;
}
