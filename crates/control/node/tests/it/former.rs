//! A certificate remains valid after its manager was demoted. No manager may accept its calls any more.

use std::time::{Duration, Instant};

use crate::testbed::*;
use base64::Engine as _;
use skep_types::control::*;
use skep_types::moving::{VolumeAction, VolumeOrder};
use skep_types::spec::*;
use skep_types::tunnel::TunnelRequest;
use skep_types::{MoveId, StreamId, TaskId};
use skep_wire::{ControlAnswer, ControlCall, Credentials, Identity, ImageRequest, ManagerClient, Payload, RaftMessage, Tls};

/// Returns a copy of a node's certificate and key.
fn copied(m: &Machine) -> Tls {
    let read = |name: &str| std::fs::read_to_string(m.dir.path().join("certificates").join(name)).unwrap();
    let file: serde_json::Value = serde_json::from_str(&read("swarm-node.key")).unwrap();
    let key = base64::engine::general_purpose::STANDARD.decode(file["key"].as_str().unwrap()).unwrap();
    let (root, chain) = (read("swarm-root-ca.crt"), read("swarm-node.crt"));
    Tls::new(&Credentials { root, chain, key: String::from_utf8(key).unwrap() }).unwrap()
}

/// A request for a tunnel to a task, which every manager passes to its agents.
fn tunnel(node: skep_types::NodeId) -> ControlCall {
    let request =
        TunnelRequest { id: StreamId(1), manager: "127.0.0.1:1".into(), task: TaskId(1), containers: false, network: false };
    ControlCall::Tunnel { node, ask: Box::new(request) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_of_a_former_manager_gives_no_access() {
    let all = three().await;
    let tls = copied(&all[2]);
    let former = tls.identity().node;
    let limit = Duration::from_secs(60);
    let clients: Vec<ManagerClient> = all[..2].iter().map(|m| ManagerClient::new(&m.addr, None, &tls).unwrap()).collect();
    for client in &clients {
        let answer = client.control(tunnel(former), limit).await.unwrap();
        assert!(matches!(answer, ControlAnswer::Noted { .. }), "a manager: {answer:?}");
    }
    let managers = nodes(&all[0]).await;
    let other = managers.iter().find(|n| n.node.id != former).unwrap().node.manager.clone().unwrap();

    set_node(&all[0], former, |spec| spec.role = Role::Worker).await.unwrap();
    for (m, client) in all.iter().zip(&clients) {
        // Each manager checks callers with its own tables, and followers apply the demotion later than the leader.
        let manager = m.node.manager().unwrap();
        until!("the demotion", manager.store().node(former).is_some_and(|n| n.role == Role::Worker));
        let answer = client.control(tunnel(former), limit).await.unwrap();
        let refused = matches!(&answer, ControlAnswer::Error(e) if e.code == Code::PermissionDenied);
        assert!(refused, "{}: {answer:?}", m.host.name);
        // A raft message in the name of another manager.
        let message = RaftMessage { kind: 1, from: other.raft_id, target: 0, bytes: Payload::default() };
        let refused = client.raft(message).await.unwrap_err().to_string();
        assert!(refused.contains("belongs to another node"), "{}: {refused}", m.host.name);
    }
}

/// Sends a harmless order about volumes, as the leader would. The test hosts reject it because they have no volumes.
async fn order(to: &Machine, caller: Identity) -> Code {
    let order = VolumeOrder { id: MoveId(1), volumes: vec![], action: VolumeAction::Inspect };
    to.node.volume_handler().order(caller, order).await.unwrap_err().code
}

/// Requests an image without a ticket. The test hosts have none.
async fn image(from: &Machine, caller: Identity) -> Code {
    let request = ImageRequest { image: "sha256:1".into(), ticket: None };
    from.node.image_handler().documents(caller, request).await.unwrap_err().code
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_managers_get_neither_volumes_nor_images_of_other_nodes() {
    let all = three().await;
    // The copies still have the role of a manager after the demotion.
    let [leader, other, former] = [0, 1, 2].map(|i| copied(&all[i]).identity());
    for caller in [leader, other, former] {
        until!("all managers to be known", order(&all[1], caller).await == Code::Unavailable);
    }
    for demoted in [former, other] {
        set_node(&all[0], demoted.node, |spec| spec.role = Role::Worker).await.unwrap();
        let is_worker = |n: &NodeView| n.node.id == demoted.node && n.node.role == Role::Worker;
        until!("a demotion", nodes(&all[0]).await.iter().any(is_worker));
    }
    for to in &all {
        until!("a rejected order", order(to, former).await == Code::PermissionDenied);
        until!("a rejected request for an image", image(to, former).await == Code::PermissionDenied);
        until!("the order of the leader", order(to, leader).await == Code::Unavailable);
        until!("the leader's request for an image", image(to, leader).await == Code::Unavailable);
    }
}
