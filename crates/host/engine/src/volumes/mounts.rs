//! The mounts that give volumes their journals. `skep-volume-fs` serves them in a process of its own, which outlives the daemon.
//!
//! The standbys describe what they need, and each [`refresh`](VolumeMounts::refresh) sends that and reads the state of all mounts.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
use rustix::mount::{UnmountFlags, unmount};
use skep_archive::mounts::{self, VOLUME_FS};
use skep_journal::control::{Client, MountState, Request, Response, START, command};
use skep_types::journal::{PeriodicCause, SyncRule};
use skep_types::{MoveId, Time};

use crate::lock;

/// Time for an answer of the server. An unmount may have to write pages first.
const ANSWER: Duration = Duration::from_secs(30);
/// Max servers that get one request. An upgrade ends the first one.
const ATTEMPTS: usize = 3;
/// Time for a new server to listen, and the interval for checking that.
const STARTING: (Duration, Duration) = (Duration::from_secs(20), Duration::from_millis(2));
/// Time for which the state is not read again. All standbys of a host look at it at about the same time.
const FRESH: Duration = Duration::from_millis(100);

/// The needs that a standby has of the mounts of its volumes on the primary.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MountDuty {
    /// The volumes that stay mounted without a container, so that their journal continues.
    pub kept: Vec<String>,
    /// The volumes that no container may use without the mount.
    pub synchronous: Vec<String>,
    /// The rule for the sync calls of all. One that is mounted later has no journal, so its calls wait until the standby is outdated.
    pub rule: SyncRule,
}

/// A path of a volume's files for programs that only read. It leads below the mount, which is faster and never waits for a standby.
#[derive(Debug, Clone)]
pub struct FilesPath {
    path: PathBuf,
    /// The directory to which the path leads, and the name of its volume.
    below: Option<(Arc<OwnedFd>, String)>,
}

impl FilesPath {
    /// Returns the volume whose mount covers the files.
    #[must_use]
    pub fn mounted(&self) -> Option<&str> {
        self.below.as_ref().map(|(_, volume)| volume.as_str())
    }
}

impl From<PathBuf> for FilesPath {
    fn from(path: PathBuf) -> Self {
        Self { path, below: None }
    }
}

impl std::ops::Deref for FilesPath {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}

#[derive(Debug, Default)]
struct Known {
    mounted: BTreeMap<String, (MountState, Arc<OwnedFd>)>,
    duties: BTreeMap<MoveId, MountDuty>,
    /// The number of changes of `duties`, and how many of them `mounted` reflects.
    changes: (u64, u64),
    read: Option<Instant>,
    /// The server of the previous daemon has not answered yet.
    is_adopting: bool,
    /// The reasons why the last starts of containers have not mounted their volumes.
    obstacles: BTreeMap<String, PeriodicCause>,
    /// The mount points that were found without a server, with the time of their removal.
    lost: Vec<(PathBuf, Time)>,
}

impl Known {
    fn rule(&self, volume: &str) -> SyncRule {
        self.duties_of(volume).map(|duty| duty.rule).find(|rule| *rule != SyncRule::Alone).unwrap_or_default()
    }

    fn duties_of(&self, volume: &str) -> impl Iterator<Item = &MountDuty> {
        self.duties.values().filter(move |duty| duty.kept.iter().any(|name| name == volume))
    }
}

/// The mounts of this host.
#[derive(Debug, Default)]
pub struct VolumeMounts {
    /// The directory of the server.
    dir: PathBuf,
    known: Mutex<Known>,
    /// Held during each call, so that the server gets the rules in the order of their changes.
    client: Mutex<Option<Client>>,
    refreshing: tokio::sync::Mutex<()>,
}

impl VolumeMounts {
    /// Takes over the mounts of the previous daemon, and removes those whose server has died. Blocks.
    pub(crate) fn adopt(exec_root: &Path) -> Self {
        let mounts = Self { dir: exec_root.join("volume-fs"), ..Self::default() };
        let mut client = lock(&mounts.client);
        // The rules are not known yet, so none is sent.
        let adopted = mounts.read(&mut client, BTreeMap::new()).and_then(|()| mounts.remove_dead());
        if let Err(error) = adopted {
            lock(&mounts.known).is_adopting = true;
            tracing::warn!(%error, "volumes: the server of the mounts does not answer; trying again");
        }
        drop(client);
        mounts
    }

    /// Lets the server continue with the program of this daemon. Blocks.
    pub(crate) fn upgrade(&self) -> io::Result<()> {
        match self.call(&mut lock(&self.client), &Request::Upgrade(format!("/proc/{}/exe", std::process::id()).into())) {
            Err(error) if error.kind() != ErrorKind::NotConnected => Err(error),
            _ => Ok(()),
        }
    }

    /// Opens a connection of its own to the server.
    ///
    /// # Errors
    /// `NotConnected` if no server runs.
    pub fn connect(&self) -> io::Result<Client> {
        let is_absent = |error: &io::Error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused);
        Client::connect(&self.dir, ANSWER)
            .map_err(|error| if is_absent(&error) { ErrorKind::NotConnected.into() } else { error })
    }

    /// Sends a request, and again if the server has been replaced meanwhile.
    fn call(&self, client: &mut Option<Client>, request: &Request) -> io::Result<Response> {
        let mut attempt = || {
            let connection = client.take().map_or_else(|| self.connect(), Ok)?;
            let response = connection.call(request);
            *client = response.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::InvalidInput).then_some(connection);
            response
        };
        let has_ended = |error: &io::Error| {
            matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe | ErrorKind::ConnectionReset)
        };
        for _ in 1..ATTEMPTS {
            match attempt() {
                Err(error) if has_ended(&error) => {}
                result => return result,
            }
        }
        attempt()
    }

    /// Sends some rules, and reads the state of all mounts.
    fn read(&self, client: &mut Option<Client>, rules: BTreeMap<String, SyncRule>) -> io::Result<()> {
        let states = match self.call(client, &Request::Rules(rules)) {
            Ok(Response::Mounts(states)) => states,
            Ok(_) => return Err(ErrorKind::InvalidData.into()),
            Err(error) if error.kind() == ErrorKind::NotConnected => BTreeMap::new(),
            Err(error) => return Err(error),
        };
        let mut mounted = BTreeMap::new();
        for (volume, state) in states {
            let same = lock(&self.known)
                .mounted
                .get(&volume)
                .filter(|(old, _)| old.device == state.device)
                .map(|(_, dir)| Arc::clone(dir));
            let below = same.map_or_else(|| skep_archive::open_root(&state.below).map(Arc::new), Ok)?;
            mounted.insert(volume, (state, below));
        }
        // A server without mounts and clients ends.
        client.take_if(|_| mounted.is_empty());
        lock(&self.known).mounted = mounted;
        Ok(())
    }

    /// Removes the mounts of this host that no server has. Every call on them fails.
    fn remove_dead(&self) -> io::Result<()> {
        let served = Vec::from_iter(lock(&self.known).mounted.values().map(|(state, _)| state.device));
        let numbers = |device: &u64| format!("{}:{}", rustix::fs::major(*device), rustix::fs::minor(*device));
        for mount in mounts::of("self")?.into_iter().filter(|mount| mount.kind == VOLUME_FS && mount.source == self.dir) {
            if served.iter().all(|device| numbers(device) != mount.device) {
                tracing::warn!(path = %mount.point.display(), "volumes: removing a mount whose server has died; its files are intact");
                // It is gone already if it was a copy of an earlier one.
                let _ = unmount(&mount.point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
                lock(&self.known).lost.push((mount.point, crate::now()));
            }
        }
        Ok(())
    }

    fn update(&self, client: &mut Option<Client>) -> io::Result<()> {
        let (rules, changes) = {
            let known = lock(&self.known);
            (BTreeMap::from_iter(known.mounted.keys().map(|volume| (volume.clone(), known.rule(volume)))), known.changes.0)
        };
        let before = rules.len();
        self.read(client, rules)?;
        let mut known = lock(&self.known);
        (known.changes.1, known.read) = (changes, Some(Instant::now()));
        let has_fewer = std::mem::take(&mut known.is_adopting) || known.mounted.len() < before;
        drop(known);
        if has_fewer { self.remove_dead() } else { Ok(()) }
    }

    /// Sends the rules of the duties, and reads the state of all mounts, unless that has just happened.
    pub async fn refresh(self: &Arc<Self>) {
        let _turn = self.refreshing.lock().await;
        {
            let mut known = lock(&self.known);
            let has_none = known.mounted.is_empty() && !known.is_adopting;
            if has_none {
                known.changes.1 = known.changes.0;
            }
            let is_fresh = has_none || known.read.is_some_and(|read| read.elapsed() < FRESH);
            if is_fresh && known.changes.0 == known.changes.1 {
                return;
            }
        }
        let mounts = Arc::clone(self);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || mounts.refresh_now()).await {
            tracing::warn!(%error, "volumes: the server of the mounts does not answer; trying again");
        }
    }

    /// Like [`refresh`](Self::refresh), in any case. Blocks.
    ///
    /// # Errors
    /// The server does not answer.
    pub fn refresh_now(&self) -> io::Result<()> {
        self.update(&mut lock(&self.client))
    }

    /// Sets what a standby needs, or with the default, ends that.
    pub fn set_duty(&self, id: MoveId, duty: MountDuty) {
        let mut known = lock(&self.known);
        if known.duties.remove(&id).unwrap_or_default() != duty {
            known.changes.0 += 1;
        }
        known.duties.extend((duty != MountDuty::default()).then_some((id, duty)));
    }

    /// Returns the state of a mounted volume. A journal counts as confirmed only if the server has the present rules.
    pub fn state(&self, volume: &str) -> Option<MountState> {
        let known = lock(&self.known);
        let mut state = known.mounted.get(volume)?.0.clone();
        state.journal.iter_mut().for_each(|journal| journal.is_confirmed &= known.changes.0 == known.changes.1);
        Some(state)
    }

    /// Returns the mounted volumes that no standby keeps, or with `even_kept`, all.
    pub(crate) fn removable(&self, even_kept: bool) -> Vec<String> {
        let known = lock(&self.known);
        known.mounted.keys().filter(|volume| even_kept || known.duties_of(volume).next().is_none()).cloned().collect()
    }

    /// True if a standby needs the mount of a volume.
    pub(crate) fn is_kept(&self, volume: &str) -> bool {
        lock(&self.known).duties_of(volume).next().is_some()
    }

    /// True if a container must not use a volume without its mount.
    pub(crate) fn is_required(&self, volume: &str) -> bool {
        lock(&self.known).duties_of(volume).any(|duty| duty.synchronous.iter().any(|name| name == volume))
    }

    /// Returns the reason why the last start of a container has not mounted a volume.
    pub(super) fn obstacle(&self, volume: &str) -> Option<PeriodicCause> {
        lock(&self.known).obstacles.get(volume).cloned()
    }

    pub(crate) fn note_obstacle(&self, volume: &str, cause: Option<PeriodicCause>) {
        let obstacles = &mut lock(&self.known).obstacles;
        obstacles.remove(volume);
        obstacles.extend(cause.map(|cause| (volume.to_owned(), cause)));
    }

    /// Returns the mount points that were found without a server since the last call, each with that time.
    pub(crate) fn take_lost(&self) -> Vec<(PathBuf, Time)> {
        std::mem::take(&mut lock(&self.known).lost)
    }

    /// Returns the path from which to read the files at the mount point of a volume. It needs no answer of the server.
    pub fn files(&self, path: &Path) -> FilesPath {
        let find = || {
            (!lock(&self.known).mounted.is_empty()).then_some(())?;
            let [top, parent] = [path, path.parent()?].map(|path| {
                let found = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::empty()).ok()?;
                Some(makedev(found.stx_dev_major, found.stx_dev_minor))
            });
            let known = lock(&self.known);
            let (volume, (_, below)) =
                known.mounted.iter().find(|(_, (state, _))| top == Some(state.device) && top != parent)?;
            let path = format!("/proc/self/fd/{}", below.as_raw_fd()).into();
            Some(FilesPath { path, below: Some((Arc::clone(below), volume.clone())) })
        };
        find().unwrap_or_else(|| path.to_owned().into())
    }

    /// Mounts a volume over its directory. No container may use it. Blocks.
    pub(crate) fn mount(&self, volume: &str, path: &Path, needs_id_maps: bool) -> io::Result<()> {
        // A mount of the same name has moved away with an earlier directory.
        self.unmount(volume, true)?;
        let mut client = lock(&self.client);
        self.update(&mut client)?;
        let rule = lock(&self.known).rule(volume);
        let request = Request::Mount { volume: volume.to_owned(), path: path.to_owned(), rule, needs_id_maps };
        let (deadline, mut server) = (Instant::now() + STARTING.0, None::<std::process::Child>);
        let mounted = loop {
            match self.call(&mut client, &request) {
                Err(error) if error.kind() == ErrorKind::NotConnected && Instant::now() < deadline => {}
                result => break result,
            }
            // It ends at once while the keeper of the previous one still holds the directory.
            if server.as_mut().is_none_or(|server| server.try_wait().is_ok_and(|status| status.is_some())) {
                fs::create_dir_all(self.dir.parent().unwrap_or(&self.dir))?;
                let log = File::options().create(true).append(true).open(self.dir.with_extension("log"))?;
                server = Some(command(Path::new("/proc/self/exe"), START, &self.dir).stderr(log).spawn()?);
            }
            std::thread::sleep(STARTING.1);
        };
        if let Some(mut server) = server {
            std::thread::Builder::new().name("volume-fs".to_owned()).spawn(move || server.wait())?;
        }
        // The first call finds the mount, and the second one sends a rule that has changed meanwhile.
        self.read(&mut client, BTreeMap::new()).and_then(|()| self.update(&mut client)).and(mounted.map(drop))
    }

    /// Ends the journal of a volume, if it has one. Blocks.
    pub(crate) fn end_journal(&self, volume: &str) -> io::Result<()> {
        let mut client = lock(&self.client);
        self.update(&mut client)?;
        let Some(journal) = self.state(volume).and_then(|state| state.journal) else { return Ok(()) };
        self.call(&mut client, &Request::End(journal.id)).and_then(|_done| self.update(&mut client))
    }

    /// Removes the mount of a volume, if it has one. Unless `is_forced`, this fails while a program of the host uses it. Blocks.
    pub(crate) fn unmount(&self, volume: &str, is_forced: bool) -> io::Result<()> {
        if self.state(volume).is_none() {
            return Ok(());
        }
        let mut client = lock(&self.client);
        let unmounted = match self.call(&mut client, &Request::Unmount { volume: volume.to_owned(), is_forced }) {
            Err(error) if error.kind() != ErrorKind::NotConnected => Err(error),
            _ => Ok(()),
        };
        self.update(&mut client).and(unmounted)
    }
}
