//! The stream of one client: the release that it has, and the frames that lead to the next one.
//!
//! - The caller renders the frames, which are opaque here. Streams with the same releases and the
//!   same variant share them: the first one reads and renders, the others only check their rights.
//! - If the label or a release is deleted, the client keeps the release that it has.
//! - Unsent frames count for the user, as the keys that it follows.

use std::sync::Arc;

use bytes::Bytes;
use configuration::selection::Selection;
use model::{Identity, KeyRange, Revision};
use recipes::config::release_key;

use crate::config::cache::Key;
use crate::config::changes::{Change, Changes};
use crate::config::error::Error;
use crate::config::held_release::HeldRelease;
use crate::config::release::identify;
use crate::config::selected::{hold, reserve, scoped};
use crate::config::shared::{Counted, Shared};
use crate::config::state::{Transition, TransitionKey};
use crate::coordinator::Coordinator;

/// The frames of one event.
type Rendered = Result<Vec<Bytes>, configuration::Error>;

/// A client that follows a configuration. The caller sends all [frames](Self::next_frame), waits
/// for the next of its `changes`, and passes that to [`Self::advance`].
#[derive(Debug)]
pub struct Follower {
    /// Its position in the history of the set.
    pub changes: Changes,
    release: HeldRelease,
    variant: Arc<str>,
    /// The last event, and the index of its next frame.
    event: Option<(Shared<Transition>, usize)>,
}

impl Follower {
    /// Starts at the newest revision of this member. The client needs a snapshot of
    /// [`Self::release`]. `variant` names all options on which the frames of a change depend.
    ///
    /// # Errors
    ///
    /// [`Error::NoRelease`] if a pinned release does not exist. [`Error::Read`], also if the caller
    /// is above its limit of followed keys.
    pub async fn start(
        coordinator: &Coordinator,
        caller: &Identity,
        selection: &Selection,
        variant: &str,
    ) -> Result<Self, Error> {
        let changes = Changes::start(coordinator, caller, selection).await?;
        // A user above the limit is refused before the work for the snapshot.
        reserve(coordinator, caller, &selection.set, 0)?;
        let follower = Self::new(coordinator, caller, changes, variant).await?;
        match (selection.version, follower.release.get()) {
            (Some(version), None) => Err(Error::no_release(&selection.set, version)),
            _ => Ok(follower),
        }
    }

    /// Continues for a client that has the configuration of revision `seen`. `None` if this member
    /// no longer has that revision or its release.
    ///
    /// # Errors
    ///
    /// [`Error::Read`], also if the caller is above its limit of followed keys.
    pub async fn resume(
        coordinator: &Coordinator,
        caller: &Identity,
        selection: &Selection,
        variant: &str,
        seen: Revision,
    ) -> Result<Option<Self>, Error> {
        let Some(changes) = Changes::resume(coordinator, caller, selection, seen).await? else {
            return Ok(None);
        };
        let follower = Self::new(coordinator, caller, changes, variant).await?;
        Ok((!follower.release.id.is_deleted_after(seen)).then_some(follower))
    }

    /// The release that the client has after all prepared frames.
    pub const fn release(&self) -> &HeldRelease {
        &self.release
    }

    /// Makes `frame` the next one to send.
    ///
    /// # Errors
    ///
    /// [`Error::Read`] if the caller is above its limit of followed keys.
    pub fn set_snapshot(
        &mut self,
        coordinator: &Coordinator,
        caller: &Identity,
        frame: Bytes,
    ) -> Result<(), Error> {
        let memory = reserve(
            coordinator,
            caller,
            &self.changes.selection.set,
            frame.len(),
        )?;
        let snapshot = Transition {
            frames: Arc::new(vec![frame]),
            after: self.release.clone(),
        };
        self.event = Some((Shared::alone((snapshot, memory)), 0));
        Ok(())
    }

    /// Takes the next prepared frame.
    pub fn next_frame(&mut self) -> Option<Bytes> {
        let (event, next) = self.event.as_mut()?;
        if let Some(frame) = event.frames.get(*next) {
            *next += 1;
            return Some(frame.clone());
        }
        self.event.take_if(|(event, _)| !event.is_findable());
        None
    }

    /// Drops the last event. A sent event stays until this call, so that slower streams find it.
    pub fn drop_event(&mut self) {
        self.event = None;
    }

    /// Prepares the frames for a change, if it gives the client another release. `render` gets the
    /// old release and the new one.
    ///
    /// # Errors
    ///
    /// [`Error::Read`], or [`Error::Content`] with the error of `render`. The stream must end.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future loses the change, so the stream must end.
    pub async fn advance(
        &mut self,
        coordinator: &Coordinator,
        caller: &Identity,
        change: Change,
        render: impl FnOnce(&HeldRelease, &HeldRelease) -> Rendered,
    ) -> Result<(), Error> {
        let Some(version) = change.new_version else {
            return Ok(());
        };
        // The clients of a tenant can have different rights.
        let release = KeyRange::Single(release_key(&self.changes.selection.set.prefix(), version));
        coordinator
            .handle
            .auth()
            .permit_read(caller, &release)
            .map_err(|denied| Error::Read(denied.into()))?;
        let key = TransitionKey {
            revision: change.revision,
            coalesced: change.coalesced,
            tenant: caller.tenant().to_owned(),
            variant: Arc::clone(&self.variant),
            before: self.release.id,
            version,
        };
        let make = || self.transition(coordinator, caller, change, render);
        let transitions = &coordinator.shared.configs.transitions;
        let event = transitions.get_or_create(key, make).await?;
        self.release = event.after.clone();
        self.event = Some((event, 0));
        Ok(())
    }

    async fn new(
        coordinator: &Coordinator,
        caller: &Identity,
        changes: Changes,
        variant: &str,
    ) -> Result<Self, Error> {
        let set = &changes.selection.set;
        let id = identify(coordinator, caller, set, changes.version).await?;
        Ok(Self {
            release: hold(coordinator, caller, set, id).await?,
            variant: scoped(set, variant).into(),
            changes,
            event: None,
        })
    }

    /// Reads the release after a change, and renders the event.
    async fn transition(
        &self,
        coordinator: &Coordinator,
        caller: &Identity,
        change: Change,
        render: impl FnOnce(&HeldRelease, &HeldRelease) -> Rendered,
    ) -> Result<Counted<Transition>, Error> {
        let set = &self.changes.selection.set;
        // A user above the limit is refused before the work.
        let nothing = reserve(coordinator, caller, set, 0)?;
        let before = &self.release;
        let id = identify(coordinator, caller, set, change.new_version).await?;
        let after = hold(coordinator, caller, set, id).await?;
        if after.id == before.id || after.id.is_deleted_after(change.revision) {
            let unchanged = Transition {
                frames: Arc::default(),
                after: before.clone(),
            };
            return Ok((unchanged, nothing));
        }
        let render = || {
            let frames = render(before, &after)?;
            let bytes = size(&frames);
            Ok((frames, bytes))
        };
        // The cache keeps the frames for other tenants, and for streams that are late or resume.
        let key = Key::Event(format!(
            "{} {:?}",
            self.variant,
            (before.id, after.id, change)
        ));
        let make = || coordinator.render(caller, before.size() + after.size(), render);
        let cache = &coordinator.shared.configs.cache;
        let frames: Arc<Vec<Bytes>> = cache.get_or_make(caller.tenant(), key, make).await?;
        let memory = reserve(coordinator, caller, set, size(&frames))?;
        Ok((Transition { frames, after }, memory))
    }
}

fn size(frames: &[Bytes]) -> usize {
    frames.iter().map(Bytes::len).sum()
}
