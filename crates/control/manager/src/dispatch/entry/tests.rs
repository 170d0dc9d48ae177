//! Tests of what the entries receive.

#![allow(clippy::unwrap_used)]
use skep_state::{Op, Transaction};
use skep_types::file::{FileSpec, StoredFile};
use skep_types::object::*;
use skep_types::session::ManagerMessage;
use skep_types::site::{MANAGED, SiteCertificate, SiteOrder};
use skep_types::spec::*;
use skep_types::{NetworkId, NodeId, Secret, TaskId, Time};

use super::super::agent_view::AgentView;
use super::super::news::Dispatched;
use super::super::tests::{apply, first_messages, messages_after};
use super::*;

fn labels(pairs: &[(&str, &str)]) -> Labels {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn service(id: u128, pairs: &[(&str, &str)]) -> Op {
    let spec =
        ServiceSpec { name: format!("s{id}"), labels: labels(pairs), mode: ServiceMode::Global, ..ServiceSpec::default() };
    Op::PutService(Box::new(Service::new(ServiceId(id), spec, Time(1))))
}

fn task(id: u128, service: u128, desired: TaskState) -> Op {
    let addr = format!("10.0.0.{}/24", 10 + id).parse().unwrap();
    Op::PutTask(Box::new(Task {
        node: Some(NodeId(1)),
        desired,
        status: TaskStatus { state: TaskState::Running, ..TaskStatus::default() },
        networks: vec![Attachment { network: NetworkId(1), addr }],
        ..Task::new(TaskId(id), ServiceId(service), "s")
    }))
}

fn secret(id: u128, name: &str, pairs: &[(&str, &str)]) -> Op {
    let (labels, data) = (labels(pairs), vec![1].into());
    let spec = FileSpec { kind: FileKind::Secret, name: name.into(), labels, data, template: false, driver: None };
    Op::PutFile(Box::new(StoredFile { id: FileId(id), meta: Meta::default(), spec }))
}

fn certificate(file: u128) -> SiteCertificate {
    SiteCertificate { file: FileId(file), from: Time(1), until: Time(9), issuer: String::new() }
}

fn basics() -> Vec<Op> {
    let subnet: skep_types::Ipv4Net = "10.0.0.0/24".parse().unwrap();
    let spec = NetworkSpec { name: "ingress".into(), ingress: true, ..NetworkSpec::default() };
    let (id, gateway) = (NetworkId(1), subnet.nth(1).unwrap());
    let network = Network { id, meta: Meta::default(), spec, subnet, gateway, vni: 4096, v6: None };
    let node = |id| Op::PutNode(Box::new(Node::new(NodeId(id), Role::Worker, Availability::Active)));
    vec![Op::PutNetwork(Box::new(network)), node(1), node(2)]
}

/// A store with views that are kept up to date.
#[derive(Default)]
struct World {
    store: Store,
    kept: Dispatched,
}

impl World {
    fn apply(&mut self, ops: Vec<Op>) {
        apply(&mut self.store, &mut self.kept, ops);
    }

    fn view(&mut self) -> EntryView {
        (*self.kept.views.of_node(NodeId(1)).entry.unwrap()).clone()
    }
}

#[test]
fn entries_follow_services_tasks_and_certificates() {
    let mut world = World::default();
    world.apply(basics());
    assert_eq!(world.kept.views.of_node(NodeId(1)).entry, None, "no service has a host name");
    let web = service(1, &[(hosts::HOST, "b.test/api,a.test"), (hosts::PORT, "8080")]);
    world.apply(vec![web, task(1, 1, TaskState::Running), task(2, 1, TaskState::Running)]);
    let view = world.view();
    let routes: Vec<_> = view.routes.iter().map(|r| (r.host.as_str(), r.path.as_str(), r.port, r.backends.len())).collect();
    assert_eq!(routes, [("a.test", "/", 8080, 2), ("b.test", "/api", 8080, 2)]);

    world.apply(vec![task(2, 1, TaskState::Shutdown)]);
    assert_eq!(world.view().routes.first().unwrap().backends.len(), 1, "a task that stops gets no new requests");

    let answers = vec![ChallengeAnswer { token: "t".into(), answer: "t.key".into() }];
    let order = SiteOrder { begun: Time(1), url: "o".into(), key: Secret::default(), answers, ..SiteOrder::default() };
    let site = Site { name: "a.test".into(), order: Some(order), ..Site::default() };
    world.apply(vec![Op::PutSite(Box::new(site.clone()))]);
    assert_eq!(world.view().answers[0].answer, "t.key");

    let done = Site { order: None, certificate: Some(certificate(7)), ..site };
    world.apply(vec![secret(7, "certificate/a.test", &[(MANAGED, "a.test")]), Op::PutSite(Box::new(done))]);
    let view = world.view();
    assert_eq!(
        (view.answers.len(), &view.certificates.first().unwrap().names[..], view.certificates.first().unwrap().file),
        (0, &["a.test".to_owned()][..], FileId(7))
    );

    // A certificate of the user replaces that of the swarm.
    let own = service(1, &[(hosts::HOST, "a.test"), (hosts::PORT, "8080"), (hosts::CERTIFICATE, "mine")]);
    world.apply(vec![secret(8, "mine", &[]), own]);
    assert_eq!(world.view().certificates.iter().map(|one| one.file).collect::<Vec<_>>(), [FileId(8)]);
    world.apply(vec![Op::DeleteService(ServiceId(1))]);
    assert_eq!(world.kept.views.of_node(NodeId(1)).entry, None);
}

#[test]
fn names_below_a_wildcard_get_its_certificate_also_after_it_is_removed() {
    let mut world = World::default();
    world.apply(basics());
    let site = Site { name: "*.w.test".into(), certificate: Some(certificate(7)), ..Site::default() };
    let named = |id, host| service(id, &[(hosts::HOST, host), (hosts::PORT, "80")]);
    world.apply(vec![named(1, "*.w.test"), named(2, "pr1.w.test"), secret(7, "c", &[]), Op::PutSite(Box::new(site))]);
    let shared =
        |names: &[&str]| [EntryCertificate { names: names.iter().map(|name| (*name).into()).collect(), file: FileId(7) }];
    assert_eq!(world.view().certificates, shared(&["*.w.test", "pr1.w.test"]).into());
    world.apply(vec![Op::DeleteService(ServiceId(1))]);
    assert_eq!(world.view().certificates, shared(&["pr1.w.test"]).into());
}

#[test]
fn rules_name_their_files_and_never_fall_away() {
    let mut world = World::default();
    world.apply(basics());
    let config = |op| match op {
        Op::PutFile(mut file) => {
            file.spec.kind = FileKind::Config;
            Op::PutFile(file)
        }
        other => other,
    };
    world.apply(vec![secret(7, "users", &[]), config(secret(8, "page", &[]))]);
    let pairs = [(hosts::HOST, "a.test"), (hosts::PORT, "80"), (hosts::AUTH, "users")];
    world.apply(vec![service(1, &[&pairs[..], &[(hosts::PAUSE, "page"), (hosts::TIMEOUT, "5s")]].concat())]);
    let view = world.view();
    let rules = Rules { timeout: Some(5000), auth: Some(FileId(7)), pause: Some(FileId(8)), ..Rules::default() };
    assert_eq!((&view.routes.first().unwrap().rules, view.files().collect::<Vec<_>>()), (&rules, vec![FileId(7), FileId(8)]));
    for file in [7, 8] {
        let transaction = Transaction::new(Time(0), vec![], vec![Op::DeleteFile(FileId(file))]);
        assert!(world.store.clone().apply(world.store.applied() + 1, &transaction).is_err(), "file {file} is in use");
    }
    // Without the users, the host name would be open to everybody.
    world.apply(vec![service(1, &[pairs[0], pairs[1], (hosts::AUTH, "none")])]);
    let view = world.view();
    assert_eq!((view.routes.first().unwrap().rules.auth, view.files().count()), (Some(NO_FILE), 0));
}

#[test]
fn host_name_has_one_certificate() {
    let mut world = World::default();
    world.apply(basics());
    let with = |id, name, secret| service(id, &[(hosts::HOST, name), (hosts::PORT, "80"), (hosts::CERTIFICATE, secret)]);
    let site = Site { name: "m.test".into(), certificate: Some(certificate(9)), ..Site::default() };
    world.apply(vec![secret(7, "first", &[]), secret(8, "second", &[]), secret(9, "c9", &[]), Op::PutSite(Box::new(site))]);
    let without = service(3, &[(hosts::HOST, "m.test/api"), (hosts::PORT, "80")]);
    world.apply(vec![with(1, "m.test/other,n.test", "second"), with(2, "m.test", "first"), without]);
    let certificates: Vec<_> = world.view().certificates.iter().map(|one| (one.names.join(","), one.file.0)).collect();
    assert_eq!(certificates, [("m.test".to_owned(), 7), ("n.test".to_owned(), 8)]);
}

#[test]
fn redirects_and_forward_auth_do_not_pause_their_routes() {
    let mut world = World::default();
    world.apply(basics());
    let port = (hosts::PORT, "80");
    let redirect = service(1, &[(hosts::HOST, "a.test,www.a.test"), port, (hosts::REDIRECT, "a.test")]);
    world.apply(vec![redirect, service(2, &[(hosts::HOST, "b.test"), port, (hosts::AUTH, "http://s1")])]);
    let rules = |route: &Route| (route.rules.forward.is_some(), route.rules.redirect.is_some(), route.rules.pause);
    let found: Vec<_> = world.view().routes.iter().map(rules).collect();
    assert_eq!(found, [(false, false, None), (true, false, None), (false, true, None)]);
}

#[test]
fn forward_auth_reaches_only_ports_with_a_host_name() {
    let mut world = World::default();
    world.apply(basics());
    let named = |id, name: &str, aliases: &[&str], pairs: &[(&str, &str)]| {
        let aliases = aliases.iter().map(|alias| (*alias).to_owned()).collect();
        let mut spec =
            ServiceSpec { name: name.into(), labels: labels(pairs), mode: ServiceMode::Global, ..ServiceSpec::default() };
        spec.task.networks = vec![NetworkAttachmentSpec { target: NetworkId(1), aliases, driver_opts: BTreeMap::new() }];
        Op::PutService(Box::new(Service::new(ServiceId(id), spec, Time(1))))
    };
    let port = (hosts::PORT, "9091");
    world.apply(vec![
        named(2, "sso_auth", &["auth", "login"], &[(hosts::HOST, "sso.test"), port]),
        named(3, "shop_auth", &["auth"], &[(hosts::HOST, "sso.test/shop"), port, (hosts::STRIP, "true")]),
        named(4, "db", &[], &[]),
        named(6, "gate", &[], &[(hosts::HOST, "sso.test/gate"), port]),
    ]);
    let route = |world: &mut World| {
        world.view().routes.first().unwrap().rules.forward.clone().unwrap().route.map(|route| route.to_string())
    };
    for (stack, address, expected) in [
        ("shop", "http://auth:9091/", Ok("sso.test/shop/")),
        ("other", "http://sso_auth:9091/", Ok("sso.test/")),
        ("other", "https://sso.test/verify?a=b", Ok("sso.test/")),
        ("other", "https://sso.test/shop/verify", Err("sso.test/shop changes or redirects its requests")),
        ("other", "https://sso.test/gate/verify", Err("sso.test/gate/verify can lead to several services")),
        ("other", "https://app.test/verify", Err("can lead to the protected service itself")),
        ("other", "https://elsewhere.test/", Err("no service of the swarm has the address elsewhere.test/")),
        ("other", "http://auth:9091/", Err("auth is a name of both")),
        ("other", "http://sso_auth:22/", Err("no host name leads to port 22 of service sso_auth")),
        ("other", "http://db:5432/", Err("no host name leads to port 5432 of service db")),
        ("other", "http://none/", Err("there is no service none")),
        ("other", "http://login:9091/", Ok("sso.test/")),
    ] {
        world.apply(vec![named(
            1,
            "app",
            &[],
            &[(hosts::HOST, "app.test"), port, (hosts::AUTH, address), (STACK_LABEL, stack)],
        )]);
        assert_eq!(route(&mut world).as_deref(), expected.ok(), "{address}");
        let warnings = crate::control::entry_status(&world.store, Time(1)).hosts.remove(0).warnings.concat();
        assert!(warnings.contains(expected.err().unwrap_or("_auth has no running task")), "{address}: {warnings}");
    }
    world.apply(vec![named(5, "login", &[], &[])]);
    assert_eq!(route(&mut world), None, "the full name has precedence");
    assert!(world.view().routes.first().unwrap().rules.identity.contains(&"remote-user".to_owned()));
}

#[test]
fn nodes_get_private_keys_before_the_certificates_and_confirm_answers() {
    let mut world = World::default();
    world.apply(basics());
    world.apply(vec![service(1, &[(hosts::HOST, "a.test"), (hosts::PORT, "8080")])]);
    let mut agent = AgentView::new(NodeId(1), Role::Worker, vec![], 0, vec![]);
    first_messages(&mut agent, &world.store);
    let mut next = |ops: Vec<Op>| {
        let messages = messages_after(&mut agent, &mut world.store, &mut world.kept, ops);
        let word = |message: &ManagerMessage| match message {
            ManagerMessage::File(file) => format!("file {}", { file.id.0 }),
            ManagerMessage::ForgetFiles(ids) => format!("forget {}", { ids[0].0 }),
            ManagerMessage::DataPlane(_) => "plane".to_owned(),
            ManagerMessage::Follow { .. } => "follow".to_owned(),
            other => format!("{other:?}"),
        };
        messages.iter().map(word).collect::<Vec<_>>()
    };
    let site = |order, file: Option<u128>| {
        Op::PutSite(Box::new(Site { name: "a.test".into(), order, certificate: file.map(certificate), ..Site::default() }))
    };
    let answers = vec![ChallengeAnswer { token: "t".into(), answer: "t.key".into() }];
    let order = SiteOrder { begun: Time(1), url: "o".into(), key: Secret::default(), answers, ..SiteOrder::default() };
    assert_eq!(next(vec![site(Some(order.clone()), None)]), ["plane", "follow"]);
    assert!(next(vec![site(Some(SiteOrder { is_answered: true, ..order }), None)]).is_empty(), "nothing changes for the node");
    assert_eq!(next(vec![secret(7, "c7", &[]), site(None, Some(7))]), ["file 7", "plane"]);
    assert_eq!(
        next(vec![Op::DeleteFile(FileId(7)), secret(8, "c8", &[]), site(None, Some(8))]),
        ["file 8", "plane", "forget 7"]
    );
}
