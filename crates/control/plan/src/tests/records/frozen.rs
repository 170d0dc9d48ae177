//! Tests what a former primary learns when it returns with frozen containers.

use super::*;

#[test]
fn frozen_container_continues_only_with_the_files_in_use() {
    type Absence = fn(&mut Swarm);
    let without_standby: Absence = |swarm| swarm.0.edit_sets(|set| (set.standby, set.failovers) = (None, Vec::new()));
    let removal: Absence = |swarm| swarm.remove(S);
    let failover: Absence = |swarm| swarm.fail_over(3);
    let creation: Absence = |swarm| swarm.create(OTHER, spec("db", &["pg"], &[STANDBY]));
    let cases: [(&[Absence], bool); 6] = [
        (&[without_standby], true),
        (&[removal, without_standby], true),
        (&[removal, without_standby, creation], true),
        (&[failover, removal], false),
        (&[failover, removal, without_standby], false),
        (&[failover, removal, without_standby, creation], false),
    ];
    for (case, (meanwhile, continues)) in cases.into_iter().enumerate() {
        let (mut swarm, home) = Swarm::database(STANDBY);
        swarm.protect();
        let report = StandbyReport { id: swarm.standby().id, frozen: vec!["pg".to_owned()], ..StandbyReport::default() };
        swarm.change_node(home, |n| n.state = NodeState::Down);
        meanwhile.iter().for_each(|change| change(&mut swarm));
        let mut ends = Default::default();
        standby::add_ends(&swarm.0.store, NodeId(home), &[report], &mut ends);
        assert_eq!((ends.ended.len(), ends.replaced.len()), if continues { (1, 0) } else { (0, 1) }, "case {case}");
    }
}
