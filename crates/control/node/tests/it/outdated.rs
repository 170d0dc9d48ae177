//! A worker that was left out when all hosts were upgraded.

use std::time::{Duration, Instant};

use skep_types::control::ControlRequest;
use skep_types::migrations::{PREVIOUS, outdated_notice};
use skep_types::object::NodeState;
use skep_types::spec::{Availability, Role, ServiceMode};

use crate::testbed::{
    Machine, allow_slow_restarts, cluster, create, nodes, service, set_node, spread, tasks, until, update, web,
};

async fn restart(machine: &mut Machine, format: u32) {
    machine.node.stop().await;
    *machine.host.format.lock().unwrap() = format;
    machine.reopen().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outdated_worker_is_named_and_keeps_its_tasks_until_its_upgrade() {
    let mut all = [Machine::new("one").await, Machine::new("two").await];
    all[0].init().await;
    allow_slow_restarts(&all[0]).await;
    let worker = all[1].join(&all[0], &cluster(&all[0]).await.worker_token).await.unwrap();
    let ready = async |manager: &Machine| nodes(manager).await.iter().filter(|n| n.node.state == NodeState::Ready).count();
    let is_named = async |manager: &Machine| nodes(manager).await.iter().any(|n| n.node.message.contains(&outdated_notice()));
    until!("two ready nodes", ready(&all[0]).await == 2);
    create(&all[0], web(2)).await.unwrap();
    until!("2 replicas", spread(&all) == [1, 1]);

    restart(&mut all[1], PREVIOUS.objects - 1).await;
    until!("the message", is_named(&all[0]).await);
    let refusal = set_node(&all[0], worker, |spec| spec.role = Role::Manager).await.unwrap_err();
    assert!(refusal.message.contains(&outdated_notice()), "{refusal}");
    let refusal = set_node(&all[0], worker, |spec| spec.availability = Availability::Drain).await.unwrap_err();
    assert!(refusal.message.contains("cannot be drained"), "{refusal}");
    let old = service(&all[0]).await;
    let mut spec = Box::new(old.spec.clone());
    spec.task.force_update += 1;
    let replace = ControlRequest::UpdateService { target: "web".into(), version: old.meta.version, spec, rollback: false };
    for request in [replace, ControlRequest::RemoveService { target: "web".into() }] {
        let refusal = all[0].node.call(request).await.unwrap_err();
        assert!(refusal.message.contains("the tasks of service web cannot be stopped, because node two"), "{refusal}");
    }
    update(&all[0], |spec| spec.mode = ServiceMode::Replicated { replicas: 4 }).await;
    until!("new tasks on the manager only", spread(&all) == [3, 1]);
    assert_eq!(tasks(&all[0]).await.iter().filter(|task| task.node == Some(worker) && task.is_desired()).count(), 1);

    // No order reaches the worker.
    update(&all[0], |spec| spec.mode = ServiceMode::Replicated { replicas: 0 }).await;
    until!("no tasks on the manager", all[0].host.running() == 0);
    // An order would take effect only after the two seconds in which the other nodes confirm it. No event shows that none was sent.
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    assert_eq!((all[1].host.running(), ready(&all[0]).await), (1, 2));

    restart(&mut all[1], PREVIOUS.objects).await;
    until!("the worker follows again", all[1].host.running() == 0 && !is_named(&all[0]).await);
}
