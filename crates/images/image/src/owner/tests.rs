//! The administrator and another owner, with one store. Unpacking layers needs root.

use std::sync::Arc;

use super::*;
use crate::{ImageBuilder, ImageStore, RegistryOptions};

fn owner() -> ImageOwner {
    ImageOwner { name: "other".into(), sees_only_loaded: false, may_use_loopback: false }
}
const NAMES: [&str; 3] = ["base:1", "app:1", "localhost:5000/app:1"];

fn open() -> (tempfile::TempDir, Arc<ImageStore>, Arc<ImageStore>) {
    let dir = tempfile::tempdir().unwrap();
    let admin = ImageStore::open(dir.path(), RegistryOptions::default()).unwrap();
    let other = admin.for_owner(owner());
    (dir, admin, other)
}

fn load(store: &Arc<ImageStore>, name: &str, content: &str) -> String {
    let mut archive = Vec::new();
    ImageBuilder::new().file("/file", content, 0o644).write(name, &mut archive).unwrap();
    store.load_from(archive.as_slice()).unwrap();
    store.get(name).unwrap().id
}

fn id(store: &ImageStore, name: &str) -> Option<String> {
    store.get(name).ok().map(|image| image.id)
}

fn remove(store: &ImageStore, name: &str) -> bool {
    store.remove(name, true, &|_| Vec::new()).is_ok()
}

#[test]
fn names_of_an_owner_mean_nothing_to_the_administrator() {
    if !skep_testkit::has_root() {
        return;
    }
    let (_dir, admin, other) = open();
    let base = load(&admin, "base:1", "trusted");
    assert_eq!(id(&other, "base:1").as_ref(), Some(&base));
    let own = load(&other, "base:1", "forged");
    assert_eq!(id(&admin, "base:1").as_ref(), Some(&base));
    assert_eq!(admin.get(&own).unwrap().repo_tags, ["other.invalid/docker.io/library/base:1"]);
    assert_eq!(other.list().iter().map(|image| &image.id).collect::<Vec<_>>(), [&own]);

    assert!(remove(&other, "base:1") && other.list().is_empty());
    assert_eq!((id(&admin, &own), admin.mount_plan("base:1").unwrap()[0].exists()), (None, true));
    let newer = load(&admin, "base:1", "newer");
    assert_eq!(id(&other, "base:1"), Some(newer));
    assert!(admin.index().hidden.is_empty());
}

#[test]
fn push_of_an_owner_does_not_hand_a_name_to_the_registry() {
    if !skep_testkit::has_root() {
        return;
    }
    let (_dir, admin, other) = open();
    let base = load(&admin, "acme/base:1", "trusted");
    let publish = |index: &mut Index| {
        index.publish(format!("docker.io/acme/base@sha256:{}", "1".repeat(64)), base.clone());
        Ok(())
    };
    other.change(publish).unwrap();
    assert!(other.index().is_published("docker.io/acme/base"));
    assert_eq!(admin.index().only_here("docker.io/acme/base:1"), Some(&base));
}

#[test]
fn owner_changes_nothing_for_the_administrator_in_any_order() {
    if !skep_testkit::has_root() {
        return;
    }
    let (_dir, admin, other) = open();
    let mut expected: BTreeMap<&str, String> = BTreeMap::new();
    let mut dice = 1_u64;
    let mut roll = |sides: usize| {
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (dice >> 33) as usize % sides
    };
    for step in 0..200 {
        let store = [&admin, &other][roll(2)];
        let name = NAMES[roll(NAMES.len())];
        let source = NAMES[roll(NAMES.len())];
        let result = match roll(3) {
            0 => Some(load(store, name, &roll(4).to_string())),
            1 if store.tag(source, name).is_ok() => id(store, source),
            _ => {
                assert_eq!(id(store, name).is_some(), remove(store, name), "step {step}");
                None
            }
        };
        assert_eq!(id(store, name), result, "step {step}");
        if store.owner.is_none() {
            expected.remove(name);
            expected.extend(result.map(|id| (name, id)));
        }
        for name in NAMES {
            assert_eq!(id(&admin, name).as_ref(), expected.get(name), "step {step}");
            for store in [&admin, &other].into_iter().filter(|store| id(store, name).is_some()) {
                assert!(store.layers_of(name).is_ok_and(|layers| store.layer_dir(&layers[0]).exists()), "step {step}");
            }
        }
    }
}

#[tokio::test]
async fn downloads_of_an_owner_stay_off_loopback_addresses() {
    let (_dir, _admin, other) = open();
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = server.local_addr().unwrap().port();
    for host in ["127.0.0.1", "localhost", "127.1", "0.0.0.0", "[::1]", "[::ffff:127.0.0.1]"] {
        let error = other.download(&format!("http://{host}:{port}/")).await.err().unwrap().chain();
        assert!(error.contains("--swarm-host-allow privileged"), "{host}: {error}");
    }
    for url in ["git://127.0.0.1/a.git", "git@localhost:a.git", "ssh://git@[::1]:22/a.git"] {
        assert!(other.check_server(url).await.is_err(), "{url}");
    }
    server.set_nonblocking(true).unwrap();
    assert!(server.accept().is_err());
}

#[test]
fn builds_of_stacks_are_no_base_images() {
    if !skep_testkit::has_root() {
        return;
    }
    let (_dir, admin, socket) = open();
    let key = admin.for_owner(ImageOwner { name: "key".into(), sees_only_loaded: true, ..owner() });
    let [base, built, deployed] = ["base", "built", "deployed"].map(|name| load(&admin, name, name));
    admin.note_loaded(&base).unwrap();
    let mark = |index: &mut Index| {
        index.deployed.extend([base.clone(), deployed.clone()]);
        Ok(())
    };
    admin.change(mark).unwrap();
    let sees = |store: &ImageStore| [&base, &built, &deployed].map(|image| id(store, image).is_some());
    assert_eq!([sees(&admin), sees(&socket), sees(&key)], [[true; 3], [true, true, false], [true, false, false]]);
    key.note_loaded(&built).unwrap();
    assert_eq!([id(&key, "built"), id(&socket, "deployed")], [None, None]);
}
