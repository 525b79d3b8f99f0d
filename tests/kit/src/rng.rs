//! Random numbers that a seed repeats. The simulation depends on the exact numbers: if they change,
//! every seed gives another run. That is why no library generates them.

/// SplitMix64.
#[derive(Debug)]
pub struct Rng {
    state: u64,
}

const GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl Rng {
    /// Returns the generator of a seed.
    pub fn new(seed: u64) -> Self {
        Self {
            state: mix(seed ^ GAMMA),
        }
    }

    /// Returns the generator of one part of a run. Its numbers do not depend on other parts.
    /// If a part is renamed, all runs change.
    pub fn for_part(seed: u64, part: &str) -> Self {
        Self::new(part.bytes().fold(seed, |seed, byte| {
            mix(seed.wrapping_add(GAMMA) ^ u64::from(byte))
        }))
    }

    /// Returns any number.
    pub fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(GAMMA);
        mix(self.state)
    }

    /// Returns a number below `bound`, which must not be zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_u64() % bound
    }

    /// Returns a number from `least` to `most`, both included.
    pub fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.next_u64() % (most - least + 1)
    }

    /// Returns true once in `of` times.
    pub fn once_in(&mut self, of: u64) -> bool {
        self.next_u64().is_multiple_of(of)
    }

    /// Returns true with a probability of `percent`.
    pub fn percent(&mut self, percent: u64) -> bool {
        self.next_u64() % 100 < percent
    }

    /// Returns one element of a slice that is not empty.
    pub fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.index(from.len())]
    }

    /// Returns a number below `length`.
    pub fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.next_u64() % length as u64).expect("below a length")
    }

    /// Changes the order of the elements.
    pub fn shuffle<T>(&mut self, all: &mut [T]) {
        for last in (1..all.len()).rev() {
            all.swap(last, self.index(last + 1));
        }
    }
}
