//! Finds the files to which a process can send asynchronous direct writes. Such a write continues while its process is frozen.

use std::fs;
use std::os::unix::fs::MetadataExt;

use skep_archive::pass::Inode;

/// Returns the files that a process with AIO or `io_uring` has opened for direct writes. A process that has ended has none.
pub(crate) fn direct_files(pid: i32) -> Vec<Inode> {
    // This is much faster than looking at each descriptor.
    let maps = fs::read(format!("/proc/{pid}/maps")).unwrap_or_default();
    let maps = String::from_utf8_lossy(&maps);
    if !maps.contains("[aio]") && !maps.contains("[io_uring]") {
        return Vec::new();
    }
    let direct = |entry: fs::DirEntry| {
        let info = fs::read_to_string(entry.path()).ok()?;
        let flags = i32::from_str_radix(info.lines().find_map(|line| line.strip_prefix("flags:"))?.trim(), 8).ok()?;
        if flags & libc::O_DIRECT == 0 || flags & libc::O_ACCMODE == libc::O_RDONLY {
            return None;
        }
        let file = fs::metadata(format!("/proc/{pid}/fd/{}", entry.file_name().display())).ok()?;
        Some((file.dev(), file.ino()))
    };
    fs::read_dir(format!("/proc/{pid}/fdinfo")).into_iter().flatten().flatten().filter_map(direct).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::OpenOptionsExt;

    use super::*;

    #[test]
    #[allow(unsafe_code)]
    fn only_files_for_asynchronous_direct_writes_are_found() {
        let dir = tempfile::tempdir_in("/var/tmp").expect("a directory");
        let open = |name: &str, flags| {
            fs::File::options().write(true).create_new(true).custom_flags(flags).open(dir.path().join(name))
        };
        let files = [open("direct", libc::O_DIRECT), open("plain", 0)].map(|file| file.expect("created"));
        let found = || {
            let all = direct_files(std::process::id().cast_signed());
            files.each_ref().map(|file| file.metadata().is_ok_and(|file| all.contains(&(file.dev(), file.ino()))))
        };
        assert_eq!(found(), [false, false]);
        let mut context: libc::c_ulong = 0;
        // SAFETY: the kernel writes one word to `context`.
        assert_eq!(unsafe { libc::syscall(libc::SYS_io_setup, 1, &raw mut context) }, 0);
        assert_eq!(found(), [true, false]);
    }
}
