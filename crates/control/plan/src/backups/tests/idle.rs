//! Backups of volumes that no task uses.

use skep_types::OriginId;
use skep_types::stamp::{ClaimedFiles, Stamp};

use super::*;

#[test]
fn sleeping_service_is_backed_up_if_it_has_run_since_the_last_backup() {
    let mut tables = Tables::new();
    tables.service(1, spec("wiki", &[]), 0);
    tables.record("wiki-data", 1);
    tables.scale(1, 0);
    let is_backed_up = |tables: &mut Tables, day: i64| {
        tables.decide(day * DAY + 3 * HOUR);
        let has_begun = tables.nodes() == [1];
        tables.complete(day * DAY + 3 * HOUR + 1);
        has_begun
    };
    assert_eq!([0, 1, 2, 3].map(|day| is_backed_up(&mut tables, day)), [true, false, false, false]);
    assert_eq!(tables.problem(1), None);
    // It wakes by day, and sleeps again at night.
    tables.scale(1, 1);
    tables.decide(3 * DAY + 12 * HOUR);
    tables.scale(1, 0);
    assert_eq!([4, 5].map(|day| is_backed_up(&mut tables, day)), [true, false]);
    // A restore gives it other files.
    tables.record("wiki-data", 1);
    assert!(is_backed_up(&mut tables, 6));

    tables.record("wiki-data", 1);
    let mut node = Node::clone(tables.store.node(NodeId(1)).expect("exists"));
    node.state = NodeState::Down;
    tables.write(vec![Op::PutNode(Box::new(node))]);
    assert_eq!([7, 8].map(|day| is_backed_up(&mut tables, day)), [false, false]);
    assert_eq!(tables.problem(1).as_deref(), Some("the last backup of wiki-data is from 1970-01-07 03:00:00 UTC"));
}

#[test]
fn removed_slot_is_backed_up_if_it_has_run_since_the_last_backup() {
    let mut tables = Tables::new();
    tables.service(1, with_volumes(spec("db", &[]), &["pg{{.Task.Slot}}"]), 0);
    let mut changes = VolumeChanges::new(&tables.store);
    let mut record = volume::record_at(&tables.store, "pg2", NodeId(2), at(0));
    record.claim.files = ClaimedFiles::Stamped(Stamp { origin: OriginId(7), generation: 1 });
    assert!(changes.put(record));
    let ops = changes.into_writes().into_iter().map(|(_, _, op)| op).collect();
    tables.write(ops);
    let scale = |tables: &mut Tables, replicas| {
        let mut service = Service::clone(tables.store.service(ServiceId(1)).expect("exists"));
        (service.spec.mode, service.volume_nodes) = (ServiceMode::Replicated { replicas }, vec![(2, NodeId(2))]);
        tables.write(vec![Op::PutService(Box::new(service))]);
    };
    let night = |tables: &mut Tables, day: i64| {
        let mut names = Vec::new();
        for second in 0..3 {
            tables.decide(day * DAY + 3 * HOUR + second);
            names.extend(tables.names());
            tables.complete(day * DAY + 3 * HOUR + second);
        }
        names.join(" ")
    };
    scale(&mut tables, 1);
    assert_eq!([0, 1, 2, 3].map(|day| night(&mut tables, day)), ["pg1 pg2", "pg1", "pg1", "pg1"]);
    assert_eq!((tables.problem(1), pending(&tables.store, at(3 * DAY + 4 * HOUR))), (None, vec![]));
    scale(&mut tables, 2);
    tables.decide(3 * DAY + 12 * HOUR);
    scale(&mut tables, 1);
    assert_eq!([4, 5].map(|day| night(&mut tables, day)), ["pg1 pg2", "pg1"]);
}
