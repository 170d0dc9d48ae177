//! Converts volumes: paths of the host, persistent and external volumes, and secrets as files.

use serde_json::{Value, json};
use skep_options::VOLUME_WAIT;

use super::input::Field;
use super::service::{Service, push};
use super::tree::valid_name;

/// Directory in which Mesos mounts relative paths.
const SANDBOX: &str = "/mnt/mesos/sandbox";

pub(super) fn of_app(service: &mut Service, list: &Field<'_>, secrets: &Field<'_>) {
    let items = list.items();
    // A persistent volume has a relative path. A second entry with this `hostPath` mounts it at an absolute one.
    let mounts =
        |item: &Field<'_>, volume: &Field<'_>| is_persistent(volume) && item.value["hostPath"] == volume.value["containerPath"];
    let owner = service.name.clone();
    for item in &items {
        let is_read_only =
            item.get("mode").parsed("RO or RW", |text| ["RW", "RO"].iter().position(|mode| mode.eq_ignore_ascii_case(text)))
                == Some(1);
        if items.iter().any(|other| mounts(other, item)) {
            continue;
        }
        let target = target(&item.get("containerPath"));
        if item.get("secret").is_set() {
            service.secret(&item.get("secret"), secrets, &target);
            continue;
        }
        let volume = items.iter().find(|other| mounts(item, other)).unwrap_or(item);
        let source = if is_persistent(volume) {
            item.get("hostPath").skip();
            Some(per_task(service, &owner, &volume.get("containerPath"), volume))
        } else if item.get("external").is_set() {
            external(service, &item.get("external"))
        } else {
            host_path(service, &item.get("hostPath"), is_read_only)
        };
        mount(service, source, &target, is_read_only);
    }
}

/// Converts the mounts of a container in the pod whose main service is `owner`.
pub(super) fn of_container(service: &mut Service, list: &Field<'_>, pod: &Field<'_>, owner: &str) {
    let volumes = pod.get("volumes").items();
    for item in list.items() {
        let name = item.get("name").text();
        let Some(volume) = volumes.iter().find(|volume| volume.get("name").text() == name) else {
            item.get("name").error("must name one of the pod's volumes");
            continue;
        };
        let target = target(&item.get("mountPath"));
        let is_read_only = item.get("readOnly").flag() == Some(true);
        if volume.get("secret").is_set() {
            service.secret(&volume.get("secret"), &pod.get("secrets"), &target);
            continue;
        }
        let source = match volume.get("host") {
            path if path.is_set() => host_path(service, &path, is_read_only),
            _ => {
                // Ephemeral files are no reason to wait for a failed node.
                if !volumes.iter().any(is_persistent) {
                    service.label(VOLUME_WAIT, "0");
                }
                Some(per_task(service, owner, &volume.get("name"), volume))
            }
        };
        mount(service, source, &target, is_read_only);
    }
}

fn is_persistent(volume: &Field<'_>) -> bool {
    volume.value["persistent"].is_object()
}

fn target(field: &Field<'_>) -> String {
    let path = field.text().unwrap_or_default();
    if path.starts_with('/') {
        return path;
    }
    if path.is_empty() {
        field.error("missing");
    }
    field.differs(&format!("mounted at {SANDBOX}/{path}: set working_dir to {SANDBOX} if the program uses the relative path"));
    format!("{SANDBOX}/{path}")
}

fn mount(service: &mut Service, source: Option<String>, target: &str, is_read_only: bool) {
    let Some(source) = source else { return };
    let mut mount = json!({"type": "volume", "source": source, "target": target, "read_only": is_read_only});
    if source.starts_with('/') {
        mount["type"] = json!("bind");
        mount["bind"] = json!({"create_host_path": true});
    }
    push(&mut service.keys["volumes"], mount);
}

fn host_path(service: &Service, field: &Field<'_>, is_read_only: bool) -> Option<String> {
    let path = field.text().filter(|path| path.starts_with('/'));
    if path.is_none() {
        field.lose("there is no sandbox, so the mount is missing: add a volume, a config or an absolute path");
    } else if !is_read_only && service.replicas() > 1 {
        field.differs("skep up keeps all tasks that write to a directory on one node: use a volume to spread them");
    }
    path
}

fn define(service: &mut Service, key: String, definition: Value) -> String {
    service.is_exclusive = true;
    service.objects.push(("volumes", key.clone(), definition));
    key
}

/// Defines a volume of which each slot has its own. Returns its key.
fn per_task(service: &mut Service, owner: &str, name: &Field<'_>, volume: &Field<'_>) -> String {
    match volume.get("persistent") {
        settings if settings.value.is_object() => {
            settings.skip();
            settings.differs("the volume starts empty, on any disk and without a limit of its size: copy its files");
        }
        _ => volume.differs("the files stay when the pod restarts on the same node"),
    }
    let key = valid_name(&format!("{owner}-{}", name.text().unwrap_or_default()));
    let definition = json!({"name": format!("{}{key}-{{{{.Task.Slot}}}}", service.prefix)});
    define(service, key, definition)
}

fn external(service: &mut Service, external: &Field<'_>) -> Option<String> {
    let options = external.get("options");
    let (Some(name), Some(driver)) = (external.get("name").text(), options.get("dvdi/driver").text()) else {
        external.lose("only volumes with a name and a dvdi/driver can be mounted, so this one is missing");
        return None;
    };
    external.get("provider").skip();
    external.differs(&format!("the nodes need the volume plugin {driver}"));
    let mut definition = json!({"name": name, "driver": driver});
    for (key, value) in options.entries() {
        if let Some(option) = key.strip_prefix("dvdi/").filter(|option| *option != "driver") {
            definition["driver_opts"][option] = json!(value.scalar());
        }
    }
    Some(define(service, valid_name(&name), definition))
}
