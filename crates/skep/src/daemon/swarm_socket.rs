//! Serves the swarm socket (`--swarm-host`).

use std::sync::Arc;

use skep_api::Listener;
use skep_build::BuildService;
use skep_buildkit::{BuildKitServer, WorkerFacts};
use skep_image::{ImageOwner, LocalImages};
use skep_swarm_host::{Allowed, SwarmHost};

/// Returns the owner of the images that clients of the socket pull, load and build. Stored names contain its name.
pub(super) fn owner(allowed: Allowed) -> ImageOwner {
    ImageOwner {
        name: skep_types::swarm_host::IMAGE_OWNER.into(),
        sees_only_loaded: false,
        may_use_loopback: allowed.has_host_network(),
    }
}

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
