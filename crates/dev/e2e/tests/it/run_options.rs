//! Options of `docker run`, `create` and `update` that change what a container may use and what it shares. Each is checked
//! from inside a container.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, missing};
use skep_testkit::{images, skip};

/// A host with the image `busybox`, and a directory of the machine for bind mounts.
struct Host {
    bed: Testbed,
    dir: PathBuf,
}

impl Host {
    fn docker(&self, args: &str) -> Run {
        self.bed.d("manager", args)
    }

    /// Runs a shell script in a new container and returns its output.
    #[track_caller]
    fn run(&self, options: &str, script: &str) -> String {
        let options: Vec<&str> = options.split_whitespace().collect();
        self.bed.docker("manager", &[&["run", "--rm"][..], &options, &["busybox", "sh", "-c", script]].concat()).ok()
    }

    /// Returns the error of a command that must fail.
    #[track_caller]
    fn refused(&self, args: &str) -> String {
        let run = self.docker(args);
        assert_ne!(run.code, 0, "{args}: {}", run.out);
        run.err
    }

    /// Runs a shell script in a running container and returns its output.
    #[track_caller]
    fn exec(&self, container: &str, script: &str) -> String {
        self.bed.docker("manager", &["exec", container, "sh", "-c", script]).ok()
    }

    /// Returns a limit of a running container. The file differs between the versions of cgroups.
    #[track_caller]
    fn limit(&self, container: &str, v1: &str, v2: &str) -> String {
        self.exec(container, &format!("cd /sys/fs/cgroup; if [ -e cgroup.controllers ]; then cat {v2}; else cat {v1}; fi"))
    }

    fn path(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }
}

#[test]
fn options_take_effect_inside_the_container() {
    if let Some(why) = missing() {
        skip(why);
        return;
    }
    let Some(busybox) = images::busybox() else {
        skip("needs the static busybox");
        return;
    };
    let bed = Testbed::one_host(|place| {
        let runtime = runc().map(|path| format!("--add-runtime=other={path}"));
        runtime.into_iter().chain([format!("--cdi-spec-dir={}", place.run.join("cdi").display())]).collect()
    });
    bed.load(images::archive(&busybox, "busybox:latest"));
    let host = Host { dir: bed.playground.place.run.join("shared"), bed };
    std::fs::create_dir_all(&host.dir).expect("a directory");
    limits(&host);
    namespaces(&host);
    volumes(&host);
    binds(&host);
    links(&host);
    runtime(&host);
    described_devices(&host);
    other_runtime(&host);
}

/// Returns the path of another OCI runtime.
fn runc() -> Option<&'static str> {
    ["/usr/sbin/runc", "/usr/bin/runc"].into_iter().find(|path| Path::new(path).exists())
}

fn limits(host: &Host) {
    // A group of this host, which removes it at its end.
    let parent = format!("/skep-{}-manager/batch", host.bed.playground.place.name);
    let options = "--memory 64m --memory-swap 100m --memory-reservation 32m --cpu-period 20000 --cpu-quota 5000 --cpuset-cpus 0 \
                   --cpu-shares 512 --pids-limit 50";
    let run = host.docker(&format!("run -d --name limited --cgroup-parent {parent} {options} busybox sleep 1000"));
    let has_warned = run.err.contains("does not support memory soft limit");
    run.ok();
    let limit = |v1: &str, v2: &str| host.limit("limited", v1, v2);
    let memory = || limit("memory/memory.limit_in_bytes", "memory.max");
    assert_eq!(memory(), (64 << 20).to_string());
    let reservation = || limit("memory/memory.soft_limit_in_bytes", "memory.low");
    if has_warned {
        // Recent kernels ignore the file of cgroup v1. The warning is wrong if this one does not.
        let id = host.docker("inspect limited --format {{.Id}}").ok();
        std::fs::write(format!("/sys/fs/cgroup/memory{parent}/{id}/memory.soft_limit_in_bytes"), "33554432").expect("accepted");
    }
    assert_eq!(reservation() == (32 << 20).to_string(), !has_warned, "{}", reservation());
    let quota = || limit("cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us", "cpu.max").replace('\n', " ");
    assert_eq!(quota(), "5000 20000");
    assert_eq!(limit("cpuset/cpuset.cpus", "cpuset.cpus"), "0");
    assert_eq!(limit("pids/pids.max", "pids.max"), "50");
    let pid = host.docker("inspect limited --format {{.State.Pid}}").ok();
    let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).expect("a process");
    assert!(groups.contains(&format!("{parent}/")), "{groups}");

    host.docker("update --memory 128m --memory-swap 256m --memory-reservation 64m --cpu-quota 10000 --pids-limit 60 limited")
        .ok();
    assert_eq!((memory(), quota()), ((128 << 20).to_string(), "10000 20000".to_owned()));
    assert_eq!(limit("pids/pids.max", "pids.max"), "60");
    assert!(host.refused("update --memory 512m limited").contains("update the memoryswap at the same time"));
    assert!(host.refused("update --cpus 1 limited").contains("has already been set"));
    assert_eq!(memory(), (128 << 20).to_string(), "a rejected update changes nothing");
    host.docker("rm -f limited").ok();
    assert!(host.refused("run --cpuset-cpus 4000 busybox true").contains("Requested CPUs are not available"));
    assert!(
        host.refused("run --device-read-bps /dev/null:1mb busybox true")
            .contains("/dev/null has a limit: it is not a block device")
    );
}

fn namespaces(host: &Host) {
    host.docker("run -d --name donor --ipc shareable busybox sleep 1000").ok();
    host.docker("run -d --name closed busybox sleep 1000").ok();
    host.exec("donor", "echo shared > /dev/shm/file");
    assert_eq!(host.run("--ipc container:donor", "cat /dev/shm/file"), "shared");
    assert_eq!(host.run("", "ls /dev/shm"), "");
    assert_eq!(host.run("--ipc none", "ls -d /dev/shm 2>/dev/null; echo none"), "none");
    assert!(host.refused("run --ipc container:closed busybox true").contains("non-shareable IPC"));
    assert_eq!(host.run("--pid container:donor", "pidof sleep"), "1");
    assert!(host.refused("run --pid container:nobody busybox true").contains("No such container: nobody"));
    let daemon = host.bed.host("manager").daemon(&host.bed.playground.place).expect("a running daemon");
    let own = |kind: &str| std::fs::read_link(format!("/proc/{daemon}/ns/{kind}")).expect("a namespace").display().to_string();
    for (option, kind) in [("--pid", "pid"), ("--ipc", "ipc"), ("--uts", "uts"), ("--userns", "user")] {
        assert_eq!(host.run(&format!("{option} host"), &format!("readlink /proc/self/ns/{kind}")), own(kind));
    }
    assert_ne!(host.run("--cgroupns private", "readlink /proc/self/ns/cgroup"), own("cgroup"));
    // The processes of a container end with it, also in the namespace of the host.
    // The processes of other tests are visible there, so the number is unique.
    let seconds = 10_000_000 + std::process::id();
    host.run("--pid host --name orphans", &format!("sleep {seconds} & echo started"));
    assert_eq!(host.run("--pid host", &format!("ps | grep '[s]leep {seconds}'; true")), "");
    host.docker("rm -f donor closed").ok();
}

fn volumes(host: &Host) {
    host.docker("create --name data -v parts:/parts -v /anonymous busybox").ok();
    host.run("--volumes-from data", "mkdir /parts/one && echo 1 > /parts/one/file; echo 2 > /anonymous/file");
    assert_eq!(host.run("--volumes-from data:ro", "cat /parts/one/file /anonymous/file"), "1\n2");
    assert!(!host.run("--volumes-from data:ro", "touch /parts/new 2>&1; true").is_empty());
    assert!(host.refused("run --volumes-from nobody busybox true").contains("No such container: nobody"));
    let part = "--mount type=volume,source=parts,target=/part,volume-subpath=one";
    assert_eq!(host.run(part, "cat /part/file; ls /part"), "1\nfile");
    assert!(
        host.refused("run --mount type=volume,source=parts,target=/p,volume-subpath=two busybox true")
            .contains("cannot access path")
    );
    assert_eq!(host.run("--mount type=image,source=busybox,target=/image", "ls -d /image/bin/ls"), "/image/bin/ls");
    let part = "--mount type=image,source=busybox,target=/image,image-subpath=bin";
    assert_eq!(host.run(part, "ls -d /image/ls"), "/image/ls");
    host.docker("rm -v data").ok();
}

fn binds(host: &Host) {
    // Mounts of the machine, which the containers see through bind mounts.
    let mount = |args: &str| assert!(Run::of(Command::new("mount").args(args.split_whitespace())).code == 0, "mount {args}");
    let tree = host.path("tree");
    std::fs::create_dir_all(&tree).expect("a directory");
    mount(&format!("-t tmpfs tree {tree}"));
    mount(&format!("--make-shared {tree}"));
    for name in ["below", "late", "back"] {
        std::fs::create_dir(Path::new(&tree).join(name)).expect("a directory");
    }
    mount(&format!("-t tmpfs below {tree}/below"));
    std::fs::write(Path::new(&tree).join("below/file"), "below").expect("a file");

    assert_eq!(host.run(&format!("-v {tree}:/t"), "cat /t/below/file"), "below");
    let with = |options: &str| format!("--mount type=bind,source={tree},target=/t,{options}");
    assert_eq!(host.run(&with("bind-recursive=disabled"), "ls /t/below"), "");
    assert!(!host.run(&with("readonly"), "touch /t/below/new 2>&1; true").is_empty());
    assert_eq!(
        host.run(
            &with("readonly,bind-recursive=writable"),
            "touch /t/below/new 2>&1; touch /t/new 2>/dev/null; ls /t/new 2>/dev/null; true"
        ),
        ""
    );

    // The program itself may be in such a mount.
    let script = Path::new(&tree).join("script");
    std::fs::write(&script, "#!/bin/sh\necho works").expect("a file");
    std::fs::set_permissions(&script, Permissions::from_mode(0o755)).expect("an executable file");
    assert_eq!(host.docker(&format!("run --rm -v {tree}:/t:rslave busybox /t/script")).ok(), "works");

    for (name, options) in [("slave", ":rslave"), ("shared", ":rshared"), ("private", "")] {
        host.docker(&format!("run -d --name {name} --privileged -v {tree}:/t{options} busybox sleep 1000")).ok();
    }
    mount(&format!("-t tmpfs late {tree}/late"));
    std::fs::write(Path::new(&tree).join("late/file"), "late").expect("a file");
    for (name, seen) in [("slave", "file"), ("shared", "file"), ("private", "")] {
        assert_eq!(host.exec(name, "ls /t/late"), seen, "{name}");
    }
    host.exec("slave", "mount -t tmpfs x /t/back && touch /t/back/slave");
    host.exec("shared", "mount -t tmpfs x /t/back && touch /t/back/shared");
    assert!(Path::new(&tree).join("back/shared").exists() && !Path::new(&tree).join("back/slave").exists());
    host.docker("rm -f slave shared private").ok();
    assert_eq!(Run::of(Command::new("umount").args(["--recursive", &tree])).code, 0);

    std::fs::create_dir_all(host.path("plain")).expect("a directory");
    mount(&format!("-t tmpfs plain {}", host.path("plain")));
    mount(&format!("--make-private {}", host.path("plain")));
    let refused = host.refused(&format!("run -v {}:/p:rshared busybox true", host.path("plain")));
    assert!(refused.contains("but it is not a shared mount"), "{refused}");
    assert_eq!(Run::of(Command::new("umount").arg(host.path("plain"))).code, 0);
}

fn links(host: &Host) {
    host.docker("run -d --name db --expose 5432 -e USER=app busybox sleep 1000").ok();
    host.docker("run -d --name web --link db:store busybox sleep 1000").ok();
    assert_eq!(host.exec("web", "ping -c 1 store > /dev/null && echo $STORE_NAME $STORE_ENV_USER"), "/web/store app");
    let address = || host.docker("inspect db --format {{.NetworkSettings.IPAddress}}").ok();
    let variable = host.exec("web", "tr '\\0' '\\n' < /proc/1/environ | grep ^STORE_PORT=");
    assert_eq!(variable, format!("STORE_PORT=tcp://{}:5432", address()));
    assert_eq!(host.docker("inspect web --format {{.HostConfig.Links}}").ok(), "[/db:/web/store]");
    assert_eq!(host.docker("inspect web/store --format {{.Name}}").ok(), "/db");
    assert_eq!(host.docker("ps --no-trunc --filter name=^db$ --format {{.Names}}").ok(), "db,web/store");

    // The name resolves to the container's new address.
    host.docker("stop -t 0 db").ok();
    host.docker("run -d --name other busybox sleep 1000").ok();
    assert!(
        host.refused("run --name late --link db busybox true")
            .contains("Cannot link to a non running container: /db AS /late/db")
    );
    host.docker("start db").ok();
    assert_eq!(host.exec("web", "grep store /etc/hosts | cut -f 1"), address());

    assert!(host.refused("rm --link db").contains("cannot remove the default link name"));
    host.docker("rm --link web/store").ok();
    assert_eq!(host.exec("web", "grep store /etc/hosts; true"), "");
    assert!(host.refused("run --link nobody busybox true").contains("could not get container for nobody"));

    host.docker("network create front").ok();
    host.docker("network connect front db").ok();
    assert_eq!(host.run("--network front --link db:store", "ping -c 1 store > /dev/null && echo reached"), "reached");
    host.docker("rm -f db web other late").ok();
    host.docker("network rm front").ok();
}

fn runtime(host: &Host) {
    let touch = "touch /proc/sys/vm/swappiness 2>&1; true";
    assert!(host.run("", touch).contains("Read-only file system"));
    assert_eq!(host.run("--security-opt systempaths=unconfined", touch), "");
    // With cgroup v1, each hierarchy is a separate directory.
    let group = "cd /sys/fs/cgroup; [ -e cgroup.controllers ] || cd pids; mkdir inner 2>/dev/null && rmdir inner && echo writable; true";
    assert_eq!(host.run("", group), "");
    assert_eq!(host.run("--security-opt writable-cgroups=true", group), "writable");
    assert_eq!(host.run("--privileged --security-opt writable-cgroups=false", group), "");
    host.docker("create --name noted --annotation tier=front busybox true").ok();
    assert_eq!(host.docker("inspect noted --format {{.HostConfig.Annotations.tier}}").ok(), "front");
    assert_eq!(host.docker("ps --all --filter annotation=tier=front --format {{.Names}}").ok(), "noted");
    host.docker("rm noted").ok();
}

fn described_devices(host: &Host) {
    let (dir, state) = (host.bed.playground.place.run.join("cdi"), host.path("state"));
    std::fs::create_dir_all(&dir).expect("a directory");
    let file = format!(
        "cdiVersion: 0.6.0
kind: skep.test/thing
devices:
  - name: one
    containerEdits:
      deviceNodes: [{{path: /dev/thing, hostPath: /dev/zero, permissions: r}}]
      env: [THING=one]
      mounts: [{{hostPath: /proc/version, containerPath: /thing/version, options: [ro, bind]}}]
      hooks: [{{hookName: createRuntime, path: /bin/sh, args: [sh, -c, 'cat > {state}']}}]
"
    );
    std::fs::write(dir.join("thing.yaml"), file).expect("a file");
    let seen = host.run("--device skep.test/thing=one", "head -c 1 /dev/thing | wc -c; echo $THING; wc -l < /thing/version");
    assert_eq!(seen, "1\none\n1");
    assert!(std::fs::read_to_string(&state).expect("the hook has run").contains("\"bundle\""));
    let unknown = host.refused("run --device skep.test/thing=two busybox true");
    assert!(unknown.contains(host.bed.expected("unresolvable CDI devices skep.test/thing=two", "missing device")), "{unknown}");
    let no_gpu = host.refused("run --gpus all busybox true");
    assert!(
        no_gpu.contains(host.bed.expected("could not select device driver \"\" with capabilities: [[gpu]]", "missing device")),
        "{no_gpu}"
    );
    assert_eq!(host.docker("info --format {{.CDISpecDirs}}").ok(), format!("[{}]", dir.display()));
}

fn other_runtime(host: &Host) {
    assert!(
        host.refused("run --runtime nobody busybox true")
            .contains(host.bed.expected("unknown or invalid runtime name: nobody", "no suitable node"))
    );
    if runc().is_none() {
        // The rest of this test does not need it. `cargo xtask test` installs it.
        eprintln!("without runc, containers of other runtimes are not tested");
        return;
    }
    let rights = "grep -E '^(Cap|Seccomp:|NoNewPrivs)' /proc/self/status; mount | grep -c ' /proc'; echo $A $HOME; hostname";
    let options = "-e A=1 --hostname h --volumes-from donor";
    host.docker("create --name donor -v /data busybox").ok();
    assert_eq!(host.run(&format!("--runtime other {options}"), rights), host.run(options, rights));
    host.docker("run -d --name foreign --runtime other --memory 64m busybox sleep 1000").ok();
    assert_eq!(host.docker("inspect foreign --format {{.HostConfig.Runtime}}").ok(), "other");
    assert_eq!(host.limit("foreign", "memory/memory.limit_in_bytes", "memory.max"), (64 << 20).to_string());
    host.docker("stop -t 0 foreign").ok();
    assert_eq!(host.docker("inspect foreign --format {{.State.ExitCode}}").ok(), "137");
    assert_eq!(host.docker("run --rm --runtime other busybox nosuch").code, 127);
    host.docker("rm -v donor foreign").ok();
}
