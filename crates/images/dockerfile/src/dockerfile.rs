//! The parsed Dockerfile and its public functions.

use std::collections::BTreeMap;

use crate::answer::{Outline, TargetStage, TargetStages};
use crate::fault::{Fault, Warning};
use crate::graph::{BaseReference, Graph};
use crate::instruction::{FromText, Instruction, InstructionKind};
use crate::lines::{Directives, statements};
use crate::plan::{PlannedGraph, Purpose, description, plan};
use crate::request::{BaseImage, BuildRequest};
use crate::stages::Stages;
use crate::text::decode;

/// A parsed Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dockerfile {
    pub(crate) directives: Directives,
    /// Arguments before the first `FROM`.
    pub(crate) globals: Vec<Instruction>,
    pub(crate) stages: Vec<Stage>,
    /// Instructions with empty lines between continued lines.
    pub(crate) gaps: Vec<(u32, u32)>,
}

/// A `FROM` and the instructions that follow it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stage {
    /// Name in lower case; may be empty.
    pub(crate) name: String,
    pub(crate) from: FromText,
    /// The `FROM` instruction.
    pub(crate) start: Instruction,
    pub(crate) instructions: Vec<Instruction>,
}

/// A base image whose configuration is needed for planning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NeededImage {
    /// The image.
    pub base: BaseReference,
    /// First and last line of the instruction that names the image.
    pub lines: (u32, u32),
    /// `--from` names it, so the name may be that of a misspelled stage.
    pub is_source: bool,
}

/// Parses a Dockerfile.
///
/// # Errors
/// The file has no valid syntax. The text equals Docker's.
pub fn parse(text: &[u8]) -> Result<Dockerfile, Fault> {
    let on_line = |fault: Fault| match fault.lines {
        Some((line, _)) => Fault { message: format!("dockerfile parse error on line {line}: {}", fault.message), ..fault },
        None => fault,
    };
    if text.is_empty() {
        return Err(Fault::new("the Dockerfile cannot be empty"));
    }
    let (directives, found) = statements(&decode(text)?).map_err(on_line)?;
    if found.is_empty() {
        return Err(Fault::new("file with no instructions"));
    }
    let gaps = found.iter().filter(|statement| statement.has_gap).map(|statement| statement.lines).collect();
    let mut out = Dockerfile { directives, globals: Vec::new(), stages: Vec::new(), gaps };
    for statement in &found {
        let instruction = Instruction::parse(statement, out.directives.escape);
        let instruction = instruction.map_err(|fault| on_line(fault.at(statement.lines)))?;
        match (&instruction.kind, out.stages.last_mut()) {
            (InstructionKind::From(from), _) => {
                let (name, from) = (from.stage.to_ascii_lowercase(), from.clone());
                out.stages.push(Stage { name, from, start: instruction, instructions: Vec::new() });
            }
            (_, Some(stage)) => stage.instructions.push(instruction),
            (InstructionKind::Arg(_), None) => out.globals.push(instruction),
            (_, None) => return Err(Fault::new("no build stage in current context").at(statement.lines)),
        }
    }
    if out.stages.is_empty() {
        return Err(Fault::new("dockerfile contains no stages to build"));
    }
    Ok(out)
}

impl Dockerfile {
    /// Returns the images that [`Self::plan`] needs in addition to the known ones. Call it again with their configurations
    /// until it returns none: instructions from `ONBUILD` may need more images.
    ///
    /// # Errors
    /// The target does not exist, or an instruction is invalid with these options.
    pub fn bases(&self, request: &BuildRequest, known: &BTreeMap<BaseReference, BaseImage>) -> Result<Vec<NeededImage>, Fault> {
        Ok(Stages::resolve(self, request, known, false)?.missing)
    }

    /// Returns further images that [`Self::check`] can use, like [`Self::bases`].
    ///
    /// # Errors
    /// The target does not exist, or an instruction is invalid with these options.
    pub fn checked_bases(
        &self,
        request: &BuildRequest,
        known: &BTreeMap<BaseReference, BaseImage>,
    ) -> Result<Vec<NeededImage>, Fault> {
        Ok(Stages::resolve(self, request, known, true)?.missing)
    }

    /// Returns the steps of a build. All images that [`Self::bases`] returned must be known.
    ///
    /// # Errors
    /// An instruction is invalid with these options.
    pub fn plan(&self, request: &BuildRequest, known: &BTreeMap<BaseReference, BaseImage>) -> Result<Graph, Fault> {
        let PlannedGraph { graph, lint, .. } = plan(self, request, known, Purpose::Build)?;
        Ok(Graph { warnings: lint.finish()?, ..graph })
    }

    /// Returns the steps like [`Self::plan`] for a client that does not have all base images. Those that are not known are treated as
    /// empty.
    ///
    /// # Errors
    /// An instruction is invalid with these options.
    pub fn sketch(&self, request: &BuildRequest, known: &BTreeMap<BaseReference, BaseImage>) -> Result<Graph, Fault> {
        Ok(plan(self, request, known, Purpose::Sketch)?.graph)
    }

    /// Returns the settings of the target (`--call=outline`). Images that are not known are treated as empty.
    ///
    /// # Errors
    /// An instruction is invalid with these options.
    pub fn outline(&self, request: &BuildRequest, known: &BTreeMap<BaseReference, BaseImage>) -> Result<Outline, Fault> {
        Ok(plan(self, request, known, Purpose::Sketch)?.outline)
    }

    /// Returns the stages that can be built (`--call=targets`).
    #[must_use]
    pub fn targets(&self) -> TargetStages {
        let target = |(at, stage): (usize, &Stage)| TargetStage {
            name: stage.name.clone(),
            is_default: at + 1 == self.stages.len(),
            description: description(&stage.start, &stage.name),
            base: stage.from.base.clone(),
            platform: stage.from.platform.clone().unwrap_or_default(),
            lines: stage.start.lines.into(),
        };
        TargetStages { targets: self.stages.iter().enumerate().map(target).collect(), sources: Vec::new() }
    }

    /// Looks for problems in all stages, or in those that the target needs (`--check`). Images that are not known are treated as
    /// empty.
    ///
    /// # Errors
    /// An instruction is invalid with these options.
    pub fn check(&self, request: &BuildRequest, known: &BTreeMap<BaseReference, BaseImage>) -> Result<Vec<Warning>, Fault> {
        Ok(plan(self, request, known, Purpose::Check)?.lint.into_findings())
    }
}
