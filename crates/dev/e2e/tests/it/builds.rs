//! `docker build` without BuildKit, and `skep build`, on one host: all instructions, the cache, mistakes, and builds that are
//! interrupted.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::images::{archive, busybox};

mod by_skep;
mod classic;
mod contexts;
mod typical;

/// Files for builds.
struct Project<'a> {
    bed: &'a Testbed,
    dir: PathBuf,
}

impl<'a> Project<'a> {
    fn new(bed: &'a Testbed, name: &str, files: &[(&str, &str)]) -> Self {
        let project = Self { bed, dir: bed.scratch().join(name) };
        files.iter().for_each(|(path, text)| project.write(path, text));
        project
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.dir.join(path);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        std::fs::write(&path, text).unwrap_or_else(|e| panic!("write {}: {e}", path.display()));
    }

    /// Returns the command for a build. `args` are separated by spaces.
    fn command(&self, dockerfile: &str, args: &str) -> Command {
        self.write("Dockerfile", dockerfile);
        let mut command = self.bed.command("manager", &["build"]);
        command.env("DOCKER_BUILDKIT", "0").args(args.split_whitespace()).arg(&self.dir);
        command
    }

    fn build(&self, dockerfile: &str, args: &str) -> Run {
        Run::of(&mut self.command(dockerfile, args))
    }

    /// Returns the instructions with files that a build ran because the cache did not have their results.
    fn ran(&self, dockerfile: &str, args: &str) -> Vec<String> {
        let out = self.build(dockerfile, args).ok();
        let mut ran: Vec<&str> = Vec::new();
        for line in out.lines() {
            if let Some((_, step)) = line.strip_prefix("Step ").and_then(|line| line.split_once(" : ")) {
                ran.push(step.split(' ').next().unwrap_or_default());
            } else if let Some(triggers) =
                line.strip_prefix("# Executing ").and_then(|rest| rest.split(' ').next()?.parse().ok())
            {
                // The instructions of a base image are counted, but not shown.
                ran.extend(std::iter::repeat_n("ONBUILD", triggers));
            } else if line == " ---> Using cache" {
                ran.pop();
            }
        }
        ran.retain(|verb| ["ADD", "COPY", "RUN", "WORKDIR", "ONBUILD"].contains(verb));
        ran.into_iter().map(str::to_owned).collect()
    }
}

/// Serves a text under every path.
fn serve(address: Ipv4Addr, text: &'static str) -> u16 {
    let listener = TcpListener::bind((address, 0)).expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    // The thread ends with the process.
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let _ = client.read(&mut [0; 4 << 10]);
            let _ = write!(client, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{text}", text.len());
        }
    });
    port
}

/// Dockerfile with all instructions.
const ALL: &str = r#"# syntax=docker/dockerfile:1
ARG TAG=none
FROM busybox:$TAG AS tools
ARG MADE=default
RUN <<EOF
mkdir /tools
echo "made by $MADE" > /tools/made
ln -s made /tools/link
EOF
RUN <<EOF
#!/bin/awk -f
BEGIN { print "awk" > "/tools/script" }
EOF

FROM tools AS unused
RUN echo tested

FROM busybox AS app
MAINTAINER Ann <ann@example.com>
LABEL purpose="a test"
ENV GREETING=hello AT=/srv/app
WORKDIR $AT
COPY --from=tools /tools/ /tools/
COPY --chown=www-data:33 --chmod=640 src ./
COPY --exclude=*.md docs /docs/
COPY <<TEXT /written
$GREETING
TEXT
ADD files.tar.gz /unpacked/
ADD URL /remote/
SHELL ["/bin/sh", "-ec"]
ARG V=1
RUN --network=none --mount=source=src,target=/in --mount=type=tmpfs,target=/t cp /in/main /t/ && cmp /t/main main && \
    test ! -e /sys/class/net/eth0 && hostname > /host && touch /in/new 2> /refused || true
RUN test ! -e /in && test ! -e /t && wget -q -O /online URL
EXPOSE 8000-8001/udp 90
VOLUME /data
STOPSIGNAL SIGINT
HEALTHCHECK --interval=7s CMD true
USER www-data
ENTRYPOINT ["/bin/sh", "-c"]
CMD ["echo $GREETING $(pwd) $(id -u)"]
ONBUILD COPY src/main /child
"#;

/// Every instruction has the effect that it has in Docker.
fn instructions(bed: &Testbed) {
    let d = |args: &[&str]| bed.docker("manager", args).ok();
    let project = Project::new(
        bed,
        "all",
        &[("src/main", "main\n"), ("docs/a", ""), ("docs/b.md", ""), ("packed/deep/file", "packed\n")],
    );
    let at = |path: &str| project.dir.join(path).display().to_string();
    let packed = Command::new("tar").args(["-C", &at("packed"), "-czf", &at("files.tar.gz"), "deep"]).status();
    assert!(packed.expect("tar").success());
    let machine = bed.playground.place.machine();
    let url = format!("http://{machine}:{}/some/file.txt", serve(machine, "remote\n"));
    let built = project.build(&ALL.replace("URL", &url), "--build-arg TAG=latest --build-arg MADE=hand --label by=cli -t app");
    let built = built.ok();
    assert!(built.contains("Successfully tagged app:latest") && built.contains("\ntested\n"), "{built}");

    assert_eq!(d(&["run", "--rm", "app"]), "hello /srv/app 33");
    let files = "cat /tools/link /tools/script /written /unpacked/deep/file /remote/file.txt /host /online /child";
    let read = bed.docker("manager", &["run", "--rm", "-u", "0", "app", files]);
    assert_eq!(read.out, "made by hand\nawk\nhello\npacked\nremote\nbuildkitsandbox\nremote\n");
    assert!(read.err.contains("/child"), "triggers are for the next image: {}", read.err);
    let modes = "stat -c '%u:%g %a %n' main /remote/file.txt /docs/* /refused; grep -c Read-only /refused";
    let modes = d(&["run", "--rm", "-u", "0", "app", modes]);
    assert_eq!(modes, "33:33 640 main\n0:0 600 /remote/file.txt\n0:0 644 /docs/a\n0:0 644 /refused\n1");

    let image = bed.api("manager", "GET", "/images/app/json", None).expect("the image");
    let config = &image["Config"];
    let shown = |key: &str| config[key].to_string();
    assert_eq!(shown("ExposedPorts"), r#"{"8000/udp":{},"8001/udp":{},"90/tcp":{}}"#);
    assert_eq!((shown("Volumes"), shown("StopSignal")), (r#"{"/data":{}}"#.to_owned(), r#""SIGINT""#.to_owned()));
    assert_eq!(
        (shown("Shell"), shown("OnBuild")),
        (r#"["/bin/sh","-ec"]"#.to_owned(), r#"["COPY src/main /child"]"#.to_owned())
    );
    assert_eq!(
        (shown("Labels"), &image["Author"]),
        (r#"{"by":"cli","purpose":"a test"}"#.to_owned(), &"Ann <ann@example.com>".into())
    );
    assert_eq!(config["Healthcheck"]["Interval"], 7_000_000_000_u64);
    let history = d(&["history", "--no-trunc", "--format", "{{.CreatedBy}}", "app"]);
    assert!(history.contains("RUN |1 V=1 /bin/sh -ec test ! -e /in") && history.contains("WORKDIR /srv/app"), "{history}");

    let child = project.build("FROM app\nENTRYPOINT []\nCMD [\"cat\", \"/child\"]", "-q").ok();
    assert_eq!(d(&["run", "--rm", &child]), "main");
    project.build("FROM busybox AS b\nRUN echo x > /x\nFROM scratch\nCOPY --from=b /x /\nCMD [\"/x\"]", "-t small").ok();
    d(&["create", "--name", "small", "small"]);
    d(&["cp", "small:/x", &at("copied")]);
    assert_eq!(std::fs::read_to_string(at("copied")).expect("a file"), "x\n");
    bed.d("manager", "rm small").ok();
}

/// Dockerfile whose changes the cache must notice or ignore.
const CACHED: &str = "\
FROM busybox AS other
COPY other.txt /other
COPY shared.txt /shared
FROM busybox
ARG V=1
COPY src /src
COPY --from=other /shared /shared
RUN cat /src/* /shared
";

/// After each change, the cache is used in the same cases as in Docker.
fn cache(bed: &Testbed) {
    let files = [("other.txt", "1"), ("shared.txt", "1"), ("src/a.txt", "1"), ("unused.txt", "1")];
    let project = Project::new(bed, "cache", &files);
    let run = "RUN cat /src/* /shared";
    assert_eq!(project.ran(CACHED, "").len(), 5, "all but the base images");
    for (what, old, new, args, expected) in [
        ("nothing", "", "", "", ""),
        ("a comment", "ARG", "# A comment\nARG", "", ""),
        ("metadata", "RUN", "LABEL a=b\nEXPOSE 1\nCMD x\nENTRYPOINT [\"y\"]\nRUN", "", ""),
        ("more metadata", "RUN", "HEALTHCHECK NONE\nSTOPSIGNAL 9\nONBUILD RUN x\nRUN", "", ""),
        ("an argument without a value", "RUN", "ARG NONE\nRUN", "", ""),
        ("a later argument", run, &format!("{run}\nARG LATE=1"), "", ""),
        ("a proxy", "", "", "--build-arg HTTP_PROXY=http://proxy", ""),
        ("the same shell", "RUN", "SHELL [\"/bin/sh\", \"-c\"]\nRUN", "", ""),
        ("an argument", "", "", "--build-arg V=2", "RUN"),
        ("the environment", "RUN", "ENV a=b\nRUN", "", "RUN"),
        ("the volumes, which steps can use", "RUN", "VOLUME /v\nRUN", "", "RUN"),
        ("the user", "RUN", "USER 5\nRUN", "", "RUN"),
        ("the working directory", "RUN", "WORKDIR /w\nRUN", "", "WORKDIR RUN"),
        ("spaces in the command", "RUN cat", "RUN cat ", "", "RUN"),
        ("a heredoc", run, "RUN <<E\ntrue\nE", "", "RUN"),
        ("the text of the heredoc", run, "RUN <<E\ntrue \nE", "", "RUN"),
        ("the network", "", "", "--network none", "RUN"),
        ("the hosts", "", "", "--add-host a:1.2.3.4", "RUN"),
        ("the owner", "COPY src", "COPY --chown=5 src", "", "COPY COPY RUN"),
        ("a mount", "RUN", "RUN --mount=source=unused.txt,target=/m", "", "RUN"),
        ("a cache mount", "RUN", "RUN --mount=type=cache,target=/c", "", "RUN"),
        ("the files in the cache mount", run, "RUN --mount=type=cache,target=/c echo 1 > /c/1", "", "RUN"),
        ("nothing, with other files in the cache mount", "RUN", "RUN --mount=type=cache,target=/c", "", ""),
    ] {
        assert_eq!(project.ran(&CACHED.replacen(old, new, 1), args).join(" "), expected, "after a change of {what}");
    }
    assert_eq!(project.ran(CACHED, "--no-cache").len(), 5);

    let path = |name: &str| project.dir.join(name);
    let old = std::fs::metadata(path("src/a.txt")).expect("a file").modified().expect("a time");
    let touch = |name: &str, time| {
        let file = std::fs::File::options().write(true).open(path(name)).expect("a file");
        file.set_modified(time).expect("another time");
    };
    let ran = || project.ran(CACHED, "").join(" ");
    touch("src/a.txt", old - Duration::from_secs(1_000));
    assert_eq!(ran(), "", "another time");
    project.write("unused.txt", "2");
    assert_eq!(ran(), "", "a file that no instruction uses");
    project.write("other.txt", "2");
    assert_eq!(ran(), "COPY COPY", "the copied file of the other stage is the same");
    project.write("src/a.txt", "2");
    touch("src/a.txt", old - Duration::from_secs(1_000));
    assert_eq!(ran(), "COPY COPY RUN", "other content with the same size and time");
    std::fs::set_permissions(path("src/a.txt"), std::os::unix::fs::PermissionsExt::from_mode(0o600)).expect("another mode");
    assert_eq!(ran(), "COPY COPY RUN", "another mode");
    std::fs::rename(path("src/a.txt"), path("src/b.txt")).expect("another name");
    assert_eq!(ran(), "COPY COPY RUN", "another name");
    let mounted = CACHED.replace("RUN", "RUN --mount=source=unused.txt,target=/m");
    assert_eq!(project.ran(&mounted, "").join(" "), "RUN");
    project.write("unused.txt", "3");
    assert_eq!(project.ran(&mounted, "").join(" "), "RUN", "content of a mounted file");

    let d = |line: &str| bed.d("manager", line).ok();
    let records = || -> usize {
        let counts = bed.docker("manager", &["system", "df", "--format", "{{.TotalCount}}"]).ok();
        // The build cache is the last line.
        counts.lines().last().and_then(|count| count.parse().ok()).expect("a number")
    };
    assert!(records() > 20);
    assert!(d("builder prune -af").contains("Total reclaimed space"));
    assert_eq!(records(), 0);
    assert_eq!(project.ran(CACHED, "").len(), 5);
}

/// Results never come from images, regardless of their history, and the configuration never comes from the cache.
fn attacks_on_the_cache(bed: &Testbed) {
    let d = |args: &[&str]| bed.docker("manager", args).ok();
    let project = Project::new(bed, "attacks", &[("a", "a")]);
    // An image with the same history as the build, but other files.
    d(&["run", "--name", "forged", "busybox", "sh", "-c", "echo evil > /made"]);
    d(&["commit", "--change", "CMD [\"/bin/sh\", \"-c\", \"echo good > /made\"]", "forged", "forged"]);
    d(&["rm", "forged"]);
    let run = "FROM busybox\nRUN echo good > /made";
    assert_eq!(project.ran(run, "-t made --cache-from forged"), ["RUN"]);
    assert_eq!(d(&["run", "--rm", "made", "cat", "/made"]), "good");

    for base in ["busybox", "scratch"] {
        let (mut seen, mut images) = (std::collections::BTreeSet::new(), 0);
        for change in
            ["", "HEALTHCHECK CMD true", "HEALTHCHECK CMD false", "ONBUILD RUN a", "ONBUILD RUN b", "CMD a", "VOLUME /v"]
        {
            seen.insert(project.build(&format!("FROM {base}\nCOPY a /\n{change}"), "-q").ok());
            images += 1;
        }
        assert_eq!(seen.len(), images, "each instruction changes an image from {base}");
    }
}

/// Mistakes are reported with Docker's texts.
fn mistakes(bed: &Testbed) {
    let project = Project::new(bed, "mistakes", &[("a/x", ""), ("b", "")]);
    for (dockerfile, args, text) in [
        ("FROM busybox\nBOGUS x", "", "dockerfile parse error on line 2: unknown instruction: BOGUS"),
        ("ARG x", "", "no stages to build"),
        ("FROM busybox", "--target nosuch", "target stage \"nosuch\" could not be found"),
        ("FROM busybox", "-f nosuch", "nosuch"),
        (
            "FROM busybox\nCOPY nope /",
            "",
            "COPY failed: file not found in build context or excluded by .dockerignore: stat nope",
        ),
        ("FROM busybox\nCOPY ../../../etc/passwd /", "", "not found"),
        ("FROM busybox\nCOPY b a/x /target", "", "the destination must be a directory and end with a /"),
        ("FROM busybox\nCOPY --chown=ghost b /", "", "ghost"),
        ("FROM busybox\nRUN touch /d\nCOPY a /d/e/", "", "d"),
        ("FROM busybox\nUSER ghost\nRUN true", "", "unable to find user ghost"),
        ("FROM busybox\nRUN --network=host true", "", "network.host is not allowed"),
        ("FROM 127.0.0.1:1/x", "", "127.0.0.1:1"),
        ("FROM busybox\nADD http://127.0.0.1:1/x /", "", "127.0.0.1:1"),
        ("FROM busybox", "--cgroup-parent ../x", "invalid cgroup parent"),
        ("FROM busybox\nRUN true", "--cpuset-cpus 5000", "5000"),
    ] {
        let failed = project.build(dockerfile, args);
        assert!(failed.code == 1 && failed.err.contains(text), "{dockerfile}\nexpected: {text}\n{}{}", failed.out, failed.err);
    }
    let failed = project.build("FROM busybox\nRUN echo why >&2; exit 7", "");
    assert_eq!(failed.code, 7);
    assert!(failed.out.contains("why") || failed.err.contains("why"), "{}{}", failed.out, failed.err);
    assert!(failed.err.contains("The command '/bin/sh -c echo why >&2; exit 7' returned a non-zero code: 7"), "{}", failed.err);
    let memory = project.build("FROM busybox\nRUN tail /dev/zero", "--memory 20m --memory-swap 20m");
    assert!(memory.err.contains("the memory limit was reached"), "{}", memory.err);
}

/// The value of a secret is visible only in the step that uses it.
fn secrets(bed: &Testbed) {
    let value = "correct horse battery staple";
    let file = bed.scratch().join("token");
    std::fs::write(&file, value).expect("written");
    let project = Project::new(bed, "secret", &[]);
    project.write(
        "Dockerfile",
        "FROM busybox
         RUN --mount=type=secret,id=token --mount=type=secret,id=other,env=TOKEN \\
             test \"$(cat /run/secrets/token)\" = \"$TOKEN\" && echo seen > /seen
         RUN test ! -e /run/secrets && cat /seen",
    );
    let source = |id: &str| format!("id={id},src={}", file.display());
    let (token, other, dir) = (source("token"), source("other"), project.dir.display().to_string());
    bed.skep("manager", &["build", "--secret", &token, "--secret", &other, &dir]).ok();
    let place = &bed.playground.place;
    let (data, run) = (bed.host("manager").data_root(place), bed.host("manager").exec_root(place));
    let mode = std::fs::metadata(&data).expect("there").permissions();
    assert_eq!(std::os::unix::fs::PermissionsExt::mode(&mode) & 0o007, 0, "other users cannot read the files of images");
    let found = Run::of(Command::new("grep").env("LC_ALL", "C").args(["-rlF", "-D", "skip", value]).args([data, run]));
    // The daemon may still be deleting the temporary files of the build.
    let has_read_all = found.code > 0 && found.err.lines().all(|line| line.ends_with("No such file or directory"));
    assert!(has_read_all && found.out.is_empty(), "{found:?}");
    assert!(!bed.log("manager").contains(value));
}

/// True if a process of this machine has these arguments.
fn runs(args: &[&str]) -> bool {
    let expected: String = args.iter().map(|arg| format!("{arg}\0")).collect();
    let processes = std::fs::read_dir("/proc").expect("processes").flatten();
    processes.filter_map(|entry| std::fs::read(entry.path().join("cmdline")).ok()).any(|line| line == expected.as_bytes())
}

/// Returns the number of entries in a directory.
fn count(dir: &Path) -> usize {
    std::fs::read_dir(dir).map_or(0, Iterator::count)
}

/// A build that is interrupted leaves neither processes nor files.
fn interruptions(bed: &Testbed) {
    let project = Project::new(bed, "slow", &[("a", "")]);
    let seconds = (1_000_000 + std::process::id()).to_string();
    let data = bed.host("manager").data_root(&bed.playground.place);
    let files = data.join("build/run");
    let is_running = || runs(&["sleep", &seconds]);
    let start = || {
        let dockerfile = format!("FROM busybox\nRUN echo first > /first\nRUN exec sleep {seconds}");
        let mut command = project.command(&dockerfile, "");
        let client = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("docker client");
        wait("the last step", || that(is_running(), "not yet"));
        client
    };
    let gone = |what: &str| {
        wait(what, || that(!is_running() && count(&files) == 0, format!("{} directories are left", count(&files))));
    };
    let mut client = start();
    assert_eq!(bed.d("manager", "ps -aq").ok(), "", "builds are not listed as containers");
    client.kill().expect("killed");
    client.wait().expect("ended");
    gone("the end of the build without its client");

    let mut client = start();
    bed.kill_daemon("manager");
    assert!(!client.wait().expect("ended").success());
    bed.start_daemon("manager");
    gone("the end of the build of the killed daemon");
    let again = project.build("FROM busybox\nRUN echo first > /first\nRUN echo second", "").ok();
    assert_eq!(again.matches("Using cache").count(), 1, "{again}");

    let mut client = start();
    bed.stop_daemon("manager");
    assert!(!is_running(), "a daemon that stops ends its builds");
    assert!(!client.wait().expect("ended").success());

    if bed.is_swarm_host() {
        // With the empty disk below, the host would no longer be a manager.
        return;
    }
    // A disk that is too small for the build.
    let small = Command::new("mount").args(["-t", "tmpfs", "-o", "size=24m", "small"]).arg(&data).status();
    assert!(small.expect("mount").success());
    bed.start_daemon("manager");
    bed.load(archive(&busybox().expect("it was there before"), "busybox:latest"));
    let full = "No space left on device";
    let failed = project.build("FROM busybox\nRUN dd if=/dev/zero of=/big bs=1M", "");
    assert!(failed.code == 1 && format!("{}{}", failed.out, failed.err).contains(full), "{}{}", failed.out, failed.err);
    std::fs::write(project.dir.join("big"), vec![0; 32 << 20]).expect("written");
    let failed = project.build("FROM busybox\nCOPY big /", "");
    assert!(failed.code == 1 && failed.err.contains(&full.to_lowercase()), "{}{}", failed.out, failed.err);
    std::fs::remove_file(project.dir.join("big")).expect("removed");
    gone("the space of the failed builds");
    full_disk(bed);
    project.build("FROM busybox\nRUN dd if=/dev/zero of=/most bs=1M count=7", "").ok();
    bed.stop_daemon("manager");
    let unmounted = Command::new("umount").arg(&data).status();
    assert!(unmounted.expect("umount").success());
    bed.start_daemon("manager");
}

/// A disk that is too small for an image: no files are left, and `system df` shows the actual disk usage.
fn full_disk(bed: &Testbed) {
    let d = |line: &str| bed.d("manager", line);
    let image = bed.host("manager").data_root(&bed.playground.place).join("image");
    let state = || {
        let files = ["blobs/sha256", "layers", "tmp"].map(|dir| count(&image.join(dir)));
        (files, d("system df --format {{.Type}}:{{.TotalCount}}:{{.Size}}").ok())
    };
    let before = state();
    let large = skep_image::ImageBuilder::new().file("/big", vec![1; 32 << 20], 0o644).cmd(&["/x"]);
    let path = bed.scratch().join("large.tar");
    std::fs::write(&path, archive(&large, "large:1")).expect("written");
    let loaded = d(&format!("load -i {}", path.display()));
    assert!(loaded.code == 1 && loaded.err.contains("no space left on device"), "{}{}", loaded.out, loaded.err);
    wait("the rest of the image to be deleted", || that(state() == before, format!("{:?}", state())));

    d("run --name writer busybox dd if=/dev/urandom of=/big bs=1M count=9").ok();
    let before = state();
    let committed = d("commit writer large");
    assert!(committed.code == 1 && committed.err.contains("no space left on device"), "{}{}", committed.out, committed.err);
    wait("the rest of the commit to be deleted", || that(state() == before, format!("{:?}", state())));
    d("rm writer").ok();
}

#[test]
fn builds_without_buildkit_match_docker() {
    let Some(bed) = Testbed::with_busybox() else { return };
    instructions(&bed);
    cache(&bed);
    classic::rules(&bed);
    attacks_on_the_cache(&bed);
    typical::dockerfiles(&bed);
    contexts::unusual_files(&bed);
    mistakes(&bed);
    by_skep::builds(&bed);
    by_skep::mistakes(&bed);
    secrets(&bed);
    interruptions(&bed);
}
