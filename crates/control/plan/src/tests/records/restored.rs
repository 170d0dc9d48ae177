//! Tables of a backup are restored on hosts whose volumes have moved since.

use super::*;
use crate::volume::{open_choices, open_choices_for_previous, record_at};

/// Labels of a required volume, and of one whose task waits for two minutes.
const LABELS: [(&str, &str); 2] = [FOREVER, ("other", "label")];

fn restored(label: (&str, &str), prepare: fn(&Store, Time) -> Transaction) -> (Swarm, u128) {
    let (mut swarm, home) = Swarm::database(label);
    swarm.commit(Some(prepare(&swarm.0.store, Time(1))));
    (swarm, home)
}

fn offered(swarm: &Swarm) -> Vec<(u128, bool)> {
    let node = |remedy: &Remedy| match remedy {
        Remedy::Use { node, empty, .. } => (node.0, *empty),
        other => panic!("{other:?}"),
    };
    swarm.task(S).remedies().iter().map(node).collect()
}

#[test]
fn task_waits_for_a_choice_and_the_newest_files_come_first() {
    for label in LABELS {
        let (mut swarm, home) = restored(label, open_choices);
        swarm.pass(3600);
        assert_eq!((swarm.place(S), offered(&swarm)), (0, vec![(home, false)]), "{label:?}");

        let (second, third) = (home % 3 + 1, (home + 1) % 3 + 1);
        swarm.set(second, "pg", files(100 + home, 2));
        swarm.set(third, "pg", files(100 + home, 3));
        swarm.pass(10);
        assert_eq!(offered(&swarm), [(third, false), (second, false), (home, false)], "{label:?}");

        let mut choice = Transaction::new(Time(2), Vec::new(), Vec::new());
        let mut changes = skep_state::VolumeChanges::new(&swarm.0.store);
        assert!(changes.put(record_at(&swarm.0.store, "pg", NodeId(third), Time(2))));
        changes.add_to(&mut choice);
        swarm.commit(Some(choice));
        swarm.pass(10);
        assert_eq!(swarm.place(S), third, "{label:?}");
    }
}

#[test]
fn constraint_does_not_hide_the_newest_files() {
    let mut swarm = Swarm::new(3);
    let mut pinned = spec("db", &["pg"], &[FOREVER]);
    pinned.task.placement.constraints = vec![format!("node.id=={}", NodeId(1))];
    swarm.create(S, pinned);
    swarm.commit(Some(open_choices(&swarm.0.store, Time(1))));
    swarm.set(2, "pg", files(101, 2));
    swarm.pass(10);
    let task = swarm.task(S);
    assert!(matches!(task.remedies(), [Remedy::RemoveConstraint { .. }, ..]), "{:?}", task.remedies());
}

#[test]
fn task_does_not_start_empty_where_its_former_files_were_pruned() {
    for prepare in [open_choices, open_choices_for_previous] {
        for label in LABELS {
            let (mut swarm, home) = restored(label, prepare);
            swarm.set(home, "pg", NodeVolume { discarded: files(100 + home, 1).files, ..NodeVolume::default() });
            swarm.pass(3600);
            assert_eq!(swarm.place(S), 0, "{label:?}");
        }
    }
}

#[test]
fn task_whose_files_do_not_matter_keeps_running() {
    for prepare in [open_choices, open_choices_for_previous] {
        let (swarm, home) = restored(("skep.volume.wait", "0"), prepare);
        assert_eq!(swarm.place(S), home);
    }
}
