//! Data for clients of Docker's builder without BuildKit, which lists all instructions and has some different rules.

use std::collections::BTreeSet;

use super::run::is_proxy;
use super::{Here, Planner, StageState};
use crate::fault::Fault;
use crate::graph::{HistoryEntry, ListedInstruction};
use crate::instruction::{Instruction, InstructionKind};
use crate::stages::{NeededStage, StageOrigin};

impl Planner<'_> {
    /// Lists an instruction. `step` is the step that does its work.
    fn list(&mut self, instruction: &Instruction, step: Option<usize>, triggers: usize) -> Result<(), Fault> {
        let text = match instruction.text.split_once(char::is_whitespace) {
            Some((name, arguments)) => format!("{name} {}", arguments.trim_start()),
            None => instruction.text.clone(),
        };
        self.charge(size_of::<ListedInstruction>() + text.len())?;
        self.listing.push(ListedInstruction { text, step, lines: instruction.lines, triggers });
        Ok(())
    }

    /// Lists the arguments before the first `FROM`.
    pub(super) fn list_globals(&mut self) -> Result<(), Fault> {
        if self.request.is_classic {
            self.file.globals.iter().try_for_each(|instruction| self.list(instruction, None, 0))?;
        }
        Ok(())
    }

    /// Lists the start of a stage.
    pub(super) fn list_start(&mut self, at: usize, link: &NeededStage, state: &StageState) -> Result<(), Fault> {
        if !self.request.is_classic {
            return Ok(());
        }
        let step = (!matches!(link.origin, StageOrigin::Scratch | StageOrigin::Stage(_))).then_some(state.top);
        let file = self.file;
        self.list(&file.stages[at].start, step, link.triggers.len())
    }

    /// Lists an instruction of a stage. `before` is the step whose files the instruction has started from.
    pub(super) fn list_done(&mut self, instruction: &Instruction, before: usize, state: &StageState) -> Result<(), Fault> {
        if !self.request.is_classic {
            return Ok(());
        }
        self.list(instruction, Some(state.top).filter(|top| *top != before), 0)
    }

    /// Creates the directories of new volumes for the steps that follow, because they would exist in Docker's containers. Returns false
    /// if there are none.
    pub(super) fn make_volumes(
        &mut self,
        here: &mut Here,
        state: &mut StageState,
        instruction: &Instruction,
        known: &BTreeSet<String>,
    ) -> Result<bool, Fault> {
        let new: Vec<String> = state.config.volumes.keys().filter(|path| !known.contains(*path)).cloned().collect();
        for path in &new {
            self.directory(here, state, instruction, (path.clone(), String::new()), format!("VOLUME [{path}]"))?;
        }
        Ok(!new.is_empty())
    }

    /// Returns the build arguments that no instruction of the needed stages declares.
    pub(super) fn unused_args(&self) -> Vec<String> {
        if !self.request.is_classic {
            return Vec::new();
        }
        let of_stages =
            self.stages.links.iter().flat_map(|(at, link)| link.triggers.iter().chain(&self.file.stages[*at].instructions));
        let declared: BTreeSet<&str> = self.file.globals.iter().chain(of_stages).flat_map(names).collect();
        let is_setting = |name: &str| name.starts_with("BUILDKIT_") || name == "SOURCE_DATE_EPOCH";
        let unused = self.request.args.keys().filter(|name| !declared.contains(name.as_str()));
        unused.filter(|name| !is_proxy(name) && !is_setting(name)).cloned().collect()
    }
}

/// Returns the names that an instruction declares.
fn names(instruction: &Instruction) -> impl Iterator<Item = &str> {
    let list = if let InstructionKind::Arg(list) = &instruction.kind { &list[..] } else { &[] };
    list.iter().map(|(name, _)| name.as_str())
}

/// Rejects a result without any instruction, because the image would be useless.
pub(super) fn check_result(history: &[HistoryEntry], origin: &StageOrigin, has_labels: bool) -> Result<(), Fault> {
    if history.is_empty() && !has_labels && *origin == StageOrigin::Scratch {
        return Err(Fault::new("No image was generated. Is your Dockerfile empty?"));
    }
    Ok(())
}
