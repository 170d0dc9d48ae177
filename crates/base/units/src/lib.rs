//! The text forms of durations, sizes, signals, CPU counts and dates that Docker's clients, files and API share, and the comparison of
//! misspelled words. Pure: no clock, no time zone, no I/O; the caller passes both in.
//!
//! Error texts are those of Go and Docker, because scripts match on them.
//!
//! ```text
//! duration::parse("1m30s")   Ok(90000000000)   nanoseconds
//! duration::parse("1d")      Err("time: unknown unit \"d\" in duration \"1d\"")
//! size::parse("64m")         Ok(67108864)      bytes
//! parse_cpus("0.5")          Ok(500000000)     billionths of a CPU
//! ```

mod architecture;
mod cpus;
pub mod cron;
pub mod date;
mod decimal;
pub mod duration;
pub mod encoding;
pub mod hostport;
pub mod key_file;
pub mod natural;
pub mod retention;
pub mod signal;
pub mod size;
pub mod text;
mod typos;

pub use architecture::architecture;
pub use cpus::parse as parse_cpus;
pub use typos::{closest, typos};

#[cfg(test)]
mod tests {
    #[test]
    fn examples_in_the_documentation_are_correct() {
        for (call, result) in [
            ("duration::parse(\"1m30s\")", super::duration::parse("1m30s")),
            ("duration::parse(\"1d\")", super::duration::parse("1d")),
            ("size::parse(\"64m\")", super::size::parse("64m")),
            ("parse_cpus(\"0.5\")", super::parse_cpus("0.5")),
        ] {
            let line = format!("//! {call:<26} {result:?}");
            assert!(include_str!("lib.rs").contains(&line), "the example must contain:\n{line}");
        }
    }
}
