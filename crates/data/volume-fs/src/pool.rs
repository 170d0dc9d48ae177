//! The threads that take requests from all mounts. There is one more whenever all are busy.

use std::io;
use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use nix::sched::{CloneFlags, unshare};
use rustix::event::epoll;
use rustix::io::Errno;
use rustix::thread::{CapabilitiesSecureBits, CapabilitySet, capabilities, set_capabilities, set_capabilities_secure_bits};
use skep_types::sync::lock;

use crate::calls::{self, Identity};
use crate::memory::{Slot, Unfinished};
use crate::mount::Mount;
use crate::server::Server;

/// Max threads. Each has a slot of 1 MiB.
const MAX_THREADS: usize = 32;
/// Number of servers that may die with one request. It then fails, because it may be the cause.
const MAX_ATTEMPTS: u64 = 5;

/// The threads of a server.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    threads: AtomicUsize,
    idle: AtomicUsize,
    /// The slots of previous servers that no thread has yet.
    spare: Mutex<Vec<Slot>>,
}

/// Lets this thread create files for any user, with the rights that the kernel has checked already.
fn prepare_thread() -> io::Result<Identity> {
    // Each thread needs its own umask.
    unshare(CloneFlags::CLONE_FS)?;
    set_capabilities_secure_bits(CapabilitiesSecureBits::NO_SETUID_FIXUP)?;
    // Quotas and the blocks that a disk reserves for root apply as without the mount.
    let mut sets = capabilities(None)?;
    sets.effective.remove(CapabilitySet::SYS_RESOURCE);
    set_capabilities(None, sets)?;
    Ok(Identity::default())
}

impl Pool {
    /// Completes the requests of the previous server. No other request may have begun.
    pub(crate) fn recover(&self, server: &Server) -> io::Result<()> {
        let memory = server.shared.memory;
        for (mount, answer, _remembered) in memory.waiting() {
            server.mount(mount).iter().for_each(|mount| mount.end_sync(answer, None));
        }
        let mut slots = memory.used_slots()?;
        let complete = || {
            let mut identity = prepare_thread()?;
            for slot in &mut slots {
                match slot.unfinished().and_then(|(mount, left)| Some((server.mount(mount)?, left))) {
                    Some((mount, Unfinished::Answer(answer))) => calls::deliver(&mount, answer, None),
                    Some((mount, Unfinished::Request(..MAX_ATTEMPTS))) => calls::serve(&mount, slot, &mut identity, true),
                    Some((mount, Unfinished::Request(_))) => calls::refuse(&mount, slot),
                    None => {}
                }
                slot.state.clear();
            }
            Ok(())
        };
        std::thread::scope(|scope| scope.spawn(complete).join())
            .unwrap_or_else(|_panic| Err(io::Error::from(io::ErrorKind::Other)))?;
        *lock(&self.spare) = slots;
        Ok(())
    }

    /// Starts a thread, unless there are enough.
    pub(crate) fn grow(&self, server: &Arc<Server>) -> io::Result<()> {
        let more = |threads: usize| (threads < MAX_THREADS).then_some(threads + 1);
        if self.threads.try_update(Ordering::Relaxed, Ordering::Relaxed, more).is_err() {
            return Ok(());
        }
        let spare = lock(&self.spare).pop();
        let (slot, shared) = (spare.map_or_else(|| server.shared.memory.next_slot(), Ok)?, Arc::clone(server));
        self.idle.fetch_add(1, Ordering::Relaxed);
        let run = move || {
            let Err(error) = shared.pool.work(&shared, slot);
            eprintln!("skep {}: serve requests: {error}", crate::COMMAND);
            crate::server::restart();
        };
        std::thread::Builder::new().name("requests".to_owned()).spawn(run).map(drop).inspect_err(|_| {
            self.idle.fetch_sub(1, Ordering::Relaxed);
        })
    }

    fn work(&self, server: &Arc<Server>, mut slot: Slot) -> io::Result<std::convert::Infallible> {
        let mut identity = prepare_thread()?;
        loop {
            let mut event = [MaybeUninit::uninit()];
            let id = match epoll::wait(&server.shared.events, &mut event, None) {
                Ok(([event], _)) => event.data.u64(),
                Ok(_) | Err(Errno::INTR) => continue,
                Err(error) => return Err(error.into()),
            };
            let Some(mount) = server.mount(id).filter(|mount| mount.gate.enter()) else { continue };
            if self.idle.fetch_sub(1, Ordering::Relaxed) == 1 {
                // Without another thread, requests only wait longer.
                let _ = self.grow(server);
            }
            if take_requests(&mount, &mut slot, &mut identity).is_err() {
                // A user has detached or aborted the mount.
                mount.gate.hold();
                server.forget(&mount);
            }
            self.idle.fetch_add(1, Ordering::Relaxed);
            mount.gate.leave();
        }
    }
}

fn take_requests(mount: &Mount, slot: &mut Slot, identity: &mut Identity) -> Result<(), Errno> {
    if slot.read(mount.id, &mount.device)? {
        mount.gate.share();
        calls::serve(mount, slot, identity, false);
        slot.state.clear();
    }
    Ok(())
}
