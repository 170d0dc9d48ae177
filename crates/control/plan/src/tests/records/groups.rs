//! Tests of tasks that stay together: groups, and replicas that share a volume.

use skep_types::container::DeviceMap;
use skep_types::devices::NodeDevices;

use super::*;

const MEMBER: (&str, &str) = ("skep.group", "main");

fn joining(volumes: &[&str]) -> ServiceSpec {
    let mut spec = spec("side", volumes, &[MEMBER, FOREVER]);
    spec.task.container.settings.get_or_insert_default().host.network_mode = "service:main".into();
    spec
}

impl Swarm {
    /// Returns slot and node of the running tasks.
    fn places(&self, id: ServiceId) -> BTreeSet<(u64, u128)> {
        let running = self.0.store.tasks_of_service(id).filter(|t| t.is_desired() && t.status.state == TaskState::Running);
        running.map(|task| (task.slot, task.node.unwrap().0)).collect()
    }

    #[track_caller]
    fn together(&self, count: usize) {
        assert_eq!(
            (self.places(S).len(), self.places(S)),
            (count, self.places(OTHER)),
            "{:#?}",
            self.0.store.unplaced().next()
        );
    }

    fn crash(&mut self, id: ServiceId) {
        self.0.report(&self.task(id), TaskState::Failed);
        self.pass(10);
    }
}

#[test]
fn members_follow_scaling_crashes_updates_and_nodes() {
    for (member, mut dice) in (0..8_u64).flat_map(|seed| [(joining(&[]), seed), (spec("side", &[], &[MEMBER]), seed)]) {
        let mut swarm = Swarm::new(3);
        swarm.create(OTHER, member);
        assert!(swarm.task(OTHER).status.err.as_ref().unwrap().contains("does not exist"));
        swarm.create(S, spec("main", &[], &[]));
        for _ in 0..15 {
            dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let (number, node) = ((dice >> 50) % 5 + 1, u128::from((dice >> 50) % 3 + 1));
            match (dice >> 33) % 7 {
                0 | 1 => swarm.0.update(|spec| spec.mode = ServiceMode::Replicated { replicas: number }),
                2 => swarm.crash(S),
                3 => swarm.crash(OTHER),
                4 => swarm.0.update(|spec| {
                    let order = if number > 2 { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst };
                    spec.update = Some(UpdateConfig { order, ..UpdateConfig::default() });
                    spec.task.container.env = vec![format!("A={dice}")];
                }),
                5 => swarm.0.node(node, |node| node.state = NodeState::Down),
                _ => swarm.0.node(node, |node| {
                    node.spec.availability = Availability::Drain;
                    node.spec.labels.insert("skep.drain".into(), if number > 2 { "update" } else { "at-once" }.into());
                }),
            }
            swarm.pass(100);
            let [main, member] = [S, OTHER].map(|id| swarm.0.store.service(id).unwrap().spec.mode.replicas());
            assert_eq!(main, member);
            swarm.together(main as usize);
            swarm.change_node(node, |node| (node.state, node.spec.availability) = (NodeState::Ready, Availability::Active));
        }
    }
}

#[test]
fn only_members_in_its_namespace_restart_with_the_main_task() {
    let (mut swarm, plain) = (Swarm::new(3), ServiceId(3));
    swarm.create(S, spec("main", &[], &[]));
    let mut member = joining(&[]);
    member.task.restart = Some(RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() });
    swarm.create(OTHER, member);
    swarm.create(plain, spec("plain", &[], &[MEMBER]));
    let before = swarm.task(plain).id;
    swarm.crash(S);
    swarm.together(1);
    assert_eq!((swarm.task(plain).id, &*swarm.task(OTHER).joins), (before, &[swarm.task(S).container_name()][..]));
    swarm.remove(S);
    assert_eq!(swarm.place(OTHER), 0);
}

#[test]
fn main_task_moves_to_the_node_that_suits_all_members() {
    let needs: [fn(&mut TaskSpec); 3] = [
        |task| task.placement.constraints = vec!["node.hostname==host3".into()],
        |task| task.resources.reserve_memory = 5 << 30,
        |task| {
            let device = DeviceMap { host: "/dev/dri".into(), container: "/dev/dri".into(), permissions: "rwm".into() };
            task.container.settings.get_or_insert_default().host.devices = vec![device];
        },
    ];
    for need in needs {
        let (mut swarm, mut main, mut member) = (Swarm::new(3), spec("main", &[], &[]), joining(&[]));
        (1..=3).for_each(|id| swarm.change_node(id, |node| node.description.devices = Some(NodeDevices::default())));
        swarm.change_node(3, |node| node.description.hostname = "small".into());
        main.task.resources.reserve_memory = 5 << 30;
        need(&mut member.task);
        swarm.create(S, main);
        swarm.create(OTHER, member);
        assert_eq!((swarm.place(S), swarm.place(OTHER)), (1, 0), "the main task keeps running if no node suits both");
        swarm.change_node(3, |node| {
            (node.description.hostname, node.description.memory) = ("host3".into(), 16 << 30);
            node.description.devices = Some(NodeDevices(["/dev/dri".into()].into()));
        });
        assert_eq!((swarm.place(S), swarm.place(OTHER)), (3, 3));
    }
}

#[test]
fn group_finds_moves_and_waits_for_the_volume_of_a_member() {
    let mut swarm = Swarm::new(3);
    swarm.set(2, "data", files(1, 1));
    swarm.create(OTHER, spec("main", &[], &[]));
    swarm.create(S, joining(&["data"]));
    assert_eq!((swarm.place(S), swarm.place(OTHER)), (2, 2));
    assert_eq!(swarm.move_to(3, &["data"], OTHER), [2, 0, 0, 3, 3]);
    swarm.change_node(3, |node| node.state = NodeState::Down);
    swarm.pass(1000);
    swarm.together(0);
    swarm.change_node(3, |node| node.state = NodeState::Ready);
    assert_eq!((swarm.place(S), swarm.place(OTHER)), (3, 3));
}

#[test]
fn volumes_of_a_group_are_joined_and_move_together() {
    let mut swarm = Swarm::new(3);
    swarm.set(2, "data", files(1, 1));
    swarm.create(S, spec("main", &["keys"], &[FOREVER]));
    swarm.create(OTHER, joining(&["data"]));
    assert_eq!(moving::wanted(&swarm.0.store), [("keys".to_owned(), NodeId(2))].into());
    swarm.move_to(2, &["keys"], OTHER);
    swarm.together(1);
    assert_eq!(volume::tied(&swarm.0.store, ["keys".to_owned()]).volumes.len(), 2);
    assert_eq!(swarm.move_to(3, &["data", "keys"], OTHER), [2, 0, 0, 3, 3]);
}

#[test]
fn global_members_and_jobs_join_the_task_on_their_node() {
    let (mut swarm, job) = (Swarm::new(3), ServiceId(3));
    swarm.create(OTHER, ServiceSpec { mode: ServiceMode::Global, ..joining(&[]) });
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    swarm.create(job, ServiceSpec { name: "job".into(), mode, ..joining(&[]) });
    swarm.create(S, ServiceSpec { mode: ServiceMode::Global, ..spec("main", &[], &[]) });
    assert_eq!(*swarm.task(job).joins, [swarm.task(S).container_name()]);
    swarm.crash(S);
    swarm.together(3);
    assert_eq!(*swarm.task(OTHER).joins, [swarm.task(S).container_name()]);
}

#[test]
fn replicas_that_share_a_volume_run_on_its_holder_and_move_with_it() {
    let mut swarm = Swarm::new(3);
    let shared = spec("web", &["uploads"], &[FOREVER, ("skep.volume.shared", "true")]);
    swarm.create(S, ServiceSpec { mode: ServiceMode::Replicated { replicas: 3 }, ..shared });
    assert_eq!(swarm.places(S), [(1, 1), (2, 1), (3, 1)].into());
    swarm.move_to(2, &["uploads"], S);
    assert_eq!(swarm.places(S), [(1, 2), (2, 2), (3, 2)].into());
}
