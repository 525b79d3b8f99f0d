//! Stands in for the crate `base2histogram`, in which openraft counts sizes of batches: it has the
//! same names and keeps nothing.
//!
//! Openraft shows these figures only with its feature `runtime-stats`, which Quorate does not use.
//! The original crate builds 32 MB of tables at its first use and holds them for the life of the
//! process. With that feature openraft does not compile against this crate: then remove it from
//! `[patch.crates-io]`.

use std::fmt;
use std::marker::PhantomData;

/// A distribution of numbers that forgets each of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// An empty distribution.
    #[must_use]
    pub const fn new() -> Self {
        Self(PhantomData)
    }

    /// Takes a number and forgets it.
    pub const fn record(&mut self, _value: u64) {}

    /// Takes a number that came `_count` times, and forgets it.
    pub const fn record_n(&mut self, _value: u64, _count: u64) {}

    /// The percentiles of nothing.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

/// Percentiles of a distribution: all are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "each name says which percentile it is")]
pub struct PercentileStats {
    /// How many numbers there were.
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("not kept")
    }
}

/// A chart of distributions. Nothing can draw it.
#[derive(Clone, Copy, Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// An empty chart.
    #[must_use]
    pub const fn new() -> Self {
        Self
    }

    /// The same chart.
    #[must_use]
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
