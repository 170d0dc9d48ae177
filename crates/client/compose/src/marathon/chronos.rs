//! Converts a job of Chronos, whose schedule is a repeating interval of ISO 8601: `R/2026-01-01T03:00:00Z/PT24H`.

use serde_json::json;
use skep_options::{SCHEDULE, SCHEDULE_AFTER, SCHEDULE_LATE, SCHEDULE_PAUSE, SCHEDULE_ZONE};
use skep_units::{date, duration};

use super::input::Field;
use super::ports::{self, Network};
use super::service::Service;
use super::tree::{Tree, valid_name};
use super::{container, placement, volumes};

const NANOS: i64 = 1_000_000_000;
const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const WEEK: i64 = 7 * DAY;
/// Shortest interval of a schedule in seconds.
const MIN_INTERVAL: i64 = 5;

pub(super) fn convert(job: &Field<'_>, mut service: Service, tree: &Tree<'_>) -> Service {
    service.keys["deploy"]["mode"] = json!("replicated-job");
    service.keys["deploy"]["restart_policy"] = match job.get("retries").count().unwrap_or(2) {
        0 => json!({"condition": "none"}),
        retries => json!({"condition": "on-failure", "max_attempts": retries}),
    };
    service.keys["user"] = json!(job.get("runAsUser").text());
    service.resources(job, &job.get("resourceLimits"));
    for item in job.get("environmentVariables").items() {
        if let Some(name) = item.get("name").text() {
            service.variable(&name, &item.get("value"));
        }
    }
    if job.get("shell").flag() == Some(false) {
        if let Some(program) = job.get("command").text() {
            service.keys["entrypoint"] = json!([program]);
        }
    } else {
        service.shell(&job.get("command"));
    }
    service.arguments(&job.get("arguments"));
    let docker = job.get("container");
    docker.get("type").skip();
    container::convert(&mut service, &docker);
    if matches!(ports::network(&docker.get("network")), None | Some(Network::Host)) {
        ports::use_host_network(&mut service);
    }
    volumes::of_app(&mut service, &docker.get("volumes"), &job.get("secrets"));
    placement::constraints(&mut service, &job.get("constraints"));
    if let Some(text) = job.get("description").text() {
        service.label("description", &text);
    }
    if job.get("disabled").flag() == Some(true) {
        service.label(SCHEDULE_PAUSE, "true");
    }
    match (job.get("schedule").is_set(), job.get("parents").is_set()) {
        (true, false) => schedule(&mut service, job),
        (false, true) => parents(&mut service, &job.get("parents"), tree),
        _ => job.error("a job of Chronos must have either a schedule or parents"),
    }
    service
}

fn parents(service: &mut Service, list: &Field<'_>, tree: &Tree<'_>) {
    let names: Vec<String> = list.texts().iter().map(|name| valid_name(name)).collect();
    for name in names.iter().filter(|name| tree.units.iter().all(|unit| unit.name != **name)) {
        list.differs(&format!("{name} is not in this file: add it to the same stack, or convert both together"));
    }
    service.label(SCHEDULE_AFTER, &names.join(","));
}

fn schedule(service: &mut Service, job: &Field<'_>) {
    let field = job.get("schedule");
    let zone = job.get("scheduleTimeZone").text();
    let form = "an interval such as R/2026-01-01T03:00:00Z/PT24H";
    let Some(interval) = field.parsed(form, |text| Interval::parse(text, zone.is_some())) else { return };
    if let Some(times) = interval.cron() {
        service.label(SCHEDULE, &times);
        if let Some(zone) = &zone {
            service.label(SCHEDULE_ZONE, zone);
        }
        field.differs(&format!("the job is due at \"{times}\" from its deploy on, whatever the start date"));
    } else {
        let length = duration::format(interval.period.length().max(MIN_INTERVAL).saturating_mul(NANOS));
        service.label(SCHEDULE, &format!("every {length}"));
        field.differs(&format!("the job is due every {length}, counted from 1970 instead of its start"));
    }
    if interval.is_limited {
        service.label(SCHEDULE_PAUSE, "true");
        field.differs("runs cannot be counted, so the schedule is paused: start each with skep service update --force");
    }
    if let Some(late) = job.get("epsilon").parsed("a period such as PT15M", Period::parse) {
        service.label(SCHEDULE_LATE, &duration::format(late.length().saturating_mul(NANOS)));
    }
}

/// A period of ISO 8601, such as `P1DT12H`.
struct Period {
    months: i64,
    seconds: i64,
}

impl Period {
    fn parse(text: &str) -> Option<Self> {
        let mut period = Self { months: 0, seconds: 0 };
        let mut is_time = false;
        for part in text.strip_prefix('P').filter(|rest| rest.len() > 1)?.split_inclusive(|c: char| c.is_ascii_uppercase()) {
            if part == "T" {
                is_time = true;
                continue;
            }
            let (number, unit) = part.split_at_checked(part.len() - 1)?;
            let (sum, factor) = match (unit, is_time) {
                ("Y", false) => (&mut period.months, 12),
                ("M", false) => (&mut period.months, 1),
                ("W", false) => (&mut period.seconds, WEEK),
                ("D", false) => (&mut period.seconds, DAY),
                ("H", true) => (&mut period.seconds, HOUR),
                ("M", true) => (&mut period.seconds, MINUTE),
                ("S", true) => (&mut period.seconds, 1),
                _ => return None,
            };
            *sum = sum.checked_add(i64::from(number.parse::<u32>().ok()?) * factor)?;
        }
        Some(period)
    }

    /// Returns seconds, with months of 30 days.
    fn length(&self) -> i64 {
        self.months.saturating_mul(30 * DAY).saturating_add(self.seconds)
    }
}

struct Interval {
    /// The number of runs is limited.
    is_limited: bool,
    /// Seconds since 1970 on the clock of the job's zone. 0 if the job starts at once.
    start: i64,
    period: Period,
}

impl Interval {
    fn parse(text: &str, has_zone: bool) -> Option<Self> {
        let (count, rest) = text.strip_prefix('R')?.split_once('/')?;
        let (mut start, period) = rest.split_once('/')?;
        // The zone of a job overrides the offset in its start.
        if has_zone && let Some(offset) = start.rfind(['Z', '+', '-']).filter(|at| start[..*at].contains('T')) {
            start = &start[..offset];
        }
        let start = if start.is_empty() { 0 } else { i64::try_from(date::parse(start)? / i128::from(NANOS)).ok()? };
        let is_limited = !count.is_empty() && count.parse::<i64>().ok()? >= 0;
        Some(Self { is_limited, start, period: Period::parse(period)? })
    }

    /// Returns a cron expression with the same minutes, if there is one.
    fn cron(&self) -> Option<String> {
        let days = self.start.div_euclid(DAY);
        let hour = self.start.rem_euclid(DAY) / HOUR;
        let minute = self.start.rem_euclid(HOUR) / MINUTE;
        let (_, month, day) = date::calendar_day(days);
        Some(match (self.period.months, self.period.seconds) {
            (0, step @ MINUTE..HOUR) if step % MINUTE == 0 => format!("{} * * * *", steps(minute, step / MINUTE, 0, 60)?),
            (0, step @ HOUR..=DAY) if step % HOUR == 0 => format!("{minute} {} * * *", steps(hour, step / HOUR, 0, 24)?),
            // 1970 began with a Thursday.
            (0, WEEK) => format!("{minute} {hour} * * {}", (days + 4).rem_euclid(7)),
            // Later days are missing in some months.
            (step @ 1..=12, 0) => format!("{minute} {hour} {} {} *", day.min(28), steps(month, step, 1, 12)?),
            _ => return None,
        })
    }
}

/// Returns a cron field that has `value` and repeats after `step`. The field has `count` values from `min` on.
fn steps(value: i64, step: i64, min: i64, count: i64) -> Option<String> {
    (count % step == 0).then(|| match step {
        1 => "*".to_owned(),
        _ if step == count => value.to_string(),
        _ => format!("{}-{}/{step}", (value - min) % step + min, min + count - 1),
    })
}
