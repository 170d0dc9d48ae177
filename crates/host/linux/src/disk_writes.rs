//! Reports the parts of a disk that are written, and the positions of files on it. `skep_archive::pass` uses both to find changed blocks.
//!
//! Everything belongs to descriptors of this process, so nothing stays behind when it ends.

mod direct;
mod program;
mod skipped;

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use rustix::fs::{IFlags, Mode, OFlags, ioctl_getflags, major, minor, open, openat, statfs};
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsmount, fsopen};
use skep_archive::pass::{DiskWrites, Extent, WORDS, Written};

use crate::bpf;
pub(crate) use direct::direct_files;
use program::{SECTOR, Tracepoint, assemble};
use skipped::{RecentWrites, skipped_runs};

/// File systems that write each block of a file to the position that they report: ext4 and XFS.
const SUPPORTED: [u64; 2] = [0xef53, 0x5846_5342];
/// A write is reported when it is sent to the disk, and again when it is complete: a pass may have read the old content in between. Disks
/// complete requests, and devices such as LVM and RAID complete bios.
const TRACEPOINTS: [&str; 3] = ["block_bio_queue", "block_rq_complete", "block_bio_complete"];
/// Size of the program's memory in bytes.
const MEMORY: usize = (WORDS + 1) * 8;
/// Max extents of a file that are remembered: 24 MiB. The rest of the file is read.
const MAX_EXTENTS: usize = 1 << 20;

/// Constants from linux/perf_event.h, linux/fs.h and linux/fiemap.h.
const PERF_TYPE_TRACEPOINT: u64 = 2;
const PERF_FLAG_FD_CLOEXEC: libc::c_ulong = 8;
const PERF_EVENT_IOC_SET_BPF: u32 = 0x4004_2408;
const FS_IOC_FIEMAP: u32 = 0xc020_660b;
const FS_DAX_FL: u32 = 0x0200_0000;
const EXTENT_LAST: u64 = 1;
/// Flags of an extent that do not change its meaning: last, merged, shared.
const EXTENT_PLAIN: u64 = EXTENT_LAST | 0x1000 | 0x2000;
/// Lengths of `struct fiemap` and `struct fiemap_extent` in words, and the number of extents for one call.
const HEADER: usize = 4;
const EXTENT: usize = 7;
const BATCH: usize = 512;

/// The memory that this process shares with the program.
#[derive(Debug)]
struct SharedWords(std::sync::atomic::AtomicPtr<AtomicU64>);

#[allow(unsafe_code)]
impl SharedWords {
    fn map(map: &OwnedFd) -> io::Result<Self> {
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: creates a new mapping at an address that the kernel chooses.
        let at = unsafe { libc::mmap(std::ptr::null_mut(), MEMORY, access, libc::MAP_SHARED, map.as_raw_fd(), 0) };
        if at == libc::MAP_FAILED { Err(io::Error::last_os_error()) } else { Ok(Self(at.cast::<AtomicU64>().into())) }
    }

    fn words(&self) -> &[AtomicU64] {
        // SAFETY: the mapping has this length, is aligned to a page, and lives as long as `self`. The program changes it only with
        // atomic operations.
        unsafe { std::slice::from_raw_parts(self.0.load(Ordering::Relaxed), WORDS + 1) }
    }
}

impl Drop for SharedWords {
    #[allow(unsafe_code)]
    fn drop(&mut self) {
        // SAFETY: no reference to the mapping outlives `self`.
        unsafe { libc::munmap(self.0.load(Ordering::Relaxed).cast(), MEMORY) };
    }
}

/// Watches the disk of a file system.
#[derive(Debug)]
pub(crate) struct WatchedDisk {
    memory: SharedWords,
    /// Keep the programs attached.
    _events: Vec<OwnedFd>,
    programs: Vec<OwnedFd>,
    recent: Mutex<RecentWrites>,
    /// Device of the file system.
    device: u64,
    /// Start of its partition on the disk in bytes.
    offset: u64,
}

fn unsupported(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, text)
}

/// Reads the description of a tracepoint. Its file system need not be mounted on the host.
fn tracepoint(name: &str) -> io::Result<Tracepoint> {
    let context = fsopen("tracefs", FsOpenFlags::FSOPEN_CLOEXEC)?;
    fsconfig_create(&context)?;
    let root = fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::MOUNT_ATTR_RDONLY)?;
    let file = openat(&root, format!("events/block/{name}/format"), OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
    Tracepoint::parse(&io::read_to_string(File::from(file))?).ok_or_else(|| unsupported("the tracepoint has other fields"))
}

/// Returns the kernel's own number of the disk with a device, and the start of the device on it. Writes to a partition are reported
/// for its disk.
fn disk_of(device: u64) -> io::Result<(u32, u64)> {
    let number = |major: u32, minor: u32| major << 20 | minor;
    let dir = format!("/sys/dev/block/{}:{}", major(device), minor(device));
    let Ok(start) = std::fs::read_to_string(format!("{dir}/start")) else {
        return Ok((number(major(device), minor(device)), 0));
    };
    let disk = std::fs::read_to_string(format!("{dir}/../dev"))?;
    let parse = || {
        let (major, minor) = disk.trim().split_once(':')?;
        Some((number(major.parse().ok()?, minor.parse().ok()?), start.trim().parse::<u64>().ok()? * SECTOR))
    };
    parse().ok_or_else(|| unsupported("the disk of the partition is unknown"))
}

/// Runs a program at a tracepoint, on all processors, as long as the returned descriptor is open.
#[allow(unsafe_code)]
fn attach(tracepoint: u64, program: &OwnedFd) -> io::Result<OwnedFd> {
    // The first version of `struct perf_event_attr`: type and size, then the id. Both supported processors store the low half first.
    let mut attributes = [0u64; 8];
    (attributes[0], attributes[1]) = (PERF_TYPE_TRACEPOINT | (size_of_val(&attributes) as u64) << 32, tracepoint);
    // SAFETY: the kernel reads as many bytes as the structure states.
    let fd = unsafe { libc::syscall(libc::SYS_perf_event_open, attributes.as_mut_ptr(), -1, 0, -1, PERF_FLAG_FD_CLOEXEC) };
    let fd = i32::try_from(fd).ok().filter(|fd| *fd >= 0).ok_or_else(io::Error::last_os_error)?;
    // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
    let event = unsafe { OwnedFd::from_raw_fd(fd) };
    // SAFETY: the argument of this request is a number.
    let result = unsafe { libc::ioctl(event.as_raw_fd(), PERF_EVENT_IOC_SET_BPF as _, program.as_raw_fd()) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(event) }
}

/// Returns the next extents of a file from a position on, as the kernel's words.
#[allow(unsafe_code)]
fn next_extents(file: &File, start: u64) -> io::Result<Vec<u64>> {
    let mut buffer = vec![0u64; HEADER + BATCH * EXTENT];
    (buffer[0], buffer[1], buffer[3]) = (start, u64::MAX - start, BATCH as u64);
    // SAFETY: the buffer has room for the header and for the number of extents that the header states.
    if unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP as _, buffer.as_mut_ptr()) } < 0 {
        return Err(io::Error::last_os_error());
    }
    buffer.truncate(HEADER + (buffer[2] >> 32) as usize * EXTENT);
    Ok(buffer.split_off(HEADER))
}

impl WatchedDisk {
    /// Begins to watch the disk with a directory.
    ///
    /// # Errors
    /// The file system or the kernel does not support it.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        if !u64::try_from(statfs(dir)?.f_type).is_ok_and(|kind| SUPPORTED.contains(&kind)) {
            return Err(unsupported("the file system is neither ext4 nor XFS"));
        }
        let device = dir.metadata()?.dev();
        let (disk, offset) = disk_of(device)?;
        let map = bpf::create_memory(MEMORY)?;
        let watch = |name: &&str| {
            let tracepoint = tracepoint(name)?;
            let program = bpf::load(bpf::TYPE_TRACEPOINT, &assemble(tracepoint, disk, map.as_raw_fd().cast_unsigned()))?;
            Ok((attach(tracepoint.id, &program)?, program))
        };
        let (events, programs) = TRACEPOINTS.iter().map(watch).collect::<io::Result<_>>()?;
        let watched =
            Self { memory: SharedWords::map(&map)?, _events: events, programs, recent: Mutex::default(), device, offset };
        watched.probe(dir)?;
        Ok(watched)
    }

    /// Checks that a change of a file is reported for its position. That is not the case with `data=journal`, for example.
    fn probe(&self, dir: &Path) -> io::Result<()> {
        let file = File::from(open(dir, OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)?);
        let content = [1; 64 << 10];
        for _ in 0..2 {
            self.take();
            file.write_all_at(&content, 0)?;
            file.sync_all()?;
        }
        let (written, extents) = (Written(self.take()), self.extents(&file));
        let is_reported = |extent: &Extent| [0, extent.length - 1].iter().all(|at| written.contains(extent.position + at, 1));
        match !extents.is_empty() && extents.iter().all(is_reported) {
            true => Ok(()),
            false => Err(unsupported("the kernel does not report writes at the positions of files")),
        }
    }
}

impl DiskWrites for WatchedDisk {
    fn take(&self) -> Vec<u64> {
        let take = |word: &AtomicU64| if word.load(Ordering::SeqCst) == 0 { 0 } else { word.swap(0, Ordering::SeqCst) };
        let words = self.memory.words();
        let missed = if take(&words[0]) == 0 { 0 } else { u64::MAX };
        let mut written = Vec::from_iter(words[1..].iter().map(take));
        skep_types::sync::lock(&self.recent).complete(&mut written, skipped_runs(&self.programs), Instant::now());
        written.into_iter().map(|word| word | missed).collect()
    }

    fn extents(&self, file: &File) -> Vec<Extent> {
        // The data of such files reach their position late, or without a report.
        let special = IFlags::JOURNALING | IFlags::from_bits_retain(FS_DAX_FL);
        let is_plain = ioctl_getflags(file).is_ok_and(|flags| !flags.intersects(special));
        let mut all = Vec::new();
        let mut next = (is_plain && file.metadata().is_ok_and(|found| found.dev() == self.device)).then_some(0);
        while let Some(start) = next.take().filter(|_| all.len() < MAX_EXTENTS) {
            // After an error, the rest of the file is read.
            for words in next_extents(file, start).unwrap_or_default().as_chunks::<EXTENT>().0 {
                let (extent, flags) =
                    (Extent { start: words[0], position: words[1] + self.offset, length: words[2] }, words[5]);
                all.extend((flags & !EXTENT_PLAIN == 0).then_some(extent));
                next = Some(extent.start + extent.length).filter(|end| flags & EXTENT_LAST == 0 && *end > start);
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use skep_archive::pass::{TreeReceiver, TreeSender};

    use super::*;

    /// Returns the number of bytes that this process has read. A pass uses several threads.
    fn read_bytes() -> u64 {
        let text = std::fs::read_to_string("/proc/self/io").expect("counters");
        text.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok()).expect("a number")
    }

    #[test]
    fn passes_find_all_changes_without_reading_the_file() {
        // `/tmp` is often in memory.
        let root = tempfile::tempdir_in("/var/tmp").expect("a directory");
        let (source, target) = (root.path().join("a"), root.path().join("b"));
        std::fs::create_dir(&source).expect("created");
        let (size, path) = (32 << 20, source.join("file"));
        let file = File::options().read(true).write(true).create_new(true).open(&path).expect("created");
        (&file).write_all(&vec![1; size]).and_then(|()| file.sync_all()).expect("written");
        let disk = match WatchedDisk::open(&source) {
            Ok(disk) => disk,
            Err(e) => return skep_testkit::skip(&format!("needs root, eBPF, and ext4 or XFS: {e}")),
        };
        let (mut sender, mut receiver) = (TreeSender::new(8192).watching(Box::new(disk)), TreeReceiver::new(target.clone()));
        let mut pass = || {
            let (mut stream, before) = (Vec::new(), read_bytes());
            sender = sender.pass(&source, &mut stream).expect("sent");
            let read = read_bytes() - before;
            receiver.apply(&mut stream.as_slice(), u64::MAX).expect("applied");
            assert!(std::fs::read(target.join("file")).ok() == std::fs::read(&path).ok(), "the copy differs");
            read
        };
        assert!(pass() >= size as u64);
        let mapped = SharedWords::map(&file.try_clone().expect("a descriptor").into()).expect("mapped");
        let mut least = u64::MAX;
        for round in 2..10u8 {
            let at = u64::from(round) * 3_000_001;
            match round {
                // Neither writes to the file's position on the disk.
                3 => rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::ZERO_RANGE, at, 100_000).expect("zeroed"),
                4 => file.set_len(size as u64 - 20_000).and_then(|()| file.set_len(size as u64)).expect("cut"),
                // The second write to a mapped page does not change the time of the file.
                5 | 6 => mapped.words()[1].store(round.into(), Ordering::SeqCst),
                _ => file.write_all_at(&vec![round; 300_000], at).expect("written"),
            }
            // Other tests write to the same disk, which can cause additional reading.
            least = least.min(pass());
        }
        assert!(least < size as u64 / 4, "each pass has read at least {least} bytes");
    }
}
