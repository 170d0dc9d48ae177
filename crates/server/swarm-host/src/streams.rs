//! Carries the streams of the engine's traits in calls. Each item is sent as `Some`, and the end as `None`, so a lost node never looks like
//! the end of a stream.

use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use skep_engine_api::{Archive, Result, Stdio, Upload};
use skep_types::control::ControlError;
use skep_types::file::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::StreamReader;

use crate::channel::{Receiver, Sender, encode};

/// Max items that wait for their reader. Then the sender waits.
const QUEUE: usize = 16;
/// Bytes that are sent at once, if that many are available.
pub(crate) const CHUNK: usize = 64 << 10;

/// A part of an archive, or the reason why the archive is incomplete.
type Piece = std::result::Result<Bytes, String>;

/// Standard input of a process.
#[derive(Serialize, Deserialize)]
enum Input {
    Data(Bytes),
    Close,
}

pub(crate) async fn send_items<T, W: Serialize>(
    to: &mut Sender,
    mut items: mpsc::Receiver<T>,
    convert: fn(T) -> W,
) -> Result<()> {
    while let Some(first) = to.while_open(items.recv()).await? {
        let mut bytes = encode(&Some(convert(first)))?;
        while bytes.len() < CHUNK
            && let Ok(item) = items.try_recv()
        {
            bytes.extend(encode(&Some(convert(item)))?);
        }
        to.send_encoded(bytes).await?;
    }
    to.send(None::<()>).await
}

/// Passes on items until their end, or until their reader has gone.
async fn pass_on<T, W: DeserializeOwned>(from: &mut Receiver, to: &mpsc::Sender<T>, convert: fn(W) -> T) -> Result<()> {
    loop {
        let item = tokio::select! {
            item = from.receive::<Option<W>>() => item?.map(convert),
            () = to.closed() => None,
        };
        let Some(item) = item else { return Ok(()) };
        if to.send(item).await.is_err() {
            return Ok(());
        }
    }
}

/// Returns the items of a stream. If it breaks, the last item is the result of `lost`.
pub(crate) fn receive_items<T: Send + 'static, W: DeserializeOwned + Send + 'static>(
    mut from: Receiver,
    convert: fn(W) -> T,
    lost: fn(ControlError) -> T,
) -> mpsc::Receiver<T> {
    let (sender, receiver) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        if let Err(error) = pass_on(&mut from, &sender, convert).await {
            // The reader may have gone.
            let _ = sender.send(lost(error)).await;
        }
    });
    receiver
}

pub(crate) async fn send_archive(to: &mut Sender, archive: Archive) -> Result<()> {
    send_items(to, archive, |piece| -> Piece { piece.map(Bytes::from).map_err(|error| error.to_string()) }).await
}

pub(crate) fn receive_archive(from: Receiver) -> Archive {
    receive_items(
        from,
        |piece: Piece| piece.map(|bytes| bytes.0.to_vec()).map_err(io::Error::other),
        |error| Err(io::Error::other(error)),
    )
}

pub(crate) async fn send_upload(to: &mut Sender, mut upload: impl AsyncRead + Unpin) -> Result<()> {
    let mut buffer = vec![0; CHUNK];
    loop {
        match to.while_open(upload.read(&mut buffer)).await? {
            Ok(0) => return to.send(None::<Piece>).await,
            Ok(length) => to.send(Some(Piece::Ok(Bytes(buffer[..length].into())))).await?,
            Err(error) => return to.send(Some(Piece::Err(error.to_string()))).await,
        }
    }
}

pub(crate) fn receive_upload(from: Receiver) -> Upload {
    Box::pin(StreamReader::new(ReceiverStream::new(receive_archive(from)).map(|piece| piece.map(io::Cursor::new))))
}

/// Carries the streams of a process on its node, until the output ends or the client leaves.
pub(crate) async fn serve_stdio(to: &mut Sender, mut from: Receiver, Stdio { input, output }: Stdio) -> Result<()> {
    tokio::spawn(async move {
        // The process may read no input. It is still received, so that the client does not block.
        while let Ok(Some(item)) = from.receive().await {
            let data = match item {
                Input::Data(bytes) => Some(bytes.0.to_vec()),
                Input::Close => None,
            };
            let _ = input.send(data).await;
        }
    });
    send_items(to, output, |(stderr, data)| (stderr, Bytes::from(data))).await
}

/// Returns the streams of a process on another node.
pub(crate) fn receive_stdio((mut to, from): (Sender, Receiver)) -> Stdio {
    let (input, typed) = mpsc::channel::<Option<Vec<u8>>>(QUEUE);
    tokio::spawn(
        async move { send_items(&mut to, typed, |data| data.map_or(Input::Close, |data| Input::Data(data.into()))).await },
    );
    let lost = |error| (true, format!("skep: {error}\r\n").into_bytes());
    Stdio { input, output: receive_items(from, |(stderr, data): (bool, Bytes)| (stderr, data.0.to_vec()), lost) }
}

/// Writes what the other side sends with [`send_upload`], and then closes this direction of the connection.
pub(crate) async fn write_upload(from: &mut Receiver, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    while let Some(piece) = from.receive::<Option<Piece>>().await.map_err(io::Error::other)? {
        to.write_all(&piece.map_err(io::Error::other)?.0).await?;
    }
    to.shutdown().await
}

/// Returns the result of `main`. `side` runs meanwhile, and may end earlier.
pub(crate) async fn beside<T>(main: impl Future<Output = T>, side: impl Future) -> T {
    let side = async {
        side.await;
        std::future::pending().await
    };
    tokio::select! {
        done = main => done,
        never = side => never,
    }
}
