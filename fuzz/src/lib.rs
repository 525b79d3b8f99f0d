//! Fuzzer for decoders: changes valid inputs at random, and passes them to a target. The same seed
//! gives the same inputs.
//!
//! A target is a function that decodes bytes and returns a short description of the result. It must
//! not panic. An input with a new description joins the corpus, so that later inputs have several
//! changes. A run takes [`SECONDS`] seconds. A panic ends it at once, and the input is printed.
//!
//! Tests define the targets. Their names end in `_fuzzed`. They are in `tests/` here, beside
//! decoders that are private to their crates, and in `tests/it/fuzz.rs` for data that only a
//! running member decodes.

mod mutation;
mod rng;

use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

use rng::Rng;

/// Environment variable with the duration of a run in seconds. Default: [`SECONDS`].
pub const SECONDS_VARIABLE: &str = "QUORATE_FUZZ_SECONDS";

/// Environment variable with the seed. Another seed gives other inputs. Default: 1.
pub const SEED_VARIABLE: &str = "QUORATE_FUZZ_SEED";

/// Default duration of a run, in seconds.
pub const SECONDS: u64 = 2;

/// Maximum size of the corpus. When it is full, a new input replaces a random one.
const KEPT_MAX: usize = 4096;

/// Maximum length of an input in bytes.
const INPUT_BYTES_MAX: usize = 1 << 16;

/// Calls `target` with each of the valid inputs `good`, and then with changed inputs until the time
/// is over.
///
/// # Panics
///
/// If `target` panics. The input is printed first.
pub fn run(name: &str, good: Vec<Vec<u8>>, mut target: impl FnMut(&[u8]) -> String) {
    let mut rng = Rng::new(setting(SEED_VARIABLE, 1));
    let ends = Instant::now() + Duration::from_secs(setting(SECONDS_VARIABLE, SECONDS));
    let mut kept = Vec::new();
    let mut heard = HashSet::new();
    let mut fed = 0_u64;
    for input in good {
        heard.insert(feed(name, &input, &mut target));
        kept.push(input);
    }
    assert!(!kept.is_empty(), "{name} has no good input to begin with");
    while Instant::now() < ends {
        let mut input = kept[rng.below(kept.len())].clone();
        for _ in 0..=rng.below(4) {
            let other = rng.below(kept.len());
            mutation::change(&mut input, &kept[other], &mut rng);
        }
        input.truncate(INPUT_BYTES_MAX);
        fed += 1;
        if heard.insert(feed(name, &input, &mut target)) {
            if kept.len() < KEPT_MAX {
                kept.push(input);
            } else {
                let place = rng.below(kept.len());
                kept[place] = input;
            }
        }
    }
    println!("{name}: {fed} inputs, {} different answers", heard.len());
}

/// Calls the target, and returns its description without digits. With them, nearly every
/// description would be new.
fn feed(name: &str, input: &[u8], target: &mut impl FnMut(&[u8]) -> String) -> String {
    match catch_unwind(AssertUnwindSafe(|| target(input))) {
        Ok(said) => said
            .chars()
            .filter(|character| !character.is_ascii_digit())
            .take(200)
            .collect(),
        Err(panic) => {
            eprintln!(
                "{name} panicked, fed with {}: b\"{}\"",
                input.len(),
                input.escape_ascii()
            );
            resume_unwind(panic)
        }
    }
}

fn setting(variable: &str, otherwise: u64) -> u64 {
    std::env::var(variable)
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(otherwise)
}

#[cfg(test)]
mod tests {
    use super::run;

    /// The fuzzer finds three consecutive bytes one after the other, because each of them gives a
    /// new description.
    #[test]
    fn what_is_new_is_built_upon() {
        let found = std::panic::catch_unwind(|| {
            run("a target that panics", vec![vec![0; 8]], |input| {
                let right = input
                    .iter()
                    .zip(b"\xff\x80\x7f")
                    .take_while(|(is, wanted)| is == wanted)
                    .count();
                assert!(right < 3, "found");
                ["none", "one", "two"][right].to_owned()
            });
        });
        assert!(found.is_err(), "the panic was not found");
    }
}
