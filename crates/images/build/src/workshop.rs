//! Images, containers and files of the host, as builds use them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::Value;
use skep_archive::{open_root, read_in};
use skep_dockerfile::{BaseImage, BaseReference, Mode, Pattern, Platform, RunConfig};
use skep_engine_api::{BuildEngine, CacheKind, CacheRecord, EventPublisher, StepEnd, StepProgram};
use skep_host_api::reach::{CopyWork, FileSelection, ReachOutcome, ReachRequest, ReachWork, Root};
use skep_image::{CachedResult, ImageBundle, ImageError, ImageLayer, ImageParts, ImageStore, RemoteFile};
use skep_types::host::{Progress, RegistryAuth};
use skep_types::reference::Reference;
use tokio::sync::{mpsc, oneshot};

use crate::order::BuildFailure;

/// Max size of a Dockerfile or `.dockerignore`.
const MAX_READ: usize = 16 << 20;

/// An image of the host.
#[derive(Debug, Clone, Default)]
pub(crate) struct LocalImage {
    /// Data for planning.
    pub(crate) base: BaseImage,
    /// Complete configuration as JSON.
    pub(crate) config: Vec<u8>,
    /// Layers, bottom first.
    pub(crate) layers: Vec<ImageLayer>,
    /// Digest under which its registry has it, or else that of its manifest.
    pub(crate) digest: String,
}

/// Files that a build reads.
#[derive(Debug, Clone)]
pub(crate) enum ReadTree {
    /// Layers of images and steps, bottom first.
    Layers(Vec<ImageLayer>),
    /// A directory of the build. Its symlinks may lead anywhere.
    Directory(PathBuf),
}

/// Files that a build writes.
#[derive(Debug, Clone)]
pub(crate) enum WriteTarget {
    /// A new layer. It is in the subdirectory `upper` of `dir`.
    Layer {
        /// Layers below the new one, bottom first.
        below: Vec<ImageLayer>,
        /// Directory for the new layer and its mount.
        dir: PathBuf,
    },
    /// A directory of the build.
    Directory(PathBuf),
}

/// Files to copy.
#[derive(Debug, Clone, Default)]
pub(crate) struct CopyJob {
    /// The files, in the order of the instruction.
    pub(crate) sources: Vec<(ReadTree, FileSelection)>,
    /// Absolute target. A slash at the end means a directory.
    pub(crate) target: String,
    /// `user[:group]` by name or number; empty keeps the owners.
    pub(crate) owner: String,
    /// New permissions; `None` keeps them.
    pub(crate) mode: Option<Mode>,
}

/// Digest of selected files as hexadecimal digits, or why there is none.
pub(crate) type SelectionDigest = Result<String, BuildFailure>;

/// Selects a single path, whose characters all stand for themselves. An empty path is the root.
pub(crate) fn exact(path: &str) -> FileSelection {
    FileSelection { pattern: Pattern::literal(path), ..FileSelection::default() }
}

/// The images and the container engine of the host.
pub(crate) struct Workshop {
    pub(crate) store: Arc<ImageStore>,
    pub(crate) engine: Arc<dyn BuildEngine>,
    pub(crate) events: Arc<dyn EventPublisher>,
}

/// Runs an operation of the image store on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ImageError> + Send + 'static,
) -> Result<T, BuildFailure> {
    let done = tokio::task::spawn_blocking(work).await;
    Ok(done.map_err(|e| BuildFailure::new(format!("use the image store: {e}")))??)
}

fn create(dir: &Path) -> Result<(), BuildFailure> {
    std::fs::create_dir_all(dir).map_err(|e| BuildFailure::new(format!("create {}: {e}", dir.display())))
}

/// Reads the configuration of an image.
fn base_image(base: &BaseReference, id: String, config: &[u8]) -> Result<BaseImage, BuildFailure> {
    let parsed: Value = serde_json::from_slice(config)
        .map_err(|e| BuildFailure::new(format!("read the configuration of the image {}: {e}", base.reference)))?;
    let text = |key: &str| parsed[key].as_str().unwrap_or_default().to_owned();
    let settings: Option<RunConfig> = serde_json::from_value(parsed["config"].clone())
        .map_err(|e| BuildFailure::new(format!("read the settings of the image {}: {e}", base.reference)))?;
    let platform = Platform { os: text("os"), architecture: text("architecture"), variant: text("variant") };
    Ok(BaseImage { id, platform, config: settings.unwrap_or_default() })
}

/// Returns the content of a file in a directory of the build, or `None` if it does not exist.
pub(crate) async fn read(dir: PathBuf, path: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
    let name = PathBuf::from(path);
    let read = tokio::task::spawn_blocking(move || read_in(open_root(&dir)?, &name, MAX_READ)).await;
    let read = read.unwrap_or_else(|e| Err(std::io::Error::other(e)));
    read.map_err(|e| BuildFailure::invalid(format!("read {path} of the build context: {e}")))
}

impl Workshop {
    /// Returns the directories of layers for overlayfs, topmost first. `dir` is for an empty directory if there is no layer.
    pub(crate) fn lower(&self, layers: &[ImageLayer], dir: &Path) -> Result<Vec<PathBuf>, BuildFailure> {
        let mut lower: Vec<PathBuf> = Vec::new();
        for layer in layers.iter().rev() {
            let path = self.store.layer_dir(layer);
            // Overlayfs rejects duplicates, and the upper one hides the lower one.
            if !lower.contains(&path) {
                lower.push(path);
            }
        }
        if lower.is_empty() {
            let empty = dir.join("empty");
            create(&empty)?;
            lower.push(empty);
        }
        Ok(lower)
    }

    /// Returns how the helper finds the files of a tree. `dir` is an empty directory for mounting them.
    fn root(&self, tree: &ReadTree, dir: PathBuf) -> Result<Root, BuildFailure> {
        match tree {
            ReadTree::Directory(path) => Ok(Root::Layer { lower: Vec::new(), upper: path.clone() }),
            ReadTree::Layers(layers) => {
                create(&dir)?;
                Ok(Root::Layers { lower: self.lower(layers, &dir)?, dir })
            }
        }
    }

    fn target(&self, target: WriteTarget) -> Result<Root, BuildFailure> {
        match target {
            WriteTarget::Directory(path) => Ok(Root::Layer { lower: Vec::new(), upper: path }),
            WriteTarget::Layer { below, dir } => Ok(Root::Stopped {
                lower: self.lower(&below, &dir)?,
                upper: dir.join("upper"),
                work: dir.join("work"),
                rootfs: dir.join("rootfs"),
                mounts: Vec::new(),
                filesystems: Vec::new(),
                trees: Vec::new(),
                parts: Vec::new(),
                readonly: false,
                directory: "/".to_owned(),
            }),
        }
    }

    /// Performs an operation on files, and converts a refusal to a failure.
    async fn reach(&self, root: Root, work: ReachWork) -> Result<ReachOutcome, BuildFailure> {
        match self.engine.reach(ReachRequest { root, work }).await.map_err(|e| BuildFailure::new(e.message))? {
            ReachOutcome::Refused { message, .. } => Err(BuildFailure::new(message)),
            outcome => Ok(outcome),
        }
    }

    /// Returns an image of this host, or `None` if it does not exist or is made for another platform. An empty platform means any.
    pub(crate) async fn image(&self, base: &BaseReference) -> Result<Option<LocalImage>, BuildFailure> {
        let found = if base.platform.os.is_empty() {
            self.store.get(&base.reference)
        } else {
            self.store.get_for(&base.reference, &base.platform)
        };
        let info = match found {
            Ok(info) => info,
            Err(e) if e.status() == 404 => return Ok(None),
            Err(e) => return Err(e.into()),
        };
        let (store, id) = (Arc::clone(&self.store), info.id.clone());
        let (layers, config) = blocking(move || Ok((store.layers_of(&id)?, store.config_of(&id)?))).await?;
        let digest = Reference::parse(&base.reference).ok().and_then(|name| {
            let prefix = format!("{}@", name.familiar_name());
            name.digest.or_else(|| info.repo_digests.iter().find_map(|known| known.strip_prefix(&prefix).map(str::to_owned)))
        });
        let digest = digest.unwrap_or(info.manifest.digest);
        Ok(Some(LocalImage { base: base_image(base, info.id, &config)?, config, layers, digest }))
    }

    /// Pulls an image, and returns its ID. The channel receives the progress; errors are returned by this function only.
    pub(crate) async fn pull(
        &self,
        base: &BaseReference,
        auth: RegistryAuth,
        progress: mpsc::Sender<Progress>,
    ) -> Result<String, BuildFailure> {
        let found = self.store.find(&base.reference, Some(&base.platform), &auth).await?;
        let pulled = self.store.pull_found(found.for_build(), &progress).await?;
        self.store.publish(&*self.events, "pull", &pulled.id, &base.reference);
        Ok(pulled.id)
    }

    /// Returns the settings of an image in its registry. Downloads no layers, and fails after a few seconds if the registry does not
    /// answer.
    pub(crate) async fn describe(&self, base: &BaseReference, auth: RegistryAuth) -> Result<BaseImage, BuildFailure> {
        let (id, config) = self.store.remote_config(&base.reference, Some(&base.platform), &auth).await?;
        base_image(base, id, &config)
    }

    /// Returns a digest for each list of files, which does not depend on their times. `dir` is an empty directory for mounts.
    pub(crate) async fn fingerprints(
        &self,
        tree: &ReadTree,
        lists: &[Vec<FileSelection>],
        dir: PathBuf,
    ) -> Result<Vec<SelectionDigest>, BuildFailure> {
        match self.reach(self.root(tree, dir)?, ReachWork::Fingerprints(lists.to_vec())).await? {
            ReachOutcome::Fingerprints(all) if all.len() == lists.len() => {
                Ok(all.into_iter().map(|digest| digest.map_err(|(_, why)| BuildFailure::new(why))).collect())
            }
            other => Err(BuildFailure::new(format!("compute digests of files: unexpected answer {other:?}"))),
        }
    }

    /// Copies files. `dir` is an empty directory for mounts.
    pub(crate) async fn copy(&self, job: CopyJob, target: WriteTarget, dir: PathBuf) -> Result<(), BuildFailure> {
        let mut sources = Vec::new();
        for (at, (tree, chosen)) in job.sources.iter().enumerate() {
            sources.push((self.root(tree, dir.join(at.to_string()))?, chosen.clone()));
        }
        let mode = job.mode.map(|mode| mode.to_string()).unwrap_or_default();
        let work = ReachWork::Copy(Box::new(CopyWork { sources, target: job.target, owner: job.owner, mode }));
        self.reach(self.target(target)?, work).await.map(drop)
    }

    /// Creates a directory and its parents if they are missing, owned by `user[:group]`.
    pub(crate) async fn make_dir(&self, path: &str, owner: &str, target: WriteTarget) -> Result<(), BuildFailure> {
        let work = ReachWork::MakeDir { path: path.to_owned(), owner: owner.to_owned() };
        self.reach(self.target(target)?, work).await.map(drop)
    }

    /// Returns the size in bytes of the files in a directory of the build.
    pub(crate) async fn size(&self, dir: PathBuf) -> u64 {
        match self.reach(Root::Layer { lower: Vec::new(), upper: dir }, ReachWork::Size).await {
            Ok(ReachOutcome::Size(size)) => size,
            // The directory is being removed.
            _ => 0,
        }
    }

    /// Runs a program; see [`BuildEngine::run`].
    pub(crate) async fn run(
        &self,
        program: StepProgram,
        output: mpsc::Sender<(bool, Vec<u8>)>,
        cancelled: oneshot::Receiver<()>,
    ) -> Result<StepEnd, BuildFailure> {
        self.engine.run(program, output, cancelled).await.map_err(|e| BuildFailure::new(e.message))
    }

    /// Makes a directory a layer. The directory belongs to the image store from now on.
    pub(crate) async fn keep(&self, upper: PathBuf) -> Result<ImageLayer, BuildFailure> {
        let store = Arc::clone(&self.store);
        blocking(move || store.keep_layer(&upper)).await
    }

    /// Creates an image with the given names, and returns its ID.
    pub(crate) async fn assemble(&self, image: ImageParts, names: Vec<String>) -> Result<String, BuildFailure> {
        let (store, tags) = (Arc::clone(&self.store), names.clone());
        let id = blocking(move || {
            let id = store.assemble(&image.config, &image.layers, &tags)?;
            store.forget_attestations(&id).map(|()| id)
        })
        .await?;
        self.announce(&id, &names);
        Ok(id)
    }

    /// Stores the images of an index under the same names.
    pub(crate) async fn keep_bundle(&self, bundle: Arc<ImageBundle>, names: Vec<String>) -> Result<(), BuildFailure> {
        let id = bundle.id().to_owned();
        let names = blocking(move || bundle.keep(&names).map(|()| names)).await?;
        self.announce(&id, &names);
        Ok(())
    }

    fn announce(&self, id: &str, names: &[String]) {
        self.store.publish(&*self.events, "create", id, id);
        names.iter().for_each(|name| self.store.publish(&*self.events, "tag", id, name));
    }

    /// Returns the cached result of a step.
    pub(crate) async fn cached(&self, key: &str) -> Option<ImageLayer> {
        let (store, key) = (Arc::clone(&self.store), key.to_owned());
        tokio::task::spawn_blocking(move || store.cache_get(&key)).await.ok().flatten()
    }

    /// Stores the result of a step.
    pub(crate) async fn remember(&self, key: &str, description: &str, layer: &ImageLayer) -> Result<(), BuildFailure> {
        let store = Arc::clone(&self.store);
        let key = key.to_owned();
        let description = description.to_owned();
        let layer = layer.clone();
        blocking(move || store.cache_put(&key, &description, &layer)).await
    }

    /// Makes sure that the times at which results were used outlast the daemon. Called after each build.
    pub(crate) async fn save_uses(&self) -> Result<(), BuildFailure> {
        let store = Arc::clone(&self.store);
        blocking(move || store.cache_save()).await
    }

    /// Returns all stored results.
    pub(crate) fn records(&self) -> Vec<CacheRecord> {
        let record = |result: CachedResult| CacheRecord {
            id: result.key,
            kind: CacheKind::Step,
            description: result.description,
            size: result.size,
            created: result.created,
            used: result.last_used,
            uses: result.uses,
            in_use: result.in_use,
            shared: result.shared,
        };
        self.store.cache_usage().into_iter().map(record).collect()
    }

    /// Removes stored results by their IDs. Results that a build uses are kept.
    pub(crate) async fn forget(&self, ids: Vec<String>) -> Result<(), BuildFailure> {
        if ids.is_empty() {
            return Ok(());
        }
        let store = Arc::clone(&self.store);
        blocking(move || store.cache_prune(0, &|result| ids.contains(&result.key))).await.map(drop)
    }

    /// Downloads a file.
    pub(crate) async fn download(&self, url: &str) -> Result<RemoteFile, BuildFailure> {
        Ok(self.store.remote_file(url).await?)
    }
}
