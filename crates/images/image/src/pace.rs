//! Limits the rate at which layers leave this host, so that the services keep a part of its connection.

use std::io;
use std::num::NonZeroU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_types::sync::lock;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Time by which a late transfer may catch up. Timers are less precise than the time for a piece.
const SLACK: Duration = Duration::from_millis(20);

/// A rate that several transfers share.
#[derive(Debug)]
pub struct UploadLimit {
    bytes_per_second: NonZeroU64,
    /// Time at which all pieces until now are paid for.
    free: Mutex<Instant>,
}

impl UploadLimit {
    /// Lowest rate in bytes per second. Receivers give up after 30 s without a piece, and eight of them can take turns.
    pub const MIN: u64 = 1 << 20;

    /// Returns a limit that no transfer has used yet.
    #[must_use]
    pub fn new(bytes_per_second: NonZeroU64) -> Arc<Self> {
        Arc::new(Self { bytes_per_second, free: Mutex::new(Instant::now()) })
    }

    /// Returns the time at which a piece may be sent.
    fn reserve(&self, bytes: usize) -> Instant {
        let cost = Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / self.bytes_per_second);
        // The value is only replaced as a whole.
        let mut free = lock(&self.free);
        let now = Instant::now();
        let start = if *free + SLACK < now { now } else { *free };
        *free = start + cost;
        start
    }

    /// Passes pieces on at this rate.
    #[must_use]
    pub fn apply(self: Arc<Self>, mut pieces: mpsc::Receiver<io::Result<Vec<u8>>>) -> mpsc::Receiver<io::Result<Vec<u8>>> {
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Ok(room) = sender.reserve().await
                && let Some(piece) = pieces.recv().await
            {
                tokio::time::sleep_until(self.reserve(piece.as_ref().map_or(0, Vec::len))).await;
                room.send(piece);
            }
        });
        receiver
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn transfers_share_the_rate_and_save_nothing_while_idle() {
        let limit = UploadLimit::new(NonZeroU64::new(1000).unwrap());
        let transfer = async || {
            let (sender, pieces) = mpsc::channel(10);
            (0..10).for_each(|_| sender.try_send(Ok(vec![0; 500])).unwrap());
            drop(sender);
            let (mut paced, mut bytes) = (Arc::clone(&limit).apply(pieces), 0);
            while let Some(piece) = paced.recv().await {
                bytes += piece.unwrap().len();
            }
            bytes
        };
        tokio::time::advance(Duration::from_secs(60)).await;
        let begin = Instant::now();
        assert_eq!(tokio::join!(transfer(), transfer()), (5000, 5000));
        assert_eq!(begin.elapsed(), Duration::from_millis(9500), "the first of 20 pieces leaves at once");
    }
}
