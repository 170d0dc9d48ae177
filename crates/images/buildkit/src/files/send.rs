//! Sends the result of a build to the client, as files or as one archive.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{major, minor};
use skep_build::BuildFailure;
use skep_engine_api::TransferPool;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Status, Streaming};

use super::{failure, mode, reason};
use crate::failure::of_client;
use crate::message::{BytesMessage, FileStat, Packet};
use crate::session::ClientSession;

/// Call that receives files.
const FILE_SEND: &str = "/moby.filesync.v1.FileSend/DiffCopy";
/// Max size of a chunk, as clients send them.
const CHUNK: usize = 32 << 10;
/// Max messages that wait for the connection.
const QUEUE: usize = 16;
/// Max requests that wait for the disk. At this limit, the client also waits.
const REQUESTS: usize = 1024;

/// The client numbers its outputs, starting with 0.
fn output(number: usize) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    metadata.insert("buildkit-attachable-exporter-id", AsciiMetadataValue::from(number));
    metadata
}

/// Sends the files of a directory.
pub(crate) async fn send_directory(session: &ClientSession, from: &Path, number: usize) -> Result<(), BuildFailure> {
    let what = "send the result to the client";
    let (packets, outgoing) = mpsc::channel(QUEUE);
    let (requested, requests) = mpsc::channel(REQUESTS);
    let from = from.to_owned();
    let sending = TransferPool::BuildOut
        .spawn(move || FileSender { packets, files: BTreeMap::new(), seen: BTreeMap::new() }.run(&from, requests));
    let opened = session.stream(FILE_SEND, output(number), ReceiverStream::new(outgoing)).await;
    let received = match opened {
        Ok(replies) => pass_requests(replies, requested).await,
        Err(e) => Err(e),
    };
    // An error of the disk is the cause of an error on the connection.
    match sending.await {
        Ok(Ok(())) => received.map_err(|e| of_client(what, &e)),
        Ok(Err(e)) if e.kind() != io::ErrorKind::BrokenPipe => Err(failure(what, &e.to_string())),
        Ok(Err(e)) => Err(received.err().map_or_else(|| failure(what, &e.to_string()), |e| of_client(what, &e))),
        Err(e) => Err(failure(what, &e.to_string())),
    }
}

/// Forwards the client's requests until it has received all files.
async fn pass_requests(mut replies: Streaming<Packet>, requested: mpsc::Sender<u32>) -> Result<(), Status> {
    let mut requested = Some(requested);
    while let Some(packet) = replies.message().await? {
        match packet.kind {
            // An error means that the disk has failed; the caller reports that.
            Packet::REQUEST => match &requested {
                Some(requested) if requested.send(packet.id).await.is_ok() => {}
                _ => return Ok(()),
            },
            // The sender confirms the end when this channel closes.
            Packet::END => requested = None,
            kind => return Err(Status::unknown(reason(kind, &packet.data))),
        }
    }
    Ok(())
}

/// Returns the paths in a directory, in the order of their names.
fn entries(directory: &Path) -> io::Result<std::vec::IntoIter<PathBuf>> {
    let mut entries: Vec<PathBuf> = directory.read_dir()?.map(|e| e.map(|e| e.path())).collect::<io::Result<_>>()?;
    entries.sort_by(|a, b| a.as_os_str().as_bytes().cmp(b.as_os_str().as_bytes()));
    Ok(entries.into_iter())
}

/// Lists files and sends their contents, on a separate thread.
struct FileSender {
    packets: mpsc::Sender<Packet>,
    /// Files whose contents the client may request, by position in the listing.
    files: BTreeMap<u32, PathBuf>,
    /// Paths of files with several names, by device and inode.
    seen: BTreeMap<(u64, u64), Vec<u8>>,
}

impl FileSender {
    fn run(mut self, from: &Path, mut requests: mpsc::Receiver<u32>) -> io::Result<()> {
        self.list(from)?;
        self.send(Packet::default())?;
        while let Some(id) = requests.blocking_recv() {
            let path = self.files.remove(&id).ok_or_else(|| io::Error::other(format!("the client requested file {id}")))?;
            self.contents(id, &path)?;
        }
        self.send(Packet { kind: Packet::END, ..Packet::default() })
    }

    fn send(&self, packet: Packet) -> io::Result<()> {
        self.packets.blocking_send(packet).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    /// Lists a directory, each subdirectory before its contents and all names in order, as the client requires. The tree can be deep,
    /// so this does not recurse.
    fn list(&mut self, directory: &Path) -> io::Result<()> {
        let mut position = 0;
        let mut levels = vec![(entries(directory)?, Vec::<u8>::new())];
        while let Some((left, parent)) = levels.last_mut() {
            let Some(path) = left.next() else {
                levels.pop();
                continue;
            };
            let last = path.file_name().unwrap_or_default().as_bytes();
            let name = if parent.is_empty() { last.to_vec() } else { [parent.as_slice(), b"/", last].concat() };
            let metadata = path.symlink_metadata()?;
            // Sockets are useless without the process that listens.
            if metadata.file_type().is_socket() {
                continue;
            }
            let mut stat = FileStat {
                path: name.clone(),
                mode: mode::from_kernel(metadata.mode()),
                uid: metadata.uid(),
                gid: metadata.gid(),
                modified: metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec()),
                ..FileStat::default()
            };
            if metadata.is_symlink() {
                stat.link = path.read_link()?.into_os_string().into_vec();
            } else if metadata.is_file() {
                let key = (metadata.dev(), metadata.ino());
                match self.seen.get(&key) {
                    Some(first) if metadata.nlink() > 1 => stat.link.clone_from(first),
                    _ => {
                        stat.size = i64::try_from(metadata.len()).unwrap_or(i64::MAX);
                        self.files.insert(position, path.clone());
                        if metadata.nlink() > 1 {
                            self.seen.insert(key, name.clone());
                        }
                    }
                }
            } else if !metadata.is_dir() {
                (stat.device_major, stat.device_minor) = (major(metadata.rdev()).into(), minor(metadata.rdev()).into());
            }
            self.send(Packet { stat: Some(stat), ..Packet::default() })?;
            position += 1;
            if metadata.is_dir() {
                levels.push((entries(&path)?, name));
            }
        }
        Ok(())
    }

    fn contents(&self, id: u32, path: &Path) -> io::Result<()> {
        let mut file = File::open(path)?;
        loop {
            let mut data = vec![0; CHUNK];
            let count = file.read(&mut data)?;
            data.truncate(count);
            self.send(Packet { kind: Packet::DATA, id, data, ..Packet::default() })?;
            // An empty chunk ends the file.
            if count == 0 {
                return Ok(());
            }
        }
    }
}

/// Sends the files of a directory as an archive.
pub(crate) async fn send_archive(session: &ClientSession, from: &Path, number: usize) -> Result<(), BuildFailure> {
    let from = from.to_owned();
    send_bytes(session, number, move |out| skep_archive::pack_all(&skep_archive::open_root(&from)?, out)).await
}

/// Sends the content of a file.
pub(crate) async fn send_file(session: &ClientSession, from: &Path, number: usize) -> Result<(), BuildFailure> {
    let from = from.to_owned();
    send_bytes(session, number, move |mut out| io::copy(&mut File::open(from)?, &mut out).and_then(|_| out.flush())).await
}

async fn send_bytes(
    session: &ClientSession,
    number: usize,
    write: impl FnOnce(BufWriter<ChunkWriter>) -> io::Result<()> + Send + 'static,
) -> Result<(), BuildFailure> {
    let what = "send the archive to the client";
    let (chunks, outgoing) = mpsc::channel(QUEUE);
    // The client treats the end of the stream as the end of the archive, so keep the stream open if packing fails.
    let mut keep_open = Some(chunks.clone());
    let packing = TransferPool::BuildOut.spawn(move || write(BufWriter::with_capacity(CHUNK, ChunkWriter(chunks))));
    let finish = async {
        match packing.await {
            Ok(Ok(())) => {
                drop(keep_open.take());
                Ok(())
            }
            // The client has closed the stream. The error that it reports contains the reason.
            Ok(Err(e)) if e.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            Ok(Err(e)) => Err(failure(what, &e.to_string())),
            Err(e) => Err(failure(what, &e.to_string())),
        }
    };
    let receive = async {
        let opened = session.stream(FILE_SEND, output(number), ReceiverStream::new(outgoing)).await;
        let mut replies: Streaming<BytesMessage> = opened.map_err(|e| of_client(what, &e))?;
        while replies.message().await.map_err(|e| of_client(what, &e))?.is_some() {}
        Ok::<_, BuildFailure>(())
    };
    tokio::try_join!(finish, receive).map(|_| ())
}

/// Writes into the messages of a stream.
struct ChunkWriter(mpsc::Sender<BytesMessage>);

impl Write for ChunkWriter {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let message = BytesMessage { data: data.to_vec() };
        self.0.blocking_send(message).map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_listed_in_order_and_sent_on_request() {
        let root = std::env::temp_dir().join(format!("skep-buildkit-{}-send", std::process::id()));
        std::fs::create_dir_all(root.join("a")).unwrap();
        std::fs::write(root.join("a.txt"), "text").unwrap();
        std::fs::write(root.join("a/b"), "inner").unwrap();
        std::fs::hard_link(root.join("a/b"), root.join("z")).unwrap();
        std::os::unix::fs::symlink("a/b", root.join("l")).unwrap();
        let (packets, mut sent) = mpsc::channel(64);
        let (requested, requests) = mpsc::channel(4);
        requested.blocking_send(2).unwrap();
        drop(requested);
        FileSender { packets, files: BTreeMap::new(), seen: BTreeMap::new() }.run(&root, requests).unwrap();
        let mut all = Vec::new();
        while let Some(packet) = sent.blocking_recv() {
            all.push(packet);
        }
        let names: Vec<_> =
            all.iter().filter_map(|p| p.stat.as_ref()).map(|s| (s.path.as_slice(), s.link.as_slice())).collect();
        let expected = [("a", ""), ("a/b", ""), ("a.txt", ""), ("l", "a/b"), ("z", "a/b")];
        assert_eq!(names, expected.map(|(path, link)| (path.as_bytes(), link.as_bytes())));
        let data: Vec<_> = all.iter().filter(|p| p.kind == Packet::DATA).map(|p| (p.id, p.data.as_slice())).collect();
        assert_eq!(data, [(2, b"text".as_slice()), (2, b"".as_slice())]);
        assert_eq!(all.last().unwrap().kind, Packet::END);
        std::fs::remove_dir_all(root).unwrap();
    }
}
