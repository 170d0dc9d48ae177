//! Files of a client on macOS or Windows. Paths are resolved by name, because these systems lack `openat2`.

mod pack;
mod unpack;

use std::io;
use std::path::Path;

pub use pack::{Bundle, pack_as};
pub use unpack::Destination;

fn named(path: &Path, e: &io::Error) -> io::Error {
    io::Error::new(e.kind(), format!("{}: {e}", path.display()))
}
