//! Limits the size of what nodes report. Reports share transactions and messages with those of other nodes, so a report that does not
//! fit would hold up all of them.

use std::time::Duration;

use skep_types::control::StatusReport;
use skep_types::moving::{OrderState, VolumeReport};
use skep_types::object::{NodeDescription, TaskStatus};
use skep_types::spec::GenericResource;
use skep_types::stamp::NodeVolumes;
use skep_types::underlay::MAX_REPORTED;
use skep_types::{NodeId, Time};

/// Max length of a name in bytes, as for host names.
const MAX_NAME: usize = 255;
/// Max length of a message or an error in bytes. Errors of runtimes and registries have a few hundred.
const MAX_TEXT: usize = 4 << 10;
/// Max bytes of each list in a description, and of its certificates. With its volumes and addresses, a node must fit into a transaction.
const MAX_LIST: usize = 64 << 10;
/// Max IPv6 addresses of a node. All other nodes receive them.
const MAX_ADDRESSES: usize = 16;
/// Max bytes of the ports in a status: about 2,000 ports.
const MAX_PORTS: usize = 256 << 10;
/// Field names and numbers of an item in a list, in bytes.
const ITEM: usize = 120;
/// Field names, numbers and ids of a status, in bytes.
const STATUS: usize = 400;
/// Max statuses in a batch of an agent, and in a transaction.
pub(crate) const MAX_STATUSES: usize = 1000;
/// Max bytes of the statuses in a transaction, whose limit is 1.5 MiB.
const MAX_STATUS_BYTES: usize = 1 << 20;
/// Max time by which the end of a task may lie in the future. Updates and restarts of the service's other tasks wait for such times.
const MAX_AHEAD: Duration = Duration::from_secs(60);
/// Max standbys in an answer: a node has at most this many volumes.
const MAX_STANDBYS: usize = skep_types::stamp::MAX_VOLUMES;

/// Drops the items that exceed a size in bytes.
pub(crate) fn keep_within<T>(items: &mut Vec<T>, max: usize, size: impl Fn(&T) -> usize) {
    items.retain(within(max, size));
}

/// Returns a filter that accepts items as long as they fit into a size in bytes.
fn within<T: ?Sized>(mut left: usize, size: impl Fn(&T) -> usize) -> impl FnMut(&T) -> bool {
    move |item| left.checked_sub(size(item)).inspect(|rest| left = *rest).is_some()
}

fn cut(text: &mut String, max: usize) {
    text.truncate(text.floor_char_boundary(max));
}

/// Shortens the text of an error.
pub(crate) fn limit_text(text: &mut String) {
    cut(text, MAX_TEXT);
}

/// Drops what exceeds the limits, and control characters in the names that lists print.
pub(super) fn limit_description(description: &mut NodeDescription) {
    let NodeDescription { hostname, os, architecture, engine_version, .. } = description;
    for name in [hostname, os, architecture, engine_version] {
        cut(name, MAX_NAME);
        name.retain(|c| !c.is_control());
    }
    limit_text(&mut description.entry_error);
    limit_text(&mut description.disk_error);
    limit_text(&mut description.disk_warning);
    limit_text(&mut description.warning);
    for services in [&mut description.failing_services, &mut description.large_layers] {
        keep_within(services, MAX_TEXT, |name| name.len() + 8);
    }
    let mut fits = within(MAX_LIST, |bytes: &usize| *bytes);
    description.engine_labels.retain(|key, value| fits(&(key.len() + value.len() + 8)));
    keep_within(&mut description.plugins, MAX_LIST, |(kind, name)| kind.len() + name.len() + 8);
    keep_within(&mut description.generic, MAX_LIST, |resource| match resource {
        GenericResource::Named { kind, id } => kind.len() + id.len() + 24,
        GenericResource::Discrete { kind, .. } => kind.len() + 40,
    });
    description.tls.take_if(|tls| tls.trust_root.len() + tls.issuer_subject.len() + tls.issuer_public_key.len() > MAX_LIST);
    description.ipv6.iter_mut().for_each(|all| all.truncate(MAX_ADDRESSES));
    description.network.floating.iter_mut().flat_map(|report| &mut report.error).for_each(limit_text);
    description.network.addresses.truncate(MAX_REPORTED);
    description.network.routes.truncate(MAX_REPORTED);
    description.network.addresses.retain(|net| net.prefix <= 32);
    description.network.routes.retain(|net| net.prefix <= 32);
    description.reach.silent.truncate(MAX_REPORTED);
    description.reach.closed.truncate(MAX_REPORTED);
    description.volumes.iter_mut().for_each(NodeVolumes::limit);
}

/// Drops what exceeds the limits. Returns the size of the rest in bytes.
fn limit_status(status: &mut TaskStatus, now: Time) -> usize {
    // Other statuses with the same state are ordered by their times, so these stay as they are.
    if status.state.is_terminal() {
        status.timestamp = status.timestamp.min(now.after(MAX_AHEAD));
    }
    status.message.truncate(status.message.floor_char_boundary(MAX_TEXT));
    status.err.iter_mut().for_each(limit_text);
    status.container.iter_mut().for_each(|container| cut(&mut container.id, MAX_NAME));
    keep_within(&mut status.ports, MAX_PORTS, |port| ITEM + port.name.len());
    let texts = status.err.iter().chain(status.container.iter().map(|container| &container.id)).map(String::len);
    let ports = status.ports.iter().map(|port| ITEM + port.name.len());
    STATUS + status.message.len() + texts.chain(ports).sum::<usize>()
}

/// Limits statuses, and divides them into groups that fit into a transaction. There is at least one group.
pub(crate) fn status_groups(reports: Vec<(NodeId, StatusReport)>, now: Time) -> Vec<Vec<(NodeId, StatusReport)>> {
    let (mut groups, mut group, mut bytes) = (Vec::new(), Vec::new(), 0);
    for (node, mut report) in reports {
        let size = limit_status(&mut report.status, now);
        if group.len() == MAX_STATUSES || bytes + size > MAX_STATUS_BYTES {
            groups.push(std::mem::take(&mut group));
            bytes = 0;
        }
        bytes += size;
        group.push((node, report));
    }
    groups.push(group);
    groups
}

/// Shortens the parts of an answer to an order that are stored with services, or are compared with all of them.
pub(crate) fn limit_answer(report: &mut VolumeReport) {
    if let OrderState::Failed(text) | OrderState::Impossible(text) = &mut report.state {
        limit_text(text);
    }
    report.histories.values_mut().flat_map(|history| &mut history.failure).for_each(|failure| limit_text(&mut failure.text));
    report.standbys.truncate(MAX_STANDBYS);
    report.standbys.iter_mut().flat_map(|standby| &mut standby.error).for_each(limit_text);
}

#[cfg(test)]
mod tests {
    use skep_raft::MAX_PROPOSAL_BYTES;
    use skep_state::{Op, Store, Transaction};
    use skep_types::TaskId;
    use skep_types::object::{ContainerStatus, Node, TaskState, TlsInfo};
    use skep_types::spec::{Availability, PortConfig, Protocol, PublishMode, Role};
    use skep_types::standby::StandbyReport;

    use super::*;

    fn size(ops: Vec<Op>) -> usize {
        Store::default().encode(&Transaction::new(Time(1), vec![], ops)).expect("encoded").len()
    }

    #[test]
    fn statuses_of_any_size_fit_into_transactions() {
        let long = "é".repeat(MAX_TEXT);
        let (protocol, mode) = (Protocol::Tcp, PublishMode::Host);
        let port = PortConfig { name: String::new(), protocol, target: 80, published: 80, mode, host_ip: None };
        let status = |number: usize| TaskStatus {
            state: TaskState::Failed,
            timestamp: Time(i64::MAX),
            message: long.as_str().into(),
            err: Some(long.clone()),
            container: Some(ContainerStatus { id: long.clone(), ..ContainerStatus::default() }),
            ports: vec![port.clone(); if number < 8 { 20_000 } else { 0 }],
            ..TaskStatus::default()
        };
        let reports = (0..300).map(|number| (NodeId(1), StatusReport { task: TaskId(1), status: status(number) })).collect();
        let groups = status_groups(reports, Time(5));
        assert_eq!(groups.iter().map(Vec::len).sum::<usize>(), 300);
        assert_eq!(groups[0][0].1.status.timestamp, Time(5).after(MAX_AHEAD));
        for group in groups {
            assert!(size(group.into_iter().map(|(node, report)| Op::Status { node, report }).collect()) < MAX_PROPOSAL_BYTES);
        }
    }

    #[test]
    fn description_of_any_size_leaves_room_in_a_transaction() {
        let long = || "\x1b[2Ja".repeat(100_000);
        let many = || (0..50_000).map(|number| (number.to_string(), String::new()));
        let mut node = Node::new(NodeId(1), Role::Worker, Availability::Active);
        node.description = NodeDescription {
            hostname: long(),
            os: long(),
            architecture: long(),
            engine_version: long(),
            entry_error: long(),
            disk_error: long(),
            disk_warning: long(),
            large_layers: many().map(|(name, _)| name).collect(),
            warning: long(),
            engine_labels: many().collect(),
            plugins: many().collect(),
            generic: many().map(|(kind, id)| GenericResource::Named { kind, id }).collect(),
            tls: Some(TlsInfo { trust_root: long(), issuer_subject: long(), issuer_public_key: long() }),
            ipv6: Some(vec![std::net::Ipv6Addr::LOCALHOST; 50_000]),
            ..NodeDescription::default()
        };
        limit_description(&mut node.description);
        assert!(node.description.hostname.starts_with("[2Ja[2Ja"));
        assert!(size(vec![Op::PutNode(Box::new(node))]) < 4 * MAX_LIST);
    }

    #[test]
    fn errors_in_answers_are_shortened() {
        let long = "a".repeat(2 * MAX_TEXT);
        let standbys = vec![StandbyReport { error: Some(long.clone()), ..StandbyReport::default() }; MAX_STANDBYS + 1];
        let mut report = VolumeReport { standbys, ..OrderState::Failed(long.clone()).into() };
        limit_answer(&mut report);
        assert_eq!(report.state, OrderState::Failed(long[..MAX_TEXT].to_owned()));
        assert_eq!((report.standbys.len(), report.standbys[0].error.as_deref()), (MAX_STANDBYS, Some(&long[..MAX_TEXT])));
    }
}
