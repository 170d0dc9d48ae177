//! Flags that `service create` and `service update` share, applied to a service spec. Pure.

use serde_json::{Value, json};

use super::{autoscale, schedule, settings};
use crate::app::Failure;
use crate::grammar::Matches;
use crate::options::{put, refs, words};

/// Path of the container spec within the service spec.
pub(super) const CONTAINER: &[&str] = &["TaskTemplate", "ContainerSpec"];

/// Returns the path of a field in the container spec.
pub(super) fn container(path: &'static str) -> Vec<&'static str> {
    [CONTAINER, &[path]].concat()
}

/// Sets a field if the flag was given.
fn write(spec: &mut Value, path: &[&str], value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        put(spec, path, value);
    }
}

/// Applies the shared flags. Fields whose flags were not given are unchanged.
pub(super) fn shared(spec: &mut Value, matches: &Matches) -> Result<(), Failure> {
    const T: &str = "TaskTemplate";
    for (flag, path) in [
        ("hostname", "Hostname"),
        ("user", "User"),
        ("workdir", "Dir"),
        ("stop-signal", "StopSignal"),
        ("isolation", "Isolation"),
    ] {
        write(spec, &container(path), matches.text(flag));
    }
    for (flag, path) in [("tty", "TTY"), ("read-only", "ReadOnly"), ("init", "Init")] {
        write(spec, &container(path), matches.switch(flag));
    }
    if let Some(line) = matches.text("entrypoint") {
        put(spec, &container("Command"), words::split(line).map_err(Failure::new)?);
    }
    write(spec, &container("StopGracePeriod"), matches.duration("stop-grace-period"));
    write(spec, &container("OomScoreAdj"), matches.int("oom-score-adj"));
    if let Some(text) = matches.text("credential-spec") {
        put(spec, &[CONTAINER, &["Privileges", "CredentialSpec"]].concat(), refs::credential_spec(text).map_err(Failure::new)?);
    }
    for (flag, path, value) in [
        ("limit-cpu", ["Limits", "NanoCPUs"], matches.nano_cpus("limit-cpu")),
        ("limit-memory", ["Limits", "MemoryBytes"], matches.bytes("limit-memory")),
        ("limit-pids", ["Limits", "Pids"], matches.int("limit-pids")),
        ("reserve-cpu", ["Reservations", "NanoCPUs"], matches.nano_cpus("reserve-cpu")),
        ("reserve-memory", ["Reservations", "MemoryBytes"], matches.bytes("reserve-memory")),
    ] {
        if matches.given(flag) {
            write(spec, &[T, "Resources", path[0], path[1]], value);
        }
    }
    write(spec, &[T, "Resources", "SwapBytes"], matches.bytes("memory-swap"));
    write(spec, &[T, "Resources", "MemorySwappiness"], matches.int("memory-swappiness"));
    restart(spec, matches)?;
    write(spec, &[T, "Placement", "MaxReplicas"], matches.uint("replicas-max-per-node"));
    for (prefix, key) in [("update", "UpdateConfig"), ("rollback", "RollbackConfig")] {
        roll_out(spec, matches, prefix, key)?;
    }
    if let Some(mode) = matches.text("endpoint-mode") {
        if !matches!(mode, "vip" | "dnsrr") {
            return Err(Failure::new(format!("invalid endpoint mode: {mode}: expected vip or dnsrr")));
        }
        put(spec, &["EndpointSpec", "Mode"], mode);
    }
    if matches.given("log-driver") || matches.given("log-opt") {
        let mut driver = json!({"Name": matches.text_or_empty("log-driver")});
        if matches.given("log-opt") {
            driver["Options"] = crate::options::map(matches.list("log-opt"));
        }
        put(spec, &[T, "LogDriver"], driver);
    }
    settings::apply(spec, matches)?;
    schedule::apply(spec, matches);
    autoscale::apply(spec, matches)?;
    health(spec, matches)
}

/// Checks the placement constraints in a flag. `docker` leaves this to the daemon, whose error does not show the value.
pub(super) fn check_constraints(program: &str, matches: &Matches, flag: &str) -> Result<(), Failure> {
    let is_valid = |constraint: &&String| constraint.contains("==") || constraint.contains("!=");
    let Some(invalid) = matches.list(flag).iter().find(|c| !is_valid(c)) else { return Ok(()) };
    if program == "docker" {
        return Ok(());
    }
    let example = if invalid.contains('=') { invalid.replacen('=', "==", 1) } else { "node.role==worker".to_owned() };
    let cause = format!("constraint expected one operator from ==, !=, such as {example}");
    Err(Failure::invalid_flag(&format!("--{flag}"), invalid, &cause))
}

fn one_of(matches: &Matches, flag: &str, known: &[&str]) -> Result<(), Failure> {
    match matches.text(flag) {
        Some(v) if !known.contains(&v) => {
            Err(Failure::new(format!("invalid argument {v:?} for --{flag}: expected one of {}", known.join(", "))))
        }
        _ => Ok(()),
    }
}

fn restart(spec: &mut Value, matches: &Matches) -> Result<(), Failure> {
    if !["restart-condition", "restart-delay", "restart-max-attempts", "restart-window"].iter().any(|f| matches.given(f)) {
        return Ok(());
    }
    one_of(matches, "restart-condition", &["none", "on-failure", "any"])?;
    let at = |key: &'static str| ["TaskTemplate", "RestartPolicy", key];
    // The daemon has no default values for parts of a policy, so a new policy must be complete.
    if !spec["TaskTemplate"]["RestartPolicy"].is_object() {
        put(
            spec,
            &["TaskTemplate", "RestartPolicy"],
            json!({"Condition": "any", "Delay": 5_000_000_000_i64, "MaxAttempts": 0}),
        );
    }
    write(spec, &at("Condition"), matches.text("restart-condition"));
    write(spec, &at("Delay"), matches.duration("restart-delay"));
    write(spec, &at("MaxAttempts"), matches.uint("restart-max-attempts"));
    write(spec, &at("Window"), matches.duration("restart-window"));
    Ok(())
}

fn roll_out(spec: &mut Value, matches: &Matches, prefix: &str, key: &str) -> Result<(), Failure> {
    let flag = |name: &str| format!("{prefix}-{name}");
    let all = ["parallelism", "delay", "monitor", "failure-action", "max-failure-ratio", "order"];
    if !all.iter().any(|n| matches.given(&flag(n))) {
        return Ok(());
    }
    let actions: &[&str] = if prefix == "update" { &["pause", "continue", "rollback"] } else { &["pause", "continue"] };
    one_of(matches, &flag("failure-action"), actions)?;
    one_of(matches, &flag("order"), &["start-first", "stop-first"])?;
    if let Some(ratio) = matches.float(&flag("max-failure-ratio")).filter(|r| !(0.0..=1.0).contains(r)) {
        return Err(Failure::new(format!("invalid argument \"{ratio}\" for --{}: expected 0 to 1", flag("max-failure-ratio"))));
    }
    if !spec[key].is_object() {
        spec[key] = json!({
            "Parallelism": 1, "Delay": 0, "FailureAction": "pause", "Monitor": 5_000_000_000_i64, "MaxFailureRatio": 0.0,
            "Order": "stop-first",
        });
    }
    write(spec, &[key, "Parallelism"], matches.uint(&flag("parallelism")));
    write(spec, &[key, "Delay"], matches.duration(&flag("delay")));
    write(spec, &[key, "Monitor"], matches.duration(&flag("monitor")));
    write(spec, &[key, "FailureAction"], matches.text(&flag("failure-action")));
    write(spec, &[key, "MaxFailureRatio"], matches.float(&flag("max-failure-ratio")));
    write(spec, &[key, "Order"], matches.text(&flag("order")));
    Ok(())
}

/// Converts the `--health-*` flags to the API's `Healthcheck`. Returns `None` if none of them was given. Containers
/// have the same flags.
pub(crate) fn healthcheck(matches: &Matches) -> Result<Option<Value>, Failure> {
    let flags =
        ["health-cmd", "health-interval", "health-timeout", "health-retries", "health-start-period", "health-start-interval"];
    let given = flags.iter().any(|f| matches.given(f));
    if matches.on("no-healthcheck") {
        if given {
            return Err(Failure::new("--no-healthcheck conflicts with --health-* options"));
        }
        return Ok(Some(json!({"Test": ["NONE"]})));
    }
    if !given {
        return Ok(None);
    }
    let mut check = json!({});
    if let Some(command) = matches.text("health-cmd").filter(|c| !c.is_empty()) {
        check["Test"] = json!(["CMD-SHELL", command]);
    }
    for (flag, key) in [
        ("health-interval", "Interval"),
        ("health-timeout", "Timeout"),
        ("health-start-period", "StartPeriod"),
        ("health-start-interval", "StartInterval"),
    ] {
        if let Some(span) = matches.duration(flag) {
            if span < 0 {
                return Err(Failure::new(format!("--{flag} cannot be negative")));
            }
            check[key] = span.into();
        }
    }
    if let Some(n) = matches.int("health-retries") {
        if n < 0 {
            return Err(Failure::new("--health-retries cannot be negative"));
        }
        check["Retries"] = n.into();
    }
    Ok(Some(check))
}

fn health(spec: &mut Value, matches: &Matches) -> Result<(), Failure> {
    let Some(mut check) = healthcheck(matches)? else { return Ok(()) };
    // Keep the existing values of fields that were not given, unless health checks are or were disabled.
    let path = container("Healthcheck");
    let old = spec.pointer("/TaskTemplate/ContainerSpec/Healthcheck").cloned().unwrap_or(Value::Null);
    if let (Some(new), Some(old)) = (check.as_object_mut(), old.as_object())
        && !matches.on("no-healthcheck")
        && old.get("Test") != Some(&json!(["NONE"]))
    {
        for (key, value) in old {
            new.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
    put(spec, &path, check);
    Ok(())
}
