//! Random numbers from a seed (SplitMix64). Equal seeds give equal numbers on every machine.

use std::ops::Range;

use skep_types::digest::mix;

/// A stream of random numbers.
#[derive(Debug, Clone)]
pub(crate) struct Rng(u64);

impl Rng {
    /// Creates the stream of a seed.
    #[must_use]
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Creates an independent stream.
    pub(crate) fn fork(&mut self) -> Self {
        Self(self.next())
    }

    /// Returns the next 64 bits.
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    /// Returns a number in a non-empty range.
    pub(crate) fn range(&mut self, r: Range<u64>) -> u64 {
        r.start + self.next() % (r.end - r.start).max(1)
    }

    /// Returns an index below `n`, which must not be 0.
    pub(crate) fn below(&mut self, n: usize) -> usize {
        // The remainder is smaller than `n`, so the cast is safe.
        (self.next() % n.max(1) as u64) as usize
    }

    /// Returns true with a probability of `per_mille` per thousand.
    pub(crate) fn chance(&mut self, per_mille: u64) -> bool {
        self.next() % 1000 < per_mille
    }

    /// Fills a buffer with random bytes.
    pub(crate) fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            let b = self.next().to_le_bytes();
            chunk.copy_from_slice(&b[..chunk.len()]);
        }
    }
}
