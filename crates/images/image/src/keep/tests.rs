//! Images that are made from layers, the cache, and what remains if the daemon is killed. Whiteouts need root.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Value, json};

use super::ImageLayer;
use crate::builder::ImageBuilder;
use crate::commit::Commit;
use crate::files::crash;
use crate::registry::RegistryOptions;
use crate::store::ImageStore;

/// A directory that is removed at the end of the test.
struct Scratch(PathBuf);

impl Scratch {
    /// Returns `None` without root.
    fn new(name: &str) -> Option<Self> {
        let path = std::env::temp_dir().join(format!("skep-keep-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(path.join("copies")).expect("made");
        skep_testkit::has_root().then_some(Self(path))
    }

    fn open(&self, name: &str) -> Arc<ImageStore> {
        ImageStore::open(&self.0.join(name), RegistryOptions::default()).expect("opened")
    }

    /// Makes a writable layer with one file, as a container leaves it.
    fn upper(&self, file: &str, text: &str) -> PathBuf {
        let upper = self.0.join("upper");
        fs::create_dir_all(upper.join("dev")).expect("made");
        fs::write(upper.join(file), text).expect("written");
        // Times are a part of a layer, and two calls can lie in different seconds.
        for name in ["dev", file, "."] {
            let time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1);
            fs::File::open(upper.join(name)).and_then(|opened| opened.set_modified(time)).expect("changed");
        }
        upper
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Drops a store, and waits for the threads that still use it.
fn close(store: Arc<ImageStore>) {
    let rest = Arc::downgrade(&store);
    drop(store);
    while rest.strong_count() > 0 {
        std::thread::yield_now();
    }
}

fn config() -> Vec<u8> {
    json!({"architecture": "amd64", "os": "linux", "config": {"Cmd": ["/x"], "ArgsEscaped": true}}).to_string().into_bytes()
}

/// Returns the names in the directories of a store.
fn names(root: &Path) -> [BTreeSet<String>; 3] {
    ["blobs/sha256", "layers", "tmp"].map(|dir| {
        let entries = fs::read_dir(root.join("image").join(dir)).expect(dir).flatten();
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    })
}

/// Checks that the store has all content of its images and cached results, and nothing else. Returns the names of the images.
fn check(store: &Arc<ImageStore>, root: &Path) -> Vec<String> {
    let index = store.index();
    let (mut blobs, mut layers) = store.cache.content();
    blobs.extend(index.blobs().into_iter().map(str::to_owned));
    layers.extend(index.layers().into_iter().map(str::to_owned));
    let hex = |all: &BTreeSet<String>| all.iter().map(|digest| digest[7..].to_owned()).collect::<BTreeSet<_>>();
    assert_eq!(names(root), [hex(&blobs), hex(&layers), BTreeSet::new()]);
    for name in index.tags.keys() {
        let top = store.mount_plan(name).expect("complete").remove(0);
        assert_eq!(fs::read_to_string(top.join("file")).expect(name), "text", "{name}");
    }
    index.tags.keys().cloned().collect()
}

#[test]
fn layers_become_images() {
    let Some(scratch) = Scratch::new("assemble") else { return };
    let store = scratch.open("root");
    let first = store.keep_layer(&scratch.upper("file", "text")).expect("kept");
    assert!(!scratch.0.join("upper").exists(), "the directory itself becomes the layer");
    let upper = scratch.upper("second", "2");
    let whiteout = rustix::fs::makedev(0, 0);
    let (kind, mode) = (rustix::fs::FileType::CharacterDevice, rustix::fs::Mode::empty());
    rustix::fs::mknodat(rustix::fs::CWD, upper.join("file"), kind, mode, whiteout).expect("made");
    let second = store.keep_layer(&upper).expect("kept");
    assert_eq!((first.size, second.size), (4, 1));
    let id = store.assemble(&config(), &[first.clone(), second.clone()], &["a:1".to_owned(), "b".to_owned()]).expect("made");
    let image = store.get("b:latest").expect("named");
    assert_eq!((image.id, image.layers), (id.clone(), vec![first.diff_id.clone(), second.diff_id.clone()]));
    let kept: Value = serde_json::from_slice(&store.config_of("a:1").expect("there")).expect("JSON");
    assert_eq!(kept["config"]["ArgsEscaped"], true, "unknown fields stay");

    // The archive of a layer has the same files as its directory.
    let mut archive = Vec::new();
    store.save(&["a:1".to_owned()], &mut archive).expect("saved");
    let other = scratch.open("other");
    other.load_from(archive.as_slice()).expect("loaded");
    assert_eq!(other.get("a:1").expect("there").id, id);
    let layers = other.layers_of("a:1").expect("there");
    assert_eq!(layers, [first, second.clone()]);
    for layer in &layers {
        let list = |store: &ImageStore| {
            let entries = fs::read_dir(store.layer_dir(layer)).expect("there").flatten();
            entries.map(|entry| entry.file_name()).collect::<BTreeSet<_>>()
        };
        assert_eq!(list(&store), list(&other));
    }

    for (config, names, text) in
        [("[]", "a:1", "not a JSON object"), ("{", "a:1", "configuration"), ("{}", "A:1", "must be lowercase")]
    {
        let error = store.assemble(config.as_bytes(), std::slice::from_ref(&second), &[names.to_owned()]).expect_err(text);
        assert!(error.status() == 400 && error.to_string().contains(text), "{error}");
    }
}

#[test]
fn cached_results_survive_until_they_are_pruned() {
    let Some(scratch) = Scratch::new("cache") else { return };
    let store = scratch.open("root");
    let root = scratch.0.join("root");
    assert!(store.cache_get("a").is_none());
    for (key, text) in [("a", "text"), ("b", "other text"), ("c", "yet another text")] {
        let layer = store.keep_layer(&scratch.upper("file", text)).expect("kept");
        store.cache_put(key, &format!("RUN {key}"), &layer).expect("stored");
    }
    let used = store.cache_get("a").expect("cached");
    store.assemble(&config(), std::slice::from_ref(&used), &["app:1".to_owned()]).expect("made");
    store.cache_save().expect("saved");
    drop(store);
    // The value still uses the store that is closed here. A build does not outlive the daemon either.
    drop(used);

    let store = scratch.open("root");
    let usage = store.cache_usage();
    let rows: Vec<_> = usage.iter().map(|r| (r.key.as_str(), r.description.as_str(), r.uses, r.shared, r.in_use)).collect();
    assert_eq!(rows, [("a", "RUN a", 1, true, false), ("c", "RUN c", 0, false, false), ("b", "RUN b", 0, false, false)]);
    assert!(usage[0].last_used > usage[1].last_used && usage[1].last_used >= usage[1].created);
    assert!(usage[2].last_used < usage[1].created, "the time of an unused result is that of its storage");
    assert!(usage.iter().all(|r| r.size > 1024), "archive and files: {usage:?}");
    store.remove("app:1", false, &|_| Vec::new()).expect("removed");
    check(&store, &root);

    // The least recently used result goes first, and those in use stay.
    let limit = usage.iter().map(|r| r.size).sum::<u64>() - 1;
    let pruned = store.cache_prune(limit, &|_| true).expect("pruned");
    assert_eq!((pruned.results.len(), pruned.results[0].key.as_str(), pruned.freed), (1, "b", usage[2].size));
    let used = store.cache_get("c").expect("cached");
    assert_eq!(store.cache_prune(0, &|r| r.key == "c").expect("nothing to prune").results, []);
    assert_eq!(store.cache_prune(0, &|_| true).expect("pruned").results[0].key, "a");
    assert!(store.cache_get("a").is_none());
    check(&store, &root);
    drop(used);
    store.cache_prune(0, &|_| true).expect("pruned");
    assert_eq!(names(&root), <[BTreeSet<String>; 3]>::default());

    fs::write(root.join("image/cache.json"), "{").expect("written");
    assert_eq!(scratch.open("root").cache_usage(), []);
}

#[test]
fn a_layer_stays_as_long_as_it_is_used() {
    let Some(scratch) = Scratch::new("lease") else { return };
    let store = scratch.open("root");
    let layer = store.keep_layer(&scratch.upper("file", "text")).expect("kept");
    let same = store.keep_layer(&scratch.upper("file", "text")).expect("kept");
    assert_eq!(layer, same);
    drop(layer);
    store.collect().expect("collected");
    assert!(store.layer_dir(&same).join("file").exists());
    store.assemble(&config(), std::slice::from_ref(&same), &["app:1".to_owned()]).expect("made");
    let base = store.layers_of("app:1").expect("there");
    store.remove("app:1", false, &|_| Vec::new()).expect("removed");
    drop(same);
    assert!(store.layer_dir(&base[0]).join("file").exists(), "a build uses the removed image");
    drop(base);
    assert_eq!(names(&scratch.0.join("root")), <[BTreeSet<String>; 3]>::default());
}

#[test]
fn stopped_containers_keep_the_layers_of_removed_images() {
    let Some(scratch) = Scratch::new("used") else { return };
    let store = scratch.open("root");
    let layer = store.keep_layer(&scratch.upper("file", "text")).expect("kept");
    let id = store.assemble(&config(), std::slice::from_ref(&layer), &["app:1".to_owned()]).expect("made");
    let lower = store.mount_plan("app:1").expect("there").remove(0);
    drop(layer);
    let stopped = |image: &str| if image == id { vec![("container".to_owned(), false)] } else { Vec::new() };
    store.remove(&id, true, &stopped).expect("removed");
    assert!(store.get("app:1").is_err() && store.list().is_empty());
    close(store);
    let store = scratch.open("root");
    assert!(lower.join("file").exists());
    // The container was removed meanwhile.
    store.remove("other", true, &|_| Vec::new()).expect_err("no such image");
    store.assemble(&config(), &[], &["empty:1".to_owned()]).expect("made");
    store.remove("empty:1", true, &|_| Vec::new()).expect("removed");
    assert_eq!(names(&scratch.0.join("root")), <[BTreeSet<String>; 3]>::default());
}

#[test]
fn damage_by_a_power_failure_is_found_and_repaired() {
    let Some(scratch) = Scratch::new("power") else { return };
    let (root, file) = (scratch.0.join("root"), scratch.0.join("root/image/images.json"));
    let mut archive = Vec::new();
    ImageBuilder::new().file("/file", "text", 0o644).cmd(&["/x"]).write("app:1", &mut archive).expect("packed");
    let (mut layer, mut blob) = (PathBuf::new(), PathBuf::new());
    // (damaged file, remaining images)
    for (case, images) in [("layer", 1), ("blob", 0)] {
        let store = scratch.open("root");
        store.load_from(archive.as_slice()).expect("loaded");
        let cached = store.layers_of("app:1").expect("there").remove(0);
        store.cache_put("key", "RUN", &cached).expect("stored");
        layer = store.layer_dir(&cached).join("file");
        blob = store.blobs.path(&cached.blob).expect("valid");
        drop(cached);
        close(store);
        let mut index: Value = serde_json::from_slice(&fs::read(&file).expect("there")).expect("JSON");
        let all: Vec<String> = names(&root).iter().flatten().map(|hex| format!("sha256:{hex}")).collect();
        index["unsynced"] = json!({"boot": "an earlier one", "digests": all});
        fs::write(&file, index.to_string()).expect("written");
        fs::write(if case == "layer" { &layer } else { &blob }, "").expect("damaged");

        let store = scratch.open("root");
        assert_eq!(check(&store, &root).len(), images, "{case}");
        close(store);
    }
    assert!(!layer.exists() && !blob.exists());
}

#[test]
fn a_kill_at_any_point_leaves_complete_images_and_nothing_else() {
    let Some(scratch) = Scratch::new("kill") else { return };
    let (root, copies) = (scratch.0.join("root"), scratch.0.join("copies"));
    let store = scratch.open("root");
    crash::watch(&root, &copies);
    let mut archive = Vec::new();
    ImageBuilder::new().file("/file", "text", 0o644).cmd(&["/x"]).write("loaded:1", &mut archive).expect("packed");
    store.load_from(archive.as_slice()).expect("loaded");
    let layer = store.keep_layer(&scratch.upper("file", "text")).expect("kept");
    store.cache_put("key", "RUN", &layer).expect("stored");
    let made = |layers: &[ImageLayer], name: &str| store.assemble(&config(), layers, &[name.to_owned()]).expect("made");
    made(&[layer], "built:1");
    store.remove("loaded:1", false, &|_| Vec::new()).expect("removed");
    store.cache_prune(0, &|_| true).expect("pruned");
    let mut changes = Vec::new();
    let mut bundle = skep_archive::Bundle::new(&mut changes);
    bundle.file("file", b"text").and_then(|()| bundle.file("more", b"2")).expect("packs");
    bundle.finish().expect("ends");
    let parent = store.get("built:1").expect("there").id;
    let commit = Commit { parent, reference: "committed:1".to_owned(), ..Commit::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(store.commit(commit, io::Cursor::new(changes))).expect("committed");
    store.remove("built:1", false, &|_| Vec::new()).expect("removed");
    store.remove("committed:1", false, &|_| Vec::new()).expect("removed");

    crash::stop(&root);
    let mut seen = BTreeSet::new();
    let count = fs::read_dir(&copies).expect("there").count();
    for number in 1..=count {
        let copy = copies.join(number.to_string());
        let store = ImageStore::open(&copy, RegistryOptions::default()).expect("opened");
        seen.insert((check(&store, &copy), store.cache_usage().len()));
    }
    assert!(count >= 20, "{count} renames");
    let tags = |tags: &[&str]| tags.iter().map(|tag| format!("docker.io/library/{tag}")).collect::<Vec<_>>();
    let expected = [
        (tags(&[]), 0),
        (tags(&["loaded:1"]), 0),
        (tags(&["loaded:1"]), 1),
        (tags(&["built:1", "loaded:1"]), 1),
        (tags(&["built:1"]), 1),
        (tags(&["built:1"]), 0),
        (tags(&["built:1", "committed:1"]), 0),
        (tags(&["committed:1"]), 0),
    ];
    assert_eq!(seen, BTreeSet::from(expected));
}
