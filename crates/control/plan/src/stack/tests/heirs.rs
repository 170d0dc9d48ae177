//! Changes of single services in a protected stack, with the next deploy as the oracle.

use skep_options::protect;

use super::compose::{carry_out, goal, service, swarm};
use super::data::set_target;
use super::*;
use crate::heirs::Heirs;

const OWN: [(&str, &str); 5] =
    [("a", "b"), ("skep.backup", "@hourly"), ("skep.backup", "off"), ("skep.backup.dump", "dump"), ("skep.volume.copies", "2")];

/// Changes each of three services that share volumes in turn, with a label on each in turn. The next deploy must add no label.
fn stays_protected(change: impl Fn(&mut Store, &[StackService], usize)) {
    for ((label, value), case) in OWN.into_iter().flat_map(|label| (0..18).map(move |case| (label, case))) {
        let mut services = vec![service("x", &["one"]), service("y", &["one", "two"]), service("z", &["two"])];
        services[case % 3].spec.labels.insert(label.to_owned(), value.to_owned());
        // Several tasks have their own files, for which there is no record.
        services[2].spec.mode = ServiceMode::Replicated { replicas: 1 + case as u64 / 9 };
        let mut store = swarm();
        set_target(&mut store, Some("s3://b"));
        let plan = deploy(&store, goal(services.clone(), &[]));
        carry_out(&mut store, &plan);
        change(&mut store, &services, case / 3 % 3);
        let next = super::plan(&store, "shop", &|| Ok(Stack::default()), &StackGoal::Protected).unwrap();
        assert!(next.services.len() >= 2);
        for planned in next.services.iter().map(|service| &service.spec) {
            let current = &store.service_by_name(&planned.name).unwrap().spec;
            let missing: Vec<_> = planned.labels.keys().filter(|key| !current.labels.contains_key(*key)).collect();
            assert!(missing.is_empty(), "{label}={value}, case {case}: {} lacks {missing:?}", planned.name);
        }
    }
}

fn stored(store: &Store, service: &StackService) -> Service {
    Service::clone(store.service_by_name(&service.spec.name).unwrap())
}

fn write_with(store: &mut Store, op: Op, heirs: Heirs) {
    let mut transaction = Transaction::new(Time(1), vec![], vec![]);
    heirs.add_to(&mut transaction);
    write(store, op);
    for op in transaction.ops {
        if let Op::PutService(heir) = &op {
            assert!(heir.backup.is_some() || !protect::has_added(&heir.spec.labels, "skep.backup"), "{heir:?}");
        }
        write(store, op);
    }
}

#[test]
fn removal_of_any_service_leaves_the_rest_protected() {
    stays_protected(|store, services, changed| {
        let old = stored(store, &services[changed]);
        write_with(store, Op::DeleteService(old.id), Heirs::of_removed(store, &old, Time(1)));
    });
}

#[test]
fn service_that_gives_up_a_volume_leaves_the_stack_protected() {
    for mount in [0, 1] {
        stays_protected(|store, services, changed| {
            let old = stored(store, &services[changed]);
            let mut spec = old.spec.clone();
            let mounts = &mut spec.task.container.mounts;
            mounts.remove(mount % mounts.len());
            let heirs = Heirs::of_updated(store, &old, &mut spec, false, Time(1));
            write_with(store, Op::PutService(Box::new(Service { spec, ..old })), heirs);
        });
    }
}

#[test]
fn rollback_to_a_spec_from_before_the_protection_keeps_it() {
    stays_protected(|store, services, changed| {
        let old = stored(store, &services[changed]);
        let mut spec = old.spec.clone();
        protect::remove(&mut spec.labels, |_label| true);
        let heirs = Heirs::of_updated(store, &old, &mut spec, true, Time(1));
        write_with(store, Op::PutService(Box::new(Service { spec, ..old })), heirs);
    });
}

#[test]
fn deploy_of_one_service_leaves_the_stack_protected() {
    for mount in [0, 1] {
        stays_protected(|store, services, changed| {
            let mut others = services.to_vec();
            let mut selected = others.remove(changed);
            let mounts = &mut selected.spec.task.container.mounts;
            mounts.remove(mount % mounts.len());
            let mut files = goal(vec![selected], &[]);
            files.kept = others.iter().map(|other| other.spec.name.clone()).collect();
            files.unselected = others;
            let plan = deploy(store, files);
            carry_out(store, &plan);
        });
    }
}

#[test]
fn backups_are_searched_for_all_slots_and_all_services_that_share_volumes() {
    let mut services = vec![service("x", &["one"]), service("y", &["one", "two"]), service("q", &["q-{{.Task.Slot}}"])];
    services[2].spec.mode = ServiceMode::Replicated { replicas: 2 };
    let mut store = swarm();
    set_target(&mut store, Some("s3://b"));
    let names = |store: &Store, plan| new_volumes(store, plan).into_iter().flat_map(|new| new.names).collect::<Vec<_>>();
    let plan = deploy(&store, goal(services.clone(), &[]));
    assert_eq!(names(&store, &plan), ["one", "two", "q-1", "q-2"]);
    carry_out(&mut store, &plan);
    let mut files = goal(vec![service("y", &["one", "three"])], &[]);
    files.kept = ["x".to_owned(), "q".to_owned()].into();
    assert_eq!(names(&store, &deploy(&store, files)), ["one", "three"]);
}
