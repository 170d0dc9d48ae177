//! Network namespaces: created, pinned to files by bind mounts, and entered on separate threads.
//!
//! A thread that has changed its namespace ends afterwards. So no worker thread of a runtime ever stays in another
//! namespace.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::statfs::{FsType, statfs};
use skep_host_api::net::KernelError;
use skep_netplan::Ns;
use skep_types::userns::IdRange;

/// `NSFS_MAGIC`: file system type of a pinned namespace.
const NSFS: i64 = 0x6e73_6673;

/// The host's own namespace, and the directory of all others.
#[derive(Debug)]
pub(super) struct NamespaceDir {
    host: File,
    dir: PathBuf,
}

impl NamespaceDir {
    pub(super) fn open(host: File, dir: PathBuf) -> Result<Self, KernelError> {
        fs::create_dir_all(&dir).map_err(|e| KernelError::new("create directory", dir.display().to_string(), e))?;
        Ok(Self { host, dir })
    }

    pub(super) fn path(&self, ns: &Ns) -> PathBuf {
        self.dir.join(ns.to_string())
    }

    /// Opens a namespace.
    pub(super) fn file(&self, ns: &Ns) -> io::Result<File> {
        match ns {
            Ns::Host => self.host.try_clone(),
            _ => File::open(self.path(ns)),
        }
    }

    /// Creates a namespace. Returns false if it already exists.
    pub(super) fn create(&self, ns: &Ns) -> Result<bool, KernelError> {
        let path = self.path(ns);
        if pinned(&path) {
            return Ok(false);
        }
        let made = File::create(&path).and_then(|_| {
            on_thread(|| {
                unshare(CloneFlags::CLONE_NEWNET)?;
                let from = Path::new("/proc/thread-self/ns/net");
                mount(Some(from), &path, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
                Ok(())
            })
        });
        made.map(|()| true).map_err(|e| KernelError::new("create network namespace", path.display().to_string(), e))
    }

    /// Creates a namespace that belongs to a new user namespace.
    pub(super) fn create_owned(&self, ns: &Ns, ids: IdRange) -> Result<(), KernelError> {
        let path = self.path(ns);
        let made = crate::userns::create_with_network(ids).and_then(|network| {
            File::create(&path)?;
            let from = format!("/proc/self/fd/{}", network.as_raw_fd());
            Ok(mount(Some(from.as_str()), &path, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
        });
        made.map_err(|e| KernelError::new("create user and network namespace", path.display().to_string(), e))
    }

    pub(super) fn delete(&self, ns: &Ns) -> Result<(), KernelError> {
        let path = self.path(ns);
        let failed = |e: io::Error| KernelError::new("delete network namespace", path.display().to_string(), e);
        if pinned(&path) {
            umount2(&path, MntFlags::MNT_DETACH).map_err(|e| failed(e.into()))?;
        }
        match fs::remove_file(&path) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(failed(e)),
            _ => Ok(()),
        }
    }

    /// True if the namespace exists. After a reboot, only its file may be left.
    pub(super) fn is_pinned(&self, ns: &Ns) -> bool {
        pinned(&self.path(ns))
    }

    pub(super) fn list(&self) -> Result<Vec<Ns>, KernelError> {
        let failed = |e| KernelError::new("list", self.dir.display().to_string(), e);
        let mut out = Vec::new();
        for entry in fs::read_dir(&self.dir).map_err(failed)? {
            let name = entry.map_err(failed)?.file_name();
            out.extend(name.to_str().and_then(Ns::from_file_name));
        }
        Ok(out)
    }

    /// Runs `work` on a separate thread inside the namespace.
    pub(super) fn run<T: Send>(&self, ns: &Ns, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        let file = self.file(ns)?;
        on_thread(move || {
            setns(file, CloneFlags::CLONE_NEWNET)?;
            work()
        })
    }
}

/// Moves the calling thread into the namespace. The thread must end soon.
pub(super) fn enter(file: File) -> io::Result<()> {
    setns(file, CloneFlags::CLONE_NEWNET)?;
    Ok(())
}

/// Runs `work` on a separate thread and waits for it.
pub(super) fn on_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let handle = std::thread::Builder::new().name("netns".to_owned()).spawn_scoped(scope, work)?;
        handle.join().unwrap_or_else(|_| Err(io::Error::other("the namespace thread panicked")))
    })
}

fn pinned(path: &Path) -> bool {
    statfs(path).is_ok_and(|fs| fs.filesystem_type() == FsType(NSFS as _))
}
