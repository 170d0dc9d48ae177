//! Limits how often a client may try to open a link. Keys are too long to guess; this limits the load and the log.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

/// Max failures of a client in each [`PERIOD`]. A user who pastes old links does not reach this limit.
const MAX_FAILURES: u32 = 20;
const PERIOD: Duration = Duration::from_secs(60);
/// Max clients that are remembered. Beyond that, all are forgotten. An attacker would need this many addresses to cause that.
const MAX_CLIENTS: usize = 4096;

/// Failed attempts by client.
#[derive(Debug, Default)]
pub(crate) struct Attempts(HashMap<IpAddr, (u32, Instant)>);

/// Returns the address that failures are counted for. A single host can have all addresses of a /64 network, so they count as
/// one.
fn client(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => IpAddr::V6((v6.to_bits() & !u128::from(u64::MAX)).into()),
        v4 => v4,
    }
}

impl Attempts {
    /// True if the client may try again.
    pub(crate) fn allows(&self, address: IpAddr, now: Instant) -> bool {
        let failures = self.0.get(&client(address));
        failures.is_none_or(|(count, since)| *count < MAX_FAILURES || now.duration_since(*since) >= PERIOD)
    }

    /// Counts a failure.
    pub(crate) fn failed(&mut self, address: IpAddr, now: Instant) {
        if self.0.len() >= MAX_CLIENTS {
            self.0.retain(|_, (_, since)| now.duration_since(*since) < PERIOD);
            if self.0.len() >= MAX_CLIENTS {
                self.0.clear();
            }
        }
        let (count, since) = self.0.entry(client(address)).or_insert((0, now));
        if now.duration_since(*since) >= PERIOD {
            (*count, *since) = (0, now);
        }
        *count += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_is_refused_after_many_failures_until_the_period_ends() {
        let (mut attempts, now) = (Attempts::default(), Instant::now());
        let [client, same_network, other] = ["2001:db8::1", "2001:db8::2", "10.0.0.1"].map(|a| a.parse().unwrap());
        for _ in 0..MAX_FAILURES {
            assert!(attempts.allows(client, now));
            attempts.failed(client, now);
        }
        assert!(!attempts.allows(client, now) && !attempts.allows(same_network, now));
        assert!(attempts.allows(other, now) && attempts.allows(client, now + PERIOD));
        attempts.failed(client, now + PERIOD);
        assert!(attempts.allows(client, now + PERIOD), "counting starts again");
    }

    #[test]
    fn number_of_clients_is_limited() {
        let (mut attempts, now) = (Attempts::default(), Instant::now());
        for bits in 0..MAX_CLIENTS as u32 * 2 {
            attempts.failed(IpAddr::V4(bits.into()), now);
        }
        assert!(attempts.0.len() <= MAX_CLIENTS);
    }
}
