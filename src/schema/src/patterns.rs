//! Size of compiled patterns. The time to match a text grows with the product of both sizes.

use std::borrow::Cow;

use jsonschema_regex::{Search, search_form, to_rust_regex};
use regex_automata::nfa::thompson::{Config, NFA, WhichCaptures};

/// The size of a compiled pattern.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PatternSize {
    /// Its states: a byte of a text is compared with each of them at worst.
    pub(crate) states: usize,
    /// Bytes of memory.
    pub(crate) bytes: usize,
}

impl PatternSize {
    /// Returns the size of `pattern`; `None` if it exceeds `bytes_max`. An invalid pattern has the
    /// size zero, because the library refuses it.
    pub(crate) fn of(pattern: &str, bytes_max: usize) -> Option<Self> {
        let Ok(translated) = to_rust_regex(pattern) else {
            return Some(Self::default());
        };
        // This follows the library, which counts characters if that is enough, or compiles a
        // smaller pattern.
        let compiled = match search_form(pattern, &translated) {
            Some(Search::RepeatedClass(_)) => {
                return Some(Self {
                    states: 1,
                    bytes: 0,
                });
            }
            Some(Search::Collapsed(collapsed)) => Cow::Owned(collapsed),
            None => translated,
        };
        let config = Config::new()
            .nfa_size_limit(Some(bytes_max))
            .which_captures(WhichCaptures::None);
        match NFA::compiler().configure(config).build(&compiled) {
            Ok(nfa) => Some(Self {
                states: nfa.states().len(),
                bytes: nfa.memory_usage(),
            }),
            Err(error) => error.size_limit().is_none().then(Self::default),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_is_that_of_what_is_compiled() {
        let states = |pattern| {
            PatternSize::of(pattern, 1 << 20)
                .expect("a small one")
                .states
        };
        assert!((1000..1100).contains(&states("a[ab]{1000}c")));
        assert_eq!(states("^.{1,262144}$"), 1, "characters are counted");
        assert_eq!(states("(?=a)b"), 0, "the library does not support this");
        assert_eq!(PatternSize::of("a[ab]{100000}c", 1 << 20), None);
    }
}
