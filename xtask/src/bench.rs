//! `cargo xtask bench`: runs the same steps on a swarm of three Skep hosts and, if dockerd is installed, on one of
//! three Docker hosts.

mod api;
mod contest;
mod control;
mod engine;
mod entry;
mod given;
mod hollow;
mod http;
mod images;
mod memory;
mod net;
mod overload;
mod page;
mod peer;
mod plan;
mod registry;
mod script;
mod single;
mod skep;
mod stack;
mod swarm_host;
mod table;
mod turn;
mod volumes;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use self::api::Daemon;
use self::contest::{Contestant, run as run_program};
use self::script::RunSettings;
use self::turn::Turn;
use crate::build::{BuildProfile, build};
use crate::packages;
use crate::test::E2E;
use crate::workspace::{Workspace, exit_code, given_program};

/// Usage text of all benchmarks.
pub(crate) const USAGE: &str = "  bench swarm [--smoke] [--rounds N] [--skep-only] [--skep-bin FILE] [--against FILE] [--sockets A,B,C]…
                         time a swarm of three hosts: Skep's, and the peer's if dockerd is installed; needs root
                         --smoke     Skep alone, a debug build, one round of a few steps
                         --against   compare with another program of Skep, such as the previous release, instead of dockerd
                         --sockets   three daemons of your own instead, a manager first; each SOCKET or SOCKET=ADDRESS,
                                     the address to advertise if they are in no swarm yet; what the benchmark creates is
                                     removed, except for the swarm
  bench stack …          a stack of 50 services, lists of 1,000, a log of 100 MB, the command lines; takes what bench swarm takes
  bench engine …         containers of one host: start, exec, lists, logs, memory, restart of the daemon; takes what bench swarm takes
  bench images …         images of 100 MB and 1 GB: load, push, pull, memory of the daemon, a cached build; needs docker-registry;
                         takes what bench swarm takes
  bench control [--smoke] [--seconds N] [--kills N]
                         three members of the managers' raft as processes: writes a second, failover, hand-over
                         --smoke     a debug build, one second each, two kills
  bench net [--smoke] [--rounds N] [--millis N] [--only WORDS] [--live-only] [--changes N] [--requests N]
                         the data plane between namespaces of this machine, as ratios; needs root, ip and nft; then on a swarm
                         of five hosts: how soon each applies a change, and requests that updates cost
                         --smoke     a debug build, one short round
                         --live-only     the swarm alone
                         --requests N    requests during ten updates
  bench overload [--runs N] [--loops N] [--services N] [--binary FILE] [--smoke]
                         a stack of 110 services on three hosts, while 16 busy loops use the processors: the longest gap between
                         heartbeats, and hosts that are declared down although they live; needs root
                         --smoke     a debug build, one run, ten services
  bench entry [PART…] [--binary FILE]
                         from a Compose file to HTTPS; needs root. Without PART, all parts run:
                         laptop      time from three fresh hosts to a valid response; an interrupted `image send`
                         layers      bytes that a node receives after a build that changes 5 MiB
                         orders      orders and time to a certificate if the leader is killed at each step
                         cost        processor time for each HTTPS request, beside Caddy and HAProxy
                         losses      failed requests among 100,000, during three updates and the loss of a host
                         pulls       bytes from the registry for an image of 1 GB on ten nodes; needs 25 GB of disk
  bench hollow [PART…] [--nodes N] [--tasks N] [--managers N] [--observers N] [--tls] [--leader-apart] [--real-hosts] [--check]
                         real managers and 500 real agents with simulated containers. After the joins, the parts run in the
                         given order: idle, changes, tasks, services, ingress, commands, failure. See docs/reference/large-swarms.md
                         --stay N    keep the swarm for N seconds after `commands`
                         --check     fail if bytes or work for a change grow faster than they must
  bench page [--smoke]   the streams of the web page on a swarm with 10,000 tasks: size, delay, processor time; needs root
                         --smoke     a debug build, a few services
  bench plan [--smoke]   the planner alone, up to a million tasks on 10,000 nodes
                         --smoke     a debug build, a hundredth of all
  bench swarm-host [--smoke | --binary FILE]
                         `run`, 100 containers at once and `ps` through the swarm socket, beside the hosts' own sockets; needs root
                         --smoke     a debug build, a few containers
  bench volumes [files|idle|speed|far|pages|waits|cuts|undo|large|history|restic] [--smoke]
                         PostgreSQL with 10 GB under load: move, standby, failover, backup; needs root, postgresql and 50 GB of disk
                         files       instead, the standby of 100,000 small files
                         idle        instead, the processor time for 50 idle volumes, before and after `skep protect`
                         speed       instead, programs on a volume with a journal, beside the plain disk
                         far, pages  the same with 30 ms between the hosts, or for pages of WordPress and Gitea
                         waits       instead, the time without a commit in upgrades, drains and power cuts
                         cuts        instead, 100 power cuts under PostgreSQL, MariaDB, SQLite and Redis
                         --smoke     a debug build, 140 MB, 1,000 files or 3 volumes
";
pub(crate) use self::control::run as run_control;
pub(crate) use self::entry::run as run_entry;
pub(crate) use self::hollow::run as run_hollow;
pub(crate) use self::net::run as run_net;
pub(crate) use self::overload::run as run_overload;
pub(crate) use self::page::run as run_page;
pub(crate) use self::plan::run as run_plan;
pub(crate) use self::swarm_host::run as run_swarm_host;
pub(crate) use self::volumes::run as run_volumes;

/// Image of the benchmark's services on all contestants.
const IMAGE: &str = "skep/whoami:latest";
/// Default number of rounds: the smallest that shows the spread.
const ROUNDS: u32 = 3;

#[derive(Debug, Default)]
struct Options {
    smoke: bool,
    skep_only: bool,
    rounds: Option<u32>,
    binary: Option<PathBuf>,
    against: Option<PathBuf>,
    sockets: Vec<Vec<Daemon>>,
}

fn parse(words: &[&str]) -> Result<Options, String> {
    let mut options = Options::default();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        match *word {
            "--smoke" => options.smoke = true,
            "--skep-only" => options.skep_only = true,
            "--rounds" => {
                let text = value()?;
                options.rounds = Some(text.parse().map_err(|e| format!("--rounds {text}: {e}"))?);
            }
            "--skep-bin" => options.binary = Some(value()?.into()),
            "--against" => options.against = Some(value()?.into()),
            "--sockets" => options.sockets.push(value()?.split(',').map(daemon).collect()),
            other => return Err(format!("bench swarm: unknown word {other}\n\n{USAGE}")),
        }
    }
    if options.against.is_some() && (options.skep_only || !options.sockets.is_empty()) {
        return Err("--against cannot be combined with --skep-only or --sockets".to_owned());
    }
    Ok(options)
}

fn daemon(text: &str) -> Daemon {
    let (socket, address) = text.split_once('=').unwrap_or((text, ""));
    Daemon { socket: socket.trim_start_matches("unix://").into(), address: address.to_owned() }
}

/// A benchmark that compares contestants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Script {
    /// Services that are created, scaled and lose a host.
    Swarm,
    /// Stacks, long lists, logs and the command lines.
    Stack,
    /// Containers of one host.
    Engine,
    /// Images that are loaded, pushed and pulled.
    Images,
}

impl Script {
    /// True if the benchmark needs only one host.
    fn has_one_host(self) -> bool {
        matches!(self, Self::Engine | Self::Images)
    }

    /// Default number of rounds. The scripts for one host repeat most steps in each round.
    fn rounds(self) -> u32 {
        if self.has_one_host() { 2 } else { ROUNDS }
    }
}

/// Runs a benchmark and prints its table.
pub(crate) fn run(script: Script, words: &[&str]) -> Result<ExitCode, String> {
    let options = parse(words)?;
    if options.sockets.is_empty() && !packages::is_root() {
        return Err("bench swarm makes hosts of network namespaces: run it as root, or give it --sockets".to_owned());
    }
    let makes_hosts = options.sockets.is_empty();
    let workspace = Workspace::read()?;
    let profile = if options.smoke { BuildProfile::Debug } else { BuildProfile::Fast };
    let binary = match options.binary {
        Some(given) => std::path::absolute(&given).map_err(|e| format!("find {}: {e}", given.display()))?,
        None => program(&workspace, profile)?,
    };
    let machine = table::machine();
    let skep = binary.clone();
    let archive = workspace.target.join("bench-image.tar");
    run_program(&binary, &["demo-image", "--tag", IMAGE, "--output", &archive.to_string_lossy()])?;

    let mut contestants: Vec<Box<dyn Contestant>> = Vec::new();
    for daemons in options.sockets {
        contestants.push(Box::new(given::Given::new(daemons)));
    }
    if contestants.is_empty() {
        contestants.push(skep_hosts(script, binary, "")?);
        if let Some(other) = options.against {
            let other = other.canonicalize().map_err(|e| format!("find {}: {e}", other.display()))?;
            let suffix = format!(" ({})", other.file_name().unwrap_or_default().display());
            contestants.push(skep_hosts(script, other, &suffix)?);
        } else if !options.smoke && !options.skep_only {
            match peer::DockerHosts::find() {
                Some(peer) => {
                    packages::for_peer()?;
                    contestants.push(if script.has_one_host() {
                        Box::new(single::Single::docker(peer.name())?)
                    } else {
                        Box::new(peer)
                    });
                }
                None => println!("dockerd is not installed: Skep alone (Debian's package is docker.io)"),
            }
        }
    }
    let _turn = makes_hosts.then(Turn::take).transpose()?;
    let plan = RunSettings { image: IMAGE.to_owned(), smoke: options.smoke };
    let race_of = Race { script, plan: &plan, skep: &skep };
    let rounds = options.rounds.unwrap_or(if options.smoke { 1 } else { script.rounds() });
    race(&mut contestants, &archive, &race_of, rounds, &machine)
}

/// Returns the program to measure: that of `SKEP_BIN`, or else a new build.
pub(crate) fn program(workspace: &Workspace, profile: BuildProfile) -> Result<PathBuf, String> {
    given_program("SKEP_BIN")?.map_or_else(|| build(workspace, "skep", profile), Ok)
}

/// Builds the program that drives real hosts, and the one for their images. It only measures, so a debug build is sufficient.
fn driver(workspace: &Workspace) -> Result<PathBuf, String> {
    build(workspace, E2E, BuildProfile::Debug)?;
    build(workspace, "skep-bench", BuildProfile::Debug)
}

/// Returns the hosts of a program of Skep. `suffix` distinguishes it from another one with the same version.
fn skep_hosts(script: Script, binary: PathBuf, suffix: &str) -> Result<Box<dyn Contestant>, String> {
    let version = run_program(&binary, &["--version"])?;
    let label = format!("{}{suffix}", version.trim().split(',').next().unwrap_or_default());
    Ok(if script.has_one_host() {
        Box::new(single::Single::skep(binary, label)?)
    } else {
        Box::new(skep::Skep::new(binary, label))
    })
}

/// Steps of one round.
struct Race<'a> {
    script: Script,
    plan: &'a RunSettings,
    /// The binary under test, used as the client.
    skep: &'a Path,
}

/// Runs the rounds of all contestants alternately, so that other load on the machine affects them equally.
fn race(
    contestants: &mut [Box<dyn Contestant>],
    archive: &Path,
    of: &Race<'_>,
    rounds: u32,
    machine: &str,
) -> Result<ExitCode, String> {
    let mut results = table::Results::default();
    let mut failed = Vec::new();
    for number in 1..=rounds {
        for contestant in contestants.iter_mut() {
            println!("round {number} of {rounds}: {}", contestant.name());
            let done = match of.script {
                Script::Swarm => script::round(contestant.as_mut(), archive, of.plan, &mut results),
                Script::Engine => engine::round(contestant.as_mut(), archive, of.plan.smoke, &mut results),
                Script::Images => images::round(contestant.as_mut(), archive, of.plan.smoke, &mut results),
                Script::Stack => {
                    let setting = stack::Setting { image: &of.plan.image, smoke: of.plan.smoke, skep: of.skep };
                    stack::round(contestant.as_mut(), archive, &setting, &mut results)
                }
            };
            if let Err(e) = done {
                println!("  failed: {e}");
                failed.push(format!("round {number}, {}: {e}", contestant.name()));
            }
        }
    }
    let names: Vec<String> = contestants.iter().map(|c| c.name()).collect();
    let hosts = if of.script.has_one_host() {
        "one host as a network namespace".to_owned()
    } else {
        format!("three hosts as network namespaces, one manager, image {}", of.plan.image)
    };
    println!("\n{machine}\nMedian (least–most, rounds); {hosts}.\n");
    println!("{}", results.render(&names));
    for failure in &failed {
        println!("failed: {failure}");
    }
    Ok(exit_code(failed.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read() {
        let words = ["--rounds", "5", "--sockets", "unix:///a.sock=10.0.0.1,/b.sock", "--smoke"];
        let options = parse(&words).unwrap();
        assert_eq!(options.rounds, Some(5));
        assert!(options.smoke);
        let daemons = &options.sockets[0];
        assert_eq!((daemons[0].socket.to_str(), daemons[0].address.as_str()), (Some("/a.sock"), "10.0.0.1"));
        assert_eq!((daemons[1].socket.to_str(), daemons[1].address.as_str()), (Some("/b.sock"), ""));
        assert_eq!(parse(&["--against", "old"]).unwrap().against, Some("old".into()));
        assert!(parse(&["--against", "old", "--skep-only"]).is_err());
        assert!(parse(&["--round"]).is_err());
        assert!(parse(&["--rounds"]).is_err());
    }
}
