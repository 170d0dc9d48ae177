//! `cargo xtask commands`: writes the table of commands in `docs/reference/commands.md`. Only the binary has the whole grammar, so its test that
//! checks the table also writes it.

use std::process::ExitCode;

use crate::workspace::{Workspace, cargo, exit_code, passes};

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str =
    "  commands               write the table of commands in docs/reference/commands.md, and keep its notes\n";

/// Writes the table.
///
/// # Errors
/// If Cargo cannot be started.
pub(crate) fn run() -> Result<ExitCode, String> {
    let root = Workspace::read()?.root;
    passes(
        cargo()
            .args(["test", "--package", "skep", "--lib", "reference_lists_all_commands"])
            .env("SKEP_WRITE_REFERENCE", root.join("docs/reference/commands.md"))
            .current_dir(&root),
    )
    .map(exit_code)
}
