//! `hosts [--managers N [--swarm-host[=ALLOWED]]] N [COMMAND...]`: starts test hosts, runs a command (default: a shell), and removes the hosts.
//!
//! Each host is a variable with the address of its API (`$manager`, `$worker1`), and `DOCKER_HOST` is the first one. Several calls can run
//! at once, unlike the playground. With `--swarm-host`, `$swarm` is the swarm socket of the first host, which has the image `busybox`.
//! `ALLOWED` is the value of `--swarm-host-allow`.

use std::process::{Command, ExitCode};

use skep_e2e::testbed::Testbed;

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1).peekable();
    let managers = args.next_if_eq("--managers").and_then(|_| args.next()).map_or(Ok(0), |n| n.parse::<usize>());
    let swarm_host = args.next_if(|word| word.split('=').next() == Some("--swarm-host"));
    let hosts = args.next().map(|n| n.parse::<u8>());
    let (Ok(managers), Some(Ok(hosts @ 1..))) = (managers, hosts) else {
        eprintln!("usage: hosts [--managers N [--swarm-host[=ALLOWED]]] N [COMMAND...]");
        return ExitCode::FAILURE;
    };
    if let Some(why) = skep_e2e::missing() {
        eprintln!("hosts: {why}");
        return ExitCode::FAILURE;
    }
    let bed = match &swarm_host {
        Some(word) => {
            let flag = word.split_once('=').map(|(_, allowed)| format!("--swarm-host-allow={allowed}"));
            let Some(bed) = Testbed::swarm_host(hosts, managers, |_| flag.into_iter().collect()) else {
                return ExitCode::FAILURE;
            };
            bed
        }
        None if managers == 0 => Testbed::bare(hosts, &[]),
        None => Testbed::swarm_with_defaults(hosts, managers),
    };
    let place = &bed.playground.place;
    let sockets = bed.playground.hosts.iter().map(|h| (h.name.clone(), format!("unix://{}", h.socket(place).display())));
    let sockets: Vec<_> = sockets.chain(swarm_host.map(|_| ("swarm".to_owned(), bed.swarm_address("manager")))).collect();
    for (name, socket) in &sockets {
        eprintln!("{name}={socket}");
    }
    let command: Vec<String> = args.collect();
    let (program, rest) = command.split_first().map_or(("bash", &[][..]), |(program, rest)| (program.as_str(), rest));
    match Command::new(program).args(rest).env("DOCKER_HOST", &sockets[0].1).envs(sockets).status() {
        Ok(status) if status.success() => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("hosts: run {program}: {error}");
            ExitCode::FAILURE
        }
    }
}
