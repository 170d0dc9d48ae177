//! Log drivers. The shim writes each container's output to a file, regardless of the driver. For remote drivers, the daemon
//! reads this file and sends the records ([`ship`]).
//!
//! The file is the buffer, and its size limits apply. The daemon stores the position up to which it has sent the file.
//! This means that a new daemon continues where the previous one stopped, `docker logs` works for all drivers, and a
//! server that hangs cannot block a container. After a crash or a broken connection, a record may be sent twice.
//! Records are lost only if the file is rotated before they are sent.

#![forbid(unsafe_code)]

mod aws;
mod fluentd;
mod format;
mod gelf;
mod journald;
mod settings;
mod ship;
mod splunk;
mod spool;
mod syslog;
mod tag;
mod wire;

#[cfg(test)]
mod collectors;
#[cfg(test)]
mod tls_tests;

use std::collections::BTreeMap;

use regex::{Regex, RegexBuilder};
use skep_host_api::runtime::HostFacts;
use skep_types::container::ContainerInfo;
use skep_types::control::{Code, ControlError};
use skep_types::logdriver::{self, LogDriverError};

pub use settings::{LogSettings, RemoteLog};
pub use ship::{Shipper, Shippers};

type Result<T> = std::result::Result<T, ControlError>;

/// Maximum size of a compiled regular expression in bytes. Usual ones need a thousandth of it.
const MAX_EXPRESSION: usize = 1 << 20;

/// Properties of a container that are sent with each record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerFacts {
    /// Container ID: 64 hexadecimal digits.
    pub(crate) id: String,
    /// Container name, without the leading slash.
    pub(crate) name: String,
    /// Image ID: `sha256:…`.
    pub(crate) image_id: String,
    /// Image name as specified by the user.
    pub(crate) image: String,
    /// Program with arguments.
    pub(crate) command: String,
    /// Creation time (RFC 3339).
    pub(crate) created: String,
    /// Name of this host.
    pub(crate) hostname: String,
    /// Tag after template expansion.
    pub(crate) tag: String,
    /// Selected labels and environment variables.
    pub(crate) extra: BTreeMap<String, String>,
}

/// A log record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LogLine {
    /// True for standard error.
    pub(crate) stderr: bool,
    /// Time (RFC 3339 with nanoseconds, UTC).
    pub(crate) time: String,
    /// Text without the line ending.
    pub(crate) text: String,
    /// Position in a line that is longer than a record, such as 16 KiB.
    pub(crate) part: Option<RecordPart>,
}

/// Position of a record in a long line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RecordPart {
    /// Random ID of the line: 64 hexadecimal digits.
    pub(crate) id: String,
    /// Position in the line, beginning at 1.
    pub(crate) ordinal: u32,
    /// True for the end of the line.
    pub(crate) last: bool,
}

#[cfg(test)]
impl RecordPart {
    /// The end of a line in two parts.
    fn second() -> Self {
        Self { id: "f".repeat(64), ordinal: 2, last: true }
    }
}

impl ContainerFacts {
    fn short_id(&self) -> &str {
        self.id.get(..12).unwrap_or(&self.id)
    }
}

fn invalid(message: String) -> ControlError {
    ControlError::new(Code::InvalidArgument, message)
}

/// Compiles the regular expression in a log option. The syntax is RE2, as in Go.
fn expression(options: &BTreeMap<String, String>, key: &str) -> Result<Option<Regex>> {
    let Some(text) = options.get(key).filter(|t| !t.is_empty()) else { return Ok(None) };
    let bad = |e: regex::Error| {
        // The lines before the last one show the expression.
        let why = e.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned();
        invalid(format!("invalid value for log option {key}: {text:?} is not a valid regular expression: {why}"))
    };
    RegexBuilder::new(text).size_limit(MAX_EXPRESSION).build().map(Some).map_err(bad)
}

/// Returns the labels and environment variables that the log options select, by name or by regular expression.
fn extra(info: &ContainerInfo) -> Result<BTreeMap<String, String>> {
    let options = &info.host.log_opts;
    let named = |list: &str, expression: &Option<Regex>, key: &str| {
        let list = options.get(list).map(String::as_str).unwrap_or_default();
        list.split(',').map(str::trim).any(|k| k == key) || expression.as_ref().is_some_and(|e| e.is_match(key))
    };
    let label = expression(options, "labels-regex")?;
    let variable = expression(options, "env-regex")?;
    let labels = info.config.labels.iter().map(|(k, v)| (k.as_str(), v.as_str())).filter(|(k, _)| named("labels", &label, k));
    let env = info.config.env.iter().filter_map(|e| e.split_once('=')).filter(|(k, _)| named("env", &variable, k));
    Ok(labels.chain(env).map(|(k, v)| (k.to_owned(), v.to_owned())).collect())
}

/// Collects the properties of a container.
///
/// # Errors
/// 400 for an invalid tag template or regular expression.
pub fn about(info: &ContainerInfo, facts: &HostFacts) -> Result<ContainerFacts> {
    let command: Vec<&str> = std::iter::once(info.path.as_str()).chain(info.args.iter().map(String::as_str)).collect();
    let mut about = ContainerFacts {
        id: info.id.clone(),
        name: info.name.clone(),
        image_id: info.image_id.clone(),
        image: info.config.image.clone(),
        command: command.join(" "),
        created: info.created.rfc3339(),
        hostname: facts.hostname.clone(),
        tag: String::new(),
        extra: extra(info)?,
    };
    let template = info.host.log_opts.get("tag").map(String::as_str).filter(|t| !t.is_empty());
    // For `awslogs`, the tag is also the default name of the stream.
    let default = if info.host.log_driver == "awslogs" { "{{.FullID}}" } else { "{{.ID}}" };
    let template = template.unwrap_or(default);
    about.tag = tag::expand(template, &about).map_err(|why| invalid(format!("invalid log tag {template:?}: {why}")))?;
    Ok(about)
}

/// Returns the attributes that the log file contains in each record: a JSON object, or an empty string.
pub fn attributes(info: &ContainerInfo, about: &ContainerFacts) -> String {
    let mut all = about.extra.clone();
    if info.host.log_opts.get("tag").is_some_and(|t| !t.is_empty()) {
        all.insert("tag".to_owned(), about.tag.clone());
    }
    // A map of strings can always be serialized.
    if all.is_empty() { String::new() } else { serde_json::to_string(&all).unwrap_or_default() }
}

/// Validates log options. The daemon's defaults must already be included.
///
/// # Errors
/// 400 for invalid options, 501 for unsupported ones.
pub fn check(driver: &str, options: &BTreeMap<String, String>) -> Result<LogSettings> {
    logdriver::check(driver, options).map_err(|fault| match fault {
        LogDriverError::Unknown(name) => invalid(format!("logger: no log driver named '{name}' is registered")),
        LogDriverError::Unsupported(what) => ControlError::new(Code::Unimplemented, format!("{what} is not built yet in Skep")),
        LogDriverError::Invalid(text) => invalid(text),
    })?;
    let template = options.get("tag").map(String::as_str).unwrap_or_default();
    tag::expand(template, &ContainerFacts::default()).map_err(|why| invalid(format!("invalid log tag {template:?}: {why}")))?;
    for key in ["labels-regex", "env-regex"] {
        expression(options, key)?;
    }
    LogSettings::read(driver, options).map_err(|why| invalid(format!("failed to initialize logging driver: {why}")))
}

/// Adds the daemon's defaults. As in Docker, its options apply only to its default driver.
pub fn with_defaults(
    driver: &mut String,
    options: &mut BTreeMap<String, String>,
    default_driver: &str,
    default_options: &BTreeMap<String, String>,
) {
    let default = if default_driver.is_empty() { logdriver::DEFAULT } else { default_driver };
    if driver.is_empty() {
        default.clone_into(driver);
    }
    if driver == default {
        for (key, value) in default_options {
            options.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
}

/// Limits a log that would grow without end to the size that the driver `local` has by default.
pub fn with_limit(driver: &str, options: &mut BTreeMap<String, String>) {
    if driver == logdriver::DEFAULT && !options.contains_key("max-size") {
        options.insert("max-size".to_owned(), "20m".to_owned());
        options.entry("max-file".to_owned()).or_insert_with(|| "5".to_owned());
    }
}

/// Draws an ID for the parts of one message. Without random numbers, all messages have the same one.
fn random_id<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_or([0; N], |()| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
    }

    #[test]
    fn default_options_apply_only_to_the_default_driver() {
        let defaults = map(&[("syslog-address", "udp://a:1"), ("tag", "x")]);
        let merged = |driver: &str, options: &[(&str, &str)]| {
            let (mut driver, mut options) = (driver.to_owned(), map(options));
            with_defaults(&mut driver, &mut options, "syslog", &defaults);
            (driver, options)
        };
        let own = map(&[("syslog-address", "udp://a:1"), ("tag", "y")]);
        assert_eq!(merged("", &[("tag", "y")]), ("syslog".to_owned(), own));
        assert_eq!(merged("json-file", &[]), ("json-file".to_owned(), map(&[])));
    }

    #[test]
    fn records_have_the_selected_labels_and_variables() {
        let mut info = ContainerInfo { id: "a".repeat(64), name: "web".into(), ..ContainerInfo::default() };
        info.config.labels = map(&[("tier", "front"), ("other", "x")]);
        info.config.env = vec!["ZONE=a".into(), "PASSWORD=b".into()];
        info.host.log_opts = map(&[("labels", "tier, none"), ("env", "ZONE"), ("tag", "{{.Name}}/{{.ID}}")]);
        let about = about(&info, &HostFacts::default()).expect("whole");
        assert_eq!(about.tag, "web/aaaaaaaaaaaa");
        assert_eq!(attributes(&info, &about), r#"{"ZONE":"a","tag":"web/aaaaaaaaaaaa","tier":"front"}"#);
        info.host.log_opts = map(&[("labels-regex", "^t"), ("env-regex", "^(ZONE|REGION)$"), ("env", "PASSWORD")]);
        let by_expression = super::about(&info, &HostFacts::default()).expect("whole");
        assert_eq!(by_expression.extra, map(&[("PASSWORD", "b"), ("ZONE", "a"), ("tier", "front")]));
        let refused = check("json-file", &map(&[("env-regex", "(")])).expect_err("invalid expression");
        let text = "invalid value for log option env-regex: \"(\" is not a valid regular expression: unclosed group";
        assert_eq!(refused.message, text);
        let refused = check("gelf", &map(&[("gelf-address", "udp://a:1"), ("tag", "{{.Nope}}")])).expect_err("no such field");
        assert!(refused.message.starts_with("invalid log tag"), "{}", refused.message);
    }
}
