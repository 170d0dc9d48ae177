//! Tests of programs without an image, and of busy tasks.

use skep_types::program::HostPrograms;

use super::*;

fn allow(bed: &mut Testbed, id: u128, path: &str) {
    let allowed = HostPrograms { users: vec!["root".into()], paths: vec![path.into()] };
    bed.node(id, |node| node.description.plugins = allowed.drivers().collect());
}

fn nodes(bed: &mut Testbed) -> Vec<u128> {
    bed.pass(60);
    bed.running().iter().map(|task| task.node.unwrap().0).collect()
}

fn set_busy(bed: &mut Testbed, task: &Task, is_busy: bool) {
    let mut status = bed.store.task(task.id).unwrap().status.clone();
    status.set_busy(is_busy);
    bed.write(vec![Op::Status { node: task.node.unwrap(), report: StatusReport { task: task.id, status } }]);
}

#[test]
fn host_programs_follow_the_settings_of_nodes() {
    for mode in [ServiceMode::Global, ServiceMode::Replicated { replicas: 1 }] {
        let mut bed = Testbed::new(3);
        bed.service(1, |spec| {
            (spec.mode, spec.task.container.image, spec.task.container.args) = (mode, "host:".into(), vec!["/opt/run".into()]);
        });
        allow(&mut bed, 1, "/srv/*");
        assert!(nodes(&mut bed).is_empty());
        allow(&mut bed, 2, "/opt/*");
        assert_eq!((nodes(&mut bed), bed.store.unplaced().count()), (vec![2], 0));
        allow(&mut bed, 1, "/opt/run");
        allow(&mut bed, 2, "/srv/*");
        assert_eq!(nodes(&mut bed), [1]);
    }
}

#[test]
fn scaling_in_keeps_as_many_busy_tasks_as_possible() {
    for (busy, replicas) in (0..32u32).flat_map(|busy| (1..5u32).map(move |replicas| (busy, replicas))) {
        let mut bed = Testbed::new(2);
        bed.service(5, |_| {});
        bed.settle();
        for task in bed.running() {
            set_busy(&mut bed, &task, true);
            set_busy(&mut bed, &task, busy & (1 << (task.slot - 1)) != 0);
        }
        bed.update(|spec| spec.mode = ServiceMode::Replicated { replicas: replicas.into() });
        bed.settle();
        let kept = bed.running().iter().filter(|task| task.status.is_busy()).count();
        assert_eq!((bed.running().len(), kept), (replicas as usize, busy.count_ones().min(replicas) as usize), "{busy:b}");
    }
}

#[test]
fn rebalancing_waits_for_a_task_that_is_not_busy() {
    let mut bed = Testbed::new(1);
    bed.service(2, |spec| drop(spec.labels.insert(skep_options::REBALANCE.into(), "on".into())));
    bed.settle();
    let tasks = bed.running();
    tasks.iter().for_each(|task| set_busy(&mut bed, task, true));
    bed.node(2, |_| {});
    assert_eq!(nodes(&mut bed), [1, 1]);
    set_busy(&mut bed, &tasks[0], false);
    assert_eq!(nodes(&mut bed), [2, 1]);
}
