//! Generates inputs by changing example inputs: parts are deleted, repeated, swapped, or inserted from other inputs and
//! from the tokens of the target. The same seed always gives the same inputs.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::Target;

/// Maximum length of an input in bytes. Longer ones take more time and rarely find more.
const LONGEST: usize = 4 << 10;
/// Maximum number of changes per input. With few changes, inputs stay almost valid.
const CHANGES: usize = 6;
/// Maximum number of generated inputs that are kept as starting points, in addition to the seeds.
const POOL: usize = 256;

/// Generates inputs for a target.
#[derive(Debug)]
pub struct Mutator {
    dice: StdRng,
    seeds: &'static [&'static [u8]],
    words: &'static [&'static str],
    pool: Vec<Vec<u8>>,
}

impl Mutator {
    /// Creates a generator. `seed` determines all inputs.
    #[must_use]
    pub fn new(target: &Target, seed: u64) -> Self {
        Self { dice: StdRng::seed_from_u64(seed), seeds: target.seeds, words: target.words, pool: Vec::new() }
    }

    /// Returns the next input.
    pub fn input(&mut self) -> Vec<u8> {
        let mut input = self.some();
        for _ in 0..self.dice.random_range(1..=CHANGES) {
            self.change(&mut input);
        }
        input.truncate(LONGEST);
        // Keep some inputs as starting points, to move further away from the seeds.
        if self.dice.random_ratio(1, 8) {
            if self.pool.len() < POOL {
                self.pool.push(input.clone());
            } else {
                let at = self.dice.random_range(0..POOL);
                self.pool[at].clone_from(&input);
            }
        }
        input
    }

    /// Returns a starting point: a seed or an earlier input.
    fn some(&mut self) -> Vec<u8> {
        let kept = self.pool.len();
        if kept > 0 && self.dice.random_ratio(1, 2) {
            let at = self.dice.random_range(0..kept);
            return self.pool[at].clone();
        }
        self.seeds.choose(&mut self.dice).map(|s| s.to_vec()).unwrap_or_default()
    }

    /// Returns a random offset, which may be the end.
    fn offset(&mut self, bytes: &[u8]) -> usize {
        self.dice.random_range(0..=bytes.len())
    }

    /// Returns a random range, which is usually short.
    fn piece(&mut self, bytes: &[u8]) -> std::ops::Range<usize> {
        let from = self.offset(bytes);
        let length = if self.dice.random_ratio(1, 10) { self.offset(bytes) } else { self.dice.random_range(0..=12) };
        from..(from + length).min(bytes.len())
    }

    /// Inserts bytes at a random offset.
    fn put(&mut self, input: &mut Vec<u8>, what: &[u8]) {
        let at = self.offset(input);
        input.splice(at..at, what.iter().copied());
    }

    /// Changes an input once.
    fn change(&mut self, input: &mut Vec<u8>) {
        match self.dice.random_range(0..9) {
            0 => {
                let piece = self.piece(input);
                input.drain(piece);
            }
            1 => {
                let piece = self.piece(input);
                let what = input[piece].to_vec();
                let times = if self.dice.random_ratio(1, 20) { 100 } else { 1 };
                self.put(input, &what.repeat(times));
            }
            2 => {
                let other = self.some();
                let piece = self.piece(&other);
                self.put(input, &other[piece]);
            }
            3 | 4 => {
                let word = self.words.choose(&mut self.dice).copied().unwrap_or_default();
                self.put(input, word.as_bytes());
            }
            5 => {
                // Replace one part by another.
                let (from, to) = (self.piece(input), self.piece(input));
                let what = input[from].to_vec();
                input.splice(to, what);
            }
            6 => {
                if !input.is_empty() {
                    let at = self.dice.random_range(0..input.len());
                    input[at] = self.dice.random();
                }
            }
            7 => {
                if !input.is_empty() {
                    let at = self.dice.random_range(0..input.len());
                    input[at] ^= 1 << self.dice.random_range(0..8);
                }
            }
            _ => {
                const ODD: [&str; 9] =
                    ["0", "-1", "18446744073709551616", "9223372036854775807", "1e999", "\u{0}", "\u{feff}", "ä", "\u{1f41d}"];
                let odd = ODD.choose(&mut self.dice).copied().unwrap_or_default();
                self.put(input, odd.as_bytes());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nested tokens and very large numbers are typical causes of parser errors. The generator must find them.
    #[test]
    fn nested_tokens_and_large_numbers_are_generated() {
        let target = Target { name: "t", run: |_| {}, seeds: &[b"a: b\n"], words: &["${", "}", "*a"] };
        let finds = |seed: u64| {
            let mut mutator = Mutator::new(&target, seed);
            let hidden = |input: &[u8]| {
                let text = String::from_utf8_lossy(input);
                text.contains("${${") && text.contains("18446744073709551616")
            };
            (0..200_000).find(|_| hidden(&mutator.input()))
        };
        let first = finds(1);
        assert!(first.is_some());
        assert_eq!(first, finds(1));
    }
}
