//! Converts the settings for Docker: the image, and the options that Mesos passes to `docker run`.

use serde_json::json;

use super::input::Field;
use super::service::{Service, push};

pub(super) fn convert(service: &mut Service, docker: &Field<'_>) {
    service.image(&docker.get("image"), &docker.get("forcePullImage"));
    service.keys["privileged"] = json!(docker.get("privileged").flag());
    for item in docker.get("parameters").items() {
        let option = item.get("key").text().unwrap_or_default();
        if parameter(service, &option, &item.get("value")).is_none() {
            item.lose(&format!("add the key of Compose for the option --{option}"));
        }
    }
}

/// Converts an option of `docker run`. Returns `None` if it has no known key.
fn parameter(service: &mut Service, option: &str, field: &Field<'_>) -> Option<()> {
    let keys = &mut service.keys;
    let same = option.replace('-', "_");
    let value = field.scalar().unwrap_or_default();
    match (option, value.split_once('=')) {
        ("hostname" | "ipc" | "pid" | "pids-limit" | "runtime" | "shm-size" | "stop-signal" | "user", _) => {
            keys[same] = json!(value)
        }
        ("init" | "privileged" | "read-only" | "tty", _) => keys[same] = json!(field.flag().unwrap_or(true)),
        ("cap-add" | "cap-drop" | "dns" | "dns-opt" | "dns-search" | "group-add" | "tmpfs", _) => {
            push(&mut keys[same], json!(value))
        }
        ("add-host", _) => push(&mut keys["extra_hosts"], json!(value)),
        ("device", _) => push(&mut keys["devices"], json!(value)),
        ("workdir", _) => keys["working_dir"] = json!(value),
        ("log-driver", _) => keys["logging"]["driver"] = json!(value),
        ("log-opt", Some((name, value))) => keys["logging"]["options"][name] = json!(value),
        ("env", Some((name, value))) => keys["environment"][name] = json!(value),
        ("label", Some((name, value))) => keys["labels"][name] = json!(value),
        ("sysctl", Some((name, value))) => keys["sysctls"][name] = json!(value),
        ("ulimit", Some((name, limits))) => {
            let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
            keys["ulimits"][name] = json!({"soft": soft.parse::<i64>().ok()?, "hard": hard.parse::<i64>().ok()?});
        }
        _ => return None,
    }
    Some(())
}
