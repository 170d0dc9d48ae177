//! The limits for images and builds. The names that clients set are their own, so only the removal of an image needs a check.

use skep_engine_api::{ImageRules, Result};
use skep_state::Store;
use skep_types::container::HostConfig;
use skep_types::spec::ServiceSpec;

use crate::{SwarmHost, denied, guard};

/// Returns the specs that services have, can return to, or are about to get.
fn specs(store: &Store) -> impl Iterator<Item = &ServiceSpec> {
    let present =
        store.visible_services().flat_map(|service| std::iter::once(&service.spec).chain(service.previous_spec.as_deref()));
    present.chain(store.deploys().flat_map(|deploy| deploy.specs()))
}

/// The image of a service may have no name that would keep it.
pub(crate) fn check_removal(store: &Store, id: &str) -> Result<()> {
    if specs(store).any(|spec| spec.task.pins().any(|(pin, _)| pin.id == id)) {
        return Err(denied(format!("a service uses the image {id}, so the swarm socket cannot remove it")));
    }
    Ok(())
}

impl ImageRules for SwarmHost {
    fn check_removal(&self, id: &str) -> Result<()> {
        check_removal(&*self.store()?, id)
    }

    fn check_build(&self, settings: &HostConfig) -> Result<()> {
        // BuildKit's calls can arrive without a route.
        self.node.manager()?;
        guard::build(self.allowed, settings)
    }
}
