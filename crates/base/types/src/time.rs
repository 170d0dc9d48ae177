//! Points in time. Callers read the clock; this module only compares, adds and formats.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A point in time: nanoseconds since 1970-01-01T00:00:00Z. Where a field allows it, 0 means "never".
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Time(pub i64);

impl Time {
    /// The end of the range, in the year 2262.
    pub const LATEST: Self = Self(i64::MAX);

    /// Converts seconds since 1970, limited like [`after`](Self::after).
    #[must_use]
    pub fn from_unix_seconds(seconds: u64) -> Self {
        Self::default().after(Duration::from_secs(seconds))
    }

    /// Returns a later point in time, limited to the end of the range in the year 2262.
    #[must_use]
    pub fn after(self, by: Duration) -> Self {
        Self(self.0.saturating_add(i64::try_from(by.as_nanos()).unwrap_or(i64::MAX)))
    }

    /// Returns the time that has passed since `earlier`. Zero if `earlier` is not in the past.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }

    /// Returns the whole seconds since 1970.
    #[must_use]
    pub fn unix_seconds(self) -> i64 {
        self.0.div_euclid(1_000_000_000)
    }

    /// True unless the time has whole seconds, like those that users type and those of backups without a history.
    #[must_use]
    pub fn is_exact(self) -> bool {
        self.0 % 1_000_000_000 != 0
    }

    /// Returns the last instant for which the time stands: one in whole seconds covers its second.
    #[must_use]
    pub fn last_instant(self) -> Self {
        if self.is_exact() { self } else { self.after(Duration::from_nanos(999_999_999)) }
    }

    /// Formats the time as RFC 3339 in UTC with nine fractional digits, as Docker does. Zero becomes
    /// `0001-01-01T00:00:00Z`, which clients recognize as Go's zero time.
    #[must_use]
    pub fn rfc3339(self) -> String {
        if self.0 == 0 {
            return "0001-01-01T00:00:00Z".to_owned();
        }
        skep_units::date::rfc3339(self.0.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_dates_print_as_rfc3339() {
        assert_eq!(Time(1).rfc3339(), "1970-01-01T00:00:00.000000001Z");
        assert_eq!(Time(951_827_696_000_000_000).rfc3339(), "2000-02-29T12:34:56.000000000Z");
        assert_eq!(Time(4_107_542_399_999_999_999).rfc3339(), "2100-02-28T23:59:59.999999999Z");
        assert_eq!(Time(0).rfc3339(), "0001-01-01T00:00:00Z");
    }
}
