//! The registry protocol, against a mock server on the loopback interface. Unpacking layers needs root.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde_json::json;
use skep_types::host::{Progress, RegistryAuth};
use skep_types::reference::Reference;
use tokio::sync::mpsc;

use self::mock::{Mock, Reply, Request};
use super::RegistryOptions;
use super::client::RepositoryClient;
use super::connect::RegistryTimeout;
use crate::builder::ImageBuilder;
use crate::config::{DOCKER_MANIFEST, OCI_INDEX};
use crate::digest::digest_of;
use crate::files::crash;
use crate::store::ImageStore;

mod damage;
mod mock;
mod owner;
mod push;
mod shared;

/// Size of the test image's file in bytes.
const SMALL: u32 = 200 << 10;
/// Size for a push that needs two chunks, and for a disk that is too small.
const LARGE: u32 = 9 << 20;

/// An image store in a temporary directory that is removed at the end of the test.
struct Store {
    dir: PathBuf,
    store: Arc<ImageStore>,
}

impl Store {
    fn new(name: &str) -> Self {
        let dir = std::env::temp_dir().join(format!("skep-registry-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        let store = ImageStore::open(&dir, RegistryOptions::default()).expect("opened");
        Self { dir, store }
    }

    /// Returns the number of blobs and of unpacked layers.
    fn files(&self) -> (usize, usize) {
        let count = |path: &str| std::fs::read_dir(self.dir.join(path)).expect("there").count();
        (count("image/blobs/sha256") + count("image/tmp"), count("image/layers"))
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// Content of a registry with one image.
#[derive(Clone)]
struct Content {
    manifest: String,
    layer: String,
    blobs: BTreeMap<String, Vec<u8>>,
}

impl Content {
    /// Packs the test image. `store` gets it under the name `local:1`.
    fn new(store: &Store) -> Self {
        Self::with_size(store, SMALL)
    }

    fn with_size(store: &Store, size: u32) -> Self {
        let large: Vec<u8> = (0..size).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
        let mut archive = Vec::new();
        ImageBuilder::new().file("/large", large, 0o644).cmd(&["/x"]).write("local:1", &mut archive).expect("packed");
        store.store.load_from(archive.as_slice()).expect("loaded");
        let (_, image) = store.store.image("local:1").expect("there");
        let digests = [image.manifest.clone(), image.layers[0].blob.clone(), store.store.get("local:1").expect("there").id];
        let read = |digest: &String| (digest.clone(), store.store.blobs.read(digest).expect("there"));
        Self { manifest: image.manifest, layer: image.layers[0].blob.clone(), blobs: digests.iter().map(read).collect() }
    }

    /// Changes the declared size of the layer.
    fn with_layer_size(mut self, change: i64) -> Self {
        let mut manifest: serde_json::Value = serde_json::from_slice(&self.blobs[&self.manifest]).expect("JSON");
        let size = manifest["layers"][0]["size"].as_i64().expect("a size");
        manifest["layers"][0]["size"] = json!(size + change);
        let bytes = manifest.to_string().into_bytes();
        self.manifest = digest_of(&bytes);
        self.blobs.insert(self.manifest.clone(), bytes);
        self
    }

    /// Answers requests for the image `app:1` as a registry does.
    fn answer(&self, request: &Request) -> Reply {
        let name = request.path.rsplit('/').next().unwrap_or_default();
        let digest = if name == "1" { &self.manifest } else { name };
        match self.blobs.get(digest) {
            Some(bytes) if request.path.contains("/manifests/") => {
                Reply::new(200, bytes.clone()).header("Content-Type", DOCKER_MANIFEST).header("Docker-Content-Digest", digest)
            }
            Some(bytes) => Reply::new(200, bytes.clone()),
            None => Reply::new(404, json!({"errors": [{"code": "MANIFEST_UNKNOWN", "message": "unknown"}]}).to_string()),
        }
    }
}

fn quiet() -> mpsc::Sender<Progress> {
    mpsc::channel(1).0
}

fn anonymous() -> RegistryAuth {
    RegistryAuth::default()
}

#[tokio::test]
async fn pull_requests_each_document_once_and_looks_tags_up_by_head() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Store::new("once-a"), Store::new("once-b"));
    let content = Content::new(&here);
    let served = content.clone();
    let registry = Mock::start(move |request| served.answer(request));
    let name = format!("{}/app:1", registry.address);
    let config = here.store.get("local:1").expect("there").id;
    there.store.pull(&name, &anonymous(), &quiet()).await.expect("pulled");
    let expected = [
        "HEAD /v2/app/manifests/1".to_owned(),
        format!("GET /v2/app/manifests/{}", content.manifest),
        format!("GET /v2/app/blobs/{config}"),
        format!("GET /v2/app/blobs/{}", content.layer),
    ];
    assert_eq!(registry.lines(), expected);
    there.store.pull(&name, &anonymous(), &quiet()).await.expect("up to date");
    assert_eq!(registry.lines(), ["HEAD /v2/app/manifests/1"]);

    let missing = format!("{}/app@sha256:{}", registry.address, "0".repeat(64));
    let error = there.store.pull(&missing, &anonymous(), &quiet()).await.expect_err("no such digest");
    assert_eq!((error.to_string(), error.status()), (format!("{missing}: not found"), 404));
}

#[tokio::test]
async fn interrupted_download_resumes_and_its_digest_is_verified() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("resume-a");
    let content = Content::new(&here);
    // (registry supports ranges, a byte before the interruption is damaged)
    for (case, (ranges, damaged)) in [(true, false), (false, false), (true, true)].into_iter().enumerate() {
        let there = Store::new(&format!("resume-{case}"));
        let (served, count) = (content.clone(), AtomicUsize::new(0));
        let registry = Mock::start(move |request| {
            let reply = served.answer(request);
            if !request.path.ends_with(&served.layer) {
                return reply;
            }
            let mut bytes = served.blobs[&served.layer].clone();
            let (first, middle) = (count.fetch_add(1, Ordering::Relaxed) == 0, bytes.len() / 2);
            let offset = request.header("range").trim_start_matches("bytes=").trim_end_matches('-').parse().unwrap_or(0);
            if first {
                bytes[7] ^= u8::from(damaged);
                return Reply::new(200, bytes).cut(middle);
            }
            if !ranges {
                return Reply::new(200, bytes);
            }
            let range = format!("bytes {offset}-{}/{}", bytes.len() - 1, bytes.len());
            Reply::new(206, bytes.split_off(offset)).header("Content-Range", range)
        });
        let name = format!("{}/app:1", registry.address);
        let pulled = there.store.pull(&name, &anonymous(), &quiet()).await;
        let requests = registry.requests();
        let offsets: Vec<&str> =
            requests.iter().filter(|r| r.path.ends_with(&content.layer)).map(|r| r.header("range")).collect();
        assert!(offsets.len() == 2 && offsets[1].starts_with("bytes=") && offsets[1] != "bytes=0-", "{offsets:?}");
        if damaged {
            assert!(pulled.expect_err("wrong content").to_string().contains("content has digest"));
            assert_eq!(there.files(), (0, 0), "a failed pull leaves nothing behind");
        } else {
            pulled.expect("resumed");
        }
    }
}

#[tokio::test]
async fn download_without_data_is_tried_as_often_as_the_option_says() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Store::new("attempts-a"), Store::new("attempts-b"));
    let content = Content::new(&here);
    let served = content.clone();
    let registry = Mock::start(move |request| {
        let reply = served.answer(request);
        if request.path.ends_with(&served.layer) { reply.cut(0) } else { reply }
    });
    let name = format!("{}/app:1", registry.address);
    for attempts in [1, 3] {
        there.store.set_options(RegistryOptions { attempts: Some(attempts), ..RegistryOptions::default() });
        let _ = there.store.pull(&name, &anonymous(), &quiet()).await.expect_err("the layer never arrives");
        let tried = registry.lines().iter().filter(|line| line.ends_with(&content.layer)).count();
        assert_eq!(tried, attempts as usize);
    }
}

#[tokio::test]
async fn each_endpoint_is_independent() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Store::new("endpoints-a"), Store::new("endpoints-b"));
    let content = Content::new(&here);
    let hanging = Mock::start(|_| Reply::new(200, "").delay(Duration::from_secs(60)));
    let served = content.clone();
    // A mirror without the layer.
    let partial =
        Mock::start(
            move |request| {
                if request.path.ends_with(&served.layer) { Reply::new(404, "{}") } else { served.answer(request) }
            },
        );
    let served = content.clone();
    let complete = Mock::start(move |request| served.answer(request));
    let name = Reference::parse("app:1").expect("valid");
    let own = Reference { repository: "app".to_owned(), ..name.clone() };
    let mut endpoints = Vec::new();
    for mock in [&hanging, &partial, &complete] {
        let clients = there.store.clients().expect("clients");
        let route = clients.route(&RegistryOptions::default(), &mock.address, RegistryTimeout::Short).await;
        let (client, scheme) = route.expect("a client");
        assert_eq!(scheme, "http");
        endpoints.push(RepositoryClient::mirror(client, (scheme, &mock.address), &own, ""));
    }
    let begin = Instant::now();
    let found = there.store.find_at(name, None, endpoints).await.expect("found at the second mirror");
    there.store.pull_found(found, &quiet()).await.expect("pulled");
    assert!(begin.elapsed() < Duration::from_secs(30), "the hanging mirror is tried only once");
    assert_eq!(hanging.lines().len(), 1);
    assert_eq!(complete.lines(), [format!("GET /v2/app/blobs/{}", content.layer)]);
}

#[tokio::test]
async fn busy_registry_is_asked_again_after_the_requested_delay() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Store::new("busy-a"), Store::new("busy-b"));
    let (content, count) = (Content::new(&here), AtomicUsize::new(0));
    let registry = Mock::start(move |request| match count.fetch_add(1, Ordering::Relaxed) {
        0 => Reply::new(429, "{}").header("Retry-After", 1),
        _ => content.answer(request),
    });
    let begin = Instant::now();
    let name = format!("{}/app:1", registry.address);
    there.store.pull(&name, &anonymous(), &quiet()).await.expect("pulled after a pause");
    assert!(begin.elapsed() >= Duration::from_secs(1));

    let limit =
        json!({"errors": [{"code": "TOOMANYREQUESTS", "message": "You have reached your pull rate limit."}]}).to_string();
    let registry = Mock::start(move |_| Reply::new(429, limit.clone()).header("Retry-After", 20_000));
    let error = there.store.pull(&format!("{}/app:1", registry.address), &anonymous(), &quiet()).await.expect_err("limited");
    assert!(error.chain().contains("toomanyrequests") && error.chain().ends_with("pull rate limit."), "{}", error.chain());
}

#[tokio::test]
async fn unusable_manifests_are_rejected_with_the_reason() {
    let there = Store::new("manifests");
    let digest = format!("sha512:{}", "0".repeat(128));
    let entry = json!({"mediaType": "x", "size": 2, "digest": digest});
    for (manifest, text) in [
        (json!({"schemaVersion": 1, "name": "app", "tag": "1"}), "schema 1 are not supported"),
        (
            json!({"schemaVersion": 2, "mediaType": DOCKER_MANIFEST, "config": entry, "layers": null}),
            "unsupported algorithm sha512",
        ),
        (json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": null}), "no matching manifest for linux/"),
        (json!({"schemaVersion": 2, "manifests": [], "layers": []}), "both an index and the manifest"),
    ] {
        let registry = Mock::start(move |_| Reply::new(200, manifest.to_string()));
        let error = there.store.pull(&format!("{}/app:1", registry.address), &anonymous(), &quiet()).await.expect_err(text);
        assert!(error.chain().contains(text), "{}", error.chain());
    }
}

#[tokio::test]
async fn faults_of_a_registry_are_named_and_leave_nothing_behind() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("faults-a");
    let content = Content::new(&here);
    let layer = content.layer.clone();
    let wrong = vec![0; content.blobs[&layer].len()];
    type Fault = Box<dyn Fn(Reply) -> Reply + Send + Sync>;
    let cases: [(&str, Content, Fault); 6] = [
        ("end of file before message length reached", content.clone(), Box::new(|reply| reply.cut(1_000))),
        ("content has digest sha256:", content.clone(), Box::new(move |_| Reply::new(200, wrong.clone()))),
        ("the connection ended after", content.clone().with_layer_size(9), Box::new(|reply| reply)),
        ("is longer than declared", content.clone().with_layer_size(-9), Box::new(|reply| reply)),
        ("500 Internal Server Error: out of order", content.clone(), {
            Box::new(|_| Reply::new(500, r#"{"errors": [{"code": "UNKNOWN", "message": "out of order"}]}"#))
        }),
        ("stopped after 10 redirects", content, Box::new(|_| Reply::new(307, "").header("Location", "again"))),
    ];
    // At the same time, because the store repeats some requests after a pause.
    let pulls = cases.into_iter().enumerate().map(|(number, (text, served, fault))| {
        let layer = layer.clone();
        async move {
            let there = Store::new(&format!("faults-{number}"));
            let registry = Mock::start(move |request| {
                let reply = served.answer(request);
                if request.path.ends_with(&layer) || request.path.ends_with("/again") { fault(reply) } else { reply }
            });
            let pulled = there.store.pull(&format!("{}/app:1", registry.address), &anonymous(), &quiet()).await;
            let error = pulled.expect_err(text).chain();
            assert!(error.contains(text), "{text}: {error}");
            assert_eq!(there.files(), (0, 0), "{text}");
        }
    });
    futures_util::future::join_all(pulls).await;
}

#[tokio::test]
async fn pull_that_fills_the_disk_leaves_nothing_behind() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("full-a");
    let content = Content::with_size(&here, LARGE);
    let registry = Mock::start(move |request| content.answer(request));
    // The first disk has no room for the blob, and the second one none for the files in it.
    for size in ["5m", "14m"] {
        let disk = Disk::new(size);
        let store = ImageStore::open(&disk.0, RegistryOptions::default()).expect("opened");
        let error = store.pull(&format!("{}/app:1", registry.address), &anonymous(), &quiet()).await.expect_err("full");
        assert!(error.chain().contains("No space left on device") && error.chain().contains("prune"), "{}", error.chain());
        let count = |dir: &str| std::fs::read_dir(disk.0.join("image").join(dir)).expect("there").count();
        assert_eq!((count("blobs/sha256"), count("layers"), count("tmp")), (0, 0, 0), "{size}");
    }
}

#[tokio::test]
async fn a_kill_at_any_point_of_a_pull_leaves_the_image_or_nothing() {
    if !skep_testkit::has_root() {
        return;
    }
    let (here, there) = (Store::new("kill-a"), Store::new("kill-b"));
    let content = Content::new(&here);
    let registry = Mock::start(move |request| content.answer(request));
    let name = format!("{}/app:1", registry.address);
    let copies = here.dir.join("copies");
    std::fs::create_dir(&copies).expect("made");
    crash::watch(&there.dir, &copies);
    there.store.pull(&name, &anonymous(), &quiet()).await.expect("pulled");
    crash::stop(&there.dir);
    let mut seen = BTreeSet::new();
    for copy in std::fs::read_dir(&copies).expect("there").flatten() {
        let store = ImageStore::open(&copy.path(), RegistryOptions::default()).expect("opened");
        let copy = Store { dir: copy.path(), store };
        let has_image = copy.store.get(&name).is_ok();
        // The layer, the configuration and the manifest.
        assert_eq!(copy.files(), if has_image { (3, 1) } else { (0, 0) });
        seen.insert(has_image);
    }
    assert!(seen.contains(&false), "no copy was made");
}

/// A small file system that is unmounted at the end of the test.
struct Disk(PathBuf);

impl Disk {
    fn new(size: &str) -> Self {
        let dir = std::env::temp_dir().join(format!("skep-registry-disk-{size}-{}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("made");
        let mut mount = std::process::Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]).arg(&dir);
        assert!(mount.status().expect("mount runs").success());
        Self(dir)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount").arg("-l").arg(&self.0).status();
        let _ = std::fs::remove_dir(&self.0);
    }
}

/// Uploads that a mock registry has received, by path.
type Uploads = Arc<Mutex<BTreeMap<String, Vec<u8>>>>;

/// Starts a registry that stores uploads. `refuse_whole` makes it reject blobs that arrive in one request.
fn upload_registry(refuse_whole: bool, min_chunk: usize) -> (Mock, Uploads) {
    let uploads = Uploads::default();
    let stored = Arc::clone(&uploads);
    let registry = Mock::start(move |request| {
        let path = request.path.split('?').next().unwrap_or_default().to_owned();
        match request.method.as_str() {
            "HEAD" => Reply::new(404, ""),
            "POST" => Reply::new(202, "").header("Location", "/upload/1?state=a").header("OCI-Chunk-Min-Length", min_chunk),
            "PUT" if path == "/upload/1" && refuse_whole && !request.body.is_empty() => Reply::new(413, ""),
            "PATCH" => {
                stored.lock().expect("no panic").entry(path).or_default().extend(&request.body);
                // Some registries answer 201 instead of 202.
                Reply::new(201, "").header("Location", "/upload/1?state=b")
            }
            "PUT" => {
                let digest = request.path.rsplit("digest=").next().unwrap_or_default().replace("%3A", ":");
                let mut stored = stored.lock().expect("no panic");
                let parts = stored.remove("/upload/1").unwrap_or_default();
                let key = if path == "/upload/1" { digest } else { path };
                stored.insert(key, [parts, request.body.clone()].concat());
                Reply::new(201, "")
            }
            _ => Reply::new(405, ""),
        }
    });
    (registry, uploads)
}

#[tokio::test]
async fn push_sends_each_blob_in_one_request_or_in_chunks_of_the_required_size() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("push");
    let content = Content::with_size(&here, LARGE);
    // An image that a registry already has is pushed unchanged.
    let id = here.store.get("local:1").expect("there").id;
    let known = format!("docker.io/library/local@{}", content.manifest);
    here.store.change(|index| Ok(index.digests.insert(known, id))).expect("changed");
    for (refuse_whole, min_chunk) in [(false, 0), (true, 0), (true, 9 << 20)] {
        let (registry, uploads) = upload_registry(refuse_whole, min_chunk);
        let name = format!("{}/app:1", registry.address);
        here.store.tag("local:1", &name).expect("tagged");
        let digest = here.store.push(&name, &anonymous(), &quiet()).await.expect("pushed");
        assert_eq!(digest, content.manifest);
        let uploads = uploads.lock().expect("no panic");
        assert_eq!(digest_of(&uploads[&content.layer]), content.layer);
        assert_eq!(digest_of(&uploads["/v2/app/manifests/1"]), content.manifest);
        let requests = registry.requests();
        let mut chunks: Vec<usize> = requests.iter().filter(|r| r.method == "PATCH").map(|r| r.body.len()).collect();
        chunks.sort_by_key(|size| std::cmp::Reverse(*size));
        match (refuse_whole, min_chunk) {
            (false, _) => assert_eq!(chunks, Vec::<usize>::new()),
            // Two chunks of the layer, and the small configuration.
            (true, 0) => assert!(chunks.len() == 3 && chunks[0] == 8 << 20, "{chunks:?}"),
            (true, min) => assert!(chunks[0] >= min, "{chunks:?}"),
        }
    }
}

#[tokio::test]
async fn first_push_compresses_layers() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("compress");
    let mut archive = Vec::new();
    ImageBuilder::new().file("/zeros", vec![0; 3 << 20], 0o644).cmd(&["/x"]).write("zeros:1", &mut archive).expect("packed");
    here.store.load_from(archive.as_slice()).expect("loaded");
    let id = here.store.get("zeros:1").expect("there").id;
    let mut digests = Vec::new();
    for _ in 0..2 {
        let (registry, uploads) = upload_registry(false, 0);
        let name = format!("{}/app:1", registry.address);
        here.store.tag("zeros:1", &name).expect("tagged");
        digests.push(here.store.push(&name, &anonymous(), &quiet()).await.expect("pushed"));
        let sent: usize = uploads.lock().expect("no panic").values().map(Vec::len).sum();
        assert!(sent < 100_000, "{sent} bytes");
    }
    assert_eq!(digests[0], digests[1], "later pushes send the same manifest");
    assert_eq!(here.store.get("zeros:1").expect("there").id, id);
    // The archive with the compressed layer has the same image.
    let (there, mut archive) = (Store::new("compress-b"), Vec::new());
    here.store.save(&["zeros:1".to_owned()], &mut archive).expect("saved");
    there.store.load_from(archive.as_slice()).expect("loaded");
    assert_eq!(there.store.get("zeros:1").expect("there").id, id);
}

#[tokio::test]
async fn push_requests_a_token_for_pull_and_push() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("tokens");
    Content::new(&here);
    for (auth, expected) in [
        (RegistryAuth { username: "me".into(), password: "sesame".into(), ..anonymous() }, "GET"),
        (RegistryAuth { username: "<token>".into(), identity_token: "refresh".into(), ..anonymous() }, "POST"),
        (RegistryAuth { registry_token: "T0".into(), ..anonymous() }, ""),
    ] {
        let own = Arc::new(Mutex::new(String::new()));
        let address = Arc::clone(&own);
        let registry = Mock::start(move |request| {
            if request.path.starts_with("/token") {
                return Reply::new(200, r#"{"access_token": "T0"}"#);
            }
            if request.header("authorization") != "Bearer T0" {
                let realm = format!("http://{}/token", address.lock().expect("no panic"));
                let challenge = format!("Bearer realm=\"{realm}\",service=\"r\",scope=\"repository:app:pull\"");
                return Reply::new(401, "{}")
                    .header("WWW-Authenticate", "Basic realm=\"x\"")
                    .header("WWW-Authenticate", challenge);
            }
            if request.method == "HEAD" { Reply::new(200, "") } else { Reply::new(201, "") }
        });
        own.lock().expect("no panic").clone_from(&registry.address);
        let name = format!("{}/app:1", registry.address);
        here.store.tag("local:1", &name).expect("tagged");
        here.store.push(&name, &auth, &quiet()).await.expect("pushed");
        let requests = registry.requests();
        let token: Vec<&Request> = requests.iter().filter(|r| r.path.starts_with("/token")).collect();
        assert_eq!(token.iter().map(|r| r.method.as_str()).collect::<String>(), expected);
        let text = token.first().map(|r| format!("{}{}", r.path, String::from_utf8_lossy(&r.body))).unwrap_or_default();
        assert!(expected.is_empty() || text.contains("repository%3Aapp%3Apull%2Cpush"), "{text}");
        assert_eq!(text.contains("grant_type=refresh_token&refresh_token=refresh"), expected == "POST", "{text}");
    }
}

#[tokio::test]
async fn broken_token_server_is_reported_as_such() {
    let there = Store::new("broken-token");
    let broken = Mock::start(|_| Reply::new(500, r#"{"message": "out of order"}"#));
    let realm = broken.address.clone();
    let registry = Mock::start(move |_| {
        Reply::new(401, "{}").header("WWW-Authenticate", format!("Bearer realm=\"http://{realm}/token\",service=\"r\""))
    });
    let error = there.store.pull(&format!("{}/app:1", registry.address), &anonymous(), &quiet()).await.expect_err("no token");
    let text = error.chain();
    assert!(text.contains("unexpected status 500") && text.ends_with("out of order"), "{text}");
    // A rejected token means that the image is private or does not exist.
    let registry = Mock::start(|_| Reply::new(403, "{}"));
    let error = there.store.pull(&format!("{}/app:1", registry.address), &anonymous(), &quiet()).await.expect_err("denied");
    assert!(error.to_string().starts_with("pull access denied for "), "{error}");
}
