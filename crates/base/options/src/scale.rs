//! The labels that let the number of tasks follow the load.

mod plausible;
mod source;

use std::time::Duration;

use skep_types::load::TaskLoad;
use skep_types::spec::{Protocol, PublishMode, ServiceMode, ServiceSpec};
use skep_units::{duration, parse_cpus, size};

pub use self::plausible::{check_targets, implausible_target};
pub use self::source::Source;
use crate::{
    SCALE, SCALE_ACCEPTS, SCALE_CONNECTIONS, SCALE_CPU, SCALE_EACH, SCALE_HOLD, SCALE_IDLE, SCALE_MAX, SCALE_MEMORY, SCALE_MIN,
    SCALE_MODE, SCALE_VALUE, hosts,
};

/// Default time without work after which the last tasks are removed.
const IDLE: Duration = Duration::from_secs(15 * 60);
/// Default time for which fewer tasks must be sufficient before any are removed.
const HOLD: Duration = Duration::from_secs(300);
/// Max number of tasks. It is far above what a swarm can run, and keeps sums within their types.
const MAX_TASKS: u64 = 1_000_000;
/// Max percentage of a target. A limit is a hard one, but tasks can use several times their reservation.
const MAX_PERCENT: f64 = 10_000.0;
/// A quantity of a task, or a share of a number for the whole service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Metric {
    /// CPU usage in cores.
    Cpu,
    /// Memory usage in bytes.
    Memory,
    /// Open TCP connections.
    Connections,
    /// Accepted TCP connections per second.
    Accepts,
    /// Share of the number from the service's own source.
    Value,
}

impl Metric {
    /// All metrics, in the order of their declaration.
    pub const ALL: [Self; 5] = [Self::Cpu, Self::Memory, Self::Connections, Self::Accepts, Self::Value];

    /// Name in labels and messages.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::Connections => "connections",
            Self::Accepts => "accepts",
            Self::Value => "value",
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Cpu => SCALE_CPU,
            Self::Memory => SCALE_MEMORY,
            Self::Connections => SCALE_CONNECTIONS,
            Self::Accepts => SCALE_ACCEPTS,
            Self::Value => SCALE_VALUE,
        }
    }

    /// Returns the quantity from a reading of a task. `None` if the task does not report it.
    #[must_use]
    pub fn of(self, load: &TaskLoad) -> Option<f64> {
        match self {
            Self::Cpu => Some(load.cores.into()),
            // Readings are far below the numbers that a float cannot represent exactly.
            Self::Memory => Some(load.memory as f64),
            Self::Connections => load.connections.map(|count| count as f64),
            Self::Accepts => load.accepts.map(f64::from),
            Self::Value => None,
        }
    }
}

/// The average load of a task that autoscaling aims at.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Target {
    /// The quantity.
    pub metric: Metric,
    /// Desired average.
    pub value: f64,
    /// The reservation or limit, if the target is a percentage of it.
    pub whole: Option<f64>,
}

/// The autoscaling settings of a service.
#[derive(Debug, Clone, PartialEq)]
pub struct Scale {
    /// Minimum number of tasks. 0 if the service may have none while it has no work.
    pub min: u64,
    /// Maximum number of tasks.
    pub max: u64,
    /// At least one target.
    pub targets: Vec<Target>,
    /// Source of the number for the target [`Metric::Value`].
    pub source: Option<Source>,
    /// Time without work after which no task is left.
    pub idle: Option<Duration>,
    /// How long fewer tasks must be sufficient before any are removed.
    pub hold: Duration,
    /// Only report what autoscaling would do.
    pub is_watching: bool,
}

impl Scale {
    /// Reads the labels of a service. Returns `None` if it has none about autoscaling.
    ///
    /// # Errors
    /// Returns a text that names the wrong label and the correct setting.
    pub(crate) fn read(spec: &ServiceSpec) -> Result<Option<Self>, String> {
        let Some((key, _)) = spec.labels.iter().find(|(key, _)| key.starts_with(SCALE)) else { return Ok(None) };
        if !matches!(spec.mode, ServiceMode::Replicated { .. }) {
            return Err(format!(
                "label {key}: only replicated services can be scaled: remove the label, or set the mode to replicated"
            ));
        }
        let get = |key: &str| spec.labels.get(key).map(|value| value.trim());
        let wrong = |key: &str, expected: &str| {
            format!("label {key}={}: the value must be {expected}", spec.labels.get(key).map_or("", String::as_str))
        };
        let count = |key: &str| {
            let read = |text: &str| text.parse().ok().filter(|count: &u64| (1..=MAX_TASKS).contains(count));
            get(key).map(|text| read(text).ok_or_else(|| wrong(key, &format!("a number from 1 to {MAX_TASKS}")))).transpose()
        };
        let min = match get(SCALE_MIN) {
            Some("0") => 0,
            _ => count(SCALE_MIN)?.unwrap_or(1),
        };
        let Some(max) = count(SCALE_MAX)? else {
            return Err(format!("label {key} has no effect without {SCALE_MAX}, the maximum number of tasks"));
        };
        if max < min {
            return Err(format!("label {SCALE_MAX}={max}: the maximum must not be below the minimum, {SCALE_MIN}={min}"));
        }
        let source = get(SCALE_VALUE).map(Source::parse).transpose().map_err(|expected| wrong(SCALE_VALUE, &expected))?;
        if let Some(each) = get(SCALE_EACH).filter(|_| source.is_none()) {
            return Err(format!("label {SCALE_EACH}={each} has no effect without {SCALE_VALUE}, the source of a number"));
        }
        let idle = idle(spec, min, source.as_ref(), get(SCALE_IDLE))?;
        let given = Metric::ALL.into_iter().filter_map(|metric| Some((metric, get(metric.label())?)));
        let mut targets: Vec<Target> = given.map(|(metric, text)| target(spec, metric, text)).collect::<Result<_, _>>()?;
        // A single task or none needs no target.
        if targets.is_empty() && (min, max) != (0, 1) {
            // Without a reservation or limit, a task is expected to use one core.
            targets.push(target(spec, Metric::Cpu, "70%").or_else(|_| target(spec, Metric::Cpu, "0.7"))?);
        }
        let hold = match get(SCALE_HOLD).map(duration::parse_positive) {
            None => HOLD,
            Some(Ok(hold)) if !hold.is_zero() => hold,
            Some(_) => return Err(wrong(SCALE_HOLD, "a duration above zero, such as 90s or 1h30m")),
        };
        let is_watching = match get(SCALE_MODE) {
            None | Some("on") => false,
            Some("watch") => true,
            Some(_) => return Err(wrong(SCALE_MODE, "on or watch")),
        };
        Ok(Some(Self { min, max, targets, source, idle, hold, is_watching }))
    }
}

/// Reads the time without work after which no task is left.
fn idle(spec: &ServiceSpec, min: u64, source: Option<&Source>, text: Option<&str>) -> Result<Option<Duration>, String> {
    match text {
        Some(text) if min > 0 => Err(format!("label {SCALE_IDLE}={text} has no effect without {SCALE_MIN}=0")),
        _ if min > 0 => Ok(None),
        _ if !spec.endpoint.ports.iter().any(|p| p.protocol == Protocol::Tcp && p.mode == PublishMode::Ingress)
            && !hosts::has_host(spec)
            && !matches!(source, Some(Source::Url(_))) =>
        {
            let add = format!("publish a TCP port, add a host name with {}, set {SCALE_VALUE} to a URL, or use 1", hosts::HOST);
            Err(format!("label {SCALE_MIN}=0: nothing could start the service again: {add}"))
        }
        None => Ok(Some(IDLE)),
        Some(text) => match duration::parse_positive(text) {
            Ok(idle) if !idle.is_zero() => Ok(Some(idle)),
            _ => Err(format!("label {SCALE_IDLE}={text}: the value must be a duration above zero, such as 90s or 1h30m")),
        },
    }
}

/// Reads the target of a metric.
fn target(spec: &ServiceSpec, metric: Metric, text: &str) -> Result<Target, String> {
    let key = metric.label();
    let invalid = |expected: &str| format!("label {key}={text}: the value must be {expected}");
    let positive = |text: &str| text.parse().ok().filter(|number: &f64| number.is_finite() && *number > 0.0);
    if metric == Metric::Value {
        let Some(each) = spec.labels.get(SCALE_EACH).map(|each| each.trim()) else {
            return Err(format!(
                "label {key} needs {SCALE_EACH}, the share of the number that one task can handle, such as 100"
            ));
        };
        let invalid = || format!("label {SCALE_EACH}={each}: the value must be a number above zero");
        return Ok(Target { metric, value: positive(each).ok_or_else(invalid)?, whole: None });
    }
    let (absolute, expected) = match metric {
        // The numbers of the API are far below those that a float cannot represent exactly.
        Metric::Cpu => (
            parse_cpus(text).ok().map(|nanos| nanos as f64 / 1e9),
            "a percentage such as 70%, or a number of cores such as 0.7",
        ),
        Metric::Memory => {
            (size::parse(text).ok().map(|bytes| bytes as f64), "a percentage such as 80%, or a size such as 512m")
        }
        Metric::Connections => (positive(text), "a number of connections above zero"),
        Metric::Accepts | Metric::Value => (positive(text), "a number of new connections per second above zero"),
    };
    let resources = &spec.task.resources;
    let (reserved, limit, unit, flag, example) = match metric {
        Metric::Cpu => (
            resources.reserve_nano_cpus,
            resources.limit_nano_cpus,
            1e9,
            "CPU",
            "--reserve-cpu, or use an absolute value such as 0.7",
        ),
        Metric::Memory => (
            resources.reserve_memory,
            resources.limit_memory,
            1.0,
            "memory",
            "--reserve-memory, or use an absolute value such as 512m",
        ),
        Metric::Connections | Metric::Accepts | Metric::Value => {
            if spec.task.networks.iter().any(|network| network.target.predefined_name() == Some("host")) {
                return Err(format!(
                    "label {key}: connections of services on the host's network cannot be counted: use {SCALE_CPU} or {SCALE_MEMORY}"
                ));
            }
            let value = absolute.ok_or_else(|| invalid(expected))?;
            return Ok(Target { metric, value, whole: None });
        }
    };
    let Some(percent) = text.strip_suffix('%') else {
        let value = absolute.filter(|value| *value > 0.0).ok_or_else(|| invalid(expected))?;
        return Ok(Target { metric, value, whole: None });
    };
    let percent = positive(percent.trim()).filter(|percent| *percent <= MAX_PERCENT).ok_or_else(|| invalid(expected))?;
    let whole = [reserved, limit].into_iter().find(|amount| *amount > 0);
    let Some(whole) = whole.map(|amount| amount as f64 / unit) else {
        return Err(format!("label {key}={text}: {text} needs a {flag} reservation or limit: set {example}"));
    };
    Ok(Target { metric, value: whole * percent / 100.0, whole: Some(whole) })
}
