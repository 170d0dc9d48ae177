//! Messages between the daemon and the process of the entry, on a Unix socket that only root can open. Each message is
//! MessagePack after its length in four bytes. Listening sockets are attached to the first byte.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, recvmsg,
    sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use skep_types::dataplane::{DataPlane, SharedPart};
use skep_types::edits::PlaneEdits;
use skep_types::entry::EntryView;
use skep_types::file::Bytes;
use skep_types::metrics::ResponseCounts;
use skep_types::{FileId, ServiceId};
use tokio::io::Interest;
use tokio::net::UnixStream;

use crate::ports::PortErrors;
use crate::requests::RequestRecord;

/// Max size of a message in bytes. 10,000 host names with their certificates need about 50 MB.
const MAX_MESSAGE: usize = 256 << 20;
/// Max sockets with a message: those of the two ports.
const MAX_SOCKETS: usize = 2;
/// Length of the number before each message.
const HEAD: usize = 4;
/// Max bytes that are read at once.
const PIECE: usize = 64 << 10;

/// Message from the daemon.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Replaces the configuration.
    Apply(Box<Update>),
    /// Ends the process after its current requests. The ports are free at once. Until the end, the process follows its configuration,
    /// because its last requests may need another task.
    Stop,
    /// Gives the process the listening sockets of these ports, in the order of the attached sockets.
    Listen(Vec<u16>),
    /// Another process replaces this one. From now on, the end of the connection has the effect of [`Command::Stop`].
    Retire,
    /// Changes the last configuration from this connection. Requires the same [`Status::edits_format`].
    Edit(Box<Edit>),
}

/// The differences between two configurations.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Edit {
    number: u64,
    edits: PlaneEdits,
    digest: u64,
    files: Vec<(FileId, Bytes)>,
}

fn plane_of(view: &EntryView) -> DataPlane {
    DataPlane { entry: Some(SharedPart::new(view.clone())), ..DataPlane::default() }
}

impl Edit {
    pub(crate) fn new(base: &EntryView, update: Update) -> Self {
        let new = plane_of(&update.view);
        Self {
            number: update.number,
            edits: PlaneEdits::between(&plane_of(base), &new),
            digest: new.digest(),
            files: update.files,
        }
    }

    /// Returns the complete configuration, or `None` if the sender had another base.
    pub(crate) fn apply(self, base: &EntryView) -> Option<Update> {
        let view = self.edits.apply(&plane_of(base), self.digest)?.entry?;
        Some(Update { number: self.number, view: EntryView::clone(&view), files: self.files })
    }
}

/// A complete configuration, except for files that the process already has.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Update {
    /// Number for the confirmation.
    pub(crate) number: u64,
    /// Routes, certificates and answers. The addresses of the tasks are those that this host can reach.
    pub(crate) view: EntryView,
    /// New files that the view names.
    pub(crate) files: Vec<(FileId, Bytes)>,
}

/// State of the process. It is sent to the daemon when it connects, and after each change.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    /// Release that the process runs.
    pub(crate) version: String,
    /// Number of the last configuration from this connection. 0 if there was none.
    pub(crate) applied: u64,
    /// Files that the process has.
    pub(crate) files: Vec<FileId>,
    /// Files that cannot be used, with the reason.
    pub(crate) rejected: Vec<String>,
    /// Ports on which the process cannot listen, with the reason.
    pub(crate) ports: PortErrors,
    /// Requests since the last message. The first message contains all that the process has.
    pub(crate) requests: Vec<RequestRecord>,
    /// Ports whose listening sockets are attached to this message. They are sent once on each connection, and again when they change.
    pub(crate) sockets: Vec<u16>,
    /// The process accepts no more connections.
    pub(crate) is_stopping: bool,
    /// Services without tasks for which requests wait.
    pub(crate) requested: Vec<ServiceId>,
    /// Numbers of responses since the process started.
    pub(crate) responses: ResponseCounts,
    /// The [`skep_types::edits::EDITS_FORMAT`] of the process. 0 for one of 0.1.0, which holds the ports until it is replaced.
    #[serde(default)]
    pub(crate) edits_format: u32,
    /// `files` and `responses` are left out, and their last values still apply. Only a daemon that has sent edits gets such messages.
    #[serde(default)]
    pub(crate) is_brief: bool,
}

/// Writes the first of these bytes, together with the sockets. Returns the number of written bytes.
fn write(stream: &UnixStream, bytes: &[u8], sockets: &[BorrowedFd<'_>]) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_SOCKETS))];
    let mut attached = SendAncillaryBuffer::new(&mut space);
    if !sockets.is_empty() && !attached.push(SendAncillaryMessage::ScmRights(sockets)) {
        return Err(io::Error::other("too many sockets for a message"));
    }
    Ok(sendmsg(stream, &[IoSlice::new(bytes)], &mut attached, SendFlags::NOSIGNAL)?)
}

/// Reads up to `most` available bytes, and attached sockets.
fn read(stream: &UnixStream, most: usize, sockets: &mut Vec<OwnedFd>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; most];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_SOCKETS))];
    let mut attached = RecvAncillaryBuffer::new(&mut space);
    let received = recvmsg(stream, &mut [IoSliceMut::new(&mut bytes)], &mut attached, RecvFlags::CMSG_CLOEXEC)?;
    for message in attached.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            sockets.extend(received);
        }
    }
    bytes.truncate(received.bytes);
    if bytes.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(bytes) }
}

/// Sends a message with up to two sockets. Cancelling it makes the connection unusable.
pub(crate) async fn send<T: Serialize>(stream: &UnixStream, message: &T, mut sockets: &[BorrowedFd<'_>]) -> io::Result<()> {
    let body = skep_msgpack::to_vec(message).map_err(io::Error::other)?;
    let length = u32::try_from(body.len()).ok().filter(|_| body.len() <= MAX_MESSAGE);
    let length = length.ok_or_else(|| io::Error::other("the configuration of the entry is too large"))?;
    for part in [&length.to_le_bytes()[..], &body] {
        let mut left = part;
        while !left.is_empty() {
            let written = stream.async_io(Interest::WRITABLE, || write(stream, left, sockets)).await?;
            left = left.get(written..).unwrap_or_default();
            sockets = &[];
        }
    }
    Ok(())
}

/// The part of a message that has arrived.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    bytes: Vec<u8>,
    sockets: Vec<OwnedFd>,
}

impl Inbox {
    /// Returns the length of the message with its head. Until the head is complete, it is the length of the head.
    fn length(&self) -> io::Result<usize> {
        let Some(length) = self.bytes.first_chunk::<HEAD>() else { return Ok(HEAD) };
        match usize::try_from(u32::from_le_bytes(*length)) {
            Ok(length) if length <= MAX_MESSAGE => Ok(HEAD + length),
            _ => Err(io::Error::other(format!("received a message of more than {MAX_MESSAGE} bytes"))),
        }
    }

    /// Receives a message with its sockets. It can be cancelled, and continues with the next call.
    pub(crate) async fn receive<T: DeserializeOwned>(&mut self, stream: &UnixStream) -> io::Result<(T, Vec<OwnedFd>)> {
        loop {
            // Never reads a part of the next message, which can have other sockets. The memory grows with the received bytes, not with
            // the announced length.
            let left = self.length()?.saturating_sub(self.bytes.len());
            if left == 0 && self.bytes.len() >= HEAD {
                let body = std::mem::take(&mut self.bytes);
                let message = skep_msgpack::from_slice(&body[HEAD..]).map_err(io::Error::other)?;
                return Ok((message, std::mem::take(&mut self.sockets)));
            }
            let sockets = &mut self.sockets;
            let piece = stream.async_io(Interest::READABLE, || read(stream, left.min(PIECE), sockets)).await?;
            self.bytes.extend(piece);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;

    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn messages_keep_their_content_and_sockets() {
        let (one, two) = UnixStream::pair().unwrap();
        let files = vec![(FileId(7), Bytes::from(vec![7; 1 << 20]))];
        let update = Update { number: 3, view: EntryView::default(), files: files.clone() };
        let sent = tokio::spawn(async move {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            send(&one, &Command::Listen(vec![80]), &[listener.as_fd()]).await.unwrap();
            send(&one, &Command::Apply(Box::new(update)), &[]).await.unwrap();
            listener.local_addr().unwrap()
        });
        let mut inbox = Inbox::default();
        let (Command::Listen(ports), mut sockets) = inbox.receive(&two).await.unwrap() else { panic!("another message") };
        let (Command::Apply(received), none) = inbox.receive(&two).await.unwrap() else { panic!("another message") };
        assert_eq!((received.number, received.files, ports), (3, files, vec![80]));
        let listener = std::net::TcpListener::from(sockets.pop().unwrap());
        assert_eq!(listener.local_addr().unwrap(), sent.await.unwrap());
        assert!(sockets.is_empty() && none.is_empty());
    }

    #[tokio::test]
    async fn damaged_messages_are_rejected() {
        for bytes in [&b"\xff\xff\xff\xff"[..], b"\x05\0\0\0ab", b"\x01\0\0\0\xc1", b"\x01"] {
            let (mut one, two) = UnixStream::pair().unwrap();
            one.write_all(bytes).await.unwrap();
            drop(one);
            assert!(Inbox::default().receive::<Status>(&two).await.is_err(), "{bytes:?}");
        }
    }
}
