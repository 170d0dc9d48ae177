//! Pauses daemons: when a test requests it, and at random under `cargo xtask test --stress`. A random pause makes a test fail if it checks
//! a state without waiting for it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::thread::sleep;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::process::{Pid, Signal, kill_process};
use skep_playground::PlaygroundConfig;
use skep_playground::host::PlaygroundHost;
use skep_playground::swarm::Playground;
use skep_types::sync::lock;

/// Longest random pause in milliseconds: that of a busy machine, well below the time after which a node is down.
const MAX_PAUSE: u64 = 800;
/// Longest time between two random pauses in milliseconds.
const MAX_GAP: u64 = 2000;

/// The hosts whose daemons the test has paused. Random pauses leave them alone, and end with this value.
#[derive(Debug, Default)]
pub(super) struct Pauses(Arc<Mutex<BTreeSet<String>>>);

impl Pauses {
    pub(super) fn start(playground: &Playground) -> Self {
        let pauses = Self::default();
        if std::env::var_os("SKEP_STRESS").is_some() {
            let paused = Arc::downgrade(&pauses.0);
            let hosts = playground.hosts.clone();
            let config = playground.place.clone();
            std::thread::spawn(move || pause_at_random(&paused, &hosts, &config));
        }
        pauses
    }

    pub(super) fn set(&self, host: &PlaygroundHost, config: &PlaygroundConfig, is_paused: bool) {
        let mut paused = lock(&self.0);
        if is_paused {
            paused.insert(host.name.clone());
            signal(host.daemon(config), Signal::STOP);
        } else {
            paused.remove(&host.name);
            signal(host.daemon(config), Signal::CONT);
        }
    }
}

fn pause_at_random(paused: &Weak<Mutex<BTreeSet<String>>>, hosts: &[PlaygroundHost], config: &PlaygroundConfig) {
    let mut random = StdRng::seed_from_u64(std::time::UNIX_EPOCH.elapsed().unwrap_or_default().subsec_nanos().into());
    loop {
        sleep(Duration::from_millis(random.random_range(0..MAX_GAP)));
        let Some(paused) = paused.upgrade() else { return };
        let paused = lock(&paused);
        let host = &hosts[random.random_range(0..hosts.len())];
        if !paused.contains(&host.name) {
            let daemon = host.daemon(config);
            let pause = Duration::from_millis(random.random_range(0..MAX_PAUSE));
            eprintln!("stress: pausing {} for {pause:?}", host.name);
            signal(daemon, Signal::STOP);
            sleep(pause);
            signal(daemon, Signal::CONT);
        }
    }
}

pub(super) fn signal(daemon: Option<i32>, signal: Signal) {
    // The daemon may have ended in the meantime.
    let _ = daemon.and_then(Pid::from_raw).map(|pid| kill_process(pid, signal));
}
