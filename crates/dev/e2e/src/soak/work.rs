//! The commands and faults of a cycle.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use super::HOSTS;
use super::visitors::Visits;
use crate::testbed::Testbed;
use crate::{Run, that, wait};

/// Number of cycles after which the faults repeat.
pub(super) const ROUND: usize = 12;
/// Time for which a host is away: long enough for its tasks to be replaced.
const OUTAGE: Duration = Duration::from_secs(12);

const COMPOSE: &str = r#"
name: shop
services:
  web:
    build: web
    init: true
    ports: ["8080:8000"]
    volumes: ["./site:/www/site:ro"]
    configs: [app]
    secrets: [token]
    healthcheck: {test: [CMD, wget, -qO/dev/null, "http://127.0.0.1:8000/"], interval: 5s, start_period: 5s, start_interval: 1s}
    deploy:
      replicas: 2
      update_config: {monitor: 2s, parallelism: 2}
      labels: {skep.host: shop.test, skep.host.port: "8000", skep.host.plain: allow, skep.host.log: all}
  cache: {image: busybox, init: true, command: sleep 999999, volumes: ["cache:/cache"]}
configs: {app: {file: app.conf}}
secrets: {token: {file: token}}
volumes: {cache: {}}
"#;
const SERVER: &str = r#"["httpd", "-f", "-v", "-p", "8000", "-h", "/www"]"#;

/// The services beside the stack. In all commands, `$n` is the number of the cycle.
const SET_UP: [&str; 9] = [
    // The rotation replaces the certificates that the nodes have.
    "skep swarm update --cert-expiry 168h && skep swarm ca --rotate",
    "skep secret create backup-key key",
    "skep network create -d overlay --attachable back",
    "skep service create -d --name db --init --network back --mount src=db,dst=/d -l skep.volume.copies=2 -l skep.volume.interval=20s \
     -l skep.volume.freeze=5s -l 'skep.backup=0 * * * *' -l skep.backup.to=$PWD/backups/db -l skep.backup.secret=backup-key \
     -l skep.backup.keep=1d busybox sh -c 'while :; do head -c 65536 /dev/urandom >/d/rows; sleep 10; done'",
    "skep service create -d --name job --mode replicated-job --schedule 'every 15s' --network back --mount dst=/scratch busybox \
     sh -c 'date >/scratch/x'",
    "skep service create -d --name crash --restart-delay 15s --network back -p 8081:80 busybox sh -c 'echo no database; exit 1'",
    "skep service create -d --name sick --init --restart-delay 20s --health-cmd 'sleep 9; true' --health-timeout 1s \
     --health-interval 10s --health-retries 2 busybox sleep 9999",
    "skep service create -q --name agent --init --mode global --network back --health-cmd true --health-interval 10s busybox sleep 999999",
    "skep up -y",
];

/// The commands after each deploy. `vanish` kills its client in the middle of the stream.
const ROUTINE: [&str; 8] = [
    "docker exec $(skep ps -qlf name=agent.) true && skep service exec agent true",
    "c=$(skep ps -qlf name=agent.); vanish logs -f $c; vanish attach --no-stdin $c; vanish service logs -f agent; \
     vanish service logs -f crash; vanish events --swarm; vanish stats; vanish exec $c sleep 5; vanish service exec db sleep 5; \
     vanish service stats agent; vanish -H $swarm run --rm busybox sleep 4; wait",
    "export DOCKER_HOST=$swarm; skep network create n$n && docker run --rm --network n$n -v v$n:/v -v /anonymous -p 80 busybox true && \
     skep volume rm v$n && skep network rm n$n",
    "skep network create -d overlay --attachable o$n && skep network create b$n && skep run --rm --network o$n --network b$n \
     -v l$n:/l -v files:/v -p 80 busybox sh -c 'head -c 65536 /dev/urandom >/v/rows' && skep volume rm l$n",
    "skep volume backup files --to $PWD/backups/files --key key --keep 1d && \
     skep volume backups --prune files --from $PWD/backups/files --key key",
    "rm -f swarm.backup && skep swarm backup --key key swarm.backup",
    "sleep 1; skep network rm o$n b$n",
    // As in Docker, the host that builds keeps its old images until a user removes them.
    "skep image prune -af && skep builder prune -af",
];

/// Returns the directory with the project and the backups.
pub(super) fn directory(bed: &Testbed) -> PathBuf {
    bed.scratch().join("soak")
}

/// Runs the commands, and collects their surprises.
pub(super) struct Operator<'a> {
    bed: &'a Testbed,
    dir: PathBuf,
    cycle: usize,
    pub(super) findings: Vec<String>,
}

impl<'a> Operator<'a> {
    pub(super) fn set_up(bed: &'a Testbed) -> io::Result<Self> {
        let operator = Self { bed, dir: directory(bed), cycle: 0, findings: Vec::new() };
        ["web", "site", "backups/db", "backups/files"]
            .into_iter()
            .try_for_each(|dir| fs::create_dir_all(operator.dir.join(dir)))?;
        fs::write(operator.dir.join("compose.yaml"), COMPOSE)?;
        fs::write(operator.dir.join("compose.preview.yaml"), "secrets: {token: {file: test-token}}")?;
        fs::write(operator.dir.join("test-token"), "test")?;
        fs::write(operator.dir.join("key"), "0123456789abcdef".repeat(4))?;
        operator.write_version("0", SERVER)?;
        operator.set_clocks(0)?;
        HOSTS.into_iter().try_for_each(|host| operator.restart(host))?;
        loop {
            match wait("a leader", || bed.leader("manager")).as_str() {
                "manager" => break,
                other => operator.pass_on_leadership(other)?,
            }
        }
        // Each node reports its last 200 removed volumes. The cycles alone would fill these lists only after the end of a run.
        for host in HOSTS {
            let _ = bed.sh(host, "for n in $(seq 200); do skep volume create early$n; done && skep volume prune -af").ok();
        }
        for command in SET_UP {
            let _ = operator.shell(command).ok();
        }
        Ok(operator)
    }

    /// Sets the clocks of all daemons this many hours ahead.
    pub(super) fn set_clocks(&self, hours: usize) -> io::Result<()> {
        fs::write(self.dir.join("clock.new"), format!("+{hours}h"))?;
        fs::rename(self.dir.join("clock.new"), self.dir.join("clock"))
    }

    fn start(&self, host: &str) -> io::Result<()> {
        let file = self.dir.join("clock").display().to_string();
        let clock = [("FAKETIME_TIMESTAMP_FILE", file.as_str()), ("FAKETIME_CACHE_DURATION", "1")];
        self.bed.start_daemon_with_faketime(host, &clock).ok_or_else(|| io::Error::other("needs libfaketime"))
    }

    fn restart(&self, host: &str) -> io::Result<()> {
        self.bed.stop_daemon(host);
        self.start(host)?;
        self.wait_for_nodes();
        Ok(())
    }

    /// Restarts a leader while the other worker is away. Otherwise the two can choose each other as their successor forever.
    fn pass_on_leadership(&self, leader: &str) -> io::Result<()> {
        let other = if leader == HOSTS[1] { HOSTS[2] } else { HOSTS[1] };
        self.bed.cut(other);
        self.bed.stop_daemon(leader);
        self.start(leader)?;
        self.bed.heal(other);
        self.wait_for_nodes();
        Ok(())
    }

    fn wait_for_nodes(&self) {
        wait("all managers", || {
            let nodes = self.shell("skep node ls").out;
            that(nodes.matches(" Ready ").count() == HOSTS.len() && !nodes.contains("Unreachable"), nodes)
        });
    }

    /// Begins a cycle with its fault, and waits until the swarm has recovered.
    pub(super) fn begin(&mut self, cycle: usize) -> io::Result<()> {
        self.cycle = cycle;
        let bed = self.bed;
        match cycle % ROUND {
            2 => self.restart("worker1")?,
            5 => {
                bed.power_off("worker2");
                std::thread::sleep(OUTAGE);
                bed.playground.plug(bed.host("worker2")).map_err(io::Error::other)?;
                self.start("worker2")?;
            }
            8 => {
                bed.cut("worker2");
                std::thread::sleep(OUTAGE);
                bed.heal("worker2");
            }
            11 => {
                bed.kill_daemon("worker2");
                self.start("worker2")?;
            }
            _ => return Ok(()),
        }
        self.wait_for_nodes();
        bed.await_running("manager", "agent", HOSTS.len());
        bed.await_running("manager", "shop_web", 2);
        wait("answers from all nodes", || {
            let mut visits = Visits::default();
            visits.round(bed);
            that(visits.errors.is_empty(), visits.errors.join(", "))
        });
        Ok(())
    }

    pub(super) fn work(&mut self) -> io::Result<()> {
        if self.cycle.is_multiple_of(3) {
            self.write_version(&format!("bad {}", self.cycle), r#"["false"]"#)?;
            self.expect(1, "skep up -y");
        }
        self.write_version(&self.cycle.to_string(), SERVER)?;
        self.expect(0, "skep up -y");
        if self.cycle % 3 == 1 {
            self.expect(0, "skep up -y --preview pr-$n && skep down --preview pr-$n");
        }
        ROUTINE.into_iter().for_each(|command| self.expect(0, command));
        Ok(())
    }

    fn write_version(&self, version: &str, command: &str) -> io::Result<()> {
        for file in ["web/index.html", "site/page", "app.conf", "token"] {
            fs::write(self.dir.join(file), format!("<p>{version}</p>"))?;
        }
        fs::write(
            self.dir.join("web/Dockerfile"),
            format!("FROM busybox\nCOPY index.html /www/\nRUN date >/www/built\nCMD {command}\n"),
        )
    }

    fn shell(&self, line: &str) -> Run {
        let vanish = r#"vanish() { timeout -s KILL 2 "$0" "$@" >/dev/null 2>&1 & }"#;
        Run::of(self.bed.shell("manager", &format!("{vanish}; n={}; {line}", self.cycle)).current_dir(&self.dir))
    }

    fn expect(&mut self, code: i32, line: &str) {
        let run = self.shell(line);
        if run.code != code {
            self.note(&format!("`{line}` ended with code {}: {}", run.code, run.err.trim()));
        }
    }

    pub(super) fn note(&mut self, text: &str) {
        let finding = format!("cycle {}: {text}", self.cycle);
        eprintln!("{finding}");
        self.findings.push(finding);
    }
}
