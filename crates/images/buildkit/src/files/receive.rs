//! Receives the files of a context.
//!
//! Every file is requested. Docker requests only those whose size or time differs from an earlier context with the same name,
//! and so builds images with outdated files when two versions of a file agree in both.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use skep_archive::{open_root, remove_tree, resolve};
use skep_build::{BuildFailure, ContextSelection};
use skep_engine_api::TransferPool;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::writer::TreeWriter;
use super::{FILE_SYNC, failure, lookup, metadata, mode, reason};
use crate::failure::of_client;
use crate::message::{FileStat, Packet};
use crate::session::ClientSession;

/// Max files that are transferred at once. Clients send four at a time; the others keep them busy in the meantime.
const WINDOW: usize = 64;
/// Max writes that wait for the disk. Each has up to 32 KiB of data.
const QUEUE: usize = 64;
/// Max files of a context, as for a layer of an image. The list of files that wait is kept in memory.
const MAX_FILES: u32 = 4_000_000;
/// Max repetitions of a transfer. Each one follows another link on the way to a path, and sends all files again.
const MAX_REPETITIONS: usize = 4;

/// Stores the selected files of a client's directory in an empty directory. `received` gets the number of bytes.
pub(crate) async fn receive(
    session: &ClientSession,
    directory: &str,
    selection: &ContextSelection,
    to: &Path,
    received: &watch::Sender<u64>,
) -> Result<(), BuildFailure> {
    let mut selection = selection.clone();
    let mut repetitions = 0;
    loop {
        transfer(session, directory, &selection, to, received).await?;
        let (root, followed) = (to.to_owned(), selection.followed.clone());
        if followed.len() < 2 || repetitions == MAX_REPETITIONS {
            return Ok(());
        }
        let missing = tokio::task::spawn_blocking(move || clear_if_incomplete(&root, &followed)).await;
        let missing = missing.unwrap_or_else(|e| Err(io::Error::other(e)));
        let missing = missing.map_err(|e| failure(&format!("follow the links in the context {directory}"), &e.to_string()))?;
        if missing.is_empty() {
            return Ok(());
        }
        selection.followed.extend(missing);
        repetitions += 1;
    }
}

/// Clients follow each link only for the first path that leads through it. Returns the real names of the paths that may be incomplete
/// for this reason. If there are any, empties the directory for another transfer.
fn clear_if_incomplete(directory: &Path, followed: &[String]) -> io::Result<Vec<String>> {
    let root = open_root(directory)?;
    let real = |path: &String| resolve(&root, Path::new(path)).ok().filter(|real| real != Path::new(path));
    let mut linked: Vec<String> = followed.iter().filter_map(real).map(|real| real.to_string_lossy().into_owned()).collect();
    if linked.len() < 2 {
        return Ok(Vec::new());
    }
    let is_file = |path: &str| lookup::stat(directory, Path::new(path)).is_ok_and(|stat| mode::is_regular(stat.mode));
    linked.retain(|path| !followed.contains(path) && !is_file(path));
    if !linked.is_empty() {
        for entry in std::fs::read_dir(directory)? {
            remove_tree(&entry?.path())?;
        }
    }
    Ok(linked)
}

async fn transfer(
    session: &ClientSession,
    directory: &str,
    selection: &ContextSelection,
    to: &Path,
    received: &watch::Sender<u64>,
) -> Result<(), BuildFailure> {
    let what = format!("transfer the context {directory}");
    // Each open file has at most one request in the queue, and one more ends the transfer. Sending therefore never waits, which
    // could block both sides: the client stops reading requests while nothing reads its data.
    let (requests, outgoing) = mpsc::channel(WINDOW + 1);
    let mut packets: Streaming<Packet> = session
        .stream(FILE_SYNC, metadata(directory, selection)?, ReceiverStream::new(outgoing))
        .await
        .map_err(|e| of_client(&what, &e))?;
    let mut transfer = FileTransfer::new(WriterThread::start(to), requests);
    loop {
        let packet = packets.message().await.map_err(|e| of_client(&what, &e))?;
        let packet = packet.ok_or_else(|| failure(&what, "the client ended the transfer early"))?;
        received.send_modify(|bytes| *bytes += packet.data.len() as u64);
        match transfer.handle(packet).await {
            Ok(false) => {}
            Ok(true) => break,
            Err(Stop::Rejected(cause)) => return Err(failure(&what, &cause)),
            // The thread has ended with the actual error.
            Err(Stop::Disk) => break,
        }
    }
    transfer.disk.finish().await.map_err(|e| failure(&what, &e.to_string()))
}

/// Why a transfer stops early.
#[derive(Debug)]
enum Stop {
    /// The client reported an error, or sent something invalid.
    Rejected(String),
    /// A file could not be written.
    Disk,
}

/// The state of a transfer.
struct FileTransfer {
    disk: WriterThread,
    requests: mpsc::Sender<Packet>,
    /// Number of files that the client has listed.
    listed: u32,
    /// The list is complete.
    is_complete: bool,
    /// Files that were not requested yet.
    waiting: VecDeque<(u32, FileStat)>,
    /// Positions of files that were requested and have not arrived completely.
    open: BTreeSet<u32>,
}

impl FileTransfer {
    fn new(disk: WriterThread, requests: mpsc::Sender<Packet>) -> Self {
        Self { disk, requests, listed: 0, is_complete: false, waiting: VecDeque::new(), open: BTreeSet::new() }
    }

    /// Handles a message of the client. Returns true when the transfer has ended.
    async fn handle(&mut self, packet: Packet) -> Result<bool, Stop> {
        match (packet.kind, packet.stat) {
            (Packet::STAT, Some(stat)) => {
                let position = self.listed;
                self.listed += 1;
                if self.listed > MAX_FILES {
                    return Err(Stop::Rejected(format!("it has more than {MAX_FILES} files")));
                }
                if mode::is_regular(stat.mode) && stat.link.is_empty() {
                    self.waiting.push_back((position, stat));
                } else {
                    self.disk.write(WriterJob::Create(stat)).await?;
                }
                self.request().await?;
            }
            (Packet::STAT, None) => {
                self.is_complete = true;
                self.request().await?;
            }
            (Packet::DATA, _) => {
                if !self.open.contains(&packet.id) {
                    return Err(Stop::Rejected("the client sent a file that was not requested".to_owned()));
                }
                let is_end = packet.data.is_empty();
                self.disk.write(WriterJob::Write(packet.id, packet.data)).await?;
                if is_end {
                    self.open.remove(&packet.id);
                    self.request().await?;
                }
            }
            (Packet::END, _) => return Ok(true),
            (kind, _) => return Err(Stop::Rejected(reason(kind, &packet.data))),
        }
        Ok(false)
    }

    /// Requests waiting files, or ends the transfer after the last one.
    async fn request(&mut self) -> Result<(), Stop> {
        while self.open.len() < WINDOW
            && let Some((position, stat)) = self.waiting.pop_front()
        {
            self.disk.write(WriterJob::Open(position, stat)).await?;
            self.open.insert(position);
            self.send(Packet { kind: Packet::REQUEST, id: position, ..Packet::default() });
        }
        if self.is_complete && self.open.is_empty() {
            self.send(Packet { kind: Packet::END, ..Packet::default() });
        }
        Ok(())
    }

    fn send(&self, packet: Packet) {
        // The queue has room. An error means that the client has closed the stream, which the next message reports.
        let _ = self.requests.try_send(packet);
    }
}

/// An action of the thread that writes the files.
#[derive(Debug)]
enum WriterJob {
    Create(FileStat),
    Open(u32, FileStat),
    Write(u32, Vec<u8>),
}

/// The thread that writes the files.
struct WriterThread {
    jobs: mpsc::Sender<WriterJob>,
    /// False if the files are no longer needed. The thread then stops at once, because the directory may be removed.
    is_needed: Arc<AtomicBool>,
    thread: JoinHandle<io::Result<()>>,
}

impl WriterThread {
    fn start(directory: &Path) -> Self {
        let (jobs, mut queue) = mpsc::channel(QUEUE);
        let is_needed = Arc::new(AtomicBool::new(true));
        let (directory, still_needed) = (directory.to_owned(), Arc::clone(&is_needed));
        let thread = TransferPool::BuildIn.spawn(move || {
            let mut writer = TreeWriter::new(&directory)?;
            while let Some(job) = queue.blocking_recv() {
                if !still_needed.load(Ordering::Relaxed) {
                    return Ok(());
                }
                match job {
                    WriterJob::Create(stat) => {
                        let path = stat.path.clone();
                        writer.create(stat).map_err(|e| named(&path, &e))?;
                    }
                    WriterJob::Open(position, stat) => {
                        let path = stat.path.clone();
                        writer.open(position, stat).map_err(|e| named(&path, &e))?;
                    }
                    WriterJob::Write(position, data) => writer.write(position, &data)?,
                }
            }
            if still_needed.load(Ordering::Relaxed) { writer.finish() } else { Ok(()) }
        });
        Self { jobs, is_needed, thread }
    }

    async fn write(&self, job: WriterJob) -> Result<(), Stop> {
        self.jobs.send(job).await.map_err(|_| Stop::Disk)
    }

    /// Waits until everything has been written.
    async fn finish(mut self) -> io::Result<()> {
        // The thread ends when the channel of its jobs closes.
        self.jobs = mpsc::channel(1).0;
        (&mut self.thread).await.map_err(io::Error::other)?
    }
}

impl Drop for WriterThread {
    fn drop(&mut self) {
        self.is_needed.store(false, Ordering::Relaxed);
    }
}

fn named(path: &[u8], error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", String::from_utf8_lossy(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(path: &str, mode: u32) -> Packet {
        Packet { stat: Some(FileStat { path: path.into(), mode, ..FileStat::default() }), ..Packet::default() }
    }

    fn data(id: u32, data: &[u8]) -> Packet {
        Packet { kind: Packet::DATA, id, data: data.to_vec(), ..Packet::default() }
    }

    #[tokio::test]
    async fn files_are_requested_by_position_and_the_transfer_ends_after_the_last() {
        let root = std::env::temp_dir().join(format!("skep-buildkit-{}-receive", std::process::id()));
        std::fs::create_dir_all(&root).unwrap();
        let (requests, mut sent) = mpsc::channel(WINDOW + 1);
        let mut transfer = FileTransfer::new(WriterThread::start(&root), requests);
        let pipe = 1 << 25;
        let listing = [
            stat("d", mode::DIRECTORY | 0o755),
            stat("d/a", 0o600),
            stat("p", pipe | 0o600),
            stat("z", 0o644),
            Packet::default(),
        ];
        for packet in listing {
            assert!(!transfer.handle(packet).await.unwrap());
        }
        assert_eq!((sent.recv().await.unwrap().id, sent.recv().await.unwrap().id), (1, 3));
        assert!(matches!(transfer.handle(data(2, b"x")).await, Err(Stop::Rejected(_))));
        for packet in [data(3, b""), data(1, b"hello"), data(1, b"")] {
            assert!(!transfer.handle(packet).await.unwrap());
        }
        assert_eq!(sent.recv().await.unwrap().kind, Packet::END);
        assert!(transfer.handle(Packet { kind: Packet::END, ..Packet::default() }).await.unwrap());
        transfer.disk.finish().await.unwrap();
        assert_eq!(std::fs::read(root.join("d/a")).unwrap(), b"hello");
        assert_eq!(std::fs::read(root.join("z")).unwrap(), b"");
        std::fs::remove_dir_all(root).unwrap();
    }

    #[tokio::test]
    async fn at_most_the_window_is_requested_at_once() {
        let root = std::env::temp_dir().join(format!("skep-buildkit-{}-window", std::process::id()));
        std::fs::create_dir_all(&root).unwrap();
        let (requests, mut sent) = mpsc::channel(WINDOW + 1);
        let mut transfer = FileTransfer::new(WriterThread::start(&root), requests);
        for name in 0..WINDOW + 5 {
            transfer.handle(stat(&format!("{name:03}"), 0o600)).await.unwrap();
        }
        assert_eq!((transfer.open.len(), transfer.waiting.len()), (WINDOW, 5));
        for _ in 0..WINDOW {
            sent.recv().await.unwrap();
        }
        transfer.handle(data(0, b"")).await.unwrap();
        assert_eq!(sent.recv().await.unwrap().id, u32::try_from(WINDOW).unwrap());
        transfer.disk.finish().await.unwrap();
        std::fs::remove_dir_all(root).unwrap();
    }
}
