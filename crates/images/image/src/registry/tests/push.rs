//! Pushes that are disturbed, that run at the same time, or whose layers another repository has.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::mock::{Mock, Reply, Request};
use super::{Content, Store, anonymous, quiet};

fn upload(request: &Request) -> Reply {
    match request.method.as_str() {
        "HEAD" => Reply::new(404, ""),
        "POST" => Reply::new(202, "").header("Location", "/upload/1"),
        _ => Reply::new(201, ""),
    }
}

/// Returns the requests whose line contains a text.
fn having<'a>(requests: &'a [Request], text: &str) -> Vec<&'a Request> {
    requests.iter().filter(|request| request.line().contains(text)).collect()
}

#[tokio::test]
async fn parts_of_a_push_are_repeated_after_a_broken_connection_but_not_after_a_refusal() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("push-broken");
    Content::new(&here);
    for broken in ["HEAD", "POST", "PUT /upload", "PUT /v2"] {
        let count = AtomicUsize::new(0);
        let registry = Mock::start(move |request| match request.line().starts_with(broken) {
            true if count.fetch_add(1, Ordering::Relaxed) == 0 => Reply::hang_up(),
            _ => upload(request),
        });
        let name = format!("{}/app:1", registry.address);
        here.store.tag("local:1", &name).expect("tagged");
        here.store.push(&name, &anonymous(), &quiet()).await.expect(broken);
    }
    let registry = Mock::start(|request| if request.method == "POST" { Reply::new(403, "{}") } else { upload(request) });
    let name = format!("{}/app:1", registry.address);
    here.store.tag("local:1", &name).expect("tagged");
    let error = here.store.push(&name, &anonymous(), &quiet()).await.expect_err("denied");
    assert!(error.to_string().starts_with("push access denied"), "{error}");
    assert_eq!(having(&registry.requests(), "POST").len(), 1);
}

#[tokio::test]
async fn pushes_at_the_same_time_upload_a_common_layer_once() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("push-common");
    Content::new(&here);
    let stored = std::sync::Mutex::new(std::collections::BTreeSet::new());
    let registry = Mock::start(move |request| {
        let mut stored = stored.lock().expect("no panic");
        let path = request.path.replace("%3A", ":");
        match request.method.as_str() {
            "HEAD" if stored.contains(path.rsplit('/').next().unwrap_or_default()) => Reply::new(200, ""),
            "PUT" if path.starts_with("/upload") => {
                stored.insert(path.rsplit('=').next().unwrap_or_default().to_owned());
                Reply::new(201, "").delay(Duration::from_millis(50))
            }
            _ => upload(request),
        }
    });
    let names = ["a", "b", "c"].map(|tag| format!("{}/app:{tag}", registry.address));
    names.iter().for_each(|name| here.store.tag("local:1", name).expect("tagged"));
    let (auth, progress) = (anonymous(), quiet());
    let pushes = names.iter().map(|name| here.store.push(name, &auth, &progress));
    for pushed in futures_util::future::join_all(pushes).await {
        pushed.expect("pushed");
    }
    let requests = registry.requests();
    assert_eq!((having(&requests, "PUT /upload").len(), having(&requests, "PUT /v2/app/manifests/").len()), (2, 3));
}

#[tokio::test]
async fn registry_takes_known_layers_from_another_repository() {
    if !skep_testkit::has_root() {
        return;
    }
    let here = Store::new("push-mount");
    Content::new(&here);
    for has_layer in [true, false] {
        let registry = Mock::start(move |request| match request.path.contains("?mount=") {
            true if has_layer => Reply::new(201, ""),
            _ => upload(request),
        });
        let push = async |name: &str| {
            let name = format!("{}/{name}", registry.address);
            here.store.tag("local:1", &name).expect("tagged");
            here.store.push(&name, &anonymous(), &quiet()).await.expect("pushed");
            registry.requests()
        };
        assert_eq!(having(&push("team/base:1").await, "mount=").len(), 0);
        let requests = push("team/app:1").await;
        // The first push has compressed the layer.
        let layer = here.store.image("local:1").expect("there").1.layers[0].blob.clone();
        let mount = format!("POST /v2/team/app/blobs/uploads/?mount={layer}&from=team/base");
        assert_eq!(having(&requests, &mount).len(), 1);
        // The upload that the registry starts instead is used.
        let sent = having(&requests, "PUT /upload");
        assert_eq!((having(&requests, "POST").len(), sent.len()), (2, if has_layer { 1 } else { 2 }));
    }
}
