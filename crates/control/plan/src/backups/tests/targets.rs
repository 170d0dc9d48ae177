//! The facts about a backup and its target that a node gets with its order.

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
