//! Lists a namespace's losses, newest first.
//!
//! The members are asked for unfiltered losses, and we only apply the holder filter after hiding
//! what the caller can't read. Neither the page nor where it ends can therefore reveal a hidden
//! name.

use model::{Identity, KeyRange, PermissionKind, Rejection, Revision};
use node::{Error, Handle};
use recipes::ResourceKind;
use recipes::names::Namespace;

use crate::coordinator::Coordinator;
use crate::history::hold::{Loss, Position};
use crate::history::losses::Query;
use crate::history::{catch_up, hide_unreadable_session, merge};

/// The kinds of resource that can be lost.
pub const LOSABLE_KINDS: [ResourceKind; 4] = [
    ResourceKind::Locks,
    ResourceKind::RwLocks,
    ResourceKind::Semaphores,
    ResourceKind::Elections,
];

/// How many more losses we examine if filtering leaves a page short.
const SCAN_MAX: usize = 1000;

/// Asks for one page of losses.
#[derive(Debug)]
pub struct LossRequest {
    /// The namespace to list.
    pub namespace: Namespace,
    /// The kinds of resource to include.
    pub kinds: Vec<ResourceKind>,
    /// Only include sessions that have this ID, name, or owner.
    pub holder: Option<String>,
    /// Where the previous page ended, or `None` for the first page.
    pub before: Option<Position>,
    /// The maximum number of losses, which must be at least 1.
    pub limit: usize,
}

/// One page of losses.
#[derive(Debug)]
pub struct LossPage {
    /// The losses, newest first. A page can be short even if it isn't the last.
    pub losses: Vec<Loss>,
    /// Where the page ended, or `None` if it's the last.
    pub next: Option<Position>,
    /// The store's revision when the page was read.
    pub revision: Revision,
    /// The list includes every loss after this time, in milliseconds since the Unix epoch.
    pub complete_since_ms: u64,
}

/// Returns a page of the losses on the resources that the caller may read.
///
/// # Errors
///
/// The request is rejected if the caller can't read any resource of the requested kinds. On
/// [`Error::Unavailable`], retry with backoff or try another member.
pub async fn list_losses(
    coordinator: &Coordinator,
    caller: &Identity,
    request: &LossRequest,
) -> Result<LossPage, Error> {
    let handle = coordinator.handle();
    handle.confirm_reads().await?;
    request.permit(handle, caller)?;
    let revision = catch_up(coordinator).await?;
    let mut before = request.before.unwrap_or(Position::after(revision));
    let mut losses = Vec::new();
    let mut complete_since_ms = 0;
    let mut has_more = true;
    for limit in [request.limit, SCAN_MAX] {
        if !has_more || losses.len() == request.limit {
            break;
        }
        let query = Query {
            namespace: request.namespace.as_str().to_owned(),
            before,
            limit: limit as u64,
            only: None,
        };
        let merged = merge::gather(coordinator, &query, revision).await;
        complete_since_ms = merged.complete_since_ms.max(complete_since_ms);
        has_more = merged.is_cut_short;
        for loss in merged.losses {
            if losses.len() == request.limit {
                has_more = true;
                break;
            }
            before = loss.position;
            losses.extend(request.select(handle, caller, loss));
        }
    }
    Ok(LossPage {
        losses,
        next: has_more.then_some(before),
        revision,
        complete_since_ms,
    })
}

impl LossRequest {
    fn permit(&self, handle: &Handle, caller: &Identity) -> Result<(), Rejection> {
        let permit = |kind: &ResourceKind| {
            let keys = KeyRange::prefix(self.namespace.folder(kind.folder()).into());
            let auth = handle.auth();
            auth.permit_some(caller, PermissionKind::Read, &keys)
        };
        let outcomes = self.kinds.iter().map(permit);
        outcomes.reduce(Result::or).unwrap_or(Ok(()))
    }

    /// Returns the loss as the caller may see it, if it belongs in the list.
    fn select(&self, handle: &Handle, caller: &Identity, mut loss: Loss) -> Option<Loss> {
        let keys = KeyRange::prefix(loss.resource.prefix());
        handle.auth().permit_read(caller, &keys).ok()?;
        let hold = &mut loss.hold;
        hide_unreadable_session(handle, caller, &self.namespace, hold);
        let is_holder = |holder: &str| {
            [hold.name.as_deref(), hold.owner.as_deref()].contains(&Some(holder))
                || hold.id.session().to_string() == holder
        };
        let is_wanted = self.kinds.contains(&loss.resource.kind)
            && self.holder.as_deref().is_none_or(is_holder);
        is_wanted.then_some(loss)
    }
}
