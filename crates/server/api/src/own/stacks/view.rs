//! The plan of a stack for clients.

use std::collections::BTreeMap;

use skep_explain::stack as texts;
use skep_own_api::backups::BackupWork;
use skep_own_api::plan::{FixedView, ObjectAction, ObjectChange, ObstacleView, PlanView, PlannedChange, PlannedService};
use skep_types::directory::is_file_volume;
use skep_types::file::{FileKind, StoredFile};
use skep_types::operation::VolumeRestore;
use skep_types::stack_plan::{
    FileAction, FixedSetting, Notice, PlannedDirectory, ServiceAction, ServicePlan, StackObject, StackPlan,
};
use skep_types::volume::on_node;

use crate::own::swarm_backups::stored;
use crate::swarm::spec_write;

pub(super) fn plan(plan: &StackPlan) -> PlanView {
    let mut placements: BTreeMap<&String, Vec<String>> = BTreeMap::new();
    for (name, cause) in &plan.placements {
        placements.entry(name).or_default().push(texts::placement(cause));
    }
    let placed = |one: &ServicePlan| {
        let view = service(one, plan.notices.contains(&(one.spec.name.clone(), Notice::GetsJournal)));
        let is_mounted = |directory: &&PlannedDirectory| on_node(&one.spec.task.container).any(|name| name == directory.volume);
        let directory = plan.directories.iter().find(is_mounted).map(|directory| directory.node.to_string());
        PlannedService { placement: placements.remove(&one.spec.name).unwrap_or_default(), tie: view.tie.or(directory), ..view }
    };
    let asked = texts::questions(plan);
    let bypasses = plan.services.iter().flat_map(|service| skep_options::hosts::bypasses(&service.spec));
    let accepted: Vec<String> = bypasses.filter(|text| !asked.contains(text)).collect();
    PlanView {
        number: plan.version,
        objects: objects(plan),
        remove: plan.removals.clone(),
        services: plan.services.iter().map(placed).collect(),
        fixed: plan.fixed.iter().map(fixed).collect(),
        questions: asked,
        warnings: plan.notices.iter().map(|(name, notice)| texts::notice(name, notice)).chain(accepted).collect(),
        unknown_paths: plan.unknown_paths.clone(),
        obstacles: obstacles(plan).collect(),
        restores: plan.restores().iter().map(restore).collect(),
    }
}

fn restore(restore: &VolumeRestore) -> BackupWork {
    BackupWork {
        node_id: restore.node.to_string(),
        hostname: restore.host.clone(),
        backups: restore.backups.iter().map(stored).collect(),
        ..BackupWork::default()
    }
}

pub(super) fn obstacles(plan: &StackPlan) -> impl Iterator<Item = ObstacleView> {
    plan.obstacles.iter().map(|(name, obstacle)| ObstacleView { service: name.clone(), text: texts::obstacle(obstacle) })
}

pub(super) fn ending((object, name): &(StackObject, String)) -> ObjectChange {
    ObjectChange { kind: object.kind().to_owned(), name: name.clone(), action: ObjectAction::Remove }
}

pub(super) fn objects(plan: &StackPlan) -> Vec<ObjectChange> {
    let new =
        |kind: &str, name: &String| ObjectChange { kind: kind.to_owned(), name: name.clone(), action: ObjectAction::Create };
    let networks = plan.networks.iter().map(|one| new("network", &one.spec.name));
    let directories = plan.directories.iter().map(|one| ObjectChange {
        action: ObjectAction::Adopt,
        ..new(if is_file_volume(&one.volume) { "file" } else { "directory" }, &one.path)
    });
    let files = plan.files.iter().map(|(action, stored)| {
        let action = match action {
            FileAction::Create => ObjectAction::Create,
            FileAction::NewVersion => ObjectAction::NewVersion,
            FileAction::Relabel => ObjectAction::Relabel,
        };
        file(stored, action)
    });
    networks.chain(files).chain(directories).chain(plan.ending.iter().map(ending)).collect()
}

pub(super) fn file(file: &StoredFile, action: ObjectAction) -> ObjectChange {
    ObjectChange { kind: file.spec.kind.as_str().to_owned(), name: file.spec.name.clone(), action }
}

pub(super) fn fixed(fixed: &FixedSetting) -> FixedView {
    FixedView {
        kind: fixed.kind.map_or("network", FileKind::as_str).to_owned(),
        name: fixed.name.clone(),
        setting: fixed.setting.to_owned(),
        affects_tasks: fixed.affects_tasks,
    }
}

fn service(service: &ServicePlan, gets_journal: bool) -> PlannedService {
    let effects = service.effects.clone();
    let mut view = PlannedService {
        name: service.spec.name.clone(),
        change: match service.action {
            ServiceAction::Keep => PlannedChange::Keep,
            ServiceAction::Create => PlannedChange::Create,
            ServiceAction::Update => PlannedChange::Update,
            ServiceAction::Replace => PlannedChange::Replace,
            ServiceAction::Retry | ServiceAction::Repeat | ServiceAction::RestartWith(_) => PlannedChange::Restart,
        },
        cause: texts::restart(&service.action).unwrap_or_default(),
        nodes: effects.nodes.into_iter().collect(),
        tie: service.spec.task.placement.tie().map(|node| node.to_string()),
        replaced: effects.replaced,
        interruption: service.interruption.map(|cause| texts::interruption(cause).to_owned()),
        waits: effects.waits,
        reason: effects.reason,
        is_separated: effects.is_separated,
        moves: effects.moves,
        ..PlannedService::default()
    };
    if let (ServiceAction::Update, Some(old)) = (&service.action, &service.old) {
        view.old_spec = spec_write::service(&old.spec, false);
        let mut spec = service.spec.clone();
        if std::mem::replace(&mut spec.task.force_update, old.spec.task.force_update) != old.spec.task.force_update {
            if gets_journal { "restarts" } else { "another image with the same name" }.clone_into(&mut view.cause);
        }
        view.spec = spec_write::service(&spec, false);
    }
    view
}
