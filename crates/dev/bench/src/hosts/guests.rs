//! `guests PROGRAM [WORD...]`: the part of `cargo xtask bench hollow --real-hosts` that has the hosts and their clients.

use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use skep_e2e::large_swarm::{self, METRICS_PORT};
use skep_e2e::load::Load;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, wait, web};
use skep_playground::lan::netns_path;

const HOSTS: u8 = 3;
/// The addresses of hollow nodes. No packet to them may leave a host.
const HOLLOW_NODES: &str = "100.64.0.0/10";
/// Pause of each client between two requests.
const PAUSE: Duration = Duration::from_millis(10);

pub(super) fn main(words: &[&str]) -> ExitCode {
    match run(words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("guests: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(words: &[&str]) -> Result<(), Box<dyn Error>> {
    let mut words = words.iter();
    let mut command = Command::new(words.next().ok_or("expected PROGRAM [WORD...]")?);
    let bed = Testbed::bare(HOSTS, &[format!("--metrics-addr=0.0.0.0:{METRICS_PORT}")]);
    command.args(words).args(["--guests", &HOSTS.to_string(), "--listen", &bed.playground.place.machine().to_string()]);
    let mut swarm = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let (mut input, output) = swarm.stdin.take().zip(swarm.stdout.take()).ok_or("the program has no pipes")?;
    let mut load = None;
    for line in BufReader::new(output).lines() {
        let line = line?;
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["guests:", "join", image, token, manager] => join(&bed, image, token, manager),
            ["guests:", "request", port] => {
                load = Some(request(&bed, port.parse()?));
                writeln!(input)?;
            }
            ["guests:", "commands", host, nodes, replicas] => {
                large_swarm::measure(&bed, host, nodes.parse()?, replicas.parse()?);
                writeln!(input)?;
            }
            ["guests:", "stay", host, seconds] => {
                stay(&bed, host, Duration::from_secs(seconds.parse()?));
                writeln!(input)?;
            }
            _ => println!("{line}"),
        }
    }
    if !swarm.wait()?.success() {
        return Err("the measurement has failed".into());
    }
    let tally = load.ok_or("the service has not started")?.stop();
    println!(
        "| requests to the real hosts | {} answered by {} tasks, {} failed |",
        tally.answered,
        tally.hosts.len(),
        tally.failed
    );
    if tally.failed > 0 { Err(tally.failures.join("\n").into()) } else { Ok(()) }
}

fn join(bed: &Testbed, image: &str, token: &str, manager: &str) {
    bed.load_demo(image, "1");
    for host in &bed.playground.hosts {
        let namespace = format!("--net={}", netns_path(&bed.playground.place, &host.name).display());
        let _ = Run::of(Command::new("nsenter").args([&namespace, "ip", "route", "add", "blackhole", HOLLOW_NODES])).ok();
        let _ = bed.skep(&host.name, &["swarm", "join", "--token", token, manager]).ok();
    }
}

/// Leaves the swarm to the user, until the time is over or a file appears.
fn stay(bed: &Testbed, host: &str, time: Duration) {
    let (began, end) = (Instant::now(), bed.scratch().join("end"));
    eprintln!("export DOCKER_HOST=unix://{}", bed.host(host).socket(&bed.playground.place).display());
    eprintln!("Metrics: http://{}:{METRICS_PORT}/metrics", bed.address(host));
    eprintln!("The swarm stays for {time:?}. To end it earlier: touch {}", end.display());
    while began.elapsed() < time && !end.exists() {
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Starts clients as soon as each host answers.
fn request(bed: &Testbed, port: u16) -> Load {
    let addresses: Vec<String> = bed.playground.hosts.iter().map(|host| host.address.to_string()).collect();
    for address in &addresses {
        wait("the published port", || web::get(address, port));
    }
    Load::start(&addresses, port, addresses.len(), PAUSE)
}
