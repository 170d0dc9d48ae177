//! Watches the disks for errors and free space, and finds the largest data while there is still time to act.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{StatVfsMountFlags, fstatvfs, statvfs};
use rustix::io::Errno;
use skep_cli::output::human::unsigned_size;
use skep_engine::Engine;
use skep_engine::volumes::VolumeStore;
use skep_runner::{DiskState, TaskRunner};
use skep_types::container::{ContainerState, SERVICE_LABEL};
use skep_types::history::COMPOSE_LABEL;
use skep_types::host::{MIN_FREE_SPACE, low_space};
use tokio::time::Instant;

/// Interval for reading the free space, and for checking that the disks work.
const INTERVAL: Duration = Duration::from_secs(5);
/// Interval for measuring the data on a disk that stays almost full. This reads all directories.
const MEASURING: Duration = Duration::from_secs(3600);
/// Interval for measuring the writable layers of tasks.
const LAYERS: Duration = Duration::from_secs(300);
/// Bytes from which a writable layer probably has data. Smaller ones are usually caches and compiled files.
const LARGE_LAYER: u64 = 50_000_000;
/// Number of the largest parts that fit into the line of an alert.
const NAMED: usize = 3;

/// Bytes of a file system, as `df` shows them.
#[derive(Debug, Clone, Copy)]
struct Space {
    used: u64,
    free: u64,
}

impl Space {
    fn of(root: &Path) -> Option<Self> {
        let disk = statvfs(root).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Some(Self { used: bytes(disk.f_blocks.saturating_sub(disk.f_bfree)), free: bytes(disk.f_bavail) })
    }

    /// True from 90 % on. An existing warning ends only with a fifth more room, so that it does not come and go.
    fn is_low(self, has_warning: bool) -> bool {
        let limit = low_space(self.used, self.free);
        self.free < if has_warning { limit + limit / 5 } else { limit }
    }
}

/// Returns the directories of the data root that can grow, by the names that users know.
fn parts(engine: &Engine, root: &Path) -> Vec<(String, PathBuf)> {
    let volumes =
        engine.volumes.list().into_iter().filter(|volume| volume.is_plain() && Path::new(&volume.mountpoint).starts_with(root));
    let volumes = volumes.map(|volume| (format!("volume {}", volume.name), volume.mountpoint.into()));
    let containers = engine.list().into_iter();
    let containers =
        containers.map(|info| (format!("container {} with its log", info.name), root.join("containers").join(info.id)));
    let others = [("images with their archives", "image"), ("build cache", "build"), ("replaced volumes", "volumes/.kept")];
    volumes.chain(containers).chain(others.map(|(name, dir)| (name.to_owned(), root.join(dir)))).collect()
}

/// Names the largest of these parts, and the rest of the used space if it is among them.
fn largest(mut sizes: Vec<(u64, String)>, used: u64) -> String {
    sizes.push((used.saturating_sub(sizes.iter().map(|(size, _)| size).sum()), "other files".to_owned()));
    sizes.sort();
    let named = sizes.iter().rev().take(NAMED).map(|(size, name)| format!("{name}: {}", unsigned_size(*size)));
    named.collect::<Vec<_>>().join(", ")
}

/// Returns the value of [`DiskState::large_layers`].
fn large_layers(engine: &Engine) -> Vec<String> {
    let is_large = |id: &str| {
        engine.find(id).is_ok_and(|container| skep_archive::data_size(&container.upper()).is_ok_and(|size| size >= LARGE_LAYER))
    };
    let tasks = engine
        .list()
        .into_iter()
        .filter(|info| info.state == ContainerState::Running && info.config.labels.contains_key(COMPOSE_LABEL));
    let large = tasks.filter(|info| is_large(&info.id));
    let services: BTreeSet<String> = large.filter_map(|mut info| info.config.labels.remove(SERVICE_LABEL)).collect();
    services.into_iter().collect()
}

/// Fails if the file system of a directory has stopped or become read-only, as each does when it cannot write its journal. `writable` are
/// the paths that have been so: others may be read-only on purpose. The directory is only synced, so an idle disk stays idle.
fn probe(path: &Path, files: &Path, writable: &mut BTreeSet<PathBuf>) -> io::Result<()> {
    let mut attempt = || {
        let dir = File::open(files)?;
        if !fstatvfs(&dir)?.f_flag.contains(StatVfsMountFlags::RDONLY) {
            writable.insert(path.to_owned());
            return dir.sync_all();
        }
        if writable.contains(path) { Err(Errno::ROFS.into()) } else { Ok(()) }
    };
    // A sync reports each earlier failure of a single write once.
    match attempt().or_else(|_first| attempt()) {
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::IO | Errno::ROFS | Errno::UCLEAN)) => Err(error),
        _ => Ok(()),
    }
}

/// Notices disks that fail, as long as the daemon runs. It does not wait for [`watch`], which can measure for minutes.
pub(super) async fn watch_errors(volumes: Arc<VolumeStore>) {
    let mut writable = BTreeSet::new();
    loop {
        tokio::task::block_in_place(|| volumes.check_disks(&mut |path, files| probe(path, files, &mut writable)));
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Keeps the state of the disk up to date for the managers.
pub(super) async fn watch(engine: Arc<Engine>, runner: Arc<TaskRunner>, root: PathBuf) {
    let mut state = DiskState::default();
    let mut measured = Instant::now();
    let mut layers_due = Instant::now();
    loop {
        if layers_due <= Instant::now() {
            state.large_layers = tokio::task::block_in_place(|| large_layers(&engine));
            layers_due = Instant::now() + LAYERS;
        }
        if let Some(space) = tokio::task::block_in_place(|| Space::of(&root)) {
            let was_full = std::mem::replace(&mut state.is_full, space.free < MIN_FREE_SPACE);
            if !space.is_low(!state.largest.is_empty()) {
                state.largest.clear();
            } else if state.largest.is_empty() || state.is_full != was_full || measured.elapsed() >= MEASURING {
                // Measuring can take minutes.
                runner.set_disk(state.clone());
                let sizes = parts(&engine, &root)
                    .into_iter()
                    .filter_map(|(name, dir)| Some((skep_archive::data_size(&dir).ok()?, name)));
                state.largest = tokio::task::block_in_place(|| largest(sizes.collect(), space.used));
                measured = Instant::now();
                tracing::warn!(
                    free = unsigned_size(space.free),
                    largest = state.largest,
                    "the disk of the data root is almost full"
                );
            }
            runner.set_disk(state.clone());
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_begins_at_nine_tenths_and_ends_later() {
        let is_low = |used: u64, free: u64| {
            [false, true].map(|has_warning| Space { used: used << 30, free: free << 30 }.is_low(has_warning))
        };
        assert_eq!([is_low(91, 9), is_low(89, 11), is_low(87, 13)], [[true, true], [false, true], [false, false]]);
        assert_eq!(is_low(4000, 100), [false, false]);
    }

    #[test]
    fn largest_parts_include_the_files_of_other_programs() {
        let sizes = [(1000, "images"), (9000, "volume db"), (10, "build cache")].map(|(size, name)| (size, name.to_owned()));
        assert_eq!(largest(sizes.into(), 12_010), "volume db: 9kB, other files: 2kB, images: 1kB");
    }
}
