//! Tests of messages, settings and new certificates.

#![allow(clippy::unwrap_used)]
use std::time::SystemTime;

use async_trait::async_trait;
use skep_options::hosts;
use skep_state::Transaction;
use skep_types::entry::ChallengeAnswer;
use skep_types::object::{Node, NodeState};
use skep_types::site::{AccountBinding, LETS_ENCRYPT};
use skep_types::spec::{Availability, Role};
use skep_types::{IpNet, NodeId, Secret};
use tokio::time::Instant;

use super::check::{advice, await_answers};
use super::settings::configure;
use super::*;
use crate::rotation::tests::cluster;

fn store() -> Store {
    let node = |id: u128, addr: &str| {
        let mut node = Node::new(NodeId(id), Role::Manager, Availability::Active);
        node.description.hostname = format!("node{id}");
        node.addr = Some(addr.parse().unwrap());
        node.state = NodeState::Ready;
        Op::PutNode(Box::new(node))
    };
    let mut store = Store::default();
    let ops = vec![node(1, "198.51.100.1"), node(2, "198.51.100.2")];
    store.apply(1, &Transaction::new(Time(1), vec![], ops)).unwrap();
    store
}

/// Scenario H3.
#[test]
fn advice_says_what_is_wrong_with_dns_or_the_firewall() {
    let found = |addresses: &[&str]| {
        let addresses = Some(addresses.iter().map(|addr| addr.parse().unwrap()).collect());
        advice(&store(), "app.test", &Misdirected { addresses, reason: "connection refused".into() })
    };
    assert_eq!(found(&[]), "DNS has no address for app.test. Point it to 198.51.100.1 or 198.51.100.2");
    let elsewhere = "DNS gives 203.0.113.9, which is not a node of this swarm. Point it to 198.51.100.1 or 198.51.100.2";
    assert_eq!(found(&["203.0.113.9"]), elsewhere);
    let closed = "http://app.test does not answer from outside (connection refused): open TCP port 80 of node2";
    assert_eq!(found(&["203.0.113.9", "198.51.100.2"]), closed);
    let silent = advice(&store(), "app.test", &Misdirected { addresses: None, reason: "no answer".into() });
    assert_eq!(silent, "the leader cannot look up app.test (no answer): check the name servers in its /etc/resolv.conf");
}

#[test]
fn settings_are_checked_and_keep_their_other_values() {
    let text = |text: &str| Some(text.to_owned());
    let first = configure(None, text("admin@example.com"), None, None).unwrap();
    assert_eq!((first.url.as_str(), first.email.as_str()), (LETS_ENCRYPT, "admin@example.com"));
    let second = configure(Some(&first), None, text("https://ca.internal/dir"), None).unwrap();
    assert_eq!((second.url.as_str(), second.email.as_str()), ("https://ca.internal/dir", "admin@example.com"));
    assert_eq!(configure(Some(&second), text(""), text(""), None).unwrap().url, LETS_ENCRYPT);
    assert_eq!(configure(None, None, None, None).unwrap().url, "", "the terms have not been accepted");
    for (email, url, root, expected) in [
        (text("admin"), None, None, "invalid email address \"admin\""),
        (text("a@b.c, d@e.f"), None, None, "invalid email address"),
        (None, text("http://ca.internal"), None, "use that of an ACME directory"),
        (None, text("https://"), None, "use that of an ACME directory"),
        (None, None, text("no certificate"), "root certificate of the authority"),
    ] {
        let error = configure(None, email, url, root).unwrap_err().message;
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn proxies_are_trusted_without_an_authority() {
    let mut store = store();
    store.apply(2, &Transaction::new(Time(1), vec![], vec![Op::PutCluster(Box::new(cluster()))])).unwrap();
    let change = |store: &Store, text: &str, email: Option<&str>| {
        let (email, trusted_proxies) = (email.map(str::to_owned), Some(text.to_owned()));
        let request = EntryRequest::Configure {
            email,
            url: None,
            root: None,
            reads_traefik: None,
            dns_hook: None,
            trusted_proxies,
            nodes: None,
            binding: None,
        };
        settings::change(store, &request, Time(2)).map_err(ControlError::from)
    };
    let trusted = |store: &Store| store.cluster().unwrap().trusted_proxies.iter().map(IpNet::to_string).collect::<Vec<_>>();
    store.apply(3, &change(&store, "192.0.2.7, 10.1.2.3/8,2001:db8::/32", None).unwrap()).unwrap();
    assert_eq!(trusted(&store), ["192.0.2.7/32", "10.0.0.0/8", "2001:db8::/32"]);
    assert!(store.issuer().is_none(), "the user has not accepted any terms");
    for (text, expected) in [
        ("proxy", "invalid trusted proxies: \"proxy\" must be addresses or ranges such as 192.0.2.7,10.0.0.0/8"),
        ("10.0.0.0/8,", "invalid trusted proxies"),
        ("10.0.0.0/8,::/0", "::/0 would trust every client"),
        (&vec!["10.0.0.1"; 101].join(","), "at most 100 ranges"),
    ] {
        let Err(error) = change(&store, text, Some("a@example.com")) else { panic!("accepted: {text}") };
        assert!(error.message.contains(expected), "{}", error.message);
    }
    store.apply(4, &change(&store, "", Some("a@example.com")).unwrap()).unwrap();
    assert!(trusted(&store).is_empty() && store.issuer().is_some());
}

/// Applies a request, or returns the text of its error.
fn apply(store: &mut Store, request: &EntryRequest) -> Result<(), String> {
    let transaction = settings::change(store, request, Time(2)).map_err(|error| ControlError::from(error).message)?;
    store.apply(store.applied() + 1, &transaction).unwrap();
    Ok(())
}

fn select(constraints: &str) -> EntryRequest {
    let nodes = Some(constraints.to_owned());
    EntryRequest::Configure {
        email: None,
        url: None,
        root: None,
        reads_traefik: None,
        dns_hook: None,
        trusted_proxies: None,
        nodes,
        binding: None,
    }
}

#[test]
fn selected_nodes_must_exist_and_are_named_in_advice() {
    let mut store = store();
    store.apply(2, &Transaction::new(Time(1), vec![], vec![Op::PutCluster(Box::new(cluster()))])).unwrap();
    for (text, expected) in [
        ("node2", "An example is node.labels.edge==true"),
        ("node.label.edge==true", "is not a field of nodes"),
        ("node.hostname==node2,", "invalid constraint \"\""),
        ("node.labels.edge==true", "no node matches node.labels.edge==true"),
        (&"node.hostname!=a,".repeat(100), "more than 1024 bytes"),
    ] {
        let error = apply(&mut store, &select(text)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    apply(&mut store, &select("node.hostname!=node1, node.labels.internal!=true")).unwrap();
    assert!(store.issuer().is_none(), "the user has not accepted any terms");
    assert_eq!(entry_status(&store, Time(2)).nodes.iter().map(|node| &node.name).collect::<Vec<_>>(), ["node2"]);
    let found = Misdirected { addresses: Some(vec!["198.51.100.1".parse().unwrap()]), reason: String::new() };
    let expected = "DNS leads to node1, which skep entry set --nodes does not select. Point it to 198.51.100.2";
    assert_eq!(advice(&store, "app.test", &found), expected);
    apply(&mut store, &select("")).unwrap();
    assert_eq!(entry_status(&store, Time(2)).nodes.len(), 2);
}

#[test]
fn only_certificates_of_the_swarm_are_renewed() {
    let mut store = store();
    let labels = [(hosts::HOST.to_owned(), "a.test,b.test,own.test".to_owned())].into();
    let spec = skep_types::spec::ServiceSpec { name: "web".into(), labels, ..Default::default() };
    let mut ops = vec![Op::PutService(Box::new(skep_types::object::Service::new(skep_types::ServiceId(1), spec, Time(1))))];
    let certificate = Some(SiteCertificate { file: FileId(1), from: Time(0), until: Time(9), issuer: String::new() });
    for name in ["a.test", "b.test"] {
        ops.extend(put(Site { name: name.into(), certificate: certificate.clone(), ..Site::default() }));
    }
    store.apply(2, &Transaction::new(Time(1), vec![], ops)).unwrap();
    let renew = |names: &[&str]| EntryRequest::Renew(names.iter().map(|name| (*name).to_owned()).collect());
    let requested = |store: &Store| store.sites().filter(|site| site.is_renewal_requested).count();
    assert!(apply(&mut store, &renew(&["a.test", "c.test"])).unwrap_err().contains("renew c.test: no service has"));
    assert!(apply(&mut store, &renew(&["own.test"])).unwrap_err().contains("a certificate of your own"));
    apply(&mut store, &renew(&["A.test"])).unwrap();
    assert_eq!(requested(&store), 1);
    apply(&mut store, &renew(&[])).unwrap();
    assert_eq!(requested(&store), 2);
}

#[test]
fn new_certificate_replaces_the_secret_of_the_old_one() {
    let issuer = Issuer { url: "https://ca/dir".into(), ..Issuer::default() };
    let (chain, key) = skep_pki::self_signed(&["app.test".to_owned()], SystemTime::now()).unwrap();
    let mut store = store();
    let mut site = Site { name: "app.test".into(), failures: 3, ..Site::default() };
    for id in [7, 8] {
        let ops = install(&store, &issuer, &site, FileId(id), &chain, &key, Time(1));
        store.apply(store.applied() + 1, &Transaction::new(Time(1), vec![], ops)).unwrap();
        site = (**store.site("app.test").unwrap()).clone();
        assert_eq!((site.certificate.as_ref().unwrap().file, site.failures), (FileId(id), 0));
        assert_eq!(store.files(FileKind::Secret).map(|file| file.id).collect::<Vec<_>>(), [FileId(id)]);
        assert!(store.file(FileId(id)).unwrap().is_managed());
    }
    let other = Site { name: "other.test".into(), ..Site::default() };
    let [Op::PutSite(failed)] = &install(&store, &issuer, &other, FileId(9), &chain, &key, Time(1))[..] else {
        panic!("stored")
    };
    assert_eq!(failed.error, "the certificate is for app.test");
}

fn bind(url: Option<&str>, binding: Option<(&str, &str)>) -> EntryRequest {
    EntryRequest::Configure {
        email: None,
        url: url.map(str::to_owned),
        root: None,
        reads_traefik: None,
        dns_hook: None,
        trusted_proxies: None,
        nodes: None,
        binding: binding.map(|(id, key)| AccountBinding { id: id.to_owned(), key: Secret(key.to_owned()) }),
    }
}

#[test]
fn binding_belongs_to_one_authority_and_its_key_is_never_shown() {
    let (mut store, url, key) = (store(), Some("https://ca/dir"), "c2VjcmV0");
    for (request, expected) in [
        (bind(None, Some(("k1", key))), "add --ca URL"),
        (bind(url, Some(("", key))), "needs the ID of the key and the key"),
        (bind(url, Some(("k1", ""))), "needs the ID of the key and the key"),
        (bind(url, Some(("k1", "c2VjcmV0!"))), "must be in Base64"),
    ] {
        let error = apply(&mut store, &request).unwrap_err();
        assert!(error.contains(expected) && !error.contains(key) && store.issuer().is_none(), "{error}");
    }
    let request = bind(url, Some(("k1", key)));
    apply(&mut store, &request).unwrap();
    apply(&mut store, &bind(url, None)).unwrap();
    let status = entry_status(&store, Time(2));
    assert_eq!(status.binding_id, "k1");
    assert!(!format!("{request:?} {status:?} {:?}", store.issuer()).contains(key));
    apply(&mut store, &bind(Some("https://other/dir"), None)).unwrap();
    assert_eq!(store.issuer().unwrap().binding, None);
}

/// The entry of node 1 gets the answers at this time, if ever. A firewall hides node 2.
struct LateEntry(Option<Instant>);

#[async_trait]
impl CertificateAuthority for LateEntry {
    async fn check(&self, name: &str, expected: &ChallengeAnswer) -> Result<(), Misdirected> {
        let has_answer = expected.token.starts_with("skep-") || self.0.is_some_and(|at| Instant::now() >= at);
        if name != "198.51.100.2" && has_answer { Ok(()) } else { Err(Misdirected { addresses: None, reason: String::new() }) }
    }

    async fn create_account(&self, _: &Issuer) -> Result<Secret, AuthorityError> {
        unreachable!()
    }

    async fn order(&self, _: &Issuer, _: &str, _: bool, _: Option<&str>) -> Result<PlacedOrder, AuthorityError> {
        unreachable!()
    }

    async fn create_record(&self, _: &Issuer, _: &str, _: &str) -> Result<(), AuthorityError> {
        unreachable!()
    }

    async fn remove_record(&self, _: &Issuer, _: &str, _: &str) -> Result<(), AuthorityError> {
        unreachable!()
    }

    async fn answer(&self, _: &Issuer, _: &SiteOrder) -> Result<(), AuthorityError> {
        unreachable!()
    }

    async fn finish(&self, _: &Issuer, _: &str, _: &SiteOrder) -> Result<Option<String>, AuthorityError> {
        unreachable!()
    }

    async fn inquire(&self, _: &Issuer, _: &str) -> Result<RenewalAdvice, AuthorityError> {
        unreachable!()
    }
}

#[tokio::test(start_paused = true)]
async fn authority_is_asked_only_when_the_entries_serve_the_answer() {
    let (tables, own) = (|| Arc::new(store()), own_answer(cluster().id));
    let order =
        SiteOrder { answers: vec![ChallengeAnswer { token: "t".into(), answer: "t.key".into() }], ..SiteOrder::default() };
    for is_unreachable in [false, true] {
        let site = Site { name: "a.test".into(), order: Some(order.clone()), is_unreachable, ..Site::default() };
        let served_at = Instant::now() + Duration::from_secs(20);
        assert!(await_answers(&LateEntry(Some(served_at)), &tables, &site, &own).await);
        assert!(Instant::now() >= served_at, "the entry does not have the answer yet");
        assert!(!await_answers(&LateEntry(None), &tables, &site, &own).await, "a stuck entry does not prevent the order");
    }
    let lost_at = Instant::now() + Duration::from_secs(3);
    let tables = || Arc::new(if Instant::now() < lost_at { store() } else { Store::default() });
    let site = Site { order: Some(order), is_unreachable: true, ..Site::default() };
    assert!(await_answers(&LateEntry(None), &tables, &site, &own).await, "the wait ends with the node");
}

#[test]
fn name_below_a_wildcard_renews_it_unless_it_has_a_certificate_of_the_user() {
    let mut store = store();
    let service = |id: u128, labels: &[(&str, &str)]| {
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let spec = skep_types::spec::ServiceSpec { name: format!("s{id}"), labels, ..Default::default() };
        Op::PutService(Box::new(skep_types::object::Service::new(skep_types::ServiceId(id), spec, Time(1))))
    };
    let certificate = Some(SiteCertificate { file: FileId(1), from: Time(0), until: Time(9), issuer: String::new() });
    let mut ops = put(Site { name: "*.w.test".into(), certificate, ..Site::default() });
    ops.push(service(1, &[(hosts::HOST, "*.w.test,pr1.w.test")]));
    ops.push(service(2, &[(hosts::HOST, "own.w.test"), (hosts::CERTIFICATE, "mine")]));
    store.apply(2, &Transaction::new(Time(1), vec![], ops)).unwrap();
    let renew = |name: &str| EntryRequest::Renew(vec![name.to_owned()]);
    assert!(apply(&mut store, &renew("own.w.test")).unwrap_err().contains("a certificate of your own"));
    apply(&mut store, &renew("pr1.w.test")).unwrap();
    assert!(store.site("*.w.test").unwrap().is_renewal_requested);
}
