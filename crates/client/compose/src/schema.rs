//! Table of all keys of the compose format and their types.
//!
//! It combines the Compose Specification with version 3.13. The only key of 3.13 that the specification lacks is
//! `cgroupns_mode`. A test compares the table with both schemas. Every object can have additional keys that begin with
//! `x-`. `warn` lists the keys that a swarm ignores.

/// Type of a value.
#[derive(Debug)]
pub(crate) enum ValueKind {
    /// Any value.
    Any,
    /// A file mode: a number, or a string with octal digits.
    Mode,
    /// A string.
    Str,
    /// An integer, or a string that contains one.
    Int,
    /// A number, or a string that contains one.
    Num,
    /// A boolean, or a string that contains one.
    Bool,
    /// A string or number.
    Scalar,
    /// A string, number or boolean.
    AnyScalar,
    /// A string, number, boolean or null.
    MaybeScalar,
    /// One of the given strings.
    Word(&'static [&'static str]),
    /// A list.
    List(&'static ValueKind),
    /// A mapping with arbitrary keys.
    Map(&'static ValueKind),
    /// A mapping whose keys consist of letters, digits, `.`, `_` and `-`.
    Named(&'static ValueKind),
    /// A mapping with the given keys. The second list contains the required ones.
    Object(&'static [(&'static str, ValueKind)], &'static [&'static str]),
    /// Either of two types.
    Or(&'static ValueKind, &'static ValueKind),
    /// Null.
    Null,
}

use ValueKind::{Any, AnyScalar, Bool, Int, List, Map, MaybeScalar, Mode, Named, Null, Num, Object, Or, Scalar, Str, Word};

type SchemaFields = &'static [(&'static str, ValueKind)];

const STRINGS: ValueKind = List(&Str);
const STRING_OR_LIST: ValueKind = Or(&Str, &STRINGS);
const LIST_OR_DICT: ValueKind = Or(&Map(&MaybeScalar), &STRINGS);
const SCALARS: ValueKind = List(&Scalar);
const OPTIONS: ValueKind = Map(&Scalar);
const COMMAND: ValueKind = Or(&Null, &STRING_OR_LIST);
const EXTRA_HOSTS: ValueKind = Or(&Map(&STRING_OR_LIST), &STRINGS);
const ORDER: ValueKind = Word(&["start-first", "stop-first"]);

/// A complete file.
pub(crate) const FILE: ValueKind = Object(
    &[
        ("version", Str),
        ("name", Str),
        ("include", List(&Or(&Str, &Object(INCLUDE, &[])))),
        ("services", Named(&Object(SERVICE, &[]))),
        ("models", Named(&Object(MODEL, &["model"]))),
        ("networks", Named(&Or(&Null, &Object(NETWORK, &[])))),
        ("volumes", Named(&Or(&Null, &Object(VOLUME, &[])))),
        ("secrets", Named(&Object(SECRET, &[]))),
        ("configs", Named(&Object(CONFIG, &[]))),
    ],
    &[],
);

const INCLUDE: SchemaFields = &[("path", STRING_OR_LIST), ("env_file", STRING_OR_LIST), ("project_directory", Str)];
const MODEL: SchemaFields = &[("name", Str), ("model", Str), ("context_size", Int), ("runtime_flags", STRINGS)];
const EXTERNAL: ValueKind = Or(&Bool, &Object(&[("name", Str)], &[]));

const NETWORK: SchemaFields = &[
    ("name", Str),
    ("driver", Str),
    ("driver_opts", OPTIONS),
    ("ipam", Object(&[("driver", Str), ("config", List(&Object(IPAM, &[]))), ("options", Map(&Str))], &[])),
    ("external", EXTERNAL),
    ("internal", Bool),
    ("enable_ipv4", Bool),
    ("enable_ipv6", Bool),
    ("attachable", Bool),
    ("labels", LIST_OR_DICT),
];
const IPAM: SchemaFields = &[("subnet", Str), ("ip_range", Str), ("gateway", Str), ("aux_addresses", Map(&Str))];
const VOLUME: SchemaFields =
    &[("name", Str), ("driver", Str), ("driver_opts", OPTIONS), ("external", EXTERNAL), ("labels", LIST_OR_DICT)];
const SECRET: SchemaFields = &[
    ("name", Str),
    ("environment", Str),
    ("file", Str),
    ("external", EXTERNAL),
    ("labels", LIST_OR_DICT),
    ("driver", Str),
    ("driver_opts", OPTIONS),
    ("template_driver", Str),
];
const CONFIG: SchemaFields = &[
    ("name", Str),
    ("content", Str),
    ("environment", Str),
    ("file", Str),
    ("external", EXTERNAL),
    ("labels", LIST_OR_DICT),
    ("template_driver", Str),
];

const SERVICE: SchemaFields = &[
    ("annotations", LIST_OR_DICT),
    ("attach", Bool),
    ("blkio_config", Object(BLKIO, &[])),
    ("build", Or(&Str, &Object(BUILD, &[]))),
    ("cap_add", STRINGS),
    ("cap_drop", STRINGS),
    ("cgroup", Word(&["host", "private"])),
    ("cgroup_parent", Str),
    ("cgroupns_mode", Str),
    ("command", COMMAND),
    ("configs", FILE_REFERENCES),
    ("container_name", Str),
    ("cpu_count", Int),
    ("cpu_percent", Int),
    ("cpu_period", Scalar),
    ("cpu_quota", Scalar),
    ("cpu_rt_period", Scalar),
    ("cpu_rt_runtime", Scalar),
    ("cpu_shares", Scalar),
    ("cpus", Num),
    ("cpuset", Str),
    ("credential_spec", Object(&[("config", Str), ("file", Str), ("registry", Str)], &[])),
    ("depends_on", Or(&STRINGS, &Named(&Object(DEPENDS_ON, &["condition"])))),
    ("deploy", Or(&Null, &Object(DEPLOY, &[]))),
    ("develop", Or(&Null, &Object(&[("watch", List(&Object(WATCH, &["path", "action"])))], &[]))),
    ("device_cgroup_rules", STRINGS),
    ("devices", List(&Or(&Str, &Object(&[("source", Str), ("target", Str), ("permissions", Str)], &["source"])))),
    ("dns", STRING_OR_LIST),
    ("dns_opt", STRINGS),
    ("dns_search", STRING_OR_LIST),
    ("domainname", Str),
    ("entrypoint", COMMAND),
    ("env_file", Or(&Str, &List(&Or(&Str, &Object(&[("path", Str), ("format", Str), ("required", Bool)], &["path"]))))),
    ("environment", LIST_OR_DICT),
    ("expose", SCALARS),
    ("extends", Or(&Str, &Object(&[("service", Str), ("file", Str)], &["service"]))),
    ("external_links", STRINGS),
    ("extra_hosts", EXTRA_HOSTS),
    ("gpus", Or(&Word(&["all"]), &List(&Object(GPU, &[])))),
    ("group_add", SCALARS),
    ("healthcheck", Object(HEALTHCHECK, &[])),
    ("hostname", Str),
    ("image", Str),
    ("init", Bool),
    ("ipc", Str),
    ("isolation", Str),
    ("label_file", STRING_OR_LIST),
    ("labels", LIST_OR_DICT),
    ("links", STRINGS),
    ("logging", Object(&[("driver", Str), ("options", Map(&MaybeScalar))], &[])),
    ("mac_address", Str),
    ("mem_limit", Scalar),
    ("mem_reservation", Scalar),
    ("mem_swappiness", Int),
    ("memswap_limit", Scalar),
    ("models", Or(&STRINGS, &Named(&Object(&[("endpoint_var", Str), ("model_var", Str)], &[])))),
    ("network_mode", Str),
    ("networks", Or(&STRINGS, &Named(&Or(&Null, &Object(SERVICE_NETWORK, &[]))))),
    ("oom_kill_disable", Bool),
    ("oom_score_adj", Int),
    ("pid", Or(&Null, &Str)),
    ("pids_limit", Int),
    ("platform", Str),
    ("ports", List(&Or(&Scalar, &Object(PORT, &[])))),
    ("post_start", List(&Object(HOOK, &["command"]))),
    ("pre_start", List(&Object(STEP, &[]))),
    ("pre_stop", List(&Object(HOOK, &["command"]))),
    ("privileged", Bool),
    ("profiles", STRINGS),
    ("provider", Object(&[("type", Str), ("options", Map(&Or(&AnyScalar, &List(&AnyScalar))))], &["type"])),
    ("pull_policy", Str),
    ("pull_refresh_after", Str),
    ("read_only", Bool),
    ("restart", Str),
    ("runtime", Str),
    ("scale", Int),
    ("secrets", FILE_REFERENCES),
    ("security_opt", STRINGS),
    ("shm_size", Scalar),
    ("stdin_open", Bool),
    ("stop_grace_period", Str),
    ("stop_signal", Str),
    ("storage_opt", Map(&Any)),
    ("sysctls", LIST_OR_DICT),
    ("tmpfs", STRING_OR_LIST),
    ("tty", Bool),
    ("ulimits", ULIMITS),
    ("use_api_socket", Bool),
    ("user", Str),
    ("userns_mode", Str),
    ("uts", Str),
    ("volumes", List(&Or(&Str, &Object(MOUNT, &["type"])))),
    ("volumes_from", STRINGS),
    ("working_dir", Str),
];

const BLKIO: SchemaFields = &[
    ("device_read_bps", List(&BLKIO_LIMIT)),
    ("device_read_iops", List(&BLKIO_LIMIT)),
    ("device_write_bps", List(&BLKIO_LIMIT)),
    ("device_write_iops", List(&BLKIO_LIMIT)),
    ("weight", Int),
    ("weight_device", List(&Object(&[("path", Str), ("weight", Int)], &[]))),
];
const BLKIO_LIMIT: ValueKind = Object(&[("path", Str), ("rate", Scalar)], &[]);
const BUILD: SchemaFields = &[
    ("additional_contexts", LIST_OR_DICT),
    ("args", LIST_OR_DICT),
    ("cache_from", STRINGS),
    ("cache_to", STRINGS),
    ("context", Str),
    ("dockerfile", Str),
    ("dockerfile_inline", Str),
    ("entitlements", STRINGS),
    ("extra_hosts", EXTRA_HOSTS),
    ("isolation", Str),
    ("labels", LIST_OR_DICT),
    ("network", Str),
    ("no_cache", Bool),
    ("no_cache_filter", STRING_OR_LIST),
    ("platforms", STRINGS),
    ("privileged", Bool),
    ("provenance", AnyScalar),
    ("pull", Bool),
    ("sbom", AnyScalar),
    ("secrets", FILE_REFERENCES),
    ("shm_size", Scalar),
    ("ssh", LIST_OR_DICT),
    ("tags", STRINGS),
    ("target", Str),
    ("ulimits", ULIMITS),
];
const DEPENDS_ON: SchemaFields = &[
    ("restart", Bool),
    ("required", Bool),
    ("condition", Word(&["service_started", "service_healthy", "service_completed_successfully"])),
];
const WATCH: SchemaFields = &[
    ("ignore", STRING_OR_LIST),
    ("include", STRING_OR_LIST),
    ("path", Str),
    ("action", Word(&["rebuild", "sync", "restart", "sync+restart", "sync+exec"])),
    ("target", Str),
    ("exec", Object(HOOK, &["command"])),
    ("initial_sync", Bool),
];
const HOOK: SchemaFields =
    &[("command", COMMAND), ("user", Str), ("privileged", Bool), ("working_dir", Str), ("environment", LIST_OR_DICT)];
const STEP: SchemaFields = &[
    ("command", COMMAND),
    ("image", Str),
    ("user", Str),
    ("privileged", Bool),
    ("working_dir", Str),
    ("environment", LIST_OR_DICT),
    ("per_replica", Bool),
];
const GPU: SchemaFields =
    &[("capabilities", STRINGS), ("count", Scalar), ("device_ids", STRINGS), ("driver", Str), ("options", LIST_OR_DICT)];
const FILE_REFERENCES: ValueKind =
    List(&Or(&Str, &Object(&[("source", Str), ("target", Str), ("uid", Str), ("gid", Str), ("mode", Mode)], &[])));
const HEALTHCHECK: SchemaFields = &[
    ("disable", Bool),
    ("interval", Str),
    ("retries", Int),
    ("test", STRING_OR_LIST),
    ("timeout", Str),
    ("start_period", Str),
    ("start_interval", Str),
];
const SERVICE_NETWORK: SchemaFields = &[
    ("aliases", STRINGS),
    ("interface_name", Str),
    ("ipv4_address", Str),
    ("ipv6_address", Str),
    ("link_local_ips", STRINGS),
    ("mac_address", Str),
    ("driver_opts", OPTIONS),
    ("priority", Num),
    ("gw_priority", Num),
];
const PORT: SchemaFields = &[
    ("name", Str),
    ("mode", Str),
    ("host_ip", Str),
    ("target", Int),
    ("published", Scalar),
    ("protocol", Str),
    ("app_protocol", Str),
];
const ULIMITS: ValueKind = Map(&Or(&Int, &Object(&[("hard", Int), ("soft", Int)], &["soft", "hard"])));
const MOUNT: SchemaFields = &[
    ("type", Word(&["bind", "volume", "tmpfs", "cluster", "npipe", "image"])),
    ("source", Str),
    ("target", Str),
    ("read_only", Bool),
    ("consistency", Str),
    ("bind", Object(MOUNT_BIND, &[])),
    ("volume", Object(&[("labels", LIST_OR_DICT), ("nocopy", Bool), ("subpath", Str)], &[])),
    ("tmpfs", Object(&[("size", Scalar), ("mode", Mode)], &[])),
    ("image", Object(&[("subpath", Str)], &[])),
];
const MOUNT_BIND: SchemaFields = &[
    ("propagation", Str),
    ("create_host_path", Bool),
    ("recursive", Word(&["enabled", "disabled", "writable", "readonly"])),
    ("selinux", Word(&["z", "Z"])),
];

const DEPLOY: SchemaFields = &[
    ("mode", Str),
    ("endpoint_mode", Str),
    ("replicas", Int),
    ("labels", LIST_OR_DICT),
    ("rollback_config", Object(UPDATE, &[])),
    ("update_config", Object(UPDATE, &[])),
    ("resources", Object(&[("limits", Object(LIMITS, &[])), ("reservations", Object(RESERVATIONS, &[]))], &[])),
    ("restart_policy", Object(RESTART, &[])),
    ("placement", Object(PLACEMENT, &[])),
];
const UPDATE: SchemaFields = &[
    ("parallelism", Int),
    ("delay", Str),
    ("failure_action", Str),
    ("monitor", Str),
    ("max_failure_ratio", Num),
    ("order", ORDER),
];
const LIMITS: SchemaFields = &[("cpus", Scalar), ("memory", Str), ("pids", Int)];
const RESERVATIONS: SchemaFields = &[
    ("cpus", Scalar),
    ("memory", Str),
    ("generic_resources", List(&Object(&[("discrete_resource_spec", Object(&[("kind", Str), ("value", Num)], &[]))], &[]))),
    ("devices", List(&Object(GPU, &["capabilities"]))),
];
const RESTART: SchemaFields = &[("condition", Str), ("delay", Str), ("max_attempts", Int), ("window", Str)];
const PLACEMENT: SchemaFields =
    &[("constraints", STRINGS), ("preferences", List(&Object(&[("spread", Str)], &[]))), ("max_replicas_per_node", Int)];

/// Returns true if a key belongs to a service and cannot be at the top level of a file.
pub(crate) fn is_service_key(key: &str) -> bool {
    let is_in = |fields: SchemaFields| fields.iter().any(|(name, _)| *name == key);
    is_in(SERVICE) && !matches!(FILE, Object(fields, _) if is_in(fields))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::{FILE, ValueKind};

    /// Collects the properties and value types of a schema that the table lacks.
    fn lacking(schema: &Value, root: &Value, kinds: &[&'static ValueKind], path: &str, depth: usize, found: &mut Vec<String>) {
        if depth > 24 {
            return;
        }
        let down = |s: &Value, kinds: &[&'static ValueKind], path: &str, found: &mut Vec<String>| {
            lacking(s, root, kinds, path, depth + 1, found);
        };
        if let Some(name) = schema["$ref"].as_str() {
            return down(&root["definitions"][name.trim_start_matches("#/definitions/")], kinds, path, found);
        }
        let kinds: Vec<&'static ValueKind> = kinds.iter().flat_map(|k| alternatives(k)).collect();
        for one in schema["oneOf"].as_array().into_iter().flatten() {
            down(one, &kinds, path, found);
        }
        let types = schema["type"].as_array().cloned().unwrap_or_else(|| vec![schema["type"].clone()]);
        for kind in types.iter().filter_map(Value::as_str) {
            if !kinds.iter().any(|k| accepts(k, kind)) {
                found.push(format!("{path}: {kind}"));
            }
        }
        for (name, inner) in schema["properties"].as_object().into_iter().flatten() {
            let known = kinds.iter().find_map(|k| match k {
                ValueKind::Object(fields, _) => fields.iter().find(|(n, _)| n == name).map(|(_, k)| k),
                _ => None,
            });
            let path = format!("{path}.{name}");
            match known {
                Some(kind) => down(inner, &[kind], &path, found),
                None if name.starts_with("x-") || kinds.iter().any(|k| matches!(k, ValueKind::Any)) => {}
                None => found.push(path),
            }
        }
        for inner in schema["patternProperties"].as_object().into_iter().flatten().filter(|(p, _)| *p != "^x-") {
            let below: Vec<&'static ValueKind> = kinds
                .iter()
                .filter_map(|k| match k {
                    ValueKind::Map(k) | ValueKind::Named(k) => Some(*k),
                    _ => None,
                })
                .collect();
            down(inner.1, &below, &format!("{path}.*"), found);
        }
        if schema["items"].is_object() {
            let below: Vec<&'static ValueKind> =
                kinds.iter().filter_map(|k| if let ValueKind::List(k) = k { Some(*k) } else { None }).collect();
            down(&schema["items"], &below, &format!("{path}[]"), found);
        }
    }

    fn alternatives(kind: &'static ValueKind) -> Vec<&'static ValueKind> {
        match kind {
            ValueKind::Or(one, other) => [alternatives(one), alternatives(other)].concat(),
            kind => vec![kind],
        }
    }

    fn accepts(kind: &ValueKind, word: &str) -> bool {
        match kind {
            ValueKind::Any => true,
            ValueKind::Str | ValueKind::Word(_) => word == "string",
            ValueKind::Int => matches!(word, "string" | "integer" | "number"),
            ValueKind::Num | ValueKind::Scalar | ValueKind::Mode => matches!(word, "string" | "integer" | "number"),
            ValueKind::Bool => matches!(word, "string" | "boolean"),
            ValueKind::AnyScalar => matches!(word, "string" | "integer" | "number" | "boolean"),
            ValueKind::MaybeScalar => matches!(word, "string" | "integer" | "number" | "boolean" | "null"),
            ValueKind::List(_) => word == "array",
            ValueKind::Map(_) | ValueKind::Named(_) | ValueKind::Object(..) => word == "object",
            ValueKind::Null => word == "null",
            ValueKind::Or(one, other) => accepts(one, word) || accepts(other, word),
        }
    }

    #[test]
    fn table_contains_all_keys_of_the_schemas() {
        for text in [include_str!("../tests/data/compose-spec.json"), include_str!("../tests/data/compose-v3.13.json")] {
            let schema: Value = serde_json::from_str(text).unwrap();
            let mut found = Vec::new();
            lacking(&schema, &schema, &[&FILE], "", 0, &mut found);
            // Version 3 allows `extra_hosts` with a null or numeric address, which is useless.
            found.retain(|f| !f.contains("extra_hosts.*: n"));
            assert_eq!(found, Vec::<String>::new());
        }
    }
}
