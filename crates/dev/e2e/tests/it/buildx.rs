//! Builds with Docker's own clients: `docker build`, `docker buildx bake` and `docker compose up --build`.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use skep_e2e::client::unpacked;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, missing, that, wait};
use skep_testkit::{images, program, skip};

mod emulation;
mod outside;
mod records;
mod remote;
mod tutorial;

/// Docker's client and its plugins from one Debian release.
struct Stock<'a> {
    bed: &'a Testbed,
    programs: PathBuf,
    config: PathBuf,
}

impl<'a> Stock<'a> {
    /// Returns the clients that `cargo xtask test` has unpacked and that run on this machine, newest first.
    fn all(bed: &'a Testbed) -> Vec<Self> {
        let client = |(release, programs): (&str, PathBuf)| {
            // Only the plugins are shared with other tests, never the configuration.
            let config = bed.playground.place.data.join(format!("docker-{release}"));
            std::fs::create_dir_all(&config).expect("a directory for the configuration");
            symlink(programs.join("libexec/docker/cli-plugins"), config.join("cli-plugins")).expect("a link to the plugins");
            Self { bed, programs, config }
        };
        unpacked().into_iter().map(client).collect()
    }

    /// Returns a command that runs in a directory.
    fn command(&self, directory: &Path, args: &[&str]) -> Command {
        let place = &self.bed.playground.place;
        let mut command = Command::new(self.programs.join("bin/docker"));
        command.args(args).current_dir(directory).env_clear();
        command.env("PATH", format!("{}:/usr/bin:/bin", self.programs.join("bin").display()));
        command.env("HOME", &self.config).env("DOCKER_CONFIG", &self.config);
        command.env("DOCKER_HOST", format!("unix://{}", self.bed.host("manager").socket(place).display()));
        // Progress as text, also in the summary of `bake`.
        command.env("BUILDKIT_PROGRESS", "plain");
        command
    }

    /// Runs a command whose arguments are separated by spaces.
    fn run(&self, directory: &Path, line: &str) -> Run {
        Run::of(&mut self.command(directory, &line.split_whitespace().collect::<Vec<_>>()))
    }

    /// Returns the output of a program in an image.
    fn output(&self, image: &str, program: &[&str]) -> String {
        Run::of(&mut self.command(Path::new("/"), &[&["run", "--rm", image], program].concat())).ok()
    }
}

/// Writes files into a directory for a context. Their times are equal, as in an unpacked archive.
fn context(bed: &Testbed, name: &str, files: &[(&str, &str)]) -> PathBuf {
    let root = bed.playground.place.data.join("contexts").join(name);
    for (path, text) in files {
        let path = root.join(path);
        std::fs::create_dir_all(path.parent().expect("a file in the context")).expect("a directory");
        let mut file = std::fs::File::create(&path).expect("a new file");
        file.write_all(text.as_bytes()).expect("space on the disk");
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000)).expect("a time");
    }
    root
}

/// A process that is killed when this value is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn docker_build_bake_and_compose_build_images() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some((busybox, ssh_add)) = images::busybox().zip(program("ssh-add")) else {
        return skip("needs busybox-static and openssh-client");
    };
    let bed = Testbed::bare(1, &[]);
    let clients = Stock::all(&bed);
    if clients.is_empty() {
        return skip("needs the clients that `cargo xtask test` unpacks");
    }
    bed.load(images::archive(&images::with_program(busybox, &ssh_add), "base:1"));
    for client in &clients {
        images_have_the_right_files(client);
        sources_may_share_a_link(client);
        steps_use_secrets_and_ssh_agents(client);
        results_are_written_to_the_client(client);
        errors_name_the_line(client);
        questions_need_no_build(client);
        targets_share_contexts_and_results(client);
        remote::sources(client);
        compose_builds_its_services(client);
    }
    cancelled_builds_end(&clients[0]);
    records::history_has_the_latest_builds(&clients[0]);
    the_cache_is_listed_and_pruned(&clients[0]);
}

/// Returns the steps of a build that were not in the cache.
fn ran(progress: &str) -> BTreeSet<&str> {
    let is_cached = |number: &str| progress.lines().any(|line| line.strip_prefix(number) == Some(" CACHED"));
    let steps = progress.lines().filter_map(|line| line.split_once(' '));
    let steps = steps.filter(|(_, name)| name.starts_with('[') && (name.contains("] RUN ") || name.contains("] COPY ")));
    steps.filter(|(number, _)| !is_cached(number)).map(|(_, name)| name).collect()
}

/// Copies two directories that are behind the same links.
fn sources_may_share_a_link(client: &Stock) {
    let dockerfile = "FROM base:1\nCOPY sub/a /a\nCOPY sub/b /b\n";
    let here =
        context(client.bed, "linked", &[("Dockerfile", dockerfile), ("other/sub/a/file", "a"), ("other/sub/b/file", "b")]);
    if !here.join("sub").exists() {
        symlink("other", here.join("between")).expect("a link");
        symlink("between/sub", here.join("sub")).expect("a link");
    }
    client.run(&here, "build -t linked .").ok();
    assert_eq!(client.output("linked", &["cat", "/a/file", "/b/file"]), "ab");
}

/// Builds images with arguments, labels, stages and the cache.
fn images_have_the_right_files(client: &Stock) {
    let dockerfile = "\
# syntax=docker/dockerfile:1
FROM base:1 AS make
ARG WHO=world
COPY text greeting/
RUN echo $WHO >> /greeting/text && echo made > /made
FROM base:1
COPY --from=make /greeting /greeting
CMD cat /greeting/text
";
    let files = [("Dockerfile", dockerfile), ("text", "hello\n"), ("ignored", "x"), (".dockerignore", "ignored\n")];
    let here = context(client.bed, "one/app", &files);
    let built = client.run(&here, "build -t app:1 -t app:latest --build-arg WHO=you --label stage=test .");
    assert!(built.err.contains("[make 3/3] RUN echo you"), "{}", built.err);
    built.ok();
    assert_eq!(client.output("app:1", &[]), "hello\nyou");
    let label = "inspect --format {{.Config.Labels.stage}} app";
    assert_eq!(client.run(&here, label).ok(), "test");
    let again = client.run(&here, "build -q --iidfile id --build-arg WHO=you --label stage=test .").ok();
    assert_eq!(again, client.run(&here, "images -q --no-trunc app:1").ok());
    assert_eq!(std::fs::read_to_string(here.join("id")).expect("written by the client"), again);
    assert!(ran(&client.run(&here, "build --build-arg WHO=you .").err).is_empty());
    let again = client.run(&here, "build --build-arg WHO=you --no-cache-filter make .").err;
    assert_eq!(ran(&again).into_iter().map(|step| &step[..7]).collect::<Vec<_>>(), ["[make 2", "[make 3"], "{again}");

    // A file of another directory must not be reused, even if its name, size and time are equal.
    let files = [("Dockerfile", dockerfile), ("text", "HELLO\n")];
    let there = context(client.bed, "two/app", &files);
    client.run(&there, "build -t app:2 --build-arg WHO=you .").ok();
    assert_eq!(client.output("app:2", &[]), "HELLO\nyou");

    // The frontend of Dockerfiles is built in.
    client.run(&here, "build --build-arg BUILDKIT_SYNTAX=docker/dockerfile:1 --build-arg WHO=you .").ok();

    // The Dockerfile and the context may come from standard input.
    let mut command = client.command(&here, &["build", "-q", "-t", "app:3", "-f", "-", "."]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("started");
    child.stdin.take().expect("a pipe").write_all(b"FROM base:1\nCOPY text /\n").expect("taken");
    assert!(child.wait().expect("ended").success());
    assert_eq!(client.output("app:3", &["cat", "/text"]), "hello");
}

fn steps_use_secrets_and_ssh_agents(client: &Stock) {
    let dockerfile = "\
FROM base:1
RUN --mount=type=secret,id=token cp /run/secrets/token /seen
RUN --mount=type=secret,id=none ls /run/secrets/none 2>&1 | grep -q 'No such file'
RUN --mount=type=ssh ssh-add -l > /keys
";
    let here = context(client.bed, "secrets", &[("Dockerfile", dockerfile), ("key", "opensesame")]);
    let socket = here.join("agent");
    // Left by the previous client.
    let _ = std::fs::remove_file(&socket);
    let agent = Command::new("ssh-agent").arg("-D").arg("-a").arg(&socket).stdout(Stdio::null()).spawn().expect("an agent");
    let _agent = Process(agent);
    wait("the agent", || UnixStream::connect(&socket).map(drop).map_err(|e| e.to_string()));
    let key = here.join("id");
    if !key.exists() {
        let mut generate = Command::new("ssh-keygen");
        Run::of(generate.args(["-q", "-t", "ed25519", "-N", "", "-C", "a key for the test", "-f"]).arg(&key)).ok();
    }
    Run::of(Command::new("ssh-add").arg(&key).env("SSH_AUTH_SOCK", &socket)).ok();
    let line = format!("build -t secret:1 --secret id=token,src=key --ssh default={} .", socket.display());
    client.run(&here, &line).ok();
    assert_eq!(client.output("secret:1", &["cat", "/seen"]), "opensesame");
    assert!(client.output("secret:1", &["cat", "/keys"]).contains("a key for the test"));
}

fn results_are_written_to_the_client(client: &Stock) {
    let dockerfile = "FROM base:1 AS make\nRUN mkdir /out && echo result > /out/file && ln -s file /out/link\nFROM scratch\nCOPY --from=make /out /\n";
    let here = context(client.bed, "output", &[("Dockerfile", dockerfile)]);
    client.run(&here, "build -o out .").ok();
    assert_eq!(std::fs::read_to_string(here.join("out/link")).expect("a link to the file"), "result\n");
    client.run(&here, "build -o type=tar,dest=out.tar .").ok();
    let listed = Run::of(Command::new("tar").arg("-tf").arg(here.join("out.tar"))).ok();
    assert_eq!(listed.lines().collect::<Vec<_>>(), ["file", "link"]);
    client.run(&here, "build -t both:1 -o type=image -o type=local,dest=both -o type=tar,dest=both.tar .").ok();
    assert!(here.join("both/file").exists() && here.join("both.tar").exists());
    assert_eq!(client.run(&here, "images -q both:1").ok().lines().count(), 1);
    // Options that only other image stores apply are warnings.
    let built = client.run(&here, "build -o type=image,compression=zstd,oci-mediatypes=true,unpack=false .");
    assert!(built.code == 0 && built.err.contains("compression=zstd has no effect"), "{}", built.err);
}

fn errors_name_the_line(client: &Stock) {
    let failing = "FROM base:1\n\nRUN echo before && exit 7\n";
    let files = [("Dockerfile", failing), ("unknown", "FROM base:1\nBOGUS x\n"), ("warns", "FROM base:1 as Made\nRUN true\n")];
    let here = context(client.bed, "errors", &files);
    let failed = client.run(&here, "build .");
    assert_ne!(failed.code, 0);
    for text in
        ["process \"/bin/sh -c echo before && exit 7\" did not complete successfully: exit code: 7", ">>> RUN echo before"]
    {
        assert!(failed.err.contains(text), "{text}\n{}", failed.err);
    }
    let unknown = client.run(&here, "build -f unknown .");
    assert!(unknown.code != 0 && unknown.err.contains("unknown instruction: BOGUS"), "{}", unknown.err);
    assert!(unknown.err.contains(">>> BOGUS x"), "{}", unknown.err);
    let missing = client.run(&here, "build -f nothing .");
    assert!(missing.code != 0 && missing.err.contains("nothing: no such file or directory"), "{}", missing.err);
    // A stage that does not exist counts as an image.
    context(client.bed, "errors", &[("stage", "FROM base:1\nCOPY --from=127.0.0.1:1/none a b\n")]);
    client
        .run(&here, "build -f stage .")
        .fails("127.0.0.1:1/none: failed to resolve source metadata for 127.0.0.1:1/none:latest");
    let mut classic = client.command(&here, &["build", "-f", "stage", "."]);
    Run::of(classic.env("DOCKER_BUILDKIT", "0")).fails("invalid from flag value 127.0.0.1:1/none: ");
    // Old releases of buildx have no checks.
    if client.run(&here, "build --help").out.contains("--check") {
        let checked = client.run(&here, "build --check -f warns .");
        assert!(checked.code != 0 && checked.out.contains("FromAsCasing"), "{}{}", checked.out, checked.err);
    }
}

/// Requests the outline, the targets and the findings of a Dockerfile.
fn questions_need_no_build(client: &Stock) {
    let dockerfile = "\
# VERSION to install
ARG VERSION=1
FROM base:1 as first
ARG VERSION
# result The program
FROM 127.0.0.1:1/image AS result
COPY --from=first /bin/busybox /busybox-$VERSION
RUN --mount=type=secret,id=token true
FROM scratch AS unused
COPY $NONE /
";
    let here = context(client.bed, "questions", &[("Dockerfile", dockerfile)]);
    // Old releases of buildx have another flag, which is experimental.
    if !client.run(&here, "build --help").out.contains("--call") {
        return;
    }
    let outline = client.run(&here, "build --call=outline --target result --build-arg VERSION=2 .").ok();
    for line in ["TARGET:      result", "DESCRIPTION: The program", "VERSION     2", "token"] {
        assert!(outline.lines().any(|l| l.trim_end() == line || l.starts_with(&format!("{line} "))), "{line}\n{outline}");
    }
    let targets = client.run(&here, "build --call=targets .").ok();
    assert!(targets.contains("result           The program") && targets.contains("unused (default)"), "{targets}");
    let json = client.run(&here, "build --call=targets,format=json .").ok();
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!((&json["targets"][0]["base"], &json["targets"][2]["default"]), (&"base:1".into(), &true.into()));
    let questions = client.run(&here, "build --call=subrequests.describe .").ok();
    assert!(questions.contains("outline") && questions.contains("lint"), "{questions}");
    // The check includes stages that the target does not need, and works without their images.
    let checked = client.run(&here, "build --check .");
    assert!(checked.code != 0 && checked.out.contains("FromAsCasing"), "{}{}", checked.out, checked.err);
    assert!(checked.out.contains("undefined variable '$NONE'"), "{}{}", checked.out, checked.err);
}

fn targets_share_contexts_and_results(client: &Stock) {
    let bake = r#"
group "default" {
  targets = ["app", "tool"]
}
target "lib" {
  dockerfile = "lib.Dockerfile"
}
target "app" {
  dockerfile = "app.Dockerfile"
  contexts = { lib = "target:lib" }
  tags = ["bake:app"]
}
target "tool" {
  dockerfile = "tool.Dockerfile"
  contexts = { lib = "target:lib" }
  tags = ["bake:tool"]
}
"#;
    let files = [
        ("docker-bake.hcl", bake),
        ("text", "shared"),
        ("lib.Dockerfile", "FROM base:1\nENV PART=lib\nCOPY text /part\n"),
        ("app.Dockerfile", "FROM lib\nCOPY text /app\n"),
        ("tool.Dockerfile", "FROM base:1\nCOPY --from=lib /part /tool\nCOPY text /text\n"),
    ];
    let here = context(client.bed, "bake", &files);
    client.run(&here, "buildx bake").ok();
    assert_eq!(client.output("bake:app", &["sh", "-c", "cat /part /app; echo $PART"]), "sharedsharedlib");
    assert_eq!(client.output("bake:tool", &["cat", "/tool", "/text"]), "sharedshared");
    // Old releases of buildx have no checks.
    if client.run(&here, "buildx bake --help").out.contains("--check") {
        context(client.bed, "bake", &[("app.Dockerfile", "FROM lib\nCOPY text /$PART\n")]);
        client.run(&here, "buildx bake --check").ok();
        context(client.bed, "bake", &[("app.Dockerfile", "FROM lib as app\n")]);
        let checked = client.run(&here, "buildx bake --check app");
        assert!(checked.code != 0 && checked.out.contains("FromAsCasing"), "{checked:?}");
    }
}

fn compose_builds_its_services(client: &Stock) {
    let compose = "\
services:
  first:
    build: { context: ., args: { NAME: first } }
    image: compose:first
  second:
    build: { context: ., args: { NAME: second } }
    image: compose:second
";
    let dockerfile = "FROM base:1\nARG NAME\nCOPY text /text\nENV NAME=$NAME\nCMD echo $NAME: $(cat /text)\n";
    let here = context(client.bed, "compose", &[("compose.yaml", compose), ("Dockerfile", dockerfile), ("text", "ready")]);
    let up = client.run(&here, "compose up --build");
    assert!(up.out.contains("first: ready") && up.out.contains("second: ready"), "{}\n{}", up.out, up.err);
    client.run(&here, "compose down").ok();
}

/// True if a process of this machine has the command line.
fn is_running(command_line: &[u8]) -> bool {
    let processes = std::fs::read_dir("/proc").expect("mounted").flatten();
    processes.into_iter().any(|p| std::fs::read(p.path().join("cmdline")).is_ok_and(|line| line == command_line))
}

fn cancelled_builds_end(client: &Stock) {
    let here = context(client.bed, "cancel", &[("Dockerfile", "FROM base:1\nRUN echo begun && sleep 98765\n")]);
    let mut child = Process(client.command(&here, &["build", "."]).stderr(Stdio::piped()).spawn().expect("started"));
    let mut progress = child.0.stderr.take().expect("a pipe");
    let mut seen = Vec::new();
    while !String::from_utf8_lossy(&seen).contains("begun\n") {
        let mut bytes = [0; 4096];
        let count = progress.read(&mut bytes).expect("output of the client");
        assert_ne!(count, 0, "{}", String::from_utf8_lossy(&seen));
        seen.extend_from_slice(&bytes[..count]);
    }
    // The output may arrive before the shell has started the next program.
    wait("the step to go on", || that(is_running(b"sleep\x0098765\0"), "sleep does not run"));
    records::latest_build_is(client, "running");
    let id = rustix::process::Pid::from_child(&child.0);
    rustix::process::kill_process(id, rustix::process::Signal::INT).expect("the client runs");
    wait("the step to end", || that(!is_running(b"sleep\x0098765\0"), "sleep runs"));
    assert!(!child.0.wait().expect("ended").success());
    records::latest_build_is(client, "canceled");
}

fn the_cache_is_listed_and_pruned(client: &Stock) {
    let root = Path::new("/");
    let used = client.run(root, "buildx du").ok();
    assert!(used.contains("Reclaimable:"), "{used}");
    assert_ne!(client.run(root, "buildx du --verbose").ok().matches("Description:").count(), 0);
    let count = || client.run(root, "buildx du --verbose").ok().matches("Description:").count();
    let all = count();
    // Old releases do not have these limits.
    if client.run(root, "buildx prune --help").out.contains("--max-used-space") {
        client.run(root, "buildx prune -af --max-used-space 100GB --min-free-space 1MB").ok();
    }
    assert_eq!(count(), all);
    let pruned = client.run(root, "builder prune -af").ok();
    assert!(pruned.contains("Total:"), "{pruned}");
    assert_eq!(client.run(root, "buildx du --verbose").ok().matches("Description:").count(), 0);
}
