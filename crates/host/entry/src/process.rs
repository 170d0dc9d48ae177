//! The process of the entry: `skep entry run EXEC_ROOT VERSION`. Like a shim, it outlives the daemon, which finds it again by its
//! socket.
//!
//! The daemon passes the control socket as standard input. The process runs as a user of its own, without access to files and
//! other processes. It keeps one capability, for listening on ports below 1024. It can open connections to any address that the
//! host reaches.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixListener as StdListener;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{DumpableBehavior, Gid, Resource, Rlimit, Uid, getrlimit, set_dumpable_behavior, setrlimit, setsid};
use rustix::stdio::dup2_stdin;
use rustix::thread::{
    CapabilitySet, CapabilitySets, set_capabilities, set_keep_capabilities, set_no_new_privs, set_thread_groups,
    set_thread_res_gid, set_thread_res_uid,
};
use skep_types::edits::EDITS_FORMAT;
use skep_types::entry::{HTTP, HTTPS};
use skep_types::metrics::ResponseCounts;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::time::{Instant, Interval};

use crate::control::{self, Command, Inbox, Status, Update};
use crate::ports::{self, Ports};
use crate::server::Server;
use crate::threads::Threads;
use crate::wake;

/// User and group of the process. No distribution or service manager assigns this number, so no other process may send signals to
/// this one.
const USER: u32 = 65_527;
/// Interval at which the daemon gets changed numbers of responses. Prometheus usually reads them every 15 s or less often.
const COUNTING: Duration = Duration::from_secs(2);

/// Runs the process until the daemon stops it. Returns the exit code. `filter` restricts the system calls of the only thread, as soon as it
/// needs no more than sockets.
#[must_use]
pub fn main(args: &[String], filter: fn() -> io::Result<()>) -> i32 {
    // The first argument only shows to which daemon the process belongs.
    let [_exec_root, version] = args else {
        eprintln!("skep: this command is for internal use by the daemon");
        return 1;
    };
    match run(version, filter) {
        Ok(()) => 0,
        Err(e) => {
            eprintln!("skep entry: {e}");
            1
        }
    }
}

fn run(version: &str, filter: fn() -> io::Result<()>) -> io::Result<()> {
    let listener = StdListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    listener.set_nonblocking(true)?;
    // Otherwise the socket would still listen after the process has closed it.
    dup2_stdin(File::open("/dev/null")?)?;
    // Keys pressed in the terminal of the daemon must not end this process. Fails if it already has its own session.
    let _ = setsid();
    raise_limits()?;
    drop_privileges().map_err(|e| io::Error::new(e.kind(), format!("drop the privileges of root: {e}")))?;
    let cores = std::thread::available_parallelism().map_or(2, std::num::NonZero::get);
    if let Err(e) = filter() {
        eprintln!("skep entry: system calls are not restricted: {e}");
    }
    let threads = Threads::start(cores)?;
    // This thread only accepts connections and commands.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let server = Server::new(threads).map_err(io::Error::other)?;
        let all = watch::Sender::new(Ports::default());
        for (port, is_encrypted) in [(HTTP, false), (HTTPS, true)] {
            tokio::spawn(ports::serve(Arc::clone(&server), port, is_encrypted, all.clone()));
        }
        control(server, UnixListener::from_std(listener)?, version.to_owned(), all).await;
        Ok(())
    })
}

/// Allows as many open files as possible: each client needs one for itself and one for a task.
fn raise_limits() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    Ok(setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })?)
}

/// Changes the user, and keeps only the capability for ports below 1024. Must run before other threads exist.
fn drop_privileges() -> io::Result<()> {
    let (user, group) = (Uid::from_raw(USER), Gid::from_raw(USER));
    set_keep_capabilities(true)?;
    set_thread_groups(&[])?;
    set_thread_res_gid(group, group, group)?;
    set_thread_res_uid(user, user, user)?;
    let ports = CapabilitySet::NET_BIND_SERVICE;
    set_capabilities(None, CapabilitySets { effective: ports, permitted: ports, inheritable: CapabilitySet::empty() })?;
    set_no_new_privs(true)?;
    // The memory contains private keys.
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    Ok(())
}

/// Follows the daemon's commands until the entry has stopped. There is one daemon at a time; a new connection replaces the earlier
/// one.
pub(crate) async fn control(server: Arc<Server>, listener: UnixListener, version: String, ports: watch::Sender<Ports>) {
    let sessions = async {
        let mut next = listener.accept().await;
        loop {
            let Ok((stream, _)) = next else {
                // Only a lack of memory or files can cause this.
                tokio::time::sleep(Duration::from_millis(100)).await;
                next = listener.accept().await;
                continue;
            };
            tokio::select! {
                () = session(&server, &stream, &version, &ports) => next = listener.accept().await,
                another = listener.accept() => next = another,
            }
        }
    };
    tokio::select! {
        () = sessions => {}
        () = server.clean() => {}
        () = server.finish() => {}
    }
}

/// The last configuration from a connection.
#[derive(Clone, Copy, Default)]
struct Applied {
    number: u64,
    is_edit: bool,
}

/// Serves a connection of the daemon.
async fn session(server: &Server, stream: &UnixStream, version: &str, ports: &watch::Sender<Ports>) {
    let (applied, changes) = watch::channel(Applied::default());
    let report = report(server, stream, version, ports.subscribe(), changes);
    let close = || {
        server.close();
        ports.send_modify(|ports| ports.sockets.clear());
    };
    let apply = |Update { number, view, files }, is_edit| {
        server.serving.apply(view, &files.into_iter().collect());
        applied.send_replace(Applied { number, is_edit });
    };
    let follow = async {
        let (mut inbox, mut is_retired) = (Inbox::default(), false);
        loop {
            match inbox.receive(stream).await {
                Ok((Command::Apply(update), _)) => apply(*update, false),
                Ok((Command::Edit(edit), _)) => match edit.apply(&server.serving.current().view) {
                    Some(update) => apply(update, true),
                    // The daemon connects again, and sends the complete configuration.
                    None => return,
                },
                Ok((Command::Listen(numbers), sockets)) => ports.send_modify(|ports| ports.receive(numbers, sockets)),
                Ok((Command::Retire, _)) => is_retired = true,
                Ok((Command::Stop, _)) => close(),
                Err(_) if is_retired => return close(),
                Err(_) => return,
            }
        }
    };
    tokio::select! {
        () = follow => {}
        () = report => {}
    }
}

/// Sends the state to the daemon after each change, until the connection ends.
async fn report(
    server: &Server,
    stream: &UnixStream,
    version: &str,
    mut ports: watch::Receiver<Ports>,
    mut applied: watch::Receiver<Applied>,
) {
    let mut wanted = server.serving.wanted.subscribe();
    let (mut sent, mut position) = (Vec::new(), 0);
    let mut counting = tokio::time::interval(COUNTING);
    // The long lists in the last complete message. Without a version, the next message is complete.
    let (mut files_version, mut responses) = (None, ResponseCounts::new());
    loop {
        let requests;
        (requests, position) = server.serving.requests.after(position);
        let (errors, sockets) = {
            let ports = ports.borrow_and_update();
            (ports.errors.clone(), ports.sockets.clone())
        };
        let numbers: Vec<u16> = sockets.keys().copied().collect();
        let is_new = numbers != sent;
        let Applied { number, is_edit } = *applied.borrow_and_update();
        let current = server.serving.current();
        let is_brief = is_edit && files_version == Some(current.files_version);
        if !is_brief {
            files_version = Some(current.files_version);
            responses = server.serving.response_counts();
        }
        let status = Status {
            version: version.to_owned(),
            applied: number,
            files: if is_brief { Vec::new() } else { current.file_ids() },
            rejected: current.rejected.clone(),
            ports: errors,
            sockets: if is_new { numbers.clone() } else { Vec::new() },
            is_stopping: server.is_closed(),
            requested: wanted.borrow_and_update().keys().copied().collect(),
            requests,
            responses: if is_brief { ResponseCounts::new() } else { responses.clone() },
            edits_format: EDITS_FORMAT,
            is_brief,
        };
        let attached: Vec<BorrowedFd<'_>> = sockets.values().map(|socket| socket.as_fd()).filter(|_| is_new).collect();
        if control::send(stream, &status, &attached).await.is_err() {
            return;
        }
        sent = numbers;
        let last = Instant::now();
        // The senders live longer than this loop.
        tokio::select! {
            _ = applied.changed() => {}
            _ = ports.changed() => {}
            () = wake::next_report(&mut wanted, last) => {}
            () = server.serving.requests.more(position) => {}
            () = more_responses(server, &responses, &mut counting) => files_version = None,
        }
    }
}

/// Waits until the numbers of responses differ from those that the daemon has.
async fn more_responses(server: &Server, sent: &ResponseCounts, counting: &mut Interval) {
    loop {
        counting.tick().await;
        if server.serving.response_counts() != *sent {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_capability_for_low_ports_remains() {
        if !skep_testkit::has_root() {
            return;
        }
        // Users and capabilities belong to a single thread.
        let thread = std::thread::spawn(|| {
            drop_privileges().unwrap();
            let kept = rustix::thread::capabilities(None).unwrap();
            assert_eq!((kept.effective, kept.permitted), (CapabilitySet::NET_BIND_SERVICE, CapabilitySet::NET_BIND_SERVICE));
            assert_eq!(rustix::process::geteuid().as_raw(), USER);
            assert!(File::open("/etc/shadow").is_err());
        });
        thread.join().unwrap();
    }
}
