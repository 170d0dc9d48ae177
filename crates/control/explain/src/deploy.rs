//! Describes the progress and the result of a deploy.

use skep_own_api::deploy::{DeployView, StepChange, StepState, StepView};

/// Returns a line for each event that has led to the current state.
#[must_use]
pub fn events(step: &StepView) -> Vec<String> {
    let name = &step.service;
    let verb = match (step.change, step.state) {
        (_, StepState::Waiting | StepState::Skipped) => return Vec::new(),
        (StepChange::Keep, StepState::Applied) => "Waiting for",
        (StepChange::Keep, _) => return Vec::new(),
        (StepChange::Create, _) => "Creating",
        (StepChange::Update, _) => "Updating",
        (StepChange::Remove, _) => "Removing",
    };
    let result = match step.state {
        StepState::Done if step.change == StepChange::Remove || !step.error.is_empty() => None,
        StepState::Done if step.is_job => Some(format!("Job {name} completed")),
        StepState::Done => Some(format!("Service {name} converged")),
        StepState::Reverting | StepState::Reverted => Some(format!("Rolling back service {name}")),
        _ => None,
    };
    std::iter::once(format!("{verb} service {name}")).chain(result).collect()
}

/// Returns the errors, and what has become of the changed services that are not done.
#[must_use]
pub fn summary(deploy: &DeployView) -> Vec<String> {
    let outcome = |step: &StepView| match (step.change, step.state) {
        (_, StepState::Applied) if step.error.is_empty() => Some("Starting"),
        (StepChange::Keep, _) | (_, StepState::Applied | StepState::Done) => None,
        (_, StepState::Waiting) => Some("Waiting for other services"),
        (_, StepState::Skipped) => Some("Not changed"),
        (_, StepState::Reverting) => Some("Returning to the previous version"),
        (StepChange::Create, StepState::Reverted) => Some("Removed again"),
        (_, StepState::Reverted) => Some("Returned to the previous version"),
        (StepChange::Remove, StepState::Kept) => Some("Removed"),
        (_, StepState::Kept) if step.has_written => {
            Some("Not rolled back, because the new version may have converted its files")
        }
        (_, StepState::Kept) => (!step.is_job).then_some("Not rolled back"),
    };
    let mut groups = std::collections::BTreeMap::<&str, Vec<&str>>::new();
    for (outcome, step) in deploy.steps.iter().filter_map(|step| Some((outcome(step)?, step))) {
        groups.entry(outcome).or_default().push(&step.service);
    }
    let has_run = |step: &&StepView| {
        step.is_job && step.state == StepState::Kept && matches!(step.change, StepChange::Create | StepChange::Update)
    };
    let jobs =
        deploy.steps.iter().filter(has_run).map(|job| format!("Changes that {} has made to data are not undone", job.service));
    let groups = groups.into_iter().map(|(outcome, names)| format!("{outcome}: {}", names.join(", ")));
    let progress = if deploy.steps.is_empty() && !deploy.state.is_final() { deploy.notes.last() } else { None };
    deploy.errors.iter().chain(progress).cloned().chain(groups).chain(jobs).collect()
}
