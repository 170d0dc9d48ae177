//! Environment variables of this process, and its lookups of names.

use std::ffi::OsString;

/// Sets a variable. Call this before any thread is started.
#[allow(unsafe_code)]
pub fn set(name: &str, value: &str) {
    // SAFETY: no other thread exists yet that could read the environment at the same time.
    unsafe { std::env::set_var(name, value) };
}

/// Returns the variable with the directories of this program's libraries, for processes that run the same program without the rest of
/// the environment.
#[must_use]
pub fn libraries() -> Option<(&'static str, OsString)> {
    let name = "LD_LIBRARY_PATH";
    std::env::var_os(name).map(|dirs| (name, dirs))
}

/// Looks up host names only in `/etc/hosts` and DNS. By default, the C library loads plugins that the host configures, and a
/// statically linked program crashes if they are from another version of the library.
#[cfg(target_env = "gnu")]
#[allow(unsafe_code)]
pub fn use_builtin_lookups() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const libc::c_char, sources: *const libc::c_char) -> libc::c_int;
    }
    for (database, sources) in [(c"hosts", c"files dns"), (c"passwd", c"files"), (c"group", c"files"), (c"services", c"files")]
    {
        // SAFETY: both arguments are strings that end with a zero byte. The function copies what it keeps.
        unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
    }
}

/// Other C libraries have no plugins.
#[cfg(not(target_env = "gnu"))]
pub fn use_builtin_lookups() {}
