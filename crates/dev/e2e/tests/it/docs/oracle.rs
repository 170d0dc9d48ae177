//! The promise of `docs/compose.md`: containers see the same under `skep up` on three hosts as under Docker Compose on one. The hosts
//! share no files, and none of the three has the projects.

mod lives;

use std::collections::BTreeMap;

use skep_e2e::client::unpacked;
use skep_e2e::{testbed, that, wait};
use skep_testkit::{images, skip};

use super::servers::Testbed;

const SWARM: [&str; 3] = ["node1", "node2", "node3"];
/// The host of Docker Compose.
const SINGLE: &str = "node4";
/// The computer from which `skep up` runs.
const LAPTOP: &str = "node5";
/// The address of [`super::mirror`].
const REGISTRY: &str = "192.0.2.10:5000";
const PROJECTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/docs/projects");
/// All ports that the projects publish.
const PORTS: &str = "2283 3000 4000 5678 8001 8002 8080 8101 8102 8104 8105 8107 8108 8110 8111 8112 8113 8115 8116 9000";
/// Checks out each project, with the files beside it. Only `.env` has the names of the project and of its file.
const CHECK_OUT: &str = r#"
for file in "$PROJECTS"/*.yaml; do
    name=$(basename "$file" .yaml)
    mkdir -p /var/lib/projects/$name-main/{conf,seeded} && cd /var/lib/projects/$name-main && cp "$file" stack.yaml
    printf '%s\n' COMPOSE_PROJECT_NAME=$name COMPOSE_FILE=stack.yaml VERSION=1 UPLOADS=./library "PASSWORD='a b\$c'" > .env
    for own in conf/a.xml conf/b.xml conf/init.sh seeded/first; do echo $own > $own; done
    chmod +x conf/init.sh && ln -s a.xml conf/link && printf 'FROM probe:1\nENV BUILT=yes\n' > conf/Dockerfile
done
each() {
    local started=() result=0
    for project in /var/lib/projects/*; do
        (cd "$project" && "$@" > ../../${project##*/}.log 2>&1 || ! cat ../../${project##*/}.log) &
        started+=($!)
    done
    for process in "${started[@]}"; do wait $process || result=1; done
    return $result
}
# These projects mount single files without `ro`. No other difference may need a question.
first_up() {
    case $PWD in
        */n8n-main | */supabase-main | */wazuh-main) { skep up 2>&1 || true; } | grep 'cannot write to' && skep up --yes ;;
        *) skep up ;;
    esac
}"#;

fn must(bed: &mut Testbed, host: &str, command: &str) -> String {
    let (code, output) = bed.run(host, command);
    assert_eq!(code, 0, "{command} on {host}: {output}");
    output.trim().to_owned()
}

fn start_daemon(bed: &mut Testbed, host: &str) {
    must(bed, host, &format!("export DOCKER_HOST=unix://$DIR/{host}.sock DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1"));
    let options = format!("-H $DOCKER_HOST -H unix:///run/skep/docker.sock --insecure-registry {REGISTRY}");
    must(bed, host, &format!("skep daemon {options} > /run/journal 2>&1 &"));
    must(bed, host, "until skep ping; do sleep 0.1; done");
}

/// Starts the daemons, and forms the swarm.
fn start(bed: &mut Testbed) -> Option<()> {
    let (_, programs) = unpacked().into_iter().next()?;
    let (skep, programs) = (testbed::binary().display().to_string(), programs.display());
    must(bed, SINGLE, &format!("ln -s {skep} {programs}/bin/docker $DIR/bin && mkdir ~/.docker"));
    must(bed, SINGLE, &format!("ln -s {programs}/libexec/docker/cli-plugins ~/.docker"));
    for host in SWARM.into_iter().chain([SINGLE]) {
        start_daemon(bed, host);
    }
    must(bed, SWARM[0], "skep swarm init --advertise-addr 192.0.2.11");
    for host in &SWARM[1..] {
        must(bed, host, "skep swarm join --token SWMTKN-1-… 192.0.2.11:2377");
    }
    must(bed, LAPTOP, "export DOCKER_HOST=unix://$DIR/node1.sock");
    Some(())
}

/// Provides the projects and their image.
fn check_out(bed: &mut Testbed) -> Option<()> {
    let probe = images::busybox()?.file("/probe", include_bytes!("projects/probe.sh").to_vec(), 0o755);
    std::fs::write(bed.dir.join("probe.tar"), images::archive(&probe, "base:1")).expect("written");
    for host in [SWARM[0], SINGLE] {
        let file = r#"FROM base:1\nSTOPSIGNAL KILL\nENTRYPOINT ["/probe"]\n"#;
        must(bed, host, &format!("skep load -i $DIR/probe.tar && printf '{file}' | skep build -t probe:1 -"));
    }
    for host in [SINGLE, LAPTOP] {
        must(bed, host, &format!("PROJECTS={PROJECTS}{CHECK_OUT}"));
        must(bed, host, "skep volume create sentry-data");
    }
    Some(())
}

/// A running service of Compose.
struct Container {
    id: String,
    project: String,
    service: String,
}

impl Container {
    fn all(bed: &mut Testbed) -> Vec<Self> {
        let format = r#"{{.ID}} {{.Label "com.docker.compose.project"}} {{.Label "com.docker.compose.service"}}"#;
        let read = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let [id, project, service] = words.try_into().expect("three words");
            Self { id, project, service }
        };
        must(bed, SINGLE, &format!("docker ps --format '{format}'")).lines().map(read).collect()
    }

    /// Runs the probe in the container and in its task, and compares the lines that `counts`.
    fn compare(&self, bed: &mut Testbed, arguments: &str, counts: impl Fn(&str) -> bool) {
        let Self { id, project, service } = self;
        let mut name = format!("{project}_{}", service.replace('.', "-"));
        if name.len() > 63 {
            name = must(bed, LAPTOP, &format!("skep service ls --format '{{{{.Name}}}}' --filter name={}", &name[..45]));
        }
        wait(&format!("the same result in {project}_{service}"), || {
            let expected = must(bed, SINGLE, &format!("skep exec {id} /probe {arguments}"));
            let (code, found) = bed.run(LAPTOP, &format!("skep service exec {name}.1 /probe {arguments}"));
            let only = |one: &str, other: &str| -> Vec<String> {
                let differs = |line: &&str| counts(line) && !other.trim().lines().any(|same| same == *line);
                one.trim().lines().filter(differs).map(str::to_owned).collect()
            };
            let (missing, surplus) = (only(&expected, &found), only(&found, &expected));
            that(code == 0 && missing.is_empty() && surplus.is_empty(), format!("Compose: {missing:#?}\nSkep: {surplus:#?}"))
        });
    }
}

/// Returns the ports that answer another computer on any of the hosts, with their answers.
fn open_ports(bed: &mut Testbed, hosts: &str) -> String {
    let request = r#"echo $port $(curl -s -m 5 http://192.0.2.$host:$port/)"#;
    must(bed, LAPTOP, &format!("for port in {PORTS}; do for host in {hosts}; do {request}; done; done | sort -u"))
}

mod long {
    use super::*;

    #[test]
    fn applications_see_the_same_as_under_compose_and_keep_their_data_through_drains() {
        if let Some(why) = skep_e2e::missing() {
            return skip(why);
        }
        let bed = &mut Testbed::new("docs/compose.md", 5);
        if start(bed).and_then(|()| check_out(bed)).is_none() {
            return skip("needs busybox, and the clients that `cargo xtask test` unpacks");
        }
        must(bed, SINGLE, "each docker compose up --detach --build");
        must(bed, LAPTOP, "each first_up");
        let containers = Container::all(bed);
        assert_eq!(containers.len(), 53);
        let mut names: BTreeMap<&str, String> = BTreeMap::new();
        for container in &containers {
            *names.entry(&container.project).or_default() += &format!(" {}", container.service);
        }
        let look = |container: &Container| format!("look{}", names[container.project.as_str()]);
        containers.iter().for_each(|container| container.compare(bed, "mark written", |_| true));
        containers.iter().for_each(|container| container.compare(bed, &look(container), |_| true));
        let ports = open_ports(bed, "14");
        assert!(ports.contains("2283 server\n3000\n"), "{ports}");
        assert_eq!(open_ports(bed, "11 12 13"), ports);
        // Without changes, the exit code is 0.
        must(bed, LAPTOP, "each skep up --dry-run");

        let status = must(bed, LAPTOP, "skep swarm status");
        for host in SWARM {
            must(bed, LAPTOP, &format!("skep node update --availability drain --volumes move {host}"));
            wait("the drain", || {
                let left = must(bed, host, "skep ps --format '{{.Names}}'");
                that(left.is_empty(), left)
            });
            must(bed, LAPTOP, &format!("skep node update --availability active {host}"));
            must(bed, LAPTOP, "each skep up");
        }
        // The order of starts holds only for deploys.
        containers.iter().for_each(|container| container.compare(bed, &look(container), |line| !line.starts_with("at start")));
        assert!(status.contains("nas_media-"), "the directory is at risk: {status}");
    }
}
