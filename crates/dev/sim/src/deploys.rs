//! Deploys whose leader is lost at each of their steps: the stack ends with a good version, and its database is never downgraded.

use std::sync::Arc;
use std::time::Duration;

use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::deploy::{Deploy, DeployOrder, DeployRequest, DeployState, OrderedService, StepDependency, StepState};
use skep_types::history::STACK_LABEL;
use skep_types::object::TaskState;
use skep_types::spec::{FailureAction, Mount, RestartCondition, RestartPolicy, ServiceMode, ServiceSpec, UpdateConfig};
use tokio::time::Instant;

use crate::alerts::{call, change_leader};
use crate::executor::{CRASHING, SHORT_JOB};
use crate::run::{form, simulated};
use crate::schedule::Size;
use crate::world::World;

const STACK: &str = "shop";
const JOB: &str = "migrate";
/// It has a volume, and gets another image in each deploy.
const DATABASE: &str = "db";
/// The services in their order, each with the one that it waits for.
const SERVICES: [(&str, Option<&str>); 4] = [("db", None), (JOB, Some("db")), ("web", Some(JOB)), ("worker", Some(JOB))];
/// The service that crashes in each deploy, if any.
const DEPLOYS: [&str; 7] = ["", "web", JOB, "", "db", "worker", ""];
/// Max duration of a deploy.
const LIMIT: Duration = Duration::from_secs(600);

fn variable(version: usize) -> Vec<String> {
    vec![format!("VERSION={version}")]
}

fn order(version: usize, crashing: &str) -> DeployOrder {
    let service = |(name, awaited): (&str, Option<&str>)| {
        let labels = [(STACK_LABEL.to_owned(), STACK.to_owned())].into();
        let mut spec = ServiceSpec { name: name.to_owned(), labels, ..ServiceSpec::default() };
        let image = if name == JOB {
            spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
            spec.task.restart = Some(RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() });
            format!("{SHORT_JOB}3")
        } else {
            spec.mode = ServiceMode::Replicated { replicas: 2 };
            spec.update = Some(UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() });
            "sim:1".to_owned()
        };
        let image = if name == DATABASE {
            spec.mode = ServiceMode::Replicated { replicas: 1 };
            spec.task.container.mounts.push(Mount {
                source: "data".to_owned(),
                target: "/data".to_owned(),
                ..Mount::default()
            });
            format!("db:{version}")
        } else {
            image
        };
        spec.task.container.image = if name == crashing { CRASHING.to_owned() } else { image };
        spec.task.container.env = variable(version);
        let after = awaited.map(|service| StepDependency { service: service.to_owned(), is_start_enough: false });
        OrderedService { name: name.to_owned(), spec: Some(spec), after: after.into_iter().collect() }
    };
    DeployOrder { key: version.to_string(), services: SERVICES.map(service).into(), ..DeployOrder::default() }
}

async fn request(world: &World, request: DeployRequest) -> Result<Box<Deploy>, String> {
    match call(world, ControlRequest::Deploy { stack: STACK.to_owned(), request }).await? {
        ControlResponse::Deploy(deploy) => Ok(deploy),
        other => Err(format!("unexpected response {other:?}")),
    }
}

/// Runs a deploy to its end, and changes the leader whenever a step has changed its state.
async fn run(world: &Arc<World>, order: DeployOrder, turn: &mut u64) -> Result<Box<Deploy>, String> {
    let (end, mut seen) = (Instant::now() + LIMIT, Vec::new());
    let first = request(world, DeployRequest::Start(order.clone())).await?;
    loop {
        // A client repeats its request if the answer was lost.
        let deploy = request(world, DeployRequest::Start(order.clone())).await?;
        let states: Vec<StepState> = deploy.steps.iter().map(|step| step.state).collect();
        if deploy.record.started != first.record.started || Instant::now() > end {
            return Err(format!("the deploy has started again, or does not end: {deploy:?}"));
        }
        if deploy.record.state.is_final() {
            return Ok(deploy);
        }
        if states != seen {
            *turn += u64::from(change_leader(world, *turn).await);
            seen = states;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Checks that the database has the version `upgraded`, and all other tasks the `good` one. No task of the application may ever have had
/// the version of a failed migration.
async fn check_tasks(world: &World, good: usize, upgraded: usize) -> Result<(), String> {
    let ControlResponse::Tasks(tasks) = call(world, ControlRequest::ListTasks).await? else {
        return Err("no tasks".to_owned());
    };
    let gated = DEPLOYS.iter().position(|crashing| *crashing == JOB).map(variable);
    for view in tasks.iter().filter(|view| view.task.service_name != JOB) {
        let version = view.spec.as_ref().map(|spec| spec.container.env.clone());
        let is_wanted = view.task.desired <= TaskState::Running;
        let good = if view.task.service_name == DATABASE { upgraded } else { good };
        if is_wanted && version != Some(variable(good)) || view.task.service_name != DATABASE && version == gated {
            return Err(format!("{} has {version:?}, and the last good version is {good}", view.task.name()));
        }
    }
    Ok(())
}

/// Checks that the history has one version for each deploy up to `last`, with its result.
async fn check_versions(world: &World, last: usize) -> Result<(), String> {
    let end = Instant::now() + LIMIT;
    let stack = loop {
        if let Some(leader) = world.leader()
            && let Ok(stack) = leader.stack_versions(STACK, Vec::new()).await
        {
            break stack;
        }
        if Instant::now() > end {
            return Err("no leader returns the versions".to_owned());
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    };
    let state = |crashing: &&str| Some(if crashing.is_empty() { DeployState::Succeeded } else { DeployState::Failed });
    let listed: Vec<_> = stack.versions.iter().map(|version| (version.number, version.state)).collect();
    let expected: Vec<_> = (1..).zip(DEPLOYS[..=last].iter().map(state)).collect();
    if listed == expected { Ok(()) } else { Err(format!("the history has {listed:?} instead of {expected:?}")) }
}

/// Simulates good and bad deploys while the leader changes.
///
/// # Errors
/// A description of the first deploy with a wrong result.
///
/// # Panics
/// If the runtime cannot be created.
pub fn deploys_with_changing_leaders(seed: u64) -> Result<(), String> {
    simulated(seed, async {
        let size = Size { managers: 3, hosts: 5, ..Size::default() };
        let world = World::new(seed, size, Instant::now());
        form(&world, size).await?;
        let (mut turn, mut good, mut upgraded) = (seed, 0, 0);
        for (version, crashing) in DEPLOYS.into_iter().enumerate() {
            let deploy = run(&world, order(version, crashing), &mut turn).await?;
            match (deploy.record.state, crashing.is_empty()) {
                (DeployState::Succeeded, true) => good = version,
                (DeployState::Failed, false) => {}
                _ => return Err(format!("wrong result of deploy {version}: {deploy:?}")),
            }
            if crashing != DATABASE {
                upgraded = version;
            }
            check_tasks(&world, good, upgraded).await.map_err(|error| format!("{error}: {deploy:?}"))?;
            check_versions(&world, version).await?;
        }
        let violation = world.check.violation();
        world.hosts.iter().for_each(|host| host.kill(true));
        violation.map_or(Ok(()), |violation| Err(format!("{violation:?}")))
    })
}
