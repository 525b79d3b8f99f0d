//! Lets the pages of a listing share the totals that cover the whole list, so that only the first
//! page has to compute them.

use std::any::Any;
use std::sync::Arc;

use model::{EffectivePermissions, Identity, KeyRange, PermissionKind, Revision};
use state::Totals;

use crate::auth::authentication::ReadPermission;
use crate::error::Error;
use crate::handle::Handle;

impl Handle {
    /// Returns the totals for `range` at `revision`, awaiting `compute` only if they aren't cached.
    ///
    /// Callers share the result, so it must be determined by its type, the range, and the revision.
    /// This checks that `identity` may read `range`. If `compute` also depends on other keys, read
    /// those on the client's behalf before calling this.
    ///
    /// # Errors
    ///
    /// Returns the error from `compute`, or passes one of the errors from [`Self::range`] through
    /// `read_error`.
    pub async fn page_totals<T: Any + Send + Sync, E>(
        &self,
        identity: &Identity,
        range: &KeyRange,
        revision: Revision,
        compute: impl Future<Output = Result<Totals<T>, E>>,
        read_error: impl FnOnce(Error) -> E,
    ) -> Result<Arc<T>, E> {
        let reader = &self.context().reader;
        let cached = || {
            let may_read =
                |permissions: &EffectivePermissions| permissions.may(PermissionKind::Read, range);
            ReadPermission::check(self.auth().current(), identity, may_read)?;
            Ok::<_, Error>(reader.totals(range, revision)?)
        };
        if let Some(totals) = cached().map_err(read_error)? {
            return Ok(totals);
        }
        Ok(reader.cache_totals(range, revision, compute.await?))
    }
}
