//! Unmodified third-party software with a swarm: HAProxy in front of the routing mesh, and Prometheus with service
//! discovery.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use skep_cli::client::query;
use skep_e2e::client::Client;
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait, web};
use skep_testkit::program;

use crate::swarm::needs;

/// A program that ends when the value is dropped.
pub(crate) struct Running(Child);

impl Running {
    pub(crate) fn start(log: &Path, command: &mut Command) -> Self {
        let log = std::fs::File::create(log).expect("a log");
        let errors = log.try_clone().expect("a log");
        Self(command.stdin(Stdio::null()).stdout(log).stderr(errors).spawn().unwrap_or_else(|e| panic!("{command:?}: {e}")))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The program may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// An unmodified Prometheus.
struct Prometheus {
    /// The address of the machine in the network of this test, on which no other test listens.
    address: String,
    _process: Running,
}

impl Prometheus {
    const PORT: u16 = 8083;

    fn start(program: &Path, bed: &Testbed, config: &str) -> Self {
        let dir = &bed.playground.place.data;
        let file = dir.join("prometheus.yml");
        std::fs::write(&file, config).expect("written");
        let address = bed.playground.place.machine().to_string();
        let mut command = Command::new(program);
        command
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", dir.join("tsdb").display()))
            .arg(format!("--web.listen-address={address}:{}", Self::PORT));
        Self { address, _process: Running::start(&dir.join("prometheus.log"), &mut command) }
    }

    /// Returns the field `data` of a response.
    fn get(&self, path: &str) -> Result<Value, String> {
        let request = format!("GET /api/v1/{path} HTTP/1.0\r\n\r\n");
        let answer = web::exchange(&self.address, Self::PORT, request.as_bytes(), |_| false)?;
        let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        let mut all: Value = serde_json::from_str(body).map_err(|e| format!("{e}: {answer:.200}"))?;
        Ok(all["data"].take())
    }

    fn targets(&self) -> Result<Vec<Value>, String> {
        Ok(self.get("targets?state=active")?["activeTargets"].as_array().cloned().unwrap_or_default())
    }
}

/// Returns a section of its configuration: targets of one kind that the manager lists.
fn discovery(bed: &Testbed, role: &str) -> String {
    let socket = bed.host("manager").socket(&bed.playground.place);
    format!(
        "- job_name: {role}\n  dockerswarm_sd_configs:\n  - host: unix://{}\n    role: {role}\n    port: 9323\n    refresh_interval: 1s\n",
        socket.display()
    )
}

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];

#[test]
fn haproxy_balances_over_routing_mesh() {
    needs!();
    let Some(haproxy) = program("haproxy") else { return skep_testkit::skip("needs haproxy") };
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load_demo("web:1", "1.0");
    let (dir, machine) = (bed.playground.place.data.clone(), bed.playground.place.machine().to_string());
    let servers: String =
        HOSTS.iter().map(|h| format!("    server {h} {}:8080 check inter 200ms rise 1 fall 2\n", bed.address(h))).collect();
    let config = format!(
        "defaults\n    mode http\n    timeout connect 2s\n    timeout client 10s\n    timeout server 10s\n    timeout check 1s\n    option \
         redispatch\n    retries 3\nfrontend in\n    bind {machine}:8081\n    default_backend nodes\nbackend nodes\n    balance \
         roundrobin\n    option httpchk GET /\n{servers}frontend stats\n    bind {machine}:8082\n    stats enable\n    stats uri /\n"
    );
    let file = dir.join("haproxy.cfg");
    std::fs::write(&file, config).expect("written");
    let _haproxy = Running::start(&dir.join("haproxy.log"), Command::new(haproxy).arg("-db").arg("-f").arg(&file));
    // Returns name and state of the backend's servers.
    let states = || -> Result<Vec<(String, String)>, String> {
        let csv = web::exchange(&machine, 8082, b"GET /;csv HTTP/1.0\r\n\r\n", |_| false)?;
        let rows = csv.lines().filter(|l| l.starts_with("nodes,") && !l.starts_with("nodes,BACKEND"));
        Ok(rows.map(|l| l.split(',').collect::<Vec<_>>()).map(|c| (c[1].to_owned(), c[17].to_owned())).collect())
    };
    let up = |n: usize| {
        wait(&format!("{n} servers to be up"), || {
            let all = states()?;
            that(all.iter().filter(|(_, s)| s.starts_with("UP")).count() == n, format!("{all:?}"))
        });
    };
    // Runs the same service with each client.
    for client in Client::BOTH {
        let _ = client.line(&bed, "manager", "service rm web");
        up(0);
        let made = client.line(&bed, "manager", "service create --name web --replicas 3 -p 8080:8000 web:1").ok();
        assert!(made.contains("overall progress: 3 out of 3 tasks"), "{made}");
        up(3);
        let mut tasks = BTreeSet::new();
        for _ in 0..30 {
            let page = web::get(&machine, 8081).expect("a page");
            tasks.insert(web::field(&page, "Hostname"));
        }
        assert_eq!(tasks.len(), 3, "{tasks:?}");
    }
    // A host without power causes no failed requests after HAProxy's check has failed. While the mesh still has its task, the checks
    // of the other hosts can fail too.
    let lost = bed.node_id("worker2");
    bed.power_off("worker2");
    wait("three tasks on the other hosts", || {
        let tasks = bed.running("manager", "web");
        that(tasks.len() == 3 && tasks.iter().all(|task| task.node != lost), format!("{tasks:?}"))
    });
    up(2);
    for _ in 0..60 {
        let page = web::get(&machine, 8081).expect("a page, with one host down");
        assert!(page.contains("1.0"), "{page}");
    }
}

#[test]
fn prometheus_discovers_nodes_services_and_tasks() {
    needs!();
    let Some(prometheus) = program("prometheus") else { return skep_testkit::skip("needs prometheus") };
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load_demo("web:1", "1.0");
    let _ = bed.d("manager", "network create -d overlay back").ok();
    let _ = bed.d("manager", "service create -d --name web --replicas 4 --network back -p 8080:8000 web:1").ok();
    let _ = bed.d("manager", "service create -d --name every --mode global --network back web:1").ok();
    bed.await_running("manager", "web", 4);
    bed.await_running("manager", "every", 3);
    let jobs = ["nodes", "services", "tasks"].map(|role| discovery(&bed, role)).concat();
    let prometheus = Prometheus::start(&prometheus, &bed, &format!("scrape_configs:\n{jobs}"));
    let found = |meta: &str| -> Result<BTreeSet<String>, String> {
        let targets = prometheus.targets()?;
        let label = format!("__meta_dockerswarm_{meta}");
        Ok(targets.iter().filter_map(|t| t["discoveredLabels"][&label].as_str().map(str::to_owned)).collect())
    };
    let names = |all: &[&str]| all.iter().map(|n| (*n).to_owned()).collect::<BTreeSet<_>>();
    let tasks: BTreeSet<String> = ["web", "every"].iter().flat_map(|s| bed.running("manager", s)).map(|l| l.id).collect();
    for (meta, expected) in [("node_hostname", names(&HOSTS)), ("service_name", names(&["web", "every"])), ("task_id", tasks)] {
        wait(&format!("Prometheus to find each {meta}"), || {
            let all = found(meta)?;
            that(all == expected, format!("{all:?} instead of {expected:?}"))
        });
    }
}

#[test]
fn prometheus_reads_metrics_of_every_node() {
    needs!();
    let Some(prometheus) = program("prometheus") else { return skep_testkit::skip("needs prometheus") };
    let bed = Testbed::bare(3, &["--metrics-addr=0.0.0.0:9323".to_owned()]);
    bed.form_with_defaults(1);
    let config = format!("global: {{scrape_interval: 1s}}\nscrape_configs:\n{}", discovery(&bed, "nodes"));
    let prometheus = Prometheus::start(&prometheus, &bed, &config);
    wait("all targets to be up", || {
        let targets = prometheus.targets()?;
        let up = targets.iter().filter(|target| target["health"] == "up").count();
        that((up, targets.len()) == (HOSTS.len(), HOSTS.len()), format!("{targets:?}"))
    });
    let count = |selected: &str, expected: &dyn Fn(u64) -> bool| {
        wait(&format!("values of {selected}"), || {
            let result = prometheus.get(&query("query", &[("query", &format!("count({selected})"))]))?;
            let count = result.pointer("/result/0/value/1").and_then(Value::as_str).and_then(|count| count.parse().ok());
            that(count.is_some_and(expected), result.to_string())
        });
    };
    // Each operation has a value before the first one.
    count("engine_daemon_container_actions_seconds_count == 0", &|count| count == 15);

    // These are the metrics and labels that the services dashboard of swarmprom uses, except for those of node-exporter.
    bed.load_demo("web:1", "1.0");
    let _ = bed.d("manager", "service create -d --mode global --container-label com.docker.stack.namespace=shop web:1").ok();
    for metric in [
        "cpu_usage_seconds_total",
        "last_seen",
        "memory_cache",
        "memory_usage_bytes",
        "network_receive_bytes_total",
        "network_transmit_bytes_total",
        "tasks_state",
    ] {
        let label = "container_label_com_docker";
        let labels =
            ["swarm_node_id", "swarm_service_name", "stack_namespace"].map(|name| format!("{label}_{name}=~\".+\"")).join(",");
        let selected = format!("container_{metric}{{id=~\"/docker/.*\",name=~\".+\",{labels}}}");
        count(&format!("count({selected})by({label}_swarm_node_id)"), &|count| count == 3);
    }
    for metric in ["network_receive_bytes_total", "network_transmit_bytes_total"] {
        count(&format!("container_{metric}{{id=\"/\"}}"), &|count| count >= 3);
    }
    for metric in [
        "container_actions_seconds_count",
        "engine_info",
        "health_checks_failed_total",
        "health_checks_total",
        "network_actions_seconds_count",
    ] {
        let joined = format!("engine_daemon_{metric} * on(instance) group_left(node_id) swarm_node_info");
        count(&format!("count({joined})by(node_id)"), &|count| count == 3);
    }
}
