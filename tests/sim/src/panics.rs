//! Records panics of tasks. The runtime would hide them, but in a simulation each one is a
//! violation.

use std::cell::RefCell;
use std::sync::Once;

thread_local! {
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

static HOOK: Once = Once::new();

/// Begins to record the panics of this thread.
pub(crate) fn watch() {
    HOOK.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICS.with_borrow_mut(|panics| panics.push(panic.to_string()));
            usual(panic);
        }));
    });
    PANICS.with_borrow_mut(Vec::clear);
}

/// Returns the panics of this thread since [`watch`].
pub(crate) fn recorded() -> Vec<String> {
    PANICS.with_borrow_mut(std::mem::take)
}
