//! Replacement for the crate `base2histogram` that records nothing.
//!
//! `openraft` measures the sizes of its batches with that crate, in every build. The first measurement fills tables for 16 scales,
//! which take 26 MiB, while `openraft` uses one scale of 2 KiB. Skep does not read these measurements. This crate replaces it
//! (`[patch.crates-io]` in the workspace).

#![forbid(unsafe_code)]

use std::fmt;
use std::marker::PhantomData;

/// A histogram without values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Creates a histogram.
    #[must_use]
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Ignores a value.
    pub fn record(&mut self, _value: u64) {}

    /// Ignores several equal values.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Returns the percentiles of an empty histogram.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// Percentiles of a histogram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[allow(missing_docs, reason = "the names say it, and all values are 0")]
pub struct PercentileStats {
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
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[not measured]")
    }
}

/// A chart of histograms, which is always empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AsciiChart<T = ()>(PhantomData<T>);

impl<T> AsciiChart<T> {
    /// Creates a chart.
    #[must_use]
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Ignores a histogram.
    #[must_use]
    #[allow(clippy::should_implement_trait, reason = "the replaced crate has this method")]
    pub fn add(self, _name: &str, _histogram: Histogram<T>) -> Self {
        self
    }

    /// Returns an empty text.
    #[must_use]
    pub fn detailed(&self) -> &'static str {
        ""
    }
}
