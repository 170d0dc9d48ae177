//! Converts compose files to requests of the Engine API. Supports versions 3.0 to 3.13 and the Compose Specification.
//!
//! A file passes through these steps:
//!
//! 1. `yaml` parses the text into a tree whose nodes know their position in the file ([`node`]).
//! 2. `interpolate` substitutes variables.
//! 3. `check` validates the tree against `schema`, the table of all keys and their types.
//! 4. `canon` replaces short forms by long forms.
//! 5. `load` and `merge` combine the file with further files and with what it names in `extends` and `include`.
//! 6. For `skep up`, `adapt` gives the keys their meaning in Docker Compose, or rejects them.
//! 7. `convert` creates a [`Stack`] from the resulting tree, or `emit` prints it for `stack config`.
//!
//! The crate does no I/O and reads no environment: the caller provides files through [`FileReader`] and variables as a map.
//! Files are untrusted: none of them can cause a panic, an endless loop or unlimited use of memory ([`limits`]).
//! Loading continues after an error where possible, so that users see all errors at once, each with file, line and
//! column.

#![forbid(unsafe_code)]

mod adapt;
mod builds;
mod canon;
mod check;
mod convert;
mod dependencies;
mod dotenv;
mod emit;
mod encoding;
mod interpolate;
pub mod limits;
mod load;
pub mod marathon;
mod merge;
mod mode;
pub mod node;
mod ports;
mod preview;
mod report;
mod schema;
mod stack;
mod strict;
mod volumes;
mod warn;
pub mod words;
mod yaml;

pub use adapt::{BRACES_LABEL, escape_braces};
pub use builds::ServiceBuild;
pub use convert::{check_name, swarm_name, version_name};
pub use dependencies::{Condition, Dependency};
pub use load::{FileInfo, FileReader, LoadOptions, Project, VariableFile, load, load_as_compose, with_variables};
pub use preview::PREVIEW_FILE;
pub use report::{ComposeWarning, FileError, FileErrors, SourcePosition, WarningKind};
pub use skep_types::program::is_program;
pub use stack::{Data, Object, PullPolicy, Stack, StackNetwork, StackService, file_labels};
