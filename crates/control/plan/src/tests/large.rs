//! Tests that the work for one event stays small among many tasks.

use proptest::prelude::*;

use super::random::{events, happen, spec};
use super::*;
use crate::placement::FEW_NODES;

impl Testbed {
    /// Four nodes that accept tasks, among so many others that waiting tasks only try the changed ones.
    fn crowded() -> Self {
        let mut bed = Self::new(4);
        for id in 0..FEW_NODES as u128 {
            bed.node(100 + id, |node| node.spec.availability = Availability::Pause);
        }
        bed
    }

    fn add_services(&mut self, count: u128, replicas: u64) {
        for id in 100..100 + count {
            self.service_of(
                ServiceId(id),
                ServiceSpec { name: format!("s{id}"), mode: ServiceMode::Replicated { replicas }, ..empty_spec() },
            );
        }
    }

    fn report_all_as(&mut self, state: TaskState) {
        let status = TaskStatus { state, timestamp: self.now, ..TaskStatus::default() };
        let report = |task: &Arc<Task>| Op::Status {
            node: task.node.unwrap(),
            report: StatusReport { task: task.id, status: status.clone() },
        };
        self.write(self.store.tasks().map(report).collect());
    }
}

#[test]
fn scan_visits_each_service_once_in_slices_with_few_tasks() {
    let mut bed = Testbed::new(2);
    bed.add_services(3, 1000);
    bed.plan();
    let (first, next) = Dirty::slice(&bed.store, ServiceId(0), 50);
    assert_eq!(first, Dirty { services: [ServiceId(100), ServiceId(101)].into(), ..Dirty::default() });
    let (last, next) = Dirty::slice(&bed.store, next.unwrap(), 50);
    assert_eq!((last.services, last.scans_nodes, next), ([ServiceId(102)].into(), true, None));
    assert_eq!(Dirty::slice(&bed.store, ServiceId(0), 1).1, Some(ServiceId(101)));
}

#[test]
fn failed_task_is_replaced_while_large_services_fill_the_plans() {
    let mut bed = Testbed::new(2);
    bed.service(1, |_| {});
    bed.plan();
    bed.report_all_as(TaskState::Failed);
    bed.add_services(10, 10_000);
    let mut ids = 1_000_000..;
    let planned = plan(&bed.store, &bed.dirty, &bed.readings, bed.now, &mut || ids.next().unwrap());
    assert!(planned.rest.slots.is_empty() && !planned.rest.services.is_empty());
    bed.apply(&planned.transaction.unwrap());
    assert_eq!(bed.store.tasks_of_service(S).count(), 2);
}

#[test]
fn forecasts_and_alerts_skip_services_that_simply_run() {
    let mut bed = Testbed::new(2);
    bed.service(2, |_| {});
    bed.add_services(2, 2);
    bed.plan();
    assert_eq!(Dirty::unsettled(&bed.store).services.len(), 3);
    bed.report_all_as(TaskState::Running);
    bed.plan();
    assert!(Dirty::unsettled(&bed.store).services.is_empty());
    assert!(bed.store.services().all(|service| alerts::problems::is_calm(&bed.store, service, bed.now)));
    bed.update(|spec| spec.task.force_update += 1);
    assert_eq!(Dirty::unsettled(&bed.store).services, [S].into());
}

#[test]
fn waiting_tasks_ignore_unsuitable_nodes_and_are_placed_in_plans_that_fit_the_log() {
    let mut bed = Testbed::crowded();
    bed.service(6000, |spec| spec.task.placement.constraints = vec!["node.labels.disk==ssd".into()]);
    bed.plan();
    bed.node(1, |node| node.state = NodeState::Down);
    assert_eq!(bed.plan(), 0, "the messages wait for the scan");
    bed.node(2, |node| node.spec.labels = [("disk".to_owned(), "SSD".to_owned())].into());
    while !bed.dirty.is_empty() {
        let planned = plan(&bed.store, &std::mem::take(&mut bed.dirty), &bed.readings, bed.now, &mut || 0);
        bed.dirty = planned.rest;
        if let Some(transaction) = planned.transaction {
            assert!(bed.store.encode(&transaction).unwrap().len() < 3 << 19);
            bed.apply(&transaction);
        }
    }
    assert_eq!(bed.store.live_on(S, NodeId(2)), 6000);
}

const CONSTRAINTS: [&str; 10] = [
    "node.labels.disk==SSD",
    "node.labels.disk!=ssd",
    "engine.labels.disk==hdd",
    "node.hostname==Host2",
    "node.id==0000000000000000000000003",
    "node.role==manager",
    "node.role==worker",
    "node.ip==192.0.2.1",
    "node.ip==192.0.2.0/31",
    "node.platform.os==linux",
];

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(200) })]

    /// After each event, [`Testbed::plan`] checks that a complete plan places no further task.
    #[test]
    fn waiting_tasks_miss_no_room_on_changed_nodes(dice in any::<[u8; 8]>(), events in events()) {
        let mut bed = Testbed::crowded();
        bed.service(0, spec(&dice));
        let mut rival = ServiceSpec { name: "rival".into(), mode: ServiceMode::Replicated { replicas: 9 }, ..empty_spec() };
        rival.task.resources.reserve_nano_cpus = 1_500_000_000;
        bed.service_of(ServiceId(100), rival);
        events.into_iter().for_each(|event| happen(&mut bed, event));
        bed.write(vec![Op::DeleteService(ServiceId(100))]);
        bed.pass(60);
    }

    #[test]
    fn preselection_has_all_admitted_nodes_and_follows_the_best_constraint(
        changes in prop::collection::vec((1..7_u128, [0..3_usize, 0..3, 0..3, 0..3]), 0..16),
        constraints in prop::sample::subsequence(&CONSTRAINTS[..], 1..4),
    ) {
        let mut bed = Testbed::new(6);
        let disk = |value: usize| Labels::from([("disk".to_owned(), ["ssd", "Ssd", "hdd"][value].to_owned())]);
        for (id, [own, engine, role, address]) in changes {
            bed.node(id, |node| {
                (node.spec.labels, node.description.engine_labels) = (disk(own), disk(engine));
                node.role = if role == 0 { Role::Manager } else { Role::Worker };
                node.addr = Some([192, 0, 2, address as u8].into());
            });
        }
        let task = |constraints: &[&str]| {
            let mut task = TaskSpec::default();
            task.placement.constraints = constraints.iter().map(ToString::to_string).collect();
            task
        };
        let found = |constraints: &[&str]| constraint::preselect(&bed.store, &task(constraints));
        let admits = |node: &&Arc<Node>| constraint::admits(&task(&constraints), node);
        prop_assert!(found(&constraints).filter(admits).eq(bed.store.nodes().filter(admits)));
        prop_assert_eq!(Some(found(&constraints).count()), constraints.chunks(1).map(|one| found(one).count()).min());
        prop_assert_eq!(found(&["node.hostname==host1"]).count(), 1);
    }
}
