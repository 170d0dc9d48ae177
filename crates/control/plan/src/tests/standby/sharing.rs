//! Standbys belong to sets of volumes, whichever services mount them.

use skep_types::standby::MAX_DUTIES;
use skep_types::volume_record::Remedy;

use super::*;

#[test]
fn shared_standby_has_the_settings_of_all_users_and_each_learns_of_its_failover() {
    let mut w = Testbed::protected_with(3, |spec| drop(spec.labels.insert(MAX_AGE.into(), "1h".into())));
    w.add(OTHER, &["pg"], |spec| spec.labels.extend([(INTERVAL.into(), "3s".into()), (FREEZE.into(), "2s".into())]));
    let old = w.standby();
    let times = orders(&w.store)[&old.primary].duties[0].times;
    assert_eq!((times.interval.as_secs(), times.freeze.as_secs()), (3, 2));
    w.mark(old.primary, NodeState::Down);
    // Above the default of the other service.
    w.request(old.node, StepRequest::TakeOver, 600);
    w.request(old.node, StepRequest::Switch, 600);
    assert_eq!(w.store.services().map(|service| w.store.shown(service).failovers.len()).collect::<Vec<_>>(), [1, 1]);
    assert_eq!(w.store.timeline(0).iter().filter(|event| event.action == "failover").count(), 2);
}

pub(super) const OTHER: ServiceId = ServiceId(S.0 + 1);
const LINK: ServiceId = ServiceId(S.0 + 2);

impl Testbed {
    /// Adds a service that requests a standby.
    pub(super) fn add(&mut self, id: ServiceId, volumes: &[&str], edit: fn(&mut ServiceSpec)) {
        let mut spec = ServiceSpec { name: format!("s{id}"), mode: ServiceMode::Replicated { replicas: 1 }, ..empty_spec() };
        with_standby(&mut spec, "");
        let mount = |name: &&str| Mount { source: (*name).into(), target: format!("/{name}"), ..Mount::default() };
        spec.task.container.mounts = volumes.iter().map(mount).collect();
        edit(&mut spec);
        self.service_of(id, spec);
        self.follow(&StandbyReports::new());
    }

    pub(super) fn remove(&mut self, id: ServiceId) {
        self.write(vec![Op::DeleteService(id)]);
        self.follow(&StandbyReports::new());
    }

    /// The database with `pg`, another service with `logs`, and a third one that ties them with both volumes.
    fn linked() -> Self {
        let mut w = Self::protected(3);
        w.add(LINK, &["pg", "logs"], |_| {});
        w.add(OTHER, &["logs"], |_| {});
        w.follow(&StandbyReports::new());
        assert_eq!(w.copied(), [["logs", "pg"]]);
        w
    }

    /// Returns the volumes of each standby.
    fn copied(&self) -> Vec<Vec<String>> {
        self.standbys().into_iter().map(|standby| standby.volumes).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

#[test]
fn shared_standby_outlasts_each_write_to_its_first_service() {
    let writes: [fn(&mut Testbed); 4] = [
        |w| w.update(|spec| spec.mode = ServiceMode::Replicated { replicas: 0 }),
        |w| w.update(|spec| drop(spec.labels.remove(COPIES))),
        |w| w.update(|spec| drop(spec.labels.insert(COPIES.into(), "1".into()))),
        |w| w.remove(S),
    ];
    for write in writes {
        let mut w = Testbed::protected(3);
        w.add(OTHER, &["pg"], |_| {});
        let old = w.standby();
        write(&mut w);
        (0..2).for_each(|_| w.follow(&StandbyReports::new()));
        assert_eq!(w.standbys(), [old]);
    }
}

#[test]
fn removed_service_leaves_a_standby_with_which_the_next_one_continues() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    w.report_files("pg");
    w.remove(S);
    w.report_copy();
    assert_eq!((w.standby().id, w.standby().step, w.standby().is_manual), (old.id, StandbyStep::Current, true));
    let slot = crate::status::status(&w.store, w.now).volumes.remove(0).standby.unwrap();
    assert_eq!((slot.is_current(), slot.manual_cause()), (true, Some("its services were removed")));
    assert_eq!(orders(&w.store)[&old.node].duties[0].service, empty_spec().name);

    w.mark(old.primary, NodeState::Down);
    w.add(OTHER, &["pg"], |_| {});
    let waiting = crate::moving::desired_task(&w.store, w.store.service(OTHER).unwrap(), 1).unwrap();
    assert_eq!(waiting.remedies()[0], Remedy::UseStandby { volume: "pg".into(), node: old.node });
    w.report_copy();
    let slot = &crate::status::status(&w.store, w.now).services[&OTHER].slots[0];
    assert!(slot.is_current() && slot.problems.is_empty() && slot.manual_cause().is_some(), "{slot:?}");
}

#[test]
fn volumes_without_services_stay_together_and_get_a_new_standby() {
    let mut w = Testbed::linked();
    let old = w.standby();
    ["pg", "logs"].into_iter().for_each(|name| w.report_files(name));
    w.write([S, OTHER, LINK].map(Op::DeleteService).into());
    w.mark(old.node, NodeState::Down);
    assert_eq!(w.standby().id, old.id);
    w.pass(601);
    (0..2).for_each(|_| w.follow(&StandbyReports::new()));
    assert!(w.standby().node != old.node && w.standby().volumes == old.volumes, "{:?}", w.standbys());
}

#[test]
fn only_a_request_ends_the_standby_of_a_removed_service() {
    type Step = fn(&mut Testbed);
    let steps: [(Step, usize); 5] = [
        (|w| w.add(OTHER, &["pg"], |spec| spec.labels.clear()), 1),
        (|w| w.add(OTHER, &["pg"], |spec| drop(spec.labels.insert(COPIES.into(), "1".into()))), 0),
        // The same service, whose file no longer has the label.
        (|w| w.add(OTHER, &["pg"], |spec| (spec.name, spec.labels) = (empty_spec().name, Default::default())), 0),
        (|w| w.discard_files("pg"), 0),
        (|w| w.pass(86_400), 1),
    ];
    for (step, expected) in steps {
        let mut w = Testbed::protected(3);
        w.report_files("pg");
        w.remove(S);
        step(&mut w);
        (0..2).for_each(|_| w.follow(&StandbyReports::new()));
        assert_eq!((w.standbys().len(), w.store.sets().count()), (expected, expected));
    }
}

#[test]
fn standby_of_an_unused_volume_gives_way_on_a_full_node() {
    let mut w = Testbed::protected(2);
    w.report_files("pg");
    w.remove(S);
    let old = w.standby();
    for (others, stays) in [(MAX_DUTIES - 1, true), (MAX_DUTIES, false)] {
        let mut store = w.store.clone();
        let other = |id| {
            let standby = Some(Standby { id: skep_types::MoveId(id), ..old.clone() });
            Op::PutSet(Box::new(VolumeSet { id: skep_types::SetId(id), standby, ..VolumeSet::default() }))
        };
        store.apply(w.index + 1, &Transaction::new(w.now, vec![], (1..=others as u128).map(other).collect())).unwrap();
        for index in 2..4 {
            let next = crate::sets::reconcile(&store, store.set_of("pg").unwrap(), &StandbyReports::new(), w.now, &mut || 99);
            next.into_iter().for_each(|next| drop(store.apply(w.index + index, &next).unwrap()));
        }
        assert_eq!(store.set_of("pg").unwrap().standby.is_some(), stays);
    }
}

#[test]
fn volume_that_its_service_gives_up_keeps_the_standby() {
    let mut w = Testbed::linked();
    let old = w.standby();
    w.report_files("logs");
    w.write([OTHER, LINK].map(Op::DeleteService).into());
    (0..2).for_each(|_| w.follow(&StandbyReports::new()));
    assert_eq!(w.standbys(), [old]);
}

#[test]
fn untied_service_gets_its_own_standby_only_after_the_shared_one_has_ended() {
    let mut w = Testbed::linked();
    w.write(vec![Op::DeleteService(LINK)]);
    w.follow(&StandbyReports::new());
    assert_eq!(w.standbys(), []);
    (0..2).for_each(|_| w.follow(&StandbyReports::new()));
    assert_eq!(w.copied(), [["logs"], ["pg"]]);
}

#[test]
fn sets_join_with_their_failovers() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    w.mark(old.primary, NodeState::Down);
    w.request(old.node, StepRequest::TakeOver, 40);
    w.request(old.node, StepRequest::Switch, 40);
    let others = (1..=3).filter(|id| *id != old.node.0);
    others
        .clone()
        .for_each(|id| w.node(id, |node| (node.state, node.spec.availability) = (NodeState::Ready, Availability::Pause)));
    w.add(OTHER, &["logs"], |_| {});
    others.for_each(|id| w.node(id, |node| node.spec.availability = Availability::Active));
    w.follow(&StandbyReports::new());
    assert_eq!(w.copied(), [["logs"], ["pg"]]);
    w.add(LINK, &["pg", "logs"], |_| {});
    (0..3).for_each(|_| w.follow(&StandbyReports::new()));
    assert_eq!(w.copied(), [["logs", "pg"]]);
    assert_eq!(w.store.sets().map(|set| set.failovers.len()).collect::<Vec<_>>(), [1]);
    assert_eq!(w.store.timeline(0).iter().filter(|event| event.action == "failover").count(), 1);
}

#[test]
fn added_volume_does_not_end_the_only_copy() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    w.mark(old.primary, NodeState::Down);
    w.update(|spec| spec.task.container.mounts.push(Mount { source: "wal".into(), target: "/wal".into(), ..Mount::default() }));
    w.request(old.node, StepRequest::TakeOver, 40);
    w.request(old.node, StepRequest::Switch, 40);
    w.pass(60);
    assert_eq!(w.running()[0].node, Some(old.node));
}

#[test]
fn service_that_waits_for_volumes_on_two_nodes_prevents_no_standby() {
    let mut w = Testbed::protected(3);
    w.add(OTHER, &["logs"], |_| {});
    let old = w.standbys();
    assert_ne!(old[0].primary, old[1].primary);
    w.add(LINK, &["pg", "logs"], |_| {});
    assert_eq!(w.standbys(), old);
    w.edit_sets(|set| set.standby = None);
    w.follow(&StandbyReports::new());
    assert_eq!(w.copied(), [["logs"], ["pg"]]);
}

#[test]
fn service_with_one_volume_of_its_own_keeps_one_standby() {
    let mut w = Testbed::linked();
    let old = w.standby();
    w.write([S, OTHER].map(Op::DeleteService).into());
    let mut changes = skep_state::VolumeChanges::new(&w.store);
    let holder = (1..=3).map(NodeId).find(|node| ![old.primary, old.node].contains(node)).unwrap();
    changes.put(skep_types::volume_record::VolumeRecord {
        holder,
        apart: [LINK].into(),
        ..w.store.volume("logs").unwrap().clone()
    });
    let mut transaction = Transaction::new(w.now, vec![], vec![]);
    changes.add_to(&mut transaction);
    w.commit(transaction);
    w.pass(60);
    (0..3).for_each(|_| w.follow(&StandbyReports::new()));
    let first = w.standbys();
    w.follow(&StandbyReports::new());
    assert_eq!((w.copied(), w.standbys()), (vec![old.volumes], first));
}

#[test]
fn constraints_of_a_removed_service_still_limit_its_copies() {
    let mut w = Testbed::protected_with(3, |spec| spec.task.placement.constraints = vec!["node.hostname!=host3".into()]);
    let old = w.standby();
    w.report_files("pg");
    w.remove(S);
    w.mark(old.node, NodeState::Down);
    w.pass(601);
    (0..2).for_each(|_| w.follow(&StandbyReports::new()));
    assert_eq!(w.standby().id, old.id);
}
