//! The state machine of a task on its worker: determines the next step and the state after it.
//!
//! It makes one step at a time, and states only move forward. The machine only decides: its caller performs the step
//! and reports the outcome. It has no side effects and reads no clock.
//!
//! ```text
//! Assigned ─► Accepted ─► Preparing ─► Ready ─► Starting ─► Running ─► Complete (exit code 0)
//!                             │        waits       │           │
//!                             ▼      for desired   ▼           ▼
//!                         Rejected   `Running`   Failed      Failed (other exit code, or unhealthy)
//! ```
//!
//! From every state that is not final, the desired state `Shutdown` leads to `Shutdown`.
//!
//! # Example
//!
//! The history of a task whose program ends with exit code 3: steps, the states after them, and messages. The task is assigned with the
//! desired state `Ready`. At the step `Hold`, it waits for `Running`.
//!
//! ```text
//! Advance   Accepted   accepted
//! Advance   Preparing  preparing
//! Prepare   Ready      prepared
//! Hold      Ready      prepared
//! Advance   Starting   starting
//! Start     Running    started
//! Wait      Failed     task: non-zero exit (3)
//! ```

#![deny(unsafe_code)]

pub mod freeze;
pub mod journal;
pub mod lease;

use serde::{Deserialize, Serialize};
use skep_types::Time;
use skep_types::object::{ContainerStatus, Task, TaskState, TaskStatus};

/// Docker's error text for a task whose health check failed.
const UNHEALTHY: &str = "dockerexec: unhealthy container";

/// The next step for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Call [`Machine::advance`]: the next state needs no work.
    Advance,
    /// Create the image, networks, volumes and container.
    Prepare,
    /// Start the container.
    Start,
    /// Wait until the container exits or becomes unhealthy.
    Wait,
    /// Stop the unhealthy container and report how it exited.
    GiveUp,
    /// Stop the container.
    Shutdown,
    /// Wait until the desired state changes.
    Hold,
    /// The task has ended; nothing is left to do.
    Finished,
}

/// The outcome of a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The step succeeded.
    Done,
    /// The container exited.
    Exited {
        /// Its exit code.
        code: i32,
        /// The engine's error message, if any.
        error: Option<String>,
    },
    /// The container ended with its host. A service must run again, whatever its exit code is.
    Interrupted {
        /// Its exit code.
        code: i32,
    },
    /// The health check failed. The container is still running.
    Unhealthy,
    /// The step failed.
    Failed {
        /// True if the step should be retried after a short time.
        temporary: bool,
        /// The error message.
        message: String,
    },
}

/// The state machine of one task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Machine {
    status: TaskStatus,
    desired: TaskState,
    is_job: bool,
}

impl Machine {
    /// Creates the machine from the last known state of a task.
    #[must_use]
    pub fn new(task: &Task) -> Self {
        Self { status: task.status.clone(), desired: task.desired, is_job: task.iteration.is_some() }
    }

    /// The current status of the task.
    #[must_use]
    pub fn status(&self) -> &TaskStatus {
        &self.status
    }

    /// Sets the desired state. A change to an earlier state is ignored.
    pub fn desire(&mut self, desired: TaskState) {
        self.desired = self.desired.max(desired);
    }

    /// Records the status of the container.
    pub fn set_container(&mut self, container: ContainerStatus) {
        self.status.container = Some(container);
    }

    /// Records the ports that the engine published on the node for this task.
    pub fn set_ports(&mut self, ports: Vec<skep_types::spec::PortConfig>) {
        self.status.ports = ports;
    }

    /// Records whether the running task is busy.
    pub fn set_busy(&mut self, is_busy: bool) {
        self.status.set_busy(is_busy);
    }

    /// Determines the next step.
    #[must_use]
    pub fn next(&self) -> Step {
        match self.status.state {
            s if s.is_terminal() => Step::Finished,
            _ if self.desired >= TaskState::Shutdown => Step::Shutdown,
            _ if self.status.draining => Step::GiveUp,
            TaskState::New | TaskState::Pending | TaskState::Assigned | TaskState::Accepted => Step::Advance,
            TaskState::Preparing => Step::Prepare,
            TaskState::Ready if self.desired >= TaskState::Running => Step::Advance,
            TaskState::Ready => Step::Hold,
            TaskState::Starting => Step::Start,
            _ => Step::Wait,
        }
    }

    /// Moves to the next state if that needs no work.
    pub fn advance(&mut self, now: Time) {
        match self.status.state {
            TaskState::New | TaskState::Pending | TaskState::Assigned => self.to(TaskState::Accepted, "accepted", now),
            TaskState::Accepted => self.to(TaskState::Preparing, "preparing", now),
            TaskState::Ready if self.desired >= TaskState::Running => self.to(TaskState::Starting, "starting", now),
            _ => {}
        }
    }

    /// Processes the outcome of `step`. Returns true if the step must be retried (after about a second).
    pub fn outcome(&mut self, step: Step, outcome: Outcome, now: Time) -> bool {
        match (step, outcome) {
            (Step::Prepare, Outcome::Failed { temporary: true, message }) => {
                // Users see what the task is waiting for.
                if self.status.err.as_ref() != Some(&message) {
                    self.status.err = Some(message);
                    self.status.timestamp = now;
                }
                return true;
            }
            (_, Outcome::Failed { temporary: true, .. }) => return true,
            // The container may still be running, so stopping it is retried until it succeeds.
            (Step::Shutdown | Step::GiveUp, Outcome::Failed { .. }) => return true,
            (Step::Prepare, Outcome::Done) => self.to(TaskState::Ready, "prepared", now),
            (Step::Start, Outcome::Done) => self.to(TaskState::Running, "started", now),
            (Step::Shutdown, Outcome::Exited { code, .. } | Outcome::Interrupted { code }) => {
                self.exit_code(code);
                self.to(TaskState::Shutdown, "shutdown", now);
            }
            (Step::Shutdown, Outcome::Done) => self.to(TaskState::Shutdown, "shutdown", now),
            (Step::Prepare, Outcome::Failed { message, .. }) => self.fail(TaskState::Rejected, message, now),
            (Step::Start, Outcome::Failed { message, .. }) => {
                self.fail(TaskState::Failed, format!("starting container failed: {message}"), now);
            }
            (_, Outcome::Unhealthy) => {
                // Report this at once, so that the task receives no new requests while it is stopped.
                self.status.draining = true;
                self.status.timestamp = now;
            }
            // The job reports that its work is done, and a second run would repeat it.
            (_, Outcome::Interrupted { code: 0 }) if self.is_job => {
                self.exit_code(0);
                self.to(TaskState::Complete, "finished", now);
            }
            (_, Outcome::Interrupted { code }) => {
                self.exit_code(code);
                self.status.is_interrupted = true;
                let exit = if code == 0 { String::new() } else { format!("non-zero exit ({code}): ") };
                self.fail(TaskState::Failed, format!("task: {exit}interrupted by its host"), now);
            }
            (step, Outcome::Exited { code, error }) => {
                let error = match (step, error) {
                    (Step::GiveUp, Some(cause)) => Some(format!("{cause}: {UNHEALTHY}")),
                    (Step::GiveUp, None) => Some(UNHEALTHY.to_owned()),
                    (_, error) => error,
                };
                self.exit_code(code);
                match error {
                    None if code == 0 => self.to(TaskState::Complete, "finished", now),
                    None => self.fail(TaskState::Failed, format!("task: non-zero exit ({code})"), now),
                    Some(e) => self.fail(TaskState::Failed, format!("task: non-zero exit ({code}): {e}"), now),
                }
            }
            (_, Outcome::Failed { message, .. }) => self.fail(TaskState::Failed, message, now),
            (_, Outcome::Done) => {}
        }
        false
    }

    fn exit_code(&mut self, code: i32) {
        let c = self.status.container.get_or_insert_with(ContainerStatus::default);
        c.exit_code = code;
        c.pid = 0;
    }

    fn to(&mut self, state: TaskState, message: &str, now: Time) {
        if state > self.status.state {
            self.status.state = state;
            self.status.message = message.into();
            self.status.err = None;
            self.status.timestamp = now;
        }
    }

    /// Ends the task with an error. The status message stays that of the state in which it failed, as in Docker.
    fn fail(&mut self, state: TaskState, err: String, now: Time) {
        if state > self.status.state {
            self.status.state = state;
            self.status.err = Some(err);
            self.status.timestamp = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use skep_types::{ServiceId, TaskId};

    fn machine(desired: TaskState) -> Machine {
        let status = TaskStatus { state: TaskState::Assigned, ..TaskStatus::default() };
        Machine::new(&Task { desired, status, slot: 1, ..Task::new(TaskId(1), ServiceId(1), "web") })
    }

    #[test]
    fn task_passes_all_states_in_order() {
        let mut m = machine(TaskState::Ready);
        let mut seen = Vec::new();
        for round in 0..20 {
            match m.next() {
                Step::Advance => m.advance(Time(round)),
                Step::Hold => m.desire(TaskState::Running),
                Step::Wait => assert!(!m.outcome(Step::Wait, Outcome::Exited { code: 3, error: None }, Time(round))),
                Step::Finished => break,
                s => assert!(!m.outcome(s, Outcome::Done, Time(round))),
            }
            let s = m.status();
            if seen.last() != Some(&s.message) {
                seen.push(s.message.clone());
            }
        }
        assert_eq!(seen, ["accepted", "preparing", "prepared", "starting", "started"]);
        assert_eq!(m.status().state, TaskState::Failed);
        assert_eq!(m.status().err.as_deref(), Some("task: non-zero exit (3)"));
    }

    #[test]
    fn example_in_the_documentation_is_the_history_of_a_task() {
        let mut m = machine(TaskState::Ready);
        let mut example = String::new();
        while m.next() != Step::Finished {
            let step = m.next();
            match step {
                Step::Advance => m.advance(Time(1)),
                Step::Hold => m.desire(TaskState::Running),
                Step::Wait => drop(m.outcome(step, Outcome::Exited { code: 3, error: None }, Time(1))),
                _ => drop(m.outcome(step, Outcome::Done, Time(1))),
            }
            let (step, status) = (format!("{step:?}"), m.status());
            let text = status.err.clone().unwrap_or_else(|| status.message.to_string());
            example += &format!("//! {step:<9} {:<10} {text}\n", format!("{:?}", status.state));
        }
        assert!(include_str!("lib.rs").contains(&example), "the example must be:\n{example}");
    }

    #[test]
    fn only_a_job_with_exit_code_0_is_complete_when_its_host_ends() {
        for (iteration, code, state) in
            [(Some(0), 0, TaskState::Complete), (Some(0), 143, TaskState::Failed), (None, 0, TaskState::Failed)]
        {
            let mut m = Machine::new(&Task { iteration, ..Task::new(TaskId(1), ServiceId(1), "web") });
            m.outcome(Step::Wait, Outcome::Interrupted { code }, Time(1));
            assert_eq!(m.status().state, state);
        }
    }

    #[test]
    fn job_task_runs_to_completion() {
        let mut m = machine(TaskState::Ready);
        m.advance(Time(1));
        m.advance(Time(1));
        m.outcome(Step::Prepare, Outcome::Done, Time(1));
        assert_eq!(m.next(), Step::Hold);
        m.desire(TaskState::Complete);
        m.advance(Time(2));
        assert_eq!(m.next(), Step::Start);
        m.outcome(Step::Start, Outcome::Done, Time(2));
        assert_eq!(m.next(), Step::Wait);
        m.outcome(Step::Wait, Outcome::Exited { code: 0, error: None }, Time(3));
        assert_eq!((m.status().state, m.next()), (TaskState::Complete, Step::Finished));
    }

    #[test]
    fn failed_prepare_rejects_task_and_failed_stop_is_retried() {
        let mut m = machine(TaskState::Running);
        m.advance(Time(1));
        m.advance(Time(2));
        let bad = |temporary| Outcome::Failed { temporary, message: "No such image: x".into() };
        assert!(m.outcome(Step::Prepare, bad(true), Time(3)) && m.outcome(Step::Prepare, bad(true), Time(4)));
        assert_eq!((m.status().err.as_deref(), m.status().timestamp), (Some("No such image: x"), Time(3)));
        assert!(!m.outcome(Step::Prepare, bad(false), Time(5)));
        assert_eq!(m.status().state, TaskState::Rejected);
        let mut m = machine(TaskState::Shutdown);
        assert_eq!(m.next(), Step::Shutdown);
        assert!(m.outcome(Step::Shutdown, bad(false), Time(1)));
        assert!(!m.outcome(Step::Shutdown, Outcome::Done, Time(1)));
        assert_eq!(m.status().state, TaskState::Shutdown);
    }

    #[test]
    fn unhealthy_container_is_stopped_and_fails_task() {
        for step in [Step::Start, Step::Wait] {
            let mut m = machine(TaskState::Running);
            while m.next() != step {
                let next = m.next();
                m.advance(Time(1));
                let _ = m.outcome(next, Outcome::Done, Time(1));
            }
            assert!(!m.outcome(step, Outcome::Unhealthy, Time(2)));
            assert!(m.status().draining && !m.status().state.is_terminal());
            assert_eq!(m.next(), Step::GiveUp);
            assert!(!m.outcome(Step::GiveUp, Outcome::Exited { code: 137, error: None }, Time(3)));
            assert_eq!(m.status().state, TaskState::Failed);
            let err = m.status().err.as_deref();
            assert_eq!(err, Some("task: non-zero exit (137): dockerexec: unhealthy container"));
        }
    }

    proptest! {
        #[test]
        fn task_state_never_moves_backwards(events in prop::collection::vec(0u8..8, 0..60)) {
            let mut m = machine(TaskState::Ready);
            for (i, e) in events.iter().enumerate() {
                let (before, step, now) = (m.status().state, m.next(), Time(i as i64));
                match e {
                    0 => m.desire(TaskState::Running),
                    1 => m.desire(TaskState::Shutdown),
                    2 => m.desire(TaskState::Ready),
                    3 => { m.outcome(step, Outcome::Exited { code: 0, error: None }, now); }
                    4 => { m.outcome(step, Outcome::Failed { temporary: false, message: "x".into() }, now); }
                    5 => m.advance(now),
                    6 => { m.outcome(step, Outcome::Unhealthy, now); }
                    _ => { m.outcome(step, Outcome::Done, now); }
                }
                prop_assert!(m.status().state >= before);
                prop_assert!(!before.is_terminal() || m.next() == Step::Finished);
            }
        }
    }
}
