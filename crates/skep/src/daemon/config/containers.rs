//! Defaults for containers.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::Value;
use skep_cli::options::refs;
use skep_engine::ContainerDefaults;
use skep_host_api::shim::OciRuntime;
use skep_types::program::HostPrograms;
use skep_types::spec::{Seccomp, Ulimit};

use super::ConfigError;
use super::values::{Values, shown};

/// Returns a field of an object, ignoring the case of its name, as Go's decoder does.
fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    object.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

/// Reads a ulimit in the form of the API. `key` is its name in the file.
fn ulimit(key: &str, value: &Value) -> Result<Ulimit, String> {
    let number = |name: &str| match field(value, name) {
        Some(n) => n.as_i64().ok_or_else(|| format!("{key}.{name} must be a whole number, not {n}")),
        None => Err(format!("{key}.{name} is missing")),
    };
    let name = field(value, "Name").and_then(Value::as_str).filter(|n| !n.is_empty()).unwrap_or(key).to_owned();
    let limit = Ulimit { name, soft: number("Soft")?, hard: number("Hard")? };
    limit.check().map(|()| limit)
}

/// Returns the ulimits of the flags (a list of texts) or of the file (an object).
fn ulimits(value: Option<&Value>) -> Result<Vec<Ulimit>, String> {
    match value {
        Some(Value::Array(flags)) => {
            flags.iter().filter_map(Value::as_str).map(|text| ulimit("ulimit", &refs::ulimit(text)?)).collect()
        }
        Some(Value::Object(limits)) => limits.iter().map(|(key, limit)| ulimit(key, limit)).collect(),
        _ => Ok(Vec::new()),
    }
}

/// Reads the seccomp profile: a file, or one of Docker's names.
fn seccomp(text: Option<String>) -> Result<Seccomp, String> {
    match text.as_deref() {
        None | Some(Seccomp::BUILTIN) => Ok(Seccomp::Default),
        Some("unconfined") => Ok(Seccomp::Unconfined),
        Some(path) => {
            let profile = std::fs::read(path).and_then(|bytes| Ok(skep_units::encoding::decode(&bytes)?));
            let profile = profile.map_err(|e| format!("opening seccomp profile failed: {e}"))?;
            serde_json::from_str::<serde_json::Map<String, Value>>(&profile)
                .map_err(|e| format!("decoding seccomp profile failed: {e}"))?;
            Ok(Seccomp::Custom(profile))
        }
    }
}

/// Returns the additional OCI runtimes. Flags are texts (`NAME=PATH`), and the file contains an object.
pub(super) fn runtimes(values: &Values) -> Result<BTreeMap<String, OciRuntime>, ConfigError> {
    let given = match values.get("runtimes") {
        None => Vec::new(),
        Some(Value::Array(list)) => list.iter().collect(),
        Some(object) => vec![object],
    };
    let mut all: Vec<(String, Result<OciRuntime, String>)> = Vec::new();
    for value in given {
        match (value, value.as_str().and_then(|text| text.split_once('='))) {
            (_, Some((name, path))) if !name.is_empty() && !path.is_empty() => {
                all.push((name.to_owned(), Ok(OciRuntime { path: path.into(), args: Vec::new() })));
            }
            (Value::Object(objects), _) => all.extend(objects.iter().map(|(name, object)| (name.clone(), runtime(object)))),
            (other, _) => return Err(values.refuse("runtimes", format!("invalid runtime argument: {}", shown(other)))),
        }
    }
    let mut out = BTreeMap::new();
    for (name, runtime) in all {
        if name == "runc" {
            return Err(values.refuse("runtimes", "runtime name 'runc' is reserved"));
        }
        let runtime = runtime.map_err(|why| values.refuse("runtimes", format!("{name}: {why}")))?;
        out.insert(name, runtime);
    }
    Ok(out)
}

fn runtime(object: &Value) -> Result<OciRuntime, String> {
    if field(object, "runtimeType").is_some() {
        return Err("runtimeType is not built yet in Skep: set path to the program of an OCI runtime".to_owned());
    }
    let path = field(object, "path").and_then(Value::as_str).filter(|path| !path.is_empty()).ok_or("path is missing")?;
    let args = field(object, "runtimeArgs").and_then(Value::as_array).into_iter().flatten();
    Ok(OciRuntime { path: path.into(), args: args.filter_map(Value::as_str).map(str::to_owned).collect() })
}

/// Returns the runtime for containers that specify none. It is empty for the built-in one.
pub(super) fn default_runtime(values: &Values, runtimes: &BTreeMap<String, OciRuntime>) -> Result<String, ConfigError> {
    match values.text("default-runtime") {
        Some(name) if runtimes.contains_key(&name) => Ok(name),
        None => Ok(String::new()),
        Some(name) if matches!(name.as_str(), "runc" | "io.containerd.runc.v2") => Ok(String::new()),
        Some(name) => Err(values.refuse("default-runtime", format!("specified default runtime '{name}' does not exist"))),
    }
}

/// Returns a note for each requested feature of dockerd that Skep does not have. Such features are not errors: files of working
/// hosts contain them, and newer releases of dockerd ignore features that they no longer know.
pub(super) fn unused_features(values: &Values) -> Vec<String> {
    let note = |(name, is_enabled): (String, bool)| {
        let why = match name.as_str() {
            // Clients choose the builder, so `buildkit` is always as requested.
            "cdi" | "buildkit" => return None,
            "containerd-snapshotter" if !is_enabled => return None,
            "containerd-snapshotter" => "Skep has its own image store instead of containerd's",
            _ => "Skep does not know this feature",
        };
        Some(format!("features: {name} has no effect: {why}"))
    };
    values.switches("features").into_iter().filter_map(note).collect()
}

/// Returns the directories with descriptions of devices.
pub(super) fn cdi_dirs(values: &Values) -> Vec<PathBuf> {
    if values.switches("features").get("cdi") == Some(&false) || values.is_empty_list("cdi-spec-dirs") {
        return Vec::new();
    }
    let given: Vec<PathBuf> = values.list("cdi-spec-dirs").into_iter().map(PathBuf::from).collect();
    if given.is_empty() {
        return ["/etc/cdi", "/var/run/cdi"].map(PathBuf::from).to_vec();
    }
    // As in Docker, an empty name turns the default directories off.
    given.into_iter().filter(|dir| !dir.as_os_str().is_empty()).collect()
}

/// Returns a mode that must be one of `allowed`.
fn mode(values: &Values, key: &str, allowed: [&str; 2]) -> Result<String, ConfigError> {
    let mode = values.text(key).unwrap_or_default();
    if mode.is_empty() || allowed.contains(&mode.as_str()) {
        return Ok(mode);
    }
    Err(values.refuse(key, format!("this mode is not supported as default: use {:?} or {:?}", allowed[0], allowed[1])))
}

fn host_programs(value: Option<&Value>) -> Result<HostPrograms, String> {
    let Some(value) = value else { return Ok(HostPrograms::default()) };
    let allowed: HostPrograms = serde_json::from_value(value.clone()).map_err(|e| e.to_string())?;
    allowed.validate()?;
    Ok(allowed)
}

/// Returns the defaults for containers.
pub(super) fn read(values: &Values) -> Result<ContainerDefaults, ConfigError> {
    let dns = values.list("dns");
    if let Some(server) = dns.iter().find(|s| s.parse::<std::net::IpAddr>().is_err()) {
        return Err(values.refuse("dns", format!("{server} is not an ip address")));
    }
    let dns_search = values.list("dns-search");
    if let Some(domain) = dns_search.iter().find(|d| d.is_empty() || d.contains(char::is_whitespace)) {
        return Err(values.refuse("dns-search", format!("{domain:?} is not a valid domain")));
    }
    let userns = match values.text("userns-remap").as_deref() {
        None | Some("") => false,
        Some("default") => true,
        Some(_) => {
            let why =
                "each container gets its own range of IDs: use \"default\", and the user skep in /etc/subuid to select them";
            return Err(values.refuse("userns-remap", why.to_owned()));
        }
    };
    Ok(ContainerDefaults {
        userns,
        host_programs: host_programs(values.get("host-programs")).map_err(|why| values.refuse("host-programs", why))?,
        ulimits: ulimits(values.get("default-ulimits")).map_err(|why| values.refuse("default-ulimits", why))?,
        shm_size: values.number("default-shm-size")?.unwrap_or_default(),
        dns,
        dns_search,
        dns_options: values.list("dns-opts"),
        init: values.switch("init") == Some(true),
        no_new_privileges: values.switch("no-new-privileges") == Some(true),
        ipc_mode: mode(values, "default-ipc-mode", ["shareable", "private"])?,
        cgroupns: mode(values, "default-cgroupns-mode", ["host", "private"])?,
        seccomp: seccomp(values.text("seccomp-profile")).map_err(|why| values.refuse("seccomp-profile", why))?,
    })
}

/// Returns the time in seconds that the daemon waits for its containers when it ends them.
pub(super) fn shutdown_timeout(values: &Values) -> i64 {
    // 0 is a valid time here. Each container still has its own stop timeout.
    values.get("shutdown-timeout").and_then(Value::as_i64).unwrap_or(15)
}

/// Returns the time in seconds that containers have to stop.
pub(super) fn stop_timeout(values: &Values) -> Result<Option<i64>, ConfigError> {
    // 0 is a valid time here.
    match values.get("default-stop-timeout").and_then(Value::as_i64) {
        Some(seconds) if seconds < 0 => Err(values.refuse("default-stop-timeout", "the time must not be negative")),
        seconds => Ok(seconds),
    }
}
