//! Several nodes pull a large image at the same time. Unpacking layers needs root.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use skep_engine_api::{Archive, Result, SwarmImages, TaskImages};
use skep_types::NodeId;
use skep_types::control::ControlError;
use skep_types::image::{ImageDocuments, ImageHolder, LayerRequest};
use tokio::sync::mpsc;

use super::mock::{Mock, Reply, Request};
use super::{Content, LARGE, Store, anonymous};
use crate::HostImages;
use crate::config::{DOCKER_MANIFEST, OCI_INDEX};
use crate::digest::digest_of;
use crate::store::ImageStore;

/// The nodes as one of them sees them: it gets images from the previous node, and the first node from the registry.
#[derive(Debug)]
struct Swarm {
    own: usize,
    stores: Vec<Arc<ImageStore>>,
    /// Number of bytes of layers that this node has received from others.
    received: Arc<AtomicU64>,
    /// Number of bytes after which a connection breaks.
    cut: u64,
    /// Nodes that this one has reported as failed.
    failed: Mutex<Vec<NodeId>>,
}

fn holder(index: usize) -> ImageHolder {
    ImageHolder {
        node: NodeId(index as u128),
        hostname: format!("node{index}"),
        addr: None,
        ready: true,
        image: skep_types::image::HeldImage::default(),
        ticket: None,
    }
}

#[async_trait]
impl SwarmImages for Swarm {
    async fn find(&self, _: &str, _: Option<NodeId>) -> Result<Vec<ImageHolder>> {
        Ok(Vec::new())
    }

    async fn sources(&self, _: &str, failed: &[NodeId]) -> Result<Vec<ImageHolder>> {
        self.failed.lock().unwrap().extend(failed);
        Ok(self.own.checked_sub(1).filter(|_| failed.is_empty()).map(holder).into_iter().collect())
    }

    async fn documents(&self, holder: &ImageHolder, image: &str) -> Result<ImageDocuments> {
        Ok(self.stores[holder.node.0 as usize].documents(image).await?)
    }

    async fn layer(&self, holder: &ImageHolder, request: LayerRequest) -> Result<Archive> {
        let mut pieces = self.stores[holder.node.0 as usize].send_layer(request).await?;
        let (sender, receiver) = mpsc::channel(1);
        let (received, cut) = (Arc::clone(&self.received), self.cut);
        tokio::spawn(async move {
            while let Some(piece) = pieces.recv().await {
                let size = piece.as_ref().map_or(0, Vec::len) as u64;
                if received.load(Ordering::Relaxed) + size > cut || sender.send(piece).await.is_err() {
                    return;
                }
                received.fetch_add(size, Ordering::Relaxed);
            }
        });
        Ok(receiver)
    }
}

/// The image stores of nodes, and what each of them gets from others.
fn connect(nodes: &[Store], cut: u64) -> Vec<Arc<Swarm>> {
    let stores: Vec<_> = nodes.iter().map(|node| Arc::clone(&node.store)).collect();
    let connect = |(own, node): (usize, &Store)| {
        let swarm = Swarm { own, stores: stores.clone(), received: Arc::default(), cut, failed: Mutex::default() };
        let swarm = Arc::new(swarm);
        assert!(node.store.nodes.set(Arc::clone(&swarm) as _).is_ok());
        swarm
    };
    nodes.iter().enumerate().map(connect).collect()
}

/// Pulls the image as a task does.
async fn pull(node: &Store, reference: &str) -> std::result::Result<(), ControlError> {
    HostImages::new(Arc::clone(&node.store)).pull(reference, anonymous()).await
}

async fn wait_for(what: &str, is_true: impl Fn() -> bool) {
    let condition = async {
        while !is_true() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), condition).await.unwrap_or_else(|_| panic!("no {what}"));
}

/// Returns the part of a layer that a request asks for.
fn rest(content: &Content, request: &Request) -> Reply {
    let mut bytes = content.blobs[&content.layer].clone();
    let offset: usize = request.header("range").trim_start_matches("bytes=").trim_end_matches('-').parse().unwrap_or(0);
    if offset == 0 {
        return Reply::new(200, bytes);
    }
    let range = format!("bytes {offset}-{}/{}", bytes.len() - 1, bytes.len());
    Reply::new(206, bytes.split_off(offset)).header("Content-Range", range)
}

#[tokio::test(flavor = "multi_thread")]
async fn large_image_leaves_its_registry_once_while_it_still_arrives() {
    if !skep_testkit::has_root() {
        return;
    }
    let builder = Store::new("shared-builder");
    let content = Content::with_size(&builder, LARGE);
    let nodes = ["shared-0", "shared-1", "shared-2"].map(Store::new);
    let swarm = connect(&nodes, u64::MAX);
    let (served, release) = (content.clone(), Arc::new(AtomicBool::new(false)));
    let (begun, held) = (Arc::new(AtomicBool::new(false)), Arc::clone(&release));
    let asked = Arc::clone(&begun);
    let registry = Mock::start(move |request| {
        let reply = served.answer(request);
        if !request.path.ends_with(&served.layer) {
            return reply;
        }
        asked.store(true, Ordering::Relaxed);
        reply.hold(LARGE as usize / 2, &held)
    });
    let name = format!("{}/app:1@{}", registry.address, content.manifest);
    let first = async { pull(&nodes[0], &name).await.expect("from the registry") };
    let others = async {
        wait_for("request for the layer", || begun.load(Ordering::Relaxed)).await;
        tokio::join!(pull(&nodes[1], &name), pull(&nodes[2], &name))
    };
    let control = async {
        // The last node gets the first half through two others, while the registry still holds the second one back.
        wait_for("data", || swarm[2].received.load(Ordering::Relaxed) > 0).await;
        release.store(true, Ordering::Relaxed);
    };
    let ((), (second, third), ()) = tokio::join!(first, others, control);
    assert_eq!((second, third), (Ok(()), Ok(())));
    let layers = registry.lines().into_iter().filter(|line| line.ends_with(&content.layer)).count();
    assert_eq!(layers, 1, "the registry has sent the layer once");
    for node in &nodes {
        assert!(node.store.mount_plan(&name).expect("unpacked")[0].join("large").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn registry_continues_where_a_lost_node_has_stopped() {
    if !skep_testkit::has_root() {
        return;
    }
    let builder = Store::new("lost-builder");
    let content = Content::with_size(&builder, LARGE);
    let nodes = ["lost-0", "lost-1"].map(Store::new);
    let swarm = connect(&nodes, u64::from(LARGE) / 2);
    let served = content.clone();
    let registry = Mock::start(move |request| match request.path.ends_with(&served.layer) {
        true => rest(&served, request),
        false => served.answer(request),
    });
    let name = format!("{}/app:1@{}", registry.address, content.manifest);
    pull(&nodes[0], &name).await.expect("from the registry");
    let _ = registry.requests();
    pull(&nodes[1], &name).await.expect("from both");
    let requests = registry.requests();
    let ranges: Vec<&str> = requests.iter().filter(|r| r.path.ends_with(&content.layer)).map(|r| r.header("range")).collect();
    assert_eq!(ranges, [format!("bytes={}-", swarm[1].received.load(Ordering::Relaxed))]);
    assert_eq!(*swarm[1].failed.lock().unwrap(), [NodeId(0)], "the leader chooses another node");
}

#[tokio::test(flavor = "multi_thread")]
async fn registry_decides_who_may_have_an_image() {
    if !skep_testkit::has_root() {
        return;
    }
    let builder = Store::new("denied-builder");
    let content = Content::with_size(&builder, LARGE);
    let nodes = ["denied-0", "denied-1"].map(Store::new);
    let swarm = connect(&nodes, u64::MAX);
    let (served, is_closed) = (content.clone(), Arc::new(AtomicBool::new(false)));
    let closed = Arc::clone(&is_closed);
    let registry = Mock::start(move |request| match closed.load(Ordering::Relaxed) {
        true => Reply::new(401, r#"{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}"#),
        false => served.answer(request),
    });
    let name = format!("{}/app:1@{}", registry.address, content.manifest);
    pull(&nodes[0], &name).await.expect("from the registry");
    is_closed.store(true, Ordering::Relaxed);
    assert!(pull(&nodes[1], &name).await.is_err(), "although another node has it");
    assert_eq!(swarm[1].received.load(Ordering::Relaxed), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn image_with_a_digest_comes_from_another_node_while_its_registry_is_down() {
    if !skep_testkit::has_root() {
        return;
    }
    let builder = Store::new("down-builder");
    let mut content = Content::new(&builder);
    let entry =
        json!({"mediaType": DOCKER_MANIFEST, "size": content.blobs[&content.manifest].len(), "digest": content.manifest});
    let index = json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": [entry]}).to_string().into_bytes();
    let index_digest = digest_of(&index);
    content.blobs.insert(index_digest.clone(), index);
    let (served, manifest) = (content.clone(), content.manifest.clone());
    let registry = Mock::start(move |request| served.answer(request));
    // Nothing listens at this address any more.
    let closed = std::net::TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port");
    for (case, digest) in [index_digest, manifest].iter().enumerate() {
        let nodes = [0, 1].map(|node| Store::new(&format!("down-{case}-{node}")));
        let swarm = connect(&nodes, u64::MAX);
        let unreachable = format!("{closed}/app:1@{digest}");
        let error = pull(&nodes[1], &unreachable).await.expect_err("no node has it");
        assert_eq!(nodes[1].files(), (0, 0), "{error}");
        pull(&nodes[0], &format!("{}/app:1@{digest}", registry.address)).await.expect("from the registry");
        pull(&nodes[1], &unreachable).await.expect("from the other node");
        assert!(swarm[1].received.load(Ordering::Relaxed) > 0);
        assert_eq!(nodes[1].store.get(&unreachable).expect("named").id, nodes[0].store.list()[0].id);
        // Without a digest, it could be another image.
        assert!(pull(&nodes[1], &format!("{closed}/app:2")).await.is_err());
    }
}
