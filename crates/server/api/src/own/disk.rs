//! The disk with the daemon's data, as shown by `/info`. It warns if the disk is full: tasks, images and logs then fail, often with
//! errors that do not name the cause.

use rustix::fs::{statfs, statvfs};
use skep_explain::FULL_DISK;
use skep_types::host::MIN_FREE_SPACE;

/// Returns the warning for a directory with `free` bytes of free space.
fn text(root: &str, free: u64) -> Option<String> {
    let advice = "`skep system df` shows what takes the space, `skep volume prune --copies` removes old copies of volumes, and \
                  `skep system prune` removes unused data";
    (free < MIN_FREE_SPACE).then(|| format!("{FULL_DISK}{root} is full ({} KiB free): {advice}", free >> 10))
}

/// Returns a warning if there is hardly any free space in a directory.
pub(crate) async fn warning(root: &str) -> Option<String> {
    let path = root.to_owned();
    let disk = tokio::task::spawn_blocking(move || statvfs(path)).await.ok()?.ok()?;
    text(root, disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// File systems by their type in `statfs`, with the names that Docker uses. Programs compare them.
const FILE_SYSTEMS: [(i64, &str); 8] = [
    (0xef53, "extfs"),
    (0x5846_5342, "xfs"),
    (0x9123_683e, "btrfs"),
    (0x2fc1_2fc1, "zfs"),
    (0xf2f5_2010, "f2fs"),
    (0x0102_1994, "tmpfs"),
    (0x6969, "nfs"),
    (0x794c_7630, "overlayfs"),
];

fn name(kind: i64) -> &'static str {
    FILE_SYSTEMS.iter().find(|(known, _)| *known == kind).map_or("<unknown>", |(_, name)| name)
}

/// Returns the name of the file system with a directory.
pub(crate) async fn file_system(root: &str) -> &'static str {
    let path = root.to_owned();
    let found = tokio::task::spawn_blocking(move || statfs(path)).await;
    found.ok().and_then(Result::ok).map_or("<unknown>", |disk| name(disk.f_type))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_full_disks_are_reported() {
        assert!(text("/data", 64 << 10).unwrap().contains("The disk of /data is full (64 KiB free)"));
        assert_eq!(text("/data", MIN_FREE_SPACE), None);
    }

    #[tokio::test]
    async fn file_systems_have_the_names_of_docker() {
        assert_eq!((name(0xef53), name(1)), ("extfs", "<unknown>"));
        assert_eq!((file_system("/dev/shm").await, file_system("/nowhere").await), ("tmpfs", "<unknown>"));
    }
}
