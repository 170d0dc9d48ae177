//! `skep build`: options and contexts that Docker's client sends in another way, the progress, and files for the client.

use std::io::Write;
use std::process::{Command, Stdio};

use skep_e2e::Run;
use skep_e2e::client::Client;
use skep_e2e::testbed::Testbed;

use super::Project;

const DOCKERFILE: &str = "\
FROM busybox AS base
ARG GIVEN=default
RUN --mount=type=secret,id=token cat /run/secrets/token > /token && echo $GIVEN > /given
FROM base AS last
COPY . /all/
COPY --from=other /file /other
COPY --from=tools /etc/passwd /users
FROM scratch AS files
COPY --from=last /token /given /other /out/
";

impl Project<'_> {
    /// Returns the command for `skep build` in the directory of the project. `args` are separated by spaces.
    fn skep(&self, args: &str) -> Command {
        let mut command = self.bed.skep_command("manager", &["build"]);
        command.args(args.split_whitespace()).current_dir(&self.dir).env("FROM_CLIENT", "client");
        command
    }

    fn read(&self, path: &str) -> String {
        std::fs::read_to_string(self.dir.join(path)).unwrap_or_else(|e| panic!("read {path}: {e}"))
    }
}

/// Runs a command with standard input, which ends successfully.
fn with_input(mut command: Command, input: &[u8]) {
    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("started");
    // A command that fails at once does not read its input.
    let _ = child.stdin.take().expect("piped").write_all(input);
    let done = child.wait_with_output().expect("ended");
    assert!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
}

pub(super) fn builds(bed: &Testbed) {
    let files = [
        ("Dockerfile", DOCKERFILE),
        (".dockerignore", "*\n!kept\n!Dockerfile\nkept/not\n"),
        ("kept/a", "a"),
        ("kept/not", ""),
        ("left", ""),
        ("elsewhere/file", "other\n"),
        ("secret", "hidden\n"),
    ];
    let project = Project::new(bed, "by-skep", &files);
    let d = |line: &str| bed.d("manager", line).ok();
    let common = "--build-context other=elsewhere --build-context tools=docker-image://busybox --secret id=token,src=secret \
                  --build-arg GIVEN=client";

    let built =
        Run::of(&mut project.skep(&format!("--target last -t by-skep:1 --iidfile id --metadata-file about {common} .")));
    assert_eq!(built.code, 0, "{}", built.err);
    for line in ["[base 2/2] RUN --mount=type=secret", "writing image sha256:", "naming to docker.io/library/by-skep:1 done"] {
        assert!(built.err.contains(line), "{}", built.err);
    }
    let id = d("image inspect --format {{.Id}} by-skep:1");
    assert_eq!(project.read("id"), id);
    assert!(project.read("about").contains(&id));
    let read = "cd /all; find | sort; cat /token /given /other; test -s /users";
    let shown = bed.docker("manager", &["run", "--rm", "by-skep:1", "sh", "-c", read]);
    assert_eq!(shown.ok(), ".\n./Dockerfile\n./kept\n./kept/a\nhidden\nclient\nother");
    let again = Run::of(&mut project.skep(&format!("--target last -q {common} .")));
    assert_eq!((again.out.trim_end(), again.err.as_str()), (id.as_str(), ""), "the cache has all results");

    // Files for the client, without a trace in the daemon.
    let images = d("images -aq --no-trunc");
    Run::of(&mut project.skep(&format!("-o result {common} ."))).ok();
    Run::of(&mut project.skep(&format!("-o type=tar,dest=result.tar {common} ."))).ok();
    assert_eq!(project.read("result/out/given"), "client\n");
    assert_eq!(std::fs::read_dir(project.dir.join("result")).expect("a directory").count(), 1, "only the files of the image");
    let listed = Command::new("tar").arg("-tf").arg(project.dir.join("result.tar")).output().expect("tar");
    assert!(String::from_utf8_lossy(&listed.stdout).contains("out/other"));
    assert_eq!((d("images -aq --no-trunc"), d("ps -aq")), (images, String::new()));

    // Standard input.
    with_input(project.skep("-t from-input -"), b"FROM busybox\nRUN echo input > /x\n");
    assert_eq!(d("run --rm from-input cat /x"), "input");
    with_input(project.skep("-t from-input -f - ."), b"FROM busybox\nCOPY kept/a /x\n");
    assert_eq!(d("run --rm from-input cat /x"), "a");
    project.write("packed/Dockerfile", "FROM busybox\nCOPY b /x\n");
    project.write("packed/b", "b");
    let mut tar = Command::new("tar");
    let archive = tar.arg("-C").arg(project.dir.join("packed")).args(["-czf", "-", "."]).output().expect("tar").stdout;
    with_input(project.skep("-t from-input -"), &archive);
    assert_eq!(d("run --rm from-input cat /x"), "b");
}

pub(super) fn mistakes(bed: &Testbed) {
    let project = Project::new(bed, "wrong", &[("kept", "")]);
    let build = |dockerfile: &str, args: &str| {
        project.write("Dockerfile", dockerfile);
        Run::of(&mut project.skep(args))
    };
    let marked = |line: &str| format!(" | >>> {line}\n");
    for (dockerfile, args, texts) in [
        ("FROM busybox\nBOGUS x\n", ".", [marked("BOGUS x"), "unknown instruction: BOGUS".to_owned()]),
        ("FROM busybox\nRUN echo why; false\n", ".", [marked("RUN echo why; false"), " why\n------\n".to_owned()]),
        ("FROM busybox\nCOPY none /\n", ".", [marked("COPY none /"), "\"/none\": not found".to_owned()]),
        ("FROM 127.0.0.1:1/x\n", ".", [marked("FROM 127.0.0.1:1/x"), "ERROR: failed to solve: ".to_owned()]),
        ("FROM busybox\n", "--target nosuch .", ["ERROR".to_owned(), "\"nosuch\" could not be found".to_owned()]),
        ("FROM busybox\n", "--ssh default .", ["--ssh is not supported".to_owned(), String::new()]),
        ("FROM busybox\n", "nosuch", ["path \"nosuch\" not found".to_owned(), String::new()]),
        ("FROM busybox\n", "-t UPPER .", ["must be lowercase".to_owned(), String::new()]),
    ] {
        let failed = build(dockerfile, args);
        let fits = failed.code == 1 && texts.iter().all(|text| failed.err.contains(text));
        assert!(fits, "{dockerfile}{args}\nexpected: {texts:?}\n{}", failed.err);
    }
    let checked = build("FROM busybox\nWORKDIR /$NONE\nCMD x\n", "--check .");
    assert!(checked.code == 1 && checked.out.starts_with("Check complete, 2 warnings have been found!\n"), "{}", checked.out);
    assert!(checked.out.contains("JSONArgsRecommended") && checked.out.contains(&marked("CMD x")), "{}", checked.out);

    project.write("Dockerfile", "FROM busybox\nRUN echo seen\n");
    let shown = Client::Skep.typed(bed, "manager", &format!("build --no-cache {}", project.dir.display())).out;
    assert!(shown.contains("[+] Building") && shown.contains("FINISHED"), "{shown}");
    let usage = Client::Skep.line(bed, "manager", "builder du").ok();
    assert!(usage.starts_with("ID ") && usage.contains("RUN echo seen") && usage.contains("\nTotal:"), "{usage}");
    assert!(Client::Skep.line(bed, "manager", "builder prune -af").ok().contains("Total reclaimed space"));
}
