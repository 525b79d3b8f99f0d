//! Generates the keys and values for the workloads.
//!
//! Keys and small values are slices of a shared buffer, so nothing is allocated or copied before a
//! request is encoded. Values are random and differ from key to key, so compression doesn't help.
//! Given the same seed, every server sees the same keys, values, and random choices.

use bytes::{Bytes, BytesMut};
use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _, SeedableRng as _};

pub(crate) const VALUE_BYTES: usize = 256;
/// A key is the prefix followed by ten digits, so that keys sort in numeric order.
const KEY_BYTES: usize = KEY_PREFIX.len() + 10;
const KEY_PREFIX: &str = "key/";
/// The size of the random pool that values are sliced from.
const POOL_BYTES: usize = 1 << 20;
/// The offset in bytes between the values of adjacent keys. It's prime so that the values spread
/// evenly over the pool.
const VALUE_STRIDE: usize = 1_021;

#[derive(Clone)]
pub(crate) struct KeySpace {
    keys: Bytes,
    pool: Bytes,
    count: usize,
    seed: u64,
}

impl KeySpace {
    /// Creates `count` keys, deriving all random data from `seed`. `count` must be at least 1.
    pub(crate) fn new(count: usize, seed: u64) -> Self {
        let mut keys = BytesMut::with_capacity(count * KEY_BYTES);
        for number in 0..count {
            keys.extend_from_slice(format!("{KEY_PREFIX}{number:010}").as_bytes());
        }
        let mut pool = vec![0; POOL_BYTES];
        StdRng::seed_from_u64(seed).fill_bytes(&mut pool);
        Self {
            keys: keys.freeze(),
            pool: pool.into(),
            count,
            seed,
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Returns the key at index `number`, which must be less than the key count.
    pub(crate) fn key(&self, number: usize) -> Bytes {
        self.keys
            .slice(number * KEY_BYTES..(number + 1) * KEY_BYTES)
    }

    /// Returns the value for key `number`. Numbers beyond the key count are valid too.
    pub(crate) fn value(&self, number: usize) -> Bytes {
        let start = number.wrapping_mul(VALUE_STRIDE) % (POOL_BYTES - VALUE_BYTES);
        self.pool.slice(start..start + VALUE_BYTES)
    }

    /// Returns the random number generator for one client.
    pub(crate) fn picker(&self, client: usize) -> Picker {
        Picker {
            random: StdRng::seed_from_u64(self.seed ^ (client as u64 + 1)),
            count: self.count,
        }
    }
}

pub(crate) struct Picker {
    random: StdRng,
    count: usize,
}

impl Picker {
    /// Returns the index of a random key.
    pub(crate) fn number(&mut self) -> usize {
        self.random.random_range(0..self.count)
    }

    /// Returns the indexes of `amount` different keys, in random order.
    pub(crate) fn distinct_numbers(
        &mut self,
        amount: usize,
    ) -> impl Iterator<Item = usize> + use<> {
        rand::seq::index::sample(&mut self.random, self.count, amount).into_iter()
    }

    /// Generates a fresh random value. If we sliced large values from the shared pool, they would
    /// overlap, and the server could compress them.
    pub(crate) fn value(&mut self, bytes: usize) -> Bytes {
        let mut value = vec![0; bytes];
        self.random.fill_bytes(&mut value);
        value.into()
    }

    /// Returns `true` with a probability of `percent` percent.
    pub(crate) fn chance(&mut self, percent: u8) -> bool {
        self.random.random_range(0..100) < percent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_unique_sorted_and_fixed_length() {
        let space = KeySpace::new(1_000, 1);
        let keys: Vec<Bytes> = (0..1_000).map(|number| space.key(number)).collect();
        assert!(
            keys.windows(2)
                .all(|pair| pair[0] < pair[1] && pair[0].len() == pair[1].len())
        );
    }

    #[test]
    fn generated_values_differ_but_have_same_length() {
        let space = KeySpace::new(1, 1);
        for number in [0, 1, 1_026, 1_000_000, usize::MAX] {
            assert_eq!(space.value(number).len(), VALUE_BYTES);
        }
        assert_ne!(space.value(1), space.value(2));
    }

    #[test]
    fn key_choice_is_deterministic_per_seed_and_client() {
        let choices = |seed, client| {
            let mut picker = KeySpace::new(100_000, seed).picker(client);
            [picker.number(), picker.number(), picker.number()]
        };
        assert_eq!(choices(7, 3), choices(7, 3));
        assert_ne!(choices(7, 3), choices(7, 4));
        assert_ne!(choices(7, 3), choices(8, 3));
    }
}
