//! Backups on another node of the swarm. That node keeps them in `backups/SERVICE` of its data root, and sees only encrypted objects.
//!
//! ```text
//!   node with the volume ── NodeStorage ── calls ──► HostedBackups ──► directory
//! ```

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_archive::Directory;
use skep_backup::{DirectoryStorage, MAX_OBJECT, Part, Storage};
use skep_engine::error::{Code, EngineError, Result};
use skep_engine::volumes::check_name;
use skep_engine_api::VolumeLink;
use skep_types::host::RESERVE;
use skep_types::sync::lock;
use skep_types::volume_call::{MAX_PIECE, StorageRequest, VolumeAnswer, VolumeCall, VolumeRequest};
use skep_types::{MoveId, NodeId};
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::moving::{FreeSpace, blocking};

/// Max backups that this host accepts at the same time. Each may have an object in memory.
const MAX_BACKUPS: usize = 8;
/// Time without an order or a call after which a backup is abandoned.
const ABANDONED: Duration = Duration::from_secs(3600);
/// Max small objects of a backup that are stored although the disk has less than its reserve. A backup of unchanged files needs a few,
/// and only a complete backup deletes old ones.
const MAX_IN_RESERVE: usize = 16;
/// Max small objects of a backup, which would otherwise use up the inodes. Marks of damaged packs are the only ones of which there are many.
const MAX_SMALL: usize = 10_000;
/// Max parts of a path: volume, kind of object, name.
const MAX_DEPTH: usize = 3;

/// The storage on another node.
pub(super) struct NodeStorage {
    link: Arc<dyn VolumeLink>,
    id: MoveId,
    /// Locked for all pieces of an object.
    runtime: Mutex<Handle>,
}

impl NodeStorage {
    pub(super) fn new(link: Arc<dyn VolumeLink>, id: MoveId) -> Self {
        Self { link, id, runtime: Mutex::new(Handle::current()) }
    }

    fn call(&self, runtime: &Handle, request: StorageRequest) -> io::Result<VolumeAnswer> {
        match runtime.block_on(self.link.call(VolumeCall { id: self.id, request: VolumeRequest::Storage(request) })) {
            Ok(VolumeAnswer::Missing) => Err(io::Error::new(io::ErrorKind::NotFound, "the node does not have an object")),
            Ok(VolumeAnswer::Full) => Err(io::Error::new(io::ErrorKind::StorageFull, "its disk has too little free space")),
            answer => answer.map_err(|e| io::Error::other(e.message)),
        }
    }
}

fn unexpected() -> io::Error {
    io::Error::other("the node sent an unexpected response")
}

impl Storage for NodeStorage {
    fn read(&self, name: &str, part: Part) -> io::Result<Vec<u8>> {
        let (start, length) = match part {
            Part::All => (Some(0), None),
            Part::Last(length) => (None, Some(length)),
            Part::Range { start, length } => (Some(start), Some(length)),
        };
        let (runtime, mut bytes) = (lock(&self.runtime), Vec::new());
        while bytes.len() <= MAX_OBJECT {
            let request = StorageRequest::Read { name: name.to_owned(), start, length, offset: bytes.len() as u64 };
            let VolumeAnswer::Piece(piece) = self.call(&runtime, request)? else { break };
            bytes.extend_from_slice(&piece.0);
            if piece.0.len() < MAX_PIECE {
                return Ok(bytes);
            }
        }
        Err(unexpected())
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let runtime = lock(&self.runtime);
        for (piece, offset) in bytes.chunks(MAX_PIECE).zip((0..).step_by(MAX_PIECE)) {
            self.call(&runtime, StorageRequest::Append { offset, bytes: piece.to_vec().into() })?;
        }
        self.call(&runtime, StorageRequest::Write { name: name.to_owned(), length: bytes.len() as u64 }).map(drop)
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        match self.call(&lock(&self.runtime), StorageRequest::List(path.to_owned()))? {
            VolumeAnswer::Names(names) => Ok(names),
            _ => Err(unexpected()),
        }
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.call(&lock(&self.runtime), StorageRequest::Delete(name.to_owned())).map(drop)
    }

    fn clean(&self, path: &str) -> io::Result<()> {
        self.call(&lock(&self.runtime), StorageRequest::Clean(path.to_owned())).map(drop)
    }
}

/// A backup that another node writes to this host.
struct Hosted {
    /// The only node that may call.
    from: NodeId,
    dir: PathBuf,
    /// Names of the backups. The node reaches only objects below them.
    names: Vec<String>,
    used: Mutex<Instant>,
    /// The object whose pieces are being sent or received.
    object: Mutex<Vec<u8>>,
    /// Number of small objects that were stored.
    small: AtomicUsize,
    /// Number of those for which the reserve of the disk was used.
    in_reserve: AtomicUsize,
}

fn refused(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

impl Hosted {
    /// Checks that a path belongs to the backup.
    fn own<'a>(&self, path: &'a str) -> io::Result<&'a str> {
        let parts: Vec<&str> = path.split('/').collect();
        let is_plain = parts.len() <= MAX_DEPTH && !parts.iter().any(|part| matches!(*part, "" | "." | ".."));
        match is_plain && self.names.iter().any(|name| name == parts[0]) {
            true => Ok(path),
            false => Err(refused("the object belongs to another backup")),
        }
    }

    /// Checks that the disk has room for an object.
    fn admit(&self, name: &str, length: u64, free: FreeSpace) -> io::Result<()> {
        let is_small = length < MAX_PIECE as u64;
        // The lock replaces itself whenever it is renewed, and is needed to delete old backups.
        if is_small && name.split_once('/').is_some_and(|(_, object)| object == "lock") {
            return Ok(());
        }
        if is_small && self.small.fetch_add(1, Ordering::Relaxed) >= MAX_SMALL {
            return Err(refused("the backup has too many small objects"));
        }
        let has_room = free(&self.dir)? >= length.saturating_add(RESERVE);
        if has_room || (is_small && self.in_reserve.fetch_add(1, Ordering::Relaxed) < MAX_IN_RESERVE) {
            return Ok(());
        }
        Err(io::ErrorKind::StorageFull.into())
    }

    fn answer(&self, request: StorageRequest, free: FreeSpace) -> io::Result<VolumeAnswer> {
        let storage = DirectoryStorage::from(Directory::create_of_daemon(&self.dir)?);
        let mut object = lock(&self.object);
        match request {
            StorageRequest::Read { name, start, length, offset } => {
                if offset == 0 {
                    let part = match (start, length) {
                        (_, None) => Part::All,
                        (None, Some(length)) => Part::Last(length),
                        (Some(start), Some(length)) => Part::Range { start, length },
                    };
                    *object = storage.read(self.own(&name)?, part)?;
                }
                let rest = usize::try_from(offset).ok().and_then(|offset| object.get(offset..)).unwrap_or_default();
                return Ok(VolumeAnswer::Piece(rest[..rest.len().min(MAX_PIECE)].to_vec().into()));
            }
            StorageRequest::Append { offset, bytes } => {
                if offset == 0 {
                    object.clear();
                }
                if offset != object.len() as u64 || object.len() + bytes.0.len() > MAX_OBJECT {
                    return Err(refused("a piece is missing, or the object is too large"));
                }
                object.extend_from_slice(&bytes.0);
            }
            StorageRequest::Write { name, length } => {
                let bytes = usize::try_from(length).ok().and_then(|length| object.get(..length));
                self.admit(&name, length, free)?;
                storage.write(self.own(&name)?, bytes.ok_or_else(|| refused("a piece is missing"))?)?;
            }
            StorageRequest::List(path) => return storage.list(self.own(&path)?).map(VolumeAnswer::Names),
            StorageRequest::Delete(name) => storage.delete(self.own(&name)?)?,
            StorageRequest::Clean(path) => storage.clean(self.own(&path)?)?,
        }
        Ok(VolumeAnswer::Done)
    }
}

/// The backups that managers have ordered this host to accept.
#[derive(Default)]
pub(crate) struct HostedBackups(Mutex<BTreeMap<MoveId, Arc<Hosted>>>);

impl HostedBackups {
    /// Lets a node read and write the objects of backups. `root` is the data root. Can be repeated.
    ///
    /// # Errors
    /// 400 for an invalid name, 503 if there are too many backups.
    pub(crate) fn accept(
        &self,
        root: &std::path::Path,
        id: MoveId,
        (service, names): (&str, Vec<String>),
        from: NodeId,
    ) -> Result<()> {
        check_name(service)?;
        let mut all = lock(&self.0);
        all.retain(|_, hosted| lock(&hosted.used).elapsed() < ABANDONED);
        if !all.contains_key(&id) && all.len() >= MAX_BACKUPS {
            return Err(EngineError::new(Code::Unavailable, format!("this node is receiving {MAX_BACKUPS} backups")));
        }
        let (dir, used) = (root.join("backups").join(service), Mutex::new(Instant::now()));
        let (object, small, in_reserve) = Default::default();
        all.entry(id).or_insert_with(|| Arc::new(Hosted { from, dir, names, used, object, small, in_reserve }));
        Ok(())
    }

    /// Accepts no further objects of a backup.
    pub(crate) fn forget(&self, id: MoveId) {
        lock(&self.0).remove(&id);
    }

    /// Answers a call of the node that makes a backup.
    ///
    /// # Errors
    /// 403 if no manager has ordered to accept it from this node, 400 for objects of other backups, 500 if the disk reports an error.
    pub(crate) async fn answer(
        &self,
        from: NodeId,
        id: MoveId,
        request: StorageRequest,
        free: FreeSpace,
    ) -> Result<VolumeAnswer> {
        let Some(hosted) = lock(&self.0).get(&id).filter(|hosted| hosted.from == from).cloned() else {
            tracing::warn!(node = %from, "backups: rejected a call that no manager has ordered");
            return Err(EngineError::new(Code::PermissionDenied, "no manager has ordered this node to accept the backup"));
        };
        *lock(&hosted.used) = Instant::now();
        let answer = move || match hosted.answer(request, free) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(VolumeAnswer::Missing),
            Err(e) if e.kind() == io::ErrorKind::StorageFull => Ok(VolumeAnswer::Full),
            answer => answer.map_err(|e| super::failure("store a backup", &e)),
        };
        blocking(answer).await
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use skep_types::moving::PassHeader;
    use tokio::sync::mpsc;

    use super::*;

    /// The connection from a node to a host.
    struct Link(Arc<HostedBackups>, NodeId);

    #[async_trait]
    impl VolumeLink for Link {
        fn journal_peer(&self) -> skep_types::journal::JournalPeer {
            unreachable!("backups have no journal")
        }

        async fn send(&self, _: PassHeader, _: mpsc::Receiver<Vec<u8>>) -> Result<Option<Vec<u8>>> {
            Ok(None)
        }

        async fn call(&self, call: VolumeCall) -> Result<VolumeAnswer> {
            let VolumeRequest::Storage(request) = call.request else { panic!("unexpected: {call:?}") };
            self.0.answer(self.1, call.id, request, |_| Ok(RESERVE + (4 << 20))).await
        }
    }

    #[test]
    fn small_objects_use_up_neither_the_reserve_nor_the_inodes() {
        let (root, host) = (tempfile::tempdir().expect("a directory"), HostedBackups::default());
        host.accept(root.path(), MoveId(1), ("db", vec!["pg".to_owned()]), NodeId(1)).expect("accepted");
        let hosted = Arc::clone(&lock(&host.0)[&MoveId(1)]);
        let write = |name: String| hosted.answer(StorageRequest::Write { name, length: 0 }, |_| Ok(RESERVE - 1)).is_ok();
        assert_eq!((0..2 * MAX_IN_RESERVE).filter(|number| write(format!("pg/packs/{number}"))).count(), MAX_IN_RESERVE);
        let admitted = (0..MAX_SMALL).filter(|_| hosted.admit("pg/packs/a", 0, |_| Ok(u64::MAX)).is_ok()).count();
        assert_eq!(admitted, MAX_SMALL - 2 * MAX_IN_RESERVE);
        assert!(write("pg/lock".to_owned()));
    }

    #[test]
    fn node_reaches_only_the_objects_of_its_own_backup() {
        let (root, runtime) = (tempfile::tempdir().expect("a directory"), tokio::runtime::Runtime::new().expect("a runtime"));
        let (_entered, host) = (runtime.enter(), Arc::new(HostedBackups::default()));
        host.accept(root.path(), MoveId(1), ("db", vec!["pg".to_owned(), "log".to_owned()]), NodeId(1)).expect("accepted");
        assert!(host.accept(root.path(), MoveId(2), ("..", vec!["pg".to_owned()]), NodeId(1)).is_err());
        let storage = |node| NodeStorage::new(Arc::new(Link(Arc::clone(&host), NodeId(node))), MoveId(1));
        let own = storage(1);
        for length in [0usize, 5, MAX_PIECE, 2 * MAX_PIECE + 1] {
            let bytes: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            own.write("pg/packs/a", &bytes).expect("written");
            assert!(own.read("pg/packs/a", Part::All).expect("read") == bytes, "{length}");
            assert_eq!(own.read("pg/packs/a", Part::Last(2)).expect("read"), bytes[length.saturating_sub(2)..]);
        }
        assert_eq!(own.read("pg/packs/a", Part::Range { start: 3, length: 2 }).expect("read"), [3, 4]);
        assert_eq!(own.write("pg/large", &vec![0; 5 << 20]).map_err(|e| e.kind()), Err(io::ErrorKind::StorageFull));
        for name in ["other/a", "pg/../other", "/pg/a", "", "pg2", "pg/a/b/c"] {
            assert!(own.write(name, b"x").is_err() && own.list(name).is_err() && own.delete(name).is_err(), "{name}");
        }
        own.write("log/format", b"x").expect("it is in the same group");
        assert!(storage(2).list("pg").is_err());
        assert_eq!(own.list("pg/packs").expect("listed"), ["a"]);
        own.delete("pg/packs/a").expect("deleted");
        assert_eq!(own.read("pg/packs/a", Part::All).map_err(|e| e.kind()), Err(io::ErrorKind::NotFound));
        host.forget(MoveId(1));
        assert!(own.list("pg").is_err());
    }
}
