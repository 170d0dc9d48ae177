//! Tests for a lost quorum, lost nodes, requests that are too large, and managers that are demoted and promoted again immediately.

use std::time::{Duration, Instant};

use crate::testbed::*;
use skep_types::control::*;
use skep_types::object::*;
use skep_types::spec::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_report_lost_quorum_until_it_returns() {
    let mut all = three().await;
    create(&all[0], web(3)).await.unwrap();
    until!("3 replicas", spread(&all) == [1, 1, 1]);
    let (b, c) = (all.remove(1), all.remove(1));
    b.node.stop().await;
    c.node.stop().await;
    let a = &all[0];
    until!(
        "the last manager says how many there are",
        a.node.call(ControlRequest::ListNodes).await.is_err_and(|e| e.message.contains("(1 of 3 managers reachable)"))
    );
    let e = create(a, ServiceSpec { name: "other".into(), endpoint: EndpointSpec::default(), ..web(1) }).await.unwrap_err();
    assert!(e.message.starts_with("rpc error: code = Unknown desc = The swarm does not have a leader."), "{e}");
    assert_eq!(a.host.running(), 1, "a container was stopped for want of a quorum");

    // One more manager is enough for a quorum.
    let mut c = c;
    c.reopen().await;
    until!("the quorum is back", a.node.call(ControlRequest::ListNodes).await.is_ok());
    let mut b = b;
    b.reopen().await;
    until!("all are ready", nodes(a).await.iter().filter(|n| n.node.state == NodeState::Ready).count() == 3);
    until!("3 replicas again", a.host.running() + b.host.running() + c.host.running() == 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_to_failed_node_ends_as_soon_as_it_is_down() {
    let all = three().await;
    let lost = all[2].node.info().node_id.unwrap();
    all[2].node.stop().await;
    let error = all[0].node.network_tunnel(&lost.to_string()).await.unwrap_err();
    // On a slow machine, the node is down before the call.
    let is_known = ["has stopped responding", "is not ready"].iter().any(|text| error.message.contains(text));
    assert!(is_known, "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_spec_is_rejected_without_effect() {
    let a = Machine::new("a").await;
    a.init().await;
    let labels = [("large".to_owned(), "x".repeat(1_600_000))].into();
    let e = create(&a, ServiceSpec { labels, ..web(1) }).await.unwrap_err();
    assert_eq!(e.code, Code::InvalidArgument, "{e}");
    assert!(e.message.contains("make the spec smaller"), "{}", &e.message[..e.message.len().min(300)]);
    create(&a, web(1)).await.unwrap();
    until!("the name was not taken", a.host.running() == 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manager_demoted_and_promoted_immediately_stays_manager() {
    let all = three().await;
    let (a, b) = (&all[0], &all[1]);
    let id = b.node.info().node_id.unwrap();
    let member = |list: Vec<NodeView>| list.into_iter().find(|n| n.node.id == id).unwrap();
    let before = member(nodes(a).await).node.manager.clone().unwrap().raft_id;
    set_node(a, id, |s| s.role = Role::Worker).await.unwrap();
    until!("the swarm has taken it out", member(nodes(a).await).node.role == Role::Worker);
    set_node(a, id, |s| s.role = Role::Manager).await.unwrap();
    until!("it is a member again, as a new one", {
        let n = member(nodes(a).await);
        n.health.is_some_and(|h| h.reachable) && n.node.manager.as_ref().is_some_and(|m| m.raft_id != before)
    });
    until!("it answers", b.node.call(ControlRequest::ListNodes).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_leader_fails_no_write() {
    let mut all = three().await;
    until!("all are members", nodes(&all[0]).await.iter().filter(|n| n.health.is_some_and(|h| h.reachable)).count() == 3);
    for round in 0..3 {
        let leader = nodes(&all[0]).await.into_iter().find(|n| n.health.is_some_and(|h| h.leader)).unwrap().node.id;
        let at = all.iter().position(|m| m.node.info().node_id == Some(leader)).unwrap();
        let write = async |i: usize| {
            for n in 0..40 {
                let spec = ServiceSpec { name: format!("s{round}-{i}-{n}"), endpoint: EndpointSpec::default(), ..web(0) };
                create(&all[i], spec).await.unwrap_or_else(|e| panic!("write {n} of round {round}: {e}"));
            }
        };
        let stop = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            all[at].node.stop().await;
        };
        tokio::join!(write((at + 1) % 3), write((at + 2) % 3), stop);
        all[at].reopen().await;
        until!("it is back", all[at].node.call(ControlRequest::ListNodes).await.is_ok());
    }
}
