//! Publishes configuration and delivers it to clients.
//!
//! Operators [`publish()`] releases. A client fetches a release with [`lookup`] and receives later
//! ones through a [`Subscriber`].
//!
//! The pure logic lives in the `configuration` crate, and `recipes::config` decides the outcome of
//! each command. This module reads from the store, builds and retries commands, and shares work
//! between clients. A member parses an item when it changes, and renders a release once for all the
//! clients that use the same options.
//!
//! Every read checks the caller's permissions, even on a cache hit. Secrets are encrypted before
//! they're proposed.

pub(crate) mod census;
mod changes;
pub mod clients;
mod edits;
mod error;
mod feed;
mod feed_task;
mod held_release;
mod metadata;
mod publish;
pub mod release;
mod rollback;
pub mod rollout;
pub mod secret_check;
pub mod secrets;
mod selected;
pub mod sets;
mod settings;
mod shared;
pub(crate) mod state;
mod store;
mod subscriber;
mod validation;

pub use changes::{Changes, wait_for_change};
pub use edits::Edits;
pub use error::Error;
pub use feed::FeedEnd;
pub use held_release::{HeldRelease, ReleaseId};
pub use metadata::ReleaseMetadata;
pub use publish::{Preview, PublishRequest, Published, Source, preview, publish};
pub use rollback::{Rollback, RollbackSecrets};
pub use selected::{Lookup, document, hold, lookup, pointers};
pub use settings::Settings;
pub use state::SetCounts;
pub use subscriber::{EventText, Subscriber, Update};
