//! An idle manager sleeps most of the time.

use std::fs;
use std::time::Instant;

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

use crate::swarm::needs;

/// Max wakeups per second of all threads. There are about 24, mainly because of heartbeats. Work that is not done together with other
/// work adds at least two each time.
const WAKEUPS: f64 = 30.0;

/// Number of times that the threads of a process have gone to sleep.
fn sleeps(pid: &str) -> f64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap_or_else(|e| panic!("process {pid}: {e}"));
    let status = |thread: fs::DirEntry| fs::read_to_string(thread.path().join("status")).unwrap_or_default();
    let count = |status: String| {
        let line = status.lines().find_map(|l| l.strip_prefix("voluntary_ctxt_switches:"))?.trim().to_owned();
        line.parse::<f64>().ok()
    };
    threads.flatten().map(status).filter_map(count).sum()
}

#[test]
fn idle_manager_wakes_up_rarely() {
    needs!();
    let bed = Testbed::swarm_with_defaults(1, 1);
    let lock = bed.host("manager").exec_root(&bed.playground.place).join("daemon.lock");
    let pid = fs::read_to_string(lock).unwrap_or_else(|e| panic!("the daemon's process ID: {e}"));
    let mut last = (Instant::now(), sleeps(&pid));
    // A new manager still has work to do for a moment, and other tests may also cause some.
    wait("a manager that sleeps", || {
        let now = (Instant::now(), sleeps(&pid));
        let seconds = (now.0 - last.0).as_secs_f64();
        if seconds < 5.0 {
            return Err("no measurement yet".to_owned());
        }
        let rate = (now.1 - last.1) / seconds;
        last = now;
        that(rate < WAKEUPS, format!("{rate:.0} wakeups per second"))
    });
}
