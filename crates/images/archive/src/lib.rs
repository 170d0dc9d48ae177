//! Converts file trees to tar archives and back: image layers, and files that are copied into and out of containers.
//!
//! The kernel resolves every path inside a root (`openat2`, `RESOLVE_IN_ROOT`), and directories are walked by file descriptor.
//! Neither `..` nor an absolute name nor a symlink that another process creates in the meantime leads outside. Devices, pipes
//! and sockets are never opened for reading.
//!
//! Other systems than Linux have only decompression, the reader and [`local`].

#![forbid(unsafe_code)]

#[cfg(target_os = "linux")]
mod bundle;
#[cfg(target_os = "linux")]
mod changes;
mod choice;
mod compression;
#[cfg(target_os = "linux")]
mod copy;
#[cfg(target_os = "linux")]
mod directory;
#[cfg(target_os = "linux")]
mod fingerprint;
#[cfg(target_os = "linux")]
mod layer;
pub mod local;
#[cfg(target_os = "linux")]
mod metadata;
#[cfg(target_os = "linux")]
pub mod mounts;
#[cfg(target_os = "linux")]
mod pack;
#[cfg(target_os = "linux")]
pub mod pass;
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux unpacks sparse files and extended attributes"))]
mod reader;
#[cfg(target_os = "linux")]
pub mod record;
#[cfg(target_os = "linux")]
mod remove;
#[cfg(target_os = "linux")]
mod root;
#[cfg(target_os = "linux")]
mod size;
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux unpacks sparse files and extended attributes"))]
mod sparse;
#[cfg(target_os = "linux")]
mod trim;
#[cfg(target_os = "linux")]
mod unpack;
#[cfg(target_os = "linux")]
mod walk;

#[cfg(target_os = "linux")]
pub use bundle::Bundle;
#[cfg(target_os = "linux")]
pub use changes::{TreeChange, TreeChangeKind, changes};
pub use choice::{Choice, Select};
pub use compression::{Compression, decompress, decompress_within};
#[cfg(target_os = "linux")]
pub use copy::{ChangeMode, TreeCopyOptions, copy_contents, copy_file, make_dirs, resolve};
#[cfg(target_os = "linux")]
pub use directory::{Access, BIRTH_ATTRIBUTE, Directory};
#[cfg(target_os = "linux")]
pub use fingerprint::Fingerprint;
#[cfg(target_os = "linux")]
pub use layer::{pack_layer, seal_layer};
#[cfg(target_os = "linux")]
pub use pack::{Stat, pack, pack_all, pack_as, stat};
pub use reader::{ArchiveEntry, ArchiveReader};
#[cfg(target_os = "linux")]
pub use remove::{remove_entry, remove_tree};
#[cfg(target_os = "linux")]
pub use root::{open_below, open_in, open_root, read_in};
#[cfg(target_os = "linux")]
pub use size::{changed_after, data_size, size};
#[cfg(target_os = "linux")]
pub use trim::Trimmed;
#[cfg(target_os = "linux")]
pub use unpack::{Extract, MAX_LAYER, extract, extract_as, is_archive, unpack};
