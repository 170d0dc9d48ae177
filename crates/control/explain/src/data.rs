//! The managers' status of the data, as clients get it.

use skep_own_api::data::{
    BackupData, CheckData, DataProblem, DataReport, ProofData, Restart, ServiceData, StandbyData, Verdict, VolumeData,
};
use skep_plan::standby::JournalRestart;
pub use skep_plan::status::DataStatus;
use skep_plan::status::{self, BackupStatus, Gaps, Problem, ServiceStatus, SlotStatus, VolumeStatus};
use skep_types::Time;
use skep_types::proof::Proof;
use skep_types::stack_plan::PlacementCause;

/// Returns the response of `GET /skep/v1/swarm/data`.
#[must_use]
pub fn report(status: &DataStatus) -> DataReport {
    let volume = |volume: &VolumeStatus| {
        let mut services: Vec<String> =
            volume.users.iter().filter_map(|id| Some(status.services.get(id)?.name.clone())).collect();
        services.sort();
        VolumeData {
            name: volume.name.clone(),
            node_id: volume.holder.to_string(),
            services,
            verdict: verdict(volume.verdict()),
            problems: volume.problems.iter().map(problem).collect(),
            is_preview: volume.is_preview,
            backup: volume.backup.as_ref().map(backup),
            standby: volume.standby.as_ref().and_then(standby),
        }
    };
    let service = |service: &ServiceStatus| ServiceData {
        name: service.name.clone(),
        backups: service.backups.iter().flat_map(|backups| &backups.items).map(backup).collect(),
        standbys: service.slots.iter().filter_map(standby).collect(),
        unrecorded: service.unrecorded.iter().map(problem).collect(),
        lacks: lacks(&service.name, &service.gaps),
        restart: service.restart.map(|restart| match restart {
            JournalRestart::Task => Restart::Service,
            JournalRestart::Users => Restart::Stack,
        }),
    };
    DataReport {
        volumes: status.volumes.iter().map(volume).collect(),
        services: status.services.values().map(service).collect(),
    }
}

/// Returns a sentence for each protection that the swarm cannot give a service.
pub(crate) fn lacks(service: &str, gaps: &Gaps) -> Vec<String> {
    let causes = [
        gaps.no_backups.clone().map(PlacementCause::NoBackups),
        gaps.no_standby.clone().map(PlacementCause::NoStandby),
        gaps.tie.clone().map(PlacementCause::ManualStandby),
    ];
    causes.iter().flatten().map(|cause| format!("{service} {}", crate::stack::placement(cause))).collect()
}

fn verdict(verdict: status::Verdict) -> Verdict {
    match verdict {
        status::Verdict::Unneeded => Verdict::Unneeded,
        status::Verdict::Safe => Verdict::Safe,
        status::Verdict::AtRisk => Verdict::AtRisk,
        status::Verdict::Failed => Verdict::Failed,
        status::Verdict::Lost => Verdict::Lost,
    }
}

/// Describes a proof.
#[must_use]
pub fn proof(Proof { at, outcome }: &Proof) -> ProofData {
    ProofData {
        time: at.rfc3339(),
        outcome: outcome.as_str().to_owned(),
        has_passed: outcome.has_passed(),
        text: outcome.to_string(),
    }
}

pub(crate) fn problem(problem: &Problem) -> DataProblem {
    DataProblem {
        object: problem.object.clone(),
        reason: problem.reason.as_str().to_owned(),
        verdict: verdict(problem.reason.verdict()),
        text: problem.text.clone(),
        remedy: problem.remedy.clone().unwrap_or_default(),
    }
}

fn backup(backup: &BackupStatus) -> BackupData {
    let item = &backup.item;
    BackupData {
        name: backup.name.clone(),
        to: backup.to.clone(),
        node_id: backup.keeper.map(|node| node.to_string()),
        is_dump: backup.is_dump,
        is_scheduled: backup.is_scheduled,
        time: item.last.map(|last| last.at.rfc3339()),
        size: item.last.map_or(0, |last| last.size),
        history_since: item.history.map(|history| history.since.rfc3339()),
        is_unchanged: item.unchanged.is_some() && item.due.is_none(),
        is_running: item.attempt.is_some(),
        next: backup.next.map(Time::rfc3339),
        proof: backup.item.proof.as_ref().map(proof),
        check: item.check.map(|check| CheckData { time: check.at.rfc3339(), backups: check.backups, damaged: check.damaged }),
        problem: backup.problems.first().map(problem),
    }
}

fn standby(slot: &SlotStatus) -> Option<StandbyData> {
    let standby = slot.standby.as_ref()?;
    let (node_id, state) = (standby.node.to_string(), standby.step.as_str().to_owned());
    Some(StandbyData { node_id, state, problem: slot.problems.first().map(problem) })
}
