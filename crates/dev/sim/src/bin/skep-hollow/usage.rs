//! Threads with names, and the processor time and memory that the kernel reports for them.

use std::fmt;
use std::fs::{read_dir, read_to_string};
use std::ops::Deref;
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Handle, Runtime};

use crate::Result;

/// Names of threads.
const AGENTS: &str = "agents";
pub(crate) const LEADER: &str = "leader";
pub(crate) const FOLLOWER: &str = "follower";
/// The thread with which each manager writes its log.
const LOG: &str = "raft-log";
/// Priority of managers and of the sessions of agents. In the daemon, too, they come before the work on containers.
pub(crate) const NICE: i32 = -5;

fn set_priority(nice: i32) {
    // Only root may raise a priority.
    let _ = rustix::process::setpriority_process(None, nice);
}

/// A runtime whose tasks end abruptly when it is dropped, as in a process that is killed.
pub(crate) struct Threads {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl Threads {
    pub(crate) fn start(name: &str, count: usize) -> Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(count)
            .thread_name(name)
            // The kernel forgets the processor time of a thread that has ended.
            .thread_keep_alive(Duration::from_secs(24 * 3600))
            .on_thread_start(|| set_priority(NICE))
            .enable_all()
            .build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Deref for Threads {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Starts a runtime for agents on each core, until the process ends. In a runtime with several threads, an agent would change its
/// thread for each file that it writes.
pub(crate) fn agent_threads(nice: i32) -> Result<Vec<Handle>> {
    let mut handles = Vec::new();
    for _ in 0..std::thread::available_parallelism()?.get() {
        let runtime = Builder::new_current_thread().thread_name(AGENTS).enable_all().build()?;
        handles.push(runtime.handle().clone());
        std::thread::Builder::new().name(AGENTS.into()).spawn(move || {
            set_priority(nice);
            runtime.block_on(std::future::pending::<()>());
        })?;
    }
    Ok(handles)
}

/// Elapsed time, and processor time of each kind of thread.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) elapsed: Duration,
    /// The first leader. In a process with other managers, it includes the writing of their logs.
    pub(crate) leader: Duration,
    pub(crate) followers: Duration,
    pub(crate) agents: Duration,
}

impl Usage {
    /// Reads the totals of this process and that of the leader.
    pub(crate) fn read(began: Instant, leader: Option<u32>) -> Result<Self> {
        let mut usage = Self { elapsed: began.elapsed(), ..Self::default() };
        for (name, time) in thread_times(std::process::id())? {
            match name.trim() {
                LEADER | LOG if leader.is_none() => usage.leader += time,
                FOLLOWER | LOG => usage.followers += time,
                AGENTS => usage.agents += time,
                _ => {}
            }
        }
        if let Some(process) = leader {
            usage.leader = thread_times(process)?.iter().map(|(_, time)| *time).sum();
        }
        Ok(usage)
    }

    pub(crate) fn since(self, earlier: Self) -> Self {
        Self {
            elapsed: self.elapsed.saturating_sub(earlier.elapsed),
            leader: self.leader.saturating_sub(earlier.leader),
            followers: self.followers.saturating_sub(earlier.followers),
            agents: self.agents.saturating_sub(earlier.agents),
        }
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { elapsed, leader, followers, agents } = self;
        write!(f, "{elapsed:.1?}; processor: leader {leader:.1?}, other managers {followers:.1?}, agents {agents:.1?}")
    }
}

fn thread_times(process: u32) -> Result<Vec<(String, Duration)>> {
    let mut times = Vec::new();
    for thread in read_dir(format!("/proc/{process}/task"))? {
        let path = thread?.path();
        // The thread may have ended.
        if let (Ok(name), Ok(numbers)) = (read_to_string(path.join("comm")), read_to_string(path.join("schedstat"))) {
            times.push((name, Duration::from_nanos(numbers.split(' ').next().unwrap_or_default().parse()?)));
        }
    }
    if times.is_empty() { Err("this kernel does not report the processor time of threads".into()) } else { Ok(times) }
}

/// Returns the highest resident memory of a process so far.
pub(crate) fn peak_memory(process: u32) -> Result<String> {
    let status = read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).ok_or("this kernel does not report peak memory")?;
    Ok(format!("{} MiB", line.trim().trim_end_matches(" kB").parse::<u64>()? >> 10))
}
