//! `cargo xtask bench plan`: measures the planner alone.

use std::process::{Command, ExitCode};

use super::table;
use crate::build::{BuildProfile, build};
use crate::workspace::{Workspace, exit_code, passes};

/// The daemon configures its allocator in the same way (`linux::memory::keep_until_trimmed`), which other crates cannot do.
pub(super) const ALLOCATOR: [(&str, &str); 3] =
    [("MALLOC_TRIM_THRESHOLD_", "536870912"), ("MALLOC_TOP_PAD_", "16777216"), ("MALLOC_MMAP_THRESHOLD_", "4194304")];

/// Runs the benchmark.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let workspace = Workspace::read()?;
    let smoke = words.contains(&"--smoke");
    let binary = build(&workspace, "skep-bench", if smoke { BuildProfile::Debug } else { BuildProfile::Fast })?;
    println!("{}\nOne thread, no encoding.\n", table::machine());
    passes(Command::new(&binary).arg("plan").args(words).envs(ALLOCATOR)).map(exit_code)
}
