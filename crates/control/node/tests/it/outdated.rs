//! A worker that was left out when all hosts were upgraded.

use std::time::{Duration, Instant};

use skep_types::migrations::{PREVIOUS, outdated_notice};
use skep_types::object::NodeState;
use skep_types::spec::ServiceMode;

use crate::testbed::{Machine, cluster, create, nodes, spread, until, update, web};

async fn restart(machine: &mut Machine, format: u32) {
    machine.node.stop().await;
    *machine.host.format.lock().unwrap() = format;
    machine.reopen().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outdated_worker_is_refused_with_a_reason_until_its_upgrade() {
    let mut all = [Machine::new("one").await, Machine::new("two").await];
    all[0].init().await;
    all[1].join(&all[0], &cluster(&all[0]).await.worker_token).await.unwrap();
    let ready = async |manager: &Machine| nodes(manager).await.iter().filter(|n| n.node.state == NodeState::Ready).count();
    let refusal = format!("two is refused, because it {}", outdated_notice());
    let is_named = async |manager: &Machine| nodes(manager).await.iter().any(|n| n.node.message == refusal);
    until!("two ready nodes", ready(&all[0]).await == 2);
    create(&all[0], web(2)).await.unwrap();
    until!("2 replicas", spread(&all) == [1, 1]);

    restart(&mut all[1], PREVIOUS.objects - 1).await;
    until!("a node that is down for this reason", ready(&all[0]).await == 1 && is_named(&all[0]).await);
    update(&all[0], |spec| spec.mode = ServiceMode::Replicated { replicas: 0 }).await;
    until!("no tasks on the manager", all[0].host.running() == 0);
    assert_eq!(all[1].host.running(), 1, "the refusal stops no container");

    restart(&mut all[1], PREVIOUS.objects).await;
    until!("the worker follows again", all[1].host.running() == 0 && ready(&all[0]).await == 2 && !is_named(&all[0]).await);
}
