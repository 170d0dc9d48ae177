//! Steps of `COPY` and `ADD`.

use super::run::add_source;
use super::{Here, MARK, NewStep, Planner, StageState};
use crate::fault::Fault;
use crate::graph::{CopySource, CopyStep, FileSource, StepWork};
use crate::instruction::{CopyText, Instruction, SourceText};
use crate::mode::Mode;
use crate::path::absolute;
use crate::pattern::{Ignore, Pattern};
use crate::recipe::Recipe;
use crate::words::{Lexer, Quotes};

/// Returns true for the address of a Git repository: `https://host/x.git#ref:folder`, `git+https://host/x`, `git@host:x`, `git://…` or
/// `ssh://…`.
#[must_use]
pub fn is_git(url: &str) -> bool {
    if url.starts_with("git+http://") || url.starts_with("git+https://") {
        return true;
    }
    let path = url.split(['#', '?']).next().unwrap_or_default();
    let is_web = url.starts_with("http://") || url.starts_with("https://");
    let has_user = url.split_once('@').is_some_and(|(user, rest)| {
        !user.is_empty() && user.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b)) && rest.contains(':')
    });
    (is_web && path.ends_with(".git")) || url.starts_with("git://") || url.starts_with("ssh://") || has_user
}

/// Returns the part of a source that counts for the cache and the history. Without BuildKit, a download is known by its file name and
/// its content, whichever server has sent it.
fn identity(source: &str, is_classic: bool) -> &str {
    match source.split_once("://") {
        Some(("http" | "https", rest)) if is_classic && !is_git(source) => {
            let path = rest.split(['?', '#']).next().unwrap_or_default();
            path.rsplit_once('/').map_or("", |(_, name)| name)
        }
        _ => source,
    }
}

/// Returns the recipe of a copy, without the contents of the files. The digests of the files have the names of their copies, so the
/// patterns that select them do not matter.
pub(super) fn recipe(copy: &CopyStep, inputs: &[usize], is_classic: bool) -> Recipe {
    let recipe = Recipe::new("copy").text(&copy.target).text(&copy.owner).text(&format!("{:?}", copy.mode));
    let recipe = recipe.texts(&copy.excluded).number(u64::from(copy.parents)).number(u64::from(copy.unpack));
    recipe.each(&copy.sources, |recipe, source| match source {
        CopySource::Files { from, .. } => add_source(recipe.text("files"), from, inputs),
        CopySource::Url { url, checksum, keep_git_dir, unpack } => {
            let recipe = recipe.text("url").text(identity(url, is_classic)).text(checksum);
            recipe.number(u64::from(*keep_git_dir)).number(u64::from(*unpack))
        }
        CopySource::Inline { name, data } => recipe.text("inline").text(name).bytes(data),
    })
}

/// Returns the absolute target. A slash at its end means that it is a directory.
fn target(directory: &str, text: &str) -> String {
    let path = absolute(directory, text);
    let is_directory = matches!(text, "" | "." | "..") || ["/", "/.", "/.."].iter().any(|end| text.ends_with(end));
    if is_directory && path != "/" { format!("{path}/") } else { path }
}

impl Planner<'_> {
    pub(super) fn copy(
        &mut self,
        here: &mut Here,
        state: &mut StageState,
        instruction: &Instruction,
        copy: &CopyText,
    ) -> Result<(), Fault> {
        let mut one = |text: &str| self.expand(state, instruction, text);
        let owner = one(&copy.owner)?;
        let mode = one(&copy.mode)?;
        let checksum = one(&copy.checksum)?;
        let written = one(&copy.target)?;
        let excluded = copy.excluded.iter().map(|pattern| one(pattern)).collect::<Result<Vec<_>, _>>()?;
        Ignore::new(&excluded)?;
        let mut created_by = if copy.is_add { "ADD" } else { "COPY" }.to_owned();
        if copy.parents {
            created_by.push_str(" --parents");
        }
        for (flag, value) in [("chown", &owner), ("chmod", &mode)].into_iter().filter(|(_, value)| !value.is_empty()) {
            created_by.push_str(&format!(" --{flag}={value}"));
        }
        let from = self.source(here.stage, ("copy", &copy.from))?;
        let mut sources = Vec::new();
        for source in &copy.sources {
            sources.push(match source {
                SourceText::Path(text) => {
                    let path = self.expand(state, instruction, text)?;
                    created_by.push_str(&format!(" {}", identity(&path, self.request.is_classic)));
                    self.path(instruction, copy, &from, path, &checksum)?
                }
                SourceText::Inline(heredoc) => {
                    created_by.push_str(&format!(" <<{}", heredoc.name));
                    let mut text = heredoc.content();
                    if heredoc.expands {
                        let lexer = Lexer { quotes: Quotes::Ignore, ..Lexer::new('\\') };
                        let expanded = lexer.expand(&text, &state.variables, &self.spent)?;
                        self.check_unknown(state, instruction, &expanded.unknown);
                        text = expanded.text;
                    }
                    CopySource::Inline { name: heredoc.name.clone(), data: text.into_bytes() }
                }
            });
        }
        if !checksum.is_empty() && !matches!(sources[..], [CopySource::Url { .. }]) {
            let why =
                if sources.len() > 1 { "can't be specified for multiple sources" } else { "requires HTTP(S) or Git sources" };
            return Err(Fault::new(format!("checksum {why}")));
        }
        created_by.push_str(&format!(" {written}{MARK}"));
        let mut inputs = vec![state.top];
        if let FileSource::Step(step) = from
            && step != state.top
        {
            inputs.push(step);
        }
        let work = CopyStep {
            sources,
            target: target(&state.config.working_dir, &written),
            owner,
            mode: if mode.is_empty() { None } else { Some(Mode::parse(&mode)?) },
            excluded,
            parents: copy.parents,
            unpack: copy.is_add && copy.unpack != Some(false),
        };
        let recipe = recipe(&work, &inputs, self.request.is_classic);
        let shown = self.shown(&state.variables, &instruction.text);
        let work = StepWork::Copy(Box::new(work));
        self.advance(here, state, NewStep { instruction, inputs, work, recipe, shown, created_by })
    }

    /// Returns the source that a word names.
    fn path(
        &mut self,
        instruction: &Instruction,
        copy: &CopyText,
        from: &FileSource,
        path: String,
        checksum: &str,
    ) -> Result<CopySource, Fault> {
        let is_web = path.starts_with("http://") || path.starts_with("https://");
        if is_web || is_git(&path) {
            if !copy.is_add {
                let kind = if is_git(&path) { "git ref" } else { "URL" };
                return Err(Fault::new(format!("source can't be a {kind} for COPY")));
            }
            let (keep_git_dir, unpack) = (copy.keep_git_dir, copy.unpack == Some(true));
            return Ok(CopySource::Url { url: path, checksum: checksum.to_owned(), keep_git_dir, unpack });
        }
        if copy.parents { Pattern::deep(&path) } else { Pattern::new(&path) }?;
        if *from == FileSource::Context(String::new()) {
            self.check_ignored(instruction, copy.is_add, &path);
        }
        Ok(CopySource::Files { from: from.clone(), pattern: path })
    }
}
