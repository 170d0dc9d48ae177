//! The file system of volumes with a journal: a FUSE server that is mounted over their directories. It passes each call to the directory
//! below, sends each change to the standby, and answers a sync call when both disks have the data.
//!
//! ```text
//!  container ── kernel ──► pool ──► calls, changes ──► the directory below
//!                           ▲            │ records
//!  daemon ──► server     replica ◄──── link ◄── TLS ──► standby
//!                 │ descriptors
//!               keeper
//! ```
//!
//! One process serves all volumes of a host, and outlives the daemon. A second one, the keeper, only holds its descriptors and starts it
//! again. Requests are read into memory that the keeper holds, so the next server completes them, and no program sees an error.

#![forbid(unsafe_code)]

mod calls;
mod changes;
mod compare;
mod delay;
mod gate;
mod history;
mod keeper;
mod link;
mod memory;
mod mount;
mod nodes;
mod pool;
mod replica;
mod requests;
mod server;
mod setup;
mod watch;

use std::io;
use std::path::Path;
use std::process::ExitCode;

use skep_journal::control::{COMMAND, START};
use skep_types::journal::{JournalPeer, JournalStream};

/// Opens a connection to the node of a standby.
pub type Dial = fn(&JournalPeer) -> io::Result<Box<dyn JournalStream>>;

/// Entry point of both processes. `args` are those after [`COMMAND`].
pub fn main(args: &[String], dial: Dial) -> ExitCode {
    let result = match args {
        [role, dir] if role == keeper::KEEP => keeper::keep(Path::new(dir)),
        [role, dir] if [START, keeper::RESUME].contains(&role.as_str()) => {
            server::run(Path::new(dir), role == keeper::RESUME, dial)
        }
        _ => Err(io::Error::other("only the daemon runs this command")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("skep {COMMAND}: {error}");
            ExitCode::FAILURE
        }
    }
}
