//! Log drivers and their options: the supported names, and those that only Docker supports.

use std::collections::BTreeMap;

/// The driver that discards all output.
pub const NONE: &str = "none";
/// The driver that is used if neither the container nor the daemon's configuration names one.
pub const DEFAULT: &str = "json-file";
/// Supported drivers, except `none`.
pub const DRIVERS: [&str; 8] = ["awslogs", "fluentd", "gelf", "journald", "json-file", "local", "splunk", "syslog"];
/// Drivers that Docker supports and Skep does not.
const UNBUILT: [&str; 3] = ["etwlogs", "gcplogs", "logentries"];

/// Options of every driver except `none`.
const COMMON: [&str; 2] = ["mode", "max-buffer-size"];
/// Options that add attributes of the container to log records.
const ATTRIBUTES: [&str; 5] = ["labels", "labels-regex", "env", "env-regex", "tag"];
/// Options for the local copy of logs that a remote driver sends elsewhere. `docker logs` reads this copy.
const CACHE: [&str; 4] = ["cache-disabled", "cache-max-size", "cache-max-file", "cache-compress"];
/// Options that Docker supports and Skep does not.
const UNBUILT_OPTIONS: [&str; 7] = [
    "awslogs-datetime-format",
    "awslogs-format",
    "awslogs-multiline-pattern",
    "fluentd-request-ack",
    "fluentd-write-timeout",
    "fluentd-read-timeout",
    "splunk-index-acknowledgment",
];

/// Reason why a log driver cannot be used with the given options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogDriverError {
    /// There is no driver with this name.
    Unknown(String),
    /// Docker supports this driver or option, Skep does not. Contains its description.
    Unsupported(String),
    /// The driver does not support an option or its value. Contains Docker's error text.
    Invalid(String),
}

/// Returns the options that only this driver has.
fn own(driver: &str) -> &'static [&'static str] {
    match driver {
        "json-file" => &["max-size", "max-file", "compress"],
        "local" => &["max-size", "max-file", "compress"],
        "syslog" => &[
            "syslog-address",
            "syslog-facility",
            "syslog-format",
            "syslog-tls-ca-cert",
            "syslog-tls-cert",
            "syslog-tls-key",
            "syslog-tls-skip-verify",
        ],
        "gelf" => &[
            "gelf-address",
            "gelf-compression-type",
            "gelf-compression-level",
            "gelf-tcp-max-reconnect",
            "gelf-tcp-reconnect-delay",
        ],
        "fluentd" => &[
            "fluentd-address",
            "fluentd-async",
            "fluentd-async-connect",
            "fluentd-async-reconnect-interval",
            "fluentd-buffer-limit",
            "fluentd-retry-wait",
            "fluentd-max-retries",
            "fluentd-sub-second-precision",
        ],
        "splunk" => &[
            "splunk-caname",
            "splunk-capath",
            "splunk-format",
            "splunk-gzip",
            "splunk-gzip-level",
            "splunk-index",
            "splunk-insecureskipverify",
            "splunk-source",
            "splunk-sourcetype",
            "splunk-token",
            "splunk-url",
            "splunk-verify-connection",
        ],
        "awslogs" => &[
            "awslogs-create-group",
            "awslogs-create-stream",
            "awslogs-credentials-endpoint",
            "awslogs-endpoint",
            "awslogs-force-flush-interval-seconds",
            "awslogs-group",
            "awslogs-max-buffered-events",
            "awslogs-region",
            "awslogs-stream",
            "tag",
        ],
        _ => &[],
    }
}

/// Returns true if the driver sends records to another service instead of writing its own files.
#[must_use]
pub fn is_remote(driver: &str) -> bool {
    matches!(driver, "awslogs" | "fluentd" | "gelf" | "journald" | "splunk" | "syslog")
}

/// Checks a driver name and the names of its options. The values are checked later, by the host that runs the
/// container. An empty driver name means the host's default driver.
///
/// # Errors
/// Returns the first problem found.
pub fn check(driver: &str, options: &BTreeMap<String, String>) -> Result<(), LogDriverError> {
    if UNBUILT.contains(&driver) {
        return Err(LogDriverError::Unsupported(format!("the log driver {driver}")));
    }
    if !driver.is_empty() && driver != NONE && !DRIVERS.contains(&driver) {
        return Err(LogDriverError::Unknown(driver.to_owned()));
    }
    let is = |key: &str, list: &[&str]| list.contains(&key);
    for (key, value) in options {
        let known = match driver {
            NONE => false,
            // The default driver is not known yet. The host checks the options again.
            "" => true,
            "local" => is(key, &COMMON) || is(key, own(driver)),
            // CloudWatch records have no fields for attributes.
            "awslogs" => is(key, &COMMON) || is(key, &CACHE) || is(key, own(driver)),
            "json-file" => is(key, &COMMON) || is(key, &ATTRIBUTES) || is(key, own(driver)),
            _ => is(key, &COMMON) || is(key, &ATTRIBUTES) || is(key, &CACHE) || is(key, own(driver)),
        };
        // Compression is not supported, because unsent records are read from a byte offset in the file.
        let compresses = key == "cache-compress" && value != "false";
        if (driver != NONE && is(key, &UNBUILT_OPTIONS)) || (known && compresses) {
            return Err(LogDriverError::Unsupported(format!("the log option {key}={value}")));
        }
        if !known {
            return Err(LogDriverError::Invalid(format!("unknown log opt '{key}' for {driver} log driver")));
        }
    }
    match options.get("mode").map(String::as_str) {
        None | Some("" | "blocking") if options.contains_key("max-buffer-size") => {
            Err(LogDriverError::Invalid("logger: max-buffer-size option is only supported with 'mode=non-blocking'".to_owned()))
        }
        None | Some("" | "blocking" | "non-blocking") => Ok(()),
        Some(mode) => Err(LogDriverError::Invalid(format!("logger: logging mode not supported: {mode}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(driver: &str, pairs: &[(&str, &str)]) -> Result<(), LogDriverError> {
        check(driver, &pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect())
    }

    #[test]
    fn driver_and_option_names_are_checked() {
        for (driver, pairs) in [
            ("", &[("max-size", "1m")][..]),
            ("json-file", &[("max-size", "1m"), ("labels", "a"), ("tag", "{{.Name}}"), ("compress", "false")]),
            ("syslog", &[("syslog-address", "udp://x:1"), ("mode", "non-blocking"), ("max-buffer-size", "4m")]),
            ("fluentd", &[("fluentd-async", "true"), ("cache-disabled", "true")]),
            ("none", &[]),
            ("local", &[("compress", "true")]),
            ("splunk", &[("splunk-url", "https://x:8088"), ("splunk-token", "t"), ("env-regex", "^A")]),
            ("awslogs", &[("awslogs-region", "eu-west-1"), ("awslogs-group", "g"), ("tag", "{{.Name}}")]),
        ] {
            assert_eq!(of(driver, pairs), Ok(()), "{driver}");
        }
        let invalid = |text: &str| Err(LogDriverError::Invalid(text.to_owned()));
        assert_eq!(of("none", &[("max-size", "1m")]), invalid("unknown log opt 'max-size' for none log driver"));
        assert_eq!(
            of("json-file", &[("cache-disabled", "1")]),
            invalid("unknown log opt 'cache-disabled' for json-file log driver")
        );
        assert_eq!(of("journald", &[("mode", "fast")]), invalid("logger: logging mode not supported: fast"));
        assert!(matches!(of("syslog", &[("max-buffer-size", "4m")]), Err(LogDriverError::Invalid(_))));
        assert_eq!(of("gcplogs", &[]), Err(LogDriverError::Unsupported("the log driver gcplogs".to_owned())));
        let unbuilt = |text: &str| Err(LogDriverError::Unsupported(format!("the log option {text}")));
        assert_eq!(of("syslog", &[("cache-compress", "true")]), unbuilt("cache-compress=true"));
        assert_eq!(of("awslogs", &[("awslogs-multiline-pattern", "^x")]), unbuilt("awslogs-multiline-pattern=^x"));
        assert_eq!(of("awslogs", &[("labels", "x")]), invalid("unknown log opt 'labels' for awslogs log driver"));
        assert_eq!(of("loki", &[]), Err(LogDriverError::Unknown("loki".to_owned())));
    }
}
