//! Notifications of the kernel that a cgroup has run out of memory. Each watch keeps one file open, and costs nothing while it waits.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use rustix::event::{EventfdFlags, eventfd};
use skep_host_api::runtime::OomWatch;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::cgroup;

/// Pause after a change of `memory.events` without a kill. The file changes constantly while a group's page cache fills its limit.
const OTHER_EVENT_PAUSE: Duration = Duration::from_millis(500);

/// Begins to watch a container's group.
pub(crate) fn watch(path: &str) -> io::Result<Box<dyn OomWatch>> {
    let dir = cgroup::dir(path, "memory").ok_or(io::ErrorKind::NotFound)?;
    if cgroup::is_v2() {
        let events = register(File::open(dir.join("memory.events"))?, Interest::PRIORITY)?;
        return Ok(Box::new(KillCounter { kills: kills(events.get_ref())?, events }));
    }
    let signal = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
    let control = File::open(dir.join("memory.oom_control"))?;
    fs::write(dir.join("cgroup.event_control"), format!("{} {}", signal.as_raw_fd(), control.as_raw_fd()))?;
    Ok(Box::new(OomSignal { signal: register(signal.into(), Interest::READABLE)?, dir }))
}

#[allow(unsafe_code)]
fn register(file: File, interest: Interest) -> io::Result<AsyncFd<File>> {
    // SAFETY: the file owns its descriptor and keeps it until it is dropped together with the `AsyncFd`.
    Ok(unsafe { AsyncFd::register_with_interest(file, interest) }?)
}

/// The notification of cgroup v1. It also arrives if the group's processes wait for memory instead of being killed.
struct OomSignal {
    signal: AsyncFd<File>,
    dir: PathBuf,
}

#[async_trait]
impl OomWatch for OomSignal {
    async fn next(&mut self) -> io::Result<()> {
        self.signal.async_io(Interest::READABLE, |signal| Ok(rustix::io::read(signal, &mut [0; 8])?)).await?;
        // The kernel also signals the removal of the group.
        fs::metadata(self.dir.join("memory.oom_control")).map(drop)
    }
}

/// The file `memory.events` of cgroup v2, and its last number of kills.
struct KillCounter {
    events: AsyncFd<File>,
    kills: u64,
}

#[async_trait]
impl OomWatch for KillCounter {
    async fn next(&mut self) -> io::Result<()> {
        loop {
            self.events.ready(Interest::PRIORITY).await?.clear_ready();
            let before = std::mem::replace(&mut self.kills, kills(self.events.get_ref())?);
            if self.kills > before {
                return Ok(());
            }
            tokio::time::sleep(OTHER_EVENT_PAUSE).await;
        }
    }
}

fn kills(events: &File) -> io::Result<u64> {
    // The file has seven short lines.
    let mut text = [0; 512];
    let length = events.read_at(&mut text, 0)?;
    Ok(cgroup::oom_kills(&String::from_utf8_lossy(&text[..length])))
}
