//! Clients that vanish in the middle of a stream.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

/// Clients of each route. A leak of one thread or descriptor each exceeds the daemon's own variation.
const CLIENTS: usize = 12;
const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: tcp\r\n";
const WEBSOCKET: &str =
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";
const UPLOAD: &str = "Content-Length: 99999\r\nExpect: 100-continue\r\n";

/// Sends a request, and waits for the head of a response that is no error.
fn request(mut stream: &UnixStream, line: &str, headers: &str) {
    stream.set_read_timeout(Some(skep_testkit::LONG)).expect("a socket");
    stream.write_all(format!("{line} HTTP/1.1\r\nHost: docker\r\n{headers}\r\n").as_bytes()).expect("sent");
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap_or_else(|e| panic!("{line}: {e}"));
        head.extend(byte);
    }
    assert!(matches!(head[9], b'1' | b'2'), "{line}: {}", String::from_utf8_lossy(&head));
}

/// Returns the numbers of the daemon's threads, descriptors and child processes.
fn resources(bed: &Testbed) -> [usize; 3] {
    let pid = bed.host("manager").daemon(&bed.playground.place).expect("a daemon");
    let list = |dir: &str| std::fs::read_dir(format!("/proc/{pid}/{dir}")).expect("its files").flatten();
    let children: String =
        list("task").filter_map(|thread| std::fs::read_to_string(thread.path().join("children")).ok()).collect();
    [list("task").count(), list("fd").count(), children.split_whitespace().count()]
}

#[test]
fn streams_end_with_their_clients() {
    let Some(bed) = Testbed::swarm_host(1, 1, |_| Vec::new()) else { return };
    let _ = bed
        .sh("manager", "skep swarm update --dispatcher-heartbeat 25s && skep service create -q --name quiet busybox sleep 900")
        .ok();
    let _ = bed
        .sh("manager", "skep -H $swarm run -d --name one busybox sleep 900 && skep -H $swarm create --name new busybox")
        .ok();
    let task = bed.await_running("manager", "quiet", 1).remove(0).id;
    let own = bed.host("manager").socket(&bed.playground.place);
    let swarm = bed.swarm_socket("manager");
    let before = resources(&bed);
    let is_level = |now: [usize; 3], kind: usize| now[kind] < before[kind] + CLIENTS - 2;
    let vanish = |socket: &Path, requests: &[(&str, &str)]| {
        let clients: Vec<UnixStream> = (0..CLIENTS).map(|_| UnixStream::connect(socket).unwrap()).collect();
        for (line, headers) in requests {
            clients.iter().for_each(|client| request(client, line, headers));
        }
        drop(clients);
        wait(&format!("the end of {requests:?} at {}", socket.display()), || {
            let now = resources(&bed);
            that(is_level(now, 1) && is_level(now, 2), format!("{now:?} instead of {before:?}"))
        });
    };
    for route in [
        ("GET /events", ""),
        ("GET /containers/one/logs?follow=1&stdout=1", ""),
        ("GET /containers/one/stats", ""),
        ("POST /containers/one/wait", ""),
        ("POST /containers/one/attach?stream=1&stdout=1", UPGRADE),
        ("POST /containers/one/attach?stream=1&stdout=1", ""),
        ("POST /containers/new/attach?stream=1&stdout=1", UPGRADE),
        ("GET /containers/one/attach/ws?stream=1&stdout=1", WEBSOCKET),
        ("GET /containers/one/export", ""),
        ("GET /containers/one/archive?path=/usr", ""),
        ("PUT /containers/one/archive?path=/tmp", UPLOAD),
        ("GET /images/busybox/get", ""),
        ("POST /images/load", UPLOAD),
        ("POST /images/create?fromSrc=-", UPLOAD),
        ("POST /build", UPLOAD),
        ("POST /grpc", "Connection: Upgrade\r\nUpgrade: h2c\r\n"),
    ] {
        vanish(&own, &[route]);
        vanish(&swarm, &[route]);
    }
    let tunnel = format!("POST /skep/v1/tasks/{task}/tunnel");
    vanish(&own, &[("GET /services/quiet/logs?follow=1&stdout=1", "")]);
    vanish(&own, &[(&format!("GET /tasks/{task}/logs?follow=1&stdout=1"), "")]);
    vanish(&own, &[("GET /skep/v1/logs?of=quiet&follow=1", WEBSOCKET)]);
    vanish(&own, &[("GET /skep/v1/watch", WEBSOCKET)]);
    vanish(&own, &[(&tunnel, UPGRADE), ("POST /containers/task/attach?stream=1&stdout=1", UPGRADE)]);
    wait("the end of the idle threads", || that(is_level(resources(&bed), 0), format!("{:?}, {before:?}", resources(&bed))));
}

#[test]
fn request_is_executed_if_it_arrives_with_its_disconnect() {
    let Some(bed) = super::hosts(1) else { return };
    bed.pause_daemon("manager", true);
    // The handler races with the end of the input, and often wins.
    for n in 0..50 {
        let mut client = UnixStream::connect(bed.host("manager").socket(&bed.playground.place)).unwrap();
        client
            .write_all(format!("POST /images/busybox/tag?repo=hasty&tag={n} HTTP/1.1\r\nHost: docker\r\n\r\n").as_bytes())
            .unwrap();
    }
    bed.pause_daemon("manager", false);
    bed.await_text("manager", "skep images | grep -c hasty", "50");
}

#[test]
fn follower_of_a_small_log_learns_of_each_gap() {
    let Some(bed) = super::hosts(1) else { return };
    let program = "sh -c 'echo 0; until [ -e /go ]; do sleep 0.1; done; seq 500000'";
    let _ = bed.sh("manager", &format!("skep run -dt --name one --log-opt max-size=20k busybox {program}")).ok();
    let lines = bed.sh("manager", "skep logs -f one | (read first; skep exec -d one touch /go; skep wait one >&2; cat)").ok();
    let numbers: Vec<Option<u32>> = lines.lines().map(|line| line.trim().parse().ok()).collect();
    assert!(lines.contains("skep: lines are missing here") && lines.ends_with("500000"));
    assert_eq!(numbers.windows(2).find(|pair| matches!(pair, [Some(a), Some(b)] if a + 1 != *b)), None);
}
