//! The way from the proxy for host names to tasks that publish no port.

use skep_types::entry::{BackendProtocol, EntryView, Route, Rules};

use super::*;

/// Returns a data plane in which these tasks answer for a host name. No port is published.
fn routed(own: u8, backends: &[u8]) -> DataPlane {
    let mut plane = plane(own, &TASKS, backends);
    let view = plane.ingress.as_ref().unwrap();
    let backends = view.ports.first().unwrap().backends.iter().copied().collect();
    plane.ingress = Some(view.with(|view| view.ports = [].into()));
    let (host, path, service) = ("app.test".to_owned(), "/".to_owned(), "web".to_owned());
    let route = Route {
        host,
        path,
        service,
        port: 80,
        protocol: BackendProtocol::Http,
        redirects: true,
        rules: Rules::default(),
        backends,
    };
    plane.entry = Some(SharedPart::new(EntryView { routes: [route].into(), ..EntryView::default() }));
    plane
}

async fn spread_routes(hosts: &[Host], backends: &[u8]) {
    for host in hosts {
        host.manager().set_dataplane(node(host.n), underlay(host.n), routed(host.n, backends)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn host_reaches_routed_tasks_without_published_ports() {
    if !skep_testkit::has_root() {
        return;
    }
    let (_bed, hosts) = swarm("r", &[]).await;
    spread_routes(&hosts, &[11, 12, 13]).await;
    for host in &hosts {
        for (task, at) in TASKS.iter().filter(|(_, at)| *at != host.n) {
            let answer = host.tcp(&Ns::Host, &format!("10.255.0.{task}:80")).unwrap();
            assert!(answer.starts_with(&format!("task{task} ")), "host {} to task {task} on {at}: {answer}", host.n);
        }
        // The host reaches its own task on the bridge.
        let own = host.sandboxes().iter().find(|sandbox| sandbox.request.ingress_address.is_some()).unwrap();
        let bridge = own.endpoints.iter().find(|endpoint| endpoint.network_name == "docker_gwbridge").unwrap();
        let answer = host.tcp(&Ns::Host, &format!("{}:80", bridge.address.unwrap())).unwrap();
        assert!(answer.starts_with("task"), "{answer}");
        assert_eq!(settled(host).await, 3, "host {}", host.n);
    }
    // Nodes learn about the end of a task at different times. Until the last one has, the task answers.
    spread_routes(&hosts[1..], &[11, 13]).await;
    assert!(hosts[0].tcp(&Ns::Host, "10.255.0.12:80").unwrap().starts_with("task12 "));
}
