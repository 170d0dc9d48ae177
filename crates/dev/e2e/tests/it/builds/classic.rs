//! Rules of Docker's builder without BuildKit that BuildKit does not have: its text, volumes and networks of steps. This module
//! also tests requests of deployment tools with BuildKit's progress, because they also send their files with the request.

use std::path::Path;
use std::process::Command;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};

use super::Project;

pub(super) fn rules(bed: &Testbed) {
    text_of_the_steps(bed);
    steps_use_volumes_and_networks(bed);
    equal_images_have_the_same_id(bed);
    files_come_from_the_request_in_spite_of_a_session(bed);
    the_cache_shrinks_to_a_size(bed);
}

/// All instructions are counted, and the second build reports each as cached.
fn text_of_the_steps(bed: &Testbed) {
    let project = Project::new(bed, "text", &[]);
    let dockerfile = "FROM busybox\nENV A=b\nRUN << EOF\necho made > /x\nEOF\nCMD cat /x\nONBUILD RUN true";
    let first = project.build(dockerfile, "-t text --build-arg unused=1").ok();
    for line in ["Step 1/5 : FROM busybox", "Step 2/5 : ENV A=b", "Step 5/5 : ONBUILD RUN true"] {
        assert!(first.lines().any(|l| l == line), "{line}\n{first}");
    }
    assert!(
        first.contains("[Warning] One or more build-args [unused] were not consumed") && !first.contains("Using cache"),
        "{first}"
    );
    let again = project.build(dockerfile, "-t text").ok();
    assert_eq!(again.matches(" ---> Using cache").count(), 4, "{again}");
    let child = project.build("FROM text\nCMD x", "").ok();
    assert!(child.contains("# Executing 1 build trigger\n") && child.contains("Step 2/2 : CMD x"), "{child}");
    assert_eq!(bed.d("manager", "run --rm text").ok(), "made");
    let empty = project.build("FROM scratch", "");
    assert!(empty.err.contains("No image was generated"), "{}", empty.err);
}

fn steps_use_volumes_and_networks(bed: &Testbed) {
    let project = Project::new(bed, "networks", &[]);
    let d = |line: &str| bed.d("manager", line).ok();
    project.build("FROM busybox\nVOLUME /data\nRUN touch /data/x", "").ok();
    d("network create built");
    d("run -d --name server --network built busybox httpd -f -p 80 -h /etc");
    let answers = || bed.d("manager", "exec server wget -q -O /dev/null http://127.0.0.1/passwd").code == 0;
    wait("the server", || that(answers(), "no answer"));
    let fetch = "FROM busybox\nRUN wget -q -O /page http://server/passwd || wget -q -O /page http://127.0.0.1/passwd";
    for network in ["built", "container:server"] {
        let args = format!("--no-cache --network {network}");
        let built = project.build(fetch, &args);
        if bed.is_swarm_host() {
            built.fails("cannot use the network");
        } else {
            built.ok();
        }
    }
    assert!(project.build(fetch, "--no-cache").code != 0, "the default network does not have the server");
    d("rm -f server");
    d("network rm built");
}

fn equal_images_have_the_same_id(bed: &Testbed) {
    let project = Project::new(bed, "equal", &[("file1.txt", "1")]);
    let build = |dockerfile: &str| project.build(dockerfile, "-q").ok();
    assert_eq!(build("FROM scratch\nEXPOSE 80"), build("FROM scratch\nEXPOSE 80"));
    // The history has the text of the instruction, so only the layers are equal.
    let layers = |dockerfile: &str| bed.docker("manager", &["inspect", "-f", "{{.RootFS.Layers}}", &build(dockerfile)]).ok();
    assert_eq!(layers("FROM busybox\nCOPY file1.txt /tmp/"), layers("FROM busybox\nCOPY file*.txt /tmp/"));
}

/// Sends an archive with a Dockerfile to the API.
fn post(bed: &Testbed, archive: &Path, query: &str) -> String {
    let socket = bed.host("manager").socket(&bed.playground.place);
    let mut curl = Command::new("curl");
    curl.args(["-s", "--max-time", "60", "--unix-socket"]).arg(socket).args(["-H", "Content-Type: application/x-tar"]);
    curl.arg("--data-binary").arg(format!("@{}", archive.display())).arg(format!("http://d/build?{query}"));
    Run::of(&mut curl).ok()
}

/// Clients open a session only to offer credentials.
fn files_come_from_the_request_in_spite_of_a_session(bed: &Testbed) {
    let project =
        Project::new(bed, "posted", &[("Dockerfile", "FROM busybox\nRUN false"), ("one", "FROM busybox\nCOPY one /x\n")]);
    let archive = bed.scratch().join("posted.tar");
    let packed = Command::new("tar").arg("-C").arg(&project.dir).arg("-cf").arg(&archive).arg(".").status();
    assert!(packed.expect("tar").success());
    let built = post(bed, &archive, "version=2&session=unused&dockerfile=one&t=posted:2");
    assert!(built.contains("moby.image.id"), "{built}");
    // Of several values, the first counts.
    let built = post(bed, &archive, "dockerfile=one&dockerfile=FROM%20none&t=posted:1");
    assert!(built.contains("Successfully tagged posted:1"), "{built}");
}

fn the_cache_shrinks_to_a_size(bed: &Testbed) {
    let project = Project::new(bed, "shrinks", &[]);
    let dockerfile = "FROM busybox\nRUN dd if=/dev/zero of=/big bs=1M count=3";
    project.build(dockerfile, "-t shrinks").ok();
    let prune = |query: &str| bed.api("manager", "POST", &format!("/build/prune?all=true&{query}"), None).expect("pruned");
    assert!(prune("max-used-space=10000000000")["CachesDeleted"].is_null());
    assert!(prune("min-free-space=1")["CachesDeleted"].is_null());
    assert_eq!(project.ran(dockerfile, "-t shrinks"), Vec::<String>::new(), "the cache still has the result");
    // The size does not include files that images share.
    bed.d("manager", "rmi shrinks").ok();
    assert!(!prune("max-used-space=1")["CachesDeleted"].is_null());
    assert_eq!(project.ran(dockerfile, ""), ["RUN"]);
}
