//! Tests a swarm on hosts without free processor time: busy loops, and a large deployment at the same time. Used by a test and
//! by `cargo xtask bench overload`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IoSliceMut;
use std::net::Ipv4Addr;
use std::num::NonZeroU32;
use std::os::fd::{AsRawFd, OwnedFd};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use nix::sys::socket::sockopt::ReceiveTimestampns;
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt};
use nix::sys::time::TimeSpec;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::set_socket_recv_buffer_size_force;
use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, socket_with};
use skep_types::sync::lock;

use crate::testbed::{Live, Testbed};
use crate::{that, wait};

/// Port on which managers accept other nodes.
const PORT: u16 = 2377;
/// Minimum payload of a packet that contains a message. Smaller ones only keep the connection alive.
const MESSAGE: usize = 46;
/// All protocols (`ETH_P_ALL`), in network byte order.
const ALL: u32 = (3u16.to_be()) as u32;
/// Buffer for packets. It holds all packets of several seconds, because the thread that reads them gets its processor time late.
const BUFFER: usize = 64 << 20;
/// Replicas of the service that exists before the deployment.
const REPLICAS: usize = 6;
const STACK: &str = "many";

/// Programs that use all processor time, until they are dropped.
#[derive(Debug)]
pub struct BusyLoops(Vec<Child>);

impl BusyLoops {
    /// Starts `n` programs.
    ///
    /// # Panics
    /// If one cannot be started.
    #[must_use]
    pub fn start(n: usize) -> Self {
        let start = |_| {
            let child = Command::new("sh").args(["-c", "while :; do :; done"]).stdin(Stdio::null()).spawn();
            child.unwrap_or_else(|e| panic!("start a busy loop: {e}"))
        };
        Self((0..n).map(start).collect())
    }
}

impl Drop for BusyLoops {
    fn drop(&mut self) {
        for child in &mut self.0 {
            // It may have been killed already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Records the times of all messages that workers send to a manager. The packets of all hosts pass through this machine's namespace.
///
/// The kernel notes the times. This program gets its processor time late, because it shares it with the busy loops that it starts.
struct Messages {
    stop: Arc<AtomicBool>,
    times: Arc<Mutex<BTreeMap<Ipv4Addr, Vec<Duration>>>>,
    thread: Option<JoinHandle<()>>,
}

impl Messages {
    fn record(manager: Ipv4Addr) -> Self {
        let protocol = NonZeroU32::new(ALL).map(Protocol::from_raw);
        let socket = socket_with(AddressFamily::PACKET, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol)
            .unwrap_or_else(|e| panic!("open a packet socket: {e}"));
        set_socket_recv_buffer_size_force(&socket, BUFFER).unwrap_or_else(|e| panic!("enlarge the buffer for packets: {e}"));
        setsockopt(&socket, ReceiveTimestampns, &true).unwrap_or_else(|e| panic!("request the times of packets: {e}"));
        let (stop, times) = (Arc::<AtomicBool>::default(), Arc::<Mutex<BTreeMap<_, Vec<_>>>>::default());
        let (stopped, seen) = (stop.clone(), times.clone());
        let thread = std::thread::spawn(move || {
            prefer_this_thread();
            let mut packet = [0; 96];
            let limit = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };
            while !stopped.load(Ordering::Relaxed) {
                let ready = poll(&mut [PollFd::new(&socket, PollFlags::IN)], Some(&limit));
                if !matches!(ready, Ok(1..)) {
                    continue;
                }
                let Some((length, time)) = receive(&socket, &mut packet) else { continue };
                if let Some(sender) = sender_of_message(&packet[..length], manager) {
                    lock(&seen).entry(sender).or_default().push(time);
                }
            }
        });
        Self { stop, times, thread: Some(thread) }
    }

    /// Returns the longest time without a message from a worker.
    fn longest_gap(mut self) -> Duration {
        let end = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.stop.store(true, Ordering::Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
        let times = lock(&self.times);
        let gaps = times.values().flat_map(|times| {
            let next = times.iter().skip(1).copied().chain([end]);
            times.iter().zip(next).map(|(at, next)| next.saturating_sub(*at))
        });
        gaps.max().unwrap_or(Duration::MAX)
    }
}

/// Receives a packet. Returns its length and its time since the epoch.
fn receive(socket: &OwnedFd, packet: &mut [u8]) -> Option<(usize, Duration)> {
    let mut control = nix::cmsg_space!(TimeSpec);
    let mut buffer = [IoSliceMut::new(packet)];
    let message = recvmsg::<()>(socket.as_raw_fd(), &mut buffer, Some(&mut control), MsgFlags::empty()).ok()?;
    let time = message.cmsgs().ok()?.find_map(|control| match control {
        ControlMessageOwned::ScmTimestampns(time) => Some(Duration::from(time)),
        _ => None,
    });
    Some((message.bytes, time?))
}

/// Raises the priority of this thread, because measurements must not wait for a processor.
fn prefer_this_thread() {
    // Without this privilege, the measured times are slightly too long.
    let _ = rustix::process::setpriority_process(None, -20);
}

/// Returns the sender of an IPv4 packet if it carries a message to the manager.
fn sender_of_message(packet: &[u8], manager: Ipv4Addr) -> Option<Ipv4Addr> {
    let address = |at: usize| Some(Ipv4Addr::from(<[u8; 4]>::try_from(packet.get(at..at + 4)?).ok()?));
    let number = |at: usize| Some(usize::from(u16::from_be_bytes(packet.get(at..at + 2)?.try_into().ok()?)));
    let head = usize::from(packet.first()? & 15) * 4;
    let is_tcp = packet.first()? >> 4 == 4 && *packet.get(9)? == 6;
    let payload = number(2)?.checked_sub(head + usize::from(packet.get(head + 12)? >> 4) * 4)?;
    let fits = is_tcp && address(16)? == manager && number(head + 2)? == usize::from(PORT) && payload >= MESSAGE;
    if fits { address(12) } else { None }
}

/// Measurements of a deployment.
#[derive(Debug, Clone, Copy)]
pub struct Outcome {
    /// Longest time without a message from a worker to the manager.
    pub longest_gap: Duration,
    /// Number of times that a host was declared down.
    pub down: usize,
    /// Time until all tasks were running; `None` if they were not within the limit.
    pub all_running: Option<Duration>,
    /// Tasks of the existing service that were stopped.
    pub stopped: usize,
}

/// Returns the number of times that the manager has declared a host down.
#[must_use]
pub fn deaths(bed: &Testbed) -> usize {
    let log = std::fs::read_to_string(bed.host("manager").log(&bed.playground.place)).unwrap_or_default();
    log.lines().filter(|line| line.contains("node is down")).count()
}

/// Creates three hosts with a service that must not be affected.
///
/// # Panics
/// If that fails.
#[must_use]
pub fn hosts() -> (Testbed, Vec<Live>) {
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load_demo("ws:1.0", "1.0");
    let _ = bed.d("manager", &format!("service create -d --name existing --replicas {REPLICAS} ws:1.0")).ok();
    let tasks = bed.await_running("manager", "existing", REPLICAS);
    (bed, tasks)
}

/// Deploys a stack of `services` services with one task each, and returns at once.
///
/// # Panics
/// If the command cannot be started.
#[must_use]
pub fn deploy(bed: &Testbed, services: usize) -> Child {
    let one = |n| format!("  s{n}:\n    image: ws:1.0\n");
    let text = format!("version: \"3.8\"\nservices:\n{}", (0..services).map(one).collect::<String>());
    let file = bed.playground.place.data.join("many.yml");
    std::fs::write(&file, text).unwrap_or_else(|e| panic!("write {}: {e}", file.display()));
    let arguments = ["stack", "deploy", "--detach=true", "--resolve-image", "never", "--compose-file"];
    let mut command = bed.skep_command("manager", &arguments);
    let started = command.arg(&file).arg(STACK).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    started.unwrap_or_else(|e| panic!("deploy a stack: {e}"))
}

/// Returns the number of running tasks of the stack.
#[must_use]
pub fn running(bed: &Testbed) -> usize {
    let tasks = bed.api("manager", "GET", "/tasks", None).unwrap_or_default();
    let runs = |t: &&serde_json::Value| {
        let of_stack = t["Spec"]["ContainerSpec"]["Labels"]["com.docker.stack.namespace"] == STACK;
        of_stack && t["Status"]["State"] == "running" && t["DesiredState"] == "running"
    };
    tasks.as_array().map_or(0, |all| all.iter().filter(runs).count())
}

/// Deploys a stack while busy loops use the processors, and observes the swarm for at least `limit`.
///
/// # Panics
/// If the hosts cannot be created.
#[must_use]
pub fn measure(services: usize, loops: usize, limit: Duration) -> Outcome {
    let (bed, existing) = hosts();
    let manager = bed.host("manager").address;
    let before = deaths(&bed);
    let busy = BusyLoops::start(loops);
    prefer_this_thread();
    let messages = Messages::record(manager);
    let begin = Instant::now();
    let mut client = deploy(&bed, services);
    let mut all_running = None;
    while begin.elapsed() < limit {
        if all_running.is_none() && running(&bed) == services {
            all_running = Some(begin.elapsed());
        }
        std::thread::sleep(Duration::from_millis(500));
    }
    let longest_gap = messages.longest_gap();
    drop(busy);
    let _ = client.wait();
    let now: BTreeSet<String> = bed.running("manager", "existing").into_iter().map(|task| task.id).collect();
    let stopped = existing.iter().filter(|task| !now.contains(&task.id)).count();
    Outcome { longest_gap, down: deaths(&bed) - before, all_running, stopped }
}

/// Pauses the daemon of a host for a given time, and repeats this until the pause had the right length. Returns how often the
/// manager declared a host down meanwhile.
///
/// # Panics
/// If this machine is too busy for such a test.
pub fn pause_for(bed: &Testbed, host: &str, time: Duration) -> usize {
    wait("a pause of the right length", || {
        let (before, begin) = (deaths(bed), Instant::now());
        bed.pause_daemon(host, true);
        std::thread::sleep(time);
        bed.pause_daemon(host, false);
        let late = begin.elapsed() - time;
        that(late < Duration::from_millis(200), format!("{late:?} late"))?;
        Ok(deaths(bed) - before)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_messages_to_the_manager_count() {
        let manager = Ipv4Addr::new(10, 89, 0, 11);
        let packet = |to: [u8; 4], port: u16, payload: u16| {
            let mut bytes = vec![0x45, 0];
            bytes.extend((40 + payload).to_be_bytes());
            bytes.extend([0, 0, 0, 0, 64, 6, 0, 0, 10, 89, 0, 12]);
            bytes.extend(to);
            bytes.extend(40_000_u16.to_be_bytes());
            bytes.extend(port.to_be_bytes());
            bytes.extend([0, 0, 0, 0, 0, 0, 0, 0, 0x50, 0x18]);
            bytes
        };
        let sender = |to, port, payload| sender_of_message(&packet(to, port, payload), manager);
        assert_eq!(sender([10, 89, 0, 11], PORT, 60), Some(Ipv4Addr::new(10, 89, 0, 12)));
        assert_eq!(sender([10, 89, 0, 11], PORT, 39), None, "a ping of the connection");
        assert_eq!((sender([10, 89, 0, 12], PORT, 60), sender([10, 89, 0, 11], 80, 60)), (None, None));
        assert_eq!(sender_of_message(&[0x45], manager), None);
    }
}
