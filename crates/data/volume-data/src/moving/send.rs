//! The source of a move: sends the files of the volumes in passes.

use std::io::Write;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use skep_archive::pass::{TreeSender, block_size};
use skep_engine::Engine;
use skep_engine::error::{Code, EngineError, Result, conflict, internal};
use skep_engine::volumes::FilesPath;
use skep_engine_api::SwarmVolumes;
use skep_types::moving::{OrderState, PassGoal, PassHeader, VolumeReport};
use skep_types::sync::lock;
use skep_types::{MoveId, NodeId};
use tokio::time::Instant;

use super::{MAX_PASSES, blocking, is_short_enough, send_pass, users};

/// Part of the kernel's error for a full disk, here that of the target.
const FULL: &str = "No space left on device";

/// Progress of a move from this host.
struct Progress {
    /// The highest goal that was reached.
    reached: Option<PassGoal>,
    is_working: bool,
    /// Reported once. The next order tries again.
    failure: Option<EngineError>,
    /// Senders that know the copy of each volume.
    senders: Vec<Option<Arc<TreeSender>>>,
}

/// A move from this host.
pub(super) struct Outgoing {
    id: MoveId,
    pub(super) volumes: Vec<String>,
    pub(super) to: (NodeId, Ipv4Addr),
    /// Time of the last order.
    pub(super) ordered: Mutex<Instant>,
    /// Bytes that the current pass has sent.
    sent: Arc<AtomicU64>,
    is_stopped: Arc<AtomicBool>,
    progress: Mutex<Progress>,
}

impl Outgoing {
    pub(super) fn new(id: MoveId, volumes: Vec<String>, to: (NodeId, Ipv4Addr)) -> Self {
        let senders = vec![None; volumes.len()];
        let progress = Mutex::new(Progress { reached: None, is_working: false, failure: None, senders });
        let ordered = Mutex::new(Instant::now());
        Self { id, volumes, to, ordered, sent: Arc::default(), is_stopped: Arc::default(), progress }
    }

    /// Ends the current pass. The target can use what it has received.
    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// True until the current pass has ended.
    pub(super) fn is_busy(&self) -> bool {
        lock(&self.progress).is_working
    }

    /// Continues with what a cancelled move has sent.
    pub(super) fn adopt(&self, old: &Self) {
        let senders = lock(&old.progress).senders.clone();
        lock(&self.progress).senders = senders;
    }

    /// Works towards a goal in the background, and returns its state.
    pub(super) fn work(self: &Arc<Self>, engine: &Arc<Engine>, swarm: &Arc<dyn SwarmVolumes>, goal: PassGoal) -> VolumeReport {
        let mut progress = lock(&self.progress);
        let state = match progress.failure.take() {
            // More attempts would fill the disk again.
            Some(error) if error.message.contains(FULL) => OrderState::Impossible(error.message),
            Some(error) => OrderState::Failed(error.message),
            None if progress.reached >= Some(goal) => OrderState::Complete,
            None => {
                if !progress.is_working {
                    progress.is_working = true;
                    let outgoing = Arc::clone(self);
                    let engine = Arc::clone(engine);
                    let swarm = Arc::clone(swarm);
                    tokio::spawn(async move {
                        let result = outgoing.reach(&engine, &swarm, goal).await;
                        let mut progress = lock(&outgoing.progress);
                        progress.is_working = false;
                        match result {
                            Ok(()) => progress.reached = Some(goal),
                            Err(error) => progress.failure = Some(error),
                        }
                    });
                }
                OrderState::Working
            }
        };
        VolumeReport { state, sent: self.sent.load(Ordering::Relaxed), ..VolumeReport::default() }
    }

    async fn reach(&self, engine: &Arc<Engine>, swarm: &Arc<dyn SwarmVolumes>, goal: PassGoal) -> Result<()> {
        if goal == PassGoal::Last {
            for name in &self.volumes {
                let users = users(engine, name);
                if !users.is_empty() {
                    return Err(conflict(format!("the volume {name} is still in use by {}", users.join(", "))));
                }
            }
        }
        let mut last = u64::MAX;
        for _ in 0..MAX_PASSES {
            self.sent.store(0, Ordering::Relaxed);
            for index in 0..self.volumes.len() {
                self.pass(engine, swarm, index, goal == PassGoal::Last).await?;
            }
            let sent = self.sent.load(Ordering::Relaxed);
            if goal != PassGoal::Copy || is_short_enough(last, sent) {
                return Ok(());
            }
            last = sent;
        }
        Ok(())
    }

    /// Sends a pass over a volume. If the target has lost its copy, it gets all files again.
    async fn pass(&self, engine: &Arc<Engine>, swarm: &Arc<dyn SwarmVolumes>, index: usize, is_last: bool) -> Result<()> {
        let name = &self.volumes[index];
        engine.require_copyable(name)?;
        let volume = engine.volumes.get(name)?;
        let at = engine.volumes.files_of(&volume);
        let labels = if is_last { volume.labels } else { Default::default() };
        let known = lock(&self.progress).senders[index].clone();
        let mut sender = match known {
            Some(known) => known,
            None => begin(engine, at.clone(), name).await?,
        };
        let link = swarm.link(self.to)?;
        for _ in 0..2 {
            let header = PassHeader { id: self.id, volume: name.clone(), is_last, labels: labels.clone() };
            let (dir, is_stopped) = (at.clone(), Arc::clone(&self.is_stopped));
            let write =
                move |mut out: &mut dyn Write| sender.pass_until(&dir, &|| is_stopped.load(Ordering::Relaxed), &mut out);
            if let Some(next) = send_pass(&*link, header, Arc::clone(&self.sent), write).await? {
                lock(&self.progress).senders[index] = Some(Arc::new(next));
                return match self.is_stopped.load(Ordering::Relaxed) {
                    true => Err(conflict("the move has ended")),
                    false => engine.require_copyable(name),
                };
            }
            sender = begin(engine, at.clone(), name).await?;
        }
        Err(EngineError::new(Code::Unavailable, "the other node has lost its copy twice"))
    }
}

/// Returns a sender for a target without files.
async fn begin(engine: &Arc<Engine>, at: FilesPath, name: &str) -> Result<Arc<TreeSender>> {
    let engine = Arc::clone(engine);
    let operation = format!("measure volume {name}");
    let begin = move || {
        let size = skep_archive::size(&at).map_err(|e| internal(&operation, e))?;
        Ok(Arc::new(engine.watch_writes(TreeSender::new(block_size(size)), &at)))
    };
    blocking(begin).await
}
