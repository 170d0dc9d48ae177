//! The journal of a mount, and the sync calls that wait for its standby.

use std::io;
use std::sync::Arc;

use skep_journal::control::{JournalState, MountState};
use skep_journal::record::Draft;
use skep_types::JournalId;
use skep_types::journal::SyncRule;
use skep_types::sync::lock;

use crate::delay::Waiting;
use crate::link::Link;
use crate::memory::{Answer, Remembered};
use crate::mount::{Mount, Settings};
use crate::nodes::path_of;

/// A journal, as one of its volumes sees it.
#[derive(Debug, Clone)]
pub(crate) struct Journal {
    pub(crate) id: JournalId,
    pub(crate) link: Arc<Link>,
    /// Position of the volume in the journal's list.
    pub(crate) volume: u16,
}

impl Journal {
    /// Adds the record of a change, or ends the journal if there is none.
    pub(crate) fn add(&self, described: io::Result<Option<Draft>>) {
        match described {
            Ok(draft) => draft.into_iter().for_each(|draft| self.link.append(self.id, draft)),
            Err(error) => self.link.end(self.id, Some(format!("describe a change: {error}"))),
        }
    }
}

/// The end of a journal at the start of a sync call.
pub(crate) type Ticket = Option<(JournalId, u64)>;

/// A sync call that the local disk has completed.
#[derive(Debug)]
struct Waiter {
    answer: Answer,
    /// `None` without a journal: only a new rule ends the wait.
    ticket: Ticket,
    _remembered: Option<Remembered>,
    _waiting: Waiting,
}

/// The state of a mount's standby.
#[derive(Debug)]
pub(crate) struct Replica {
    rule: SyncRule,
    journal: Option<Journal>,
    /// End of the journal when sync calls began to wait.
    bound_at: u64,
    waiting: Vec<Waiter>,
    /// The reason why the last journal has ended.
    error: Option<String>,
}

impl Replica {
    pub(crate) fn new(rule: SyncRule) -> Self {
        Self { rule, journal: None, bound_at: 0, waiting: Vec::new(), error: None }
    }

    /// Tells the link whether sync calls wait, and notes the changes from before they did.
    fn announce(&mut self) {
        let Some(Journal { id, link, .. }) = &self.journal else { return };
        link.set_waiting(*id, self.rule == SyncRule::Wait);
        self.bound_at = link.barrier(*id).unwrap_or(u64::MAX);
    }
}

/// True if SIGKILL is pending for a thread.
fn is_killed(thread: u32) -> bool {
    let status = std::fs::read(format!("/proc/{thread}/status")).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let pending = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigPnd:")?.trim(), 16).ok());
    pending.is_some_and(|signals| signals >> (rustix::process::Signal::KILL.as_raw() - 1) & 1 == 1)
}

impl Mount {
    pub(crate) fn journal(&self) -> Option<Journal> {
        lock(&self.replica).journal.clone()
    }

    /// Records the changes in a journal from now on. None may be under way.
    pub(crate) fn attach(&self, journal: Journal) {
        let mut replica = lock(&self.replica);
        (replica.journal, replica.error) = (Some(journal), None);
        replica.announce();
    }

    /// Notes the end of a journal.
    pub(crate) fn detach(&self, journal: JournalId, error: Option<String>) {
        let mut replica = lock(&self.replica);
        if replica.journal.take_if(|own| own.id == journal).is_some() {
            replica.error = error;
        }
    }

    /// Changes what sync calls do, also those that are waiting.
    pub(crate) fn set_rule(&self, rule: SyncRule) -> io::Result<()> {
        let mut replica = lock(&self.replica);
        if replica.rule == rule {
            return Ok(());
        }
        Settings { volume: self.volume.clone(), number: self.number, rule }.store(&self.settings)?;
        replica.rule = rule;
        replica.announce();
        for Waiter { answer, .. } in std::mem::take(&mut replica.waiting) {
            self.conclude(&mut replica, answer, None);
        }
        Ok(())
    }

    /// Lets the standby sync at the same time as the local disk.
    pub(crate) fn begin_sync(&self) -> Ticket {
        let replica = lock(&self.replica);
        let Journal { id, link, .. } = replica.journal.clone().filter(|_journal| replica.rule == SyncRule::Wait)?;
        drop(replica);
        let position = link.barrier(id)?;
        link.send();
        Some((id, position))
    }

    /// Answers a sync call that the local disk has completed, at once or when the standby has.
    pub(crate) fn end_sync(&self, answer: Answer, ticket: Ticket) {
        self.conclude(&mut lock(&self.replica), answer, ticket);
    }

    fn conclude(&self, replica: &mut Replica, answer: Answer, ticket: Ticket) {
        match replica.rule {
            SyncRule::Alone => return self.reply(answer.unique, answer.result()),
            SyncRule::Fail => return self.reply(answer.unique, Err(rustix::io::Errno::IO)),
            SyncRule::Wait => {}
        }
        let mut own = None;
        if let Some(Journal { id, link, .. }) = &replica.journal {
            // The rule or the journal may be newer than the call.
            own = ticket
                .filter(|(journal, _)| journal == id)
                .or_else(|| Some((*id, link.barrier(*id).inspect(|_| link.wake())?)));
            if own.is_some_and(|(_, position)| link.flow(*id, |flow| flow.acknowledged()) >= Some(position)) {
                return self.reply(answer.unique, answer.result());
            }
        }
        let remembered = self.memory.remember(self.id, &answer);
        replica.waiting.push(Waiter { answer, ticket: own, _remembered: remembered, _waiting: self.delay.begin() });
    }

    /// Answers the sync calls that a standby has completed.
    pub(crate) fn acknowledge(&self, journal: JournalId, position: u64) {
        let is_done = |waiter: &mut Waiter| waiter.ticket.is_some_and(|(id, end)| id == journal && end <= position);
        let done = Vec::from_iter(lock(&self.replica).waiting.extract_if(.., is_done));
        done.iter().for_each(|Waiter { answer, .. }| self.reply(answer.unique, answer.result()));
    }

    /// Lets the sync calls of killed programs fail. The kernel does not end them while they wait.
    pub(crate) fn release_killed(&self) {
        let callers = Vec::from_iter(lock(&self.replica).waiting.iter().map(|waiter| waiter.answer.caller));
        for caller in callers.into_iter().filter(|caller| is_killed(*caller)) {
            let killed = Vec::from_iter(lock(&self.replica).waiting.extract_if(.., |waiter| waiter.answer.caller == caller));
            killed.iter().for_each(|waiter| self.reply(waiter.answer.unique, Err(rustix::io::Errno::IO)));
        }
    }

    /// Describes the mount for the daemon.
    pub(crate) fn state(&self) -> MountState {
        let replica = lock(&self.replica);
        let describe = |Journal { id, link, .. }: &Journal| {
            let now = skep_linux::file_server::uptime();
            let (acknowledged, is_stalled) = link.flow(*id, |flow| (flow.acknowledged(), flow.is_stalled(now)))?;
            let is_confirmed = replica.rule == SyncRule::Wait && acknowledged >= replica.bound_at;
            Some(JournalState { id: *id, is_confirmed, is_stalled })
        };
        MountState {
            device: self.number,
            below: path_of(&self.below).replace("self", &std::process::id().to_string()).into(),
            rule: replica.rule,
            delay: self.delay.total(),
            journal: replica.journal.as_ref().and_then(describe),
            error: replica.journal.as_ref().map_or_else(|| replica.error.clone(), |journal| journal.link.error()),
            history: self.history(),
        }
    }
}
