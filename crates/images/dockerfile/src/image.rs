//! The part of an image's configuration that instructions change.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use skep_types::health::HealthConfig;

use crate::fault::Fault;

/// Platform of an image, in Go's notation.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Platform {
    /// Architecture: `amd64`, `arm64`.
    #[serde(deserialize_with = "or_default")]
    pub architecture: String,
    /// Operating system: `linux`.
    #[serde(deserialize_with = "or_default")]
    pub os: String,
    /// Variant of the architecture, such as `v7`. Usually empty.
    #[serde(skip_serializing_if = "String::is_empty", deserialize_with = "or_default")]
    pub variant: String,
}

/// Architectures that may be given without an operating system.
const ARCHITECTURES: [&str; 12] =
    ["386", "amd64", "arm", "arm64", "loong64", "mips64", "mips64le", "ppc64", "ppc64le", "riscv64", "s390x", "sparc64"];
/// Operating systems that may be given without an architecture.
const SYSTEMS: [&str; 5] = ["darwin", "freebsd", "linux", "netbsd", "windows"];

impl Platform {
    /// Parses `os/architecture[/variant]`. A known operating system or architecture can be given alone; the other part is then
    /// that of `host`.
    ///
    /// # Errors
    /// The text has another form. The error is Docker's.
    pub fn parse(text: &str, host: &Self) -> Result<Self, Fault> {
        let unknown = || Fault::new(format!("{text:?}: unknown operating system or architecture"));
        let new = |os: &str, architecture: &str, variant: &str| {
            Self { os: os.to_owned(), architecture: architecture.to_owned(), variant: variant.to_owned() }.normalised()
        };
        let valid = |part: &&str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(&b));
        let parts: Vec<&str> = text.split('/').collect();
        if !parts.iter().all(valid) {
            return Err(unknown());
        }
        let found = match parts[..] {
            [word] => {
                let system = new(word, &host.architecture, &host.variant);
                let architecture = new(&host.os, word, "");
                if SYSTEMS.contains(&system.os.as_str()) {
                    system
                } else if ARCHITECTURES.contains(&architecture.architecture.as_str()) {
                    architecture
                } else {
                    return Err(unknown());
                }
            }
            [os, architecture] => new(os, architecture, ""),
            [os, architecture, variant] => new(os, architecture, variant),
            _ => return Err(unknown()),
        };
        Ok(found)
    }

    /// Returns the names under which manifests list the platform. The first variant of an architecture is usually not named.
    #[must_use]
    pub fn normalised(&self) -> Self {
        let architecture = self.architecture.to_ascii_lowercase();
        let variant = self.variant.to_ascii_lowercase();
        let (architecture, variant) = match (architecture.as_str(), variant.as_str()) {
            ("x86_64" | "x86-64" | "amd64", "" | "v1") => ("amd64", ""),
            ("x86_64" | "x86-64" | "amd64", other) => ("amd64", other),
            ("i386", _) => ("386", ""),
            ("aarch64" | "arm64", "" | "8" | "v8") => ("arm64", ""),
            ("armhf", _) | ("arm", "" | "7") => ("arm", "v7"),
            ("armel", _) | ("arm", "6") => ("arm", "v6"),
            ("arm", "5") => ("arm", "v5"),
            ("arm", "8") => ("arm", "v8"),
            other => other,
        };
        Self { os: self.os.to_ascii_lowercase(), architecture: architecture.to_owned(), variant: variant.to_owned() }
    }

    /// True if an image for the other platform is suitable for this platform. A missing variant means any.
    #[must_use]
    pub fn accepts(&self, other: &Self) -> bool {
        let (own, found) = (self.normalised(), other.normalised());
        own.os == found.os
            && own.architecture == found.architecture
            && (own.variant == found.variant || self.variant.is_empty())
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        if self.variant.is_empty() { Ok(()) } else { write!(f, "/{}", self.variant) }
    }
}

/// Defaults that an image sets for its containers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RunConfig {
    /// User (`USER`).
    #[serde(skip_serializing_if = "String::is_empty", deserialize_with = "or_default")]
    pub user: String,
    /// Exposed ports (`EXPOSE`), such as `80/tcp`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_default")]
    pub exposed_ports: BTreeMap<String, BTreeMap<(), ()>>,
    /// Environment variables (`ENV`), `KEY=value`.
    #[serde(deserialize_with = "or_default")]
    pub env: Vec<String>,
    /// Entry point (`ENTRYPOINT`).
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    pub entrypoint: Vec<String>,
    /// Default arguments (`CMD`).
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    pub cmd: Vec<String>,
    /// Volumes (`VOLUME`).
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_default")]
    pub volumes: BTreeMap<String, BTreeMap<(), ()>>,
    /// Working directory (`WORKDIR`).
    #[serde(skip_serializing_if = "String::is_empty", deserialize_with = "or_default")]
    pub working_dir: String,
    /// Labels (`LABEL`).
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_default")]
    pub labels: BTreeMap<String, String>,
    /// Stop signal (`STOPSIGNAL`).
    #[serde(skip_serializing_if = "String::is_empty", deserialize_with = "or_default")]
    pub stop_signal: String,
    /// Health check (`HEALTHCHECK`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthcheck: Option<Healthcheck>,
    /// Instructions for builds on top of the image (`ONBUILD`).
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    pub on_build: Vec<String>,
    /// Shell for commands that are not given as a list (`SHELL`). Empty means `/bin/sh -c`.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    pub shell: Vec<String>,
}

/// `HEALTHCHECK` of an image; times in nanoseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Healthcheck {
    /// Command, as in the Engine API: `CMD`, `CMD-SHELL` or `NONE` first.
    #[serde(deserialize_with = "or_default")]
    pub test: Vec<String>,
    /// Time between two checks.
    pub interval: u64,
    /// Max duration of a check.
    pub timeout: u64,
    /// Time after the start in which failures do not count.
    pub start_period: u64,
    /// Time between two checks during the start period.
    pub start_interval: u64,
    /// Consecutive failures after which the container is unhealthy.
    pub retries: u32,
}

impl From<Healthcheck> for HealthConfig {
    fn from(health: Healthcheck) -> Self {
        Self {
            test: health.test,
            interval: Duration::from_nanos(health.interval),
            timeout: Duration::from_nanos(health.timeout),
            start_period: Duration::from_nanos(health.start_period),
            start_interval: Duration::from_nanos(health.start_interval),
            retries: health.retries,
        }
    }
}

impl From<&HealthConfig> for Healthcheck {
    fn from(health: &HealthConfig) -> Self {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        Self {
            test: health.test.clone(),
            interval: nanos(health.interval),
            timeout: nanos(health.timeout),
            start_period: nanos(health.start_period),
            start_interval: nanos(health.start_interval),
            retries: health.retries,
        }
    }
}

/// Reads `null` as the default value: Go writes `null` for empty lists and maps.
///
/// # Errors
/// If the value has the wrong type.
pub fn or_default<'de, D: serde::Deserializer<'de>, T: Deserialize<'de> + Default>(d: D) -> Result<T, D::Error> {
    Ok(Option::<T>::deserialize(d)?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn platforms_are_parsed_like_docker() {
        let host = Platform { os: "linux".to_owned(), architecture: "amd64".to_owned(), variant: String::new() };
        let parse = |text: &str| Platform::parse(text, &host).map(|platform| platform.to_string());
        for (text, platform) in [
            ("linux/sparc64", "linux/sparc64"),
            ("linux/aarch64", "linux/arm64"),
            ("Linux/arm", "linux/arm/v7"),
            ("linux/amd64/v3", "linux/amd64/v3"),
            ("arm64", "linux/arm64"),
            ("linux", "linux/amd64"),
        ] {
            assert_eq!(parse(text).as_deref(), Ok(platform));
        }
        for bad in ["", "foobar", "linux/", "a/b/c/d", "linux/a b"] {
            assert!(parse(bad).expect_err(bad).message.contains("unknown operating system or architecture"));
        }
    }
}
