//! The command line. `cargo xtask` prints its usage.

use std::net::Ipv4Addr;

use crate::Result;

/// Max nodes: the default ingress network has 131,072 addresses.
const MAX_NODES: usize = 120_000;

/// A measurement after the joins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Idle,
    Changes,
    Services,
    Tasks,
    Ingress,
    Commands,
    Failure,
}

#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) parts: Vec<Part>,
    pub(crate) nodes: usize,
    pub(crate) tasks: usize,
    pub(crate) managers: usize,
    pub(crate) observers: usize,
    /// Sessions use TLS instead of channels.
    pub(crate) has_tls: bool,
    /// The leader has its own process, so that its memory can be measured.
    pub(crate) is_leader_apart: bool,
    /// This is that process.
    pub(crate) is_leader_process: bool,
    /// Fail if a cost exceeds its limit.
    pub(crate) is_check: bool,
    /// Number of real hosts that the parent process adds.
    pub(crate) guests: usize,
    /// Seconds for which the swarm keeps running after the commands.
    pub(crate) stay: usize,
    /// Address of the managers.
    pub(crate) listen: Ipv4Addr,
}

impl Options {
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Result<Self> {
        let mut options = Self {
            parts: Vec::new(),
            nodes: 500,
            tasks: 0,
            managers: 1,
            observers: 0,
            has_tls: false,
            is_leader_apart: false,
            is_leader_process: false,
            is_check: false,
            guests: 0,
            stay: 0,
            listen: Ipv4Addr::LOCALHOST,
        };
        while let Some(word) = words.next() {
            let mut number =
                || words.next().and_then(|text| text.parse::<usize>().ok()).ok_or_else(|| format!("{word} needs a number"));
            match word.as_str() {
                "idle" => options.parts.push(Part::Idle),
                "changes" => options.parts.push(Part::Changes),
                "services" => options.parts.push(Part::Services),
                "tasks" => options.parts.push(Part::Tasks),
                "ingress" => options.parts.push(Part::Ingress),
                "commands" => options.parts.push(Part::Commands),
                "failure" => options.parts.push(Part::Failure),
                "--nodes" => options.nodes = number()?,
                "--tasks" => options.tasks = number()?,
                "--managers" => options.managers = number()?,
                "--observers" => options.observers = number()?,
                "--stay" => options.stay = number()?,
                "--guests" => options.guests = number()?,
                "--listen" => options.listen = words.next().ok_or("--listen needs an address")?.parse()?,
                "--tls" => options.has_tls = true,
                "--leader-apart" => options.is_leader_apart = true,
                "--leader-process" => options.is_leader_process = true,
                "--check" => options.is_check = true,
                _ => return Err(format!("unknown word {word}: `cargo xtask` lists the options").into()),
            }
        }
        options.complete()
    }

    /// Adds the defaults that depend on other options, and checks the combination.
    fn complete(mut self) -> Result<Self> {
        let can_fail = self.managers >= 3 && !self.is_leader_apart;
        if self.parts.is_empty() && self.is_check {
            self.parts = vec![Part::Changes, Part::Tasks];
            if self.guests == 0 {
                self.parts.insert(0, Part::Ingress);
            }
        } else if self.parts.is_empty() {
            self.parts = vec![Part::Idle, Part::Changes, Part::Tasks, Part::Services];
            self.parts.extend(can_fail.then_some(Part::Failure));
        }
        if !(10..=MAX_NODES).contains(&self.nodes) || self.managers == 0 {
            return Err(format!("the swarm needs a manager, and 10 to {MAX_NODES} nodes").into());
        }
        if self.parts.contains(&Part::Failure) && !can_fail {
            return Err("the part `failure` needs --managers 3, without --leader-apart".into());
        }
        if self.is_leader_apart && self.observers == 0 {
            return Err("--leader-apart needs --observers, which hold the sessions".into());
        }
        if self.parts.contains(&Part::Commands) && self.guests == 0 {
            return Err("the part `commands` needs --real-hosts".into());
        }
        if self.stay > 0 && !self.parts.contains(&Part::Commands) {
            return Err("--stay needs the part `commands`".into());
        }
        if self.tasks == 0 {
            self.tasks = 10 * self.nodes;
        } else if !self.parts.contains(&Part::Tasks) {
            return Err("--tasks needs the part `tasks`".into());
        }
        Ok(self)
    }
}
