//! Derives whether a set has a standby. The strongest request wins, and only a user's decision ends it.

use skep_options::protect::Settings;
use skep_options::standby::{COPIES, FREEZE, MAX_AGE, is_requested};
use skep_state::Store;
use skep_types::object::{NodeState, Service};
use skep_types::spec::Placement;
use skep_types::standby::{CopyTimes, StandbySettings};
use skep_types::volume_set::{CopyPolicy, VolumeSet};

use super::Users;

/// Returns the policy that a set should have. `None` if it should have no standby.
pub(crate) fn resolve(store: &Store, set: &VolumeSet, users: &Users) -> Option<CopyPolicy> {
    // While its holder is away, the copy may be all that is left of the files.
    let is_ready = |node| store.node(node).is_some_and(|node| node.state == NodeState::Ready);
    let is_only_copy = set.standby.as_ref().is_some_and(|standby| !is_ready(standby.primary));
    requested(store, users)
        .or_else(|| set.policy.clone().filter(|policy| is_only_copy || !is_withdrawn(store, set, users, policy)))
}

/// Returns the policy that suits all users: the strongest mode and the shortest interval, so that none loses more than it was told, and the lowest limits among
/// those that have the label.
fn requested(store: &Store, users: &Users) -> Option<CopyPolicy> {
    let services = || users.requesting().map(|user| &*user.service);
    let all = || services().filter_map(|service| Some((service, store.options(service.id).standby()?)));
    let lacks = |service: &Service, label| !service.spec.labels.contains_key(label);
    let interval = all().map(|(_, own)| own.times.interval).min()?;
    let (_, frozen) = all().min_by_key(|(service, own)| (lacks(service, FREEZE), own.times.freeze))?;
    let (_, aged) = all().min_by_key(|(service, own)| (lacks(service, MAX_AGE), own.max_age))?;
    let mode = all().map(|(_, own)| own.mode).max()?;
    let constraints = &services().next()?.spec.task.placement.constraints;
    Some(CopyPolicy {
        settings: StandbySettings { times: CopyTimes { interval, ..frozen.times }, max_age: aged.max_age, mode },
        services: services().map(|service| service.spec.name.clone()).collect(),
        constraints: constraints.iter().filter(|one| !Placement::names_node(one)).cloned().collect(),
        is_given: !services().any(|service| is_requested(&service.spec.labels)),
    })
}

/// True if a user has ended a policy that no service requests now. The removal of its services does not.
fn is_withdrawn(store: &Store, set: &VolumeSet, users: &Users, policy: &CopyPolicy) -> bool {
    let mut near = set.volumes.iter().flat_map(|name| store.services_near_volume(name));
    (policy.is_given && Settings::of(store.cluster().map(|cluster| &cluster.spec.labels)).is_none())
        || users.all().any(|user| user.service.spec.labels.contains_key(COPIES))
        || near.any(|service| policy.services.contains(&service.spec.name) && store.options(service.id).standby().is_none())
}
