//! The nodes and defaults that the services of Compose files get.

use proptest::prelude::*;
use skep_types::health::HealthConfig;
use skep_types::object::{Node, NodeState};
use skep_types::spec::{Availability, FailureAction, PortConfig, Protocol, PublishMode, Role, UpdateOrder};
use skep_types::stack_plan::{FileFacts, GivenSetting, Interruption, NodeFiles, Obstacle, PathFact, PlacementCause};

use super::*;

const NODES: u128 = 3;

pub(super) fn swarm() -> Store {
    let mut store = Store::default();
    for id in 1..=NODES {
        let mut node = Node::new(NodeId(id), Role::Manager, Availability::Active);
        node.state = NodeState::Ready;
        node.description.hostname = format!("node{id}");
        node.addr = format!("10.1.1.{id}").parse().ok();
        write(&mut store, Op::PutNode(Box::new(node)));
    }
    store
}

pub(super) fn service(name: &str, mounts: &[&str]) -> StackService {
    let mut service = StackService { spec: spec(name, "1"), key: name.to_owned(), ..StackService::default() };
    for source in mounts {
        let is_path = source.starts_with('/');
        let kind = if is_path { MountKind::Bind } else { MountKind::Volume };
        service.spec.task.container.mounts.push(Mount { kind, ..volume(source, &format!("/{source}")) });
        service.paths.extend(is_path.then(|| (*source).to_owned()));
    }
    service
}

/// Returns a goal in which each node has answered for each path. A node with the number 0 has no files there, and equal numbers stand for
/// the same directory.
pub(super) fn goal(services: Vec<StackService>, paths: &[(&str, [u64; 3])]) -> StackSpec {
    let fact = |inode| if inode == 0 { PathFact::Missing } else { PathFact::Filled { inode, changed: (1, 1), size: None } };
    let answers = |(path, inodes): &(&str, [u64; 3])| ((*path).to_owned(), (1..).map(NodeId).zip(inodes.map(fact)).collect());
    let facts = FileFacts { manager: NodeId(1), paths: paths.iter().map(answers).collect(), ..FileFacts::default() };
    StackSpec { services, facts: Some(facts), ..StackSpec::default() }
}

pub(super) fn ties(plan: &StackPlan) -> Vec<Option<u128>> {
    plan.services.iter().map(|service| service.spec.task.placement.tie().map(|node| node.0)).collect()
}

pub(super) fn carry_out(store: &mut Store, plan: &StackPlan) {
    for (id, service) in (1..).zip(&plan.services) {
        let id = service.old.as_ref().map_or(ServiceId(id), |old| old.id);
        let mut stored = Service::new(id, service.spec.clone(), Time(1));
        protection::apply(store, None, &mut stored);
        write(store, Op::PutService(Box::new(stored)));
    }
}

pub(super) fn port(mode: PublishMode, host_ip: Option<[u8; 4]>) -> PortConfig {
    PortConfig {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published: 0,
        mode,
        host_ip: host_ip.map(Into::into),
    }
}

#[test]
fn users_of_a_directory_and_of_their_volumes_are_tied_to_its_node() {
    let services =
        || vec![service("a", &["/srv", "media"]), service("b", &["/srv"]), service("c", &["media"]), service("d", &["pg"])];
    let mut store = swarm();
    let asking = deploy(&store, goal(services(), &[]));
    assert_eq!((Vec::from_iter(asking.unknown_paths), asking.services.len()), (vec!["/srv".to_owned()], 0));
    let plan = deploy(&store, goal(services(), &[("/srv", [0, 7, 0])]));
    assert_eq!(ties(&plan), [Some(2), Some(2), Some(2), None]);
    assert_eq!(plan.placements[0].1, PlacementCause::Files("node2".to_owned(), vec![NodeFiles::Path("/srv".to_owned())]));

    // A node that is down keeps its services, and no node is asked again.
    carry_out(&mut store, &plan);
    write(&mut store, Op::NodeState { node: NodeId(2), state: NodeState::Down, message: String::new() });
    let again = deploy(&store, goal(services(), &[]));
    assert!(!again.has_services() && again.services.len() == 4, "{again:?}");
}

#[test]
fn unclear_places_of_files_stop_the_deploy() {
    let files = vec![NodeFiles::Path("/srv".to_owned())];
    let obstacle = |store: &Store, constraint: &str, inodes| {
        let mut service = service("a", &["/srv"]);
        service.spec.task.placement.constraints.extend((!constraint.is_empty()).then(|| constraint.to_owned()));
        deploy(store, goal(vec![service], &[("/srv", inodes)])).obstacles.pop().map(|(_, obstacle)| obstacle)
    };
    let mut store = swarm();
    let both = vec!["node2".to_owned(), "node3".to_owned()];
    assert_eq!(obstacle(&store, "", [0, 7, 8]), Some(Obstacle::AmbiguousFiles(both, files.clone())));
    assert_eq!(
        obstacle(&store, "node.hostname!=node2", [0, 7, 0]),
        Some(Obstacle::ExcludesFiles(vec!["node2".to_owned()], files))
    );
    assert_eq!((obstacle(&store, "", [0, 7, 7]), obstacle(&store, "node.hostname==node3", [0, 7, 8])), (None, None));
    write(&mut store, Op::NodeState { node: NodeId(3), state: NodeState::Down, message: String::new() });
    let unknown = Obstacle::PathUnknown { path: "/srv".to_owned(), node: "node3".to_owned(), cause: None };
    assert_eq!(obstacle(&store, "", [0, 7, 0]), Some(unknown));
}

#[test]
fn reader_is_tied_to_the_only_node_whose_directory_has_files() {
    let mut goal = goal(vec![service("a", &["/srv"])], &[("/srv", [0, 7, 0])]);
    goal.services[0].spec.task.container.mounts[0].read_only = true;
    let answers = goal.facts.as_mut().unwrap().paths.get_mut("/srv").unwrap();
    answers.extend([1, 3].map(|node| (NodeId(node), PathFact::Empty)));
    assert_eq!(ties(&deploy(&swarm(), goal)), [Some(2)]);
}

#[test]
fn new_directory_is_on_the_node_that_the_plan_has_shown() {
    let shown = StackService { shown_node: Some(NodeId(3)), ..service("a", &["/srv"]) };
    assert_eq!(ties(&deploy(&swarm(), goal(vec![shown], &[("/srv", [0; 3])]))), [Some(3)]);
}

#[test]
fn port_on_the_address_of_a_node_ties_its_service() {
    let mut services = [service("own", &[]), service("floating", &[])];
    services[0].spec.endpoint.ports.push(port(PublishMode::Host, Some([10, 1, 1, 2])));
    services[1].spec.endpoint.ports.push(port(PublishMode::Host, Some([10, 1, 1, 9])));
    assert_eq!(ties(&deploy(&swarm(), goal(services.into(), &[]))), [Some(2), None]);
}

#[test]
fn unselected_services_decide_nodes_and_are_not_deployed() {
    let unselected = vec![service("db", &["/srv", "media"])];
    let goal = StackSpec { unselected, ..goal(vec![service("web", &["media"])], &[("/srv", [0, 0, 7])]) };
    assert_eq!(ties(&deploy(&swarm(), goal)), [Some(3)]);
}

#[test]
fn only_services_without_files_or_ports_of_their_node_start_first() {
    let mut services = [service("plain", &[]), service("files", &["pg"]), service("port", &[]), service("ordered", &[])];
    services[2].spec.endpoint.ports.push(port(PublishMode::Host, None));
    services[3].given.insert(GivenSetting::Order);
    let plan = deploy(&swarm(), goal(services.into(), &[]));
    let causes: Vec<_> = plan.services.iter().map(|service| service.interruption).collect();
    assert_eq!(causes, [None, Some(Interruption::WritesFiles), Some(Interruption::HostPort), Some(Interruption::Order)]);
    let update = plan.services[0].spec.update.clone().unwrap();
    assert_eq!((update.order, update.failure_action), (UpdateOrder::StartFirst, FailureAction::Rollback));
    assert_eq!(plan.services[1].spec.labels["skep.volume.wait"], "forever");
}

#[test]
fn server_with_files_starts_first_if_its_replicas_share_them() {
    let cause = |replicas, volume: &str, is_server: bool| {
        let mut web = service("web", &[volume]);
        web.spec.mode = ServiceMode::Replicated { replicas };
        web.spec.endpoint.ports.extend(is_server.then(|| port(PublishMode::Ingress, None)));
        deploy(&swarm(), goal(vec![web], &[])).services[0].interruption
    };
    assert_eq!(cause(2, "uploads", true), None);
    for cause in [cause(1, "uploads", true), cause(2, "uploads", false), cause(2, "own-{{.Task.Slot}}", true)] {
        assert_eq!(cause, Some(Interruption::WritesFiles));
    }
}

#[test]
fn requested_overlap_is_marked_and_restarts_no_other_service() {
    let follower = StackService { restarts_with: vec!["beat".to_owned()], ..service("follower", &[]) };
    let mut store = swarm();
    let first = deploy(&store, goal(vec![service("beat", &[]), follower.clone()], &[]));
    carry_out(&mut store, &first);
    let mut beat = StackService { given: [GivenSetting::Order].into(), ..service("beat", &[]) };
    beat.spec.update.get_or_insert_default().order = UpdateOrder::StartFirst;
    let second = deploy(&store, goal(vec![beat, follower], &[]));
    let is_marked = |plan: &StackPlan| plan.services[0].spec.labels.contains_key(skep_types::stack::START_FIRST_LABEL);
    assert_eq!([&first, &second].map(is_marked), [false, true]);
    assert_eq!(actions(&second), [ServiceAction::Update, ServiceAction::Keep]);
}

#[test]
fn start_period_of_the_files_stays() {
    let period = |given: &[GivenSetting]| {
        let mut db = StackService { given: given.iter().copied().collect(), ..service("db", &["pg"]) };
        db.spec.task.container.health =
            Some(HealthConfig { test: vec!["CMD".into(), "true".into()], ..HealthConfig::default() });
        deploy(&swarm(), goal(vec![db], &[])).services[0].spec.task.container.health.as_ref().unwrap().start_period.as_secs()
    };
    assert_eq!((period(&[]), period(&[GivenSetting::StartPeriod])), (300, 0));
}

#[test]
fn service_of_another_client_gets_the_names_of_compose_with_its_next_container() {
    let store = store_with(&[spec("web", "1")]);
    let is_adopted = |image| {
        let web = StackService { spec: spec("web", image), ..service("web", &[]) };
        deploy(&store, goal(vec![web], &[])).services[0].spec.task.container.labels.contains_key(COMPOSE_LABEL)
    };
    assert_eq!(["1", "2"].map(is_adopted), [false, true]);
}

#[test]
fn stopped_service_of_another_profile_is_named() {
    let mut stopped = spec("tools", "1");
    stopped.labels.insert(STOPPED_LABEL.to_owned(), "1".to_owned());
    let goal = StackSpec { kept: ["tools".to_owned()].into(), ..goal(vec![service("web", &[])], &[]) };
    assert_eq!(deploy(&store_with(&[stopped]), goal).notices, [("tools".to_owned(), Notice::Stopped)]);
}

const SOURCES: [&str; 4] = ["/a", "/b", "one", "two"];

proptest! {
    /// A second plan changes nothing and asks no node, and the users of a directory have one node.
    #[test]
    fn deployed_files_are_up_to_date(
        shapes in prop::collection::vec((prop::sample::subsequence(&SOURCES[..], 0..3), 1..3_u64, any::<bool>()), 1..6),
        places in [0..=3_usize, 0..=3_usize],
    ) {
        let service = |(number, (mounts, replicas, is_local)): (usize, &(Vec<&str>, u64, bool))| {
            let mut service = service(&format!("s{number}"), mounts);
            service.spec.mode = ServiceMode::Replicated { replicas: *replicas };
            service.spec.endpoint.ports.extend(is_local.then(|| port(PublishMode::Host, Some([127, 0, 0, 1]))));
            service
        };
        let services: Vec<StackService> = shapes.iter().enumerate().map(service).collect();
        let inodes = |place: usize| [1, 2, 3].map(|node| u64::from(node == place));
        let mut store = swarm();
        let plan = deploy(&store, goal(services.clone(), &[("/a", inodes(places[0])), ("/b", inodes(places[1]))]));
        if plan.obstacles.is_empty() {
            for (path, place) in ["/a", "/b"].into_iter().zip(places) {
                let users = services.iter().zip(ties(&plan)).filter(|(service, _)| service.paths.contains(path));
                let nodes: BTreeSet<Option<u128>> = users.map(|(_, node)| node).collect();
                prop_assert!(nodes.len() <= 1 && nodes.iter().all(|node| node.is_some_and(|node| place == 0 || node == place as u128)));
            }
            carry_out(&mut store, &plan);
            let again = deploy(&store, goal(services, &[]));
            prop_assert!(!again.has_services() && again.services.len() == shapes.len(), "{again:?}");
        }
    }
}

#[test]
fn port_that_opens_a_database_or_a_guarded_site_is_a_question_once() {
    let publishing = |target, host_ip| {
        let mut web = service("web", &[]);
        web.spec.labels.insert(skep_options::hosts::HOST.to_owned(), "a.test".to_owned());
        web.spec.labels.insert(skep_options::hosts::PORT.to_owned(), "80".to_owned());
        web.spec.labels.insert(skep_options::hosts::ALLOW.to_owned(), "192.0.2.0/24".to_owned());
        web.spec.endpoint.ports.push(PortConfig { target, published: 8000, ..port(PublishMode::Host, host_ip) });
        goal(vec![web], &[])
    };
    for (target, question) in
        [(5432, Question::OpenDatabase(5432)), (80, Question::Bypass { host: "a.test/".to_owned(), port: 80 })]
    {
        let mut store = swarm();
        let asked = [("web".to_owned(), question)];
        assert_eq!(deploy(&store, publishing(target, None)).questions, asked);
        assert_eq!(deploy(&store, publishing(81, None)).questions, []);
        let private = deploy(&store, publishing(target, Some([127, 0, 0, 1])));
        assert_eq!(private.questions, []);
        carry_out(&mut store, &private);
        let opened = deploy(&store, publishing(target, None));
        assert_eq!(opened.questions, asked);
        carry_out(&mut store, &opened);
        assert_eq!(deploy(&store, publishing(target, None)).questions, []);
    }
}

#[test]
fn user_of_the_engine_socket_stays_on_managers_and_ties_no_service() {
    let services = |socket: &str| {
        let mut sidecar = service("sidecar", &["pg", socket]);
        sidecar.paths.clear();
        vec![service("db", &["pg"]), sidecar]
    };
    let constraints =
        |plan: &StackPlan| Vec::from_iter(plan.services.iter().map(|one| one.spec.task.placement.constraints.join(" ")));
    let store = swarm();
    for socket in ["/var/run/docker.sock", "/run/skep/docker.sock"] {
        assert_eq!(constraints(&deploy(&store, goal(services(socket), &[]))), ["", "node.role==manager"]);
    }
    assert_eq!(ties(&deploy(&store, goal(services("/run/php.sock"), &[]))), [Some(1); 2]);
    let mut on_workers = services("/run/docker.sock");
    on_workers[0].spec.task.placement.constraints = vec!["node.role==worker".to_owned()];
    assert_eq!(constraints(&deploy(&store, goal(on_workers.clone(), &[]))), ["node.role==worker", ""]);
    // The sidecar shares no volume with the service on the workers, but must still run beside it.
    on_workers[0].spec.task.container.mounts[0].source = "media".to_owned();
    on_workers.push(service("web", &["media", "pg"]));
    assert_eq!(constraints(&deploy(&store, goal(on_workers, &[]))), ["node.role==worker", "", ""]);
}

#[test]
fn new_path_is_on_the_manager_if_the_stack_uses_the_engine_socket() {
    let mut proxy = service("proxy", &["/run/docker.sock"]);
    proxy.paths.clear();
    let mut files = goal(vec![service("a", &["/srv"]), proxy], &[("/srv", [0; 3])]);
    files.facts.as_mut().unwrap().manager = NodeId(2);
    assert_eq!(ties(&deploy(&swarm(), files)), [Some(2), None]);
}

#[test]
fn replicas_that_share_a_volume_must_fit_on_one_node() {
    for (max_replicas, fits) in [(0, true), (2, false), (3, true)] {
        let mut web = service("web", &["uploads"]);
        (web.spec.mode, web.spec.task.placement.max_replicas) = (ServiceMode::Replicated { replicas: 3 }, max_replicas);
        let obstacles = deploy(&swarm(), goal(vec![web], &[])).obstacles;
        assert_eq!(
            obstacles.first().map(|(_, found)| found.clone()),
            (!fits).then(|| Obstacle::CrowdedVolume("uploads".into()))
        );
    }
}

#[test]
fn deploy_keeps_the_tie_that_a_takeover_has_moved() {
    let mut services = vec![service("proxy", &[]), service("db", &["pg"]), service("queue", &["jobs"])];
    for (one, published) in services.iter_mut().zip(1..) {
        one.spec.endpoint.ports.push(PortConfig { published, ..port(PublishMode::Host, Some([127, 0, 0, 1])) });
    }
    let mut store = swarm();
    let plan = deploy(&store, goal(services.clone(), &[]));
    assert_eq!(ties(&plan), [Some(1); 3]);
    carry_out(&mut store, &plan);
    for (volume, node) in [("pg", 2), ("jobs", 1)] {
        simulate_adoption(&store, volume, NodeId(node), Time(1)).into_iter().for_each(|op| write(&mut store, op));
    }
    edit(&mut store, "db", |db| db.spec.task.placement.constraints = vec![skep_types::spec::Placement::tie_to(NodeId(2))]);
    assert_eq!(ties(&deploy(&store, goal(services, &[]))), [Some(2), Some(2), Some(1)]);
}
