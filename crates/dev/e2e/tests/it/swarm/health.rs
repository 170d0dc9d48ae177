//! Health checks of standalone containers and of tasks, which only receive requests while they are healthy.

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait, web};
use skep_testkit::images;

use crate::swarm::faults::allow_slow_restarts;
use crate::swarm::needs;

/// Serves a page on port 8000. The container is healthy while `/tmp/ok` exists.
const SERVER: &str = "mkdir /tmp/www; echo up > /tmp/www/index.html; exec httpd -f -p 8000 -h /tmp/www";
const CHECK: [&str; 4] = ["--health-cmd", "test -f /tmp/ok || { echo missing; exit 1; }", "--health-interval", "200ms"];

fn busybox() -> Vec<u8> {
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    images::archive(&image, "busybox:1.28")
}

#[test]
fn health_check_state_is_shown_for_containers() {
    needs!();
    let bed = Testbed::bare(1, &[]);
    bed.load(busybox());
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image.healthcheck("test ! -f /tmp/ill", 200_000_000, 2), "checked:1.0"));
    let d = |args: &[&str]| bed.docker("manager", args);
    let run = |more: &[&str]| d(&[&["run", "-d"], more].concat()).ok();
    run(&[&["--name", "one"], &CHECK[..], &["--health-retries", "2", "busybox:1.28", "sleep", "1000"]].concat());
    run(&["--name", "image", "checked:1.0", "sleep", "1000"]);
    run(&["--name", "none", "--no-healthcheck", "checked:1.0", "sleep", "1000"]);
    run(&[
        "--name",
        "slow",
        "--health-cmd",
        "sleep 100",
        "--health-timeout",
        "300ms",
        "--health-interval",
        "100ms",
        "--health-retries",
        "1",
        "busybox:1.28",
        "sleep",
        "1000",
    ]);
    let status = |name: &str| d(&["ps", "--filter", &format!("name={name}"), "--format", "{{.Status}}"]).ok();
    let becomes = |name: &str, word: &str| {
        wait(&format!("{name} to be {word}"), || {
            let now = status(name);
            that(now.ends_with(&format!("({word})")), now)
        });
    };
    becomes("one", "unhealthy");
    becomes("image", "healthy");
    becomes("slow", "unhealthy");
    assert!(!status("none").contains('('), "{}", status("none"));
    let log = d(&["inspect", "--format", "{{json .State.Health}}", "slow"]).ok();
    assert!(log.contains("Health check exceeded timeout (300ms)") && log.contains("\"ExitCode\":-1"), "{log}");
    wait("as many probes as are kept", || {
        let log = d(&["inspect", "--format", "{{len .State.Health.Log}} {{(index .State.Health.Log 0).Output}}", "one"]).ok();
        that(log == "5 missing", log)
    });
    let _ = d(&["exec", "one", "touch", "/tmp/ok"]).ok();
    becomes("one", "healthy");
    assert_eq!(d(&["ps", "-q", "--filter", "health=healthy"]).ok().lines().count(), 2);
    wait("the event", || {
        let events =
            d(&["events", "--since", "10m", "--until", "0s", "--filter", "container=one", "--format", "{{.Action}}"]).ok();
        that(events.lines().any(|l| l == "health_status: healthy"), events)
    });

    // The state survives a restart of the daemon, and the checks continue.
    bed.kill_daemon("manager");
    bed.start_daemon("manager");
    assert!(status("one").ends_with("(healthy)"), "{}", status("one"));
    let _ = d(&["exec", "one", "rm", "/tmp/ok"]).ok();
    becomes("one", "unhealthy");
    let refused = d(&["run", "--health-cmd", "true", "--health-interval", "10us", "busybox:1.28", "true"]);
    assert!(refused.err.contains("Interval in Healthcheck cannot be less than 1ms"), "{}", refused.err);
}

#[test]
fn service_routes_requests_to_healthy_tasks_only() {
    needs!();
    let bed = Testbed::swarm_with_defaults(2, 1);
    allow_slow_restarts(&bed);
    bed.load(busybox());
    let m = |args: &[&str]| bed.docker("manager", args);
    let service = ["service", "create", "-d", "--name", "web", "-p", "80:8000", "--constraint", "node.role==worker"];
    let rest = [
        "--health-retries",
        "2",
        "--health-start-period",
        "1h",
        "--restart-delay",
        "100ms",
        "busybox:1.28",
        "sh",
        "-c",
        SERVER,
    ];
    let _ = m(&[&service[..], &CHECK[..], &["--health-start-interval", "100ms"], &rest[..]].concat()).ok();
    let name = wait("the task's container", || bed.containers("worker1").pop().ok_or("none".to_owned()));
    let inside = |name: &str, args: &[&str]| bed.docker("worker1", &[&["exec", name], args].concat());
    wait("the server in it to serve", || {
        let got = inside(&name, &["wget", "-q", "-O", "-", "http://127.0.0.1:8000/"]);
        that(got.out == "up\n", format!("{}{}", got.out, got.err))
    });
    // The server runs, but no request is sent to it yet.
    wait("the worker's report", || {
        let ps = m(&["service", "ps", "--format", "{{.CurrentState}}", "web"]).ok();
        that(ps.starts_with("Starting"), ps)
    });
    let refused = web::get(&bed.address("manager"), 80).expect_err("no task is healthy");
    assert!(refused.contains("refused"), "{refused}");
    // A restarted daemon continues to wait for the health check.
    bed.kill_daemon("worker1");
    bed.start_daemon("worker1");
    wait("the node to be back", || {
        let ls = m(&["node", "ls", "--format", "{{.Status}}"]);
        that(ls.out.lines().filter(|l| *l == "Ready").count() == 2, ls.out)
    });
    assert!(bed.running("manager", "web").is_empty());
    let _ = inside(&name, &["touch", "/tmp/ok"]).ok();
    let first = bed.await_running("manager", "web", 1);
    for host in ["manager", "worker1"] {
        let page = wait("the page", || web::get(&bed.address(host), 80));
        assert_eq!(page, "up\n");
    }
    let _ = inside(&name, &["rm", "/tmp/ok"]).ok();
    wait("the task to have failed", || {
        let ps = m(&["service", "ps", "--no-trunc", "--format", "{{.ID}} {{.CurrentState}} {{.Error}}", "web"]).ok();
        let line = ps.lines().find(|l| l.starts_with(&first[0].id)).unwrap_or_default().to_owned();
        let has_cause = line.contains("health check `test` failed with `missing`");
        that(line.contains(" Failed ") && has_cause && line.ends_with("dockerexec: unhealthy container\""), ps)
    });
    let second = wait("its replacement", || {
        let now = bed.containers("worker1");
        now.into_iter().find(|n| *n != name).ok_or("none".to_owned())
    });
    wait("the replacement's health", || {
        let touch = inside(&second, &["touch", "/tmp/ok"]);
        that(touch.code == 0, touch.err)
    });
    bed.await_running("manager", "web", 1);
    wait("the page again", || web::get(&bed.address("manager"), 80));
    let shown = m(&["service", "inspect", "--format", "{{json .Spec.TaskTemplate.ContainerSpec.Healthcheck}}", "web"]).ok();
    assert!(shown.contains("\"Interval\":200000000") && shown.contains("\"Retries\":2"), "{shown}");
}

#[test]
fn task_with_a_host_name_runs_only_when_its_slow_program_listens() {
    needs!();
    let bed = Testbed::swarm(1, 1);
    bed.load(busybox());
    // Other tasks count as running after 5 s.
    let slow = format!("sleep 12; {SERVER}");
    let create = "service create -d --name web --stop-grace-period 0s --label skep.host=app.test --label skep.host.port=8000";
    let create: Vec<&str> = create.split_whitespace().chain(["busybox:1.28", "sh", "-c", &slow]).collect();
    let _ = bed.docker("manager", &create).ok();
    let task = bed.await_running("manager", "web", 1).remove(0);
    let page = bed.docker("manager", &["exec", &task.container, "wget", "-q", "-O", "-", "http://127.0.0.1:8000/"]);
    assert_eq!(page.ok(), "up");
}
