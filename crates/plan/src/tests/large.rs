//! Tests that the work for one event stays small among many tasks.

use super::*;

impl Testbed {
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
fn forecast_begins_without_services_that_simply_run() {
    let mut bed = Testbed::new(2);
    bed.service(2, |_| {});
    bed.add_services(2, 2);
    bed.plan();
    assert_eq!(Dirty::unsettled(&bed.store).services.len(), 3);
    bed.report_all_as(TaskState::Running);
    bed.plan();
    assert!(Dirty::unsettled(&bed.store).services.is_empty());
    bed.update(|spec| spec.task.force_update += 1);
    assert_eq!(Dirty::unsettled(&bed.store).services, [S].into());
}
