//! Tests of the checks of host names, and of their list.

#![allow(clippy::unwrap_used)]
use std::time::SystemTime;

use skep_state::{Op, Transaction};
use skep_types::file::FileSpec;
use skep_types::object::Meta;
use skep_types::site::{Issuer, Site, SiteCertificate};
use skep_types::spec::{Availability, EndpointSpec, Labels, PublishMode, Role, ServiceMode};

use super::*;
use crate::control::traefik::translate;

fn check(store: &Store, spec: &ServiceSpec, id: Option<ServiceId>) -> Result<(), ControlError> {
    super::check(store, spec, &ServiceOptions::parse(spec), id)
}

fn spec(name: &str, pairs: &[(&str, &str)], published: &[u16]) -> ServiceSpec {
    let labels: Labels = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let port = |published: &u16| PortConfig {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published: *published,
        mode: PublishMode::Ingress,
        host_ip: None,
    };
    let endpoint = EndpointSpec { ports: published.iter().map(port).collect(), ..EndpointSpec::default() };
    ServiceSpec { name: name.into(), labels, endpoint, mode: ServiceMode::Global, ..ServiceSpec::default() }
}

fn store(services: &[ServiceSpec]) -> Store {
    let mut store = Store::default();
    let put = |(spec, id): (&ServiceSpec, u128)| {
        let ports = spec.endpoint.ports.clone();
        Op::PutService(Box::new(Service { ports, ..Service::new(ServiceId(id), spec.clone(), Time(1)) }))
    };
    store.apply(1, &Transaction::new(Time(1), vec![], services.iter().zip(1..).map(put).collect())).unwrap();
    store
}

fn secret(name: &str, data: String) -> Op {
    let (labels, data) = (Labels::new(), data.into_bytes().into());
    let spec = FileSpec { kind: FileKind::Secret, name: name.into(), labels, data, template: false, driver: None };
    Op::PutFile(Box::new(StoredFile { id: FileId(9), meta: Meta::default(), spec }))
}

#[test]
fn own_certificate_is_read_once_and_forgotten_with_its_label() {
    let mut tables = store(&[spec("web", &[(hosts::HOST, "app.test"), (hosts::PORT, "80"), (hosts::CERTIFICATE, "own")], &[])]);
    tables.apply(2, &Transaction::new(Time(1), vec![], vec![secret("own", "no certificate".into())])).unwrap();
    let mut known = OwnCertificates([(FileId(9), Some((Time(0), Time(6))))].into());
    for _ in 0..2 {
        assert!(known.expiring(&tables, Time(7))[&ServiceId(1)].contains("own has expired"));
    }
    assert!(known.expiring(&store(&[]), Time(7)).is_empty() && known.0.is_empty());
}

#[test]
fn conflicts_name_the_other_service_and_the_way_out() {
    let app = |pairs: &[(&str, &str)]| spec("new", &[&[(hosts::HOST, "app.test")], pairs].concat(), &[]);
    let port = (hosts::PORT, "80");
    let traefik = store(&[spec("traefik", &[], &[80, 443])]);
    let web = store(&[spec("web", &[(hosts::HOST, "app.test"), port], &[])]);
    for (store, spec, expected) in [
        (&traefik, app(&[port]), "port 443 is published by service traefik: remove it, or route app.test there"),
        (&web, app(&[port]), "app.test/ is already used by service web"),
        (
            &web,
            spec("new", &[], &[443]),
            "port 443 is needed for app.test of service web: publish another port, or remove the host name",
        ),
        (
            &web,
            app(&[]),
            "app.test needs the port of the containers: add the label skep.host.port, such as skep.host.port=8080",
        ),
        (&web, spec("new", &[(hosts::HOST, "b.test")], &[80]), "port 80 is needed for b.test: do not publish it"),
        (&web, spec("new", &[(hosts::HOST, "b.test"), port, (hosts::CERTIFICATE, "none")], &[]), "there is no such secret"),
    ] {
        let error = check(store, &spec, None).unwrap_err().message;
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(check(&web, &spec("web", &[(hosts::HOST, "app.test/"), port], &[]), Some(ServiceId(1))), Ok(()));
    assert_eq!(check(&web, &spec("new", &[(hosts::HOST, "app.test/api"), port], &[8080]), None), Ok(()));
    assert_eq!(check(&traefik, &spec("traefik", &[], &[80, 443]), Some(ServiceId(1))), Ok(()));
}

#[test]
fn own_certificate_must_be_for_the_host_name() {
    let (chain, key) = skep_pki::self_signed(&["*.example.com".to_owned()], SystemTime::now()).unwrap();
    let mut store = store(&[]);
    store.apply(2, &Transaction::new(Time(1), vec![], vec![secret("site", format!("{chain}{key}"))])).unwrap();
    let with = |host: &str| spec("web", &[(hosts::HOST, host), (hosts::PORT, "80"), (hosts::CERTIFICATE, "site")], &[]);
    assert_eq!(check(&store, &with("a.example.com,*.example.com"), None), Ok(()));
    let error = check(&store, &with("a.example.com,b.test"), None).unwrap_err().message;
    assert!(error.contains("the certificate is for *.example.com, not for b.test"), "{error}");
    store.apply(3, &Transaction::new(Time(1), vec![], vec![Op::DeleteFile(FileId(9)), secret("site", chain)])).unwrap();
    assert!(check(&store, &with("a.example.com"), None).unwrap_err().message.contains("private key"));
}

#[test]
fn second_certificate_for_a_host_name_is_rejected() {
    let (chain, key) = skep_pki::self_signed(&["*.test".to_owned()], SystemTime::now()).unwrap();
    let port = (hosts::PORT, "80");
    let with = |name, host, secret| spec(name, &[(hosts::HOST, host), port, (hosts::CERTIFICATE, secret)], &[]);
    let mut store = store(&[
        with("m", "m.test", "old"),
        with("api", "m.test/api", "new"),
        spec("n", &[(hosts::HOST, "n.test"), port], &[]),
    ]);
    store.apply(2, &Transaction::new(Time(1), vec![], vec![secret("new", format!("{chain}{key}"))])).unwrap();
    for (host, expected) in [
        ("m.test/other", "m.test already has the certificate old through service m, and a host name has only one"),
        ("n.test/other", "n.test already has a certificate of the swarm through service n"),
    ] {
        let error = check(&store, &with("other", host, "new"), None).unwrap_err().message;
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(check(&store, &spec("other", &[(hosts::HOST, "m.test/other"), port], &[]), None), Ok(()));
    assert_eq!(check(&store, &with("m", "m.test", "new"), Some(ServiceId(1))), Ok(()), "a renewal");
    let expected =
        "m.test: it has the certificate old, not new of service api: give its services the same label skep.host.certificate";
    assert_eq!(warnings(&store), ["m.test/: the secret old was removed: create it again", expected]);
}

fn warnings(store: &Store) -> Vec<String> {
    status(store, Time(1)).hosts.into_iter().flat_map(|host| host.warnings).collect()
}

/// Returns a service with one router of Traefik, which only some addresses may use if it is `limited`.
fn router(name: &str, rule: &str, priority: &str, is_limited: bool) -> ServiceSpec {
    let pairs = [
        ("traefik.enable", "true"),
        ("traefik.http.routers.r.rule", rule),
        ("traefik.http.routers.r.priority", priority),
        ("traefik.http.routers.r.middlewares", if is_limited { "office" } else { "" }),
        ("traefik.http.middlewares.office.ipallowlist.sourcerange", "10.0.0.0/8"),
        ("traefik.http.services.r.loadbalancer.server.port", "80"),
    ];
    spec(name, &pairs, &[])
}

fn with_traefik(services: &[ServiceSpec]) -> Store {
    let mut store = store(services);
    let issuer = Issuer { reads_traefik: true, dns_hook: skep_types::Secret("http://hook".into()), ..Issuer::default() };
    store.apply(2, &Transaction::new(Time(1), vec![], vec![Op::PutIssuer(Box::new(issuer))])).unwrap();
    store
}

fn translated(spec: &ServiceSpec) -> ServiceSpec {
    translate(&with_traefik(&[]), spec, None).unwrap().0
}

/// Returns the service as version 0.1.0 has stored it.
fn earlier(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = translated(spec);
    for options in &mut spec.traefik {
        (options.priority, options.rules.path_match) = (None, skep_types::entry::PathMatch::Segments);
    }
    spec
}

const OPEN: &str = "Host(`a.test`) && PathPrefix(`/open`)";

#[test]
fn priorities_of_other_services_must_agree_with_the_longest_path() {
    for rule in ["Host(`a.test`)", "Host(`*.test`)"] {
        let site = router("site", rule, "100", true);
        for store in [with_traefik(&[translated(&site)]), with_traefik(&[earlier(&site)])] {
            let error = check(&store, &translated(&router("open", OPEN, "1", false)), None).unwrap_err().message;
            assert!(error.contains("belongs to service site: Skep gives the requests for a.test/open to its"), "{error}");
            assert_eq!(check(&store, &translated(&router("open", OPEN, "101", false)), None), Ok(()));
        }
        let store = with_traefik(&[translated(&router("open", OPEN, "1", false))]);
        assert!(check(&store, &translated(&site), None).unwrap_err().message.contains("belongs to service open"));
    }
}

#[test]
fn stored_host_names_stay_with_a_warning_if_they_would_be_rejected() {
    let mut without_enable = earlier(&router("web", "Host(`a.test`)", "0", false));
    without_enable.labels.remove("traefik.enable");
    let star = spec("web", &[(hosts::HOST, "a.test/api/*"), (hosts::PORT, "80")], &[]);
    let rejected = "web: its host names stay as they are, but the next update will be rejected: ";
    for (services, expected) in [
        (vec![without_enable], format!("{rejected}the label traefik.enable is missing")),
        (vec![star], format!("{rejected}label skep.host: a.test/api/* has a * in its path")),
        (
            vec![earlier(&router("web", "Host(`a.test`)", "100", true)), earlier(&router("open", OPEN, "1", false))],
            format!("{rejected}a.test/open belongs to service open"),
        ),
        (vec![earlier(&router("web", OPEN, "0", true))], "web: its labels for Traefik now have another meaning".to_owned()),
    ] {
        let store = with_traefik(&services);
        assert_eq!(store.hosts().count(), services.len());
        assert!(warnings(&store)[0].starts_with(&expected), "{:?}", warnings(&store));
    }
    for same in [earlier(&router("web", OPEN, "0", false)), translated(&router("web", OPEN, "0", true))] {
        assert_eq!(warnings(&with_traefik(&[same])), Vec::<String>::new());
    }
}

#[test]
fn own_host_name_does_not_silently_override_a_middleware() {
    let old = translated(&router("web", "Host(`a.test`)", "0", true));
    let mut new = ServiceSpec { traefik: Vec::new(), ..old.clone() };
    new.labels.insert(hosts::HOST.to_owned(), "a.test".to_owned());
    assert!(check_protection(&old, &new, &hosts::of(&new).unwrap()).unwrap_err().contains("overrides the labels of Traefik"));
    new.labels.insert(hosts::ALLOW.to_owned(), "10.0.0.0/8".to_owned());
    assert_eq!(check_protection(&old, &new, &hosts::of(&new).unwrap()), Ok(()));
}

#[test]
fn timeout_needs_host_names_of_either_kind() {
    let mut web = router("web", "Host(`a.test`)", "0", false);
    web.labels.insert(hosts::TIMEOUT.to_owned(), "5m".to_owned());
    assert_eq!(check(&with_traefik(&[]), &translated(&web), None), Ok(()));
    assert!(check(&store(&[]), &web, None).unwrap_err().message.contains("has no effect without skep.host"));
}

#[test]
fn secrets_and_configs_of_rules_are_checked() {
    let mut store = store(&[]);
    let with = |key, value| spec("web", &[(hosts::HOST, "a.test"), (hosts::PORT, "80"), (key, value)], &[]);
    for (key, expected) in [
        (hosts::AUTH, "label skep.host.auth=x: there is no such secret: create it from the output of htpasswd -nB USER"),
        (hosts::PAUSE, "label skep.host.pause=x: there is no such config"),
    ] {
        let error = check(&store, &with(key, "x"), None).unwrap_err().message;
        assert!(error.contains(expected), "{error}");
    }
    store.apply(2, &Transaction::new(Time(1), vec![], vec![secret("x", "anna:$6$a$b".to_owned())])).unwrap();
    let error = check(&store, &with(hosts::AUTH, "x"), None).unwrap_err().message;
    assert!(error.contains("label skep.host.auth=x: user anna (line 1): SHA-512 of crypt is not supported"), "{error}");
    let users = secret("x", "anna:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=".to_owned());
    store.apply(3, &Transaction::new(Time(1), vec![], vec![Op::DeleteFile(FileId(9)), users])).unwrap();
    assert_eq!(check(&store, &with(hosts::AUTH, "x"), None), Ok(()));
}

#[test]
fn status_names_a_removed_secret() {
    let store = store(&[spec("web", &[(hosts::HOST, "a.test"), (hosts::PORT, "80"), (hosts::AUTH, "pw")], &[])]);
    assert_eq!(warnings(&store), ["a.test/: the secret pw was removed: create it again"]);
}

#[test]
fn status_explains_nodes_and_certificates() {
    let mut store = store(&[spec("web", &[(hosts::HOST, "a.test,b.test"), (hosts::PORT, "80")], &[])]);
    let node = |id, error: &str| {
        let mut node = Node::new(skep_types::NodeId(id), Role::Worker, Availability::Active);
        node.state = NodeState::Ready;
        error.clone_into(&mut node.description.entry_error);
        Op::PutNode(Box::new(node))
    };
    let certificate = SiteCertificate { file: FileId(1), from: Time(0), until: Time(900), issuer: String::new() };
    let sites = [
        Site { name: "a.test".into(), certificate: Some(certificate), ..Site::default() },
        Site { name: "b.test".into(), error: "no address".into(), next: Time(500), ..Site::default() },
    ];
    let mut ops = vec![node(1, ""), node(2, "port 443 is in use")];
    ops.extend(sites.map(|site| Op::PutSite(Box::new(site))));
    store.apply(2, &Transaction::new(Time(1), vec![], ops)).unwrap();
    let status = status(&store, Time(100));
    let hosts: Vec<_> = status.hosts.iter().map(|host| (host.expires, host.error.as_str(), host.next_attempt)).collect();
    assert_eq!(hosts, [(Some(Time(900)), "", None), (None, "no address", Some(Time(500)))]);
    let nodes: Vec<_> = status.nodes.iter().map(|node| node.error.as_str()).collect();
    assert_eq!(nodes, ["", "port 443 is in use"]);
}
