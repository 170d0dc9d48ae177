//! The latest specs of each service of a stack, until a [stored version](crate::stacks) contains them.
//!
//! Docker's clients deploy a stack with one call for each service, so this module records the changes of single services. Nothing is
//! recorded for services without a stack, or before the first change. The records of a stack are removed with its last service, because
//! specs can contain passwords.

use skep_state::{Op, ServiceTag, Store};
use skep_types::Time;
use skep_types::control::ControlError;
use skep_types::deploy::{Deploy, DeployRecord, DeployState};
use skep_types::file::Bytes;
use skep_types::history::{COMPOSE_LABEL, ChangeKind, RecordedChange, STACK_LABEL, ServiceHistory, StackChange};
use skep_types::image::NeededImages;
use skep_types::object::Service;
use skep_types::spec::{ServiceMode, ServiceSpec, TaskSpec};

use crate::{packing, stacks};

/// Changes that are kept for a service: the current spec and five earlier ones.
const MAX_CHANGES: usize = 6;
/// Max compressed bytes for a service. Typical specs take 1 KB together, but a seccomp profile can take much more.
const MAX_BYTES: usize = 32 << 10;
/// Max removed services that are kept for a stack.
const MAX_REMOVED: usize = 20;
/// Max size of the uncompressed specs of a service: the limit of the API for each.
const MAX_SPECS: u64 = MAX_CHANGES as u64 * (4 << 20);

/// A change and the spec after it.
type ChangeWithSpec = (RecordedChange, ServiceSpec);

fn stack(spec: &ServiceSpec) -> Option<&String> {
    spec.labels.get(STACK_LABEL).filter(|name| !name.is_empty())
}

/// Returns a spec without credentials for registries: a restored service uses its current ones.
fn plain(spec: &ServiceSpec) -> ServiceSpec {
    ServiceSpec { task: TaskSpec { registry_auth: None, ..spec.task.clone() }, ..spec.clone() }
}

fn pack(changes: &[ChangeWithSpec]) -> Bytes {
    let specs: Vec<&ServiceSpec> = changes.iter().map(|(_, spec)| spec).collect();
    packing::deflate(&skep_state::encode_specs(&specs))
}

fn unpack(history: &ServiceHistory) -> Vec<ChangeWithSpec> {
    // Unreadable specs are treated as unknown: an empty text contains none.
    let plain = packing::inflate(&history.specs, MAX_SPECS).unwrap_or_default();
    let specs: Vec<ServiceSpec> = skep_msgpack::from_slice(&plain).unwrap_or_default();
    history.changes.iter().copied().zip(specs).collect()
}

/// Returns the recorded changes of a service, including its current spec.
fn current(store: &Store, service: &Service) -> Vec<ChangeWithSpec> {
    let spec = plain(&service.spec);
    let mut changes = store.history(service.id).map(|history| unpack(history)).unwrap_or_default();
    // Changes because of the load are not recorded.
    let is_same = |last: &ServiceSpec| *last == spec || service.scale.is_some() && is_scaling(last, &spec);
    if changes.last().is_some_and(|(_, last)| is_same(last)) {
        return changes;
    }
    // The managers have restored an earlier spec, or a release without histories has changed the service.
    let is_first = changes.is_empty() && service.previous_spec.as_deref().is_none_or(|previous| plain(previous) == spec);
    let (kind, time) = match &service.update_status {
        _ if is_first => (ChangeKind::Created, service.meta.created_at),
        Some(update) => (ChangeKind::Updated, update.started_at),
        None => (ChangeKind::Updated, service.meta.updated_at),
    };
    changes.push((RecordedChange { time, kind, scaled: false }, spec));
    changes
}

/// Returns the deploy of the managers that was in progress at a time.
fn deploy_at(latest: Option<&Deploy>, time: Time) -> Option<DeployRecord> {
    latest?.records().find(|record| record.covers(time))
}

/// Makes room for a change by dropping the oldest ones that a failed deploy has taken back. Three such deploys would otherwise displace all
/// versions that have worked.
fn drop_reverted(store: &Store, stack: &str, changes: &mut Vec<ChangeWithSpec>) {
    let is_reverted = |[before, tried, after]: &[ChangeWithSpec; 3]| {
        let deploy = deploy_at(store.deploy(stack).map(|deploy| &**deploy), tried.0.time);
        before.1 == after.1 && deploy.is_some_and(|deploy| deploy.state == DeployState::Failed && deploy.covers(after.0.time))
    };
    while changes.len() >= MAX_CHANGES
        && let Some(before) = changes.array_windows().position(is_reverted)
    {
        changes.drain(before + 1..before + 3);
    }
}

/// Returns the operation that stores the changes of a service. If there are too many, it drops the oldest change of only the number of
/// replicas, or else the oldest change: frequent scaling would displace all others.
fn put(service: &Service, stack: &str, mut changes: Vec<ChangeWithSpec>) -> Op {
    let drop_one = |changes: &mut Vec<ChangeWithSpec>| {
        let scaled = changes.iter().take(changes.len() - 1).position(|(change, _)| change.scaled);
        drop(changes.remove(scaled.unwrap_or(0)));
    };
    while changes.len() > MAX_CHANGES {
        drop_one(&mut changes);
    }
    let mut specs = pack(&changes);
    while specs.0.len() > MAX_BYTES && changes.len() > 1 {
        drop_one(&mut changes);
        specs = pack(&changes);
    }
    let id = service.id;
    let name = service.spec.name.clone();
    let stack = stack.to_owned();
    let changes = changes.into_iter().map(|(change, _)| change).collect();
    Op::PutHistory(Box::new(ServiceHistory { id, name, stack, changes, specs }))
}

/// True if two specs differ at most in the number of replicas.
fn is_scaling(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let is_replicated = |spec: &ServiceSpec| matches!(spec.mode, ServiceMode::Replicated { .. });
    is_replicated(old) && is_replicated(new) && ServiceSpec { mode: old.mode.clone(), ..new.clone() } == *old
}

/// Returns the operation that records a new spec of a service.
pub(super) fn update(store: &Store, old: &Service, new: &ServiceSpec, now: Time) -> Option<Op> {
    let stack = stack(new)?;
    let (old_spec, spec) = (plain(&old.spec), plain(new));
    if spec == old_spec {
        return None;
    }
    let mut changes = current(store, old);
    drop_reverted(store, stack, &mut changes);
    let change = RecordedChange { time: now, kind: ChangeKind::Updated, scaled: is_scaling(&old_spec, &spec) };
    changes.push((change, spec));
    Some(put(old, stack, changes))
}

/// Returns another service of the same stack.
pub(super) fn sibling<'a>(store: &'a Store, service: &Service) -> Option<&'a Service> {
    let name = stack(&service.spec)?;
    store.services_with(ServiceTag::Stack(name.clone())).find(|other| other.id != service.id).map(|other| &**other)
}

/// Returns the operations that record the removal of a service.
pub(crate) fn remove(store: &Store, old: &Service, now: Time) -> Vec<Op> {
    let Some(name) = stack(&old.spec) else { return Vec::new() };
    let mut removed: Vec<&ServiceHistory> = store
        .histories()
        .map(|history| &**history)
        .filter(|history| history.stack == *name && history.id != old.id && store.service(history.id).is_none())
        .collect();
    if sibling(store, old).is_none() {
        let own = store.history(old.id).map(|history| history.id);
        return removed.iter().map(|history| history.id).chain(own).map(Op::DeleteHistory).collect();
    }
    removed.sort_by_key(|history| history.changes.last().map(|change| change.time));
    let surplus = (removed.len() + 1).saturating_sub(MAX_REMOVED);
    let mut ops: Vec<Op> = removed.iter().take(surplus).map(|history| Op::DeleteHistory(history.id)).collect();
    let mut changes = current(store, old);
    changes.push((RecordedChange { time: now, kind: ChangeKind::Removed, scaled: false }, plain(&old.spec)));
    ops.push(put(old, name, changes));
    ops
}

/// Returns the changes of all services of a stack. `latest` is its latest deploy.
pub(crate) fn changes(store: &Store, name: &str, latest: Option<&Deploy>) -> Vec<StackChange> {
    let shown = |id, changes: Vec<ChangeWithSpec>| {
        let one = move |(change, spec): ChangeWithSpec| StackChange {
            service: id,
            time: change.time,
            kind: change.kind,
            spec: Box::new(spec),
            deploy: deploy_at(latest, change.time),
        };
        changes.into_iter().map(one)
    };
    let present = store.services_with(ServiceTag::Stack(name.to_owned()));
    let removed = store.histories().filter(|history| history.stack == name && store.service(history.id).is_none());
    let present = present.flat_map(|service| shown(service.id, current(store, service)));
    present.chain(removed.flat_map(|history| shown(history.id, unpack(history)))).collect()
}

/// Returns the images that a service or a listed version of a stack needs.
pub(crate) fn needed_images(store: &Store) -> Result<NeededImages, ControlError> {
    let mut needed = NeededImages::default();
    let mut add = |spec: &ServiceSpec| {
        for (pin, _) in spec.task.pins() {
            if spec.task.container.labels.contains_key(COMPOSE_LABEL) {
                needed.deployed.insert(pin.id.clone());
            }
            needed.all.insert(pin.id);
        }
    };
    store.services().flat_map(|service| [Some(&service.spec), service.previous_spec.as_deref()]).flatten().for_each(&mut add);
    store.deploys().flat_map(|deploy| deploy.specs()).for_each(&mut add);
    store.histories().flat_map(|history| unpack(history)).for_each(|(_, spec)| add(&spec));
    for stored in store.stacks() {
        stacks::unpack(stored)?.specs().for_each(&mut add);
    }
    Ok(needed)
}

#[cfg(test)]
mod tests {
    use skep_state::Transaction;
    use skep_types::ServiceId;
    use skep_types::spec::ContainerSpec;

    use super::*;

    fn spec(name: &str, image: &str, replicas: u64) -> ServiceSpec {
        let container = ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() };
        ServiceSpec {
            name: name.to_owned(),
            labels: [(STACK_LABEL.to_owned(), "shop".to_owned())].into(),
            mode: ServiceMode::Replicated { replicas },
            task: TaskSpec { container, ..TaskSpec::default() },
            ..ServiceSpec::default()
        }
    }

    /// A store whose clock advances with each transaction.
    #[derive(Default)]
    struct Testbed(Store);

    impl Testbed {
        fn apply(&mut self, ops: Vec<Op>) -> Time {
            let at = self.0.applied() + 1;
            let time = Time(i64::try_from(at).expect("small"));
            self.0.apply(at, &Transaction::new(time, vec![], ops)).expect("accepted");
            time
        }

        fn create(&mut self, id: u128, name: &str) {
            let service = Service::new(ServiceId(id), spec(name, "a:1", 1), Time(0));
            self.apply(vec![Op::PutService(Box::new(service))]);
        }

        fn update(&mut self, id: u128, new: ServiceSpec) {
            let old = self.0.service(ServiceId(id)).expect("exists").clone();
            let now = Time(i64::try_from(self.0.applied() + 1).expect("small"));
            let record = update(&self.0, &old, &new, now);
            let service = Service { spec: new, previous_spec: Some(Box::new(old.spec.clone())), ..(*old).clone() };
            self.apply([Op::PutService(Box::new(service))].into_iter().chain(record).collect());
        }

        fn remove(&mut self, id: u128) {
            let old = self.0.service(ServiceId(id)).expect("exists").clone();
            let mut ops = remove(&self.0, &old, Time(99));
            ops.push(Op::DeleteService(old.id));
            self.apply(ops);
        }

        fn changes(&self) -> Vec<(u128, i64, ChangeKind, String)> {
            let all = changes(&self.0, "shop", None);
            all.into_iter().map(|c| (c.service.0, c.time.0, c.kind, c.spec.task.container.image)).collect()
        }
    }

    #[test]
    fn updates_are_recorded_with_their_specs() {
        let mut bed = Testbed::default();
        bed.create(1, "shop_web");
        assert_eq!(bed.changes(), [(1, 1, ChangeKind::Created, "a:1".to_owned())]);
        assert!(bed.0.history(ServiceId(1)).is_none(), "a service without changes takes no space");
        bed.update(1, spec("shop_web", "a:1", 1));
        assert!(bed.0.history(ServiceId(1)).is_none(), "nothing has changed");
        bed.update(1, spec("shop_web", "a:2", 1));
        let expected = [(1, 1, ChangeKind::Created, "a:1".to_owned()), (1, 3, ChangeKind::Updated, "a:2".to_owned())];
        assert_eq!(bed.changes(), expected);
    }

    #[test]
    fn history_is_bounded() {
        let mut bed = Testbed::default();
        bed.create(1, "shop_web");
        for replicas in 2..20 {
            bed.update(1, spec("shop_web", "a:1", replicas));
        }
        assert_eq!(bed.changes().len(), MAX_CHANGES);
        assert_eq!(bed.changes()[0].1, 1, "scaling has not displaced the creation");
        for version in 2..20 {
            bed.update(1, spec("shop_web", &format!("a:{version}"), 1));
        }
        let images: Vec<String> = bed.changes().into_iter().map(|change| change.3).collect();
        assert_eq!(images, (14..20).map(|version| format!("a:{version}")).collect::<Vec<_>>());
        let size = bed.0.history(ServiceId(1)).expect("recorded").specs.0.len();
        assert!(size < 2000, "{size} bytes");
    }

    #[test]
    fn removed_services_stay_until_the_stack_is_gone() {
        let mut bed = Testbed::default();
        bed.create(1, "shop_web");
        bed.create(2, "shop_pay");
        bed.remove(2);
        let pay = bed.changes().into_iter().filter(|c| c.0 == 2).map(|c| c.2).collect::<Vec<_>>();
        assert_eq!(pay, [ChangeKind::Created, ChangeKind::Removed]);
        bed.remove(1);
        assert_eq!((bed.changes(), bed.0.histories().count()), (vec![], 0));
    }
}
