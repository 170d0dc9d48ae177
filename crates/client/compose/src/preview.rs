//! Changes a project for a preview: a second stack from the same files, which must not touch the first one.

mod auth;
mod shared;
mod traefik;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use skep_options::{SCALE, backup, hosts};

use self::auth::AuthNames;
use self::shared::shared_objects;
use self::traefik::TraefikNames;
use crate::load::Project;
use crate::node::{Map, Value, YamlNode, mapping};
use crate::report::{FileErrors, ProblemReport};
use crate::stack::file_labels;
use crate::swarm_name;

/// Compose file with changes for previews, beside the main file.
pub const PREVIEW_FILE: &str = "compose.preview.yaml";
/// Labels with host names of a service.
const HOSTS: [&str; 2] = [hosts::HOST, hosts::REDIRECT];
/// Starts of the labels that a preview does not get: autoscaling, and backups, which would go to the target of the first stack.
const DROPPED: [&str; 2] = [SCALE, backup::BACKUP];
/// Sections whose objects can have a name of their own in the swarm.
const SECTIONS: [&str; 4] = ["networks", "volumes", "secrets", "configs"];

impl Project {
    /// Gives each service of the project one task, free published ports, and host names that begin with `prefix`. All objects get
    /// names of the new stack, `stack`; `first` is the name of the first one. Returns the objects outside of the stack that the services share
    /// with others.
    ///
    /// # Errors
    /// Returns the position of each shared object, unless `with_external` permits them, and of each rule for Traefik that does not
    /// list its host names.
    pub fn make_preview(
        &mut self,
        first: &str,
        stack: &str,
        prefix: &str,
        with_external: bool,
    ) -> Result<Vec<String>, FileErrors> {
        let shared = shared_objects(&self.root);
        if !with_external {
            let mut report = ProblemReport::default();
            for (position, object) in &shared {
                let text =
                    format!("a preview must not use {object}: replace it in compose.preview.yaml, or use --with-external");
                report.error(position, text);
            }
            report.finish()?;
        }
        follow_builds(&mut self.root, first);
        let new_names = new_names(&self.root, first, stack);
        let keys = self.root.get("services").into_iter().flat_map(YamlNode::entries).map(|(key, _)| key);
        let services = keys.map(|key| (swarm_name(first, key).to_ascii_lowercase(), swarm_name(stack, key))).collect();
        let Some(root) = self.root.map_mut() else { return Ok(Vec::new()) };
        let labels = all_labels(root);
        let auth = AuthNames::new(prefix, services, &labels);
        for labels in labels {
            auth.change(labels);
        }
        for section in SECTIONS {
            for object in children(root, section).filter(|object| !object.is_true("external")) {
                if let Some(fields) = object.map_mut() {
                    fields.remove("name");
                }
            }
        }
        for service in children(root, "services") {
            auth.change_settings(service, &|value| value.at.file.ends_with(PREVIEW_FILE));
            change_service(service, prefix, &new_names);
        }
        change_traefik(root, prefix)?;
        Ok(shared.into_iter().map(|(_, object)| object).collect())
    }

    /// Returns the name that each volume has in a stack, by its key. Those that are external or have options are left out.
    #[must_use]
    pub fn volume_names(&self, stack: &str) -> BTreeMap<String, String> {
        let volumes = self.root.get("volumes").into_iter().flat_map(YamlNode::entries).map(|(key, volume)| (key, &volume.node));
        let own = volumes.filter(|(_, volume)| !volume.is_true("external") && volume.get("driver_opts").is_none());
        let name = |key: &String, volume: &YamlNode| {
            volume.get("name").and_then(YamlNode::scalar).unwrap_or_else(|| format!("{stack}_{key}"))
        };
        own.map(|(key, volume)| (key.clone(), name(key, volume))).collect()
    }

    /// Returns the project's paths that a preview would get as mounts and configs, just as the first stack does. Those that
    /// [`PREVIEW_FILE`] names are meant for previews.
    #[must_use]
    pub fn common_paths(&self) -> BTreeSet<PathBuf> {
        let services = || self.root.get("services").into_iter().flat_map(YamlNode::entries).map(|(_, service)| &service.node);
        let sources = |key: &'static str| services().flat_map(move |one| one.list(key)).filter_map(|item| item.get("source"));
        let configs = sources("configs").filter_map(|key| self.root.get("configs")?.get(key.str()?)?.get("file"));
        let all = sources("volumes").filter(|source| source.was_relative).chain(configs);
        all.filter(|path| !path.at.file.ends_with(PREVIEW_FILE)).filter_map(YamlNode::scalar).map(PathBuf::from).collect()
    }
}

/// Returns the values of a mapping below `key`.
fn children<'a>(parent: &'a mut Map, key: &str) -> impl Iterator<Item = &'a mut YamlNode> {
    let section = parent.get_mut(key).and_then(|entry| entry.node.map_mut());
    section.into_iter().flatten().map(|(_, entry)| &mut entry.node)
}

/// Lets services and Dockerfiles that name the image of another service's build use the preview's build.
fn follow_builds(root: &mut YamlNode, first: &str) {
    let plain = |image: &str| image.strip_suffix(":latest").unwrap_or(image).to_owned();
    let mut builders = BTreeMap::new();
    for (key, service) in root.services_mut() {
        let Some(build) = service.get("build") else { continue };
        let own = service.get("image").and_then(YamlNode::scalar).unwrap_or_else(|| format!("{}-{key}", first.to_lowercase()));
        let names = build.list("tags").iter().filter_map(YamlNode::str).chain([own.as_str()]);
        builders.extend(names.map(|name| (plain(name), key.clone())));
    }
    for (key, service) in root.services_mut() {
        let names = Vec::from_iter(builders.iter().filter(|(_, builder)| **builder == *key).map(|(name, _)| name.as_str()));
        if !names.is_empty() {
            service.set(crate::builds::FORMER_NAMES, YamlNode::text(&service.at, names.join(" ")));
        }
    }
    for (_, service) in root.services_mut().filter(|(_, service)| service.get("build").is_none()) {
        if let Some(builder) = service.get("image").and_then(|image| builders.get(&plain(image.str()?))) {
            service.set(crate::adapt::IMAGE_OF, YamlNode::text(&service.at, builder));
        }
    }
}

/// Names of the project's secrets and configs in the preview, by their section and their name in the first stack.
type NewNames = BTreeMap<(&'static str, String), String>;

fn new_names(root: &YamlNode, first: &str, stack: &str) -> NewNames {
    let mut names = NewNames::new();
    for section in ["secrets", "configs"] {
        let objects = root.get(section).into_iter().flat_map(YamlNode::entries);
        for (key, object) in objects.filter(|(_, object)| !object.node.is_true("external")) {
            let given = object.node.get("name").and_then(YamlNode::scalar);
            names.insert((section, given.unwrap_or_else(|| format!("{first}_{key}"))), format!("{stack}_{key}"));
        }
    }
    names
}

/// Adds the prefix to each host name. That of a wildcard stays behind its star.
fn with_prefix(hosts: &str, prefix: &str) -> String {
    let change = |host: &str| match host.strip_prefix("*.") {
        Some(rest) => format!("*.{prefix}.{rest}"),
        None => format!("{prefix}.{host}"),
    };
    hosts.split(',').map(|host| change(host.trim())).collect::<Vec<_>>().join(",")
}

/// Returns the labels of all services and of their containers.
fn all_labels(root: &mut Map) -> Vec<&mut Map> {
    let mut all: Vec<&mut Map> = Vec::new();
    for (key, entry) in children(root, "services").filter_map(YamlNode::map_mut).flatten() {
        let labels = match key.as_str() {
            "labels" => Some(entry),
            "deploy" => entry.node.map_mut().and_then(|deploy| deploy.get_mut("labels")),
            _ => None,
        };
        all.extend(labels.and_then(|labels| labels.node.map_mut()));
    }
    all
}

/// Changes Traefik's labels, which belong to services or to their containers.
fn change_traefik(root: &mut Map, prefix: &str) -> Result<(), FileErrors> {
    let all = all_labels(root);
    let names = TraefikNames::new(prefix, all.iter().flat_map(|labels| labels.keys()));
    let mut report = ProblemReport::default();
    for labels in all {
        names.change(labels, &mut report);
    }
    report.finish().map(drop)
}

/// Changes Skep's labels of a service.
fn change_labels(labels: &mut Map, prefix: &str, new_names: &NewNames) {
    labels.retain(|key, _| !DROPPED.iter().any(|start| key.starts_with(start)));
    for key in HOSTS {
        if let Some(host) = labels.get_mut(key)
            && let Some(names) = host.node.str().map(|names| with_prefix(names, prefix))
        {
            host.node.value = Value::Str(names);
        }
    }
    for (label, section) in file_labels() {
        if let Some(entry) = labels.get_mut(label)
            && let Some(name) = entry.node.str().and_then(|name| new_names.get(&(section, name.trim().to_owned())))
        {
            entry.node.value = Value::Str(name.clone());
        }
    }
}

fn change_service(service: &mut YamlNode, prefix: &str, new_names: &NewNames) {
    let at = service.at.clone();
    let Some(fields) = service.map_mut() else { return };
    if let Some(build) = fields.get_mut("build") {
        // The image of the first stack keeps all its names.
        if let Some(settings) = build.node.map_mut() {
            settings.remove("tags");
        }
        fields.remove("image");
    }
    let scale = fields.remove("scale").map(|entry| entry.node);
    if let Some(Value::List(ports)) = fields.get_mut("ports").map(|entry| &mut entry.node.value) {
        ports.iter_mut().filter_map(YamlNode::map_mut).for_each(|port| drop(port.remove("published")));
    }
    if fields.get("deploy").is_none_or(|deploy| deploy.node.map().is_none()) {
        service.set("deploy", mapping(&at, []));
    }
    let Some(deploy) = service.map_mut().and_then(|fields| fields.get_mut("deploy")).map(|entry| &mut entry.node) else {
        return;
    };
    if let Some(labels) = deploy.map_mut().and_then(|deploy| deploy.get_mut("labels")).and_then(|labels| labels.node.map_mut())
    {
        change_labels(labels, prefix, new_names);
    }
    let mode = deploy.get("mode").and_then(YamlNode::str).unwrap_or("replicated").to_ascii_lowercase();
    if mode.ends_with("-job") {
        return;
    }
    let is_off = |count: Option<&YamlNode>| matches!(count.map(|node| &node.value), Some(Value::Int(0)));
    let is_stopped = is_off(deploy.get("replicas").or(scale.as_ref()));
    deploy.set("mode", YamlNode::text(&at, "replicated"));
    deploy.set("replicas", YamlNode::new(&at, Value::Int(i64::from(!is_stopped))));
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::Path;

    use serde_json::json;

    use super::*;
    use crate::load::{FileReader, LoadOptions, load};

    struct Memory(&'static str);

    impl FileReader for Memory {
        fn read(&self, path: &Path, _: usize) -> Result<Option<Vec<u8>>, String> {
            Ok(Some(if path.ends_with("pw") { b"secret".to_vec() } else { self.0.as_bytes().to_vec() }))
        }
    }

    fn project(text: &'static str) -> Project {
        let options = LoadOptions {
            files: vec!["a.yml".to_owned()],
            directory: "/x".into(),
            environment: BTreeMap::new(),
            dotenv: None,
            interpolate: true,
        };
        load(&options, &Memory(text)).unwrap()
    }

    #[test]
    fn preview_has_its_own_names_ports_and_one_task() {
        let text = "
services:
  web:
    build: .
    image: my/web
    ports: ['8080:80']
    volumes: ['data:/data']
    secrets: [pw]
    deploy: {replicas: 5, labels: {skep.host: 'a.test, *.b.test/api', skep.host.redirect: a.test, skep.scale.max: '9'}}
  agent: {image: i, deploy: {mode: global}}
  off: {image: i, scale: 0}
volumes: {data: {name: shared}}
secrets: {pw: {name: shared, file: pw}}
";
        let mut project = project(text);
        assert_eq!(project.make_preview("shop", "shop-pr-1", "pr-1", false).unwrap(), Vec::<String>::new());
        project.take_builds("shop-pr-1", Path::new("/x")).unwrap();
        let stack = project.stack("shop-pr-1", &Memory(text)).unwrap();
        let bodies: BTreeMap<&str, &serde_json::Value> = stack.services.iter().map(|s| (s.key.as_str(), &s.body)).collect();
        let web = bodies["web"];
        assert_eq!(web["Labels"]["skep.host"], "pr-1.a.test,*.pr-1.b.test/api");
        assert_eq!(web["Labels"]["skep.host.redirect"], "pr-1.a.test");
        assert!(web["Labels"]["skep.scale.max"].is_null());
        assert_eq!(web["TaskTemplate"]["ContainerSpec"]["Image"], "shop-pr-1-web:latest");
        assert_eq!(web["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["Source"], "shop-pr-1_data");
        assert_eq!(stack.secrets[0].name, "shop-pr-1_pw");
        let port = &web["EndpointSpec"]["Ports"][0];
        assert_eq!((&port["TargetPort"], port["PublishedPort"].is_null()), (&json!(80), true));
        for (service, replicas) in [("web", 1), ("agent", 1), ("off", 0)] {
            assert_eq!(bodies[service]["Mode"], json!({"Replicated": {"Replicas": replicas}}), "{service}");
        }
    }

    #[test]
    fn labels_for_traefik_get_their_own_hosts_and_names() {
        let text = "
services:
  web:
    image: i
    deploy:
      labels:
        - traefik.http.routers.web.rule=Host(`a.test`)
        - traefik.http.routers.web.service=Web@swarm
        - traefik.http.routers.web.middlewares=auth, redirect,auth@file
        - traefik.http.routers.web.tls.domains[0].main=a.test
        - traefik.http.services.web.loadbalancer.server.port=80
        - traefik.frontend.rule=Host:a.test
        - traefik.backend=web
        - traefik.docker.network=public
  other: {image: i, deploy: {labels: {traefik.http.middlewares.auth.basicauth.users: 'a:b'}}}
  off: {image: i, deploy: {labels: {traefik.enable: false, traefik.http.routers.off.rule: 'PathPrefix(`/`)'}}}
";
        let mut changed = project(text);
        changed.make_preview("shop", "shop-pr-1", "pr-1", false).unwrap();
        let stack = changed.stack("shop-pr-1", &Memory(text)).unwrap();
        let labels = |key: &str| &stack.services.iter().find(|service| service.key == key).unwrap().body["Labels"];
        for (key, value) in [
            ("http.routers.pr-1-web.rule", "Host(`pr-1.a.test`)"),
            ("http.routers.pr-1-web.service", "pr-1-Web@swarm"),
            ("http.routers.pr-1-web.middlewares", "pr-1-auth,redirect,auth@file"),
            ("http.routers.pr-1-web.tls.domains[0].main", "pr-1.a.test"),
            ("http.services.pr-1-web.loadbalancer.server.port", "80"),
            ("frontend.rule", "Host:pr-1.a.test"),
            ("backend", "pr-1-web"),
            ("docker.network", "public"),
        ] {
            assert_eq!(labels("web")[format!("traefik.{key}")], value, "{key}");
        }
        assert!(labels("web")["traefik.http.routers.web.rule"].is_null());
        assert_eq!(labels("other")["traefik.http.middlewares.pr-1-auth.basicauth.users"], "a:b");

        let text = "services: {web: {image: i, labels: {traefik.http.routers.web.rule: 'HostRegexp(`.+`)'}}}";
        let errors = project(text).make_preview("shop", "shop-pr-1", "pr-1", true).unwrap_err();
        assert!(errors.list[0].text.starts_with("the rule traefik.http.routers.web.rule cannot get the host names"));
    }

    #[test]
    fn external_objects_are_rejected_by_name() {
        let text = "
services:
  web:
    image: i
    volumes: ['data:/a', '/srv:/b', 'nfs:/c', 'own:/d', 'memory:/e']
    secrets: [pw]
    networks: [back, own]
volumes:
  data: {external: true}
  nfs: {driver_opts: {type: nfs, o: addr=10.0.0.1, device: ':/export'}}
  memory: {driver_opts: {type: tmpfs, device: tmpfs}}
  own: {}
  unused: {external: true}
secrets: {pw: {external: true}}
networks: {back: {external: true}, own: {}}
";
        let errors = project(text).make_preview("shop", "shop-pr-1", "pr-1", false).unwrap_err();
        let expected = [
            "the directory /srv of its node",
            "the files of volume data",
            "the files of volume nfs",
            "the external secret pw",
            "the external network back",
        ];
        let texts: Vec<&str> = errors.list.iter().map(|error| error.text.as_str()).collect();
        assert_eq!(texts.len(), expected.len(), "{texts:#?}");
        for (text, object) in texts.iter().zip(expected) {
            assert!(text.starts_with(&format!("a preview must not use {object}: replace it")), "{text}");
        }
        assert_eq!(project(text).make_preview("shop", "shop-pr-1", "pr-1", true).unwrap(), expected);
    }

    #[test]
    fn other_ways_to_the_node_are_rejected() {
        let volume = "the files of volume v";
        for (text, expected) in [
            ("volumes: ['v:/d']}}\nvolumes: {v: {driver_opts: {type: tmpfs, o: bind, device: /etc}}}", volume),
            ("volumes: ['v:/d']}}\nvolumes: {v: {driver_opts: {type: tmpfs, o: 'size=1m,rbind', device: tmpfs}}}", volume),
            ("volumes: ['v:/d']}}\nvolumes: {v: {driver: sshfs, driver_opts: {sshcmd: 'root@db:/data'}}}", volume),
            ("volumes: ['v:/d']}}\nvolumes: {v: {driver: other, driver_opts: {type: tmpfs}}}", volume),
            ("}}\nnetworks: {default: {external: true, name: host}}", "the external network default"),
            ("networks: []}}\nnetworks: {default: {external: {name: shop_default}}}", "the external network default"),
            ("networks: [n]}}\nnetworks: {n: {driver: macvlan}}", "the network n of the driver macvlan"),
            ("cap_add: [ALL]}}", "the capability ALL"),
            ("cap_add: [chown, cap_sys_admin]}}", "the capability SYS_ADMIN"),
            ("build: {context: ., network: host}}}", "the network host for its build"),
            ("build: {context: ., entitlements: [security.insecure]}}}", "the entitlement security.insecure for its build"),
        ] {
            let text = format!("services: {{w: {{image: i, {text}").leak();
            let errors = project(text).make_preview("shop", "shop-pr-1", "pr-1", false).expect_err(text);
            assert!(errors.list[0].text.starts_with(&format!("a preview must not use {expected}:")), "{errors:?}");
            assert_eq!(project(text).make_preview("shop", "shop-pr-1", "pr-1", true).unwrap(), [expected]);
        }
        let harmless = "
services: {w: {image: i, cap_drop: [ALL], cap_add: [NET_BIND_SERVICE], networks: [own], volumes: ['v:/d', 'p:/p']}}
volumes: {v: {driver: local, driver_opts: {type: tmpfs, device: tmpfs, o: 'size=1m,uid=5,noexec'}}, p: {driver: plugin}}
networks: {default: {external: true}, own: {driver: overlay}}
";
        assert_eq!(project(harmless).make_preview("shop", "shop-pr-1", "pr-1", false).unwrap(), [""; 0]);
    }

    #[test]
    fn preview_gets_no_backups_tags_or_secrets_of_the_first_stack() {
        let text = "
services:
  web:
    build: {context: ., tags: ['shop-web:latest']}
    deploy:
      labels: {skep.backup: '@daily', skep.backup.to: /backups, skep.backup.secret: key, skep.host.auth: shop_users,
               skep.host.pause: page, skep.host.certificate: wildcard}
secrets: {users: {file: pw}, wildcard: {external: true}}
configs: {pause: {name: page, content: x}}
";
        let mut project = project(text);
        project.make_preview("shop", "shop-pr-1", "pr-1", true).unwrap();
        let builds = project.take_builds("shop-pr-1", Path::new("/x")).unwrap();
        assert_eq!(builds[0].options, ["--tag", "shop-pr-1-web:latest"]);
        let stack = project.stack("shop-pr-1", &Memory(text)).unwrap();
        let mut labels = stack.services[0].body["Labels"].as_object().unwrap().clone();
        labels.retain(|key, _| key.starts_with("skep."));
        let expected = json!({"skep.host.auth": "shop-pr-1_users", "skep.host.pause": "shop-pr-1_pause", "skep.host.certificate": "wildcard"});
        assert_eq!(json!(labels), expected);
    }

    #[test]
    fn forward_auth_uses_the_services_of_the_preview() {
        for (address, expected) in [
            ("http://shop_auth:9091/verify", "http://shop-pr-1_auth:9091/verify"),
            ("https://Auth.test/verify?rd=x", "https://pr-1.auth.test/verify?rd=x"),
            ("https://a.test/oauth2/auth", "https://pr-1.a.test/oauth2/auth"),
            ("https://b.test/sso", "https://pr-1.b.test/sso"),
            // Each stack has this name.
            ("http://auth:9091/verify", "http://auth:9091/verify"),
            // Other stacks have these.
            ("http://sso_auth:9091", "http://sso_auth:9091"),
            ("https://a.test/oauth22", "https://a.test/oauth22"),
            ("https://b.test/other", "https://b.test/other"),
        ] {
            let text = "
services:
  auth: {image: i, deploy: {labels: {skep.host: 'auth.test, a.test/oauth2'}}}
  sso: {image: i, deploy: {labels: {traefik.http.routers.sso.rule: 'Host(`b.test`) && PathPrefix(`/sso`)'}}}
  web: {image: i, deploy: {labels: {skep.host: web.test, skep.host.auth: 'ADDRESS'}}}
  wiki: {image: i, deploy: {labels: {traefik.http.middlewares.m.forwardAuth.address: 'ADDRESS'}}}
";
            let text: &str = text.replace("ADDRESS", address).leak();
            let mut project = project(text);
            project.make_preview("shop", "shop-pr-1", "pr-1", false).unwrap();
            let stack = project.stack("shop-pr-1", &Memory(text)).unwrap();
            let labels = |key: &str| &stack.services.iter().find(|service| service.key == key).unwrap().body["Labels"];
            assert_eq!(labels("web")["skep.host.auth"], expected);
            assert_eq!(labels("wiki")["traefik.http.middlewares.pr-1-m.forwardAuth.address"], expected);
        }
    }

    #[test]
    fn settings_get_the_host_names_of_the_preview() {
        for (value, expected) in [
            ("https://shop.test", "https://pr-1.shop.test"),
            ("Shop.test:443,localhost,shop.test", "pr-1.Shop.test:443,localhost,pr-1.shop.test"),
            ("https://a.test/api/v1 https://a.test/apis", "https://pr-1.a.test/api/v1 https://a.test/apis"),
            ("mail@shop.test .shop.test db.shop.test shop.test.org /srv/shop.test", ""),
        ] {
            let text = format!(
                "services: {{web: {{image: i, environment: {{A: '{value}'}}, command: ['{value}'], \
                 deploy: {{labels: {{skep.host: 'shop.test, a.test/api'}}}}}}}}"
            );
            let text: &str = text.leak();
            let mut project = project(text);
            project.make_preview("shop", "shop-pr-1", "pr-1", false).unwrap();
            let stack = project.stack("shop-pr-1", &Memory(text)).unwrap();
            let container = &stack.services[0].body["TaskTemplate"]["ContainerSpec"];
            let expected = if expected.is_empty() { value } else { expected };
            assert_eq!([&container["Env"], &container["Args"]], [&json!([format!("A={expected}")]), &json!([expected])]);
        }
    }

    #[test]
    fn later_builds_are_based_on_those_of_the_preview() {
        let mut project = project("services:\n  a: {build: ., depends_on: [b]}\n  b: {build: ., image: my/base}\n");
        project.make_preview("shop", "shop-pr-1", "pr-1", false).unwrap();
        let builds = project.take_builds("shop-pr-1", Path::new("/x")).unwrap();
        let options = Vec::from_iter(builds.iter().map(|build| build.options[2..].join(" ")));
        assert_eq!(options, ["", "--build-context my/base=docker-image://shop-pr-1-b:latest"]);
    }
}
