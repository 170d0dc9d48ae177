//! Tests of messages, settings and new certificates.

#![allow(clippy::unwrap_used)]
use std::time::SystemTime;

use skep_state::Transaction;
use skep_types::NodeId;
use skep_types::object::Node;
use skep_types::spec::{Availability, Role};

use super::*;
use crate::rotation::tests::cluster;

fn store() -> Store {
    let node = |id: u128, addr: &str| {
        let mut node = Node::new(NodeId(id), Role::Manager, Availability::Active);
        node.description.hostname = format!("node{id}");
        node.addr = Some(addr.parse().unwrap());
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
    let elsewhere = "DNS gives 203.0.113.9, which is no node of this swarm. Point it to 198.51.100.1 or 198.51.100.2";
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
        let request =
            EntryRequest::Configure { email, url: None, root: None, reads_traefik: None, dns_hook: None, trusted_proxies };
        change_settings(store, &request, Time(2)).map_err(ControlError::from)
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
