//! Removal of names that images for several platforms share.

use serde_json::json;
use skep_types::host::Removed;
use skep_types::reference::Reference;

use crate::registry::RegistryOptions;
use crate::store::ImageStore;

fn unused(_: &str) -> Vec<(String, bool)> {
    Vec::new()
}

#[test]
fn removal_for_one_platform_keeps_the_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = ImageStore::open(dir.path(), RegistryOptions::default()).expect("opened");
    let name = Reference::parse("app:1").expect("valid");
    let make = |architecture: &str, names: &[String]| {
        let config = json!({"architecture": architecture, "os": "linux", "config": {}}).to_string();
        store.assemble(config.as_bytes(), &[], names).expect("made")
    };
    let deleted = |id: &String| Removed::Deleted(id.clone());
    let make_all = || {
        let usual = make("amd64", &["app:1".to_owned()]);
        let others = ["arm64", "s390x"].map(|architecture| make(architecture, &[]));
        others.iter().for_each(|id| store.name_variant(id, &name, "sha256:index").expect("named"));
        (usual, others)
    };
    let only = |ids: &[&String]| ids.iter().map(|id| (*id).clone()).collect::<Vec<_>>();

    let (usual, [arm, s390]) = make_all();
    assert_eq!(store.remove_only("app:1", &only(&[&arm]), false, &unused).expect("removed"), [deleted(&arm)]);
    assert_eq!(store.get("app:1").expect("there").id, usual);
    assert_eq!(store.remove_only("app:1", &only(&[&usual]), false, &unused).expect("removed"), [deleted(&usual)]);
    assert_eq!(store.get("app:1").expect("the name passes on").id, s390);
    store.remove_only("app:1", &only(&[&usual]), true, &unused).expect_err("another image has the name");
    let name_and_image = [Removed::Untagged("app:1".to_owned()), deleted(&s390)];
    assert_eq!(store.remove_only("app:1", &only(&[&s390]), false, &unused).expect("removed"), name_and_image);

    // Another name has the same platforms, and keeps the images.
    let (usual, [arm, s390]) = make_all();
    store.tag("app:1", "other:1").expect("tagged");
    let untagged = |name: &str| Removed::Untagged(name.to_owned());
    assert_eq!(store.remove_only("app:1", &only(&[&arm]), false, &unused).expect("removed"), [untagged("app:1")]);
    assert_eq!(store.remove("app:1", false, &unused).expect("removed"), [untagged("app:1")]);
    assert_eq!(store.index().tagged("docker.io/library/other:1").len(), 3);
    // Without a platform, all go. An image in use stays.
    let used = |id: &str| if id == s390 { vec![("c0ffee".to_owned(), true)] } else { Vec::new() };
    store.remove("other:1", false, &used).expect_err("in use");
    let removed = store.remove("other:1", true, &used).expect("forced");
    assert!(removed.contains(&deleted(&usual)) && removed.contains(&deleted(&arm)) && !removed.contains(&deleted(&s390)));
}

#[test]
fn name_that_occurs_in_an_id_is_only_a_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = ImageStore::open(dir.path(), RegistryOptions::default()).expect("opened");
    let id = store.assemble(b"{}", &[], &["app:1".to_owned()]).expect("made");
    let name = &id[20..23];
    store.tag("app:1", name).expect("tagged");
    assert_eq!(store.remove(name, true, &unused).expect("removed"), [Removed::Untagged(format!("{name}:latest"))]);
    assert_eq!(store.get("app:1").expect("there").id, id);
}
