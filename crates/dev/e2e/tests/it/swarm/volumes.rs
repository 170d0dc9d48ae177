//! Options of the volume driver `local`: mounts exist only for the containers that use them.

use std::process::Command;

use serde_json::json;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::images;

use crate::swarm::needs;

fn busybox(bed: &Testbed) {
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:latest"));
}

/// True if no volume is mounted in the host's mount namespace.
fn is_clean(bed: &Testbed) -> bool {
    let pid = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let volumes = bed.playground.place.data.display().to_string();
    !pid.lines().any(|l| l.contains(&volumes) && l.contains("/volumes/"))
}

#[test]
fn volume_with_options_is_mounted_while_in_use() {
    needs!();
    let bed = Testbed::bare(1, &[]);
    busybox(&bed);
    let d = |args: &str| bed.d("manager", args);
    let sh = |name: &str, script: &str| bed.docker("manager", &["exec", name, "sh", "-c", script]);
    let make = "volume create -o type=tmpfs -o device=tmpfs -o o=size=10m,uid=1000,noexec mem";
    assert_eq!(d(make).ok(), "mem");
    assert_eq!(d(make).ok(), "mem");
    d("volume create -o type=tmpfs -o device=tmpfs -o o=size=11m mem").fails("create mem: volume name must be unique");
    assert_eq!(d("volume inspect --format {{.Options.o}} mem").ok(), "size=10m,uid=1000,noexec");

    // Containers that run at the same time share one mount, which survives a restart of the daemon.
    let _ = d("run -d --name box-a -v mem:/m busybox sleep 100000").ok();
    assert_eq!(sh("box-a", "echo one > /m/one; stat -c %u /m; df -m /m | tail -1 | awk '{print $2}'").ok(), "1000\n10");
    assert!(sh("box-a", "cat /proc/mounts").ok().lines().any(|l| l.contains(" /m tmpfs ") && l.contains("noexec")));
    let _ = d("run -d --name box-b -v mem:/n:ro busybox sleep 100000").ok();
    assert_eq!(sh("box-b", "cat /n/one").ok(), "one");
    sh("box-b", "echo two > /n/two").fails("Read-only file system");
    assert!(is_clean(&bed));
    bed.kill_daemon("manager");
    bed.start_daemon("manager");
    let _ = d("rm -f box-a").ok();
    let _ = d("run -d --name box-a -v mem:/m busybox sleep 100000").ok();
    assert_eq!(sh("box-a", "cat /m/one; echo three > /m/three").ok(), "one");
    assert_eq!(sh("box-b", "cat /n/three").ok(), "three");
    // Copying from a stopped container finds the volume as the running containers see it.
    let _ = d("create --name box-c -v mem:/m busybox true").ok();
    let file = bed.scratch().join("one");
    let _ = bed.docker("manager", &["cp", "box-c:/m/one", &file.display().to_string()]).ok();
    assert_eq!(std::fs::read_to_string(&file).expect("copied"), "one\n");
    assert!(!d("diff box-c").ok().contains("/m/one"));
    let all = bed.docker("manager", &["export", "-o", &bed.scratch().join("all.tar").display().to_string(), "box-c"]);
    let _ = all.ok();
    // The contents of a tmpfs volume end with its last container.
    let _ = d("rm -f box-a box-b").ok();
    assert_eq!(d("run --rm -v mem:/m busybox ls /m").ok(), "");
    d("volume rm mem").fails("volume is in use");
    let _ = d("rm box-c").ok();
    let _ = d("volume rm mem").ok();
    assert!(is_clean(&bed));
}

#[test]
fn volume_options_mount_host_directories_and_devices() {
    needs!();
    let bed = Testbed::bare(1, &[]);
    busybox(&bed);
    let d = |args: &str| bed.d("manager", args);
    let dir = bed.playground.place.data.join("exported");
    std::fs::create_dir_all(&dir).expect("made");
    std::fs::write(dir.join("kept"), "host\n").expect("written");
    let here = dir.display().to_string();
    let _ = d(&format!("volume create -o type=none -o o=bind -o device={here} bound")).ok();
    let ran = bed.docker(
        "manager",
        &["run", "--name", "box-a", "-v", "bound:/b", "busybox", "sh", "-c", "cat /b/kept; echo x > /b/new"],
    );
    assert_eq!(ran.ok(), "host");
    assert_eq!(std::fs::read_to_string(dir.join("new")).expect("through the mount"), "x\n");
    let _ = bed.docker("manager", &["cp", &dir.join("kept").display().to_string(), "box-a:/b/copied"]).ok();
    assert!(dir.join("copied").exists());
    let _ = d("rm box-a").ok();
    let _ = d("volume rm bound").ok();
    assert!(dir.join("kept").exists(), "what a volume names is not the volume's");

    // A device, mounted through a service's volume options and through a container's own.
    let disk = bed.playground.place.data.join("disk");
    std::fs::File::create(&disk).and_then(|f| f.set_len(32 << 20)).expect("a sparse file");
    let _ = Run::of(Command::new("mkfs.ext4").args(["-q", &disk.display().to_string()])).ok();
    let device = Run::of(Command::new("losetup").args(["-f", "--show", &disk.display().to_string()])).ok();
    let mount = format!("type=volume,src=disk,dst=/d,volume-opt=type=ext4,volume-opt=device={device},volume-label=a=b");
    let ran = bed.docker("manager", &["run", "--rm", "--mount", &mount, "busybox", "sh", "-c", "echo kept > /d/file; ls /d"]);
    let again = d("run --rm -v disk:/d busybox cat /d/file");
    let _ = Run::of(Command::new("losetup").args(["-d", &device])).ok();
    assert_eq!(ran.ok(), "file\nlost+found");
    assert_eq!(again.ok(), "kept");
    assert_eq!(d("volume inspect --format {{.Labels.a}} disk").ok(), "b");

    // A volume that cannot be mounted causes a clear error, and the container does not start.
    for (name, options, words) in [
        ("nofs", "-o type=nosuchfs -o device=x", "mount x:".to_owned()),
        ("nofs2", "-o type=nosuchfs -o device=x -o o=password=hush", "data: password=********".to_owned()),
        ("nodir", "-o type=none -o o=bind -o device=/no/such/dir", "/no/such/dir does not exist on this host".to_owned()),
        (
            "nohost",
            "-o type=nfs -o o=addr=nas..invalid -o device=:/e",
            "error resolving passed in network volume address".to_owned(),
        ),
        ("nodev", &format!("-o type=ext4 -o device={}", disk.display()), "is not a block device".to_owned()),
    ] {
        let _ = d(&format!("volume create {options} {name}")).ok();
        let ran = d(&format!("run --rm -v {name}:/x busybox true"));
        assert!(ran.code != 0 && ran.err.contains("error while mounting volume '") && ran.err.contains(&words), "{ran:?}");
        let _ = d(&format!("create --name {name} -v {name}:/x busybox true")).ok();
        let copied = d(&format!("cp {name}:/x -"));
        assert!(copied.code != 0 && copied.err.contains("error while mounting volume '"), "{copied:?}");
    }
    for (options, text) in [
        ("-o type=nfs", "create bad: missing required option: \"device\""),
        ("-o mountpoint=/x", "create bad: invalid option: \"mountpoint\""),
        ("-o size=10m", "create bad: quota size requested but no quota support"),
        ("-d rexray", "error looking up volume plugin rexray: plugin \"rexray\" not found"),
    ] {
        d(&format!("volume create {options} bad")).fails(text);
    }
    assert!(!d("volume ls -q").ok().lines().any(|l| l == "bad"));
    assert!(is_clean(&bed));
}

#[test]
fn service_volumes_support_driver_options() {
    needs!();
    let bed = Testbed::swarm(1, 1);
    busybox(&bed);
    let m = |args: &[&str]| bed.docker("manager", args);
    let mount = "type=volume,src={{.Service.Name}},dst=/d,volume-driver=local,volume-opt=type=tmpfs,volume-opt=device=tmpfs,\
                 \"volume-opt=o=size=5m,uid=7\"";
    let _ = m(&["service", "create", "-d", "--name", "mem", "--replicas", "2", "--mount", mount, "busybox", "sleep", "100000"])
        .ok();
    let tasks = bed.await_running("manager", "mem", 2);
    assert_eq!(m(&["exec", &tasks[0].container, "sh", "-c", "echo hi > /d/x; stat -c %u /d"]).ok(), "7");
    assert_eq!(m(&["exec", &tasks[1].container, "cat", "/d/x"]).ok(), "hi");
    let spec =
        bed.api("manager", "GET", "/services/mem", None).expect("there")["Spec"]["TaskTemplate"]["ContainerSpec"].clone();
    let driver = json!({"Name": "local", "Options": {"type": "tmpfs", "device": "tmpfs", "o": "size=5m,uid=7"}});
    assert_eq!(spec["Mounts"][0]["VolumeOptions"]["DriverConfig"], driver);
    let volume = bed.api("manager", "GET", "/volumes/mem", None).expect("by its placeholder");
    assert_eq!(volume["Options"], driver["Options"]);

    // `service ps` shows why a node cannot mount a volume.
    let nfs = "type=volume,src=far,dst=/d,volume-opt=type=nfs,volume-opt=device=:/e,volume-opt=o=addr=nas..invalid";
    let _ = m(&["service", "create", "-d", "--name", "far", "--mount", nfs, "busybox", "sleep", "100000"]).ok();
    wait("the reason to be told", || {
        let ps = m(&["service", "ps", "--no-trunc", "far"]).out;
        let text =
            "\"starting container failed: error while mounting volume 'far': error resolving passed in network volume address";
        that(ps.contains(text), ps)
    });
    m(&["service", "create", "--name", "bad", "--mount", "type=volume,src=v,dst=/d,volume-opt=type=nfs", "busybox"])
        .fails("invalid mount config: missing required option: \"device\"");

    // The same volumes in a stack. A second deploy changes nothing.
    let file = bed.scratch().join("stack.yml");
    let text = "services: {web: {image: 'busybox:latest', command: sleep 100000, volumes: ['data:/d']}}\n\
                volumes: {data: {driver: local, driver_opts: {type: tmpfs, device: tmpfs, o: size=3m}}}\n";
    std::fs::write(&file, text).expect("written");
    let deploy =
        || bed.skep("manager", &["stack", "deploy", "--resolve-image", "never", "-c", &file.display().to_string(), "app"]);
    let _ = deploy().ok();
    let task = bed.await_running("manager", "app_web", 1).remove(0);
    assert!(m(&["exec", &task.container, "df", "-m", "/d"]).ok().contains(" 3 "));
    let _ = deploy().ok();
    assert_eq!(bed.await_running("manager", "app_web", 1)[0].id, task.id);
}

#[test]
fn database_returns_to_its_volume() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 1);
    busybox(&bed);
    let m = |args: &[&str]| bed.docker("manager", args);
    let skep = |line: &str| bed.skep("manager", &line.split_whitespace().collect::<Vec<_>>());
    let options = ["--restart-delay", "0s", "--stop-grace-period", "0s", "--constraint", "node.role==worker"];
    let program = ["--mount", "type=volume,src=pg,dst=/data", "busybox", "sh", "-c", "date >> /data/starts; exec sleep 100000"];
    let _ = m(&[&["service", "create", "-d", "--name", "db"], &options[..], &program].concat()).ok();
    // Each start adds a line to a file of the volume.
    let runs = |host: &str, starts: u32| {
        wait("the database with its files", || {
            let tasks = bed.running("manager", "db");
            let [task] = &tasks[..] else { return Err(format!("{tasks:?}")) };
            that(task.node == bed.node_id(host), format!("{task:?}"))?;
            let lines = bed.docker(host, &["exec", &task.container, "wc", "-l", "/data/starts"]).out;
            that(lines.trim() == format!("{starts} /data/starts"), lines)
        });
    };
    let why = |words: &[&str]| {
        wait("the explanation", || {
            let why = skep("why db").out;
            that(words.iter().all(|word| why.contains(word)), why)
        });
    };
    let first = bed.await_running("manager", "db", 1).remove(0).node;
    let (home, other) = if first == bed.node_id("worker1") { ("worker1", "worker2") } else { ("worker2", "worker1") };

    // A reboot.
    runs(home, 1);
    bed.power_off(home);
    why(&[
        &format!("db.1: waiting for {home}, which has its volume pg and is down\n"),
        &format!("volume use --empty pg {other}"),
    ]);
    assert!(m(&["service", "ps", "--no-trunc", "db"]).ok().contains("which has its volume pg"));
    bed.power_on(home);
    runs(home, 2);

    // A script must not go on to reinstall a drained host that has the only files, unless it has announced the return.
    let drain = |flags: &str| skep(&format!("node update --availability drain {flags} {home}"));
    drain("--volumes refuse").fails("Nothing was changed");
    drain("--wait").fails("it still has the current files of pg");
    let _ = drain("--label-add skep.drain=return --volumes refuse --wait").ok();
    why(&["which has its volume pg and is drained\n", &format!("skep volume move pg {other}")]);
    let _ = m(&["node", "update", "--availability", "active", home]).ok();
    runs(home, 3);

    m(&["service", "update", "--label-add", "skep.volume.wait=soon", "db"])
        .fails("label skep.volume.wait=soon: the value must be a duration such as 10m, 0 or forever");
    let _ = m(&["service", "update", "-d", "--label-add", "skep.volume.wait=0", "db"]).ok();
    let _ = m(&["node", "update", "--availability", "drain", home]).ok();
    runs(other, 1);
    why(&[&format!("db.1 runs on {other}. Other files of pg are on {home}, unused since ")]);
    let listed = skep("volume ls --swarm --format {{.Name}}|{{.Node}}|{{.Services}}|{{.Status}}").ok();
    let expected = [("worker1", other == "worker1"), ("worker2", other == "worker2")]
        .map(|(node, is_used)| format!("pg|{node}|db|{}", if is_used { "in use" } else { "unused" }));
    assert_eq!(listed, expected.join("\n"));

    // Back to the earlier files.
    skep(&format!("volume use pg {home}")).fails(&format!("{home} accepts no tasks"));
    skep("volume use other worker1").fails("worker1 has no volume other");
    let _ = m(&["node", "update", "--availability", "active", home]).ok();
    let _ = skep(&format!("volume use pg {home}")).ok();
    runs(home, 4);
}

#[test]
fn volume_moves_with_its_task_and_keeps_each_line() {
    needs!();
    let bed = Testbed::swarm(3, 1);
    busybox(&bed);
    let skep = |line: &str| bed.skep("manager", &line.split_whitespace().collect::<Vec<_>>());
    // It acknowledges each line in its log when the line is in the file.
    let program = "n=$(cat /data/lines | wc -l); while true; do n=$((n+1)); echo $n >> /data/lines; echo $n; sleep 0.01; done";
    let options =
        ["--stop-grace-period", "0s", "--constraint", "node.role==worker", "--label", "skep.volume.before=touch /data/ready"];
    let container = ["--mount", "type=volume,src=pg,dst=/data", "busybox", "sh", "-c", program];
    let _ = bed.docker("manager", &[&["service", "create", "-d", "--name", "db"], &options[..], &container].concat()).ok();
    let first = bed.await_running("manager", "db", 1).remove(0);
    let (from, to) = if first.node == bed.node_id("worker1") { ("worker1", "worker2") } else { ("worker2", "worker1") };
    let numbers = |host: &str, container: &str| -> Vec<u64> {
        let log = bed.docker(host, &["logs", container]).out;
        log.lines().filter_map(|line| line.parse().ok()).collect()
    };
    wait("the first lines", || that(numbers(from, &first.container).len() > 10, "no lines"));

    skep(&format!("volume move pg {from}")).fails(&format!("pg is on {from} already"));
    skep(&format!("volume move other {to}")).fails("no running task of a service uses the volume other");
    let moved = skep(&format!("volume move pg {to}")).ok();
    assert!(moved.contains(&format!("db runs on {to} with pg. {from} keeps its files for a day.")), "{moved}");

    let next = bed.await_running("manager", "db", 1).remove(0);
    assert_eq!(next.node, bed.node_id(to));
    wait("the next lines", || that(numbers(to, &next.container).len() > 10, "no lines"));
    let (acknowledged, continued) = (numbers(from, &first.container), numbers(to, &next.container));
    let (last, start) = (acknowledged.last().copied().unwrap_or(0), continued.first().copied().unwrap_or(0));
    assert!(last > 10 && start > last, "line {last} was acknowledged, and the copy continues with {start}");
    let _ = bed.docker(to, &["exec", &next.container, "test", "-e", "/data/ready"]).ok();
    wait("the list with only kept files on the source", || {
        let listed = skep("volume ls --swarm --format {{.Name}}|{{.Node}}|{{.Status}}").ok();
        let (kept, volumes): (Vec<_>, Vec<_>) = listed.lines().partition(|row| row.starts_with(&format!("pg|{from}|kept as ")));
        that(kept.len() == 1 && volumes == [format!("pg|{to}|in use")], &listed)
    });

    // A volume of the same name is not lost.
    let _ = bed.docker(from, &["run", "--rm", "-v", "pg:/data", "busybox", "sh", "-c", "echo mine > /data/own"]).ok();
    skep(&format!("volume move pg {from}")).fails(&format!("{from} has its own pg"));
    let _ = skep(&format!("volume move --replace pg {from}")).ok();
    let back = bed.await_running("manager", "db", 1).remove(0);
    assert_eq!(back.node, bed.node_id(from));
    bed.docker(from, &["exec", &back.container, "cat", "/data/own"]).fails("No such file");
}
