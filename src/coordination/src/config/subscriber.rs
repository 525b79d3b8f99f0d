//! Tracks which release a client's stream is on, and produces an event when that changes.
//!
//! The caller renders the text of each event, and this module treats it as opaque. Streams with the
//! same release and variant share that text. The first stream reads and renders the release, and
//! the rest only check their permissions.
//!
//! The text doesn't include a revision, so streams can share it even if they started at different
//! revisions, which is typical when a fleet connects to a busy cluster. As long as any stream holds
//! the text, it counts once toward the tenant's memory limit for watched keys.

use std::sync::Arc;

use bytes::Bytes;
use configuration::selection::Selection;
use model::{Identity, KeyRange, Revision};
use recipes::config::release_key;

use crate::cache::Key;
use crate::config::changes::Changes;
use crate::config::error::Error;
use crate::config::held_release::{HeldRelease, ReleaseId};
use crate::config::release::identify;
use crate::config::selected::{hold, reserve, scoped};
use crate::config::shared::{Counted, Shared};
use crate::config::state::{Transition, TransitionKey};
use crate::coordinator::Coordinator;
use crate::rendering::INLINE_BYTES_MAX;

/// A client's subscription to a configuration.
///
/// Call [`Self::advance`] once at the start, and again after each change from `changes`.
#[derive(Debug)]
pub struct Subscriber {
    /// The subscriber's position in the set's history.
    pub changes: Changes,
    variant: Arc<str>,
    /// The release in the last update, and whether it was part of a rollout.
    sent: Option<(ReleaseId, bool)>,
    /// Keeps the last transition alive. Shared values only exist while someone holds them, so
    /// slower streams would otherwise have to compute it again.
    _kept: Option<Shared<Transition>>,
}

/// A client's configuration at a particular revision.
#[derive(Debug)]
pub struct Update {
    /// The revision that this update reflects.
    pub revision: Revision,
    /// Whether the release belongs to an active rollout.
    pub is_rolling_out: bool,
    /// The rendered release, or `None` if the client has no release.
    pub text: Option<EventText>,
}

/// A rendered release. It counts toward the memory limit for watched keys until the last stream
/// drops it.
#[derive(Debug)]
pub struct EventText(Shared<Bytes>);

impl Subscriber {
    /// Subscribes to a configuration, starting at this member's latest revision.
    ///
    /// `variant` must encode every option that affects the text of a release.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Read`] if a read fails or the caller is over its memory limit for watched
    /// keys.
    pub async fn start(
        coordinator: &Coordinator,
        caller: &Identity,
        selection: &Selection,
        variant: &str,
    ) -> Result<Self, Error> {
        let changes = Changes::start(coordinator, caller, selection).await?;
        // Reserving zero bytes rejects a caller that's already over its memory limit.
        reserve(coordinator, caller, &selection.set, 0)?;
        Ok(Self {
            changes,
            variant: scoped(&selection.set, variant).into(),
            sent: None,
            _kept: None,
        })
    }

    /// Returns whether the last update contained a release.
    pub fn has_release(&self) -> bool {
        self.sent.is_some_and(|(id, _)| id != ReleaseId::NONE)
    }

    /// Returns the client's configuration at the current position of `changes`, or `None` if it's
    /// the same as in the last update.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Read`] if a read fails, or [`Error::Content`] with the error from `render`
    /// if rendering fails. Either way, the caller must close the stream.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe, because it only modifies the subscriber when it returns.
    pub async fn advance(
        &mut self,
        coordinator: &Coordinator,
        caller: &Identity,
        render: impl FnOnce(&HeldRelease) -> Result<Bytes, configuration::Error>,
    ) -> Result<Option<Update>, Error> {
        self.permit_release(coordinator, caller)?;
        let revision = self.changes.seen();
        let is_rolling_out = self.changes.is_rolling_out;
        let known = self
            .sent
            .and_then(|(id, was_rolling_out)| (was_rolling_out == is_rolling_out).then_some(id));
        let key = TransitionKey {
            revision,
            tenant: caller.tenant().to_owned(),
            variant: Arc::clone(&self.variant),
            known,
            version: self.changes.version,
        };
        let make = || self.transition(coordinator, caller, known, render);
        let transitions = &coordinator.shared.configs.transitions;
        let transition = transitions.get_or_create(key, make).await?;
        let id = transition.id;
        let text = transition.text.clone();
        // We only keep the text around for slower streams if it's small. Otherwise, stalled clients
        // could each pin a different large release and exhaust the tenant's limit. If the text is
        // large, slower streams get it from the cache instead.
        let is_small = text
            .as_ref()
            .is_none_or(|text| text.len() <= INLINE_BYTES_MAX);
        self._kept = is_small.then_some(transition);
        let state = Some((id, is_rolling_out && id != ReleaseId::NONE));
        if std::mem::replace(&mut self.sent, state) == state {
            return Ok(None);
        }
        Ok(Some(Update {
            revision,
            is_rolling_out,
            text: text.map(EventText),
        }))
    }

    /// Checks that the caller is allowed to read the selected release.
    ///
    /// Every stream has to check this for itself, because the shared text may have been read by
    /// another client that belongs to the same tenant but has different permissions.
    fn permit_release(&self, coordinator: &Coordinator, caller: &Identity) -> Result<(), Error> {
        let Some(version) = self.changes.version else {
            return Ok(());
        };
        let release = KeyRange::Single(release_key(&self.changes.selection.set.prefix(), version));
        coordinator
            .handle
            .auth()
            .permit_read(caller, &release)
            .map_err(|denied| Error::Read(denied.into()))
    }

    /// Resolves the selected release and fetches its text, unless it's the `known` release.
    async fn transition(
        &self,
        coordinator: &Coordinator,
        caller: &Identity,
        known: Option<ReleaseId>,
        render: impl FnOnce(&HeldRelease) -> Result<Bytes, configuration::Error>,
    ) -> Result<Counted<Transition>, Error> {
        let set = &self.changes.selection.set;
        // If the user is over the limit, reject the request before doing any work.
        let nothing = reserve(coordinator, caller, set, 0)?;
        let mut id = identify(coordinator, caller, set, self.changes.version).await?;
        if id.is_deleted_after(self.changes.seen()) {
            // The pointers referred to a release that has since been deleted. A newer release may
            // have the same number now, but it isn't necessarily selected for this client, so we
            // don't send a release at all. If the newer one is selected, the feed's next change
            // will deliver it.
            id = ReleaseId::NONE;
        }
        if known == Some(id) {
            return Ok((Transition { id, text: None }, nothing));
        }
        let release = hold(coordinator, caller, set, id).await?;
        if release.get().is_none() {
            let id = ReleaseId::NONE;
            return Ok((Transition { id, text: None }, nothing));
        }
        let text = Some(self.text(coordinator, caller, &release, render).await?);
        Ok((Transition { id, text }, nothing))
    }

    /// Returns a release's text. We get it from another stream or the cache if possible, and render
    /// it otherwise.
    async fn text(
        &self,
        coordinator: &Coordinator,
        caller: &Identity,
        release: &HeldRelease,
        render: impl FnOnce(&HeldRelease) -> Result<Bytes, configuration::Error>,
    ) -> Result<Shared<Bytes>, Error> {
        let configs = &coordinator.shared.configs;
        let render = || -> Result<(Bytes, usize), Error> {
            let text = render(release)?;
            let bytes = text.len();
            Ok((text, bytes))
        };
        let counted = || async move {
            let key = Key::Event(format!("{} {:?}", self.variant, release.id));
            let make = || coordinator.render(caller, release.size(), render);
            let text: Arc<Bytes> = coordinator
                .shared
                .cache
                .get_or_make(caller.tenant(), key, make)
                .await?;
            let memory = reserve(coordinator, caller, &self.changes.selection.set, text.len())?;
            Ok((Arc::unwrap_or_clone(text), memory))
        };
        let tenant = caller.tenant().to_owned();
        let key = (tenant, Arc::clone(&self.variant), release.id);
        configs.texts.get_or_create(key, counted).await
    }
}

impl EventText {
    /// Returns the output of `render`. Clones of these bytes share the same memory, but don't keep
    /// the reservation alive.
    pub fn bytes(&self) -> &Bytes {
        &self.0
    }
}
