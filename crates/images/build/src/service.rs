//! Offers the build engine to the API.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use skep_dockerfile::{BuildRequest, Fresh, ListedInstruction, NamedContext};
use skep_engine_api::{
    BuildEngine, BuildEvent, BuildInstruction, BuildOrder, BuildProgress, Builds, CacheFilter, CacheRecord, EventPublisher,
    Result, Upload,
};
use skep_image::{ImageStore, host_platform, parse_platform};
use skep_types::control::{Code, ControlError};
use skep_types::sync::lock;
use tokio::sync::{mpsc, oneshot};

use crate::builder::{Builder, PlannedBuild, random_id};
use crate::classic::{DOCKERFILE_FOLDER, UploadClient, unpack};
use crate::client::{BuildClient, FileSink};
use crate::collect::PruneRule;
use crate::order::{BuildFailure, BuildResultUse, Built, Order, Push};
use crate::outside::CacheOptions;

/// Max events that wait for the client. A client that does not read slows its own build down.
const QUEUE: usize = 256;
/// The first step, which does not belong to an instruction. Until it has ended, errors concern the Dockerfile.
const DEFINITION: &str = "[internal] load build definition";

/// The builds of this host.
#[derive(Debug)]
pub struct BuildService {
    builder: Arc<Builder>,
    /// Running builds that their clients can cancel by ID.
    running: Arc<Mutex<BTreeMap<String, oneshot::Sender<()>>>>,
}

/// A build, the names for its image, and its client.
pub type NewBuild = (Order, Vec<String>, Arc<dyn BuildClient>);

/// Reads the source of an additional context.
fn context(name: &str, value: &str) -> std::result::Result<NamedContext, BuildFailure> {
    let is_url = value.starts_with("http://") || value.starts_with("https://") || skep_dockerfile::is_git(value);
    match (value.strip_prefix("local:"), value.strip_prefix("docker-image://")) {
        (Some(folder), _) => Ok(NamedContext::Local(folder.to_owned())),
        (_, Some(image)) => Ok(NamedContext::Image(image.to_owned())),
        _ if is_url => Ok(NamedContext::Url(value.to_owned())),
        _ => Err(BuildFailure::invalid(format!("unsupported context source {value} for {name}"))),
    }
}

/// Converts the options of the classic API. Returns the order and the names for the image.
///
/// # Errors
/// An option is invalid.
pub fn read_order(given: BuildOrder) -> std::result::Result<(Order, Vec<String>), BuildFailure> {
    let BuildOrder { names, dockerfile, remote, target, args, labels, pull, network, hosts, limits, .. } = given;
    let fresh = match (given.no_cache, given.fresh_stages) {
        (true, _) => Fresh::All,
        (false, stages) if stages.is_empty() => Fresh::None,
        (false, stages) => Fresh::Stages(stages.into_iter().collect()),
    };
    let contexts = given.contexts.into_iter().map(|(name, value)| context(&name, &value).map(|context| (name, context)));
    let platform = if given.platform.is_empty() { None } else { Some(parse_platform(&given.platform)?) };
    let mut caches = CacheOptions::parse(&given.cache_from, &given.cache_to)?;
    if args.get("BUILDKIT_INLINE_CACHE").is_some_and(|value| matches!(value.as_deref(), Some("1" | "true"))) {
        caches.export("inline", BTreeMap::new())?;
    }
    let request = BuildRequest {
        target,
        args,
        labels,
        platform,
        build_platform: host_platform(),
        fresh,
        contexts: contexts.collect::<std::result::Result<_, _>>()?,
        // Docker's classic builder needs no further permission for this.
        allows_host_network: given.allows_host_network || network == "host",
        network,
        hosts,
        is_classic: given.is_classic,
        ..BuildRequest::default()
    };
    Ok((Order { remote, dockerfile, request, pull, limits, caches, ..Order::default() }, names))
}

impl BuildService {
    /// Creates the service for the images and containers of this host. Its files are in a directory of the data root. `rules` limit
    /// the cache.
    ///
    /// # Errors
    /// The directory cannot be used.
    pub fn open(
        store: Arc<ImageStore>,
        engine: Arc<dyn BuildEngine>,
        events: Arc<dyn EventPublisher>,
        data_root: &Path,
        rules: Option<Vec<PruneRule>>,
    ) -> std::io::Result<Self> {
        let builder = Arc::new(Builder::new(store, engine, events, data_root.join("build"), rules)?);
        Ok(Self { builder, running: Arc::default() })
    }

    /// Receives the files of a client that sends them in one archive. `events` take the files of the result, if the client can
    /// receive them.
    ///
    /// # Errors
    /// An option is invalid, or the archive is damaged.
    pub async fn receive(
        &self,
        given: BuildOrder,
        context: Upload,
        events: Option<mpsc::Sender<BuildEvent>>,
    ) -> std::result::Result<NewBuild, BuildFailure> {
        let credentials = given.credentials.clone();
        let secrets = given.secrets.clone();
        let has_folders = given.has_folders;
        let (mut order, names) = read_order(given)?;
        let files = self.builder.scratch()?;
        if has_folders || order.remote.is_empty() {
            unpack(context, files.path().to_owned()).await?;
        }
        if has_folders && files.path().join(DOCKERFILE_FOLDER).is_dir() {
            DOCKERFILE_FOLDER.clone_into(&mut order.dockerfile_context);
        }
        let dockerfile = if order.dockerfile.is_empty() { "Dockerfile".to_owned() } else { order.dockerfile.clone() };
        let client: Arc<dyn BuildClient> =
            Arc::new(UploadClient { files: Mutex::new(Some(files)), dockerfile, credentials, secrets, has_folders, events });
        Ok((order, names, client))
    }

    /// Returns the build engine.
    #[must_use]
    pub fn builder(&self) -> Arc<Builder> {
        Arc::clone(&self.builder)
    }

    /// Cancels all builds, because the daemon stops.
    pub async fn close(&self) {
        self.builder.close().await;
    }
}

/// A build and its client.
struct ClientBuild {
    builder: Arc<Builder>,
    order: Order,
    outputs: Vec<BuildResultUse>,
    client: Arc<dyn BuildClient>,
    events: mpsc::Sender<BuildEvent>,
    /// Receives the result of the check of the Dockerfile: success, or the reason why it is invalid.
    accepted: Option<oneshot::Sender<std::result::Result<(), BuildFailure>>>,
}

impl ClientBuild {
    /// Runs the build until it ends, its client disconnects, or `cancelled` completes.
    async fn run(mut self, mut cancelled: oneshot::Receiver<()>) {
        let (reporter, mut progress) = mpsc::channel(QUEUE);
        let builder = Arc::clone(&self.builder);
        let client = Arc::clone(&self.client);
        let events = self.events.clone();
        let order = std::mem::take(&mut self.order);
        let outputs = std::mem::take(&mut self.outputs);
        let work = async move {
            let planned: PlannedBuild = builder.plan(order, Arc::clone(&client), reporter.clone()).await?;
            // The client may have disconnected.
            let _ = events.send(planned_event(&planned)).await;
            builder.run(vec![planned], outputs, client, reporter).await
        };
        let mut work = Box::pin(work);
        let done: std::result::Result<Built, BuildFailure> = loop {
            tokio::select! {
                biased;
                Some(event) = progress.recv() => self.report(event).await,
                done = &mut work => break done,
                () = self.events.closed() => return,
                _ = &mut cancelled => break Err(BuildFailure::new("the build was cancelled")),
            }
        };
        drop(work);
        while let Some(event) = progress.recv().await {
            self.report(event).await;
        }
        match (done, self.accepted.take()) {
            (Err(failure), Some(accepted)) => _ = accepted.send(Err(failure)),
            (Err(BuildFailure { message, code, lines, .. }), None) => {
                let _ = self.events.send(BuildEvent::Failed { message, code, lines }).await;
            }
            (Ok(built), accepted) => {
                // The receiver waits until it knows whether the Dockerfile is valid.
                let _ = accepted.map(|accepted| accepted.send(Ok(())));
                let _ = self.events.send(BuildEvent::Built { image: built.image }).await;
            }
        }
    }

    async fn report(&mut self, progress: BuildProgress) {
        let is_later = matches!(&progress, BuildProgress::Started { name, .. } if !name.starts_with(DEFINITION));
        if is_later && let Some(accepted) = self.accepted.take() {
            let _ = accepted.send(Ok(()));
        }
        // The client may have disconnected.
        let _ = self.events.send(BuildEvent::Progress(progress)).await;
    }
}

fn planned_event(planned: &PlannedBuild) -> BuildEvent {
    let instruction = |ListedInstruction { text, step, lines, triggers }: ListedInstruction| {
        let image = step.and_then(|step| planned.base_of(step)).unwrap_or_default().to_owned();
        BuildInstruction { text, step, image, lines, triggers, is_repeated: planned.is_repeated() }
    };
    BuildEvent::Planned {
        steps: planned.steps(),
        instructions: planned.listing().into_iter().map(instruction).collect(),
        unused_args: planned.unused_args().to_vec(),
    }
}

#[async_trait]
impl Builds for BuildService {
    async fn build(&self, given: BuildOrder, context: Upload) -> Result<mpsc::Receiver<BuildEvent>> {
        let mut id = given.id.clone();
        let errors_as_events = given.errors_as_events;
        let wants_files = given.wants_files;
        let (events, receiver) = mpsc::channel(QUEUE);
        let (order, names, client) = self.receive(given, context, Some(events.clone())).await?;
        let output = if wants_files {
            BuildResultUse::Files(FileSink::Archive)
        } else {
            BuildResultUse::Image { names, push: Push::No }
        };
        let (accepted, answer) = oneshot::channel();
        let (cancel, cancelled) = oneshot::channel();
        if id.is_empty() {
            // The client cannot cancel this build by an ID, but the ID must be unique.
            id = random_id()?;
        }
        let accepted = (!errors_as_events).then_some(accepted);
        let build = ClientBuild { builder: Arc::clone(&self.builder), order, outputs: vec![output], client, events, accepted };
        let running = Arc::clone(&self.running);
        {
            // The map is consistent even after a panic.
            let mut running = lock(&running);
            if running.contains_key(&id) {
                return Err(ControlError::new(Code::Conflict, format!("a build with the ID {id} is running")));
            }
            running.insert(id.clone(), cancel);
        }
        tokio::spawn(async move {
            build.run(cancelled).await;
            lock(&running).remove(&id);
        });
        if errors_as_events {
            return Ok(receiver);
        }
        match answer.await {
            Ok(answer) => Ok(answer.map(|()| receiver)?),
            Err(_) => Err(ControlError::new(Code::Internal, "the build ended unexpectedly; see the daemon's log")),
        }
    }

    async fn cancel(&self, id: &str) {
        // Dropping the sender cancels the build.
        drop(lock(&self.running).remove(id));
    }

    async fn cache(&self) -> Result<Vec<CacheRecord>> {
        Ok(self.builder.usage().await?)
    }

    async fn prune(&self, filter: CacheFilter) -> Result<Vec<CacheRecord>> {
        Ok(self.builder.prune(filter).await?)
    }
}
