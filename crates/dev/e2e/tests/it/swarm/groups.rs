//! Groups, hooks, volumes of images and `service run` under `skep up`, seen from inside the containers.

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait, web};
use skep_testkit::images;

use crate::swarm::needs;

/// Settings of all services, for quick deploys.
const COMMON: &str = "
name: app
x-idle: &idle
  image: busybox:1.28
  pull_policy: never
  command: sleep 100000
  stop_signal: SIGKILL
  deploy: &deploy {update_config: {monitor: 1s}, restart_policy: {delay: 0s}}
";

struct Project(Testbed);

impl Project {
    fn new(hosts: u8) -> Self {
        let bed = Testbed::swarm(hosts, 1);
        let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
        bed.load(images::archive(&image, "busybox:1.28"));
        Self(bed)
    }

    fn skep(&self, line: &str) -> Run {
        self.0.skep("manager", &line.split_whitespace().collect::<Vec<_>>())
    }

    fn with_file(&self, command: &str, services: &str) -> Run {
        let directory = self.0.scratch().join("project");
        std::fs::create_dir_all(&directory).expect("a directory");
        std::fs::write(directory.join("compose.yaml"), format!("{COMMON}{services}")).expect("written");
        self.skep(&format!("{command} {}/compose.yaml", directory.display()))
    }

    fn up(&self, services: &str) -> Run {
        self.with_file("up -f", services)
    }

    /// Runs a script with `service exec` or `service run`.
    fn script(&self, command: &str, script: &str) -> Run {
        let words: Vec<&str> = ["service"].into_iter().chain(command.split(' ')).chain(["sh", "-c", script]).collect();
        self.0.skep("manager", &words)
    }

    fn await_output(&self, task: &str, script: &str, expected: &str) {
        wait(script, || {
            let run = self.script(&format!("exec app_{task}"), script);
            that(run.out.trim() == expected, format!("{run:?}"))
        });
    }

    /// Drains the node of a service with its volumes, and waits until all tasks have left.
    fn drain(&self, service: &str, tasks: usize) {
        let nodes = || self.0.await_running("manager", service, tasks).into_iter().map(|task| task.node).collect::<Vec<_>>();
        let node = nodes().remove(0);
        let _ = self.skep(&format!("node update --availability drain --volumes move {node}")).ok();
        wait("another node", || that(!nodes().contains(&node), &node));
    }
}

const GROUP: &str = "
services:
  vpn: {<<: *idle, ports: ['8080:80'], hostname: 'vpn{{.Task.Slot}}', command: sh -c 'hostname > /dev/shm/name; sleep 99999; exit 1'}
  web:
    <<: *idle
    network_mode: service:vpn
    command: sh -c 'hostname > /www/index.html; exec httpd -f -h /www'
    volumes: [/www]
    deploy: {<<: *deploy, placement: {constraints: [node.role == worker]}}
  debug: {<<: *idle, pid: 'service:vpn', ipc: 'service:vpn'}
";

#[test]
fn members_share_namespaces_through_restarts_drains_and_scaling() {
    needs!();
    let project = Project::new(3);
    let contradiction = GROUP.replace("vpn: {", "vpn: {deploy: {placement: {constraints: [node.role == manager]}}, ");
    project.up(&contradiction).fails("no node meets all of their constraints");
    assert_eq!(project.skep("service ls -q").ok(), "");
    let _ = project.up(GROUP).ok();
    assert!(project.up(GROUP).ok().contains("is up to date"));
    let check = |slot: u64| {
        project.await_output(&format!("vpn.{slot}"), "wget -qO- http://127.0.0.1/", &format!("vpn{slot}"));
        project.await_output(
            &format!("debug.{slot}"),
            "grep -q 99999 /proc/1/cmdline && cat /dev/shm/name",
            &format!("vpn{slot}"),
        );
    };
    check(1);
    wait("the published port", || that(web::get(&project.0.address("manager"), 8080).is_ok(), "no answer"));
    assert_eq!(project.script("run app_web", "echo kept > /www/file; wget -qO- http://127.0.0.1/file").ok(), "kept");

    let before = project.0.running("manager", "app_vpn");
    // The command ends together with its container.
    let _ = project.script("exec app_vpn", "killall sleep");
    wait("a new task", || that(project.0.running("manager", "app_vpn") != before, "the old one"));
    check(1);
    project.drain("app_vpn", 1);
    project.await_output("vpn.1", "wget -qO- http://127.0.0.1/file", "kept");

    project.skep("service scale app_web=2").fails("it has as many tasks as app_vpn");
    project.skep("service update -d --label-rm skep.group app_web").fails("set the label skep.group=app_vpn");
    project.skep("service update -d --publish-add 81:81 app_web").fails("cannot have published ports");
    project.skep("service create -d --label skep.group=app_web busybox:1.28").fails("name app_vpn instead");
    let _ = project.skep("service scale -d app_vpn=2").ok();
    check(2);

    project.0.await_running("manager", "app_web", 2);
    let mut update =
        project.0.skep_command("manager", &["service", "update", "-q", "--force", "app_web"]).spawn().expect("started");
    let mut lost = Vec::new();
    while update.try_wait().expect("its state").is_none() {
        lost.extend(web::get(&project.0.address("manager"), 8080).err());
    }
    assert!(update.wait().expect("ended").success());
    assert_eq!(lost, [""; 0], "requests during an update of the member that listens");
}

const HOOKS: &str = "
services:
  web:
    <<: *idle
    environment: {V: one}
    volumes: ['log:/log']
    pre_start:
      - command: sh -c '[ $$V != early ] && echo before $$V >> /log/all'
    post_start:
      - {command: sh -c 'echo cause; test $$V != late && echo $$WORD $$V >> all', working_dir: /log, environment: [WORD=started]}
    pre_stop:
      - command: sh -c 'echo stopping $$V >> /log/all; exit 1'
volumes: {log: {}}
";

#[test]
fn hooks_run_in_order_and_a_failed_one_keeps_the_old_version() {
    needs!();
    let project = Project::new(2);
    let up = |version: &str| project.up(&HOOKS.replace("V: one", &format!("V: {version}")));
    let _ = up("one").ok();
    assert!(up("one").ok().contains("is up to date"));
    let _ = up("two").ok();
    project.await_output("web", "xargs < /log/all", "before one started one before two stopping one started two");
    let tasks = project.0.running("manager", "app_web");
    up("early").fails("app_web-pre-start-1");
    assert_eq!(project.0.running("manager", "app_web"), tasks);
    up("late").fails("post_start hook 1 failed: exit code 1: cause");
    project.await_output("web", "echo $V", "two");
}

const VOLUMES: &str = r#"
services:
  web:
    <<: *idle
    image: app:1
    build: {dockerfile_inline: "FROM busybox:1.28\nVOLUME /own /uploads/"}
    environment: {V: one}
    volumes: ['uploads:/uploads']
    scale: 2
volumes: {uploads: {}}
"#;

#[test]
fn volumes_of_images_and_of_all_replicas_survive_deploys_and_drains() {
    needs!();
    let project = Project::new(2);
    assert!(project.up(VOLUMES).ok().contains("/own, a volume of the image, is kept"));
    assert!(project.up(VOLUMES).ok().contains("is up to date"));
    for slot in 1..=2 {
        let _ = project.script(&format!("exec app_web.{slot}"), &format!("echo {slot} | tee /own/file >> /uploads/file")).ok();
    }
    let _ = project.up(&VOLUMES.replace("V: one", "V: two")).ok();
    project.drain("app_web", 2);
    for slot in 1..=2 {
        project.await_output(&format!("web.{slot}"), "echo $V $(cat /own/file /uploads/file)", &format!("two {slot} 1 2"));
    }
    assert_eq!(project.script("run app_web.2", "cat /own/file").ok(), "2");
    let split = project.with_file("stack deploy -d other -c", VOLUMES);
    assert!(split.err.contains("different files in the volume other_uploads"), "{split:?}");
}

#[test]
fn run_returns_output_and_exit_code_and_leaves_nothing() {
    needs!();
    let project = Project::new(1);
    let file = "
services:
  db: {<<: *idle, command: httpd -f -h /, configs: [greeting], environment: {A: '{{.Name}}{{.Node.Platform.OS}}', B: b}}
configs: {greeting: {content: hello}}";
    let _ = project.up(file).ok();
    for pause in [0, 2] {
        let script = format!("echo $A $B $(id -u) $(cat /greeting); sleep {pause}; wget -qO- http://db/greeting >&2; exit 7");
        let run = project.script("run -e B=c -u 12 app_db", &script);
        assert_eq!((run.code, run.out.trim(), run.err.trim()), (7, "{{.Name}}linux c 12 hello", "hello"));
    }
    let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(3 << 20).collect();
    let input = project.0.scratch().join("input");
    std::fs::write(&input, &bytes).expect("written");
    let mut copy = project.0.skep_command("manager", &["service", "run", "-i", "app_db", "cat"]);
    let copied = copy.stdin(std::fs::File::open(&input).expect("there")).output().expect("ended");
    assert!(copied.status.success() && copied.stdout == bytes, "{}", String::from_utf8_lossy(&copied.stderr));
    let terminal = project.script("run -t app_db", "test -t 1 && echo terminal; exit 3");
    assert_eq!((terminal.code, terminal.out.trim()), (3, "terminal"), "{terminal:?}");
    let missing = project.skep("service run app_db no-such-program");
    assert!(missing.code == 125 && missing.err.contains("no-such-program"), "{missing:?}");
    let mut with_input = project.0.skep_command("manager", &["service", "run", "app_db", "cat"]);
    let output = with_input.stdin(std::process::Stdio::piped()).output().expect("ended");
    assert!(String::from_utf8_lossy(&output.stderr).contains("gets no input"), "{output:?}");
    project.skep("service run app_db.2 true").fails("no such task");
    let mut command = project.0.skep_command("manager", &["service", "run", "app_db", "sleep", "1000"]);
    let mut child = command.spawn().expect("started");
    let services = || project.skep("service ls --format {{.Name}}").ok();
    wait("the job", || that(services().contains("app_db-run-"), "none"));
    let _ = Run::of(std::process::Command::new("sh").args(["-c", &format!("kill {}", child.id())])).ok();
    assert_eq!((child.wait().expect("ended").code(), services().as_str()), (Some(143), "app_db"));

    let child = command.stderr(std::process::Stdio::piped()).spawn().expect("started");
    wait("the job", || that(services().contains("app_db-run-"), "none"));
    let _ = project.with_file("down -f", file).ok();
    assert!(!project.skep("network ls --format {{.Name}}").ok().contains("app_default"));
    let ended = child.wait_with_output().expect("ended");
    assert!(ended.status.code() == Some(125) && String::from_utf8_lossy(&ended.stderr).contains("was removed"), "{ended:?}");
}

#[test]
fn task_waits_for_a_node_with_its_device() {
    needs!();
    let project = Project::new(1);
    let _ = project.skep("service create -d --no-resolve-image --name radio --device /dev/no-such-radio busybox:1.28").ok();
    wait("the reason", || {
        let why = project.skep("why radio").out;
        that(why.contains("missing device on 1 node"), why)
    });
}
