//! Turns the stages that the target needs into steps.

mod classic;
mod copy;
mod findings;
mod parameters;
mod run;

pub use copy::is_git;
pub(crate) use parameters::description;

use std::collections::{BTreeMap, BTreeSet};

use skep_types::reference::Reference;

use crate::answer::Outline;
use crate::config::apply;
use crate::dockerfile::Dockerfile;
use crate::fault::Fault;
use crate::graph::{
    BaseReference, BuildStep, CopySource, CopyStep, FileSource, Graph, HistoryEntry, ListedInstruction, StepWork,
};
use crate::image::{Platform, RunConfig};
use crate::instruction::{Instruction, InstructionKind};
use crate::lint::{Lint, LintSettings};
use crate::recipe::Recipe;
use crate::request::{BaseImage, BuildRequest, Fresh, NamedContext};
use crate::stages::{StageOrigin, Stages, label};
use crate::words::{Expanded, Lexer, Quotes, Spent, Variables};
use parameters::Declared;

/// `PATH` of images without one.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Max size of all steps and stages in memory. Steps repeat the environment, so large values in long files need a limit.
const MAX_SIZE: usize = 128 << 20;
/// Added to the text of steps in the image's history, as in Docker.
const MARK: &str = " # buildkit";

/// A stage after some of its instructions.
#[derive(Debug, Clone)]
struct StageState {
    /// Step with the current files.
    top: usize,
    config: RunConfig,
    author: String,
    history: Vec<HistoryEntry>,
    /// Environment and arguments.
    variables: Variables,
    /// Names of the arguments, in the order of their declaration.
    args: Vec<String>,
    platform: Platform,
    /// A `WORKDIR` of this Dockerfile has set the directory.
    has_directory: bool,
    /// The base image is unknown and may define more variables.
    is_guess: bool,
}

impl StageState {
    /// Returns the approximate size in memory.
    fn size(&self) -> usize {
        let config = self.config.env.iter().map(String::len).sum::<usize>();
        config * 2 + self.history.iter().map(|entry| entry.created_by.len() + 64).sum::<usize>()
    }
}

/// The stage that is being planned.
#[derive(Debug)]
struct Here {
    stage: usize,
    /// Name for clients; empty if there is only one stage.
    label: String,
    /// Steps so far, and in total.
    count: usize,
    total: usize,
    fresh: bool,
    is_trigger: bool,
    has_own_cmd: bool,
    /// A `RUN` follows in this stage.
    runs_later: bool,
}

struct Planner<'a> {
    file: &'a Dockerfile,
    request: &'a BuildRequest,
    known: &'a BTreeMap<BaseReference, BaseImage>,
    stages: Stages,
    lexer: Lexer,
    spent: Spent,
    steps: Vec<BuildStep>,
    /// Steps that provide images and contexts.
    provided: BTreeMap<(StageOrigin, Platform), usize>,
    /// Finished stages.
    states: BTreeMap<usize, StageState>,
    lint: Lint,
    /// Arguments of the stages, for an outline.
    declared: Vec<Declared>,
    /// All instructions, for clients without BuildKit.
    listing: Vec<ListedInstruction>,
    size: usize,
    purpose: Purpose,
}

/// Use of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A build.
    Build,
    /// An overview for a client that does not have the base images. They are treated as empty.
    Sketch,
    /// The same, to find mistakes. Without a target, it includes all stages.
    Check,
}

/// A plan with the findings and settings that were collected while it was made.
pub(crate) struct PlannedGraph {
    /// The graph has no warnings yet.
    pub(crate) graph: Graph,
    pub(crate) lint: Lint,
    /// Empty unless the plan is a sketch.
    pub(crate) outline: Outline,
}

/// Plans a build.
pub(crate) fn plan(
    file: &Dockerfile,
    request: &BuildRequest,
    known: &BTreeMap<BaseReference, BaseImage>,
    purpose: Purpose,
) -> Result<PlannedGraph, Fault> {
    let stages = Stages::resolve(file, request, known, purpose == Purpose::Check)?;
    let settings = match (request.args.get("BUILDKIT_DOCKERFILE_CHECK"), &file.directives.check) {
        (Some(Some(text)), _) => LintSettings::read(text)?,
        (_, Some((text, line))) => LintSettings::read(text).map_err(|fault| fault.at((*line, *line)))?,
        _ => LintSettings::default(),
    };
    let mut planner = Planner {
        file,
        request,
        known,
        stages,
        lexer: Lexer::new(file.directives.escape),
        spent: Spent::default(),
        steps: Vec::new(),
        provided: BTreeMap::new(),
        states: BTreeMap::new(),
        lint: Lint::new(settings),
        declared: Vec::new(),
        listing: Vec::new(),
        size: 0,
        purpose,
    };
    planner.check_file();
    planner.list_globals()?;
    for at in planner.stages.links.keys().copied().collect::<Vec<_>>() {
        let state = planner.stage(at)?;
        planner.states.insert(at, state);
    }
    let epoch = planner.epoch()?;
    let outline = if purpose == Purpose::Sketch { planner.outline() } else { Outline::default() };
    let Some(mut state) = planner.states.remove(&planner.stages.target) else {
        return Err(Fault::new("the target has no stage"));
    };
    if request.is_classic {
        classic::check_result(
            &state.history,
            &planner.stages.links[&planner.stages.target].origin,
            !request.labels.is_empty(),
        )?;
    }
    state.config.labels.extend(request.labels.clone());
    let unused_args = planner.unused_args();
    let graph = Graph {
        steps: planner.steps,
        result: state.top,
        // If the client chose a platform, the image is labelled with it, even if the stage was built for another one.
        platform: request.platform.clone().unwrap_or(state.platform),
        config: state.config,
        author: state.author,
        history: state.history,
        epoch,
        warnings: Vec::new(),
        listing: planner.listing,
        unused_args,
    };
    Ok(PlannedGraph { graph, lint: planner.lint, outline })
}

impl Planner<'_> {
    /// Returns the value of a build argument that is a setting, not a variable.
    fn setting(&self, name: &str) -> Option<&str> {
        let given = self.request.args.get(name).and_then(Option::as_deref);
        given.or_else(|| self.stages.globals.get(name)).filter(|value| !value.is_empty())
    }

    fn epoch(&self) -> Result<Option<i64>, Fault> {
        // Before a build, the name of a source is replaced by its time.
        if self.purpose != Purpose::Build {
            return Ok(None);
        }
        let parse = |text: &str| text.parse().map_err(|_| Fault::new(format!("invalid SOURCE_DATE_EPOCH: {text}")));
        self.setting("SOURCE_DATE_EPOCH").map(parse).transpose()
    }

    /// Plans a stage.
    fn stage(&mut self, at: usize) -> Result<StageState, Fault> {
        let (file, link) = (self.file, self.stages.links[&at].clone());
        let stage = &file.stages[at];
        let instructions = if link.is_replaced { &[][..] } else { &stage.instructions[..] };
        let makes_files = |i: &&Instruction| {
            matches!(i.kind, InstructionKind::Run(_) | InstructionKind::Copy(_) | InstructionKind::Workdir(_))
        };
        let provides = usize::from(!matches!(link.origin, StageOrigin::Scratch | StageOrigin::Stage(_)));
        let mut here = Here {
            stage: at,
            label: if file.stages.len() == 1 { String::new() } else { label(&file.stages, at) },
            count: 0,
            total: provides + link.triggers.iter().chain(instructions).filter(makes_files).count(),
            fresh: match &self.request.fresh {
                Fresh::None => false,
                Fresh::All => true,
                Fresh::Stages(names) => names.iter().any(|name| !name.is_empty() && name.eq_ignore_ascii_case(&stage.name)),
            },
            is_trigger: true,
            has_own_cmd: false,
            runs_later: false,
        };
        let mut state = self.start(&mut here, &link.origin, &link.platform).map_err(|fault| fault.at(stage.start.lines))?;
        self.check_start(at);
        self.list_start(at, &link, &state)?;
        for (number, instruction) in link.triggers.iter().chain(instructions).enumerate() {
            here.is_trigger = number < link.triggers.len();
            let mut later = link.triggers.iter().chain(instructions).skip(number + 1);
            here.runs_later = self.request.is_classic && later.any(|later| matches!(later.kind, InstructionKind::Run(_)));
            let before = state.top;
            let done = self.instruction(&mut here, &mut state, instruction);
            done.and_then(|()| self.list_done(instruction, before, &state)).map_err(|fault| fault.at(instruction.lines))?;
        }
        self.check_repeated(instructions);
        Ok(state)
    }

    /// Returns a stage before its instructions.
    fn start(&mut self, here: &mut Here, origin: &StageOrigin, platform: &Platform) -> Result<StageState, Fault> {
        if let StageOrigin::Stage(at) = origin {
            let Some(mut state) = self.states.get(at).cloned() else { return Err(Fault::new("stages are out of order")) };
            self.charge(state.size())?;
            state.config.on_build.clear();
            return Ok(state);
        }
        let image = self.image(origin, platform)?;
        let is_guess = image.is_none();
        let image = image.unwrap_or_default();
        let top = self.provide(Some(here), origin, platform)?;
        let mut config = image.config;
        config.on_build.clear();
        if !config.env.iter().any(|entry| entry.starts_with("PATH=")) {
            config.env.push(format!("PATH={DEFAULT_PATH}"));
        }
        // An image for another platform is used if the client has not chosen a platform.
        let own = !image.platform.os.is_empty() && self.request.platform.is_none();
        Ok(StageState {
            top,
            variables: Variables::of(&config.env),
            config,
            author: String::new(),
            history: Vec::new(),
            args: Vec::new(),
            platform: if own { image.platform } else { platform.clone() },
            has_directory: false,
            is_guess,
        })
    }

    /// Returns the configuration of a base image, or `None` if a query has to do without it.
    fn image(&self, origin: &StageOrigin, platform: &Platform) -> Result<Option<BaseImage>, Fault> {
        let base = match origin {
            StageOrigin::Image(base) => base.clone(),
            StageOrigin::Context(name) => match self.request.contexts.get(name) {
                Some(NamedContext::Image(name)) if name != "scratch" => {
                    BaseReference { reference: name.clone(), platform: platform.clone() }
                }
                Some(NamedContext::Build { image, .. }) => return Ok(Some((**image).clone())),
                _ => return Ok(Some(BaseImage::default())),
            },
            StageOrigin::Scratch | StageOrigin::Stage(_) => return Ok(Some(BaseImage::default())),
        };
        match self.known.get(&base) {
            Some(image) => Ok(Some(image.clone())),
            None if self.purpose != Purpose::Build => Ok(None),
            None => Err(Fault::new(format!("the configuration of image {} is missing", base.reference))),
        }
    }

    /// Returns the step that provides the files of an origin. The step is named after the first stage that starts from the
    /// image.
    fn provide(&mut self, here: Option<&mut Here>, origin: &StageOrigin, platform: &Platform) -> Result<usize, Fault> {
        if let StageOrigin::Stage(at) = origin {
            return self.states.get(at).map(|state| state.top).ok_or_else(|| Fault::new("stages are out of order"));
        }
        let context = if let StageOrigin::Context(name) = origin { self.request.contexts.get(name) } else { None };
        let mut prefix = String::new();
        if let Some(here) = here
            && *origin != StageOrigin::Scratch
        {
            prefix = here.next();
        }
        let key = (origin.clone(), platform.clone());
        if let Some(at) = self.provided.get(&key) {
            return Ok(*at);
        }
        let (inputs, work, name) = match (origin, context) {
            (StageOrigin::Image(base), _) => (vec![], StepWork::Image(base.clone()), full_name(&base.reference)),
            (_, Some(NamedContext::Image(name))) if name != "scratch" => (
                vec![],
                StepWork::Image(BaseReference { reference: name.clone(), platform: platform.clone() }),
                full_name(name),
            ),
            (_, Some(NamedContext::Build { id, .. })) => (vec![], StepWork::Build(id.clone()), id.clone()),
            (_, Some(NamedContext::Local(name))) => {
                let source = CopySource::Files { from: FileSource::Context(name.clone()), pattern: "/".to_owned() };
                (vec![self.provide(None, &StageOrigin::Scratch, platform)?], copy_all(source, "/"), name.clone())
            }
            (_, Some(NamedContext::Url(url))) => {
                let target = if copy::is_git(url) { "/" } else { "/context" };
                let source = CopySource::Url { url: url.clone(), checksum: String::new(), keep_git_dir: false, unpack: false };
                (vec![self.provide(None, &StageOrigin::Scratch, platform)?], copy_all(source, target), url.clone())
            }
            _ => (vec![], StepWork::Scratch, "scratch".to_owned()),
        };
        let recipe = match &work {
            StepWork::Image(base) => {
                let known = self.known.get(base).map(|image| image.id.as_str());
                Recipe::new("image").text(known.unwrap_or(&base.reference))
            }
            StepWork::Build(id) => Recipe::new("build").text(id),
            StepWork::Copy(copy) => copy::recipe(copy, &inputs, self.request.is_classic),
            _ => Recipe::new("scratch"),
        };
        let step = BuildStep {
            inputs,
            work,
            recipe: recipe.finish(),
            name: format!("{prefix}FROM {name}"),
            lines: None,
            fresh: false,
        };
        let at = self.add(step)?;
        self.provided.insert(key, at);
        Ok(at)
    }

    /// Returns the origin of the files that `--from` selects.
    fn source(&mut self, stage: usize, (verb, from): (&str, &str)) -> Result<FileSource, Fault> {
        if from.is_empty() {
            return Ok(FileSource::Context(String::new()));
        }
        let origin = self.stages.origin(self.file, self.request, stage, (verb, from))?;
        if let StageOrigin::Context(name) = &origin
            && let Some(NamedContext::Local(name)) = self.request.contexts.get(name)
        {
            return Ok(FileSource::Context(name.clone()));
        }
        let platform = self.stages.platform.clone();
        Ok(FileSource::Step(self.provide(None, &origin, &platform)?))
    }

    fn charge(&mut self, size: usize) -> Result<(), Fault> {
        self.size += size;
        if self.size > MAX_SIZE {
            return Err(Fault::new("the steps are too large: use shorter values for variables, or fewer stages"));
        }
        Ok(())
    }

    fn add(&mut self, step: BuildStep) -> Result<usize, Fault> {
        self.charge(2 * step.recipe.len() + step.name.len() + size_of::<BuildStep>())?;
        self.steps.push(step);
        Ok(self.steps.len() - 1)
    }

    /// Adds a step that changes the files of the stage.
    fn advance(&mut self, here: &mut Here, state: &mut StageState, made: NewStep<'_>) -> Result<(), Fault> {
        let prefix = here.next();
        let trigger = if here.is_trigger { "ONBUILD " } else { "" };
        let (verb, rest) = made.shown.split_once(char::is_whitespace).unwrap_or((&made.shown, ""));
        let name = format!("{prefix}{trigger}{} {}", verb.to_ascii_uppercase(), rest.trim_start());
        let lines = Some(made.instruction.lines);
        let inputs = made.inputs;
        let work = made.work;
        let recipe = made.recipe.finish();
        let fresh = here.fresh;
        state.top = self.add(BuildStep { inputs, work, recipe, name, lines, fresh })?;
        state.history.push(HistoryEntry { created_by: made.created_by, step: Some(state.top) });
        Ok(())
    }

    /// Replaces the variables of an instruction.
    fn expand(&mut self, state: &StageState, instruction: &Instruction, text: &str) -> Result<String, Fault> {
        let expanded = self.lexer.expand(text, &state.variables, &self.spent)?;
        self.check_unknown(state, instruction, &expanded.unknown);
        Ok(expanded.text)
    }

    /// Returns an instruction for clients, with the values of variables as far as they are known and not secret.
    fn shown(&self, variables: &Variables, text: &str) -> String {
        let lexer = Lexer { quotes: Quotes::Keep, keeps_unknown: true, keeps_escapes: true, ..self.lexer.clone() };
        lexer.expand(text, &variables.masked(), &self.spent).map_or_else(|_| text.to_owned(), |expanded| expanded.text)
    }

    fn instruction(&mut self, here: &mut Here, state: &mut StageState, instruction: &Instruction) -> Result<(), Fault> {
        self.check_instruction(state, instruction);
        match &instruction.kind {
            InstructionKind::Arg(list) => self.arg(here, state, instruction, list),
            InstructionKind::Run(run) => self.run(here, state, instruction, run),
            InstructionKind::Copy(copy) => self.copy(here, state, instruction, copy),
            InstructionKind::Maintainer(author) => {
                state.author.clone_from(author);
                state.history.push(HistoryEntry { created_by: format!("MAINTAINER {author}"), step: None });
                Ok(())
            }
            kind => {
                let volumes: BTreeSet<String> =
                    if here.runs_later { state.config.volumes.keys().cloned().collect() } else { BTreeSet::new() };
                let (lexer, spent, variables) = (&self.lexer, &self.spent, &state.variables);
                let mut unknown = BTreeSet::new();
                let expand = |text: &str| -> Result<Expanded, Fault> {
                    let mut expanded = lexer.expand(text, variables, spent)?;
                    unknown.append(&mut expanded.unknown);
                    Ok(expanded)
                };
                let Some(mut applied) = apply(&mut state.config, &mut here.has_own_cmd, kind, expand)? else { return Ok(()) };
                self.check_unknown(state, instruction, &unknown);
                // Without BuildKit, the order of the ports does not change the image.
                if self.request.is_classic && !applied.ports.is_empty() {
                    applied.ports.sort();
                    applied.shown = format!("EXPOSE [{}]", applied.ports.join(" "));
                }
                for (name, value) in &applied.variables {
                    state.variables.set(name, value);
                }
                if matches!(kind, InstructionKind::Workdir(_)) {
                    state.has_directory = true;
                    if state.config.working_dir != "/" {
                        let directory = (state.config.working_dir.clone(), state.config.user.clone());
                        return self.directory(here, state, instruction, directory, applied.shown);
                    }
                }
                if here.runs_later && self.make_volumes(here, state, instruction, &volumes)? {
                    return Ok(());
                }
                // Triggers belong to the images that are built on top of this one.
                if !matches!(kind, InstructionKind::OnBuild(_)) {
                    state.history.push(HistoryEntry { created_by: applied.shown, step: None });
                }
                Ok(())
            }
        }
    }

    /// Adds a step that creates a directory with an owner, unless it exists.
    fn directory(
        &mut self,
        here: &mut Here,
        state: &mut StageState,
        instruction: &Instruction,
        (path, owner): (String, String),
        created_by: String,
    ) -> Result<(), Fault> {
        let recipe = Recipe::new("directory").text(&path).text(&owner);
        let shown = self.shown(&state.variables, &instruction.text);
        let (inputs, work) = (vec![state.top], StepWork::Directory { path, owner });
        self.advance(here, state, NewStep { instruction, inputs, work, recipe, shown, created_by })
    }

    fn arg(
        &mut self,
        here: &Here,
        state: &mut StageState,
        instruction: &Instruction,
        list: &[(String, Option<String>)],
    ) -> Result<(), Fault> {
        let mut created_by = "ARG".to_owned();
        for (name, default) in list {
            let value = match (self.request.args.get(name), default) {
                (Some(Some(given)), _) => Some(given.clone()),
                (_, Some(text)) => Some(self.expand(state, instruction, text)?),
                (_, None) => self.stages.globals.get(name).map(str::to_owned),
            };
            let is_inherited = default.is_none() && value.is_some() && !matches!(self.request.args.get(name), Some(Some(_)));
            self.declare(here.stage, instruction, (name, value.as_deref()), is_inherited)?;
            created_by.push_str(&format!(" {name}"));
            // Without BuildKit, the history has the text of the Dockerfile, so a value that no step uses is not in the image.
            if let Some(shown) = if self.request.is_classic { default } else { &value } {
                created_by.push_str(&format!("={}", skep_types::mask::shown_value(name, shown)));
            }
            // Without BuildKit, the environment wins over an argument of the same name.
            let is_hidden =
                self.request.is_classic && state.config.env.iter().any(|entry| entry.split('=').next() == Some(name));
            if let Some(value) = value
                && !is_hidden
            {
                state.variables.set(name, &value);
            }
            if !state.args.contains(name) {
                state.args.push(name.clone());
            }
        }
        state.history.push(HistoryEntry { created_by, step: None });
        Ok(())
    }
}

/// A new step of a stage.
struct NewStep<'a> {
    instruction: &'a Instruction,
    inputs: Vec<usize>,
    work: StepWork,
    recipe: Recipe,
    /// The instruction for clients.
    shown: String,
    /// The instruction for the history of the image.
    created_by: String,
}

impl Here {
    /// Returns the prefix of the next step's name, such as `[build 2/5] `.
    fn next(&mut self) -> String {
        self.count += 1;
        let width = self.total.to_string().len();
        let space = if self.label.is_empty() { "" } else { " " };
        format!("[{}{space}{:width$}/{}] ", self.label, self.count, self.total)
    }
}

fn copy_all(source: CopySource, target: &str) -> StepWork {
    StepWork::Copy(Box::new(CopyStep { sources: vec![source], target: target.to_owned(), ..CopyStep::default() }))
}

/// Returns the complete name of an image, such as `docker.io/library/alpine:latest`.
fn full_name(reference: &str) -> String {
    let Ok(parsed) = Reference::parse(reference).map(Reference::with_default_tag) else { return reference.to_owned() };
    let tag = parsed.tag.as_ref().map(|tag| format!(":{tag}")).unwrap_or_default();
    let digest = parsed.digest.as_ref().map(|digest| format!("@{digest}")).unwrap_or_default();
    format!("{}{tag}{digest}", parsed.name())
}
