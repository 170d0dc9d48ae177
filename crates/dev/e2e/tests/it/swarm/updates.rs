//! Updates and rollbacks: under load, with changes of the leader, with each failure action, and with host ports.

use std::collections::BTreeSet;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use skep_e2e::client::Client;
use skep_e2e::load::Load;
use skep_e2e::testbed::{Live, Testbed};
use skep_e2e::{images, that, wait, web, without_digests};

use crate::swarm::needs;

/// Returns the state of the service's last update.
fn state(bed: &Testbed, teller: &str, service: &str) -> String {
    let shown = bed.docker(teller, &["service", "inspect", "--format", "{{json .UpdateStatus}}", service]).out;
    let status: Value = serde_json::from_str(&shown).unwrap_or_default();
    status["State"].as_str().unwrap_or_default().to_owned()
}

fn await_state(bed: &Testbed, service: &str, expected: &str) {
    wait(&format!("{service} to be {expected}"), || {
        let now = state(bed, "manager", service);
        that(now == expected, format!("{now}\n{}", bed.d("manager", &format!("service ps --no-trunc {service}")).out))
    });
}

/// The tasks of a service according to a manager.
struct Seen {
    /// Tasks with the new image that should be running but are not yet.
    begun: usize,
    /// Running tasks with the new image.
    new: usize,
    /// Running tasks with either image.
    running: usize,
    /// Slots that have had a task with the new image.
    places: BTreeSet<u64>,
}

fn look(bed: &Testbed, teller: &str, service: &str, image: &str) -> Result<Seen, String> {
    let filter = format!("%7B%22service%22%3A%5B%22{service}%22%5D%7D");
    let all = bed.api(teller, "GET", &format!("/tasks?filters={filter}"), None)?;
    let all = all.as_array().cloned().unwrap_or_default();
    let is_new = |t: &&Value| t["Spec"]["ContainerSpec"]["Image"].as_str().is_some_and(|name| without_digests(name) == image);
    let is_desired = |t: &&Value| t["DesiredState"] == "running" || t["DesiredState"] == "ready";
    let runs = |t: &&Value| t["Status"]["State"] == "running";
    Ok(Seen {
        begun: all.iter().filter(|t| is_new(t) && is_desired(t) && !runs(t)).count(),
        new: all.iter().filter(|t| is_new(t) && is_desired(t) && runs(t)).count(),
        running: all.iter().filter(|t| is_desired(t) && runs(t)).count(),
        places: all.iter().filter(is_new).filter_map(|t| t["Slot"].as_u64()).collect(),
    })
}

const MANAGERS: [&str; 3] = ["manager", "worker1", "worker2"];

/// Returns another manager than this one.
fn other(host: &str) -> &'static str {
    if host == "manager" { "worker1" } else { "manager" }
}

/// Kills the leader and waits until another one is elected and the old one is back. Returns the new leader.
fn change_leader(bed: &Testbed, leader: &str) -> String {
    let teller = other(leader);
    bed.kill_daemon(leader);
    let next = wait("another leader", || bed.leader(teller).and_then(|l| that(l != leader, &l).map(|()| l)));
    bed.start_daemon(leader);
    next
}

#[test]
fn update_continues_after_two_leader_failures() {
    needs!();
    let bed = Testbed::swarm_with_defaults(4, 3);
    for version in ["1.0", "2.0"] {
        bed.load_demo(&format!("ws:{version}"), version);
    }
    let m = |args: &str| bed.d("manager", args);
    // No manager dies on the nodes that run the tasks.
    let _ = m("service create -d --name ws --replicas 8 --constraint node.role==worker ws:1.0").ok();
    bed.await_running("manager", "ws", 8);
    let _ = m("service update -d --image ws:2.0 --update-parallelism 2 --update-delay 3s --update-monitor 1s ws").ok();
    let mut leader = wait("a leader", || bed.leader("manager"));
    // Must hold at any time: at most two tasks are being replaced, and six are running.
    let check = |teller: &str| {
        let seen = look(&bed, teller, "ws", "ws:2.0")?;
        assert!(seen.begun <= 2 && seen.running >= 6, "{} begun, {} running", seen.begun, seen.running);
        Ok::<_, String>(seen)
    };
    for new in [1, 3] {
        let teller = other(&leader);
        let seen = wait("the update to go on", || {
            let seen = check(teller)?;
            if seen.new >= new { Ok(seen) } else { Err(format!("{} new ones", seen.new)) }
        });
        assert!(seen.new < 8, "the update was over before its leader died");
        leader = change_leader(&bed, &leader);
    }
    wait("the update to complete", || {
        let seen = check("manager")?;
        let now = state(&bed, "manager", "ws");
        that(now == "completed" && seen.new == 8 && seen.running == 8, format!("{now}, {} new ones", seen.new))
    });

    // Three of eight failures exceed the allowed ratio, even if a new leader has to count them.
    let broken =
        "service update -d --image no/such:1.0 --update-parallelism 1 --update-delay 5s --update-max-failure-ratio 0.3 ws";
    let _ = m(broken).ok();
    let leader = wait("a leader", || bed.leader("manager"));
    let teller = other(&leader);
    wait("the first failure", || {
        let ps = bed.docker(teller, &["service", "ps", "--format", "{{.CurrentState}}", "ws"]).out;
        that(ps.contains("Rejected"), ps)
    });
    assert_eq!(state(&bed, teller, "ws"), "updating", "one failure is no reason to stop");
    change_leader(&bed, &leader);
    await_state(&bed, "ws", "paused");
    let seen = wait("a look", || look(&bed, "manager", "ws", "no/such:1.0"));
    assert_eq!((seen.places.len(), seen.running), (3, 5), "{:?}", seen.places);
    for host in MANAGERS {
        let shown = wait("its view", || bed.api(host, "GET", "/services/ws", None));
        let message = shown["UpdateStatus"]["Message"].as_str().unwrap_or_default();
        assert!(message.starts_with("update paused due to failure or early termination of task "), "{message}");
    }
}

/// Docker's clients do not repeat an update that is out of sequence.
#[test]
fn progress_of_an_update_does_not_conflict_with_the_next_one() {
    needs!();
    let bed = Testbed::swarm_with_defaults(1, 1);
    bed.load_demo("web:1", "1.0");
    let _ = bed.d("manager", "service create -d --name web --update-monitor 100ms web:1").ok();
    let task = bed.await_running("manager", "web", 1).remove(0);
    let read = || bed.api("manager", "GET", "/services/web", None).expect("the service");
    // The update waits for the old task, so it does not complete before the service is read.
    let pid = i32::try_from(task.pid).ok().and_then(Pid::from_raw).expect("a process");
    kill_process(pid, Signal::STOP).expect("stopped");
    let _ = bed.d("manager", "service update -d --env-add A=1 web").ok();
    let mut before = read();
    kill_process(pid, Signal::CONT).expect("continued");
    await_state(&bed, "web", "completed");
    assert_ne!(read()["Version"], before["Version"], "the managers have written the progress of the update");
    let update = |service: &Value| {
        let path = format!("/services/web/update?version={}", service["Version"]["Index"]);
        bed.api("manager", "POST", &path, Some(&service["Spec"]))
    };
    before["Spec"]["Labels"]["seen"] = "yes".into();
    let _ = update(&before).expect("accepted");
    assert_eq!(read()["Spec"]["Labels"]["seen"], "yes");
    let error = update(&before).expect_err("the spec has changed since it was read");
    assert!(error.contains("update out of sequence"), "{error}");
}

#[test]
fn update_and_rollback_options_work() {
    needs!();
    update_and_rollback(Client::Docker);
}

#[test]
fn update_and_rollback_options_work_with_skep() {
    needs!();
    update_and_rollback(Client::Skep);
}

fn update_and_rollback(client: Client) {
    let bed = Testbed::swarm_with_defaults(3, 1).by(client);
    for version in ["1.0", "2.0", "3.0"] {
        bed.load(images::checked(&format!("nginx:{version}"), version));
    }
    let m = |args: &str| bed.d("manager", args);
    let hosts = MANAGERS.map(|h| bed.address(h));
    let _ = m("service create -d --name web -p 80:8000 --replicas 3 --update-monitor 100ms nginx:1.0").ok();
    bed.await_running("manager", "web", 3);
    for host in &hosts {
        wait("the page of 1.0", || web::get(host, 80));
    }
    let load = Load::start(&hosts, 80, 3, Duration::from_millis(5));
    let started = m("service inspect --format {{.UpdatedAt}} web").ok();
    let text = m("service update --image nginx:2.0 web").ok();
    // The client polls, and can miss a step.
    assert!((1..3).any(|done| text.contains(&format!("overall progress: {done} out of 3 tasks"))), "{text}");
    await_state(&bed, "web", "completed");
    assert_ne!(m("service inspect --format {{.UpdatedAt}} web").ok(), started);
    let pretty = m("service inspect --pretty web").ok();
    assert!(pretty.contains("State:\t\tcompleted") && pretty.contains("Started:") && pretty.contains("Completed:"), "{pretty}");
    let ps = m("service ps --format {{.Image}}|{{.DesiredState}}|{{.CurrentState}} web").ok();
    let of = |image: &str, desired: &str| ps.lines().filter(|l| l.starts_with(&format!("{image}|{desired}|{desired}"))).count();
    assert_eq!((of("nginx:1.0", "Shutdown"), of("nginx:2.0", "Running")), (3, 3), "{ps}");

    let _ = m("service update -d --replicas 6 --image nginx:3.0 --update-parallelism 3 --update-delay 2s web").ok();
    wait("three at a time to become six", || {
        let seen = look(&bed, "manager", "web", "nginx:3.0")?;
        // Tasks in additional slots do not count as replacements.
        assert!(seen.begun <= 6, "{} begun", seen.begun);
        that(seen.new == 6 && state(&bed, "manager", "web") == "completed", format!("{} new ones", seen.new))
    });

    let back = m("service update --rollback web").ok();
    assert!(back.contains("overall progress: rolling back update: "), "{back}");
    await_state(&bed, "web", "rollback_completed");
    let shown = |format: &str| without_digests(&m(&format!("service inspect --format {format} web")).ok());
    let image = "{{.Spec.TaskTemplate.ContainerSpec.Image}}|{{.Spec.Mode.Replicated.Replicas}}";
    assert_eq!(shown(image), "nginx:2.0|3");
    assert_eq!(shown("{{.UpdateStatus.Message}}"), "rollback completed");
    bed.await_running("manager", "web", 3);
    // A second rollback returns to the updated spec and not to an earlier one.
    let again = m("service rollback web").ok();
    assert!(again.contains("overall progress: rolling back update: "), "{again}");
    await_state(&bed, "web", "rollback_completed");
    assert_eq!(shown(image), "nginx:3.0|6");
    bed.await_running("manager", "web", 6);
    wait("some more answers", || that(load.so_far().0 > 200, "none"));
    let tally = load.stop();
    println!("{} requests answered, the longest in {:?}", tally.answered, tally.longest);
    assert_eq!(tally.failed, 0, "{tally:#?}");
    assert_eq!(tally.versions.len(), 3, "{:?}", tally.versions);

    // The tasks are not replaced.
    let ids = |all: Vec<Live>| all.into_iter().map(|live| live.id).collect::<BTreeSet<_>>();
    let before = ids(bed.running("manager", "web"));
    let _ = m("service update --publish-rm 80:8000 --publish-add 8080:8000 web").ok();
    for host in &hosts {
        wait("the page on the new port", || web::get(host, 8080));
        let old = wait("the old port to be closed", || match web::get(host, 80) {
            Err(e) => Ok(e),
            Ok(_) => Err("it answers".to_owned()),
        });
        assert!(old.contains("refused"), "{old}");
    }
    assert_eq!(ids(bed.running("manager", "web")), before);
}

#[test]
fn update_failure_actions_pause_continue_and_roll_back() {
    needs!();
    let bed = Testbed::swarm_with_defaults(2, 1);
    bed.load_demo("ws:1.0", "1.0");
    let m = |args: &str| bed.d("manager", args);
    // The client prints the cause only if it polls during the rollback. It verifies the result for 5 s anyway.
    let _ = m("service create -d --name ws --replicas 3 --update-failure-action rollback --rollback-monitor 5s ws:1.0").ok();
    let before = bed.await_running("manager", "ws", 3);
    let text = m("service update --image no/such:1.0 ws");
    assert_eq!(text.code, 0, "{}{}", text.out, text.err);
    assert!(text.out.contains("rollback: update rolled back due to failure or early termination of task"), "{}", text.out);
    assert!(text.out.contains("overall progress: rolling back update: 3 out of 3 tasks"), "{}", text.out);
    await_state(&bed, "ws", "rollback_completed");
    let image = m("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} ws").ok();
    assert_eq!(without_digests(&image), "ws:1.0");
    let after = bed.await_running("manager", "ws", 3);
    assert!(before.iter().filter(|l| after.contains(l)).count() >= 2, "a rollback touches only what was replaced");
    m("service rollback ws").fails("does not have a previous spec");

    // Pause: the client reports an error, and a later update continues.
    let text = m("service update --image no/such:1.0 --update-failure-action pause ws");
    assert_eq!(text.code, 1, "{}{}", text.out, text.err);
    assert!(text.err.contains("service update paused: update paused due to failure"), "{}", text.err);
    assert_eq!(state(&bed, "manager", "ws"), "paused");
    let text = m("service update --image ws:1.0 --env-add A=1 ws").ok();
    assert!(text.contains("converged"), "{text}");
    // No task starts within the deadline. The update pauses although half of the tasks may fail.
    let stuck = "service update --image ws:1.0 --label-add skep.update.deadline=3s --update-max-failure-ratio 0.5 \
                 --update-parallelism 1 --health-cmd false --health-interval 1s --health-retries 1000 ws";
    let text = m(stuck);
    assert!(text.code == 1 && text.err.contains("update paused due to no progress within 3s"), "{}{}", text.out, text.err);
}

#[test]
fn update_with_host_ports_never_collides() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 1);
    for version in ["1.0", "2.0", "3.0"] {
        bed.load_demo(&format!("ws:{version}"), version);
    }
    let m = |args: &str| bed.d("manager", args);
    let version = |host: &str| web::get(&bed.address(host), 81).map(|page| web::field(&page, "Version"));
    let everywhere = |expected: &str| {
        for host in MANAGERS {
            wait("the page", || version(host).and_then(|v| that(v == expected, v)));
        }
    };
    // The port becomes free only after the old task has stopped. That takes longer than the monitoring period and must
    // not count as a failure.
    let _ =
        m("service create -d --name ws --replicas 3 --update-monitor 50ms -p published=81,target=8000,mode=host ws:1.0").ok();
    bed.await_running("manager", "ws", 3);
    everywhere("1.0");
    // Stop-first: the new task takes over the host's port.
    let _ = m("service update --image ws:2.0 ws").ok();
    await_state(&bed, "ws", "completed");
    everywhere("2.0");
    let ps = m("service ps --filter desired-state=running --format {{.Ports}} ws").ok();
    assert_eq!(ps.lines().collect::<BTreeSet<_>>(), ["*:81->8000/tcp"].into(), "{ps}");
    // Start-first is impossible while every host's port is in use. The update reports this and stops no task.
    let before = bed.await_running("manager", "ws", 3);
    let _ = m("service update -d --image ws:3.0 --update-order start-first ws").ok();
    await_state(&bed, "ws", "paused");
    let errors = m("service ps --no-trunc --format {{.Error}} ws").ok();
    assert!(errors.contains("no suitable node (host-mode port already in use on 3 nodes)"), "{errors}");
    assert_eq!(bed.running("manager", "ws"), before);
    everywhere("2.0");
    // With a free host, the update completes.
    let _ = m("service update -d --replicas 2 ws").ok();
    await_state(&bed, "ws", "completed");
    let live = bed.await_running("manager", "ws", 2);
    assert!(live.iter().all(|l| before.iter().all(|b| b.id != l.id)), "{live:?}");
}

/// Docker's client adds `:latest` to the image in each update.
#[test]
fn default_tag_of_an_image_replaces_no_task() {
    needs!();
    let Some(bed) = Testbed::with_busybox() else { return };
    bed.form_with_defaults(1);
    let create = "service create -d --no-resolve-image --stop-grace-period 0s --name";
    for (name, change) in [("labelled", "--label-add a=b"), ("constrained", "--constraint-add node.role==manager")] {
        let line = format!("{create} {name} busybox sleep 100000");
        let _ = bed.skep("manager", &line.split(' ').collect::<Vec<_>>()).ok();
        let task = bed.await_running("manager", name, 1);
        // The command waits until the update is complete.
        let _ = bed.d("manager", &format!("service update --quiet --update-monitor 1ms {change} {name}")).ok();
        let image = bed.d("manager", &format!("service inspect -f {{{{.Spec.TaskTemplate.ContainerSpec.Image}}}} {name}")).ok();
        assert_eq!((image.as_str(), bed.running("manager", name)), ("busybox:latest", task));
    }
}
