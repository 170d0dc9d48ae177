//! Waits until a container's program has replaced the runtime in its process.
//!
//! The runtime library only tells the process to go on. Clients signal a container, list its processes or read its log as soon as
//! `start` has answered, so the answer must not come before the `execve`.

use std::fs;
use std::time::{Duration, Instant};

/// Max wait, during which the shim serves no other client. A process that is frozen, or waits for a dead disk, takes longer.
const LIMIT: Duration = Duration::from_secs(5);
/// First pause between two looks. Most programs are executed within a millisecond.
const FIRST_PAUSE: Duration = Duration::from_micros(200);
/// Longest pause, for containers with a low CPU limit.
const MAX_PAUSE: Duration = Duration::from_millis(10);
/// `PF_FORKNOEXEC`: the flag of a process that has not executed a program since its fork.
const FORKED: u64 = 0x40;

/// Returns when the program has been executed or its process has ended. Under an init, the program is a child of `pid`.
pub(super) fn wait(pid: i32, has_init: bool) {
    let (end, mut pause) = (Instant::now() + LIMIT, FIRST_PAUSE);
    while is_pending(pid, has_init) && Instant::now() < end {
        std::thread::sleep(pause);
        pause = MAX_PAUSE.min(pause + pause / 4);
    }
}

fn is_pending(pid: i32, has_init: bool) -> bool {
    let Some(flags) = flags(pid) else { return false };
    if has_init {
        let Ok(children) = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")) else { return false };
        let program = children.split_whitespace().next().and_then(|child| child.parse().ok());
        return program.is_none_or(|program| is_pending(program, false));
    }
    // The kernel clears the flag before it sets up the arguments.
    flags & FORKED != 0 || fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|arguments| arguments.is_empty())
}

/// Returns the kernel's flags of a process, or `None` if it has ended.
fn flags(pid: i32) -> Option<u64> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The name before the state may contain any character.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    if matches!(fields.next()?, "Z" | "X") {
        return None;
    }
    fields.nth(5)?.parse().ok()
}
