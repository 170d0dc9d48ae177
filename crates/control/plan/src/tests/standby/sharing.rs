//! Standbys of volumes that several services use.

use skep_options::protect;
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};
use skep_types::object::Cluster;

use super::*;
use crate::heirs::Heirs;

#[test]
fn shared_standby_has_the_settings_of_all_users_and_each_learns_of_its_failover() {
    let mut w = Testbed::protected_with(3, |spec| drop(spec.labels.insert(MAX_AGE.into(), "1h".into())));
    let mut other = ServiceSpec { name: "other".into(), mode: ServiceMode::Replicated { replicas: 1 }, ..empty_spec() };
    with_standby(&mut other, "pg");
    other.labels.extend([(INTERVAL.into(), "3s".into()), (FREEZE.into(), "2s".into())]);
    w.service_of(OTHER, other);
    w.follow(&StandbyReports::new());
    let old = w.standby();
    let times = orders(&w.store)[&old.primary].duties[0].times;
    assert_eq!((times.interval.as_secs(), times.freeze.as_secs()), (3, 2));
    w.mark(old.primary, NodeState::Down);
    // Above the default of the other service.
    w.request(old.node, StepRequest::TakeOver, 600);
    w.request(old.node, StepRequest::Switch, 600);
    assert_eq!(w.store.services().map(|service| service.failovers.len()).collect::<Vec<_>>(), [1, 1]);
}

pub(super) const OTHER: ServiceId = ServiceId(S.0 + 1);

impl Testbed {
    /// Adds a second service with the volume. It has no labels for backups.
    pub(super) fn add_other(&mut self) {
        let mut other = ServiceSpec { name: "other".into(), mode: ServiceMode::Replicated { replicas: 1 }, ..empty_spec() };
        with_standby(&mut other, "pg");
        self.service_of(OTHER, other);
        self.follow(&StandbyReports::new());
    }
}

#[test]
fn shared_standby_outlasts_the_stop_or_the_label_of_the_service_that_stores_it() {
    let edits: [fn(&mut ServiceSpec); 2] =
        [|spec| spec.mode = ServiceMode::Replicated { replicas: 0 }, |spec| drop(spec.labels.remove(COPIES))];
    for edit in edits {
        let mut w = Testbed::protected(3);
        w.add_other();
        let old = w.standby();
        w.update(edit);
        w.follow(&StandbyReports::new());
        let other = w.store.service(OTHER).unwrap();
        assert_eq!((w.standbys(), &other.standbys[..]), (vec![], &[old][..]));
        assert!(advance(&w.store, other, &StandbyReports::new(), w.now, &mut || 0).is_none());
    }
}

#[test]
fn removed_service_leaves_its_standby_to_another_one() {
    for has_own_label in [true, false] {
        let mut w = Testbed::protected(3);
        w.add_other();
        let labels = [(protect::TO.into(), protect::NO_TARGET.into())].into();
        let mut cluster = Cluster::clone(w.store.cluster().unwrap());
        cluster.spec.labels = labels;
        let mut services = [S, OTHER].map(|id| Service::clone(w.store.service(id).unwrap()));
        for spec in services.iter_mut().map(|service| &mut service.spec) {
            spec.labels.insert(STACK_LABEL.into(), "shop".into());
            spec.task.container.labels.insert(COMPOSE_LABEL.into(), "shop".into());
        }
        services[1].spec.labels.retain(|label, _value| has_own_label || label != COPIES);
        let old = services[0].clone();
        w.write(
            services
                .map(|service| Op::PutService(Box::new(service)))
                .into_iter()
                .chain([Op::PutCluster(Box::new(cluster))])
                .collect(),
        );
        let protected = crate::protection::reconcile(&w.store, w.store.service(OTHER).unwrap(), w.now);
        w.write(protected.map(|service| Op::PutService(Box::new(service))).into_iter().collect());
        let mut removal = Transaction::new(w.now, vec![], vec![Op::DeleteService(S)]);
        Heirs::of_removed(&w.store, &old).add_to(&mut removal);
        w.write(removal.ops);
        assert_eq!((old.standbys.len(), &w.store.service(OTHER).unwrap().standbys), (1, &old.standbys));
        assert!(w.store.options(OTHER).standby().is_some());
    }
}

const LINK: ServiceId = ServiceId(S.0 + 2);

impl Testbed {
    /// The database with `pg`, another service with `logs`, and a third one that ties them with both volumes.
    fn linked() -> Self {
        let mut w = Self::protected(3);
        for (id, name, volumes) in [(LINK, "link", &["pg", "logs"][..]), (OTHER, "other", &["logs"])] {
            let mut spec = ServiceSpec { name: name.into(), mode: ServiceMode::Replicated { replicas: 1 }, ..empty_spec() };
            with_standby(&mut spec, "");
            let mount = |name: &&str| Mount { source: (*name).into(), target: format!("/{name}"), ..Mount::default() };
            spec.task.container.mounts = volumes.iter().map(mount).collect();
            w.service_of(id, spec);
            (0..2).for_each(|_| w.follow(&StandbyReports::new()));
        }
        assert_eq!(w.standby().volumes, ["logs", "pg"]);
        w
    }
}

#[test]
fn untied_service_gets_its_own_standby_only_after_the_shared_one_has_ended() {
    let mut w = Testbed::linked();
    w.write(vec![Op::DeleteService(LINK)]);
    w.settle();
    // The service that stores the standby does not run.
    let mut task = Task::clone(w.store.tasks_of_service(S).find(|task| task.is_desired()).unwrap());
    task.status.state = TaskState::Failed;
    w.write(vec![Op::PutTask(Box::new(task))]);
    let next = |w: &Testbed, id| advance(&w.store, w.store.service(id).unwrap(), &StandbyReports::new(), w.now, &mut || 7);
    assert!(next(&w, OTHER).is_none());
    for id in [S, OTHER] {
        let step = next(&w, id).unwrap();
        w.write(step.ops);
    }
    assert_eq!((w.standbys(), &w.store.service(OTHER).unwrap().standbys[0].volumes[..]), (vec![], &["logs".to_owned()][..]));
}

#[test]
fn service_that_waits_for_volumes_on_two_nodes_prevents_no_standby() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    let mut other = ServiceSpec { name: "other".into(), mode: ServiceMode::Replicated { replicas: 1 }, ..empty_spec() };
    with_standby(&mut other, "logs");
    w.service_of(OTHER, other.clone());
    w.follow(&StandbyReports::new());
    let second = advance(&w.store, w.store.service(OTHER).unwrap(), &StandbyReports::new(), w.now, &mut || 7);
    w.write(second.into_iter().flat_map(|step| step.ops).collect());
    assert_ne!(w.store.service(OTHER).unwrap().standbys[0].primary, old.primary);
    other.name = "link".into();
    other.task.container.mounts.push(Mount { source: "pg".into(), target: "/pg".into(), ..Mount::default() });
    w.service_of(LINK, other);
    let db = Service { standbys: Vec::new(), ..Service::clone(w.store.service(S).unwrap()) };
    w.write(vec![Op::PutService(Box::new(db))]);
    w.follow(&StandbyReports::new());
    assert_eq!((w.standby().primary, w.standby().volumes), (old.primary, old.volumes));
}
