//! Decides what a key may write. Pure.
//!
//! A key can use the objects of its stack, what the services of the stack already have, and what it was given. So the administrator extends
//! its rights by deploying the stack once.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::hosts::traefik::{Middlewares, Replace};
use skep_options::{EXPIRES, protect};
use skep_types::file::{FileKind, FileSpec, StoredFile};
use skep_types::history::STACK_LABEL;
use skep_types::host_access::{self, CONFINED_LABEL};
use skep_types::hosts::HostPath;
use skep_types::object::{Network, Node, Service};
use skep_types::reference::Reference;
use skep_types::spec::{Labels, MountKind, NetworkSpec, ServiceSpec};
use skep_types::stack::RUN_STACK_LABEL;
use skep_types::stack_key::{OwnStack, PREVIEW_PREFIX, StackKey};

use super::needs::{self, Need};
use super::retention;

/// The reason for a refusal, for users.
pub(super) type Checked = Result<(), String>;

/// Returns the stack of an object. The jobs of `service run` belong to it, without being a part of its versions.
pub(super) fn stack_of(labels: &Labels) -> &str {
    labels.get(STACK_LABEL).or_else(|| labels.get(RUN_STACK_LABEL)).map_or("", String::as_str)
}

/// Returns the stack, or the refusal for that of another owner.
pub(super) fn own<'a>(key: &StackKey, stack: &'a str) -> Result<OwnStack<'a>, String> {
    key.own(stack).ok_or_else(|| {
        let main = if key.is_for_previews { String::new() } else { format!("the stack {} and ", key.stack) };
        let what = if stack.is_empty() { "an object outside of a stack".to_owned() } else { format!("the stack {stack}") };
        format!("this key cannot use {what}: it is for {main}previews of {} with the names {PREVIEW_PREFIX}NUMBER", key.stack)
    })
}

/// Returns the ways to a host that the stacks of a key have.
pub(super) fn host_access(key: &StackKey, services: &[Arc<Service>], nodes: &[Arc<Node>]) -> Vec<String> {
    let mut all = BTreeSet::new();
    for task in services.iter().filter(|service| owns(key, &service.spec)).map(|service| &service.spec.task) {
        let reaching = host_access::of_task(task).into_iter().filter(|access| !access.is_bind_of("/dev/null"));
        all.extend(reaching.map(|access| access.to_string()));
        let directories =
            task.container.mounts.iter().flat_map(|mount| nodes.iter().filter_map(|node| node.directory(&mount.source)));
        all.extend(directories.map(|directory| format!("the directory {}", directory.path)));
    }
    Vec::from_iter(all)
}

/// True for a service that a key for previews must not reach: an administrator has given it objects of production, with `--with-external`.
fn is_open_preview(key: &StackKey, spec: &ServiceSpec) -> bool {
    key.is_for_previews && spec.labels.contains_key(STACK_LABEL) && !spec.labels.contains_key(CONFINED_LABEL)
}

/// Refuses a preview with such a service.
pub(super) fn check_confined(key: &StackKey, services: &[Arc<Service>], stack: &str) -> Checked {
    if services.iter().any(|service| stack_of(&service.spec.labels) == stack && is_open_preview(key, &service.spec)) {
        return Err(format!("this key cannot use the preview {stack}: an administrator has deployed it with --with-external"));
    }
    Ok(())
}

/// True for a service of a key.
pub(super) fn owns(key: &StackKey, spec: &ServiceSpec) -> bool {
    key.own(stack_of(&spec.labels)).is_some() && !is_open_preview(key, spec)
}

/// Returns the registries from which the tasks of a service pull.
fn registries(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let container = &spec.task.container;
    let mounted = container.mounts.iter().filter(|mount| mount.kind == MountKind::Image).map(|mount| &mount.source);
    let names = mounted.filter(|source| !source.starts_with("sha256:")).chain([&container.image]);
    names.filter_map(|name| Reference::parse(name).ok()).map(|name| name.registry)
}

fn compile(regex: &str, replacement: &str) -> Option<Replace> {
    let regex = regex::Regex::new(regex).ok()?;
    let replacement = replacement.to_owned();
    Some(Box::new(move |text| regex.replace_all(text, replacement.as_str()).into_owned()))
}

/// The objects of all owners.
#[derive(Debug, Clone, Default)]
pub(super) struct Tables {
    pub(super) services: Vec<Arc<Service>>,
    pub(super) networks: Vec<Arc<Network>>,
    pub(super) files: Vec<Arc<StoredFile>>,
    /// Specs of the key's main stack whose rights it keeps, see [`super::earlier`].
    pub(super) earlier: Vec<ServiceSpec>,
    /// Labels of the swarm.
    pub(super) settings: Labels,
}

/// How far the plan for a service is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// As in the files. The plan still turns directories into volumes.
    Requested,
    /// In a plan that is only shown. A dry run has not built its images.
    Shown,
    /// As the managers would store it.
    Final,
}

/// The rights of a key in one of its stacks.
pub(super) struct Rules<'a> {
    key: &'a StackKey,
    tables: &'a Tables,
    stack: &'a str,
    own: OwnStack<'a>,
    middlewares: Middlewares,
    /// The needs of each service of the stack.
    deployed: Vec<BTreeSet<Need>>,
    /// The needs of its earlier specs. Another stack may have taken them since.
    earlier: Vec<BTreeSet<Need>>,
    /// The needs of all other services, with their stacks.
    others: OnceCell<Vec<(&'a str, Need)>>,
}

impl<'a> Rules<'a> {
    pub(super) fn new(key: &'a StackKey, tables: &'a Tables, stack: &'a str) -> Result<Self, String> {
        let own = own(key, stack)?;
        let mut middlewares = Middlewares::new(compile);
        tables.services.iter().for_each(|service| middlewares.add(&service.spec.labels));
        // A job of `service run` must not keep a right that the administrator has taken from its service.
        let of_stack =
            tables.services.iter().filter(|service| service.spec.labels.get(STACK_LABEL).is_some_and(|name| name == stack));
        check_confined(key, &tables.services, stack)?;
        let deployed = of_stack.map(|service| needs::of(&service.spec, &middlewares)).collect();
        let of_earlier = |spec: &ServiceSpec| {
            let mut needs = needs::of(spec, &middlewares);
            // A new secret with the same name is another one.
            for file in spec.task.container.files.iter().filter(|file| tables.files.iter().all(|stored| stored.id != file.id)) {
                needs.remove(&Need::File(file.kind, file.name.clone()));
            }
            needs
        };
        let earlier = tables.earlier.iter().filter(|_spec| own == OwnStack::Main).map(of_earlier).collect();
        Ok(Self { key, tables, stack, own, middlewares, deployed, earlier, others: OnceCell::new() })
    }

    /// Reads Traefik's labels as they will be after the deploy of these services.
    pub(super) fn expect<'b>(&mut self, specs: impl Iterator<Item = &'b ServiceSpec>) {
        self.middlewares = Middlewares::new(compile);
        let mut replaced = BTreeSet::new();
        for spec in specs {
            self.middlewares.add(&spec.labels);
            replaced.insert(&spec.name);
        }
        let others = self.tables.services.iter().filter(|service| !replaced.contains(&service.spec.name));
        others.for_each(|service| self.middlewares.add(&service.spec.labels));
    }

    fn foreign_services(&self) -> impl Iterator<Item = &'a ServiceSpec> {
        self.tables.services.iter().map(|service| &service.spec).filter(|spec| stack_of(&spec.labels) != self.stack)
    }

    fn others(&self) -> &[(&'a str, Need)] {
        self.others.get_or_init(|| {
            let of = |spec: &'a ServiceSpec| {
                needs::of(spec, &self.middlewares).into_iter().map(|need| (stack_of(&spec.labels), need))
            };
            self.foreign_services().flat_map(of).collect()
        })
    }

    /// True if the main stack of a preview has such a need.
    fn main_has(&self, is_meant: impl Fn(&Need) -> bool) -> bool {
        let has_had = |spec| needs::of(spec, &self.middlewares).iter().any(|need| is_meant(need) && !self.is_taken(need));
        self.others().iter().any(|(stack, need)| *stack == self.key.stack && is_meant(need))
            || self.tables.earlier.iter().any(has_had)
    }

    /// True for a name that the stack can give to a new object. The names of a stack `shop_old` also begin with `shop_`.
    fn is_own_name(&self, name: &str) -> bool {
        let begins_with = |name: &str, stack: &str| name.strip_prefix(stack).is_some_and(|rest| rest.starts_with('_'));
        let is_taken = |other: &str| begins_with(other, self.stack) && (begins_with(name, other) || name.contains("{{"));
        begins_with(name, self.stack) && !self.foreign_services().any(|spec| is_taken(stack_of(&spec.labels)))
    }

    /// `existing` are the labels of the object with this name.
    fn is_own(&self, name: &str, existing: Option<&Labels>) -> bool {
        existing.map_or_else(|| self.is_own_name(name), |labels| stack_of(labels) == self.stack)
    }

    fn service(&self, name: &str) -> Option<&'a ServiceSpec> {
        self.tables.services.iter().map(|service| &service.spec).find(|spec| spec.name == name)
    }

    fn is_own_service(&self, name: &str) -> bool {
        self.is_own(name, self.service(name).map(|spec| &spec.labels))
    }

    fn is_own_file(&self, kind: FileKind, name: &str) -> bool {
        let existing = self.tables.files.iter().find(|file| file.spec.kind == kind && file.spec.name == name);
        self.is_own(name, existing.map(|file| &file.spec.labels))
    }

    fn is_own_volume(&self, name: &str) -> bool {
        // A placeholder can stand for any text.
        let covers = |template: &str, other: &str| {
            template.split_once("{{").is_some_and(|(start, _)| self.is_own_name(start) && other.starts_with(start))
        };
        let is_same = |other: &str| other == name || covers(name, other) || covers(other, name);
        self.is_own_name(name) && !self.others().iter().any(|(_, need)| matches!(need, Need::Volume(other) if is_same(other)))
    }

    fn is_own_host(&self, host: &str) -> bool {
        let is = |need: &Need, host: &str| matches!(need, Need::HostName(name) if name.host == host);
        let is_given = match self.own {
            OwnStack::Main => {
                self.key.has_host(host) || self.deployed.iter().chain(&self.earlier).flatten().any(|need| is(need, host))
            }
            OwnStack::Preview(name) => host
                .strip_prefix(name)
                .and_then(|rest| rest.strip_prefix('.'))
                .is_some_and(|main| self.key.has_host(host) || self.key.has_host(main) || self.main_has(|need| is(need, main))),
        };
        // A longer path would take the visitors of another owner.
        is_given && !self.others().iter().any(|(_, need)| is(need, host))
    }

    /// True if another stack has the same volume or name.
    fn is_taken(&self, need: &Need) -> bool {
        match need {
            Need::HostName(own) => {
                self.others().iter().any(|(_, other)| matches!(other, Need::HostName(name) if name.host == own.host))
            }
            Need::Volume(name) => {
                let covers =
                    |template: &str, other: &str| template.split_once("{{").is_some_and(|(start, _)| other.starts_with(start));
                let is_same = |other: &str| other == name || covers(name, other) || covers(other, name);
                self.others().iter().any(|(_, need)| matches!(need, Need::Volume(other) if is_same(other)))
            }
            Need::Alias(..) | Need::Middleware(_) => !self.is_free(need),
            Need::Service(name) => self.foreign_services().any(|spec| spec.name == *name),
            _ => false,
        }
    }

    /// True if the stack has something, or has had it and no other stack has it now.
    fn is_kept(&self, need: &Need) -> bool {
        let has = |services: &[BTreeSet<Need>]| services.iter().any(|service| service.contains(need));
        has(&self.deployed) || (has(&self.earlier) && !self.is_taken(need))
    }

    /// True if the stack can get something that it does not have yet.
    fn is_free(&self, need: &Need) -> bool {
        let is_main = self.own == OwnStack::Main;
        match need {
            Need::Host { .. } | Need::Image(_) | Need::Traefik(..) | Need::Url(_) | Need::Label(_) => false,
            Need::Volume(name) => self.is_own_volume(name),
            Need::PreviewVolume(stack) => !is_main && stack == self.stack,
            // The networks of a goal have no stored IDs yet.
            Need::Network(id) => match self.tables.networks.iter().find(|network| network.id == *id) {
                Some(network) => stack_of(&network.spec.labels) == self.stack,
                None => id.predefined_name().is_none(),
            },
            Need::Alias(network, alias) => {
                let is_member = |spec: &&ServiceSpec| spec.task.networks.iter().any(|other| other.target == *network);
                !self.foreign_services().filter(is_member).any(|spec| spec.name.eq_ignore_ascii_case(alias))
                    && !self.others().iter().any(|(_, other)| other == need)
                    || self.is_free(&Need::Network(*network))
            }
            Need::File(kind, name) => self.is_own_file(*kind, name),
            // Only the entries get the content.
            Need::EntryFile(kind, name) => self.is_own_file(*kind, name) || (!is_main && self.main_has(|other| other == need)),
            Need::HostName(name) => self.is_own_host(&name.host),
            Need::Login(name) => {
                self.is_own_service(name) || self.is_own_host(name) || (!is_main && self.main_has(|other| other == need))
            }
            Need::Middleware(name) => {
                let names_it = |text: &str| text.split(['.', ',', '@', ' ']).any(|word| word.eq_ignore_ascii_case(name));
                let mut labels = self.foreign_services().flat_map(|spec| needs::traefik_labels(&spec.labels));
                !labels.any(|(label, value)| {
                    label.to_ascii_lowercase().contains("middlewares") && (names_it(label) || names_it(value))
                })
            }
            Need::Port(port) => is_main && self.key.ports.contains(port),
            Need::Service(name) => self.is_own_service(name),
            Need::Backups(to, secret) => {
                is_main && self.target().is_some_and(|target| target.to == to && [target.secret, ""].contains(&secret.as_str()))
            }
        }
    }

    /// Returns the target of the swarm's backups.
    fn target(&self) -> Option<protect::Target<'a>> {
        protect::Settings::of(Some(&self.tables.settings))?.target
    }

    fn refusal(&self, need: &Need) -> String {
        let deploy = match self.own {
            OwnStack::Main => "an administrator must deploy this change",
            OwnStack::Preview(_) => "replace it in compose.preview.yaml",
        };
        let previews = if self.key.is_for_previews { "--previews " } else { "" };
        let or_flag = |flag: String| format!("{deploy}, or run skep stack key add {previews}{flag} {} KEY.pub", self.key.stack);
        let (what, remedy) = match need {
            Need::Host { what, .. } => (what.clone(), deploy.to_owned()),
            Need::Image(name) => {
                let remedy = "make its registry reachable (--with-registry-auth), or build it under a name without a registry";
                (format!("the image {name} without a digest"), remedy.to_owned())
            }
            Need::Volume(name) => (format!("the volume {name}"), deploy.to_owned()),
            Need::PreviewVolume(stack) => (format!("a volume of the preview {stack}"), "remove its label".to_owned()),
            Need::Network(_) => ("a network outside of its stack".to_owned(), deploy.to_owned()),
            Need::Alias(_, alias) => {
                (format!("the name {alias}, which another stack has in a shared network"), "rename it".to_owned())
            }
            Need::File(kind, name) | Need::EntryFile(kind, name) => {
                (format!("the {} {name}", kind.as_str()), deploy.to_owned())
            }
            // No grant would help.
            Need::HostName(HostPath { host, .. }) if self.is_taken(need) => {
                (format!("the host name {host}, which another stack has"), deploy.to_owned())
            }
            Need::HostName(HostPath { host, path }) => {
                let main = match self.own {
                    OwnStack::Main => host,
                    OwnStack::Preview(_) => host.split_once('.').map_or(host.as_str(), |(_, main)| main),
                };
                (format!("the host name {host}{}", path.trim_end_matches('/')), or_flag(format!("--host {main}")))
            }
            Need::Login(name) => (format!("the login at {name}"), format!("name a service {}_…, or {deploy}", self.stack)),
            Need::Traefik(_, cause) => (format!("labels of Traefik that Skep cannot read ({cause})"), deploy.to_owned()),
            Need::Middleware(name) => (format!("the middleware {name}, which another stack has"), "rename it".to_owned()),
            Need::Port(port) if self.own == OwnStack::Main => (format!("the port {port}"), or_flag(format!("--port {port}"))),
            Need::Port(port) => (format!("the port {port}"), deploy.to_owned()),
            Need::Service(name) => (format!("the service {name}"), deploy.to_owned()),
            Need::Backups(to, _) => (format!("the target {to} for backups"), deploy.to_owned()),
            Need::Url(url) => (format!("the address {url}"), deploy.to_owned()),
            Need::Label(label) => (format!("the label {label}"), "remove it".to_owned()),
        };
        format!("this key cannot use {what}: {remedy}")
    }

    /// Checks the name and the labels of an object to write.
    fn check_identity(&self, kind: &str, name: &str, labels: &Labels, is_own: bool) -> Checked {
        let stack = self.stack;
        if !is_own {
            return Err(format!(
                "this key cannot use the {kind} {name}: it has only those of {stack}, and new names that begin with {stack}_"
            ));
        }
        if stack_of(labels) != stack || labels.get(RUN_STACK_LABEL).is_some_and(|other| other != stack) {
            return Err(format!("{kind} {name} needs the label {STACK_LABEL}={stack}: deploy it with skep up"));
        }
        if self.own != OwnStack::Main && !labels.contains_key(EXPIRES) {
            return Err(format!(
                "{kind} {name} is a part of a preview, and needs the label {EXPIRES}: deploy it with skep up --preview"
            ));
        }
        needs::reserved(labels).next().map_or(Ok(()), |need| Err(format!("{kind} {name}: {}", self.refusal(&need))))
    }

    /// Checks a name in a deploy that has no spec.
    pub(super) fn check_name(&self, name: &str) -> Checked {
        if self.is_own_service(name) { Ok(()) } else { Err(self.refusal(&Need::Service(name.to_owned()))) }
    }

    /// True if a service of the stack has a bind mount of this path.
    pub(super) fn binds(&self, path: &str) -> bool {
        let own = self.tables.services.iter().filter(|service| stack_of(&service.spec.labels) == self.stack);
        own.flat_map(|service| &service.spec.task.container.mounts)
            .any(|mount| mount.kind == MountKind::Bind && mount.source == path)
    }

    /// Checks a volume that a service is to mount.
    pub(super) fn check_mounted(&self, name: &str) -> Checked {
        let need = Need::Volume(name.to_owned());
        if self.is_kept(&need) { Ok(()) } else { self.check_volume(name) }
    }

    pub(super) fn check_volume(&self, name: &str) -> Checked {
        let need = Need::Volume(name.to_owned());
        if self.is_free(&need) { Ok(()) } else { Err(self.refusal(&need)) }
    }

    pub(super) fn check_service(&self, spec: &ServiceSpec, stage: Stage) -> Checked {
        self.check_identity("service", &spec.name, &spec.labels, self.is_own_service(&spec.name))?;
        let refuse = |text: String| Err(format!("service {}: {text}", spec.name));
        let mut needs = needs::of(spec, &self.middlewares);
        needs.retain(|need| match need {
            Need::Host { is_path: true, .. } => stage != Stage::Requested,
            Need::Image(_) => stage == Stage::Final,
            _ => true,
        });
        if is_open_preview(self.key, spec) {
            return refuse("this key cannot use --with-external".to_owned());
        }
        // The managers find a file by its ID.
        for file in &spec.task.container.files {
            let stored = self.tables.files.iter().find(|stored| stored.id == file.id);
            needs.extend(stored.map(|stored| Need::File(stored.spec.kind, stored.spec.name.clone())));
        }
        if let Some(need) = needs.iter().find(|need| !self.is_kept(need) && !self.is_free(need)) {
            return refuse(self.refusal(need));
        }
        // Together, the settings of two services can give more than each of them.
        needs.retain(|need| matches!(need, Need::Host { .. }));
        if let Some(need) =
            needs.first().filter(|_first| !self.deployed.iter().chain(&self.earlier).any(|service| needs.is_subset(service)))
        {
            return refuse(self.refusal(need));
        }
        if !self.may_send_password(spec) {
            return refuse("another registry would get its stored password: use --with-registry-auth".to_owned());
        }
        let deployed = self.tables.services.iter().map(|service| &service.spec);
        let known = deployed.filter(|old| stack_of(&old.labels) == self.stack).chain(&self.tables.earlier);
        retention::check(spec, known, self.target()).or_else(refuse)
    }

    /// False if credentials that the service has stored would go to a registry for which they were not given.
    fn may_send_password(&self, spec: &ServiceSpec) -> bool {
        let Some(service) = self.tables.services.iter().find(|service| service.spec.name == spec.name) else { return true };
        let Some(sent) = spec.task.registry_auth.as_ref().or(service.spec.task.registry_auth.as_ref()) else { return true };
        let stored = [Some(&service.spec), service.previous_spec.as_deref()].into_iter().flatten();
        let given: BTreeSet<String> =
            stored.filter(|old| old.task.registry_auth.as_ref() == Some(sent)).flat_map(registries).collect();
        given.is_empty() || registries(spec).all(|registry| given.contains(&registry))
    }

    pub(super) fn check_network(&self, spec: &NetworkSpec) -> Checked {
        // Without `..`, so that a new field does not compile until it has a decision.
        #[rustfmt::skip]
        let NetworkSpec {
            name, labels, ingress, each_host, ipam_options,
            // Its addresses exist only in its own containers, and the managers refuse those of other networks.
            subnet: _, gateway: _, ip_range: _, auxiliary: _, more_subnets: _, ipv6: _, subnet6: _, gateway6: _, ip_range6: _, auxiliary6: _,
            // The options of an overlay are its MTU and its encryption.
            internal: _, attachable: _, options: _,
        } = spec;
        let existing = self.tables.networks.iter().find(|network| network.spec.name == *name);
        self.check_identity("network", name, labels, self.is_own(name, existing.map(|network| &network.spec.labels)))?;
        let is_plain = !ingress && each_host.is_none() && ipam_options.is_empty();
        // The settings of an existing network never change.
        if existing.is_some() || is_plain {
            return Ok(());
        }
        Err(format!(
            "network {name}: this key can only create plain overlay networks: an administrator must deploy this change"
        ))
    }

    pub(super) fn check_file(&self, spec: &FileSpec) -> Checked {
        // A template reads only the files of its task.
        let FileSpec { kind, name, labels, driver, data: _, template: _ } = spec;
        self.check_identity(kind.as_str(), name, labels, self.is_own_file(*kind, name))?;
        // A plugin reads the labels, for example as the path of the secret.
        let is_stored =
            |file: &Arc<StoredFile>| file.spec.name == *name && file.spec.driver == *driver && file.spec.labels == *labels;
        if driver.is_some() && !self.tables.files.iter().any(is_stored) {
            return Err(format!("secret {name}: this key cannot use a plugin: an administrator must deploy this change"));
        }
        Ok(())
    }
}
