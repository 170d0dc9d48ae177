//! Replacement for the crate `netlink-sys` that opens no sockets.
//!
//! `libcontainer` uses it only to move network devices into a container, which Skep does with its own code. A [`Socket`] cannot exist, so
//! the compiler removes the readers and writers of all netlink messages, which take 0.6 MB of the program.

#![forbid(unsafe_code)]

use std::io;

/// Families of netlink sockets.
pub mod protocols {
    /// Links, addresses and routes.
    pub const NETLINK_ROUTE: isize = 0;
}

/// A socket. It has no values.
#[derive(Debug)]
pub enum Socket {}

impl Socket {
    /// Always fails.
    ///
    /// # Errors
    /// Sockets are not supported.
    pub fn new(_: isize) -> io::Result<Self> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "libcontainer cannot move network devices in Skep"))
    }

    /// Cannot be called.
    pub fn bind_auto(&mut self) -> io::Result<()> {
        match *self {}
    }

    /// Cannot be called.
    pub fn send(&self, _: &[u8], _: i32) -> io::Result<usize> {
        match *self {}
    }

    /// Cannot be called.
    pub fn recv(&self, _: &mut &mut [u8], _: i32) -> io::Result<usize> {
        match *self {}
    }
}
