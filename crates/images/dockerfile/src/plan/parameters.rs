//! Settings of a target: arguments, secrets and SSH agents.

use std::collections::{BTreeMap, BTreeSet};

use super::{Planner, Purpose};
use crate::answer::{Offer, Outline, Parameter};
use crate::fault::Fault;
use crate::graph::{StepMountKind, StepWork};
use crate::instruction::{Instruction, InstructionKind};
use crate::stages::StageOrigin;

/// An argument of a stage.
#[derive(Debug)]
pub(super) struct Declared {
    stage: usize,
    parameter: Parameter,
    /// The value comes from an argument before the first `FROM`.
    is_inherited: bool,
}

/// An argument before the first `FROM`, and the arguments that its default names.
type Global = (Parameter, BTreeSet<String>);

/// Returns the description in the comments above an instruction: `# NAME description`.
pub(crate) fn description(instruction: &Instruction, name: &str) -> String {
    let described = |comment: &String| {
        let (first, rest) = comment.split_once(char::is_whitespace)?;
        (!name.is_empty() && first.eq_ignore_ascii_case(name)).then(|| rest.trim_start().to_owned())
    };
    instruction.comments.iter().find_map(described).unwrap_or_default()
}

fn parameter(instruction: &Instruction, name: &str, value: Option<&str>) -> Parameter {
    Parameter {
        name: name.to_owned(),
        description: description(instruction, name),
        value: value.unwrap_or_default().to_owned(),
        lines: instruction.lines.into(),
    }
}

impl Planner<'_> {
    /// Remembers an argument of a stage.
    pub(super) fn declare(
        &mut self,
        stage: usize,
        instruction: &Instruction,
        (name, value): (&str, Option<&str>),
        is_inherited: bool,
    ) -> Result<(), Fault> {
        // Only an overview contains the arguments, not a build.
        if self.purpose == Purpose::Sketch {
            let parameter = parameter(instruction, name, value);
            self.charge(size_of::<Declared>() + name.len() + parameter.value.len())?;
            self.declared.push(Declared { stage, parameter, is_inherited });
        }
        Ok(())
    }

    /// Returns the arguments before the first `FROM`, by name.
    fn global_parameters(&self) -> BTreeMap<&str, Global> {
        let mut out = BTreeMap::new();
        for instruction in &self.file.globals {
            let InstructionKind::Arg(list) = &instruction.kind else { continue };
            for (name, default) in list {
                let given = matches!(self.request.args.get(name), Some(Some(_)));
                let default = default.as_ref().filter(|_| !given);
                let named = default.and_then(|text| self.lexer.expand(text, &self.stages.globals, &self.spent).ok());
                let parameter = parameter(instruction, name, self.stages.globals.get(name));
                out.insert(name.as_str(), (parameter, named.map(|expanded| expanded.found).unwrap_or_default()));
            }
        }
        out
    }

    /// Returns the needed stages: the target, those that it starts from, then the others.
    fn by_distance(&self) -> Vec<usize> {
        let links = &self.stages.links;
        let mut out = vec![self.stages.target];
        // Each stage starts from an earlier one, so this loop ends.
        while let Some(StageOrigin::Stage(base)) = out.last().and_then(|at| links.get(at)).map(|link| &link.origin) {
            out.push(*base);
        }
        let others: Vec<usize> = links.keys().rev().filter(|at| !out.contains(at)).copied().collect();
        out.extend(others);
        out
    }

    /// Returns the arguments that influence the target. Of those with the same name, the one that is nearest to the target counts.
    fn arguments(&self) -> Vec<Parameter> {
        let globals = self.global_parameters();
        let mut out: BTreeMap<&str, &Parameter> = BTreeMap::new();
        for at in self.by_distance().into_iter().filter(|at| !self.stages.links[at].is_replaced) {
            let declared = || self.declared.iter().filter(move |declared| declared.stage == at);
            let own: BTreeMap<&str, &Parameter> =
                declared().filter(|d| !d.is_inherited).map(|d| (d.parameter.name.as_str(), &d.parameter)).collect();
            let from = &self.file.stages[at].from;
            let texts = [Some(&from.base), from.platform.as_ref()].into_iter().flatten();
            let named = texts.filter_map(|text| self.stages.expand(self.file, text).ok()).flat_map(|expanded| expanded.found);
            let mut waiting: Vec<String> = named.chain(declared().map(|d| d.parameter.name.clone())).collect();
            let mut seen = BTreeSet::new();
            while let Some(name) = waiting.pop() {
                if !seen.insert(name.clone()) {
                    continue;
                }
                if let Some(parameter) = own.get(name.as_str()) {
                    out.entry(&parameter.name).or_insert(parameter);
                } else if let Some((parameter, others)) = globals.get(name.as_str()) {
                    waiting.extend(others.iter().cloned());
                    out.entry(&parameter.name).or_insert(parameter);
                }
            }
        }
        let mut out: Vec<Parameter> = out.into_values().cloned().collect();
        out.sort_by_key(|parameter| parameter.lines);
        out
    }

    /// Returns the secrets and SSH agents that the steps use.
    fn offers(&self) -> (Vec<Offer>, Vec<Offer>) {
        let (mut secrets, mut ssh): (Vec<Offer>, Vec<Offer>) = Default::default();
        for step in &self.steps {
            let (StepWork::Run(run), Some(lines)) = (&step.work, step.lines) else { continue };
            for mount in &run.mounts {
                let (all, name, required) = match &mount.kind {
                    StepMountKind::Secret(secret) => (&mut secrets, &secret.id, secret.required),
                    StepMountKind::Ssh(socket) => (&mut ssh, &socket.id, socket.required),
                    _ => continue,
                };
                match all.iter_mut().find(|offer| offer.name == *name) {
                    Some(offer) => offer.required |= required,
                    None => all.push(Offer { name: name.clone(), required, lines: lines.into() }),
                }
            }
        }
        secrets.sort_by_key(|offer| offer.lines);
        ssh.sort_by_key(|offer| offer.lines);
        (secrets, ssh)
    }

    /// Returns everything that the user can set.
    pub(super) fn outline(&self) -> Outline {
        let stage = &self.file.stages[self.stages.target];
        let (secrets, ssh) = self.offers();
        Outline {
            name: stage.name.clone(),
            description: description(&stage.start, &stage.name),
            args: self.arguments(),
            secrets,
            ssh,
            sources: Vec::new(),
        }
    }
}
