//! Values of the input with their paths. A value that nothing has read is a loss.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::{fmt, ptr};

use serde_json::Value;
use skep_units::text::brief;

use crate::limits;
use crate::report::one_line;

/// Max length of a key in a path. The path is repeated for each value below it.
const MAX_KEY: usize = 100;
/// Fields of the APIs' responses that describe the current state, and are no settings.
const STATE: &str = "deployments errorCount errorsSinceLastSuccess lastError lastSuccess lastTaskFailure readinessCheckResults \
                     successCount taskStats tasks tasksHealthy tasksRunning tasksStaged tasksUnhealthy version versionInfo";
/// Fields that request nothing if they are 0 or false.
const OPTIONAL: &str = "async concurrent dataProcessingJobType disk enforceRole highPriority ignoreHttp1xx softError";
/// Explanations for fields without an equivalent.
const REASONS: [(&str, &str); 12] = [
    ("acceptedResourceRoles role", "a swarm has no roles: use labels of nodes and a constraint"),
    (
        "artifacts fetch storeUrls uris",
        "nothing is downloaded: put the files into the image or on the nodes. A whole root file system can be the image \
      archive:URL@sha256:DIGEST",
    ),
    ("backoffFactor maxLaunchDelay maxLaunchDelaySeconds", "see the label skep.restart.backoff"),
    ("concurrent", "runs of a job never overlap"),
    ("credential pullConfig", "run skep login before the deploy"),
    ("disk maxSize size", "disk space is neither reserved nor limited"),
    ("executor executorFlags executorResources", "a swarm has no executors"),
    ("killSelection", "the managers choose the tasks that stop"),
    ("owner ownerName", "no mail is sent: see skep swarm alerts"),
    ("readinessChecks", "updates wait for the health check instead"),
    ("residency", "see the label skep.volume.wait"),
    ("unreachableStrategy", "tasks without volumes are replaced as soon as their node is down"),
];

/// A loss or an error.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Remark {
    /// Place in the input, such as `apps[0].container.docker`. Empty for the whole file.
    pub path: String,
    /// The effect or cause, and what to do.
    pub text: String,
}

impl Remark {
    pub(super) fn new(path: &str, text: &str) -> Self {
        Self { path: one_line(path), text: one_line(text) }
    }
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() { f.write_str(&self.text) } else { write!(f, "{}: {}", self.path, self.text) }
    }
}

/// The progress of reading one file.
#[derive(Default)]
pub(super) struct Reading {
    /// Values that were read or reported, with all that they contain. Their addresses identify them, because keys may contain dots.
    used: RefCell<BTreeSet<*const Value>>,
    losses: RefCell<BTreeSet<Remark>>,
    errors: RefCell<BTreeSet<Remark>>,
}

impl Reading {
    pub(super) fn root<'a>(&'a self, value: &'a Value) -> Field<'a> {
        Field { value, path: String::new(), reading: self }
    }

    /// Returns the losses, or the first errors.
    pub(super) fn finish(self, root: &Value) -> Result<Vec<Remark>, Vec<Remark>> {
        if !self.errors.borrow().is_empty() {
            return Err(self.errors.into_inner().into_iter().take(limits::ERRORS).collect());
        }
        self.root(root).report_unused("");
        Ok(self.losses.into_inner().into_iter().collect())
    }

    fn is_used(&self, value: &Value) -> bool {
        self.used.borrow().contains(&ptr::from_ref(value))
    }

    fn is_partly_used(&self, value: &Value) -> bool {
        self.is_used(value) || children(value).any(|child| self.is_partly_used(child))
    }
}

fn children(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten().chain(value.as_object().into_iter().flat_map(|fields| fields.values()))
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Array(_) | Value::Object(_) => children(value).all(is_empty),
        other => other.is_null() || *other == "",
    }
}

/// A value of the input. A missing one is null. Its readers report a wrong type as an error, and then return nothing.
#[derive(Clone)]
pub(super) struct Field<'a> {
    pub(super) value: &'a Value,
    path: String,
    reading: &'a Reading,
}

impl<'a> Field<'a> {
    /// Returns a field of an object.
    pub(super) fn get(&self, key: &str) -> Self {
        self.require(self.value.is_object(), "an object");
        let dot = if self.path.is_empty() { "" } else { "." };
        Self { value: &self.value[key], path: format!("{}{dot}{}", self.path, brief(key, MAX_KEY)), reading: self.reading }
    }

    /// Returns an item of a list.
    pub(super) fn item(&self, index: usize) -> Self {
        self.require(self.value.is_array(), "a list");
        Self { value: &self.value[index], path: format!("{}[{index}]", self.path), reading: self.reading }
    }

    pub(super) fn items(&self) -> Vec<Self> {
        self.require(self.value.is_array(), "a list");
        (0..self.value.as_array().map_or(0, Vec::len)).map(|index| self.item(index)).collect()
    }

    pub(super) fn entries(&self) -> Vec<(&'a str, Self)> {
        self.require(self.value.is_object(), "an object");
        self.value.as_object().into_iter().flatten().map(|(key, _)| (key.as_str(), self.get(key))).collect()
    }

    /// True unless the value is missing or empty.
    pub(super) fn is_set(&self) -> bool {
        !is_empty(self.value)
    }

    /// Returns this value if it is set, and otherwise the other one.
    pub(super) fn or(self, other: Self) -> Self {
        if self.is_set() { self } else { other }
    }

    /// Reads a text, which may be empty. Numbers and booleans count as texts.
    pub(super) fn scalar(&self) -> Option<String> {
        self.skip();
        match self.value {
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(self.value.to_string()),
            _ => {
                self.require(false, "a text");
                None
            }
        }
    }

    /// Reads a text without the spaces around it. An empty one counts as missing.
    pub(super) fn text(&self) -> Option<String> {
        self.scalar().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    /// Reads a keyword in upper case, or an empty text.
    pub(super) fn word(&self) -> String {
        self.text().unwrap_or_default().to_ascii_uppercase()
    }

    pub(super) fn texts(&self) -> Vec<String> {
        self.items().iter().filter_map(Self::scalar).collect()
    }

    pub(super) fn flag(&self) -> Option<bool> {
        self.parsed("true or false", |text| text.to_ascii_lowercase().parse().ok())
    }

    pub(super) fn number(&self) -> Option<f64> {
        self.parsed("a number such as 0.5", |text| {
            text.parse().ok().filter(|number| (0.0..=f64::from(u32::MAX)).contains(number))
        })
    }

    pub(super) fn count(&self) -> Option<u32> {
        self.parsed("a whole number", |text| text.trim_end_matches(".0").parse().ok())
    }

    pub(super) fn port(&self) -> Option<u16> {
        self.parsed("a port from 0 to 65535", |text| text.trim_end_matches(".0").parse().ok())
    }

    /// Reads seconds as a duration of Compose.
    pub(super) fn seconds(&self) -> Option<String> {
        self.number().map(|seconds| format!("{seconds}s"))
    }

    /// Reads a text with a parser. `form` describes the valid ones.
    pub(super) fn parsed<T>(&self, form: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let text = self.text()?;
        let value = parse(&text);
        if value.is_none() {
            self.error(&format!("must be {form}, not {text:?}"));
        }
        value
    }

    fn require(&self, has_type: bool, name: &str) {
        if !has_type && self.is_set() {
            self.error(&format!("must be {name}"));
        }
    }

    /// Marks a value that needs no conversion.
    pub(super) fn skip(&self) {
        self.reading.used.borrow_mut().insert(ptr::from_ref(self.value));
    }

    /// Reports that a value has another effect. Its parts must still be read.
    pub(super) fn differs(&self, text: &str) {
        self.reading.losses.borrow_mut().insert(Remark::new(&self.path, text));
    }

    /// Reports that a value is left out.
    pub(super) fn lose(&self, reason: &str) {
        self.skip();
        self.differs(&format!("not converted: {reason}"));
    }

    pub(super) fn error(&self, text: &str) {
        self.reading.errors.borrow_mut().insert(Remark::new(&self.path, text));
    }

    /// Reports the largest parts of this value of which nothing was read. The JSON parser limits the depth.
    fn report_unused(&self, key: &str) {
        let is_in = |keys: &str| keys.split(' ').any(|known| known == key);
        let is_off = *self.value == false || self.value.as_f64() == Some(0.0);
        if self.reading.is_used(self.value) || !self.is_set() || is_in(STATE) || is_off && is_in(OPTIONAL) {
            return;
        }
        if !self.reading.is_partly_used(self.value) {
            self.lose(REASONS.iter().find(|(keys, _)| is_in(keys)).map_or("no equivalent is known", |(_, reason)| reason));
        } else if self.value.is_array() {
            self.items().iter().for_each(|item| item.report_unused(key));
        } else {
            self.entries().iter().for_each(|(key, field)| field.report_unused(key));
        }
    }
}
