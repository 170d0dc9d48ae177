//! Converts file trees to tar archives and back: image layers, and files that are copied into and out of containers.
//!
//! The kernel resolves every path inside a root (`openat2`, `RESOLVE_IN_ROOT`), and directories are walked by file descriptor.
//! Neither `..` nor an absolute name nor a symlink that another process creates in the meantime leads outside. Devices, pipes
//! and sockets are never opened for reading.

#![forbid(unsafe_code)]

mod bundle;
mod changes;
mod compression;
mod copy;
mod directory;
mod fingerprint;
mod layer;
mod metadata;
mod pack;
pub mod pass;
mod reader;
pub mod record;
mod remove;
mod root;
mod size;
mod sparse;
mod trim;
mod unpack;
mod walk;

pub use bundle::Bundle;
pub use changes::{TreeChange, TreeChangeKind, changes};
pub use compression::{Compression, decompress, decompress_within};
pub use copy::{ChangeMode, TreeCopyOptions, copy_contents, copy_file, make_dirs, resolve};
pub use directory::Directory;
pub use fingerprint::Fingerprint;
pub use layer::{pack_layer, seal_layer};
pub use pack::{Stat, pack, pack_all, pack_as, stat};
pub use reader::{ArchiveEntry, ArchiveReader};
pub use remove::{remove_entry, remove_tree};
pub use root::{open_below, open_in, open_root, read_in};
pub use size::{data_size, size};
pub use trim::Trimmed;
pub use unpack::{Extract, MAX_LAYER, extract, extract_as, is_archive, unpack};
pub use walk::{Choice, Select};
