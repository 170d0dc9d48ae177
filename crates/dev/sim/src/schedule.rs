//! The schedule of a simulation: its events and their times. It is generated from the seed before the simulation
//! starts, so that a failing simulation can be repeated with some events left out. Every fault ends before the schedule
//! does. Events never depend on the state of the simulated hosts.

use crate::rng::Rng;

/// The size of a simulation.
#[derive(Debug, Clone, Copy)]
pub struct Size {
    /// Number of hosts that start as managers.
    pub managers: usize,
    /// Total number of hosts.
    pub hosts: usize,
    /// Seconds with operations and faults. Afterwards the swarm must converge.
    pub seconds: u64,
    /// The time between two events is this many times longer, with quiet hours for large values.
    pub spread: u64,
    /// All hosts and connections work, but the hosts and their disks are overloaded.
    pub only_load: bool,
}

impl Default for Size {
    fn default() -> Self {
        Self { managers: 5, hosts: 50, seconds: 300, spread: 1, only_load: false }
    }
}

/// An operation by a user. The numbers select from the objects that exist at that time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Create a service.
    Create {
        /// The number in its name.
        number: u64,
        /// Random bits that determine the spec.
        dice: u64,
    },
    /// Change the number of replicas.
    Scale(u64, u64),
    /// Change the image, which starts a rolling update.
    Update(u64, u64),
    /// Give a job another schedule, or pause it.
    Reschedule(u64, u64),
    /// Run a job with a schedule at once.
    RunNow(u64),
    /// Let load determine the number of tasks of a service, or change its settings.
    Autoscale(u64, u64),
    /// Roll back to the previous spec.
    RollBack(u64),
    /// Remove a service.
    Remove(u64),
    /// Create an overlay network.
    CreateNetwork(u64),
    /// Remove a network.
    RemoveNetwork(u64),
    /// Drain, pause or activate a node.
    Availability(u64, u64),
    /// Promote a worker or an observer.
    Promote(u64),
    /// Make a worker or a manager an observer.
    Observe(u64),
    /// Demote a manager.
    Demote(u64),
    /// Demote a manager, and promote it again after this number of milliseconds.
    DemoteAndPromote(u64, u64),
    /// Remove a node.
    RemoveNode(u64),
    /// List all services and compare them with the acknowledged changes.
    Read,
}

/// An event in a simulation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// An operation through the manager selected by the number.
    Operate(u64, Operation),
    /// The daemon of a host is killed.
    Kill(usize),
    /// A host loses power.
    PowerOff(usize),
    /// A host is started again.
    Start(usize),
    /// Traffic from one host to another is blocked or unblocked.
    Cut(usize, usize, bool),
    /// A host is cut off from all others, or reconnected.
    Isolate(usize, bool),
    /// Changes the network: range of the latency in milliseconds, lost messages and duplicated calls per thousand.
    Network((u64, u64), u64, u64),
    /// A host's process is paused repeatedly, which delays its messages by this number of milliseconds.
    Delay(usize, u64),
    /// A host's processes stand still for this number of milliseconds, as after SIGSTOP.
    Stall(usize, u64),
    /// A host is overloaded: each step of its processes takes this many times longer than [`STEP`]. 0 ends it.
    Slow(usize, u32),
    /// Each write to a host's disk takes this number of milliseconds longer.
    SlowDisk(usize, u64),
    /// A host's disk is full, or has free space again.
    FullDisk(usize, bool),
    /// The next sync of a host's disk fails.
    FailSync(usize),
    /// A host's clock is off by this number of milliseconds.
    Skew(usize, i64),
    /// A container on a host exits with this code.
    Exit(usize, u64, i32),
    /// Preparing a task fails with this probability per thousand, on all hosts.
    Failures(u64),
    /// The agent of a host sends no readings of the load, or sends them again.
    Silent(usize, bool),
    /// The readings of the load are this number of seconds old when the agents send them, on all hosts.
    OldReadings(u64),
    /// A host is destroyed. Generated schedules do not contain this event, because the swarm may be unable to recover
    /// from it.
    Destroy(usize),
    /// While the daemon of a host is off, a container for a task id appears there that no manager knows.
    UnknownContainer(usize, u64),
    /// A node reports statuses of tasks that belong to other nodes.
    ForgedReport(usize),
}

/// Processor time of a step on an overloaded host, for a factor of one.
pub const STEP: std::time::Duration = std::time::Duration::from_micros(25);
/// The managers must tolerate a stall of this length, in milliseconds.
pub const TOLERATED_STALL: u64 = 2_000;
/// Min time in milliseconds for which a host runs between two stalls.
const BETWEEN_STALLS: u64 = 100;

/// Events in order, each with its time in milliseconds from the start.
pub type Schedule = Vec<(u64, Event)>;

/// Generates the schedule of a seed.
#[must_use]
pub fn generate(seed: u64, size: Size) -> Schedule {
    let mut rng = Rng::new(seed);
    let end = size.seconds * 1000;
    let mut out = Schedule::new();
    operations(&mut rng, size.spread, end, &mut out);
    // Some simulations have fewer faults or none, to cover long periods without faults.
    let violence = rng.range(0..4).max(u64::from(size.only_load));
    // In some simulations all hosts and connections work, but the hosts are overloaded. No node may be down then.
    let only_load = rng.chance(300) || size.only_load;
    let mut at = 5_000;
    while violence > 0 && at < end {
        if only_load || rng.chance(100) {
            overload(&mut rng, size, (at, end), if only_load { TOLERATED_STALL } else { 8_000 }, &mut out);
        } else {
            fault(&mut rng, size, at, end, &mut out);
        }
        at += rng.range(500..30_000 / violence) * size.spread;
    }
    out.sort_by_key(|(at, _)| *at);
    out
}

fn operations(rng: &mut Rng, spread: u64, end: u64, out: &mut Schedule) {
    let mut at = 1_000;
    let mut number = 0;
    let busy = rng.range(500..6_000);
    while at < end {
        let (a, b) = (rng.next(), rng.next());
        let op = match rng.range(0..100) {
            0..=14 => {
                number += 1;
                Operation::Create { number, dice: a }
            }
            15..=34 => Operation::Scale(a, b),
            35..=49 => Operation::Update(a, b),
            50..=52 => Operation::RollBack(a),
            53..=57 => Operation::Remove(a),
            58..=62 => Operation::CreateNetwork(a),
            63..=65 => Operation::RemoveNetwork(a),
            66..=73 => Operation::Availability(a, b),
            74..=76 => Operation::Observe(a),
            77..=80 => Operation::Promote(a),
            81..=83 => Operation::Demote(a),
            // Often within the few milliseconds that it takes to leave the raft group.
            84 => Operation::DemoteAndPromote(a, if b.is_multiple_of(2) { b % 40 } else { b % 2_000 }),
            85 => Operation::RemoveNode(a),
            86..=88 => Operation::Reschedule(a, b),
            89..=91 => Operation::Autoscale(a, b),
            92 => Operation::RunNow(a),
            _ => Operation::Read,
        };
        out.push((at, Event::Operate(rng.next(), op)));
        at += rng.range(50..busy) * spread;
    }
}

/// Adds an overload of a host or its disk, with stalls of at most `longest` milliseconds.
fn overload(rng: &mut Rng, size: Size, (at, end): (u64, u64), longest: u64, out: &mut Schedule) {
    let host = if rng.chance(600) { rng.below(size.managers) } else { rng.below(size.hosts) };
    let until = (at + rng.range(200..40_000)).min(end);
    match rng.range(0..10) {
        0..=4 => {
            let stall = Event::Stall(host, rng.range(100..longest));
            // Otherwise, two stalls that must be tolerated would form one that need not be.
            let is_recent = |(since, event): &(u64, Event)| matches!(event, Event::Stall(other, ms) if *other == host && at < since + ms + BETWEEN_STALLS);
            if !out.iter().any(is_recent) {
                out.push((at, stall));
            }
        }
        5..=7 => {
            // The numbers fit into 32 bits.
            out.push((at, Event::Slow(host, rng.range(1..40) as u32)));
            out.push((until, Event::Slow(host, 0)));
        }
        _ => {
            out.push((at, Event::SlowDisk(host, rng.range(5..500))));
            out.push((until, Event::SlowDisk(host, 0)));
        }
    }
}

/// Adds a fault and its end.
fn fault(rng: &mut Rng, size: Size, at: u64, end: u64, out: &mut Schedule) {
    // Managers are selected more often than workers.
    let host = if rng.chance(600) { rng.below(size.managers) } else { rng.below(size.hosts) };
    let other = if rng.chance(700) { rng.below(size.managers) } else { rng.below(size.hosts) };
    // Some faults end before any host can detect them.
    let longest = if rng.chance(250) { 1_500 } else { 40_000 };
    let until = (at + rng.range(200..longest)).min(end);
    let mut push = |at: u64, e: Event| out.push((at, e));
    match rng.range(0..100) {
        0..=14 => {
            push(at, Event::Kill(host));
            push(until, Event::Start(host));
        }
        15..=24 => {
            push(at, Event::PowerOff(host));
            push(until, Event::Start(host));
        }
        25 => {
            // All workers lose power at once.
            for h in size.managers..size.hosts {
                push(at, Event::PowerOff(h));
                push(until + rng.range(0..5_000), Event::Start(h));
            }
        }
        26..=29 => {
            // All managers lose power at once, as after a power supply failure.
            for h in 0..size.managers {
                push(at, Event::PowerOff(h));
                push(until + rng.range(0..5_000), Event::Start(h));
            }
        }
        30..=39 => {
            push(at, Event::Cut(host, other, true));
            push(at, Event::Cut(other, host, true));
            push(until, Event::Cut(host, other, false));
            push(until, Event::Cut(other, host, false));
        }
        40..=46 => {
            push(at, Event::Cut(host, other, true));
            push(until, Event::Cut(host, other, false));
        }
        47..=54 => {
            push(at, Event::Isolate(host, true));
            push(until, Event::Isolate(host, false));
        }
        55..=62 => {
            let low = rng.range(0..20);
            push(at, Event::Network((low, low + rng.range(1..200)), rng.range(0..50), rng.range(0..50)));
            push(until, Event::Network((0, 1), 0, 0));
        }
        63..=67 => {
            push(at, Event::Delay(host, rng.range(50..600)));
            push(until, Event::Delay(host, 0));
        }
        68..=73 => {
            push(at, Event::SlowDisk(host, rng.range(5..1_500)));
            push(until, Event::SlowDisk(host, 0));
        }
        74..=78 => {
            push(at, Event::FullDisk(host, true));
            push(until, Event::FullDisk(host, false));
        }
        79..=80 => push(at, Event::FailSync(host)),
        81..=84 => {
            // Up to 90 s in both directions. Deadlines set by a leader with a fast clock take that much longer, and the
            // swarm must still converge in time.
            let skew = rng.range(0..180_000).cast_signed() - 90_000;
            push(at, Event::Skew(host, skew));
            push(until, Event::Skew(host, 0));
        }
        85..=94 => push(at, Event::Exit(host, rng.next(), i32::from(rng.chance(700)))),
        95..=96 => {
            push(at, Event::Failures(rng.range(10..300)));
            push(until, Event::Failures(0));
        }
        97 if rng.chance(500) => {
            push(at, Event::OldReadings(rng.range(20..150)));
            push((at + 150_000).min(end), Event::OldReadings(0));
        }
        97 => {
            push(at, Event::Silent(host, true));
            push(until, Event::Silent(host, false));
        }
        98 => push(at, Event::ForgedReport(host)),
        _ => {
            // The daemon finds the container when it starts.
            push(at, Event::Kill(host));
            push(at, Event::UnknownContainer(host, rng.next()));
            push(until, Event::Start(host));
        }
    }
}
