//! Connections between stages: the stages that each one starts from and copies from, and those that the target needs.

use std::collections::BTreeMap;

use skep_types::reference::Reference;

use crate::dockerfile::{Dockerfile, NeededImage, Stage};
use crate::fault::Fault;
use crate::graph::BaseReference;
use crate::image::Platform;
use crate::instruction::{Instruction, InstructionKind, triggered};
use crate::request::{BaseImage, BuildRequest, NamedContext};
use crate::suggest::suggest;
use crate::words::{Expanded, Lexer, Spent, Variables};

/// Max number of instructions that base images add. The longest known images have ten.
const MAX_TRIGGERS: usize = 1000;

/// Where the files of a stage or of `--from` come from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StageOrigin {
    Scratch,
    /// An earlier stage.
    Stage(usize),
    Image(BaseReference),
    /// An additional context, by its name in the request.
    Context(String),
}

/// A stage that the target needs.
#[derive(Debug, Clone)]
pub(crate) struct NeededStage {
    pub(crate) origin: StageOrigin,
    pub(crate) platform: Platform,
    /// Instructions of the base image for builds on top of it.
    pub(crate) triggers: Vec<Instruction>,
    /// An additional context has the name of the stage, so its instructions are not used.
    pub(crate) is_replaced: bool,
}

/// The stages of a build.
#[derive(Debug)]
pub(crate) struct Stages {
    /// Variables of `FROM` instructions.
    pub(crate) globals: Variables,
    /// The needed stages, by their index.
    pub(crate) links: BTreeMap<usize, NeededStage>,
    pub(crate) target: usize,
    /// Platform of the image.
    pub(crate) platform: Platform,
    /// Images that are not known yet.
    pub(crate) missing: Vec<NeededImage>,
}

/// Returns the predefined variables.
fn predefined(request: &BuildRequest, platform: &Platform, target: &str) -> Variables {
    let mut out = Variables::default();
    for (prefix, platform) in [("BUILD", &request.build_platform), ("TARGET", platform)] {
        out.set(&format!("{prefix}PLATFORM"), &platform.to_string());
        out.set(&format!("{prefix}OS"), &platform.os);
        out.set(&format!("{prefix}ARCH"), &platform.architecture);
        out.set(&format!("{prefix}VARIANT"), &platform.variant);
    }
    out.set("TARGETSTAGE", if target.is_empty() { "default" } else { target });
    for name in out.names().map(str::to_owned).collect::<Vec<_>>() {
        if let Some(Some(value)) = request.args.get(&name) {
            out.set(&name, value);
        }
    }
    out
}

/// Returns the variables of `FROM` instructions. `args` are the client's values.
pub(crate) fn globals(
    file: &Dockerfile,
    mut variables: Variables,
    args: &BTreeMap<String, Option<String>>,
    spent: &Spent,
) -> Result<Variables, Fault> {
    let lexer = Lexer::new(file.directives.escape);
    for instruction in &file.globals {
        let InstructionKind::Arg(list) = &instruction.kind else { continue };
        for (name, default) in list {
            let value = match (args.get(name), default) {
                (Some(Some(given)), _) => given.clone(),
                (_, Some(text)) => lexer.expand(text, &variables, spent).map_err(|fault| fault.at(instruction.lines))?.text,
                (_, None) => continue,
            };
            variables.set(name, &value);
        }
    }
    Ok(variables)
}

/// Returns the name of a stage for clients.
pub(crate) fn label(stages: &[Stage], at: usize) -> String {
    match stages.get(at).map(|stage| stage.name.as_str()) {
        None | Some("") => format!("stage-{at}"),
        Some(name) => name.to_owned(),
    }
}

/// Finds an additional context. `alpine`, `alpine:latest` and `docker.io/library/alpine` are the same name.
fn context(request: &BuildRequest, name: &str) -> Option<String> {
    let short = |name: &str| match Reference::parse(name) {
        Ok(reference) => {
            let text = reference.to_string();
            text.strip_suffix(":latest").map_or(text.clone(), str::to_owned)
        }
        Err(_) => name.to_owned(),
    };
    if name.eq_ignore_ascii_case("scratch") || name.eq_ignore_ascii_case("context") {
        return None;
    }
    let short_name = short(name);
    request.contexts.keys().find(|key| key.eq_ignore_ascii_case(name) || short(key) == short_name).cloned()
}

impl Stages {
    /// Finds the stages and images that the target needs. `all` is for checks: without a target, it includes all stages.
    pub(crate) fn resolve(
        file: &Dockerfile,
        request: &BuildRequest,
        known: &BTreeMap<BaseReference, BaseImage>,
        all: bool,
    ) -> Result<Self, Fault> {
        check_syntax(file, request)?;
        let named = |stage: &Stage| !stage.name.is_empty() && stage.name.eq_ignore_ascii_case(&request.target);
        let target = match request.target.parse::<usize>() {
            _ if request.target.is_empty() => file.stages.len() - 1,
            Ok(number) if number < file.stages.len() => number,
            _ => file.stages.iter().rposition(named).ok_or_else(|| {
                let names = file.stages.iter().map(|stage| stage.name.as_str()).filter(|name| !name.is_empty());
                suggest(format!("target stage {:?} could not be found", request.target), &request.target, names)
            })?,
        };
        let platform = request.platform.clone().unwrap_or_else(|| request.build_platform.clone());
        let predefined = predefined(request, &platform, &file.stages[target].name);
        let globals = globals(file, predefined, &request.args, &Spent::default())?;
        let mut out = Self { globals, links: BTreeMap::new(), target, platform, missing: Vec::new() };
        // Without BuildKit, all earlier stages run, for example one with tests.
        let mut waiting =
            if request.is_classic || all && request.target.is_empty() { (0..=target).collect() } else { vec![target] };
        while let Some(at) = waiting.pop() {
            if !out.links.contains_key(&at) {
                let link = out.link(file, request, known, at)?;
                let origins = out.origins(file, request, known, at, &link)?;
                out.links.insert(at, link);
                waiting
                    .extend(origins.into_iter().filter_map(|o| if let StageOrigin::Stage(at) = o { Some(at) } else { None }));
            }
        }
        out.missing.sort_by_key(|needed| needed.lines);
        Ok(out)
    }

    /// Expands a text of a `FROM` instruction.
    pub(crate) fn expand(&self, file: &Dockerfile, text: &str) -> Result<Expanded, Fault> {
        Lexer::new(file.directives.escape).expand(text, &self.globals, &Spent::default())
    }

    /// Returns the start of a stage.
    fn link(
        &mut self,
        file: &Dockerfile,
        request: &BuildRequest,
        known: &BTreeMap<BaseReference, BaseImage>,
        at: usize,
    ) -> Result<NeededStage, Fault> {
        let stage = &file.stages[at];
        let lines = stage.start.lines;
        let platform = match &stage.from.platform {
            None => self.platform.clone(),
            Some(text) => {
                let value = self.expand(file, text).map_err(|fault| fault.at(lines))?.text;
                if value.is_empty() {
                    return Err(Fault::new(format!("empty platform value from expression {text}")).at(lines));
                }
                let parsed = Platform::parse(&value, &request.build_platform);
                parsed.map_err(|fault| Fault::new(format!("failed to parse platform {text}: {}", fault.message)).at(lines))?
            }
        };
        if !stage.name.is_empty()
            && let Some(name) = context(request, &stage.name)
        {
            let origin = StageOrigin::Context(name);
            self.need(&origin, &platform, request, known, lines);
            return Ok(NeededStage { origin, platform, triggers: Vec::new(), is_replaced: true });
        }
        let base = self.expand(file, &stage.from.base).map_err(|fault| fault.at(lines))?.text;
        if base.is_empty() {
            return Err(Fault::new(format!("base name ({}) should not be blank", stage.from.base)).at(lines));
        }
        let earlier = file.stages[..at].iter().rposition(|stage| stage.name.eq_ignore_ascii_case(&base));
        let origin = match earlier {
            Some(earlier) => stage_or_context(file, request, earlier),
            None => elsewhere(request, &base, &platform).map_err(|fault| fault.at(lines))?,
        };
        let image = self.need(&origin, &platform, request, known, lines);
        let texts: Vec<&str> = match &origin {
            StageOrigin::Stage(earlier) => {
                let triggers = file.stages[*earlier].instructions.iter();
                triggers
                    .filter_map(|i| if let InstructionKind::OnBuild(text) = &i.kind { Some(text.as_str()) } else { None })
                    .collect()
            }
            _ => image.into_iter().flat_map(|image| &image.config.on_build).map(String::as_str).collect(),
        };
        if texts.len() > MAX_TRIGGERS {
            return Err(Fault::new(format!("image {base} has more than {MAX_TRIGGERS} ONBUILD instructions")).at(lines));
        }
        let triggers = texts.into_iter().map(|text| triggered(text).map(|trigger| Instruction { lines, ..trigger }));
        let triggers = triggers.collect::<Result<_, _>>().map_err(|fault| Fault { lines: Some(lines), ..fault })?;
        Ok(NeededStage { origin, platform, triggers, is_replaced: false })
    }

    /// Returns the configuration of an image, or records that it is missing.
    fn need<'a>(
        &mut self,
        origin: &StageOrigin,
        platform: &Platform,
        request: &'a BuildRequest,
        known: &'a BTreeMap<BaseReference, BaseImage>,
        lines: (u32, u32),
    ) -> Option<&'a BaseImage> {
        let base = match origin {
            StageOrigin::Image(base) => base.clone(),
            StageOrigin::Context(name) => match request.contexts.get(name)? {
                NamedContext::Image(name) => BaseReference { reference: name.clone(), platform: platform.clone() },
                NamedContext::Build { image, .. } => return Some(image),
                NamedContext::Local(_) | NamedContext::Url(_) => return None,
            },
            StageOrigin::Scratch | StageOrigin::Stage(_) => return None,
        };
        let image = known.get(&base);
        if image.is_none() && base.reference != "scratch" && self.missing.iter().all(|needed| needed.base != base) {
            self.missing.push(NeededImage { base, lines, is_source: false });
        }
        image
    }

    /// Returns the origins of all files that a stage uses.
    fn origins(
        &mut self,
        file: &Dockerfile,
        request: &BuildRequest,
        known: &BTreeMap<BaseReference, BaseImage>,
        at: usize,
        link: &NeededStage,
    ) -> Result<Vec<StageOrigin>, Fault> {
        let mut out = vec![link.origin.clone()];
        if link.is_replaced {
            return Ok(out);
        }
        for instruction in link.triggers.iter().chain(&file.stages[at].instructions) {
            let (verb, names): (_, Vec<&str>) = match &instruction.kind {
                InstructionKind::Copy(copy) => ("copy", vec![&copy.from]),
                InstructionKind::Run(run) => ("mount", run.mounts.iter().map(|(_, from)| from.as_str()).collect()),
                _ => continue,
            };
            for name in names.into_iter().filter(|name| !name.is_empty()) {
                let origin = self.origin(file, request, at, (verb, name)).map_err(|fault| fault.at(instruction.lines))?;
                let platform = self.platform.clone();
                let earlier = self.missing.len();
                self.need(&origin, &platform, request, known, instruction.lines);
                self.missing[earlier..].iter_mut().for_each(|needed| needed.is_source = true);
                out.push(origin);
            }
        }
        Ok(out)
    }

    /// Returns the origin that `--from` names in a stage. The verb is for errors: `copy` or `mount`.
    pub(crate) fn origin(
        &self,
        file: &Dockerfile,
        request: &BuildRequest,
        at: usize,
        (verb, name): (&str, &str),
    ) -> Result<StageOrigin, Fault> {
        if name.contains(['$', '"', '\'']) {
            let advice = "define a new stage with FROM using ARG from global scope as a workaround";
            return Err(Fault::new(format!("variable expansion is not supported for --from, {advice}")));
        }
        let named = |stage: &Stage| stage.name.eq_ignore_ascii_case(name);
        let classic = |why: &str| Err(Fault::new(format!("invalid from flag value {name}: {why}")));
        let stage = match name.parse::<usize>() {
            Ok(number) if request.is_classic && number > at => return classic("index out of bounds"),
            Ok(number) if number < file.stages.len() => Some(number),
            Ok(number) => return Err(Fault::new(format!("invalid stage index {number}"))),
            // The last stage with this name before the current one, as in `FROM`.
            Err(_) => file.stages[..at].iter().rposition(named).or_else(|| file.stages.iter().position(named)),
        };
        let own = || label(&file.stages, at);
        match stage {
            Some(stage) if stage < at => Ok(stage_or_context(file, request, stage)),
            Some(stage) if stage == at && request.is_classic => classic("refers to current build stage"),
            Some(stage) if stage == at => Err(Fault::new(format!("circular dependency detected on stage: {}", own()))),
            Some(_) => {
                let rule = format!("it needs to be defined before current stage {:?}", own());
                Err(Fault::new(format!("cannot {verb} from stage {name:?}, {rule}")))
            }
            None => elsewhere(request, name, &self.platform),
        }
    }
}

/// Returns a stage, or the additional context that replaces it.
fn stage_or_context(file: &Dockerfile, request: &BuildRequest, at: usize) -> StageOrigin {
    let name = Some(&file.stages[at].name).filter(|name| !name.is_empty());
    name.and_then(|name| context(request, name)).map_or(StageOrigin::Stage(at), StageOrigin::Context)
}

/// Returns an origin that is not a stage.
fn elsewhere(request: &BuildRequest, name: &str, platform: &Platform) -> Result<StageOrigin, Fault> {
    if let Some(context) = context(request, name) {
        return Ok(StageOrigin::Context(context));
    }
    if name == "scratch" {
        return Ok(StageOrigin::Scratch);
    }
    Reference::parse(name).map_err(|why| Fault::new(format!("failed to parse stage name {name:?}: {why}")))?;
    Ok(StageOrigin::Image(BaseReference { reference: name.to_owned(), platform: platform.clone() }))
}

/// Rejects Dockerfiles that need another frontend (`# syntax=`).
fn check_syntax(file: &Dockerfile, request: &BuildRequest) -> Result<(), Fault> {
    let chosen = request.args.get("BUILDKIT_SYNTAX").cloned().flatten().map(|name| (name, None));
    // The name of BuildKit's own frontend.
    if chosen.as_ref().is_some_and(|(name, _)| matches!(name.trim(), "" | "dockerfile.v0")) {
        return Ok(());
    }
    let written = || file.directives.syntax.clone().map(|(name, line)| (name, Some((line, line))));
    let Some((name, lines)) = chosen.or_else(written) else { return Ok(()) };
    let image = name.split_whitespace().next().unwrap_or_default();
    let own = ["docker.io/docker/dockerfile", "docker.io/docker/dockerfile-upstream"];
    if Reference::parse(image).is_ok_and(|reference| own.contains(&reference.name().as_str())) {
        return Ok(());
    }
    let why = format!("unsupported syntax {name:?}: only docker/dockerfile is supported, which is built in");
    Err(Fault { message: why, lines })
}
