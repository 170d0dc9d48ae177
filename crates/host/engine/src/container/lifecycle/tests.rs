//! Random histories of requests, exits and crashes against a model of the host.

use proptest::prelude::*;

use super::*;

/// The container's record and what exists of it on the host.
#[derive(Debug, Clone)]
struct Host {
    /// `None` once the container has been deleted.
    record: Option<(ContainerState, Option<Intent>)>,
    shim: Shim,
    network: bool,
    /// The program ignores all signals but SIGKILL.
    stubborn: bool,
    start_fails: bool,
    restart: bool,
    auto_remove: bool,
    now: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shim {
    Absent,
    Created,
    Running,
    /// The process has ended, or was left behind by a killed shim.
    Remains,
}

#[derive(Debug, Clone)]
enum Event {
    Request(Request),
    /// The program ends, or its shim is killed.
    Exit,
    Sleep(u64),
    /// Carries out up to this many effects, then kills the daemon.
    Crash(usize),
    Settings {
        stubborn: bool,
        start_fails: bool,
    },
}

impl Host {
    /// Carries out a step. Returns false if the daemon was killed before the step was complete.
    fn carry_out(&mut self, lifecycle: &mut Lifecycle, step: LifecycleStep, crash_after: &mut Option<usize>) -> bool {
        let mut effect = |change: &mut dyn FnMut()| {
            let alive = *crash_after != Some(0);
            if alive {
                *crash_after = crash_after.map(|effects| effects - 1);
                change();
            }
            alive
        };
        let now = self.now;
        match step {
            LifecycleStep::Wait(_) => true,
            LifecycleStep::Create if self.start_fails => {
                let complete = effect(&mut || self.network = true)
                    && effect(&mut || self.network = false)
                    && effect(&mut || self.record = Some((ContainerState::Exited, None)));
                if complete {
                    lifecycle.start_failed(None, self.auto_remove);
                }
                complete
            }
            LifecycleStep::Create => {
                let complete = effect(&mut || self.network = true) && effect(&mut || self.shim = Shim::Created);
                if complete {
                    lifecycle.created();
                }
                complete
            }
            LifecycleStep::Run => {
                let complete = effect(&mut || self.record = Some((ContainerState::Running, None)))
                    && effect(&mut || self.shim = Shim::Running);
                if complete {
                    lifecycle.started();
                }
                complete
            }
            LifecycleStep::Signal(_) | LifecycleStep::Kill => {
                let ends = step == LifecycleStep::Kill || !self.stubborn;
                let complete = effect(&mut || {
                    if ends {
                        self.shim = Shim::Remains
                    }
                });
                if complete {
                    lifecycle.signalled(step, now);
                    if ends {
                        lifecycle.ended();
                    }
                }
                complete
            }
            LifecycleStep::Finish => {
                let intent = lifecycle.intent_after_exit(self.restart, self.auto_remove);
                let state = if intent == Some(Intent::Start) { ContainerState::Restarting } else { ContainerState::Exited };
                let complete = effect(&mut || self.network = false)
                    && effect(&mut || self.record = Some((state, intent)))
                    && effect(&mut || self.shim = Shim::Absent);
                if complete {
                    lifecycle.finished(intent, now + Duration::from_secs(1));
                }
                complete
            }
            LifecycleStep::Clear => {
                let complete = effect(&mut || self.network = false) && effect(&mut || self.shim = Shim::Absent);
                if complete {
                    lifecycle.cleared();
                }
                complete
            }
            LifecycleStep::Delete => {
                assert!(!self.network && self.shim == Shim::Absent, "the record is deleted last");
                effect(&mut || self.record = None)
            }
        }
    }

    /// The next daemon takes over.
    fn recover(&mut self) -> Option<Lifecycle> {
        let (state, intent) = self.record?;
        let found = match self.shim {
            Shim::Absent => FoundProcess::Nothing,
            Shim::Created => FoundProcess::Created,
            Shim::Running => FoundProcess::Running,
            Shim::Remains => FoundProcess::Remains,
        };
        // At its start, the network manager removes the networks of containers without a shim.
        self.network &= matches!(found, FoundProcess::Created | FoundProcess::Running);
        Some(Lifecycle::recover(state, intent, found, self.now))
    }

    /// Carries out steps until the container waits. With `crash_after`, the daemon is killed once, at the latest when the container
    /// waits, and the next one takes over.
    fn advance(&mut self, lifecycle: &mut Lifecycle, mut crash_after: Option<usize>) {
        // Enough for any sequence of steps without an event in between.
        for _ in 0..20 {
            if self.record.is_none() {
                return;
            }
            let step = lifecycle.next(self.now);
            let waits = matches!(step, LifecycleStep::Wait(_));
            if waits && crash_after.is_none() {
                return;
            }
            if waits || !self.carry_out(lifecycle, step, &mut crash_after) {
                if let Some(next) = self.recover() {
                    *lifecycle = next;
                }
                crash_after = None;
            }
        }
        panic!("no progress: {self:?} {lifecycle:?}");
    }

    fn request(&mut self, lifecycle: &mut Lifecycle, request: Request) -> Result<(), LifecycleRejection> {
        if self.record.is_none() {
            return Err(LifecycleRejection::BeingRemoved);
        }
        lifecycle.request(request, self.now)?;
        if let Some((state, intent)) = &mut self.record {
            *intent = lifecycle.intent();
            if *state == ContainerState::Restarting {
                *state = ContainerState::Exited;
            }
        }
        Ok(())
    }

    /// Lets time pass until nothing more is going to happen.
    fn settle(&mut self, lifecycle: &mut Lifecycle) {
        for _ in 0..20 {
            self.advance(lifecycle, None);
            match lifecycle.next(self.now) {
                LifecycleStep::Wait(Some(at)) => self.now = self.now.max(at),
                _ => return,
            }
        }
        panic!("does not settle: {self:?} {lifecycle:?}");
    }
}

fn ending() -> impl Strategy<Value = Ending> {
    (prop_oneof![Just(15), Just(SIGKILL)], 0..20u64).prop_map(|(signal, grace)| Ending { signal, grace: Some(grace) })
}

fn request() -> impl Strategy<Value = Request> {
    prop_oneof![
        3 => Just(Request::Start),
        2 => ending().prop_map(Request::Stop),
        2 => ending().prop_map(Request::Restart),
        1 => (any::<bool>(), any::<bool>()).prop_map(|(force, volumes)| Request::Remove { force, volumes }),
    ]
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => request().prop_map(Event::Request),
        2 => Just(Event::Exit),
        2 => (0..30u64).prop_map(Event::Sleep),
        4 => (0..8usize).prop_map(Event::Crash),
        1 => (any::<bool>(), any::<bool>()).prop_map(|(stubborn, start_fails)| Event::Settings { stubborn, start_fails }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 5000, failure_persistence: None, ..ProptestConfig::default() })]

    /// The last operation takes full effect after any history, even if the daemon is killed during it. No process or network remains
    /// that the record does not contain.
    #[test]
    fn last_accepted_request_takes_effect_despite_crashes(
        events in prop::collection::vec(event(), 0..30),
        last in request(),
        crash in 0..10usize,
        restart in any::<bool>(),
        auto_remove in any::<bool>(),
    ) {
        let mut host = Host {
            record: Some((ContainerState::Created, None)),
            shim: Shim::Absent,
            network: false,
            stubborn: false,
            start_fails: false,
            restart: restart && !auto_remove,
            auto_remove,
            now: Duration::ZERO,
        };
        let mut lifecycle = host.recover().expect("the container exists");
        for event in events {
            let mut crash_after = None;
            match event {
                // Rejections are part of the history.
                Event::Request(request) => _ = host.request(&mut lifecycle, request),
                Event::Exit if host.shim == Shim::Running => {
                    host.shim = Shim::Remains;
                    lifecycle.ended();
                }
                Event::Exit => {}
                Event::Sleep(seconds) => host.now += Duration::from_secs(seconds),
                Event::Crash(after) => crash_after = Some(after),
                Event::Settings { stubborn, start_fails } => (host.stubborn, host.start_fails) = (stubborn, start_fails),
            }
            host.advance(&mut lifecycle, crash_after);
        }
        host.start_fails = false;
        let existed = host.record.is_some();
        let answer = host.request(&mut lifecycle, last);
        host.advance(&mut lifecycle, Some(crash));
        host.settle(&mut lifecycle);

        let runs = host.shim == Shim::Running;
        let recorded = matches!(host.record, Some((ContainerState::Running, _)));
        prop_assert_eq!(runs, recorded, "{:?}", host);
        prop_assert_eq!(runs, host.network, "{:?}", host);
        prop_assert!(runs || host.shim == Shim::Absent, "{:?}", host);
        match (last, answer) {
            (Request::Start | Request::Restart(_), Ok(())) | (Request::Start, Err(LifecycleRejection::Running)) => prop_assert!(runs),
            (Request::Stop(_), _) => prop_assert!(!runs),
            (Request::Remove { .. }, Ok(())) => prop_assert!(host.record.is_none()),
            (Request::Remove { force, .. }, Err(_)) => prop_assert!(!force || !existed),
            (_, Err(rejection)) => prop_assert_eq!(rejection, LifecycleRejection::BeingRemoved),
        }
    }
}

#[test]
fn sigkill_as_stop_signal_is_sent_at_once() {
    let mut lifecycle = Lifecycle::recover(ContainerState::Running, None, FoundProcess::Running, Duration::ZERO);
    let ending = Ending { signal: SIGKILL, grace: Some(10) };
    assert_eq!(lifecycle.request(Request::Stop(ending), Duration::ZERO), Ok(()));
    assert_eq!(lifecycle.next(Duration::ZERO), LifecycleStep::Kill);
}

#[test]
fn wait_for_a_standby_postpones_sigkill_within_a_limit() {
    let seconds = Duration::from_secs;
    let stop = Intent::Stop(Ending { signal: 15, grace: Some(10) });
    let mut lifecycle = Lifecycle::recover(ContainerState::Running, Some(stop), FoundProcess::Running, seconds(0));
    lifecycle.signalled(LifecycleStep::Signal(15), seconds(0));
    lifecycle.postpone_kill(seconds(7));
    assert_eq!(lifecycle.next(seconds(10)), LifecycleStep::Wait(Some(seconds(17))));
    lifecycle.postpone_kill(seconds(1000));
    assert_eq!(lifecycle.next(seconds(17)), LifecycleStep::Wait(Some(seconds(100))));
    assert_eq!(lifecycle.request(Request::Stop(Ending::KILL), seconds(20)), Ok(()));
    lifecycle.postpone_kill(seconds(3));
    assert_eq!(lifecycle.next(seconds(20)), LifecycleStep::Kill);
}

#[test]
fn restart_delay_doubles_until_a_stable_run() {
    let delays: Vec<_> = (0..12).map(|count| restart_delay(Duration::from_secs(1), count).as_millis()).collect();
    assert_eq!(delays[..4], [100, 200, 400, 800]);
    assert_eq!(delays[11], 60_000);
    assert_eq!(restart_delay(STABLE_RUN, 11), DELAY.first);
}
