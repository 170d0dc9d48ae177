//! The answers of an application, by which a deploy is judged: those of single tasks, and those at the addresses of a stack.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Time;

/// The result of one HTTP request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// A response with this status.
    Status(u16),
    /// No response in time, or one in another protocol.
    Missing,
}

impl Answer {
    /// True if the application has handled the request. A login page or "not found" shows that, too.
    #[must_use]
    pub fn is_good(self) -> bool {
        matches!(self, Self::Status(..500))
    }

    /// True for the answers of an application that is still starting, or of its proxy.
    #[must_use]
    pub fn is_of_start(self) -> bool {
        matches!(self, Self::Missing | Self::Status(502..=504))
    }
}

impl std::fmt::Display for Answer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Status(status) => write!(f, "status {status}"),
            Self::Missing => f.write_str("no answer"),
        }
    }
}

/// The times for which a new version may answer worse than the old one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Patience {
    /// With errors of the application itself.
    pub errors: Duration,
    /// With the answers of an application that is still starting, or of its proxy.
    pub start: Duration,
}

impl Patience {
    /// Returns the time for which a bad answer is tolerated.
    #[must_use]
    pub fn with(self, answer: Answer) -> Duration {
        if answer.is_of_start() { self.start } else { self.errors }
    }
}

/// A series of bad answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BadAnswers {
    /// The latest one.
    pub answer: Answer,
    /// Time of the first one.
    pub since: Time,
    /// Time since which they have been equal.
    pub equal_since: Time,
}

impl BadAnswers {
    /// Continues a series. A good answer ends it.
    #[must_use]
    pub fn after(series: Option<Self>, answer: Answer, now: Time) -> Option<Self> {
        match series {
            _ if answer.is_good() => None,
            Some(series) if series.answer == answer => Some(series),
            _ => Some(Self { answer, since: series.map_or(now, |series| series.since), equal_since: now }),
        }
    }

    /// True if the series has lasted too long.
    #[must_use]
    pub fn exceeds(self, patience: Patience, now: Time) -> bool {
        now.since(self.equal_since) >= patience.with(self.answer)
            || now.since(self.since) >= patience.start.max(patience.errors)
    }
}

/// A request to the ports of one container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeRequest {
    /// Value of the header `Host`. Applications refuse names that they do not serve.
    pub host: String,
    /// The ports that get the request. `None` means all.
    pub ports: Option<BTreeSet<u16>>,
    /// Time for an answer.
    pub limit: Duration,
}

/// The TCP ports on which a container serves others. Those that got no request have [`Answer::Missing`].
pub type PortAnswers = BTreeMap<u16, Answer>;

/// The behaviour of an old task, which the new tasks of its service must show before they get requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// See [`ProbeRequest::host`].
    pub host: String,
    /// Ports and answers of the old task. There is at least one.
    pub before: Vec<(u16, Answer)>,
    /// Time to get there.
    pub patience: Patience,
    /// The old task has stopped, so errors count before the health check has passed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interrupts: bool,
}

/// An address of a stack that has answered before a deploy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchedAddress {
    /// Name of its service.
    pub service: String,
    /// The address.
    pub address: StackAddress,
    /// The answer before the deploy.
    pub before: Answer,
    /// The answers since all new tasks run, if they are bad.
    pub bad: Option<BadAnswers>,
    /// Time for a good answer.
    pub patience: Patience,
}

/// An address at which visitors reach a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StackAddress {
    /// A host name with its path.
    Host(String),
    /// A published TCP port.
    Port(u16),
}

impl std::fmt::Display for StackAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Host(name) => f.write_str(name.trim_end_matches('/')),
            Self::Port(port) => write!(f, "port {port}"),
        }
    }
}

/// Returns the listening sockets in the text of `/proc/PID/net/tcp` or `tcp6`.
pub fn listeners(table: &str) -> impl Iterator<Item = SocketAddr> {
    /// State of sockets that accept connections.
    const LISTEN: &str = "0A";
    table.lines().filter_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let (address, port) = fields.next()?.split_once(':')?;
        if fields.nth(1) != Some(LISTEN) {
            return None;
        }
        // The kernel prints each word of an address as a number of this processor.
        let word = |at| Some(u32::from_str_radix(address.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
        let bytes = (0..address.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
        let ip = <[u8; 4]>::try_from(&*bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(&*bytes).map(IpAddr::from));
        Some(SocketAddr::new(ip.ok()?.to_canonical(), u16::from_str_radix(port, 16).ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second at which a repeated pattern of answers, one for each second, exceeds the patience.
    fn end_of(pattern: &[u16]) -> Option<u64> {
        let patience = Patience { errors: Duration::from_secs(5), start: Duration::from_secs(30) };
        let mut series = None;
        (0..100).zip(pattern.iter().cycle()).find_map(|(second, status)| {
            let now = Time(0).after(Duration::from_secs(second));
            series = BadAnswers::after(series, Answer::Status(*status), now);
            series?.exceeds(patience, now).then_some(second)
        })
    }

    #[test]
    fn starting_application_gets_more_time_than_a_broken_one() {
        assert_eq!(end_of(&[500]), Some(5));
        assert_eq!(end_of(&[502]), Some(30));
        assert_eq!(end_of(&[502, 500]), Some(30));
        assert_eq!(end_of(&[500, 500, 404]), None);
    }
}
