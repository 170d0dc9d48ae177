//! Programs without an image, and busy tasks. All hosts have the files of this machine.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use tempfile::TempDir;

use crate::swarm::faults::allow_slow_restarts;
use crate::swarm::needs;

/// A directory that all users can write to. `root` is a root file system, and `root/bin` has the allowed programs.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        let files = Self(tempfile::Builder::new().prefix("programs").tempdir().expect("a directory"));
        fs::set_permissions(files.at("@"), PermissionsExt::from_mode(0o777)).expect("changed");
        fs::create_dir_all(files.at("@/root/bin")).expect("created");
        fs::copy(skep_testkit::program("busybox").expect("the static busybox"), files.at("@/root/bin/busybox"))
            .expect("copied");
        for name in ["sh", "id", "sleep", "true"] {
            symlink("busybox", files.at(&format!("@/root/bin/{name}"))).expect("a link");
        }
        files
    }

    /// Replaces `@` by the directory, except before a digest.
    fn at(&self, text: &str) -> String {
        let directory = self.0.path().display().to_string();
        text.split("@sha256").map(|part| part.replace('@', &directory)).collect::<Vec<_>>().join("@sha256")
    }

    fn write(&self, path: &str, text: &str) {
        fs::write(self.at(path), self.at(text)).expect("written");
    }

    /// Runs `skep`. Everything after ` -ec ` is one argument.
    fn skep(&self, bed: &Testbed, line: &str) -> Run {
        let line = self.at(line);
        let (words, script) = line.split_once(" -ec ").map_or((&*line, vec![]), |(words, script)| (words, vec!["-ec", script]));
        bed.skep("manager", &words.split(' ').chain(script).collect::<Vec<_>>())
    }

    fn setting(&self) -> Value {
        json!({"host-programs": {"users": ["nobody", "4242"], "paths": [self.at("@/root/bin/*")]}})
    }

    #[track_caller]
    fn await_text(&self, bed: &Testbed, line: &str, text: &str) {
        wait(text, || {
            let run = self.skep(bed, line);
            that(run.out.contains(text), format!("{run:?}"))
        });
    }
}

/// The exit code and the stream of the error depend on the step at which a start or an exec fails.
#[track_caller]
fn refused(run: &Run, text: &str) {
    assert!(run.code != 0 && (run.out.contains(text) || run.err.contains(text)), "{text}: {run:?}");
}

/// Kills a daemon and starts it with another `daemon.json`. The hosts share the file, but read it only at their start.
fn restart_with(bed: &Testbed, host: &str, settings: &Value) {
    fs::write(bed.playground.place.run.join("daemon.json"), settings.to_string()).expect("written");
    bed.kill_daemon(host);
    bed.start_daemon(host);
}

/// Serves `root` as an archive, and returns its reference.
fn serve_archive(bed: &Testbed, files: &Files) -> String {
    let file = files.at("@/app.tgz");
    Run::of(Command::new("tar").args(["-C", &files.at("@/root"), "-czf", &file, "."])).ok();
    let (sum, bytes) = (Run::of(Command::new("sha256sum").arg(&file)).ok(), fs::read(&file).expect("packed"));
    let listener = TcpListener::bind((bed.playground.place.machine(), 0)).expect("a free port");
    let address = listener.local_addr().expect("bound");
    // The thread ends with the process.
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let _ = client.read(&mut [0; 4 << 10]);
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", bytes.len());
            let _ = client.write_all(&[head.as_bytes(), &bytes].concat());
        }
    });
    format!("archive:http://{address}/app.tgz@sha256:{}", &sum[..64])
}

#[test]
fn host_runs_only_the_programs_that_it_allows() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let files = Files::new();
    let skep = |line: &str| files.skep(&bed, line);
    refused(&skep("run -u nobody host: @/root/bin/true"), "this host does not allow host programs:");
    let mut settings = files.setting();
    settings["userns-remap"] = "default".into();
    restart_with(&bed, "manager", &settings);
    check_refusals(&bed, &files);
    check_host_files(&bed, &files);
    check_other_roots(&bed, &files);
    assert_eq!(bed.d("manager", &files.at("run --rm -u nobody skep.invalid/host @/root/bin/id -u")).ok(), "65534");
    for image in ["host:1.0", "dir:latest", "host:5000/app"] {
        skep(&format!("tag busybox {image}")).ok();
        skep(&format!("run --rm --pull never {image} test ! -e @")).ok();
    }
    skep("tag busybox skep.invalid/host").fails("choose another name");

    restart_with(&bed, "manager", &json!({}));
    skep("exec one @/root/bin/true").fails("does not allow host programs");
    files.await_text(&bed, "ps", "(unhealthy)");
    skep("restart one").fails("does not allow host programs");
    assert_eq!(skep("ps -a --format {{.Image}} -f name=^one$").ok(), "host:");
}

fn check_refusals(bed: &Testbed, files: &Files) {
    let skep = |line: &str| files.skep(bed, line);
    symlink("/bin/true", files.at("@/root/bin/out")).expect("a link");
    skep("run -d --name one -u nobody --health-cmd @/root/bin/true --health-interval 500ms host: @/root/bin/sleep 999").ok();
    files.await_text(bed, "ps", "(healthy)");
    assert_eq!(skep("exec -w @/root one bin/id -u").ok(), "65534");
    for (options, program, text) in [
        ("-u root", "@/root/bin/true", "of the user root"),
        ("-u nobody:0", "@/root/bin/true", "of the user nobody:0"),
        ("-u 4242", "@/root/bin/true", "would have the group of root"),
        ("-u nobody --privileged", "@/root/bin/true", "host: and --privileged"),
        ("-u nobody", "/bin/true", "does not allow the host program"),
        ("-u nobody", "true", "does not allow the host program"),
        ("-u nobody", "@/root/bin/out", "does not allow the host program"),
        ("-u nobody -w @/root/bin", "../../../../../../../bin/true", "does not allow the host program"),
        ("-u nobody -w @/missing", "@/root/bin/true", "chdir to cwd"),
    ] {
        for line in [format!("run --rm {options} host: {program}"), format!("exec {options} one {program}")] {
            refused(&skep(&line), text);
        }
    }
    for (options, text) in [
        ("--health-cmd true", "health check: this host does not allow the host program /bin/sh"),
        ("--group-add 0", "host: and additional groups"),
        ("--userns auto", "host: and a user namespace"),
        ("-v /bin/true:@/root/bin/busybox:ro", "a mount hides this program"),
        ("-v @:@/root --tmpfs @/root/missing", "inside of the mount"),
    ] {
        refused(&skep(&format!("run --rm -u nobody {options} host: @/root/bin/true")), text);
    }
    skep("cp one:@/root/bin/busybox @/missing").fails("has the files of its host");
    skep("commit one").fails("it has no image");
    assert!(!Path::new(&files.at("@/missing")).exists());
}

fn check_host_files(bed: &Testbed, files: &Files) {
    let sh = |options: &str, script: &str| {
        files.skep(bed, &format!("run --rm -u nobody {options} host: @/root/bin/sh -ec {script}"))
    };
    let script = "grep -q NoNewPrivs:.1 /proc/self/status; touch @/written /skep-test-volume/file @/root/new/deep/file";
    sh("-v data:/skep-test-volume --tmpfs @/root/new/deep", script).ok();
    assert_eq!(
        ["@/written", "/skep-test-volume", "@/root/new"].map(|path| Path::new(&files.at(path)).exists()),
        [true, false, false]
    );
    sh("--tmpfs @/new", "echo > @/written; touch @/lost").fails("lost: Read-only file system");
    sh("--read-only -v data:/skep-test-volume", "rm /skep-test-volume/file; rm -f @/written").fails("written': Read-only");
    assert_eq!(sh("-t --network host --pid host", "hostname").ok(), "manager");
}

fn check_other_roots(bed: &Testbed, files: &Files) {
    let skep = |line: &str| files.skep(bed, line);
    let archive = serve_archive(bed, files);
    let wrong = format!("{}{}", &archive[..archive.len() - 64], "0".repeat(64));
    refused(&skep(&format!("run {wrong} true")), "wrong checksum of http://");
    for (image, userns) in [("dir:@/root", "host"), ("dir:@/root", "auto"), (&archive, "host"), (&archive, "auto")] {
        skep(&format!("run --rm --pull always --userns {userns} {image} sh -ec [ ! -e /new ]; [ ! -e @ ]; echo > /new")).ok();
    }
    assert_eq!(fs::read_dir(files.at("@/root")).expect("a directory").count(), 1);
    // The digest identifies a stored archive, so this closed port gets no request.
    skep(&format!("run --rm archive:http://127.0.0.1:1/x@sha256:{} true", &archive[archive.len() - 64..])).ok();
    assert!(skep("image prune -f").ok().contains("skep.invalid/archive"));
    skep(&format!("run --rm {archive} true")).ok();
    refused(&skep("run dir:@/missing true"), "missing as the root of a container");
    refused(&skep("run dir:./root true"), "use an absolute path");
}

#[test]
fn host_service_runs_on_allowing_nodes_within_its_limits() {
    needs!();
    let (bed, files) = (Testbed::swarm_with_defaults(3, 1), Files::new());
    let skep = |line: &str| files.skep(&bed, line);
    allow_slow_restarts(&bed);
    files.write("@/key", "the secret\n");
    files.write(
        "@/run",
        "cat /run/secrets/key; until rm @/grow 2>/dev/null; do sleep 1; done; exec dd if=/dev/zero of=/dev/null bs=500M",
    );
    skep("secret create key @/key").ok();
    let had_secrets = Path::new("/run/secrets").exists();
    let options = "--replicas 2 --replicas-max-per-node 1 --user nobody --limit-memory 200M --restart-delay 100ms --secret key";
    bed.d("manager", &files.at(&format!("service create -d --name app {options} host: @/root/bin/sh @/run"))).ok();
    files.await_text(&bed, "why app", "host program not allowed on 3 nodes");
    files.await_text(&bed, "why app", "no node allows host programs");
    for host in ["worker1", "worker2"] {
        restart_with(&bed, host, &files.setting());
    }
    assert!(bed.await_running("manager", "app", 2).iter().all(|task| task.node != bed.node_id("manager")));
    files.await_text(&bed, "service logs app", "the secret");
    assert_eq!(skep("service exec app @/root/bin/id -u").ok(), "65534");
    assert_eq!(Path::new("/run/secrets").exists(), had_secrets);

    files.write("@/grow", "");
    files.await_text(&bed, "service ps app", "(137): oom");
    let tasks = bed.await_running("manager", "app", 2);
    restart_with(&bed, "worker1", &files.setting());
    check_stack(&bed, &files);
    let traces = |task: &skep_e2e::testbed::Live| {
        let groups = Run::of(Command::new("find").args(["/sys/fs/cgroup", "-name", &task.container])).out;
        [Path::new(&format!("/proc/{}", task.pid)).exists(), !groups.is_empty()]
    };
    assert!(tasks.iter().all(|task| traces(task) == [true; 2]));
    skep("service rm app").ok();
    wait("the removal", || that(tasks.iter().all(|task| traces(task) == [false; 2]), "a process or a cgroup is left"));
}

fn check_stack(bed: &Testbed, files: &Files) {
    let skep = |line: &str| files.skep(bed, line);
    let services = json!({
        "agent": {"image": "host:", "user": "nobody", "command": "@/root/bin/sleep 999", "deploy": {"mode": "global"}},
        "dir": {"image": "dir:@/root", "command": "sleep 999"},
        "packed": {"image": serve_archive(bed, files), "command": "sleep 999", "deploy": {"mode": "global"}},
    });
    files.write("@/compose.yaml", &json!({"services": services}).to_string());
    skep("up -f @/compose.yaml --preview pr-1 shop").fails("a preview must not use a program of its node");
    skep("up -f @/compose.yaml --preview pr-1 --with-external shop").fails("must not use files of its node");
    skep("up -f @/compose.yaml shop").ok();
    skep("up -f @/compose.yaml --dry-run shop").ok();
    assert_eq!(skep("stack services shop --format {{.Replicas}}").ok(), "2/2\n1/1\n3/3");
    skep("service exec shop_agent @/root/bin/sh -ec getent hosts packed").ok();
    skep("stack deploy -d -c @/compose.yaml other").ok();
    files.await_text(bed, "stack services other --format {{.Replicas}}", "2/2\n1/1\n3/3");

    let mut agent = services["agent"].clone();
    agent["image"] = "skep.invalid/host".into();
    files.write("@/compose.yaml", &json!({"services": {"agent": agent}}).to_string());
    bed.d("manager", &files.at("stack deploy -d -c @/compose.yaml docker")).ok();
    bed.await_running("manager", "docker_agent", 2);

    let mut exempt = services["packed"].clone();
    exempt["deploy"] = json!({"labels": {"skep.userns": "host"}});
    files.write("@/compose.yaml", &json!({"services": {"exempt": exempt, "packed": services["packed"]}}).to_string());
    let preview = skep("up -f @/compose.yaml --preview pr-2 shop");
    assert!(preview.code == 0 && preview.err.contains("without a user namespace: shop-pr-2_exempt."), "{preview:?}");
}

#[test]
fn busy_tasks_stay_healthy_and_stop_last() {
    let Some(bed) = Testbed::with_busybox() else { return };
    bed.form_with_defaults(1);
    let files = Files::new();
    let skep = |line: &str| files.skep(&bed, line);
    let create = |options: &str, check: &str| {
        let line = format!("service create -d --init {options} --health-interval 300ms --health-retries 1 --health-cmd");
        bed.skep("manager", &line.split(' ').chain([check, "busybox", "sleep", "999"]).collect::<Vec<_>>())
    };
    create("--name plain --restart-condition none", "exit 2").ok();
    create("--mode global --label skep.stop.last=busy", "true").fails("needs a replicated service");
    create("--name agent --replicas 3 --label skep.stop.last=busy", "[ ! -e /job ] || exit 2").ok();
    let last = bed.await_running("manager", "agent", 3).into_iter().find(|task| task.slot == 3).expect("three slots");
    skep("service exec agent.2 touch /job").ok();
    skep("service exec agent.3 touch /job").ok();
    files.await_text(&bed, "why agent", "  agent.2, agent.3: busy");
    files.await_text(&bed, "service ps --no-trunc plain", "unhealthy container");
    restart_with(&bed, "manager", &json!({}));
    files.await_text(&bed, "service exec agent.2 sh -ec rm /job; echo done", "done");
    files.await_text(&bed, "why agent", "  agent.3: busy");
    assert_eq!(skep("service ps agent").ok().matches("(busy)").count(), 1);
    skep("service scale -d agent=1").ok();
    assert_eq!(bed.await_running("manager", "agent", 1)[0].id, last.id);
}
