//! The decisions for keys. Each route, field and label of the API needs one, so these tests take their lists from the API itself.

mod fields;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};
use skep_options::EXPIRES;
use skep_types::file::{FileKind, FileSpec, StoredFile};
use skep_types::history::STACK_LABEL;
use skep_types::object::{Meta, Network, Service};
use skep_types::spec::{Labels, NetworkSpec, ServiceSpec};
use skep_types::stack_key::StackKey;
use skep_types::{FileId, Ipv4Net, NetworkId, ServiceId, Time};

use super::rules::{Checked, Rules, Stage, Tables};
use crate::error::{ApiError, Handled};
use crate::swarm::services;

const IMAGE: &str = "web:1@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
/// The stacks of the networks, secrets and configs, by their numbers.
const STACKS: [&str; 3] = ["shop", "blog", "shop-pr-1"];

fn labels(stack: &str) -> Labels {
    let end = stack.contains("-pr-").then(|| (EXPIRES.to_owned(), "2030-01-01T00:00:00Z".to_owned()));
    [(STACK_LABEL.to_owned(), stack.to_owned())].into_iter().chain(end).collect()
}

fn merge(into: &mut Value, patch: &Value) {
    match (into, patch) {
        (Value::Object(fields), Value::Object(more)) => {
            more.iter().for_each(|(name, value)| merge(fields.entry(name).or_insert(Value::Null), value))
        }
        (into, _) => *into = patch.clone(),
    }
}

/// Reads the service `STACK_web` with more fields.
fn read(stack: &str, patch: &Value) -> Handled<ServiceSpec> {
    let mut body =
        json!({"Name": format!("{stack}_web"), "Labels": labels(stack), "TaskTemplate": {"ContainerSpec": {"Image": IMAGE}}});
    merge(&mut body, patch);
    let find = |name: &str| {
        let own = (100..).zip(STACKS).find(|(_, stack)| name == format!("{stack}_net")).map(|(id, _)| NetworkId(id));
        own.or_else(|| NetworkId::find_predefined(name)).ok_or_else(|| ApiError::invalid(name))
    };
    services::read_with(body.into(), find)
}

fn container(fields: &Value) -> Value {
    json!({"TaskTemplate": {"ContainerSpec": fields}})
}

fn volume(name: &str) -> Value {
    container(&json!({"Mounts": [{"Type": "volume", "Source": name, "Target": "/data"}]}))
}

/// A key for `shop`, in a swarm where `blog` has one object of each kind.
struct Swarm {
    key: StackKey,
    tables: Tables,
}

impl Swarm {
    fn new() -> Self {
        let mut tables = Tables::default();
        for (id, stack) in (100..).zip(STACKS) {
            let spec = NetworkSpec { name: format!("{stack}_net"), labels: labels(stack), ..NetworkSpec::default() };
            let subnet = Ipv4Net::new([10, 0, 0, 0].into(), 24);
            let network =
                Network { id: NetworkId(id), meta: Meta::default(), spec, subnet, gateway: subnet.addr, vni: 0, v6: None };
            tables.networks.push(Arc::new(network));
            for (id, kind) in [(id, FileKind::Secret), (id + 100, FileKind::Config)] {
                let name = format!("{stack}_file");
                let spec =
                    FileSpec { kind, name, labels: labels(stack), data: Default::default(), template: false, driver: None };
                tables.files.push(Arc::new(StoredFile { id: FileId(id), meta: Meta::default(), spec }));
            }
        }
        let key =
            StackKey { stack: "shop".into(), hosts: vec!["*.example.com".into()], ports: vec![8080], ..StackKey::default() };
        let mut swarm = Self { key, tables };
        let mut blog = volume("shop_shared");
        blog["Labels"] = json!({"skep.host": "blog.example.com", "skep.host.port": "80", "traefik.http.routers.b.middlewares": "login@swarm"});
        swarm.deploy("blog", &blog);
        swarm
    }

    /// Deploys as the administrator.
    fn deploy(&mut self, stack: &str, patch: &Value) {
        let id = ServiceId(self.tables.services.len() as u128);
        self.tables.services.push(Arc::new(Service::new(id, read(stack, patch).expect("a spec"), Time(0))));
    }

    fn rules<'a>(&'a self, stack: &'a str) -> Rules<'a> {
        Rules::new(&self.key, &self.tables, stack).expect("its stack")
    }

    fn check(&self, stack: &str, patch: &Value) -> Checked {
        self.rules(stack).check_service(&read(stack, patch).unwrap_or_else(|error| panic!("{patch}: {error:?}")), Stage::Final)
    }

    fn allows(&self, stack: &str, patch: &Value) -> bool {
        self.check(stack, patch).is_ok()
    }
}

/// Returns the methods and patterns in the source of a router.
fn routes(source: &str) -> BTreeSet<String> {
    let of_line = |line: &str| {
        let (pattern, handlers) = line.trim().strip_prefix(".route(\"")?.split_once('"')?;
        let has = |method: &&str| [" ", "."].iter().any(|before| handlers.contains(&format!("{before}{method}(")));
        let methods = ["get", "head", "post", "put", "patch", "delete"].into_iter().filter(has);
        Some(methods.map(|method| format!("{} {pattern}", method.to_uppercase())).collect::<Vec<_>>())
    };
    assert_eq!(source.matches(".route(").count(), source.lines().filter_map(of_line).filter(|all| !all.is_empty()).count());
    source.lines().filter_map(of_line).flatten().collect()
}

#[test]
fn each_route_is_offered_or_known_to_be_refused() {
    let all = routes(include_str!("../router.rs"));
    let offered = routes(include_str!("routes.rs"));
    let refused: BTreeSet<String> = include_str!("tests/refused.txt").lines().map(str::to_owned).collect();
    assert_eq!(Vec::from_iter(offered.difference(&all)), [""; 0], "these routes of keys do not exist");
    let undecided =
        Vec::from_iter(all.difference(&offered).cloned().collect::<BTreeSet<_>>().symmetric_difference(&refused).cloned());
    assert!(undecided.is_empty(), "add these to `keys::routes` or to refused.txt, or remove them:\n{}", undecided.join("\n"));
}

#[test]
fn key_keeps_what_its_stack_has_and_no_variation_of_it() {
    let bind = |path: &str, read_only: bool| json!({"Type": "bind", "Source": path, "Target": "/mnt", "ReadOnly": read_only});
    let device = |path: &str| json!({"HostConfig": {"Devices": [{"PathOnHost": path, "PathInContainer": "/dev/x", "CgroupPermissions": "r"}]}});
    let log =
        |address: &str| json!({"TaskTemplate": {"LogDriver": {"Name": "syslog", "Options": {"syslog-address": address}}}});
    let port = |port: u16| json!({"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": port}]}});
    for (given, other) in [
        (container(&json!({"Mounts": [bind("/etc/app", true)]})), container(&json!({"Mounts": [bind("/etc/app", false)]}))),
        (container(&json!({"Mounts": [bind("/etc/app", true)]})), container(&json!({"Mounts": [bind("/etc", true)]}))),
        (container(&device("/dev/zero")), container(&device("/dev/sda"))),
        (log("udp://logs:514"), log("unix:///run/skep/docker.sock")),
        (port(80), port(22)),
        (volume("old"), volume("older")),
        (container(&json!({"Image": "web:1"})), container(&json!({"Image": "blog-web"}))),
    ] {
        let mut swarm = Swarm::new();
        assert!(!swarm.allows("shop", &given), "{given}");
        swarm.deploy("shop", &given);
        assert_eq!(swarm.check("shop", &given), Ok(()));
        assert!(!swarm.allows("shop", &other), "{other}");
        assert!(!swarm.allows("shop-pr-1", &given), "a preview gets {given}");
    }
}

#[test]
fn earlier_rights_end_when_another_stack_takes_the_object() {
    let host = |name: &str| json!({"Labels": {"skep.host": name, "skep.host.port": "80"}});
    for (given, taken) in [(volume("old"), volume("old")), (host("shop.test/login"), host("shop.test"))] {
        let mut swarm = Swarm::new();
        swarm.tables.earlier.push(read("shop", &given).expect("a spec"));
        assert_eq!(swarm.check("shop", &given), Ok(()));
        swarm.deploy("wiki", &taken);
        assert!(!swarm.allows("shop", &given), "{given}");
        assert!(!swarm.allows("shop-pr-1", &host("pr-1.shop.test")));
        assert!(swarm.check("shop", &given).is_err_and(|refusal| !refusal.contains("--host")));
    }
    let secret = |id: u128| {
        let file = json!({"Name": "a", "UID": "0", "GID": "0", "Mode": 256});
        container(&json!({"Secrets": [{"SecretID": FileId(id).to_string(), "SecretName": "blog_file", "File": file}]}))
    };
    for (earlier, is_allowed) in [(101, true), (7, false)] {
        let mut swarm = Swarm::new();
        swarm.tables.earlier.push(read("shop", &secret(earlier)).expect("a spec"));
        assert_eq!(swarm.allows("shop", &secret(101)), is_allowed);
    }
}

#[test]
fn ways_to_the_host_of_two_services_are_not_combined() {
    let mut swarm = Swarm::new();
    let with = |name: &str, capabilities: &[&str]| json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"CapabilityAdd": capabilities}}});
    swarm.deploy("shop", &with("shop_a", &["NET_ADMIN", "SYS_TIME"]));
    swarm.deploy("shop", &with("shop_b", &["SYS_PTRACE"]));
    assert!(swarm.allows("shop", &with("shop_c", &["SYS_TIME"])));
    assert!(!swarm.allows("shop", &with("shop_c", &["SYS_TIME", "SYS_PTRACE"])));
}

#[test]
fn host_names_are_given_or_follow_from_those_of_the_stack() {
    let mut swarm = Swarm::new();
    let host = |name: &str| json!({"Labels": {"skep.host": name, "skep.host.port": "80"}});
    swarm.deploy("shop", &host("shop.test"));
    for (stack, name, is_allowed) in [
        ("shop", "shop.test/api", true),
        ("shop", "new.example.com", true),
        ("shop", "www.shop.test", false),
        ("shop", "blog.example.com/login", false),
        ("shop-pr-1", "pr-1.shop.test", true),
        ("shop-pr-1", "pr-1.new.example.com", true),
        ("shop-pr-1", "pr-2.shop.test", false),
        ("shop-pr-1", "shop.test/login", false),
        ("shop-pr-1", "new.example.com", false),
        ("shop-pr-1", "pr-1.other.test", false),
    ] {
        assert_eq!(swarm.allows(stack, &host(name)), is_allowed, "{stack}: {name}");
    }
}

#[test]
fn names_of_a_stack_with_the_same_start_are_foreign() {
    let mut swarm = Swarm::new();
    assert!(swarm.allows("shop", &volume("shop_old_db")) && swarm.allows("shop", &volume("shop_o{{.Task.Slot}}")));
    swarm.deploy("shop_old", &json!({}));
    for patch in [volume("shop_old_db"), volume("shop_o{{.Task.Slot}}"), volume("shop_shared"), json!({"Name": "shop_old_web"})]
    {
        assert!(!swarm.allows("shop", &patch), "{patch}");
    }
    assert!(swarm.allows("shop", &volume("shop_db_data")));
}

#[test]
fn preview_ends_and_gets_neither_ports_nor_backups() {
    let mut swarm = Swarm::new();
    let backup = json!({"Labels": {"skep.backup.to": "s3://b", "skep.backup.secret": "key"}});
    let settings = [(skep_options::protect::TO, "s3://b"), (skep_options::protect::SECRET, "key")];
    swarm.tables.settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    for patch in [backup, json!({"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]}})] {
        assert!(swarm.allows("shop", &patch) && !swarm.allows("shop-pr-1", &patch), "{patch}");
    }
    let mut endless = read("shop-pr-1", &json!({})).expect("a spec");
    endless.labels.remove(EXPIRES);
    assert!(swarm.rules("shop-pr-1").check_service(&endless, Stage::Final).is_err());
}

#[test]
fn stored_password_goes_to_no_other_registry() {
    let mut swarm = Swarm::new();
    let mut deployed = read("shop", &json!({})).expect("a spec");
    deployed.task.registry_auth = Some("password".into());
    swarm.tables.services.push(Arc::new(Service::new(ServiceId(9), deployed, Time(0))));
    assert!(swarm.allows("shop", &json!({})));
    assert!(!swarm.allows("shop", &container(&json!({"Image": format!("registry.test/{IMAGE}")}))));
    let mount = json!({"Type": "image", "Source": format!("registry.test/{IMAGE}"), "Target": "/mnt"});
    assert!(!swarm.allows("shop", &container(&json!({"Mounts": [mount]}))));
    let mut moved = read("shop", &container(&json!({"Image": format!("registry.test/{IMAGE}")}))).expect("a spec");
    for (credentials, is_allowed) in [("password", false), ("its own", true)] {
        moved.task.registry_auth = Some(credentials.into());
        assert_eq!(swarm.rules("shop").check_service(&moved, Stage::Final).is_ok(), is_allowed);
    }
}

#[test]
fn placeholders_lead_to_no_other_volume_or_path() {
    let mut swarm = Swarm::new();
    swarm.deploy("wiki", &volume("shop_x{{.Task.Slot}}"));
    for name in ["shop_{{\"shared\"}}", "shop_x1", "shop_y{{.Service.Labels.v}}"] {
        assert!(!swarm.allows("shop", &volume(name)), "{name}");
    }
    let bind = |directory: &str, other: &str| {
        let mut patch =
            container(&json!({"Mounts": [{"Type": "bind", "Source": "/srv/{{.Service.Labels.place}}", "Target": "/mnt"}]}));
        patch["Labels"] = json!({"place": directory, "version": other});
        patch
    };
    swarm.deploy("shop", &bind("shop", "1"));
    assert!(swarm.allows("shop", &bind("shop", "2")) && !swarm.allows("shop", &bind("../etc", "1")));
}

#[test]
fn names_in_a_shared_network_belong_to_their_first_owner() {
    let mut swarm = Swarm::new();
    let alias = |name: &str| json!({"TaskTemplate": {"Networks": [{"Target": "blog_net", "Aliases": [name]}]}});
    swarm.deploy("wiki", &alias("auth"));
    swarm.deploy("shop", &alias("web"));
    assert_eq!(["web", "new", "Auth", "wiki_web"].map(|name| swarm.allows("shop", &alias(name))), [true, true, false, false]);
}

#[test]
fn middleware_can_come_with_its_user_but_names_no_foreign_login() {
    let swarm = Swarm::new();
    let with = |name: &str, labels: Value| read("shop", &json!({"Name": name, "Labels": labels})).expect("a spec");
    let login = |address: &str| {
        with("shop_a", json!({"traefik.enable": "true", "traefik.http.middlewares.m.forwardauth.address": address}))
    };
    let user = with(
        "shop_b",
        json!({
            "traefik.enable": "true", "traefik.http.routers.r.rule": "Host(`new.example.com`)", "traefik.http.routers.r.middlewares": "m",
            "traefik.http.services.r.loadbalancer.server.port": "80",
        }),
    );
    let own = login("http://shop_auth:80/check");
    let mut rules = swarm.rules("shop");
    rules.expect([&own, &user].into_iter());
    assert_eq!([&own, &user].map(|spec| rules.check_service(spec, Stage::Final)), [Ok(()), Ok(())]);
    assert!(rules.check_service(&login("http://blog_web:80/private"), Stage::Final).is_err());
}

#[test]
fn key_shortens_no_retention() {
    let mut swarm = Swarm::new();
    let settings = [(skep_options::protect::TO, "s3://b"), (skep_options::protect::SECRET, "key")];
    swarm.tables.settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let of = |name: &str, labels: Value| {
        let mut patch = volume(name);
        merge(&mut patch, &json!({"Labels": {"skep.backup": "@daily"}}));
        merge(&mut patch, &json!({"Labels": labels}));
        patch
    };
    let keep = |text: &str| json!({"skep.backup.keep": text});
    let own = json!({"skep.backup.to": "/own", "skep.backup.secret": "own"});
    let mut limited = own.clone();
    merge(&mut limited, &keep("1000d 1000w 1000m"));
    for patch in [of("shop_long", keep("7d 4w 12m 5y")), of("shop_short", keep("1d")), of("shop_all", own.clone())] {
        swarm.deploy("shop", &patch);
        assert_eq!(swarm.check("shop", &patch), Ok(()));
    }
    for patch in [of("shop_new", json!({})), of("shop_new", keep("72h,7d,4w,12m")), of("shop_short", keep("2d"))] {
        assert_eq!(swarm.check("shop", &patch), Ok(()));
    }
    // A service without labels neither shortens the retention of a volume, nor permits that.
    let mut reader = volume("shop_long");
    reader["Name"] = json!("shop_reader");
    assert_eq!(swarm.check("shop", &reader), Ok(()));
    swarm.deploy("shop", &reader);
    let mut renamed = of("shop_long", json!({}));
    renamed["Name"] = json!("shop_other");
    for patch in [
        of("shop_new", keep("1d")),
        of("shop_new", keep("1000h,12m")),
        of("shop_long", json!({})),
        renamed,
        of("shop_all", limited.clone()),
        of("shop_new", limited),
    ] {
        assert!(swarm.check("shop", &patch).is_err_and(|error| error.contains("cannot shorten the retention")), "{patch}");
    }
}
