//! Connects the images of this host with those of the other nodes in the swarm.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use skep_agent::SharedImages;
use skep_engine_api::{Archive, Containers, Result, SwarmImages};
use skep_image::{HostImages, ImageStore, UploadLimit};
use skep_node::SwarmNode;
use skep_types::NodeId;
use skep_types::image::{HeldImage, ImageDocuments, ImageHolder, LayerRequest};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// Changes of the swarm within this time are handled together.
const GATHER: Duration = Duration::from_millis(300);
/// Delay before a copy that could not be fetched is tried again.
const RETRY: Duration = Duration::from_secs(5);
/// The same for an image from a registry. No node has it until a task has run.
const RETRY_PULLED: Duration = Duration::from_secs(60);
/// Interval for removing unused images. A disk that is almost full cannot wait much longer.
const CLEAN: Duration = Duration::from_secs(60);
/// Delay after a build, in which its deploy has the disk to itself.
const AFTER_BUILD: Duration = Duration::from_secs(2);

/// The images of this host, for other nodes.
pub(crate) struct HostedImages {
    pub(crate) images: Arc<HostImages>,
    pub(crate) store: Arc<ImageStore>,
    pub(crate) limit: Option<Arc<UploadLimit>>,
}

#[async_trait]
impl SharedImages for HostedImages {
    fn held(&self) -> watch::Receiver<Arc<Vec<HeldImage>>> {
        self.store.held()
    }

    async fn documents(&self, image: &str) -> Result<ImageDocuments> {
        self.images.documents(image).await
    }

    async fn layer(&self, request: LayerRequest) -> Result<mpsc::Receiver<io::Result<Vec<u8>>>> {
        let pieces = self.images.layer(request).await?;
        Ok(match &self.limit {
            Some(limit) => Arc::clone(limit).apply(pieces),
            None => pieces,
        })
    }
}

/// The images of other nodes, for this host.
pub(crate) struct NodeImages(pub(crate) SwarmNode);

impl std::fmt::Debug for NodeImages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NodeImages")
    }
}

#[async_trait]
impl SwarmImages for NodeImages {
    async fn find(&self, target: &str, node: Option<NodeId>) -> Result<Vec<ImageHolder>> {
        self.0.find_images(target, node).await
    }

    async fn sources(&self, digest: &str, failed: &[NodeId]) -> Result<Vec<ImageHolder>> {
        self.0.image_sources(digest, failed).await
    }

    async fn documents(&self, holder: &ImageHolder, image: &str) -> Result<ImageDocuments> {
        self.0.image_documents(holder, image).await
    }

    async fn layer(&self, holder: &ImageHolder, request: LayerRequest) -> Result<Archive> {
        self.0.image_layer(holder, request).await
    }
}

/// Fetches the images of which this host has to keep a copy, as long as the daemon runs.
pub(crate) async fn keep_copies(node: SwarmNode, images: Arc<HostImages>) {
    loop {
        let (seen, mut is_complete) = (node.moment(), true);
        for (pin, name) in node.images_to_keep() {
            if images.has_copy(&pin, &name) {
                continue;
            }
            match images.keep(&pin, &name).await {
                Ok(()) => tracing::info!(image = name, "images: this manager keeps a copy"),
                Err(error) => {
                    is_complete = false;
                    tracing::debug!(image = name, %error, "images: no copy yet");
                }
            }
        }
        if is_complete {
            node.changed(&seen).await;
        } else {
            // The nodes that have the image may be down. The tables do not change when only the connection returns.
            let _ = tokio::time::timeout(RETRY, node.changed(&seen)).await;
        }
        tokio::time::sleep(GATHER).await;
    }
}

/// Fetches the images from registries of which this host has to keep a copy, as long as the daemon runs. They can be large, so the images
/// without a registry do not wait for them.
pub(crate) async fn keep_pulled(node: SwarmNode, images: Arc<HostImages>) {
    let mut attempts: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        let seen = node.moment();
        let mut missing = node.pulled_to_keep();
        missing.retain(|name| images.id_of(name).is_none());
        attempts.retain(|name, at| missing.contains(name) && at.elapsed() < RETRY_PULLED);
        for name in &missing {
            if attempts.contains_key(name) {
                continue;
            }
            match images.keep_pulled(name).await {
                Ok(true) => tracing::info!(image = name, "images: this manager keeps a copy"),
                Ok(false) => tracing::debug!(image = name, "images: no copy yet"),
                Err(error) => tracing::warn!(image = name, %error, "images: this manager has no copy; trying again"),
            }
            attempts.insert(name.clone(), Instant::now());
        }
        if missing.is_empty() {
            node.changed(&seen).await;
        } else {
            let _ = tokio::time::timeout(RETRY_PULLED, node.changed(&seen)).await;
        }
        tokio::time::sleep(AFTER_BUILD).await;
    }
}

/// Removes the fetched images and the builds of stacks that neither a container nor a service needs any more, as long as the daemon runs.
pub(crate) async fn clean(
    node: SwarmNode,
    images: Arc<HostImages>,
    containers: Arc<dyn Containers>,
    mut held: watch::Receiver<Arc<Vec<HeldImage>>>,
) {
    loop {
        // A new build displaces an old one from the history, and the next one needs its space.
        let _ = tokio::time::timeout(CLEAN, held.changed()).await;
        tokio::time::sleep(AFTER_BUILD).await;
        let has_own_images = !held.borrow_and_update().is_empty();
        // A manager that is locked or has failed may have the only copies, and cannot read which ones.
        if !node.knows_images_to_keep() {
            continue;
        }
        // Without the containers, it is not known what they need.
        let Ok(containers) = containers.list().await else { continue };
        let used = containers.into_iter().flat_map(|container| {
            let mounted = container.mounts.into_iter().filter(|mount| mount.kind == "image").map(|mount| mount.source);
            std::iter::once(container.image_id).chain(mounted)
        });
        let mut used: BTreeSet<String> = used.collect();
        used.extend(node.pulled_to_keep().iter().filter_map(|name| images.id_of(name)));
        if has_own_images {
            let Ok(needed) = node.needed_images().await else { continue };
            if let Some(needed) = needed {
                used.extend(needed.all.iter().cloned());
                if let Err(error) = images.clean_stacks(used.clone(), needed).await {
                    tracing::warn!(%error, "images: old builds of stacks stay");
                }
            }
        }
        match images.clean(used).await {
            Ok(removed) if removed.is_empty() => {}
            Ok(removed) => tracing::info!(images = removed.len(), "images: removed unused images of other nodes"),
            Err(error) => tracing::warn!(%error, "images: unused images of other nodes stay"),
        }
    }
}
