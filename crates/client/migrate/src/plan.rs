//! Decides which objects are migrated, which exist already, and which cannot be migrated. Pure functions.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use skep_cli::output::human::short_id;

use super::container::{self, DaemonNames};
use super::inventory::{Inventory, container_name, text};
use super::objects;

/// Prefix of the names that containers have until they are complete.
pub(super) const UNFINISHED: &str = "skep-import-";
/// Label of a service's tasks.
const TASK: &str = "com.docker.swarm.task.id";

/// Kind of an object, in the order of the migration: each kind refers only to earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ImportKind {
    Image,
    Network,
    Config,
    Secret,
    Volume,
    Container,
    Service,
}

impl ImportKind {
    /// All kinds in the order of the migration.
    pub(super) const ALL: [Self; 7] =
        [Self::Image, Self::Network, Self::Config, Self::Secret, Self::Volume, Self::Container, Self::Service];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Image => "image",
            Self::Network => "network",
            Self::Config => "config",
            Self::Secret => "secret",
            Self::Volume => "volume",
            Self::Container => "container",
            Self::Service => "service",
        }
    }
}

/// State of an object in Skep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Status {
    /// The object must be created, or completed after an interrupted run.
    Missing,
    /// The object exists with the same settings. Files are compared later.
    Equal,
    /// Another object has its name. Contains the difference.
    Different(String),
}

/// An object that can be migrated.
#[derive(Debug, Clone)]
pub(super) struct ImportItem {
    pub(super) kind: ImportKind,
    pub(super) name: String,
    pub(super) status: Status,
    /// Request body that creates the object; for an image, its ID and the tags that Skep does not have yet.
    pub(super) body: Value,
    /// The object in Docker.
    pub(super) original: Value,
}

/// An object or a setting that cannot be migrated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ImportObstacle {
    /// Kind and name, such as `secret db-password`.
    pub(super) object: String,
    pub(super) reason: String,
}

impl ImportObstacle {
    pub(super) fn new(object: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { object: object.into(), reason: reason.into() }
    }
}

/// All decisions.
#[derive(Debug, Default)]
pub(super) struct ImportPlan {
    pub(super) items: Vec<ImportItem>,
    pub(super) obstacles: Vec<ImportObstacle>,
    /// Volumes that running containers may change during the copy, with the names of these containers.
    pub(super) in_use: BTreeMap<String, Vec<String>>,
}

impl ImportPlan {
    fn obstacle(&mut self, object: impl Into<String>, reason: impl Into<String>) {
        self.obstacles.push(ImportObstacle::new(object, reason));
    }

    fn item(&mut self, kind: ImportKind, name: &str, status: Status, body: Value, original: &Value) {
        self.items.push(ImportItem { kind, name: name.to_owned(), status, body, original: original.clone() });
    }

    /// Compares the objects of both daemons. `start` allows creating services, which run at once.
    pub(super) fn new(docker: &Inventory, skep: &Inventory, start: bool) -> Self {
        let mut plan = Self::default();
        plan.add_images(docker, skep);
        plan.add_networks(docker, skep);
        plan.add_volumes(docker, skep);
        plan.add_containers(docker, skep);
        plan.add_swarm(docker, skep, start);
        plan.obstacles.extend(docker.obstacles.iter().cloned());
        plan.add_unsupported_kinds(docker);
        plan
    }

    /// Leaves out the running containers that Docker removes when they stop, and the volumes that it removes with them.
    pub(super) fn leave_out_temporary(&mut self) {
        let (temporary, others): (Vec<ImportItem>, Vec<ImportItem>) =
            std::mem::take(&mut self.items).into_iter().partition(|item| {
                let container = &item.original;
                item.kind == ImportKind::Container
                    && container["HostConfig"]["AutoRemove"] == true
                    && container["State"]["Running"] == true
            });
        let uses = |containers: &[ImportItem], volume: &ImportItem| {
            let mut mounts = containers.iter().flat_map(|item| item.original["Mounts"].as_array().into_iter().flatten());
            mounts.any(|mount| mount["Name"] == volume.name.as_str())
        };
        let is_removed = |item: &ImportItem| {
            item.kind == ImportKind::Volume && is_generated(&item.name) && uses(&temporary, item) && !uses(&others, item)
        };
        self.items = others.iter().filter(|item| !is_removed(item)).cloned().collect();
        for item in temporary {
            self.obstacle(format!("container {}", item.name), "Docker removes it when it stops, because of its option --rm");
        }
    }

    /// Returns the objects that have to be created.
    pub(super) fn missing(&self, kind: ImportKind) -> Vec<&ImportItem> {
        self.items.iter().filter(|item| item.kind == kind && item.status == Status::Missing).collect()
    }

    /// Returns the state of an object.
    pub(super) fn status(&self, kind: ImportKind, name: &str) -> Option<&Status> {
        self.items.iter().find(|item| item.kind == kind && item.name == name).map(|item| &item.status)
    }

    fn add_images(&mut self, docker: &Inventory, skep: &Inventory) {
        let known: BTreeSet<&str> = skep.images.iter().map(|image| text(&image["Id"])).collect();
        let tags: BTreeMap<&str, &str> =
            skep.images.iter().flat_map(|image| tags(image).map(|tag| (tag, text(&image["Id"])))).collect();
        let mut listed = BTreeSet::new();
        for image in &docker.images {
            let id = text(&image["Id"]);
            listed.insert(id);
            let (mut new, mut name) = (Vec::new(), short_id(id));
            for tag in self::tags(image) {
                match tags.get(tag) {
                    Some(other) if *other != id => {
                        let text = format!("the tag belongs to another image in Skep ({})", short_id(other));
                        self.item(ImportKind::Image, tag, Status::Different(text), Value::Null, image);
                        continue;
                    }
                    Some(_) => {}
                    None => new.push(tag),
                }
                name = tag;
            }
            let status = if known.contains(id) && new.is_empty() { Status::Equal } else { Status::Missing };
            self.item(ImportKind::Image, name, status, json!({"Id": id, "Tags": new}), image);
        }
        // The image of a container may be hidden in the list, for example after its tag was moved.
        for container in docker.containers.iter().filter(|container| !is_task(container)) {
            let id = text(&container["Image"]);
            if listed.insert(id) {
                let status = if known.contains(id) { Status::Equal } else { Status::Missing };
                let image = json!({"Id": id, "Size": 0});
                self.item(ImportKind::Image, short_id(id), status, json!({"Id": id, "Tags": []}), &image);
            }
        }
    }

    fn add_networks(&mut self, docker: &Inventory, skep: &Inventory) {
        let mut networks: Vec<&Value> = docker.networks.iter().filter(|network| !objects::is_predefined(network)).collect();
        // Other networks refer to those that contain only a configuration.
        networks.sort_by_key(|network| network["ConfigOnly"] != true);
        for network in networks {
            let (name, body) = (text(&network["Name"]), objects::network(network));
            let existing = skep.networks.iter().find(|other| other["Name"] == network["Name"]);
            let status = match existing.map(|other| objects::network_like(other, &body)) {
                Some(other) => compared(&body, &other),
                None => match objects::network_obstacle(network, skep) {
                    Some(reason) => {
                        self.obstacle(format!("network {name}"), reason);
                        continue;
                    }
                    None => objects::network_overlap(network, skep).map_or(Status::Missing, Status::Different),
                },
            };
            self.item(ImportKind::Network, name, status, body, network);
        }
    }

    fn add_volumes(&mut self, docker: &Inventory, skep: &Inventory) {
        for volume in &docker.volumes {
            let name = text(&volume["Name"]);
            if let Some(reason) = objects::volume_obstacle(volume) {
                self.obstacle(format!("volume {name}"), reason);
                continue;
            }
            let body = objects::volume(volume);
            let existing = skep.volumes.iter().find(|other| other["Name"] == volume["Name"]);
            let status = existing.map_or(Status::Missing, |other| {
                if other["Driver"] == "local" {
                    compared(&body, &objects::volume(other))
                } else {
                    Status::Different(format!("it uses the driver {} in Skep", text(&other["Driver"])))
                }
            });
            let is_user = |container: &&Value| {
                let mut mounts = container["Mounts"].as_array().into_iter().flatten();
                container["State"]["Running"] == true && mounts.any(|mount| mount["Name"] == name)
            };
            let users: Vec<String> =
                docker.containers.iter().filter(is_user).map(|user| container_name(user).to_owned()).collect();
            if !users.is_empty() && objects::has_own_files(volume) {
                self.in_use.insert(name.to_owned(), users);
            }
            self.item(ImportKind::Volume, name, status, body, volume);
        }
    }

    fn add_containers(&mut self, docker: &Inventory, skep: &Inventory) {
        let (around, own) = (DaemonNames::of(docker), DaemonNames::of(skep));
        let containers: Vec<&Value> = docker.containers.iter().filter(|container| !is_task(container)).collect();
        for container in container::in_order(&containers, &around) {
            let name = container_name(container);
            let mut body = container::body(container, &around);
            for reason in container::remove_unsupported(&mut body, skep) {
                self.obstacle(format!("container {name}"), reason);
            }
            let existing = skep.containers.iter().find(|other| container_name(other) == name);
            let status = existing.map_or(Status::Missing, |other| {
                let mut other_body = container::body(other, &own);
                container::remove_unsupported(&mut other_body, skep);
                let mut differences = container::differences(&body, &other_body);
                if other["Image"] != container["Image"] {
                    differences.insert(0, "Image".to_owned());
                }
                differing(&differences)
            });
            self.item(ImportKind::Container, name, status, body, container);
        }
    }

    fn add_swarm(&mut self, docker: &Inventory, skep: &Inventory, start: bool) {
        for config in &docker.configs {
            let (name, body) = (text(&config["Spec"]["Name"]), objects::config(config));
            let existing = skep.configs.iter().find(|other| other["Spec"]["Name"] == name);
            if !skep.is_manager() {
                self.obstacle(format!("config {name}"), "needs a swarm: run `skep swarm init`, then this command again");
                continue;
            }
            let status = existing.map_or(Status::Missing, |other| compared(&body, &objects::config(other)));
            self.item(ImportKind::Config, name, status, body, config);
        }
        self.add_secrets(docker, skep);
        for service in &docker.services {
            let name = text(&service["Spec"]["Name"]);
            let body = objects::service(service, &docker.network_names());
            let existing = skep.services.iter().find(|other| other["Spec"]["Name"] == name);
            let status = match existing {
                Some(other) => compared(&body, &objects::service(other, &skep.network_names())),
                None => match self.service_obstacle(service, skep, start) {
                    Some(reason) => {
                        self.obstacle(format!("service {name}"), reason);
                        continue;
                    }
                    None => Status::Missing,
                },
            };
            self.item(ImportKind::Service, name, status, body, service);
        }
    }

    /// Adds the secrets that Skep does not have. No client can compare the others.
    fn add_secrets(&mut self, docker: &Inventory, skep: &Inventory) {
        for secret in docker.secrets.iter().filter(|secret| !has_secret(skep, text(&secret["Spec"]["Name"]))) {
            let name = text(&secret["Spec"]["Name"]);
            let create = format!("`skep secret create {name} FILE`");
            let reason = match &docker.secret_places {
                _ if !skep.is_manager() => "needs a swarm: run `skep swarm init`, then this command again".to_owned(),
                None => format!("Docker does not reveal it: {create}, or add --secrets if a container on this host uses it"),
                Some(places) if places.contains_key(text(&secret["ID"])) => {
                    let body = json!({"Name": name, "Labels": secret["Spec"]["Labels"]});
                    self.item(ImportKind::Secret, name, Status::Missing, body, secret);
                    continue;
                }
                Some(_) => format!("no container on this host uses it, so it cannot be read: {create}"),
            };
            self.obstacle(format!("secret {name}"), reason);
        }
    }

    /// Returns the reason why a service cannot be created in Skep.
    fn service_obstacle(&self, service: &Value, skep: &Inventory, start: bool) -> Option<String> {
        if !skep.is_manager() {
            return Some("needs a swarm: run `skep swarm init`, then this command again".to_owned());
        }
        if service["Spec"]["TaskTemplate"]["PluginSpec"].is_object() {
            return Some("it installs a plugin".to_owned());
        }
        let is_missing = |name: &&str| !has_secret(skep, name) && self.status(ImportKind::Secret, name).is_none();
        if let Some(missing) = objects::secrets_of(service).into_iter().find(is_missing) {
            return Some(format!("it needs the secret {missing}: create it, then run this command again"));
        }
        (!start).then(|| "it would run at once: to create it, too, run this command with --start".to_owned())
    }

    fn add_unsupported_kinds(&mut self, docker: &Inventory) {
        for plugin in &docker.plugins {
            let reason = "managed plugins are not supported, only those with a socket in /run/docker/plugins";
            self.obstacle(format!("plugin {}", text(&plugin["Name"])), reason);
        }
        if !docker.containers.is_empty() {
            self.obstacle("logs of containers", "they stay in Docker: `docker logs`");
        }
        self.obstacle("build cache", "the next builds create it again");
    }
}

fn has_secret(skep: &Inventory, name: &str) -> bool {
    skep.secrets.iter().any(|secret| secret["Spec"]["Name"] == name)
}

/// True for the names that Docker gives to volumes without one.
pub(super) fn is_generated(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// True if the container belongs to a service, which creates it again.
fn is_task(container: &Value) -> bool {
    container["Config"]["Labels"].get(TASK).is_some()
}

/// Returns the tags of a listed image. Docker lists `<none>:<none>` for images without a tag.
pub(super) fn tags(image: &Value) -> impl Iterator<Item = &str> {
    image["RepoTags"].as_array().into_iter().flatten().filter_map(Value::as_str).filter(|tag| !tag.starts_with("<none>"))
}

fn differing(fields: &[String]) -> Status {
    if fields.is_empty() { Status::Equal } else { Status::Different(format!("it differs in {}", fields.join(", "))) }
}

/// Compares the settings of two objects. Names the top-level fields that differ.
fn compared(expected: &Value, existing: &Value) -> Status {
    let expected = container::normalized(expected);
    let existing = container::normalized(existing);
    let keys: BTreeSet<&String> =
        expected.as_object().into_iter().chain(existing.as_object()).flat_map(serde_json::Map::keys).collect();
    let fields: Vec<String> = keys.into_iter().filter(|key| expected[*key] != existing[*key]).cloned().collect();
    differing(&fields)
}
