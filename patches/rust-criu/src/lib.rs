//! Replacement for the crate `rust-criu` without support for checkpoints.
//!
//! `libcontainer` uses `rust-criu` to write running containers to disk, and depends on it in every build. Skep does not
//! support checkpoints, and the protocol buffers of that crate, with their parser and generator, take 5 % of a clean
//! build. This crate replaces it (`[patch.crates-io]` in the workspace). [`Criu::new`] always fails, so there is never
//! a value of [`Criu`], and none of its methods can be called.

#![forbid(unsafe_code)]

use std::fmt;
use std::os::fd::RawFd;

/// Mode in which cgroups are restored. It has no values.
#[derive(Debug, Clone)]
pub enum CgMode {}

/// Error of [`Criu::new`].
#[derive(Debug)]
pub struct CriuError;

impl fmt::Display for CriuError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("checkpoints are not built in")
    }
}

impl std::error::Error for CriuError {}

/// Connection to CRIU. It has no values.
#[derive(Debug)]
pub enum Criu {}

impl Criu {
    /// Always returns an error.
    #[allow(clippy::missing_errors_doc, clippy::new_ret_no_self)]
    pub fn new() -> Result<Self, CriuError> {
        Err(CriuError)
    }
}

/// Defines the methods of [`Criu`] that libcontainer calls, by name, argument types and result.
macro_rules! never {
    ($($name:ident($($argument:ty),*) -> $out:ty;)*) => {
        impl Criu {
            $(
                /// Cannot be called, because [`Criu`] has no values.
                pub fn $name(&mut self $(, _: $argument)*) -> $out {
                    match *self {}
                }
            )*
        }
    };
}

never! {
    get_criu_version() -> Result<u32, CriuError>;
    dump() -> Result<(), CriuError>;
    add_external(String) -> ();
    cgroups_mode(CgMode) -> ();
    set_empty_net_ns(bool) -> ();
    set_ext_unix_sk(bool) -> ();
    set_external_mount(String, String) -> ();
    set_file_locks(bool) -> ();
    set_images_dir_fd(RawFd) -> ();
    set_leave_running(bool) -> ();
    set_link_remap(bool) -> ();
    set_log_file(String) -> ();
    set_log_level(i32) -> ();
    set_manage_cgroups(bool) -> ();
    set_orphan_pts_master(bool) -> ();
    set_page_server(String, i32) -> ();
    set_pid(i32) -> ();
    set_root(String) -> ();
    set_shell_job(bool) -> ();
    set_tcp_established(bool) -> ();
    set_tcp_skip_in_flight(bool) -> ();
    set_work_dir_fd(RawFd) -> ();
}

/// Returns CRIU's key for an external namespace. It is only used together with a [`Criu`].
pub fn criu_ns_to_key(namespace: &str) -> String {
    namespace.to_owned()
}
