//! Protects the images of services. Clients of the swarm socket use the image store of this manager, in which services also look up their names.

use skep_engine_api::{ImageRules, Result};
use skep_state::Store;
use skep_types::container::HostConfig;
use skep_types::reference::Reference;
use skep_types::spec::{MountKind, ServiceSpec, TaskSpec};

use crate::{SwarmHost, denied, guard};

/// Returns the specs that services have, can return to, or are about to get.
fn specs(store: &Store) -> impl Iterator<Item = &ServiceSpec> {
    let present =
        store.visible_services().flat_map(|service| std::iter::once(&service.spec).chain(service.previous_spec.as_deref()));
    present.chain(store.deploys().flat_map(|deploy| deploy.specs()))
}

fn refuse_if(store: &Store, reference: &str, uses: impl Fn(&TaskSpec) -> bool) -> Result<()> {
    if specs(store).any(|spec| uses(&spec.task)) {
        return Err(denied(format!(
            "a service uses the image {reference}, so the swarm socket cannot change it: use another name"
        )));
    }
    Ok(())
}

/// Returns the repository and the tag.
fn tagged(reference: &str) -> Option<(String, String)> {
    Reference::parse(reference).ok().map(|name| (name.name(), name.tag.unwrap_or_else(|| "latest".to_owned())))
}

pub(crate) fn check_change(store: &Store, reference: &str) -> Result<()> {
    let name = tagged(reference);
    refuse_if(store, reference, |task| {
        let mounted = task.container.mounts.iter().filter(|mount| mount.kind == MountKind::Image).map(|mount| &mount.source);
        task.pins().any(|(pin, _)| pin.id == reference)
            || name.is_some() && mounted.chain([&task.container.image]).any(|used| tagged(used) == name)
    })
}

/// A service with an image of a registry would pull the same. For an image that was built in the swarm, any pull would make a stranger's
/// repository the source of its name.
pub(crate) fn check_pull(store: &Store, reference: &str) -> Result<()> {
    let repository = |reference: &str| tagged(reference).map(|(repository, _)| repository);
    let pulled = repository(reference);
    refuse_if(store, reference, |task| task.image_pin.is_some() && repository(&task.container.image) == pulled)
}

impl ImageRules for SwarmHost {
    fn check_change(&self, reference: &str) -> Result<()> {
        check_change(&*self.store()?, reference)
    }

    fn check_pull(&self, reference: &str) -> Result<()> {
        check_pull(&*self.store()?, reference)
    }

    fn check_build(&self, settings: &HostConfig) -> Result<()> {
        // BuildKit's calls can arrive without a route.
        self.node.manager()?;
        guard::build(self.allowed, settings)
    }
}
