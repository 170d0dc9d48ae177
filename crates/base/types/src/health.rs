//! Health checks of containers: configuration, probe results and status.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Time;

/// Label of a container whose health command can end with [`BUSY_CODE`].
pub const BUSY_LABEL: &str = "com.skep.can-be-busy";
/// Exit code for "healthy and busy". Docker reserves it, and counts it as a failure.
pub const BUSY_CODE: i32 = 2;

/// Configuration of a health check, from an image or a user. Zero or empty fields use the image's value, then Docker's
/// default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct HealthConfig {
    /// `["NONE"]` to turn the check off, `["CMD", program, args…]`, or `["CMD-SHELL", command]` to run a command in a
    /// shell. Empty uses the image's check.
    #[serde(default)]
    pub test: Vec<String>,
    /// Delay between the end of a probe and the start of the next one. Default: 30 s.
    #[serde(default)]
    pub interval: Duration,
    /// Time limit of a probe. A probe that exceeds it has failed. Default: 30 s.
    #[serde(default)]
    pub timeout: Duration,
    /// Time after the start of the container during which failures do not count. Default: none.
    #[serde(default)]
    pub start_period: Duration,
    /// Delay between probes during the start period. Default: 5 s.
    #[serde(default)]
    pub start_interval: Duration,
    /// Number of consecutive failures after which the container is unhealthy. Default: 3.
    #[serde(default)]
    pub retries: u32,
}

impl HealthConfig {
    /// Returns this configuration with unset fields filled in from the image's configuration.
    #[must_use]
    pub fn with_defaults(mut self, image: &Self) -> Self {
        if self.test.is_empty() {
            self.test.clone_from(&image.test);
        }
        let pairs = [
            (&mut self.interval, image.interval),
            (&mut self.timeout, image.timeout),
            (&mut self.start_period, image.start_period),
            (&mut self.start_interval, image.start_interval),
        ];
        for (own, other) in pairs {
            if own.is_zero() {
                *own = other;
            }
        }
        if self.retries == 0 {
            self.retries = image.retries;
        }
        self
    }

    /// Returns the command line of a probe. `None` if the check is turned off or has no command. `shell` is the container's own
    /// shell; empty means `/bin/sh -c`.
    #[must_use]
    pub fn command(&self, shell: &[String]) -> Option<Vec<String>> {
        let (kind, rest) = self.test.split_first()?;
        match kind.as_str() {
            "CMD" if !rest.is_empty() => Some(rest.to_vec()),
            "CMD-SHELL" if !rest.is_empty() => {
                let shell = if shell.is_empty() { &["/bin/sh", "-c"].map(str::to_owned)[..] } else { shell };
                Some(shell.iter().cloned().chain([rest.join(" ")]).collect())
            }
            _ => None,
        }
    }

    /// Returns the delay between probes, depending on whether the start period is still in progress.
    #[must_use]
    pub fn probe_interval(&self, starting: bool) -> Duration {
        let or = |own: Duration, default| if own.is_zero() { Duration::from_secs(default) } else { own };
        if starting { or(self.start_interval, 5) } else { or(self.interval, 30) }
    }

    /// Returns the time limit of a probe.
    #[must_use]
    pub fn probe_timeout(&self) -> Duration {
        if self.timeout.is_zero() { Duration::from_secs(30) } else { self.timeout }
    }

    /// Returns the number of consecutive failures after which the container is unhealthy.
    #[must_use]
    pub fn max_failures(&self) -> u32 {
        if self.retries == 0 { 3 } else { self.retries }
    }
}

/// Status of a container with a health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum HealthStatus {
    /// No probe has succeeded since the container started.
    #[default]
    Starting,
    /// The last probe succeeded, or too few have failed in a row.
    Healthy,
    /// Too many probes have failed in a row.
    Unhealthy,
}

impl HealthStatus {
    /// Name in Docker's API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }
}

/// Result of one probe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Probe {
    /// Start time.
    pub start: Time,
    /// End time.
    pub end: Time,
    /// Exit code. -1 if the probe timed out or could not be started.
    pub exit_code: i32,
    /// Beginning of the output.
    pub output: String,
    /// The exit code means that the container is busy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_busy: bool,
}

impl Probe {
    /// True if the probe found the container healthy.
    #[must_use]
    pub fn has_passed(&self) -> bool {
        self.exit_code == 0 || self.is_busy
    }
}

/// Health of a running container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Health {
    /// Current status.
    pub status: HealthStatus,
    /// Number of consecutive failures.
    pub failing_streak: u32,
    /// Results of the last [`Health::MAX_LOG`] probes, oldest first.
    #[serde(default)]
    pub log: Vec<Probe>,
    /// The last probe that passed found the container busy. Under load, single probes may time out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_busy: bool,
}

impl Health {
    /// Number of probe results to keep, as in Docker.
    pub const MAX_LOG: usize = 5;

    /// Records the result of a probe. `early` is true during the start period. Returns true if the status changed.
    pub fn record(&mut self, config: &HealthConfig, probe: Probe, early: bool) -> bool {
        let before = self.status;
        if probe.has_passed() {
            self.is_busy = probe.is_busy;
            self.failing_streak = 0;
            self.status = HealthStatus::Healthy;
        } else if self.status != HealthStatus::Starting || !early {
            self.failing_streak = self.failing_streak.saturating_add(1);
            if self.failing_streak >= config.max_failures() {
                self.status = HealthStatus::Unhealthy;
            }
        }
        if self.log.len() >= Self::MAX_LOG {
            self.log.drain(..=self.log.len() - Self::MAX_LOG);
        }
        self.log.push(probe);
        self.status != before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn probe(exit_code: i32) -> Probe {
        Probe { exit_code, ..Probe::default() }
    }

    #[test]
    fn failures_count_in_a_row_and_not_during_the_start() {
        let config = HealthConfig { retries: 2, ..HealthConfig::default() };
        let mut h = Health::default();
        for _ in 0..4 {
            assert!(!h.record(&config, probe(1), true));
        }
        assert_eq!((h.status, h.failing_streak), (HealthStatus::Starting, 0));
        assert!(h.record(&config, probe(0), true));
        // A success ends the start period.
        assert!(!h.record(&config, probe(1), true));
        assert!(!h.record(&config, probe(0), false));
        assert!(!h.record(&config, probe(1), false));
        assert!(h.record(&config, probe(-1), false));
        assert_eq!((h.status, h.failing_streak), (HealthStatus::Unhealthy, 2));
        assert!(h.record(&config, probe(0), false));
        assert_eq!(h.log.len(), Health::MAX_LOG);
        assert_eq!(h.log.iter().map(|p| p.exit_code).collect::<Vec<_>>(), [1, 0, 1, -1, 0]);
    }

    #[test]
    fn a_user_overrides_parts_of_the_images_check() {
        let image = HealthConfig {
            test: vec!["CMD-SHELL".into(), "curl".into()],
            interval: Duration::from_secs(7),
            retries: 9,
            ..HealthConfig::default()
        };
        let own = HealthConfig { interval: Duration::from_secs(1), ..HealthConfig::default() }.with_defaults(&image);
        assert_eq!(own.command(&[]), Some(["/bin/sh", "-c", "curl"].map(str::to_owned).to_vec()));
        assert_eq!(own.command(&["/bin/ash".to_owned()]), Some(["/bin/ash", "curl"].map(str::to_owned).to_vec()));
        assert_eq!(
            (own.probe_interval(false), own.probe_interval(true), own.max_failures()),
            (Duration::from_secs(1), Duration::from_secs(5), 9)
        );
        let none = HealthConfig { test: vec!["NONE".into()], ..HealthConfig::default() }.with_defaults(&image);
        assert_eq!(none.command(&[]), None);
    }
}
