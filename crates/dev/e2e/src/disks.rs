//! Gives the manager or the volumes of each host their own disk: a file system on a loop device, whose speed the kernel can limit. A
//! host that loses power unmounts its disk; the test mounts it again.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::testbed::{LONG, Testbed};

/// Sizes of the disks for a manager's log and snapshots, and for volumes. The files are sparse.
const SIZES: (u64, u64) = (256 << 20, 8 << 30);

/// The disks of all hosts.
#[derive(Debug)]
pub struct Disks<'a>(&'a Testbed, fn(&Testbed, &str) -> PathBuf);

fn run(program: &str, args: &[&str]) -> Result<(), String> {
    let out = Command::new(program).args(args).output().map_err(|e| format!("start {program}: {e}"))?;
    let said = String::from_utf8_lossy(&out.stderr);
    if out.status.success() { Ok(()) } else { Err(format!("{program} {}: {}", args.join(" "), said.trim())) }
}

fn io<T>(what: &str, path: &Path, r: std::io::Result<T>) -> Result<T, String> {
    r.map_err(|e| format!("{what} {}: {e}", path.display()))
}

/// True if a loop device uses the file.
fn in_use(file: &Path) -> bool {
    let devices = std::fs::read_dir("/sys/block").into_iter().flatten().flatten();
    let mut backing = devices.filter_map(|d| std::fs::read_to_string(d.path().join("loop/backing_file")).ok());
    backing.any(|of| Path::new(of.trim_end()) == file)
}

impl<'a> Disks<'a> {
    /// Mounts a disk on each host's swarm directory, which must be empty.
    ///
    /// # Errors
    /// If the kernel has no loop devices, or a file system cannot be created.
    pub fn insert_everywhere(bed: &'a Testbed) -> Result<Self, String> {
        Self(bed, Testbed::swarm_dir).create(SIZES.0)
    }

    /// The same for the volumes of each host, which must have none.
    ///
    /// # Errors
    /// Those of [`insert_everywhere`](Self::insert_everywhere).
    pub fn for_volumes(bed: &'a Testbed) -> Result<Self, String> {
        Self(bed, |bed, host| bed.host(host).data_root(&bed.playground.place).join("volumes")).create(SIZES.1)
    }

    /// Stops the file system of a host, which loses everything that is not on its disk.
    ///
    /// # Errors
    /// If `xfs_io` is missing.
    pub fn discard_cache(&self, host: &str) -> Result<(), String> {
        run("xfs_io", &["-x", "-c", "shutdown", &self.1(self.0, host).to_string_lossy()])
    }

    fn create(self, size: u64) -> Result<Self, String> {
        let (bed, disks) = (self.0, self);
        for host in &bed.playground.hosts {
            let file = disks.file(&host.name);
            io("make", &file, std::fs::File::create(&file).and_then(|f| f.set_len(size)))?;
            run("mkfs.ext4", &["-q", &file.to_string_lossy()])?;
            bed.stop_daemon(&host.name);
            let inserted = disks.insert(&host.name);
            bed.start_daemon(&host.name);
            inserted?;
        }
        Ok(disks)
    }

    fn file(&self, host: &str) -> PathBuf {
        self.0.playground.place.data.join(format!("{host}.disk"))
    }

    /// Mounts a host's disk while its daemon is stopped. Waits until the old loop device is gone: two devices on one
    /// file would have different contents.
    ///
    /// # Errors
    /// If the kernel reports an error.
    pub fn insert(&self, host: &str) -> Result<(), String> {
        let (file, at) = (self.file(host), self.1(self.0, host));
        io("make", &at, std::fs::create_dir_all(&at))?;
        let end = Instant::now() + LONG;
        while in_use(&file) {
            if Instant::now() > end {
                return Err(format!("{} is still in use", file.display()));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        run("mount", &["-o", "loop", &file.to_string_lossy(), &at.to_string_lossy()])
    }

    /// Limits the disk of a running daemon to `writes` per second, or removes the limit.
    ///
    /// # Errors
    /// If the kernel or its control groups do not support limits.
    pub fn slow(&self, host: &str, writes: Option<u32>) -> Result<(), String> {
        let bed = self.0;
        let at = self.1(bed, host);
        let device = io("look at", &at, rustix::fs::stat(&at).map_err(Into::into))?.st_dev;
        let device = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        let pid = bed.host(host).daemon(&bed.playground.place).ok_or_else(|| format!("{host} has no daemon"))?;
        let of = PathBuf::from(format!("/proc/{pid}/cgroup"));
        let groups = io("read", &of, std::fs::read_to_string(&of))?;
        let mut groups = groups.lines().filter_map(|l| l.split_once(':')?.1.split_once(':'));
        // The cgroup v1 controller if there is one; the kernel does not support both versions at once.
        let (limit, text) = match groups.clone().find(|(names, _)| names.split(',').any(|n| n == "blkio")) {
            Some((_, path)) => (
                format!("/sys/fs/cgroup/blkio/{path}/blkio.throttle.write_iops_device"),
                format!("{device} {}", writes.unwrap_or(0)),
            ),
            None => {
                let (_, path) = groups.find(|(names, _)| names.is_empty()).ok_or("no control groups")?;
                let most = writes.map_or("max".to_owned(), |n| n.to_string());
                (format!("/sys/fs/cgroup/{path}/io.max"), format!("{device} wiops={most}"))
            }
        };
        io("write", Path::new(&limit), std::fs::write(&limit, text))
    }
}
