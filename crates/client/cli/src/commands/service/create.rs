//! `service create`: converts flags to a spec, and resolves names of networks, secrets and configs as well as the image
//! digest.

use serde_json::{Value, json};

use super::spec::{CONTAINER, check_constraints, container, shared};
use super::{resolve, wait_unless_detached};
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::options::{environment, map, mount, port, put, refs};
use crate::output::{print, warn};

/// Parses all values of a flag.
pub(super) fn parse_each<T>(
    matches: &Matches,
    flag: &str,
    read: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<T>, Failure> {
    let name = if flag == "publish" { "-p, --publish".to_owned() } else { format!("--{flag}") };
    let one = |value: &String| read(value).map_err(|cause| Failure::invalid_flag(&name, value, &cause));
    matches.list(flag).iter().map(one).collect()
}

/// Returns the service mode, and checks that the other flags are valid for it.
fn mode(matches: &Matches) -> Result<Value, Failure> {
    let mode = matches.text("mode").unwrap_or("replicated").to_ascii_lowercase();
    let replicas = matches.uint("replicas");
    let only = |flag: &str, what: &str| Failure::new(format!("{flag} can only be used with {what} mode"));
    if mode != "replicated-job" && matches.given("max-concurrent") {
        return Err(only("max-concurrent", "replicated-job"));
    }
    if mode.starts_with("global") {
        if replicas.is_some() {
            return Err(only("replicas", "replicated or replicated-job"));
        }
        if matches.uint("replicas-max-per-node").is_some_and(|n| n > 0) {
            return Err(only("replicas-max-per-node", "replicated or replicated-job"));
        }
    }
    let roll = |f: &str| f.starts_with("update-") || f.starts_with("rollback-");
    if mode.ends_with("-job") && matches.all_given().any(roll) {
        return Err(Failure::new("update and rollback configuration is not supported for jobs"));
    }
    Ok(match mode.as_str() {
        "global" => json!({"Global": {}}),
        "global-job" => json!({"GlobalJob": {}}),
        "replicated" => match replicas {
            Some(n) => json!({"Replicated": {"Replicas": n}}),
            None => json!({"Replicated": {}}),
        },
        "replicated-job" => {
            let concurrent = matches.uint("max-concurrent").or(replicas).unwrap_or(1);
            json!({"ReplicatedJob": {"TotalCompletions": replicas.unwrap_or(1), "MaxConcurrent": concurrent}})
        }
        other => return Err(Failure::new(format!("Unknown mode: {other}, only replicated and global supported"))),
    })
}

/// Builds the spec from the command line. Networks, secrets and configs are still referred to by name.
pub(super) fn spec(matches: &Matches) -> Result<Value, Failure> {
    let mut spec = json!({
        "Name": matches.text_or_empty("name"), "Labels": map(matches.list("label")), "Mode": mode(matches)?,
        "TaskTemplate": {"ContainerSpec": {"Image": matches.arg(0), "Init": matches.on("init")}},
    });
    let mut list = |path: &[&str], values: Vec<Value>| {
        if !values.is_empty() {
            put(&mut spec, path, values);
        }
    };
    let texts = |flag: &str| matches.list(flag).iter().map(|v| Value::from(v.as_str())).collect::<Vec<_>>();
    list(&container("Args"), matches.args()[1..].iter().map(|v| Value::from(v.as_str())).collect());
    let env = environment(matches.list("env-file"), matches.list("env"))?;
    list(&container("Env"), env.into_iter().map(Value::from).collect());
    list(&container("Groups"), texts("group"));
    list(&container("CapabilityAdd"), capabilities(matches.list("cap-add")));
    list(&container("CapabilityDrop"), capabilities(matches.list("cap-drop")));
    list(&container("Hosts"), parse_each(matches, "host", refs::host)?.into_iter().map(Value::from).collect());
    list(&container("Mounts"), parse_each(matches, "mount", mount::parse)?);
    list(&container("Secrets"), parse_each(matches, "secret", |v| refs::file("Secret", v))?);
    list(&container("Configs"), parse_each(matches, "config", |v| refs::file("Config", v))?);
    list(&container("Ulimits"), parse_each(matches, "ulimit", refs::ulimit)?);
    let dns = |key: &'static str| [CONTAINER, &["DNSConfig", key]].concat();
    list(&dns("Nameservers"), texts("dns"));
    list(&dns("Search"), texts("dns-search"));
    list(&dns("Options"), texts("dns-option"));
    list(&["TaskTemplate", "Placement", "Constraints"], texts("constraint"));
    list(&["TaskTemplate", "Placement", "Preferences"], parse_each(matches, "placement-pref", refs::preference)?);
    list(
        &["TaskTemplate", "Resources", "Reservations", "GenericResources"],
        parse_each(matches, "generic-resource", refs::generic)?,
    );
    list(&["TaskTemplate", "Networks"], parse_each(matches, "network", refs::network)?);
    list(&["EndpointSpec", "Ports"], parse_each(matches, "publish", port::service)?.into_iter().flatten().collect());
    if matches.given("container-label") {
        put(&mut spec, &container("Labels"), map(matches.list("container-label")));
    }
    if matches.given("sysctl") {
        put(&mut spec, &container("Sysctls"), map(matches.list("sysctl")));
    }
    shared(&mut spec, matches)?;
    Ok(spec)
}

/// Returns the kernel's names of capabilities: `CAP_NET_ADMIN` for `net_admin`. `ALL` is unchanged.
pub(crate) fn capabilities(given: &[String]) -> Vec<Value> {
    let one = |c: &String| {
        let upper = c.trim().to_ascii_uppercase();
        if upper == "ALL" || upper.starts_with("CAP_") { upper } else { format!("CAP_{upper}") }
    };
    let mut all: Vec<String> = given.iter().map(one).collect();
    all.sort();
    all.dedup();
    all.into_iter().map(Value::from).collect()
}

pub(super) async fn create(app: &App, matches: &Matches) -> Result<u8, Failure> {
    check_constraints(&app.program, matches, "constraint")?;
    let mut spec = spec(matches)?;
    let client = app.client().await?;
    resolve::names(client, &mut spec).await?;
    let image = matches.arg(0).to_owned();
    let auth = crate::config::auth::header(&app.config, &image);
    let headers = [("X-Registry-Auth", auth.as_str())];
    let pin = if matches.on("no-resolve-image") { None } else { resolve::pin(client, &mut spec, &headers).await };
    let headers: &[(&str, &str)] = if matches.on("with-registry-auth") { &headers } else { &[] };
    let made = client.call_with("POST", "/services/create", headers, Some(&spec)).await?;
    if let Some(warning) = pin {
        warn(&warning);
    }
    for warning in made["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        warn(warning);
    }
    let id = made["ID"].as_str().unwrap_or_default();
    print(&format!("{id}\n"))?;
    wait_unless_detached(app, matches, id).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::{read, words};

    fn body(line: &str) -> Value {
        spec(&read(&format!("service create {line}"))).unwrap_or_else(|e| panic!("{line}: {}", e.message))
    }

    /// Returns the smallest spec for an image.
    fn plain(image: &str) -> Value {
        json!({
            "Name": "", "Labels": {}, "Mode": {"Replicated": {}},
            "TaskTemplate": {"ContainerSpec": {"Image": image, "Init": false}},
        })
    }

    #[test]
    fn service_create_flags_become_spec() {
        assert_eq!(body("nginx"), plain("nginx"));
        let mut ws = plain("ws:1.0");
        ws["Name"] = "ws".into();
        ws["Mode"] = json!({"Replicated": {"Replicas": 5}});
        ws["EndpointSpec"] =
            json!({"Ports": [{"Protocol": "tcp", "TargetPort": 8000, "PublishedPort": 80, "PublishMode": "ingress"}]});
        assert_eq!(body("--replicas 5 --name ws -p 80:8000 ws:1.0"), ws);
        let mysql = body(
            "--name mysql --env MYSQL_ROOT_PASSWORD=root --network demo \
             --mount type=volume,source=mysql-data,destination=/var/lib/mysql mysql:5.7",
        );
        assert_eq!(mysql["TaskTemplate"]["Networks"], json!([{"Target": "demo"}]));
        assert_eq!(
            mysql["TaskTemplate"]["ContainerSpec"],
            json!({"Image": "mysql:5.7", "Init": false, "Env": ["MYSQL_ROOT_PASSWORD=root"],
                "Mounts": [{"Type": "volume", "Source": "mysql-data", "Target": "/var/lib/mysql"}]})
        );
    }

    #[test]
    fn each_flag_sets_its_spec_field() {
        let c = |line: &str, path: &str| body(line).pointer(path).cloned().unwrap_or(Value::Null);
        let container = |line: &str, key: &str| c(line, &format!("/TaskTemplate/ContainerSpec/{key}"));
        assert_eq!(container("--cap-add net_admin --cap-drop ALL a", "CapabilityAdd"), json!(["CAP_NET_ADMIN"]));
        assert_eq!(container("--cap-drop ALL a", "CapabilityDrop"), json!(["ALL"]));
        assert_eq!(
            container("--dns 1.1.1.1 --dns-search x --dns-option y a", "DNSConfig"),
            json!({"Nameservers": ["1.1.1.1"], "Search": ["x"], "Options": ["y"]})
        );
        assert_eq!(container("--host a:10.0.0.1 a", "Hosts"), json!(["10.0.0.1 a"]));
        assert_eq!(container("--stop-grace-period 1m a", "StopGracePeriod"), json!(60_000_000_000_i64));
        assert_eq!(
            container("--health-cmd x --health-retries 2 a", "Healthcheck"),
            json!({"Test": ["CMD-SHELL", "x"], "Retries": 2})
        );
        assert_eq!(container("--no-healthcheck a", "Healthcheck"), json!({"Test": ["NONE"]}));
        assert_eq!(container("--sysctl a.b=1 a", "Sysctls"), json!({"a.b": "1"}));
        assert_eq!(container("--read-only -t -u me -w /x --hostname h a", "User"), "me");
        assert_eq!(container("a sh -c x", "Args"), json!(["sh", "-c", "x"]));
        assert_eq!(
            c("--constraint node.role==manager a", "/TaskTemplate/Placement/Constraints"),
            json!(["node.role==manager"])
        );
        assert_eq!(
            c("--limit-cpu .5 --limit-memory 64m a", "/TaskTemplate/Resources/Limits"),
            json!({"NanoCPUs": 500_000_000, "MemoryBytes": 67_108_864})
        );
        assert_eq!(
            c("--restart-condition none a", "/TaskTemplate/RestartPolicy"),
            json!({"Condition": "none", "Delay": 5_000_000_000_i64, "MaxAttempts": 0})
        );
        assert_eq!(
            c("--update-delay 10s a", "/UpdateConfig"),
            json!({"Parallelism": 1, "Delay": 10_000_000_000_i64, "FailureAction": "pause", "Monitor": 5_000_000_000_i64,
                "MaxFailureRatio": 0.0, "Order": "stop-first"})
        );
        assert_eq!(c("--mode global a", "/Mode"), json!({"Global": {}}));
        assert_eq!(
            c("--mode replicated-job --replicas 4 --max-concurrent 2 a", "/Mode"),
            json!({"ReplicatedJob": {"TotalCompletions": 4, "MaxConcurrent": 2}})
        );
        assert_eq!(c("--endpoint-mode dnsrr a", "/EndpointSpec"), json!({"Mode": "dnsrr"}));
        assert_eq!(
            c("--log-driver json-file --log-opt max-size=1m a", "/TaskTemplate/LogDriver"),
            json!({"Name": "json-file", "Options": {"max-size": "1m"}})
        );
        assert_eq!(c("-l a=b --label c a", "/Labels"), json!({"a": "b", "c": ""}));
        let line = ["service", "create", "--entrypoint", "sh -c 'a b'", "a"].map(str::to_owned);
        assert_eq!(
            spec(&words(&line)).unwrap().pointer("/TaskTemplate/ContainerSpec/Command"),
            Some(&json!(["sh", "-c", "a b"]))
        );
    }

    #[test]
    fn constraint_without_operator_is_explained() {
        let check = |program, constraint: &str| {
            let matches = read(&format!("service create --constraint {constraint} a"));
            check_constraints(program, &matches, "constraint").map_err(|e| e.message)
        };
        let message = check("skep", "node.role=worker").unwrap_err();
        assert!(message.ends_with("constraint expected one operator from ==, !=, such as node.role==worker"), "{message}");
        assert_eq!((check("skep", "node.role!=worker"), check("docker", "node.role=worker")), (Ok(()), Ok(())));
    }

    #[test]
    fn conflicting_flags_are_rejected() {
        let fails = |line: &str| spec(&read(&format!("service create {line}"))).unwrap_err().message;
        assert_eq!(fails("--mode global --replicas 2 a"), "replicas can only be used with replicated or replicated-job mode");
        assert_eq!(fails("--max-concurrent 2 a"), "max-concurrent can only be used with replicated-job mode");
        assert_eq!(
            fails("--mode replicated-job --update-delay 1s a"),
            "update and rollback configuration is not supported for jobs"
        );
        assert_eq!(fails("--no-healthcheck --health-cmd x a"), "--no-healthcheck conflicts with --health-* options");
        assert_eq!(
            fails("-p 1.2.3.4:80:80 a"),
            "invalid argument \"1.2.3.4:80:80\" for \"-p, --publish\" flag: hostip is not supported"
        );
        assert!(fails("--mode x a").starts_with("Unknown mode: x"));
    }
}
