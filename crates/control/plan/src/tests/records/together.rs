//! Tests that the new volumes of a deploy begin on a node that also suits its later services.

use skep_types::deploy::{Deploy, DeployStep, StepChange};
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};

use super::*;

fn in_stack(name: &str, volumes: &[&str]) -> ServiceSpec {
    let mut spec = spec(name, volumes, &[FOREVER, (STACK_LABEL, "shop")]);
    spec.task.container.labels.insert(COMPOSE_LABEL.into(), "true".into());
    spec
}

/// Creates the services one after another, as the steps of a deploy. Returns their nodes.
fn deploy(swarm: &mut Swarm, specs: &[ServiceSpec]) -> Vec<u128> {
    let step = |spec: &ServiceSpec| DeployStep {
        service: spec.name.clone(),
        change: StepChange::Create,
        spec: Some(Arc::new(spec.clone())),
        ..DeployStep::default()
    };
    let deploy = Deploy { stack: "shop".into(), steps: specs.iter().map(step).collect(), ..Deploy::default() };
    let mut transaction = Transaction::new(swarm.0.now, vec![], vec![]);
    transaction.deploys.push(("shop".into(), Some(Arc::new(deploy))));
    swarm.commit(Some(transaction));
    let create = |(spec, id): (&ServiceSpec, u128)| {
        swarm.create(ServiceId(id), spec.clone());
        swarm.place(ServiceId(id))
    };
    specs.iter().zip(20..).map(create).collect()
}

#[test]
fn new_volumes_begin_beside_the_files_of_a_later_service() {
    let empty = NodeVolume { is_empty: true, ..files(1, 0) };
    for (node, existing) in [(2, files(1, 0)), (3, files(1, 0)), (3, empty)] {
        let mut swarm = Swarm::new(3);
        swarm.set(node, "old", existing);
        let specs = [in_stack("first", &["a"]), in_stack("second", &["a", "b"]), in_stack("last", &["b", "old"])];
        assert_eq!(deploy(&mut swarm, &specs), [node; 3]);
    }
}

#[test]
fn new_volumes_meet_the_constraints_of_a_later_service_and_of_its_group() {
    let mut main = in_stack("main", &[]);
    main.task.placement.constraints = vec!["node.hostname==host3".into()];
    let mut member = in_stack("member", &["a"]);
    member.labels.insert(skep_options::GROUP.into(), "main".into());
    let places = deploy(&mut Swarm::new(3), &[in_stack("apart", &["b"]), in_stack("first", &["a"]), main, member]);
    assert_eq!(places, [1, 3, 3, 3]);
}

#[test]
fn services_that_are_bound_to_different_nodes_have_their_own_files_unless_one_is_protected() {
    for (label, place) in [(("a", "b"), 2), (FOREVER, 0)] {
        let mut swarm = Swarm::new(3);
        for (id, name, label, host) in [(S, "one", label, 1), (OTHER, "two", ("a", "b"), 2)] {
            let mut member = spec(name, &["data", name], &[label]);
            member.task.placement.constraints = vec![format!("node.hostname==host{host}")];
            swarm.create(id, member);
        }
        assert_eq!([S, OTHER].map(|id| swarm.place(id)), [1, place]);
    }
}
