//! Fetches images from nodes that exist only in memory. Unpacking layers needs root.

use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use skep_engine_api::Archive;
use skep_types::NodeId;
use skep_types::host::RegistryAuth;
use skep_types::image::{HeldImage, LayerRequest};
use tokio::sync::mpsc;

use super::*;
use crate::builder::ImageBuilder;
use crate::registry::RegistryOptions;

const SIZE: u32 = 3 << 20;

/// The image store of a node, which is removed at the end of the test.
struct Node {
    dir: PathBuf,
    store: Arc<ImageStore>,
}

impl Node {
    fn new(name: &str) -> Self {
        let dir = std::env::temp_dir().join(format!("skep-receive-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        let store = ImageStore::open(&dir, RegistryOptions::default()).expect("opened");
        Self { dir, store }
    }

    /// Builds `api:1` with a file whose content does not become smaller when it is compressed.
    fn build(&self, seed: u32) -> ImagePin {
        let mut state = seed;
        let noise = |_| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> 24) as u8
        };
        let mut archive = Vec::new();
        let image = ImageBuilder::new().file("/noise", (0..SIZE).map(noise).collect::<Vec<u8>>(), 0o644).cmd(&["/x"]);
        image.write("api:1", &mut archive).expect("packed");
        self.store.load_from(archive.as_slice()).expect("loaded");
        self.store.pin("api:1", NodeId(1)).expect("no registry has it")
    }

    fn blobs(&self) -> usize {
        std::fs::read_dir(self.dir.join("image/blobs/sha256")).expect("there").count()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// Fault at the first request for a layer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Nothing,
    /// The connection breaks after half of the layer.
    Cut,
    /// A byte is wrong.
    Damage,
    /// Each request gets some wrong bytes, and then the connection breaks.
    WrongStart,
    /// The manifest lists [`FORGED`] instead of the layer.
    OtherLayer,
}

/// The layer in a forged manifest: an empty archive.
const FORGED: &[u8] = &[0; 1024];

/// Two nodes with the same images. The first one has a fault.
#[derive(Debug)]
struct Swarm {
    store: Arc<ImageStore>,
    ready: bool,
    fault: Fault,
    requests: AtomicUsize,
    /// Nodes and offsets of the requests for layers.
    log: Mutex<Vec<(String, u64)>>,
}

impl Swarm {
    fn connect(from: &Node, to: &Node, fault: Fault, ready: bool) -> Arc<Self> {
        let (store, requests, log) = (Arc::clone(&from.store), AtomicUsize::new(0), Mutex::default());
        let swarm = Arc::new(Self { store, ready, fault, requests, log });
        assert!(to.store.nodes.set(Arc::clone(&swarm) as _).is_ok());
        swarm
    }
}

#[async_trait]
impl SwarmImages for Swarm {
    async fn find(&self, target: &str, node: Option<NodeId>) -> Result<Vec<ImageHolder>> {
        let held = self.store.held().borrow().clone();
        let image = held.iter().find(|image| image.is(target)).cloned().unwrap_or_default();
        let is_manifest = node.is_some() && self.store.index().with_digest(target).is_some_and(|id| id != target);
        let image = if is_manifest { HeldImage { id: target.to_owned(), ..image } } else { image };
        let holder = |(id, name): (u128, &str)| ImageHolder {
            node: NodeId(id),
            hostname: name.to_owned(),
            addr: None,
            ready: self.ready,
            image: image.clone(),
            ticket: None,
        };
        let names: &[(u128, &str)] = if self.ready { &[(1, "node1"), (2, "node2")] } else { &[(1, "node1")] };
        Ok(if image == HeldImage::default() { Vec::new() } else { names.iter().copied().map(holder).collect() })
    }

    async fn sources(&self, _: &str, _: &[NodeId]) -> Result<Vec<ImageHolder>> {
        Ok(Vec::new())
    }

    async fn documents(&self, holder: &ImageHolder, image: &str) -> Result<ImageDocuments> {
        let mut documents = self.store.documents(image).await?;
        if self.fault == Fault::OtherLayer && holder.node == NodeId(1) {
            let mut manifest: ImageManifest = serde_json::from_slice(&documents.manifest.0).unwrap();
            (manifest.layers[0].digest, manifest.layers[0].size) = (digest_of(FORGED), FORGED.len() as u64);
            documents.manifest = serde_json::to_vec(&manifest).unwrap().into();
        }
        Ok(documents)
    }

    async fn layer(&self, holder: &ImageHolder, request: LayerRequest) -> Result<Archive> {
        self.log.lock().unwrap().push((holder.hostname.clone(), request.offset));
        assert!(self.log.lock().unwrap().len() < 200, "the fetch does not end");
        if request.layer == digest_of(FORGED) || (self.fault == Fault::WrongStart && holder.node == NodeId(1)) {
            let (sender, receiver) = mpsc::channel(1);
            sender.send(Ok(FORGED.to_vec())).await.unwrap();
            return Ok(receiver);
        }
        let mut pieces = self.store.send_layer(request).await?;
        if self.requests.fetch_add(1, Ordering::Relaxed) > 0 || !matches!(self.fault, Fault::Cut | Fault::Damage) {
            return Ok(pieces);
        }
        let (sender, receiver) = mpsc::channel(1);
        let fault = self.fault;
        tokio::spawn(async move {
            let mut sent = 0;
            while let Some(Ok(mut piece)) = pieces.recv().await {
                if fault == Fault::Cut && sent > SIZE as usize / 2 {
                    return sender.send(Err(io::Error::other("connection reset"))).await;
                }
                if fault == Fault::Damage {
                    piece[100] ^= u8::from(sent == 0);
                }
                sent += piece.len();
                sender.send(Ok(piece)).await?;
            }
            Ok(())
        });
        Ok(receiver)
    }
}

/// Scenario I14.
#[tokio::test(flavor = "multi_thread")]
async fn fetch_continues_at_the_next_node_and_verifies_the_content() {
    if !skep_testkit::has_root() {
        return;
    }
    for fault in [Fault::Nothing, Fault::Cut, Fault::Damage, Fault::WrongStart, Fault::OtherLayer] {
        let (here, there) = (Node::new(&format!("to-{fault:?}")), Node::new(&format!("from-{fault:?}")));
        let pin = there.build(1);
        let swarm = Swarm::connect(&there, &here, fault, true);
        here.store.obtain(&pin, "api:1").await.unwrap_or_else(|e| panic!("{fault:?}: {e}"));
        let log = swarm.log.lock().unwrap().clone();
        match fault {
            Fault::Nothing => assert_eq!(log, [("node1".to_owned(), 0)]),
            Fault::Cut => assert!(log.len() == 2 && log[1].0 == "node2" && log[1].1 > u64::from(SIZE) / 2, "{log:?}"),
            Fault::Damage => assert_eq!(log, [("node1".to_owned(), 0), ("node2".to_owned(), 0)]),
            Fault::WrongStart => assert_eq!(log.last(), Some(&("node2".to_owned(), 0))),
            Fault::OtherLayer => assert_eq!(log.len(), 2),
        }
        assert!(here.store.mount_plan(&pin.id).expect("unpacked")[0].join("noise").exists());
        // The name of the service selects the image, but the tag does not: it could hide one in a registry.
        let digest = here.store.get(&pin.id).expect("there").repo_digests.remove(0);
        assert_eq!(here.store.get(&digest).expect("named").id, pin.id);
        assert!(here.store.get("api:1").is_err());
        // A second fetch needs no node, and this host offers the image now.
        here.store.obtain(&pin, "api:1").await.expect("present");
        assert_eq!(swarm.log.lock().unwrap().len(), log.len());
        assert!(here.store.held().borrow()[0].is(&pin.id));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_changed_layers_are_fetched() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Node::new("to-changed"), Node::new("from-changed"));
    let first = there.build(1);
    let swarm = Swarm::connect(&there, &here, Fault::Nothing, true);
    here.store.obtain(&first, "api:1").await.expect("fetched");
    let mut layers = there.store.layers_of("api:1").expect("layers");
    let mut archive = Vec::new();
    ImageBuilder::new().file("/more", "text", 0o644).write("more:1", &mut archive).expect("packed");
    there.store.load_from(archive.as_slice()).expect("loaded");
    layers.extend(there.store.layers_of("more:1").expect("layers"));
    let config = there.store.config_of("api:1").expect("a configuration");
    there.store.assemble(&config, &layers, &["api:2".to_owned()]).expect("built");
    let second = there.store.pin("api:2", NodeId(1)).expect("no registry has it");
    let before = swarm.log.lock().unwrap().len();
    here.store.obtain(&second, "api:2").await.expect("fetched");
    assert_eq!(swarm.log.lock().unwrap().len() - before, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_fetch_names_the_reason_and_leaves_nothing_behind() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Node::new("to-down"), Node::new("from-down"));
    let pin = there.build(1);
    let error = here.store.obtain(&pin, "api:1").await.expect_err("in no swarm");
    assert_eq!(error.code, Code::Unavailable);
    let _swarm = Swarm::connect(&there, &here, Fault::Nothing, false);
    let error = here.store.obtain(&pin, &format!("api:1@sha256:{}", "0".repeat(64))).await.expect_err("down");
    assert_eq!(
        (error.code, error.message.as_str()),
        (Code::Unavailable, "api:1 is only on node1, which is down; it had no time for a second copy")
    );
    let unknown = ImagePin { id: format!("sha256:{}", "0".repeat(64)), ..pin };
    let error = here.store.obtain(&unknown, "api:1").await.expect_err("unknown");
    assert!(error.message.starts_with("no node has api:1 any more"), "{error}");
    assert_eq!(here.blobs(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn service_gets_the_newest_build_of_the_swarm() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Node::new("to-newest"), Node::new("from-newest"));
    let (old, new) = (here.build(1), there.build(2));
    let _swarm = Swarm::connect(&there, &here, Fault::Nothing, true);
    let auth = RegistryAuth::default();
    let found = here.store.resolve("api:1", &auth).await.expect("found");
    let pinned = here.store.pin(&format!("api:1@{}", found.digest), NodeId(2)).expect("found on another node");
    assert_eq!(pinned.id, new.id);
    assert_eq!(found.platforms.len(), 1);
    // The same tag, built here again.
    let newest = here.build(3);
    let found = here.store.resolve("api:1", &auth).await.expect("found");
    let pinned = here.store.pin(&format!("api:1@{}", found.digest), NodeId(1)).expect("built here");
    assert!(pinned.id == newest.id && pinned.id != old.id && pinned.id != new.id);
    // A push sends the same manifest.
    assert_eq!(here.store.image("api:1").expect("there").1.manifest, found.digest);
}

/// Scenario I18.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_images_in_use_remain_a_day_after_fifty_deploys() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Node::new("to-many"), Node::new("from-many"));
    let _swarm = Swarm::connect(&there, &here, Fault::Nothing, true);
    let mut ids = Vec::new();
    for build in 0..50 {
        let mut archive = Vec::new();
        ImageBuilder::new().file("/build", build.to_string(), 0o644).write("api:1", &mut archive).expect("packed");
        there.store.load_from(archive.as_slice()).expect("loaded");
        let pin = there.store.pin("api:1", NodeId(1)).expect("no registry has it");
        here.store.obtain(&pin, "api:1").await.expect("fetched");
        ids.push(pin.id);
    }
    // Those of the current spec and of the previous one.
    let used = ids.split_off(48).into_iter().collect();
    assert_eq!(here.store.clean(&used, clock::now()).expect("cleaned").len(), 0);
    let tomorrow = clock::now().after(Duration::from_secs(24 * 3600));
    assert_eq!(here.store.clean(&used, tomorrow).expect("cleaned").len(), 48);
    // Each has a manifest, a configuration and a layer.
    assert_eq!((here.store.count(), here.blobs()), (2, 6));
    assert_eq!(there.store.clean(&used, tomorrow).expect("cleaned").len(), 0, "the builds of the user stay");
}

#[tokio::test(flavor = "multi_thread")]
async fn image_gets_a_digest_only_if_the_manifest_with_this_digest_names_it() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Node::new("to-claimed"), Node::new("from-claimed"));
    there.build(2);
    let other = digest_of(&there.store.documents("api:1").await.expect("packed").manifest.0);
    let pin = there.build(1);
    let _swarm = Swarm::connect(&there, &here, Fault::Nothing, true);
    for is_here in [false, true] {
        for digest in [format!("sha256:{:064}", 7), other.clone()] {
            let claimed = format!("api@{digest}");
            there.store.name_for_service(&pin.id, &claimed).expect("named");
            let error = here.store.obtain(&pin, &claimed).await.expect_err("another digest");
            assert!(error.message.ends_with(&format!("its manifest does not have the digest {digest}")), "{error}");
            assert!(here.store.get(&claimed).is_err() && here.store.get(&pin.id).is_ok() == is_here);
            assert!(here.store.resolve(&claimed, &RegistryAuth::default()).await.is_err());
        }
        here.store.obtain(&pin, "api:1").await.expect("fetched");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_other_compression_passes_on_the_manifest_of_the_digest() {
    if !skep_testkit::has_root() {
        return;
    }
    let [builder, copy, here, alone] = ["builder", "copy", "third", "alone"].map(|name| Node::new(&format!("proof-{name}")));
    let pin = builder.build(1);
    let name = format!("api:1@{}", digest_of(&builder.store.documents(&pin.id).await.expect("packed").manifest.0));
    // An image whose manifest has a name is not compressed.
    copy.build(1);
    copy.store.name_for_service(&pin.id, "api:1").expect("named");
    let first = Swarm::connect(&builder, &copy, Fault::Nothing, true);
    copy.store.obtain(&pin, &name).await.expect("proven");
    assert!(first.log.lock().unwrap().is_empty(), "it has the layers");
    copy.store.collect().expect("collected");
    let _second = Swarm::connect(&copy, &here, Fault::Nothing, true);
    here.store.obtain(&pin, &name).await.expect("fetched");
    assert_eq!(here.store.get(&name).expect("named").id, pin.id);
    // Without other nodes, the own layers are compressed.
    alone.build(1);
    let _third = Swarm::connect(&builder, &alone, Fault::Nothing, false);
    alone.store.obtain(&pin, &name).await.expect("proven");
}

#[tokio::test(flavor = "multi_thread")]
async fn blob_of_a_layer_that_is_already_unpacked_is_verified() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Node::new("to-known"), Node::new("from-known"));
    here.build(1);
    there.build(1);
    let mut config: serde_json::Value = serde_json::from_slice(&there.store.config_of("api:1").expect("read")).expect("JSON");
    config["author"] = "another".into();
    let layers = there.store.layers_of("api:1").expect("layers");
    there.store.assemble(config.to_string().as_bytes(), &layers, &["api:2".to_owned()]).expect("built");
    let pin = there.store.pin("api:2", NodeId(1)).expect("no registry has it");
    let _swarm = Swarm::connect(&there, &here, Fault::OtherLayer, true);
    here.store.obtain(&pin, "api:2").await.expect("fetched from the second node");
    assert_ne!(here.store.image(&pin.id).expect("there").1.layers[0].blob, digest_of(FORGED));
}

#[test]
fn documents_of_other_images_are_rejected() {
    if !skep_testkit::has_root() {
        return;
    }
    let there = Node::new("from-wrong");
    let pin = there.build(1);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let documents = runtime.block_on(there.store.documents(&pin.id)).expect("there");
    assert!(verify(&pin.id, documents.clone()).is_ok());
    assert!(verify(&format!("sha256:{}", "0".repeat(64)), documents.clone()).is_err(), "another image");
    let other = String::from_utf8(documents.manifest.0.to_vec()).expect("text").replace(&pin.id, &"sha256:".repeat(3));
    for manifest in [other, "{}".to_owned(), "not JSON".to_owned()] {
        let documents = ImageDocuments { manifest: manifest.into_bytes().into(), ..documents.clone() };
        assert!(verify(&pin.id, documents).is_err());
    }
}
