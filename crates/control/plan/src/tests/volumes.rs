//! Tests that tasks return to the nodes with the files of their volumes.

use super::*;

const MINUTE: i64 = 60;

fn mount(name: &str) -> Mount {
    Mount { source: name.into(), target: "/data".into(), ..Mount::default() }
}

/// Creates a service with one task and the volume `pg`. An empty `wait` is the default.
fn database(nodes: u128, wait: &str) -> Testbed {
    let mut w = Testbed::new(nodes);
    w.service(1, |s| {
        s.task.container.mounts = vec![mount("pg")];
        if !wait.is_empty() {
            s.labels.insert("skep.volume.wait".into(), wait.into());
        }
    });
    w.settle();
    w
}

impl Testbed {
    /// Returns the node of the only running task, or 0.
    fn place(&self) -> u128 {
        self.running().first().map_or(0, |t| t.node.unwrap().0)
    }

    fn waits_for(&self) -> String {
        self.store.unplaced().next().and_then(|t| t.status.err.clone()).unwrap_or_default()
    }

    fn set_state(&mut self, id: u128, state: NodeState) {
        self.node(id, |n| n.state = state);
        self.settle();
    }

    fn set_availability(&mut self, id: u128, availability: Availability, drain: &str) {
        self.node(id, |n| {
            n.spec.availability = availability;
            n.spec.labels.insert("skep.drain".into(), drain.into());
        });
        self.settle();
    }
}

#[test]
fn database_waits_for_its_node_during_a_reboot() {
    let mut w = database(3, "2m");
    let home = w.place();
    w.set_state(home, NodeState::Down);
    assert_eq!(w.place(), 0);
    assert_eq!(w.waits_for(), format!("waiting for host{home}, which has its volume pg and is down, until 00:02:01 UTC"));
    w.pass(MINUTE);
    assert_eq!(w.place(), 0);
    w.set_state(home, NodeState::Ready);
    assert_eq!(w.place(), home);
    // A crash does not move it either.
    let task = w.running()[0].clone();
    w.report(&task, TaskState::Failed);
    w.pass(MINUTE);
    assert_eq!((w.place(), w.running()[0].left_files()), (home, None));
}

#[test]
fn database_waits_for_the_upgrade_of_its_outdated_node() {
    let previous = skep_types::migrations::PREVIOUS.objects;
    let mut w = database(3, "2m");
    let home = w.place();
    w.node(home, |n| {
        n.description.engine_version = "0.1.0".into();
        n.description.form = previous - 1;
    });
    let task = w.running()[0].clone();
    w.report(&task, TaskState::Failed);
    w.pass(10 * MINUTE);
    assert_eq!(w.place(), 0);
    assert_eq!(w.waits_for(), format!("waiting for host{home}, which has its volume pg and needs an upgrade"));
    w.set_state(home, NodeState::Down);
    w.pass(60 * MINUTE);
    assert_eq!(w.place(), 0, "the managers refuse the node, but its container may still run");
    w.node(home, |n| {
        n.description.form = previous;
        n.state = NodeState::Ready;
    });
    w.pass(MINUTE);
    assert_eq!(w.place(), home);
}

#[test]
fn database_starts_elsewhere_when_its_node_stays_away() {
    let mut w = database(3, "2m");
    let home = w.place();
    let lost = w.now;
    w.set_state(home, NodeState::Down);
    w.pass(2 * MINUTE - 1);
    assert_eq!(w.place(), 0);
    w.pass(1);
    let other = w.place();
    assert!(other != 0 && other != home);
    assert_eq!(w.running()[0].left_files(), Some((NodeId(home), lost)));
    // It stays there, and remembers the earlier files.
    w.set_state(home, NodeState::Ready);
    let task = w.running()[0].clone();
    w.report(&task, TaskState::Failed);
    w.pass(MINUTE);
    assert_eq!((w.place(), w.running()[0].left_files()), (other, Some((NodeId(home), lost))));
    // A constraint leads back to them.
    w.update(|s| s.task.placement.constraints = vec![format!("node.hostname==host{home}")]);
    w.pass(MINUTE);
    assert_eq!((w.place(), w.running()[0].left_files().map(|(node, _)| node)), (home, Some(NodeId(other))));
}

#[test]
fn wait_is_as_long_as_the_label_says() {
    for (wait, seconds) in [("0", Some(0)), ("10s", Some(10)), ("1h", Some(3600)), ("forever", None)] {
        let mut w = database(2, wait);
        let home = w.place();
        w.set_state(home, NodeState::Down);
        match seconds {
            Some(0) => {}
            Some(seconds) => {
                w.pass(seconds - 1);
                assert_eq!(w.place(), 0, "{wait}");
                w.pass(1);
            }
            None => {
                w.pass(48 * 3600);
                assert_eq!(w.waits_for(), format!("waiting for host{home}, which has its volume pg and is down"));
                // The new label applies to the task that waits.
                w.update(|s| drop(s.labels.insert("skep.volume.wait".into(), "0".into())));
                w.settle();
            }
        }
        assert_eq!(w.place(), 3 - home, "{wait}");
    }
}

#[test]
fn wait_is_as_long_as_the_label_says_if_the_node_stays_ready() {
    let mut w = database(2, "1h");
    let home = w.place();
    w.set_availability(home, Availability::Drain, "");
    w.pass(60 * MINUTE - 1);
    assert_eq!(w.place(), 0);
    w.pass(1);
    assert_eq!(w.place(), 3 - home);
}

#[test]
fn service_of_an_earlier_release_waits_like_any_other() {
    let mut w = database(2, "");
    let home = w.place();
    let mut old = (**w.store.service(S).unwrap()).clone();
    old.returns_to_volumes = false;
    w.write(vec![Op::PutService(Box::new(old))]);
    // The daemon of the earlier release is being replaced.
    w.set_state(home, NodeState::Down);
    assert_eq!(w.place(), 0);
    w.set_state(home, NodeState::Ready);
    assert_eq!(w.place(), home);
}

#[test]
fn new_slots_start_anywhere_and_old_ones_stay() {
    let mut w = Testbed::new(4);
    w.service(3, |s| s.task.container.mounts = vec![mount("cache")]);
    w.settle();
    let places = |w: &Testbed| w.running().iter().map(|t| (t.slot, t.node.unwrap().0)).collect::<BTreeMap<_, _>>();
    let before = places(&w);
    w.update(|s| s.mode = ServiceMode::Replicated { replicas: 4 });
    w.settle();
    let after = places(&w);
    assert_eq!(after.values().collect::<BTreeSet<_>>().len(), 4);
    let second = w.running()[1].clone();
    w.report(&second, TaskState::Failed);
    w.pass(MINUTE);
    w.update(|s| s.task.container.image = "new".into());
    w.pass(10 * MINUTE);
    assert_eq!(places(&w), after);
    assert!(before.iter().all(|(slot, node)| after[slot] == *node));
    // Stopped tasks return as well.
    for replicas in [0, 4] {
        w.update(|s| s.mode = ServiceMode::Replicated { replicas });
        w.pass(MINUTE);
    }
    assert_eq!(places(&w), after);
}

#[test]
fn volumes_on_servers_do_not_keep_a_task() {
    let pg = mount("pg");
    let mounts = [
        Mount { volume_options: [("type".to_owned(), "nfs".to_owned())].into(), ..pg.clone() },
        Mount { volume_driver: Some("rclone".into()), ..pg.clone() },
        Mount { kind: MountKind::Bind, source: "/srv".into(), ..pg.clone() },
        Mount { kind: MountKind::Tmpfs, source: String::new(), ..pg.clone() },
        Mount { source: String::new(), ..pg },
    ];
    for mount in mounts {
        let mut w = Testbed::new(2);
        for id in 1..=2 {
            w.node(id, |n| n.description.plugins = vec![("Volume".into(), "rclone".into())]);
        }
        w.service(1, |s| s.task.container.mounts = vec![mount.clone()]);
        w.settle();
        let home = w.place();
        w.set_state(home, NodeState::Down);
        assert_eq!(w.place(), 3 - home, "{mount:?}");
    }
}

#[test]
fn drained_node_gets_its_database_back() {
    for drain in ["at-once", "update", "return"] {
        let mut w = database(2, "2m");
        let home = w.place();
        w.set_availability(home, Availability::Drain, drain);
        assert_eq!((w.place(), w.store.load(NodeId(home)).tasks), (0, 0), "{drain}");
        assert!(w.waits_for().contains("which has its volume pg and is drained"), "{}", w.waits_for());
        w.pass(MINUTE);
        w.set_availability(home, Availability::Active, drain);
        assert_eq!(w.place(), home, "{drain}");
        // Only an announced return has no time limit.
        w.set_availability(home, Availability::Drain, drain);
        w.pass(10 * MINUTE);
        assert_eq!(w.place(), if drain == "return" { 0 } else { 3 - home }, "{drain}");
    }
}

#[test]
fn volume_is_never_used_by_two_tasks_at_once() {
    let mut w = database(2, "");
    let home = w.place();
    let first = w.running()[0].clone();
    // The node is only cut off: its container still runs when the connection returns.
    w.node(home, |n| n.state = NodeState::Down);
    w.plan();
    w.node(home, |n| n.state = NodeState::Ready);
    for _ in 0..3 {
        w.plan();
        w.now = w.now.after(Duration::from_secs(100));
    }
    let next = w.store.tasks().find(|t| t.id != first.id).unwrap().clone();
    assert_eq!((next.node, next.desired), (Some(NodeId(home)), TaskState::Ready));
    w.report(&first, TaskState::Shutdown);
    w.plan();
    assert_eq!(w.store.task(next.id).unwrap().desired, TaskState::Running);
    // The same after scaling to 0 and back.
    w.run_nodes();
    for replicas in [0, 1] {
        w.update(|s| s.mode = ServiceMode::Replicated { replicas });
        w.plan();
    }
    let last = w.store.tasks().find(|t| t.is_desired()).unwrap();
    assert_eq!((last.node, last.desired), (Some(NodeId(home)), TaskState::Ready));
    w.settle();
    assert_eq!(w.place(), home);
}

#[test]
fn constraints_and_removal_of_the_node_end_the_wait() {
    let mut w = database(3, "1h");
    let home = w.place();
    let other = home % 3 + 1;
    w.update(|s| s.task.placement.constraints = vec![format!("node.hostname==host{other}")]);
    w.settle();
    assert_eq!(w.place(), other);

    for (wait, moves) in [("1h", true), ("forever", false)] {
        let mut w = database(2, wait);
        let home = w.place();
        let mut cluster = (**w.store.cluster().unwrap()).clone();
        skep_state::keep_lost_volumes(&mut cluster, w.store.node(NodeId(home)).unwrap(), w.now);
        w.write(vec![Op::DeleteNode(NodeId(home)), Op::PutCluster(Box::new(cluster))]);
        w.settle();
        assert_eq!(w.place(), if moves { 3 - home } else { 0 }, "{wait}");
        assert_eq!(w.waits_for().ends_with("which has its volume pg and was removed from the swarm"), !moves);
    }
}

#[test]
fn recorded_backup_outlives_its_holder_and_ends_with_its_record() {
    use skep_state::VolumeChanges;
    use skep_types::backup::LastBackup;
    use skep_types::volume_record::RecordedBackup;

    let mut w = database(2, "1h");
    let home = NodeId(w.place());
    let change = |w: &mut Testbed, change: &dyn Fn(&mut VolumeChanges<'_>)| {
        let mut changes = VolumeChanges::new(&w.store);
        change(&mut changes);
        w.write(changes.into_writes().into_iter().map(|(_, _, op)| op).collect());
    };
    let record = w.store.volume("pg").unwrap().clone();
    let backup = RecordedBackup { to: "/mnt/nas".to_owned(), last: LastBackup { at: w.now, node: home, size: 1, sent: 1 } };
    change(&mut w, &|changes| changes.note_backup(&record, backup.clone()));
    let mut cluster = (**w.store.cluster().unwrap()).clone();
    skep_state::keep_lost_volumes(&mut cluster, w.store.node(home).unwrap(), w.now);
    w.write(vec![Op::DeleteNode(home), Op::PutCluster(Box::new(cluster))]);
    assert_eq!(w.store.recorded_backup("pg"), Some(&backup));
    w.settle();
    assert_eq!((w.store.volume("pg").unwrap().holder.0, w.store.recorded_backup("pg")), (3 - home.0, Some(&backup)));
    change(&mut w, &|changes| changes.remove("pg"));
    assert!(w.store.nodes().all(|node| node.backups.is_empty()) && w.store.lost_holder(home).unwrap().backups.is_empty());
}

#[test]
fn update_neither_fails_nor_leaves_while_the_node_is_away() {
    let mut w = database(3, "10m");
    let home = w.place();
    w.set_state(home, NodeState::Down);
    w.update(|s| s.task.container.image = "new".into());
    w.pass(5 * MINUTE);
    assert_eq!((w.place(), w.update_state()), (0, Some(UpdateState::Updating)));
    w.set_state(home, NodeState::Ready);
    w.pass(MINUTE);
    assert_eq!((w.place(), w.update_state()), (home, Some(UpdateState::Completed)));
}

#[test]
fn start_first_never_replaces_a_database_by_an_empty_one() {
    let mut w = Testbed::new(3);
    w.service(1, |s| {
        s.task.container.mounts = vec![mount("pg")];
        // Only one task fits on a node.
        s.endpoint.ports = vec![PortConfig { mode: PublishMode::Host, ..port(5432) }];
        s.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
    });
    w.settle();
    let first = w.running()[0].clone();
    w.update(|s| s.task.container.image = "new".into());
    w.pass(10 * MINUTE);
    assert_eq!((w.running(), w.update_state()), (vec![first], Some(UpdateState::Paused)));
    assert!(w.waits_for().ends_with("which has its volume pg and has no room for it"), "{}", w.waits_for());
}

#[test]
fn chosen_files_replace_the_present_ones() {
    let mut w = database(3, "2m");
    let now = w.place();
    let other = now % 3 + 1;
    let mut task = (*w.running()[0]).clone();
    task.home = Some(Box::new(VolumeHome { is_chosen: true, ..VolumeHome::new(NodeId(other), w.now) }));
    w.write(vec![Op::PutTask(Box::new(task))]);
    w.settle();
    assert_eq!((w.place(), w.running()[0].left_files().map(|(node, _)| node)), (other, Some(NodeId(now))));
    // The choice does not force the task back when its node is lost.
    w.set_state(other, NodeState::Down);
    w.pass(2 * MINUTE);
    let last = w.running()[0].id;
    w.pass(10 * MINUTE);
    assert_eq!(w.running()[0].id, last);
}

#[test]
fn drain_names_the_volumes_of_slots_without_a_task() {
    use skep_types::forecast::ForecastOutcome;

    for (wait, needs_files) in [("2m", false), ("", true)] {
        let mut w = database(4, wait);
        let home = w.place();
        let idle = |w: &Testbed| {
            let slots = crate::idle_slots(&w.store, w.store.node(NodeId(home)).unwrap());
            slots.into_iter().map(|slot| (slot.outcome, slot.needs_files, slot.move_to)).collect::<Vec<_>>()
        };
        assert_eq!(idle(&w), [], "the simulation has running tasks");

        let last = (1..=4).rfind(|id| *id != home).unwrap();
        let mut service = (**w.store.service(S).unwrap()).clone();
        service.spec.mode = ServiceMode::Replicated { replicas: 0 };
        w.write(vec![Op::PutService(Box::new(service))]);
        (1..=4).filter(|id| ![home, last].contains(id)).for_each(|id| w.set_availability(id, Availability::Pause, ""));
        let expected = |to| [(ForecastOutcome::Idle(vec!["pg".into()]), needs_files, to)];
        assert_eq!(idle(&w), expected(Some(NodeId(last))));
        w.update(|spec| spec.task.placement.constraints.push(format!("node.hostname!=host{last}")));
        assert_eq!(idle(&w), expected(None));
        w.update(|spec| spec.task.placement.constraints.clear());
        w.set_state(last, NodeState::Down);
        assert_eq!(idle(&w), expected(None));
    }
}

#[test]
fn volumes_without_a_task_are_spread_over_the_other_nodes() {
    let mut w = Testbed::new(3);
    [2, 3].into_iter().for_each(|id| w.set_availability(id, Availability::Pause, ""));
    w.service(4, |s| s.task.container.mounts = vec![mount("pg-{{.Task.Slot}}")]);
    w.settle();
    let mut service = (**w.store.service(S).unwrap()).clone();
    service.spec.mode = ServiceMode::Replicated { replicas: 0 };
    w.write(vec![Op::PutService(Box::new(service))]);
    [2, 3].into_iter().for_each(|id| w.set_availability(id, Availability::Active, ""));
    let slots = crate::idle_slots(&w.store, w.store.node(NodeId(1)).unwrap());
    let count = |id| slots.iter().filter(|slot| slot.move_to == Some(NodeId(id))).count();
    assert_eq!([2, 3].map(count), [2, 2], "{slots:?}");
}
