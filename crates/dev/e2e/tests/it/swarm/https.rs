//! Host names of services, with Pebble as the certificate authority.

use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use skep_e2e::testbed::{LONG, Testbed};
use skep_e2e::{Run, that, wait};
use skep_testkit::skip;

use crate::swarm::authority::{Authority, curl};
use crate::swarm::needs;
use crate::swarm::requests::entries;

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];

/// Requests a page of `app.test` from a host. The output includes the headers.
fn page(bed: &Testbed, host: &str, extra: &[&str], path: &str) -> Run {
    let (root, url) = (bed.playground.place.data.join("root.pem").display().to_string(), format!("https://app.test{path}"));
    let address = format!("app.test:443:{}", bed.address(host));
    curl(&[&["-i", "--cacert", &root, "--resolve", &address, &url], extra].concat())
}

/// Waits until each host answers a request with this status and text. Returns the last response.
fn await_answers(bed: &Testbed, extra: &[&str], path: &str, status: u16, text: &str) -> String {
    let answers = HOSTS.map(|host| {
        wait(&format!("status {status} with {text:?} on {host}"), || {
            let page = page(bed, host, extra, path);
            let fits = page.out.starts_with(&format!("HTTP/2 {status}")) && page.out.contains(text);
            if fits { Ok(page.out) } else { Err(format!("{page:?}")) }
        })
    });
    answers.into_iter().next_back().unwrap_or_default()
}

/// Changes the rules of the service one after another. At first, no client has access.
fn check_rules(bed: &Testbed, machine: &str) {
    let update = |change: &[&str]| drop(bed.skep("manager", &[&["service", "update"], change, &["web"]].concat()).ok());
    await_answers(bed, &[], "/", 403, "has no access");
    update(&["--label-add", &format!("skep.host.allow={machine},2001:db8::/32")]);
    await_answers(bed, &[], "/", 503, "<h1>Back soon</h1>");
    update(&["--label-rm", "skep.host.pause"]);
    await_answers(bed, &["--user", "anna:wrong"], "/", 401, "www-authenticate: Basic realm=\"app.test\"");
    let user = ["--user", "anna:secret"];
    await_answers(bed, &user, "/api/health", 200, "ok");
    let first = await_answers(bed, &user, "/", 200, "Hostname: ");
    let part =
        |start: &str| first.lines().find_map(|line| line.strip_prefix(start)).unwrap_or_else(|| panic!("{start}: {first}"));
    let cookie = part("set-cookie: ").split(';').next().unwrap_or_default();
    let container = format!("Hostname: {}", part("Hostname: "));
    for host in HOSTS.into_iter().cycle().take(9) {
        let again = page(bed, host, &[&user[..], &["--cookie", cookie]].concat(), "/").out;
        assert!(again.contains(&container) && !again.contains("set-cookie"), "{host} leads to another task: {again}");
    }
    let _ = bed.skep("manager", &["service", "update", "--force", "web"]).ok();
    let next = await_answers(bed, &[&user[..], &["--cookie", cookie]].concat(), "/", 200, "set-cookie: skep-task=");
    assert!(!next.contains(cookie), "the task has stopped: {next}");
    bed.skep("manager", &["secret", "rm", "users"]).fails("is in use by the following service: web");
}

/// Scenarios H1 and H9.
#[test]
fn one_order_gives_https_on_all_hosts() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 3);
    // DNS leads to a host that is not the leader.
    let Some(authority) = Authority::start(&bed, &bed.address("worker2")) else { return skip("needs pebble") };
    bed.load_demo("web:1", "1.0");
    let file = |name: &str| authority.file(name);
    let write = |name: &str, text: String| std::fs::write(file(name), text).expect("written");
    let skep = |args: &[&str]| bed.skep("manager", args);
    let labels = ["--label", "skep.host=app.test", "--label", "skep.host.port=8000"];
    // These rules must not keep the certificate authority away.
    write("users", "anna:$2y$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW\n".to_owned());
    write("page", "<h1>Back soon</h1>\n".to_owned());
    let _ = skep(&["secret", "create", "users", &file("users")]).ok();
    let _ = skep(&["config", "create", "page", &file("page")]).ok();
    let rules = ["host=app.test,app.test/api", "host.port=8000", "host.strip=true", "host.sticky=true", "host.auth=users"];
    let rules = [&rules[..], &["host.pause=page", "host.allow=192.0.2.1"]].concat();
    let rules: Vec<String> = rules.iter().map(|rule| format!("--label=skep.{rule}")).collect();
    let rules: Vec<&str> = rules.iter().map(String::as_str).collect();
    let _ = skep(&[&["service", "create", "--name", "web", "--replicas", "3"], &rules[..], &["web:1"]].concat()).ok();
    assert!(skep(&["entry", "ls"]).ok().contains("skep entry set --email ADDRESS"));
    skep(&["service", "create", "--name", "other", labels[0], labels[1], labels[2], labels[3], "web:1"])
        .fails("app.test/ is already used by service web");
    authority.choose(&bed, &[]);
    wait("a certificate", || {
        let hosts = skep(&["entry", "ls"]);
        that(hosts.out.contains("valid, renews in") && hosts.out.contains("3 of 3"), format!("{hosts:?}"))
    });

    let _ = authority.fetch_root();
    check_rules(&bed, &authority.machine);
    let log = std::fs::read_to_string(file("pebble.log")).expect("the log of the authority");
    assert_eq!(log.matches("orders in the db").count(), 1, "{log}");
    assert!(!skep(&["secret", "ls"]).ok().contains("app.test"), "users do not see the private key");
}

#[test]
fn only_selected_nodes_accept_requests_and_keys_are_replaced_on_request() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 1);
    let Some(authority) = Authority::start(&bed, &bed.address("worker1")) else { return skip("needs pebble") };
    bed.load_demo("web:1", "1.0");
    let skep = |line: &str| bed.skep("manager", &line.split(' ').collect::<Vec<_>>());
    let _ = skep("service create -d --name web --label skep.host=app.test --label skep.host.port=8000 web:1").ok();
    authority.choose(&bed, &[]);
    let root = authority.fetch_root();
    let certificate = |host: &str| {
        let address = format!("app.test:443:{}", bed.address(host));
        let page = curl(&["-fo/dev/null", "-w%{certs}", "--cacert", &root, "--resolve", &address, "https://app.test"]);
        that(page.code == 0, format!("{page:?}")).map(|()| page.out)
    };
    let await_entries = |expected: &[&str]| {
        for host in ["manager", "worker1", "worker2"] {
            wait(&format!("entries on {expected:?}"), || {
                let state = (!entries(&bed, host).is_empty(), certificate(host).is_ok());
                that(state == (expected.contains(&host), expected.contains(&host)), format!("{host}: {state:?}"))
            });
        }
    };
    await_entries(&["manager", "worker1", "worker2"]);

    skep("entry set --nodes node.labels.edge==true").fails("no node matches node.labels.edge==true");
    let _ = skep("node update --label-add edge=true worker1").ok();
    assert!(skep("entry set --nodes node.labels.edge==true").ok().contains("host names: worker1\n"));
    await_entries(&["worker1"]);
    assert!(skep("swarm status").ok().contains("worker1   no host name answers"));
    let check = serde_json::json!({"Url": "https://app.test"});
    assert_eq!(bed.api("manager", "POST", "/skep/v1/entry/check", Some(&check)).expect("a result")["Status"], 200);
    let _ = skep("node update --label-add edge=true worker2").ok();
    await_entries(&["worker1", "worker2"]);
    let _ = skep("node update --label-rm edge worker2").ok();
    await_entries(&["worker1"]);

    skep("entry renew").fails("give either host names or --all");
    skep("entry renew other.test").fails("no service has this host name");
    let former = certificate("worker1").expect("a certificate");
    assert!(skep("entry renew --all").ok().starts_with("app.test gets a new certificate"));
    wait("another certificate", || that(certificate("worker1")? != former, "the former one"));
    assert!(skep("entry ls").ok().contains("valid, renews in"));
    let _ = skep("entry set --nodes=").ok();
    await_entries(&["manager", "worker1", "worker2"]);
}

#[test]
fn lost_account_is_replaced_by_one_with_external_binding() {
    needs!();
    let bed = Testbed::swarm_with_defaults(1, 1);
    let Some(mut authority) = Authority::start(&bed, &bed.address("manager")) else { return skip("needs pebble") };
    bed.load_demo("web:1", "1.0");
    let skep = |line: &str| bed.skep("manager", &line.split(' ').collect::<Vec<_>>()).ok();
    let await_text = |text: &str| {
        wait(text, || {
            let shown = skep("entry ls");
            that(shown.contains(text), shown)
        });
    };
    skep("service create -d --name web --label skep.host=app.test --label skep.host.port=8000 web:1");
    authority.choose(&bed, &[]);
    await_text("valid, renews in");

    let key = "a2V5LW9mLXRoZS1leHRlcm5hbC1hY2NvdW50LWZvci10ZXN0cw";
    authority.restart(Some(("k1", key)));
    skep("entry renew app.test");
    await_text("needs external account binding");
    bed.await_text("manager", "skep why", "needs external account binding");
    std::fs::write(authority.file("eab"), format!("{key}\n")).expect("written");
    let confirmation = skep(&format!("entry set --eab-key-id k1 --eab-key-file {}", authority.file("eab")));
    let (root, address) = (authority.fetch_root(), format!("app.test:443:{}", bed.address("manager")));
    wait("a certificate of the new root", || {
        let page = curl(&["--cacert", &root, "--resolve", &address, "https://app.test"]);
        that(page.code == 0, format!("{page:?} {}", skep("entry ls")))
    });
    assert!(![confirmation, skep("entry ls --format json"), bed.log("manager")].concat().contains(key));
    let search = Run::of(std::process::Command::new("grep").args(["-rlF", key]).arg(bed.swarm_dir("manager")));
    assert_eq!((search.code, search.out.as_str()), (1, ""), "the key is stored only in encrypted form");
}

/// Requests of an order as Pebble logs them. At the second and the third, the authority has an order that the leader has not stored.
const STEPS: [&str; 6] = ["/sign-me-up", "/order-plz", "/authZ/", "/chalZ/", "/finalize-order/", "/certZ/"];

mod long {
    use super::*;

    /// Scenario H2. `cargo xtask bench entry orders` shows the times.
    #[test]
    fn order_continues_after_the_leader_is_killed_at_each_step() {
        needs!();
        let bed = Testbed::swarm_with_defaults(4, 3);
        let Some(authority) = Authority::start(&bed, &bed.address("worker3")) else { return skip("needs pebble") };
        bed.load_demo("web:1", "1.0");
        authority.choose(&bed, &[]);
        let root = authority.fetch_root();
        let count =
            |text: &str| std::fs::read_to_string(authority.file("pebble.log")).unwrap_or_default().matches(text).count();
        for (number, step) in STEPS.into_iter().enumerate() {
            let (name, leader) = (format!("app{number}.test"), wait("a leader", || bed.leader("manager")));
            let (request, id) = (format!("POST {step}"), bed.node_id(&leader));
            let pid = bed.host(&leader).daemon(&bed.playground.place).and_then(Pid::from_raw).expect("a daemon");
            let (requests, begin) = (count(&request), Instant::now());
            let labels = format!("--label skep.host={name} --label skep.host.port=8000 --constraint node.role==worker");
            let mut create = bed.start_docker(&leader, &format!("service create -d --name web{number} {labels} web:1"));
            // A step takes milliseconds. `wait` looks less often, and `kill_daemon` searches for the process first.
            while count(&request) == requests {
                assert!(begin.elapsed() < LONG, "the authority gets no {request}");
                std::thread::sleep(Duration::from_millis(1));
            }
            kill_process(pid, Signal::KILL).expect("killed");
            let (killed, address) = (Instant::now(), format!("{name}:443:{}", bed.address("worker3")));
            bed.kill_daemon(&leader);
            wait("a valid response", || {
                assert_eq!(count("set INVALID"), 0, "the authority rejects the order after {request}");
                let page = curl(&["--fail", "--cacert", &root, "--resolve", &address, &format!("https://{name}")]);
                that(page.code == 0, format!("{page:?}"))
            });
            println!("Leader killed at {request}: valid after {:.1?}", killed.elapsed());
            assert_eq!(count("orders in the db"), number + 1, "orders after the leader was killed at {request}");
            create.wait().expect("the client ends");
            bed.start_daemon(&leader);
            bed.await_node(&leader, &id, "Ready Active Reachable");
        }
    }
}
