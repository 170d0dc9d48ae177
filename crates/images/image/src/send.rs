//! Sends layers to other nodes of the swarm.

use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use skep_engine_api::Archive;
use skep_types::image::LayerRequest;
use tokio::sync::mpsc;

use crate::error::{ImageError, Result};
use crate::store::ImageStore;

/// Bytes that are sent at once. Larger pieces are no faster.
const PIECE: usize = 256 << 10;
/// Max pieces that wait for a slow receiver.
pub(crate) const WAITING: usize = 4;
/// Time after which a receiver that accepts no data loses its transfer, so that others can begin.
const PATIENCE: Duration = Duration::from_secs(30);

impl ImageStore {
    /// Returns the rest of a layer. The image is selected by its ID, or by the digest under which its registry has it.
    pub(crate) async fn send_layer(self: &Arc<Self>, request: LayerRequest) -> Result<Archive> {
        let id = self.index().with_digest(&request.image).cloned();
        let (lease, blob) = match id {
            Some(id) => {
                let (lease, _, image) = self.lease_image(&id)?;
                if !image.layers.iter().any(|layer| layer.blob == request.layer) {
                    return Err(ImageError::BlobUnknown(request.layer));
                }
                let file: Box<dyn Read + Send> = Box::new(self.blobs.open_at(&request.layer, request.offset)?);
                (Some(lease), file)
            }
            None => (None, self.growing_layer(&request).await?),
        };
        let (sender, receiver) = mpsc::channel(WAITING);
        tokio::spawn(async move {
            // An error means that the receiver has disconnected or is too slow. It continues with a new request.
            let _ = send(blob, &sender).await;
            drop(lease);
        });
        Ok(receiver)
    }
}

/// Reads a blob in blocking threads and sends its pieces.
pub(crate) async fn send(mut blob: Box<dyn Read + Send>, to: &mpsc::Sender<io::Result<Vec<u8>>>) -> io::Result<()> {
    loop {
        let read = move || {
            let mut piece = Vec::with_capacity(PIECE);
            let read = (&mut blob).take(PIECE as u64).read_to_end(&mut piece);
            (blob, read.map(|_| piece))
        };
        let (rest, piece) = tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?;
        blob = rest;
        let is_last = piece.is_err();
        if piece.as_ref().is_ok_and(Vec::is_empty) {
            return Ok(());
        }
        to.send_timeout(piece, PATIENCE).await.map_err(io::Error::other)?;
        if is_last {
            return Ok(());
        }
    }
}
