//! A service of the result, and the settings that applications, pods and jobs write in the same way.

use serde_json::{Value, json};

use super::input::Field;
use super::tree::valid_name;

/// A service that is being converted.
pub(super) struct Service {
    /// Its key in the file.
    pub(super) name: String,
    /// Start of the names of its volumes: that of the stack, if it has one.
    pub(super) prefix: String,
    /// Its definition. Null values are left out later.
    pub(super) keys: Value,
    /// Volumes and secrets that it needs: section, key and definition.
    pub(super) objects: Vec<(&'static str, String, Value)>,
    /// A task must stop before its replacement can start.
    pub(super) is_exclusive: bool,
}

/// Appends an item to a list, which is created if necessary.
pub(super) fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        other => *other = json!([item]),
    }
}

/// Returns the names of the variables in a shell command.
pub(super) fn variables(command: &str) -> impl Iterator<Item = &str> {
    let is_end = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    command.split('$').skip(1).filter_map(move |rest| rest.trim_start_matches('{').split(is_end).next())
}

/// Reports host names that only DC/OS and Mesos-DNS resolve.
fn report_names(field: &Field<'_>) {
    let text = field.value.to_string();
    if [".marathon.mesos", "leader.mesos", "master.mesos", ".thisdcos.directory"].iter().any(|name| text.contains(name)) {
        field.differs("host names of Mesos do not resolve: use the name of the service and the port of its containers");
    }
}

impl Service {
    pub(super) fn new(name: &str, prefix: &str) -> Self {
        Self { name: name.to_owned(), prefix: prefix.to_owned(), keys: json!({}), objects: Vec::new(), is_exclusive: false }
    }

    pub(super) fn replicas(&self) -> u64 {
        self.keys["deploy"]["replicas"].as_u64().unwrap_or(1)
    }

    pub(super) fn label(&mut self, name: &str, value: &str) {
        self.keys["deploy"]["labels"][name] = json!(value);
    }

    pub(super) fn labels(&mut self, labels: &Field<'_>) {
        for (name, field) in labels.entries() {
            if name.starts_with("HAPROXY_") {
                // A host name alone could publish a service that was internal, or that had a password.
                field.lose("marathon-lb does not read a swarm: see the label skep.host");
            } else if let Some(value) = field.scalar() {
                self.label(name, &value);
            }
        }
    }

    /// Sets the image, after the command. Without one, Mesos runs a program of the host.
    pub(super) fn image(&mut self, image: &Field<'_>, pulls: &Field<'_>) {
        if let Some(name) = image.text() {
            if name.contains(['$', '{', '<', ' ']) {
                image.error(&format!("invalid image {name:?}: fill in the placeholders of a template first"));
            }
            self.keys["image"] = json!(name);
            self.keys["pull_policy"] = json!(if pulls.flag() == Some(true) { "always" } else { "missing" });
        } else if self.keys.get("command").or(self.keys.get("entrypoint")).is_some() {
            self.keys["image"] = json!("host:");
            image.differs(
                "missing, so the command runs on the node's files, without a sandbox directory: allow it in host-programs",
            );
        } else {
            image.error("missing, and there is no command either");
        }
    }

    /// Sets a command for the shell, after the variables. As in Mesos, it replaces the entrypoint of the image.
    pub(super) fn shell(&mut self, command: &Field<'_>) {
        let Some(text) = command.text() else { return };
        self.report_references(command, &text);
        self.keys["entrypoint"] = json!(["/bin/sh", "-c"]);
        self.keys["command"] = json!([text]);
    }

    /// Reports the variables and host names of Mesos in a shell command.
    pub(super) fn report_references(&self, field: &Field<'_>, command: &str) {
        report_names(field);
        for name in variables(command).filter(|name| self.keys["environment"].get(name).is_none()) {
            if name == "HOST"
                || ["CHRONOS_", "ENDPOINT_", "EP_", "LIBPROCESS_", "MARATHON_", "MESOS_", "PORT"]
                    .iter()
                    .any(|start| name.starts_with(start))
            {
                field.differs(&format!("the variable {name} is not set: add it to environment"));
            }
        }
    }

    /// Sets the arguments for the entrypoint.
    pub(super) fn arguments(&mut self, arguments: &Field<'_>) {
        if !arguments.is_set() {
            return;
        }
        if self.keys.get("command").is_some() {
            return arguments.lose("the command for the shell takes precedence");
        }
        self.report_references(arguments, &arguments.value.to_string());
        self.keys["command"] = json!(arguments.texts());
    }

    pub(super) fn variable(&mut self, name: &str, value: &Field<'_>) {
        report_names(value);
        self.keys["environment"][name] = json!(value.scalar().unwrap_or_default());
    }

    /// Sets variables. `secrets` has the definitions of the secrets that they can name.
    pub(super) fn environment(&mut self, variables: &Field<'_>, secrets: &Field<'_>) {
        for (name, value) in variables.entries() {
            if !value.value.is_object() {
                self.variable(name, &value);
            } else if value.is_set() {
                self.secret(&value.get("secret"), secrets, name);
                value.differs(&format!("the secret is not in this variable: read the file /run/secrets/{name}"));
            }
        }
    }

    /// Mounts a secret.
    pub(super) fn secret(&mut self, reference: &Field<'_>, secrets: &Field<'_>, target: &str) {
        let source = secrets.get(&reference.text().unwrap_or_default()).get("source");
        let Some(name) = source.text().map(|path| valid_name(&path)) else {
            return reference.error("must name an entry of secrets that has a source");
        };
        source.differs(&format!("its content is not copied: skep secret create {name} FILE"));
        push(&mut self.keys["secrets"], json!({"source": name, "target": target}));
        self.objects.push(("secrets", name, json!({"external": true})));
    }

    /// Sets reservations and limits. Without `limits`, Mesos limits the memory, and lets tasks use idle processors.
    pub(super) fn resources<'a>(&mut self, requests: &Field<'a>, limits: &Field<'a>) {
        let amount = |field: Field<'_>| if field.word() == "UNLIMITED" { None } else { field.number().filter(|n| *n > 0.0) };
        // Mesos calculates with three decimal places.
        let cpus = |field| amount(field).map(|cpus| (cpus * 1000.0).round() / 1000.0);
        let memory = |field| amount(field).map(|megabytes| format!("{}m", megabytes.ceil()));
        if let Some(cpus) = cpus(requests.get("cpus")) {
            self.keys["deploy"]["resources"]["reservations"]["cpus"] = json!(cpus);
        }
        self.keys["cpus"] = json!(cpus(limits.get("cpus")));
        self.keys["mem_reservation"] = json!(memory(requests.get("mem")));
        self.keys["mem_limit"] = json!(memory(limits.get("mem").or(requests.get("mem"))));
        if let Some(count @ 1..) = requests.get("gpus").count() {
            self.keys["gpus"] = json!([{"count": count}]);
        }
    }

    pub(super) fn restart_delay(&mut self, seconds: &Field<'_>) {
        self.keys["deploy"]["restart_policy"] = json!({"condition": "any", "delay": seconds.seconds()});
    }
}
