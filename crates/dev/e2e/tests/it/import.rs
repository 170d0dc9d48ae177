//! `skep import docker` with a real dockerd on the same host.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::fs::XattrFlags;
use serde_json::{Value, json};
use skep_cli::client::{Client, DaemonAddress, ErrorStyle};
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait, web};
use skep_playground::lan::netns_path;
use skep_testkit::{images, program, skip};

/// Files that a simple copy would damage, because of their owners, modes, times, links, attributes, holes, types or names.
const ODD_FILES: &str = r#"
cd "$1" && chown 70:71 . && chmod 2750 .
mkdir -m 700 'a dir' && echo text > 'a dir/file' && chown 1234:5678 'a dir/file' && chmod 4711 'a dir/file'
ln 'a dir/file' "$(printf 'second\nname')"
ln -s /etc/passwd absolute && ln -s nowhere dangling && chown -h 5:6 dangling
mkfifo -m 600 pipe && mknod null c 1 3 && : > .hidden
truncate -s 64M sparse && echo end >> sparse
touch -d '2001-02-03 04:05:06.789' sparse 'a dir'
"#;

/// A dockerd in the network namespace of a test's host. All its processes end when it is dropped.
struct Docker {
    dir: tempfile::TempDir,
    child: Child,
}

/// Finds dockerd with its helper programs, and the directory with its unpacked libraries.
fn dockerd() -> Option<(PathBuf, PathBuf)> {
    if let Some(installed) = program("dockerd") {
        return Some((installed, PathBuf::new()));
    }
    let root = PathBuf::from(std::env::var_os("SKEP_DOCKERD")?);
    Some(root.join("usr/sbin/dockerd")).filter(|path| path.exists()).map(|path| (path, root))
}

impl Docker {
    fn start(bed: &Testbed) -> Option<Self> {
        let (dockerd, root) = dockerd()?;
        // On the disk of the test's hosts, so that files can be moved between them.
        let dir = tempfile::tempdir_in(skep_e2e::data_dir()).expect("a directory");
        let log = std::fs::File::create(dir.path().join("log")).expect("a log");
        std::fs::write(dir.path().join("daemon.json"), "{}").expect("a configuration");
        // The host's firewall and its bridge docker0 belong to Skep here.
        let script = "mount -t tmpfs tmpfs /run && exec \"$1\" --host \"unix://$2/docker.sock\" --data-root \"$2/data\" \
                      --config-file \"$2/daemon.json\" --cgroup-parent \"$3\" --iptables=false --ip6tables=false --ip-masq=false \
                      --bridge=none";
        let namespace = netns_path(&bed.playground.place, "manager");
        let path = std::env::var("PATH").unwrap_or_default();
        let path = format!("{0}/usr/sbin:{0}/usr/bin:{path}:/usr/sbin:/sbin", root.display());
        let libraries = format!("{0}/usr/lib/x86_64-linux-gnu:{0}/lib/x86_64-linux-gnu", root.display());
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", namespace.display()));
        command.args(["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", script, "sh"]);
        command.arg(dockerd).arg(dir.path()).arg(format!("/skep-{}-manager/docker", bed.playground.place.name));
        command.env("PATH", path).env("LD_LIBRARY_PATH", libraries);
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a log")).stderr(log);
        let docker = Self { child: command.spawn().expect("dockerd runs"), dir };
        wait("dockerd to answer", || {
            let run = docker.run(&["version"]);
            that(run.code == 0, format!("{}{}", run.err, docker.log()))
        });
        Some(docker)
    }

    fn host(&self) -> String {
        format!("unix://{}", self.dir.path().join("docker.sock").display())
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    fn run(&self, args: &[&str]) -> Run {
        Run::of(Command::new("docker").env("DOCKER_HOST", self.host()).args(args))
    }

    /// Runs a command line, split at spaces.
    fn line(&self, line: &str) -> String {
        self.run(&line.split_whitespace().collect::<Vec<_>>()).ok()
    }

    fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Docker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            eprintln!("--- log of dockerd:\n{}", &log[log.floor_char_boundary(log.len().saturating_sub(4000))..]);
        }
        self.kill();
    }
}

/// Creates a container as Compose does, whose requests contain empty values instead of Docker's defaults.
fn create_like_compose(docker: &Docker) {
    let body = json!({
        "Image": "busybox:imported", "Cmd": ["true"], "Labels": {"com.docker.compose.project": "shop"},
        "HostConfig": {
            "NetworkMode": "app", "RestartPolicy": {"Name": ""}, "LogConfig": {"Type": "", "Config": null}, "Privileged": true,
            "IpcMode": "", "PidMode": "", "UTSMode": "", "CgroupnsMode": "", "Binds": [], "PidsLimit": -1, "Ulimits": null,
            "SecurityOpt": ["no-new-privileges:true"], "Devices": [{"PathOnHost": "/dev/null", "PathInContainer": "", "CgroupPermissions": ""}],
            "Mounts": [{"Type": "volume", "Target": "/cache/"}, {"Type": "tmpfs", "Target": "/tmp"}],
        },
        "NetworkingConfig": {"EndpointsConfig": {"app": {"Aliases": ["task"]}}},
    });
    let client = Client::new(DaemonAddress::Unix(docker.dir.path().join("docker.sock")), Vec::new(), ErrorStyle::Docker);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let created = runtime.block_on(client.call("POST", "/v1.41/containers/create?name=shop-task-1", Some(&body)));
    assert!(created.is_ok(), "{created:?}");
}

/// Returns the file of a volume without a name, which is mounted at `/mounted` in the container `web`.
fn mounted(bed: &Testbed) -> PathBuf {
    let mounts = bed.docker("manager", &["inspect", "--format", "{{json .Mounts}}", "web"]).ok();
    let mounts: Value = serde_json::from_str(&mounts).expect("JSON");
    let volume = mounts.as_array().into_iter().flatten().find(|mount| mount["Destination"] == "/mounted");
    Path::new(volume.and_then(|volume| volume["Source"].as_str()).expect("a volume")).join("file")
}

/// Creates an image, a network, a volume, three containers, and settings that Skep does not support.
fn fill(docker: &Docker, archive: &Path) {
    docker.line(&format!("load -qi {}", archive.display()));
    docker.line("network create --subnet 10.77.0.0/24 --gateway 10.77.0.1 --label a=b app");
    docker.line("network create --subnet 10.78.0.0/24 automatic-gateway");
    docker.line("volume create --label kept=yes data");
    let data = docker.line("volume inspect --format {{.Mountpoint}} data");
    let _ = Run::of(Command::new("bash").args(["-ec", ODD_FILES, "bash", &data])).ok();
    let attributes = XattrFlags::empty();
    rustix::fs::setxattr(Path::new(&data).join(".hidden"), "user.note", b"kept", attributes).expect("an attribute");
    let server = "mkdir /new; echo layer > /new/file; ln /new/file /new/link; rm /etc/passwd; echo kept > /mounted/file; touch /ready; \
                  while true; do cat /new/file | nc -l -p 80; done";
    let options = "run -d --name web --network app --ip 10.77.0.9 --network-alias www -p 8080:80 -v data:/data -v /anonymous --mount type=volume,dst=/mounted \
                   --restart unless-stopped --memory 64m -e A=1 busybox:imported sh -c";
    let _ = docker.run(&[&options.split_whitespace().collect::<Vec<_>>()[..], &[server]].concat()).ok();
    docker
        .line("create --name job --network none --label c=d --log-driver logentries --log-opt logentries-token=x busybox:imported true");
    create_like_compose(docker);
    wait("the server's files", || that(docker.line("diff web").contains("/ready"), docker.log()));
}

/// Runs `import docker --replace` in the network namespace of the host, with a stand-in for systemd.
fn replace(bed: &Testbed, docker: &Docker) -> Run {
    use std::os::unix::fs::PermissionsExt;
    let bin = docker.dir.path().join("bin");
    std::fs::create_dir(&bin).expect("a directory");
    let systemctl = format!(
        "#!/bin/sh\ncase $* in\n'stop docker.socket docker') kill -KILL {} ;;\n'disable docker.socket docker') ;;\n*) exit 1\nesac\n",
        docker.child.id()
    );
    std::fs::write(bin.join("systemctl"), systemctl).expect("written");
    std::fs::set_permissions(bin.join("systemctl"), PermissionsExt::from_mode(0o755)).expect("a program");
    let client = bed.skep_command("manager", &["import", "docker", "--from", &docker.host(), "--yes", "--replace"]);
    let mut inside = Command::new("nsenter");
    inside.arg(format!("--net={}", netns_path(&bed.playground.place, "manager").display()));
    inside.arg(client.get_program()).args(client.get_args());
    inside.envs(client.get_envs().filter_map(|(name, value)| Some((name, value?))));
    inside.env("PATH", format!("{}:{}:/usr/sbin:/sbin", bin.display(), std::env::var("PATH").unwrap_or_default()));
    Run::of(&mut inside)
}

/// Loads an image into Docker and fills it.
fn fill_all(bed: &Testbed, docker: &Docker) {
    let archive = bed.scratch().join("image.tar");
    let image = images::busybox().expect("busybox").env("IMPORTED", "yes");
    std::fs::write(&archive, images::archive(&image, "busybox:imported")).expect("written");
    fill(docker, &archive);
}

/// Parts of the plan that are the same whether Docker runs or not.
const PLAN: [&str; 4] =
    ["2 networks: app, automatic-gateway", "4 volumes: ", "3 containers: ", "log driver logentries is not supported"];
/// Prints the ID of the image.
const IMAGE: &str = "image inspect --format {{.Id}} busybox:imported";

#[test]
fn stopped_docker_is_migrated_and_its_volumes_are_moved() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let Some(mut docker) = Docker::start(&bed) else { return skip("needs dockerd") };
    fill_all(&bed, &docker);
    let image = docker.line(IMAGE);
    let root = docker.dir.path().join("data").display().to_string();
    let import = |from: &str, args: &[&str]| bed.skep("manager", &[&["import", "docker", "--from", from], args].concat());
    import(&docker.host(), &["--yes", "--move"]).fails("must not run");
    import(&root, &["--plan"]).fails("a running Docker uses");
    docker.kill();

    // The kernel ends Docker's processes after the one that was killed.
    let plan = wait("Docker's data to be free", || {
        let run = import(&root, &["--plan", "--move"]);
        that(run.code == 0, &run.err).map(|()| run.out)
    });
    for line in PLAN.iter().chain(&["so that Docker lacks them", "data"]) {
        assert!(plan.contains(line), "{line}: {plan}");
    }
    let original = docker.dir.path().join("data/volumes/data/_data");
    let file = std::fs::metadata(original.join("sparse")).expect("a file").ino();
    let done = import(&root, &["--yes", "--move"]).ok();
    assert!(done.contains("mv --no-target-directory") && !original.exists(), "{done}");
    let skep = |line: &str| bed.d("manager", line).ok();
    assert_eq!(skep(IMAGE), image);
    let volume = PathBuf::from(skep("volume inspect --format {{.Mountpoint}} data"));
    assert_eq!(std::fs::metadata(volume.join("sparse")).expect("moved").ino(), file);
    assert_eq!(skep("volume inspect --format {{.Labels.kept}} data"), "yes");
    assert!(skep("diff web").contains("D /etc/passwd"));
    assert_eq!(std::fs::read_to_string(mounted(&bed)).expect("moved"), "kept\n");
    let again = import(&root, &["--yes"]);
    assert!(again.code == 0 && again.out.contains("Nothing to copy"), "{again:?}");
    // Docker's bridges still have the addresses of the new ones.
    let commands = done.lines().map(str::trim).filter(|line| line.starts_with("ip link delete"));
    for command in commands {
        let inside = format!("--net={}", netns_path(&bed.playground.place, "manager").display());
        let _ = Run::of(Command::new("nsenter").arg(inside).args(command.split(' '))).ok();
    }
    skep("start web");
    wait("the server on port 8080", || {
        let answer = web::exchange(&bed.address("manager"), 8080, b"", |text| text.ends_with('\n'))?;
        that(answer == "layer\n", answer)
    });
}

#[test]
fn docker_builds_for_a_swarm_and_sends_only_new_layers() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let Some(docker) = Docker::start(&bed) else { return skip("needs dockerd") };
    bed.form_with_defaults(1);
    let (dir, from) = (bed.scratch().join("shop"), docker.host());
    std::fs::create_dir_all(&dir).expect("a directory");
    let busybox = images::busybox().expect("busybox");
    std::fs::write(bed.scratch().join("base.tar"), images::archive(&busybox, "base:1")).expect("written");
    docker.line(&format!("load -qi {}", bed.scratch().join("base.tar").display()));
    let service = "services: {web: {scale: 0, build: {context: ., dockerfile_inline: \"FROM base:1\\nCOPY page /\"}}}";
    std::fs::write(dir.join("compose.yaml"), service).expect("written");
    std::fs::write(dir.join("page"), "from Docker").expect("written");
    let mut up = bed.skep_command("manager", &["up", "--build-here", "--from", &from]);
    let output = Run::of(up.current_dir(&dir).env("DOCKER_BUILDKIT", "0")).ok();
    assert!(output.contains(": 1 of 2 layers, "), "{output}");
    let id = "image inspect --format {{.RootFS.Layers}} shop-web";
    assert_eq!(bed.d("manager", id).ok(), docker.line(id));
    assert_eq!(bed.d("manager", "run --rm --network none shop-web cat /page").ok(), "from Docker");
    let base = bed.skep("manager", &["image", "send", "--from", &from, "base:1"]).ok();
    assert!(base.contains("already has base:1") || base.contains(": 0 of 1 layers"), "{base}");
}

#[test]
fn docker_is_migrated_and_replaced() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let Some(docker) = Docker::start(&bed) else { return skip("needs dockerd") };
    fill_all(&bed, &docker);
    let import = |args: &[&str]| bed.skep("manager", &[&["import", "docker", "--from", &docker.host()], args].concat());
    let skep = |line: &str| bed.d("manager", line).ok();

    let plan = import(&["--plan"]).ok();
    for line in PLAN.iter().chain(&["volume data: web"]) {
        assert!(plan.contains(line), "{line}: {plan}");
    }
    assert_eq!(skep("ps -aq"), "", "--plan has created containers");
    let own = bed.skep(
        "manager",
        &["import", "docker", "--from", &format!("unix://{}", bed.host("manager").socket(&bed.playground.place).display())],
    );
    own.fails("is the socket of Skep");

    let done = import(&["--yes"]).ok();
    assert!(done.contains("skep start web") && done.contains("ip link delete br-"), "{done}");
    assert_eq!(skep(IMAGE), docker.line(IMAGE));
    assert!(skep("diff web").contains("D /etc/passwd"));
    assert_eq!(std::fs::read_to_string(mounted(&bed)).expect("copied"), "kept\n");
    assert_eq!(skep("inspect --format {{.State.Status}} web"), "created");
    let copy = PathBuf::from(skep("volume inspect --format {{.Mountpoint}} data"));
    let sparse = std::fs::metadata(copy.join("sparse")).expect("copied");
    assert_eq!((sparse.mtime(), sparse.mtime_nsec(), sparse.blocks() < 1000), (981_173_106, 789_000_000, true));
    assert_eq!(std::fs::metadata(copy.join("second\nname")).expect("copied").nlink(), 2);

    let again = import(&["--yes"]);
    assert!(again.code == 0 && again.out.contains("Nothing to copy"), "{again:?}");
    std::fs::write(copy.join(".hidden"), "changed").expect("written");
    let different = import(&["--yes"]);
    let text = "volume data: /.hidden has size 0 in Docker, 7 in Skep";
    assert!(different.code == 1 && different.out.contains(text), "{different:?}");

    let answers = || {
        wait("the server on port 8080", || {
            let answer = web::exchange(&bed.address("manager"), 8080, b"", |text| text.ends_with('\n'))?;
            that(answer == "layer\n", answer)
        });
    };
    // The new network has the same addresses, and Docker's container can still be reached.
    answers();
    import(&["--yes", "--replace"]).fails("objects in Skep differ");
    std::fs::write(copy.join(".hidden"), "").expect("written");
    let replaced = replace(&bed, &docker);
    assert!(replaced.code == 0 && replaced.err.contains("Stopped Docker"), "{replaced:?}");
    assert!(docker.run(&["version"]).code != 0, "Docker runs");
    answers();
    assert_eq!(skep("inspect --format {{.State.Status}} web"), "running");
    assert_eq!(skep("inspect --format {{.NetworkSettings.Networks.app.IPAddress}} web"), "10.77.0.9");
}
