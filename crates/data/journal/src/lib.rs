//! Journals: the changes of volumes as an ordered stream, and the copy that a standby makes of them. A volume's history has the same
//! records: they wait in a [`spool`] for the target of its backups, and a restore applies them as a [`Playback`].
//!
//! ```text
//!  primary    `skep-volume-fs` ── records, barriers ──►  receive ──► log on disk ──► replay ──► files      standby
//!                    ▲          ◄── acknowledgements ──┘
//!  daemon ── control ┘
//! ```

#![forbid(unsafe_code)]

pub mod control;
mod copy;
mod log;
mod names;
mod receive;
pub mod record;
mod replay;
pub mod spool;

pub use copy::JournalCopy;
pub use names::base_names;
pub use receive::{read_available, receive};
pub use replay::playback::Playback;
pub use replay::preview::{Preview, Selection};

fn invalid(text: &str) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, format!("journal: {text}"))
}
