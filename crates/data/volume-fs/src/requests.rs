//! Answers the requests of the daemon.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use skep_journal::control::{Request, Response, receive, send};
use skep_types::JournalId;
use skep_types::sync::lock;

use crate::link::Link;
use crate::mount::Mount;
use crate::server::Server;
use crate::setup::{self, Order};
use crate::watch::Watcher;

/// Mounts on which no request is under way, until this is dropped.
#[derive(Debug)]
pub(crate) struct Held {
    mounts: Vec<Arc<Mount>>,
    deadline: Instant,
}

impl Held {
    /// Fails if a request lasts beyond the deadline.
    pub(crate) fn new(mounts: Vec<Arc<Mount>>, deadline: Instant) -> io::Result<Self> {
        mounts.iter().for_each(|mount| mount.gate.hold());
        let held = Self { mounts, deadline };
        match held.mounts.iter().all(|mount| mount.gate.await_empty(deadline)) {
            true => Ok(held),
            false => Err(io::Error::other("a call is still waiting for the disk")),
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.mounts.iter().for_each(|mount| mount.gate.release());
    }
}

/// The state of one connection.
struct Client<'a> {
    server: &'a Server,
    held: Option<Held>,
    /// The number of a mount, and its watcher.
    watcher: Option<(u64, Arc<Watcher>)>,
}

/// Answers requests until the connection ends.
pub(crate) fn serve(server: &Server, stream: &UnixStream) {
    let mut client = Client { server, held: None, watcher: None };
    loop {
        // The end of the connection also ends its hold.
        let left = client.held.as_ref().map(|held| held.deadline.saturating_duration_since(Instant::now()));
        let limited = stream.set_read_timeout(left.map(|left| left.max(Duration::from_millis(1))));
        let Ok(request) = limited.and_then(|()| receive(stream)) else { return };
        let response = client.answer(request).unwrap_or_else(|error| Response::Failed(error.to_string()));
        if send(stream, &response).is_err() {
            return;
        }
    }
}

impl Client<'_> {
    fn find(&self, volume: &str) -> io::Result<Arc<Mount>> {
        let found = self.server.mounts().into_iter().find(|mount| mount.volume == volume);
        found.ok_or_else(|| io::Error::other(format!("volume {volume} is not mounted")))
    }

    fn link(&self, id: JournalId) -> io::Result<Arc<Link>> {
        let found = self.server.mounts().iter().filter_map(|mount| mount.journal()).find(|journal| journal.id == id);
        found.map(|journal| journal.link).ok_or_else(|| io::Error::other("the journal has ended"))
    }

    fn take_held(&mut self) -> io::Result<Held> {
        self.held.take().ok_or_else(|| io::Error::other("no volume is held"))
    }

    fn answer(&mut self, request: Request) -> io::Result<Response> {
        let server = self.server;
        match request {
            Request::Upgrade(program) => {
                let _turn = lock(&server.last);
                server.upgrade(&program)?;
            }
            Request::Mount { volume, path, rule, needs_id_maps } => {
                let mut last = lock(&server.last);
                if self.find(&volume).is_err() {
                    *last += 1;
                    let order = Order { id: *last, volume, path: &path, rule, needs_id_maps, source: &server.dir };
                    let (mount, root) = setup::prepare(order, &server.shared).inspect_err(|_| server.release(*last))?;
                    server.add(&mount);
                    mount.gate.release();
                    setup::attach(&mount, &root).inspect_err(|_| server.forget(&mount))?;
                }
            }
            Request::Unmount { volume, is_forced } => {
                let _turn = lock(&server.last);
                if let Ok(mount) = self.find(&volume) {
                    mount.unmount(is_forced)?;
                    mount.await_writeback();
                    server.forget(&mount);
                }
            }
            Request::Rules(rules) => {
                let mounts = server.mounts();
                mounts.iter().try_for_each(|mount| rules.get(&mount.volume).map_or(Ok(()), |rule| mount.set_rule(*rule)))?;
                mounts.iter().for_each(|mount| mount.release_killed());
                return Ok(Response::Mounts(mounts.iter().map(|mount| (mount.volume.clone(), mount.state())).collect()));
            }
            Request::Hold(volumes, limit) => {
                let mounts = volumes.iter().map(|volume| self.find(volume)).collect::<io::Result<_>>()?;
                self.held = Some(Held::new(mounts, Instant::now() + limit)?);
            }
            Request::Begin { journal, group, peer } => {
                let (held, _turn) = (self.take_held()?, lock(&server.last));
                // The comparison also adds records.
                let _unchanged = Vec::from_iter(held.mounts.iter().map(|mount| mount.changes.write()));
                held.mounts.iter().filter_map(|mount| mount.journal()).for_each(|old| old.link.end(old.id, None));
                Link::begin(&server.links(), (journal, held.mounts.clone()), (group, *peer), server.dial)?;
            }
            Request::Redirect(journal, peer) => self.link(journal)?.redirect(*peer),
            Request::Flush(journal, limit) => {
                return Ok(self.link(journal)?.flush(journal, limit)?.map_or(Response::Done, Response::Synced));
            }
            Request::End(journal) => self.link(journal).into_iter().for_each(|link| link.end(journal, None)),
            Request::Record(new, spools) => {
                let (held, _turn, time) = (self.take_held()?, lock(&server.last), skep_types::clock::now());
                let mark = |mount: &Arc<Mount>| Some((mount.volume.clone(), mount.mark_history(new, &spools, time)?));
                return Ok(Response::Recording(time, held.mounts.iter().filter_map(mark).collect()));
            }
            Request::Confirm(volumes) => {
                server
                    .mounts()
                    .iter()
                    .filter(|mount| volumes.contains(&mount.volume))
                    .for_each(|mount| mount.confirm_history());
            }
            Request::Cut(volumes) => server.cut_histories(|mount| volumes.contains(&mount.volume)),
            Request::EndHistory(volume) => self.find(&volume).iter().for_each(|mount| server.end_history(mount)),
            Request::Watch(volume) => {
                let mount = self.find(&volume)?;
                self.watcher = Some((mount.id, mount.watchers.add()));
            }
            Request::TakeWritten => {
                // Changes after an unmount are not seen.
                let current = self.watcher.as_ref().filter(|(mount, _)| server.mount(*mount).is_some());
                return Ok(Response::Written(current.ok_or_else(|| io::Error::other("no volume is watched"))?.1.take()));
            }
        }
        Ok(Response::Done)
    }
}
