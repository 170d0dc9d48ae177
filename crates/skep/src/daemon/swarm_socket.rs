//! Serves the swarm socket (`--swarm-host`).

use std::sync::Arc;

use skep_api::Listener;
use skep_build::BuildService;
use skep_buildkit::{BuildKitServer, WorkerFacts};
use skep_image::LocalImages;
use skep_swarm_host::SwarmHost;

/// Restricts images and builds to what clients of the socket may do, and serves them together with the containers of all nodes.
pub(super) fn serve(
    listeners: Vec<Listener>,
    host: SwarmHost,
    images: LocalImages,
    builds: Arc<BuildService>,
    facts: WorkerFacts,
) {
    let host = Arc::new(host);
    builds.builder().restrict(host.clone());
    let images = Arc::new(images.restricted(host.clone(), host.clone()));
    let buildkit = Arc::new(BuildKitServer::new(Arc::clone(&builds), facts));
    let app = host.start(images, builds, buildkit);
    for listener in listeners {
        tokio::spawn(skep_api::serve(listener, app.clone()));
    }
}
