//! Tests with swarms of three hosts in one process: real sockets, real raft logs, containers in memory.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::testbed::*;
use skep_types::TaskId;
use skep_types::control::*;
use skep_types::object::*;
use skep_types::spec::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn services_survive_failures_and_restarts() {
    let mut all = three().await;
    create(&all[1], web(6)).await.unwrap();
    until!("6 replicas spread", spread(&all) == [2, 2, 2]);
    until!("6 reported", tasks(&all[2]).await.iter().filter(|t| t.status.state == TaskState::Running).count() == 6);
    until!(
        "the mesh knows 6 backends",
        all.iter().all(|m| {
            let p = m.host.plane.lock().unwrap();
            p.peers.iter().count() == 2
                && p.ingress.as_ref().is_some_and(|i| i.ports.first().is_some_and(|p| p.backends.len() == 6))
        })
    );

    // Rejected requests.
    let e = create(&all[2], ServiceSpec { endpoint: EndpointSpec::default(), ..web(1) }).await.unwrap_err();
    assert_eq!(
        (e.code, e.message.as_str()),
        (
            Code::AlreadyExists,
            "rpc error: code = AlreadyExists desc = name conflicts with an existing object: service web already exists"
        )
    );
    let e = create(&all[2], ServiceSpec { name: "other".into(), ..web(1) }).await.unwrap_err();
    assert!(
        e.message.starts_with("rpc error: code = InvalidArgument desc = port '8080' is already in use by service 'web' ("),
        "{e}"
    );
    assert!(e.message.ends_with(") as an ingress port"), "{e}");

    // Scale up and down.
    update(&all[0], |s| s.mode = ServiceMode::Replicated { replicas: 9 }).await;
    until!("9 replicas", spread(&all) == [3, 3, 3]);
    update(&all[1], |s| s.mode = ServiceMode::Replicated { replicas: 3 }).await;
    until!("3 replicas", spread(&all) == [1, 1, 1]);

    // A container fails.
    update(&all[1], |s| s.task.restart = Some(RestartPolicy { delay: Duration::ZERO, ..Default::default() })).await;
    until!(
        "update completed",
        service(&all[0]).await.update_status.as_ref().is_some_and(|u| u.state == UpdateState::Completed)
    );
    let died = all[2].host.kill_one(3);
    until!("a dead container is replaced", spread(&all) == [1, 1, 1]);
    let t = tasks(&all[0]).await.into_iter().find(|t| t.id == died).unwrap();
    assert_eq!((t.status.state, t.status.err.as_deref()), (TaskState::Failed, Some("task: non-zero exit (3)")));

    // All hosts restart with the same containers.
    allow_slow_restarts(&all[0]).await;
    update(&all[0], |s| s.mode = ServiceMode::Replicated { replicas: 6 }).await;
    until!("6 replicas again", spread(&all) == [2, 2, 2]);
    let before: Vec<_> = all.iter().map(|m| m.host.containers.borrow().clone()).collect();
    for m in &all {
        m.node.stop().await;
    }
    for m in &mut all {
        m.reopen().await;
    }
    until!(
        "the swarm is back after all restarted",
        nodes(&all[0]).await.iter().filter(|n| n.node.state == NodeState::Ready).count() == 3
    );
    update(&all[2], |s| drop(s.labels.insert("a".into(), "b".into()))).await;
    until!("6 still run", spread(&all) == [2, 2, 2]);
    for (m, b) in all.iter().zip(&before) {
        let running =
            |c: &BTreeMap<TaskId, State>| c.iter().filter(|(_, s)| **s == State::Running).map(|(t, _)| *t).collect::<Vec<_>>();
        assert_eq!(running(&m.host.containers.borrow()), running(b));
        assert!(m.host.starts.lock().unwrap().values().all(|n| *n == 1));
    }

    // A host fails, if possible the leader.
    update_swarm(&all[0], |s| s.heartbeat_period = ClusterSpec::default().heartbeat_period, (false, false, false))
        .await
        .unwrap();
    let id = |m: &Machine| m.node.info().node_id.unwrap();
    let list = nodes(&all[0]).await;
    let leader = list.iter().find(|n| n.health.is_some_and(|h| h.leader)).unwrap().node.id;
    let at = all.iter().position(|m| id(m) == leader).unwrap();
    let lost = all.remove(at);
    lost.node.stop().await;
    until!("tasks of the lost leader run elsewhere", spread(&all) == [3, 3]);
    until!("it is down", nodes(&all[0]).await.iter().any(|n| n.node.id == leader && n.node.state == NodeState::Down));
    let e = all[0].node.call(ControlRequest::RemoveNode { target: leader.to_string(), force: true }).await.unwrap_err();
    assert!(
        e.message
            .contains("is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal"),
        "{e}"
    );

    // The host returns: its old containers are removed, and no task moves.
    let mut lost = lost;
    lost.reopen().await;
    until!("the old containers are stopped", lost.host.running() == 0);
    assert_eq!(spread(&all), [3, 3]);

    all[0].node.call(ControlRequest::RemoveService { target: "web".into() }).await.unwrap();
    until!("nothing is left", all.iter().chain([&lost]).all(|m| m.host.containers.borrow().is_empty()));
    assert!(tasks(&all[0]).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roles_change_and_nodes_leave() {
    let (a, b, c) = (Machine::new("a").await, Machine::new("b").await, Machine::new("c").await);
    a.init().await;
    let e = a.node.init(InitRequest {
        listen_addr: String::new(),
        advertise_addr: "127.0.0.1".into(),
        advertise_from: AdvertiseFrom::Given,
        data_path_addr: None,
        data_path_port: 0,
        availability: Availability::Active,
        spec: ClusterSpec::default(),
        address_pools: (vec![skep_types::Ipv4Net::new([10, 0, 0, 0].into(), 8)], 24),
        force_new_cluster: false,
    });
    assert!(e.await.unwrap_err().message.starts_with("This node is already part of a swarm."));
    let worker = cluster(&a).await.worker_token.clone();
    let b_id = b.join(&a, &worker).await.unwrap();
    let c_id = c.join(&a, &worker).await.unwrap();
    let e = b.node.call(ControlRequest::ListNodes).await.unwrap_err();
    assert!(e.message.starts_with("This node is not a swarm manager. Worker nodes can't"), "{e}");
    create(&a, web(3)).await.unwrap();
    let machines = [a, b, c];
    until!("3 replicas", spread(&machines) == [1, 1, 1]);
    let [a, b, c] = machines;

    set_node(&a, b_id, |s| s.role = Role::Manager).await.unwrap();
    until!("the promoted node answers", nodes(&b).await.len() == 3);
    until!("it is a member", nodes(&a).await.iter().any(|n| n.node.id == b_id && n.health.is_some_and(|h| h.reachable)));
    let a_id = a.node.info().node_id.unwrap();
    set_node(&b, b_id, |s| s.role = Role::Worker).await.unwrap();
    until!("the demoted node refuses", {
        let answer = b.node.call(ControlRequest::ListNodes).await;
        assert!(!matches!(&answer, Err(e) if e.code == Code::PermissionDenied), "{answer:?}");
        matches!(answer, Err(e) if e.message.contains("Worker nodes can't"))
    });
    until!("it is a worker", !b.node.info().control_available);
    let e = set_node(&a, a_id, |s| s.role = Role::Worker).await.unwrap_err();
    assert_eq!(e.message, "rpc error: code = FailedPrecondition desc = attempting to demote the last manager of the swarm");

    // Drain the node, then leave.
    set_node(&a, b_id, |s| s.availability = Availability::Drain).await.unwrap();
    until!("drained", b.host.running() == 0 && a.host.running() + c.host.running() == 3);
    c.node.leave(false).await.unwrap();
    assert!(c.host.containers.borrow().is_empty());
    until!("all on the last one", a.host.running() == 3);
    assert!(std::fs::read_dir(c.dir.path()).unwrap().all(|file| file.unwrap().file_name() == "host.key"));
    let e = a.node.call(ControlRequest::RemoveNode { target: b_id.to_string(), force: false }).await.unwrap_err();
    assert_eq!(e.message, format!("rpc error: code = FailedPrecondition desc = node {b_id} is not down and can't be removed"));
    until!("left node is down", nodes(&a).await.iter().any(|n| n.node.id == c_id && n.node.state == NodeState::Down));
    a.node.call(ControlRequest::RemoveNode { target: c_id.to_string(), force: false }).await.unwrap();
    assert_eq!(nodes(&a).await.len(), 2);
    // A node that is removed by force is notified, stops and cleans up.
    let c_id = c.join(&a, &worker).await.unwrap();
    set_node(&a, a_id, |s| s.availability = Availability::Drain).await.unwrap();
    until!("all on the new one", c.host.running() == 3);
    a.node.call(ControlRequest::RemoveNode { target: c_id.to_string(), force: true }).await.unwrap();
    until!("the removed node says so", c.node.info().error.contains("was removed from the swarm"));
    until!("and runs nothing", c.host.containers.borrow().is_empty());
    let e = c.join(&a, &worker).await.unwrap_err();
    assert!(e.message.starts_with("This node is already part of a swarm."), "{e}");
    c.node.leave(false).await.unwrap();
    set_node(&a, a_id, |s| s.availability = Availability::Active).await.unwrap();
    until!("all on the last one again", a.host.running() == 3);
    let e = a.node.leave(false).await.unwrap_err();
    assert!(e.message.contains("Removing the last manager erases all current state of the swarm."), "{e}");
    a.node.leave(true).await.unwrap();
    assert!(a.host.containers.borrow().is_empty());
    assert!(a.node.call(ControlRequest::ListNodes).await.unwrap_err().message.contains("docker swarm init"));
    a.init().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_joins_leave_no_files() {
    let (a, b) = (Machine::new("a").await, Machine::new("b").await);
    a.init().await;
    let c = cluster(&a).await;
    let empty = |p: &Path| std::fs::read_dir(p).unwrap().next().is_none();
    let mut wrong = c.worker_token.clone();
    let last = if wrong.pop() == Some('1') { '2' } else { '1' };
    wrong.push(last);
    let e = b.join(&a, &wrong).await.unwrap_err();
    assert_eq!(e.message, "rpc error: code = InvalidArgument desc = A valid join token is necessary to join this cluster");
    assert!(empty(b.dir.path()));
    let e = b.join(&a, "SWMTKN-1-nonsense").await.unwrap_err();
    assert_eq!(e.message, "invalid join token");
    let other = Machine::new("other").await;
    other.init().await;
    let foreign = cluster(&other).await.worker_token.clone();
    let e = b.join(&a, &foreign).await.unwrap_err();
    assert!(e.message.starts_with("remote CA does not match fingerprint. Expected: "), "{e}");
    let nobody = Machine::new("nobody").await;
    let e = b.join(&nobody, &c.worker_token).await.unwrap_err();
    assert!(e.message.contains(&nobody.addr), "{e}");
    assert!(empty(b.dir.path()));
    assert_eq!(b.node.info().state, LocalState::Inactive);
    // A manager that the others cannot reach is accepted first and removed again.
    let mut request = b.request(&a, &c.manager_token);
    request.advertise_addr.clone_from(&nobody.addr);
    let e = b.node.join(request.clone()).await.unwrap_err();
    assert!(e.message.contains("could not connect to prospective new cluster member using its advertised address"), "{e}");
    assert!(e.message.contains(&nobody.addr) && e.code == Code::FailedPrecondition, "{e}");
    // The listen port is already in use.
    request.listen_addr.clone_from(&a.addr);
    assert!(b.node.join(request.clone()).await.unwrap_err().message.contains("could not bind to"));
    request.advertise_addr.clone_from(&a.addr);
    assert!(b.node.join(request).await.unwrap_err().message.contains("must advertise its own address"));
    assert!(empty(b.dir.path()));
    let status = a.node.status().await.unwrap();
    assert_eq!((nodes(&a).await.len(), status.managers.len()), (1, 1), "a failed join left a node");
    for bad in ["", ":2377", "http://10.0.0.1:2377", "10.0.0.1:0", "10.0.0.1:x", "[::1:2377"] {
        let mut request = b.request(&a, &c.worker_token);
        request.remote_addrs = vec![bad.to_owned()];
        let e = b.node.join(request).await.unwrap_err();
        assert!(e.code == Code::InvalidArgument && e.message.starts_with("invalid manager address"), "{bad}: {e}");
    }
    b.join(&a, &c.worker_token).await.unwrap();
}

async fn limited_token(m: &Machine, role: Role, lifetime: Option<Duration>, uses: u32) -> String {
    match m.node.call(ControlRequest::CreateJoinToken { role, lifetime, uses: Some(uses) }).await.unwrap() {
        ControlResponse::JoinTokenCreated { token, .. } => token.0,
        r => panic!("{r:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limited_join_tokens_admit_only_allowed_hosts() {
    let (a, b, c) = (Machine::new("a").await, Machine::new("b").await, Machine::new("c").await);
    a.init().await;
    let once = limited_token(&a, Role::Manager, None, 1).await;
    b.join(&a, &once).await.unwrap();
    let used = c.join(&a, &once).await.unwrap_err();
    let text = "this join token has no uses left: get a new one with `skep swarm join-token manager` on a manager";
    assert_eq!(used.message, format!("rpc error: code = InvalidArgument desc = {text}"));
    let short = limited_token(&a, Role::Worker, Some(Duration::from_nanos(1)), 1).await;
    assert!(c.join(&a, &short).await.unwrap_err().message.contains("this join token has expired"));
    let revoked = limited_token(&b, Role::Worker, None, 1).await;
    update_swarm(&a, |_| {}, (true, false, false)).await.unwrap();
    assert!(c.join(&a, &revoked).await.unwrap_err().message.contains("was revoked"));
    assert_eq!(nodes(&a).await.len(), 2, "a refused host became a node");

    // A repeated request, here to another manager, returns the same node and does not count as another use of the token.
    let twice = limited_token(&a, Role::Worker, None, 2).await;
    let root = skep_wire::fetch_root(&a.addr, &skep_pki::JoinToken::parse(&twice).unwrap()).await.unwrap().pem;
    let csr = skep_pki::key_pair().unwrap().1;
    let request = CertificateRequest {
        csr,
        token: twice.clone(),
        availability: Availability::Active,
        expired: String::new(),
        returning: None,
    };
    let first = skep_wire::request_certificate(&a.addr, &root, request.clone()).await.unwrap().unwrap();
    let again = skep_wire::request_certificate(&b.addr, &root, request.clone()).await.unwrap().unwrap();
    assert_eq!((first.node, nodes(&a).await.len()), (again.node, 3));
    c.join(&a, &twice).await.unwrap();
    // After its removal, the node cannot return with the same request.
    a.node.call(ControlRequest::RemoveNode { target: first.node.to_string(), force: true }).await.unwrap();
    let removed = skep_wire::request_certificate(&a.addr, &root, request).await.unwrap().unwrap_err();
    assert!(removed.message.contains("has no uses left"), "{removed}");
}

#[tokio::test]
async fn init_fails_if_data_directory_is_missing() {
    let a = Machine::new("a").await;
    std::fs::remove_dir_all(a.dir.path()).unwrap();
    let e = a.init_with(ClusterSpec::default()).await.unwrap_err();
    assert!(e.message.contains(&format!("the directory {} is missing", a.dir.path().display())), "{e}");
    assert!(!a.dir.path().exists());
    std::fs::create_dir(a.dir.path()).unwrap();
    a.init().await;
}
