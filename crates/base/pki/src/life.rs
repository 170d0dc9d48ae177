//! Calculates when a certificate must be renewed. The time is derived from the certificate itself, so it is the same
//! after a restart.

use std::time::{Duration, SystemTime};

use sha2::{Digest, Sha256};
use skep_types::backoff::Backoff;

use crate::root::BACKDATE;
use crate::{PkiError, validity};

/// Returns the time for renewing a certificate: a point between 50 % and 80 % of its lifetime that differs between
/// certificates, so that the nodes of a swarm do not renew at the same time.
///
/// # Errors
/// Returns [`PkiError::Parse`] if the certificate is invalid.
pub fn renew_at(der: &[u8]) -> Result<SystemTime, PkiError> {
    let (from, to) = validity(der)?;
    // The lifetime starts when the certificate was issued, which is later than its backdated start.
    let from = from + BACKDATE;
    let life = to.duration_since(from).unwrap_or_default();
    let digest = Sha256::digest(der);
    let draw = f64::from(u16::from_le_bytes([digest[0], digest[1]])) / f64::from(u16::MAX);
    Ok(from + life.mul_f64(0.5 + 0.3 * draw))
}

/// Returns the pause after a number of failed renewals (starting at 1): 5 s, doubled each time, up to an hour.
#[must_use]
pub fn renew_pause(failures: u32) -> Duration {
    Backoff { first: Duration::from_secs(5), max: Duration::from_secs(3600) }.nth(failures.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::{Identity, RootCa, certificates, key_pair};
    use skep_types::spec::Role;
    use skep_types::{ClusterId, NodeId};

    #[test]
    fn renewal_time_is_stable_and_within_range() {
        let now = SystemTime::now();
        let root = RootCa::create(now).unwrap();
        let who = Identity { node: NodeId(1), role: Role::Worker, cluster: ClusterId(1) };
        let day = Duration::from_secs(86_400);
        let mut seen = std::collections::BTreeSet::new();
        for _ in 0..20 {
            let der = certificates(&root.issue(&key_pair().unwrap().1, &who, now, day).unwrap()).unwrap().remove(0);
            let at = renew_at(&der).unwrap();
            let slack = Duration::from_secs(2);
            assert!(at + slack >= now + day / 2 && at <= now + day.mul_f64(0.8) + slack);
            assert_eq!(renew_at(&der).unwrap(), at);
            seen.insert(at);
        }
        assert!(seen.len() > 10, "all nodes would come at once");
    }

    #[test]
    fn retry_pause_grows_up_to_an_hour() {
        assert_eq!(renew_pause(1), Duration::from_secs(5));
        assert_eq!(renew_pause(2), Duration::from_secs(10));
        assert_eq!(renew_pause(u32::MAX), Duration::from_secs(3600));
    }
}
