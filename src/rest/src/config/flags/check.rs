//! Refuses invalid flags before they are written to a draft or a release.

use configuration::flags::{self, InvalidFlag};
use configuration::item::check_memory;
use configuration::set::ConfigSet;
use recipes::config::Item;

use crate::problem::documents::Violation;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::caller::Caller;
use crate::state::Rest;

/// Most invalid flags that one response lists.
const ERRORS_MAX: usize = 20;

/// Checks the flags among `items`, which have their stored form.
pub(crate) async fn check_flags(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    items: Vec<(&String, &Item)>,
) -> Result<(), Problem> {
    let bytes = items.iter().map(|(_, item)| item.value.len()).sum();
    let find_errors = || -> Vec<Violation> {
        items
            .into_iter()
            // An item that is too large to parse can never be published.
            .filter(|entry| check_memory([*entry]).is_ok())
            .filter_map(|(key, item)| flags::check(key, item).err())
            .map(|InvalidFlag { pointer, detail }| Violation { pointer, detail })
            .take(ERRORS_MAX)
            .collect()
    };
    let errors = rest.render(caller, bytes, find_errors).await;
    let Some(Violation { pointer, detail }) = errors.first() else {
        return Ok(());
    };
    let detail = format!(
        "a flag of {}/{} is invalid at {pointer}: {detail}",
        set.app, set.env
    );
    Err(
        Problem::new(Kind::InvalidFlag, detail).with(ProblemExtensions {
            errors: Some(errors),
            ..ProblemExtensions::default()
        }),
    )
}
