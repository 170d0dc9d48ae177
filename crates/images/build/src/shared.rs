//! The shared parts of all builds of a daemon: the host, the limit of parallel steps, and turns for equal steps.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_dockerfile::Graph;
use skep_host_api::reach::FileSelection;
use skep_image::ImageLayer;
use skep_types::Time;
use skep_types::sync::lock;
use tokio::sync::{OwnedMutexGuard, Semaphore, watch};

use crate::caches::Caches;
use crate::collect::PruneRule;
use crate::key::KeyBuilder;
use crate::order::BuildFailure;
use crate::report::Numbers;
use crate::scratch::Scratches;
use crate::workshop::{ReadTree, SelectionDigest, Workshop};

/// Steps that may always run at the same time, because many of them wait for downloads.
const MIN_PARALLEL: usize = 4;
/// Max number of fingerprints that are remembered, about 200 bytes each. Builds have a few dozen `COPY` instructions.
const MAX_FINGERPRINTS: usize = 10_000;
/// Max number of images without layers whose time is remembered, about 100 bytes each.
const MAX_TIMES: usize = 1_000;
/// Time for killed programs to end when the daemon stops.
const CLOSE_LIMIT: Duration = Duration::from_secs(5);

/// Error text for builds that the daemon ends.
const CLOSING: &str = "the build was cancelled, because the daemon stops";

/// A lock for each name that is in use.
#[derive(Debug, Default)]
struct Turns(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>);

impl Turns {
    async fn wait(&self, name: &str) -> OwnedMutexGuard<()> {
        let turn = {
            // The map is consistent even after a panic.
            let mut turns = lock(&self.0);
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
            Arc::clone(turns.entry(name.to_owned()).or_default())
        };
        turn.lock_owned().await
    }
}

/// The time of an image without layers of its own.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PlanTime {
    pub(crate) time: Time,
    /// The time comes from an earlier build.
    pub(crate) is_repeated: bool,
    /// The time comes from a build that had to produce a new image.
    pub(crate) is_renewed: bool,
}

/// State of all builds.
pub(crate) struct BuilderState {
    pub(crate) workshop: Arc<Workshop>,
    pub(crate) scratches: Scratches,
    pub(crate) caches: Caches,
    pub(crate) numbers: Numbers,
    /// Permits for steps that use the CPU or the disk.
    pub(crate) slots: Semaphore,
    turns: Turns,
    /// Digests of selected files in layers, which never change.
    fingerprints: Mutex<BTreeMap<String, String>>,
    /// Times at which images were planned first, by a digest of their configuration.
    times: Mutex<BTreeMap<String, PlanTime>>,
    /// Rules for the removal of old results. `None` chooses them by the size of the disk.
    pub(crate) rules: Option<Vec<PruneRule>>,
    /// Held while the rules are applied.
    pub(crate) tidying: tokio::sync::Mutex<()>,
    /// Directory for all files of builds.
    pub(crate) root: PathBuf,
    /// Number of running programs, and whether the daemon stops.
    running: watch::Sender<(usize, bool)>,
}

impl BuilderState {
    pub(crate) fn open(workshop: Arc<Workshop>, root: PathBuf, rules: Option<Vec<PruneRule>>) -> std::io::Result<Self> {
        let parallel = std::thread::available_parallelism().map_or(MIN_PARALLEL, |n| n.get().max(MIN_PARALLEL));
        Ok(Self {
            workshop,
            scratches: Scratches::open(root.join("run"))?,
            caches: Caches::open(root.join("caches"))?,
            numbers: Numbers::default(),
            slots: Semaphore::new(parallel),
            turns: Turns::default(),
            fingerprints: Mutex::default(),
            times: Mutex::default(),
            rules,
            tidying: tokio::sync::Mutex::default(),
            root,
            running: watch::Sender::new((0, false)),
        })
    }

    /// Waits until no other build is doing the same work. Its result is then usually available.
    pub(crate) async fn turn(&self, work: &str) -> OwnedMutexGuard<()> {
        self.turns.wait(work).await
    }

    /// Returns a digest for each list of files.
    pub(crate) async fn fingerprints(
        &self,
        tree: &ReadTree,
        lists: &[Vec<FileSelection>],
    ) -> Result<Vec<SelectionDigest>, BuildFailure> {
        // Reading files uses the disk, and each call has a process of its own.
        let _slot = self.slots.acquire().await;
        let scratch = self.scratches.make()?;
        self.workshop.fingerprints(tree, lists, scratch.path().to_owned()).await
    }

    /// Returns a digest of files in layers, which never change.
    pub(crate) async fn fingerprint(&self, layers: Vec<ImageLayer>, selections: Vec<FileSelection>) -> SelectionDigest {
        let mut key = KeyBuilder::new(format!("{selections:?}").as_bytes());
        key.layers(&layers);
        let name = key.hex();
        // The map is consistent even after a panic.
        let known = || lock(&self.fingerprints);
        if let Some(found) = known().get(&name) {
            return Ok(found.clone());
        }
        let found = self.fingerprints(&ReadTree::Layers(layers), &[selections]).await?;
        let found =
            found.into_iter().next().unwrap_or_else(|| Err(BuildFailure::new("the digest of a layer's files is missing")))?;
        let mut known = known();
        if known.len() >= MAX_FINGERPRINTS {
            known.clear();
        }
        known.insert(name, found.clone());
        Ok(found)
    }

    /// Returns the time at which an equal image was planned first, so that an image without layers keeps its ID. `renews` forgets
    /// the earlier builds.
    pub(crate) fn first_time(&self, graph: &Graph, now: Time, renews: bool) -> PlanTime {
        let Graph { config, history, platform, author, .. } = graph;
        let mut key = KeyBuilder::new(format!("{:?}", (config, history, platform, author, graph.is_classic())).as_bytes());
        if graph.is_classic() {
            graph.steps.iter().for_each(|step| key.add(&step.recipe));
        }
        let key = key.hex();
        // The map is consistent even after a panic.
        let mut times = lock(&self.times);
        if times.len() >= MAX_TIMES && !times.contains_key(&key) {
            times.clear();
        }
        if renews {
            times.remove(&key);
        }
        let first = PlanTime { time: now, is_repeated: false, is_renewed: renews };
        *times.entry(key).and_modify(|known| known.is_repeated = true).or_insert(first)
    }

    /// Counts a running program until the returned value is dropped.
    pub(crate) fn count(self: &Arc<Self>) -> RunningProgram {
        self.running.send_modify(|(count, _)| *count += 1);
        RunningProgram(Arc::clone(self))
    }

    /// Completes when the daemon stops.
    pub(crate) async fn closing(&self) -> BuildFailure {
        // The sender exists as long as this value.
        let _ = self.running.subscribe().wait_for(|(_, closing)| *closing).await;
        BuildFailure::new(CLOSING)
    }

    /// Cancels all builds, and waits until their programs have ended.
    pub(crate) async fn close(&self) {
        self.running.send_modify(|(_, closing)| *closing = true);
        let mut running = self.running.subscribe();
        let ended = running.wait_for(|(count, _)| *count == 0);
        // The next daemon kills what is left.
        let _ = tokio::time::timeout(CLOSE_LIMIT, ended).await;
    }
}

/// A running program.
pub(crate) struct RunningProgram(Arc<BuilderState>);

impl Drop for RunningProgram {
    fn drop(&mut self) {
        self.0.running.send_modify(|(count, _)| *count -= 1);
    }
}
