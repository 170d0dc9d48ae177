//! The session with a manager: one stream in both directions, which is reopened whenever it ends.
//!
//! ```text
//!                      no manager accepts: pause
//!                              ┌────┐
//!                              ▼    │
//!   start ──────────────────► searching ── a manager sends Welcome ──► connected
//!                              ▲    │                                  │  │  │  ▲
//!       Lost: pause ───────────┤    │                                  │  │  │  │
//!       Reconnect ─────────────┴────│──────────────────────────────────┘  │  └──┘ Moved: the preferred manager
//!                                   │                                     │       has accepted a session, too
//!                                   ▼                                     │
//!                                stopped ◄── Stop: the node was removed ──┘
//!                                            or leaves, or the agent ends
//! ```
//!
//! Tasks keep running while no manager is reachable. Time limits are those of a small swarm, and grow with its [`Pace`].
//!
//! A late heartbeat takes the whole host out of service. The code in this file therefore waits only for channels, timers and the
//! connection, never for the executor, the disk or a lock that is held during system calls.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use skep_types::NodeId;
use skep_types::backoff::Backoff;
use skep_types::control::StatusReport;
use skep_types::edits::EDITS_FORMAT;
use skep_types::load::LoadReport;
use skep_types::object::NodeDescription;
use skep_types::pace::{HEARTBEAT, Pace};
use skep_types::session::{AgentMessage, ManagerMessage, SessionAdvice};
use skep_wire::{HANDSHAKE_TIMEOUT, SessionStream, WireError};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::agent::{AgentEvent, AgentState};
use crate::driver::is_out_of_service;
use crate::worker::Worker;
use crate::{load, logs, tunnel};

/// A session ends if the manager sends nothing for this long. Managers send a message every half second.
const SILENCE: Duration = Duration::from_millis(1700);
/// Max deviation from the heartbeat period, as a fraction. It spreads the heartbeats of many nodes whose manager is silent.
const JITTER: f64 = 0.1;
/// Time in heartbeat periods for which the agent waits for the next heartbeat of the manager, to answer it with its own. Answers reach the
/// manager while it is still awake, and wake-ups take most of the processor time of an idle manager.
const ANSWER_WITHIN: f64 = 1.25;
/// Min time in heartbeat periods between a heartbeat and an answer. The manager's heartbeats that have piled up during a stall then get one
/// answer.
const ANSWER_AFTER: f64 = 0.125;
/// Pause between two attempts to open a session. Short enough that, together with a search, a manager is found before the leader
/// considers this node down.
const PAUSE: Backoff = Backoff { first: Duration::from_millis(50), max: Duration::from_millis(800) };
/// Max messages buffered for the manager: one batch of reports, and the heartbeats and confirmations of several seconds. The
/// manager on the same host reads them from here, without the buffers of a connection.
const OUT: usize = 64;
/// If a manager does not respond within this time, the next one is contacted as well.
const STAGGER: Duration = Duration::from_millis(250);
/// Max duration of a search. Managers that are powered off must not delay this node until the leader considers it down.
const SEARCH: Duration = Duration::from_millis(1500);
/// Max managers to contact in one search.
const MAX_MANAGERS: usize = 16;
/// Average interval for returning to the preferred manager, so that restarted managers get their share of agents again.
const RETURN: Duration = Duration::from_secs(120);
/// Time over which the agents spread their new connections if the observers or the pace have changed.
const MOVING: Duration = Duration::from_secs(10);

/// Reason why a session ended.
enum EndReason {
    /// The preferred manager has accepted another session. The old one is dropped.
    Moved(Box<AcceptedSession>),
    /// The connection failed, or the manager has lost the leader.
    Lost(String),
    /// A new connection with the current certificate is needed.
    Reconnect,
    /// The node is no longer part of the swarm, or the agent was stopped.
    Stop,
}

/// The first message of a session, with the description that it contains.
#[derive(Clone)]
struct Hello {
    description: NodeDescription,
    message: AgentMessage,
}

/// A session that a manager has accepted.
struct AcceptedSession {
    addr: String,
    /// Description of this host that the manager has.
    description: NodeDescription,
    heartbeat: Duration,
    /// Pace for which the connection was opened. Its pings cannot change later.
    pace: Pace,
    tx: mpsc::Sender<AgentMessage>,
    stream: SessionStream,
}

/// Keeps a session open until the agent stops.
pub(crate) async fn run(inner: Arc<AgentState>, mut worker: Worker) {
    let mut pause = PAUSE.first;
    let mut stop = inner.stop.subscribe();
    let mut moved = None;
    loop {
        let end = tokio::select! {
            biased;
            () = is_set(&mut stop) => EndReason::Stop,
            end = async {
                let found = match moved.take() {
                    Some(open) => Ok(Some(open)),
                    None => find(&inner, &worker).await,
                };
                match found {
                    Ok(Some(open)) => {
                        pause = PAUSE.first;
                        inner.connected.send_replace(true);
                        inner.has_announced.send_replace(open.description.stop.is_some());
                        worker.plane.set_online(true);
                        inner.attachments.begin();
                        worker.plane.compare_attachments(&inner.attachments);
                        ManagerSession::new(&inner, &mut worker, open).run().await
                    }
                    Ok(None) => EndReason::Lost("no manager accepts a session".into()),
                    Err(end) => end,
                }
            } => end,
        };
        if let EndReason::Moved(open) = end {
            moved = Some(*open);
            continue;
        }
        inner.connected.send_replace(false);
        worker.plane.set_online(false);
        match end {
            EndReason::Stop => return,
            EndReason::Reconnect | EndReason::Moved(_) => continue,
            EndReason::Lost(reason) => tracing::debug!(reason, "agent: session lost"),
        }
        // In a large swarm, thousands of agents lose their manager together.
        let spread = pause / 2 + (inner.pace().period() - HEARTBEAT);
        tokio::select! {
            biased;
            () = is_set(&mut stop) => return,
            () = tokio::time::sleep(pause / 2 + spread.mul_f64(inner.config.clock.fraction())) => {}
        }
        pause = PAUSE.after(pause);
    }
}

/// Contacts the managers in this node's order of preference and returns the first session that is accepted. The next manager is
/// contacted as soon as one rejects the session or is slow. While all of them are only slow, starting again would not help: this host
/// or the managers are overloaded.
async fn find(inner: &Arc<AgentState>, worker: &Worker) -> Result<Option<AcceptedSession>, EndReason> {
    let hello = hello(inner, worker).await;
    let mut managers = inner.preferred_managers();
    managers.truncate(MAX_MANAGERS);
    let mut managers = managers.into_iter();
    let mut attempts = FuturesUnordered::new();
    let pace = inner.pace();
    let usual_end = Instant::now() + pace.stretch(SEARCH);
    let mut end = usual_end.max(Instant::now() + HANDSHAKE_TIMEOUT);
    let mut next_at = Instant::now();
    loop {
        tokio::select! {
            biased;
            Some(result) = attempts.next(), if !attempts.is_empty() => match result {
                Ok(open) => return Ok(Some(open)),
                Err(EndReason::Lost(reason)) => {
                    tracing::debug!(reason, "agent: manager did not accept a session");
                    next_at = Instant::now();
                    end = usual_end;
                }
                Err(end) => return Err(end),
            },
            () = tokio::time::sleep_until(next_at), if managers.len() > 0 => {
                if let Some((_, addr)) = managers.next() {
                    attempts.push(open(inner, addr, hello.clone()));
                    next_at = Instant::now() + pace.stretch(STAGGER);
                }
            }
            () = tokio::time::sleep_until(end) => return Ok(None),
        }
        if attempts.is_empty() && managers.len() == 0 {
            return Ok(None);
        }
    }
}

async fn hello(inner: &Arc<AgentState>, worker: &Worker) -> Hello {
    let description = inner.description.latest().await;
    let message = AgentMessage::Hello {
        description: description.clone(),
        addr: inner.config.addr,
        availability: inner.config.availability,
        known: worker.known(),
        plane: worker.plane.digest(),
        files: worker.stored.ids(),
        edits: EDITS_FORMAT,
    };
    Hello { description, message }
}

/// Offers a session to one manager and waits for its response.
async fn open(inner: &Arc<AgentState>, addr: String, hello: Hello) -> Result<AcceptedSession, EndReason> {
    let lost = |e: WireError| EndReason::Lost(e.to_string());
    let (tx, rx) = mpsc::channel(OUT);
    if tx.try_send(hello.message).is_err() {
        return Err(EndReason::Lost("the session closed immediately".into()));
    }
    let pace = inner.pace();
    let mut stream = inner.config.uplink.session(&addr, rx, pace.period()).await.map_err(lost)?;
    match next(&mut stream).await? {
        ManagerMessage::Welcome { heartbeat, .. } => {
            Ok(AcceptedSession { addr, description: hello.description, heartbeat, pace, tx, stream })
        }
        ManagerMessage::Redirect { leader } => {
            // The leader may be a manager that this agent does not know yet.
            if let Some(leader) = leader {
                inner.add_manager(leader);
            }
            Err(EndReason::Lost(format!("{addr} has no connection to the leader")))
        }
        ManagerMessage::Removed => {
            inner.emit(AgentEvent::Removed);
            Err(EndReason::Stop)
        }
        ManagerMessage::Duplicate(original) => {
            inner.emit(AgentEvent::Duplicate(original));
            Err(EndReason::Stop)
        }
        _ => Err(EndReason::Lost(format!("{addr} does not accept the session"))),
    }
}

/// An open session: its connection and the state that belongs to it.
struct ManagerSession<'a> {
    inner: &'a Arc<AgentState>,
    worker: &'a mut Worker,
    addr: String,
    heartbeat: Duration,
    /// Pace for which the connection was opened.
    pace: Pace,
    tx: mpsc::Sender<AgentMessage>,
    stream: SessionStream,
    /// Time of the last message from the manager.
    last_message: Instant,
    /// Time of this agent's last heartbeat.
    last_heartbeat: Instant,
    /// Description of this host that the manager has.
    description: NodeDescription,
    /// Number of the last batch of status reports.
    batch: u64,
    /// Reports of the last batch until they are acknowledged.
    unacknowledged: Option<Vec<StatusReport>>,
}

impl<'a> ManagerSession<'a> {
    fn new(inner: &'a Arc<AgentState>, worker: &'a mut Worker, open: AcceptedSession) -> Self {
        let AcceptedSession { addr, description, heartbeat, pace, tx, stream } = open;
        Self {
            inner,
            worker,
            addr,
            heartbeat: if heartbeat.is_zero() { HEARTBEAT } else { heartbeat },
            pace,
            tx,
            stream,
            last_message: Instant::now(),
            last_heartbeat: Instant::now(),
            description,
            batch: 0,
            unacknowledged: None,
        }
    }

    /// Runs the session until it ends.
    async fn run(mut self) -> EndReason {
        match self.serve().await {
            Err(end) => end,
            Ok(never) => match never {},
        }
    }

    async fn serve(&mut self) -> Result<Infallible, EndReason> {
        let inner = self.inner;
        let (reporter, plane) = (self.worker.reporter.clone(), self.worker.plane.clone());
        let (mut reconnect, mut goodbye) = (inner.reconnect.subscribe(), inner.goodbye.subscribe());
        reconnect.mark_unchanged();
        let return_pause = || RETURN.mul_f64(0.5 + inner.config.clock.fraction());
        // These futures live as long as the session: registering them again for each message would take most of its time.
        let mut silence = std::pin::pin!(tokio::time::sleep(self.max_silence()));
        let mut heartbeat = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        let mut return_timer = std::pin::pin!(tokio::time::sleep(return_pause()));
        let (mut reconnect, mut goodbye) = (std::pin::pin!(reconnect.changed()), std::pin::pin!(is_set(&mut goodbye)));
        let mut description = std::pin::pin!(next_change(inner.description.changes()));
        let mut reports = std::pin::pin!(reporter.updated.notified());
        let mut attachments = std::pin::pin!(inner.attachments.next());
        let mut applied = std::pin::pin!(plane.next_confirmation());
        let mut loads = std::pin::pin!(next_change(inner.loads.subscribe()));
        let held = inner.config.executor.images().map(|images| images.held());
        // The manager has no list yet.
        let held = held.map(|mut held| {
            held.mark_changed();
            held
        });
        let mut images = std::pin::pin!(next_report(held));
        let mut ports = std::pin::pin!(next_change(inner.ports.subscribe()));
        let mut services = std::pin::pin!(next_change(inner.services.subscribe()));
        let mut returning = FuturesUnordered::new();
        // Reports that were not acknowledged in an earlier session.
        reporter.updated.notify_one();
        loop {
            tokio::select! {
                biased;
                _ = reconnect.as_mut() => return Err(EndReason::Reconnect),
                // Has priority over incoming messages: a manager that sends many of them must not suppress the heartbeats.
                () = heartbeat.as_mut() => {
                    heartbeat.as_mut().reset(self.next_heartbeat());
                    self.send_heartbeat()?;
                }
                message = next(&mut self.stream) => {
                    let message = message?;
                    if matches!(message, ManagerMessage::Heartbeat)
                        && self.last_heartbeat.elapsed() >= self.heartbeat.mul_f64(ANSWER_AFTER)
                    {
                        // A timer that is only reset would still wake this thread at its former time.
                        heartbeat.set(tokio::time::sleep(self.heartbeat.mul_f64(ANSWER_WITHIN)));
                        silence.set(tokio::time::sleep(self.max_silence()));
                        self.send_heartbeat()?;
                    }
                    if matches!(&message, ManagerMessage::Advice(advice) if advice.pace != self.pace || *advice != *inner.advice.borrow()) {
                        let pause = Pace::from(self.heartbeat).stretch(MOVING).mul_f64(inner.config.clock.fraction());
                        return_timer.as_mut().reset(Instant::now() + pause);
                    }
                    self.receive(message)?;
                }
                () = silence.as_mut() => silence.as_mut().reset(self.check_silence()?),
                changes = description.as_mut() => {
                    description.set(next_change(changes));
                    self.send_description().await?;
                }
                () = reports.as_mut(), if self.unacknowledged.is_none() => {
                    reports.set(reporter.updated.notified());
                    self.send_reports()?;
                }
                list = attachments.as_mut() => {
                    attachments.set(inner.attachments.next());
                    self.send(AgentMessage::Attach(list))?;
                }
                index = applied.as_mut() => {
                    applied.set(plane.next_confirmation());
                    self.send(AgentMessage::Followed { index })?;
                }
                changes = loads.as_mut() => {
                    let latest = changes.borrow().clone();
                    loads.set(next_change(changes));
                    load::messages(&latest, inner.config.clock.now()).try_for_each(|message| self.send(message))?;
                }
                changes = images.as_mut() => {
                    let latest = changes.borrow().to_vec();
                    images.set(next_report(Some(changes)));
                    self.send(AgentMessage::Images(latest))?;
                }
                changes = ports.as_mut() => {
                    let latest = changes.borrow().clone();
                    ports.set(next_change(changes));
                    self.send(AgentMessage::Load(LoadReport { ports: latest, ..LoadReport::default() }))?;
                }
                changes = services.as_mut() => {
                    let latest = changes.borrow().clone();
                    services.set(next_change(changes));
                    self.send(AgentMessage::Load(LoadReport { services: latest, ..LoadReport::default() }))?;
                }
                Some(attempt) = returning.next(), if !returning.is_empty() => {
                    if let Ok(Ok(open)) = attempt {
                        return Err(EndReason::Moved(Box::new(open)));
                    }
                }
                () = return_timer.as_mut() => {
                    return_timer.as_mut().reset(Instant::now() + return_pause());
                    if let Some((addr, hello)) = self.preferred_manager().await {
                        // Runs beside this session, because the manager's host may be powered off.
                        returning.push(tokio::time::timeout(inner.pace().stretch(SEARCH), open(inner, addr, hello)));
                    }
                }
                () = goodbye.as_mut() => return Err(self.leave().await),
            }
        }
    }

    /// Sends a message. The session ends if the manager does not read its messages.
    fn send(&self, message: AgentMessage) -> Result<(), EndReason> {
        self.tx.try_send(message).map_err(|_| EndReason::Lost(format!("{} does not read messages", self.addr)))
    }

    fn send_heartbeat(&mut self) -> Result<(), EndReason> {
        self.last_heartbeat = Instant::now();
        self.send(AgentMessage::Heartbeat)
    }

    fn next_heartbeat(&self) -> Instant {
        let factor = 1.0 - JITTER + 2.0 * JITTER * self.inner.config.clock.fraction();
        Instant::now() + self.heartbeat.mul_f64(factor)
    }

    fn max_silence(&self) -> Duration {
        Pace::from(self.heartbeat).stretch(SILENCE)
    }

    fn follow_advice(&mut self, advice: Arc<SessionAdvice>) {
        self.heartbeat = advice.pace.period();
        self.inner.advice.send_replace(advice);
    }

    /// Returns the time of the next check. The session ends if the manager has been silent for too long.
    fn check_silence(&self) -> Result<Instant, EndReason> {
        if self.last_message.elapsed() >= self.max_silence() {
            return Err(EndReason::Lost(format!("{} is silent", self.addr)));
        }
        Ok(self.last_message + self.max_silence())
    }

    /// Sends the host's description if it has changed.
    async fn send_description(&mut self) -> Result<(), EndReason> {
        let current = self.inner.description.latest().await;
        if current == self.description {
            return Ok(());
        }
        self.description = current.clone();
        self.send(AgentMessage::Description(current))
    }

    /// Sends the next batch of status reports.
    fn send_reports(&mut self) -> Result<(), EndReason> {
        let reports = self.worker.reporter.batch();
        if reports.is_empty() {
            return Ok(());
        }
        self.batch += 1;
        self.unacknowledged = Some(reports.clone());
        self.send(AgentMessage::Statuses { batch: self.batch, reports })
    }

    fn acknowledge(&mut self, batch: u64) {
        if batch != self.batch {
            return;
        }
        let Some(reports) = self.unacknowledged.take() else { return };
        self.worker.reporter.acknowledged(&reports);
        for report in reports.iter().filter(|r| is_out_of_service(&r.status)) {
            self.worker.plane.forget(report.task);
        }
    }

    /// Returns the preferred manager and a greeting for it, unless this session already is with that manager at the right pace.
    async fn preferred_manager(&mut self) -> Option<(String, Hello)> {
        let (_, addr) = self.inner.preferred_managers().into_iter().next()?;
        if addr == self.addr && self.pace == self.inner.pace() {
            return None;
        }
        Some((addr, hello(self.inner, self.worker).await))
    }

    /// Tells the manager that this node leaves. If the message is lost, the managers notice the missing heartbeats.
    async fn leave(&mut self) -> EndReason {
        let _ = self.tx.send(AgentMessage::Goodbye).await;
        let _ = tokio::time::timeout(SILENCE, async { while next(&mut self.stream).await.is_ok() {} }).await;
        EndReason::Stop
    }

    /// Handles a message from the manager.
    fn receive(&mut self, message: ManagerMessage) -> Result<(), EndReason> {
        self.last_message = Instant::now();
        let (inner, worker) = (self.inner, &mut *self.worker);
        match message {
            ManagerMessage::Redirect { .. } => return Err(EndReason::Lost("the manager has lost the leader".into())),
            ManagerMessage::Acknowledged { batch } => self.acknowledge(batch),
            ManagerMessage::Advice(advice) => self.follow_advice(advice),
            ManagerMessage::Managers(managers) => inner.set_managers(managers),
            ManagerMessage::Complete { assignments } => {
                worker.compare(&assignments);
                worker.complete(assignments);
            }
            ManagerMessage::Changes { put, remove } => {
                worker.compare(&put);
                worker.remove(&remove);
                worker.put(put);
            }
            ManagerMessage::File(file) => worker.put_file(file),
            ManagerMessage::ForgetFiles(ids) => worker.forget_files(&ids),
            ManagerMessage::FileRefused { task, file, why } => worker.stored.refuse(task, file, why),
            ManagerMessage::Logs(request) => logs::serve(inner, *request),
            ManagerMessage::Tunnel(request) => tunnel::serve(inner, *request),
            ManagerMessage::DataPlane(plane) => {
                worker.plane.set(*plane);
                worker.plane.compare_attachments(&inner.attachments);
            }
            ManagerMessage::Edits(edits, digest) => {
                if !worker.plane.edit(&edits, digest) {
                    tracing::warn!("agent: the data plane differs from the manager's; requesting it completely");
                    return Err(EndReason::Reconnect);
                }
                worker.plane.compare_attachments(&inner.attachments);
            }
            ManagerMessage::Attached(answer) => inner.attachments.answered(answer),
            ManagerMessage::Follow { index } => worker.plane.request_confirmation(index),
            ManagerMessage::Drained { index } => worker.plane.set_drained(index),
            ManagerMessage::RoleChanged { role } => inner.emit(AgentEvent::RoleChanged(role)),
            ManagerMessage::Removed => {
                inner.emit(AgentEvent::Removed);
                return Err(EndReason::Stop);
            }
            ManagerMessage::Roots { pem } => inner.emit(AgentEvent::Roots(pem)),
            ManagerMessage::RenewCertificate => inner.emit(AgentEvent::Renew),
            ManagerMessage::Welcome { .. } | ManagerMessage::Duplicate(_) | ManagerMessage::Heartbeat => {}
        }
        Ok(())
    }
}

/// Waits for the next change and returns the receiver.
async fn next_change<T>(mut changes: watch::Receiver<T>) -> watch::Receiver<T> {
    match changes.changed().await {
        Ok(()) => changes,
        Err(_) => std::future::pending().await,
    }
}

/// Waits for the next change of a report. Never completes if the host has no such report.
async fn next_report<T>(changes: Option<watch::Receiver<T>>) -> watch::Receiver<T> {
    match changes {
        Some(changes) => next_change(changes).await,
        None => std::future::pending().await,
    }
}

/// Waits until a flag is set. A flag whose sender was dropped counts as set.
async fn is_set(flag: &mut watch::Receiver<bool>) {
    let _ = flag.wait_for(|f| *f).await;
}

async fn next(stream: &mut SessionStream) -> Result<ManagerMessage, EndReason> {
    match stream.next().await {
        Some(Ok(message)) => Ok(message),
        None => Err(EndReason::Lost("the manager ended the session".into())),
        Some(Err(e)) => Err(EndReason::Lost(e.to_string())),
    }
}

/// Removes managers with the same address.
pub(crate) fn distinct(mut managers: Vec<(NodeId, String)>) -> Vec<(NodeId, String)> {
    managers.sort();
    managers.dedup_by(|a, b| a.1 == b.1);
    managers
}

#[cfg(test)]
mod tests;
