//! Decides whether threads take further requests of a mount. A request that must wait stays in the kernel, so it needs no thread.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Instant;

use rustix::event::epoll::{self, EventData, EventFlags};
use skep_types::sync::lock;

use crate::delay::Waiting;

/// Max requests of a mount at once. A disk that hangs then leaves threads for the other mounts.
const MAX_ACTIVE: usize = 12;

#[derive(Debug)]
struct State {
    active: usize,
    holds: usize,
    /// The journal has too many changes without an acknowledgement.
    throttled: Option<Waiting>,
    /// The next request wakes a thread.
    is_armed: bool,
}

impl State {
    fn is_open(&self) -> bool {
        self.holds == 0 && self.throttled.is_none() && self.active < MAX_ACTIVE
    }
}

/// The gate of a mount.
#[derive(Debug)]
pub(crate) struct Gate {
    state: Mutex<State>,
    emptied: Condvar,
    events: Arc<OwnedFd>,
    device: Arc<OwnedFd>,
    mount: u64,
}

impl Gate {
    /// Returns a gate with one [hold](Self::hold). Its events have the number of the mount.
    pub(crate) fn new(events: Arc<OwnedFd>, device: Arc<OwnedFd>, mount: u64) -> io::Result<Self> {
        epoll::add(&events, &device, EventData::new_u64(mount), EventFlags::ONESHOT)?;
        let state = Mutex::new(State { active: 0, holds: 1, throttled: None, is_armed: false });
        Ok(Self { state, emptied: Condvar::new(), events, device, mount })
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.state);
        change(&mut state);
        if state.is_open() && !state.is_armed {
            let flags = EventFlags::IN | EventFlags::ONESHOT;
            state.is_armed = epoll::modify(&self.events, &self.device, EventData::new_u64(self.mount), flags).is_ok();
        }
        if state.active == 0 && state.holds > 0 {
            self.emptied.notify_all();
        }
    }

    /// Lets the thread that an event has woken read a request, unless the gate is closed. It must then [`leave`](Self::leave).
    pub(crate) fn enter(&self) -> bool {
        let mut state = lock(&self.state);
        let is_open = state.is_open();
        (state.is_armed, state.active) = (false, state.active + usize::from(is_open));
        is_open
    }

    /// Lets other threads take the next requests.
    pub(crate) fn share(&self) {
        self.change(|_| {});
    }

    pub(crate) fn leave(&self) {
        self.change(|state| state.active -= 1);
    }

    pub(crate) fn throttle(&self, waiting: Option<Waiting>) {
        self.change(|state| state.throttled = waiting);
    }

    /// Begins no further request until [`release`](Self::release).
    pub(crate) fn hold(&self) {
        self.change(|state| state.holds += 1);
    }

    pub(crate) fn release(&self) {
        self.change(|state| state.holds -= 1);
    }

    /// Waits for the requests that began before a hold. Returns false if one lasts beyond the deadline.
    pub(crate) fn await_empty(&self, deadline: Instant) -> bool {
        let limit = deadline.saturating_duration_since(Instant::now());
        let waited = self.emptied.wait_timeout_while(lock(&self.state), limit, |state| state.active > 0);
        waited.unwrap_or_else(PoisonError::into_inner).0.active == 0
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        // The keeper's copy of the descriptor would keep it in the set.
        let _ = epoll::delete(&self.events, &self.device);
    }
}
