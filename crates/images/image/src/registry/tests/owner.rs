//! The registry of another owner serves the configuration of the administrator's image.

use super::*;
use crate::ImageOwner;

#[tokio::test]
async fn pull_of_an_owner_leaves_the_blobs_of_other_images_alone() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("owner");
    let original = Content::new(&here);
    let stored = here.store.image("local:1").expect("there");
    let other = here.store.for_owner(ImageOwner { name: "other".into(), sees_only_loaded: false, may_use_loopback: false });
    for (layer, is_accepted) in [(b"junk".to_vec(), false), (original.blobs[&original.layer].clone(), true)] {
        let mut content = original.clone();
        let mut manifest: serde_json::Value = serde_json::from_slice(&content.blobs[&content.manifest]).expect("JSON");
        manifest["layers"][0]["size"] = json!(layer.len());
        manifest["layers"][0]["digest"] = json!(digest_of(&layer));
        let manifest = serde_json::to_vec_pretty(&manifest).expect("JSON");
        content.manifest = digest_of(&manifest);
        content.blobs.extend([manifest, layer].map(|bytes| (digest_of(&bytes), bytes)));
        let registry = Mock::start(move |request| content.answer(request));
        let pulled = other.pull(&format!("{}/app:1", registry.address), &anonymous(), &quiet()).await;
        assert_eq!(pulled.is_ok(), is_accepted);
        assert_eq!(here.store.image("local:1").expect("there"), stored);
    }
}
