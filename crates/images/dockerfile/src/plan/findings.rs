//! Findings of `--check` that depend on the variables and base images.

use std::collections::BTreeSet;

use skep_types::reference::Reference;

use super::{Planner, StageState};
use crate::image::Platform;
use crate::instruction::{CommandForm, Instruction, InstructionKind};
use crate::lint::{self, LintRule, is_secret};
use crate::path::clean;
use crate::ports;
use crate::stages::{StageOrigin, globals};
use crate::suggest::similar;
use crate::words::{Lexer, Variables};

/// Returns the case of a word: true for lower, false for upper, `None` for a mixture.
fn is_lower(word: &str) -> Option<bool> {
    let has = |is: fn(&char) -> bool| word.chars().any(|c| is(&c));
    match (has(|c| c.is_ascii_lowercase()), has(|c| c.is_ascii_uppercase())) {
        (true, true) => None,
        (lower, _) => Some(lower),
    }
}

fn meant(name: Option<&str>, prefix: &str) -> String {
    name.map(|name| format!(" (did you mean {prefix}{name}?)")).unwrap_or_default()
}

impl Planner<'_> {
    fn find(&mut self, rule: &LintRule, instruction: &Instruction, message: String) {
        self.lint.add(rule, instruction.lines, &instruction.comments, message);
    }

    /// Checks names and comments of the whole file.
    pub(super) fn check_file(&mut self) {
        let file = self.file;
        for lines in &file.gaps {
            self.lint.add(&lint::NO_EMPTY_CONTINUATION, *lines, &[], "Empty continuation line".to_owned());
        }
        let all = || file.stages.iter().flat_map(|stage| [&stage.start].into_iter().chain(&stage.instructions));
        let lower = all().filter(|i| is_lower(&i.name) == Some(true)).count();
        let upper = all().filter(|i| is_lower(&i.name) == Some(false)).count();
        for instruction in all() {
            if is_lower(&instruction.name) != Some(lower > upper) {
                let case = if lower > upper { "lowercase" } else { "uppercase" };
                let message = format!("Command '{}' should match the case of the command majority ({case})", instruction.name);
                self.find(&lint::CONSISTENT_INSTRUCTION_CASING, instruction, message);
            }
            if matches!(instruction.kind, InstructionKind::Maintainer(_)) {
                let message = "Maintainer instruction is deprecated in favor of using label".to_owned();
                self.find(&lint::MAINTAINER_DEPRECATED, instruction, message);
            }
        }
        for instruction in file.globals.iter().chain(all()) {
            self.check_comment(instruction);
        }
        let defaults = globals(file, self.stages.globals.clone(), &Default::default(), &self.spent);
        let mut names = BTreeSet::new();
        for stage in &file.stages {
            let (from, start) = (&stage.from, &stage.start);
            if from.stage.to_ascii_lowercase() != from.stage {
                let message = format!("Stage name '{}' should be lowercase", from.stage);
                self.find(&lint::STAGE_NAME_CASING, start, message);
            }
            if !from.keyword.is_empty() && is_lower(&start.name).is_some_and(|is| is_lower(&from.keyword) != Some(is)) {
                let message = format!("'{}' and '{}' keywords' casing do not match", from.keyword, start.name);
                self.find(&lint::FROM_AS_CASING, start, message);
            }
            if ["context", "scratch"].contains(&stage.name.as_str()) {
                let message = format!("Stage name should not use the same name as reserved stage {:?}", stage.name);
                self.find(&lint::RESERVED_STAGE_NAME, start, message);
            }
            if !stage.name.is_empty() && !names.insert(stage.name.clone()) {
                let message = format!("Duplicate stage name {:?}, stage names should be unique", stage.name);
                self.find(&lint::DUPLICATE_STAGE_NAME, start, message);
            }
            let lexer = Lexer::new(file.directives.escape);
            let base = defaults.as_ref().ok().and_then(|defaults| lexer.expand(&from.base, defaults, &self.spent).ok());
            if base.is_some_and(|base| {
                base.text != "scratch" && Reference::parse(&base.text).is_err() && !names.contains(&base.text)
            }) {
                let message = format!("Default value for ARG {} results in empty or invalid base image name", from.base);
                self.find(&lint::INVALID_DEFAULT_ARG, start, message);
            }
        }
    }

    /// Checks that a comment above a stage or argument describes it.
    fn check_comment(&mut self, instruction: &Instruction) {
        let (kind, names): (_, Vec<&str>) = match &instruction.kind {
            InstructionKind::From(from) if !from.stage.is_empty() => ("FROM", vec![&from.stage]),
            InstructionKind::Arg(list) => ("ARG", list.iter().map(|(name, _)| name.as_str()).collect()),
            _ => return,
        };
        let Some(comment) = instruction.comments.last() else { return };
        if !names.contains(&comment.split(' ').next().unwrap_or_default()) {
            let name = if let [name] = names[..] { name } else { "<arg_key>" };
            let message = format!("Comment for {kind} should follow the format: `# {name} <description>`");
            self.find(&lint::INVALID_DEFINITION, instruction, message);
        }
    }

    /// Checks the `FROM` of a needed stage.
    pub(super) fn check_start(&mut self, at: usize) {
        let (file, link) = (self.file, self.stages.links[&at].clone());
        let stage = &file.stages[at];
        let texts = [Some(&stage.from.base), stage.from.platform.as_ref()];
        let known: Vec<String> = self.stages.globals.names().map(str::to_owned).collect();
        let declared: Vec<&str> = file
            .globals
            .iter()
            .flat_map(|i| if let InstructionKind::Arg(list) = &i.kind { &list[..] } else { &[] })
            .map(|(name, _)| name.as_str())
            .collect();
        for text in texts.into_iter().flatten() {
            let Ok(expanded) = self.stages.expand(file, text) else { continue };
            for name in expanded.unknown.iter().filter(|name| !declared.contains(&name.as_str())) {
                let options = known.iter().map(String::as_str).chain(declared.iter().copied());
                let message = format!("FROM argument '{name}' is not declared{}", meant(similar(name, options), ""));
                self.find(&lint::UNDEFINED_ARG_IN_FROM, &stage.start, message);
            }
        }
        if let Some(text) = &stage.from.platform
            && let Ok(expanded) = self.stages.expand(file, text)
            && expanded.unknown.is_empty()
        {
            let target = self.stages.globals.get("TARGETPLATFORM");
            if expanded.found.iter().eq(["TARGETPLATFORM"]) && target == Some(&expanded.text) {
                let message =
                    format!("Setting platform to predefined {text} in FROM is redundant as this is the default behavior");
                self.find(&lint::REDUNDANT_TARGET_PLATFORM, &stage.start, message);
            }
            let named = [&link.platform.os, &link.platform.architecture].into_iter().any(|part| stage.name.contains(part));
            if expanded.found.is_empty() && !named {
                let message = format!("FROM --platform flag should not use constant value {:?}", expanded.text);
                self.find(&lint::CONSTANT_PLATFORM, &stage.start, message);
            }
        }
        let other = |a: &Platform, b: &Platform| (&a.os, &a.architecture) != (&b.os, &b.architecture);
        if let StageOrigin::Image(base) = &link.origin
            && let Some(image) = self.known.get(base).filter(|image| !image.platform.os.is_empty())
            && other(&image.platform, &link.platform)
        {
            let (found, expected) = (image.platform.to_string(), link.platform.to_string());
            let message = format!(
                "Base image {} was pulled with platform {found:?}, expected {expected:?} for current build",
                base.reference
            );
            self.find(&lint::INVALID_BASE_PLATFORM, &stage.start, message);
        }
    }

    /// Reports variables that do not exist.
    pub(super) fn check_unknown(&mut self, state: &StageState, instruction: &Instruction, names: &BTreeSet<String>) {
        for name in names.iter().filter(|name| !state.is_guess && !state.args.contains(name)) {
            let message =
                format!("Usage of undefined variable '${name}'{}", meant(similar(name, state.variables.names()), "$"));
            self.find(&lint::UNDEFINED_VAR, instruction, message);
        }
    }

    /// Checks an instruction before it changes the stage.
    pub(super) fn check_instruction(&mut self, state: &StageState, instruction: &Instruction) {
        let upper = instruction.name.to_ascii_uppercase();
        match &instruction.kind {
            InstructionKind::Env(pairs) | InstructionKind::Label(pairs) => {
                if pairs.is_old {
                    let message =
                        format!("\"{upper} key=value\" should be used instead of legacy \"{upper} key value\" format");
                    self.find(&lint::LEGACY_KEY_VALUE, instruction, message);
                }
                if matches!(instruction.kind, InstructionKind::Env(_)) {
                    self.check_secrets(instruction, pairs.pairs.iter().map(|(name, _)| name.as_str()));
                }
            }
            InstructionKind::Arg(list) => self.check_secrets(instruction, list.iter().map(|(name, _)| name.as_str())),
            InstructionKind::Cmd(CommandForm::Shell(_)) | InstructionKind::Entrypoint(CommandForm::Shell(_))
                if state.config.shell.is_empty() =>
            {
                let advice = "to prevent unintended behavior related to OS signals";
                let message = format!("JSON arguments recommended for {upper} {advice}");
                self.find(&lint::JSON_ARGS_RECOMMENDED, instruction, message);
            }
            InstructionKind::Workdir(path) if !state.has_directory && !path.starts_with(['/', '$', '"', '\'']) => {
                let message = format!("Relative workdir {path:?} can have unexpected results if the base image changes");
                self.find(&lint::WORKDIR_RELATIVE_PATH, instruction, message);
            }
            InstructionKind::Expose(arguments) => self.check_ports(&state.variables, instruction, arguments),
            _ => {}
        }
    }

    fn check_secrets<'b>(&mut self, instruction: &Instruction, names: impl Iterator<Item = &'b str>) {
        for name in names.filter(|name| is_secret(name)) {
            let upper = instruction.name.to_ascii_uppercase();
            let message = format!("Do not use ARG or ENV instructions for sensitive data ({upper} {name:?})");
            self.find(&lint::SECRETS_IN_ARG_OR_ENV, instruction, message);
        }
    }

    fn check_ports(&mut self, variables: &Variables, instruction: &Instruction, arguments: &[String]) {
        for argument in arguments {
            let words = self.lexer.expand(argument, variables, &self.spent).map(|expanded| expanded.words);
            for word in words.unwrap_or_default() {
                let Ok(ports) = ports::parse(&word) else { continue };
                if ports.has_upper_case {
                    let message = format!("Defined protocol '{word}' in EXPOSE instruction should be lowercase");
                    self.find(&lint::EXPOSE_PROTO_CASING, instruction, message);
                }
                if ports.names_host {
                    let rule = "EXPOSE instruction should not define an IP address or host-port mapping";
                    self.find(&lint::EXPOSE_INVALID_FORMAT, instruction, format!("{rule}, found '{word}'"));
                }
            }
        }
    }

    /// Reports instructions of which only the last one in a stage has an effect.
    pub(super) fn check_repeated(&mut self, instructions: &[Instruction]) {
        for name in ["CMD", "ENTRYPOINT", "HEALTHCHECK"] {
            let same: Vec<&Instruction> = instructions.iter().filter(|i| i.name.eq_ignore_ascii_case(name)).collect();
            for instruction in same.iter().take(same.len().saturating_sub(1)) {
                let rule = "instructions should not be used in the same stage because only the last one will be used";
                self.find(&lint::MULTIPLE_INSTRUCTIONS, instruction, format!("Multiple {name} {rule}"));
            }
        }
    }

    /// Reports a source that `.dockerignore` excludes.
    pub(super) fn check_ignored(&mut self, instruction: &Instruction, is_add: bool, path: &str) {
        let ignored = &self.request.ignored;
        let path = clean(&format!("/{path}")).trim_start_matches('/').to_owned();
        // Patterns with exceptions may include single files of a directory.
        if !path.is_empty() && !ignored.has_exceptions() && ignored.ignores(&path) {
            let verb = if is_add { "Add" } else { "Copy" };
            let message = format!("Attempting to {verb} file {path:?} that is excluded by .dockerignore");
            self.find(&lint::COPY_IGNORED_FILE, instruction, message);
        }
    }
}
