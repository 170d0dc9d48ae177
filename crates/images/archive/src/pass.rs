//! Keeps a copy of a file tree on another host up to date. Each pass sends only the blocks that have changed.
//!
//! ```text
//!   TreeSender::pass ── stream of frames ──► TreeReceiver::apply
//!         └───────── digests of both file lists are equal ─────┘
//! ```
//!
//! Both sides remember the list of files with a hash for each block. The tree may change during a pass. The copy is then a
//! mixture of several moments, which later passes correct. Only a pass without writers gives an exact copy.

mod content;
mod frame;
mod list;
mod merge;
mod receive;
mod scan;
mod send;
mod similar;
mod survey;
mod written;

pub use frame::{Frame, FrameOutput, NOTHING};
pub use list::{
    BlockHash, Digest, Entry, FileList, HOLE, Kind, MAX_BLOCKS, MAX_FILES, block_size, count, hash, is_changed, removed,
};
pub use merge::{Merge, is_within};
pub use receive::{TreeReceiver, create_entry, update_entry};
pub use scan::{describe_entry, open_path, split};
pub use send::{OpenPass, TreeSender};
pub use similar::SimilarTree;
pub use survey::Stamps;
pub use written::{DirectWriters, DiskWrites, Extent, GRAIN, Inode, SETTLING, WORDS, Written};

#[cfg(test)]
mod tests;
