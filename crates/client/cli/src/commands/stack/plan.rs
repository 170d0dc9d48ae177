//! Steps of a deploy: compares a stack with the state of the swarm. Pure; [`super::deploy`] performs the steps, `stack
//! diff` shows them.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use skep_compose::{Object, Stack, file_labels};
use skep_types::NetworkId;
use skep_types::stack::{DIGEST_LABEL as DIGEST, KEY_LABEL as KEY};

use super::compare::{SpecDifference, changes};
use super::scale;

/// Label of all objects that belong to a stack.
pub const NAMESPACE: &str = "com.docker.stack.namespace";
/// Label of a service with the image as written in the Compose file.
pub const IMAGE: &str = "com.docker.stack.image";
/// Label of the objects of a preview with the time at which the managers remove them.
pub const EXPIRES: &str = skep_options::EXPIRES;

/// Type of an object with content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContentKind {
    /// Secrets.
    Secret,
    /// Configs.
    Config,
}

impl ContentKind {
    /// Returns `secret` or `config`, as used in messages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    /// Returns the API path: `/secrets` or `/configs`.
    #[must_use]
    pub fn path(self) -> &'static str {
        match self {
            Self::Secret => "/secrets",
            Self::Config => "/configs",
        }
    }

    /// Returns the labels of a service that name an object of this type, each with that name.
    fn in_labels(self, spec: &Value) -> Vec<(&'static str, &str)> {
        let labels = file_labels().into_iter().filter(|(_, section)| self.path().ends_with(section));
        labels.filter_map(|(label, _)| Some((label, spec["Labels"][label].as_str()?.trim()))).collect()
    }

    fn fields(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Secret => ("Secrets", "SecretName", "SecretID"),
            Self::Config => ("Configs", "ConfigName", "ConfigID"),
        }
    }
}

/// Current state of the swarm, as returned by the API.
#[derive(Debug, Default, Clone)]
pub struct Current {
    /// Services of the stack.
    pub services: Vec<Value>,
    /// All networks.
    pub networks: Vec<Value>,
    /// All secrets.
    pub secrets: Vec<Value>,
    /// All configs.
    pub configs: Vec<Value>,
}

/// Step for a secret or config.
#[derive(Debug, Clone, PartialEq)]
pub enum ObjectStep {
    /// The object exists and is up to date.
    Keep {
        /// Name of the version.
        name: String,
        /// ID of the version.
        id: String,
    },
    /// The object must be created.
    Create {
        /// Name of the new object.
        name: String,
        /// True if an older version with other content exists.
        version: bool,
        /// Request body.
        body: Value,
    },
    /// The object exists, but either its labels differ or its content is unknown because another client created it. An
    /// attempt to update it shows whether the content is the same.
    Update {
        /// Name of the object.
        name: String,
        /// ID of the object.
        id: String,
        /// Version of the object to update.
        index: u64,
        /// Request body.
        body: Value,
        /// Object to create if the daemon rejects the update because the content differs.
        otherwise: Option<(String, Value)>,
    },
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the request that creates a secret or config under this name.
pub(crate) fn object_body(object: &Object, name: &str) -> Value {
    let mut body = object.create_body(name);
    body["Labels"][KEY] = json!(object.key);
    if let Some(data) = &object.data {
        body["Labels"][DIGEST] = json!(data.digest);
    }
    body
}

/// Returns the step for a secret or config.
#[must_use]
pub fn object_step(kind: ContentKind, object: &Object, stack: &str, existing: &[Value]) -> ObjectStep {
    let body = |name: &str| object_body(object, name);
    let spec = |one: &Value| one["Spec"].clone();
    let has_content = |one: &Value| -> Option<bool> {
        let spec = &one["Spec"];
        match (kind, &object.data) {
            (_, None) => Some(true),
            // The API returns the content of configs, but not of secrets.
            (ContentKind::Config, Some(data)) => Some(STANDARD.decode(text(&spec["Data"])).is_ok_and(|d| d == data.bytes)),
            (ContentKind::Secret, Some(data)) => spec["Labels"][DIGEST].as_str().map(|d| d == data.digest),
        }
    };
    let reuse = |one: &Value| {
        let (name, id) = (text(&one["Spec"]["Name"]).to_owned(), text(&one["ID"]).to_owned());
        let body = body(&name);
        if spec(one)["Labels"] == body["Labels"] {
            return ObjectStep::Keep { name, id };
        }
        ObjectStep::Update { name, id, index: one["Version"]["Index"].as_u64().unwrap_or(0), body, otherwise: None }
    };
    let belongs = |one: &&Value| {
        let labels = &one["Spec"]["Labels"];
        text(&one["Spec"]["Name"]) == object.name || labels[NAMESPACE] == stack && labels[KEY] == object.key.as_str()
    };
    let candidates: Vec<&Value> = existing.iter().filter(belongs).collect();
    if let Some(same) = candidates.iter().find(|one| has_content(one) == Some(true)) {
        return reuse(same);
    }
    let version = object.version();
    match candidates.iter().find(|one| text(&one["Spec"]["Name"]) == object.name) {
        None => ObjectStep::Create { name: object.name.clone(), version: !candidates.is_empty(), body: body(&object.name) },
        Some(base) if has_content(base).is_none() => ObjectStep::Update {
            name: object.name.clone(),
            id: text(&base["ID"]).to_owned(),
            index: base["Version"]["Index"].as_u64().unwrap_or(0),
            body: body(&object.name),
            otherwise: Some((version.clone(), body(&version))),
        },
        Some(_) => ObjectStep::Create { name: version.clone(), version: true, body: body(&version) },
    }
}

/// Names and IDs of the deployed secrets and configs, keyed by their names in the stack.
#[derive(Debug, Default, Clone)]
pub struct DeployedObjects(BTreeMap<(bool, String), (String, String)>);

impl DeployedObjects {
    /// Adds an object.
    pub fn put(&mut self, kind: ContentKind, reference: &str, name: &str, id: &str) {
        self.0.insert((kind == ContentKind::Secret, reference.to_owned()), (name.to_owned(), id.to_owned()));
    }

    fn get(&self, kind: ContentKind, reference: &str) -> Option<&(String, String)> {
        self.0.get(&(kind == ContentKind::Secret, reference.to_owned()))
    }
}

/// Replaces the names of networks, secrets and configs in a service's request body by their current names and IDs, also in its labels.
///
/// # Errors
/// Returns Docker's error text if an external secret or config does not exist.
pub fn resolved(
    body: &Value,
    networks: &BTreeMap<String, String>,
    found: &DeployedObjects,
    current: &Current,
) -> Result<Value, String> {
    let (written, mut body) = (body, body.clone());
    for network in body["TaskTemplate"]["Networks"].as_array_mut().into_iter().flatten() {
        if let Some(id) = networks.get(text(&network["Target"])) {
            network["Target"] = json!(id);
        }
    }
    for kind in [ContentKind::Secret, ContentKind::Config] {
        let (list, name_field, id_field) = kind.fields();
        let all = if kind == ContentKind::Secret { &current.secrets } else { &current.configs };
        for (label, name) in kind.in_labels(written) {
            if let Some((version, _)) = found.get(kind, name) {
                body["Labels"][label] = json!(version);
            }
        }
        let container = &mut body["TaskTemplate"]["ContainerSpec"];
        for reference in container[list].as_array_mut().into_iter().flatten() {
            let stack_name = text(&reference[name_field]).to_owned();
            let (name, id) = match found.get(kind, &stack_name) {
                Some(found) => found.clone(),
                None => {
                    let there = all.iter().find(|o| text(&o["Spec"]["Name"]) == stack_name);
                    let id = there.map(|o| text(&o["ID"]).to_owned());
                    (stack_name.clone(), id.ok_or_else(|| format!("{} not found: {stack_name}", kind.name()))?)
                }
            };
            reference[name_field] = json!(name);
            reference[id_field] = json!(id);
        }
        // The mutable index access above has inserted null for a missing list.
        if container[list].is_null()
            && let Some(map) = container.as_object_mut()
        {
            map.remove(list);
        }
    }
    Ok(body)
}

/// Checks that every secret and config that services refer to exists or will be created, so that an impossible deploy
/// changes nothing.
///
/// # Errors
/// Returns Docker's error text with the service and its position in the file.
pub fn references(stack: &Stack, current: &Current) -> Result<(), String> {
    for service in &stack.services {
        for kind in [ContentKind::Secret, ContentKind::Config] {
            let (list, name_field, _) = kind.fields();
            let (own, there) = match kind {
                ContentKind::Secret => (&stack.secrets, &current.secrets),
                ContentKind::Config => (&stack.configs, &current.configs),
            };
            let named = service.body["TaskTemplate"]["ContainerSpec"][list].as_array();
            for reference in named.into_iter().flatten().map(|r| text(&r[name_field])) {
                if !own.iter().any(|o| o.name == reference) && !there.iter().any(|o| text(&o["Spec"]["Name"]) == reference) {
                    let word = kind.name();
                    return Err(format!("{}: service {}: {word} not found: {reference}", service.position, service.key));
                }
            }
        }
    }
    Ok(())
}

/// Returns the existing service with this name.
#[must_use]
pub fn service<'a>(current: &'a Current, name: &str) -> Option<&'a Value> {
    current.services.iter().find(|s| text(&s["Spec"]["Name"]) == name)
}

/// Returns the changes that an update makes, and the request body with the values that are kept from the existing
/// service.
#[must_use]
pub fn update(existing: &Value, desired: &Value) -> (Vec<SpecDifference>, Value) {
    let mut body = desired.clone();
    let force = &existing["Spec"]["TaskTemplate"]["ForceUpdate"];
    if force.as_u64().is_some_and(|n| n > 0) {
        body["TaskTemplate"]["ForceUpdate"] = force.clone();
    }
    // The managers keep these settings and the addresses of ports for clients that omit them.
    let settings = "/TaskTemplate/ContainerSpec/HostConfig";
    let mut ports = existing["Spec"]["EndpointSpec"]["Ports"].as_array().into_iter().flatten();
    let has_settings = existing["Spec"].pointer(settings).is_some() || ports.any(|port| port["HostIP"].is_string());
    if has_settings && body.pointer(settings).is_none() {
        body["TaskTemplate"]["ContainerSpec"]["HostConfig"] = json!({});
    }
    if let Some(replicas) = scale::number_by_load(existing, &body).or_else(|| scale::number_by_group(existing, &body)) {
        body["Mode"] = json!({"Replicated": {"Replicas": replicas}});
    }
    (changes(&with_predefined_names(existing["Spec"].clone()), &with_predefined_names(body.clone())), body)
}

/// Names the networks `host` and `bridge` in a spec. Managers store them under fixed IDs, which no list of networks contains.
fn with_predefined_names(mut spec: Value) -> Value {
    for network in spec.pointer_mut("/TaskTemplate/Networks").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(name) = text(&network["Target"]).parse().ok().and_then(NetworkId::predefined_name) {
            network["Target"] = json!(name);
        }
    }
    spec
}

/// Returns name and ID of services that belong to the stack but are no longer defined.
#[must_use]
pub fn leftover(desired: &BTreeSet<&str>, current: &Current) -> Vec<(String, String)> {
    let mut gone: Vec<(String, String)> = current
        .services
        .iter()
        .map(|s| (text(&s["Spec"]["Name"]).to_owned(), text(&s["ID"]).to_owned()))
        .filter(|(name, _)| !desired.contains(name.as_str()))
        .collect();
    gone.sort();
    gone
}

/// Returns the IDs of swarm-wide networks by name, and checks that the external networks exist.
///
/// # Errors
/// Returns Docker's error texts for external networks.
pub fn networks(stack: &Stack, current: &Current) -> Result<BTreeMap<String, String>, String> {
    let mut ids = BTreeMap::new();
    for network in current.networks.iter().filter(|n| n["Scope"] == "swarm") {
        ids.insert(text(&network["Name"]).to_owned(), text(&network["Id"]).to_owned());
    }
    for (name, place) in &stack.external_networks {
        if ids.contains_key(name) || matches!(name.as_str(), "host" | "bridge" | "none" | "default") {
            continue;
        }
        let start = format!("{place}: network {name:?} is declared as external, but");
        return Err(match current.networks.iter().find(|n| text(&n["Name"]) == name) {
            None => {
                format!("{start} could not be found. You need to create a swarm-scoped network before the stack is deployed")
            }
            Some(local) => {
                let remedy = format!("skep network rm {name} && skep network create --driver overlay --attachable {name}");
                format!(
                    "{start} it is not in the right scope: {:?} instead of \"swarm\". To replace it: {remedy}",
                    text(&local["Scope"])
                )
            }
        });
    }
    Ok(ids)
}

/// Returns name and ID of old versions of the stack's secrets or configs that no service uses, neither in its current
/// nor in its previous spec.
#[must_use]
pub fn unused(
    kind: ContentKind,
    objects: &[Object],
    stack: &str,
    existing: &[Value],
    services: &[Value],
) -> Vec<(String, String)> {
    let (list, _, id_field) = kind.fields();
    let (mut named, mut in_labels) = (BTreeSet::new(), BTreeSet::new());
    for spec in services.iter().flat_map(|s| [&s["Spec"], &s["PreviousSpec"]]) {
        let references = spec["TaskTemplate"]["ContainerSpec"][list].as_array();
        named.extend(references.into_iter().flatten().map(|r| text(&r[id_field])));
        in_labels.extend(kind.in_labels(spec).into_iter().map(|(_, name)| name));
    }
    let mut old = Vec::new();
    for object in objects.iter().filter(|o| o.data.is_some()) {
        let digest = object.data.as_ref().map(|d| d.digest.as_str()).unwrap_or_default();
        for one in existing {
            let labels = &one["Spec"]["Labels"];
            let version = labels[NAMESPACE] == stack && labels[KEY] == object.key.as_str() && labels[DIGEST] != digest;
            let is_used = named.contains(text(&one["ID"])) || in_labels.contains(text(&one["Spec"]["Name"]));
            if version && labels[DIGEST].is_string() && !is_used {
                old.push((text(&one["Spec"]["Name"]).to_owned(), text(&one["ID"]).to_owned()));
            }
        }
    }
    old
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a stack with a secret and a config of this content, and a service that uses them.
    fn stack(content: &str) -> Stack {
        struct Memory(String);
        impl skep_compose::FileReader for Memory {
            fn read(&self, path: &std::path::Path, _: usize) -> Result<Option<Vec<u8>>, String> {
                let text = "services: {web: {image: i, secrets: [pw, out], configs: [site]}}\n\
                            secrets: {pw: {file: data}, out: {external: true}}\nconfigs: {site: {file: data}}\n";
                Ok(Some(if path.ends_with("data") { self.0.clone().into_bytes() } else { text.as_bytes().to_vec() }))
            }
        }
        let options = skep_compose::LoadOptions {
            files: vec!["a.yml".to_owned()],
            directory: "/".into(),
            environment: BTreeMap::new(),
            dotenv: None,
            interpolate: true,
        };
        let memory = Memory(content.to_owned());
        skep_compose::load(&options, &memory).unwrap().stack("app", &memory).unwrap()
    }

    /// Returns an object as the API lists it after it was created.
    fn listed(kind: ContentKind, id: &str, body: &Value) -> Value {
        let mut spec = body.clone();
        if kind == ContentKind::Secret {
            remove_data(&mut spec);
        }
        json!({"ID": id, "Version": {"Index": 7}, "Spec": spec})
    }

    fn remove_data(spec: &mut Value) {
        spec.as_object_mut().unwrap().remove("Data");
    }

    fn created(step: ObjectStep) -> (String, bool, Value) {
        match step {
            ObjectStep::Create { name, version, body } => (name, version, body),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn changed_content_creates_version_and_old_content_is_reused() {
        for (kind, name) in [(ContentKind::Secret, "app_pw"), (ContentKind::Config, "app_site")] {
            let object =
                |stack: &Stack| if kind == ContentKind::Secret { stack.secrets[0].clone() } else { stack.configs[0].clone() };
            let (one, two) = (object(&stack("one")), object(&stack("two")));
            let (first, version, body) = created(object_step(kind, &one, "app", &[]));
            assert_eq!((first.as_str(), version), (name, false));
            let mut existing = vec![listed(kind, "id1", &body)];
            let kept = |id: &str, name: &str| ObjectStep::Keep { name: name.to_owned(), id: id.to_owned() };
            assert_eq!(object_step(kind, &one, "app", &existing), kept("id1", name));
            let (second, version, body) = created(object_step(kind, &two, "app", &existing));
            assert!(version && second.starts_with(&format!("{name}_")) && second == two.version(), "{second}");
            existing.push(listed(kind, "id2", &body));
            assert_eq!(object_step(kind, &two, "app", &existing), kept("id2", &second));
            assert_eq!(object_step(kind, &one, "app", &existing), kept("id1", name));
            // If the first version has been removed, new content can use its name.
            assert_eq!(created(object_step(kind, &object(&stack("three")), "app", &existing[1..])).0, name);
        }
    }

    #[test]
    fn objects_without_digest_are_updated_or_compared() {
        let stack = stack("one");
        let labels = json!({NAMESPACE: "app"});
        let secret = json!({"ID": "s", "Version": {"Index": 3}, "Spec": {"Name": "app_pw", "Labels": labels}});
        match object_step(ContentKind::Secret, &stack.secrets[0], "app", std::slice::from_ref(&secret)) {
            ObjectStep::Update { id, index, otherwise: Some((version, _)), body, .. } => {
                assert_eq!((id.as_str(), index, version), ("s", 3, stack.secrets[0].version()));
                assert_eq!(body["Name"], "app_pw");
            }
            other => panic!("{other:?}"),
        }
        let config = |data: &str| json!({"ID": "c", "Version": {"Index": 3}, "Spec": {"Name": "app_site", "Labels": labels, "Data": STANDARD.encode(data)}});
        let step = |data: &str| object_step(ContentKind::Config, &stack.configs[0], "app", &[config(data)]);
        assert!(matches!(step("one"), ObjectStep::Update { otherwise: None, .. }));
        assert!(matches!(step("two"), ObjectStep::Create { version: true, .. }));
    }

    #[test]
    fn service_references_are_resolved_to_ids() {
        let stack = stack("one");
        let current = Current { secrets: vec![json!({"ID": "x", "Spec": {"Name": "out"}})], ..Current::default() };
        let mut found = DeployedObjects::default();
        found.put(ContentKind::Secret, "app_pw", "app_pw_1234", "p");
        found.put(ContentKind::Config, "app_site", "app_site", "s");
        let networks = BTreeMap::from([("app_default".to_owned(), "n".to_owned())]);
        let body = resolved(&stack.services[0].body, &networks, &found, &current).unwrap();
        let container = &body["TaskTemplate"]["ContainerSpec"];
        assert_eq!(body["TaskTemplate"]["Networks"][0]["Target"], "n");
        assert_eq!(
            (&container["Secrets"][0]["SecretName"], &container["Secrets"][0]["SecretID"]),
            (&json!("app_pw_1234"), &json!("p"))
        );
        assert_eq!(container["Secrets"][0]["File"]["Name"], "pw");
        assert_eq!(container["Secrets"][1]["SecretID"], "x");
        assert_eq!(container["Configs"][0]["ConfigID"], "s");
        let missing = resolved(&stack.services[0].body, &networks, &found, &Current::default()).unwrap_err();
        assert_eq!(missing, "secret not found: out");
        assert_eq!(references(&stack, &current), Ok(()));
        let message = references(&stack, &Current::default()).unwrap_err();
        assert_eq!(message, "a.yml:1:12: service web: secret not found: out");
    }

    #[test]
    fn versions_in_previous_spec_are_kept() {
        let new = stack("two");
        let make = |content: &str, id: &str| {
            let (_, _, body) = created(object_step(ContentKind::Secret, &stack(content).secrets[0], "app", &[]));
            listed(ContentKind::Secret, id, &body)
        };
        let existing = [make("one", "id1"), make("two", "id2"), make("zero", "id0")];
        let spec = |id: &str| json!({"TaskTemplate": {"ContainerSpec": {"Secrets": [{"SecretID": id}]}}});
        let services = [json!({"Spec": spec("id2"), "PreviousSpec": spec("id1")})];
        let gone: Vec<String> =
            unused(ContentKind::Secret, &new.secrets, "app", &existing, &services).into_iter().map(|o| o.1).collect();
        assert_eq!(gone, ["id0"]);
        assert!(unused(ContentKind::Secret, &new.secrets, "other", &existing, &services).is_empty());
        let by_label = [json!({"PreviousSpec": {"Labels": {"skep.host.auth": "app_pw"}}})];
        assert!(unused(ContentKind::Secret, &new.secrets, "app", &existing, &by_label).is_empty());
    }

    #[test]
    fn stored_id_of_the_host_network_is_no_change() {
        let on = |network: &str| json!({"TaskTemplate": {"Networks": [{"Target": network}]}});
        let existing = json!({"Spec": on("0000000000000000000sz6bn8")});
        assert!(update(&existing, &on("host")).0.is_empty());
        assert!(!update(&existing, &on("bridge")).0.is_empty());
    }

    #[test]
    fn external_networks_must_have_swarm_scope() {
        let mut stack = stack("one");
        let place = stack.services[0].position.clone();
        stack.external_networks = vec![("corp".to_owned(), place.clone()), ("host".to_owned(), place)];
        let with =
            |scope: &str| Current { networks: vec![json!({"Name": "corp", "Id": "n", "Scope": scope})], ..Current::default() };
        assert_eq!(networks(&stack, &with("swarm")).unwrap()["corp"], "n");
        let message = networks(&stack, &with("local")).unwrap_err();
        assert!(
            message.ends_with(
                "network \"corp\" is declared as external, but it is not in the right scope: \"local\" instead of \"swarm\". \
                 To replace it: skep network rm corp && skep network create --driver overlay --attachable corp"
            ),
            "{message}"
        );
        let message = networks(&stack, &Current::default()).unwrap_err();
        assert!(
            message.contains("could not be found. You need to create a swarm-scoped network before the stack is deployed"),
            "{message}"
        );
    }

    #[test]
    fn update_keeps_force_update_counter() {
        let existing = json!({"ID": "s", "Spec": {"TaskTemplate": {"ForceUpdate": 4, "ContainerSpec": {"Image": "i"}}}});
        let desired = json!({"TaskTemplate": {"ContainerSpec": {"Image": "i"}}});
        let (changes, body) = update(&existing, &desired);
        assert_eq!((changes.len(), &body["TaskTemplate"]["ForceUpdate"]), (0, &json!(4)));
    }

    #[test]
    fn labels_follow_the_version_of_their_secret_or_config() {
        let mut found = DeployedObjects::default();
        found.put(ContentKind::Secret, "app_x", "app_x_1", "s");
        found.put(ContentKind::Config, "app_x", "app_x_2", "c");
        for (label, name, expected) in [
            ("skep.host.auth", "app_x", "app_x_1"),
            ("skep.host.certificate", "app_x", "app_x_1"),
            ("skep.backup.secret", " app_x", "app_x_1"),
            ("skep.host.pause", "app_x", "app_x_2"),
            ("skep.host.auth", "other", "other"),
            ("team", "app_x", "app_x"),
        ] {
            let body = resolved(&json!({"Labels": {(label): name}}), &BTreeMap::new(), &found, &Current::default()).unwrap();
            assert_eq!(body["Labels"][label], expected, "{label}");
        }
    }
}
