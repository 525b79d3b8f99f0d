//! Counts for the list of sets: flags of the live release, and items of the draft that differ from
//! it.
//!
//! Counting reads all values. So the numbers are cached until the draft or the live release
//! changes.

use std::sync::Arc;

use configuration::diff;
use configuration::set::ConfigSet;
use model::{KeyRange, RangeRequest, Revision};

use crate::config::counts_cache::{CountedState, SETS_MAX, SetCounts};
use crate::config::draft::Draft;
use crate::config::releases::read::local_release;
use crate::problem::{Kind, Problem};
use crate::state::ReadAt;

impl SetCounts {
    /// Numbers of a set whose live release is `live`.
    pub(crate) async fn of(
        at: ReadAt<'_>,
        set: &ConfigSet,
        live: Option<u64>,
    ) -> Result<Self, Problem> {
        let ReadAt {
            rest,
            caller,
            revision,
        } = at;
        let names = |range| {
            at.range(RangeRequest {
                keys_only: true,
                ..RangeRequest::new(range)
            })
        };
        let items = names(set.folder("items/"))
            .await
            .map_err(Problem::of_read)?
            .kvs;
        let removed = names(KeyRange::Single(set.key("removed")))
            .await
            .map_err(Problem::of_read)?
            .kvs;
        let changed = items
            .iter()
            .chain(&removed)
            .map(|kv| kv.mod_revision)
            .max()
            .unwrap_or(Revision::ZERO);
        let counted = CountedState {
            changed,
            items: items.len(),
            live,
        };
        let known = rest.config_counts.0.lock().get(&set.prefix()).copied();
        if let Some((_, numbers)) = known.filter(|(known, _)| *known == counted) {
            return Ok(numbers);
        }
        let live = local_release(rest, caller, set, live).await?;
        let flags = live.as_ref().map_or(0, |live| live.flag_keys().len());
        let live = live.map_or_else(Arc::default, |live| Arc::clone(live.content()));
        let draft_changes = match Draft::read_at(rest, caller, set, revision).await {
            Ok(draft) => Some(diff::count(&live.items, &draft.content.items)),
            Err(problem)
                if matches!(problem.kind(), Kind::ConfigTooLarge | Kind::InvalidRequest) =>
            {
                None
            }
            Err(problem) => return Err(problem),
        };
        let numbers = Self {
            flags,
            draft_changes,
        };
        let mut all = rest.config_counts.0.lock();
        if all.len() >= SETS_MAX {
            all.clear();
        }
        all.insert(set.prefix(), (counted, numbers));
        Ok(numbers)
    }
}
