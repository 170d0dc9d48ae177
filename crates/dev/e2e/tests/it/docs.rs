//! Runs the commands that the documentation shows, as they are printed there.
//!
//! Each page is one test with its own hosts. A command that fails is reported with its page and line.

pub(crate) mod examples;
pub(crate) mod mirror;
mod oracle;
pub(crate) mod page;
pub(crate) mod servers;
pub(crate) mod ssh;

use page::{Step, steps};
use servers::Testbed;
use skep_playground::network::NetworkKind;

use crate::hosts::ok;

/// Ends the test if hosts cannot be created here.
macro_rules! needs {
    () => {
        if let Some(why) = skep_e2e::missing() {
            return skep_testkit::skip(why);
        }
    };
}

/// Returns the text of a page.
fn text(page: &str) -> String {
    let path = format!("{}/../../../{page}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("read {path}: {e}"))
}

/// Returns the commands of a page.
fn read(page: &str) -> Vec<Step> {
    steps(page, &text(page))
}

/// Installs Skep on a host, with the commands of the README.
fn install(bed: &mut Testbed, host: &str) {
    let steps = read("README.md");
    let find = |text: &str| steps.iter().position(|s| s.command.contains(text)).expect("README.md installs Skep");
    let own = steps[find("cargo xtask package")..=find("dpkg --install")].iter();
    let own = own.map(|s| Step { host: host.to_owned(), ..s.clone() });
    bed.follow(&own.collect::<Vec<_>>());
}

#[test]
fn readme() {
    needs!();
    let mut bed = Testbed::new("README.md", 1);
    if mirror::start(&mut bed, &["nginx:latest"]).is_none() {
        return skep_testkit::skip("needs nginx and docker-registry");
    }
    // The transcript needs three hosts. The tutorial runs its commands.
    let steps = read("README.md").into_iter().filter(|step| step.host.is_empty());
    bed.follow(&steps.collect::<Vec<_>>());
}

#[test]
fn readme_transcript_is_an_excerpt_of_the_tutorial() {
    let transcript: Vec<Step> = read("README.md").into_iter().filter(|step| !step.host.is_empty()).collect();
    assert!(!transcript.is_empty(), "README.md has no transcript");
    let mut tutorial = read("docs/tutorial.md").into_iter();
    for Step { place, host, command, output } in transcript {
        let command = command.split(" # ").next().unwrap_or_default().trim_end();
        let tested = tutorial.find(|step| step.host == host && step.command == command);
        let tested = tested.unwrap_or_else(|| panic!("{place}: the tutorial does not run {command} at this point"));
        // An omission on a line of its own would match anything.
        let patterns: Vec<String> = tested.output.into_iter().filter(|line| line != "…").collect();
        for line in output.iter().filter(|line| *line != "…") {
            let is_tested = patterns.chunks(1).any(|pattern| page::missing(pattern, line).is_none());
            assert!(is_tested, "{place}: the tutorial does not show {line}");
        }
    }
}

#[test]
fn installation() {
    needs!();
    let mut bed = Testbed::new("docs/install.md", 1);
    bed.follow(&["docs/install.md", "docs/remote-api.md", "docs/reference/install.md"].map(read).concat());
}

#[test]
fn cluster() {
    needs!();
    let mut bed = Testbed::new("docs/cluster.md", 4).without_disks(&["node1", "node2", "node3"]);
    if ssh::start(&mut bed, "node1", &["node2", "node3"]).is_none() {
        return skep_testkit::skip("needs openssh-server");
    }
    for host in ["node1", "node4"] {
        install(&mut bed, host);
    }
    bed.follow(&["docs/cluster.md", "docs/drain.md"].map(read).concat());
}

#[test]
fn services_and_stacks() {
    needs!();
    let mut bed = Testbed::new("docs/services.md", 1);
    if mirror::start(&mut bed, &["nginx:1.27", "nginx:1.28", "wordpress:6", "mysql:8.4"]).is_none() {
        return skep_testkit::skip("needs nginx, wordpress, mariadb and docker-registry");
    }
    install(&mut bed, "node1");
    bed.follow(&read("docs/services.md"));
}

/// Backups that travel between nodes, which those of the tutorial do not.
const BACKUP_ON_A_NODE: &str = "```sh
openssl rand -hex 32 | skep secret create backup-key -
skep service create --name notes --constraint node.hostname==node1 --mount source=notes,target=/data \\
    --label skep.backup=@yearly --label skep.backup.to=node:node3 --label skep.backup.secret=backup-key redis:7
skep volume backup notes
skep volume restore --yes notes
skep service rm notes
```";

fn follow_tutorial(network: NetworkKind) {
    needs!();
    let mut bed = Testbed::on(network, "docs/tutorial.md", 3);
    if mirror::start(&mut bed, &["nginx:1.27", "redis:7"])
        .and_then(|()| ssh::start(&mut bed, "node1", &["node2", "node3"]))
        .is_none()
    {
        return skep_testkit::skip("needs nginx, redis, docker-registry and openssh-server");
    }
    install(&mut bed, "node1");
    // Tests never contact Let's Encrypt. Those of certificates have an authority of their own.
    let mut steps: Vec<Step> =
        read("docs/tutorial.md").into_iter().filter(|step| !step.command.contains("entry set")).collect();
    let position = |text: &str| steps.iter().position(|step| step.command.contains(text)).expect("a step of the tutorial");
    let [start, addition, protection, forecast] = ["swarm init", "host add", "skep protect", "swarm status"].map(position);
    let loss = steps.iter().position(|step| step.host == "node2").expect("the tutorial loses node1");
    // All hosts see this directory. `hosts::promise` has an object store.
    "mkdir $DIR/backups && skep protect --yes --to $DIR/backups".clone_into(&mut steps[protection].command);
    if network == NetworkKind::Home {
        // Hosts behind routers are workers, so the swarm needs its first host.
        "skep host add root@192.0.2.12:2222 root@192.0.2.13:2222".clone_into(&mut steps[addition].command);
        steps[addition].output.clear();
        steps[forecast].output.clear();
    }
    bed.follow(&steps[..start]);
    ok(&mut bed, "node1", &format!("diff --recursive . '{}/shop'", examples::DIRECTORY));
    bed.follow(&steps[start..loss]);
    if network != NetworkKind::Public {
        bed.follow(&page::steps("BACKUP_ON_A_NODE", BACKUP_ON_A_NODE));
    }
    match network {
        NetworkKind::Home => return,
        NetworkKind::Public => bed.power_off("node1"),
        // The test bed cannot cut the power of a host behind a router.
        _ => drop(ok(&mut bed, "node1", "systemctl stop skep")),
    }
    bed.follow(&steps[loss..]);
}

#[test]
fn tutorial() {
    follow_tutorial(NetworkKind::Public);
}

mod long {
    use super::*;

    #[test]
    fn tutorial_in_a_cloud() {
        follow_tutorial(NetworkKind::Cloud);
    }

    #[test]
    fn tutorial_at_two_providers() {
        follow_tutorial(NetworkKind::Providers);
    }

    #[test]
    fn tutorial_with_a_small_mtu() {
        follow_tutorial(NetworkKind::SmallMtu);
    }

    #[test]
    fn tutorial_with_workers_at_home() {
        follow_tutorial(NetworkKind::Home);
    }
}

#[test]
fn playground() {
    needs!();
    let mut bed = Testbed::new("docs/playground.md", 1);
    install(&mut bed, "node1");
    bed.follow(&read("docs/playground.md"));
}

/// A value for each option of `skep create` that the reference may call unsupported.
const SAMPLES: [(&str, &str); 16] = [
    ("--blkio-weight", "100"),
    ("--cgroup-parent", "/other"),
    ("--cpu-period", "20000"),
    ("--cpu-quota", "20000"),
    ("--cpuset-cpus", "0"),
    ("--cpuset-mems", "0"),
    ("--link", "other:alias"),
    ("--memory-reservation", "32m"),
    ("--memory-swap", "256m --memory 128m"),
    ("--oom-kill-disable", "--memory 128m"),
    ("--pid", "host"),
    ("--runtime", "runc"),
    ("--storage-opt", "size=1g"),
    ("--userns", "host"),
    ("--uts", "host"),
    ("--volumes-from", "other"),
];

#[test]
fn unsupported_container_options_are_those_of_the_reference() {
    needs!();
    let mut bed = Testbed::new("docs/reference/containers.md", 1);
    if mirror::start(&mut bed, &["busybox:latest"]).is_none() {
        return skep_testkit::skip("needs busybox and docker-registry");
    }
    install(&mut bed, "node1");
    let page = text("docs/reference/containers.md");
    let (code, output) = bed.run("node1", "skep create --name other busybox");
    assert_eq!(code, 0, "{output}");
    let mut wrong = Vec::new();
    for (option, value) in SAMPLES {
        // Options without a row are in the list of those that work as in Docker.
        let names_it = |line: &&str| line.contains(&format!("`{option}`"));
        let mut lines = page.lines().filter(|line| line.starts_with("| `--") || line.starts_with("`--")).filter(names_it);
        let row = lines.next().unwrap_or_else(|| panic!("docs/reference/containers.md does not contain {option}"));
        let listed = row.starts_with('`') || row.split('|').nth(2).is_some_and(|works| works.trim() != "no");
        let (code, output) = bed.run("node1", &format!("skep create {option} {value} busybox"));
        if listed != (code == 0) {
            wrong.push(format!("{option} {value}: exit code {code}, but the page says {row}\n{output}"));
        }
    }
    assert!(wrong.is_empty(), "correct docs/reference/containers.md:\n{}", wrong.join("\n"));
}
