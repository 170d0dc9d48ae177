//! Parses log options: limits of the log file, and destination and format for remote drivers. Pure.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use skep_http::tls::TlsSettings;
use skep_types::logdriver;

use super::aws::CloudWatchStream;
use super::fluentd::Fluentd;
use super::format::Format;
use super::gelf::{Gelf, GelfCompression};
use super::splunk::{Collector, Splunk};
use super::syslog::Syslog;
use super::wire::ServerAddress;

/// Default size of a log file for drivers that keep a local copy, as in Docker.
const CACHE_SIZE: u64 = 20 << 20;
/// Default number of log files for these drivers, as in Docker.
const CACHE_FILES: u32 = 5;
/// Default buffer size in non-blocking mode, as in Docker.
const BUFFER: u64 = 1 << 20;
/// Socket of journald.
const JOURNAL: &str = "/run/systemd/journal/socket";
/// Valid values of `fluentd-async-reconnect-interval`, as in Docker.
const RECONNECT: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(10);
/// Default delay before the first reconnection.
const RETRY: Duration = Duration::from_millis(500);

/// Log settings of a container.
#[derive(Debug, Clone, PartialEq)]
pub struct LogSettings {
    /// Maximum size of a log file in bytes; 0 for no limit.
    pub max_size: u64,
    /// Maximum number of log files.
    pub max_files: u32,
    /// True to compress rotated files.
    pub compress: bool,
    /// True if `docker logs` is disabled.
    pub unreadable: bool,
    /// Destination, for remote drivers.
    pub remote: Option<RemoteLog>,
}

/// Destination of a remote log driver.
#[derive(Debug, Clone, PartialEq)]
pub struct RemoteLog {
    /// Driver name.
    pub(crate) driver: String,
    /// Server address.
    pub(crate) target: ServerAddress,
    /// Message format.
    pub(crate) format: Format,
    /// Maximum number of unsent bytes, after which the oldest records are dropped. `None` keeps records until the file
    /// is rotated.
    pub(crate) buffer: Option<u64>,
    /// True if the container may start while the server is unreachable.
    pub(crate) lazy: bool,
    /// Delay before the first reconnection.
    pub(crate) retry: Duration,
    /// Maximum number of consecutive failures, after which sending stops; `None` for no limit.
    pub(crate) tries: Option<u32>,
    /// Age at which a connection is replaced, so that a changed address of the server's name takes effect. `None` for no limit.
    pub(crate) reconnect: Option<Duration>,
}

/// Log options by name.
pub(super) struct DriverOptions<'a>(pub(super) &'a BTreeMap<String, String>);

impl<'a> DriverOptions<'a> {
    pub(super) fn get(&self, key: &str) -> Option<&'a str> {
        self.0.get(key).map(String::as_str).filter(|v| !v.is_empty())
    }

    /// True if the option is set to an empty value.
    pub(super) fn is_empty(&self, key: &str) -> bool {
        self.0.get(key).is_some_and(String::is_empty)
    }

    pub(super) fn size(&self, key: &str, default: u64) -> Result<u64, String> {
        // Docker accepts -1 for no limit.
        match self.get(key) {
            None => Ok(default),
            Some("-1") => Ok(0),
            Some(text) => skep_units::size::parse(text)
                .map(|bytes| u64::try_from(bytes).unwrap_or_default())
                .map_err(|e| format!("invalid value for log option {key}: {e}")),
        }
    }

    pub(super) fn number(&self, key: &str, default: u32) -> Result<u32, String> {
        let Some(text) = self.get(key) else { return Ok(default) };
        text.parse().map_err(|_| format!("invalid value for log option {key}: {text:?} is not a number"))
    }

    pub(super) fn truth(&self, key: &str) -> Result<bool, String> {
        match self.get(key) {
            None | Some("false" | "0" | "f" | "F" | "FALSE" | "False") => Ok(false),
            Some("true" | "1" | "t" | "T" | "TRUE" | "True") => Ok(true),
            Some(text) => Err(format!("invalid value for log option {key}: {text:?} is not a Boolean")),
        }
    }

    /// Parses the TLS options.
    fn tls(&self) -> Result<TlsSettings, String> {
        let file = |key: &str| self.get(key).map(PathBuf::from);
        let own = match (file("syslog-tls-cert"), file("syslog-tls-key")) {
            (Some(cert), Some(key)) => Some((cert, key)),
            (None, None) => None,
            _ => return Err("syslog-tls-cert and syslog-tls-key must be specified together".to_owned()),
        };
        // As in Docker, the value does not matter.
        let skip_verify = self.get("syslog-tls-skip-verify").is_some();
        Ok(TlsSettings { ca: file("syslog-tls-ca-cert"), own, skip_verify, ..TlsSettings::default() })
    }

    /// Parses a Go duration such as `100ms` or `1m30s`.
    fn duration(&self, key: &str, default: Duration) -> Result<Duration, String> {
        let Some(text) = self.get(key) else { return Ok(default) };
        skep_units::duration::parse_positive(text).map_err(|why| format!("invalid value for log option {key}: {why}"))
    }
}

impl LogSettings {
    /// Parses the options of a driver. Unknown options must have been rejected before.
    ///
    /// # Errors
    /// A message with the name of the option.
    pub fn read(driver: &str, options: &BTreeMap<String, String>) -> Result<Self, String> {
        let o = DriverOptions(options);
        let remote = logdriver::is_remote(driver);
        let (size_key, files_key) = if remote { ("cache-max-size", "cache-max-file") } else { ("max-size", "max-file") };
        let copy = remote || driver == "local";
        let max_size = o.size(size_key, if copy { CACHE_SIZE } else { 0 })?;
        let max_files = o.number(files_key, if copy { CACHE_FILES } else { 1 })?;
        if max_files < 1 {
            return Err(format!("invalid value for log option {files_key}: it must be at least 1"));
        }
        let rotates = max_size > 0 && max_files > 1;
        let compress = match o.get("compress") {
            // Default of Docker's drivers.
            None => driver == "local" && rotates,
            Some(_) => o.truth("compress")?,
        };
        if compress && !rotates {
            return Err("compress cannot be true when max-file is less than 2 or max-size is not set".to_owned());
        }
        let blocking = o.get("mode") != Some("non-blocking");
        let buffer = o.size("max-buffer-size", BUFFER)?;
        let remote = if remote { Some(RemoteLog::read(driver, &o, (!blocking).then_some(buffer))?) } else { None };
        Ok(Self { max_size, max_files, compress, unreadable: driver == logdriver::NONE || o.truth("cache-disabled")?, remote })
    }
}

impl RemoteLog {
    fn read(driver: &str, o: &DriverOptions<'_>, buffer: Option<u64>) -> Result<Self, String> {
        let mut out = Self {
            driver: driver.to_owned(),
            target: ServerAddress::Unixgram(PathBuf::from(JOURNAL)),
            format: Format::Journald,
            buffer,
            lazy: false,
            retry: RETRY,
            tries: None,
            reconnect: None,
        };
        match driver {
            "syslog" => {
                out.target = match o.get("syslog-address") {
                    None => ServerAddress::LocalSyslog,
                    Some(a) => ServerAddress::read(a, 514, &["udp", "tcp", "tcp+tls", "unix", "unixgram"], "syslog-address")?,
                };
                let secured = matches!(out.target, ServerAddress::Tls(..));
                if let ServerAddress::Tls(_, tls) = &mut out.target {
                    *tls = o.tls()?;
                }
                out.format = Format::Syslog(Syslog::read(o.get("syslog-facility"), o.get("syslog-format"), secured)?);
            }
            "gelf" => {
                let address = o.get("gelf-address").ok_or("gelf-address is a required parameter")?;
                out.target = ServerAddress::read(address, 12201, &["udp", "tcp"], "gelf-address")?;
                let tcp = matches!(out.target, ServerAddress::Tcp(_));
                let level = o.number("gelf-compression-level", 1)?;
                if level > 9 {
                    return Err(format!("gelf: invalid value for gelf-compression-level: {level}"));
                }
                let compression = match o.get("gelf-compression-type") {
                    Some("none") => GelfCompression::None,
                    None | Some("gzip") => GelfCompression::Gzip(level),
                    Some("zlib") => GelfCompression::Zlib(level),
                    Some(other) => {
                        return Err(format!(
                            "gelf: invalid value for gelf-compression-type: {other:?} is not one of gzip, zlib, none"
                        ));
                    }
                };
                for key in ["gelf-compression-type", "gelf-compression-level"] {
                    if tcp && o.get(key).is_some() {
                        return Err(format!("compression is only supported on UDP: {key}"));
                    }
                }
                out.tries = o.get("gelf-tcp-max-reconnect").map(|_| o.number("gelf-tcp-max-reconnect", 3)).transpose()?;
                out.retry = Duration::from_secs(o.number("gelf-tcp-reconnect-delay", 1)?.max(1).into());
                out.format = Format::Gelf(Gelf { compression: if tcp { GelfCompression::Stream } else { compression } });
            }
            "fluentd" => {
                let address = o.get("fluentd-address").unwrap_or("127.0.0.1:24224");
                let whole = if address.contains("://") { address.to_owned() } else { format!("tcp://{address}") };
                out.target = ServerAddress::read(&whole, 24224, &["tcp", "tls", "unix"], "fluentd-address")?;
                out.lazy = o.truth("fluentd-async")? || o.truth("fluentd-async-connect")?;
                out.retry = o.duration("fluentd-retry-wait", Duration::from_secs(1))?;
                let interval = o.duration("fluentd-async-reconnect-interval", Duration::ZERO)?;
                if !interval.is_zero() && !RECONNECT.contains(&interval) {
                    return Err(
                        "invalid value for fluentd-async-reconnect-interval: value must be between 100ms and 10s".to_owned()
                    );
                }
                out.reconnect = (out.lazy && !interval.is_zero()).then_some(interval);
                out.tries = o.get("fluentd-max-retries").map(|_| o.number("fluentd-max-retries", 0)).transpose()?;
                if o.get("fluentd-buffer-limit").is_some() {
                    out.buffer = Some(o.size("fluentd-buffer-limit", BUFFER)?);
                }
                out.format = Format::Fluentd(Fluentd { precise: o.truth("fluentd-sub-second-precision")? });
            }
            "splunk" => {
                let to = Collector::read(o)?;
                out.lazy = !to.verify;
                out.target = ServerAddress::Splunk(Box::new(to));
                out.format = Format::Splunk(Splunk::read(o)?);
            }
            "awslogs" => {
                out.target = ServerAddress::Aws(Box::new(CloudWatchStream::read(o)?));
                // In this mode, Docker's driver creates the stream in the background.
                out.lazy = o.get("mode") == Some("non-blocking");
                out.format = Format::Aws;
            }
            _ => {}
        }
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(driver: &str, pairs: &[(&str, &str)]) -> Result<LogSettings, String> {
        LogSettings::read(driver, &pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect())
    }

    #[test]
    fn defaults_follow_docker() {
        let s = of("json-file", &[]).expect("default");
        assert_eq!((s.max_size, s.max_files, s.unreadable, s.remote), (0, 1, false, None));
        let s = of("local", &[("max-file", "3")]).expect("local");
        assert_eq!((s.max_size, s.max_files, s.compress), (20 << 20, 3, true));
        assert!(!of("local", &[("max-file", "1")]).expect("one file").compress);
        assert!(of("json-file", &[("max-size", "1m"), ("max-file", "2"), ("compress", "true")]).expect("packed").compress);
        let s = of("syslog", &[("cache-max-size", "1m"), ("cache-disabled", "true")]).expect("syslog");
        assert_eq!((s.max_size, s.max_files, s.unreadable), (1 << 20, 5, true));
        let remote = s.remote.expect("remote");
        assert_eq!((remote.buffer, remote.target), (None, ServerAddress::LocalSyslog));
        let s = of("syslog", &[("mode", "non-blocking"), ("syslog-address", "udp://h")]).expect("syslog");
        let remote = s.remote.expect("remote");
        assert_eq!((remote.buffer, remote.target), (Some(1 << 20), ServerAddress::Udp("h:514".to_owned())));
        let s = of("fluentd", &[("fluentd-address", "h:1"), ("fluentd-async", "true"), ("fluentd-retry-wait", "100ms")]);
        let remote = s.expect("fluentd").remote.expect("remote");
        assert_eq!(
            (remote.lazy, remote.retry, remote.target),
            (true, Duration::from_millis(100), ServerAddress::Tcp("h:1".to_owned()))
        );
    }

    #[test]
    fn durations_are_parsed_like_gos() {
        let wait = |text: &str| of("fluentd", &[("fluentd-retry-wait", text)]).map(|s| s.remote.expect("remote").retry);
        assert_eq!(wait("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(wait("1.5s"), Ok(Duration::from_millis(1500)));
        assert!(wait("2").expect_err("no unit").contains("fluentd-retry-wait"));
        assert!(of("fluentd", &[("fluentd-async-reconnect-interval", "5s")]).is_ok());
        assert!(of("fluentd", &[("fluentd-async-reconnect-interval", "1m")]).expect_err("too long").contains("between 100ms"));
    }

    #[test]
    fn invalid_options_are_rejected() {
        for (driver, pairs, words) in [
            ("json-file", &[("max-size", "big")][..], "max-size"),
            ("local", &[("max-file", "0")], "must be at least 1"),
            ("gelf", &[], "gelf-address is a required parameter"),
            ("gelf", &[("gelf-address", "unix:///x")], "gelf-address"),
            ("gelf", &[("gelf-address", "tcp://h:1"), ("gelf-compression-type", "gzip")], "only supported on UDP"),
            ("syslog", &[("syslog-address", "ftp://h")], "syslog-address"),
            ("fluentd", &[("fluentd-address", "tcp+tls://h:1")], "the protocol must be one of tcp, tls, unix"),
            ("splunk", &[("splunk-token", "t")], "splunk-url is expected"),
            ("awslogs", &[("awslogs-region", "eu-west-1")], "awslogs-group"),
            ("syslog", &[("syslog-address", "tcp+tls://h:1"), ("syslog-tls-cert", "/a")], "must be specified together"),
            ("syslog", &[("syslog-facility", "cats")], "invalid syslog facility"),
            ("syslog", &[("syslog-format", "x")], "Invalid syslog format"),
            ("fluentd", &[("fluentd-async", "maybe")], "fluentd-async"),
            ("json-file", &[("compress", "true"), ("max-file", "3")], "compress cannot be true when max-file is less than 2"),
            ("local", &[("compress", "true"), ("max-file", "1")], "compress cannot be true when max-file is less than 2"),
            ("json-file", &[("compress", "perhaps")], "compress"),
        ] {
            let refused = of(driver, pairs).expect_err(words);
            assert!(refused.contains(words), "{refused}");
        }
    }
}
