//! `/containers/{id}/{stats,top,update,pause,unpause,rename}`.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header;
use axum::response::IntoResponse;
use axum::{Extension, Json};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use skep_types::container::ContainerInfo;
use skep_types::usage::{CpuUsage, NetworkUsage, NewLimits, Process, ProcessTable, Usage};

use super::{create_json, limits_json};
use crate::ApiState;
use crate::body::{JsonBody, no_content};
use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;
use crate::query::{QueryFields, truth};
use crate::schema::CONTAINER_UPDATE;
use crate::version::{ApiVersion, FieldsOf};

/// Interval between two samples of `stats`.
const INTERVAL: Duration = Duration::from_secs(1);
/// Zero time in Docker's API.
const NEVER: &str = "0001-01-01T00:00:00Z";

pub(crate) async fn pause(State(app): State<ApiState>, Path(id): Path<String>) -> Handled {
    app.containers.pause(&id).await?;
    Ok(no_content())
}

pub(crate) async fn unpause(State(app): State<ApiState>, Path(id): Path<String>) -> Handled {
    app.containers.unpause(&id).await?;
    Ok(no_content())
}

#[derive(Deserialize)]
pub(crate) struct RenameQuery {
    name: Option<String>,
}

pub(crate) async fn rename(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<RenameQuery>,
) -> Handled {
    app.containers.rename(&id, query.name.as_deref().unwrap_or_default()).await?;
    Ok(no_content())
}

pub(crate) async fn update(
    State(app): State<ApiState>,
    Extension(FieldsOf(version)): Extension<FieldsOf>,
    Path(id): Path<String>,
    body: JsonBody,
) -> Handled {
    let body = body.fields(&CONTAINER_UPDATE)?;
    let sent = limits_json::DISK_LISTS.map(|list| body.contains(list));
    let mut change = read_limits(body)?;
    if version >= ApiVersion(1, 55) && sent.contains(&true) {
        limits_json::replace_disks(&mut change.limits, &app.containers.get(&id).await?.host.limits, sent);
    }
    // Clients of older APIs send the field even if they do not change the limit.
    let discarded = if version < ApiVersion(1, 40) { change.pids.take() } else { None };
    let mut warnings = app.containers.update(&id, change).await?;
    if discarded > Some(0) {
        warnings.push("Changing PidsLimit needs API v1.40 or newer. PIDs limit discarded.".to_owned());
    }
    Ok(Json(json!({"Warnings": if warnings.is_empty() { Value::Null } else { json!(warnings) }})).into_response())
}

/// Reads new resource limits. Absent and zero values keep the current limit, except for `PidsLimit`, where they remove it if they are
/// not positive.
fn read_limits(mut body: JsonFields) -> Handled<NewLimits> {
    let memory = u64::try_from(body.get::<i64>("Memory")?).map_err(|_| ApiError::invalid(limits_json::TOO_LITTLE_MEMORY))?;
    let memory = Some(memory).filter(|memory| *memory > 0);
    let mut positive = |key: &str| -> Handled<Option<u64>> {
        let value: i64 = body.get(key)?;
        let bad = || ApiError::invalid(format!("invalid {key}: {value} is negative"));
        Ok(Some(u64::try_from(value).map_err(|_| bad())?).filter(|v| *v > 0))
    };
    let nano_cpus = positive("NanoCpus")?;
    let cpu_shares = positive("CpuShares")?;
    let memory_swap = Some(body.get::<i64>("MemorySwap")?).filter(|swap| *swap != 0);
    if memory_swap.is_some_and(|swap| swap < -1) {
        return Err(ApiError::invalid("invalid MemorySwap: must be positive, or -1 for unlimited swap"));
    }
    let pids = limits_json::pids(&mut body)?;
    let limits = limits_json::read(&mut body)?;
    limits_json::check_sets(&limits)?;
    let restart = Some(create_json::restart_policy(body.object("RestartPolicy")?)?).filter(|policy| !policy.name.is_empty());
    Ok(NewLimits { memory, memory_swap, nano_cpus, cpu_shares, pids, limits, restart })
}

#[derive(Deserialize)]
pub(crate) struct TopQuery {
    ps_args: Option<String>,
}

pub(crate) async fn top(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<TopQuery>,
) -> Handled {
    let arguments = query.ps_args.as_deref().filter(|a| !a.trim().is_empty()).unwrap_or("-ef");
    let table = match columns(arguments) {
        Some(columns) => {
            let processes = app.containers.processes(&id).await?;
            let rows = processes.iter().map(|p| columns.iter().map(|c| cell(c.0, p)).collect()).collect();
            ProcessTable { titles: columns.iter().map(|c| c.1.to_owned()).collect(), rows }
        }
        None => app.containers.ps(&id, arguments).await?,
    };
    Ok(Json(json!({"Titles": table.titles, "Processes": table.rows})).into_response())
}

/// Columns of `ps`: the name for the option `-o`, and the title.
const COLUMNS: [(&str, &str); 21] = [
    ("pid", "PID"),
    ("ppid", "PPID"),
    ("uid", "UID"),
    ("gid", "GID"),
    ("user", "USER"),
    ("comm", "COMMAND"),
    ("args", "COMMAND"),
    ("cmd", "CMD"),
    ("command", "COMMAND"),
    ("time", "TIME"),
    ("etime", "ELAPSED"),
    ("etimes", "ELAPSED"),
    ("stat", "STAT"),
    ("tty", "TT"),
    ("vsz", "VSZ"),
    ("rss", "RSS"),
    ("pcpu", "%CPU"),
    ("pmem", "%MEM"),
    ("nice", "NI"),
    ("ni", "NI"),
    ("nlwp", "NLWP"),
];

/// Returns the columns for common arguments of `ps`, which work on hosts without this program. Returns `None` for all others.
fn columns(arguments: &str) -> Option<Vec<(&'static str, &'static str)>> {
    match arguments.trim().trim_start_matches('-') {
        "ef" | "e -f" | "f" => {
            return Some(vec![
                ("user", "UID"),
                ("pid", "PID"),
                ("ppid", "PPID"),
                ("c", "C"),
                ("stime", "STIME"),
                ("tty", "TTY"),
                ("time", "TIME"),
                ("args", "CMD"),
            ]);
        }
        "aux" => {
            return Some(vec![
                ("user", "USER"),
                ("pid", "PID"),
                ("pcpu", "%CPU"),
                ("pmem", "%MEM"),
                ("vsz", "VSZ"),
                ("rss", "RSS"),
                ("tty", "TTY"),
                ("stat", "STAT"),
                ("stime", "START"),
                ("mtime", "TIME"),
                ("args", "COMMAND"),
            ]);
        }
        _ => {}
    }
    let list = arguments.trim().trim_start_matches(['-', 'e', 'a', 'x', ' ']).strip_prefix('o')?;
    let known = |name: &str| COLUMNS.iter().find(|c| c.0 == name).copied();
    let names = list.split([',', ' ']).filter(|n| !n.is_empty() && *n != "-o");
    names.map(known).collect::<Option<Vec<_>>>().filter(|columns| !columns.is_empty())
}

fn clock(seconds: u64) -> String {
    format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

/// Formats a percentage with one decimal, such as `12.5`.
fn percent(part: u64, whole: u64) -> String {
    let tenths = part.saturating_mul(1000) / whole.max(1);
    format!("{}.{}", tenths / 10, tenths % 10)
}

fn cell(column: &str, p: &Process) -> String {
    match column {
        "pid" => p.pid.to_string(),
        "ppid" => p.parent.to_string(),
        "uid" => p.uid.to_string(),
        "gid" => p.gid.to_string(),
        "user" => p.user.clone(),
        "comm" => p.name.clone(),
        "c" => (p.time.saturating_mul(100) / p.age.max(1)).to_string(),
        "time" => clock(p.time),
        "mtime" => format!("{}:{:02}", p.time / 60, p.time % 60),
        "etime" if p.age < 3600 => format!("{:02}:{:02}", p.age / 60, p.age % 60),
        "etime" if p.age >= 86_400 => format!("{}-{}", p.age / 86_400, clock(p.age % 86_400)),
        "etime" => clock(p.age),
        "etimes" => p.age.to_string(),
        "stime" => started(p.age),
        "stat" => p.state.clone(),
        "tty" => p.terminal.clone(),
        "vsz" => p.virtual_size.to_string(),
        "rss" => p.resident.to_string(),
        "pcpu" => percent(p.time, p.age),
        "pmem" => percent(p.resident, p.host_memory),
        "nice" | "ni" => p.nice.to_string(),
        "nlwp" => p.threads.to_string(),
        _ => p.command.clone(),
    }
}

/// Formats the start time of a process in UTC: the time if it started within the last day, otherwise the date.
fn started(age: u64) -> String {
    let now = std::time::SystemTime::now();
    let at = now.checked_sub(Duration::from_secs(age)).unwrap_or(now);
    let since = at.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let text = skep_types::Time::default().after(since).rfc3339();
    if age < 86_400 { text.get(11..16) } else { text.get(5..10) }.unwrap_or_default().to_owned()
}

#[derive(Deserialize)]
pub(crate) struct StatsQuery {
    stream: Option<String>,
    #[serde(rename = "one-shot")]
    one_shot: Option<String>,
}

pub(crate) async fn stats(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<StatsQuery>,
) -> Handled {
    let stream = query.stream.is_none() || truth(query.stream.as_ref());
    let one_shot = truth(query.one_shot.as_ref());
    if stream && one_shot {
        return Err(ApiError::invalid("cannot have stream=true and one-shot=true"));
    }
    let info = app.containers.get(&id).await?;
    if !stream {
        let first = app.containers.usage(&info.id).await?;
        if one_shot || first.is_none() {
            return Ok(Json(shown(&info, None, first.as_ref())).into_response());
        }
        // CPU usage needs two samples.
        tokio::time::sleep(INTERVAL).await;
        let second = app.containers.usage(&info.id).await?;
        return Ok(Json(shown(&info, first.as_ref(), second.as_ref())).into_response());
    }
    // The next sample is taken only after the client has read the previous one.
    let samples = futures_util::stream::unfold((app, info, None, true), |(app, info, before, first)| async move {
        if !first {
            tokio::time::sleep(INTERVAL).await;
        }
        let name = app.containers.get(&info.id).await.ok()?;
        let now = app.containers.usage(&info.id).await.ok()?;
        let line = format!("{}\n", shown(&name, before.as_ref(), now.as_ref()));
        Some((Ok::<_, std::convert::Infallible>(Bytes::from(line)), (app, name, now, false)))
    });
    Ok(([(header::CONTENT_TYPE, "application/json")], Body::from_stream(samples)).into_response())
}

fn cpu(usage: Option<&CpuUsage>) -> Value {
    let Some(c) = usage else {
        return json!({
            "cpu_usage": {"total_usage": 0, "usage_in_kernelmode": 0, "usage_in_usermode": 0},
            "throttling_data": {"periods": 0, "throttled_periods": 0, "throttled_time": 0},
        });
    };
    let mut own = json!({"total_usage": c.total, "usage_in_kernelmode": c.system, "usage_in_usermode": c.user});
    if !c.each.is_empty() {
        own["percpu_usage"] = json!(c.each);
    }
    json!({
        "cpu_usage": own, "system_cpu_usage": c.host, "online_cpus": c.online,
        "throttling_data": {"periods": c.periods, "throttled_periods": c.throttled, "throttled_time": c.throttled_time},
    })
}

fn network(n: &NetworkUsage) -> Value {
    let ([rb, rp, re, rd], [tb, tp, te, td]) = (n.received, n.sent);
    json!({
        "rx_bytes": rb, "rx_packets": rp, "rx_errors": re, "rx_dropped": rd,
        "tx_bytes": tb, "tx_packets": tp, "tx_errors": te, "tx_dropped": td,
    })
}

/// Returns one sample of a container's usage together with the previous one. A stopped container uses nothing.
fn shown(info: &ContainerInfo, before: Option<&Usage>, now: Option<&Usage>) -> Value {
    let read = |u: Option<&Usage>| u.map_or_else(|| NEVER.to_owned(), |u| u.read.rfc3339());
    let mut out = json!({
        "id": info.id, "name": format!("/{}", info.name), "read": read(now), "preread": read(before), "num_procs": 0,
        "storage_stats": {}, "cpu_stats": cpu(now.map(|u| &u.cpu)), "precpu_stats": cpu(before.map(|u| &u.cpu)),
        "pids_stats": {}, "memory_stats": {}, "os_type": "linux",
    });
    let rest = [
        "io_serviced_recursive",
        "io_queue_recursive",
        "io_service_time_recursive",
        "io_wait_time_recursive",
        "io_merged_recursive",
        "io_time_recursive",
        "sectors_recursive",
    ];
    let mut blkio: Map<String, Value> = rest.into_iter().map(|k| (k.to_owned(), Value::Null)).collect();
    blkio.insert("io_service_bytes_recursive".to_owned(), Value::Null);
    if let Some(u) = now {
        let row = |major, minor, op: &str, value| json!({"major": major, "minor": minor, "op": op, "value": value});
        let rows =
            u.disks.iter().flat_map(|d| [row(d.major, d.minor, "read", d.read), row(d.major, d.minor, "write", d.write)]);
        blkio.insert("io_service_bytes_recursive".to_owned(), rows.collect());
        out["pids_stats"] = json!({"current": u.pids});
        if u.pids_limit > 0 {
            out["pids_stats"]["limit"] = json!(u.pids_limit);
        }
        let m = &u.memory;
        out["memory_stats"] = json!({"usage": m.used, "limit": m.limit, "stats": m.stats});
        for (key, value) in [("max_usage", m.peak), ("failcnt", m.failures)] {
            if let Some(value) = value {
                out["memory_stats"][key] = json!(value);
            }
        }
        if !u.networks.is_empty() {
            out["networks"] = u.networks.iter().map(|(name, n)| (name.clone(), network(n))).collect::<Map<_, _>>().into();
        }
    }
    out["blkio_stats"] = blkio.into();
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn top_supports_common_ps_arguments() {
        let titles = |a: &str| columns(a).map(|c| c.iter().map(|c| c.1).collect::<Vec<_>>().join(" "));
        assert_eq!(titles("-ef").expect("known"), "UID PID PPID C STIME TTY TIME CMD");
        assert!(titles("aux").expect("known").starts_with("USER PID %CPU"));
        assert_eq!(titles("-o pid,comm").expect("known"), "PID COMMAND");
        assert_eq!(titles("-eo pid,args -o user").expect("known"), "PID COMMAND USER");
        for other in ["-o", "--forest", "aux --sort=comm", "-o nothing"] {
            assert_eq!(columns(other), None, "{other}");
        }
    }

    #[test]
    fn top_formats_process_columns() {
        let p = Process { pid: 7, time: 3661, age: 7322, resident: 50, host_memory: 1000, ..Process::default() };
        let row: Vec<String> = ["pid", "time", "etime", "pcpu", "pmem", "c"].into_iter().map(|c| cell(c, &p)).collect();
        assert_eq!(row, ["7", "01:01:01", "02:02:02", "50.0", "5.0", "50"]);
    }

    #[test]
    fn update_reads_and_validates_limits() {
        let read = |v: Value| JsonFields::new(v, &CONTAINER_UPDATE).and_then(read_limits);
        let limits = read(json!({"Memory": 1 << 24, "PidsLimit": -1, "NanoCpus": 0, "RestartPolicy": {"Name": "always"}}));
        let limits = limits.expect("good");
        assert_eq!((limits.memory, limits.pids, limits.nano_cpus), (Some(1 << 24), Some(0), None));
        assert_eq!(limits.restart.expect("given").name, "always");
        for (body, text) in [
            (json!({"Memory": -5}), "Minimum memory limit allowed is 6MB"),
            (json!({"Memory": -1}), "Minimum memory limit allowed is 6MB"),
            (json!({"CpusetMems": "0,,"}), "Invalid value 0,, for cpuset mems: invalid format: 0,,"),
            (
                json!({"RestartPolicy": {"MaximumRetryCount": -1}}),
                "invalid restart policy: maximum retry count cannot be negative",
            ),
        ] {
            assert_eq!(read(body).expect_err(text).0.message, text);
        }
        assert_eq!(read(json!({"BlkioWeight": 500})).expect("good").limits.blkio_weight, 500);
        assert_eq!(read(json!({"PidsLimit": 0})).expect("good").pids, Some(0));
        assert_eq!(read(json!({"PidsLimit": null})).expect("good").pids, None);
    }

    #[test]
    fn sent_list_replaces_the_limits_of_disks() {
        let limits = |body: Value| JsonFields::new(body, &CONTAINER_UPDATE).and_then(read_limits).expect("valid").limits;
        let [a, b] = ["/dev/a", "/dev/b"].map(|path| json!([{"Path": path, "Rate": 1}]));
        let mut current = limits(json!({"BlkioDeviceReadBps": a, "BlkioDeviceWriteBps": a, "BlkioDeviceReadIOps": a}));
        let mut change = limits(json!({"BlkioDeviceReadBps": b}));
        limits_json::replace_disks(&mut change, &current, [false, true, true, false, false]);
        current.change(change);
        assert_eq!(current, limits(json!({"BlkioDeviceReadBps": b, "BlkioDeviceReadIOps": a})));
    }

    #[test]
    fn stats_of_stopped_container_are_zero() {
        let none = shown(&ContainerInfo::default(), None, None);
        assert_eq!((&none["read"], &none["cpu_stats"]["cpu_usage"]["total_usage"]), (&json!(NEVER), &json!(0)));
    }
}
