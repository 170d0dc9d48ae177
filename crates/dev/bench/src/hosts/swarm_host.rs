//! `swarm-host [--smoke]`: the program of `cargo xtask bench swarm-host`.
//!
//! Each step runs on the same three hosts, through the swarm socket and through the hosts' own sockets.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use skep_e2e::Run;
use skep_e2e::testbed::Testbed;
use skep_testkit::images::{archive, busybox};

/// The request for each container.
const CONTAINER: &str = r#"{"Image": "busybox", "Cmd": ["sleep", "3600"]}"#;

/// Size of a run.
struct Scale {
    /// Repetitions of short steps.
    calls: usize,
    /// Repetitions of the start of many containers.
    rounds: usize,
    /// Containers that start at once.
    batch: usize,
    /// Containers in the list.
    listed: usize,
}

/// Calls the API and returns the response. It is not parsed, so that the client takes little time from the daemons.
fn call(socket: &Path, request: &str, body: &str) -> String {
    let text = format!("{request} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let mut response = String::new();
    let done = UnixStream::connect(socket)
        .and_then(|mut stream| stream.write_all(text.as_bytes()).and_then(|()| stream.read_to_string(&mut response)));
    let is_success = response.split(' ').nth(1).is_some_and(|status| status.starts_with('2'));
    assert!(done.is_ok() && is_success, "{request}: {done:?} {response}");
    response
}

/// Calls `step` with the socket and name of `count` containers, which are divided among the sockets, in `threads` threads.
fn for_containers(sockets: &[PathBuf], count: usize, threads: usize, step: fn(&Path, &str)) {
    std::thread::scope(|scope| {
        for first in 0..threads {
            scope.spawn(move || {
                for number in (first..count).step_by(threads) {
                    step(&sockets[number % sockets.len()], &format!("on{}-{number}", sockets.len()));
                }
            });
        }
    });
}

fn start(socket: &Path, name: &str) {
    call(socket, &format!("POST /containers/create?name={name}"), CONTAINER);
    call(socket, &format!("POST /containers/{name}/start"), "");
}

fn remove(socket: &Path, name: &str) {
    call(socket, &format!("DELETE /containers/{name}?force=1"), "");
}

fn milliseconds<T>(step: impl FnOnce() -> T) -> f64 {
    let begin = Instant::now();
    step();
    begin.elapsed().as_secs_f64() * 1000.0
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Measures both sides alternately, so that other load affects them equally, and prints their row.
fn compare(what: &str, rounds: usize, sides: [&[PathBuf]; 2], measure: impl Fn(&[PathBuf]) -> f64) {
    let pairs: Vec<[f64; 2]> = (0..rounds).map(|_| sides.map(&measure)).collect();
    let [swarm, hosts] = [0, 1].map(|side| median(pairs.iter().map(|pair| pair[side])));
    println!("| {what} | {swarm:.1} | {hosts:.1} | {:.2} |", swarm / hosts);
}

fn run(bed: &Testbed, &Scale { calls, rounds, batch, listed }: &Scale) {
    let swarm = [bed.swarm_socket("manager")];
    let hosts: Vec<PathBuf> = bed.playground.hosts.iter().map(|host| host.socket(&bed.playground.place)).collect();
    let sides = [&swarm[..], &hosts[..]];
    println!("| Median | Swarm socket | Sockets of the hosts | Ratio |\n|---|---|---|---|");
    compare("`docker run --rm busybox true`, ms", calls, sides, |sockets| {
        let mut docker = bed.command("manager", &["run", "--rm", "busybox", "true"]);
        docker.env("DOCKER_HOST", format!("unix://{}", sockets[0].display()));
        milliseconds(|| Run::of(&mut docker).ok())
    });
    compare(&format!("{batch} containers at once, starts per second"), rounds, sides, |sockets| {
        let time = milliseconds(|| for_containers(sockets, batch, batch, start));
        for_containers(sockets, batch, batch, remove);
        batch as f64 * 1000.0 / time
    });
    // The hosts list the containers of the swarm socket too, one host after the other.
    for_containers(&swarm, listed, batch, start);
    compare(&format!("list of {listed} running containers, ms"), calls, sides, |sockets| {
        let mut lists = Vec::new();
        let time = milliseconds(|| lists.extend(sockets.iter().map(|socket| call(socket, "GET /containers/json", ""))));
        assert_eq!(lists.concat().matches("\"Names\"").count(), listed, "containers listed by {sockets:?}");
        time
    });
}

pub(super) fn main(words: &[&str]) -> ExitCode {
    let scale = match words {
        [] => Scale { calls: 31, rounds: 5, batch: 100, listed: 1000 },
        ["--smoke"] => Scale { calls: 5, rounds: 1, batch: 12, listed: 24 },
        words => {
            eprintln!("swarm-host: unknown words {words:?}: the only option is --smoke");
            return ExitCode::FAILURE;
        }
    };
    let (Some(bed), Some(busybox)) = (Testbed::swarm_host(3, 1, |_| Vec::new()), busybox()) else { return ExitCode::FAILURE };
    bed.load(archive(&busybox, "busybox:latest"));
    run(&bed, &scale);
    ExitCode::SUCCESS
}
