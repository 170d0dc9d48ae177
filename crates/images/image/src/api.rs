//! Implements the API's [`Images`]: converts requests, runs transfers in the background and publishes events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use skep_dockerfile::Platform;
use skep_engine_api::{
    Archive, Containers, Distribution, EventPublisher, ImageRules, ImageStep, Images, ImportParameters, LayerPiece,
    MissingLayer, NewImage, Result, Transfer, TransferPool, Upload, merge_with_container,
};
use skep_types::container::ContainerInfo;
use skep_types::control::{Code, ControlError};
use skep_types::host::{ImageInfo, Progress, RegistryAuth, Removed};
use skep_types::program::is_program;
use skep_types::reference::Reference;
use skep_types::swarm_host::OWNER_ATTRIBUTE;
use tokio::sync::mpsc;

use crate::chunks::{Chunks, Pieces};
use crate::commit::Commit;
use crate::error::ImageError;
use crate::platform::parse_platform;
use crate::store::ImageStore;

/// Max progress messages buffered for a client. A slow client delays the transfer.
const QUEUE: usize = 64;

/// Size of the chunks that are sent to a client. Up to 64 of them are buffered.
const PIECE: usize = 64 << 10;

/// The images of this host, as the Engine API uses them.
#[derive(Clone)]
pub struct LocalImages {
    store: Arc<ImageStore>,
    /// All containers. Some of them use images.
    containers: Vec<Arc<dyn Containers>>,
    events: Arc<dyn EventPublisher>,
    rules: Option<Arc<dyn ImageRules>>,
}

impl std::fmt::Debug for LocalImages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalImages").field("store", &self.store).finish_non_exhaustive()
    }
}

/// Returns the name of an image as users write it, with the tag.
fn familiar(reference: &str) -> String {
    Reference::parse(reference).map_or_else(|_| reference.to_owned(), |name| name.with_default_tag().to_string())
}

/// Returns the name of an image as users write it, without tag and digest.
fn repository(reference: &str) -> String {
    Reference::parse(reference).map_or_else(|_| reference.to_owned(), |name| name.familiar_name())
}

/// Parses a platform. An empty text means none.
fn platform_of(text: &str) -> Result<Option<Platform>> {
    if text.is_empty() { Ok(None) } else { Ok(Some(parse_platform(text)?)) }
}

fn platforms_of(texts: &[String]) -> Result<Vec<Platform>> {
    texts.iter().map(|text| Ok(parse_platform(text)?)).collect()
}

impl ImageStore {
    /// Publishes an event of an image. Its attributes include the image's labels.
    pub fn publish(&self, events: &dyn EventPublisher, action: &str, id: &str, name: &str) {
        let mut attributes = self.get(id).map(|image| image.labels).unwrap_or_default();
        attributes.insert("name".to_owned(), name.to_owned());
        attributes.remove(OWNER_ATTRIBUTE);
        attributes.extend(self.owner.as_ref().map(|owner| (OWNER_ATTRIBUTE.to_owned(), owner.name.clone())));
        events.emit("image", action, id, attributes);
    }
}

impl LocalImages {
    /// Combines the image store with the containers that use its images.
    #[must_use]
    pub fn new(store: Arc<ImageStore>, containers: Arc<dyn Containers>, events: Arc<dyn EventPublisher>) -> Self {
        Self { store, containers: vec![containers], events, rules: None }
    }

    /// Returns the same images for clients that must follow rules. Their `containers` also keep images from being removed.
    #[must_use]
    pub fn restricted(mut self, rules: Arc<dyn ImageRules>, containers: Arc<dyn Containers>) -> Self {
        self.containers.push(containers);
        Self { rules: Some(rules), ..self }
    }

    /// Checks the removal of an image, unless a reference is only one of its tags.
    fn check_removal(&self, reference: &str, id: &str) -> Result<()> {
        let tags = self.store.get(id).map(|image| image.repo_tags).unwrap_or_default();
        if tags.len() > 1 && tags.contains(&familiar(reference)) {
            return Ok(());
        }
        self.rules.iter().try_for_each(|rules| rules.check_removal(id))
    }

    fn publish(&self, action: &str, id: &str, name: &str) {
        self.store.publish(&*self.events, action, id, name);
    }

    /// Runs a step of an upload on a thread that may block.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<ImageStore>) -> std::result::Result<T, ImageError> + Send + 'static,
    ) -> Result<T> {
        let store = Arc::clone(&self.store);
        let done = tokio::task::spawn_blocking(move || work(&store)).await;
        Ok(done.unwrap_or_else(|e| Err(ImageError::io("receive", "an image", std::io::Error::other(e))))?)
    }

    /// Runs a transfer in the background and reports its progress and errors to the client. As in Docker, the transfer ends
    /// when the client disconnects.
    fn background<F>(&self, work: impl FnOnce(Self, mpsc::Sender<Progress>) -> F) -> mpsc::Receiver<Progress>
    where
        F: Future<Output = std::result::Result<(), ImageError>> + Send + 'static,
    {
        let (sender, receiver) = mpsc::channel(QUEUE);
        let future = work(self.clone(), sender.clone());
        tokio::spawn(async move {
            let done = tokio::select! {
                done = future => done,
                () = sender.closed() => return tracing::debug!("a client has left its transfer of images"),
            };
            if let Err(e) = done {
                // Fails if the client has disconnected.
                let _ = sender.send(Progress { error: Some(e.chain()), ..Progress::default() }).await;
            }
        });
        receiver
    }
}

#[async_trait]
impl Images for LocalImages {
    async fn list(&self) -> Vec<ImageInfo> {
        self.store.list()
    }

    async fn get(&self, reference: &str) -> Result<ImageInfo> {
        Ok(self.store.runnable(reference)?)
    }

    async fn get_for(&self, reference: &str, platform: &str) -> Result<ImageInfo> {
        Ok(self.store.get_for(reference, &parse_platform(platform)?)?)
    }

    async fn history(&self, reference: &str) -> Result<Vec<ImageStep>> {
        Ok(self.store.history(reference)?)
    }

    async fn layer_sizes(&self) -> BTreeMap<String, u64> {
        self.store.layer_sizes()
    }

    async fn fetch(&self, reference: &str) -> Result<String> {
        if is_program(reference) {
            return Ok(self.store.fetch_program(reference).await?);
        }
        let id = self.store.fetch_named(reference).await?;
        self.publish("pull", &id, &familiar(reference));
        Ok(id)
    }

    async fn tag(&self, source: &str, target: &str) -> Result<()> {
        self.store.tag(source, target)?;
        self.publish("tag", &self.store.get(source)?.id, &familiar(target));
        Ok(())
    }

    async fn remove(&self, reference: &str, only: &[String], force: bool) -> Result<Vec<Removed>> {
        // Image, container, and whether the container is running.
        let images = |c: ContainerInfo| {
            let mounted = c.mounts.into_iter().filter(|m| m.kind == "image").map(|m| m.source);
            std::iter::once(c.image_id).chain(mounted).map(move |image| (image, c.id.clone(), c.pid != 0))
        };
        let mut users: Vec<(String, String, bool)> = Vec::new();
        for containers in &self.containers {
            users.extend(containers.list().await?.into_iter().flat_map(images));
        }
        let usual = || self.store.get(reference).map(|image| image.id).unwrap_or_default();
        let image = only.first().cloned().unwrap_or_else(usual);
        self.check_removal(reference, &image)?;
        let store = Arc::clone(&self.store);
        let name = reference.to_owned();
        let only = only.to_vec();
        let work = move || {
            let of = |image: &str| {
                users.iter().filter(|(i, _, _)| i == image).map(|(_, c, running)| (c.clone(), *running)).collect()
            };
            store.remove_only(&name, &only, force, &of)
        };
        let failed = |e| ControlError::new(Code::Internal, format!("remove the image {reference}: {e}"));
        let removed = tokio::task::spawn_blocking(work).await.map_err(failed)??;
        for one in &removed {
            match one {
                Removed::Untagged(name) => self.publish("untag", &image, name),
                Removed::Deleted(id) if *id == image => self.publish("delete", id, reference),
                // A layer.
                Removed::Deleted(_) => {}
            }
        }
        Ok(removed)
    }

    /// As in Docker, errors that occur before the download are returned directly.
    async fn pull(&self, transfer: Transfer) -> Result<mpsc::Receiver<Progress>> {
        let Transfer { reference, platform, auth } = transfer;
        if is_program(&reference) {
            self.store.fetch_program(&reference).await?;
            return Ok(mpsc::channel(1).1);
        }
        let platform = platform_of(&platform)?;
        let name = Reference::parse(&reference).map_err(ImageError::from)?;
        let references = if name.tag.is_none() && name.digest.is_none() {
            let tags = self.store.tags(&reference, &auth).await?;
            tags.into_iter().map(|tag| format!("{reference}:{tag}")).collect()
        } else {
            vec![reference]
        };
        // The first lookup comes before the response, so that clients get its errors as a status and not in the stream.
        let mut first = match references.first() {
            Some(first) => Some(self.store.find(first, platform.as_ref(), &auth).await?),
            None => None,
        };
        Ok(self.background(|images, sender| async move {
            for reference in references {
                let found = match first.take() {
                    Some(found) => found,
                    None => images.store.find(&reference, platform.as_ref(), &auth).await?,
                };
                images.store.pull_found(found.with_attestations(), &sender).await?;
                images.publish("pull", &familiar(&reference), &repository(&reference));
            }
            Ok(())
        }))
    }

    async fn push(&self, transfer: Transfer) -> Result<mpsc::Receiver<Progress>> {
        let Transfer { reference, platform, auth } = transfer;
        let name = Reference::parse(&reference).map_err(ImageError::from)?;
        let all = name.tag.is_none() && name.digest.is_none();
        let platform = platform_of(&platform)?;
        if let Some(platform) = &platform
            && !all
        {
            self.store.get_for(&reference, platform)?;
        }
        Ok(self.background(|images, sender| async move {
            let references = if all { images.store.local_tags(&reference)? } else { vec![reference] };
            for reference in references {
                images.store.push_for(&reference, platform.as_ref(), &auth, &sender).await?;
                images.publish("push", &familiar(&reference), &repository(&reference));
            }
            Ok(())
        }))
    }

    async fn login(&self, server: &str, auth: RegistryAuth) -> Result<String> {
        Ok(self.store.login(server, &auth).await?)
    }

    async fn distribution(&self, reference: &str, auth: RegistryAuth) -> Result<Distribution> {
        if is_program(reference) {
            return Err(ControlError::new(Code::NotFound, format!("{reference} is a program, which no registry has")));
        }
        Ok(self.store.resolve(reference, &auth).await?)
    }

    async fn describe_own(&self, reference: &str) -> Result<Distribution> {
        Ok(self.store.describe_own(&Reference::parse(reference).map_err(ImageError::from)?.with_default_tag()).await?)
    }

    async fn set_platforms(&self, reference: &str, images: Vec<skep_engine_api::PlatformBuild>) -> Result<()> {
        self.store.set_platforms(reference, images).await?;
        self.publish("tag", &self.store.get(reference)?.id, &familiar(reference));
        Ok(())
    }

    async fn load(&self, archive: Upload, platforms: &[String]) -> Result<mpsc::Receiver<Progress>> {
        let platforms = platforms_of(platforms)?;
        Ok(self.background(|images, sender| async move {
            for name in images.store.load(archive, platforms, &sender).await? {
                // The ID of sent files gives access to them, and the swarm socket shows these events.
                if name.split(':').next() != Some(skep_types::image::ImagePin::MOUNTED) {
                    let id = images.store.get(&name)?.id;
                    images.store.note_loaded(&id)?;
                    images.publish("load", &id, &name);
                }
            }
            Ok(())
        }))
    }

    /// Writes the archive as fast as the client reads it.
    async fn save(&self, names: Vec<String>, platforms: &[String]) -> Result<Archive> {
        let platforms = platforms_of(platforms)?;
        for name in &names {
            let store = Arc::clone(&self.store);
            let text = name.clone();
            let platforms = platforms.clone();
            let checked = TransferPool::ImageOut.spawn(move || store.check_selected(&text, &platforms)).await;
            for id in checked.map_err(|e| ImageError::io("save image", name, std::io::Error::other(e)))?? {
                self.publish("save", &id, name);
            }
        }
        let (sender, receiver) = mpsc::channel(QUEUE);
        let store = Arc::clone(&self.store);
        TransferPool::ImageOut.spawn(move || {
            let out = std::io::BufWriter::with_capacity(PIECE, Pieces(sender.clone()));
            if let Err(e) = store.save_for(&names, &platforms, out) {
                // Fails if the client has disconnected.
                let _ = sender.blocking_send(Err(std::io::Error::other(e.chain())));
            }
        });
        Ok(receiver)
    }

    async fn missing_layers(&self, config: Vec<u8>, name: &str) -> Result<Vec<MissingLayer>> {
        let name = name.to_owned();
        self.blocking(move |store| store.missing_layers(&config, &name)).await
    }

    async fn append_layer(&self, piece: LayerPiece) -> Result<()> {
        self.blocking(move |store| store.append_layer(&piece.diff_id, piece.offset, &piece.bytes, piece.is_compressed)).await
    }

    async fn complete(&self, config: Vec<u8>, name: &str) -> Result<String> {
        let tag = name.to_owned();
        let id = self.blocking(move |store| store.complete_image(&config, &tag)).await?;
        self.publish("load", &id, &familiar(name));
        Ok(id)
    }

    async fn commit(&self, image: NewImage, layer: Archive) -> Result<String> {
        let NewImage { container, config, reference, changes, author, comment } = image;
        let began = Instant::now();
        let tag = if reference.is_empty() { String::new() } else { familiar(&reference) };
        let config = merge_with_container(config, &container.config);
        let commit = Commit { parent: container.image_id, config, reference, changes, author, comment: comment.clone() };
        let id = self.store.commit(commit, Chunks::new(layer)).await?;
        self.publish("create", &id, &id);
        if !tag.is_empty() {
            self.publish("tag", &id, &tag);
        }
        self.events.committed(&container.id, &id, &tag, &comment, began.elapsed());
        Ok(id)
    }

    async fn import(&self, archive: Upload, import: ImportParameters) -> Result<String> {
        let reference = import.reference.clone();
        let id = self.store.import(archive, import).await?;
        self.store.note_loaded(&id)?;
        self.publish("import", &id, &reference);
        Ok(id)
    }

    async fn download(&self, url: &str) -> Result<Upload> {
        Ok(self.store.download(url).await?)
    }
}
