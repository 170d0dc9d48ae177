//! Dockerfiles and contexts that are valid but unusual: from Windows editors, with special files, and with names that are not
//! valid UTF-8.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixListener;
use std::process::Command;

use skep_e2e::Run;
use skep_e2e::testbed::Testbed;

use super::Project;

/// A Dockerfile as Windows editors save it: with a byte order mark, carriage returns and tabs.
const DOCKERFILE: &str = "\u{feff}# escape=\\\r
FROM\tbusybox\r
COPY\t. \t/all/\r
RUN\tcd /all && \\\r
\t# the links\r
\ttest one -ef two && \\\r
\tstat -c %s:%b large > /large\r
COPY [\"with space\", \"/spaced/\"]\r
";

pub(super) fn unusual_files(bed: &Testbed) {
    let long = "n".repeat(200);
    let deep = format!("{long}/{long}/{long}");
    let project = Project::new(bed, "unusual", &[("one", "1"), ("with space/a b", ""), (&format!("{deep}/x"), "deep")]);
    // Patterns from Windows have carriage returns, and some have a byte order mark.
    project.write(".dockerignore", "\u{feff}out/\r\n\t*.log \r\n\r\n**/bin\r\n");
    for ignored in ["out/a", "b.log", "src/bin/tool"] {
        project.write(ignored, "");
    }
    let at = |name: &str| project.dir.join(name);
    std::fs::hard_link(at("one"), at("two")).expect("linked");
    std::os::unix::fs::symlink("/nowhere/at all", at("dangling")).expect("linked");
    let _socket = UnixListener::bind(at("socket")).expect("bound");
    assert!(Command::new("mkfifo").arg(at("fifo")).status().expect("mkfifo").success());
    let sparse = std::fs::File::create(at("large")).expect("created");
    sparse.set_len(20 << 20).expect("a hole");
    sparse.write_all_at(b"end", (20 << 20) - 3).expect("written");
    std::fs::write(project.dir.join(OsStr::from_bytes(b"caf\xe9")), "latin1").expect("written");

    let show = "cd /all; cat */*/*/x; stat -c %F fifo; tail -c 3 large; readlink dangling; ls -a /spaced; cat caf*; ls";
    let mut seen = Vec::new();
    for image in ["unusual:classic", "unusual:skep"] {
        if image.ends_with("skep") {
            project.write("Dockerfile", DOCKERFILE);
            let directory = project.dir.display().to_string();
            Run::of(&mut bed.skep_command("manager", &["build", "-t", image, &directory])).ok();
        } else {
            let built = project.build(DOCKERFILE, &format!("-t {image}")).ok();
            assert!(built.contains(" : RUN cd /all"), "{built}");
        }
        let shown = bed.docker("manager", &["run", "--rm", image, "sh", "-c", show]).ok();
        assert!(shown.starts_with("deepfifo\nend/nowhere/at all\n.\n..\na b\nlatin1"), "{image}: {shown}");
        for name in ["socket", "out", "b.log", "bin"] {
            assert!(!shown.lines().any(|line| line == name), "{image} has {name}: {shown}");
        }
        seen.push(shown);
    }
    assert_eq!(seen[0], seen[1]);
}
