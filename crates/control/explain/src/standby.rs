//! The standbys of a service as the managers judge them, and what their last failover has cost.

use std::collections::BTreeSet;
use std::time::Duration;

use skep_options::standby::span;
use skep_plan::status::{Reason, SlotStatus, periodic_cause};
use skep_types::Time;
use skep_types::object::{Service, Task};
use skep_types::standby::{Failover, Standby, StandbyStep};
use skep_units::date::{Moment, split};

use crate::Swarm;
use crate::scale::clock;

/// Time for which a failover is described: a week.
const RECENT: Duration = Duration::from_secs(7 * 86_400);
/// Time after a failover within which the managers choose the next standby.
const CHOOSING: Duration = Duration::from_secs(60);
/// Max lines about files that prevent a standby. One free node is enough.
const MAX_UNRELATED: usize = 4;

/// Describes a standby, and what would keep it from taking over.
fn describe(task: &str, slot: &SlotStatus, standby: &Standby, swarm: &Swarm<'_>) -> Vec<String> {
    let node = swarm.name(standby.node);
    let state = match (standby.step, &standby.error, standby.late) {
        (StandbyStep::Current, Some(_), _) => "is not being updated".to_owned(),
        (StandbyStep::Current, None, Some(age)) => {
            format!("is late: its copy is over {} old, because copying takes too long", span(age))
        }
        (StandbyStep::Current, None, None) if standby.is_in_sync() => "is up to date, with every commit".to_owned(),
        (StandbyStep::Current, None, None) => "is up to date".to_owned(),
        (StandbyStep::Outdated, ..) => {
            format!("is not up to date since {}, and does not take over", clock(standby.since, swarm.now))
        }
        (_, None, _) => "is taking over".to_owned(),
        (_, Some(_), _) => "does not take over".to_owned(),
    };
    let cause = standby.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
    let mut lines = vec![format!("  {task}: its standby on {node} {state}{cause}")];
    lines.extend(slot.manual_cause().map(|cause| format!("    It takes over only with skep volume use: {cause}")));
    let obstacle = slot.obstacle.as_deref().unwrap_or_default();
    lines.extend(slot.problems.iter().filter_map(|problem| match problem.reason {
        Reason::StandbyClosed => {
            let state = crate::volumes::closed_state(swarm.node(standby.node)?)?;
            Some(format!("    It cannot take over while {node} is {state}: {}", problem.remedy.as_ref()?))
        }
        Reason::StandbyUnfit => Some(format!(
            "    The task could not run there ({obstacle}). Remove that cause. The standby moves only if a constraint excludes \
             {node}, and another node suits the task"
        )),
        Reason::StandbyBlocked | Reason::DirectoryChanged => Some(format!("    But {}", problem.text)),
        Reason::StandbyPeriodic => Some(format!("    But {}. Next step: {}", problem.text, problem.remedy.as_ref()?)),
        _ => None,
    }));
    if slot.problem(Reason::StandbyPeriodic).is_none() {
        let periodic = |(volume, cause)| format!("    {volume} has periodic copies, because it {}", periodic_cause(cause));
        lines.extend(standby.periodic.iter().map(periodic));
    }
    if slot.ends_quorum {
        lines.push(format!(
            "    If {node} fails, the managers lose their quorum, and {task} is frozen. Add a worker, or use three managers."
        ));
    }
    lines
}

/// Describes a slot without a standby. `last` is its recent failover.
fn missing(task: &str, slot: &SlotStatus, service: &Service, last: Option<&Failover>, swarm: &Swarm<'_>) -> Vec<String> {
    if service.is_asleep() {
        return vec![format!("  {task} has no standby. It can get one when it runs again")];
    }
    if last.is_some_and(|last| swarm.now.since(last.at) < CHOOSING) && slot.unrelated.is_empty() {
        return vec![format!("  {task} has no standby yet. It gets a new one shortly, if another node can run it")];
    }
    if slot.problem(Reason::NoStandby).is_none() {
        return Vec::new();
    }
    let mut lines = vec![format!(
        "  {task} has no standby: it needs a second node that is ready, has room for the task, and has no other files under the \
         names of its volumes (skep volume ls --swarm)"
    )];
    for (volume, node) in slot.unrelated.iter().take(MAX_UNRELATED) {
        let node = swarm.name(*node);
        lines.push(format!(
            "    {node} has other files in {volume}. If you no longer need them: skep volume rm --node {node} {volume}"
        ));
    }
    lines
}

/// Describes a failover.
fn failover(task: &str, failover: &Failover, swarm: &Swarm<'_>) -> String {
    let from = swarm.node(failover.from).map_or("a node that is now removed", |node| node.name());
    let to = swarm.node(failover.to).map_or("on a node that is now removed", |node| node.name());
    let loss = match failover.copy.missing.as_nanos().div_ceil(1_000_000_000) {
        // Such a failover is usually planned.
        0 => format!(", from {from}. No changes of its files are missing."),
        _ if !failover.may_have_lost() => format!(", because {from} failed. No committed write is missing."),
        seconds => {
            let (_, time, _) = split(Moment::from(failover.at.0) - Moment::from(Time(0).after(failover.copy.age).0));
            let data = if failover.periodic.is_empty() {
                "Its data".to_owned()
            } else {
                format!("The data in {}", failover.periodic.join(", "))
            };
            format!(
                ", because {from} failed. {data} are from {time} UTC: at most the last {seconds} s before the failure are missing."
            )
        }
    };
    format!("  {task} moved to its standby {to} at {}{loss}", clock(failover.at, swarm.now))
}

/// Returns the lines about the standbys of a service, and about the failovers that it has followed.
pub(crate) fn lines(service: &Service, running: &[&Task], swarm: &Swarm<'_>) -> Vec<String> {
    let status = swarm.status(service);
    let numbers: BTreeSet<u64> = match status.request.is_wanted() {
        true => status.slots.iter().map(|slot| slot.slot).collect(),
        false => service.failovers.iter().map(|failover| failover.slot).collect(),
    };
    let mut lines = Vec::new();
    for number in numbers {
        let task = format!("{}.{number}", service.spec.name);
        let recent = || service.failovers.iter().filter(|one| one.slot == number && swarm.now.since(one.at) < RECENT);
        let last = recent().next_back();
        // The return of a directory, or a drain, does not bring back the changes that an earlier failover has lost.
        if let Some(loss) = recent().rfind(|one| one.may_have_lost()).filter(|loss| Some(*loss) != last) {
            lines.push(failover(&task, loss, swarm));
            lines.push(
                "    The former files may have these changes. skep volume ls --swarm --all lists those that are kept."
                    .to_owned(),
            );
        }
        if let Some(last) = last {
            lines.push(failover(&task, last, swarm));
            let present = running.iter().find(|own| own.slot == number && own.node != Some(last.to));
            lines.extend(present.map(|own| format!("  {task} has since moved to {}", swarm.name(own.node))));
        }
        if let Some(slot) = status.slots.iter().find(|slot| slot.slot == number) {
            lines.extend(match &slot.standby {
                Some(standby) => describe(&task, slot, standby, swarm),
                None => missing(&task, slot, service, last, swarm),
            });
        }
    }
    lines
}

#[cfg(test)]
pub(crate) mod tests {
    use skep_plan::status::{Problem, ServiceStatus, StandbyRequest};
    use skep_types::MoveId;
    use skep_types::control::NodeView;
    use skep_types::object::TaskState;
    use skep_types::scale::ScaleStatus;
    use skep_types::spec::Availability;
    use skep_types::standby::CopyAge;

    use super::*;
    use crate::testing::*;

    /// Returns slot 1 with a current standby.
    pub(crate) fn current(primary: &str, node: &str) -> SlotStatus {
        let new = Standby::new(MoveId(1), vec!["pg".to_owned()], node_id(primary), node_id(node), Time(1));
        let standby = Standby { version: 2, step: StandbyStep::Current, ..new };
        SlotStatus { slot: 1, standby: Some(standby), ..SlotStatus::default() }
    }

    pub(crate) fn lacking(slot: u64) -> SlotStatus {
        SlotStatus { slot, problems: vec![Problem::new("db", Reason::NoStandby, String::new())], ..SlotStatus::default() }
    }

    pub(crate) fn wanting(slots: &[SlotStatus]) -> ServiceStatus {
        ServiceStatus { request: StandbyRequest::Wanted(CHOOSING), slots: slots.to_vec(), ..ServiceStatus::default() }
    }

    pub(crate) fn failed_over(time: &str, age: u64, missing: Duration) -> Failover {
        let copy = CopyAge { age: Duration::from_secs(age), missing, size: None };
        let (from, to, synchronous, periodic) = (node_id("node1"), node_id("node3"), Vec::new(), Vec::new());
        Failover { id: MoveId(1), slot: 1, from, to, at: at(time), copy, stays: false, synchronous, periodic }
    }

    fn of(service: &Service, slots: &[SlotStatus], on: &str, nodes: &[NodeView]) -> Vec<String> {
        let data = data("db", wanting(slots));
        lines(service, &[&task(service, 1, on, TaskState::Running)], &Swarm::new(nodes, &data, at("2026-12-19T14:05:00Z")))
    }

    #[test]
    fn standby_and_failover_are_described_with_the_next_step() {
        let nodes = [down("node1"), node("node3")];
        let mut db = service("db", 1);
        let with = |service: &Service, slot: &SlotStatus| of(service, std::slice::from_ref(slot), "node3", &nodes);
        assert!(with(&db, &lacking(1))[0].starts_with("  db.1 has no standby: "));
        let unrelated = SlotStatus { unrelated: vec![("pg".to_owned(), node_id("node1"))], ..lacking(1) };
        assert!(with(&db, &unrelated)[1].ends_with(": skep volume rm --node node1 pg"));
        let mut slot = current("node1", "node3");
        assert_eq!(with(&db, &slot), ["  db.1: its standby on node3 is up to date"]);
        slot.standby.as_mut().unwrap().late = Some(Duration::from_secs(150));
        assert!(with(&db, &slot)[0].contains("is late: its copy is over 2m30s old"));
        let standby = slot.standby.as_mut().unwrap();
        (standby.step, standby.error) = (StandbyStep::TakingOver, Some("its copy is old".to_owned()));
        assert_eq!(with(&db, &slot), ["  db.1: its standby on node3 does not take over: its copy is old"]);
        slot.ends_quorum = true;
        assert!(with(&db, &slot)[1].starts_with("    If node3 fails, the managers lose their quorum"));
        db.failovers = vec![failed_over("2026-12-19T14:02:21Z", 43, Duration::from_millis(33_500))];
        assert_eq!(
            with(&db, &slot)[0],
            "  db.1 moved to its standby node3 at 14:02 UTC, because node1 failed. Its data are from 14:01:38 UTC: at most the last 34 s before \
             the failure are missing."
        );
        assert!(with(&db, &lacking(1))[1].starts_with("  db.1 has no standby: "));
        db.failovers[0].at = at("2026-12-19T14:04:55Z");
        assert!(with(&db, &lacking(1))[1].starts_with("  db.1 has no standby yet. "));
        let later = of(&db, &[lacking(1)], "node2", &[node("node2"), node("node3")]);
        assert!(later[0].contains("because a node that is now removed failed"), "{later:?}");
        assert_eq!(later[1], "  db.1 has since moved to node2");
        let follower = with(&Service { failovers: db.failovers.clone(), ..service("side", 1) }, &slot);
        assert!(matches!(&follower[..], [line] if line.starts_with("  side.1 moved to its standby")), "{follower:?}");
        db.scale = Some(Box::new(ScaleStatus { is_asleep: true, ..ScaleStatus::default() }));
        assert_eq!(with(&db, &lacking(1))[1], "  db.1 has no standby. It can get one when it runs again");
    }

    #[test]
    fn planned_failover_does_not_hide_an_earlier_loss() {
        let row = |missing, time: &str| failed_over(&format!("2026-12-19T{time}:00Z"), 0, Duration::from_nanos(missing));
        let db = Service { failovers: vec![row(9, "14:00"), row(0, "14:02")], ..service("db", 1) };
        let found = lines(&db, &[], &swarm(&[], at("2026-12-19T14:05:00Z")));
        assert!(found.len() == 3 && found[0].ends_with("1 s before the failure are missing."), "{found:?}");
    }

    #[test]
    fn slots_above_the_number_of_replicas_are_described() {
        let found = of(&service("db", 2), &[current("a", "b"), lacking(3)], "a", &[]);
        assert!(found.len() == 2 && found[1].starts_with("  db.3 has no standby: "), "{found:?}");
    }

    #[test]
    fn obstacles_are_named_with_the_next_step() {
        let nodes = [node_with("n2", |node| node.spec.availability = Availability::Drain)];
        let cause = |reason, obstacle: &str| {
            let remedy = Some("skep node update --availability active n2".to_owned());
            let problems = vec![Problem { remedy, ..Problem::new("db.1", reason, String::new()) }];
            let slot = SlotStatus { obstacle: Some(obstacle.to_owned()), problems, ..current("n1", "n2") };
            of(&service("db", 1), &[slot], "n1", &nodes).remove(1)
        };
        let drained = "    It cannot take over while n2 is drained: skep node update --availability active n2";
        assert_eq!(cause(Reason::StandbyClosed, "n2: drained"), drained);
        assert!(cause(Reason::StandbyUnfit, "n2: needs 2 MiB").starts_with("    The task could not run there (n2: needs 2"));
    }
}
