//! Standbys of services that are tied to their node, or stopped.

use skep_options::protect;
use skep_types::object::Cluster;
use skep_types::volume_record::Remedy;

use super::sharing::OTHER;
use super::*;
use crate::standby::enter;

impl Testbed {
    /// Lets the leader derive the protection of all services, in a swarm that gives standbys.
    fn protect(&mut self) {
        let mut cluster = Cluster::clone(self.store.cluster().unwrap());
        cluster.spec.labels = [(protect::TO.into(), protect::NO_TARGET.into())].into();
        self.write(vec![Op::PutCluster(Box::new(cluster))]);
        let all = self.store.services().filter_map(|service| crate::protection::reconcile(&self.store, service, self.now));
        self.write(all.map(|service| Op::PutService(Box::new(service))).collect());
    }

    /// Lets the node of the standby report a complete copy, until nothing changes.
    pub(super) fn report_copy(&mut self) {
        for _ in 0..3 {
            let Standby { id, version, node, .. } = self.standby();
            let report = StandbyReport { id, version, copy: Some(CopyAge::default()), ..StandbyReport::default() };
            self.follow(&[(node, vec![report])].into());
        }
    }

    /// A database without labels that is tied to node 1, where it also mounts a directory.
    fn tied() -> Self {
        let mut w = Self::tied_with(|_| {});
        w.report_copy();
        w
    }

    pub(super) fn tied_with(prepare: fn(&mut Self)) -> Self {
        let mut w = Self::new(3);
        prepare(&mut w);
        (1..=3).for_each(|id| w.node(id, |n| n.addr = Some([10, 9, 0, id as u8].into())));
        w.service(1, |spec| {
            with_standby(spec, "pg");
            spec.labels.remove(COPIES);
            spec.task.placement.constraints = vec![Placement::tie_to(NodeId(1))];
            let mut bind =
                Mount { kind: MountKind::Bind, source: "/srv/media".into(), target: "/m".into(), ..Mount::default() };
            bind.bind.create_source = true;
            spec.task.container.mounts.push(bind);
        });
        w.protect();
        w.follow(&StandbyReports::new());
        w
    }

    /// Lets the holder of a volume report its files.
    pub(super) fn report_files(&mut self, name: &str) {
        let holder = self.store.volume(name).unwrap().holder;
        self.node(holder.0, |node| {
            let files = Some(VolumeFiles { stamp: Stamp { origin: skep_types::OriginId(7), generation: 1 }, installed: None });
            let volume = NodeVolume { files, ..NodeVolume::default() };
            node.description.volumes.get_or_insert_default().by_name.insert(name.into(), volume);
        });
        self.settle();
    }

    /// Lets the holder of a volume report that a user has removed it.
    pub(super) fn discard_files(&mut self, name: &str) {
        self.node(self.store.volume(name).unwrap().holder.0, |node| {
            let volume = node.description.volumes.as_mut().unwrap().by_name.get_mut(name).unwrap();
            volume.discarded = volume.files.take();
        });
    }

    fn stop_with_files(&mut self) {
        self.report_files("pg");
        self.scale_protected(0);
    }

    fn steps_of_nodes(&self) -> Vec<StandbyStep> {
        orders(&self.store).into_values().flat_map(|orders| orders.duties).map(|duty| duty.standby.step).collect()
    }
}

#[test]
fn tied_service_gets_a_copy_and_needs_no_lease() {
    let w = Testbed::tied();
    assert_eq!((w.standby().step, w.standby().is_manual), (StandbyStep::Current, true));
    assert_eq!(w.steps_of_nodes(), [StandbyStep::Outdated; 2]);
    let slot = &crate::status::status(&w.store, w.now).services[&S].slots[0];
    assert!(slot.is_current() && slot.problems.is_empty() && !slot.is_exposed() && !slot.ends_quorum, "{slot:?}");
    assert!(slot.manual_cause().is_some_and(|cause| cause.contains("/srv/media")), "{slot:?}");
}

#[test]
fn tied_service_continues_on_its_standby_only_on_request() {
    for is_removed in [false, true] {
        let mut w = Testbed::tied();
        let old = w.standby();
        w.mark(old.primary, NodeState::Down);
        if is_removed {
            let mut cluster = Cluster::clone(w.store.cluster().unwrap());
            skep_state::keep_lost_volumes(&mut cluster, w.store.node(old.primary).unwrap(), w.now);
            w.write(vec![Op::PutCluster(Box::new(cluster)), Op::DeleteNode(old.primary)]);
        }
        w.pass(600);
        w.report_copy();
        assert_eq!((w.standby().step, w.running().len()), (StandbyStep::Current, 0));
        let waiting = crate::moving::desired_task(&w.store, w.store.service(S).unwrap(), 1).unwrap();
        assert_eq!(waiting.remedies()[0], Remedy::UseStandby { volume: "pg".into(), node: old.node });

        let mut ordered = w.standby();
        enter(&mut ordered, StandbyStep::TakingOver, w.now);
        ordered.accepted_age = Some(Duration::from_secs(3600));
        w.edit_sets(|set| set.standby = Some(ordered.clone()));
        w.request(old.node, StepRequest::TakeOver, 600);
        w.request(old.node, StepRequest::Switch, 600);
        w.pass(10);
        assert_eq!(w.running()[0].node, Some(old.node));
        let task = &w.store.service(S).unwrap().spec.task;
        assert_eq!((task.placement.tie(), task.container.mounts[1].bind.create_source), (Some(old.node), false));
    }
}

#[test]
fn standby_of_a_tied_service_is_outdated_while_its_node_is_down() {
    let mut w = Testbed::tied();
    w.mark(w.standby().node, NodeState::Down);
    assert_eq!(w.standby().step, StandbyStep::Outdated);
}

#[test]
fn label_of_another_service_keeps_its_failover() {
    let mut w = Testbed::tied();
    let old = w.standby();
    w.add(OTHER, &["pg"], |_| {});
    let standby = w.standby();
    assert_eq!((standby.id, standby.step, standby.is_manual), (old.id, StandbyStep::Outdated, false));
}

#[test]
fn sidecar_does_not_take_the_volume_of_a_tied_service_away() {
    let mut w = Testbed::tied();
    let old = w.standby();
    let mut other = ServiceSpec { name: "other".into(), mode: ServiceMode::Replicated { replicas: 1 }, ..empty_spec() };
    with_standby(&mut other, "pg");
    other.labels.clear();
    w.service_of(OTHER, other);
    w.protect();
    w.follow(&StandbyReports::new());
    w.mark(old.primary, NodeState::Down);
    w.follow(&StandbyReports::new());
    assert_eq!(w.standbys(), std::slice::from_ref(&old));
    let waiting = crate::moving::desired_task(&w.store, w.store.service(S).unwrap(), 1).unwrap();
    assert_eq!(waiting.remedies(), [Remedy::UseStandby { volume: "pg".into(), node: old.node }]);
}

#[test]
fn files_with_lost_changes_are_not_replaced_without_a_command() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    w.mark(old.primary, NodeState::Down);
    w.request(old.node, StepRequest::TakeOver, 40);
    w.request(old.node, StepRequest::Switch, 40);
    w.mark(old.primary, NodeState::Ready);
    w.update(|spec| spec.task.placement.constraints = vec![Placement::tie_to(old.primary)]);
    w.pass(10);
    let waiting = crate::moving::desired_task(&w.store, w.store.service(S).unwrap(), 1).unwrap();
    assert_eq!(waiting.remedies()[0], Remedy::Move { volume: "pg".into(), node: old.primary, replace: true });
}

#[test]
fn copy_from_before_a_stop_is_not_up_to_date() {
    let mut w = Testbed::protected(3);
    w.stop_with_files();
    let Standby { id, version, node, .. } = w.standby();
    let copy = Some(CopyAge { age: Duration::from_secs(40), ..CopyAge::default() });
    w.follow(&[(node, vec![StandbyReport { id, version, copy, ..StandbyReport::default() }])].into());
    assert_eq!((w.standby().step, w.standby().is_manual), (StandbyStep::Outdated, true));
}

#[test]
fn manual_standby_needs_another_copy_after_a_stop() {
    let mut w = Testbed::tied();
    let old = w.standby();
    w.stop_with_files();
    w.follow(&StandbyReports::new());
    assert!(w.standby().step == StandbyStep::Outdated && w.standby().version > old.version);
    w.report_copy();
    assert_eq!((w.standby().id, w.standby().step, w.standby().is_idle), (old.id, StandbyStep::Current, true));
    w.scale_protected(1);
    w.follow(&StandbyReports::new());
    assert_eq!((w.standby().step, w.standby().is_idle), (StandbyStep::Current, false));
}

#[test]
fn stopped_service_keeps_its_standby_and_needs_a_promise_before_its_next_failover() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    w.stop_with_files();
    w.report_copy();
    assert_eq!((w.standby().id, w.standby().step, w.standby().is_manual), (old.id, StandbyStep::Current, true));
    w.mark(old.primary, NodeState::Down);
    w.scale_protected(1);
    w.report_copy();
    assert_eq!((w.standby().id, w.steps_of_nodes()), (old.id, vec![StandbyStep::Outdated; 2]));
    w.mark(old.primary, NodeState::Ready);
    assert_eq!((w.standby().id, w.standby().step, w.standby().is_manual), (old.id, StandbyStep::Outdated, false));
    w.request(old.primary, StepRequest::MarkCurrent, 0);
    assert_eq!(w.steps_of_nodes(), [StandbyStep::Current; 2]);
}

#[test]
fn new_tie_ends_a_takeover() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    w.mark(old.primary, NodeState::Down);
    assert_eq!(w.standby().step, StandbyStep::TakingOver);
    w.update(|spec| spec.task.placement.constraints = vec![Placement::tie_to(old.primary)]);
    w.protect();
    w.request(old.node, StepRequest::TakeOver, 40);
    assert_eq!((w.standby().step, w.standby().is_manual), (StandbyStep::Outdated, true));
}

#[test]
fn stopped_service_gets_a_new_standby_until_its_volume_is_removed() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    w.stop_with_files();
    w.mark(old.node, NodeState::Down);
    w.pass(601);
    (0..2).for_each(|_| w.follow(&StandbyReports::new()));
    assert!(w.standby().node != old.node && w.standby().is_manual);
    w.discard_files("pg");
    (0..2).for_each(|_| w.follow(&StandbyReports::new()));
    assert_eq!(w.standbys(), []);
}

#[test]
fn end_of_the_protection_ends_the_standby_of_a_removed_service() {
    let mut w = Testbed::tied();
    w.report_files("pg");
    w.remove(S);
    w.write(vec![Op::PutCluster(Box::new(cluster()))]);
    // It is the only copy as long as the holder is down.
    w.mark(NodeId(1), NodeState::Down);
    assert_eq!(w.standbys().len(), 1);
    w.mark(NodeId(1), NodeState::Ready);
    assert_eq!(w.standbys(), []);
}

#[test]
fn stop_of_a_stack_ends_when_the_standby_has_the_last_changes() {
    use skep_types::deploy::DeployState;

    let mut w =
        Testbed::protected_with(3, |spec| drop(spec.labels.insert(skep_types::history::STACK_LABEL.into(), "shop".into())));
    let mut stop = w.begin_goal(&skep_types::stack_plan::StackGoal::Stopped);
    assert_eq!((w.operate(&mut stop), w.running().len()), (DeployState::Running, 0));
    let mut late = stop.clone();
    let at = crate::deploy::next_deadline(&late, &w.store, w.now).unwrap();
    crate::deploy::advance(&mut late, &mut w, at);
    assert!(late.record.state.is_final() && late.notes[1].contains("pg still lacks the last changes"), "{late:?}");
    w.report_copy();
    assert_eq!((w.operate(&mut stop), stop.notes.len()), (DeployState::Succeeded, 1));
}
