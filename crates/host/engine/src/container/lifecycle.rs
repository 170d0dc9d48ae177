//! Decides the next step in the life of a container. This module does no I/O and reads no clock: its caller passes the time and
//! carries out the steps.
//!
//! ```text
//!              Create                  Run
//!  ┌─► Absent ─────────────► Created ─────────────► Running ──┐
//!  │    │   ▲                   │                    │  ▲  Signal, Kill
//!  │    │   │ Clear             │ interrupted        │  └─────┘
//!  │    │   │                   ▼                    │ the process ended,
//!  │    │   └─────────────── Leftover                │ or its shim was killed
//!  │    │                                            ▼
//!  │    │ Delete                Finish             Ended
//!  │    ▼    └───────────────────────────────────────┘
//!  │   gone                                          │
//!  └─────────────────────────────────────────────────┘
//! ```
//!
//! The [`Intent`] says where the container is heading. It is stored in the container's record before the first step towards it,
//! so that the next daemon can complete the operation after a crash: [`Lifecycle::recover`] combines the record with the
//! processes that are found on the host. If two requests contradict each other, the later one decides.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use skep_types::backoff::Backoff;
use skep_types::container::{ContainerState, EngineRestart};
use skep_types::journal::MAX_GRACE_PERIODS;

/// The signal that no process can ignore.
pub(crate) const SIGKILL: i32 = 9;
/// Interval between SIGKILLs. The first one may have no effect on a container that is being paused at the same time.
const KILL_INTERVAL: Duration = Duration::from_secs(10);
/// Delay of a restart policy.
const DELAY: Backoff = Backoff { first: Duration::from_millis(100), max: Duration::from_secs(60) };
/// After running this long, a container restarts with the first delay again.
const STABLE_RUN: Duration = Duration::from_secs(10);

/// How to end a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ending {
    /// The first signal.
    pub signal: i32,
    /// Seconds until SIGKILL; `None` waits without limit.
    pub grace: Option<u64>,
}

impl Ending {
    /// Ends a container with SIGKILL.
    pub(crate) const KILL: Self = Self { signal: SIGKILL, grace: Some(0) };
}

/// The operation that a container is undergoing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intent {
    /// Run the container.
    Start,
    /// End the container.
    Stop(Ending),
    /// End the container, then run it again.
    Restart(Ending),
    /// End the container if it runs, then delete it.
    Remove {
        /// Also delete its anonymous volumes.
        volumes: bool,
    },
}

/// A request to change the state of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    Start,
    Stop(Ending),
    Restart(Ending),
    Remove { force: bool, volumes: bool },
}

/// Why a request is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LifecycleRejection {
    Running,
    NotRunning,
    /// The container waits for the next start of its restart policy.
    Restarting,
    BeingRemoved,
}

/// Parts of a container that exist on the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProcessState {
    /// No process and no network.
    Absent,
    /// The shim has created the container, and its program waits to be run.
    Created,
    Running,
    /// The process has ended. The exit is not recorded and the network not released yet.
    Ended,
    /// Remains of a start that was interrupted.
    Leftover,
}

/// State of a container's process when a new daemon starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FoundProcess {
    Nothing,
    /// The shim responds, and the program waits to be run.
    Created,
    Running,
    /// Files or processes, but no shim that responds.
    Remains,
}

/// The next action for the owner of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LifecycleStep {
    /// Wait for a request, for the end of the process, or until the given time.
    Wait(Option<Duration>),
    /// Set up network and volumes, and let a shim create the container.
    Create,
    /// Run the program of the created container.
    Run,
    /// Send a signal to the container's first process.
    Signal(i32),
    /// Send SIGKILL to the container's first process.
    Kill,
    /// Record the exit and release the network.
    Finish,
    /// Kill the remaining processes of an interrupted start, and release its resources.
    Clear,
    /// Delete the container's files, and its record last.
    Delete,
}

/// State machine of one container. Times are durations since any fixed point.
#[derive(Debug, Clone)]
pub(crate) struct Lifecycle {
    process: ProcessState,
    intent: Option<Intent>,
    /// Signal that has not been sent yet.
    signal: Option<i32>,
    kill_at: Option<Duration>,
    /// Time beyond which SIGKILL is not postponed.
    last_kill: Duration,
    start_at: Duration,
}

impl Lifecycle {
    /// Continues with the state that the previous daemon recorded and the processes that exist on the host.
    pub(crate) fn recover(state: ContainerState, intent: Option<Intent>, found: FoundProcess, now: Duration) -> Self {
        let process = match (state == ContainerState::Running, found) {
            (true, FoundProcess::Running) => ProcessState::Running,
            (true, FoundProcess::Created) => ProcessState::Created,
            (true, FoundProcess::Nothing | FoundProcess::Remains) => ProcessState::Ended,
            (false, FoundProcess::Nothing) => ProcessState::Absent,
            (false, _) => ProcessState::Leftover,
        };
        // Earlier releases recorded no intent.
        let intent = intent.or(match state {
            ContainerState::Restarting => Some(Intent::Start),
            ContainerState::Removing => Some(Intent::Remove { volumes: false }),
            _ => None,
        });
        let mut lifecycle = Self { process, intent, signal: None, kill_at: None, last_kill: Duration::MAX, start_at: now };
        match intent {
            // The program may not have received the signal.
            Some(Intent::Stop(ending) | Intent::Restart(ending)) => lifecycle.end(ending, now),
            Some(Intent::Remove { .. }) => lifecycle.end(Ending::KILL, now),
            // The record says `Running` from the moment before the program is run.
            None if process == ProcessState::Created => lifecycle.intent = Some(Intent::Start),
            Some(Intent::Start) | None => {}
        }
        lifecycle
    }

    pub(crate) fn intent(&self) -> Option<Intent> {
        self.intent
    }

    pub(crate) fn process(&self) -> ProcessState {
        self.process
    }

    /// Returns the next step. It does not change until the outcome of the step is reported.
    pub(crate) fn next(&self, now: Duration) -> LifecycleStep {
        let is_due = |at: Duration| at <= now;
        match self.process {
            ProcessState::Leftover => LifecycleStep::Clear,
            ProcessState::Ended => LifecycleStep::Finish,
            ProcessState::Created if self.intent == Some(Intent::Start) => LifecycleStep::Run,
            ProcessState::Created => LifecycleStep::Clear,
            ProcessState::Running => match (self.signal, self.kill_at) {
                (Some(signal), _) => LifecycleStep::Signal(signal),
                (None, Some(at)) if is_due(at) => LifecycleStep::Kill,
                (None, at) => LifecycleStep::Wait(at),
            },
            ProcessState::Absent => match self.intent {
                Some(Intent::Start | Intent::Restart(_)) if is_due(self.start_at) => LifecycleStep::Create,
                Some(Intent::Start | Intent::Restart(_)) => LifecycleStep::Wait(Some(self.start_at)),
                Some(Intent::Remove { .. }) => LifecycleStep::Delete,
                Some(Intent::Stop(_)) | None => LifecycleStep::Wait(None),
            },
        }
    }

    /// Accepts or rejects a request. After accepting one, the caller must store the new intent before it continues.
    pub(crate) fn request(&mut self, request: Request, now: Duration) -> Result<(), LifecycleRejection> {
        if let Some(Intent::Remove { volumes }) = &mut self.intent {
            return match request {
                Request::Remove { volumes: more, .. } => {
                    *volumes |= more;
                    Ok(())
                }
                Request::Stop(_) if self.process == ProcessState::Running => Ok(()),
                _ => Err(LifecycleRejection::BeingRemoved),
            };
        }
        if self.process == ProcessState::Running {
            self.request_while_running(request, now)
        } else {
            self.request_while_stopped(request, now)
        }
    }

    fn request_while_running(&mut self, request: Request, now: Duration) -> Result<(), LifecycleRejection> {
        match (request, self.intent) {
            (Request::Start, Some(Intent::Stop(ending) | Intent::Restart(ending))) => {
                self.intent = Some(Intent::Restart(ending));
                return Ok(());
            }
            (Request::Start, _) | (Request::Remove { force: false, .. }, _) => return Err(LifecycleRejection::Running),
            (Request::Stop(ending), _) => {
                self.intent = Some(Intent::Stop(ending));
                self.end(ending, now);
            }
            (Request::Restart(ending), _) => {
                self.intent = Some(Intent::Restart(ending));
                self.end(ending, now);
            }
            (Request::Remove { volumes, .. }, _) => {
                self.intent = Some(Intent::Remove { volumes });
                self.end(Ending::KILL, now);
            }
        }
        Ok(())
    }

    fn request_while_stopped(&mut self, request: Request, now: Duration) -> Result<(), LifecycleRejection> {
        let waits_for_start = self.intent == Some(Intent::Start);
        self.intent = match request {
            Request::Start | Request::Restart(_) => {
                self.start_at = now;
                Some(Intent::Start)
            }
            // Cancels the start that the restart policy has scheduled.
            Request::Stop(_) if waits_for_start => None,
            Request::Stop(_) => return Err(LifecycleRejection::NotRunning),
            Request::Remove { force: false, .. } if waits_for_start => return Err(LifecycleRejection::Restarting),
            Request::Remove { volumes, .. } => Some(Intent::Remove { volumes }),
        };
        Ok(())
    }

    /// Prepares the signals for the running process. If it is being ended already, the earlier deadline applies.
    fn end(&mut self, ending: Ending, now: Duration) {
        if self.process != ProcessState::Running {
            return;
        }
        let kills = ending.signal == SIGKILL;
        let grace = if kills { Some(0) } else { ending.grace };
        let after = |periods| grace.map(|seconds| now.saturating_add(Duration::from_secs(seconds).saturating_mul(periods)));
        self.last_kill = self.last_kill.min(after(MAX_GRACE_PERIODS).unwrap_or(Duration::MAX));
        self.kill_at = match (self.kill_at, after(1)) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        };
        self.signal = (!kills).then_some(ending.signal);
    }

    /// Gives a stopping process the time that it has waited for a standby. It would otherwise be killed while it saves its state.
    pub(crate) fn postpone_kill(&mut self, delay: Duration) {
        self.kill_at = self.kill_at.map(|at| at.saturating_add(delay).min(self.last_kill).max(at));
    }

    /// [`LifecycleStep::Create`] has succeeded.
    pub(crate) fn created(&mut self) {
        self.process = ProcessState::Created;
    }

    /// [`LifecycleStep::Run`] has succeeded.
    pub(crate) fn started(&mut self) {
        *self = Self {
            process: ProcessState::Running,
            intent: None,
            signal: None,
            kill_at: None,
            last_kill: Duration::MAX,
            start_at: Duration::ZERO,
        };
    }

    /// [`LifecycleStep::Create`] or [`LifecycleStep::Run`] has failed, and its remains are gone. The container is not started again before
    /// `retry_at`, or not at all.
    pub(crate) fn start_failed(&mut self, retry_at: Option<Duration>, auto_remove: bool) {
        self.process = ProcessState::Absent;
        self.intent = match retry_at {
            Some(_) => Some(Intent::Start),
            None if auto_remove => Some(Intent::Remove { volumes: true }),
            None => None,
        };
        self.start_at = retry_at.unwrap_or_default();
    }

    /// [`LifecycleStep::Signal`] or [`LifecycleStep::Kill`] has been carried out.
    pub(crate) fn signalled(&mut self, step: LifecycleStep, now: Duration) {
        self.signal = None;
        if step == LifecycleStep::Kill {
            self.kill_at = Some(now + KILL_INTERVAL);
        }
    }

    /// The process has ended.
    pub(crate) fn ended(&mut self) {
        self.process = ProcessState::Ended;
    }

    /// Returns the intent that follows the end of the process. `restart` is true if the restart policy applies.
    pub(crate) fn intent_after_exit(&self, restart: bool, auto_remove: bool) -> Option<Intent> {
        match self.intent {
            Some(Intent::Remove { volumes }) => Some(Intent::Remove { volumes }),
            Some(Intent::Restart(_)) => Some(Intent::Start),
            Some(Intent::Start) | None if restart => Some(Intent::Start),
            _ if auto_remove => Some(Intent::Remove { volumes: true }),
            _ => None,
        }
    }

    /// [`LifecycleStep::Finish`] has been carried out, and the record contains the new intent.
    pub(crate) fn finished(&mut self, intent: Option<Intent>, start_at: Duration) {
        *self = Self { process: ProcessState::Absent, intent, signal: None, kill_at: None, last_kill: Duration::MAX, start_at };
    }

    /// [`LifecycleStep::Clear`] has been carried out.
    pub(crate) fn cleared(&mut self) {
        self.process = ProcessState::Absent;
    }
}

/// True if the restart policy applies to a container that ended without a request.
pub(crate) fn restarts(policy: &EngineRestart, exit_code: i32, restart_count: u32) -> bool {
    match policy.name.as_str() {
        "always" | "unless-stopped" => true,
        "on-failure" => exit_code != 0 && (policy.max_retry == 0 || restart_count < policy.max_retry),
        _ => false,
    }
}

/// Returns the delay before the next start of the restart policy.
pub(crate) fn restart_delay(ran: Duration, restart_count: u32) -> Duration {
    let attempt = if ran >= STABLE_RUN { 0 } else { restart_count };
    DELAY.nth(attempt)
}

#[cfg(test)]
mod tests;
