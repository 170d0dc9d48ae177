//! A mounted volume and its standby.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use skep_archive::pass::{FileList, TreeReceiver, TreeSender};
use skep_journal::control::{Client, MountState, Request, Response, START, command};
use skep_journal::{JournalCopy, base_names, receive};
use skep_testkit::wait;
use skep_types::journal::{JournalPeer, SyncRule};
use skep_types::{JournalId, NodeId};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_plain-volume-fs");
const JOURNAL: JournalId = JournalId(1);
const LIMIT: Duration = Duration::from_secs(120);

pub(crate) struct Pair {
    pub(crate) dir: tempfile::TempDir,
    pub(crate) volume: PathBuf,
    below: File,
    pub(crate) copy: Arc<JournalCopy>,
    /// Its writer keeps the standby from receiving.
    pub(crate) pause: Arc<RwLock<()>>,
    connections: Arc<Mutex<Vec<TcpStream>>>,
}

/// Returns the files of a tree with their hashes.
pub(crate) fn list(dir: &Path) -> FileList {
    TreeSender::new(8192).pass(dir, &mut io::sink()).unwrap().files().clone()
}

impl Pair {
    /// Mounts a volume with the files that `fill` creates. Its sync calls wait for the standby.
    pub(crate) fn new(fill: impl FnOnce(&Path)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (volume, files) = (dir.path().join("volume"), dir.path().join("standby/files"));
        fs::create_dir(&volume).unwrap();
        fill(&volume);
        let copy = JournalCopy::open(JOURNAL, dir.path().join("standby/journal"), files.clone()).unwrap();
        let mut server = command(Path::new(PROGRAM), START, &dir.path().join("server")).spawn().unwrap();
        std::thread::spawn(move || server.wait());
        let (below, pause, connections) = (File::open(&volume).unwrap(), Arc::default(), Arc::default());
        let pair = Self { dir, volume, below, copy, pause, connections };
        let client = wait("the server", || pair.connect().map_err(|e| e.to_string()));
        let path = pair.volume.clone();
        client.call(&Request::Mount { volume: "v".to_owned(), path, rule: SyncRule::Wait, needs_id_maps: false }).unwrap();
        client.call(&Request::Hold(vec!["v".to_owned()], LIMIT)).unwrap();
        let mut pass = Vec::new();
        let sent = TreeSender::new(8192).pass(&pair.below(), &mut pass).unwrap();
        client.call(&Request::Begin { journal: JOURNAL, group: String::new(), peer: Box::new(pair.listen()) }).unwrap();
        TreeReceiver::new(files.join("v")).apply(&mut pass.as_slice(), u64::MAX).unwrap();
        base_names(0, "v", &sent).unwrap().iter().for_each(|piece| pair.copy.add_names(piece, &["v".to_owned()]).unwrap());
        pair.copy.follow().unwrap();
        pair
    }

    fn listen(&self) -> JournalPeer {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let (copy, pause, connections) = (Arc::clone(&self.copy), Arc::clone(&self.pause), Arc::clone(&self.connections));
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                stream.set_nonblocking(true).and_then(|()| stream.set_nodelay(true)).unwrap();
                connections.lock().unwrap().push(stream.try_clone().unwrap());
                let (copy, pause) = (Arc::clone(&copy), Arc::clone(&pause));
                std::thread::spawn(move || receive(&mut stream, &|_| pause.read().ok().map(|_guard| Arc::clone(&copy))));
            }
        });
        JournalPeer { node: NodeId(1), addr, root: String::new(), chain: String::new(), key: String::new() }
    }

    pub(crate) fn connect(&self) -> io::Result<Client> {
        Client::connect(&self.dir.path().join("server"), LIMIT)
    }

    /// Returns a path of the directory below the mount.
    pub(crate) fn below(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.below.as_raw_fd()).into()
    }

    pub(crate) fn state(&self, rule: Option<SyncRule>) -> MountState {
        let request = Request::Rules(BTreeMap::from_iter(rule.map(|rule| ("v".to_owned(), rule))));
        wait("the state", || match self.connect().and_then(|client| client.call(&request)) {
            Ok(Response::Mounts(mut all)) => Ok(all.remove("v").unwrap()),
            other => Err(format!("{other:?}")),
        })
    }

    /// Returns the running processes of this server with a role.
    pub(crate) fn processes(&self, roles: &[&str]) -> Vec<Pid> {
        let dir = self.dir.path().join("server");
        let is_own = |pid: &i32| {
            let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            roles.iter().any(|role| line.ends_with(&format!("\0{role}\0{}\0", dir.display())))
        };
        let all = fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        all.filter(is_own).filter_map(Pid::from_raw).collect()
    }

    pub(crate) fn kill(&self, roles: &[&str]) {
        for pid in self.processes(roles) {
            // It may have ended meanwhile.
            let _ = kill_process(pid, Signal::KILL);
        }
    }

    pub(crate) fn cut_connections(&self) {
        self.connections.lock().unwrap().drain(..).for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
    }

    /// Checks that the standby would take over with exactly the files of the volume.
    pub(crate) fn check_copy(&self) {
        self.connect().unwrap().call(&Request::Flush(JOURNAL, LIMIT)).unwrap();
        self.copy.finish().unwrap();
        assert!(self.copy.failure().is_none(), "{:?}", self.copy.failure());
        same(list(&self.below()), list(&self.dir.path().join("standby/files/v")));
    }
}

pub(crate) fn same(left: FileList, right: FileList) {
    for path in left.entries.keys().chain(right.entries.keys()) {
        let both = [&left, &right].map(|list| list.entries.get(path));
        let [left, right] =
            both.map(|entry| entry.map(|entry| (format!("{:o}", entry.mode), entry.owner, entry.time, &entry.attributes)));
        assert_eq!(left, right, "{}", String::from_utf8_lossy(path));
        assert_eq!(both[0], both[1], "{}", String::from_utf8_lossy(path));
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(&self.volume, rustix::mount::UnmountFlags::DETACH);
        while !self.processes(&["keep", "start", "resume"]).is_empty() {
            self.kill(&["keep", "start", "resume"]);
        }
    }
}
