//! Fuzz targets for all parsers of untrusted input: compose files, templates, image references, filters, logs, messages, archives and
//! paths.
//!
//! Each [`Target`] accepts any bytes and must neither panic nor run for long. The package in `fuzz/` makes the targets
//! available to libFuzzer, which requires a nightly compiler. Without one, `cargo xtask fuzz` runs the binary of this
//! crate, which generates inputs with [`mutate`].

#![forbid(unsafe_code)]

mod copies;
mod entry;
mod labels;
pub mod mutate;
mod sockets;
mod targets;
mod trees;

/// A function under test with example inputs.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// Name of the target.
    pub name: &'static str,
    /// Processes an input. A panic is a failure.
    pub run: fn(&[u8]),
    /// Valid inputs that serve as starting points.
    pub seeds: &'static [&'static [u8]],
    /// Tokens of the input language that are inserted into inputs.
    pub words: &'static [&'static str],
}

pub use targets::TARGETS;

/// Finds a target by its name.
#[must_use]
pub fn find(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|t| t.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_cause_no_panic() {
        for target in TARGETS {
            for seed in target.seeds {
                (target.run)(seed);
            }
            (target.run)(b"");
        }
    }

    #[test]
    fn short_run_of_each_target_finds_nothing() {
        for target in TARGETS {
            let mut mutator = mutate::Mutator::new(target, 1);
            for _ in 0..200 {
                let input = mutator.input();
                (target.run)(&input);
            }
        }
    }
}
