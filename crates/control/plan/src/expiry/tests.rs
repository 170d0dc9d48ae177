//! Tests of the end of previews.

use skep_options::hosts::AUTH;
use skep_state::{Op, Transaction};
use skep_types::file::FileSpec;
use skep_types::object::{Network, Service};
use skep_types::spec::{NetworkAttachmentSpec, NetworkSpec, ServiceSpec};
use skep_types::{FileId, ServiceId};

use super::*;

const SECRET: ObjectKey = ObjectKey::File(FileId(1));
const NETWORK: ObjectKey = ObjectKey::Network(NetworkId(1));

fn at(minute: u64) -> Time {
    Time::default().after(Duration::from_secs(minute * 60))
}

fn labels(stack: &str, end: Option<u64>) -> Labels {
    let stack = Some((STACK_LABEL.to_owned(), stack.to_owned())).filter(|(_, name)| !name.is_empty());
    stack.into_iter().chain(end.map(|minute| (EXPIRES.to_owned(), at(minute).rfc3339()))).collect()
}

fn service(id: u128, stack: &str, end: Option<u64>) -> Op {
    let spec = ServiceSpec { name: format!("s{id}"), labels: labels(stack, end), ..ServiceSpec::default() };
    Op::PutService(Box::new(Service::new(ServiceId(id), spec, at(0))))
}

fn network(end: Option<u64>) -> Op {
    let spec = NetworkSpec { name: "n".to_owned(), labels: labels("pr", end), ..NetworkSpec::default() };
    Op::PutNetwork(Box::new(Network::node_local(NetworkId(1), spec)))
}

fn secret(end: Option<u64>) -> Op {
    let spec = FileSpec {
        kind: FileKind::Secret,
        name: "pw".to_owned(),
        labels: labels("pr", end),
        data: b"x".to_vec().into(),
        template: false,
        driver: None,
    };
    Op::PutFile(Box::new(StoredFile { id: FileId(1), meta: Meta::default(), spec }))
}

fn store(ops: Vec<Op>) -> Store {
    let mut store = Store::default();
    store.apply(1, &Transaction::new(at(0), vec![], ops)).expect("accepted");
    store
}

/// Returns a clock that has run without a jump since the beginning.
fn clock(minute: u64) -> SteadyClock {
    let mut clock = SteadyClock::new(at(0));
    clock.advance(at(minute), Duration::from_secs(minute * 60));
    clock
}

#[test]
fn services_of_a_stack_end_together_ten_minutes_after_their_latest_time() {
    let [first, second, third] = [1, 2, 3].map(|id| ObjectKey::Service(ServiceId(id)));
    for (services, minute, expected) in [
        (vec![service(1, "pr", Some(120))], 119, vec![]),
        (vec![service(1, "pr", Some(120))], 129, vec![]),
        (vec![service(1, "pr", Some(120))], 130, vec![first]),
        // Only one of them was extended.
        (vec![service(1, "pr", Some(120)), service(2, "pr", Some(180))], 189, vec![]),
        (vec![service(1, "pr", Some(120)), service(2, "pr", Some(180))], 190, vec![first, second]),
        // Others do not matter: those of another stack, without a stack, and without an end.
        (vec![service(1, "pr", Some(120)), service(2, "x", Some(180)), service(3, "pr", None)], 130, vec![first]),
        (vec![service(1, "", Some(120)), service(2, "", Some(180)), service(3, "", None)], 130, vec![first]),
        // Planned for five minutes.
        (vec![service(1, "", None), service(2, "", None), service(3, "pr", Some(5))], 9, vec![]),
        (vec![service(1, "", None), service(2, "", None), service(3, "pr", Some(5))], 10, vec![third]),
    ] {
        assert_eq!(expired(&store(services.clone()), &clock(minute)), expected, "{minute}: {services:?}");
    }
}

#[test]
fn networks_and_secrets_end_after_the_services() {
    let mut all = store(vec![service(1, "pr", Some(120)), network(Some(60)), secret(Some(60))]);
    assert!(is_needed(&all));
    assert_eq!(expired(&all, &clock(100)), [], "the preview was extended, and the label of a network cannot change");
    let service = ObjectKey::Service(ServiceId(1));
    assert_eq!(expired(&all, &clock(130)), [service]);
    all.apply(2, &Transaction::new(at(130), vec![], vec![Op::DeleteService(ServiceId(1))])).expect("removed");
    assert_eq!(expired(&all, &clock(130)), [NETWORK, SECRET]);
    let kept = store(vec![network(None), secret(None)]);
    assert!(expired(&kept, &clock(130)).is_empty() && !is_needed(&kept));
}

#[test]
fn used_objects_stay() {
    let mut other = ServiceSpec { name: "other".to_owned(), ..ServiceSpec::default() };
    other.labels.insert(AUTH.to_owned(), "pw".to_owned());
    other.task.networks.push(NetworkAttachmentSpec { target: NetworkId(1), aliases: Vec::new(), driver_opts: BTreeMap::new() });
    let user = Op::PutService(Box::new(Service::new(ServiceId(1), other, at(0))));
    let all = store(vec![network(Some(60)), secret(Some(60)), user]);
    assert_eq!(expired(&all, &clock(130)), []);
}

#[test]
fn jump_of_the_clock_ends_nothing_until_it_has_lasted() {
    let all = store(vec![service(1, "pr", Some(120))]);
    let mut clock = clock(60);
    let mut later = |now: u64, passed: u64| {
        clock.advance(at(now), Duration::from_secs(passed * 60));
        !expired(&all, &clock).is_empty()
    };
    // A day ahead, and corrected after nine minutes.
    assert!(!later(1500, 1) && !later(1509, 9) && !later(71, 1));
    // The real end, with another jump shortly after it.
    assert!(!later(125, 54) && !later(1000, 1) && !later(1009, 9) && later(1010, 1));
}

#[test]
fn new_leader_waits_for_ten_minutes() {
    let all = store(vec![service(1, "pr", Some(120))]);
    let mut clock = SteadyClock::new(at(600));
    assert_eq!(expired(&all, &clock), []);
    clock.advance(at(610), Duration::from_secs(600));
    assert_eq!(expired(&all, &clock).len(), 1);
}

/// Scenario U9.
#[test]
fn twenty_previews_are_gone_eleven_minutes_after_their_end_despite_a_new_leader() {
    let preview = |id: u128| {
        let (name, labels) = (format!("pr-{id}"), labels(&format!("pr-{id}"), Some(120)));
        let network = NetworkSpec { name: name.clone(), labels: labels.clone(), ..NetworkSpec::default() };
        let (subnet, vni) = (format!("10.0.{id}.0/24").parse().expect("a subnet"), u32::try_from(id).expect("small"));
        let mut service = ServiceSpec { name: name.clone(), labels: labels.clone(), ..ServiceSpec::default() };
        service.labels.insert(AUTH.to_owned(), name.clone());
        let attachment = NetworkAttachmentSpec { target: NetworkId(id), aliases: Vec::new(), driver_opts: BTreeMap::new() };
        service.task.networks.push(attachment);
        let (kind, data) = (FileKind::Secret, b"x".to_vec().into());
        let spec = FileSpec { kind, name, labels, data, template: false, driver: None };
        [
            Op::PutNetwork(Box::new(Network { subnet, vni, ..Network::node_local(NetworkId(id), network) })),
            Op::PutFile(Box::new(StoredFile { id: FileId(id), meta: Meta::default(), spec })),
            Op::PutService(Box::new(Service::new(ServiceId(id), service, at(0)))),
        ]
    };
    let mut all = store((1..=20).flat_map(preview).collect());
    let mut clock = clock(0);
    for minute in 1..=131 {
        clock.advance(at(minute), Duration::from_secs(60));
        if minute == 100 {
            clock = SteadyClock::new(at(minute));
        }
        let removal = |key| match key {
            ObjectKey::Service(id) => Op::DeleteService(id),
            ObjectKey::Network(id) => Op::DeleteNetwork(id),
            ObjectKey::File(id) => Op::DeleteFile(id),
            other => panic!("not part of a preview: {other:?}"),
        };
        let ops: Vec<Op> = expired(&all, &clock).into_iter().map(removal).collect();
        assert_eq!(ops.len(), [(130, 20), (131, 40)].iter().find(|(at, _)| *at == minute).map_or(0, |(_, count)| *count));
        all.apply(minute + 1, &Transaction::new(at(minute), vec![], ops)).expect("removed");
    }
    assert!(!is_needed(&all));
}
