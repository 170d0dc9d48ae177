//! Versions from the recorded changes of services, and what remains of them in the tables.

use std::collections::BTreeMap;

use proptest::prelude::*;
use skep_options::backup::BACKUP;
use skep_options::migrations;
use skep_state::Store;
use skep_types::deploy::{DeployRecord, DeployState};
use skep_types::history::ChangeKind::{Created, Removed, Updated};
use skep_types::history::{COMPOSE_LABEL, ChangeKind, StackChange};
use skep_types::spec::ServiceMode;
use skep_types::stack::{STOPPED_LABEL, Stack};
use skep_types::{ServiceId, Time};

use super::spec;
use crate::stack::versions::{MAX_VERSIONS, close, extend, services};

const SECOND: i64 = 1_000_000_000;

/// The image of the service is the time of the change.
fn change(seconds: i64, name: &str, kind: ChangeKind) -> StackChange {
    let spec = Box::new(spec(name, &seconds.to_string()));
    StackChange { service: ServiceId(1), time: Time(seconds * SECOND), kind, spec, deploy: None }
}

fn of(changes: Vec<StackChange>) -> Stack {
    let mut stack = Stack::default();
    extend(&mut stack, changes, None);
    stack
}

fn changed(stack: &Stack) -> Vec<String> {
    stack.versions.iter().map(|version| version.changes.iter().map(|change| change.spec.name.as_str()).collect()).collect()
}

fn images(stack: &Stack, number: u64) -> BTreeMap<String, String> {
    let image = |(name, change): (&str, Option<&skep_types::stack::VersionChange>)| {
        (name.to_owned(), change.map_or_else(|| "unknown".to_owned(), |change| change.spec.task.container.image.clone()))
    };
    services(stack, number).into_iter().map(image).collect()
}

#[test]
fn changes_close_in_time_are_one_version() {
    let stack = of(vec![
        change(100, "b", Created),
        change(70, "a", Created),
        // Each service changes once in a deploy, so this is the next one.
        change(105, "a", Updated),
        change(110, "b", Removed),
        change(141, "c", Created),
    ]);
    assert_eq!(changed(&stack), ["ab", "ab", "c"]);
}

#[test]
fn failed_deploy_of_the_managers_is_one_version_with_the_specs_that_it_tried() {
    let deploy = Some(DeployRecord { started: Time(7), ended: None, state: DeployState::Failed });
    let managed =
        [(2, "job"), (100, "web"), (200, "web")].map(|(at, name)| StackChange { deploy, ..change(at, name, Updated) });
    let stack = of([&[change(1, "web", Created)], &managed[..], &[change(201, "db", Updated)]].concat());
    assert_eq!(changed(&stack), ["web", "jobweb", "db"]);
    let failed = &stack.versions[1];
    assert_eq!((failed.started, failed.state), (Time(7), Some(DeployState::Failed)));
    assert_eq!([failed.changes[0].is_reverted, failed.changes[1].is_reverted], [false, true]);
    assert_eq!(failed.changes[1].spec, managed[1].spec);
    assert_eq!(Vec::from_iter(images(&stack, 2).into_values()), ["unknown", "2", "1"]);

    let forward = StackChange { time: Time(300 * SECOND), ..managed[1].clone() };
    let stack = of([&[change(1, "web", Created)], &managed[..], &[forward]].concat());
    assert_eq!(images(&stack, 2)["web"], "100", "the previous version did not run");
}

#[test]
fn only_changes_after_the_stored_versions_follow_them() {
    let mut stored = of(vec![change(1, "a", Created), change(1, "b", Created)]);
    close(&mut stored, &Store::default(), Time(2 * SECOND));
    let with = |changes: Vec<StackChange>| {
        let mut stack = stored.clone();
        extend(&mut stack, changes, None);
        changed(&stack)
    };
    // The time of a service without a history is that of its last write.
    let current = |name| StackChange { time: Time(50 * SECOND), ..change(1, name, Updated) };
    assert_eq!(with(vec![current("a"), current("b")]), ["ab"]);
    assert_eq!(with(vec![current("a"), change(60, "a", Updated), current("b")]), ["ab", "a"]);
    let mut forced = StackChange { time: Time(60 * SECOND), ..current("a") };
    forced.spec.task.force_update = 1;
    assert_eq!(with(vec![change(1, "a", Created), forced, current("b")]), ["ab", "a"]);
    assert_eq!(with(vec![current("a")]), ["ab", "b"], "the history of a removed service is lost");
}

/// Returns the versions of a service of `skep up` that is stored with the image `1`. `later` has the image of each change, or `stop`.
fn after_changes(later: &[&str]) -> Stack {
    let of_up = |(seconds, image): (i64, &&str)| {
        let mut change = change(seconds * 100, "web", Updated);
        change.spec.task.container.labels.insert(COMPOSE_LABEL.to_owned(), "true".to_owned());
        change.spec.task.container.image = (*image).to_owned();
        change.spec.labels.extend((*image == "stop").then(|| (STOPPED_LABEL.to_owned(), "1".to_owned())));
        change
    };
    let mut stack = of(vec![of_up((0, &"1"))]);
    close(&mut stack, &Store::default(), Time(SECOND));
    extend(&mut stack, (0..).zip(["1"].iter().chain(later)).map(of_up).collect(), None);
    stack
}

#[test]
fn changes_between_two_deploys_are_one_version() {
    let stack = after_changes(&["2", "3", "4"]);
    assert_eq!((stack.versions.len(), &images(&stack, 2)["web"][..]), (2, "4"));
    assert!(after_changes(&["bad", "1"]).versions[1].changes[0].is_reverted);
}

#[test]
fn scaling_restarts_and_protection_keep_the_commit_and_hide_no_failed_deploy() {
    let after = |edit: fn(&mut StackChange)| {
        let deploy = |started, state| Some(DeployRecord { started: Time(started), ended: None, state });
        let first = StackChange { deploy: deploy(1, DeployState::Succeeded), ..change(1, "web", Created) };
        let tried = StackChange { deploy: deploy(2, DeployState::Failed), ..change(2, "web", Updated) };
        let back = StackChange { time: Time(3 * SECOND), spec: first.spec.clone(), ..tried.clone() };
        let mut stack = of(vec![first, tried, back.clone()]);
        stack.versions[0].commit = "abc".to_owned();
        close(&mut stack, &Store::default(), Time(4 * SECOND));
        let mut next = StackChange { time: Time(100 * SECOND), deploy: None, ..back.clone() };
        edit(&mut next);
        extend(&mut stack, vec![back, next], None);
        let (current, latest) = stack.current().zip(stack.latest()).unwrap();
        format!("{}={} {}", current.number, current.commit, latest.number)
    };
    const DONE: Option<DeployRecord> = Some(DeployRecord { started: Time(9), ended: None, state: DeployState::Succeeded });
    assert_eq!(after(|next| next.spec.task.force_update = 1), "3=abc 2");
    assert_eq!(after(|next| next.spec.mode = ServiceMode::Replicated { replicas: 7 }), "3=abc 2");
    assert_eq!(
        after(|next| (next.deploy, ()) =
            (DONE, migrations::add(&mut next.spec.labels, &[(BACKUP.into(), "daily".into())].into()))),
        "3=abc 2"
    );
    assert_eq!(after(|next| next.spec.task.container.image = "other".to_owned()), "3= 3");
    assert_eq!(after(|next| (next.deploy, next.spec.mode) = (DONE, ServiceMode::Replicated { replicas: 7 })), "3= 3");
}

#[test]
fn stopped_stack_is_no_version() {
    assert_eq!([&["stop"][..], &["stop", "1"]].map(|later| after_changes(later).versions.len()), [1, 1]);
    assert_eq!(images(&after_changes(&["stop", "2", "stop"]), 2)["web"], "2");
}

proptest! {
    /// Each deploy creates, updates or removes one of four services, and may fail.
    #[test]
    fn each_listed_version_keeps_its_number_and_services(deploys in prop::collection::vec((0..4_u8, any::<[bool; 2]>()), 1..40)) {
        let mut stack = Stack::default();
        let mut current = BTreeMap::from([("base".to_owned(), change(0, "base", Created))]);
        let mut expected = BTreeMap::new();
        for (number, (service, [removes, fails])) in (1_u32..).zip(deploys) {
            let (name, at) = (format!("s{service}"), i64::from(number) * 10);
            let state = if fails { DeployState::Failed } else { DeployState::Succeeded };
            let deploy = Some(DeployRecord { started: Time(at * SECOND), ended: None, state });
            let old = current.get(&name).cloned();
            let kind = if old.is_none() { Created } else if removes { Removed } else { Updated };
            let mut recorded: Vec<StackChange> = current.values().cloned().collect();
            recorded.push(StackChange { deploy, ..change(at, &name, kind) });
            if fails {
                let back = old.unwrap_or_else(|| change(at, &name, Removed));
                recorded.push(StackChange { deploy, time: Time((at + 1) * SECOND), ..back });
            } else if kind == Removed {
                current.remove(&name);
            } else {
                current.insert(name.clone(), change(at, &name, kind));
            }
            extend(&mut stack, recorded, None);
            close(&mut stack, &Store::default(), Time((at + 2) * SECOND));
            let now = current.iter().map(|(name, change)| (name.clone(), change.spec.task.container.image.clone()));
            expected.insert(u64::from(number) + 1, now.collect::<BTreeMap<_, _>>());
            prop_assert_eq!(stack.versions.last().map(|version| version.number), Some(u64::from(number) + 1));
            prop_assert!(stack.versions.len() <= MAX_VERSIONS && !stack.versions.iter().all(|version| version.has_failed()));
            for version in stack.versions.iter().filter(|version| version.number > 1) {
                prop_assert_eq!(&images(&stack, version.number), &expected[&version.number], "version {}", version.number);
            }
        }
    }
}
