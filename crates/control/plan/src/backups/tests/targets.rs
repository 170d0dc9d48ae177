//! The facts about a backup and its target that a node gets with its order.

use skep_options::protect;
use skep_types::recovery::{RecoveryState, STACKS, WrittenBackup};

use super::*;
use crate::recovery;

impl Tables {
    fn expected(&self, node: u128) -> Vec<String> {
        let (service, settings) = (self.store.service(ServiceId(1)), self.store.options(ServiceId(1)).backup());
        expected(&self.store, service.expect("exists"), settings.expect("backups"), &["db-data".to_owned()], NodeId(node))
    }

    /// Names the target of the swarm. With `is_written`, the leader then writes the stacks there.
    fn protect(&mut self, since: i64, is_written: bool) {
        let mut cluster = self.store.cluster().map_or_else(crate::tests::cluster, |cluster| (**cluster).clone());
        let labels = [(protect::TO, "/mnt/nas"), (protect::SECRET, "key"), (protect::SINCE, &since.to_string())];
        cluster.spec.labels = labels.map(|(label, value)| (label.to_owned(), value.to_owned())).into();
        self.write(vec![Op::PutCluster(Box::new(cluster.clone()))]);
        if is_written {
            let stacks = Some(WrittenBackup { at: at(since), digest: 0, target: recovery::target_digest(&self.store) });
            cluster.recovery = Some(Box::new(RecoveryState { stacks, ..RecoveryState::default() }));
            self.write(vec![Op::PutCluster(Box::new(cluster))]);
        }
    }
}

#[test]
fn target_must_have_the_earlier_backups_unless_it_may_be_a_directory_of_another_node() {
    for (to, on_other_node) in [("/mnt/nas", 0), ("s3://bucket", 1), ("node:node3", 1)] {
        let mut tables = Tables::new();
        tables.service(1, spec("db", &[(TO, to)]), 0);
        tables.decide(3 * HOUR);
        assert_eq!(tables.expected(1), [""; 0]);
        tables.complete(3 * HOUR);
        assert_eq!((tables.expected(1), tables.expected(2).len()), (vec!["db-data".to_owned()], on_other_node), "{to}");
    }
}

#[test]
fn target_of_the_swarm_must_have_what_was_written_since_it_was_named() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    tables.protect(0, true);
    assert_eq!(tables.expected(1), [STACKS]);
    tables.decide(3 * HOUR);
    tables.complete(3 * HOUR);
    assert_eq!(tables.expected(2), ["db-data", STACKS]);
    tables.protect(4 * HOUR, false);
    assert_eq!(tables.expected(1), [""; 0]);
}

#[test]
fn only_the_requested_backup_is_manual() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    tables.waiting(None, 1);
    tables.decide(1);
    tables.end(1, &BackupResult::Failed("full".into()));
    tables.decide(1 + MINUTE);
    assert!(tables.item(1).attempt.is_some() && tables.item(1).is_manual);
    tables.complete(1 + MINUTE);
    tables.decide(3 * HOUR);
    assert!(tables.item(1).attempt.is_some() && !tables.item(1).is_manual);
}

#[test]
fn backups_that_a_named_target_lacks_are_forgotten_and_made_at_once() {
    let has = |time| Some([("db-data".to_owned(), BackupInfo { time: at(time), ..BackupInfo::default() })].into());
    for (to, newest, left, is_due) in [
        ("/mnt/nas", Some(BTreeMap::new()), None, true),
        ("/mnt/nas", has(HOUR), Some(HOUR), true),
        ("/mnt/nas", None, Some(3 * HOUR), true),
        ("/mnt/nas", has(3 * HOUR + 1), Some(3 * HOUR), false),
        ("/mnt/other", Some(BTreeMap::new()), Some(3 * HOUR), false),
    ] {
        let mut tables = Tables::new();
        let service = |tables: &Tables| Arc::clone(tables.store.service(ServiceId(1)).expect("exists"));
        tables.service(1, spec("db", &[]), 0);
        tables.record("db-data", 1);
        tables.decide(3 * HOUR);
        tables.complete(3 * HOUR);
        let noted = note_in_records(&tables.store, &service(&tables)).into_writes();
        tables.write(noted.into_iter().map(|(_, _, op)| op).collect());
        assert_eq!(names_in(&tables.store, to).contains("db-data"), to == "/mnt/nas");

        let content = TargetContent { to: to.to_owned(), newest };
        let mut ops = content.correct_records(&tables.store, at(4 * HOUR)).ops;
        ops.extend(
            content.correct_service(&tables.store, &service(&tables), at(4 * HOUR)).map(|new| Op::PutService(new.into())),
        );
        tables.write(ops);
        let known = [tables.item(1).last, tables.store.recorded_backup("db-data").map(|known| known.last)];
        assert_eq!(known.map(|last| last.map(|last| last.at)), [left.map(at); 2], "{content:?}");
        tables.decide(4 * HOUR);
        assert_eq!(tables.item(1).attempt.is_some(), is_due, "{content:?}");
    }
}

#[test]
fn shorter_period_makes_no_backup_overdue_at_once() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    tables.decide(3 * HOUR);
    tables.complete(3 * HOUR);
    let old = Arc::clone(tables.store.service(ServiceId(1)).expect("exists"));
    let mut new = Service { spec: spec("db", &[(BACKUP, "0 * * * *")]), ..Service::clone(&old) };
    let settings = ServiceOptions::parse(&new.spec).backup.expect("valid");
    revise(&tables.store, settings.as_ref(), Some(&old), &mut new, Vec::new(), at(12 * HOUR + MINUTE));
    tables.write(vec![Op::PutService(Box::new(new))]);
    assert_eq!(tables.item(1).overdue_at, Some(at(14 * HOUR)));
}
