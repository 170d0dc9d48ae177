//! Depends on every library of the workspace, and contains no code.
//!
//! Cargo gives a library the features that the selected crates request, and compiles it again for each new set. All programs and
//! tests depend on this crate, so `cargo build`, `cargo test -p NAME` and `--workspace` agree on one set, which is also the one that
//! ships. `cargo xtask house` checks the list.
