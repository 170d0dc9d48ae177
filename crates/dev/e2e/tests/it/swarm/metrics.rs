//! Load of a swarm: `/metrics`, as Prometheus reads it, and `skep top`.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::process::{Command, Stdio};

use skep_e2e::testbed::Testbed;
use skep_e2e::{tables, that, wait, web};
use skep_testkit::program;

use crate::swarm::faults::allow_slow_restarts;
use crate::swarm::needs;

const PORT: u16 = 9323;

/// Returns the metrics of a host.
fn page(bed: &Testbed, host: &str) -> Result<String, String> {
    let answer = web::exchange(&bed.address(host), PORT, b"GET /metrics HTTP/1.0\r\n\r\n", |_| false)?;
    Ok(answer.split_once("\r\n\r\n").map_or("", |(_, body)| body).to_owned())
}

/// Returns the value of a metric of the service's task.
fn value(page: &str, metric: &str) -> Option<f64> {
    let is_meant =
        |line: &&str| line.starts_with(metric) && line.contains("container_label_com_docker_swarm_service_name=\"web\"");
    page.lines().find(is_meant)?.rsplit_once(' ')?.1.parse().ok()
}

/// Returns all counters of containers with their labels.
fn counters(page: &str) -> BTreeMap<String, f64> {
    let of_containers = page.lines().filter(|line| line.starts_with("container_") && line.contains("_total{id=\"/docker/"));
    of_containers
        .filter_map(|line| line.rsplit_once(' '))
        .filter_map(|(name, n)| Some((name.to_owned(), n.parse().ok()?)))
        .collect()
}

#[test]
fn requests_for_host_names_and_loops_of_the_leader_are_counted() {
    needs!();
    let bed = Testbed::bare(1, &[format!("--metrics-addr=0.0.0.0:{PORT}")]);
    bed.form(1);
    bed.load_demo("web:1", "1.0");
    let _ = bed.d("manager", "service create -d --name web --label skep.host=app.test --label skep.host.port=8000 web:1").ok();
    let get = || web::KeptConnection::default().get(&bed.address("manager"), 80, "app.test");
    wait("the page", get);
    get().and_then(|_| get()).expect("two more pages");
    wait("three requests", || {
        let page = page(&bed, "manager")?;
        that(page.contains("\nskep_entry_requests_total{service=\"web\",code=\"2xx\"} 3\n"), page)
    });
    let page = page(&bed, "manager").expect("the metrics");
    for series in ["count{loop=\"planner\"}", "sum{loop=\"planner\"}", "count{loop=\"liveness\"}"] {
        let value = page.lines().find_map(|line| line.strip_prefix(&format!("skep_leader_loop_seconds_{series} ")));
        assert!(value.and_then(|value| value.parse::<f64>().ok()) > Some(0.0), "{series}: {page}");
    }
}

#[test]
fn load_of_services_is_shown_and_served_to_prometheus() {
    needs!();
    let Some(promtool) = program("promtool") else { return skep_testkit::skip("needs promtool") };
    let bed = Testbed::bare(2, &[format!("--metrics-addr=0.0.0.0:{PORT}")]);
    bed.form_with_defaults(1);
    bed.load_demo("web:1", "1.0");
    let _ = bed.d("manager", "service create -d --name web --mode global -p 8080:8000 web:1").ok();
    bed.await_running("manager", "web", 2);
    tables::await_equal(&bed, &["manager", "worker1"], "manager");

    // The agents count the connections that clients keep open, also on the other host.
    let connect = |_| TcpStream::connect((bed.address("manager"), 8080)).expect("a connection");
    let open: Vec<TcpStream> = (0..6).map(connect).collect();
    wait("the connections in the list", || {
        let list =
            bed.skep("manager", &["top", "--no-stream", "--format", "{{.Name}} {{.Replicas}} {{.Connections}}", "web"]).ok();
        that(list == "web 2/2 6", list)
    });
    drop(open);
    bed.skep("manager", &["top", "--no-stream", "wbe"]).fails("no such container or service: wbe");

    let before = page(&bed, "worker1").expect("the metrics");
    let used = value(&before, "container_cpu_usage_seconds_total");
    assert!(used > Some(0.0) && value(&before, "container_network_receive_bytes_total").is_some(), "{before}");
    let before = counters(&before);
    allow_slow_restarts(&bed);
    bed.kill_daemon("worker1");
    bed.start_daemon("worker1");
    wait("the counters of the container that kept running", || {
        let now = counters(&page(&bed, "worker1")?);
        let is_lower = |(name, value): &(&String, &f64)| now.get(*name).is_none_or(|now| now < *value);
        let lower = before.iter().find(is_lower);
        that(lower.is_none(), format!("{lower:?} became {:?}", lower.and_then(|(name, _)| now.get(name))))
    });

    for host in ["manager", "worker1"] {
        let page = page(&bed, host).expect("the metrics");
        let mut command = Command::new(&promtool);
        let command = command.args(["check", "metrics"]).stdin(Stdio::piped()).stderr(Stdio::piped());
        let mut check = command.spawn().expect("promtool");
        check.stdin.take().expect("an input").write_all(page.as_bytes()).expect("written");
        let output = check.wait_with_output().expect("it ends");
        let complaints = String::from_utf8_lossy(&output.stderr).into_owned();
        // dockerd has gauges with the suffix of counters.
        let is_known = |line: &str| line.starts_with("swarm_manager_") && line.contains("\"_total\"");
        assert!(complaints.lines().all(is_known), "{host}: {complaints}");
    }
}
