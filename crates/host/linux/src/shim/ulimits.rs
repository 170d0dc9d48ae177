//! Checks whether this host permits the ulimits of a container. The runtime library reports a rejected one without its name.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;

use super::ShimError;

/// Resources by their name in the OCI configuration, without the prefix `RLIMIT_`.
const RESOURCES: [(&str, Resource); 16] = [
    ("AS", Resource::As),
    ("CORE", Resource::Core),
    ("CPU", Resource::Cpu),
    ("DATA", Resource::Data),
    ("FSIZE", Resource::Fsize),
    ("LOCKS", Resource::Locks),
    ("MEMLOCK", Resource::Memlock),
    ("MSGQUEUE", Resource::Msgqueue),
    ("NICE", Resource::Nice),
    ("NOFILE", Resource::Nofile),
    ("NPROC", Resource::Nproc),
    ("RSS", Resource::Rss),
    ("RTPRIO", Resource::Rtprio),
    ("RTTIME", Resource::Rttime),
    ("SIGPENDING", Resource::Sigpending),
    ("STACK", Resource::Stack),
];

/// Tries the ulimits that are higher than those of this process, which keeps its own.
pub(super) fn check(spec: &Value) -> Result<(), ShimError> {
    for limit in spec["process"]["rlimits"].as_array().into_iter().flatten() {
        let name = limit["type"].as_str().and_then(|name| name.strip_prefix("RLIMIT_")).unwrap_or_default();
        let Some((_, resource)) = RESOURCES.iter().find(|(known, _)| *known == name) else { continue };
        // The highest number means unlimited.
        let value = |key: &str| limit[key].as_u64().filter(|n| *n != u64::MAX);
        let requested = Rlimit { current: value("soft"), maximum: value("hard") };
        let own = getrlimit(*resource);
        let is_higher = own.maximum.is_some_and(|own| requested.maximum.is_none_or(|requested| requested > own));
        if !is_higher {
            continue;
        }
        let shown = |value: Option<u64>| value.map_or_else(|| "-1".to_owned(), |n| n.to_string());
        setrlimit(*resource, requested).map_err(|e| {
            let name = name.to_lowercase();
            let soft = shown(requested.current);
            let hard = shown(requested.maximum);
            ShimError(format!("error setting ulimit {name}={soft}:{hard}: the value is higher than this host permits: {e}"))
        })?;
        // Lowering a limit is always permitted.
        let _ = setrlimit(*resource, own);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rejected_ulimit_is_named() {
        let spec = |hard: u64| json!({"process": {"rlimits": [{"type": "RLIMIT_NOFILE", "soft": 10, "hard": hard}]}});
        let own = getrlimit(Resource::Nofile);
        check(&spec(10)).expect("lower limits need no permission");
        // The kernel has its own maximum for this resource, which also applies to root.
        let error = check(&spec(u64::MAX - 1)).expect_err("too high").0;
        assert!(error.starts_with("error setting ulimit nofile=10:18446744073709551614: "), "{error}");
        assert_eq!(getrlimit(Resource::Nofile), own);
    }
}
