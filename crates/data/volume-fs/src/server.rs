//! The server's process: its start, its mounts, its upgrade and its end.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use skep_journal::control::with_socket;
use skep_journal::spool::Spool;
use skep_types::sync::lock;

use crate::keeper::{Keeper, Key, PROGRAM, prepare_process};
use crate::link::{Link, SavedLink};
use crate::memory::Memory;
use crate::mount::{Mount, Shared};
use crate::nodes::path_of;
use crate::pool::Pool;
use crate::{Dial, compare, requests};

/// The items that the keeper holds for the server: the lock of its directory, its socket, its memory, and the journals after an upgrade.
const LOCK: Key = [0, 1];
const LISTENER: Key = [0, 2];
const MEMORY: Key = [0, 3];
const JOURNALS: Key = [0, 4];

/// Time without mounts and clients after which the server ends.
const IDLE: Timespec = Timespec { tv_sec: 3, tv_nsec: 0 };
/// Max time for which an upgrade delays requests while it waits for a slow one.
const UPGRADE: Duration = Duration::from_secs(1);

/// The state of the process.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) dir: PathBuf,
    pub(crate) shared: Shared,
    pub(crate) pool: Pool,
    pub(crate) dial: Dial,
    mounts: RwLock<BTreeMap<u64, Arc<Mount>>>,
    /// The number of the last mount. Locked while mounts or journals begin or end at the daemon's request.
    pub(crate) last: Mutex<u64>,
}

/// The journals for the server that follows an upgrade.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Saved {
    links: Vec<SavedLink>,
    /// By the number of their mount.
    histories: BTreeMap<u64, Spool>,
}

/// Ends the process at once. The keeper starts the next one.
pub(crate) fn restart() {
    // A process may always signal itself.
    let _ = kill_process(getpid(), Signal::KILL);
}

/// Takes the directory, and gives a new keeper the first descriptors. `None` if another server has the directory.
fn begin(dir: &Path) -> io::Result<Option<Arc<Keeper>>> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let locked = File::create(dir.join("lock"))?;
    if locked.try_lock().is_err() {
        return Ok(None);
    }
    let listener = with_socket(dir, |path| {
        // It was left by a server that was killed together with its keeper.
        let _ = fs::remove_file(path);
        UnixListener::bind(path)
    })?;
    let keeper = Keeper::start(dir)?;
    for (key, fd) in
        [(LOCK, locked.into()), (LISTENER, listener.into()), (MEMORY, memfd_create("requests", MemfdFlags::CLOEXEC)?)]
    {
        keeper.hold(key, fd);
    }
    Ok(Some(keeper))
}

/// Runs the server until it has no mounts.
pub(crate) fn run(dir: &Path, is_resumed: bool, dial: Dial) -> io::Result<()> {
    prepare_process("skep-fs");
    // A thread that has panicked may have changed a file without a record. The next server ends the journals.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        restart();
    }));
    let Some(keeper) = (if is_resumed { Some(Keeper::resume(dir)?) } else { begin(dir)? }) else { return Ok(()) };
    let item = |key| keeper.get(key).ok_or(io::Error::from(io::ErrorKind::NotFound))?.try_clone();
    let (listener, memory) = (UnixListener::from(item(LISTENER)?), Memory::open(item(MEMORY)?)?);
    let shared = Shared { keeper, memory, events: Arc::new(epoll::create(epoll::CreateFlags::CLOEXEC)?) };
    let (pool, mounts, last) = Default::default();
    let server = Arc::new(Server { dir: dir.to_owned(), shared, pool, dial, mounts, last });
    server.resume()?;
    let comparing = Arc::clone(&server);
    std::thread::Builder::new().name("compare".to_owned()).spawn(move || compare::run(&comparing))?;
    // Each client has a copy.
    let clients = Arc::new(());
    loop {
        if rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(&listener, PollFlags::IN)], Some(&IDLE)))? > 0 {
            let (stream, server, counted) = (listener.accept()?.0, Arc::clone(&server), Arc::clone(&clients));
            std::thread::Builder::new().name("client".to_owned()).spawn(move || {
                requests::serve(&server, &stream);
                drop(counted);
            })?;
        } else if Arc::strong_count(&clients) == 1 && server.mounts().is_empty() {
            server.shared.keeper.release(PROGRAM);
            return Ok(());
        }
    }
}

impl Server {
    pub(crate) fn mount(&self, id: u64) -> Option<Arc<Mount>> {
        self.mounts.read().unwrap_or_else(PoisonError::into_inner).get(&id).cloned()
    }

    pub(crate) fn mounts(&self) -> Vec<Arc<Mount>> {
        self.mounts.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// Returns the links of all journals.
    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        let mut links = Vec::from_iter(self.mounts().iter().filter_map(|mount| Some(mount.journal()?.link)));
        links.sort_by_key(Arc::as_ptr);
        links.dedup_by(|a, b| Arc::ptr_eq(a, b));
        links
    }

    /// Serves a mount whose gate has a hold.
    pub(crate) fn add(&self, mount: &Arc<Mount>) {
        self.mounts.write().unwrap_or_else(PoisonError::into_inner).insert(mount.id, Arc::clone(mount));
    }

    /// Closes the descriptors of a mount. Calls on it fail from now on.
    pub(crate) fn forget(&self, mount: &Mount) {
        // The daemon takes the files of a history for complete as soon as it misses the mount.
        self.end_history(mount);
        self.mounts.write().unwrap_or_else(PoisonError::into_inner).remove(&mount.id);
        mount.journal().into_iter().for_each(|journal| journal.link.end(journal.id, None));
        self.release(mount.id);
    }

    /// Lets the keeper close the items of a mount.
    pub(crate) fn release(&self, id: u64) {
        let keeper = &self.shared.keeper;
        keeper.keys().into_iter().filter(|[mount, _]| *mount == id).for_each(|key| keeper.release(key));
    }

    /// Continues with the mounts and requests of the previous server, if there was one.
    fn resume(self: &Arc<Self>) -> io::Result<()> {
        let keeper = &self.shared.keeper;
        let saved = keeper.get(JOURNALS).map(|file| fs::read(path_of(&file))).transpose()?;
        // After the first change, they are outdated.
        keeper.release(JOURNALS);
        for id in BTreeSet::from_iter(keeper.keys().into_iter().map(|[mount, _]| mount).filter(|mount| *mount != 0)) {
            *lock(&self.last) = id;
            match Mount::open(id, &self.shared) {
                Ok(mount) => self.add(&mount),
                // The previous server has died while it mounted or unmounted it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => self.release(id),
                Err(error) => return Err(error),
            }
        }
        let mounts = self.mounts.read().unwrap_or_else(PoisonError::into_inner).clone();
        // Journals that this release cannot read end, as after a crash.
        let Saved { links, mut histories } = saved.and_then(|bytes| skep_msgpack::from_slice(&bytes).ok()).unwrap_or_default();
        links.into_iter().try_for_each(|link| Link::resume(link, &mounts, self.dial))?;
        mounts.values().for_each(|mount| *lock(&mount.spool) = histories.remove(&mount.id));
        self.pool.recover(self)?;
        self.pool.grow(self)?;
        mounts.values().for_each(|mount| mount.gate.release());
        mounts.values().for_each(|mount| mount.keep_busy());
        keeper.announce();
        Ok(())
    }

    /// Continues with another program, and its journals with it. Returns only if this is the program already, or after an error.
    pub(crate) fn upgrade(&self, program: &Path) -> io::Result<()> {
        let (program, own) = (File::open(program)?, fs::metadata("/proc/self/exe")?);
        if program.metadata().is_ok_and(|next| (next.dev(), next.ino()) == (own.dev(), own.ino())) {
            return Ok(());
        }
        let mounts = self.mounts();
        let _held = requests::Held::new(mounts.clone(), Instant::now() + UPGRADE)?;
        let _unchanged = Vec::from_iter(mounts.iter().map(|mount| mount.changes.write()));
        let mut file = File::from(memfd_create("journals", MemfdFlags::CLOEXEC)?);
        let links = Vec::from_iter(self.links().iter().map(|link| link.save()));
        self.cut_histories(|_| true);
        let histories = mounts.iter().filter_map(|mount| Some((mount.id, lock(&mount.spool).take()?))).collect();
        file.write_all(&skep_msgpack::to_vec(&Saved { links, histories }).map_err(io::Error::other)?)?;
        self.shared.keeper.hold(PROGRAM, OwnedFd::from(program));
        self.shared.keeper.hold(JOURNALS, OwnedFd::from(file));
        restart();
        Ok(())
    }
}
