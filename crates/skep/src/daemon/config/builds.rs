//! Limits of the build cache: `builder` in `daemon.json`.

use serde_json::Value;
use skep_build::PruneRule;
use skep_engine_api::CacheKind;

use super::ConfigError;
use super::values::{Values, shown};

/// Returns the rules for the removal of old results. `None` leaves the choice to the builder.
pub(super) fn rules(values: &Values) -> Result<Option<Vec<PruneRule>>, ConfigError> {
    let Some(builder) = values.get("builder") else { return Ok(None) };
    read(builder).map_err(|why| values.refuse("builder", why))
}

/// Returns the fields of an object. As in Go, the case of their names does not matter.
fn fields<'a>(name: &str, value: &'a Value) -> Result<Vec<(String, &'a Value)>, String> {
    let object = value.as_object().ok_or_else(|| format!("{name} must be an object, not {}", shown(value)))?;
    Ok(object.iter().filter(|(_, value)| !value.is_null()).map(|(key, value)| (key.to_lowercase(), value)).collect())
}

fn switch(name: &str, value: &Value) -> Result<bool, String> {
    value.as_bool().ok_or_else(|| format!("{name} must be true or false, not {}", shown(value)))
}

fn size(name: &str, value: &Value) -> Result<u64, String> {
    let text = value.as_str().ok_or_else(|| format!("{name} must be a size such as \"10GB\", not {}", shown(value)))?;
    let bytes = skep_units::size::parse(text).map_err(|why| format!("{name}: {why}"))?;
    u64::try_from(bytes).map_err(|_| format!("{name}: the size must not be negative"))
}

fn unknown(name: &str) -> String {
    format!("{name} is not built yet in Skep")
}

fn read(builder: &Value) -> Result<Option<Vec<PruneRule>>, String> {
    let (mut is_enabled, mut default, mut policy) = (true, None, Vec::new());
    for (key, value) in fields("builder", builder)? {
        match key.as_str() {
            "gc" => {
                for (key, value) in fields("gc", value)? {
                    let rule = default.get_or_insert_with(PruneRule::default);
                    match key.as_str() {
                        "enabled" => is_enabled = switch("gc.enabled", value)?,
                        "policy" => {
                            let list = value.as_array().ok_or("gc.policy must be a list of objects")?;
                            policy = list.iter().map(self::policy).collect::<Result<Vec<_>, _>>()?;
                        }
                        "defaultkeepstorage" | "defaultreservedspace" => rule.reserved = size(&key, value)?,
                        "defaultmaxusedspace" => rule.max_used = size(&key, value)?,
                        "defaultminfreespace" => rule.min_free = size(&key, value)?,
                        _ => return Err(unknown(&format!("gc.{key}"))),
                    }
                }
            }
            // There is no history of builds, so any limit is observed.
            "history" => {}
            _ => return Err(unknown(&key)),
        }
    }
    // Rules without any limit would remove everything.
    let default = default.filter(|rule| *rule != PruneRule::default()).map(|rule| vec![rule]);
    Ok(if !is_enabled {
        Some(Vec::new())
    } else if policy.is_empty() {
        default
    } else {
        Some(policy.into_iter().flatten().collect())
    })
}

/// Reads a rule. Returns `None` if it concerns only records that Skep does not have.
fn policy(value: &Value) -> Result<Option<PruneRule>, String> {
    let (mut rule, mut is_needed) = (PruneRule::default(), true);
    for (key, value) in fields("gc.policy", value)? {
        match key.as_str() {
            "all" => rule.all = switch("all", value)?,
            "keepstorage" | "reservedspace" => rule.reserved = size(&key, value)?,
            "maxusedspace" => rule.max_used = size(&key, value)?,
            "minfreespace" => rule.min_free = size(&key, value)?,
            "filter" => {
                let list = value.as_array().ok_or("filter must be a list such as [\"unused-for=48h\"]")?;
                for filter in list.iter().filter_map(Value::as_str) {
                    let (name, text) = filter.split_once('=').unwrap_or((filter, ""));
                    match (name.trim(), text.trim_start_matches('=').trim()) {
                        ("unused-for" | "until", text) => rule.unused_for = skep_units::duration::parse_positive(text)?,
                        ("type", "regular") => rule.kind = Some(CacheKind::Step),
                        ("type", "exec.cachemount") => rule.kind = Some(CacheKind::Mount),
                        ("type", "source.local" | "source.git.checkout" | "frontend" | "internal") => is_needed = false,
                        _ => return Err(unknown(&format!("the filter {filter}"))),
                    }
                }
            }
            _ => return Err(unknown(&format!("gc.policy.{key}"))),
        }
    }
    Ok(is_needed.then_some(rule))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    #[test]
    fn limits_of_dockers_file_become_rules() {
        let gc = |gc: Value| read(&json!({"gc": gc}));
        let rule = PruneRule { reserved: 20 << 30, ..PruneRule::default() };
        assert_eq!(gc(json!({"enabled": true, "defaultKeepStorage": "20GB"})), Ok(Some(vec![rule.clone()])));
        assert_eq!(gc(json!({"Enabled": true})), Ok(None), "the default");
        assert_eq!(gc(json!({"enabled": false, "defaultKeepStorage": "20GB"})), Ok(Some(Vec::new())));
        let policy = json!([
            {"keepStorage": "20GB", "filter": ["unused-for=48h"]},
            {"all": true, "keepStorage": "20GB"},
            {"filter": ["type=source.local"]},
        ]);
        let old = PruneRule { unused_for: Duration::from_secs(48 * 3_600), ..rule.clone() };
        assert_eq!(gc(json!({"policy": policy})), Ok(Some(vec![old, PruneRule { all: true, ..rule }])));
    }

    #[test]
    fn unknown_and_malformed_limits_are_rejected_by_name() {
        for (builder, text) in [
            (json!({"entitlements": {}}), "entitlements is not built yet"),
            (json!({"gc": {"speed": 1}}), "gc.speed is not built yet"),
            (json!({"gc": {"defaultKeepStorage": 5}}), "must be a size"),
            (json!({"gc": {"policy": [{"filter": ["colour=red"]}]}}), "the filter colour=red"),
            (json!({"gc": true}), "gc must be an object"),
        ] {
            let error = read(&builder).expect_err(text);
            assert!(error.contains(text), "{error}");
        }
    }
}
