//! Images that arrive in archives, and what remains of them afterwards. Unpacking layers and mounting disks needs root.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Cursor, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use skep_engine_api::ImportParameters;
use skep_image::{Commit, ImageBuilder, ImageStore, RegistryOptions};
use skep_types::host::Removed;

/// A temporary directory that is removed at the end of the test.
struct Scratch(PathBuf);

impl Scratch {
    /// Returns `None` without root.
    fn new(name: &str) -> Option<Self> {
        let path = std::env::temp_dir().join(format!("skep-archives-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).unwrap();
        skep_testkit::has_root().then_some(Self(path))
    }

    fn store(&self, name: &str) -> Arc<ImageStore> {
        ImageStore::open(&self.0.join(name), RegistryOptions::default()).unwrap()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Returns the names of all files and directories of an image store, except its index.
fn content(store: &Path) -> Vec<String> {
    let dirs = ["blobs/sha256", "layers", "tmp"].map(|dir| store.join("image").join(dir));
    let entries = dirs.iter().flat_map(|dir| fs::read_dir(dir).unwrap().flatten());
    let mut paths: Vec<String> = entries.map(|entry| entry.path().display().to_string()).collect();
    paths.sort();
    paths
}

fn app(tag: &str, size: usize) -> Vec<u8> {
    let mut out = Vec::new();
    let content: Vec<u8> = (0..size as u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    ImageBuilder::new().file("/file", content, 0o644).cmd(&["/x"]).write(tag, &mut out).unwrap();
    out
}

fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, path, *bytes).unwrap();
    }
    archive.into_inner().unwrap()
}

fn files_of(archive: &[u8]) -> BTreeMap<String, Vec<u8>> {
    let mut out = BTreeMap::new();
    for entry in tar::Archive::new(archive).entries().unwrap() {
        let mut entry = entry.unwrap();
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).unwrap();
        out.insert(entry.path().unwrap().display().to_string(), bytes);
    }
    out
}

fn digest(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

/// A small file system that is unmounted at the end of the test.
struct Disk(PathBuf);

impl Disk {
    fn new(at: &Path, size: &str) -> Self {
        fs::create_dir_all(at).unwrap();
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]).arg(at).status();
        assert!(mounted.unwrap().success());
        Self(at.to_owned())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_operations_on_a_full_disk_leave_nothing_behind() {
    let Some(scratch) = Scratch::new("full") else { return };
    let root = scratch.0.join("small");
    let _disk = Disk::new(&root, "12m");
    let store = scratch.store("small");
    store.load_from(app("base:1", 1 << 20).as_slice()).unwrap();
    let (before, images) = (content(&root), store.list());
    // The archive fits, but not its unpacked layer.
    for size in [7 << 20, 20 << 20] {
        let error = store.load_from(app("large:1", size).as_slice()).unwrap_err();
        assert!(error.chain().contains("No space left on device"), "{}", error.chain());
        assert_eq!(content(&root), before);
        let large = tar(&[("large", &vec![7; size])]);
        store.import(Box::pin(Cursor::new(large.clone())), ImportParameters::default()).await.unwrap_err();
        assert_eq!(content(&root), before);
        let commit = Commit { parent: images[0].id.clone(), ..Commit::default() };
        store.commit(commit, Cursor::new(large)).await.unwrap_err();
        assert_eq!(content(&root), before);
    }
    assert_eq!(store.list(), images);
    // A damaged archive does not fill the disk either, and neither do the other files of a good one.
    let mut damaged = app("damaged:1", 1 << 20);
    damaged.truncate(900_000);
    store.load_from(damaged.as_slice()).unwrap_err();
    assert_eq!(content(&root), before);
    store.load_from(app("base:2", 1 << 20).as_slice()).unwrap();
    assert_eq!(content(&root), before, "the same image under another name");
}

#[tokio::test(flavor = "multi_thread")]
async fn saved_archive_is_an_oci_layout() {
    let Some(scratch) = Scratch::new("layout") else { return };
    let store = scratch.store("here");
    store.load_from(app("app:1", 1000).as_slice()).unwrap();
    store.tag("app:1", "localhost:5000/team/app:2").unwrap();
    let mut saved = Vec::new();
    store.save(&["app:1".to_owned(), "localhost:5000/team/app:2".to_owned()], &mut saved).unwrap();
    let mut files = files_of(&saved);
    assert_eq!(files["oci-layout"], br#"{"imageLayoutVersion":"1.0.0"}"#);
    let index: Value = serde_json::from_slice(&files["index.json"]).unwrap();
    let entries = index["manifests"].as_array().unwrap();
    let names: Vec<&str> = entries.iter().map(|e| e["annotations"]["io.containerd.image.name"].as_str().unwrap()).collect();
    assert_eq!(names, ["docker.io/library/app:1", "localhost:5000/team/app:2"]);
    let blob = |entry: &Value| files[&format!("blobs/sha256/{}", &entry["digest"].as_str().unwrap()[7..])].clone();
    let manifest: Value = serde_json::from_slice(&blob(&entries[0])).unwrap();
    for entry in manifest["layers"].as_array().unwrap().iter().chain([&manifest["config"], &entries[0]]) {
        let bytes = blob(entry);
        assert_eq!(
            (digest(&bytes), bytes.len() as u64),
            (entry["digest"].as_str().unwrap().to_owned(), entry["size"].as_u64().unwrap())
        );
    }
    // Without Docker's manifest, the archive is loaded as an OCI layout.
    files.remove("manifest.json");
    let layout: Vec<(&str, &[u8])> = files.iter().map(|(path, bytes)| (path.as_str(), bytes.as_slice())).collect();
    let there = scratch.store("there");
    assert_eq!(there.load_from(tar(&layout).as_slice()).unwrap(), ["app:1", "localhost:5000/team/app:2"]);
    assert_eq!(there.get("app:1").unwrap().id, store.get("app:1").unwrap().id);
}

#[tokio::test(flavor = "multi_thread")]
async fn archives_of_other_tools_are_loaded() {
    let Some(scratch) = Scratch::new("tools") else { return };
    let store = scratch.store("here");
    // An image without layers, whose lists are null.
    let config = json!({"architecture": "amd64", "os": "linux", "created": "2024-01-02T03:04:05+02:00", "config": null,
        "rootfs": {"type": "layers", "diff_ids": null}});
    let config = config.to_string().into_bytes();
    let list = json!([{"Config": "config.json", "RepoTags": ["scratch:1"], "Layers": null}]).to_string();
    let archive = tar(&[("config.json", &config), ("manifest.json", list.as_bytes())]);
    assert_eq!(store.load_from(archive.as_slice()).unwrap(), ["scratch:1"]);
    assert_eq!(store.get("scratch:1").unwrap().created.rfc3339(), "2024-01-02T01:04:05.000000000Z");
    let layers = store.mount_plan("scratch:1").unwrap();
    assert!(layers.len() == 1 && fs::read_dir(&layers[0]).unwrap().next().is_none(), "overlayfs needs a layer");

    // An index that has only a manifest for another platform.
    let layer = tar(&[("file", b"text")]);
    let config = json!({"architecture": "sparc64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": [digest(&layer)]}});
    let entry = |bytes: &[u8]| json!({"mediaType": "application/x", "size": bytes.len(), "digest": digest(bytes)});
    let config = config.to_string().into_bytes();
    let manifest = json!({"schemaVersion": 2, "config": entry(&config), "layers": [entry(&layer)]}).to_string().into_bytes();
    let mut listed = entry(&manifest);
    listed["platform"] = json!({"os": "linux", "architecture": "sparc64"});
    let missing =
        json!({"mediaType": "x", "size": 1, "digest": digest(b"-"), "platform": {"os": "linux", "architecture": "s390x"}});
    let nested = json!({"schemaVersion": 2, "manifests": [missing, listed]}).to_string().into_bytes();
    let mut top = entry(&nested);
    top["annotations"] = json!({"org.opencontainers.image.ref.name": "foreign:1"});
    let index = json!({"schemaVersion": 2, "manifests": [top]}).to_string().into_bytes();
    let blobs = [&layer, &config, &manifest, &nested].map(|b| (format!("blobs/sha256/{}", &digest(b)[7..]), b.as_slice()));
    let mut files: Vec<(&str, &[u8])> = blobs.iter().map(|(path, bytes)| (path.as_str(), *bytes)).collect();
    files.push(("index.json", &index));
    assert_eq!(store.load_from(tar(&files).as_slice()).unwrap(), ["foreign:1"]);
    assert_eq!(store.get("foreign:1").unwrap().architecture, "sparc64");
}

#[tokio::test(flavor = "multi_thread")]
async fn import_accepts_compressed_archives_and_a_platform() {
    let Some(scratch) = Scratch::new("import") else { return };
    let store = scratch.store("here");
    let archive = tar(&[("etc/motd", b"hello")]);
    for program in ["cat", "gzip", "bzip2", "xz", "zstd"] {
        let mut command = Command::new(program);
        let compressor = if program == "cat" { &mut command } else { command.arg("-c") };
        let Ok(mut child) = compressor.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn() else { continue };
        child.stdin.take().unwrap().write_all(&archive).unwrap();
        let compressed = child.wait_with_output().unwrap().stdout;
        let reference = format!("{program}:1");
        let import = ImportParameters {
            reference: reference.clone(),
            platform: "linux/sparc64".to_owned(),
            ..ImportParameters::default()
        };
        store.import(Box::pin(Cursor::new(compressed)), import).await.unwrap();
        let image = store.get(&reference).unwrap();
        assert_eq!((image.architecture.as_str(), image.layers), ("sparc64", vec![digest(&archive)]), "{program}");
        assert_eq!(fs::read(store.mount_plan(&reference).unwrap()[0].join("etc/motd")).unwrap(), b"hello");
    }
    for (platform, text) in [("foobar", "unknown operating system"), ("windows/amd64", "operating system is not supported")] {
        let import = ImportParameters { platform: platform.to_owned(), ..ImportParameters::default() };
        let error = store.import(Box::pin(Cursor::new(archive.clone())), import).await.unwrap_err();
        assert!(error.status() == 400 && error.to_string().contains(text), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_applies_changes_to_the_configuration_of_the_container() {
    let Some(scratch) = Scratch::new("commit") else { return };
    let store = scratch.store("here");
    store.load_from(app("app:1", 10).as_slice()).unwrap();
    let config = skep_types::container::ContainerConfig { env: vec!["PATH=/bin".to_owned()], ..Default::default() };
    let commit = Commit {
        parent: store.get("app:1").unwrap().id,
        config,
        reference: "app:2".to_owned(),
        changes: vec!["ENV PATH=/usr/bin:$PATH".to_owned(), "ONBUILD RUN true".to_owned()],
        ..Commit::default()
    };
    store.commit(commit, Cursor::new(tar(&[("new", b"file")]))).await.unwrap();
    let image = store.get("app:2").unwrap();
    assert_eq!((image.env, image.on_build), (vec!["PATH=/usr/bin:/bin".to_owned()], vec!["RUN true".to_owned()]));
}

#[test]
fn digest_references_go_with_the_last_tag_of_their_repository() {
    let Some(scratch) = Scratch::new("untag") else { return };
    let store = scratch.store("here");
    store.load_from(app("app:1", 10).as_slice()).unwrap();
    store.tag("app:1", "other/app:1").unwrap();
    store.tag("app:1", "other/app:2").unwrap();
    let id = store.get("app:1").unwrap().id;
    drop(store);
    // As after a push of both repositories.
    let file = scratch.0.join("here/image/images.json");
    let mut index: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let manifest = index["images"][&id]["manifest"].as_str().unwrap().to_owned();
    for repository in ["docker.io/library/app", "docker.io/other/app"] {
        index["digests"][format!("{repository}@{manifest}")] = json!(id);
    }
    fs::write(&file, index.to_string()).unwrap();

    let store = scratch.store("here");
    let unused = |_: &str| Vec::new();
    let untagged = |name: &str| Removed::Untagged(name.to_owned());
    assert_eq!(store.remove("other/app:1", false, &unused).unwrap(), [untagged("other/app:1")]);
    let removed = store.remove("other/app:2", false, &unused).unwrap();
    assert_eq!(removed, [untagged("other/app:2"), untagged(&format!("other/app@{manifest}"))]);
    assert_eq!(store.get(&id).unwrap().repo_digests, [format!("app@{manifest}")]);
    assert!(store.remove("app:1", false, &unused).unwrap().contains(&Removed::Deleted(id)));
    assert_eq!(content(&scratch.0.join("here")), Vec::<String>::new());
}

#[test]
fn tag_that_looks_like_a_digest_is_rejected() {
    let Some(scratch) = Scratch::new("tag") else { return };
    let store = scratch.store("here");
    store.load_from(app("app:1", 10).as_slice()).unwrap();
    let error = store.tag("app:1", "sha256:foo").unwrap_err();
    assert!(error.to_string().ends_with("refusing to create an ambiguous tag using digest algorithm as name"), "{error}");
    store.tag("app:1", "sha256x:foo").unwrap();
}
