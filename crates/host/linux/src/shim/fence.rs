//! Freezes the container when its lease ends, and for a short time while the daemon reads its files. The shim does both, so that they
//! also end or begin in time if the daemon has crashed.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use skep_host_api::shim::{LEASE_FILE, lease_content};

use super::reset::reset_connections;
use crate::clock::uptime;
use crate::{cgroup, usage};

/// Interval at which a container without a lease is frozen again, in case another program has resumed it.
const AGAIN: Duration = Duration::from_millis(200);
/// Time without a lease after which the connections of a container are reset, and the interval for new ones.
const RESET: Duration = Duration::from_secs(1);
/// Max time until all processes are frozen. One that waits for its disk delays this, and the shim does nothing else meanwhile.
const FREEZING: Duration = Duration::from_secs(2);
/// Max time that a program takes to end after its stop signal.
const STOPPING: Duration = Duration::from_secs(600);

/// The limits of a container's time.
#[derive(Debug, Default)]
pub(super) struct Fence {
    cgroup: String,
    /// End of the lease. `None` if the container needs none.
    lease: Option<Duration>,
    /// The file in which the daemon extends it.
    file: PathBuf,
    /// A signal that is due if no daemon returns, with its time.
    signal: Option<(i32, Duration)>,
    /// Time at which that signal was sent.
    signalled: Option<Duration>,
    /// End of the time in which the daemon reads the files.
    hold: Option<Duration>,
    /// The container is also paused for another reason, so the shim does not resume it.
    is_paused: bool,
    has_frozen: bool,
    /// Time of the next reset of the connections, while the container has no lease.
    next_reset: Option<Duration>,
    /// The processes were killed, and must run to end.
    is_over: bool,
}

impl Fence {
    pub(super) fn new(cgroup: &str, bundle: &Path) -> Self {
        Self { cgroup: cgroup.to_owned(), file: bundle.join(LEASE_FILE), ..Self::default() }
    }

    /// Returns the time until [`enforce`](Self::enforce) must be called again.
    pub(super) fn patience(&self) -> Option<Duration> {
        // A lease that has ended since the last call must not wait for the next round.
        let overdue = if self.has_frozen || self.is_over { AGAIN } else { Duration::from_millis(10) };
        let left = |until: Duration| until.checked_sub(uptime()).unwrap_or(overdue);
        self.lease.into_iter().chain(self.hold).chain(self.signal.map(|(_, at)| at)).map(left).min()
    }

    /// True if the container needs a lease, and has none. The missing file then tells the daemon to send a request.
    pub(super) fn has_expired(&mut self) -> bool {
        let now = uptime();
        if self.lease.is_none_or(|until| until > now) {
            return false;
        }
        self.lease = self.lease.max(self.extension());
        let has_expired = self.lease <= Some(now);
        if has_expired {
            let _ = fs::remove_file(&self.file);
        }
        has_expired
    }

    fn extension(&self) -> Option<Duration> {
        let content = fs::read(&self.file).ok()?;
        Some(Duration::from_nanos(u64::from_le_bytes(*content.first_chunk()?))).filter(|until| lease_content(*until) == content)
    }

    pub(super) fn signal_at(&mut self, signal: i32, at: Duration) {
        self.signal = Some((signal, at));
    }

    /// Returns the signal of [`signal_at`](Self::signal_at) once, when it is due.
    pub(super) fn take_signal(&mut self) -> Option<i32> {
        let (signal, _) = self.signal.take_if(|(_, at)| *at <= uptime())?;
        self.signalled = Some(uptime());
        Some(signal)
    }

    /// True if that signal is the likely cause of an exit. A program may also have ignored it.
    pub(super) fn has_signalled(&self) -> bool {
        self.signalled.is_some_and(|time| uptime() < time + STOPPING)
    }

    /// Freezes or resumes the container, according to the time. Must not be called before its program runs.
    pub(super) fn enforce(&mut self) {
        let has_expired = self.has_expired();
        self.hold.take_if(|until| *until <= uptime());
        if !self.is_over && (self.hold.is_some() || has_expired) {
            self.has_frozen = true;
            if usage::freeze(&self.cgroup, true).is_err() && has_expired {
                // Its standby takes over, so it must not continue.
                self.kill();
            }
        } else if self.has_frozen && (self.is_over || !self.is_paused) {
            self.has_frozen = usage::freeze(&self.cgroup, false).is_err();
        }
        if !has_expired || self.is_over {
            self.next_reset = None;
        } else if uptime() >= *self.next_reset.get_or_insert_with(|| uptime() + RESET) {
            cgroup::processes(&self.cgroup).into_iter().for_each(reset_connections);
            self.next_reset = Some(uptime() + RESET);
        }
    }

    /// Extends the lease, or ends the need for one. A daemon that has restarted does not know the current one.
    pub(super) fn renew(&mut self, until: Option<Duration>, is_paused: bool) {
        let known = self.lease.max(self.lease.and_then(|_known| self.extension()));
        self.lease = until.map(|until| until.max(known.unwrap_or_default()));
        (self.is_paused, self.signal) = (is_paused, None);
        // Without the file, the daemon sends each extension.
        let _ = self.lease.map_or_else(|| fs::remove_file(&self.file), |until| fs::write(&self.file, lease_content(until)));
    }

    /// Freezes the container, at most until this time. Returns when all of its processes have stopped.
    pub(super) fn hold(&mut self, until: Duration) -> io::Result<()> {
        (self.hold, self.is_paused) = (Some(until), false);
        self.enforce();
        let limit = until.min(uptime() + FREEZING);
        while !usage::has_frozen(&self.cgroup) {
            if uptime() >= limit {
                self.hold = None;
                return Err(io::ErrorKind::TimedOut.into());
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Ends the time of [`hold`](Self::hold). Fails if it was over before.
    pub(super) fn release(&mut self) -> io::Result<()> {
        self.hold.take().map(drop).ok_or_else(|| io::ErrorKind::TimedOut.into())
    }

    /// Kills a container that the shim has frozen. With cgroup v1, frozen processes do not end. All get the signal first, so that none
    /// continues.
    pub(super) fn kill(&mut self) {
        if self.has_frozen {
            crate::host::kill_all(&cgroup::processes(&self.cgroup));
            self.is_over = true;
        }
    }
}
