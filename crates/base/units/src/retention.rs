//! How many backups to keep: `7d 4w 12m`.

use std::collections::BTreeMap;
use std::str::FromStr;

/// Max number of each unit. Larger ones are typing errors.
const MAX: u32 = 1000;

/// A period of the calendar.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Period {
    /// `h`.
    Hour,
    /// `d`.
    Day,
    /// `w`.
    Week,
    /// `m`.
    Month,
    /// `y`.
    Year,
}

impl Period {
    fn of(unit: char) -> Option<Self> {
        Some(match unit {
            'h' => Self::Hour,
            'd' => Self::Day,
            'w' => Self::Week,
            'm' => Self::Month,
            'y' => Self::Year,
            _ => return None,
        })
    }

    fn max_hours(self) -> i64 {
        match self {
            Self::Hour => 1,
            Self::Day => 24,
            Self::Week => 7 * 24,
            Self::Month => 31 * 24,
            Self::Year => 366 * 24,
        }
    }
}

/// The numbers of hourly, daily, weekly, monthly and yearly backups to keep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retention(BTreeMap<Period, u32>);

impl FromStr for Retention {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "invalid retention {text:?}: use numbers of hours, days, weeks, months and years, such as \"72h 7d 4w 12m\""
            )
        };
        let read = |word: &str| {
            let period = Period::of(word.chars().last()?)?;
            let count: u32 = word[..word.len() - 1].parse().ok().filter(|count| (1..=MAX).contains(count))?;
            Some((period, count))
        };
        let mut counts = BTreeMap::new();
        for word in text.split_whitespace() {
            let (period, count) = read(word).ok_or_else(invalid)?;
            let known = counts.entry(period).or_insert(count);
            *known = count.max(*known);
        }
        if counts.is_empty() { Err(invalid()) } else { Ok(Self(counts)) }
    }
}

impl Retention {
    /// Returns each period with its number.
    pub fn counts(&self) -> impl Iterator<Item = (Period, u32)> {
        self.0.iter().map(|(period, count)| (*period, *count))
    }

    /// True if it keeps every backup that another one keeps.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        other.counts().all(|(period, count)| self.0.get(&period).is_some_and(|own| *own >= count))
    }

    /// Returns how many seconds it reaches back if each period has a backup.
    #[must_use]
    pub fn span(&self) -> i64 {
        self.counts().map(|(period, count)| period.max_hours() * 3600 * i64::from(count)).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_retentions_are_rejected() {
        let counts = " 7d  12m 24h 2d".parse::<Retention>().map(|retention| Vec::from_iter(retention.counts()));
        assert_eq!(counts, Ok(vec![(Period::Hour, 24), (Period::Day, 7), (Period::Month, 12)]));
        for text in ["", "7", "d", "0d", "7x", "7d,4w", "-1d", "1001d", "7\u{e9}"] {
            assert!(text.parse::<Retention>().is_err(), "{text}");
        }
    }
}
