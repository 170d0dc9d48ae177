//! Images with damaged or missing blobs, and their repair.

use super::*;

#[tokio::test]
async fn save_names_a_damaged_file_that_a_pull_or_load_restores() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("damage-a");
    let there = Store::new("damage-b");
    let content = Content::new(&here);
    let mut archive = Vec::new();
    here.store.save(&["local:1".to_owned()], &mut archive).expect("saved");
    let served = content.clone();
    let registry = Mock::start(move |request| served.answer(request));
    let store = &there.store;
    let name = format!("{}/app:1", registry.address);
    store.pull(&name, &anonymous(), &quiet()).await.expect("pulled");
    for (digest, bytes) in &content.blobs {
        let file = store.blobs.path(digest).expect("valid");
        let flipped: Vec<u8> = bytes.iter().map(|byte| byte ^ 1).collect();
        for (damage, is_pulled) in [(None, true), (Some(&flipped[..]), true), (Some(&bytes[..9]), false), (None, false)] {
            damage.map_or_else(|| std::fs::remove_file(&file), |bytes| std::fs::write(&file, bytes)).expect("damaged");
            let error = store.check_selected(&name, &[]).expect_err("damaged").chain();
            let state = if damage.is_some() { "was damaged" } else { "is missing" };
            assert!(error.starts_with(&format!("save image {name}: its file {} {state}", file.display())), "{error}");
            assert!(error.contains("pull or load the image again"), "{error}");
            if is_pulled {
                store.pull(&name, &anonymous(), &quiet()).await.expect("pulled");
            } else {
                store.load_from(archive.as_slice()).expect("loaded");
            }
            store.check_selected(&name, &[]).expect("repaired");
        }
    }
}
